//! The encoding that an XML declaration or the `charset` of a media type names.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The declaration is at the start of the document, and short.
const DECLARATION_BYTES_MAX: usize = 256;

/// The label of the encoding that an XML document declares. `None` if it declares none or starts with a byte order mark.
pub fn declared_xml_encoding(bytes: &[u8]) -> Option<&str> {
    // Appendix F of XML 1.0: without a byte order mark, the declaration's first characters give the byte order.
    let rest = match bytes {
        [b'<', 0, b'?', 0, ..] => return Some(UTF_16LE.name()),
        [0, b'<', 0, b'?', ..] => return Some(UTF_16BE.name()),
        _ => bytes.trim_ascii_start().strip_prefix(b"<?xml")?,
    };
    let start = &rest[..rest.len().min(DECLARATION_BYTES_MAX)];
    let declaration = str::from_utf8(start.split(|byte| *byte == b'>').next()?).ok()?;
    let (_, value) = declaration.split_once("encoding")?;
    let label = value.split(['"', '\'']).nth(1)?;
    // A declaration that is readable as ASCII is not UTF-16, whatever it says.
    let encoding = Encoding::for_label(label.as_bytes());
    let is_utf16 = encoding == Some(UTF_16LE) || encoding == Some(UTF_16BE);
    Some(if is_utf16 { UTF_8.name() } else { label })
}

/// The character encoding of an HTTP request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Charset {
    /// ISO 8859-1 itself. In `encoding_rs`, as in browsers, its label means Windows-1252.
    Latin1,
    Other(&'static Encoding),
}

impl Charset {
    /// Reads a label as Java does. `None` if the encoding is unknown.
    pub fn for_label(label: &str) -> Option<Self> {
        Some(match label.to_ascii_lowercase().as_str() {
            "iso-8859-1" => Self::Latin1,
            "utf-16" => Self::Other(UTF_16BE),
            // Clients that declare ASCII often send UTF-8.
            "us-ascii" => Self::Other(UTF_8),
            _ => Self::Other(Encoding::for_label_no_replacement(label.as_bytes())?),
        })
    }

    /// Removes a byte order mark, and returns the encoding that it stands for.
    pub fn take_bom(bytes: &mut Vec<u8>) -> Option<Self> {
        let (encoding, length) = Encoding::for_bom(bytes)?;
        bytes.drain(..length);
        Some(Self::Other(encoding))
    }

    /// Whether ASCII characters are single bytes with their usual values.
    pub fn is_ascii_compatible(self) -> bool {
        match self {
            Self::Latin1 => true,
            Self::Other(encoding) => encoding.is_ascii_compatible(),
        }
    }

    /// `None` if the bytes are not valid in this encoding. UTF-8 is not copied.
    pub fn decode(self, bytes: Vec<u8>) -> Option<String> {
        match self {
            Self::Latin1 => Some(decode_latin1(&bytes)),
            Self::Other(encoding) if encoding == UTF_8 => String::from_utf8(bytes).ok(),
            Self::Other(encoding) => encoding
                .decode_without_bom_handling_and_without_replacement(&bytes)
                .map(Cow::into_owned),
        }
    }
}

/// Decodes ISO 8859-1, in which every byte is a character.
pub fn decode_latin1(bytes: &[u8]) -> String {
    encoding_rs::mem::decode_latin1(bytes).into_owned()
}

/// For HTTP headers and parameters, which name no encoding: browsers and Java send ISO 8859-1, and curl sends UTF-8.
pub fn utf8_or_latin1(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| decode_latin1(bytes), str::to_owned)
}
