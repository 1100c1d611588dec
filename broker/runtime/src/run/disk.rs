//! Reacts to a shortage of disk space on this node and on the others: blocks producers, or hands the
//! master role to a node that has space. The store frees what it can by itself.

use std::collections::BTreeMap;

use bytesize::ByteSize;
use replicamq_cluster::{DiskUsage, MemberInfo};
use replicamq_config::MemberRole;
use replicamq_core::DiskShortage;
use replicamq_quorum::{NodeId, Role, majority};
use replicamq_storage::Space;
use replicamq_transport::clock;

use super::engine::{Engine, now};
use super::network::Network;

/// A master that stays short of space for so long hands over, and tries again at this interval.
const HAND_OVER_AFTER_MS: u64 = 5_000;

/// A new message takes space in the log, in a table, and in the output of a compaction.
const COPIES_ON_DISK: u64 = 3;

/// What the node loop knows about disk space in the cluster.
#[derive(Debug, Default)]
pub(super) struct DiskWatch {
    /// Producers are blocked below this much free space.
    free_bytes_min: u64,
    pressure: Space,
    /// While this node is short of space: when it next tries to hand over.
    hand_over_ms: Option<u64>,
    others: Others,
}

/// What the other members' disks mean for this node as master.
#[derive(Debug, Default, PartialEq, Eq)]
struct Others {
    /// Every quorum includes a member that is short of space.
    block: bool,
    /// Every quorum includes a member that is low on space.
    are_low: bool,
    /// A replica to hand over to, if the others form a quorum with ample space.
    successor: Option<NodeId>,
}

impl DiskWatch {
    pub(super) fn new(free_bytes_min: u64) -> Self {
        Self {
            free_bytes_min,
            ..Self::default()
        }
    }

    /// The bytes of messages that fit into `headroom`. New segments and flushes take space in steps, so a margin is
    /// kept, of which a little remains for short queues.
    fn for_messages(&self, headroom: u64, unmeasured: u64) -> u64 {
        let above_margin = headroom.saturating_sub(self.free_bytes_min / 2) / COPIES_ON_DISK;
        above_margin.saturating_sub(unmeasured).max(headroom / 100)
    }
}

impl Others {
    fn of(members: &BTreeMap<NodeId, MemberInfo>, own: &NodeId, replicas: usize) -> Self {
        let others = || members.iter().filter(|(node, _)| *node != own);
        let in_sync = || {
            others().filter(|(_, member)| {
                MemberRole::parse(&member.role) != MemberRole::Resynchronizing
            })
        };
        let short = in_sync().filter(|(_, member)| member.disk.is_short).count();
        let ample = in_sync().filter(|(_, member)| !member.disk.is_low);
        let ample: Vec<_> = ample.collect();
        let heaviest = ample.iter().max_by_key(|(_, member)| member.weight);
        let quorum = majority(replicas);
        let affects_every_quorum = |count| count > 0 && 1 + in_sync().count() - count < quorum;
        Self {
            block: affects_every_quorum(short),
            are_low: affects_every_quorum(in_sync().count() - ample.len()),
            successor: heaviest
                .filter(|_| ample.len() >= quorum)
                .map(|(node, _)| (*node).clone()),
        }
    }
}

impl Engine {
    /// Takes note of the disk usage that the members advertise.
    pub(super) fn update_member_disks(&mut self, members: &BTreeMap<NodeId, MemberInfo>) {
        let quorum = self.node.quorum();
        let mut members = members.clone();
        members.retain(|node, _| !quorum.is_resized() || quorum.voters().any(|one| one == node));
        self.disk.others = Others::of(&members, self.board.node(), self.board.replicas());
        self.pass_on_shortage();
    }

    /// Follows this node's own free space. Cheap enough for every turn of the loop.
    pub(super) fn check_disk(&mut self) {
        let pressure = self.storage.space();
        if std::mem::replace(&mut self.disk.pressure, pressure) == pressure {
            return;
        }
        self.pass_on_shortage();
        let is_short = pressure >= Space::Short;
        self.node.set_short_of_space(is_short);
        if is_short == self.disk.hand_over_ms.is_some() {
            return;
        }
        let now_ms = clock::monotonic_ms();
        self.disk.hand_over_ms = is_short.then_some(now_ms + HAND_OVER_AFTER_MS);
        self.board.short_of_space(is_short);
        if is_short && self.repeats.allow("short of disk space", now_ms) {
            tracing::warn!(
                "this node is short of disk space: less than {} is free. Consume or purge messages, or free space on its file system; never delete files in the data directory",
                ByteSize(self.disk.free_bytes_min)
            );
        } else if !is_short && self.repeats.allow("enough disk space", now_ms) {
            tracing::info!("this node has enough disk space again");
        }
    }

    /// Reports this node's disk usage to its broker and its cluster, and hands over if other nodes can serve the producers.
    pub(super) fn tend_disk(&mut self) {
        if let Some(bytes) = self.storage.headroom() {
            let unmeasured = self.node.quorum().unapplied_bytes() as u64;
            let for_messages = self.disk.for_messages(bytes, unmeasured);
            self.node.set_disk_headroom(for_messages);
        }
        let (Network::Cluster(cluster), Some(replica)) = (&self.network, self.storage.replica())
        else {
            return;
        };
        replica.want_space(self.attempts.lacks_room && !self.fetching.is_empty());
        let space = replica.measured_usage();
        cluster.membership.advertise_disk(DiskUsage {
            log_bytes: space.log_bytes,
            store_bytes: space.store_bytes,
            spare_bytes: space.spare_bytes,
            is_low: self.disk.pressure >= Space::Low,
            is_short: self.disk.pressure >= Space::Short,
        });
        let now = now();
        if let Some(due_ms) = &mut self.disk.hand_over_ms
            && now.monotonic_ms >= *due_ms
            && matches!(self.node.quorum().role(), Role::Master { .. })
            && let Some(successor) = &self.disk.others.successor
        {
            *due_ms = now.monotonic_ms + HAND_OVER_AFTER_MS;
            if let Ok(to) = self.node.transfer(Some(successor), now, &mut self.effects) {
                tracing::warn!("handing the master role to {to}, which has free disk space");
            }
        }
    }

    fn pass_on_shortage(&mut self) {
        // The free space of replicas is known too late to let anything large continue.
        let (pressure, for_replicas) = (self.disk.pressure, self.disk.others.block);
        let shortage = (pressure >= Space::Short || for_replicas).then(|| DiskShortage {
            free_bytes_min: self.disk.free_bytes_min,
            is_exhausted: pressure == Space::Exhausted || for_replicas,
        });
        self.node.set_disk_shortage(shortage);
        self.node
            .set_disk_low(pressure >= Space::Low || self.disk.others.are_low);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The view of node `a` in a cluster of three.
    fn view(pressures: &[Space]) -> Others {
        let members = ["b", "c"].iter().zip(pressures).map(|(name, pressure)| {
            let disk = DiskUsage {
                is_low: *pressure >= Space::Low,
                is_short: *pressure == Space::Short,
                ..DiskUsage::default()
            };
            let info = MemberInfo {
                disk,
                ..MemberInfo::default()
            };
            (NodeId::new(name), info)
        });
        Others::of(&members.collect(), &NodeId::new("a"), 3)
    }

    fn others(pressures: &[Space]) -> (bool, bool) {
        let others = view(pressures);
        (others.block, others.successor.is_some())
    }

    #[test]
    fn one_low_replica_does_not_cost_the_history() {
        assert!(!view(&[Space::Ample, Space::Short]).are_low);
        assert!(view(&[Space::Low, Space::Short]).are_low);
    }

    #[test]
    fn replicas_block_producers_only_if_no_quorum_has_space() {
        let (none, low, short) = (Space::Ample, Space::Low, Space::Short);
        assert_eq!(others(&[none, none]), (false, true));
        assert_eq!(others(&[none, low]), (false, false));
        assert_eq!(others(&[none, short]), (false, false));
        assert_eq!(others(&[short, short]), (true, false));
        assert_eq!(others(&[short]), (true, false));
        assert_eq!(others(&[]), (false, false));
    }
}
