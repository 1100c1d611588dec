//! What the broker wants done: answers, deliveries and reads of the store.

use std::sync::Arc;

use bytes::Bytes;
use replicamq_proto::store::v1::Message;
use thiserror::Error;

use crate::api::admin::{Failure, Response};
use crate::api::audit::AuditEvent;
use crate::api::command::Peer;
use crate::api::ids::{ConnectionId, DeliveryId, Receipt, SubscriptionId};
use crate::api::mqtt::Opened;
use crate::api::network::{BridgeEvent, BridgeNote};
use crate::api::refusal::Refusal;
use crate::message::xid::Xid;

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
    /// The answer to [`Broker::request`](crate::Broker::request).
    Answered {
        /// The token of the request.
        token: u64,
        /// Its result.
        outcome: Box<Result<Response, Failure>>,
    },
    /// Something for the broker at the other end of a network bridge.
    Bridge {
        /// The bridge.
        connection: ConnectionId,
        /// What it has to pass on.
        event: Box<BridgeEvent>,
    },
    /// An MQTT session was started or resumed.
    MqttOpened {
        /// Its connection.
        connection: ConnectionId,
        /// Its state.
        opened: Box<Opened>,
    },
    /// The durable subscription that a [`DurableRequest`](crate::DurableRequest) asked for.
    Durable {
        /// The connection that asked.
        connection: ConnectionId,
        /// That of the request.
        receipt: Receipt,
        /// The terms with which a consumer resumes the subscription.
        terms: Box<DurableTerms>,
    },
    /// Tell the operators.
    Note(Note),
    /// Read a range of keys and answer with `Broker::loaded`.
    Load(LoadRequest),
}

/// The definition of a durable subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurableTerms {
    /// As in [`Subscribe::destination`](crate::Subscribe::destination).
    pub destination: String,
    /// Empty for none.
    pub selector: String,
    /// It leaves out the messages of its own client id.
    pub no_local: bool,
    /// It may have several consumers.
    pub is_shared: bool,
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
    /// A consumer was closed by the policy of its destination, and its connection goes on.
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
    /// A client was denied something, or deleted something.
    #[error("{0:?}")]
    Audit(Box<AuditEvent>),
    /// A network bridge has a problem.
    #[error("{0}")]
    Bridge(BridgeNote),
    /// A finding of the recount after a salvage.
    #[error("recount: {0}")]
    Recount(String),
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
