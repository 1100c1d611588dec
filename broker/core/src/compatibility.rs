//! Selects between this broker's behaviour and ActiveMQ's, where the two are documented to differ.

/// The value of the `compatibility` key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Compatibility {
    /// The behaviour that ReplicaMQ documents as its own.
    #[default]
    Native,
    /// The behaviour of ActiveMQ Classic.
    ActiveMq,
}

impl Compatibility {
    /// Whether ActiveMQ's behaviour is selected.
    pub fn is_activemq(self) -> bool {
        self == Self::ActiveMq
    }
}
