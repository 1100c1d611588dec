//! Reads one message of a queue, a durable subscription or the schedule, and streams its body.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use replicamq_core::admin::{QueuedMessage, Request, Response};
use replicamq_core::{CHUNK_BYTES, Transcoder, body_id};
use replicamq_panics::inherit;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::store::v1::{ExternalBody, Message};
use replicamq_protocols::local::Preview;
use tonic::Status;

use super::browse::{BODY_BYTES_MAX, Scan, body, detail};
use super::durable::Backlog;
use super::{parse_cursor, required};
use crate::admin::{AdminError, AdminHandle, budget};

/// The limit for a body that cannot be decoded chunk by chunk, such as a compressed one.
const DECODED_BYTES_MAX: usize = 128 << 20;

pub(in crate::admin) type BodyStream = BoxStream<'static, Result<wire::BodyPart, Status>>;

/// The unread chunks of a body.
struct Chunks {
    admin: AdminHandle,
    /// Pins the body of a message that is consumed meanwhile.
    body: ExternalBody,
    index: u64,
    transcoder: Transcoder,
}

impl Chunks {
    async fn advance(mut self) -> Result<Option<(wire::BodyPart, Self)>, Status> {
        let (body, index) = (body_id(&self.body), self.index);
        let count = self.body.length.div_ceil(CHUNK_BYTES as u64);
        if index == count {
            return Ok(None);
        }
        let Response::Chunk(Some(chunk)) =
            self.admin.request(Request::Chunk { body, index }).await?
        else {
            return Err(gone().into());
        };
        self.index += 1;
        let mut data = Vec::with_capacity(chunk.len());
        self.transcoder
            .convert(&chunk, self.index == count, &mut |piece| {
                data.extend_from_slice(piece);
            });
        Ok(Some((wire::BodyPart { data: data.into() }, self)))
    }
}

impl AdminHandle {
    pub(in crate::admin) async fn own_get_message(
        &self,
        request: &wire::GetMessageRequest,
    ) -> Result<wire::MessageDetail, AdminError> {
        let page = wire::BrowseRequest {
            limit: 1,
            body_bytes_max: request.body_bytes_max,
            ..Default::default()
        };
        let bytes_max = BODY_BYTES_MAX.min(self.permitted_page(page).await.body_bytes_max as usize);
        let queued = self
            .locate(&request.message.clone().unwrap_or_default())
            .await?;
        let stored = self.stored_body(&queued.message, bytes_max).await?;
        Ok(detail(
            &queued,
            body(Preview::of(&queued.message, &stored, bytes_max)),
        ))
    }

    pub(in crate::admin) async fn own_read_body(
        &self,
        request: &wire::MessageLocator,
    ) -> Result<BodyStream, AdminError> {
        // A reservation also gives the response a deadline, so a stalled client cannot pin the body forever.
        budget::reserve_response(4 * CHUNK_BYTES).await;
        let message = self.locate(request).await?.message;
        let body = message.external_body.as_deref().cloned();
        let Some((body, transcoder)) = body.zip(Preview::transcoder(&message)) else {
            return self.decoded_body(message).await;
        };
        let chunks = Chunks {
            admin: self.clone(),
            body,
            index: 0,
            transcoder,
        };
        Ok(stream::try_unfold(chunks, Chunks::advance).boxed())
    }

    fn decoded_body(&self, message: Arc<Message>) -> BoxFuture<'_, Result<BodyStream, AdminError>> {
        Box::pin(async move {
            let too_large = || {
                let reason =
                    "the body cannot be decoded within 128 MiB: read it with a messaging client";
                AdminError::Refused(reason.to_owned())
            };
            if message
                .external_body
                .as_ref()
                .is_some_and(|body| body.length > DECODED_BYTES_MAX as u64)
            {
                return Err(too_large());
            }
            // Waiting for the permit while holding memory could block the permit's owner.
            budget::release_response();
            let permit = Arc::clone(&self.shared.decoding).acquire_owned().await;
            budget::reserve_response(usize::MAX).await;
            let stored = self.stored_body(&message, DECODED_BYTES_MAX).await?;
            let decode = move || (Preview::of(&message, &stored, DECODED_BYTES_MAX), permit);
            let decoded = tokio::task::spawn_blocking(inherit(decode)).await;
            let (preview, permit) =
                decoded.map_err(|error| AdminError::Unavailable(error.to_string()))?;
            if preview.is_truncated {
                return Err(too_large());
            }
            let parts = stream::unfold(
                (Bytes::from(preview.content), permit),
                |(mut rest, permit)| async move {
                    let data = rest.split_to(rest.len().min(CHUNK_BYTES));
                    (!data.is_empty()).then_some((Ok(wire::BodyPart { data }), (rest, permit)))
                },
            );
            Ok(parts.boxed())
        })
    }

    fn locate<'a>(
        &'a self,
        wanted: &'a wire::MessageLocator,
    ) -> BoxFuture<'a, Result<QueuedMessage, AdminError>> {
        Box::pin(async move {
            let found = match wanted.kind.as_str() {
                "queue" => {
                    let [position] = parse_cursor(&required("position", &wanted.position)?)?;
                    let page = Scan::new(self, &wanted.name, position)?.page(1).await?;
                    page.into_iter()
                        .flatten()
                        .find(|one| one.position == position)
                }
                "durable" => {
                    let position = required("position", &wanted.position)?;
                    let mut backlog = Backlog::new(&wanted.client_id, &wanted.name, &position)?;
                    let first = backlog.page(self).await?.messages.into_iter().next();
                    first.filter(|one| backlog.position(one.position) == position)
                }
                "history" => {
                    let [position] = parse_cursor(&required("position", &wanted.position)?)?;
                    super::history::entry_at(self, position)
                        .await?
                        .as_ref()
                        .map(super::history::queued)
                }
                "scheduled" => {
                    self.scheduled_message(&wanted.name, &wanted.position)
                        .await?
                }
                _ => {
                    return Err(AdminError::Invalid(
                        "kind must be queue, durable, scheduled or history".to_owned(),
                    ));
                }
            };
            found
                .filter(|one| wanted.id.is_empty() || one.message.id == wanted.id)
                .ok_or_else(gone)
        })
    }
}

fn gone() -> AdminError {
    AdminError::NotFound(
        "the message does not exist: it may have been delivered or deleted".to_owned(),
    )
}
