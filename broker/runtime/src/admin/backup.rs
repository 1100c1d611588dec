//! The `Backup` call: checks the caller, and passes the master's stream through a replica.

#[cfg(feature = "rocksdb")]
mod transfer;

use futures::StreamExt;
use futures::stream::BoxStream;
use replicamq_config::StoreKind;
use replicamq_proto::admin::v1 as wire;
use tonic::Status;

use super::audit::Change;
use super::handle::forwarded;
use super::{AdminError, AdminHandle, Role};

/// Backups that one node sends at a time. Each keeps files on the disk that the store may no longer need.
pub(super) const BACKUPS_MAX: usize = 4;

pub(super) type BackupStream = BoxStream<'static, Result<wire::BackupResponse, Status>>;

impl AdminHandle {
    /// The master writes the audit line when the stream ends.
    pub(super) async fn backup(
        &self,
        request: wire::BackupRequest,
    ) -> Result<BackupStream, AdminError> {
        let change = self.authorize(Role::Admin, "back up", "all messages".to_owned())?;
        let opened = match self.own_backup(&change).await {
            Err(AdminError::NotMaster(_)) if self.caller.via.is_some() => {
                Err(AdminError::no_master())
            }
            Err(AdminError::NotMaster(master)) => self.masters_backup(&master, request).await,
            opened => opened,
        };
        opened.inspect_err(|error| change.record(Err(error)))
    }

    async fn masters_backup(
        &self,
        master: &str,
        request: wire::BackupRequest,
    ) -> Result<BackupStream, AdminError> {
        let (mut client, request) = self.to_master_patiently(master, request).await?;
        Ok(forwarded(client.backup(request).await)?.boxed())
    }

    async fn own_backup(&self, change: &Change) -> Result<BackupStream, AdminError> {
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
    async fn send_checkpoint(&self, _: &Change) -> Result<BackupStream, AdminError> {
        unreachable!("these stores need the `rocksdb` feature")
    }
}
