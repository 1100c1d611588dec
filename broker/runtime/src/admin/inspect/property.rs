//! Converts typed values to and from the text form of `Property` in `admin.proto`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use replicamq_core::Primitive;
use replicamq_proto::admin::v1 as wire;
use replicamq_protocols::local::Value;
use serde_json::Value as Json;

use crate::admin::AdminError;

/// Values that are shown of one list or map, including nested ones. One may take a single byte in the store.
const NESTED_VALUES_MAX: usize = 10_000;

pub(super) fn shown(name: String, value: Primitive<'_>) -> wire::Property {
    let (kind, value) = typed_text(value);
    wire::Property {
        name,
        r#type: kind.to_owned(),
        value,
    }
}

fn typed_text(value: Primitive<'_>) -> (&'static str, String) {
    let mut budget = NESTED_VALUES_MAX;
    match value {
        Primitive::Null => ("null", String::new()),
        Primitive::Bool(value) => ("boolean", value.to_string()),
        Primitive::Byte(value) => ("byte", value.to_string()),
        Primitive::Short(value) => ("short", value.to_string()),
        Primitive::Int(value) => ("int", value.to_string()),
        Primitive::Long(value) => ("long", value.to_string()),
        Primitive::Float(value) => ("float", format!("{value:?}")),
        Primitive::Double(value) => ("double", format!("{value:?}")),
        Primitive::Char(unit) => ("char", String::from_utf16_lossy(&[unit])),
        Primitive::Text(text) => ("string", text.read().into_owned()),
        Primitive::Bytes(bytes) => ("bytes", BASE64_STANDARD.encode(bytes)),
        Primitive::List(_) => ("list", json(value, &mut budget).to_string()),
        Primitive::Map(_) => ("map", json(value, &mut budget).to_string()),
    }
}

/// The decoder has bounded the depth.
fn json(value: Primitive<'_>, budget: &mut usize) -> Json {
    let mut nested = |value| {
        *budget = budget.checked_sub(1)?;
        Some(json(value, budget))
    };
    match value {
        Primitive::Null => Json::Null,
        Primitive::Bool(value) => value.into(),
        Primitive::Byte(value) => value.into(),
        Primitive::Short(value) => value.into(),
        Primitive::Int(value) => value.into(),
        Primitive::Long(value) => value.into(),
        Primitive::Float(value) => value.into(),
        Primitive::Double(value) => value.into(),
        Primitive::Char(_) | Primitive::Text(_) | Primitive::Bytes(_) => typed_text(value).1.into(),
        Primitive::List(items) => items.flatten().map_while(nested).collect(),
        Primitive::Map(entries) => entries
            .flatten()
            .map_while(|(name, value)| Some((name.read(), nested(value)?)))
            .collect(),
    }
}

/// Parses the properties of a message, or the entries of a map body.
pub(super) fn parse_all(
    properties: &[wire::Property],
) -> Result<BTreeMap<String, Value>, AdminError> {
    let mut values = BTreeMap::new();
    for property in properties {
        let name = &property.name;
        let invalid = |reason: String| AdminError::Invalid(format!("property {name:?}: {reason}"));
        let value = parse(&property.r#type, &property.value).map_err(invalid)?;
        if name.is_empty() || values.insert(name.clone(), value).is_some() {
            return Err(invalid("each property needs a name of its own".to_owned()));
        }
    }
    Ok(values)
}

fn parse(kind: &str, text: &str) -> Result<Value, String> {
    let value = match kind {
        "" | "string" => Some(text.into()),
        "null" => Some(Value::Null),
        "boolean" => text.parse().ok().map(Value::Bool),
        "byte" => text.parse().ok().map(Value::Byte),
        "short" => text.parse().ok().map(Value::Short),
        "int" => text.parse().ok().map(Value::Int),
        "long" => text.parse().ok().map(Value::Long),
        "float" => text.parse().ok().map(Value::Float),
        "double" => text.parse().ok().map(Value::Double),
        "char" => text.parse().ok().map(Value::Char),
        "bytes" => BASE64_STANDARD.decode(text).ok().map(Value::from),
        "list" => serde_json::from_str(text)
            .ok()
            .filter(Json::is_array)
            .map(of_json),
        "map" => serde_json::from_str(text)
            .ok()
            .filter(Json::is_object)
            .map(of_json),
        _ => {
            return Err(format!(
                "unknown type {kind:?}: use string, boolean, byte, short, int, long, float, double, char, bytes, null, list or map"
            ));
        }
    };
    value.ok_or_else(|| {
        let expected = match kind {
            "boolean" => "true or false",
            "char" => "one character",
            "bytes" => "Base64",
            "list" => "a JSON array",
            "map" => "a JSON object",
            _ => "a number in its range",
        };
        format!("a value of type {kind} must be {expected}")
    })
}

/// Whole numbers become longs, and others doubles.
fn of_json(json: Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => value.into(),
        Json::Number(number) => number
            .as_i64()
            .map_or_else(|| number.as_f64().into(), Value::Long),
        Json::String(text) => text.into(),
        Json::Array(items) => Value::List(items.into_iter().map(of_json).collect()),
        Json::Object(entries) => {
            let entries = entries.into_iter();
            Value::Map(
                entries
                    .map(|(name, value)| (name, of_json(value)))
                    .collect(),
            )
        }
    }
}
