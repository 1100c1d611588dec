//! The node loop's side of a reload: it takes over policies and permission rules, and advertises their digest.

use std::sync::Arc;

use replicamq_cluster::AccessDigest;
use replicamq_config::Config;
use tokio::sync::watch;

use super::engine::{Engine, now};
use super::network::Network;

/// The process keeps one that it never reads, so each clone sees all changes since the start.
#[derive(Debug, Clone)]
pub(crate) struct Reloads {
    config: watch::Receiver<Arc<Config>>,
    digest: watch::Receiver<Option<AccessDigest>>,
}

impl Reloads {
    pub(crate) fn new(
        mut config: watch::Receiver<Arc<Config>>,
        mut digest: watch::Receiver<Option<AccessDigest>>,
    ) -> Self {
        config.mark_changed();
        digest.mark_changed();
        Self { config, digest }
    }
}

fn changed<T: Clone>(receiver: &mut watch::Receiver<T>) -> Option<T> {
    let has_changed = receiver.has_changed().unwrap_or(false);
    has_changed.then(|| receiver.borrow_and_update().clone())
}

impl Engine {
    pub(crate) fn apply_reloads(&mut self) {
        if let Some(config) = changed(&mut self.reloads.config) {
            let (policies, rules) = (config.policies.clone(), config.permissions.clone());
            self.node
                .reconfigure(policies, rules, now(), &mut self.effects);
        }
        if let Some(Some(digest)) = changed(&mut self.reloads.digest) {
            if let Network::Cluster(cluster) = &self.network {
                cluster.membership.advertise_access(digest);
            } else if let Some(seat) = &mut self.seat {
                seat.advertise_access(digest);
            }
        }
    }

    /// The other nodes of the cluster, with the admin address of each that is present. `None` if they are unknown.
    pub(crate) fn peers(&self) -> Option<Vec<(String, Option<String>)>> {
        if self.board.group().is_some_and(|group| !group.is_complete) {
            return None;
        }
        let listed = self.board.group().into_iter();
        let listed = listed.flat_map(|group| group.members.keys());
        let others = self.node.quorum().voters().chain(listed);
        let others = others.filter(|node| *node != self.board.node());
        let peer = |node| (ToString::to_string(node), self.board.admin_address(node));
        Some(others.map(peer).collect())
    }
}
