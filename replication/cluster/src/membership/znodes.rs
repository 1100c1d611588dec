//! What lies in ZooKeeper: paths, and JSON that a person can read in zkCli.

use replicamq_quorum::{Epoch, EpochRecord, NodeId, Position, Resizing, VoterSet};
use serde::{Deserialize, Serialize};

use super::{Advert, DiskUsage, MembershipConfig, Past, RefusedMembership};

/// How the znode of a live node begins.
pub(super) const MEMBER: &str = "member-";

/// Where everything lies, and where ZooKeeper is.
#[derive(Debug, Clone)]
pub(super) struct Paths {
    pub(super) hosts: String,
    pub(super) root: String,
    pub(super) cluster: String,
    pub(super) nodes: String,
    pub(super) members: String,
    pub(super) epoch: String,
}

impl Paths {
    /// From what a person wrote.
    pub(super) fn new(address: &str, path: &str) -> Result<Self, RefusedMembership> {
        let (hosts, chroot) = match address.find('/') {
            Some(at) => address.split_at(at),
            None => (address, ""),
        };
        if hosts.is_empty() {
            return Err(bad("zk_address", address, "it names no server"));
        }
        if !path.starts_with('/') {
            return Err(bad("zk_path", path, "it must begin with /"));
        }
        let root = format!("{}{}", chroot.trim_end_matches('/'), path);
        let root = root.trim_end_matches('/').to_owned();
        if root.is_empty() {
            return Err(bad("zk_path", path, "it must name a node below the root"));
        }
        if !root[1..].split('/').all(is_name) {
            return Err(bad(
                "zk_path",
                &root,
                "each part needs letters, digits, '.', '-' or '_'",
            ));
        }
        Ok(Self {
            hosts: hosts.to_owned(),
            cluster: format!("{root}/cluster"),
            nodes: format!("{root}/nodes"),
            members: format!("{root}/members"),
            epoch: format!("{root}/epoch"),
            root,
        })
    }

    pub(super) fn node(&self, node: &NodeId) -> String {
        format!("{}/{node}", self.nodes)
    }

    /// The place of a node whose id a person wrote.
    pub(super) fn checked_node(&self, node: &NodeId) -> Result<String, RefusedMembership> {
        if !is_name(node.as_str()) {
            let why = "it needs letters, digits, '.', '-' or '_'";
            return Err(bad("the node's id", node.as_str(), why));
        }
        Ok(self.node(node))
    }

    pub(super) fn member(&self, name: &str) -> String {
        format!("{}/{name}", self.members)
    }
}

fn bad(name: &'static str, value: &str, why: &str) -> RefusedMembership {
    RefusedMembership::Config {
        name,
        value: value.to_owned(),
        why: why.to_owned(),
    }
}

/// Plain enough for a znode; `.` and `..` mean something else.
fn is_name(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    !matches!(name, "" | "." | "..") && name.bytes().all(plain)
}

/// `cluster`
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ClusterNode {
    pub(super) cluster: String,
    /// Of everything under `zk_path`; absent: 1.
    #[serde(default = "first_format")]
    pub(super) format: u32,
    /// Made anew by a store that knew the id: `ZooKeeper` had lost what lay here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) recreated: bool,
    /// The node that recreated this znode had never voted or stored an entry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) unused: bool,
    /// The cluster without a master that was here before. Its nodes may join this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) supersedes: Option<String>,
}

/// Of a cluster that has its original size.
pub(super) const FORMAT: u32 = 1;

/// Adds `Places::resized`. It keeps out releases that would count quorums by their configuration.
pub(super) const RESIZED_FORMAT: u32 = 2;

fn first_format() -> u32 {
    1
}

impl ClusterNode {
    /// What a newer build laid out otherwise is not touched.
    pub(super) fn known(self, path: &str) -> Result<Self, RefusedMembership> {
        if self.format <= RESIZED_FORMAT {
            return Ok(self);
        }
        Err(RefusedMembership::NewerFormat {
            path: path.to_owned(),
            found: self.format,
            known: RESIZED_FORMAT,
        })
    }
}

/// `nodes`
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Places {
    /// How many may vote.
    pub(super) replicas: usize,
    /// How many places were ever taken: who comes later replaces somebody, and
    /// must be filled with what that node once acknowledged.
    pub(super) registered: usize,
    /// Made anew in a cluster that was there before: who had a place is not known here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) recreated: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) resized: Option<ResizedRecord>,
    /// The node that may be added without the cluster's users and rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) forced: Option<String>,
}

/// The JSON form of [`Resizing`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct ResizedRecord {
    voters: Vec<String>,
    position: Place,
    epoch: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    add: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    remove: Option<String>,
}

impl Places {
    /// `None` also for a record that no node or command would write.
    pub(super) fn resizing(&self) -> Option<Resizing> {
        let record = self.resized.as_ref()?;
        let mut names = record.voters.iter().chain(&record.add);
        let is_valid = !record.voters.is_empty() && names.all(|name| is_name(name));
        is_valid.then(|| Resizing {
            voters: VoterSet {
                position: record.position.into(),
                nodes: record.voters.iter().map(|name| NodeId::new(name)).collect(),
            },
            epoch: Epoch(record.epoch),
            add: record.add.as_deref().map(NodeId::new),
            remove: record.remove.as_deref().map(NodeId::new),
        })
    }

    pub(super) fn resized(self, record: &Resizing) -> Self {
        let nodes = &record.voters.nodes;
        Self {
            replicas: nodes.len(),
            resized: Some(ResizedRecord {
                voters: nodes.iter().map(NodeId::to_string).collect(),
                position: record.voters.position.into(),
                epoch: record.epoch.0,
                add: record.add.as_ref().map(NodeId::to_string),
                remove: record.remove.as_ref().map(NodeId::to_string),
            }),
            ..self
        }
    }
}

/// `nodes/<id>`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VoterNode {
    /// The data directory that holds what this node acknowledged; `None` while it is being filled.
    pub(super) store: Option<String>,
    pub(super) replication: String,
    /// The one that joined last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) process: Option<String>,
    /// An operator lets `store` vote although it is empty. The node clears this once it is in sync.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) accepted: bool,
    #[serde(flatten)]
    pub(super) past: PastRecord,
}

impl VoterNode {
    pub(super) fn accepts(&self, store: &str) -> bool {
        self.accepted && self.store.as_deref() == Some(store)
    }
}

/// What that directory had behind it when the node last wrote it here.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PastRecord {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) held: Option<Place>,
    #[serde(default, skip_serializing_if = "is_default")]
    promised: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    joins: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl From<Past> for PastRecord {
    fn from(past: Past) -> Self {
        Self {
            held: (!is_default(&past.held)).then(|| past.held.into()),
            promised: past.promised.0,
            joins: past.joins,
        }
    }
}

impl From<PastRecord> for Past {
    fn from(record: PastRecord) -> Self {
        Self {
            held: record.held.map(Position::from).unwrap_or_default(),
            promised: Epoch(record.promised),
            joins: record.joins,
        }
    }
}

/// `members/member-`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberNode {
    pub(super) node: String,
    pub(super) role: String,
    pub(super) durable: Place,
    pub(super) weight: u32,
    pub(super) replication: String,
    #[serde(default)]
    pub(super) clients: String,
    #[serde(default)]
    pub(super) admin: String,
    pub(super) incarnation: String,
    pub(super) store: String,
    /// Absent from the znode of a release that is too old to be a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) keyspace_format: Option<u32>,
    #[serde(default)]
    pub(super) disk: DiskUsage,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) access: Option<super::AccessDigest>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) replication_tls: Option<String>,
    /// `admin` has no scheme.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) admin_tls: bool,
    /// The store has no entries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) empty: bool,
}

/// A position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) epoch: u64,
    pub(super) sequence: u64,
}

impl From<Position> for Place {
    fn from(position: Position) -> Self {
        Self {
            epoch: position.epoch.0,
            sequence: position.sequence.0,
        }
    }
}

impl From<Place> for Position {
    fn from(place: Place) -> Self {
        Self::new(place.epoch, place.sequence)
    }
}

impl MemberNode {
    pub(super) fn new(config: &MembershipConfig, advert: &Advert) -> Self {
        Self {
            node: config.node.as_str().to_owned(),
            role: advert.role.clone(),
            durable: advert.durable.into(),
            weight: config.weight,
            replication: config.replication_address.clone(),
            clients: config.client_addresses.clone(),
            admin: config.admin_address.clone(),
            incarnation: config.incarnation.clone(),
            store: config.store.clone(),
            keyspace_format: Some(config.keyspace_format),
            disk: advert.disk,
            access: advert.access.clone(),
            replication_tls: config.replication_tls.clone(),
            admin_tls: config.admin_tls,
            empty: config.is_empty && advert.durable == Position::default(),
        }
    }

    pub(super) fn is_too_old(&self) -> bool {
        crate::version::is_too_old(self.keyspace_format)
    }

    pub(super) fn durable(&self) -> Position {
        self.durable.into()
    }
}

/// `epoch`
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct EpochNode {
    pub(super) epoch: u64,
    pub(super) master: Option<String>,
}

impl EpochNode {
    pub(super) fn record(&self, version: i32) -> EpochRecord {
        EpochRecord {
            epoch: Epoch(self.epoch),
            master: self.master.as_deref().map(NodeId::new),
            version,
        }
    }
}

/// The number that ZooKeeper gave to a member: who came first.
pub(super) fn rank(name: &str) -> Option<i64> {
    name.strip_prefix(MEMBER)?.parse().ok()
}

pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("plain structs of strings and numbers")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_2_has_the_voter_set_and_the_request() {
        let json = r#"{"replicas":2,"registered":3,"resized":{"voters":["a","b"],"position":{"epoch":4,"sequence":9},"epoch":5,"add":"c","remove":"a"}}"#;
        let places: Places = serde_json::from_str(json).unwrap();
        let record = places.resizing().unwrap();
        assert_eq!(record.voters.to_string(), "a, b");
        assert_eq!(record.voters.position, Position::new(4, 9));
        assert_eq!(record.add, Some(NodeId::new("c")));
        assert_eq!(to_json(&places.resized(&record)), json.as_bytes());
    }

    #[test]
    fn the_path_lies_below_the_chroot() {
        let paths = Paths::new("a:1,b:2/common/", "/replicamq/").unwrap();
        assert_eq!(paths.hosts, "a:1,b:2");
        assert_eq!(paths.epoch, "/common/replicamq/epoch");
        assert_eq!(Paths::new("a:1", "/x").unwrap().root, "/x");
    }

    #[test]
    fn a_path_or_an_id_that_zookeeper_cannot_hold_is_refused() {
        for (address, path) in [
            ("", "/x"),
            ("/c", "/x"),
            ("a", "x"),
            ("a", "/"),
            ("a", "/x//y"),
            ("a", "/x/../y"),
            ("a", "/x y"),
        ] {
            assert!(Paths::new(address, path).is_err(), "{address} {path}");
        }
        let paths = Paths::new("a", "/x").unwrap();
        for id in ["", ".", "..", "a/b", "a b"] {
            assert!(paths.checked_node(&NodeId::new(id)).is_err(), "{id}");
        }
    }

    #[test]
    fn znodes_are_readable() {
        let epoch = EpochNode {
            epoch: 7,
            master: Some("broker-2".to_owned()),
        };
        assert_eq!(to_json(&epoch), br#"{"epoch":7,"master":"broker-2"}"#);
        assert_eq!(rank("member-0000000012"), Some(12));
        assert_eq!(rank("member-x"), None);
        assert_eq!(rank("lock-1"), None);
    }
}
