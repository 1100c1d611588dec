//! Commands and events of MQTT sessions.
//!
//! A connection sends `Command::Connect` with its client id and the name [`connection_name`], then
//! [`Step::Open`]. It publishes with `Command::Send`, and acknowledges deliveries of QoS 0 and 1 with
//! `Command::Acknowledge`. The broker creates the consumers itself, in `AcknowledgeMode::Individual`.
//!
//! `Message::mqtt` of a send has the publisher's QoS and retain flag, and for QoS 2 its packet id: the
//! broker stores that id with the message, and confirms a repetition without storing it again. In a
//! delivery, `Message::mqtt` has the values for the outgoing packet.

use replicamq_proto::store::v1::Message;

use crate::api::ids::{ConnectionId, DeliveryId, Receipt, SubscriptionId};

/// The consumer of the session's own queue. Its deliveries above QoS 0 have a packet id, which is the
/// same in every redelivery, also by another master. That of an unstored message can exceed [`PACKET_ID_MAX`].
///
/// Deliveries with any other subscription id come from the queue of a shared subscription. They have
/// at most QoS 1, and a packet id above [`PACKET_ID_MAX`]. If none was free, the connection assigns one.
pub const SESSION_QUEUE: SubscriptionId = SubscriptionId(0);

/// The broker's packet ids run from 1 to this number and then repeat. A connection must hold back a
/// delivery, and those behind it, until an earlier use of its id is complete.
pub const PACKET_ID_MAX: u16 = 0xc000;

/// The session expiry interval of a session that never expires.
pub const NEVER_EXPIRES: u32 = u32::MAX;

/// The start of the names of the sessions' queues, and of those of shared subscriptions.
pub const SESSION_QUEUES: &str = "ActiveMQ.MQTT.Session.";
/// See [`SESSION_QUEUES`].
pub const SHARED_QUEUES: &str = "ActiveMQ.MQTT.Shared.";

/// The `name` in `Command::Connect` that makes a connection take over from an earlier one.
pub fn connection_name(client_id: &str) -> String {
    format!("MQTT:{client_id}")
}

/// One request of an MQTT connection.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// The operation.
    pub step: Step,
    /// Owed once the change is committed. Receipts need not arrive in the order of their requests.
    pub receipt: Option<Receipt>,
}

/// The operation of a [`Request`].
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// Starts or resumes the session of the connection's client id. [`Opened`] precedes the receipt.
    /// Deliveries begin with [`Step::Start`].
    Open(Box<Open>),
    /// Starts the deliveries, with so many outstanding from each queue. A repetition changes the number.
    Start {
        /// At least 1.
        credit: u32,
    },
    /// Adds or replaces a subscription. Its deliveries can precede the receipt.
    Subscribe(Filter, Options),
    /// Removes a subscription. Refused with `Refusal::SubscriptionUnknown` if there is none.
    Unsubscribe(Filter),
    /// PUBREL: the client may reuse the packet id of its QoS 2 message. Refused with
    /// `Refusal::DeliveryUnknown` if the broker does not have the id.
    Release(u16),
    /// PUBREC: acknowledges a QoS 2 delivery and records that its PUBREL is owed, atomically.
    Received {
        /// A delivery of [`SESSION_QUEUE`].
        delivery: DeliveryId,
        /// Its packet id.
        packet_id: u16,
    },
    /// PUBCOMP: the packet id is free once the receipt has come. An unknown id is no error.
    Complete(u16),
    /// DISCONNECT. Without it, the end of the connection publishes the will.
    Close {
        /// Whether the will is published all the same.
        keeps_will: bool,
        /// A new session expiry interval.
        expiry_s: Option<u32>,
    },
    /// The client's maximum packet size, if it has one. Precedes [`Step::Start`].
    LimitPackets(u32),
    /// Discards a delivery that exceeds that size.
    TooLarge(SubscriptionId, DeliveryId),
}

/// The session parameters of a CONNECT packet.
#[derive(Debug, Clone, PartialEq)]
pub struct Open {
    /// Whether an existing session is discarded.
    pub clean_start: bool,
    /// How long the session outlives its connection: 0 for MQTT 3's clean session, else
    /// [`NEVER_EXPIRES`] or MQTT 5's interval.
    pub expiry_s: u32,
    /// Determines how long a new master waits for the client before it publishes the will.
    pub keep_alive_s: u16,
    /// The will.
    pub will: Option<Will>,
}

/// A message that the broker publishes when a connection ends unexpectedly.
#[derive(Debug, Clone, PartialEq)]
pub struct Will {
    /// As in a send, without an external body and with `expires_ms` 0.
    pub message: Message,
    /// The will delay interval.
    pub delay_s: u32,
    /// The message expiry interval, counted from the publication.
    pub expiry_s: Option<u32>,
}

/// Identifies a subscription within its session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Filter {
    /// A topic name or pattern in the broker's syntax, without a prefix: `devices.*.status`.
    pub pattern: String,
    /// The share name of a shared subscription.
    pub share: Option<String>,
}

/// The options of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Options {
    /// The maximum QoS, which the broker always grants.
    pub qos: u8,
    /// Leaves out the messages of the session's own client id.
    pub no_local: bool,
    /// Keeps the publisher's retain flag.
    pub retain_as_published: bool,
    /// Whether retained messages are sent.
    pub retain_handling: RetainHandling,
    /// The subscription identifier; 0 if there is none.
    pub identifier: u32,
}

/// When a subscription gets the retained messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RetainHandling {
    /// At every subscribe.
    #[default]
    Always,
    /// Unless the subscription existed.
    IfNew,
    /// Never.
    Never,
}

/// The state of a session that [`Step::Open`] found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Opened {
    /// The session present flag.
    pub is_present: bool,
    /// The packet ids whose PUBREL must be sent again, oldest first.
    pub released: Vec<u16>,
    /// The messages in the session's queue. Only these can be redelivered.
    pub queued: u64,
}

/// Counts for operators.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Connected or not.
    pub sessions: u64,
    /// The sessions that outlive their connections.
    pub persistent_sessions: u64,
    /// Of all sessions.
    pub subscriptions: u64,
    /// One for each topic that has one.
    pub retained_messages: u64,
    /// Their size, as counted against the limit.
    pub retained_bytes: u64,
}

/// A session, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionStatus {
    /// Its client id.
    pub client_id: String,
    /// `None` while it is offline.
    pub connection: Option<ConnectionId>,
    /// The verified user of its last connection.
    pub user: Option<String>,
    /// Whether it outlives its connection.
    pub is_persistent: bool,
    /// When it went offline; 0 while it is connected.
    pub left_ms: u64,
    /// When an offline session expires.
    pub ends_ms: Option<u64>,
    /// The name of its queue, which it has from its first subscription on.
    pub queue: Option<String>,
    /// The messages in that queue, delivered or not.
    pub messages: u64,
    /// Their size.
    pub bytes: u64,
    /// The address of its will, such as `/topic/a.b`.
    pub will_topic: Option<String>,
    /// In the order of their creation.
    pub subscriptions: Vec<SubscriptionStatus>,
}

/// A subscription, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionStatus {
    /// Whether it excludes the session's own publications.
    pub is_no_local: bool,
    /// Its pattern and share name.
    pub filter: Filter,
    /// The granted QoS.
    pub qos: u32,
    /// The name of the queue of a shared subscription.
    pub queue: Option<String>,
}

/// A retained message, for operators.
#[derive(Debug, Clone, PartialEq)]
pub struct RetainedStatus<'a> {
    /// The topic name in the broker's syntax.
    pub topic: &'a str,
    /// The highest QoS at which it is delivered.
    pub qos: u32,
    /// The size of its body.
    pub body_bytes: u64,
    /// The message.
    pub message: Message,
}
