//! Converts between AMQP values and the primitive values of JMS.

use std::borrow::Cow;

use replicamq_core::{Malformed, Primitive, PrimitiveWriter};

use super::id::uuid_text;
use crate::amqp::types::{Items, Value, Writer};
use crate::openwire::{TEXT_BYTES_MAX, text};

/// Less than a primitive map allows.
const DEPTH_MAX: usize = 30;

/// Counts down the values that one conversion may produce. An AMQP value of one byte, or of none in an array, can
/// take nine bytes as a primitive.
#[derive(Debug)]
pub(super) struct Budget(pub(super) usize);

impl Budget {
    /// Whether [`put_primitive`] can convert the value: it is well-formed, and its maps have string keys.
    pub(super) fn admits(&mut self, value: Value<'_>) -> bool {
        self.admits_within(value, DEPTH_MAX)
    }

    fn admits_within(&mut self, value: Value<'_>, levels: usize) -> bool {
        let (Some(left), Some(levels)) = (self.0.checked_sub(1), levels.checked_sub(1)) else {
            return false;
        };
        self.0 = left;
        match value {
            Value::Described(it) => it.value().is_ok_and(|it| self.admits_within(it, levels)),
            Value::List(mut items) | Value::Array(mut items) => {
                items.all(|item| item.is_ok_and(|it| self.admits_within(it, levels)))
            }
            Value::Map(mut items) => loop {
                match items.entry() {
                    Ok(None) => break true,
                    Ok(Some((key, value)))
                        if key.text().is_some_and(is_name) && self.admits_within(value, levels) => {
                    }
                    _ => break false,
                }
            },
            _ => true,
        }
    }
}

pub(super) fn is_name(name: &str) -> bool {
    text::fits(name, TEXT_BYTES_MAX)
}

/// Writes a value that a [`Budget`] has admitted. As in ActiveMQ, an unsigned number gets the signed type of the same
/// size if it fits, and the next larger one otherwise.
pub(super) fn put_primitive(value: Value<'_>, out: &mut PrimitiveWriter) {
    match value {
        Value::Null => out.null(),
        Value::Bool(truth) => out.bool(truth),
        Value::Byte(number) => out.byte(number),
        Value::Short(number) => out.short(number),
        Value::Int(number) => out.int(number),
        Value::Long(number) | Value::Timestamp(number) => out.long(number),
        Value::UByte(small @ ..0x80) => out.byte(small.cast_signed()),
        Value::UByte(number) => out.short(number.into()),
        Value::UShort(small @ ..0x8000) => out.short(small.cast_signed()),
        Value::UShort(number) => out.int(number.into()),
        Value::UInt(small @ ..0x8000_0000) => out.int(small.cast_signed()),
        Value::UInt(number) => out.long(number.into()),
        Value::ULong(small @ ..0x8000_0000_0000_0000) => out.long(small.cast_signed()),
        Value::Float(number) => out.float(number),
        Value::Double(number) => out.double(number),
        Value::Char(character) if character <= '\u{ffff}' => {
            out.char(u16::try_from(character).unwrap_or_default());
        }
        Value::ULong(_) | Value::Char(_) | Value::Uuid(_) | Value::String(_) | Value::Symbol(_) => {
            out.text(&scalar_text(value).unwrap_or_default());
        }
        Value::Binary(bytes) | Value::Decimal(bytes) => out.bytes(bytes),
        Value::Described(it) => put_primitive(it.value().unwrap_or(Value::Null), out),
        Value::List(items) | Value::Array(items) => {
            out.list(items.remaining() as usize);
            items.flatten().for_each(|item| put_primitive(item, out));
        }
        Value::Map(items) => {
            out.map(items.remaining() as usize / 2);
            put_entries(super::sections::entries(items), out);
        }
    }
}

pub(super) fn put_entries<'a>(
    entries: impl Iterator<Item = (impl AsRef<str>, Value<'a>)>,
    out: &mut PrimitiveWriter,
) {
    for (name, value) in entries {
        let out = out.name(name.as_ref()).expect("its length was checked");
        put_primitive(value, out);
    }
}

/// The elements of a list or an array.
pub(super) fn elements(value: Value<'_>) -> Items<'_> {
    match value {
        Value::List(items) | Value::Array(items) => items,
        _ => Items::EMPTY,
    }
}

/// The text of a string, symbol, character, boolean, number, timestamp or UUID.
pub(super) fn scalar_text(value: Value<'_>) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) | Value::Symbol(text) => Some(text.into()),
        Value::Char(character) => Some(character.to_string().into()),
        Value::Bool(truth) => Some(truth.to_string().into()),
        Value::Float(number) => crate::plain::text(&Primitive::Float(number)),
        Value::Double(number) => crate::plain::text(&Primitive::Double(number)),
        Value::Timestamp(unix_ms) => Some(unix_ms.to_string().into()),
        Value::Uuid(bytes) => Some(uuid_text(bytes).into()),
        other => other.integer::<i128>().map(|it| it.to_string().into()),
    }
}

/// Writes a primitive as the AMQP type of the same name. After an error the output is incomplete.
pub(super) fn put_value(value: Primitive<'_>, out: &mut Writer<'_>) -> Result<(), Malformed> {
    let mut outcome = Ok(());
    match value {
        Primitive::Null => out.null(),
        Primitive::Bool(truth) => out.bool(truth),
        Primitive::Byte(number) => out.byte(number),
        Primitive::Short(number) => out.short(number),
        Primitive::Int(number) => out.int(number),
        Primitive::Long(number) => out.long(number),
        Primitive::Float(number) => out.float(number),
        Primitive::Double(number) => out.double(number),
        Primitive::Char(unit) => {
            out.char(char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER))
        }
        Primitive::Text(text) => out.string(&text.read()),
        Primitive::Bytes(bytes) => out.binary(bytes),
        Primitive::List(mut items) => {
            out.list(|out| outcome = items.try_for_each(|item| put_value(item?, out)))
        }
        Primitive::Map(mut entries) => out.map(|out| {
            outcome = entries.try_for_each(|entry| {
                let (name, value) = entry?;
                put_value(value, out.string(&name.read()))
            });
        }),
    };
    outcome
}
