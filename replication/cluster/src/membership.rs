//! This node in ZooKeeper, and the others: who is here, who led last.
//!
//! One task owns the session. It registers, watches and reads everything anew
//! after each disconnection and in each new session; it never decides who leads.

mod admission;
mod advice;
mod claims;
mod copy;
mod dialer;
mod driver;
mod founding;
#[cfg(any(test, fuzzing))]
mod fuzz;
mod health;
mod join;
mod operate;
mod past;
mod registry;
mod relay;
mod resizing;
mod roll_call;
mod run;
mod security;
mod servers;
mod view;
mod znodes;

use std::collections::BTreeMap;
use std::time::Duration;

use replicamq_proto::reported::MemberRole;
use replicamq_quorum::{Epoch, Keeper, NodeId, Position, VoterSet};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};

use crate::limits::STOP_TIMEOUT;
use crate::processes::Named;
use crate::version::OlderNodes;
use claims::Claims;
#[cfg(any(test, fuzzing))]
pub(crate) use fuzz::fuzz_znodes;
use health::Health;
pub use operate::{Change, ClusterView, KeeperAccess, OperateError, Operator, Place};
pub use past::Past;
pub use registry::Registry;
use run::{Commands, Runner};
pub use security::{KeeperCertificates, KeeperSecurity};

/// Claims that wait for ZooKeeper; an election makes one at a time.
const CLAIMS_MAX: usize = 16;

/// Voter sets that wait for ZooKeeper. A master publishes the next set only after the previous one.
const PUBLICATIONS_MAX: usize = 1;

/// How to reach ZooKeeper, and what to tell it about this node.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct MembershipConfig {
    /// `host:port,host:port`, with a path behind it if the servers are shared.
    pub address: String,
    /// Where the cluster lives; made if it is missing.
    pub path: String,
    /// With a password only nodes that know it may read or write.
    pub password: Option<String>,
    /// TLS and SASL.
    pub security: KeeperSecurity,
    /// What to ask for; ZooKeeper may grant something else.
    pub session_timeout: Duration,
    /// How many nodes may vote.
    pub replicas: usize,
    /// `replicas` is only the size of a new cluster; the size that ZooKeeper records overrides it.
    pub adopts_size: bool,
    /// It is in the first znode, so that the first master knows whether this node requires logins.
    pub access: Option<AccessDigest>,
    /// The last voter set in this node's log, which overrides `replicas`.
    pub voters: Option<VoterSet>,
    /// The nodes that must all be empty before this one founds a cluster. Without any, it founds one at once.
    pub members: Vec<NodeId>,
    /// The directory had no entries when it was opened, not even in damaged files.
    pub is_empty: bool,
    /// This node.
    pub node: NodeId,
    /// Made anew by every process.
    pub incarnation: String,
    /// Incarnations of this node that certainly are members no more: their
    /// znodes are taken away instead of waited for.
    pub predecessors: Vec<String>,
    /// The id of this data directory: another directory is another store.
    pub store: String,
    /// What this directory has behind it.
    pub past: Past,
    /// A master has begun to fill it, and counts on it: no other store does for this node any more.
    pub is_filling: bool,
    /// The tables are unusable. The first znode says so, because later writes wait for the end of an election.
    pub lacks_store: bool,
    /// The cluster that the data directory belongs to, if it belongs to one.
    pub cluster: Option<String>,
    /// The operator's preference.
    pub weight: u32,
    /// `host:port`, for the other nodes.
    pub replication_address: String,
    /// For clients and operators to read.
    pub client_addresses: String,
    /// `host:port`, for operators' commands.
    pub admin_address: String,
    /// The newest keyspace format that this node reads.
    pub keyspace_format: u32,
    /// This process has been a member before, and joins again after it has reopened its store.
    pub is_rejoining: bool,
    /// `optional` or `required`, if this node uses TLS with the others.
    pub replication_tls: Option<String>,
    /// Whether the admin port speaks TLS.
    pub admin_tls: bool,
}

impl std::fmt::Debug for MembershipConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MembershipConfig")
            .field("address", &self.address)
            .field("path", &self.path)
            .field("password", &self.password.as_ref().map(|_| "set"))
            .field("replicas", &self.replicas)
            .field("node", &self.node)
            .field("store", &self.store)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// With a password only those who know it may read or write.
fn access_list(password: Option<&str>) -> zookeeper_client::Acls<'static> {
    match password {
        Some(_) => zookeeper_client::Acls::creator_all(),
        None => zookeeper_client::Acls::anyone_all(),
    }
}

/// What ZooKeeper knew of this node when it joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// Nothing that it should hold was ever acknowledged: it took a place that
    /// nobody held before, or there was no master yet. Its store may be as empty as it is.
    New,
    /// Known with this very store, in a cluster that has had masters; or it brought
    /// the id of a cluster that `ZooKeeper` had lost. What it says of itself is believed.
    Known,
    /// Known with another store, or in the place of another node, or new to a cluster
    /// that `ZooKeeper` had lost: what it once acknowledged may not be here, and it must be
    /// filled before it votes.
    Unfilled,
    /// Known with this store, of which this is an older copy: it once had all this behind it,
    /// and must be filled before it votes.
    Outdated(Past),
}

impl Standing {
    /// Whether this store may lack something that its node acknowledged.
    #[must_use]
    pub fn is_lacking(self) -> bool {
        match self {
            Self::New | Self::Known => false,
            Self::Unfilled | Self::Outdated(_) => true,
        }
    }
}

/// A live node, as its own znode tells.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberInfo {
    /// `host:port`, for the other nodes.
    pub replication_address: String,
    /// Where its clients connect.
    pub client_addresses: String,
    /// `host:port` for operators' commands, or `https://host:port` if that port speaks TLS.
    pub admin_address: String,
    /// `optional` or `required`, if it uses TLS with other nodes.
    pub replication_tls: Option<String>,
    /// The operator's preference.
    pub weight: u32,
    /// What it said it is; a hint.
    pub role: String,
    /// Its last durable position when it wrote the znode; a hint.
    pub durable: Position,
    /// The newest keyspace format that it reads. A member without one is [too old](crate::is_too_old).
    pub keyspace_format: Option<u32>,
    /// Its disk usage.
    pub disk: DiskUsage,
    /// `None` until it has loaded its users.
    pub access: Option<AccessDigest>,
}

/// Digests of a node's users and rules, for comparison with other nodes. They reveal nothing about passwords.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct AccessDigest {
    /// Users, their groups and the login settings.
    pub users: String,
    /// The number of users that files define.
    pub user_count: u64,
    /// Permission rules and roles.
    pub rules: String,
    /// Destination policies.
    pub policies: String,
    /// Whether clients must log in.
    pub requires_login: bool,
    /// Whether there are permission rules.
    pub has_rules: bool,
    /// Identifies the definitions that the node enforces; empty if it uses its own files.
    pub definitions: String,
    /// Their version; 0 unless they are stored.
    pub definitions_version: u64,
}

/// What a node advertises about its disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct DiskUsage {
    /// The log segments in use.
    pub log_bytes: u64,
    /// RocksDB's tables.
    pub store_bytes: u64,
    /// Space that is allocated in advance.
    pub spare_bytes: u64,
    /// Free space is low, and the node gives back what it can.
    pub is_low: bool,
    /// Free space is too low to store more messages.
    pub is_short: bool,
}

/// What happened in ZooKeeper.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipEvent {
    /// This node is registered. Comes first, and again if it says something else: after another process
    /// had this node's place and went on without it. A node that has said to be filled then calls
    /// [`Membership::confirm_unfilled`], and is no member before that.
    Joined {
        /// The cluster.
        cluster: String,
        /// What was known of this node.
        standing: Standing,
    },
    /// Everything was read: after joining, and after each change.
    Keeper {
        /// For the quorum.
        keeper: Keeper,
        /// The nodes that are present. Unlike the other fields, this includes those that are too old to take part.
        members: BTreeMap<NodeId, MemberInfo>,
        /// All nodes that may vote, present or not, with their replication addresses.
        voters: BTreeMap<NodeId, String>,
        /// The process that joined last under the name of each.
        processes: BTreeMap<NodeId, Named>,
        /// What `ZooKeeper` granted, whatever was asked for.
        session_timeout: Duration,
    },
    /// The connection or the session is gone; [`MembershipEvent::Keeper`] comes when it is back.
    Lost,
    /// A claim was answered.
    Claimed {
        /// The epoch that was claimed.
        epoch: Epoch,
        /// Whether it is ours.
        won: bool,
    },
    /// This node can neither found nor join a cluster yet, for this reason. Comes only before `Joined`.
    Waiting(String),
    /// The recorded size, which replaces `replicas`. Comes only before `Joined`.
    Size(usize),
    /// An operator has decided that this empty store counts as in sync.
    LossAccepted,
    /// This node cannot be part of the cluster. Nothing follows.
    Refused(RefusedMembership),
}

/// Why this node cannot be part of the cluster, and what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RefusedMembership {
    /// All places are taken.
    #[error(
        "the cluster at {path} already has its {replicas} nodes ({voters}), and node {node} is not a member or was removed; to add it: replicamq cluster add {node}; to replace a dead member with it: replicamq cluster replace <the dead node> {node}"
    )]
    Stranger {
        /// This node.
        node: NodeId,
        /// Where.
        path: String,
        /// How many may vote.
        replicas: usize,
        /// Who they are.
        voters: String,
    },
    /// The data directory comes from elsewhere.
    #[error(
        "this data directory belongs to cluster {store}, but {path} is cluster {keeper}: check zk_path and directory. Keep this directory: it may hold the only copy of its messages. If ZooKeeper lost its data and empty nodes have formed a new cluster there, stop all nodes, delete {path} in ZooKeeper, and start a node that has data first"
    )]
    OtherCluster {
        /// The directory's.
        store: String,
        /// ZooKeeper's.
        keeper: String,
        /// Where.
        path: String,
    },
    /// The directory's cluster never had a master, and has yielded to nodes with data.
    #[error(
        "this data directory belongs to cluster {store}, which has been replaced at {path} by an older cluster with data: move the directory aside, and start the node with an empty one"
    )]
    Superseded {
        /// The directory's cluster.
        store: String,
        /// The cluster's path.
        path: String,
    },
    /// The cluster's path does not exist, and the access list of its parent forbids creating it.
    #[error(
        "{path} does not exist in ZooKeeper, and the access list of its parent does not allow this node to create it: create it with access for this node, or choose another zk_path"
    )]
    CannotCreate {
        /// The cluster's path.
        path: String,
    },
    /// Nodes disagree on how many they are; quorums would not intersect.
    #[error(
        "the cluster at {path} was created with replicas = {keeper}, but this node is configured with replicas = {node}: set the same number on every node, and change the size with `replicamq cluster add` and `replicamq cluster remove`"
    )]
    Replicas {
        /// Where.
        path: String,
        /// ZooKeeper's.
        keeper: usize,
        /// Ours.
        node: usize,
    },
    /// Somebody else lives under our name.
    #[error(
        "another running process uses node id {node} (replication address {address}): give every node a unique id, and never copy a data directory"
    )]
    Duplicate {
        /// The name.
        node: NodeId,
        /// Where the other is.
        address: String,
    },
    /// Members of an unsupported release are running.
    #[error(transparent)]
    OlderNodes(OlderNodes),
    /// The access list does not admit us.
    #[error(
        "ZooKeeper denies access to {path}: on every node, set the zk_password that the cluster was created with"
    )]
    Denied {
        /// Where.
        path: String,
    },
    /// What lies in `ZooKeeper` was laid out by a later build.
    #[error(
        "{path} has format {found}, but this version supports up to {known}: run the version that wrote it, or a later one"
    )]
    NewerFormat {
        /// Where.
        path: String,
        /// Its format.
        found: u32,
        /// Ours.
        known: u32,
    },
    /// Something cannot be part of a znode's path or of an address.
    #[error("{name} = {value:?} cannot be used: {why}")]
    Config {
        /// Which setting.
        name: &'static str,
        /// Its value.
        value: String,
        /// What is wrong.
        why: String,
    },
}

/// What this node tells about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Advert {
    role: String,
    durable: Position,
    past: Past,
    disk: DiskUsage,
    access: Option<AccessDigest>,
    damage: Option<copy::Damage>,
}

/// The membership of this node. Dropping it closes the session.
#[derive(Debug)]
pub struct Membership {
    claims: mpsc::Sender<(Epoch, i32)>,
    advert: watch::Sender<Advert>,
    filled: watch::Sender<bool>,
    needs_election: watch::Sender<bool>,
    voters: watch::Sender<Option<VoterSet>>,
    publications: mpsc::Sender<(Epoch, VoterSet)>,
    health: Health,
    /// Dropped to stop the task.
    stop: oneshot::Sender<()>,
    tasks: JoinSet<()>,
}

impl Membership {
    /// The error of the background task, if it has panicked.
    pub fn take_panic(&mut self) -> Option<JoinError> {
        self.tasks
            .try_join_next()?
            .err()
            .filter(JoinError::is_panic)
    }

    /// Joins the cluster; what happens comes through `events`. Call it inside a tokio runtime.
    pub fn start(config: MembershipConfig, events: mpsc::Sender<MembershipEvent>) -> Self {
        let (claims, claimed) = mpsc::channel(CLAIMS_MAX);
        let role = if config.lacks_store {
            MemberRole::Resynchronizing
        } else {
            MemberRole::Electing
        };
        let (advert, adverts) = watch::channel(Advert {
            role: role.to_string(),
            durable: Position::default(),
            past: Past::default(),
            disk: DiskUsage::default(),
            access: config.access.clone(),
            damage: None,
        });
        let (filled, is_filled) = watch::channel(false);
        let needs_election = watch::Sender::new(false);
        let voters = watch::Sender::new(config.voters.clone());
        let (publications, published) = mpsc::channel(PUBLICATIONS_MAX);
        let (stop, stopped) = oneshot::channel();
        let commands = Commands {
            adverts,
            filled: is_filled,
            needs_election: needs_election.subscribe(),
            voters: voters.subscribe(),
            publications: published,
        };
        let mut tasks = JoinSet::new();
        let health = Health::default();
        let claimed = Claims::new(config.node.clone(), claimed, events.clone(), health.clone());
        tasks.spawn(Runner::new(config, events, commands, health.clone()).run(claimed, stopped));
        Self {
            claims,
            advert,
            filled,
            needs_election,
            voters,
            publications,
            health,
            stop,
            tasks,
        }
    }

    /// The duration of the latest write to ZooKeeper, or of a pending one if that is longer.
    ///
    /// It stays known while the node is disconnected. A write of 250 ms or more is repeated, after five times its
    /// duration and at most 20 s, so the value also falls in an idle cluster.
    #[must_use]
    pub fn write_ms(&self) -> Option<u64> {
        let time = self.health.write_time()?;
        Some(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
    }

    /// Why the last attempt to connect failed. Meaningful only while the node is disconnected.
    #[must_use]
    pub fn connect_failure(&self) -> Option<String> {
        self.health.failure()
    }

    /// Claims an epoch if the `epoch` znode still has this version.
    pub fn claim(&self, epoch: Epoch, version: i32) {
        if self.claims.try_send((epoch, version)).is_err() {
            tracing::warn!(%epoch, "epoch claim dropped: ZooKeeper has not answered the previous claims");
        }
    }

    /// Records a voter set that the master of `epoch` has committed. The master repeats it until ZooKeeper shows it.
    pub fn publish(&self, epoch: Epoch, voters: VoterSet) {
        drop(self.publications.try_send((epoch, voters)));
    }

    /// Sets the last voter set in this node's log, with which it registers again if ZooKeeper loses its data.
    pub fn set_voters(&self, voters: Option<&VoterSet>) {
        if self.voters.borrow().as_ref() != voters {
            self.voters.send_replace(voters.cloned());
        }
    }

    /// Tells the others how we are; at most once a second, and at once when the role changes.
    /// Both are delayed while ZooKeeper is slow, and at the start of an election.
    /// What it says to hold and to have promised for good is remembered beyond its life.
    pub fn advertise(
        &self,
        role: &str,
        durable: Position,
        held: Position,
        promised: Option<Epoch>,
    ) {
        self.advert.send_if_modified(|advert| {
            let past = Past {
                held,
                promised: promised.unwrap_or(advert.past.promised),
                ..advert.past
            };
            let changed = advert.role != role || advert.durable != durable || advert.past != past;
            if advert.role != role {
                role.clone_into(&mut advert.role);
            }
            advert.durable = durable;
            advert.past = past;
            changed
        });
    }

    /// Publishes this node's disk usage: at most once a second, and at once when `is_short` changes.
    pub fn advertise_disk(&self, disk: DiskUsage) {
        self.advert
            .send_if_modified(|advert| std::mem::replace(&mut advert.disk, disk) != disk);
    }

    /// Publishes the digest of this node's users and rules.
    pub fn advertise_access(&self, access: AccessDigest) {
        self.advert
            .send_modify(|advert| advert.access = Some(access));
    }

    /// While the node has no master, a disconnected session is replaced as soon as a new one can be had.
    pub fn set_needs_election(&self, needs: bool) {
        self.needs_election
            .send_if_modified(|current| std::mem::replace(current, needs) != needs);
    }

    /// The directory has it noted, durably, that it joined so often, this time included.
    pub fn confirm_joins(&self, joins: u64) {
        self.advert.send_modify(|advert| advert.past.joins = joins);
    }

    /// This store holds everything it should: from now on it is the one that this node is known by,
    /// and what it has behind it is remembered.
    pub fn confirm_filled(&self) {
        self.filled.send_replace(true);
    }

    /// The node has heard that its store lacks something, and has noted it.
    pub fn confirm_unfilled(&self) {
        self.filled.send_replace(false);
    }

    /// Leaves the cluster: our znode goes at once, and the others need not wait for a timeout.
    pub async fn stop(self) {
        drop(self.stop);
        let mut tasks = self.tasks;
        let joined = async { while tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(2 * STOP_TIMEOUT, joined)
            .await
            .is_err()
        {
            tasks.shutdown().await;
        }
    }
}
