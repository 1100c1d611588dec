//! Turns the directory of a standalone broker into the first node of a new cluster.
//!
//! The node is the only voter whatever `replicas` says: empty nodes must not form a quorum without its messages.

use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use replicamq_cluster::{MembershipConfig, RefusedMembership, Standing};
use replicamq_quorum::{Recovered, VoterSet};
use replicamq_store::Store;

use super::ALONE;

pub(super) struct Founding {
    cluster: String,
    voters: VoterSet,
}

impl Founding {
    /// Prepares `config` for a standalone directory; `None` for any other.
    pub(super) fn begin(
        config: &mut MembershipConfig,
        store: &Store,
        recovered: &Recovered,
    ) -> anyhow::Result<Option<Self>> {
        if config.cluster.as_deref() != Some(ALONE) {
            return Ok(None);
        }
        let voters = VoterSet {
            position: recovered.last,
            nodes: [config.node.clone()].into(),
        };
        let cluster = store.founding_id()?;
        config.cluster = Some(cluster.clone());
        config.voters = Some(voters.clone());
        Ok(Some(Self { cluster, voters }))
    }

    /// Leaves the directory as it was, and explains the refusal.
    pub(super) fn abandon(
        refused: RefusedMembership,
        store: &Store,
        directory: &Path,
    ) -> anyhow::Error {
        if let Err(error) = store.end_founding() {
            return error.into();
        }
        match refused {
            RefusedMembership::OtherCluster { path, .. } => anyhow!(
                "directory {} belongs to a standalone broker and may hold the only copy of its messages, but {path} already has a cluster: keep the directory. To found a cluster with it, choose an unused zk_path and start this node first. To join the existing cluster, give this node an empty directory, and move the messages with `replicamq export` and `replicamq import`",
                directory.display()
            ),
            other => anyhow!(other),
        }
    }

    /// Changes the directory, once ZooKeeper has accepted the cluster.
    pub(super) fn complete(
        self,
        store: &Store,
        standing: Standing,
        recovered: &mut Recovered,
    ) -> anyhow::Result<()> {
        // The copy would be replaced by the master's data, or wait for a master that cannot be elected.
        ensure!(
            !standing.is_lacking(),
            "this standalone directory is an older copy of one that has already founded the cluster: choose an unused zk_path to found another cluster with it"
        );
        let founded = store.found_cluster(&self.cluster, &self.voters);
        founded.context("record the new cluster in the data directory")?;
        tracing::warn!(
            "the standalone directory has founded a cluster of one node; its messages are not replicated until others join with `replicamq cluster add`"
        );
        recovered.voter_sets = vec![self.voters];
        Ok(())
    }
}
