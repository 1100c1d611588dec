//! Queries the cluster under test, and rejects every answer that comes from outside it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use replicamq_config::{Endpoint, MemberRole};
use replicamq_proto::admin::v1::{HealthRequest, MemberStatus, StatusRequest, StatusResponse};

use super::DrillNode;
use super::mode::{Mode, are_standbys_ready, has_role};
use crate::status::{
    Access, AskError, Client, QUERY_TIMEOUT, Report, call_within, membership, poll, query_status,
};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Cluster {
    /// The first answer of a master.
    pub(super) status: StatusResponse,
    pub(super) mode: Mode,
    nodes: Vec<DrillNode>,
    /// Every node's `admin` is the same address, which leads to the master.
    is_balanced: bool,
    versions: RefCell<BTreeMap<String, String>>,
    last_error: RefCell<Option<AskError>>,
}

impl Cluster {
    /// Waits until one of the `candidates` is master, and keeps those that it counts as members.
    pub(super) async fn discover(
        mut candidates: Vec<DrillNode>,
        is_balanced: bool,
        limit: Duration,
    ) -> anyhow::Result<Self> {
        let status = first_master(&candidates, is_balanced, limit).await?;
        let mode = Mode::of(&status);
        // A standby is listed only while it runs.
        if mode == Mode::Replicated {
            candidates.retain(|node| status.members.iter().any(|it| it.node == node.name));
        }
        for member in &status.members {
            ensure!(
                candidates.iter().any(|node| node.name == member.node),
                "the member {} is not among the nodes of this --target: use --target command for nodes on several machines",
                member.node
            );
        }
        ensure!(
            candidates.len() >= 2,
            "found {} node: a failover drill needs at least two",
            candidates.len()
        );
        Ok(Self {
            status,
            mode,
            nodes: candidates,
            is_balanced,
            versions: RefCell::default(),
            last_error: RefCell::default(),
        })
    }

    pub(super) fn nodes(&self) -> &[DrillNode] {
        &self.nodes
    }

    /// Empty for a node that has not answered yet.
    pub(super) fn version(&self, node: &str) -> String {
        let versions = self.versions.borrow();
        versions.get(node).cloned().unwrap_or_default()
    }

    /// One STOMP address for each node, with TLS if the node has such a port.
    pub(super) fn stomp_endpoints(&self, status: &StatusResponse) -> anyhow::Result<Vec<Endpoint>> {
        let endpoint = |node: &DrillNode| {
            let member = status.members.iter().find(|it| it.node == node.name);
            let own = node.stomp.clone().map(Endpoint::tcp);
            own.or_else(|| advertised_stomp(member?)).with_context(|| {
                format!(
                    "{} has no STOMP port, which the drill needs: set the key `stomp` on every node, or pass --brokers with the addresses of another tcp:// or ssl:// connector that also accepts STOMP",
                    node.name
                )
            })
        };
        self.nodes.iter().map(endpoint).collect()
    }

    fn routes(&self) -> &[DrillNode] {
        &self.nodes[..if self.is_balanced {
            1
        } else {
            self.nodes.len()
        }]
    }

    /// `None` if there is no answer. Fails if a broker answers that is not the expected member.
    fn verify(
        &self,
        route: &DrillNode,
        answer: Result<StatusResponse, AskError>,
    ) -> anyhow::Result<Option<StatusResponse>> {
        let status = match answer {
            Ok(status) => status,
            Err(error) => {
                self.last_error.replace(Some(error));
                return Ok(None);
            }
        };
        let is_expected = if self.is_balanced {
            self.nodes.iter().any(|it| it.name == status.node)
        } else {
            status.node == route.name
        };
        // A node reports no cluster id until it has joined.
        let is_joining = status.cluster.is_empty() && status.master.is_empty();
        let is_ours =
            is_joining || (status.cluster == self.status.cluster && Mode::of(&status) == self.mode);
        ensure!(
            is_expected && is_ours,
            "{} is answered by the broker {:?} of the cluster {:?}, which is not a member of the cluster under test",
            route.admin.address.authority(),
            status.node,
            status.cluster
        );
        let mut versions = self.versions.borrow_mut();
        versions.insert(status.node.clone(), status.version.clone());
        Ok(Some(status))
    }

    /// Each node's own view. A `suspended` node would only let the request time out.
    async fn statuses(&self, suspended: Option<&str>) -> anyhow::Result<Vec<StatusResponse>> {
        let mut statuses = Vec::new();
        for route in self.routes() {
            if self.is_balanced || Some(route.name.as_str()) != suspended {
                statuses.extend(self.verify(route, membership(&route.admin).await)?);
            }
        }
        Ok(statuses)
    }

    /// The status of the node that is master in the highest epoch.
    pub(super) async fn master(
        &self,
        suspended: Option<&str>,
    ) -> anyhow::Result<Option<StatusResponse>> {
        Ok(master_among(&self.statuses(suspended).await?).cloned())
    }

    fn access(&self, node: &str) -> anyhow::Result<&DrillNode> {
        let found = self.nodes.iter().find(|it| it.name == node);
        found.with_context(|| format!("{node} is not a member"))
    }

    /// The master's status with its destinations.
    pub(super) async fn destinations(&self) -> anyhow::Result<Option<Report>> {
        let Some(master) = self.master(None).await? else {
            return Ok(None);
        };
        let route = self.access(&master.node)?;
        let status = query_status(&route.admin, StatusRequest::default()).await;
        let status = self.verify(route, status)?;
        let is_complete = |it: &StatusResponse| !it.master.is_empty() && it.incomplete.is_empty();
        Ok(status.filter(is_complete).map(Report::from))
    }

    /// Why the master must not be stopped now, as `replicamq check can-stop` would say.
    pub(super) async fn obstacle(&self, master: &StatusResponse) -> anyhow::Result<Option<String>> {
        let (access, request) = (
            &self.access(&master.node)?.admin,
            HealthRequest { local: false },
        );
        Ok(
            match call_within(access, request, QUERY_TIMEOUT, Client::health).await {
                Ok(health) if health.node != master.node => {
                    Some("the master has changed".to_owned())
                }
                Ok(health) => (!health.can_stop).then_some(health.cannot_stop_reason),
                Err(error) => Some(error.to_string()),
            },
        )
    }

    /// Waits until every node is a standby, or has the entries that the master had at the start of the wait.
    /// Other clients may keep sending meanwhile.
    pub(super) async fn caught_up(&self, limit: Duration) -> anyhow::Result<StatusResponse> {
        let mut goal = None;
        poll(limit, POLL_INTERVAL, async || {
            let statuses = self.statuses(None).await?;
            let has_all = statuses.len() == self.routes().len();
            let master = master_among(&statuses);
            if let Some(master) = master.filter(|_| has_all) {
                let is_ready = if self.mode == Mode::Replicated {
                    let ends = master.members.iter().map(|it| it.appended);
                    have_reached(master, *goal.get_or_insert(ends.max().unwrap_or(0)))
                } else if self.is_balanced {
                    master.members.len() == self.nodes.len()
                } else {
                    are_standbys_ready(&statuses)
                };
                if is_ready {
                    return Ok(Break(master.clone()));
                }
            }
            let error = self.last_error.take().filter(|_| !has_all);
            let error = error.map(|it| format!(" ({it})")).unwrap_or_default();
            let Some(last) = master.or(statuses.first()) else {
                return Ok(Continue(anyhow!("no node responds{error}")));
            };
            let problem = match self.mode {
                Mode::Replicated => "not every node has caught up",
                _ => "not every broker is the master or its standby",
            };
            let (seconds, lines) = (
                limit.as_secs(),
                Report::from(last.clone()).lines().join("\n"),
            );
            Ok(Continue(anyhow!(
                "{problem} after {seconds} s{error}:\n{lines}"
            )))
        })
        .await
    }

    pub(super) fn admin(&self, node: &str) -> anyhow::Result<Access> {
        Ok(self.access(node)?.admin.clone())
    }
}

async fn first_master(
    candidates: &[DrillNode],
    is_balanced: bool,
    limit: Duration,
) -> anyhow::Result<StatusResponse> {
    poll(limit, POLL_INTERVAL, async || {
        let mut reason = "no node is master".to_owned();
        for node in candidates {
            match membership(&node.admin).await {
                Ok(status) if !is_balanced && status.node != node.name => {
                    reason = format!("{} answers at the address of {}", status.node, node.name);
                }
                Ok(status) if has_role(&status, MemberRole::Master) => return Ok(Break(status)),
                Ok(_) => {}
                Err(error) if error.is_transient() => reason = error.to_string(),
                Err(error) => return Err(error.into()),
            }
        }
        let seconds = limit.as_secs();
        Ok(Continue(anyhow!(
            "found no master after {seconds} s: {reason}"
        )))
    })
    .await
}

fn master_among(statuses: &[StatusResponse]) -> Option<&StatusResponse> {
    let masters = statuses
        .iter()
        .filter(|it| has_role(it, MemberRole::Master));
    masters.max_by_key(|it| it.epoch)
}

fn have_reached(master: &StatusResponse, goal: u64) -> bool {
    let has_reached = |member: &MemberStatus| {
        let follows = matches!(
            MemberRole::parse(&member.role),
            MemberRole::Master | MemberRole::Replica
        );
        follows && member.connected && (member.lag_entries == 0 || member.durable >= goal)
    };
    master.members.len() == master.replicas as usize && master.members.iter().all(has_reached)
}

fn advertised_stomp(member: &MemberStatus) -> Option<Endpoint> {
    ["stomp+ssl://", "stomp://"].into_iter().find_map(|scheme| {
        let mut urls = member.client_addresses.split(',');
        urls.find(|url| url.starts_with(scheme))?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_trails_other_traffic_has_caught_up() {
        let status = |durable, connected| {
            let member = |role: &str, durable, connected| MemberStatus {
                role: role.to_owned(),
                lag_entries: 120 - durable,
                durable,
                connected,
                ..MemberStatus::default()
            };
            StatusResponse {
                replicas: 2,
                members: vec![
                    member("master", 120, true),
                    member("replica", durable, connected),
                ],
                ..StatusResponse::default()
            }
        };
        assert!(have_reached(&status(110, true), 100));
        assert!(!have_reached(&status(90, true), 100));
        assert!(!have_reached(&status(120, false), 100));
    }

    #[test]
    fn the_stomp_port_with_tls_is_preferred() {
        let found = |addresses: &str| {
            let member = MemberStatus {
                client_addresses: addresses.to_owned(),
                ..MemberStatus::default()
            };
            advertised_stomp(&member).map(|it| it.to_string())
        };
        assert_eq!(
            found("stomp://a:1,stomp+ssl://a:2,ssl://a:3").unwrap(),
            "ssl://a:2"
        );
        assert_eq!(found("ws://a:4,stomp://a:1").unwrap(), "tcp://a:1");
        assert_eq!(found("tcp://a:5,amqp://a:6"), None);
    }
}
