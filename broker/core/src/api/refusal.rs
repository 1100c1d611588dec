//! The errors with which the broker refuses a command.

use thiserror::Error;

use crate::api::audit::Denial;
use crate::api::command::ClientKind;
use crate::api::ids::SubscriptionId;
use crate::api::resource::Resource;
use crate::message::xid::Xid;
use crate::selector::SelectorError;

/// Why a command cannot be done. The text goes to the client as it is.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The address does not parse.
    #[error("invalid destination {address:?}: {reason}; use /queue/NAME or /topic/NAME")]
    InvalidDestination {
        /// As written.
        address: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// There is none with this name, and names are not made by use.
    #[error(
        "destination {address} does not exist, and clients may not create it: use an existing one, or set create_destinations in its policy"
    )]
    DestinationUnknown {
        /// What was asked for.
        address: String,
    },
    /// It was temporary, or never was.
    #[error(
        "temporary destination {address} does not exist: its connection has closed or deleted it"
    )]
    DestinationGone {
        /// As written.
        address: String,
    },
    /// Something else came before CONNECT.
    #[error("this connection has not been accepted: send CONNECT first")]
    NotConnected,
    /// CONNECT came twice.
    #[error("this connection is already established: send CONNECT only once")]
    AlreadyConnected,
    /// The selector does not parse.
    #[error("{0}")]
    InvalidSelector(SelectorError),
    /// Another connection has this client id.
    #[error(
        "client id {client_id:?} is already connected; a client id belongs to one connection at a time: close the other one or choose another id"
    )]
    ClientIdInUse {
        /// The id.
        client_id: String,
    },
    /// A durable subscription without a client id.
    #[error("a durable subscription needs a client id: send a client-id header with CONNECT")]
    ClientIdMissing,
    /// The durable subscription has an active consumer.
    #[error("durable subscription {name:?} is in use; close its consumer first")]
    DurableInUse {
        /// Its name.
        name: String,
    },
    /// Only some of a durable subscription's consumers would share it.
    #[error(
        "durable subscription {name:?} exists and {}: subscribe to it in the same way, choose another name, or delete it first",
        if *is_shared { "is shared" } else { "is not shared" }
    )]
    SharingDiffers {
        /// Its name.
        name: String,
        /// How it was made.
        is_shared: bool,
    },
    /// Others share the subscription on other terms.
    #[error(
        "shared subscription {name:?} has consumers with another topic or selector: choose another name, or close them first"
    )]
    SharedInUse {
        /// Its name.
        name: String,
    },
    /// No such durable subscription.
    #[error("there is no durable subscription {name:?} for this client id")]
    DurableUnknown {
        /// Its name.
        name: String,
    },
    /// Durable subscriptions and browsers go to one kind of destination each.
    #[error("{address:?} cannot be used this way: {reason}")]
    WrongKind {
        /// As written.
        address: String,
        /// What does not fit.
        reason: &'static str,
    },
    /// No such queue.
    #[error("{address} does not exist: `replicamq queue list` shows the existing queues")]
    QueueUnknown {
        /// Its address.
        address: String,
    },
    /// Somebody consumes or browses it, or an open transaction sends to it.
    #[error(
        "the queue has consumers, browsers or open transactions: close them first, or pause and purge the queue"
    )]
    QueueInUse,
    /// Somebody uses what is to be deleted.
    #[error("{address} has consumers, subscriptions or open transactions: close them first")]
    DestinationInUse {
        /// Its address.
        address: String,
    },
    /// A subscription ended because its temporary destination was deleted.
    #[error("the subscription to {address} was closed because the destination was deleted")]
    DestinationDeleted {
        /// The subscription that ended.
        subscription: SubscriptionId,
        /// The destination's address.
        address: String,
    },
    /// The producer's name is taken.
    #[error("this connection already has a producer with this name")]
    ProducerExists,
    /// The subscription id is taken.
    #[error("this connection already has a subscription with this id")]
    SubscriptionExists,
    /// No such subscription.
    #[error("this connection has no subscription with this id")]
    SubscriptionUnknown,
    /// The delivery is not outstanding.
    #[error(
        "no unacknowledged delivery with this id on this subscription: it was already acknowledged, or was requeued when its subscription closed"
    )]
    DeliveryUnknown,
    /// A transacted consumer repeated an acknowledgement that was refused before.
    #[error(
        "the consumer keeps acknowledging messages that it no longer owns: close it and create a new one"
    )]
    StaleCopies,
    /// The transaction is not open.
    #[error("transaction is not open on this connection: send BEGIN first")]
    TransactionUnknown,
    /// The transaction is open already.
    #[error("transaction is already open on this connection")]
    TransactionExists,
    /// A branch of a distributed transaction is not where it would have to be.
    #[error("{xid}: {fault}")]
    Branch {
        /// Its name.
        xid: Box<Xid>,
        /// What is wrong.
        fault: BranchFault,
    },
    /// Its session could make no command of it.
    #[error("{reason}")]
    Unfit {
        /// What is wrong.
        reason: String,
    },
    /// A message to the scheduler asks for what it cannot do.
    #[error("invalid request to ActiveMQ.Scheduler.Management: {reason}")]
    InvalidErrand {
        /// What is missing or wrong.
        reason: &'static str,
    },
    /// A destination, or the store, holds as much as it may.
    #[error("{place} is full: the limit is {limit} {unit} ({key}): {cure}")]
    Full {
        /// What is full.
        place: String,
        /// The bound.
        limit: u64,
        /// Of what.
        unit: &'static str,
        /// Who set it.
        key: &'static str,
        /// What to do.
        cure: &'static str,
    },
    /// A subscriber lost messages for longer than its topic's policy allows.
    #[error(
        "the subscription to {destination} was closed: its consumer was too slow for {after_ms} ms and lost {dropped} messages; acknowledge sooner, let several consumers share the subscription, or make it durable"
    )]
    TooSlow {
        /// The one that was ended.
        subscription: SubscriptionId,
        /// The topic's address.
        destination: String,
        /// What the policy allows.
        after_ms: u64,
        /// Since the subscription began.
        dropped: u64,
    },
    /// A consumer kept a message from others for longer than the policy of its destination allows.
    #[error(
        "the subscription to {destination} was closed: its consumer did not acknowledge a message within {after_ms} ms, so the message is redelivered; acknowledge sooner, lower the prefetch, or raise abort_slow_consumer_after"
    )]
    KeptTooLong {
        /// The one that was ended.
        subscription: SubscriptionId,
        /// The address of the queue, or of the topic of which consumers share a subscription.
        destination: String,
        /// What the policy allows.
        after_ms: u64,
    },
    /// A consumer would stall ordered groups, because it does not acknowledge a message until more arrive.
    #[error(
        "a consumer of {destination} cannot use optimizeAcknowledge: with group_dispatch = \"ordered\", the next message of a group waits for the acknowledgement that this option holds back; set jms.optimizeAcknowledge=false"
    )]
    OptimizedAcknowledge {
        /// The subscription that was refused or closed.
        subscription: SubscriptionId,
        /// The destination as the consumer wrote it.
        destination: String,
    },
    /// The permission rules forbid it.
    #[error("{0}")]
    Denied(Box<Denial>),
    /// A subscription was closed because its user lost the right to it.
    #[error("{denial}")]
    Revoked {
        /// The subscription that ended.
        subscription: SubscriptionId,
        /// The right that is missing.
        denial: Box<Denial>,
    },
    /// A named limit would be passed.
    #[error("{what} would exceed the limit of {limit}: {cure}")]
    LimitReached {
        /// What is bounded.
        what: &'static str,
        /// The bound.
        limit: u64,
        /// What to do.
        cure: &'static str,
    },
    /// A quota of the user or of one of its groups would be exceeded.
    #[error("{} would exceed the limit of {limit}: {}", resource.description(), resource.remedy())]
    QuotaExceeded {
        /// The kind of object that the quota counts.
        resource: Resource,
        /// The quota.
        limit: u64,
    },
    /// The client id of an MQTT connection is not valid, for which that protocol has a return code.
    #[error("{0}")]
    InvalidMqttClientId(Box<Refusal>),
}

impl Refusal {
    /// Marks the refusal of a connection's client id, or of its name, which MQTT derives from the client id.
    pub(crate) fn about_client_id(self, kind: ClientKind) -> Self {
        if kind == ClientKind::Mqtt {
            Self::InvalidMqttClientId(Box::new(self))
        } else {
            self
        }
    }
}

/// Why something cannot be done with a branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum BranchFault {
    /// `XAER_NOTA`.
    #[error("unknown transaction branch: it was not started, or has ended")]
    Unknown,
    /// `XAER_DUPID`.
    #[error("the branch is already prepared: nothing can be added to it")]
    Exists,
    /// `XAER_PROTO`.
    #[error("the branch is already prepared: commit it or roll it back")]
    Prepared,
    /// `XAER_PROTO`.
    #[error("the branch is not prepared: prepare it, or commit it in one phase")]
    NotPrepared,
    /// `XA_HEURCOM`.
    #[error("an operator has committed the branch: forget it")]
    Committed,
    /// `XA_HEURRB`.
    #[error("an operator has rolled the branch back: forget it")]
    RolledBack,
}

impl BranchFault {
    /// The code that the XA specification has for it.
    pub fn code(self) -> i32 {
        match self {
            Self::Unknown => -4,
            Self::Exists => -8,
            Self::Prepared | Self::NotPrepared => -6,
            Self::Committed => 7,
            Self::RolledBack => 6,
        }
    }
}
