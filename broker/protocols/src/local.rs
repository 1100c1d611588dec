//! Converts between stored messages and owned Rust values, for the in-process client.

pub mod mqtt_names;
mod preview;
mod value;

#[cfg(test)]
pub(crate) mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use replicamq_core::{BodyKind, Compatibility, MessageView, PrimitiveMap, Schedule, header};
use replicamq_proto::store::v1::{BodyType, Format, Header, Message};
use thiserror::Error;

use crate::openwire::{TEXT_BYTES_MAX, Unfit, take_schedule, text};
use crate::plain::{self, InflateLimit, Unreadable};
use crate::session::{is_wrapped, unwrap_for_delivery};
use crate::transform;

pub use preview::Preview;
pub use value::{Body, OpaqueKind, Value};

/// The JMS default.
const PRIORITY_DEFAULT: u8 = 4;
const PRIORITY_MAX: u8 = 9;

/// Values in a map body, including nested ones. A value of one encoded byte takes 40 in memory.
const MAP_VALUES_MAX: usize = 1_000_000;

/// A message as plain values.
#[derive(Debug, Clone, PartialEq)]
pub struct Parts {
    /// An address such as `/queue/orders`, which the core parses.
    pub destination: String,
    /// Whether the message is stored. The default is `true`, as in JMS.
    pub persistent: bool,
    /// The sender chose no delivery mode, so consumers see the stored message as non-persistent.
    pub implicitly_persistent: bool,
    /// From 0 to 9; a larger number counts as 9. The default is 4.
    pub priority: u8,
    /// Milliseconds since the Unix epoch, or 0 for never.
    pub expires_ms: u64,
    /// Milliseconds since the Unix epoch. The core leaves 0 as it is, as for a JMS producer.
    pub timestamp_ms: u64,
    /// The core assigns an id to a message without one.
    pub id: Option<String>,
    /// `JMSCorrelationID`.
    pub correlation_id: Option<String>,
    /// `JMSReplyTo`, as an address.
    pub reply_to: Option<String>,
    /// `JMSType`.
    pub jms_type: Option<String>,
    /// `JMSXGroupID`.
    pub group_id: Option<String>,
    /// `JMSXGroupSeq`: 0 if unset, and negative to close the group.
    pub group_sequence: i32,
    /// The address to which a moved message, such as a dead letter, was first sent.
    pub original_destination: Option<String>,
    /// The application properties.
    pub properties: BTreeMap<String, Value>,
    /// The payload.
    pub body: Body,
}

impl Default for Parts {
    fn default() -> Self {
        Self {
            destination: String::new(),
            persistent: true,
            implicitly_persistent: false,
            priority: PRIORITY_DEFAULT,
            expires_ms: 0,
            timestamp_ms: 0,
            id: None,
            correlation_id: None,
            reply_to: None,
            jms_type: None,
            group_id: None,
            group_sequence: 0,
            original_destination: None,
            properties: BTreeMap::new(),
            body: Body::Empty,
        }
    }
}

/// Why [`build_in`] refuses a message.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BuildError {
    /// An OpenWire session would refuse it too.
    #[error(transparent)]
    Unfit(#[from] Unfit),
    /// OpenWire cannot encode one of its parts.
    #[error("{what} exceeds the limit of {limit}")]
    Limit {
        /// The limited quantity.
        what: &'static str,
        /// Its maximum.
        limit: usize,
    },
    /// Its body is [`Body::Opaque`].
    #[error("a stream, object or blob body cannot be sent: use a text, bytes or map body")]
    OpaqueBody,
}

/// Why [`read_within`] cannot decode a body.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The caller did not supply the whole of a body that is stored in chunks.
    #[error("the body is stored in chunks, and its {length} bytes were not supplied")]
    BodyMissing {
        /// The stored length.
        length: u64,
    },
    /// The producer sent a body that is malformed, or too large to decode.
    #[error("{0}")]
    Unreadable(String),
}

impl From<Unreadable> for ReadError {
    fn from(error: Unreadable) -> Self {
        Self::Unreadable(error.to_string())
    }
}

/// Builds the `message` and `schedule` of a [`Send`](replicamq_core::Send), in the OpenWire format.
///
/// As for a JMS producer, the `AMQ_SCHEDULED_*` properties become the schedule, the properties
/// `JMSXGroupID` and `JMSXGroupSeq` set the group unless its fields are set, and `JMSXUserID` is dropped.
/// The body is never compressed or cut into chunks.
/// `compatibility` decides which scheduling properties are accepted.
pub fn build_in(
    mut parts: Parts,
    compatibility: Compatibility,
) -> Result<(Message, Option<Schedule>), BuildError> {
    if parts.destination.is_empty() {
        return Err(Unfit::NoDestination.into());
    }
    take_group(&mut parts);
    let (schedule, properties) =
        take_schedule(value::encode_map(&parts.properties)?, compatibility)?;
    let (body_type, body) = encode_body(parts.body)?;
    let sequence = (parts.group_sequence != 0).then(|| parts.group_sequence.to_string());
    let fields = [
        (header::CORRELATION_ID, parts.correlation_id),
        (header::REPLY_TO, parts.reply_to),
        (header::TYPE, parts.jms_type),
        (header::GROUP_ID, parts.group_id),
        (header::GROUP_SEQUENCE, sequence),
        (header::ORIGINAL_DESTINATION, parts.original_destination),
    ];
    let headers = fields.into_iter().filter_map(|(name, value)| {
        Some(Header {
            value: value?,
            name: name.to_owned(),
        })
    });
    let headers: Vec<Header> = headers.collect();
    // An OpenWire consumer would get a longer field truncated.
    let mut texts = headers.iter().map(|header| &header.value).chain(&parts.id);
    if texts.any(|field| !text::fits(field, TEXT_BYTES_MAX)) {
        return Err(BuildError::Limit {
            what: "the length of a header field in bytes",
            limit: TEXT_BYTES_MAX,
        });
    }
    let message = Message {
        id: parts.id.unwrap_or_default(),
        destination: parts.destination,
        timestamp_ms: parts.timestamp_ms,
        expires_ms: parts.expires_ms,
        priority: parts.priority.min(PRIORITY_MAX).into(),
        persistent: parts.persistent,
        implicitly_persistent: parts.implicitly_persistent,
        format: Format::Openwire.into(),
        headers,
        properties,
        body_type: body_type.into(),
        body,
        ..Message::default()
    };
    Ok((message, schedule))
}

/// Moves the group properties, which is how JMS programs set a group, to their header fields.
fn take_group(parts: &mut Parts) {
    let mut take = |name| parts.properties.remove(name)?.to_text();
    let (id, sequence) = (take(header::GROUP_ID), take(header::GROUP_SEQUENCE));
    parts.group_id = parts.group_id.take().or(id);
    if parts.group_sequence == 0 {
        let sequence = sequence.and_then(|text| text.trim().parse().ok());
        parts.group_sequence = sequence.unwrap_or(0);
    }
}

fn encode_body(body: Body) -> Result<(BodyType, Bytes), BuildError> {
    Ok(match body {
        Body::Empty => (BodyType::Empty, Bytes::new()),
        Body::Bytes(bytes) => (BodyType::Bytes, bytes),
        Body::Text(string) => {
            value::check_length(string.len())?;
            let mut content = BytesMut::with_capacity(size_of::<i32>() + string.len());
            text::put_long(string.as_bytes(), &mut content);
            (BodyType::Text, content.freeze())
        }
        Body::Map(entries) => {
            let content = value::encode_map(&entries)?;
            if PrimitiveMap::new(&content).has_more_than(MAP_VALUES_MAX) {
                return Err(BuildError::Limit {
                    what: "the number of values in a map body",
                    limit: MAP_VALUES_MAX,
                });
            }
            (BodyType::Map, content)
        }
        Body::Opaque { .. } => return Err(BuildError::OpaqueBody),
    })
}

/// Reads a stored message of any format, and decompresses its body.
///
/// If the message has an `external_body`, `chunks` must be its concatenated chunks as they are stored.
/// Otherwise `chunks` is ignored. A STOMP text that is not UTF-8 is returned as [`Body::Bytes`].
pub fn read_within(
    message: &Message,
    chunks: Option<Bytes>,
    limit: InflateLimit,
) -> Result<Parts, ReadError> {
    let whole = match &message.external_body {
        None => Cow::Borrowed(message),
        Some(external) => {
            let length = external.length;
            let chunks = chunks.filter(|chunks| chunks.len() as u64 == length);
            Cow::Owned(Message {
                body: chunks.ok_or(ReadError::BodyMissing { length })?,
                external_body: None,
                ..message.clone()
            })
        }
    };
    let unwrapped = is_wrapped(&whole).then(|| unwrap_for_delivery(&whole, limit));
    let message = &*unwrapped.flatten().map_or(whole, Cow::Owned);
    let body = decode_body(message, limit)?;
    let view = MessageView::new(message);
    let properties = view.properties();
    let properties = properties.map(|(name, value)| (name.into_owned(), Value::decode(value)));
    let priority = u8::try_from(message.priority).unwrap_or(PRIORITY_MAX);
    let sequence = view.group_sequence();
    Ok(Parts {
        destination: message.destination.clone(),
        persistent: message.persistent,
        implicitly_persistent: message.implicitly_persistent,
        priority: priority.min(PRIORITY_MAX),
        expires_ms: message.expires_ms,
        timestamp_ms: message.timestamp_ms,
        id: (!message.id.is_empty()).then(|| message.id.clone()),
        correlation_id: view.correlation_id().map(str::to_owned),
        reply_to: view.reply_to().map(str::to_owned),
        jms_type: view.jms_type().map(str::to_owned),
        group_id: view.group_id().map(str::to_owned),
        group_sequence: sequence.map_or(0, |number| number.try_into().unwrap_or(0)),
        original_destination: view.original_destination().map(str::to_owned),
        properties: properties.collect(),
        body,
    })
}

fn decode_body(message: &Message, limit: InflateLimit) -> Result<Body, ReadError> {
    let view = MessageView::new(message);
    // Borrowed bytes are a part of the stored body, so they need no copy.
    let share = |bytes: Cow<'_, [u8]>| match bytes {
        Cow::Borrowed(bytes) => message.body.slice_ref(bytes),
        Cow::Owned(bytes) => bytes.into(),
    };
    let opaque = |kind, content| Body::Opaque { kind, content };
    Ok(match view.body_kind() {
        BodyKind::Empty => Body::Empty,
        BodyKind::Bytes => Body::Bytes(share(plain::body(message, limit)?)),
        BodyKind::Text => match String::from_utf8(plain::body(message, limit)?.into_owned()) {
            Ok(text) => Body::Text(text),
            Err(error) => Body::Bytes(error.into_bytes().into()),
        },
        BodyKind::Map => Body::Map(decode_map(&transform::content(message, limit)?)?),
        BodyKind::Stream => opaque(
            OpaqueKind::Stream,
            share(transform::content(message, limit)?),
        ),
        BodyKind::Object => opaque(
            OpaqueKind::Object,
            share(transform::content(message, limit)?),
        ),
        BodyKind::Blob => {
            let url = view.header(header::BLOB_URL).unwrap_or_default();
            opaque(OpaqueKind::Blob, url.to_owned().into())
        }
    })
}

fn decode_map(content: &[u8]) -> Result<BTreeMap<String, Value>, ReadError> {
    let map = PrimitiveMap::new(content);
    if map.has_more_than(MAP_VALUES_MAX) {
        let reason = format!("the map body has more than {MAP_VALUES_MAX} values");
        return Err(ReadError::Unreadable(reason));
    }
    map.map(|entry| {
        let (name, value) = entry.map_err(|_| Unreadable::Malformed)?;
        Ok((name.read().into_owned(), Value::decode(value)))
    })
    .collect()
}
