//! What an operator may look at and change in `ZooKeeper`, from outside of the nodes.

mod loss;
mod request;
mod survey;
mod verdict;

use std::time::Duration;

use replicamq_proto::reported::MemberRole;
use replicamq_quorum::{Epoch, NodeId, Position, Resizing, majority};
use zookeeper_client as zk;

pub use self::request::Change;
use super::advice::{explain, remedy};
use super::copy::{CopyRecord, CopyState, Registration};
use super::run::credentials;
use super::servers::Servers;
use super::view::get;
use super::znodes::{
    ClusterNode, EpochNode, MemberNode, PastRecord, Paths, Places, VoterNode, to_json,
};
use super::{KeeperSecurity, Past, RefusedMembership, access_list};

/// How an operator reaches a cluster's place in `ZooKeeper`.
#[derive(Clone)]
pub struct KeeperAccess {
    /// `host:port,host:port`, with a path behind it if the servers are shared.
    pub address: String,
    /// Where the cluster lives.
    pub path: String,
    /// What the nodes use.
    pub password: Option<String>,
    /// TLS and SASL.
    pub security: KeeperSecurity,
    /// How long to wait for an answer.
    pub timeout: Duration,
}

impl std::fmt::Debug for KeeperAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeeperAccess")
            .field("address", &self.address)
            .field("path", &self.path)
            .field("password", &self.password.as_ref().map(|_| "set"))
            .field("security", &self.security)
            .field("timeout", &self.timeout)
            .finish()
    }
}

/// Why nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum OperateError {
    /// Nobody answers, or not in time.
    #[error("ZooKeeper at {address} does not answer ({reason}){}", remedy(.reason))]
    Unreachable {
        /// Where.
        address: String,
        /// What was tried.
        reason: String,
    },
    /// An address, a path or an id that cannot be, or an access list that does not admit us.
    #[error(transparent)]
    Refused(#[from] RefusedMembership),
    /// There is no cluster.
    #[error("there is no cluster at {path} in this ZooKeeper: check zk_address and zk_path")]
    NoCluster {
        /// Where it was looked for.
        path: String,
    },
    /// It cannot be replaced.
    #[error("node {node} is not a member of this cluster; the members are {voters}")]
    NotAVoter {
        /// The name that was given.
        node: NodeId,
        /// Who they are.
        voters: String,
    },
    /// It cannot come in twice.
    #[error("node {node} is already a member: give the new node a unique id")]
    AVoter {
        /// The name that was given.
        node: NodeId,
    },
    /// A node that lives need not be replaced, and its messages would be lost with it.
    #[error("node {node} is running at {address}: stop it before you replace it")]
    Alive {
        /// Which.
        node: NodeId,
        /// Where it replicates.
        address: String,
    },
    /// The rest could not elect a master.
    #[error(
        "without node {node} only {left} of {replicas} nodes would be in sync ({holders}), but {needed} are required, because the new node cannot vote until it has resynchronized: bring another node back first; if that is impossible, see `replicamq cluster accept-loss --help`"
    )]
    TooFew {
        /// The one to be replaced.
        node: NodeId,
        /// The others that are filled.
        left: usize,
        /// Their names.
        holders: String,
        /// All places.
        replicas: usize,
        /// A quorum.
        needed: usize,
    },
    /// The rest could once those are filled that live.
    #[error(
        "without node {node} only {left} of {replicas} nodes would be in sync ({holders}), but {needed} are required: {emptied} has not resynchronized yet. Wait until it has, and start {node} again if there is no master to resynchronize from; if that is impossible, see `replicamq cluster accept-loss --help`"
    )]
    Emptied {
        /// The one to be replaced.
        node: NodeId,
        /// The others that are filled.
        left: usize,
        /// Their names.
        holders: String,
        /// Those that live and are not.
        emptied: String,
        /// All places.
        replicas: usize,
        /// A quorum.
        needed: usize,
    },
    /// The cluster cannot be resized as requested.
    #[error("{0}")]
    Resize(String),
    /// The loss cannot be accepted while the nodes run.
    #[error("{0}")]
    Loss(String),
    /// Somebody else was faster.
    #[error("the cluster changed during the operation: check its state and try again")]
    Changed,
    /// What lies there is not ours.
    #[error("{path} in ZooKeeper cannot be read: {reason}")]
    Damaged {
        /// The znode.
        path: String,
        /// What is wrong.
        reason: String,
    },
    /// Anything else.
    #[error("ZooKeeper refused: {}", explain(.0))]
    Keeper(zk::Error),
}

/// A place in the cluster, and who has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// Its node.
    pub node: NodeId,
    /// Where it replicates; empty until it came for the first time.
    pub replication_address: String,
    /// Whether it holds what it acknowledged, in an intact store; if not, a master has to fill it.
    pub filled: bool,
    /// What its store had behind it when it last told.
    pub past: Past,
    /// What it says of itself, if it is alive.
    pub role: Option<String>,
}

impl Place {
    fn is_emptied(&self) -> bool {
        self.role.is_some() && !self.filled
    }
}

/// A cluster as `ZooKeeper` knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterView {
    /// Its id.
    pub cluster: String,
    /// How many nodes may vote.
    pub replicas: usize,
    /// The last one that was claimed.
    pub epoch: Epoch,
    /// Who claimed it.
    pub master: Option<NodeId>,
    /// In the order of their names.
    pub places: Vec<Place>,
    /// Set once the cluster has been resized.
    pub resizing: Option<Resizing>,
}

impl ClusterView {
    /// Whether another node may take this one's place.
    pub fn may_replace(&self, old: &NodeId, new: &NodeId) -> Result<(), OperateError> {
        let names = |places: &[&Place]| {
            let names: Vec<&str> = places.iter().map(|place| place.node.as_str()).collect();
            names.join(", ")
        };
        let Some(place) = self.places.iter().find(|place| place.node == *old) else {
            return Err(OperateError::NotAVoter {
                node: old.clone(),
                voters: names(&self.places.iter().collect::<Vec<_>>()),
            });
        };
        if self.places.iter().any(|place| place.node == *new) {
            return Err(OperateError::AVoter { node: new.clone() });
        }
        if place.role.is_some() {
            return Err(OperateError::Alive {
                node: old.clone(),
                address: place.replication_address.clone(),
            });
        }
        let holders = self.places.iter().filter(|one| one.filled);
        let left: Vec<&Place> = holders.filter(|one| one.node != *old).collect();
        let needed = majority(self.replicas);
        if left.len() >= needed {
            return Ok(());
        }
        let emptied = self.places.iter().filter(|one| one.is_emptied());
        let emptied: Vec<&Place> = emptied.collect();
        let (node, holders, replicas) = (old.clone(), names(&left), self.replicas);
        let left = left.len();
        Err(if left + emptied.len() < needed {
            OperateError::TooFew {
                node,
                left,
                holders,
                replicas,
                needed,
            }
        } else {
            OperateError::Emptied {
                node,
                left,
                holders,
                emptied: names(&emptied),
                replicas,
                needed,
            }
        })
    }
}

/// A session of an operator's.
#[derive(Debug)]
pub struct Operator {
    access: KeeperAccess,
    client: zk::Client,
    paths: Paths,
}

impl Operator {
    /// Finds the cluster.
    pub async fn connect(access: KeeperAccess) -> Result<Self, OperateError> {
        let paths = Paths::new(&access.address, &access.path)?;
        let mut connector = zk::Client::connector().with_session_timeout(access.timeout);
        if let Some(password) = &access.password {
            connector = connector.with_auth("digest", &credentials(password));
        }
        let unreachable = |reason: String| OperateError::Unreachable {
            address: access.address.clone(),
            reason,
        };
        let servers = Servers::new(&paths.hosts, access.security.clone());
        servers.resolved(access.timeout).await;
        let connected = servers.connect_within(&connector, access.timeout).await;
        let client = connected.map_err(unreachable)?.client;
        Ok(Self {
            access,
            client,
            paths,
        })
    }

    /// After which silence `ZooKeeper` forgets who asked for the same time as this one.
    pub fn session_timeout(&self) -> Duration {
        self.client.session_timeout()
    }

    async fn during<T>(
        &self,
        operation: impl Future<Output = Result<T, zk::Error>>,
    ) -> Result<T, OperateError> {
        let done = tokio::time::timeout(self.access.timeout, operation).await;
        let late = |_| OperateError::Unreachable {
            address: self.access.address.clone(),
            reason: "timed out".to_owned(),
        };
        done.map_err(late)?.map_err(|error| match error {
            zk::Error::NoNode => OperateError::NoCluster {
                path: self.paths.root.clone(),
            },
            zk::Error::NoAuth => OperateError::Refused(RefusedMembership::Denied {
                path: self.paths.root.clone(),
            }),
            zk::Error::BadVersion | zk::Error::NodeExists | zk::Error::NotEmpty => {
                OperateError::Changed
            }
            other => OperateError::Keeper(other),
        })
    }

    async fn read<T: serde::de::DeserializeOwned>(&self, path: &str) -> Result<T, OperateError> {
        let (data, _) = self.during(self.client.get_data(path)).await?;
        parse(path, &data)
    }

    async fn live_members(&self) -> Result<Vec<MemberNode>, OperateError> {
        let (client, paths) = (&self.client, &self.paths);
        let mut live = Vec::new();
        for name in self.during(client.list_children(&paths.members)).await? {
            let path = paths.member(&name);
            // Whoever leaves at this moment is not alive.
            if let Some((data, ..)) = self.during(get(client, &path, false)).await? {
                live.push(parse::<MemberNode>(&path, &data)?);
            }
        }
        Ok(live)
    }

    /// The cluster as it is now.
    pub async fn view(&self) -> Result<ClusterView, OperateError> {
        let (client, paths) = (&self.client, &self.paths);
        self.during(client.sync(&paths.root)).await?;
        let found: ClusterNode = self.read(&paths.cluster).await?;
        let ClusterNode { cluster, .. } = found.known(&paths.cluster)?;
        let size: Places = self.read(&paths.nodes).await?;
        let EpochNode { epoch, master } = self.read(&paths.epoch).await?;
        let live = self.live_members().await?;
        let mut places = Vec::new();
        for name in self.during(client.list_children(&paths.nodes)).await? {
            let node = NodeId::new(&name);
            let path = paths.node(&node);
            // The node may be removed at this moment.
            let Some((data, ..)) = self.during(get(client, &path, false)).await? else {
                continue;
            };
            let registration: Registration = parse(&path, &data)?;
            let is_damaged = registration.lacks_intact_store();
            let voter = registration.voter;
            let members = || live.iter().filter(|member| member.node == name);
            places.push(Place {
                node,
                filled: voter.store.is_some()
                    && !is_damaged
                    && members().all(|member| holds(member, &voter)),
                replication_address: voter.replication,
                past: voter.past.into(),
                role: members().next().map(|member| member.role.clone()),
            });
        }
        // After ZooKeeper has lost its data, a dead voter has no registration.
        let resizing = size.resizing();
        for node in resizing.iter().flat_map(|record| &record.voters.nodes) {
            if places.iter().all(|place| place.node != *node) {
                places.push(Place {
                    node: node.clone(),
                    replication_address: String::new(),
                    filled: false,
                    past: Past::default(),
                    role: None,
                });
            }
        }
        places.sort_by(|a, b| a.node.cmp(&b.node));
        Ok(ClusterView {
            cluster,
            replicas: size.replicas,
            resizing,
            epoch: Epoch(epoch),
            master: master.as_deref().map(NodeId::new),
            places,
        })
    }

    /// Gives the place of a dead node to a new one, which a master has to fill
    /// before it counts. The old one is refused from then on.
    pub async fn replace(&self, old: &NodeId, new: &NodeId) -> Result<(), OperateError> {
        let new_path = self.paths.checked_node(new)?;
        let (client, paths) = (&self.client, &self.paths);
        let (places, stat) = self.during(client.get_data(&paths.nodes)).await?;
        let view = self.view().await?;
        view.may_replace(old, new)?;
        if view.resizing.is_some() {
            let (old, new) = (old.clone(), new.clone());
            return self
                .request(&Change::Replace { old, new }, false)
                .await
                .map(drop);
        }
        let newcomer = VoterNode::default();
        let acls = access_list(self.access.password.as_deref());
        let options = zk::CreateMode::Persistent.with_acls(acls);
        let mut writer = client.new_multi_writer();
        // Written, not only checked: two operators at once cannot both succeed.
        let added = writer
            .add_set_data(&paths.nodes, &places, Some(stat.version))
            .and_then(|()| writer.add_delete(&paths.node(old), None))
            .and_then(|()| writer.add_create(&new_path, &to_json(&newcomer), &options));
        added.map_err(OperateError::Keeper)?;
        let written = writer.commit();
        self.during(async { written.await.map_err(zk::Error::from) })
            .await?;
        Ok(())
    }

    /// Makes this the store that the node is known by, whatever it holds.
    /// `end` is the end of its log, which later surveys use.
    pub async fn adopt(
        &self,
        node: &NodeId,
        store: &str,
        end: Option<Position>,
    ) -> Result<(), OperateError> {
        let path = self.paths.checked_node(node)?;
        let Some((data, stat, _)) = self.during(get(&self.client, &path, false)).await? else {
            return Err(OperateError::NotAVoter {
                node: node.clone(),
                voters: self
                    .during(self.client.list_children(&self.paths.nodes))
                    .await?
                    .join(", "),
            });
        };
        let mut voter: VoterNode = parse(&path, &data)?;
        voter.store = Some(store.to_owned());
        voter.past = PastRecord::default();
        let copy = end.map(|end| CopyRecord {
            state: CopyState::Intact,
            end: end.into(),
            repairing: false,
        });
        let data = to_json(&Registration { voter, copy });
        let written = self.client.set_data(&path, &data, Some(stat.version));
        self.during(written).await?;
        Ok(())
    }
}

/// Whether a live node still has what its place says that it was filled with: it may have been
/// emptied or damaged since.
fn holds(member: &MemberNode, voter: &VoterNode) -> bool {
    MemberRole::parse(&member.role) != MemberRole::Resynchronizing
        && voter.store.as_ref() == Some(&member.store)
}

fn parse<T: serde::de::DeserializeOwned>(path: &str, data: &[u8]) -> Result<T, OperateError> {
    serde_json::from_slice(data).map_err(|error| OperateError::Damaged {
        path: path.to_owned(),
        reason: error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn place(name: &str, filled: bool, alive: bool) -> Place {
        Place {
            node: NodeId::new(name),
            replication_address: "127.0.0.1:61619".to_owned(),
            filled,
            past: Past::default(),
            role: alive.then(|| "replica".to_owned()),
        }
    }

    fn refused(places: Vec<Place>, old: &str, new: &str) -> String {
        let view = ClusterView {
            cluster: "c".to_owned(),
            replicas: 3,
            epoch: Epoch(4),
            master: None,
            resizing: None,
            places,
        };
        let may = view.may_replace(&NodeId::new(old), &NodeId::new(new));
        may.err()
            .map_or_else(String::new, |error| error.to_string())
    }

    #[test]
    fn only_a_dead_node_is_replaced_and_only_if_enough_others_hold_the_messages() {
        let places = |second, third| vec![place("a", true, true), second, third];
        let dead = || place("c", true, false);
        let well = || places(place("b", true, true), dead());
        assert_eq!(refused(well(), "c", "d"), "");
        assert!(refused(well(), "x", "d").contains("the members are a, b, c"));
        assert!(refused(well(), "c", "b").contains("is already a member"));
        assert!(refused(well(), "b", "d").contains("is running at"));
        let few = places(place("b", false, false), dead());
        let said = refused(few, "c", "d");
        assert!(
            said.contains("only 1 of 3") && said.contains("(a)"),
            "{said}"
        );
        let emptied = places(place("b", false, true), dead());
        let said = refused(emptied, "c", "d");
        assert!(
            said.contains("b has not resynchronized yet") && said.contains("start c again"),
            "{said}"
        );
        // One that is not filled may always go: nothing depends on it.
        let unfilled = places(place("b", true, false), place("c", false, false));
        assert_eq!(refused(unfilled, "c", "d"), "");
    }

    /// What only the dead master and the old content of the other had was gone with the replacement.
    #[test]
    fn a_live_node_that_was_emptied_or_damaged_holds_nothing() {
        let voter = VoterNode {
            store: Some("first".to_owned()),
            replication: String::new(),
            process: None,
            accepted: false,
            past: PastRecord::default(),
        };
        let member = |role: &str, store: &str| MemberNode {
            replication_tls: None,
            admin_tls: false,
            empty: false,
            keyspace_format: None,
            access: None,
            disk: crate::DiskUsage::default(),
            node: "c".to_owned(),
            role: role.to_owned(),
            durable: Position::default().into(),
            weight: 1,
            replication: String::new(),
            clients: String::new(),
            admin: String::new(),
            incarnation: String::new(),
            store: store.to_owned(),
        };
        assert!(holds(&member("replica", "first"), &voter));
        assert!(!holds(&member("unfilled", "first"), &voter));
        assert!(!holds(&member("electing", "second"), &voter));
    }
}
