//! Converts between XML character data and OpenWire's modified UTF-8.
//!
//! XStream writes control characters, including NUL, as character references and reads them back, although XML 1.0
//! forbids that.

use replicamq_core::modified_utf8;

/// The code point of a character reference or of a predefined entity, given without `&` and `;`.
pub(super) fn resolve(reference: &str) -> Option<u32> {
    let (digits, radix) = match reference {
        "amp" => return Some('&'.into()),
        "lt" => return Some('<'.into()),
        "gt" => return Some('>'.into()),
        "quot" => return Some('"'.into()),
        "apos" => return Some('\''.into()),
        _ => match reference.strip_prefix("#x") {
            Some(digits) => (digits, 16),
            None => (reference.strip_prefix('#')?, 10),
        },
    };
    let point = u32::from_str_radix(digits, radix).ok()?;
    (point <= char::MAX.into()).then_some(point)
}

/// Appends character data as modified UTF-8. Returns `None` for an invalid reference.
pub(super) fn unescape(mut data: &str, out: &mut Vec<u8>) -> Option<()> {
    let is_special = |byte: u8| byte == b'&' || byte == 0 || byte >= 0xf0;
    while let Some(at) = data.bytes().position(is_special) {
        let (plain, rest) = data.split_at_checked(at)?;
        out.extend_from_slice(plain.as_bytes());
        let mut characters = rest.chars();
        let point;
        (point, data) = match characters.next()? {
            '&' => {
                let (reference, rest) = characters.as_str().split_once(';')?;
                (resolve(reference)?, rest)
            }
            other => (other.into(), characters.as_str()),
        };
        match char::from_u32(point) {
            Some(character) => modified_utf8::encode(character.encode_utf8(&mut [0; 4]), out),
            // XStream writes each half of a surrogate pair as a reference.
            None => modified_utf8::encode_unit(u16::try_from(point).ok()?, out),
        }
    }
    out.extend_from_slice(data.as_bytes());
    Some(())
}

/// Appends modified UTF-8 as character data. Invalid bytes and unpaired surrogates become U+FFFD.
pub(super) fn escape(bytes: &[u8], out: &mut String) {
    let decoded;
    let text = if let Ok(text) = str::from_utf8(bytes) {
        text
    } else {
        (decoded, _) = modified_utf8::decode(bytes);
        &decoded
    };
    for character in text.chars() {
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            // A parser would turn a literal carriage return into a line feed.
            '\0'..='\x08' | '\x0b'..='\x1f' | '\x7f'..='\u{9f}' | '\u{fffe}' | '\u{ffff}' => {
                out.push_str("&#");
                out.push_str(&u32::from(character).to_string());
                out.push(';');
            }
            other => out.push(other),
        }
    }
}
