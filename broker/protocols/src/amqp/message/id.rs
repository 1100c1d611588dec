//! AMQP message and correlation ids as strings, with the type prefixes of the AMQP JMS mapping.

use std::borrow::Cow;
use std::fmt::Write;

use crate::amqp::types::{Value, Writer};

const JMS: &str = "ID:";
const UUID: &str = "AMQP_UUID:";
const ULONG: &str = "AMQP_ULONG:";
const BINARY: &str = "AMQP_BINARY:";
/// Marks a string that would otherwise be read as one of the other forms.
const STRING: &str = "AMQP_STRING:";
/// Marks a message id that does not begin with `ID:` itself.
const NO_PREFIX: &str = "AMQP_NO_PREFIX:";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Id<'a> {
    String(&'a str),
    ULong(u64),
    Uuid([u8; 16]),
    Binary(Cow<'a, [u8]>),
}

impl<'a> Id<'a> {
    /// `None` for null and for types that cannot be an id. Some clients send signed numbers and symbols.
    pub(super) fn of(value: Value<'a>) -> Option<Self> {
        Some(match value {
            Value::String(text) | Value::Symbol(text) => Self::String(text),
            Value::Uuid(bytes) => Self::Uuid(bytes),
            Value::Binary(bytes) => Self::Binary(bytes.into()),
            other => Self::ULong(other.integer()?),
        })
    }

    /// The inverse of both [`Self::to_message_id`] and [`Self::to_correlation_id`], because a responder may copy
    /// either into its reply.
    pub(crate) fn parse(text: &'a str) -> Self {
        Self::prefixed(text.strip_prefix(JMS).unwrap_or(text)).unwrap_or(Self::String(text))
    }

    fn prefixed(text: &'a str) -> Option<Self> {
        let (prefix, rest) = text.split_at_checked(text.find(':')? + 1)?;
        match prefix {
            STRING | NO_PREFIX => Some(Self::String(rest)),
            ULONG => rest.parse().ok().map(Self::ULong),
            BINARY => Some(Self::Binary(unhex(rest)?.into())),
            UUID => Some(Self::Uuid(unhex(&rest.replace('-', ""))?.try_into().ok()?)),
            _ => None,
        }
    }

    /// `JMSMessageID`, which begins with `ID:`.
    pub(super) fn to_message_id(&self) -> String {
        match self {
            Self::String(text) if !text.starts_with(JMS) => [JMS, NO_PREFIX, text].concat(),
            Self::String(text) if Id::parse(text) == *self => (*text).to_owned(),
            _ => [JMS, &self.to_correlation_id()].concat(),
        }
    }

    /// `JMSCorrelationID`.
    pub(crate) fn to_correlation_id(&self) -> String {
        match self {
            Self::String(text) if Id::parse(text) == *self => (*text).to_owned(),
            Self::String(text) => [STRING, text].concat(),
            Self::ULong(number) => format!("{ULONG}{number}"),
            Self::Uuid(bytes) => [UUID, &uuid_text(*bytes)].concat(),
            Self::Binary(bytes) => bytes.iter().fold(BINARY.to_owned(), |mut text, byte| {
                write!(text, "{byte:02X}").expect("a string grows");
                text
            }),
        }
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) {
        match self {
            Self::String(text) => out.string(text),
            Self::ULong(number) => out.ulong(*number),
            Self::Uuid(bytes) => out.uuid(*bytes),
            Self::Binary(bytes) => out.binary(bytes),
        };
    }
}

pub(super) fn uuid_text(bytes: [u8; 16]) -> String {
    let mut text = format!("{:032x}", u128::from_be_bytes(bytes));
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks() else {
        return None;
    };
    let digit = |byte: u8| u8::try_from(char::from(byte).to_digit(16)?).ok();
    let bytes = pairs
        .iter()
        .map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?));
    bytes.collect()
}
