//! Decodes an XML file by its byte order mark or its declaration.

use encoding_rs::{Encoding, GB18030, UTF_8, UTF_16BE, UTF_16LE};

use crate::text::utf8_or_latin1;

/// The declaration is at the start of the file, and short.
const DECLARATION_BYTES_MAX: usize = 256;

pub(super) struct Decoded {
    /// With LF line ends.
    pub(super) text: String,
    /// Set if the encoding had to be guessed.
    pub(super) warning: Option<String>,
}

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, String> {
    let (encoding, bytes) = match (Encoding::for_bom(bytes), bytes) {
        (Some((encoding, length)), _) => (encoding, &bytes[length..]),
        (None, [1..=255, 0, 1..=255, 0, ..]) => (UTF_16LE, bytes),
        (None, [0, 1..=255, 0, 1..=255, ..]) => (UTF_16BE, bytes),
        (None, _) => (declared(bytes)?, bytes),
    };
    let strict = |encoding: &'static Encoding| {
        encoding.decode_without_bom_handling_and_without_replacement(bytes)
    };
    let guessed = |name| format!("the file is not valid UTF-8 and was read as {name}");
    let (text, warning) = match strict(encoding) {
        Some(text) => (text.into_owned(), None),
        None if encoding != UTF_8 => {
            return Err(format!("the file is not valid {}", encoding.name()));
        }
        // Editors on Windows save comments in the system's code page, whatever the declaration says.
        None => match strict(GB18030) {
            Some(text) => (text.into_owned(), Some(guessed("GBK"))),
            None => (utf8_or_latin1(bytes), Some(guessed("ISO-8859-1"))),
        },
    };
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    Ok(Decoded { text, warning })
}

fn declared(bytes: &[u8]) -> Result<&'static Encoding, String> {
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_BYTES_MAX)]);
    let label = start.trim_start().strip_prefix("<?xml").and_then(|rest| {
        let (_, value) = rest.split("?>").next()?.split_once("encoding")?;
        value.split(['"', '\'']).nth(1)
    });
    let Some(label) = label else {
        return Ok(UTF_8);
    };
    match Encoding::for_label_no_replacement(label.as_bytes()) {
        // A declaration that is readable as ASCII is not UTF-16.
        Some(encoding) => Ok(encoding.output_encoding()),
        None => Err(format!("the encoding {label:?} is unknown")),
    }
}
