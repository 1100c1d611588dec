//! The client of the import call: it splits batches, uploads large bodies, waits for free space and retries.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use prost::Message as _;
use replicamq_core::admin::is_chunkable;
use replicamq_core::{CHUNK_BYTES, Encoding, MessageView};
use replicamq_proto::archive::v1::{
    Entry, ImportBodyRequest, ImportProgress, ImportRequest, ImportResponse, Target,
};
use replicamq_transport::clock;

use crate::status::RetryingClient;
use crate::terminal::{self, escape};

/// The entries of one request, which may exceed the size only with a single entry.
pub(super) const BATCH_ENTRIES_MAX: usize = 1_000;
pub(super) const BATCH_BYTES_MAX: usize = 2 << 20;

const UPLOAD_PART_BYTES: usize = 4 * CHUNK_BYTES;

/// Each change of master restarts an upload.
const UPLOAD_ATTEMPTS_MAX: usize = 10;

const FULL_PAUSE: Duration = Duration::from_millis(100);

/// Writes messages from one source into a broker, each exactly once.
///
/// Every method returns after the commit, and can be repeated after a failure or a crash. Entries hold complete
/// messages, without `external_body`. A call may have any number of entries; a failure can leave a prefix imported.
#[derive(Debug)]
pub(crate) struct Importer {
    client: RetryingClient,
    pub(super) source: String,
    /// How long to wait for space in a full target.
    pub full_timeout: Duration,
}

impl Importer {
    /// `source` must be the same in each run that imports from the same origin.
    pub(crate) fn with_client(client: RetryingClient, source: String) -> Self {
        Self {
            client,
            source,
            full_timeout: Duration::from_secs(10),
        }
    }

    /// Creates the target if it is missing, and returns the progress of earlier calls with its unreleased keys.
    ///
    /// Calling it again after the last batch completes the target's line in the audit log.
    pub(crate) async fn open(&mut self, target: &Target) -> anyhow::Result<ImportProgress> {
        self.submit(self.request(target, None), &[]).await
    }

    /// Imports entries, of which the first has this position among the source's entries for the target.
    pub(crate) async fn import_at(
        &mut self,
        target: &Target,
        position: u64,
        entries: &[Entry],
    ) -> anyhow::Result<ImportProgress> {
        let request = self.request(target, Some(position));
        self.submit(request, entries).await
    }

    /// Releases keys, then imports each entry unless the broker holds its `key`. Of entries with equal keys, only the
    /// first is imported. The result has the total, but lists keys only if `entries` is empty.
    pub(crate) async fn import_keyed(
        &mut self,
        target: &Target,
        entries: &[Entry],
        release: Vec<String>,
    ) -> anyhow::Result<ImportProgress> {
        let keys: BTreeSet<&String> = entries.iter().map(|entry| &entry.key).collect();
        let mut request = self.request(target, None);
        request.release = release;
        if request.release.iter().any(|key| keys.contains(key)) {
            self.submit(request.clone(), &[]).await?;
            request.release.clear();
        }
        self.submit(request, entries).await
    }

    fn request(&self, target: &Target, position: Option<u64>) -> ImportRequest {
        ImportRequest {
            source: self.source.clone(),
            target: Some(target.clone()),
            position,
            ..ImportRequest::default()
        }
    }

    async fn submit(
        &mut self,
        mut request: ImportRequest,
        mut entries: &[Entry],
    ) -> anyhow::Result<ImportProgress> {
        let mut blocked_since = None;
        loop {
            let response = self.send_batch(&mut request, entries).await?;
            let accepted = entries.get(response.accepted as usize..);
            entries = accepted.context("the broker accepted more entries than it was sent")?;
            if response.accepted > 0 {
                request.position = (request.position).map(|at| at + u64::from(response.accepted));
                request.release.clear();
                request.upload = 0;
                blocked_since = None;
            }
            if entries.is_empty() {
                return Ok(response.progress.unwrap_or_default());
            }
            if response.accepted > 0 {
                continue;
            }
            if !response.blocked.is_empty() {
                let is_new = blocked_since.is_none();
                if blocked_since.get_or_insert_with(clock::now).elapsed() >= self.full_timeout {
                    bail!("{}", escape(&response.blocked));
                }
                if is_new && terminal::watched() {
                    terminal::remark(&format!("waiting: {}", response.blocked));
                }
            }
            tokio::time::sleep(FULL_PAUSE).await;
        }
    }

    /// Sends the leading entries. `request.upload` is kept for a retry of the same large message.
    async fn send_batch(
        &mut self,
        request: &mut ImportRequest,
        entries: &[Entry],
    ) -> anyhow::Result<ImportResponse> {
        request.entries = batch(entries).to_vec();
        let first = request.entries.first_mut().filter(|entry| is_large(entry));
        let message = first.and_then(|entry| entry.message.as_mut());
        let head = message.map(|message| {
            let encoding = MessageView::new(message).chunk_encoding();
            let whole_chunks = (message.body.len() - 1) / CHUNK_BYTES;
            (message.body.split_to(whole_chunks * CHUNK_BYTES), encoding)
        });
        for _ in 0..UPLOAD_ATTEMPTS_MAX {
            if let Some((head, encoding)) = &head
                && request.upload == 0
            {
                let Some(upload) = self.upload(head, *encoding).await? else {
                    continue;
                };
                request.upload = upload;
            }
            let import =
                async |client: &mut crate::inspect::Client, request| client.import(request).await;
            let response: ImportResponse = self.client.call(&*request, import).await?;
            if !response.is_upload_lost {
                return Ok(response);
            }
            request.upload = 0;
        }
        bail!("the master changed during each of {UPLOAD_ATTEMPTS_MAX} uploads of a large message")
    }

    /// Returns the number of the upload, or `None` if a change of master interrupted it.
    async fn upload(&mut self, head: &Bytes, encoding: Encoding) -> anyhow::Result<Option<u64>> {
        let upload = rand::random_range(1..=u64::MAX);
        for offset in (0..head.len()).step_by(UPLOAD_PART_BYTES) {
            let part = ImportBodyRequest {
                upload,
                offset: offset as u64,
                data: head.slice(offset..head.len().min(offset + UPLOAD_PART_BYTES)),
                is_java_text: encoding == Encoding::JavaText,
            };
            let send =
                (self.client).call(&part, async |client, part| client.import_body(part).await);
            if send.await?.is_upload_lost {
                return Ok(None);
            }
        }
        Ok(Some(upload))
    }
}

fn is_large(entry: &Entry) -> bool {
    let message = entry.message.as_ref();
    message.is_some_and(|message| message.body.len() > CHUNK_BYTES && is_chunkable(message))
}

/// The leading entries that go into one request. A large message goes alone.
fn batch(entries: &[Entry]) -> &[Entry] {
    let mut bytes = 0;
    let fitting = entries.iter().take(BATCH_ENTRIES_MAX).take_while(|entry| {
        bytes += entry.encoded_len();
        bytes <= BATCH_BYTES_MAX && !is_large(entry)
    });
    &entries[..fitting.count().max(1).min(entries.len())]
}
