//! The definitions of a slow consumer that a policy can choose from.

/// The condition that must last for `abort_slow_after_ms` before a consumer is aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlowConsumer {
    /// It holds one message that other consumers could process, or is a topic subscriber that is far behind.
    Holding,
    /// Its prefetch is full while more messages wait, or it is a topic subscriber that is far behind.
    Backlogged,
    /// It has unacknowledged messages and acknowledges none.
    Stalled,
    /// It acknowledges nothing, even if it has no messages.
    Idle,
}

impl SlowConsumer {
    /// Whether a non-durable subscriber is aborted for the size of its backlog.
    pub(crate) fn counts_backlog(self) -> bool {
        matches!(self, Self::Holding | Self::Backlogged)
    }
}
