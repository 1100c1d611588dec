//! Reads the text files that users write, and names the cause when an editor saved one in an unusable form.
//!
//! Error messages never quote the file's content, because it may be a secret.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The byte order mark, which Windows editors put at the start of a UTF-8 file.
pub const BOM: &str = "\u{feff}";

/// Why a file cannot be used as text.
#[derive(Debug)]
pub enum TextError {
    Unreadable(io::Error),
    TooLarge(u64),
    Utf16,
    /// With the number of the first invalid line.
    NotUtf8(usize),
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => error.fmt(f),
            Self::TooLarge(limit) => write!(f, "the file is larger than {limit} bytes"),
            Self::Utf16 => f.write_str("the text is encoded as UTF-16"),
            Self::NotUtf8(line) => write!(f, "line {line} is not valid UTF-8"),
        }
    }
}

impl TextError {
    /// The remedy for an encoding error; `otherwise` for all other errors.
    pub fn hint_or(&self, otherwise: &'static str) -> &'static str {
        match self {
            Self::Utf16 | Self::NotUtf8(_) => "save it as UTF-8",
            Self::Unreadable(_) | Self::TooLarge(_) => otherwise,
        }
    }
}

/// Reads a UTF-8 file of at most `bytes_max` bytes. A byte order mark is kept.
pub fn read_text(path: &Path, bytes_max: u64) -> Result<String, TextError> {
    decode_text(read_bytes(path, bytes_max)?)
}

/// Reads a Java properties file: UTF-8, UTF-16 with a byte order mark, or else ISO 8859-1. Byte order marks are removed.
pub fn read_java_text(path: &Path, bytes_max: u64) -> Result<String, TextError> {
    let bytes = read_bytes(path, bytes_max)?;
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        _ if is_utf16(&bytes) => None,
        _ => Some(utf8_or_latin1(&bytes)),
    };
    Ok(text.ok_or(TextError::Utf16)?.replace(BOM, ""))
}

/// Reads a file as ISO 8859-1, like Java's `Properties.load`.
pub fn read_latin1(path: &Path, bytes_max: u64) -> Result<String, TextError> {
    Ok(read_bytes(path, bytes_max)?
        .into_iter()
        .map(char::from)
        .collect())
}

/// Decodes UTF-8, or ISO 8859-1 if the bytes are not UTF-8.
pub fn utf8_or_latin1(bytes: &[u8]) -> String {
    let latin1 = |_| bytes.iter().copied().map(char::from).collect();
    str::from_utf8(bytes).map_or_else(latin1, str::to_owned)
}

pub(super) fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else {
        return None;
    };
    let characters = char::decode_utf16(pairs.iter().copied().map(unit));
    characters.map(Result::ok).collect()
}

pub(super) fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, TextError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes))
        .map_err(TextError::Unreadable)?;
    if bytes.len() as u64 > bytes_max {
        return Err(TextError::TooLarge(bytes_max));
    }
    Ok(bytes)
}

/// Checks that `bytes` are UTF-8 text.
pub fn decode_text(bytes: Vec<u8>) -> Result<String, TextError> {
    if is_utf16(&bytes) {
        return Err(TextError::Utf16);
    }
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        TextError::NotUtf8(valid.split(|byte| *byte == b'\n').count())
    })
}

/// Whether `bytes` start with the byte order mark of UTF-16.
pub fn has_utf16_bom(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Also recognizes UTF-16 without a byte order mark, if it starts with two Latin characters.
pub fn is_utf16(bytes: &[u8]) -> bool {
    has_utf16_bom(bytes)
        || matches!(
            bytes,
            [1..=255, 0, 1..=255, 0, ..] | [0, 1..=255, 0, 1..=255, ..]
        )
}

/// Removes whitespace and byte order marks from both ends.
pub fn trim_text(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || BOM.contains(c))
}

/// Splits at LF, CRLF and CR.
pub fn text_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('\r'))
}

/// Names a character that is invisible, or that looks like an ASCII character, with its replacement.
pub(super) fn lookalike(c: char) -> Option<(String, &'static str)> {
    let (name, hint) = match c {
        '\u{a0}' | '\u{202f}' => ("a no-break space", "replace it with an ordinary space"),
        '\u{feff}' => ("a byte order mark", "delete it"),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' => {
            ("an invisible character", "delete it")
        }
        '\u{2018}'..='\u{201f}' | '«' | '»' => {
            ("a typographic quote", "replace it with a straight quote")
        }
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", "replace it with -"),
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", "replace it with its ASCII form"),
        c if c.is_whitespace() && !c.is_ascii() => {
            ("a non-ASCII space", "replace it with an ordinary space")
        }
        _ => return None,
    };
    Some((format!("{name} (U+{:04X})", u32::from(c)), hint))
}

/// Names any character for an error message.
pub(super) fn describe(c: char) -> String {
    match lookalike(c) {
        Some((name, _)) => name,
        None if c == ' ' => "a space".to_owned(),
        None => format!("`{}`", c.escape_debug()),
    }
}

/// Splits a URI option into its name and value. The `amp;` of an option copied from XML is ignored.
pub fn split_option(option: &str) -> Result<(&str, &str), String> {
    let option = option.strip_prefix("amp;").unwrap_or(option).trim();
    if let Some((name, value)) = option.split_once('=') {
        return Ok((name.trim(), value.trim()));
    }
    Err(match option.split_once([':', ' ']) {
        Some((name, value)) => {
            let value = value.trim();
            format!("the option `{option}` has no equals sign: write {name}={value}")
        }
        None => format!("the option `{option}` has no value: write {option}=…"),
    })
}
