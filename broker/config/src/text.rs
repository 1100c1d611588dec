//! Reads the text files that users write, and names the cause when an editor saved one in an unusable form.
//!
//! A file is UTF-8 unless a byte order mark or its format's own declaration says otherwise. Bytes that do not decode are
//! ignored in a comment, and refused elsewhere. Error messages never quote the file's content, because it may be a secret.

mod charset;
pub mod comments;
mod properties;
#[cfg(test)]
mod tests;

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

pub use self::charset::{Charset, declared_xml_encoding, decode_latin1, utf8_or_latin1};
use self::comments::Comments;
pub use self::properties::{Property, decode_properties, is_quoted, parse_properties};

/// The byte order mark, which Windows editors put at the start of a UTF-8 file.
pub const BOM: &str = "\u{feff}";

/// Why a file cannot be used as text. Lines are counted from 1.
#[derive(Debug)]
pub enum TextError {
    Unreadable(io::Error),
    TooLarge(u64),
    /// With the label in an XML declaration.
    UnknownEncoding(String),
    Undecodable {
        line: usize,
        encoding: &'static str,
    },
    Nul {
        line: usize,
    },
    /// In a Java properties file.
    InvalidEscape {
        line: usize,
    },
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => error.fmt(f),
            Self::TooLarge(limit) => write!(f, "the file is larger than {limit} bytes"),
            Self::UnknownEncoding(label) => write!(f, "the encoding {label:?} is unknown"),
            Self::Undecodable { line, encoding } => {
                write!(f, "line {line} is not valid {encoding}")
            }
            Self::Nul { line } => write!(
                f,
                "line {line} has a NUL character, as in a binary file or in UTF-16 without a byte order mark"
            ),
            Self::InvalidEscape { line } => write!(f, "line {line} has an invalid \\u escape"),
        }
    }
}

impl std::error::Error for TextError {}

impl TextError {
    /// The remedy for a fault in the content. `None` if the file could not be read.
    fn hint(&self) -> Option<&'static str> {
        match self {
            Self::UnknownEncoding(_) | Self::Undecodable { .. } | Self::Nul { .. } => {
                Some("save it as UTF-8")
            }
            Self::InvalidEscape { .. } => {
                Some("write a backslash as \\\\, and other characters as they are in UTF-8")
            }
            Self::Unreadable(_) | Self::TooLarge(_) => None,
        }
    }

    /// The remedy for a fault in the content; `otherwise` for all other errors.
    pub fn hint_or(&self, otherwise: &'static str) -> &'static str {
        self.hint().unwrap_or(otherwise)
    }

    /// The problem, followed by the remedy for a fault in the content.
    pub fn with_hint(&self) -> String {
        match self.hint() {
            Some(hint) => format!("{self}; {hint}"),
            None => self.to_string(),
        }
    }
}

/// Reads a file of at most `bytes_max` bytes.
pub fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, TextError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes))
        .map_err(TextError::Unreadable)?;
    if bytes.len() as u64 > bytes_max {
        return Err(TextError::TooLarge(bytes_max));
    }
    Ok(bytes)
}

/// Reads a file of at most `bytes_max` bytes with [`decode_text`].
pub fn read_text(path: &Path, bytes_max: u64, comments: Comments) -> Result<String, TextError> {
    decode_text(&read_bytes(path, bytes_max)?, comments)
}

/// Like [`read_text`], but keeps the byte order marks of UTF-8. They are part of a ZooKeeper password, and they pad the
/// first name in a users file.
pub fn read_text_with_bom(
    path: &Path,
    bytes_max: u64,
    comments: Comments,
) -> Result<String, TextError> {
    let bytes = read_bytes(path, bytes_max)?;
    let (starts, _) = bytes.as_chunks::<{ BOM.len() }>();
    let marks = starts.iter().take_while(|it| *it == BOM.as_bytes()).count();
    Ok(BOM.repeat(marks) + &decode_text(&bytes, comments)?)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, and removes the mark. Undecodable bytes in a comment become U+FFFD.
pub fn decode_text(bytes: &[u8], comments: Comments) -> Result<String, TextError> {
    decode(bytes, UTF_8, comments)
}

/// Like [`decode_text`], but follows the XML declaration. The result has LF line ends.
pub(crate) fn decode_xml(bytes: &[u8]) -> Result<String, TextError> {
    let label = declared_xml_encoding(bytes).unwrap_or(UTF_8.name());
    let encoding = Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or_else(|| TextError::UnknownEncoding(label.to_owned()))?;
    let text = decode(bytes, encoding, comments::xml)?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn decode(
    bytes: &[u8],
    declared: &'static Encoding,
    comments: Comments,
) -> Result<String, TextError> {
    let (text, encoding, has_errors) = declared.decode(bytes);
    // A tool that adds a byte order mark does not always look for an existing one.
    let text = text.trim_start_matches(BOM);
    let is_fault = |c| c == '\0' || has_errors && c == char::REPLACEMENT_CHARACTER;
    if text.contains(is_fault) {
        let comments = comments(text);
        let is_in_comment = |at: usize| {
            let next = comments.partition_point(|comment| comment.end <= at);
            comments.get(next).is_some_and(|it| it.contains(&at))
        };
        let mut faults = text.match_indices(is_fault);
        if let Some((at, fault)) = faults.find(|(at, _)| !is_in_comment(*at)) {
            let line = text_lines(&text[..at + fault.len()]).count();
            let encoding = encoding.name();
            return Err(match fault {
                "\0" => TextError::Nul { line },
                _ => TextError::Undecodable { line, encoding },
            });
        }
    }
    Ok(text.to_owned())
}

/// Whether `bytes` start with the byte order mark of UTF-16.
pub fn has_utf16_bom(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8)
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
