//! The node loop's periodic work.

use std::io;

use replicamq_quorum::Event as QuorumEvent;
use replicamq_transport::clock;

use super::{Engine, now};

/// A node is not idle while a scheduled message is due within this time.
const SCHEDULE_HORIZON_MS: u64 = 200;

impl Engine {
    /// Returns whether a tick was due.
    pub(super) fn tick_if_due(&mut self) -> io::Result<bool> {
        if !self.ticker.is_due(clock::monotonic_ms()) {
            return Ok(false);
        }
        self.on_tick();
        let now = now();
        let due_ms = now.unix_ms + SCHEDULE_HORIZON_MS;
        // A standby learns of changes in its group only at ticks.
        if self.seat.is_some() || self.node.broker().is_some_and(|it| it.has_job_due(due_ms)) {
            self.ticker.note_activity();
        }
        self.ticker.restart(now.monotonic_ms, self.follows())?;
        let is_idle = self.ticker.is_idle();
        self.reloads
            .is_idle
            .send_if_modified(|before| std::mem::replace(before, is_idle) != is_idle);
        Ok(true)
    }

    fn on_tick(&mut self) {
        self.apply_reloads();
        self.on_quorum(QuorumEvent::Tick);
        self.follow_size();
        self.follow_restore();
        self.yield_if_less_secure();
        self.advertise();
        self.tend_group();
        self.observe_state();
        self.observe_conditions();
        self.tend_site();
        self.tend_disk();
        self.spans
            .export(|is_stalled| self.node.take_spans(is_stalled));
        self.client_audit.summarize(clock::monotonic_ms());
        self.discards.update(
            crate::admin::convert::removed(&self.node),
            clock::monotonic_ms(),
        );
        let quorum = self.node.quorum();
        let now_ms = clock::monotonic_ms();
        let without = self.board.serving_master(quorum).is_none();
        if without {
            self.ticker.note_activity();
        }
        if let Some(passed) = self.reminder.due(without, now_ms) {
            if let Some(group) = self.board.group() {
                tracing::warn!(
                    "no master for {} s: {}",
                    passed.as_secs(),
                    group.no_master()
                );
            } else if self.is_standalone() {
                tracing::warn!("still recovering the store after {} s", passed.as_secs());
            } else {
                let reason = self.board.no_master(quorum);
                tracing::warn!("no master for {} s: {reason}", passed.as_secs());
            }
        }
    }
}
