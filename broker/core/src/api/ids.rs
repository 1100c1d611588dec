//! The identifiers that commands and effects refer to.

/// A client's socket, numbered by the server; never used twice in a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// A subscription, numbered by its session; unique within a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionId(pub u64);

/// A transaction, numbered by its session; unique within a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionId(pub u64);

/// The session's own number for an answer that it owes; echoed in
/// [`Effect::Receipt`](crate::Effect::Receipt) and
/// [`Effect::Refused`](crate::Effect::Refused).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Receipt(pub u64);

impl Receipt {
    /// A `Flush` with this number may follow `Disconnect`. Its answer comes after all others of the connection,
    /// or not at all if a large transaction of the connection is still being published.
    pub const FINAL: Self = Self(u64::MAX);
}

/// One handing-over of a message to a subscription. Rises within a
/// subscription; a redelivery gets a new one. No two masters give the same, and it fits into 63 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryId(pub u64);
