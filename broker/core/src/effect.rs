//! What the broker wants done: answers, deliveries and reads of the store.

use std::sync::Arc;

use bytes::Bytes;
use replicamq_proto::store::v1::Message;
use thiserror::Error;

use crate::branch::BranchFault;
use crate::command::{ConnectionId, Peer, Receipt, SubscriptionId};
use crate::operation::Operated;
use crate::selector::SelectorError;
use crate::xid::Xid;

/// One handing-over of a message to a subscription. Rises within a
/// subscription; a redelivery gets a new one. No two masters give the same, and it fits into 63 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryId(pub u64);

/// What the broker wants done.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// The command that carried this receipt is done, as safely as it asked for.
    Receipt {
        /// To whom.
        connection: ConnectionId,
        /// The session's number.
        receipt: Receipt,
    },
    /// The command cannot be done. `receipt` is that of the command, if it had one.
    /// Nothing of the command has happened. Without a receipt it may also be a subscription that
    /// ends early.
    Refused {
        /// To whom.
        connection: ConnectionId,
        /// The session's number.
        receipt: Option<Receipt>,
        /// Why, naming the object and the cure.
        refusal: Refusal,
    },
    /// The branch that was to be prepared did nothing, and has ended.
    ReadOnly {
        /// To whom.
        connection: ConnectionId,
        /// The session's number.
        receipt: Receipt,
    },
    /// The branches that are prepared, or that an operator decided about.
    Branches {
        /// To whom.
        connection: ConnectionId,
        /// The session's number.
        receipt: Receipt,
        /// Their names.
        xids: Vec<Xid>,
    },
    /// Hand a message to a consumer.
    Deliver(Delivery),
    /// The answer to [`BodyStep::Read`](crate::BodyStep::Read).
    #[doc(hidden)]
    Chunk {
        /// To whom.
        connection: ConnectionId,
        /// `None` if the store has no such chunk.
        data: Option<Bytes>,
    },
    /// A browser has seen everything.
    BrowseEnd {
        /// To whom.
        connection: ConnectionId,
        /// Which browser.
        subscription: SubscriptionId,
    },
    /// A later connection with the same name has taken the place of this one: all that it had is
    /// gone. Close it.
    Replaced {
        /// Which.
        connection: ConnectionId,
    },
    /// A send of this connection waits for room, and what comes behind it waits, too.
    Waits {
        /// Whose send.
        connection: ConnectionId,
        /// Who that is.
        peer: Peer,
        /// What is full, and the cure: for operators.
        reason: Refusal,
    },
    /// So much of it waits that it is to be read no further.
    Hold {
        /// Whose input.
        connection: ConnectionId,
    },
    /// Nothing of it waits any more.
    Resume {
        /// Whose input.
        connection: ConnectionId,
    },
    /// The answer to [`Broker::operate`](crate::Broker::operate).
    Operated {
        /// That of the operation.
        token: u64,
        /// How far it came, or why it cannot be done.
        outcome: Operated,
    },
    /// Tell the operators.
    Note(Note),
    /// Read a range of keys and answer with `Broker::loaded`.
    Load(LoadRequest),
}

/// What operators read in the log.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Note {
    /// A subscriber of a topic began to lose messages.
    #[error(
        "connection {} is a slow consumer of {destination}: its oldest pending messages are dropped until it catches up",
        connection.0
    )]
    Slow {
        /// Whose subscription it is.
        connection: ConnectionId,
        /// The topic's address.
        destination: String,
    },
    /// A consumer was cut off for being slow, and its connection goes on.
    #[error("connection {}: {refusal}", connection.0)]
    CutOff {
        /// Whose subscription it was.
        connection: ConnectionId,
        /// What its client was told.
        refusal: Refusal,
    },
    /// A durable subscription was deleted because nobody used it.
    #[error(
        "deleted durable subscription {name:?} of client id {client_id:?}: it had no consumer for longer than the policy of its topic allows"
    )]
    DurableForgotten {
        /// Empty if it had none.
        client_id: String,
        /// Its name.
        name: String,
    },
}

/// One message on its way to a consumer.
#[derive(Debug, Clone, PartialEq)]
pub struct Delivery {
    /// To whom.
    pub connection: ConnectionId,
    /// On which subscription.
    pub subscription: SubscriptionId,
    /// Named again in the acknowledgement.
    pub delivery: DeliveryId,
    /// The message, shared with the queue.
    pub message: Arc<Message>,
    /// It may have been delivered before.
    pub redelivered: bool,
    /// How often it was delivered before, as far as is known.
    pub redeliveries: u32,
    /// It may be that nobody had it: an earlier master was only about to deliver it.
    pub is_doubtful: bool,
    /// It is the first one of its message group that this consumer gets.
    pub begins_group: bool,
}

/// A bounded read of the store, in key order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadRequest {
    /// Echoed in the answer.
    pub token: u64,
    /// The first key wanted.
    pub from: Bytes,
    /// The first key no longer wanted.
    pub to: Bytes,
    /// At most so many pairs…
    pub pairs_max: usize,
    /// …and no further pair once so many bytes were read.
    pub bytes_max: usize,
}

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
}
