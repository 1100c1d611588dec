//! The client of the export calls: it pages through targets and their messages, and fetches large bodies.

use anyhow::bail;
use bytes::BytesMut;
use replicamq_core::body_fingerprint;
use replicamq_proto::archive::v1::{
    Entry, ExportBodyRequest, ExportRequest, ExportResponse, ListTargetsRequest,
    ListTargetsResponse, Target, TargetKind,
};
use replicamq_proto::store::v1::Message;

use crate::status::{AskError, RetryingClient};

#[derive(Debug)]
pub(crate) struct Exporter {
    client: RetryingClient,
}

/// The request for the next page. Retained messages continue after the last topic.
fn following(target: &Target, page: &ExportResponse) -> ExportRequest {
    let mut target = target.clone();
    if target.kind() == TargetKind::Retained
        && let Some(last) = page
            .entries
            .last()
            .and_then(|it| it.entry.as_ref()?.message.as_ref())
        && let Some(topic) = last.destination.strip_prefix("/topic/")
    {
        topic.clone_into(&mut target.name);
    }
    ExportRequest {
        target: Some(target),
        from: page.next,
    }
}

impl Exporter {
    pub(crate) fn new(client: RetryingClient) -> Self {
        Self { client }
    }

    pub(super) async fn targets(
        &mut self,
        after: Option<Target>,
    ) -> Result<ListTargetsResponse, AskError> {
        let request = ListTargetsRequest { after };
        (self.client.call(&request, async |client, request| {
            client.list_targets(request).await
        }))
        .await
    }

    /// Passes each entry of a target to `write`, with its complete body, if `is_wanted` accepts it and its number.
    pub(super) async fn read(
        &mut self,
        target: &Target,
        mut is_wanted: impl FnMut(u64, &Entry) -> bool,
        mut write: impl FnMut(Entry) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut request = ExportRequest {
            target: Some(target.clone()),
            from: None,
        };
        loop {
            let page = self.page(&request).await?;
            let next = following(target, &page);
            for exported in page.entries {
                let mut entry = exported.entry.unwrap_or_default();
                if !is_wanted(exported.number, &entry) {
                    continue;
                }
                let message = entry.message.get_or_insert_default();
                if self.fetch_body(message).await? {
                    write(entry)?;
                } else {
                    self.check_consumed(&request, message).await?;
                }
            }
            request = next;
            if request.from.is_none() {
                return Ok(());
            }
        }
    }

    /// Shows each message of a target to `visit`, without fetching large bodies.
    pub(crate) async fn scan(
        &mut self,
        target: &Target,
        mut visit: impl FnMut(&Message),
    ) -> anyhow::Result<()> {
        let is_wanted = |_, entry: &Entry| {
            entry.message.iter().for_each(&mut visit);
            false
        };
        self.read(target, is_wanted, |_| Ok(())).await
    }

    pub(crate) async fn page(
        &mut self,
        request: &ExportRequest,
    ) -> Result<ExportResponse, AskError> {
        (self.client.call(request, async |client, request| {
            client.export(request).await
        }))
        .await
    }

    /// Moves an external body into its message. Returns false, and changes nothing, if the body is missing or differs.
    async fn fetch_body(&mut self, message: &mut Message) -> Result<bool, AskError> {
        let Some(external) = message.external_body.as_deref() else {
            return Ok(true);
        };
        let mut body = BytesMut::new();
        while (body.len() as u64) < external.length {
            let request = ExportBodyRequest {
                body: Some(external.clone()),
                offset: body.len() as u64,
            };
            let part = (self.client).call(&request, async |client, request| {
                client.export_body(request).await
            });
            let part = part.await?.data;
            if part.is_empty() {
                return Ok(false);
            }
            body.extend_from_slice(&part);
        }
        let complete = Message {
            body: body.freeze(),
            external_body: None,
            ..message.clone()
        };
        let is_intact = body_fingerprint(&complete) == body_fingerprint(message);
        if is_intact {
            *message = complete;
        }
        Ok(is_intact)
    }

    /// A body disappears when its message is consumed. If the page still has the message, the store is corrupt.
    async fn check_consumed(
        &mut self,
        request: &ExportRequest,
        message: &Message,
    ) -> anyhow::Result<()> {
        let entries = self.page(request).await?.entries.into_iter();
        let mut messages = entries.filter_map(|exported| exported.entry?.message);
        if messages.any(|other| other == *message) {
            bail!(
                "the stored body of message {:?} is corrupt: delete the message, or export from a backup",
                message.id
            );
        }
        Ok(())
    }
}
