//! A message that a client sends becomes one that is stored: its fields as headers, content and properties
//! as they came.

use bytes::{BufMut, Bytes, BytesMut};
use replicamq_core::header::ORIGINAL_ID;
use replicamq_core::header::USER_ID;
use replicamq_core::provenance::{SEND_ID_PREFIX, set_send_id};
use replicamq_core::{Compatibility, Malformed, PrimitiveMap, Schedule, Text};
use replicamq_proto::store::v1::{self as store, BodyType, Format};
use thiserror::Error;

use super::fields::headers;
use super::write::put_back;
use super::{Message, MessageId, MessageType};
use crate::amqp::message::activemq::{NotUnderstood, complete_id};
use crate::plain;
use crate::schedule::{KNOWN, PREFIX, Unclear, Words, is_refused};

/// Values in the properties of a message, with those within each other: as many as STOMP's may have
/// headers. Each selector may look at all of them thousands of times.
pub(super) const PROPERTIES_MAX: usize = 1_000;

/// JMS knows no more.
const PRIORITY_MAX: i8 = 9;

/// What a message counts for beside its content and its properties, and at least.
const OVERHEAD_BYTES: usize = 1024;

/// Room for the numbers behind the name of a connection; most are short.
const NUMBERS_BYTES: usize = 24;

/// Why a client's message is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Unfit {
    /// It goes nowhere.
    #[error("the message has no destination: set one on the producer or on each message")]
    NoDestination,
    /// Its body was not even kept.
    #[error(
        "the message takes {bytes} bytes on the wire, and the limit is {limit}: split it into smaller messages, or raise frame_bytes_max and, if the connector sets it, wireFormat.maxFrameSize"
    )]
    TooLarge {
        /// Its frame's length.
        bytes: usize,
        /// What is allowed.
        limit: usize,
    },
    /// It is within the configured limit, but would have to be held as a whole.
    #[error(
        "the message takes {bytes} bytes on the wire; its headers and properties are limited to {limit} bytes: put large data into the body"
    )]
    NotChunked {
        /// Its frame's length.
        bytes: usize,
        /// The most that is read as a whole.
        limit: usize,
    },
    /// Other clients could not read them.
    #[error("the properties of the message cannot be read: {0}")]
    Properties(#[from] Malformed),
    /// Everybody would wait for those who look for one of them.
    #[error(
        "the message has more than {PROPERTIES_MAX} properties, including nested ones: put the data into the body"
    )]
    TooManyProperties,
    /// It comes from ActiveMQ, and would reach AMQP consumers with the wrong body.
    #[error(transparent)]
    Amqp(#[from] NotUnderstood),
    /// It comes from ActiveMQ, and would lose that part.
    #[error("it is an advisory, whose attached command or message cannot be stored")]
    Advisory,
    /// When it is to be delivered.
    #[error(transparent)]
    Schedule(#[from] Unclear),
    /// A slip that would change when it is delivered.
    #[error("unknown property {name}: {KNOWN}")]
    Unknown {
        /// The property.
        name: String,
    },
}

impl Message {
    /// The message as the core and all protocols know it, and when it is to be delivered, if not at once.
    /// Of what other brokers wrote into it nothing is kept.
    pub fn into_stored(self) -> Result<(store::Message, Option<Schedule>), Unfit> {
        self.into_stored_in(false, Compatibility::Native)
    }

    /// With `keeps_user_id`, the sender's `JMSXUserID` is stored too, both the field and the property.
    /// `compatibility` decides which scheduling properties are accepted.
    pub(super) fn into_stored_in(
        mut self,
        keeps_user_id: bool,
        compatibility: Compatibility,
    ) -> Result<(store::Message, Option<Schedule>), Unfit> {
        if !keeps_user_id {
            self.user_id = None;
        }
        let destination = self.destination.as_ref();
        let destination = destination.filter(|one| !one.physical_name.is_empty());
        let destination = destination.ok_or(Unfit::NoDestination)?.address();
        let properties = self.marshalled_properties.take().unwrap_or_default();
        let (schedule, properties) = split_properties(properties, keeps_user_id, compatibility)?;
        let stored = store::Message {
            id: self.message_id.as_ref().map_or_else(String::new, text_of),
            destination,
            sent_by: None,
            origin: None,
            timestamp_ms: self.timestamp.try_into().unwrap_or(0),
            expires_ms: self.expiration.try_into().unwrap_or(0),
            priority: self.priority.clamp(0, PRIORITY_MAX).unsigned_abs().into(),
            persistent: self.persistent,
            implicitly_persistent: false,
            account: 0,
            format: Format::Openwire.into(),
            headers: headers(&mut self),
            body: self.content.unwrap_or_default(),
            client_id: String::new(),
            properties,
            body_type: BodyType::from(self.kind).into(),
            about: None,
            external_body: None,
            broker_in_ms: 0,
            broker_path: Vec::new(),
            was_delivered: false,
            envelope: Bytes::new(),
            mqtt: None,
            encoded_body: false,
            compressed: self.compressed,
        };
        Ok((stored, schedule))
    }

    /// What it counts for in the window of a producer, in bytes: both sides reckon so.
    pub fn window_bytes(&self) -> i32 {
        let parts = [&self.content, &self.marshalled_properties];
        let bytes: usize = parts.into_iter().flatten().map(Bytes::len).sum();
        (bytes + OVERHEAD_BYTES).try_into().unwrap_or(i32::MAX)
    }
}

/// Separates the send id from the message id of a message that comes from another broker. `send_id` is
/// the result of [`MessageId::send_id`]. A message that returns from ActiveMQ has its message id in a property.
pub(super) fn restore_ids(message: &mut store::Message, send_id: Option<&str>) {
    if let Some(send_id) = send_id {
        complete_id(message);
        return set_send_id(message, send_id);
    }
    if !message.id.starts_with(SEND_ID_PREFIX) {
        return;
    }
    let originals = plain::properties(message).filter(|(name, _)| name == ORIGINAL_ID);
    if let Some(id) = originals.last().map(|(_, id)| id.into_owned()) {
        let send_id = std::mem::replace(&mut message.id, id);
        set_send_id(message, &send_id);
    }
}

/// The id as a text, for which memory is taken once. A bare number is none: others have it, too.
fn text_of(id: &MessageId) -> String {
    let producer = id.producer_id.as_ref();
    if producer.is_none() && id.text_view.is_empty() {
        return String::new();
    }
    let connection = producer.map_or("", |producer| &producer.connection_id);
    let bytes = connection.len() + id.text_view.len() + NUMBERS_BYTES;
    let mut text = String::with_capacity(bytes);
    id.append_to(&mut text);
    text
}

impl From<MessageType> for BodyType {
    fn from(kind: MessageType) -> Self {
        match kind {
            MessageType::Plain => Self::Empty,
            MessageType::Bytes => Self::Bytes,
            MessageType::Map => Self::Map,
            MessageType::Object => Self::Object,
            MessageType::Stream => Self::Stream,
            MessageType::Text => Self::Text,
            MessageType::Blob => Self::Blob,
        }
    }
}

/// When the message is to be delivered, and its properties without the words for it: whoever sends it on
/// does not put it off again. All of them must be readable, for the sake of who gets the message.
pub(crate) fn schedule(
    properties: Bytes,
    compatibility: Compatibility,
) -> Result<(Option<Schedule>, Bytes), Unfit> {
    split_properties(properties, false, compatibility)
}

fn split_properties(
    properties: Bytes,
    keeps_user_id: bool,
    compatibility: Compatibility,
) -> Result<(Option<Schedule>, Bytes), Unfit> {
    let mut words: Words<String> = Words::default();
    let (mut is_scheduled, mut drops_user_id) = (false, false);
    let all = PrimitiveMap::new(&properties);
    if all.has_more_than(PROPERTIES_MAX) {
        return Err(Unfit::TooManyProperties);
    }
    for property in all {
        let (name, value) = property?;
        drops_user_id |= !keeps_user_id && name.is_in_java(USER_ID);
        let Some(name) = name.as_str() else {
            continue;
        };
        if let Some(place) = words.place(name) {
            *place = plain::text(&value).map(String::from);
            is_scheduled = true;
        } else if is_refused(name, compatibility) {
            let name = name.to_owned();
            return Err(Unfit::Unknown { name });
        }
    }
    if !is_scheduled && !drops_user_id {
        return Ok((None, properties));
    }
    let mut schedule = words.schedule(compatibility)?;
    if let Some(schedule) = &mut schedule {
        schedule.properties = without(&properties, |name| {
            let name = name.read();
            !name.starts_with(PREFIX) || words.place(&name).is_none()
        });
    }
    Ok((
        schedule,
        without(&properties, |name| {
            (drops_user_id && name.is_in_java(USER_ID)) || words.place(&name.read()).is_some()
        }),
    ))
}

/// A map with the entries of two others.
pub(crate) fn joined(first: &[u8], second: &[u8]) -> Bytes {
    let [(first_count, first), (second_count, second)] = [first, second].map(|map| {
        let (count, entries) = map.split_first_chunk().unwrap_or((&[0; 4], &[]));
        (i32::from_be_bytes(*count).max(0), entries)
    });
    match first_count.saturating_add(second_count) {
        0 => Bytes::new(),
        count => [&count.to_be_bytes(), first, second].concat().into(),
    }
}

/// A map without some of its entries.
pub(crate) fn without(map: &[u8], mut is_left_out: impl FnMut(Text<'_>) -> bool) -> Bytes {
    let mut kept = BytesMut::with_capacity(map.len());
    let mut count = 0_u32;
    kept.put_u32(count);
    let mut entries = PrimitiveMap::new(map);
    let mut left = entries.rest();
    while let Some(Ok((name, _))) = entries.next() {
        let (entry, rest) = left.split_at(left.len() - entries.rest().len());
        left = rest;
        if !is_left_out(name) {
            kept.put_slice(entry);
            count += 1;
        }
    }
    if count == 0 {
        return Bytes::new();
    }
    put_back(&mut kept, 0, count.to_be_bytes());
    kept.freeze()
}
