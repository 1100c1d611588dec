//! Applies a change in the number of voting members to everything that depends on it outside the quorum.

use replicamq_quorum::NodeId;

use super::engine::Engine;

impl Engine {
    pub(super) fn follow_size(&mut self) {
        let (quorum, before) = (self.node.quorum(), self.board.replicas());
        let size = quorum.size();
        if size == before {
            return;
        }
        let voters: Vec<&str> = quorum.voters().map(NodeId::as_str).collect();
        tracing::info!(
            "the cluster has {size} voting member(s) instead of {before}: {}; `replicamq cluster add` and `remove` set its size, which overrides the replicas key",
            voters.join(", ")
        );
        let members = self.board.resize(size);
        self.update_format(&members);
        self.update_member_disks(&members);
    }
}
