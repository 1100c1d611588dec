//! Reads the messages of a queue without consuming them.

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use replicamq_core::admin::{MessagePage, QueuedMessage, Request, Response, arrival_ms};
use replicamq_core::{
    Address, BodyKind, CHUNK_BYTES, MessageView, PrimitiveList, PrimitiveMap, Redelivery, Selector,
    StringNumbers, WorkBudget, body_id, dead_letter_keys,
};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::store::v1::Message;
use replicamq_protocols::local::Preview;

use super::causes::CAUSE;
use super::durable::Backlog;
use super::{STORED_PAGE_MAX, mismatched, page_size, property, required};
use crate::admin::{AdminError, AdminHandle, Role, budget};

pub(super) const BODY_BYTES_MAX: usize = 16 << 20;

/// A page ends with the message that brings it to this size.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Entries that are shown of a map or stream body. One may take a single byte in the store.
const ENTRIES_MAX: usize = 10_000;

/// The most that one call reads of a queue.
pub(super) const SCAN_MESSAGES_MAX: usize = 10_000;
pub(super) const SCAN_BYTES_MAX: usize = 32 << 20;

/// A page of evaluations with this much work each takes a few milliseconds.
const QUICK_SELECTOR_WORK: u64 = 3_000;

/// The kind of object that a [`Scan`] reads.
pub(super) enum Scanned {
    Queue,
    Topic,
    Durable(Backlog),
}

/// A bounded walk through a queue.
pub(super) struct Scan<'a> {
    admin: &'a AdminHandle,
    queue: String,
    pub(super) source: Scanned,
    /// The position of the first message that has not been returned.
    pub(super) next: u64,
    pub(super) is_done: bool,
    messages: usize,
    bytes: usize,
}

impl<'a> Scan<'a> {
    pub(super) fn new(admin: &'a AdminHandle, queue: &str, from: u64) -> Result<Self, AdminError> {
        Ok(Self {
            admin,
            queue: required("queue", queue)?,
            source: Scanned::Queue,
            next: from,
            is_done: false,
            messages: 0,
            bytes: 0,
        })
    }

    /// The next messages, of which there may be none; `None` at the end of the queue or of the budget.
    pub(super) async fn page(
        &mut self,
        most: usize,
    ) -> Result<Option<Vec<QueuedMessage>>, AdminError> {
        if self.is_done || self.messages >= SCAN_MESSAGES_MAX || self.bytes >= SCAN_BYTES_MAX {
            return Ok(None);
        }
        let (queue, from) = (self.queue.clone(), self.next);
        let response = match &mut self.source {
            Scanned::Queue => {
                self.admin
                    .request(Request::Browse {
                        queue,
                        from,
                        messages_max: most,
                    })
                    .await?
            }
            Scanned::Topic => {
                self.admin
                    .request(Request::BrowseTopic { topic: queue, from })
                    .await?
            }
            Scanned::Durable(backlog) => Response::Messages(backlog.page(self.admin).await?),
        };
        let Response::Messages(page) = response else {
            return Err(mismatched());
        };
        let MessagePage {
            messages,
            next,
            is_done,
        } = page;
        (self.next, self.is_done) = (next, is_done);
        // A page of expired messages is empty, but has been read.
        self.messages += match messages.len() {
            0 => super::PAGE_DEFAULT,
            count => count,
        };
        self.bytes += messages.iter().map(|one| one.bytes).sum::<usize>();
        Ok(Some(messages))
    }

    /// Ends the walk before a message of the last page.
    pub(super) fn stop_at(&mut self, message: &QueuedMessage) {
        (self.next, self.is_done) = (message.position, false);
    }
}

/// An upper bound for the size of the bodies in the response.
fn browsed_bytes_max(request: &wire::BrowseRequest) -> usize {
    let each = BODY_BYTES_MAX.min(request.body_bytes_max as usize);
    each.saturating_mul(page_size(request.limit, STORED_PAGE_MAX))
}

impl AdminHandle {
    pub(in crate::admin) async fn own_browse(
        &self,
        request: &wire::BrowseRequest,
    ) -> Result<wire::BrowseResponse, AdminError> {
        let request = self.permitted_page(request.clone()).await;
        self.browse_scan(
            &request,
            &mut Scan::new(self, &request.queue, request.from)?,
        )
        .await
    }

    /// Leaves the bodies out for a monitor, and reserves memory for the response.
    pub(super) async fn permitted_page(
        &self,
        mut request: wire::BrowseRequest,
    ) -> wire::BrowseRequest {
        if !self.caller.has(Role::Operator) {
            request.body_bytes_max = 0;
        }
        // A replica needs the memory too, for the answer of the master.
        budget::reserve_response(browsed_bytes_max(&request)).await;
        request
    }

    pub(super) fn parse_selector(&self, text: &str) -> Result<Option<Selector>, AdminError> {
        let selector = Selector::parse_in(text, StringNumbers::Keep, self.config().compatibility);
        selector.map_err(|error| AdminError::Invalid(error.to_string()))
    }

    pub(super) async fn browse_scan(
        &self,
        request: &wire::BrowseRequest,
        scan: &mut Scan<'_>,
    ) -> Result<wire::BrowseResponse, AdminError> {
        let selector = self.parse_selector(&request.selector)?;
        let limit = page_size(request.limit, STORED_PAGE_MAX);
        let body_bytes_max = BODY_BYTES_MAX.min(request.body_bytes_max as usize);
        let (mut messages, mut bytes) = (Vec::new(), 0);
        'scan: while messages.len() < limit {
            let wanted = selector
                .as_ref()
                .map_or(limit - messages.len(), |_| STORED_PAGE_MAX);
            let Some(page) = scan.page(wanted).await? else {
                break;
            };
            for queued in &page {
                if !is_selected(selector.as_ref(), queued).await {
                    continue;
                }
                if messages.len() >= limit || bytes >= RESPONSE_BYTES_MAX {
                    scan.stop_at(queued);
                    break 'scan;
                }
                // The reservation for the bodies does not cover large properties.
                if bytes > browsed_bytes_max(request).saturating_add(budget::SMALL_RESPONSE_BYTES) {
                    budget::reserve_response(usize::MAX).await;
                }
                let stored = self.stored_body(&queued.message, body_bytes_max).await?;
                let preview = Preview::of(&queued.message, &stored, body_bytes_max);
                let detail = detail(queued, body(preview));
                let chunk_bytes = queued
                    .message
                    .external_body
                    .as_ref()
                    .map_or(0, |_| stored.len());
                bytes += detail.encoded_len().max(chunk_bytes / 4);
                messages.push(detail);
                if let Scanned::Durable(backlog) = &mut scan.source {
                    backlog.listed.push(backlog.position(queued.position));
                }
            }
        }
        Ok(wire::BrowseResponse {
            messages,
            next: scan.next,
            is_done: scan.is_done,
        })
    }

    /// The stored body, or as many of its chunks as the preview needs.
    pub(super) async fn stored_body(
        &self,
        message: &Message,
        bytes_max: usize,
    ) -> Result<Bytes, AdminError> {
        let Some(external) = &message.external_body else {
            return Ok(message.body.clone());
        };
        let needed = (Preview::stored_bytes_needed(message, bytes_max) as u64).min(external.length);
        if message.encoded_body && needed > 0 {
            // Even a short preview decodes all of it.
            budget::reserve_response(usize::MAX).await;
        }
        let (body, mut stored) = (body_id(external), BytesMut::new());
        for index in 0..needed.div_ceil(CHUNK_BYTES as u64) {
            match self.request(Request::Chunk { body, index }).await? {
                Response::Chunk(Some(chunk)) => stored.extend_from_slice(&chunk),
                _ => break,
            }
        }
        Ok(stored.freeze())
    }
}

/// Yields after a slow evaluation, because a page has many and the node loop may share this thread.
pub(super) async fn is_selected(selector: Option<&Selector>, queued: &QueuedMessage) -> bool {
    let redelivery = Redelivery {
        redelivered: queued.redeliveries > 0,
        redeliveries: queued.redeliveries,
    };
    let budget = WorkBudget::of(QUICK_SELECTOR_WORK);
    let is_selected = selector.is_none_or(|it| it.matches_message(&queued.message, redelivery));
    if budget.is_used_up() {
        tokio::task::yield_now().await;
    }
    is_selected
}

/// Writes the address of one queue or topic as `/queue/NAME` or `/topic/NAME`, and leaves others as they are.
pub(super) fn canonical(address: &str) -> String {
    Address::parse(address, usize::MAX).map_or_else(|_| address.to_owned(), |one| one.to_string())
}

pub(super) fn detail(queued: &QueuedMessage, body: wire::Body) -> wire::MessageDetail {
    let message = &*queued.message;
    let view = MessageView::new(message);
    let text = |field: Option<&str>| field.unwrap_or_default().to_owned();
    let properties = view.properties();
    let properties = properties.map(|(name, value)| property::shown(name.into_owned(), value));
    let sequence = view.group_sequence().and_then(|one| one.try_into().ok());
    wire::MessageDetail {
        position: queued.position,
        id: message.id.clone(),
        destination: canonical(&message.destination),
        persistent: message.persistent,
        implicitly_persistent: message.implicitly_persistent,
        priority: message.priority,
        timestamp_ms: message.timestamp_ms,
        expires_ms: message.expires_ms,
        received_ms: arrival_ms(message),
        correlation_id: text(view.correlation_id()),
        reply_to: text(view.reply_to()),
        jms_type: text(view.jms_type()),
        group_id: text(view.group_id()),
        group_sequence: sequence.unwrap_or(0),
        user_id: text(view.user_id()),
        original_destination: view
            .original_destination()
            .map(canonical)
            .unwrap_or_default(),
        failure_cause: dead_letter_keys(message, CAUSE).1.unwrap_or_default(),
        redeliveries: queued.redeliveries,
        is_in_flight: queued.is_in_flight,
        properties: properties.collect(),
        body: Some(body),
    }
}

pub(super) fn body(preview: Preview) -> wire::Body {
    let mut body = wire::Body {
        kind: kind_name(preview.kind).to_owned(),
        length: preview.length,
        is_truncated: preview.is_truncated,
        ..wire::Body::default()
    };
    let content = preview.content;
    let mut keep = |entries: &mut dyn Iterator<Item = Option<wire::Property>>| {
        for entry in entries {
            match entry.filter(|_| body.entries.len() < ENTRIES_MAX) {
                Some(entry) => body.entries.push(entry),
                None => return body.is_truncated = true,
            }
        }
    };
    match preview.kind {
        BodyKind::Empty => {}
        BodyKind::Text | BodyKind::Blob => {
            body.text = String::from_utf8(content).unwrap_or_default();
        }
        BodyKind::Bytes | BodyKind::Object => body.data = content.into(),
        BodyKind::Map => keep(&mut PrimitiveMap::new(&content).map(|entry| {
            let (name, value) = entry.ok()?;
            Some(property::shown(name.read().into_owned(), value))
        })),
        BodyKind::Stream => {
            let values = PrimitiveList::stream(&content).enumerate();
            keep(
                &mut values
                    .map(|(index, value)| Some(property::shown(index.to_string(), value.ok()?))),
            );
        }
    }
    body
}

fn kind_name(kind: BodyKind) -> &'static str {
    match kind {
        BodyKind::Empty => "empty",
        BodyKind::Text => "text",
        BodyKind::Bytes => "bytes",
        BodyKind::Map => "map",
        BodyKind::Stream => "stream",
        BodyKind::Object => "object",
        BodyKind::Blob => "blob",
    }
}
