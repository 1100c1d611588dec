//! Writes primitive values as JSON or XML, without building a tree and within the size limit of a message.

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use replicamq_core::{Malformed, Primitive, PrimitiveList, PrimitiveMap};

use super::{Style, Syntax};
use crate::plain::{self, InflateLimit, Unreadable};

type Written = Result<(), Unreadable>;

/// Strings are escaped in pieces of this size, so that the limit is checked in between.
const PIECE_BYTES: usize = 64 << 10;

impl From<Malformed> for Unreadable {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

pub(super) fn value(
    value: &Primitive<'_>,
    style: Style,
    limit: InflateLimit,
) -> Result<String, Unreadable> {
    let mut out = Output {
        text: String::new(),
        bytes_max: limit.converted_bytes_max(),
    };
    match style {
        Style::Described | Style::Amqp | Style::Mqtt => out.json(value)?,
        Style::ActiveMq(transformation) if transformation.syntax == Syntax::Xml => {
            out.xml(value, 0)?;
        }
        Style::ActiveMq(_) => {
            out.put("{")?;
            out.member(value)?;
            out.put("}")?;
        }
    }
    Ok(out.text)
}

/// The name that XStream gives to the type of a value.
fn type_name(value: &Primitive<'_>) -> &'static str {
    match value {
        Primitive::Null => "null",
        Primitive::Bool(_) => "boolean",
        Primitive::Byte(_) => "byte",
        Primitive::Char(_) => "char",
        Primitive::Short(_) => "short",
        Primitive::Int(_) => "int",
        Primitive::Long(_) => "long",
        Primitive::Double(_) => "double",
        Primitive::Float(_) => "float",
        Primitive::Text(_) => "string",
        Primitive::Bytes(_) => "byte-array",
        Primitive::Map(_) => "map",
        Primitive::List(_) => "list",
    }
}

/// Empty for null, maps and lists.
fn scalar<'a>(value: &Primitive<'a>) -> Cow<'a, str> {
    match value {
        Primitive::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
        other => plain::text(other).unwrap_or_default(),
    }
}

/// Escapes the content of a JSON string.
pub(super) fn json_escaped(text: &str) -> String {
    let mut quoted = serde_json::to_string(text).expect("a string is valid JSON");
    quoted.pop();
    quoted.remove(0);
    quoted
}

/// Escapes character data. Control characters become character references, as in XStream.
pub(super) fn xml_escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '&' => escaped.push_str("&amp;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&apos;"),
            '\n' | '\t' => escaped.push(character),
            _ if character.is_control() => {
                escaped.extend(["&#x", &format!("{:x}", u32::from(character)), ";"]);
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

struct Output {
    text: String,
    bytes_max: usize,
}

impl Output {
    fn put(&mut self, text: &str) -> Written {
        if self.text.len() + text.len() > self.bytes_max {
            return Err(Unreadable::TooLarge(self.bytes_max));
        }
        self.text.push_str(text);
        Ok(())
    }

    fn put_all(&mut self, texts: &[&str]) -> Written {
        texts.iter().try_for_each(|text| self.put(text))
    }

    fn escaped(&mut self, mut text: &str, escape: fn(&str) -> String) -> Written {
        while !text.is_empty() {
            let (piece, rest) = text.split_at(text.floor_char_boundary(PIECE_BYTES));
            self.put(&escape(piece))?;
            text = rest;
        }
        Ok(())
    }

    fn quoted(&mut self, text: &str) -> Written {
        self.put("\"")?;
        self.escaped(text, json_escaped)?;
        self.put("\"")
    }

    /// Writes items with commas between them.
    fn separated<T>(
        &mut self,
        items: impl Iterator<Item = Result<T, Malformed>>,
        mut write: impl FnMut(&mut Self, T) -> Written,
    ) -> Written {
        for (index, item) in items.enumerate() {
            self.put(if index == 0 { "" } else { "," })?;
            write(self, item?)?;
        }
        Ok(())
    }

    /// Ordinary JSON: a map is an object, and a list an array.
    fn json(&mut self, value: &Primitive<'_>) -> Written {
        match value {
            Primitive::Null => self.put("null"),
            Primitive::Map(map) => {
                self.put("{")?;
                self.separated(map.clone(), |out, (name, value)| {
                    out.quoted(&name.read())?;
                    out.put(":")?;
                    out.json(&value)
                })?;
                self.put("}")
            }
            Primitive::List(list) => {
                self.put("[")?;
                self.separated(list.clone(), |out, item| out.json(&item))?;
                self.put("]")
            }
            Primitive::Double(number) if !number.is_finite() => self.quoted(&scalar(value)),
            Primitive::Float(number) if !number.is_finite() => self.quoted(&scalar(value)),
            Primitive::Text(_) | Primitive::Char(_) | Primitive::Bytes(_) => {
                self.quoted(&scalar(value))
            }
            _ => self.put(&scalar(value)),
        }
    }

    /// Jettison's JSON for an element: `"int":7`.
    fn member(&mut self, value: &Primitive<'_>) -> Written {
        self.put_all(&["\"", type_name(value), "\":"])?;
        self.content(value)
    }

    fn content(&mut self, value: &Primitive<'_>) -> Written {
        match value {
            Primitive::Map(map) if map.clone().next().is_some() => self.entries(map),
            Primitive::List(list) if list.clone().next().is_some() => self.items(list),
            Primitive::Null | Primitive::Map(_) | Primitive::List(_) => self.put("\"\""),
            _ => self.json(value),
        }
    }

    /// Jettison makes an array of elements with the same name, but only if there are several.
    fn group<T>(
        &mut self,
        name: &str,
        items: impl Iterator<Item = Result<T, Malformed>> + Clone,
        write: impl FnMut(&mut Self, T) -> Written,
    ) -> Written {
        let is_array = items.clone().nth(1).is_some();
        self.put_all(&["\"", name, "\":", if is_array { "[" } else { "" }])?;
        self.separated(items, write)?;
        self.put(if is_array { "]" } else { "" })
    }

    fn entries(&mut self, map: &PrimitiveMap<'_>) -> Written {
        self.put("{")?;
        self.group("entry", map.clone(), |out, (name, value)| {
            let is_text = matches!(value, Primitive::Text(_));
            out.put(if is_text {
                "{\"string\":["
            } else {
                "{\"string\":"
            })?;
            out.quoted(&name.read())?;
            out.put(",")?;
            if is_text {
                out.content(&value)?;
                out.put("]}")
            } else {
                out.member(&value)?;
                out.put("}")
            }
        })?;
        self.put("}")
    }

    fn items(&mut self, list: &PrimitiveList<'_>) -> Written {
        let mut names = Vec::new();
        for item in list.clone() {
            let name = type_name(&item?);
            if !names.contains(&name) {
                names.push(name);
            }
        }
        self.put("{")?;
        self.separated(names.into_iter().map(Ok), |out, name| {
            let items = list.clone();
            let items =
                items.filter(|item| item.as_ref().is_ok_and(|item| type_name(item) == name));
            out.group(name, items, |out, item| out.content(&item))
        })?;
        self.put("}")
    }

    fn xml(&mut self, value: &Primitive<'_>, depth: usize) -> Written {
        let name = type_name(value);
        match value {
            Primitive::Map(map) if map.clone().next().is_some() => {
                self.put("<map>")?;
                for entry in map.clone() {
                    let (key, value) = entry?;
                    self.new_line(depth + 1)?;
                    self.put("<entry>")?;
                    for child in [Primitive::Text(key), value] {
                        self.new_line(depth + 2)?;
                        self.xml(&child, depth + 2)?;
                    }
                    self.new_line(depth + 1)?;
                    self.put("</entry>")?;
                }
                self.new_line(depth)?;
            }
            Primitive::List(list) if list.clone().next().is_some() => {
                self.put("<list>")?;
                for item in list.clone() {
                    self.new_line(depth + 1)?;
                    self.xml(&item?, depth + 1)?;
                }
                self.new_line(depth)?;
            }
            Primitive::Null | Primitive::Map(_) | Primitive::List(_) => {
                return self.put_all(&["<", name, "/>"]);
            }
            _ => {
                self.put_all(&["<", name, ">"])?;
                self.escaped(&scalar(value), xml_escaped)?;
            }
        }
        self.put_all(&["</", name, ">"])
    }

    fn new_line(&mut self, depth: usize) -> Written {
        self.put("\n")?;
        (0..depth).try_for_each(|_| self.put("  "))
    }
}
