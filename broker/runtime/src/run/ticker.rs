//! Schedules the node loop's periodic work.
//!
//! A tick runs in the first turn after it is due, and a timer ensures that there is such a turn. An idle node sets that
//! timer later: a master then wakes once for each heartbeat, and a replica only when a heartbeat arrives.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use replicamq_config::Intervals;
use replicamq_storage::milliseconds;
use replicamq_transport::clock::Alarm;

/// The longest interval of a node that is not idle. A scheduled message is late by at most this.
const TICK_MS_MAX: u64 = 25;

/// A node is idle after this time without activity.
const IDLE_AFTER_MS: u64 = 1_000;

/// An idle replica's timer expires only if a heartbeat is missing.
const REPLICA_INTERVALS: u64 = 2;

#[derive(Debug)]
pub(super) struct Ticker {
    schedule: Schedule,
    /// The runtime's timer wheel would add a wake-up every 64 ms.
    alarm: Alarm,
}

impl Ticker {
    pub(super) fn new(intervals: &Intervals) -> io::Result<Self> {
        let alarm = Alarm::new()?;
        alarm.set(Duration::from_nanos(1))?;
        let schedule = Schedule::new(
            milliseconds(intervals.heartbeat),
            milliseconds(intervals.lease),
        );
        Ok(Self { schedule, alarm })
    }

    pub(super) fn poll(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.alarm.poll_rings(context)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.schedule.is_idle
    }

    /// Anything but a heartbeat or a query is activity.
    pub(super) fn note_activity(&mut self) {
        self.schedule.has_activity = true;
    }

    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        self.schedule.is_due(now_ms)
    }

    /// Sets the timer after a tick.
    pub(super) fn restart(&mut self, now_ms: u64, is_replica: bool) -> io::Result<()> {
        let wait_ms = self.schedule.ticked(now_ms, is_replica);
        self.alarm.set(Duration::from_millis(wait_ms))
    }
}

#[derive(Debug)]
struct Schedule {
    interval_ms: u64,
    idle_interval_ms: u64,
    due_ms: u64,
    /// Since the last tick.
    has_activity: bool,
    active_ms: u64,
    is_idle: bool,
}

impl Schedule {
    fn new(heartbeat_ms: u64, lease_ms: u64) -> Self {
        let interval_ms = (heartbeat_ms / 2).clamp(1, TICK_MS_MAX);
        // A heartbeat can be one interval late, which must leave most of the lease's margin.
        let margin_ms = lease_ms.saturating_sub(heartbeat_ms);
        Self {
            interval_ms,
            idle_interval_ms: (margin_ms / 4).clamp(interval_ms, 2 * interval_ms),
            due_ms: 0,
            has_activity: true,
            active_ms: 0,
            is_idle: false,
        }
    }

    fn is_due(&self, now_ms: u64) -> bool {
        now_ms >= self.due_ms || (self.is_idle && self.has_activity)
    }

    /// Returns the longest time until the next tick.
    fn ticked(&mut self, now_ms: u64, is_replica: bool) -> u64 {
        if std::mem::take(&mut self.has_activity) {
            self.active_ms = now_ms;
        }
        self.is_idle = now_ms >= self.active_ms + IDLE_AFTER_MS;
        self.due_ms = now_ms + self.interval_ms;
        match (self.is_idle, is_replica) {
            (false, _) => self.interval_ms,
            (true, false) => self.idle_interval_ms,
            (true, true) => REPLICA_INTERVALS * self.idle_interval_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_node_waits_longer_until_there_is_activity() {
        let mut schedule = Schedule::new(50, 500);
        assert_eq!(schedule.ticked(5_000, false), 25);
        assert_eq!(schedule.ticked(5_999, false), 25);
        assert_eq!(schedule.ticked(6_024, false), 50);
        assert_eq!(schedule.ticked(6_100, true), 100);
        assert!(!schedule.is_due(6_124) && schedule.is_due(6_125));
        schedule.has_activity = true;
        assert!(schedule.is_due(6_101));
        assert_eq!(schedule.ticked(6_101, true), 25);
        schedule.has_activity = true;
        assert!(!schedule.is_due(6_102));
    }

    #[test]
    fn a_short_lease_keeps_the_short_interval() {
        assert_eq!(Schedule::new(50, 100).idle_interval_ms, 25);
        assert_eq!(Schedule::new(1, 2).idle_interval_ms, 1);
    }
}
