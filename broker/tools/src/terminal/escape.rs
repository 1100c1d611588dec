//! Makes text from clients harmless on a terminal: it cannot start a line, move the cursor or reorder its neighbours.
//!
//! The escapes are those of JSON and TOML, so escaping a line of either format keeps its value.

use std::borrow::Cow;
use std::fmt::Write;

/// Control characters, line and paragraph separators, and bidirectional controls.
pub fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(
            c,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Escapes text for use within one line.
pub fn escape(text: &str) -> Cow<'_, str> {
    escape_where(text, is_unsafe)
}

/// Escapes the characters that `select` picks, all of which must be below U+10000.
pub fn escape_where(text: &str, select: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&select) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            c if !select(c) => escaped.push(c),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            c => write!(escaped, "\\u{:04x}", u32::from(c)).expect("a string grows"),
        }
    }
    Cow::Owned(escaped)
}

/// Escapes a message body. Line ends and tabs are kept, and bytes that are not UTF-8 become `\xNN`.
pub(super) fn escape_body(body: &[u8]) -> String {
    let mut escaped = String::with_capacity(body.len());
    for chunk in body.utf8_chunks() {
        let text = chunk.valid().replace("\r\n", "\n");
        escaped.push_str(&escape_where(&text, |c| {
            is_unsafe(c) && !matches!(c, '\n' | '\t')
        }));
        for byte in chunk.invalid() {
            write!(escaped, "\\x{byte:02x}").expect("a string grows");
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_escaped_and_all_scripts_are_kept() {
        assert_eq!(
            escape("app\nSECOND \x1b[31m\u{9b}\u{202e}\u{2066}\t"),
            r"app\nSECOND \u001b[31m\u009b\u202e\u2066\t"
        );
        let ordinary = "队列 é مرحبا می\u{200c}خواهم C:\\x";
        assert_eq!(escape(ordinary), ordinary);
    }

    #[test]
    fn escaped_json_keeps_its_value() {
        let every_character: String = ('\0'..='\u{ffff}').flat_map(|c| ['\\', c]).collect();
        let json = serde_json::to_string(&every_character).unwrap();
        let escaped = escape(&json);
        assert!(!escaped.contains(is_unsafe));
        assert!(serde_json::from_str::<String>(&escaped).unwrap() == every_character);
    }

    #[test]
    fn a_body_keeps_its_lines() {
        assert_eq!(
            escape_body(b"a\tb\r\nc\n\x1b[2J\rd\x9b"),
            "a\tb\nc\n\\u001b[2J\\rd\\x9b"
        );
    }
}
