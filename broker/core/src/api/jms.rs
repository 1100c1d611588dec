//! Details of an OpenWire acknowledgement, beyond its delivery numbers and count.

/// The last header of a redelivery whose policy leaves the client's duplicate check in force.
/// The session does not pass it on.
pub const KEEP_PRODUCER_ID: &str = "\nkeep-producer-id";

/// The rest of a `MessageAck`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Details {
    /// The id of the first message, if the acknowledgement names two.
    pub first_id: Option<String>,
    /// The id of the last message.
    pub last_id: String,
    /// The last delivery number is older than the subscription.
    pub is_stale: bool,
    /// Redeliveries reach this client under their original producer id. It may then discard a
    /// redelivery and acknowledge its older copy instead.
    pub keeps_producer_id: bool,
    /// Since the consumer's last acknowledgement, its session made a persistent send that it did not await, and
    /// that was refused before it reached the core.
    pub follows_refused_send: bool,
    pub purpose: Purpose,
    pub consumer: Traits,
}

/// Why the client sent a `MessageAck`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Purpose {
    /// To settle the deliveries with the acknowledgement's disposition.
    #[default]
    Settle,
    /// To announce that it will give them to the application again.
    LocalRedelivery,
    /// Its duplicate check rejected the delivery, which the application may or may not have finished before.
    Duplicate,
}

/// The known acknowledgement behavior of a consumer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Traits {
    /// It may be a `DUPS_OK` subscriber, which silently drops a message when its listener throws.
    pub may_skip: bool,
    /// It uses `optimizeAcknowledge`, which forgets finished messages when its listener throws.
    pub is_optimized: bool,
    /// It announces every local redelivery. Older clients omit the first one of a message.
    pub announces_redeliveries: bool,
    /// It may still hold copies from an earlier connection.
    pub has_reconnected: bool,
    /// Its connection makes persistent sends whose receipts only open a producer window.
    pub sends_with_window: bool,
}
