//! What is told of nodes, destinations and clients, in the words of the wire.

use replicamq_config::MemberRole;
use replicamq_core::{Broker, DestinationKind, DestinationStatus, DurableStatus, Peer};
use replicamq_node::Node;
use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::{NodeId, Role};
use replicamq_storage::Usage;

use super::monitor::LAG_MS_MAX;

pub(crate) fn name(node: &NodeId) -> String {
    node.as_str().to_owned()
}

pub(crate) fn absent(node: &NodeId) -> wire::MemberStatus {
    wire::MemberStatus {
        node: name(node),
        role: MemberRole::Absent.to_string(),
        ..Default::default()
    }
}

pub(crate) fn fill_own(own: &mut wire::MemberStatus, node: &Node, sizes: Usage) {
    let (last, durable, committed, applied) = node.quorum().positions();
    role_name(node).clone_into(&mut own.role);
    own.connected = true;
    own.is_in_sync = node.quorum().is_filled() && node.quorum().serving_master().is_some();
    own.format = replicamq_core::KEYSPACE_FORMAT;
    own.appended = last.sequence.0;
    own.durable = durable.sequence.0;
    own.committed = committed.0;
    own.applied = applied.0;
    own.position_epoch = durable.epoch.0;
    own.log_bytes = sizes.log_bytes;
    own.store_bytes = sizes.store_bytes;
}

pub(crate) fn role_name(node: &Node) -> &'static str {
    let role = match node.quorum().role() {
        _ if node.quorum().lacks_store() => MemberRole::Resynchronizing,
        Role::Electing | Role::Replica { .. } if !node.quorum().is_filled() => {
            MemberRole::Resynchronizing
        }
        Role::Electing => MemberRole::Electing,
        Role::Candidate { .. } | Role::Rising { .. } => MemberRole::Candidate,
        Role::Replica { .. } => MemberRole::Replica,
        Role::Master { .. } => MemberRole::Master,
    };
    role.as_str()
}

pub(crate) fn fill_replica(
    member: &mut wire::MemberStatus,
    replica: &replicamq_quorum::ReplicaStatus,
    committed: u64,
) {
    member.is_in_sync =
        replica.is_available && (replica.is_caught_up || replica.lag_ms < LAG_MS_MAX);
    let role = if replica.filling {
        MemberRole::Resynchronizing
    } else {
        MemberRole::Replica
    };
    member.role = role.to_string();
    member.connected = true;
    member.appended = replica.appended.sequence.0;
    member.durable = replica.durable.sequence.0;
    member.committed = committed.min(replica.durable.sequence.0);
    member.applied = replica.applied.0;
    member.position_epoch = replica.durable.epoch.0;
    member.lag_entries = replica.lag_entries;
    member.lag_bytes = replica.lag_bytes;
    member.lag_ms = replica.lag_ms;
}

pub(super) fn destination(status: DestinationStatus) -> wire::DestinationStatus {
    wire::DestinationStatus {
        kind: match status.kind {
            DestinationKind::Queue => "queue",
            DestinationKind::Topic => "topic",
        }
        .to_owned(),
        name: status.name,
        depth: status.depth,
        consumers: status.consumers,
        enqueued: status.enqueued,
        dequeued: status.dequeued,
        in_flight: status.in_flight,
        bytes: status.bytes,
        waiting: status.waiting,
        is_paused: status.is_paused,
        dropped: status.dropped,
        ..Default::default()
    }
}

pub(super) fn durable(status: DurableStatus) -> wire::DurableStatus {
    wire::DurableStatus {
        client_id: status.client_id,
        name: status.name,
        topics: status.topics,
        selector: status.selector,
        depth: status.depth,
        consumers: status.consumers,
        left_ms: status.left_ms,
        ..Default::default()
    }
}

pub(crate) fn waiting(node: &Node) -> Vec<wire::WaitingProducer> {
    let waiting = node.broker().into_iter().flat_map(Broker::waiting);
    let waiting = waiting.map(|status| {
        let Peer { user, address, .. } = status.peer;
        wire::WaitingProducer {
            connection: status.connection.0,
            client_id: status.client_id.unwrap_or_default(),
            waited_ms: status.waited_ms,
            reason: status.reason.to_string(),
            address: address
                .map(|address| address.to_string())
                .unwrap_or_default(),
            user: user.unwrap_or_default(),
        }
    });
    waiting.collect()
}

/// The counters of removed messages; empty unless the node serves clients.
pub(crate) fn removed(node: &Node) -> &[replicamq_core::Discarded] {
    node.broker().map_or(&[], Broker::removed)
}

pub(crate) fn removal_count((reason, count): (&str, u64)) -> wire::DiscardCount {
    let reason = reason.to_owned();
    wire::DiscardCount { reason, count }
}

pub(crate) fn removal_counts(counters: &[replicamq_core::Discarded]) -> Vec<wire::DiscardCount> {
    let counts = counters
        .iter()
        .map(|it| removal_count((it.reason.name(), it.count)));
    counts.collect()
}
