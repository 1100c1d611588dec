//! The answer, for people and for programs.

mod locked;
mod text;

use std::collections::BTreeMap;

use replicamq_proto::admin::v1::{
    DestinationStatus, MemberStatus, SiteStatus, StatusResponse, WaitingProducer,
};
use serde::{Deserialize, Serialize};

pub use self::text::role_label;
use super::events::{Election, Problem};
use super::peers::NetworkPeer;

/// A cluster as one node sees it. The names are part of the interface of `--json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Who answered.
    pub node: String,
    pub cluster: String,
    pub version: String,
    pub replicas: u32,
    pub sync: String,
    pub zookeeper: String,
    pub zk_session_timeout_ms: u64,
    pub epoch: u64,
    /// Who serves clients; empty if nobody does.
    pub master: String,
    /// Who claimed the epoch, alive or not.
    pub claimed_by: String,
    /// Why there is no master; empty if there is one.
    pub no_master: String,
    pub elections: u64,
    pub last_election_reason: String,
    /// Why something is missing; empty if nothing is.
    pub incomplete: String,
    /// The newest keyspace format that the master may write; 0 if unknown.
    #[serde(default)]
    pub writable_format: u32,
    pub members: Vec<Member>,
    pub destinations: Vec<Destination>,
    /// Producers that wait for room; of many, some.
    pub waiting: Vec<Waiting>,
    /// Messages that the master has discarded, by reason.
    #[serde(default)]
    pub discarded: BTreeMap<String, u64>,
    #[serde(default)]
    pub broker_name: String,
    /// When the node's process started, in milliseconds since the Unix epoch.
    #[serde(default)]
    pub started_ms: u64,
    /// The most severe first.
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// Newest first.
    #[serde(default)]
    pub recent_elections: Vec<Election>,
    /// The directly connected brokers of a network of brokers.
    #[serde(default)]
    pub network_peers: Vec<NetworkPeer>,
    /// `replicated`, `memory`, `shared`, `sql` or `sql_journal`.
    #[serde(default)]
    pub store: String,
    /// The shared directory, or the database's URL without credentials.
    #[serde(default)]
    pub store_location: String,
    /// Empty without a second site.
    #[serde(default)]
    pub site_role: String,
    #[serde(default)]
    pub site: Option<SiteStatus>,
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a field of the JSON output"
)]
pub struct Member {
    pub node: String,
    pub role: String,
    pub connected: bool,
    pub replication_address: String,
    pub client_addresses: String,
    pub weight: u32,
    pub position_epoch: u64,
    pub appended: u64,
    pub durable: u64,
    pub committed: u64,
    pub applied: u64,
    pub lag_entries: u64,
    pub lag_bytes: u64,
    pub lag_ms: u64,
    pub log_bytes: u64,
    pub store_bytes: u64,
    /// Damaged files that are kept for a human.
    pub damaged_bytes: u64,
    /// A checkpoint on its way in.
    pub staging_bytes: u64,
    /// Checkpoints for others, without what the store itself still has.
    pub outgoing_bytes: u64,
    /// Files that wait to become part of the log.
    pub spare_bytes: u64,
    /// Why the master's checkpoint could not be fetched; empty if nothing is in the way.
    pub no_checkpoint: String,
    /// The newest keyspace format that it reads; 0 if unknown.
    #[serde(default)]
    pub format: u32,
    /// Its disk has too little free space to store more messages.
    #[serde(default)]
    pub is_short_of_space: bool,
    /// Its use of TLS with other nodes: `off`, `optional` or `required`; empty if unknown.
    #[serde(default)]
    pub replication_tls: String,
    #[serde(default)]
    pub admin_tls: bool,
    /// It is the master, or keeps up with the master's log.
    #[serde(default)]
    pub is_in_sync: bool,
}

/// A queue or a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub kind: String,
    pub name: String,
    pub depth: u64,
    pub in_flight: u64,
    pub consumers: u32,
    pub enqueued: u64,
    pub dequeued: u64,
    pub dropped: u64,
    /// What its messages cost, in the store or in memory.
    pub bytes: u64,
    /// Connections that wait for room to send to it.
    pub waiting: u32,
    /// Its consumers get nothing until an operator resumes it.
    pub is_paused: bool,
}

/// A producer that waits for room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// The number of its connection in the master's log.
    pub connection: u64,
    pub client_id: String,
    /// From where it came.
    pub address: String,
    /// The name that it gave, if any.
    pub user: String,
    pub waited_ms: u64,
    pub reason: String,
}

impl From<StatusResponse> for Report {
    fn from(answer: StatusResponse) -> Self {
        let mut members: Vec<Member> = answer.members.into_iter().map(Member::from).collect();
        members.sort_by(|a, b| a.node.cmp(&b.node));
        let destinations = answer.destinations.into_iter();
        let mut destinations: Vec<Destination> = destinations.map(Destination::from).collect();
        destinations.sort_by(|a, b| (&a.kind, &a.name).cmp(&(&b.kind, &b.name)));
        let discarded = answer.discarded.into_iter();
        let peers = answer.network.unwrap_or_default().peers;
        Self {
            node: answer.node,
            cluster: answer.cluster,
            version: answer.version,
            replicas: answer.replicas,
            sync: answer.sync,
            zookeeper: answer.zookeeper,
            zk_session_timeout_ms: answer.zk_session_timeout_ms,
            epoch: answer.epoch,
            master: answer.master,
            claimed_by: answer.claimed_by,
            no_master: answer.no_master,
            elections: answer.elections,
            last_election_reason: answer.last_election_reason,
            incomplete: answer.incomplete,
            writable_format: answer.writable_format,
            members,
            destinations,
            waiting: answer.waiting.into_iter().map(Waiting::from).collect(),
            discarded: discarded.map(|one| (one.reason, one.count)).collect(),
            broker_name: answer.broker_name,
            started_ms: answer.started_ms,
            problems: answer.problems.into_iter().map(Problem::from).collect(),
            recent_elections: answer
                .recent_elections
                .into_iter()
                .map(Election::from)
                .collect(),
            network_peers: peers.iter().map(NetworkPeer::from).collect(),
            store: answer.store,
            store_location: answer.store_location,
            site_role: answer.site_role,
            site: answer.site,
        }
    }
}

impl From<MemberStatus> for Member {
    fn from(member: MemberStatus) -> Self {
        Self {
            node: member.node,
            role: member.role,
            connected: member.connected,
            replication_address: member.replication_address,
            client_addresses: member.client_addresses,
            weight: member.weight,
            position_epoch: member.position_epoch,
            appended: member.appended,
            durable: member.durable,
            committed: member.committed,
            applied: member.applied,
            lag_entries: member.lag_entries,
            lag_bytes: member.lag_bytes,
            lag_ms: member.lag_ms,
            log_bytes: member.log_bytes,
            store_bytes: member.store_bytes,
            damaged_bytes: member.damaged_bytes,
            staging_bytes: member.staging_bytes,
            outgoing_bytes: member.outgoing_bytes,
            spare_bytes: member.spare_bytes,
            no_checkpoint: member.no_checkpoint,
            format: member.format,
            is_short_of_space: member.is_short_of_space,
            replication_tls: member.replication_tls,
            admin_tls: member.admin_tls,
            is_in_sync: member.is_in_sync,
        }
    }
}

impl From<DestinationStatus> for Destination {
    fn from(destination: DestinationStatus) -> Self {
        Self {
            kind: destination.kind,
            name: destination.name,
            depth: destination.depth,
            in_flight: destination.in_flight,
            consumers: destination.consumers,
            enqueued: destination.enqueued,
            dequeued: destination.dequeued,
            dropped: destination.dropped,
            bytes: destination.bytes,
            waiting: destination.waiting,
            is_paused: destination.is_paused,
        }
    }
}

impl From<WaitingProducer> for Waiting {
    fn from(producer: WaitingProducer) -> Self {
        Self {
            connection: producer.connection,
            client_id: producer.client_id,
            address: producer.address,
            user: producer.user,
            waited_ms: producer.waited_ms,
            reason: producer.reason,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node: &str, role: &str, lag: u64) -> MemberStatus {
        MemberStatus {
            node: node.to_owned(),
            role: role.to_owned(),
            connected: true,
            appended: 100,
            durable: 100 - lag,
            lag_entries: lag,
            ..MemberStatus::default()
        }
    }

    fn report(members: Vec<MemberStatus>) -> Report {
        Report::from(StatusResponse {
            node: "b-1".to_owned(),
            replicas: 3,
            epoch: 7,
            master: "b-2".to_owned(),
            writable_format: 8,
            members,
            ..StatusResponse::default()
        })
    }

    #[test]
    fn all_that_a_disk_holds_is_shown() {
        let mut hurt = member("b-1", "unfilled", 0);
        hurt.log_bytes = 1 << 20;
        hurt.store_bytes = 1 << 20;
        hurt.damaged_bytes = 3 << 20;
        hurt.staging_bytes = 2 << 20;
        hurt.spare_bytes = 1 << 20;
        hurt.no_checkpoint = "the disk is full".to_owned();
        let mut whole = member("b-2", "master", 0);
        whole.log_bytes = 2 << 20;
        whole.spare_bytes = 1 << 20;
        let report = report(vec![hurt, whole]);
        let lines = report.lines();
        assert!(lines[3].contains("8.0 MiB"), "{lines:?}");
        assert!(lines[4].contains("3.0 MiB"), "{lines:?}");
        assert_eq!(
            lines[5],
            "other disk usage on b-1: damaged 3.0 MiB, staging 2.0 MiB, spare 1.0 MiB"
        );
        assert_eq!(lines[6], "b-1 cannot resynchronize: the disk is full");
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["members"][0]["damaged_bytes"], 3 << 20);
        assert_eq!(json["members"][0]["outgoing_bytes"], 0);
    }

    #[test]
    fn who_waits_to_send_is_told_with_the_reason() {
        let waiting = vec![WaitingProducer {
            connection: 7,
            client_id: "orders".to_owned(),
            waited_ms: 12_345,
            reason: "/queue/a is full".to_owned(),
            address: "10.0.0.7:51234".to_owned(),
            user: String::new(),
        }];
        let report = Report::from(StatusResponse {
            waiting,
            ..StatusResponse::default()
        });
        assert_eq!(
            report.lines().last().unwrap(),
            "connection 7 (orders, 10.0.0.7:51234) has waited 12 s to send: /queue/a is full"
        );
    }

    #[test]
    fn who_led_last_is_not_shown_as_master() {
        let report = Report::from(StatusResponse {
            epoch: 7,
            claimed_by: "b-2".to_owned(),
            no_master: "1 of 3 nodes would vote".to_owned(),
            ..StatusResponse::default()
        });
        let lines = report.lines();
        assert!(lines[0].contains("epoch 7  master none"), "{lines:?}");
        assert_eq!(lines[1], "no master: 1 of 3 nodes would vote");
        assert_eq!(lines[2], "last master: b-2");
    }

    #[test]
    fn people_see_a_table_in_order_of_names() {
        let report = report(vec![
            member("b-2", "master", 0),
            member("b-1", "replica", 3),
        ]);
        let lines = report.lines();
        assert!(lines[0].contains("epoch 7  master b-2"), "{lines:?}");
        assert!(lines[2].starts_with("NODE  ROLE"), "{lines:?}");
        assert!(lines[3].starts_with("b-1   replica"), "{lines:?}");
        assert!(lines[4].starts_with("b-2   master"), "{lines:?}");
        assert_eq!(lines.last().unwrap(), "no destinations");
    }
}
