//! Networks of brokers: the settings of a bridge, what its session and the broker tell each other,
//! and what operators see.

use std::fmt;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::api::command::Peer;
use crate::api::ids::{ConnectionId, Receipt};

/// The settings of a network connector. Both ends of a bridge use those of the end that dialed.
///
/// Destinations are written `queue://NAME` or `topic://NAME`, and may have wildcards.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "each is a configuration key")]
pub struct BridgeOptions {
    pub name: String,
    /// Messages flow in both directions, instead of only away from the dialing broker.
    pub duplex: bool,
    /// How many bridges a message may cross; `None` is no limit.
    pub message_ttl: Option<u32>,
    /// How many bridges a consumer's demand may cross; `None` is no limit.
    pub consumer_ttl: Option<u32>,
    /// Messages collected for a remote durable subscription wait until the peer announces it again.
    pub dynamic_only: bool,
    /// Unconfirmed messages for each destination; at least 1.
    pub prefetch: u32,
    /// Local consumers come before remote ones, and near ones before distant ones.
    pub decrease_consumer_priority: bool,
    /// The decreased priority of a consumer that is one bridge away.
    pub consumer_priority_base: i8,
    /// The remote consumers of a queue that have the same selector count as one consumer.
    pub conduit_subscriptions: bool,
    /// With ActiveMQ's behavior, that includes the consumers beyond the remote broker only if this is set.
    pub conduit_network_queue_subscriptions: bool,
    /// A queue consumer that can be reached by several routes is served by the shortest only.
    pub suppress_duplicate_queue_subscriptions: bool,
    /// Asks ActiveMQ for its offline durable subscriptions to the included destinations.
    pub sync_durable_subscriptions: bool,
    /// Only `static_destinations` are forwarded.
    pub static_bridge: bool,
    pub temporary_destinations: bool,
    /// Only these are forwarded on demand; empty means all.
    pub included_destinations: Vec<String>,
    /// These are forwarded even without a remote consumer.
    pub static_destinations: Vec<String>,
    /// These are never forwarded.
    pub excluded_destinations: Vec<String>,
}

/// ActiveMQ's defaults.
impl Default for BridgeOptions {
    fn default() -> Self {
        Self {
            name: "NC".to_owned(),
            duplex: false,
            message_ttl: Some(1),
            consumer_ttl: Some(1),
            dynamic_only: false,
            prefetch: 1_000,
            decrease_consumer_priority: false,
            consumer_priority_base: -5,
            conduit_subscriptions: true,
            conduit_network_queue_subscriptions: false,
            suppress_duplicate_queue_subscriptions: false,
            sync_durable_subscriptions: false,
            static_bridge: false,
            temporary_destinations: true,
            included_destinations: Vec::new(),
            static_destinations: Vec::new(),
            excluded_destinations: Vec::new(),
        }
    }
}

/// The broker at the other end of a bridge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoteBroker {
    pub id: String,
    pub name: String,
    /// The URL that it advertises; may be empty.
    pub url: String,
    /// It takes part in numbered transfers, which make forwarding exactly-once.
    pub is_replicamq: bool,
}

/// One established bridge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bridge {
    pub remote: RemoteBroker,
    pub options: BridgeOptions,
    /// This broker opened the socket.
    pub is_dialer: bool,
}

impl Bridge {
    /// Whether messages flow to the remote broker.
    #[must_use]
    pub fn forwards(&self) -> bool {
        self.is_dialer || self.options.duplex
    }

    /// Whether messages flow to this broker.
    #[must_use]
    pub(crate) fn receives(&self) -> bool {
        !self.is_dialer || self.options.duplex
    }
}

/// Identifies a demand among those of one broker.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum DemandId {
    /// A consumer, by its id.
    Consumer(String),
    /// A durable subscription, with or without a consumer.
    Durable { client_id: String, name: String },
    /// A temporary destination, by its address. It asks for no messages; its consumers do.
    Temporary(String),
}

/// A reason to forward messages to a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Demand {
    pub id: DemandId,
    /// The id of the first consumer, if an ActiveMQ broker passes its demand on under another.
    pub origin: Option<String>,
    /// An address, which may be a list or have wildcards.
    pub destination: String,
    pub selector: Option<String>,
    pub priority: i8,
    /// The consumer asks for the retained messages of its topics.
    pub is_retroactive: bool,
    /// The ids of the brokers that it came through, from its origin on, without the announcing one.
    pub path: Vec<String>,
}

/// The position of a forwarded message among those that one broker sends to another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransferNumbers {
    /// Never 0, and never used twice by a broker.
    pub number: u64,
    /// The unconfirmed transfer to the same destination that must arrive first; 0 if there is none.
    pub previous: u64,
    /// Every lower number has been confirmed or released.
    pub floor: u64,
}

/// A command of a bridge's session, after its `Connect`.
#[derive(Debug, Clone, PartialEq)]
pub enum BridgeCommand {
    /// Makes the connection a bridge. It precedes the other commands.
    Open {
        bridge: Bridge,
        receipt: Receipt,
    },
    /// Asks for this broker's demand: all that exists, [`BridgeEvent::Synchronized`], and then each change.
    Watch,
    /// The remote broker has a new demand, or has changed one.
    Added(Demand),
    Removed(DemandId),
    /// The remote broker has announced all its durable subscriptions since `Open`.
    Synchronized,
    /// A message from the remote broker. A ReplicaMQ broker numbers it.
    Receive {
        message: Message,
        numbers: Option<TransferNumbers>,
        receipt: Option<Receipt>,
    },
    /// The remote broker has accepted a forwarded message.
    Confirmed(u64),
    /// The remote broker has not accepted it.
    Refused {
        number: u64,
        reason: String,
    },
}

impl BridgeCommand {
    pub(crate) fn receipt(&self) -> Option<Receipt> {
        match self {
            Self::Open { receipt, .. } => Some(*receipt),
            Self::Receive { receipt, .. } => *receipt,
            Self::Watch
            | Self::Added(_)
            | Self::Removed(_)
            | Self::Synchronized
            | Self::Confirmed(_)
            | Self::Refused { .. } => None,
        }
    }
}

/// An event that a bridge's session sends to the remote broker.
#[derive(Debug, Clone, PartialEq)]
pub enum BridgeEvent {
    Added(Demand),
    Removed(Demand),
    /// All existing demand has been announced.
    Synchronized,
    /// Needs exactly one `Confirmed` or `Refused` with its number, unless the connection ends.
    Forward {
        message: Arc<Message>,
        numbers: TransferNumbers,
    },
}

/// This broker's view of the network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkStatus {
    pub broker_id: String,
    pub broker_name: String,
    /// The brokers with a bridge, with unconfirmed messages or with durable subscriptions here.
    pub peers: Vec<PeerStatus>,
    /// Bridges between other brokers, as far as demand has crossed them: the ids of the forwarding
    /// and of the receiving broker.
    pub distant_bridges: Vec<(String, String)>,
}

/// A directly connected broker. The counters start when this node becomes master.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerStatus {
    pub remote: RemoteBroker,
    /// Empty while it is disconnected.
    pub bridges: Vec<BridgeStatus>,
    /// Another broker id has its name: this broker's, or another peer's.
    pub has_duplicate_name: bool,
    /// Messages that it has confirmed.
    pub forwarded: u64,
    /// Messages that were accepted from it.
    pub received: u64,
    /// Messages that it sent again after they had been accepted.
    pub duplicates: u64,
    /// Messages that are assigned to it and not confirmed.
    pub unconfirmed: u64,
    /// Its consumers that this broker serves, including static destinations.
    pub consumers: u64,
    /// Its durable subscriptions for which this broker collects messages.
    pub durables: u64,
    /// The messages that have been collected for those.
    pub collected: u64,
    /// When its last bridge closed; 0 if it has one, or if that is unknown.
    pub lost_ms: u64,
    /// The messages that wait without a consumer in the queues from which it consumed until then.
    pub stranded: u64,
    /// Demand changes that it announced, and that were announced to it.
    pub demand_received: u64,
    pub demand_sent: u64,
    /// The destinations whose messages it refuses, or that the bridge's user may not read; at most 20.
    pub blocked: Vec<BlockedDestination>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BridgeStatus {
    pub connection: ConnectionId,
    /// The connector's name on the dialing broker.
    pub name: String,
    pub is_dialer: bool,
    pub is_duplex: bool,
    /// The socket's remote address, and the bridge's user on this broker.
    pub peer: Peer,
    pub connected_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockedDestination {
    /// As in `queue://orders`.
    pub destination: String,
    /// The text of the refusal.
    pub reason: String,
    pub messages: u64,
}

/// Something about a bridge for the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BridgeNote {
    DuplicateName {
        name: String,
    },
    Blocked {
        broker: String,
        destination: String,
        reason: String,
    },
    /// A remote consumer cannot be served.
    DemandIgnored {
        broker: String,
        destination: String,
        reason: String,
    },
}

/// Text from another broker is quoted, so that it cannot forge log lines.
impl fmt::Display for BridgeNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DuplicateName { name } => write!(
                f,
                "two brokers in this network are named {name:?}: give each a different broker_name"
            ),
            Self::Blocked {
                broker,
                destination,
                reason,
            } => write!(
                f,
                "broker {broker:?} refuses messages for {destination:?}, which will be sent again: {reason:?}"
            ),
            Self::DemandIgnored {
                broker,
                destination,
                reason,
            } => write!(
                f,
                "messages for {destination:?} are not forwarded to broker {broker:?}: {reason}"
            ),
        }
    }
}
