//! OpenWire's texts, which are in Java's modified UTF-8.

use bytes::{BufMut, BytesMut};
use replicamq_core::modified_utf8;
pub(crate) use replicamq_core::modified_utf8::encode;

use super::write::put_back;

/// The text, if it is one. Plain UTF-8 is taken, too; half a surrogate pair becomes U+FFFD.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    if let Ok(text) = str::from_utf8(bytes) {
        return Some(text.to_owned());
    }
    let (text, is_valid) = modified_utf8::decode(bytes);
    is_valid.then_some(text)
}

/// Whether each character is one byte, and the text the same in ASCII.
pub(super) fn is_ascii(text: &str) -> bool {
    text.is_ascii() && memchr::memchr(0, text.as_bytes()).is_none()
}

/// Appends a text behind its length in two bytes; what has no room there is cut.
pub(super) fn put_short(text: &str, bytes_max: usize, out: &mut BytesMut) {
    let at = out.len();
    out.put_u16(0);
    encode(fitting(text, bytes_max), out);
    let length = u16::try_from(out.len() - at - 2).expect("it was made to fit");
    put_back(out, at, length.to_be_bytes());
}

/// Appends a text behind its length in four bytes. One that is not UTF-8 is given as it is.
pub(crate) fn put_long(text: &[u8], out: &mut BytesMut) {
    let at = out.len();
    out.put_u32(0);
    match str::from_utf8(text) {
        Ok(text) => encode(text, out),
        Err(_) => out.put_slice(text),
    }
    let length = i32::try_from(out.len() - at - 4).expect("no frame is so large");
    put_back(out, at, length.to_be_bytes());
}

/// Whether the encoded text takes at most `bytes_max` bytes.
pub(crate) fn fits(text: &str, bytes_max: usize) -> bool {
    fitting(text, bytes_max).len() == text.len()
}

/// As much of a text as takes no more than so many bytes: none of ours takes twice its own length.
fn fitting(text: &str, bytes_max: usize) -> &str {
    if text.len() <= bytes_max / 2 {
        return text;
    }
    let mut bytes = 0;
    let end = text.char_indices().find_map(|(at, character)| {
        bytes += match character {
            '\0' => 2,
            '\u{10000}'.. => 6,
            other => other.len_utf8(),
        };
        (bytes > bytes_max).then_some(at)
    });
    end.and_then(|end| text.get(..end)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encoded(text: &str) -> BytesMut {
        let mut out = BytesMut::new();
        encode(text, &mut out);
        out
    }

    #[test]
    fn each_unit_stands_by_itself() {
        for (text, bytes) in [
            ("", &b""[..]),
            ("a\u{7f}", b"a\x7f"),
            ("\0", b"\xc0\x80"),
            ("ü中", b"\xc3\xbc\xe4\xb8\xad"),
            ("😀", b"\xed\xa0\xbd\xed\xb8\x80"),
        ] {
            assert_eq!(encoded(text), bytes);
            assert_eq!(decode(bytes).as_deref(), Some(text));
        }
        assert_eq!(decode("😀".as_bytes()).as_deref(), Some("😀"));
    }

    #[test]
    fn what_is_no_text_is_told_from_half_a_character() {
        assert_eq!(decode(b"\xed\xa0\xbdx").as_deref(), Some("\u{fffd}x"));
        for bytes in [&b"\xff"[..], b"a\x80", b"\xc3", b"\xe4\xb8", b"\xe4\xb8a"] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn only_ascii_without_nul_is_ascii() {
        assert!(is_ascii("") && is_ascii("a\u{7f}"));
        assert!(!is_ascii("a\0") && !is_ascii("ü"));
    }

    proptest! {
        #[test]
        fn every_text_comes_back(text in ".*") {
            let bytes = encoded(&text);
            prop_assert!(bytes.len() <= 2 * text.len());
            prop_assert_eq!(decode(&bytes), Some(text));
        }

        #[test]
        fn as_much_fits_as_can(text in "[a\0ü中😀]{0,12}", bytes_max in 0..40_usize) {
            let kept = fitting(&text, bytes_max);
            prop_assert!(text.starts_with(kept));
            prop_assert!(encoded(kept).len() <= bytes_max);
            if let Some(next) = text[kept.len()..].chars().next() {
                let more = format!("{kept}{next}");
                prop_assert!(encoded(&more).len() > bytes_max);
            }
        }
    }
}
