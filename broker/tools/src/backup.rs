//! The client of the `Backup` call, and the manifest of a backup.

#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod manifest;

use std::time::Duration;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use indicatif::{ProgressBar, ProgressStyle};
use replicamq_proto::admin::v1::{BackupHeader, BackupRequest, BackupResponse};
use tokio::time::timeout;
use tonic::Streaming;

pub use self::manifest::{MANIFEST_BYTES_MAX, Manifest, StoreFile};
use crate::status::{self, Access};

/// The longest silence of a broker, which has to flush its store before the first response.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(2);

/// The contents of a backup's files, in the order of its header.
#[derive(Debug)]
pub struct Download {
    stream: Streaming<BackupResponse>,
    progress: ProgressBar,
}

impl Download {
    /// Starts a backup, and waits until the master has taken its checkpoint.
    pub async fn start(access: &Access) -> anyhow::Result<(BackupHeader, Self)> {
        let stream = status::call(access, BackupRequest {}, async |client, request| {
            client.backup(request).await
        });
        let mut stream = stream.await?;
        let header = receive(&mut stream).await?.header;
        let header = header.context("the broker sent no list of files")?;
        let bytes = header.files.iter().map(|file| file.bytes);
        let style = ProgressStyle::with_template("{bar:30} {bytes}/{total_bytes} {bytes_per_sec}");
        let progress = ProgressBar::new(bytes.fold(0, u64::saturating_add))
            .with_style(style.expect("the template is valid"));
        Ok((header, Self { stream, progress }))
    }

    /// The next piece, which never spans two files. The end of the stream is an error.
    pub async fn chunk(&mut self) -> anyhow::Result<Bytes> {
        let data = receive(&mut self.stream).await?.data;
        self.progress.inc(data.len() as u64);
        Ok(data)
    }

    /// Waits for the end of the stream, so that the broker logs a success. The data is complete either way.
    pub async fn finish(mut self) {
        drop(receive(&mut self.stream).await);
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.progress.finish_and_clear();
    }
}

async fn receive(stream: &mut Streaming<BackupResponse>) -> anyhow::Result<BackupResponse> {
    let reason = match timeout(SILENCE_TIMEOUT, stream.message()).await {
        Ok(Ok(Some(response))) => return Ok(response),
        Ok(Ok(None)) => "the broker ended it early".to_owned(),
        Ok(Err(status)) => status.message().to_owned(),
        Err(_) => format!("no data for {} s", SILENCE_TIMEOUT.as_secs()),
    };
    Err(anyhow!(
        "the transfer was interrupted ({reason}): run the command again"
    ))
}
