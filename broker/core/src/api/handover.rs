//! The steps in which a master lets its consumers finish before a planned handover.

use std::fmt;

/// Producers are served in every step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DrainStep {
    /// No handover is planned.
    #[default]
    Off,
    /// A consumer gets another message only when it has none left.
    Tapering,
    /// Only replies, polled messages and messages that a handover would lose are dispatched.
    Stopped,
}

/// Work that a handover would interrupt.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Unfinished {
    /// Unacknowledged messages of queues and durable subscriptions.
    pub deliveries: u64,
    /// The consumers that hold those deliveries.
    pub consumers: u64,
    /// Transactions with work that are not prepared.
    pub transactions: u64,
}

impl Unfinished {
    /// Whether the clients have finished.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }
}

impl fmt::Display for Unfinished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            deliveries,
            consumers,
            transactions,
        } = self;
        write!(
            f,
            "{deliveries} unacknowledged message(s) of {consumers} consumer(s), and {transactions} open transaction(s)"
        )
    }
}
