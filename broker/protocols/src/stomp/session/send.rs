//! SEND: a frame becomes a message.

use replicamq_core::{Command, Compatibility, DEAD_LETTER_HEADERS, Difference, IdKind, Send};
use replicamq_proto::store::v1::{BodyType, Format, Header, Message, Origin};

use super::destination::address;
use super::{Fault, Session, boolean, invalid};
use crate::duplicate_key::{DUPLICATE_KEY, RECEIVED_KEY};
use crate::schedule::{self, Unclear, Words};
use crate::session::marker;
use crate::stomp::{Frame, Verb};
use crate::transform::transform_sent;

/// JMS's default.
const PRIORITY_DEFAULT: u32 = 4;
const PRIORITY_MAX: u32 = 9;

/// ActiveMQ's header for what the body is to JMS clients. They get it, too, so that a message that is sent on
/// stays what it is.
const BODY_TYPE: &str = "amq-msg-type";

/// The headers that mean something to the broker.
#[derive(Default)]
struct Known<'a> {
    destination: Option<&'a str>,
    receipt: Option<&'a str>,
    transaction: Option<&'a str>,
    message_id: Option<&'a str>,
    duplicate_key: Option<&'a str>,
    received_key: Option<&'a str>,
    persistent: Option<&'a str>,
    priority: Option<&'a str>,
    expires: Option<&'a str>,
    schedule: Words<&'a str>,
    body_type: Option<&'a str>,
    /// A MESSAGE has one, but a producer may also say when it made the message.
    timestamp: Option<&'a str>,
    /// There is a `content-length`.
    has_length: bool,
    /// It has a header that only brokers write: it came from a queue or topic and
    /// is sent on. Its `message-id` is that of what the broker has already.
    is_forwarded: bool,
}

impl<'a> Known<'a> {
    /// The id of the message, its duplicate key, and whether other messages can have that id.
    fn identity(&self) -> (&'a str, Option<&'a str>, IdKind) {
        let key = self.duplicate_key;
        match self.message_id {
            None => (key.unwrap_or_default(), key, IdKind::Assigned),
            Some(id) if self.is_forwarded || key == Some(id) => (id, key, IdKind::Assigned),
            Some(id) => (id, key, IdKind::Label),
        }
    }

    /// As in ActiveMQ: whoever says how long a body is means octets.
    fn body_type(&self) -> Result<BodyType, Fault> {
        let Some(named) = self.body_type else {
            return Ok(if self.has_length {
                BodyType::Bytes
            } else {
                BodyType::Text
            });
        };
        if named.eq_ignore_ascii_case("text") {
            Ok(BodyType::Text)
        } else if named.eq_ignore_ascii_case("bytes") {
            Ok(BodyType::Bytes)
        } else {
            Err(invalid(Verb::Send, BODY_TYPE, named, "text or bytes"))
        }
    }
}

impl Session {
    pub(super) fn send(
        &mut self,
        frame: &mut Frame,
        commands: &mut Vec<Command>,
    ) -> Result<(), Fault> {
        let body = std::mem::take(&mut frame.body);
        // ActiveMQ passes on a JMS sender's value, but never a STOMP sender's.
        let keeps_user_id = self.config.keeps_user_id && !self.selects(Difference::StompUserId);
        let (known, headers) = sort(frame, keeps_user_id, self.config.compatibility)?;
        let Some(destination) = known.destination.filter(|name| !name.is_empty()) else {
            return Err(Fault::HeaderMissing {
                verb: Verb::Send,
                name: "destination",
                cure: "write destination:/queue/NAME or destination:/topic/NAME",
            });
        };
        let (id, duplicate_key, id_kind) = if self.selects(Difference::StompMessageId) {
            ("", known.duplicate_key, IdKind::Assigned)
        } else {
            known.identity()
        };
        let timestamp_ms = known.timestamp.and_then(|value| value.trim().parse().ok());
        let persistent = self.strict_flag(Verb::Send, "persistent", known.persistent)?;
        let mut message = Message {
            id: id.to_owned(),
            destination: address(destination).into_owned(),
            timestamp_ms: timestamp_ms.unwrap_or_default(),
            expires_ms: expires_ms(known.expires)?,
            priority: priority(known.priority)?,
            persistent: persistent.unwrap_or(true),
            implicitly_persistent: persistent.is_none(),
            format: Format::Stomp.into(),
            body_type: known.body_type()?.into(),
            headers,
            body,
            external_body: marker(self.decoder.chunked_bytes()),
            ..Message::default()
        };
        if let Some(key) = duplicate_key.filter(|key| *key != id) {
            // Searches need the key. As a header, it would reach consumers.
            message.origin = Some(Box::new(Origin {
                duplicate_key: key.to_owned(),
                ..Origin::default()
            }));
        }
        if !known.has_length {
            transform_sent(&mut message);
        }
        let transaction = self.transaction_of(known.transaction)?;
        commands.push(Command::Send(Box::new(Send {
            message,
            duplicate_key: duplicate_key.map(str::to_owned),
            id_kind,
            schedule: known.schedule.schedule(self.config.compatibility)?,
            transaction,
            receipt: self.owed.receipt(known.receipt),
        })));
        Ok(())
    }

    /// A flag whose typing errors are refused. With ActiveMQ's behaviour, an unknown value counts as absent.
    pub(super) fn strict_flag(
        &self,
        verb: Verb,
        name: &'static str,
        value: Option<&str>,
    ) -> Result<Option<bool>, Fault> {
        let value = value.filter(|value| !value.is_empty());
        match value.map(|value| boolean(verb, name, value)).transpose() {
            Err(_) if self.selects(Difference::StompUnknownValue) => Ok(None),
            parsed => parsed,
        }
    }
}

/// Parts the headers for the broker from those for the consumer, in one pass.
fn sort(
    frame: &Frame,
    keeps_user_id: bool,
    compatibility: Compatibility,
) -> Result<(Known<'_>, Vec<Header>), Fault> {
    let mut known = Known::default();
    let mut headers = Vec::new();
    for (name, value) in frame.headers() {
        let place = match name {
            "destination" => &mut known.destination,
            "receipt" => &mut known.receipt,
            "transaction" => &mut known.transaction,
            "message-id" => &mut known.message_id,
            "persistent" => &mut known.persistent,
            "priority" => &mut known.priority,
            "expires" => &mut known.expires,
            "content-length" => {
                known.has_length = true;
                continue;
            }
            // The broker's own words on a MESSAGE; a client that forwards one
            // often sends them back.
            "subscription" | "ack" | "redelivered" | "JMSXDeliveryCount" => {
                known.is_forwarded = true;
                continue;
            }
            "timestamp" => &mut known.timestamp,
            "JMSXUserID" if !keeps_user_id => continue,
            DUPLICATE_KEY => &mut known.duplicate_key,
            RECEIVED_KEY => &mut known.received_key,
            _ => {
                if let Some(place) = known.schedule.place(name) {
                    place.get_or_insert(value);
                    continue;
                }
                if schedule::is_refused(name, compatibility) {
                    return Err(Fault::NotSupported {
                        verb: Verb::Send,
                        name: name.to_owned(),
                        reason: schedule::KNOWN,
                    });
                }
                known.is_forwarded |= DEAD_LETTER_HEADERS.contains(&name);
                if name == BODY_TYPE {
                    known.body_type.get_or_insert(value);
                }
                headers.push(Header {
                    name: name.to_owned(),
                    value: value.to_owned(),
                });
                continue;
            }
        };
        place.get_or_insert(value);
    }
    known.message_id = known.message_id.filter(|id| !id.is_empty());
    known.duplicate_key = known
        .duplicate_key
        .filter(|key| !key.is_empty() && known.received_key != Some(key));
    Ok((known, headers))
}

impl From<Unclear> for Fault {
    fn from(unclear: Unclear) -> Self {
        Self::HeaderInvalid {
            verb: Verb::Send,
            name: unclear.name,
            value: unclear.value,
            expected: unclear.expected,
        }
    }
}

fn priority(value: Option<&str>) -> Result<u32, Fault> {
    let Some(value) = value else {
        return Ok(PRIORITY_DEFAULT);
    };
    // As in ActiveMQ: what is beyond an end is that end.
    let parsed = value.trim().parse::<i64>();
    let priority =
        parsed.map_err(|_| invalid(Verb::Send, "priority", value, "a number from 0 to 9"))?;
    Ok(u32::try_from(priority.max(0)).map_or(PRIORITY_MAX, |priority| priority.min(PRIORITY_MAX)))
}

fn expires_ms(value: Option<&str>) -> Result<u64, Fault> {
    let Some(value) = value else {
        return Ok(0);
    };
    // As in ActiveMQ, a negative time means never.
    if value.trim().parse::<i64>().is_ok_and(i64::is_negative) {
        return Ok(0);
    }
    value.trim().parse().map_err(|_| {
        let expected = "a time in milliseconds since 1970, or 0 for never";
        invalid(Verb::Send, "expires", value, expected)
    })
}
