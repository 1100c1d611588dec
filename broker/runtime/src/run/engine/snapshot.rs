//! Downloads the master's snapshot, and ends the node's life when one can be installed.

use std::path::PathBuf;

use replicamq_cluster::{SnapshotError, SnapshotManifest};
use replicamq_quorum::{Effect, Epoch, NodeId, Position, Refill, Role};

use super::{Ended, Engine};

/// A fetched checkpoint, or why there is none.
pub(crate) type Fetched = anyhow::Result<(PathBuf, SnapshotManifest)>;

impl Engine {
    pub(super) fn fetch(&mut self, master: &NodeId, epoch: Epoch) {
        self.clearing.abort_all();
        // A node that follows the log passes every snapshot, and can still resume and use it.
        let is_behind = self.node.quorum().awaits_snapshot() && !self.node.quorum().lacks_store();
        let held = self.held().filter(|_| is_behind);
        let Some(fetch) = self.network.fetch(master, epoch, held) else {
            return;
        };
        let pause = self.attempts.pause(master, epoch);
        if pause.is_zero() && self.node.quorum().awaits_snapshot() {
            tracing::warn!(%master, "downloading a snapshot: this node cannot catch up from the log");
        } else if pause.is_zero() {
            tracing::warn!(%master, "downloading a snapshot to replace the damaged store; this node keeps following the log");
        }
        self.fetching.spawn(async move {
            tokio::time::sleep(pause).await;
            fetch.await
        });
    }

    /// The end of our log, if nothing that we acknowledged is missing from it.
    fn held(&self) -> Option<Position> {
        let quorum = self.node.quorum();
        quorum.has_intact_log().then(|| quorum.positions().0)
    }

    pub(super) fn on_fetched(&mut self, fetched: Fetched) -> anyhow::Result<Option<Ended>> {
        let (staging, info) = match fetched {
            Ok(fetched) => fetched,
            Err(error) => {
                self.fetch_again(&error);
                return Ok(None);
            }
        };
        match self.node.quorum().refill(info.applied) {
            Refill::Store => Ok(Some(Ended::ReplaceStore { staging, info })),
            Refill::StoreAndLog => Ok(Some(Ended::Install {
                staging,
                info,
                held: self.held(),
            })),
            _ => {
                // The master has an intact store, and a node without one no longer trims its log.
                self.give_up_copy()?;
                let position = info.applied;
                self.fetch_again(&anyhow::anyhow!(
                    "the snapshot ends at {position}, which this node's log does not continue"
                ));
                Ok(None)
            }
        }
    }

    fn fetch_again(&mut self, error: &anyhow::Error) {
        let reason = replicamq_storage::shown(format_args!("{error:#}"));
        let snapshot = error.downcast_ref::<SnapshotError>();
        self.attempts.lacks_room = snapshot.is_some_and(SnapshotError::is_lack_of_room);
        self.board.no_checkpoint(&reason);
        if let Some(attempts) = self.attempts.failed(&reason) {
            tracing::warn!(attempts, "snapshot download failed: {reason}; retrying");
        }
        // The stream to the master lives: otherwise this had been abandoned.
        if let Role::Replica { master, epoch } = self.node.quorum().role().clone() {
            self.fetch(&master, epoch);
        }
    }
}

/// Whether a checkpoint under way must not be installed any more: what was
/// appended and answered since would be replaced by something older.
pub(super) fn abandons_fetch(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::Install { .. } | Effect::Follow { .. } | Effect::Unfollow
    )
}
