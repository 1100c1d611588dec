//! Lets an empty node leave the cluster that it founded, after that cluster has yielded to nodes with data.

use replicamq_cluster::RefusedMembership;
use replicamq_store::{Options, leave_cluster_if_unused};

use super::Process;
use super::engine::Ended;

/// Turns the refusal of a superseded cluster into the end of one life, and passes other errors on.
pub(super) fn superseded(error: anyhow::Error) -> anyhow::Result<Ended> {
    match error.downcast_ref() {
        Some(RefusedMembership::Superseded { .. }) => Ok(Ended::Superseded(error)),
        _ => Err(error),
    }
}

impl Process {
    /// Prepares the closed store to join anew, or returns `refusal` if it has ever been used.
    pub(super) async fn leave_cluster(&self, refusal: anyhow::Error) -> anyhow::Result<()> {
        let options = Options::new(&self.config.directory, &self.config.node);
        if !tokio::task::spawn_blocking(move || leave_cluster_if_unused(&options)).await?? {
            return Err(refusal);
        }
        tracing::warn!(
            "this node is empty, and other nodes have data: joining their cluster to resynchronize"
        );
        Ok(())
    }
}
