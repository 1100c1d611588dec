//! Accepts numbers and booleans in quotes, as XML attributes and templates write them: `replicas = "3"`.
//!
//! Text is converted only where the key's type asks for a number or a boolean.

use std::fmt;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

/// Deserializes the value of an optional key.
pub(super) fn optional<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    T::deserialize(Quoted(deserializer)).map(Some)
}

struct Quoted<D>(D);

macro_rules! unquoted {
    ($($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
            self.0.deserialize_any(Unquote(visitor))
        }
    )+};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Quoted<D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    unquoted! {
        deserialize_bool deserialize_f32 deserialize_f64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
    }

    forward_to_deserialize_any! {
        char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }
}

/// Passes a string on as the number or boolean that it spells.
struct Unquote<V>(V);

macro_rules! unchanged {
    ($($method:ident: $type:ty),+) => {$(
        fn $method<E: de::Error>(self, value: $type) -> Result<V::Value, E> {
            self.0.$method(value)
        }
    )+};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Unquote<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    unchanged!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64);

    fn visit_str<E: de::Error>(self, text: &str) -> Result<V::Value, E> {
        let word = text.trim().to_ascii_lowercase();
        if let Ok(flag) = word.parse::<bool>() {
            self.0.visit_bool(flag)
        } else if let Ok(number) = word.parse::<i64>() {
            self.0.visit_i64(number)
        } else if let Ok(number) = word.parse::<f64>() {
            self.0.visit_f64(number)
        } else {
            self.0.visit_str(text)
        }
    }
}
