//! Gets redeliveries past the duplicate check of a `failover:` client, and makes it drop its stale copies.
//!
//! The client rejects a message whose producer id and sequence it has seen, even if the application never
//! finished it. So redeliveries get a producer id of their own, while the text of the message id stays the same.

mod stale;

use replicamq_core::{Delivery, jms};

use self::stale::Reset;
pub(super) use self::stale::Retries;
use super::failover::java_version;
use crate::openwire::ids::{Parts, Producer};
use crate::openwire::{ConnectionInfo, MessageAck, MessageId, WireFormatInfo};

/// The connection part of a redelivery's producer id.
const PRODUCER: &str = "ID:replicamq-redelivery";

/// How the clients' causes begin when their duplicate check rejects a message.
const DUPLICATE_CAUSES: [&str; 2] = ["Suppressing duplicate delivery", "Duplicate delivery to"];

/// The first wire version in which a message id has a text of its own.
const TEXT_VIEW_SINCE: u8 = 10;

/// The state of one socket.
#[derive(Debug, Default)]
pub(super) struct Redelivery {
    version: u8,
    /// Other clients build the application's message id from the producer id.
    pub(super) is_java: bool,
    pub(super) is_fault_tolerant: bool,
    has_rejected: bool,
    pub(super) traits: jms::Traits,
    /// The session and value of the producer id. There is one, because the client remembers only 64 producers.
    producer: Option<(i64, i64)>,
    sequence: i64,
    reset: Reset,
}

impl Redelivery {
    pub(super) fn greet(&mut self, info: &WireFormatInfo, version: u8) {
        let java = java_version(info);
        self.version = version;
        self.is_java = java.is_some();
        self.traits.announces_redeliveries = java >= Some((6, 0));
    }

    pub(super) fn connect(&mut self, info: &ConnectionInfo) {
        self.is_fault_tolerant = info.fault_tolerant;
        self.traits.has_reconnected = info.failover_reconnect;
    }

    pub(super) fn is_resetting(&self) -> bool {
        matches!(self.reset, Reset::Flushing(_))
    }

    /// Whether a redelivery of this message gets the socket's own producer id.
    pub(super) fn replaces_producer(&self, id: &str) -> bool {
        (self.traits.has_reconnected || self.has_rejected) && self.shows_text(id)
    }

    /// Whether the application sees this message id under any producer id.
    fn shows_text(&self, id: &str) -> bool {
        self.is_java
            && self.version >= TEXT_VIEW_SINCE
            // The client puts "ID:" before a text that lacks it.
            && (id.starts_with("ID:") || Parts::of(id).text_view.is_some())
    }

    /// The id that keeps the client's duplicate check from confusing two sends with one message id.
    pub(super) fn id_of_send<'a>(&self, delivery: &'a Delivery) -> Option<Parts<'a>> {
        let message = &delivery.message;
        if !self.is_fault_tolerant {
            return None;
        }
        Parts::of_send(message).filter(|_| self.shows_text(&message.id))
    }

    /// The id under which a delivery is dispatched, if it is not the message's own.
    pub(super) fn id_for<'a>(&mut self, delivery: &'a Delivery, unix_ms: u64) -> Option<Parts<'a>> {
        let message = &delivery.message;
        if !delivery.redelivered
            || !self.replaces_producer(&message.id)
            || message
                .headers
                .last()
                .is_some_and(|it| it.name == jms::KEEP_PRODUCER_ID)
        {
            return None;
        }
        // A delivery number is unique in this cluster, and the time tells clusters apart.
        let unique = (unix_ms.cast_signed(), delivery.delivery.0.cast_signed());
        let (session_id, value) = *self.producer.get_or_insert(unique);
        self.sequence += 1;
        Some(Parts {
            producer: Producer {
                connection_id: PRODUCER,
                session_id,
                value,
            },
            sequence: self.sequence,
            text_view: Some(&message.id),
        })
    }

    /// Whether a poison acknowledgement comes from the duplicate check. If so, later redeliveries avoid that check.
    pub(super) fn note_rejection(&mut self, ack: &MessageAck) -> bool {
        let Some(cause) = &ack.poison_cause else {
            return false;
        };
        let text = cause.message.as_deref().unwrap_or_default();
        let is_duplicate = DUPLICATE_CAUSES.iter().any(|it| text.starts_with(it));
        if is_duplicate {
            self.has_rejected = true;
            // Old Java clients do not name themselves in the handshake.
            self.is_java |= cause.class.as_deref() == Some("java.lang.Throwable");
        }
        is_duplicate
    }
}

/// Whether the message was dispatched under a redelivery's producer id.
pub(super) fn has_replaced_producer(id: &MessageId) -> bool {
    let producer = id.producer_id.as_ref();
    producer.is_some_and(|it| &*it.connection_id == PRODUCER)
}
