//! The `Backup` call, for the stores that have files.

#[cfg(feature = "rocksdb")]
mod transfer;

use futures::stream::BoxStream;
use replicamq_config::StoreKind;
use replicamq_proto::admin::v1 as wire;
use tonic::Status;

use super::audit::{Audit, custom};
use super::{AdminError, AdminHandle};

/// Backups that one node sends at a time. Each keeps files on the disk that the store may no longer need.
pub(super) const BACKUPS_MAX: usize = 4;

pub(super) type BackupStream = BoxStream<'static, Result<wire::BackupResponse, Status>>;

const ACTION: &str = "back up";
const OBJECT: &str = "all messages";

/// The master logs a backup that has begun when its stream ends.
pub(super) fn audit() -> Audit<BackupStream> {
    custom(ACTION, OBJECT, |_, change, opened| {
        if let Err(error) = opened {
            change.record(Err(error));
        }
    })
}

impl AdminHandle {
    pub(super) async fn own_backup(
        &self,
        _: &wire::BackupRequest,
    ) -> Result<BackupStream, AdminError> {
        let change = &self.change(ACTION, OBJECT.to_owned());
        let refusal = match self.config().store {
            StoreKind::Replicated | StoreKind::Shared => return self.send_checkpoint(change).await,
            StoreKind::Memory => {
                "the memory store has no files to back up: save its messages with `replicamq export`"
            }
            StoreKind::Sql => {
                "this broker's messages are in a SQL database: back it up with the database's own tools, or save the messages with `replicamq export`"
            }
        };
        Err(AdminError::Refused(refusal.to_owned()))
    }

    #[cfg(not(feature = "rocksdb"))]
    #[expect(clippy::unused_async, reason = "it stands in for an async method")]
    async fn send_checkpoint(&self, _: &super::audit::Change) -> Result<BackupStream, AdminError> {
        unreachable!("these stores need the `rocksdb` feature")
    }
}
