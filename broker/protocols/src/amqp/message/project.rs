//! Builds the stored form of an AMQP message, and repeats its fields as JMS headers and properties.

use std::borrow::Cow;

use bytes::Bytes;
use replicamq_core::{Compatibility, IdKind, PrimitiveWriter, Send, header};
use replicamq_proto::store::v1::{BodyType, Format, Header, Message};

use super::address::typed_address;
use super::body::{JMS_TYPES, encoded_type, joined_data, payload_type};
use super::id::Id;
use super::sections::{Payload, Sections, entries};
use super::value::{Budget, is_name, put_entries, scalar_text};
use super::{
    ANNOTATION_PREFIX, CONTENT_ENCODING, DESTINATION_TYPE, Invalid, MESSAGE_TYPE, OPTIONAL,
    PRIORITY_DEFAULT, PRIORITY_MAX, REPLY_TO_GROUP, REPLY_TO_TYPE, SCHEDULING,
};
use crate::amqp::types::{DecodeError, Items, Value};
use crate::duplicate_key::{DUPLICATE_KEY, RECEIVED_KEY};
use crate::openwire::take_schedule;

/// Bounds the work for nested property values. A message may keep far fewer.
const PROPERTY_VALUES_MAX: usize = 10_000;

/// The headers that repeat a field of the bare message. The broker added any other.
pub(super) const PROJECTED: [&str; 6] = [
    header::CORRELATION_ID,
    header::REPLY_TO,
    header::TYPE,
    header::CONTENT_TYPE,
    header::GROUP_ID,
    header::GROUP_SEQUENCE,
];

/// The properties section.
struct Fields<'a> {
    message_id: Option<Id<'a>>,
    user_id: Value<'a>,
    to: Option<&'a str>,
    subject: Option<&'a str>,
    reply_to: Option<&'a str>,
    correlation_id: Option<Id<'a>>,
    content_type: Option<&'a str>,
    content_encoding: Value<'a>,
    expires_ms: Option<u64>,
    created_ms: Option<u64>,
    group_id: Option<&'a str>,
    group_sequence: Option<u32>,
    reply_to_group: Value<'a>,
}

impl<'a> Fields<'a> {
    /// A field of the wrong type counts as absent, and so does a time of 0.
    fn read(mut list: Items<'a>) -> Result<Self, DecodeError> {
        let text = |value: Value<'a>| value.text().filter(|text| !text.is_empty());
        let time = |value| match value {
            Value::Timestamp(unix_ms @ 1..) => Some(unix_ms.unsigned_abs()),
            _ => None,
        };
        Ok(Self {
            message_id: Id::of(list.field()?),
            user_id: list.field()?,
            to: text(list.field()?),
            subject: text(list.field()?),
            reply_to: text(list.field()?),
            correlation_id: Id::of(list.field()?),
            content_type: text(list.field()?),
            content_encoding: list.field()?,
            expires_ms: time(list.field()?),
            created_ms: time(list.field()?),
            group_id: text(list.field()?),
            group_sequence: list.field()?.integer(),
            reply_to_group: list.field()?,
        })
    }
}

/// `is_streamed`: the beginning of the payload went to the core in chunks, and is missing from `bytes`.
pub(super) fn send(
    bytes: &Bytes,
    is_streamed: bool,
    target: Option<&str>,
    unix_ms: u64,
    compatibility: Compatibility,
) -> Result<Send, Invalid> {
    let sections = Sections::parse(bytes)?;
    sections.validate()?;
    let fields = Fields::read(sections.properties)?;
    let mut transport = sections.header;
    let (durable, priority, ttl) = (transport.field()?, transport.field()?, transport.field()?);
    let ttl_ms = ttl.integer::<u64>().filter(|ms| *ms > 0);
    let destination = match (target, fields.to) {
        (Some(target), _) => target.to_owned(),
        (None, Some(to)) => annotated_address(&sections, to, DESTINATION_TYPE),
        (None, None) => return Err(Invalid::NoDestination),
    };
    let (schedule, properties) =
        take_schedule(typed_properties(&sections, &fields), compatibility)?;
    let expires_ms = fields
        .expires_ms
        .or(ttl_ms.map(|ms| unix_ms.saturating_add(ms)));
    let mut message = Message {
        id: fields
            .message_id
            .as_ref()
            .map(Id::to_message_id)
            .unwrap_or_default(),
        destination,
        timestamp_ms: fields.created_ms.unwrap_or(0),
        expires_ms: expires_ms.unwrap_or(0),
        priority: priority
            .integer()
            .unwrap_or(PRIORITY_DEFAULT)
            .min(PRIORITY_MAX)
            .into(),
        persistent: durable == Value::Bool(true),
        format: Format::Amqp.into(),
        headers: headers(&sections, &fields),
        properties,
        external_body: is_streamed.then(Box::default),
        ..Message::default()
    };
    split_body(bytes, &sections, fields.content_type, &mut message);
    Ok(Send {
        duplicate_key: duplicate_key(&sections),
        // Applications choose AMQP ids, and often number each run from 1.
        id_kind: match fields.message_id {
            Some(_) => IdKind::Label,
            None => IdKind::Assigned,
        },
        message,
        schedule,
        transaction: None,
        receipt: None,
    })
}

/// Sets the envelope, the body and its type. Delivery annotations end at the broker.
fn split_body(
    bytes: &Bytes,
    sections: &Sections<'_>,
    content_type: Option<&str>,
    message: &mut Message,
) {
    let declared = sections
        .annotation(MESSAGE_TYPE)
        .and_then(Value::integer::<usize>);
    let declared = declared.and_then(|code| JMS_TYPES.get(code).copied());
    let is_streamed = message.external_body.is_some();
    let mut envelope = Vec::with_capacity(bytes.len() - sections.body.len() + 8);
    sections
        .leading
        .iter()
        .for_each(|it| envelope.extend_from_slice(it));
    // A slice would keep the other sections in memory, where no limit counts them.
    let body_of = |part: &[u8]| {
        if part.len() < bytes.len() / 2 {
            Bytes::copy_from_slice(part)
        } else {
            bytes.slice_ref(part)
        }
    };
    let payload = match sections.payload() {
        Some(payload) => Some((payload, body_of(payload.rest))),
        // The chunks of the first data section are stored already, so further sections must join it.
        None if is_streamed => {
            Payload::find(sections.body).map(|first| (first, joined_data(sections.body).into()))
        }
        None => None,
    };
    let body_type = if let Some((payload, body)) = payload {
        payload.put_head(0, &mut envelope);
        message.body = body;
        match payload_type(&payload, content_type, declared) {
            BodyType::Text if !is_streamed && str::from_utf8(&message.body).is_err() => {
                BodyType::Bytes
            }
            body_type => body_type,
        }
    } else {
        (message.body, message.encoded_body) = (body_of(sections.body), true);
        encoded_type(sections.body, declared)
    };
    envelope.extend_from_slice(sections.footer);
    message.envelope = envelope.into();
    message.body_type = body_type.into();
}

fn annotated_address(sections: &Sections<'_>, address: &str, annotation: &str) -> String {
    let type_code = sections.annotation(annotation).and_then(Value::integer);
    typed_address(address, type_code.unwrap_or(0))
}

/// `JMSXUserID` is only a claim here, which the core checks and removes.
fn headers(sections: &Sections<'_>, fields: &Fields<'_>) -> Vec<Header> {
    let property = |name: &str| {
        let (_, value) = entries(sections.application).find(|(key, _)| *key == name)?;
        scalar_text(value).map(Cow::into_owned)
    };
    let user_id = match fields.user_id {
        Value::Binary(name) => Some(String::from_utf8_lossy(name).into_owned()),
        other => other.text().map(str::to_owned),
    };
    let reply_to = fields
        .reply_to
        .map(|it| annotated_address(sections, it, REPLY_TO_TYPE));
    let group_id = fields.group_id.map(str::to_owned);
    // Qpid JMS sends the -1 that closes a group as the largest unsigned number.
    let sequence = fields.group_sequence.filter(|number| *number != 0);
    let sequence = sequence.map(|number| number.cast_signed().to_string());
    let all = [
        (
            header::CORRELATION_ID,
            fields.correlation_id.as_ref().map(Id::to_correlation_id),
        ),
        (header::REPLY_TO, reply_to),
        (header::TYPE, fields.subject.map(str::to_owned)),
        (header::CONTENT_TYPE, fields.content_type.map(str::to_owned)),
        (
            header::GROUP_ID,
            group_id.or_else(|| property(header::GROUP_ID)),
        ),
        (
            header::GROUP_SEQUENCE,
            sequence.or_else(|| property(header::GROUP_SEQUENCE)),
        ),
        (header::USER_ID, user_id.filter(|name| !name.is_empty())),
    ];
    let claims = entries(sections.application).filter(|(key, _)| *key == header::USER_ID);
    let claims = claims.map(|(key, value)| (key, scalar_text(value).map(Cow::into_owned)));
    let present = all.into_iter().chain(claims).filter_map(|(name, value)| {
        Some(Header {
            value: value?,
            name: name.to_owned(),
        })
    });
    present.collect()
}

/// The application properties, and the fields and annotations that JMS has no header for, as a primitive map.
fn typed_properties(sections: &Sections<'_>, fields: &Fields<'_>) -> Bytes {
    let is_group = |name| name == header::GROUP_ID || name == header::GROUP_SEQUENCE;
    let own = entries(sections.application).filter(|(name, _)| !is_group(*name));
    let others = [
        (CONTENT_ENCODING, fields.content_encoding),
        (REPLY_TO_GROUP, fields.reply_to_group),
    ];
    let others = others
        .into_iter()
        .filter(|(_, value)| value.text().is_some());
    let annotations = entries(sections.annotations).filter_map(|(name, value)| {
        let name = match SCHEDULING
            .iter()
            .find(|(annotation, _)| *annotation == name)
        {
            Some((_, property)) => Cow::Borrowed(*property),
            None if [MESSAGE_TYPE, DESTINATION_TYPE, REPLY_TO_TYPE].contains(&name) => return None,
            None if name.strip_prefix(OPTIONAL) == Some(header::USER_ID) => return None,
            None => [ANNOTATION_PREFIX, name].concat().into(),
        };
        Some((name, value))
    });
    let named = own
        .chain(others)
        .map(|(name, value)| (Cow::Borrowed(name), value));
    let mut budget = Budget(PROPERTY_VALUES_MAX);
    let is_kept =
        |(name, value): &(Cow<'_, str>, Value<'_>)| is_name(name) && budget.admits(*value);
    let kept: Vec<_> = named.chain(annotations).filter(is_kept).collect();
    if kept.is_empty() {
        return Bytes::new();
    }
    let mut map = PrimitiveWriter::new(kept.len());
    put_entries(kept.into_iter(), &mut map);
    map.finish()
}

/// A message that a consumer sends on still has its key, and must not count as a duplicate.
fn duplicate_key(sections: &Sections<'_>) -> Option<String> {
    let property = |wanted| {
        let (_, value) = entries(sections.application).find(|(name, _)| *name == wanted)?;
        Some(Id::of(value)?.to_correlation_id())
    };
    let key = property(DUPLICATE_KEY).filter(|key| !key.is_empty())?;
    let mut annotations = entries(sections.annotations);
    let is_moved = annotations
        .any(|(name, _)| name.strip_prefix(OPTIONAL) == Some(header::ORIGINAL_DESTINATION));
    (!is_moved && property(RECEIVED_KEY).as_ref() != Some(&key)).then_some(key)
}
