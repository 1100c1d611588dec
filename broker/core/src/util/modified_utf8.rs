//! Java's modified UTF-8: each UTF-16 unit is encoded by itself, and NUL takes two bytes.
//!
//! Most texts are the same in UTF-8, and are copied as they are. `simd_cesu8` takes five times as long for those, and cannot
//! encode half a surrogate pair.

use bytes::BufMut;

/// Appends a text.
pub fn encode(text: &str, out: &mut impl BufMut) {
    // Without an early exit, the compiler vectorizes the scan.
    let is_same = |so_far: bool, byte: u8| so_far & (1..0xf0).contains(&byte);
    if text.bytes().fold(true, is_same) {
        out.put_slice(text.as_bytes());
        return;
    }
    for unit in text.encode_utf16() {
        encode_unit(unit, out);
    }
}

/// Appends one UTF-16 unit, which may be half of a surrogate pair.
pub fn encode_unit(unit: u16, out: &mut impl BufMut) {
    let [high, low] = unit.to_be_bytes();
    let (middle, last) = ((high & 0x0f) << 2 | low >> 6, 0x80 | low & 0x3f);
    match unit {
        1..=0x7f => out.put_u8(low),
        0 | 0x80..=0x7ff => out.put_slice(&[0xc0 | middle, last]),
        0x800.. => out.put_slice(&[0xe0 | high >> 4, 0x80 | middle, last]),
    }
}

/// Returns the text, and whether Java would accept the bytes. Invalid bytes and unpaired surrogates become U+FFFD.
///
/// A caller that also accepts plain UTF-8 must try that first.
pub fn decode(mut bytes: &[u8]) -> (String, bool) {
    let low = |byte: &u8| u16::from(byte & 0x3f);
    let mut is_valid = true;
    let units = std::iter::from_fn(|| {
        let unit;
        (unit, bytes) = match bytes {
            [] => return None,
            [one @ 0..=0x7f, rest @ ..] => (u16::from(*one), rest),
            [one @ 0xc0..=0xdf, two @ 0x80..=0xbf, rest @ ..] => (low(one) << 6 | low(two), rest),
            [
                one @ 0xe0..=0xef,
                two @ 0x80..=0xbf,
                three @ 0x80..=0xbf,
                rest @ ..,
            ] => (low(one) << 12 | low(two) << 6 | low(three), rest),
            [_, rest @ ..] => {
                is_valid = false;
                (0xfffd, rest)
            }
        };
        Some(unit)
    });
    let characters = char::decode_utf16(units);
    let text = characters.map(|it| it.unwrap_or(char::REPLACEMENT_CHARACTER));
    (text.collect(), is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_byte_does_not_swallow_the_next_characters() {
        assert_eq!(decode(b"caf\xe9 au"), ("caf\u{fffd} au".to_owned(), false));
    }
}
