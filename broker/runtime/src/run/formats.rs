//! The newest keyspace format that the whole cluster can read, from the members' advertisements.

use std::collections::BTreeMap;

use replicamq_cluster::MemberInfo;
use replicamq_core::KEYSPACE_FORMAT;
use replicamq_quorum::NodeId;

use super::engine::Engine;

/// The format of release 0.1.0, which advertises none. Also assumed for absent members.
const UNADVERTISED: u32 = 5;

/// ZooKeeper admits no release with an older format to a resized cluster.
const RESIZED: u32 = 6;

/// The newest format that a running member reads.
pub(crate) fn of_member(member: &MemberInfo) -> u32 {
    member.keyspace_format.unwrap_or(UNADVERTISED)
}

/// The newest format that all of a cluster's `replicas` nodes read, given the members that are present.
fn of_cluster(members: &BTreeMap<NodeId, MemberInfo>, replicas: usize) -> u32 {
    let has_absent = replicas > 1 && members.len() < replicas;
    let absent = has_absent.then_some(UNADVERTISED);
    let formats = members.values().map(of_member).chain(absent);
    formats.fold(KEYSPACE_FORMAT, u32::min)
}

impl Engine {
    /// Tells the node which format the cluster can read, given the members that are known to be present.
    pub(super) fn update_format(&mut self, members: &BTreeMap<NodeId, MemberInfo>) {
        let format = of_cluster(members, self.board.replicas());
        let is_resized = self.node.quorum().is_resized();
        let format = format.max(if is_resized { RESIZED } else { 0 });
        self.node.set_cluster_format(format);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(formats: &[Option<u32>], replicas: usize) -> u32 {
        let members = formats.iter().enumerate().map(|(number, format)| {
            let info = MemberInfo {
                keyspace_format: *format,
                ..MemberInfo::default()
            };
            (NodeId::new(&number.to_string()), info)
        });
        of_cluster(&members.collect(), replicas)
    }

    #[test]
    fn the_oldest_member_decides_and_absent_or_silent_ones_count_as_format_5() {
        let (own, newer) = (Some(KEYSPACE_FORMAT), Some(KEYSPACE_FORMAT + 1));
        assert_eq!(cluster(&[own, own, own], 3), KEYSPACE_FORMAT);
        assert_eq!(cluster(&[own, newer, newer], 3), KEYSPACE_FORMAT);
        assert_eq!(cluster(&[own, own, None], 3), 5);
        assert_eq!(cluster(&[own, own], 3), 5);
        assert_eq!(cluster(&[], 3), 5);
        assert_eq!(cluster(&[], 1), KEYSPACE_FORMAT);
    }
}
