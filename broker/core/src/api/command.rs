//! What a client asks of the broker, whatever protocol it speaks.
//!
//! Sessions in `protocols` translate frames into these; nothing here is
//! specific to one protocol.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use replicamq_proto::store::v1::Message;

use crate::access::Principal;
use crate::api::address::{Address, DestinationKind};
use crate::api::ids::{DeliveryId, Receipt, SubscriptionId, TransactionId};
use crate::api::mqtt;
use crate::api::network::BridgeCommand;
use crate::api::refusal::Refusal;
use crate::api::retry::RetryTime;
use crate::api::schedule::Schedule;
use crate::message::survey::Encoding;
use crate::message::xid::Xid;

/// What a client asks.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// A session has begun. `client_id` makes durable subscriptions possible
    /// and may be used by one connection at a time.
    Connect {
        /// The client's chosen name, if any.
        client_id: Option<String>,
        /// The connection's own name, if it has one: unique, and the same when its client connects
        /// again. A later connection with it takes the place of this one
        /// ([`Effect::Replaced`](crate::Effect::Replaced)).
        name: Option<String>,
        /// Told to those who listen to advisories.
        peer: Peer,
        /// Owed when the connection is accepted.
        receipt: Receipt,
    },
    /// The session ended, for whatever reason. Unacknowledged deliveries
    /// return to their queues; open transactions are rolled back.
    Disconnect,
    /// Store or forward one message.
    Send(Box<Send>),
    /// Transfer a part of a body that is stored outside its message.
    Body(BodyStep),
    /// Begin to receive.
    Subscribe(Box<Subscribe>),
    /// Stop receiving; unacknowledged deliveries return.
    Unsubscribe {
        /// The subscription to end.
        subscription: SubscriptionId,
        /// What its application saw of them, if that is known: the rest returns as if it had never
        /// been delivered.
        seen: Option<Seen>,
        /// Owed when done.
        receipt: Option<Receipt>,
    },
    /// How much a subscription may get from now on.
    Credit {
        /// Its number.
        subscription: SubscriptionId,
        /// In place of what it had.
        credit: Credit,
        /// Owed once all of it is used, or there is nothing more for the consumer now, in the store
        /// neither; or with the next such command for this subscription. What is left of
        /// [`Credit::Deliveries`] is void then.
        drained: Option<Receipt>,
    },
    /// Delete a durable subscription and what waits for it.
    /// Refused while it is in use.
    DeleteDurable {
        /// Its name under the connection's client id.
        name: String,
        /// Owed once the deletion is committed.
        receipt: Option<Receipt>,
    },
    /// Find or delete a durable subscription of any client id.
    Durable(Box<DurableRequest>),
    /// A consumer is done with deliveries, or gives them back.
    Acknowledge(Acknowledge),
    /// Deliveries of [`AcknowledgeMode::Auto`] subscriptions, up to and
    /// including this one, have been handed to the socket: they count as
    /// acknowledged and their credit is free again.
    Written {
        /// The subscription that they went to.
        subscription: SubscriptionId,
        /// The last one written.
        last: DeliveryId,
    },
    /// Open a transaction.
    Begin {
        /// Its number.
        transaction: TransactionId,
        /// Owed when it is open.
        receipt: Option<Receipt>,
    },
    /// Make everything in a transaction happen, atomically.
    Commit {
        /// Its number.
        transaction: TransactionId,
        /// Owed once it is committed on a quorum.
        receipt: Option<Receipt>,
    },
    /// Forget a transaction's sends; give its acknowledged deliveries back.
    Abort {
        /// Its number.
        transaction: TransactionId,
        /// Owed when it is gone.
        receipt: Option<Receipt>,
    },
    /// What a client wants in a transaction cannot even be asked. It is refused, and with it the
    /// transaction, of which no part is ever committed.
    Spoil {
        /// Its number.
        transaction: TransactionId,
        /// Why, in words for the client.
        reason: String,
        /// Named in the refusal.
        receipt: Option<Receipt>,
    },
    /// Something about a branch of a distributed transaction.
    Xa(Box<Xa>),
    /// Tell which branches are prepared; [`Effect::Branches`](crate::Effect::Branches) is the answer.
    Recover {
        /// Named in the answer.
        receipt: Receipt,
    },
    /// Refuse those sends that are blocked by flow control and are owed one of these receipts.
    Withdraw {
        /// Receipts that the client has stopped waiting for.
        receipts: std::collections::BTreeSet<Receipt>,
    },
    /// Make a destination, if it is not there yet. A temporary one (`temp-queue://NAME`,
    /// `temp-topic://NAME`) is the connection's own.
    Create {
        /// As in [`Subscribe::destination`], but only one.
        address: String,
        /// Owed when it is there.
        receipt: Option<Receipt>,
    },
    /// Delete a destination with all that is in it. Refused while somebody uses it; one that is not
    /// there is gone already.
    Delete {
        /// As in [`Command::Create`].
        address: String,
        /// Owed once the deletion is committed.
        receipt: Option<Receipt>,
    },
    /// A producer begins. Nobody has to say so before a [`Send`]: it is for those who listen to
    /// advisories.
    Produce {
        /// Its own name, unique within the connection.
        producer: String,
        /// Where it sends to, if it always sends there.
        destination: Option<String>,
        /// Owed when that may be.
        receipt: Option<Receipt>,
    },
    /// It ends.
    Finish {
        /// Its name.
        producer: String,
        /// Owed when done.
        receipt: Option<Receipt>,
    },
    /// Replaces the connection's [`Peer::principal`], and closes the subscriptions and producers that
    /// the new one may not have. It has no answer, and is ignored before `Connect`.
    SetPrincipal(Option<Arc<Principal>>),
    /// Like `Disconnect`, for a client that left without closing its session, as in a crash.
    Lost,
    /// A step of a network bridge.
    Bridge(Box<BridgeCommand>),
    /// A step of an MQTT session.
    Mqtt(Box<mqtt::Request>),
    /// Nothing but an answer once everything this connection asked before is done.
    Flush {
        /// The answer.
        receipt: Receipt,
    },
}

/// A request about a durable subscription. It needs the same rights as attaching to the subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurableRequest {
    /// Empty for a shared subscription without a client id.
    pub client_id: String,
    /// The subscription's name.
    pub name: String,
    /// Acts like [`Command::DeleteDurable`]. Otherwise [`Effect::Durable`](crate::Effect::Durable) is the answer.
    pub deletes: bool,
    /// Named in the answer.
    pub receipt: Receipt,
}

/// So much is kept of a user's name, to be told.
const USER_BYTES_MAX: usize = 256;

/// The kind of session behind a connection. `state/connection/behavior.rs` has the behavior of each kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientKind {
    /// A STOMP client.
    #[default]
    Stomp,
    /// An OpenWire client, on any transport.
    OpenWire,
    /// An AMQP client.
    Amqp,
    /// An MQTT client.
    Mqtt,
    /// A network bridge.
    Bridge,
    /// The program that embeds the broker.
    InProcess,
    /// A client that sends or receives through the admin port.
    Http,
    /// The XMPP or WS-Notification gateway.
    Gateway,
    /// An AMQP client that desires `sole-connection-for-container`.
    AmqpSole,
}

/// Who is at the other end of a connection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peer {
    /// The name that it gave.
    pub user: Option<String>,
    /// From where it came.
    pub address: Option<SocketAddr>,
    /// The verified identity; `None` if the broker does not authenticate clients.
    pub principal: Option<Arc<Principal>>,
    /// `openwire`, `stomp`, `amqp`, `mqtt`, `bridge`, `http` or `in-process`.
    pub protocol: &'static str,
    /// The scheme of its connector; empty without a client socket.
    pub transport: &'static str,
    /// Selects how the broker treats the connection. `protocol` is only a label.
    pub kind: ClientKind,
    /// The rules of its connector.
    pub rules: super::connector::ConnectorRules,
}

impl Peer {
    /// One that gave this name, if any.
    #[must_use]
    pub fn of(user: Option<&str>) -> Self {
        let user = user.filter(|user| !user.is_empty());
        // Some send a token in its place.
        let shown = user.map(|user| &user[..user.floor_char_boundary(USER_BYTES_MAX)]);
        Self {
            user: shown.map(str::to_owned),
            ..Self::default()
        }
    }

    /// Sets the kind of client.
    #[must_use]
    pub fn with_kind(self, kind: ClientKind) -> Self {
        Self { kind, ..self }
    }
}

/// A step in the transfer of a large body.
///
/// A producer sends `Begin`, any number of `Append`s, and then a [`Send`] whose message has the rest of the
/// body in `body` and a default `external_body`.
#[derive(Debug, Clone, PartialEq)]
pub enum BodyStep {
    /// Start a body, and abandon the connection's previous one if no send has taken it.
    Begin(Encoding),
    /// The next [`CHUNK_BYTES`](crate::CHUNK_BYTES) of it.
    Append(Bytes),
    /// Answered with [`Effect::Chunk`](crate::Effect::Chunk).
    Read {
        /// The [id](crate::body_id) of a delivered message's body.
        body: u64,
        /// Which chunk, from 0.
        index: u64,
    },
    /// Takes the place of a send whose body could not be stored, so that its refusal stays in order.
    Refuse {
        /// Why.
        refusal: Box<Refusal>,
        /// The send's transaction, which can then only be rolled back.
        transaction: Option<TransactionId>,
        /// The send's receipt.
        receipt: Option<Receipt>,
    },
}

/// One message for one destination.
#[derive(Debug, Clone, PartialEq)]
pub struct Send {
    /// The message; `destination` is parsed by the core ([`crate::Address`]).
    /// An empty `id` and a zero `timestamp_ms` are filled in by the core, but JMS clients may do without
    /// the latter.
    pub message: Message,
    /// A key chosen by the client: a second send to the same destination with
    /// the same key, within the window, is answered like the first and stored once.
    pub duplicate_key: Option<String>,
    /// Whether other messages can have the same `message.id`.
    pub id_kind: IdKind,
    /// When it is delivered, if not at once.
    pub schedule: Option<Schedule>,
    /// The transaction that this send belongs to.
    pub transaction: Option<TransactionId>,
    /// Owed once the message is safe: committed on a quorum if persistent,
    /// in memory otherwise.
    pub receipt: Option<Receipt>,
}

/// How far the broker can rely on the id of a message being unique.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum IdKind {
    /// The id is kept as it is: a client library or the broker assigned it.
    #[default]
    Assigned,
    /// The application chose the id, which is also the duplicate key. A send is a duplicate only if
    /// its content is the same too; otherwise a message with a recently used id gets a new one.
    Key,
    /// The application chose the id, which is not the duplicate key. A message with a recently used
    /// id gets a new one.
    Label,
}

/// One step of two-phase commit. Any connection may take the steps after [`XaStep::End`]. Who did not hear
/// what came of the last two may take them again, and is answered like the first time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Xa {
    /// The branch.
    pub xid: Xid,
    /// What becomes of it.
    pub step: XaStep,
    /// Owed when that is as safe as it must be.
    pub receipt: Receipt,
}

/// See [`Xa`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum XaStep {
    /// Sends and acknowledgements with this number belong to the branch from now on. One that is
    /// there already is joined, or resumed.
    Start(TransactionId),
    /// The same by a client that lost its connection, and begins again with all that it did: refused, too, if
    /// the branch was committed meanwhile. An OpenWire client's replay may be incomplete, so on its connection
    /// this opens nothing, and rolls the branch back unless it is prepared.
    Restart(TransactionId),
    /// They do not any more.
    End(TransactionId),
    /// Store everything, so that it can be committed whatever happens. A branch that did nothing
    /// ends with it: [`Effect::ReadOnly`](crate::Effect::ReadOnly) is the answer then.
    Prepare,
    /// Make everything happen.
    Commit {
        /// Without having prepared it.
        one_phase: bool,
    },
    /// Forget its sends; give its acknowledged deliveries back.
    Rollback,
    /// The transaction manager knows what an operator decided.
    Forget,
}

/// What an operator makes of a prepared branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Everything in it happens.
    Commit,
    /// Nothing does.
    Rollback,
    /// Its transaction manager need not hear what was decided before.
    Forget,
}

/// How deliveries of a subscription are acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeMode {
    /// When written to the socket.
    Auto,
    /// By the client; one acknowledgement covers everything delivered on the
    /// subscription up to it.
    Cumulative,
    /// By the client, one by one.
    Individual,
}

/// A consumer's interest in a destination.
#[derive(Debug, Clone, PartialEq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "clients wish for each of them by itself"
)]
pub struct Subscribe {
    /// The session's number for it.
    pub subscription: SubscriptionId,
    /// The destination as written, e.g. `/queue/x` or `/topic/y`; also several ([`Address::parse_all`]).
    pub destination: String,
    /// How deliveries are acknowledged.
    pub mode: AcknowledgeMode,
    /// The consumer's own name, if it has one: told in advisories.
    pub name: Option<String>,
    /// Deliveries that may be outstanding at a time. With 0 it gets nothing before a
    /// [`Command::Credit`].
    pub credit: u32,
    /// Its client did not say how many: the policy of the destination does, where it is one.
    pub has_usual_credit: bool,
    /// Show the queue's messages without consuming them; [`Effect::BrowseEnd`](crate::Effect::BrowseEnd) follows the last.
    pub browse: bool,
    /// Refuse the subscription if it names a single queue that does not exist, instead of creating the queue.
    pub must_exist: bool,
    /// Name of a durable topic subscription; needs a client id.
    pub durable: Option<String>,
    /// Name of a subscription to a topic that several consumers share, so that each message goes to
    /// one of them. One that is durable has the same name there and needs no client id; another
    /// ends with its last consumer.
    pub shared: Option<String>,
    /// The client id of the durable or shared subscription, if it is not the connection's. Empty for none.
    pub client_id: Option<String>,
    /// Of a topic: leave out what its own connection publishes; what any connection with its client
    /// id does, if it is durable.
    pub no_local: bool,
    /// Of a topic: begin with the messages that are kept for those who come late. How many these
    /// are is set for each topic ([`Policy`](crate::Policy)). A durable subscription ignores it, unless it is
    /// new and the broker is compatible with ActiveMQ.
    pub retroactive: bool,
    /// Of a topic: so many messages may wait for it without credit, if the topic's policy does not
    /// say fewer; then the oldest are dropped.
    pub pending_max: Option<u32>,
    /// Which messages it wants, as a condition on their headers (see [`Selector`](crate::Selector)); blank is
    /// none. What it does not select of a queue stays for others.
    pub selector: Option<String>,
    /// Of a queue: consumers with a higher priority get messages as long as they have credit, those
    /// with a lower one only then.
    pub priority: i8,
    /// Of a queue: among the consumers who want this, the one with the highest priority, or the
    /// first of several, alone gets messages; when it goes, the next does.
    pub exclusive: bool,
    /// What it acknowledged in a transaction that is rolled back stays with it, and is acknowledged
    /// again: clients of JMS deliver it again by themselves.
    pub keeps_aborted: bool,
    /// The client uses `optimizeAcknowledge`, which a queue with ordered groups refuses.
    pub is_optimized: bool,
    /// Owed once deliveries may begin (and, for a new durable subscription, it is committed).
    pub receipt: Option<Receipt>,
}

impl Subscribe {
    /// Whether writing a delivery removes a message that another or a later consumer could have had.
    pub fn removes_on_write(&self) -> bool {
        let has_queue = || {
            Address::parse_all(&self.destination, usize::MAX)
                .is_ok_and(|all| all.iter().any(|it| it.kind == DestinationKind::Queue))
        };
        self.mode == AcknowledgeMode::Auto
            && !self.browse
            && (self.durable.is_some() || self.shared.is_some() || has_queue())
    }

    /// A consumer without special wishes.
    pub fn plain(subscription: SubscriptionId, destination: &str) -> Self {
        Self {
            subscription,
            destination: destination.to_owned(),
            mode: AcknowledgeMode::Individual,
            name: None,
            credit: 1,
            has_usual_credit: false,
            browse: false,
            must_exist: false,
            durable: None,
            shared: None,
            client_id: None,
            no_local: false,
            retroactive: false,
            pending_max: None,
            selector: None,
            priority: 0,
            exclusive: false,
            keeps_aborted: false,
            is_optimized: false,
            receipt: None,
        }
    }
}

/// How much a consumer may get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Credit {
    /// As long as fewer than so many deliveries are outstanding, another one.
    Outstanding(u32),
    /// The same, but only those after this one count: the others are in the hands of the consumer's
    /// application, and still to be acknowledged. What was said to be there stays there.
    Ahead(DeliveryId, u32),
    /// So many more, whatever is outstanding.
    Deliveries(u32),
    /// Until the subscription has had this many deliveries since it began. Unlike the others, this is not
    /// affected by deliveries that are still on their way to the session.
    Total(u64),
}

impl Credit {
    /// What may come before its consumer asks for more.
    pub(crate) fn prefetch(self) -> u32 {
        match self {
            Self::Outstanding(most) | Self::Ahead(_, most) => most,
            Self::Deliveries(_) | Self::Total(_) => 0,
        }
    }
}

/// What of its deliveries a consumer handed to its application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seen {
    /// None of them.
    Nothing,
    /// Those up to and including this one.
    UpTo(DeliveryId),
    /// None after this one, which may have been another consumer's of its connection.
    UpToOfSeveral(DeliveryId),
}

/// Whether a consumer took its deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposition {
    /// Done with: they go from the queue.
    Accepted,
    /// Not processed: redelivered, and after the redelivery limit moved to the dead-letter queue.
    Rejected,
    /// Never to be processed: moved to the dead-letter queue at once.
    Poisoned,
    /// Their time was over when they came: as if they had expired here.
    Expired,
    /// Not seen by the application: available again, and not counted as a delivery.
    Released,
    /// Like `Rejected`, but the consumer's time replaces the policy's redelivery delay.
    RejectedUntil(RetryTime),
    /// Like `Released`, but the message waits until the consumer's time.
    ReleasedUntil(RetryTime),
}

/// What an acknowledgement means where its subscription does not have the last delivery (any more).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Absent {
    /// Its client is wrong.
    Refused,
    /// It is done with, and only what is left counts.
    Settled,
    /// The client had the messages over a connection that broke. They may have come again: these are
    /// the ids of the first, if not all before are meant, and of the last.
    Recovered(Option<Box<str>>, Box<str>),
    /// The ends must also match these message ids, and only deliveries that are certainly meant are settled.
    Jms(Box<super::jms::Details>),
}

/// One acknowledgement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledge {
    /// The subscription that received the delivery.
    pub subscription: SubscriptionId,
    /// The first of several deliveries that are acknowledged together.
    pub first: Option<DeliveryId>,
    /// The delivery, or the last one of several. Without a first one, with
    /// [`AcknowledgeMode::Cumulative`], all before it, too.
    pub delivery: DeliveryId,
    /// How many these are, if their client knows: others between them it may still have to hand over, where
    /// it takes urgent ones first.
    pub count: Option<u32>,
    /// What if it is not there.
    pub absent: Absent,
    /// What became of it.
    pub disposition: Disposition,
    /// Why it is [`Poisoned`](Disposition::Poisoned): told in the dead letter.
    pub cause: Option<String>,
    /// The transaction that the acknowledgement belongs to.
    pub transaction: Option<TransactionId>,
    /// Owed once the acknowledgement is committed on a quorum.
    pub receipt: Option<Receipt>,
}

impl Acknowledge {
    /// Of one delivery, or, with [`AcknowledgeMode::Cumulative`], of all up to it.
    pub fn plain(
        subscription: SubscriptionId,
        delivery: DeliveryId,
        disposition: Disposition,
    ) -> Self {
        Self {
            subscription,
            first: None,
            delivery,
            count: None,
            absent: Absent::Refused,
            disposition,
            cause: None,
            transaction: None,
            receipt: None,
        }
    }
}
