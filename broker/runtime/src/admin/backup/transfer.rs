//! Sends a checkpoint of the master's store. The node loop only hands out the store; all I/O happens elsewhere.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use futures::StreamExt;
use replicamq_panics::{Scope, contain};
use replicamq_proto::admin::v1 as wire;
use replicamq_storage::{Checkpoints, Space};
use replicamq_store::BackupCheckpoint;
use replicamq_transport::clock;
use tokio::fs::{self, File};
use tokio::io::AsyncReadExt;
use tokio::runtime::Handle;
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::{JoinSet, spawn_blocking};

use super::{BACKUPS_MAX, BackupStream};
use crate::admin::audit::Change;
use crate::admin::{AdminError, AdminHandle, NodeLoop};
use crate::base::identity::broker_name;

const CHUNK_BYTES: usize = 256 << 10;

/// Chunks that are read ahead of the connection.
const READ_AHEAD_MAX: usize = 2;

/// A client that reads nothing for this long loses its checkpoint.
const STALL_TIMEOUT: Duration = Duration::from_mins(2);

/// One backup. Dropping it writes the audit line and deletes the checkpoint.
struct Transfer {
    to: mpsc::Sender<wire::BackupResponse>,
    change: Change,
    /// The bytes sent, or the reason for the failure.
    outcome: Result<u64, AdminError>,
    checkpoint: Option<BackupCheckpoint>,
    slot: Option<OwnedSemaphorePermit>,
}

impl AdminHandle {
    pub(super) async fn send_checkpoint(
        &self,
        change: &Change,
    ) -> Result<BackupStream, AdminError> {
        // The store gets the entries at the end of the node's turn, so the handle is taken in a later one.
        self.on_node(|engine| {
            engine
                .require_leader()
                .and_then(|()| engine.apply_committed())
        })
        .await?;
        let checkpoints = self.on_node(|engine| checkpoints(engine)).await?;
        let slot = Arc::clone(&self.shared.backups).try_acquire_owned();
        let slot = slot.map_err(|_| {
            AdminError::Refused(format!(
                "{BACKUPS_MAX} backups are in progress: wait until one has finished"
            ))
        })?;
        let header = wire::BackupHeader {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            broker_name: broker_name(self.config()),
            node: self.config().node.clone(),
            taken_ms: clock::unix_ms(),
            ..wire::BackupHeader::default()
        };
        let (to, responses) = mpsc::channel(READ_AHEAD_MAX);
        let transfer = Transfer {
            to,
            change: change.clone(),
            outcome: Err(disconnected()),
            checkpoint: None,
            slot: Some(slot),
        };
        // A task notices a stalled client, whereas the stream is not even polled then.
        let mut task = JoinSet::new();
        let (monitor, taken_ms) = (Arc::clone(self.monitor()), header.taken_ms);
        task.spawn(async move {
            let outcome = contain(Scope::Admin, transfer.run(checkpoints, header)).await;
            if matches!(outcome, Ok(Ok(()))) {
                monitor
                    .last_backup_ms
                    .fetch_max(taken_ms, Ordering::Relaxed);
            }
            outcome.map_err(|panicked| tonic::Status::internal(panicked.to_string()))?
        });
        let stream =
            futures::stream::unfold((responses, task), |(mut responses, mut task)| async {
                let next = match responses.recv().await {
                    Some(response) => Ok(response),
                    None => Err(task.join_next().await?.ok()?.err()?),
                };
                Some((next, (responses, task)))
            });
        Ok(stream.boxed())
    }
}

fn checkpoints(engine: &dyn NodeLoop) -> Result<Checkpoints, AdminError> {
    engine.require_leader()?;
    // The client checks the checkpoint itself, since a snapshot may take effect before that is created.
    if engine
        .node()
        .site()
        .is_some_and(|site| site.record().is_some() && !site.is_consistent())
    {
        let refusal = "this standby site has no complete snapshot: try again when `replicamq site status` shows that it is streaming";
        return Err(AdminError::Refused(refusal.to_owned()));
    }
    if engine.storage().space() == Space::Exhausted {
        let refusal = "the master's disk is too full for a checkpoint: free some space, or use `replicamq export`";
        return Err(AdminError::Refused(refusal.to_owned()));
    }
    let replica = engine
        .storage()
        .replica()
        .ok_or_else(AdminError::no_master)?;
    Ok(replica.checkpoints())
}

fn disconnected() -> AdminError {
    AdminError::Unavailable("the client disconnected".to_owned())
}

impl Transfer {
    async fn run(
        mut self,
        checkpoints: Checkpoints,
        header: wire::BackupHeader,
    ) -> Result<(), tonic::Status> {
        self.outcome = self.send_all(checkpoints, header).await;
        match &self.outcome {
            Ok(_) => Ok(()),
            Err(error) => Err(tonic::Status::aborted(error.to_string())),
        }
    }

    async fn send_all(
        &mut self,
        checkpoints: Checkpoints,
        mut header: wire::BackupHeader,
    ) -> Result<u64, AdminError> {
        let created = spawn_blocking(move || checkpoints.create()).await;
        let created = created.ok().flatten().ok_or_else(AdminError::no_master)?;
        let checkpoint = created.map_err(|fault| AdminError::Refused(fault.to_string()))?;
        let (info, directory) = (checkpoint.info.clone(), checkpoint.directory().to_owned());
        self.checkpoint = Some(checkpoint);
        (header.epoch, header.sequence) = (info.applied.epoch.0, info.applied.sequence.0);
        let files = info.files.iter().cloned();
        header.files = files
            .map(|(name, bytes)| wire::BackupFile { name, bytes })
            .collect();
        let first = wire::BackupResponse {
            header: Some(header),
            ..wire::BackupResponse::default()
        };
        self.send(first).await?;
        for (name, bytes) in &info.files {
            self.send_file(&directory.join(name), *bytes).await?;
        }
        Ok(info.files.iter().map(|(_, bytes)| bytes).sum())
    }

    /// Deletes the file afterwards, because it may be the last link to a table that was compacted meanwhile.
    async fn send_file(&self, path: &Path, mut left: u64) -> Result<(), AdminError> {
        let failed = |error| {
            AdminError::Unavailable(format!(
                "cannot read {}: {error}",
                replicamq_storage::shown(path.display())
            ))
        };
        let mut file = File::open(path).await.map_err(failed)?;
        while left > 0 {
            let length = usize::try_from(left).map_or(CHUNK_BYTES, |left| left.min(CHUNK_BYTES));
            let mut data = BytesMut::zeroed(length);
            file.read_exact(&mut data).await.map_err(failed)?;
            left -= length as u64;
            let data = data.freeze();
            self.send(wire::BackupResponse { header: None, data })
                .await?;
        }
        drop(file);
        drop(fs::remove_file(path).await);
        Ok(())
    }

    async fn send(&self, response: wire::BackupResponse) -> Result<(), AdminError> {
        let sent = self.to.send_timeout(response, STALL_TIMEOUT).await;
        sent.map_err(|error| match error {
            SendTimeoutError::Closed(_) => disconnected(),
            SendTimeoutError::Timeout(_) => AdminError::Unavailable(format!(
                "the client read nothing for {} s",
                STALL_TIMEOUT.as_secs()
            )),
        })
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.change.record(self.outcome.as_ref().copied());
        let held = (self.checkpoint.take(), self.slot.take());
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn_blocking(move || drop(held));
        }
    }
}
