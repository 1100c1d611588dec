//! The spans of messages with a sampled W3C `traceparent`, until the host takes them.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use replicamq_proto::store::v1::Message;

use crate::admin::arrival_ms;
use crate::message::view::{MessageView, Property};
use crate::state::connection::{Clients, Subscription};
use crate::util::slab::Key;
use crate::{Delivery, DeliveryId, Disposition, Primitive};

/// Further spans are dropped.
const SPANS_MAX: usize = 32_768;
/// While the collector does not answer, further spans would only cost time before they are dropped.
const STALLED_SPANS_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 512;
/// The length of version 00. Later versions append to it.
const PARENT_BYTES: usize = 55;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpanStage {
    Store,
    Wait,
    Deliver,
}

#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Span {
    pub stage: SpanStage,
    /// Only its length and its sampled flag have been checked.
    pub traceparent: String,
    pub tracestate: String,
    pub destination: String,
    pub message_id: String,
    pub start_ms: u64,
    pub end_ms: u64,
    /// Of the consumer.
    pub client_id: String,
    /// The consumer's answer to a delivery, if it gave one.
    pub disposition: Option<Disposition>,
}

fn text<'a>(message: &'a Message, name: &str) -> Option<Cow<'a, str>> {
    match MessageView::new(message).property(name)? {
        Property::Header(text) => Some(text.into()),
        Property::Typed(Primitive::Text(text)) => Some(text.read()),
        Property::Typed(_) => None,
    }
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

#[derive(Debug, Default)]
pub(crate) struct Spans {
    /// By the batch that stores the message.
    storing: VecDeque<(u64, Span)>,
    delivering: BTreeMap<DeliveryId, (Key<Subscription>, Span)>,
    finished: Vec<Span>,
    is_stalled: bool,
}

impl Spans {
    fn begin(&self, stage: SpanStage, message: &Message, now_ms: u64) -> Option<Span> {
        let limit = if self.is_stalled {
            STALLED_SPANS_MAX
        } else {
            SPANS_MAX
        };
        if self.storing.len() + self.finished.len() >= limit {
            return None;
        }
        // The second name is that of an AMQP message annotation.
        let parent =
            text(message, "traceparent").or_else(|| text(message, "JMS_AMQP_MA_traceparent"))?;
        let flags = u8::from_str_radix(parent.get(PARENT_BYTES - 2..PARENT_BYTES)?, 16).ok()?;
        (flags & 1 == 1).then(|| Span {
            stage,
            traceparent: shortened(&parent),
            tracestate: shortened(&text(message, "tracestate").unwrap_or_default()),
            destination: shortened(&message.destination),
            message_id: shortened(&message.id),
            start_ms: now_ms,
            end_ms: now_ms,
            client_id: String::new(),
            disposition: None,
        })
    }

    pub(crate) fn storing(&mut self, message: &Message, batch: u64, now_ms: u64) {
        self.storing.extend(
            self.begin(SpanStage::Store, message, now_ms)
                .map(|span| (batch, span)),
        );
    }

    pub(crate) fn committed(&mut self, committed: u64, now_ms: u64) {
        while let Some((_, span)) = self.storing.pop_front_if(|(batch, _)| *batch <= committed) {
            self.finished.push(Span {
                end_ms: now_ms,
                ..span
            });
        }
    }

    pub(crate) fn delivering(
        &mut self,
        delivery: &Delivery,
        to: Key<Subscription>,
        clients: &Clients,
        now_ms: u64,
    ) {
        let consumer = &clients.subscriptions[to];
        let Some(mut span) = self
            .begin(SpanStage::Deliver, &delivery.message, now_ms)
            .filter(|_| consumer.browse.is_none())
        else {
            return;
        };
        self.finished.push(Span {
            stage: SpanStage::Wait,
            start_ms: arrival_ms(&delivery.message).min(now_ms),
            ..span.clone()
        });
        span.client_id = shortened(
            clients.connections[consumer.connection]
                .client_id
                .as_deref()
                .unwrap_or_default(),
        );
        if self.delivering.len() < SPANS_MAX {
            self.delivering.insert(delivery.delivery, (to, span));
        }
    }

    pub(crate) fn settled(&mut self, delivery: DeliveryId, disposition: Disposition, now_ms: u64) {
        if let Some((_, span)) = self.delivering.remove(&delivery) {
            self.finished.push(Span {
                end_ms: now_ms,
                disposition: Some(disposition),
                ..span
            });
        }
    }

    /// Ends the deliveries that their consumers have lost without an answer.
    pub(crate) fn end_abandoned(&mut self, clients: &Clients, now_ms: u64) {
        let abandoned = self.delivering.extract_if(.., |delivery, (key, _)| {
            clients.subscriptions.get(*key).is_none_or(|it| {
                let connection = &clients.connections[it.connection];
                !it.outstanding.contains_key(delivery)
                    && connection.transactions.is_empty()
                    && connection.left.is_empty()
            })
        });
        self.finished.extend(abandoned.map(|(_, (_, span))| Span {
            end_ms: now_ms,
            ..span
        }));
    }

    pub(crate) fn take(&mut self, is_stalled: bool) -> Vec<Span> {
        self.is_stalled = is_stalled;
        std::mem::take(&mut self.finished)
    }
}
