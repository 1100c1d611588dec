//! Identifiers as texts, and which belongs to which.
//!
//! The id of a message is a text to everybody but OpenWire, which has a structure for it:
//! `CONNECTION:SESSION:PRODUCER:SEQUENCE`. An id that is not made so (a STOMP client's, or the broker's
//! own) travels in `text_view`. It has a producer and a sequence all the same, because clients know
//! repetitions by them: what stands before its last number, and that number.

use std::fmt;

use replicamq_core::provenance::Provenance;
use replicamq_core::{DEAD_LETTER_COPY, InvalidXid, Xid};
use replicamq_proto::store::v1 as store;

use super::structure::{Coded, Encode};
use super::write::Writer;
use super::{
    ConnectionId, ConsumerId, LocalTransactionId, MessageId, Name, ProducerId, SessionId,
    TransactionId, XaTransactionId,
};

/// The session and the producer of ids that are not OpenWire's; no client numbers its own so.
const FOREIGN: i64 = -2;

/// So many digits at the end of such an id are the sequence, and the rest is the producer. A client that fails
/// over notes each message that it has had as a bit, and runs through all between two of one producer: for a
/// long number, say a time in nanoseconds, that took it minutes (ActiveMQ's `BitArrayBin`).
const DIGITS_MAX: usize = 4;

/// Whose message it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Producer<'a> {
    pub(super) connection_id: &'a str,
    pub(super) session_id: i64,
    pub(super) value: i64,
}

/// As a [`ProducerId`].
impl Encode for Producer<'_> {
    fn code(&self) -> u8 {
        ProducerId::CODE
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.text(Some(self.connection_id));
        writer.long(self.value);
        writer.long(self.session_id);
    }
}

/// The id of a message, taken apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Parts<'a> {
    pub(super) producer: Producer<'a>,
    pub(super) sequence: i64,
    /// The whole id, if it is not OpenWire's.
    pub(super) text_view: Option<&'a str>,
}

impl<'a> Parts<'a> {
    /// No two texts come to the same.
    pub(super) fn of(text: &'a str) -> Self {
        Self::native(text).unwrap_or_else(|| Self::foreign(text))
    }

    /// The id under which a message is dispatched. Failover clients suppress a message whose producer
    /// and sequence they have seen on the same queue, so dead letters that share an id get different
    /// producers. The text of the id stays the same.
    pub(super) fn of_message(message: &'a store::Message) -> Self {
        Self::of(&message.id).for_copy(message)
    }

    /// Like [`Self::of_message`], with the producer and sequence of the message's send id, if it has one.
    pub(super) fn of_send(message: &'a store::Message) -> Option<Self> {
        let send_id = Some(Provenance::of(message).send_id).filter(|id| !id.is_empty())?;
        let parts = Self {
            text_view: Some(&message.id),
            ..Self::of(send_id)
        };
        Some(parts.for_copy(message))
    }

    fn for_copy(self, message: &'a store::Message) -> Self {
        let mut parts = self;
        let mut headers = message.headers.iter();
        if let Some(copy) = headers.find(|header| header.name == DEAD_LETTER_COPY) {
            let mix = |hash: i64, byte| hash.wrapping_mul(131).wrapping_add(i64::from(byte));
            parts.producer.session_id = copy.value.bytes().fold(1, mix) & i64::MAX;
            parts.text_view = Some(&message.id);
        }
        parts
    }

    fn native(text: &'a str) -> Option<Self> {
        let (producer, sequence) = text.rsplit_once(':')?;
        let sequence = number(sequence)?;
        let (connection_id, session_id, value) = apart(producer)?;
        let is_free = (session_id, value) != (FOREIGN, FOREIGN);
        is_free.then_some(Self {
            producer: Producer {
                connection_id,
                session_id,
                value,
            },
            sequence,
            text_view: None,
        })
    }

    fn foreign(text: &'a str) -> Self {
        let before = text.trim_end_matches(|last: char| last.is_ascii_digit());
        let from = before.len().max(text.len().saturating_sub(DIGITS_MAX));
        let digits = text.get(from..).unwrap_or_default();
        let digits = digits.trim_start_matches('0');
        let sequence = digits.parse().unwrap_or(0);
        let known = if sequence == 0 { 0 } else { digits.len() };
        Self {
            producer: Producer {
                connection_id: text.get(..text.len() - known).unwrap_or_default(),
                session_id: FOREIGN,
                value: FOREIGN,
            },
            sequence,
            text_view: Some(text),
        }
    }
}

/// Whether a message id has the form that OpenWire clients and ActiveMQ generate.
pub(crate) fn is_generated_id(text: &str) -> bool {
    Parts::native(text).is_some()
}

/// `CONNECTION:SESSION:NUMBER`, the number of a producer or a consumer. The connection may have colons, too.
fn apart(text: &str) -> Option<(&str, i64, i64)> {
    let (session, value) = text.rsplit_once(':')?;
    let (connection_id, session_id) = session.rsplit_once(':')?;
    Some((connection_id, number(session_id)?, number(value)?))
}

/// A number as Java writes it.
fn number(text: &str) -> Option<i64> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let is_plain = !digits.starts_with(['+', '-']) && (!digits.starts_with('0') || text == "0");
    text.parse().ok().filter(|_| is_plain)
}

impl MessageId {
    /// The producer and sequence as a text, if they do not follow from the text of the id.
    pub fn send_id(&self) -> Option<String> {
        let is_separate =
            !self.text_view.is_empty() && self.producer_id.is_some() && !self.is(&self.text_view);
        is_separate.then(|| {
            Self {
                text_view: Name::default(),
                ..self.clone()
            }
            .to_string()
        })
    }

    /// Whether this is the id of a message.
    pub(crate) fn is(&self, text: &str) -> bool {
        let Parts {
            producer, sequence, ..
        } = Parts::of(text);
        let own = self.producer_id.as_ref();
        own.is_some_and(|own| {
            *own.connection_id == *producer.connection_id
                && (own.session_id, own.value) == (producer.session_id, producer.value)
                && self.producer_sequence_id == sequence
        })
    }
}

impl From<&str> for MessageId {
    fn from(text: &str) -> Self {
        let parts = Parts::of(text);
        Self {
            text_view: Name(parts.text_view.map(Into::into)),
            producer_id: Some(ProducerId {
                connection_id: parts.producer.connection_id.into(),
                value: parts.producer.value,
                session_id: parts.producer.session_id,
            }),
            producer_sequence_id: parts.sequence,
            broker_sequence_id: 0,
        }
    }
}

impl From<&str> for ConnectionId {
    fn from(text: &str) -> Self {
        Self { value: text.into() }
    }
}

impl From<&str> for ConsumerId {
    fn from(text: &str) -> Self {
        let (connection_id, session_id, value) = apart(text).unwrap_or((text, 0, 0));
        Self {
            connection_id: connection_id.into(),
            session_id,
            value,
        }
    }
}

impl From<&str> for ProducerId {
    fn from(text: &str) -> Self {
        let (connection_id, session_id, value) = apart(text).unwrap_or((text, 0, 0));
        Self {
            connection_id: connection_id.into(),
            value,
            session_id,
        }
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        self.append_to(&mut text);
        formatter.write_str(&text)
    }
}

impl MessageId {
    /// Appends the displayed form. Every send needs it, and `write!` takes several times as long.
    pub(super) fn append_to(&self, text: &mut String) {
        if !self.text_view.is_empty() {
            return text.push_str(&self.text_view);
        }
        let (mut digits, sequence) = (itoa::Buffer::new(), self.producer_sequence_id);
        if let Some(id) = &self.producer_id {
            text.push_str(&id.connection_id);
            // A foreign id comes from a client of a version without `text_view`.
            if (id.session_id, id.value) != (FOREIGN, FOREIGN) {
                text.push(':');
                for number in [id.session_id, id.value] {
                    text.push_str(digits.format(number));
                    text.push(':');
                }
            } else if sequence == 0 {
                return;
            }
        }
        text.push_str(digits.format(sequence));
    }
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.value)
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.connection_id, self.value)
    }
}

impl fmt::Display for ConsumerId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            connection_id,
            session_id,
            value,
        } = self;
        write!(formatter, "{connection_id}:{session_id}:{value}")
    }
}

impl fmt::Display for ProducerId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            connection_id,
            value,
            session_id,
        } = self;
        write!(formatter, "{connection_id}:{session_id}:{value}")
    }
}

impl fmt::Display for LocalTransactionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let connection = self.connection_id.as_ref().map_or("", |id| &id.value);
        write!(formatter, "TX:{connection}:{}", self.value)
    }
}

impl fmt::Display for TransactionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(id) => id.fmt(formatter),
            Self::Xa(id) => match Xid::try_from(id) {
                Ok(xid) => xid.fmt(formatter),
                Err(invalid) => invalid.fmt(formatter),
            },
        }
    }
}

impl SessionId {
    pub(crate) fn connection(&self) -> ConnectionId {
        ConnectionId {
            value: self.connection_id.clone(),
        }
    }
}

impl ProducerId {
    pub(crate) fn session(&self) -> SessionId {
        SessionId {
            connection_id: self.connection_id.clone(),
            value: self.session_id,
        }
    }
}

impl TryFrom<&XaTransactionId> for Xid {
    type Error = InvalidXid;

    fn try_from(id: &XaTransactionId) -> Result<Self, InvalidXid> {
        let global_id = id.global_transaction_id.as_deref().unwrap_or_default();
        let qualifier = id.branch_qualifier.as_deref().unwrap_or_default();
        Self::new(id.format_id, global_id, qualifier)
    }
}

impl From<&Xid> for XaTransactionId {
    fn from(xid: &Xid) -> Self {
        Self {
            format_id: xid.format_id(),
            global_transaction_id: Some(xid.global_id().into()),
            branch_qualifier: Some(xid.qualifier().into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ids_are_taken_apart_from_behind() {
        let parts = Parts::of("ID:host-1-2:3:-1:5:77");
        let Producer {
            connection_id,
            session_id,
            value,
        } = parts.producer;
        assert_eq!(connection_id, "ID:host-1-2:3");
        assert_eq!((session_id, value, parts.sequence), (-1, 5, 77));
        assert_eq!(parts.text_view, None);
    }

    #[test]
    fn other_ids_have_a_producer_too() {
        for (text, before, sequence) in [
            ("ID:replicamq-3-12", "ID:replicamq-3-", 12),
            ("7", "", 7),
            ("a007", "a00", 7),
            ("a0", "a0", 0),
            ("", "", 0),
            ("a:1:2:03", "a:1:2:0", 3),
            ("1700000012345", "170000001", 2345),
            ("1700000020007", "170000002000", 7),
        ] {
            let parts = Parts::of(text);
            assert_eq!(
                (parts.producer.connection_id, parts.sequence),
                (before, sequence),
                "{text}"
            );
            assert_eq!(parts.text_view, Some(text));
        }
    }

    proptest! {
        #[test]
        fn every_id_comes_back_whatever_the_version(
            text in "(ID:)?[a-c0:-]{0,6}(:-?[0-2]{1,2}){0,4}", other in "[a:]{0,2}(:[0-2-]{1,2}){3}",
        ) {
            let id = MessageId::from(&*text);
            prop_assert_eq!(id.to_string(), &*text);
            prop_assert!(id.is(&text));
            prop_assert_eq!(id.is(&other), text == other);
            let old = MessageId { text_view: Name::default(), ..id };
            prop_assert_eq!(old.to_string(), text);
        }
    }
}
