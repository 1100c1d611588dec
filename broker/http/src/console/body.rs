//! Presents a message body: as text, as indented JSON, or as a hex dump.

use std::fmt::Write;

use replicamq_proto::admin::v1 as wire;
use serde::de::IgnoredAny;

use super::text;

/// Deeper JSON is shown as plain text, because indentation grows with the square of the depth.
const JSON_DEPTH_MAX: usize = 32;

const HEX_BYTES_MAX: usize = 4_096;
const PREVIEW_CHARS_MAX: usize = 120;

/// A piece of JSON, with the whitespace before it and its CSS class.
#[derive(Debug)]
pub(super) struct Token {
    pub(super) space: String,
    pub(super) class: &'static str,
    pub(super) text: String,
}

/// The forms in which a body can be shown. Those that do not apply are empty.
#[derive(Debug, Default)]
pub(super) struct Views {
    pub(super) json: Vec<Token>,
    pub(super) text: String,
    pub(super) hex: String,
    /// A view shows only the start of the body.
    pub(super) is_partial: bool,
}

impl Views {
    pub(super) fn of(body: &wire::Body) -> Self {
        let content = as_text(body).unwrap_or_default();
        let is_json = !body.is_truncated && content.trim_start().starts_with(['{', '[']);
        let json = is_json.then(|| indent_json(content)).flatten();
        let mut json = json.unwrap_or_default();
        for token in &mut json {
            token.text = text::multiline(&token.text);
        }
        Self {
            json,
            text: text::multiline(content),
            hex: hex_dump(&body.data[..body.data.len().min(HEX_BYTES_MAX)]),
            is_partial: body.is_truncated || body.data.len() > HEX_BYTES_MAX,
        }
    }
}

/// One line for the list of messages.
pub(super) fn preview(body: &wire::Body) -> String {
    let line = if let Some(content) = as_text(body) {
        content.split_whitespace().collect::<Vec<_>>().join(" ")
    } else if body.entries.is_empty() {
        let bytes = body.data.iter().map(|byte| format!("{byte:02x}"));
        bytes.collect::<Vec<_>>().join(" ")
    } else {
        let entries = body.entries.iter();
        let entries = entries.map(|entry| format!("{}={}", entry.name, entry.value));
        entries.collect::<Vec<_>>().join(", ")
    };
    text::shortened(&line, PREVIEW_CHARS_MAX)
}

/// STOMP clients that set `content-length` send their text as bytes, so printable UTF-8 counts as text.
fn as_text(body: &wire::Body) -> Option<&str> {
    if !body.text.is_empty() {
        return Some(&body.text);
    }
    let chunk = body.data.utf8_chunks().next()?;
    let (valid, rest) = (chunk.valid(), body.data.len() - chunk.valid().len());
    let is_utf8 = rest == 0 || body.is_truncated && rest < 4;
    let is_printable = valid.chars().all(|c| !c.is_control() || c.is_whitespace());
    (is_utf8 && is_printable).then_some(valid)
}

/// Changes only whitespace, so that numbers, escapes, duplicate keys and their order stay as they were sent.
fn indent_json(json: &str) -> Option<Vec<Token>> {
    serde_json::from_str::<IgnoredAny>(json).ok()?;
    let (mut tokens, mut depth) = (Vec::<Token>::new(), 0_usize);
    let mut rest = json.trim_ascii();
    while !rest.is_empty() {
        let (text, after) = rest.split_at(token_length(rest));
        rest = after.trim_ascii_start();
        let before = tokens.last().map_or("", |token| token.text.as_str());
        let (opened, closes) = (matches!(before, "{" | "["), matches!(text, "}" | "]"));
        depth = depth + usize::from(opened) - usize::from(closes);
        if depth > JSON_DEPTH_MAX {
            return None;
        }
        let space = match before {
            ":" => " ".to_owned(),
            _ if before == "," || opened != closes => format!("\n{}", "  ".repeat(depth)),
            _ => String::new(),
        };
        let class = match text.as_bytes()[0] {
            b'"' if rest.starts_with(':') => "key",
            b'"' => "string",
            b'{' | b'}' | b'[' | b']' | b',' | b':' => "",
            _ => "literal",
        };
        let text = text.to_owned();
        tokens.push(Token { space, class, text });
    }
    Some(tokens)
}

/// The length of the first token of valid JSON.
fn token_length(json: &str) -> usize {
    let bytes = json.as_bytes();
    if bytes[0] != b'"' {
        let ends = |byte: &u8| b"{}[],: \t\r\n".contains(byte);
        return bytes.iter().position(ends).unwrap_or(bytes.len()).max(1);
    }
    let mut at = 1;
    while bytes[at] != b'"' {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    at + 1
}

fn hex_dump(data: &[u8]) -> String {
    let mut dump = String::new();
    for (row, bytes) in data.chunks(16).enumerate() {
        let halves = bytes.chunks(8).map(|half| {
            let digits = half.iter().map(|byte| format!("{byte:02x}"));
            digits.collect::<Vec<_>>().join(" ")
        });
        let digits = halves.collect::<Vec<_>>().join("  ");
        let printable = |byte: &u8| match byte {
            b' '..=b'~' => char::from(*byte),
            _ => '.',
        };
        let characters: String = bytes.iter().map(printable).collect();
        writeln!(dump, "{:08x}  {digits:<48}  {characters}", row * 16).expect("a string grows");
    }
    dump
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn indented(json: &str) -> Option<String> {
        let tokens = indent_json(json)?.into_iter();
        Some(tokens.map(|token| token.space + &token.text).collect())
    }

    #[test]
    fn indentation_keeps_numbers_and_duplicate_keys() {
        let json = r#" {"a":1.10,"a":[12345678901234567890123,{}],"\"":"\\"} "#;
        let expected = "{\n  \"a\": 1.10,\n  \"a\": [\n    12345678901234567890123,\n    {}\n  ],\n  \"\\\"\": \"\\\\\"\n}";
        assert_eq!(indented(json).unwrap(), expected);
        assert_eq!(indented(&("[".repeat(99) + &"]".repeat(99))), None);
    }

    #[test]
    fn random_input_is_refused_or_keeps_its_value() {
        let pieces = [
            "{",
            "}",
            "[",
            "]",
            "[",
            "]",
            ",",
            ":",
            "\"",
            "\\",
            " ",
            "\n",
            "é",
            "-1e5",
            "0",
            "null",
            "\"a\":",
            "\"[,\\\"\"",
        ];
        let mut random = StdRng::seed_from_u64(26);
        let mut valid = 0;
        for _ in 0..20_000 {
            let length = random.random_range(0..7);
            let inner = (0..length).map(|_| *pieces.choose(&mut random).unwrap());
            let json = format!("[{}]", inner.collect::<String>());
            let value = |json: &str| serde_json::from_str::<serde_json::Value>(json).ok();
            let pretty = indented(&json);
            assert_eq!(pretty.as_deref().and_then(value), value(&json), "{json}");
            valid += usize::from(pretty.is_some());
        }
        assert!(valid > 1000);
    }
}
