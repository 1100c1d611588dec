//! Frames as text: `2: transfer[0 7 #1] value"body"` is a transfer on channel 2, with a payload.
//!
//! `_` is null, `:a` a symbol, `#1` a binary of eight bytes, `{…}` a map, `[…]` a list or array, and a name before
//! a value is its descriptor. Channel 0 needs no prefix.

use bytes::{BufMut, BytesMut};

use crate::amqp::frame::{self, Frame};
use crate::amqp::types::{Descriptor, Items, Reader, Value, Writer};

const NAMES: &str = "10 open 11 begin 12 attach 13 flow 14 transfer 15 disposition 16 detach 17 end 18 close \
    1d error 23 received 24 accepted 25 rejected 26 released 27 modified 28 source 29 target 2b delete-on-close \
    30 coordinator 31 declare 32 discharge 33 declared 34 in-transaction 40 sasl-mechanisms 41 sasl-init \
    42 sasl-challenge 43 sasl-response 44 sasl-outcome 70 header 73 properties 77 value 99 unknown \
    468c00000003 no-local 468c00000004 selector";

fn names() -> impl Iterator<Item = (u64, &'static str)> {
    let mut words = NAMES.split(' ');
    std::iter::from_fn(move || Some((u64::from_str_radix(words.next()?, 16).ok()?, words.next()?)))
}

/// Encodes one frame for each line.
pub(crate) fn encode(frames: &str) -> BytesMut {
    let mut out = BytesMut::new();
    for line in frames
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        let numbered = line
            .split_once(": ")
            .and_then(|(number, rest)| Some((number.parse().ok()?, rest)));
        let (channel, text) = numbered.unwrap_or((0, line));
        let start = out.len();
        out.put_slice(&[0, 0, 0, 0, 2, text.starts_with("sasl").into()]);
        out.put_u16(channel);
        put_values(&mut { text }, &mut Writer::new(&mut out));
        frame::finish(&mut out, start);
    }
    out
}

/// Encodes values up to the end of the text or of their list.
fn put_values(text: &mut &str, writer: &mut Writer<'_>) {
    loop {
        let mut chars = text.trim_start().chars();
        let first = chars.next();
        let (all, rest) = (text.trim_start(), chars.as_str());
        *text = rest;
        match first {
            None | Some(']' | '}') => return,
            Some('[') => writer.list(|items| put_values(text, items)),
            Some('{') => writer.map(|items| put_values(text, items)),
            Some(quote @ ('"' | '\'')) => {
                let (string, rest) = rest.split_once(quote).expect("a string ends");
                *text = rest;
                match quote {
                    '"' => writer.string(string),
                    _ => writer.binary(string.as_bytes()),
                }
            }
            Some(_) => {
                let (word, rest) = all.split_at(
                    all.find([' ', '[', ']', '}', '"', '\''])
                        .unwrap_or(all.len()),
                );
                *text = rest;
                put_word(word, writer);
                continue;
            }
        };
    }
}

fn put_word(word: &str, writer: &mut Writer<'_>) {
    if let Some(symbol) = word.strip_prefix(':') {
        writer.symbol(symbol);
    } else if let Some(number) = word.strip_prefix('#') {
        writer.binary(&number.parse::<u64>().expect("it is a number").to_be_bytes());
    } else if let Ok(number) = word.parse::<u32>() {
        writer.uint(number);
    } else if let Ok(flag) = word.parse() {
        writer.bool(flag);
    } else if word == "_" {
        writer.null();
    } else {
        let (code, _) = names()
            .find(|(_, name)| *name == word)
            .expect("the name is known");
        writer.described(code);
    }
}

/// A frame without its payload, and the payload. Panics if the performative is malformed.
pub(super) fn render(frame: &Frame) -> (String, &[u8]) {
    if frame.body.is_empty() {
        return ("heartbeat".to_owned(), &[]);
    }
    let mut reader = Reader::new(&frame.body);
    let value = reader.value().expect("a performative is valid");
    value.validate().expect("its fields are valid");
    let text = match frame.channel {
        0 => show(value),
        channel => format!("{channel}: {}", show(value)),
    };
    (text, reader.rest())
}

pub(crate) fn show(value: Value<'_>) -> String {
    let all = |items: Items<'_>| items.flatten().map(show).collect::<Vec<_>>().join(" ");
    match value {
        Value::Null => "_".to_owned(),
        Value::Bool(flag) => flag.to_string(),
        Value::String(text) => format!("\"{text}\""),
        Value::Symbol(text) => format!(":{text}"),
        Value::Binary(bytes) => match bytes.try_into() {
            // The epoch in the upper half of a delivery's tag is left out.
            Ok(number) => format!("#{}", u64::from_be_bytes(number) & 0xffff_ffff),
            Err(_) => format!("'{}'", bytes.escape_ascii()),
        },
        Value::List(items) | Value::Array(items) => format!("[{}]", all(items)),
        Value::Map(items) => format!("{{{}}}", all(items)),
        Value::Described(described) => {
            let name = names().find(|(code, _)| described.descriptor == Descriptor::Code(*code));
            let value = described.value().expect("a described value is valid");
            format!("{}{}", name.map_or("?", |(_, name)| name), show(value))
        }
        other => other
            .integer::<i128>()
            .map_or_else(|| format!("{other:?}"), |it| it.to_string()),
    }
}
