//! Passes the keyspace formats that the members advertise to the node.

use std::collections::BTreeMap;

use replicamq_cluster::MemberInfo;
use replicamq_quorum::NodeId;

use super::engine::Engine;

/// The newest format that a running member reads, or 0 if it advertises none.
pub(crate) fn of_member(member: &MemberInfo) -> u32 {
    member.keyspace_format.unwrap_or_default()
}

impl Engine {
    /// `members` are those that are known to be present.
    pub(super) fn update_format(&mut self, members: &BTreeMap<NodeId, MemberInfo>) {
        let formats = members
            .iter()
            .map(|(node, it)| (node.clone(), of_member(it)));
        self.node.set_member_formats(formats.collect());
    }
}
