//! The node loop's record of its cluster, from which it answers status requests.

use std::collections::{BTreeMap, BTreeSet};

use replicamq_cluster::{MemberInfo, is_too_old};
use replicamq_config::{Config, MemberRole, ZooKeeperState};
use replicamq_core::Broker;
use replicamq_node::Node;
use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::{NodeId, Quorum, Role};
use replicamq_storage::Usage;

use crate::admin::convert::{self, absent, fill_own, fill_replica, name, waiting};
use crate::admin::{AdminError, Answer, Asked, Closure, drift};
use crate::run::group::GroupView;
use crate::run::network::Network;
use crate::run::{formats, without_master};

/// What the loop remembers for operators.
#[derive(Debug)]
pub(crate) struct Board {
    node: NodeId,
    cluster: String,
    replicas: u32,
    sync: String,
    members: BTreeMap<NodeId, MemberInfo>,
    role: Role,
    last_note: String,
    last_election_reason: String,
    no_checkpoint: String,
    client_addresses: String,
    is_short_of_space: bool,
    /// Set if the store has a lock for which brokers compete.
    group: Option<GroupView>,
}

impl Board {
    pub(crate) fn new(node: NodeId, replicas: u32, sync: String) -> Self {
        Self {
            node,
            cluster: String::new(),
            replicas,
            sync,
            members: BTreeMap::new(),
            role: Role::Electing,
            last_note: String::new(),
            last_election_reason: String::new(),
            no_checkpoint: String::new(),
            client_addresses: String::new(),
            is_short_of_space: false,
            group: None,
        }
    }

    pub(crate) fn node(&self) -> &NodeId {
        &self.node
    }

    pub(crate) fn client_addresses(&mut self, addresses: String) {
        self.client_addresses = addresses;
    }

    pub(crate) fn short_of_space(&mut self, is_short: bool) {
        self.is_short_of_space = is_short;
    }

    pub(crate) fn replicas(&self) -> usize {
        self.replicas as usize
    }

    /// Sets the number of voting members, and returns the members that are present.
    pub(crate) fn resize(&mut self, size: usize) -> BTreeMap<NodeId, MemberInfo> {
        self.replicas = u32::try_from(size).unwrap_or(u32::MAX);
        self.members.clone()
    }

    pub(crate) fn cluster(&mut self, cluster: String) {
        self.cluster = cluster;
    }

    pub(crate) fn members(&mut self, members: BTreeMap<NodeId, MemberInfo>) {
        self.members = members;
    }

    pub(crate) fn group(&self) -> Option<&GroupView> {
        self.group.as_ref()
    }

    pub(crate) fn set_group(&mut self, group: GroupView) {
        self.members.clone_from(&group.members);
        self.group = Some(group);
    }

    /// The node that serves clients, as far as this one knows.
    pub(crate) fn serving_master(&self, quorum: &Quorum) -> Option<NodeId> {
        match &self.group {
            Some(group) => group.master.as_ref().map(|(master, _)| master.clone()),
            None if self.master_without_store(quorum).is_some() => None,
            None => quorum.serving_master(),
        }
    }

    /// The node that this one follows, if it was elected only to pass on its log.
    fn master_without_store(&self, quorum: &Quorum) -> Option<NodeId> {
        let master = quorum.serving_master().filter(|it| *it != self.node)?;
        let role = MemberRole::parse(&self.members.get(&master)?.role);
        (role == MemberRole::Resynchronizing).then_some(master)
    }

    /// Why no node serves clients; empty if one does.
    pub(crate) fn no_master(&self, quorum: &Quorum) -> String {
        match self.master_without_store(quorum) {
            Some(master) => without_master::following_damaged(&master, quorum),
            None => without_master::reason(quorum),
        }
    }

    /// The members that have a session with ZooKeeper.
    pub(crate) fn registered(&self) -> BTreeSet<NodeId> {
        self.members.keys().cloned().collect()
    }

    pub(crate) fn note(&mut self, note: &str) {
        note.clone_into(&mut self.last_note);
    }

    /// Why the master's checkpoint could not be fetched; empty if nothing is in the way.
    pub(crate) fn no_checkpoint(&mut self, reason: &str) {
        reason.clone_into(&mut self.no_checkpoint);
    }

    pub(crate) fn role(&mut self, role: &Role) {
        if *role == Role::Electing {
            self.last_election_reason.clone_from(&self.last_note);
        }
        self.role = role.clone();
    }

    pub(crate) fn status(&self, node: &Node, network: &Network, sizes: Usage) -> Answer {
        let quorum = node.quorum();
        let (epoch, claimed_by) = quorum.known_epoch();
        let serving = self.serving_master(quorum);
        let mut members: Vec<_> = self
            .members
            .iter()
            .map(|(id, info)| Self::member(id, info, serving.as_ref()))
            .collect();
        let mut missing: BTreeSet<&NodeId> = quorum.voters().collect();
        missing.insert(&self.node);
        missing.retain(|id| !self.members.contains_key(*id));
        members.extend(missing.into_iter().map(absent));
        let own = members
            .iter_mut()
            .find(|member| member.node == self.node.as_str())
            .expect("the own member was just added");
        fill_own(own, node, sizes);
        own.is_in_sync &= serving.is_some();
        own.no_checkpoint.clone_from(&self.no_checkpoint);
        own.is_short_of_space = self.is_short_of_space;
        if own.client_addresses.is_empty() {
            own.client_addresses.clone_from(&self.client_addresses);
        }
        for replica in node.quorum().replicas() {
            if let Some(member) = members
                .iter_mut()
                .find(|member| member.node == replica.node.as_str())
            {
                fill_replica(member, &replica, node.quorum().positions().2.0);
            }
        }
        let mut status = wire::StatusResponse {
            node: self.node.as_str().to_owned(),
            cluster: self.cluster.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            replicas: self.replicas,
            sync: self.sync.clone(),
            zookeeper: network.keeper_state().to_string(),
            zk_session_timeout_ms: u64::try_from(network.session_timeout().as_millis())
                .unwrap_or(u64::MAX),
            epoch: epoch.0,
            master: serving.as_ref().map_or_else(String::new, name),
            members,
            destinations: Vec::new(),
            durables: Vec::new(),
            waiting: waiting(node),
            last_election_reason: self.last_election_reason.clone(),
            incomplete: String::new(),
            claimed_by: claimed_by.map_or_else(String::new, name),
            no_master: self.no_master(quorum),
            writable_format: node.writable_format(),
            discarded: convert::removal_counts(node.broker().map_or(&[], Broker::discarded)),
            removed: convert::removal_counts(convert::removed(node)),
            problems: drift::problems(&self.members, serving.as_ref()),
            ..Default::default()
        };
        status.problems.extend(older_members(&self.members));
        if let Some(group) = &self.group {
            describe_group(&mut status, group);
        }
        let master = self
            .master()
            .filter(|_| self.master_without_store(quorum).is_none());
        Answer { status, master }
    }

    /// `None` for an absent node, and empty for one without an admin port.
    pub(crate) fn admin_address(&self, node: &NodeId) -> Option<String> {
        Some(self.members.get(node)?.admin_address.clone())
    }

    pub(crate) fn access_of(&self, node: &NodeId) -> Option<&replicamq_cluster::AccessDigest> {
        self.members.get(node)?.access.as_ref()
    }

    /// The admin connector of the master that this node follows.
    pub(crate) fn master(&self) -> Option<String> {
        if let Some(group) = self.group.as_ref().filter(|group| !group.has_lock) {
            let address = self.admin_address(&group.master.as_ref()?.0);
            return address.filter(|address| !address.is_empty());
        }
        match &self.role {
            Role::Replica { master, .. } => self
                .members
                .get(master)
                .map(|info| info.admin_address.clone())
                .filter(|address| !address.is_empty()),
            Role::Electing | Role::Candidate { .. } | Role::Rising { .. } | Role::Master { .. } => {
                None
            }
        }
    }

    /// The digest that the node at [`Self::master`] advertises.
    pub(crate) fn master_access(&self) -> Option<&replicamq_cluster::AccessDigest> {
        let master = match (&self.group, &self.role) {
            (Some(group), _) => &group.master.as_ref()?.0,
            (None, Role::Replica { master, .. }) => master,
            (None, _) => return None,
        };
        self.access_of(master)
    }

    /// The protection that this node enforces and `node` does not share.
    pub(crate) fn missing_protection(&self, node: &NodeId) -> Option<&'static str> {
        drift::missing(self.members.get(&self.node)?, self.members.get(node)?)
    }

    /// What is told of a handover that has begun.
    pub(crate) fn handover(&self, node: &Node, to: &NodeId) -> wire::TransferResponse {
        wire::TransferResponse {
            from: self.node.as_str().to_owned(),
            epoch: node.quorum().known_epoch().0.0,
            to: to.as_str().to_owned(),
        }
    }

    /// Before the node has found its cluster. An asker that went away needs no answer.
    pub(crate) fn answer_waiting(&self, asked: Asked, reason: &str) {
        match asked {
            Asked::Status(answer) => drop(answer.send(Ok(self.waiting(reason)))),
            Asked::Run(_) => {
                let reason = format!("no master is serving clients: {reason}");
                asked.fail(AdminError::Unavailable(reason));
            }
        }
    }

    /// Like [`Self::answer_waiting`], for a node that has reached ZooKeeper and waits for other members.
    pub(crate) fn answer_founding(&self, asked: Asked, reason: &str) {
        let Asked::Status(reply) = asked else {
            return self.answer_waiting(asked, reason);
        };
        let mut answer = self.waiting(reason);
        answer.status.zookeeper = ZooKeeperState::Connected.to_string();
        drop(reply.send(Ok(answer)));
    }

    /// Answers while the store is closed.
    pub(crate) fn answer_closed(
        &self,
        asked: Asked,
        closure: Closure,
        reason: &str,
        config: &Config,
    ) {
        let Asked::Status(reply) = asked else {
            return asked.fail(AdminError::Unavailable(reason.to_owned()));
        };
        let (cause, remedy) = match closure {
            Closure::VolumeFull => (
                "its volume is full",
                "Free space or inodes, enlarge the volume, or raise the quota. The node then continues by itself. Never delete files in the data directory.",
            ),
            Closure::StorageMissing => (
                "its storage is missing",
                "Mount the storage, or move the directory back. The node then continues by itself.",
            ),
        };
        let mut answer = self.waiting(&format!("this node's store is closed, because {cause}"));
        let status = &mut answer.status;
        if config.sql.is_some() || config.has_standbys() {
            status.zookeeper = ZooKeeperState::Unused.to_string();
        } else if config.cluster.is_none() {
            status.zookeeper = ZooKeeperState::Standalone.to_string();
        }
        for own in &mut status.members {
            own.is_short_of_space = closure == Closure::VolumeFull;
            own.client_addresses.clone_from(&self.client_addresses);
        }
        status.problems.push(wire::Problem {
            code: closure.code().to_owned(),
            severity: "critical".to_owned(),
            summary: format!("{} has closed its store, because {reason}.", self.node),
            remedy: remedy.to_owned(),
        });
        drop(reply.send(Ok(answer)));
    }

    fn waiting(&self, reason: &str) -> Answer {
        let own = wire::MemberStatus {
            node: self.node.as_str().to_owned(),
            role: MemberRole::Electing.to_string(),
            ..Default::default()
        };
        let status = wire::StatusResponse {
            node: self.node.as_str().to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            replicas: self.replicas,
            sync: self.sync.clone(),
            zookeeper: ZooKeeperState::Disconnected.to_string(),
            members: vec![own],
            incomplete: reason.to_owned(),
            no_master: reason.to_owned(),
            ..Default::default()
        };
        Answer {
            status,
            master: None,
        }
    }

    fn member(id: &NodeId, info: &MemberInfo, serving: Option<&NodeId>) -> wire::MemberStatus {
        let role = MemberRole::parse(&info.role);
        // A znode outlives its node by up to a session.
        let gone = role == MemberRole::Master && serving != Some(id);
        let role = if gone { MemberRole::Absent } else { role };
        wire::MemberStatus {
            node: name(id),
            role: role.to_string(),
            replication_address: info.replication_address.clone(),
            client_addresses: info.client_addresses.clone(),
            weight: info.weight,
            format: formats::of_member(info),
            log_bytes: info.disk.log_bytes,
            store_bytes: info.disk.store_bytes,
            spare_bytes: info.disk.spare_bytes,
            is_short_of_space: info.disk.is_short,
            replication_tls: info.replication_tls.as_deref().unwrap_or("off").to_owned(),
            admin_address: info.admin_address.clone(),
            admin_tls: info.admin_address.starts_with("https://"),
            ..Default::default()
        }
    }
}

/// Names the members that have started beside this node, although their release is too old.
fn older_members(members: &BTreeMap<NodeId, MemberInfo>) -> Option<wire::Problem> {
    let older = members
        .iter()
        .filter(|(_, it)| is_too_old(it.keyspace_format));
    let names: Vec<&str> = older.map(|(node, _)| node.as_str()).collect();
    (!names.is_empty()).then(|| wire::Problem {
        code: "mixed_versions".to_owned(),
        severity: "warning".to_owned(),
        summary: format!(
            "A release that is too old to take part runs on {}.",
            names.join(", ")
        ),
        remedy: "Upgrade or stop it. Until then, no other node can be restarted.".to_owned(),
    })
}

/// Replaces the fields that describe a quorum.
fn describe_group(status: &mut wire::StatusResponse, group: &GroupView) {
    status.zookeeper = ZooKeeperState::Unused.to_string();
    group.no_master().clone_into(&mut status.no_master);
    status.claimed_by.clone_from(&status.master);
    status.epoch = group.master.as_ref().map_or(0, |(_, epoch)| *epoch);
    if !group.outage.is_empty() {
        status.problems.push(wire::Problem {
            code: "store_unavailable".to_owned(),
            severity: "critical".to_owned(),
            summary: format!("The master cannot use its database: {}.", group.outage),
            remedy:
                "Restore the database or the connection to it. The broker then continues by itself."
                    .to_owned(),
        });
    }
    for member in &mut status.members {
        let is_own = member.node == status.node;
        member.connected = true;
        member.is_in_sync = !is_own || group.obstacle.is_empty();
        if is_own && !group.has_lock {
            member.role = MemberRole::Standby.to_string();
        }
    }
}
