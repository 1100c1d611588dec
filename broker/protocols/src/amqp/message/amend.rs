//! The exceptions to delivering a bare message unchanged: a schedule that has run, a replay, an outdated expiry time,
//! and a duplicate key.

use bytes::{BufMut, BytesMut};
use replicamq_core::MessageView;
use replicamq_proto::store::v1::Message;

use super::SCHEDULING;
use super::id::Id;
use super::sections::{APPLICATION_PROPERTIES, PROPERTIES, Sections, entries};
use crate::amqp::types::{Reader, Value, Writer, code};
use crate::duplicate_key::{DUPLICATE_KEY, RECEIVED_KEY};

/// The position of `absolute-expiry-time` in the properties section.
const EXPIRY_FIELD: usize = 8;

/// Appends the properties and application properties. A section that needs no change keeps its encoding.
pub(super) fn put_bare_properties(message: &Message, sections: &Sections<'_>, out: &mut BytesMut) {
    let was_scheduled = was_scheduled(message);
    let id = replaced_id(message, sections);
    let updates_expiry = has_outdated_expiry(message, sections);
    let [_, _, properties, application] = sections.leading;
    if id.is_some() || updates_expiry {
        put_fields(
            sections,
            id.as_ref(),
            updates_expiry.then_some(message.expires_ms),
            out,
        );
    } else {
        out.put_slice(properties);
    }
    let is_amended = |name| name == DUPLICATE_KEY || was_scheduled && is_scheduling(name);
    if entries(sections.application).any(|(name, _)| is_amended(name)) {
        put_application(sections, was_scheduled, out);
    } else {
        out.put_slice(application);
    }
}

/// The copies in a listing of the scheduler have a `scheduledTime`, and keep their schedule.
fn was_scheduled(message: &Message) -> bool {
    let view = MessageView::new(message);
    view.header("scheduledJobId").is_some() && view.header("scheduledTime").is_none()
}

fn replaced_id<'a>(message: &'a Message, sections: &Sections<'_>) -> Option<Id<'a>> {
    let replay_of = MessageView::new(message).header(replicamq_core::history::REPLAY_OF);
    (replay_of.is_some() || was_scheduled(message) && is_repeated(sections))
        .then(|| Id::parse(&message.id))
}

/// The `message-id` that a consumer gets, if the producer has set one.
pub(super) fn delivered_id<'a>(message: &'a Message, sections: &Sections<'a>) -> Option<Id<'a>> {
    let mut fields = sections.properties;
    let sent = Id::of(fields.field().ok()?)?;
    Some(replaced_id(message, sections).unwrap_or(sent))
}

fn is_scheduling(name: &str) -> bool {
    SCHEDULING.iter().any(|(_, property)| *property == name)
}

fn is_repeated(sections: &Sections<'_>) -> bool {
    let [.., repeat, cron] = SCHEDULING;
    [repeat, cron].into_iter().any(|(annotation, property)| {
        sections.annotation(annotation).is_some()
            || entries(sections.application).any(|(name, _)| name == property)
    })
}

/// Client libraries discard a message whose expiry time has passed, even if it is a dead letter or was retried.
fn has_outdated_expiry(message: &Message, sections: &Sections<'_>) -> bool {
    let mut fields = sections.properties;
    matches!(
        fields.nth(EXPIRY_FIELD),
        Some(Ok(Value::Timestamp(sent_ms @ 1..))) if sent_ms.unsigned_abs() != message.expires_ms
    )
}

/// Replaces the fields that are given. An expiry time of 0 is removed.
fn put_fields(
    sections: &Sections<'_>,
    id: Option<&Id<'_>>,
    expires_ms: Option<u64>,
    out: &mut BytesMut,
) {
    let mut sent = sections.properties;
    let count = sent.remaining().max(1) as usize;
    Writer::new(out).composite(PROPERTIES, |fields| {
        for index in 0..count {
            let field = sent.raw_field().unwrap_or(&[code::NULL]);
            match (index, id, expires_ms) {
                (0, Some(id), _) => id.write(fields),
                (EXPIRY_FIELD, _, Some(0)) => _ = fields.null(),
                (EXPIRY_FIELD, _, Some(ms)) => {
                    _ = fields.timestamp(ms.try_into().unwrap_or(i64::MAX));
                }
                _ => _ = fields.raw(field),
            }
        }
    });
}

fn put_application(sections: &Sections<'_>, was_scheduled: bool, out: &mut BytesMut) {
    let mut sent = sections.application;
    Writer::new(out)
        .described(APPLICATION_PROPERTIES)
        .map(|map| {
            while sent.remaining() > 0
                && let (Ok(key), Ok(value)) = (sent.raw_field(), sent.raw_field())
            {
                let name = Reader::new(key).value().ok().and_then(Value::text);
                match name {
                    Some(DUPLICATE_KEY) => {
                        _ = map.raw(key).raw(value).string(RECEIVED_KEY).raw(value);
                    }
                    Some(RECEIVED_KEY) => {}
                    Some(name) if was_scheduled && is_scheduling(name) => {}
                    _ => _ = map.raw(key).raw(value),
                }
            }
        });
}
