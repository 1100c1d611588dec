//! Turns the text of a SEND with a `transformation` into a map message or a string object message.

use std::collections::BTreeSet;
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use replicamq_core::{CHUNK_BYTES, PrimitiveWriter};
use replicamq_proto::store::v1::{BodyType, Format, Header, Message};

use super::element::Element;
use super::{ERROR_HEADER, HEADER, Subject, Syntax, Transformation, header, object};

/// A body is parsed on the thread that serves all clients, and only if it arrived in one piece.
const BODY_BYTES_MAX: usize = CHUNK_BYTES;

/// An error may quote the body.
const ERROR_BYTES_MAX: usize = 200;

/// Applies the message's `transformation` header. As in ActiveMQ, a body that cannot be transformed stays
/// as it is, and a header says why.
pub(crate) fn transform_sent(message: &mut Message) {
    let Some(transformation) = header(message, HEADER).and_then(Transformation::named) else {
        return;
    };
    match parse(message, transformation) {
        Ok((body_type, body)) => {
            message.format = Format::Openwire.into();
            message.body_type = body_type.into();
            message.body = body;
        }
        Err(mut value) => {
            value.truncate(value.floor_char_boundary(ERROR_BYTES_MAX));
            let name = ERROR_HEADER.to_owned();
            message.headers.retain(|header| header.name != name);
            // STOMP 1.0 cannot escape line breaks.
            let value = value.replace(char::is_control, " ");
            message.headers.push(Header { name, value });
        }
    }
}

fn parse(message: &Message, transformation: Transformation) -> Result<(BodyType, Bytes), String> {
    let body = &message.body;
    if message.external_body.is_some() || body.len() > BODY_BYTES_MAX {
        return Err(format!("the body is larger than {BODY_BYTES_MAX} bytes"));
    }
    let text = str::from_utf8(body).map_err(|_| "the body is not UTF-8")?;
    let text = text.trim_start_matches('\u{feff}');
    let root = || match transformation.syntax {
        Syntax::Json => Element::from_json(text),
        Syntax::Xml => Element::from_xml(text),
    };
    match transformation.subject {
        Subject::Map => Ok((BodyType::Map, map_body(&root()?)?)),
        Subject::Object => {
            let root = root()?;
            if root.name != "string" {
                return Err("only a string can become an object message".to_owned());
            }
            Ok((BodyType::Object, object::serialize(leaf(&root)?)))
        }
        Subject::Any | Subject::Advisory => {
            Err("a SEND supports only the jms-map and jms-object transformations".to_owned())
        }
    }
}

fn map_body(root: &Element) -> Result<Bytes, String> {
    if !is_map(root) {
        return Err(format!("expected a map, found {}", root.name));
    }
    let mut out = PrimitiveWriter::new(root.children.len());
    entries(root, &mut out)?;
    Ok(out.finish())
}

fn is_map(element: &Element) -> bool {
    matches!(&*element.name, "map" | "linked-hash-map" | "hashtable")
}

fn entries(map: &Element, out: &mut PrimitiveWriter) -> Result<(), String> {
    let mut keys = BTreeSet::new();
    for entry in children(map)? {
        let (key, item) = match (&*entry.name, children(entry)?) {
            ("entry", [key, item]) if key.name == "string" => (leaf(key)?, item),
            _ => return Err("a map consists of entries with a string key and one value".to_owned()),
        };
        if !keys.insert(key) {
            return Err(format!("duplicate key {key}"));
        }
        value(
            item,
            out.name(key).ok_or("a key is longer than 65,535 bytes")?,
        )?;
    }
    Ok(())
}

fn value(element: &Element, out: &mut PrimitiveWriter) -> Result<(), String> {
    match &*element.name {
        "null" if children(element)?.is_empty() => out.null(),
        "string" => out.text(leaf(element)?),
        "boolean" => out.bool(literal(element)?),
        "byte" => out.byte(literal(element)?),
        "short" => out.short(literal(element)?),
        "int" => out.int(literal(element)?),
        "long" => out.long(literal(element)?),
        "float" => out.float(literal(element)?),
        "double" => out.double(literal(element)?),
        "char" => {
            let character = leaf(element)?.parse::<char>().ok();
            let unit = character.and_then(|character| u32::from(character).try_into().ok());
            out.char(unit.ok_or_else(|| invalid(element))?);
        }
        "byte-array" => {
            let text = leaf(element)?.replace(char::is_whitespace, "");
            out.bytes(&BASE64_STANDARD.decode(text).map_err(|_| invalid(element))?);
        }
        "list" => {
            out.list(element.children.len());
            for item in children(element)? {
                value(item, out)?;
            }
        }
        _ if is_map(element) => {
            out.map(element.children.len());
            entries(element, out)?;
        }
        other => return Err(format!("a map message cannot hold a value of type {other}")),
    }
    Ok(())
}

/// The children of an element that has no text.
fn children(element: &Element) -> Result<&[Element], String> {
    let is_blank = element.text.trim().is_empty();
    is_blank
        .then_some(&*element.children)
        .ok_or_else(|| invalid(element))
}

/// The text of an element that has no children.
fn leaf(element: &Element) -> Result<&str, String> {
    let is_leaf = element.children.is_empty();
    is_leaf
        .then_some(&*element.text)
        .ok_or_else(|| invalid(element))
}

fn literal<T: FromStr>(element: &Element) -> Result<T, String> {
    leaf(element)?.trim().parse().map_err(|_| invalid(element))
}

fn invalid(element: &Element) -> String {
    format!("invalid content in an element of type {}", element.name)
}
