//! Shows on stderr how many messages have moved.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use indicatif::ProgressBar;
use replicamq_transport::clock;
use tokio::time::sleep;

use crate::terminal;

const REDRAW: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Progress {
    spinner: ProgressBar,
    subject: RefCell<String>,
    moved: Cell<u64>,
    /// The value of `moved` when the subject began.
    moved_before: Cell<u64>,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self {
            spinner: ProgressBar::new_spinner(),
            subject: RefCell::default(),
            moved: Cell::new(0),
            moved_before: Cell::new(0),
        }
    }

    pub(super) fn begin(&self, subject: String) {
        self.subject.replace(subject);
        self.moved_before.set(self.moved.get());
    }

    pub(super) fn add(&self, messages: u64) {
        self.moved.set(self.moved.get() + messages);
    }

    /// Logs the subject's count, unless it is zero.
    pub(super) fn end(&self) {
        let moved = self.moved.get() - self.moved_before.get();
        if moved > 0 {
            let line = format!("{}: moved {moved}", self.subject.borrow());
            self.spinner.suspend(|| terminal::remark(&line));
        }
    }

    /// Redraws a terminal, or logs a line at intervals. Never returns.
    pub(super) async fn show(&self) {
        let is_watched = terminal::watched();
        let started_ms = clock::monotonic_ms();
        loop {
            sleep(if is_watched { REDRAW } else { LOG_INTERVAL }).await;
            let moved = self.moved.get();
            let line = format!(
                "{}: {} so far; {moved} in all, {} per second",
                self.subject.borrow(),
                moved - self.moved_before.get(),
                moved * 1_000 / (clock::monotonic_ms() - started_ms).max(1),
            );
            if is_watched {
                (self.spinner).set_message(terminal::escape(&line).into_owned());
            } else {
                terminal::remark(&line);
            }
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.spinner.finish_and_clear();
    }
}
