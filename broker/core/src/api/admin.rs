//! Administrative requests that need a read of the store or a commit, and the results of queries.

use std::sync::Arc;

use bytes::Bytes;
use replicamq_proto::archive::v1 as archive;
use replicamq_proto::management::v1::{ConsumerStatistics, DurableStatistics};
use replicamq_proto::store::v1::{BodyType, Message};

use crate::api::address::DestinationKind;
use crate::api::command::{Decision, Peer};
use crate::api::ids::{ConnectionId, SubscriptionId};
use crate::api::operation::{Operation, Progress};
use crate::api::refusal::Refusal;
pub use crate::keyspace::definitions::Revision;
use crate::message::xid::Xid;

/// The kind and name of a queue or topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    pub kind: DestinationKind,
    pub name: String,
}

impl std::fmt::Display for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "/{}/{}", self.kind.as_str(), self.name)
    }
}

/// A destination that may be temporary. `Display` gives its address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManagedName {
    pub destination: Destination,
    pub is_temporary: bool,
}

impl ManagedName {
    /// `queue`, `topic`, `temp-queue` or `temp-topic`.
    pub fn kind_name(&self) -> String {
        let prefix = if self.is_temporary { "temp-" } else { "" };
        format!("{prefix}{}", self.destination.kind.as_str())
    }
}

impl std::fmt::Display for ManagedName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.is_temporary {
            write!(f, "{}://{}", self.kind_name(), self.destination.name)
        } else {
            self.destination.fmt(f)
        }
    }
}

/// The object of a [`Request::ResetStatistics`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatisticsOf {
    Broker,
    Destination(ManagedName),
    Consumer {
        connection: ConnectionId,
        id: String,
    },
    Durable {
        client_id: String,
        name: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerStatus {
    pub id: String,
    pub connection: ConnectionId,
    pub client_id: Option<String>,
    /// `None` unless it sends to exactly one destination.
    pub destination: Option<ManagedName>,
    pub is_blocked: bool,
}

/// A version of the users, rules and policies. The default, version 0, stands for a store that has none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredDefinitions {
    pub version: u64,
    pub document: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewDefinitions {
    /// The version that must be the current one.
    pub replaces: u64,
    pub document: Bytes,
    /// A key in the document that the previous release cannot parse.
    pub newer_key: Option<&'static str>,
    pub user: String,
    pub summary: String,
}

/// A request to [`Broker::request`](crate::Broker::request). A change is answered after its commit.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// Reads a page of a queue, which is given by name or address. The answer is [`Response::Messages`].
    Browse {
        queue: String,
        from: u64,
        messages_max: usize,
    },
    /// Reads a chunk of a browsed message's body. The caller keeps the message meanwhile, which pins the body.
    Chunk {
        body: u64,
        index: u64,
    },
    /// Finds the arrival time of a destination's oldest message.
    Oldest(Destination),
    /// Reads a page of scheduled messages, from a due time and job number on.
    Scheduled {
        from: (u64, u64),
        jobs_max: usize,
    },
    Create(Destination),
    Delete(Destination),
    /// One step of an operation on a queue. The answer is [`Response::Progress`].
    Operate(Box<Operation>),
    /// Completes a prepared branch in place of its transaction manager, or forgets such a decision.
    Decide(Xid, Decision),
    Close(ConnectionId),
    /// Reads a page of the messages that a topic stores. The answer is [`Response::Messages`].
    BrowseTopic {
        topic: String,
        from: u64,
    },
    /// Restarts the time after which an unused destination is deleted.
    MarkUsed(ManagedName),
    ResetStatistics(StatisticsOf),
    /// Unassigns one message group, or all.
    RemoveGroups {
        queue: ManagedName,
        group: Option<String>,
    },
    /// Removes the messages with these ascending numbers from the part of a durable subscription at which `page` starts.
    /// The answer is their count, which omits those that are in flight or gone.
    RemoveDurableMessages {
        page: Box<archive::ExportRequest>,
        numbers: Vec<u64>,
    },
    CreateDurable {
        client_id: String,
        name: String,
        topic: String,
        selector: String,
    },
    /// Deletes the job with this id, or all jobs.
    DeleteScheduled(Option<String>),
    /// Takes back the unconfirmed messages of a remote broker, which is given by id or name.
    ReleasePeer(String),
    /// Deletes the offline MQTT session with this client id. The count is that of its messages.
    DeleteMqttSession(String),
    /// Deletes a subscription of the offline MQTT session with this client id, and with the last one the session.
    DeleteMqttSubscription(String, crate::mqtt::Filter),
    /// Deletes the retained message of the topic with this name.
    DeleteRetained(String),
    /// The count is the new version.
    PutDefinitions(Box<NewDefinitions>),
    /// Reads a part of a version before the current one. The answer is [`Response::Chunk`].
    DefinitionsChunk {
        version: u64,
        index: u64,
    },
    /// The answer is [`Response::Imported`].
    Import(Box<archive::ImportRequest>),
    /// The count is 1, or 0 if the preceding parts of the upload are missing.
    ImportBody(archive::ImportBodyRequest),
    /// The answer is [`Response::Exported`].
    Export(Box<archive::ExportRequest>),
    History(crate::history::Request),
    /// Names the administrator for the history of the messages that the request removes.
    As(crate::history::Operator, Box<Self>),
}

/// The largest body that can be imported, which is twice the largest that a client can send.
pub const IMPORT_BODY_BYTES_MAX: u64 = 1 << 30;

/// Whether a message's body may be stored in chunks.
pub fn is_chunkable(message: &Message) -> bool {
    message.body_type() != BodyType::Unspecified && !message.encoded_body
}

/// The result of a [`Request`].
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    Messages(MessagePage),
    /// `None` if the store lacks the chunk.
    Chunk(Option<Bytes>),
    /// Milliseconds since the Unix epoch; 0 if there is no message.
    Oldest(u64),
    Scheduled(JobPage),
    Imported(archive::ImportResponse),
    Exported(archive::ExportResponse),
    /// The number of objects that a change affected.
    Count(u64),
    Progress(Progress),
    History(crate::history::Page),
}

/// Why a [`Request`] failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// Holds a description of the missing object.
    #[error("{0} does not exist")]
    NotFound(String),
    #[error("{0}")]
    Conflict(String),
    #[error(
        "the definitions have changed since version {0}: read them again, and repeat the change"
    )]
    Outdated(u64),
    #[error("too many administrative requests are pending: try again")]
    Busy,
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// Messages in the order of their positions. A page may be empty before the end of the queue.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MessagePage {
    pub messages: Vec<QueuedMessage>,
    pub next: u64,
    pub is_done: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct QueuedMessage {
    pub position: u64,
    pub message: Arc<Message>,
    /// Its size in memory.
    pub bytes: usize,
    /// Earlier deliveries that are known, without the one in progress.
    pub redeliveries: u32,
    pub is_in_flight: bool,
}

/// When the broker accepted a message. Release 0.1.0 stored only the producer's timestamp.
pub fn arrival_ms(message: &Message) -> u64 {
    match message.broker_in_ms {
        0 => message.timestamp_ms,
        ms => ms,
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct JobPage {
    pub jobs: Vec<ScheduledJob>,
    /// `None` on the last page.
    pub next: Option<(u64, u64)>,
    pub total: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ScheduledJob {
    pub number: u64,
    pub message: Arc<Message>,
    pub id: String,
    pub destination: String,
    pub due_ms: u64,
    pub period_ms: u64,
    /// Deliveries of the series after the next one; `None` means no end.
    pub repeat: Option<u32>,
    pub cron: Option<String>,
    pub body_bytes: u64,
}

/// The numbers of a durable subscription that are not in its `DurableStatus`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DurableDetails {
    pub connection: Option<ConnectionId>,
    pub statistics: DurableStatistics,
    pub in_flight: u64,
    pub enqueued: u64,
    pub dequeued: u64,
}

/// The fields of `BrokerTotals` in `admin.proto`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Totals {
    pub queues: u64,
    pub topics: u64,
    pub durables: u64,
    pub connections: u64,
    pub connections_opened: u64,
    pub consumers: u64,
    pub producers: u64,
    pub depth: u64,
    pub in_flight: u64,
    pub enqueued: u64,
    pub dequeued: u64,
    pub scheduled: u64,
    pub dead_letters: u64,
    pub blocked_producers: u64,
    pub rejecting_duplicates: u64,
    pub reached_limits: Vec<ReachedLimit>,
    pub memory_bytes: u64,
    pub memory_bytes_max: u64,
    pub store_bytes: u64,
    pub store_bytes_max: u64,
    pub temp_bytes_max: u64,
    pub filled_limits: Vec<Limit>,
}

/// A limit at which producers are blocked or refused.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Limit {
    pub key: &'static str,
    pub unit: &'static str,
    pub used: u64,
    pub max: u64,
    /// Whether all destinations count against it.
    pub is_shared: bool,
    /// The patterns of a `total_bytes_max`.
    pub scope: String,
    /// For a limit on several destinations, those that use most of it.
    pub largest: Vec<Occupant>,
}

/// The fields of `Occupant` in `admin.proto`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Occupant {
    pub destination: String,
    pub is_charged: bool,
    pub bytes: u64,
}

/// The fields of `ReachedLimit` in `admin.proto`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReachedLimit {
    pub limit: &'static str,
    pub remedy: &'static str,
    pub count: u64,
    pub last_ms: u64,
}

/// The name of the limit that `transaction_messages_max` sets.
pub const TRANSACTION_MESSAGES_LIMIT: &str = "the number of messages sent in a transaction";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectionStatus {
    pub id: ConnectionId,
    pub name: Option<String>,
    pub client_id: Option<String>,
    pub peer: Peer,
    pub connected_ms: u64,
    pub consumers: usize,
    pub producers: usize,
    pub in_flight: usize,
    pub is_blocked: bool,
    pub received: Traffic,
    pub delivered: Traffic,
    /// The usage of each limit that its quotas set, as text.
    pub quotas: Vec<String>,
    pub transactions: usize,
}

/// The messages of a connection in one direction, and the size of their bodies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Traffic {
    pub messages: u64,
    pub bytes: u64,
    pub per_second: u64,
}

/// Selects consumers; the default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerFilter {
    pub destination: Option<Destination>,
    pub connection: Option<ConnectionId>,
}

/// Consumers in the order of their connections. A page may be empty before the end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerPage {
    pub consumers: Vec<ConsumerStatus>,
    /// The consumer after which the next page starts; `None` on the last page.
    pub last: Option<(ConnectionId, SubscriptionId)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerStatus {
    pub id: String,
    pub connection: ConnectionId,
    pub client_id: Option<String>,
    pub peer: Peer,
    /// The name may be a list or a pattern.
    pub destination: Destination,
    pub selector: String,
    pub durable: Option<String>,
    pub prefetch: u32,
    pub in_flight: usize,
    pub dispatched: u64,
    pub pending: u64,
    pub is_exclusive: bool,
    pub is_browser: bool,
    pub statistics: Box<ConsumerStatistics>,
}

/// Totals over the groups of an ordered queue that have messages behind their first one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupWaits {
    pub groups: u64,
    /// Without the first message of each group.
    pub messages: u64,
    pub longest_ms: u64,
}

/// A group of an ordered queue with `messages` that wait for its first message, `head`.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupWait {
    pub head: Arc<Message>,
    pub position: u64,
    pub messages: u64,
    pub waited_ms: u64,
    pub reason: WaitReason,
}

/// Why the first message of a group is not finished.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitReason {
    Retry {
        due_ms: u64,
        failures: u32,
    },
    /// A delayed retry whose time and counts only the store has.
    ParkedRetry,
    Unacknowledged(ConsumerStatus),
    OpenTransaction(ConnectionId),
    Prepared,
    /// The consumer that acknowledged the group's previous message may still be processing it, or has no credit.
    LastConsumer(ConsumerStatus),
    Paused,
    NoConsumer,
    NoCredit,
    NotSelected,
    /// The broker is reading or committing it.
    InProgress,
}

/// A reason why messages of a destination are not being consumed or accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stall {
    Paused,
    NoConsumer {
        messages: u64,
    },
    /// There is no consumer, and those of this remote broker took messages until its last bridge closed.
    BridgeLost {
        broker: String,
        messages: u64,
    },
    /// The policy delays the first delivery until more consumers have subscribed.
    AwaitingConsumers,
    /// Every consumer that could take a waiting message is at its prefetch limit. This is one of `consumers`.
    PrefetchFull {
        consumer: ConsumerStatus,
        consumers: usize,
    },
    /// The consumer has credit, but unacknowledged messages have reached the broker's memory limit.
    OutstandingLimit {
        consumer: ConsumerStatus,
    },
    /// The consumer holds messages, and has settled none for this time.
    Unacknowledged {
        consumer: ConsumerStatus,
        stalled_ms: u64,
    },
    /// Holds one of the consumers.
    NoSelectorMatches {
        consumer: ConsumerStatus,
        messages: u64,
    },
    /// The exclusive consumer is full or selects none of the waiting messages.
    Exclusive {
        consumer: ConsumerStatus,
        is_full: bool,
    },
    /// Messages wait for the full consumer that owns their groups.
    GroupHeld {
        consumer: ConsumerStatus,
        messages: usize,
    },
    RedeliveryDelay {
        messages: usize,
    },
    Prepared {
        messages: usize,
    },
    /// An ordered queue reads no further until some of its waiting messages are finished.
    OrderLimit {
        messages_max: usize,
    },
    /// Acknowledged messages were delivered again, which the policy `trust_delivery_order` would have avoided.
    AvoidableRepeats {
        messages: u64,
    },
    /// Messages that are assigned to another broker, which refuses them or is disconnected.
    Bridge {
        broker: String,
        messages: usize,
        refusal: Option<String>,
    },
    ProducersBlocked {
        connections: usize,
        reason: Refusal,
    },
    SlowSubscriber {
        consumer: ConsumerStatus,
        dropped: u64,
    },
    InactiveDurable {
        client_id: String,
        name: String,
        messages: u64,
    },
    /// Connections are lost repeatedly while this is the oldest message of their consumer.
    CrashingMessage {
        id: String,
        crashes: u32,
    },
}
