//! Owned property values and message bodies, and their OpenWire encoding.

use std::collections::BTreeMap;

use bytes::Bytes;
use replicamq_core::{Primitive, PrimitiveWriter, Text};

use super::BuildError;

/// Levels of lists and maps within a value. The decoder accepts no more.
const DEPTH_MAX: usize = 32;

/// Bytes of one string or byte array. Modified UTF-8 may double that, and the length is an `i32`.
const LENGTH_MAX: usize = (1 << 30) - 1;

/// The value of a message property, or of an entry in a map body.
///
/// The variants are the Java types that JMS consumers see. STOMP consumers get properties as text
/// headers, without those that are `Null`, `Bytes`, `List` or `Map`.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Value {
    /// Java's `null`.
    Null,
    /// A `boolean`.
    Bool(bool),
    /// A `byte`.
    Byte(i8),
    /// A `short`.
    Short(i16),
    /// An `int`.
    Int(i32),
    /// A `long`.
    Long(i64),
    /// A `float`.
    Float(f32),
    /// A `double`.
    Double(f64),
    /// A `char`. Java's has 16 bits, so a character above U+FFFF is sent as a `String`, and a lone
    /// surrogate is received as U+FFFD.
    Char(char),
    /// A `String`.
    String(String),
    /// A `byte[]`.
    Bytes(Bytes),
    /// A `List`. Lists and maps can be nested 32 levels deep.
    List(Vec<Value>),
    /// A `Map` with string keys.
    Map(BTreeMap<String, Value>),
}

/// The payload of a message.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub enum Body {
    /// No payload: a plain JMS `Message`.
    #[default]
    Empty,
    /// A JMS `TextMessage`, or a STOMP frame without `content-length`.
    Text(String),
    /// A JMS `BytesMessage`, or a STOMP frame with `content-length`.
    Bytes(Bytes),
    /// A JMS `MapMessage`.
    Map(BTreeMap<String, Value>),
    /// A payload that is not decoded. It can be received but not sent.
    Opaque {
        /// The JMS message type.
        kind: OpaqueKind,
        /// The decompressed bytes, as [`OpaqueKind`] describes them.
        content: Bytes,
    },
}

/// The JMS message type of a [`Body::Opaque`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpaqueKind {
    /// A `StreamMessage`. The content is a sequence of OpenWire primitive values.
    Stream,
    /// An `ObjectMessage`. The content is a serialized Java object.
    Object,
    /// ActiveMQ's `BlobMessage`. The content is the URL of its data, in UTF-8.
    Blob,
}

/// Implements `From` for each source type, through the given variant.
macro_rules! conversions {
    ($target:ty: $($source:ty => $variant:ident),* $(,)?) => {$(
        impl From<$source> for $target {
            fn from(value: $source) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}

// Java has no unsigned types, so those widen to the next signed one.
conversions!(Value:
    bool => Bool,
    i8 => Byte,
    i16 => Short,
    i32 => Int,
    i64 => Long,
    u8 => Short,
    u16 => Int,
    u32 => Long,
    f32 => Float,
    f64 => Double,
    char => Char,
    &str => String,
    String => String,
    Bytes => Bytes,
    Vec<u8> => Bytes,
    Vec<Value> => List,
    BTreeMap<String, Value> => Map,
);

conversions!(Body:
    &str => Text,
    String => Text,
    Bytes => Bytes,
    Vec<u8> => Bytes,
    BTreeMap<String, Value> => Map,
);

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        Self::Bytes(Bytes::copy_from_slice(bytes))
    }
}

impl From<&[u8]> for Body {
    fn from(bytes: &[u8]) -> Self {
        Self::Bytes(Bytes::copy_from_slice(bytes))
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl Value {
    /// Copies a decoded value. The decoder has already validated nested values and bounded their depth.
    pub(super) fn decode(value: Primitive<'_>) -> Self {
        match value {
            Primitive::Null => Self::Null,
            Primitive::Bool(value) => Self::Bool(value),
            Primitive::Byte(value) => Self::Byte(value),
            Primitive::Short(value) => Self::Short(value),
            Primitive::Int(value) => Self::Int(value),
            Primitive::Long(value) => Self::Long(value),
            Primitive::Float(value) => Self::Float(value),
            Primitive::Double(value) => Self::Double(value),
            Primitive::Char(unit) => {
                Self::Char(char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER))
            }
            Primitive::Text(text) => Self::String(text.read().into_owned()),
            Primitive::Bytes(bytes) => bytes.into(),
            Primitive::List(items) => Self::List(items.flatten().map(Self::decode).collect()),
            Primitive::Map(entries) => {
                let decode = |(name, value): (Text<'_>, Primitive<'_>)| {
                    (name.read().into_owned(), Self::decode(value))
                };
                Self::Map(entries.flatten().map(decode).collect())
            }
        }
    }

    /// The text of a string, a character, a number or a boolean.
    pub(super) fn to_text(&self) -> Option<String> {
        match self {
            Self::String(text) => Some(text.clone()),
            Self::Char(value) => Some(value.to_string()),
            Self::Bool(value) => Some(value.to_string()),
            Self::Byte(value) => Some(value.to_string()),
            Self::Short(value) => Some(value.to_string()),
            Self::Int(value) => Some(value.to_string()),
            Self::Long(value) => Some(value.to_string()),
            Self::Float(value) => Some(value.to_string()),
            Self::Double(value) => Some(value.to_string()),
            Self::Null | Self::Bytes(_) | Self::List(_) | Self::Map(_) => None,
        }
    }

    /// Appends this value, which `depth` lists and maps enclose.
    fn encode(&self, out: &mut PrimitiveWriter, depth: usize) -> Result<(), BuildError> {
        match self {
            Self::Null => out.null(),
            Self::Bool(value) => out.bool(*value),
            Self::Byte(value) => out.byte(*value),
            Self::Short(value) => out.short(*value),
            Self::Int(value) => out.int(*value),
            Self::Long(value) => out.long(*value),
            Self::Float(value) => out.float(*value),
            Self::Double(value) => out.double(*value),
            Self::Char(value) => match u16::try_from(*value) {
                Ok(unit) => out.char(unit),
                Err(_) => out.text(value.encode_utf8(&mut [0; 4])),
            },
            Self::String(text) => {
                check_length(text.len())?;
                out.text(text);
            }
            Self::Bytes(bytes) => {
                check_length(bytes.len())?;
                out.bytes(bytes);
            }
            Self::List(_) | Self::Map(_) if depth >= DEPTH_MAX => {
                return Err(BuildError::Limit {
                    what: "the nesting depth of lists and maps",
                    limit: DEPTH_MAX,
                });
            }
            Self::List(items) => {
                out.list(items.len());
                for item in items {
                    item.encode(out, depth + 1)?;
                }
            }
            Self::Map(entries) => {
                out.map(entries.len());
                encode_entries(entries, out, depth + 1)?;
            }
        }
        Ok(())
    }
}

/// Encodes properties or a map body. An empty map has no bytes, as from a Java producer.
pub(super) fn encode_map(entries: &BTreeMap<String, Value>) -> Result<Bytes, BuildError> {
    if entries.is_empty() {
        return Ok(Bytes::new());
    }
    let mut out = PrimitiveWriter::new(entries.len());
    encode_entries(entries, &mut out, 0)?;
    Ok(out.finish())
}

fn encode_entries(
    entries: &BTreeMap<String, Value>,
    out: &mut PrimitiveWriter,
    depth: usize,
) -> Result<(), BuildError> {
    for (name, value) in entries {
        let out = out.name(name).ok_or(BuildError::Limit {
            what: "the length of a property name or map key in bytes",
            limit: u16::MAX.into(),
        })?;
        value.encode(out, depth)?;
    }
    Ok(())
}

pub(super) fn check_length(bytes: usize) -> Result<(), BuildError> {
    if bytes > LENGTH_MAX {
        return Err(BuildError::Limit {
            what: "the length of a string or byte array in bytes",
            limit: LENGTH_MAX,
        });
    }
    Ok(())
}
