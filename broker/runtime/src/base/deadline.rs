//! A timer for a deadline that changes with almost every message.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use replicamq_transport::clock;
use tokio::time::{Sleep, sleep};

/// Keeps its timer when the deadline is postponed or removed, at the cost of one early wake-up.
#[derive(Debug, Default)]
pub(crate) struct Deadline(Option<(u64, Pin<Box<Sleep>>)>);

impl Deadline {
    /// Like polling [`clock::until`].
    pub(crate) fn poll(&mut self, due_ms: Option<u64>, context: &mut Context<'_>) -> Poll<()> {
        let Some(due_ms) = due_ms else {
            return Poll::Pending;
        };
        loop {
            self.0.take_if(|(armed_ms, _)| *armed_ms > due_ms);
            let (armed_ms, timer) = self.0.get_or_insert_with(|| {
                let wait_ms = due_ms.saturating_sub(clock::monotonic_ms());
                (due_ms, Box::pin(sleep(Duration::from_millis(wait_ms))))
            });
            ready!(timer.as_mut().poll(context));
            let is_due = *armed_ms == due_ms;
            self.0 = None;
            if is_due {
                return Poll::Ready(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;

    use super::*;

    /// Arms the timer for one deadline and waits for another. Returns the time that passed.
    async fn wait_after_change(first_ms: u64, second_ms: u64) -> u64 {
        let (mut deadline, start_ms) = (Deadline::default(), clock::monotonic_ms());
        poll_fn(|context| deadline.poll(Some(start_ms + first_ms), context)).now_or_never();
        poll_fn(|context| deadline.poll(Some(start_ms + second_ms), context)).await;
        clock::monotonic_ms() - start_ms
    }

    #[tokio::test]
    async fn a_postponed_deadline_does_not_fire_early() {
        assert!(wait_after_change(5, 60).await >= 60);
    }

    #[tokio::test]
    async fn an_earlier_deadline_replaces_the_timer() {
        assert!(wait_after_change(30_000, 5).await < 30_000);
    }
}
