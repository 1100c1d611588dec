//! Whether a node is live, ready or master, and whether it can be stopped.

use std::sync::atomic::Ordering;
use std::time::Duration;

use replicamq_cluster::is_too_old;
use replicamq_config::ZooKeeperState;
use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::majority;
use replicamq_transport::clock;
use tokio::time::timeout;

use super::definitions::Basis;
use super::{AdminError, AdminHandle};

/// Less than the time that `replicamq check` waits.
const STATUS_TIMEOUT: Duration = Duration::from_secs(4);

impl AdminHandle {
    /// Never waits, and reveals no names. The fields about stopping are not set.
    pub fn local_health(&self) -> wire::HealthResponse {
        let lacks_definitions = matches!(self.effective().basis, Basis::Pending);
        let vitals = self.monitor().vitals();
        let mut health = vitals.health(clock::monotonic_ms(), lacks_definitions);
        let awaits_choice = &self.shared.reloader.awaits_login_choice;
        if health.is_ready && awaits_choice.load(Ordering::Relaxed) {
            (health.is_ready, health.is_master, health.is_leader) = (false, false, false);
            "the node has no users and no client_login, and has not received definitions that replace them"
                .clone_into(&mut health.not_ready_reason);
        }
        health
    }

    /// A caller without a role gets only [`Self::local_health`].
    pub(super) async fn own_health(
        &self,
        request: &wire::HealthRequest,
    ) -> Result<wire::HealthResponse, AdminError> {
        let mut health = self.local_health();
        if self.caller.role.is_none() {
            "this check needs a login: pass the security token or --config"
                .clone_into(&mut health.cannot_stop_reason);
            return Ok(health);
        }
        health.node.clone_from(&self.config().node);
        if request.local {
            return Ok(health);
        }
        let request = wire::StatusRequest {
            without_destinations: true,
            ..Default::default()
        };
        let obstacle = match timeout(STATUS_TIMEOUT, self.status(request)).await {
            Ok(Ok(status)) => obstacle_to_stop(&status).or_else(|| {
                let damaged = self.monitor().damaged(&status.node);
                let broken = self.monitor().peers().broken_links(&status.node);
                obstacle_to_failover(&status, &damaged, &broken)
            }),
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("the node is not responding".to_owned()),
        };
        health.can_stop = obstacle.is_none();
        health.cannot_stop_reason = obstacle.unwrap_or_default();
        Ok(health)
    }
}

/// Why stopping the answering node would interrupt the service, or why that cannot be ruled out.
fn obstacle_to_stop(status: &wire::StatusResponse) -> Option<String> {
    let zookeeper = ZooKeeperState::parse(&status.zookeeper);
    if zookeeper == ZooKeeperState::Unused {
        let can_take_over =
            |one: &wire::MemberStatus| one.node != status.node && !is_too_old(Some(one.format));
        let is_alone = status.master == status.node && !status.members.iter().any(can_take_over);
        return is_alone.then(|| "it is the master, and there is no standby".to_owned());
    }
    if status.replicas == 1 {
        return Some("it is the only node".to_owned());
    }
    if status.master.is_empty() {
        return Some(format!("there is no master: {}", status.no_master));
    }
    let is_master = status.master == status.node;
    if !is_master && !status.incomplete.is_empty() {
        return Some(format!(
            "the state of the other nodes is not known: {}",
            status.incomplete
        ));
    }
    if is_master && zookeeper != ZooKeeperState::Connected {
        return Some("ZooKeeper is unreachable, so no other master can be elected".to_owned());
    }
    let others = status.members.iter().filter(|one| one.node != status.node);
    let (in_sync, missing): (Vec<_>, Vec<_>) = others.partition(|one| one.is_in_sync);
    let quorum = majority(status.replicas as usize);
    (in_sync.len() < quorum).then(|| {
        let count = in_sync.len();
        let names: Vec<&str> = missing.iter().map(|one| one.node.as_str()).collect();
        let names = if names.is_empty() {
            String::new()
        } else {
            format!("; not in sync: {}", names.join(", "))
        };
        format!("the quorum is {quorum} nodes, and {count} would remain{names}")
    })
}

/// Why the other nodes, although a quorum of them is in sync, might not elect a master that can serve.
///
/// `damaged` are the nodes with a damaged store. In each pair of `broken`, the first node cannot reach the second.
fn obstacle_to_failover(
    status: &wire::StatusResponse,
    damaged: &[String],
    broken: &[(String, String)],
) -> Option<String> {
    if ZooKeeperState::parse(&status.zookeeper) == ZooKeeperState::Unused {
        return None;
    }
    let others = status.members.iter().filter(|one| one.node != status.node);
    let remaining = others.filter(|one| one.is_in_sync).map(|one| &one.node);
    let remaining: Vec<&String> = remaining.collect();
    let (corrupt, intact): (Vec<&str>, Vec<&str>) = remaining
        .iter()
        .map(|node| node.as_str())
        .partition(|node| damaged.iter().any(|it| it == node));
    let quorum = majority(status.replicas as usize);
    if intact.len() < quorum {
        return Some(format!(
            "the quorum is {quorum} nodes, and {} with an intact store would remain; damaged: {}",
            intact.len(),
            corrupt.join(", ")
        ));
    }
    let is_master = status.master == status.node;
    let mut broken = broken.iter().filter(|(_, to)| remaining.contains(&to));
    broken.find_map(|(from, to)| {
        if remaining.contains(&from) {
            Some(format!(
                "{from} cannot reach {to}, so the remaining nodes may be unable to elect a master"
            ))
        } else if is_master && *from == status.node {
            Some(format!(
                "it cannot reach {to}, so it is not known whether the remaining nodes reach each other"
            ))
        } else {
            None
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status of `node` in a cluster whose master is `a`. `c` is not in sync.
    fn status(node: &str, members: &str) -> wire::StatusResponse {
        let member = |name: char| wire::MemberStatus {
            node: name.to_string(),
            is_in_sync: name != 'c',
            format: 8,
            ..Default::default()
        };
        wire::StatusResponse {
            node: node.to_owned(),
            master: "a".to_owned(),
            zookeeper: "connected".to_owned(),
            replicas: u32::try_from(members.len()).unwrap(),
            members: members.chars().map(member).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_node_can_stop_if_the_others_in_sync_are_a_quorum() {
        let can_stop = |node, members| obstacle_to_stop(&status(node, members)).is_none();
        assert!(can_stop("a", "abd") && can_stop("c", "abc") && can_stop("b", "abcde"));
        assert!(!can_stop("a", "abc") && !can_stop("b", "abc") && !can_stop("b", "ab"));
    }

    #[test]
    fn the_master_of_a_shared_store_can_stop_if_it_has_a_standby() {
        for (node, members, can_stop) in [("a", "a", false), ("a", "ab", true), ("b", "ab", true)] {
            let mut status = status(node, members);
            status.zookeeper = "unused".to_owned();
            assert_eq!(obstacle_to_stop(&status).is_none(), can_stop);
        }
    }

    #[test]
    fn the_remaining_nodes_need_intact_stores_and_connections_to_each_other() {
        let can_stop = |node, damaged: &str, from: &str, to: &str| {
            let broken = [(from.to_owned(), to.to_owned())];
            obstacle_to_failover(&status(node, "abd"), &[damaged.to_owned()], &broken).is_none()
        };
        assert!(can_stop("b", "b", "", "") && !can_stop("a", "b", "", ""));
        assert!(can_stop("b", "", "b", "d") && can_stop("d", "", "b", "d"));
        assert!(!can_stop("a", "", "b", "d") && !can_stop("a", "", "a", "d"));
    }

    #[test]
    fn without_zookeeper_only_a_replica_can_stop() {
        for (node, can_stop) in [("a", false), ("b", true)] {
            let mut status = status(node, "abd");
            status.zookeeper = "disconnected".to_owned();
            assert_eq!(obstacle_to_stop(&status).is_none(), can_stop);
        }
    }
}
