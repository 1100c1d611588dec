//! Converts a text body between UTF-8 and Java's modified UTF-8, one chunk at a time.
//!
//! The two differ in NUL, which Java writes as two bytes, and in characters beyond U+FFFF, which it writes
//! as two surrogates of three bytes each. Invalid bytes pass through.

/// The length that precedes the text of an OpenWire message.
const LENGTH_BYTES: usize = 4;
const REPLACEMENT: &[u8] = "\u{fffd}".as_bytes();

/// The conversion that a stored body needs for a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conversion {
    /// Nothing.
    None,
    /// UTF-8 becomes modified UTF-8.
    ToModifiedUtf8,
    /// A length and modified UTF-8 become UTF-8.
    ToUtf8,
}

/// Applies a [`Conversion`] to the chunks of one body, in order.
#[derive(Debug, Clone)]
pub struct Transcoder {
    conversion: Conversion,
    /// The start of a character that the previous chunk cut off.
    carry: Vec<u8>,
    /// How much of the text is still to come, once its length has been read.
    remaining: Option<usize>,
}

/// The result of converting the bytes at one position.
enum Step {
    /// The chunk ends inside a character.
    Incomplete,
    /// So many bytes were converted.
    Done(usize),
}

impl Transcoder {
    /// Starts at the beginning of a body.
    pub fn new(conversion: Conversion) -> Self {
        Self {
            conversion,
            carry: Vec::new(),
            remaining: None,
        }
    }

    /// Passes the converted chunk to `emit`, in pieces. The first chunk must hold an OpenWire text's length.
    pub fn convert(&mut self, chunk: &[u8], is_last: bool, emit: &mut impl FnMut(&[u8])) {
        let to_utf8 = self.conversion == Conversion::ToUtf8;
        let chunk = match self.conversion {
            Conversion::None => return emit(chunk),
            Conversion::ToModifiedUtf8 => chunk,
            Conversion::ToUtf8 => self.text_in(chunk),
        };
        let mut joined = std::mem::take(&mut self.carry);
        let mut rest = if joined.is_empty() {
            chunk
        } else {
            joined.extend_from_slice(chunk);
            &joined
        };
        loop {
            let special = if to_utf8 {
                memchr::memchr2(0xc0, 0xed, rest)
            } else {
                rest.iter().position(|byte| !(1..0xf0).contains(byte))
            };
            let Some(at) = special else {
                return emit(rest);
            };
            emit(&rest[..at]);
            rest = &rest[at..];
            let step = if to_utf8 {
                decode(rest, is_last, emit)
            } else {
                encode(rest, is_last, emit)
            };
            match step {
                Step::Done(bytes) => rest = &rest[bytes..],
                Step::Incomplete => return self.carry = rest.to_vec(),
            }
        }
    }

    /// The part of a chunk that lies within the announced text. A negative length is Java's null.
    fn text_in<'a>(&mut self, mut chunk: &'a [u8]) -> &'a [u8] {
        let remaining = self.remaining.get_or_insert_with(|| {
            let (length, text) = chunk
                .split_first_chunk()
                .unwrap_or((&[0; LENGTH_BYTES], &[]));
            chunk = text;
            usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0)
        });
        let taken = chunk.len().min(*remaining);
        *remaining -= taken;
        &chunk[..taken]
    }
}

/// Converts the NUL or four-byte character at the start of `bytes`.
fn encode(bytes: &[u8], is_last: bool, emit: &mut impl FnMut(&[u8])) -> Step {
    if bytes[0] == 0 {
        emit(&[0xc0, 0x80]);
        return Step::Done(1);
    }
    let Some(text) = bytes.get(..4).and_then(|four| str::from_utf8(four).ok()) else {
        if bytes.len() < 4 && !is_last {
            return Step::Incomplete;
        }
        emit(&bytes[..1]);
        return Step::Done(1);
    };
    for unit in text.encode_utf16() {
        let [high, low] = unit.to_be_bytes();
        emit(&[
            0xed,
            0x80 | (high & 0x0f) << 2 | low >> 6,
            0x80 | low & 0x3f,
        ]);
    }
    Step::Done(4)
}

/// Converts the sequence at the start of `bytes`, which may be a NUL or a surrogate.
fn decode(bytes: &[u8], is_last: bool, emit: &mut impl FnMut(&[u8])) -> Step {
    if bytes.len() < 6 && !is_last {
        return Step::Incomplete;
    }
    if bytes.starts_with(&[0xc0, 0x80]) {
        emit(&[0]);
        return Step::Done(2);
    }
    let Some(first) = surrogate(bytes) else {
        emit(&bytes[..1]);
        return Step::Done(1);
    };
    let units = std::iter::once(first).chain(surrogate(&bytes[3..]));
    if let Some(Ok(character)) = char::decode_utf16(units).next() {
        emit(character.encode_utf8(&mut [0; 4]).as_bytes());
        Step::Done(6)
    } else {
        emit(REPLACEMENT);
        Step::Done(3)
    }
}

fn surrogate(bytes: &[u8]) -> Option<u16> {
    let [0xed, middle @ 0xa0..=0xbf, low @ 0x80..=0xbf, ..] = *bytes else {
        return None;
    };
    Some(0xd000 | u16::from(middle & 0x3f) << 6 | u16::from(low & 0x3f))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn converted(conversion: Conversion, body: &[u8], chunk_bytes: usize) -> Vec<u8> {
        let (mut transcoder, mut output) = (Transcoder::new(conversion), Vec::new());
        let mut chunks = body.chunks(chunk_bytes).peekable();
        while let Some(chunk) = chunks.next() {
            let is_last = chunks.peek().is_none();
            transcoder.convert(chunk, is_last, &mut |piece| output.extend_from_slice(piece));
        }
        output
    }

    fn with_length(text: &[u8]) -> Vec<u8> {
        [&u32::try_from(text.len()).unwrap().to_be_bytes(), text].concat()
    }

    #[test]
    fn nul_and_supplementary_characters_take_javas_form() {
        let java = b"a\xc0\x80\xed\xa0\xbd\xed\xb8\x80\xed\x95\x9c";
        let text = "a\0😀한".as_bytes();
        assert_eq!(converted(Conversion::ToModifiedUtf8, text, 4), java);
        assert_eq!(converted(Conversion::ToUtf8, &with_length(java), 4), text);
    }

    #[test]
    fn half_a_surrogate_pair_is_replaced_and_a_null_text_is_empty() {
        let half = with_length(b"\xed\xa0\xbdx");
        assert_eq!(
            converted(Conversion::ToUtf8, &half, 5),
            "\u{fffd}x".as_bytes()
        );
        assert_eq!(
            converted(Conversion::ToUtf8, b"\xff\xff\xff\xffrest", 5),
            b""
        );
    }

    proptest! {
        #[test]
        fn every_text_round_trips_in_any_chunks(text in "[a\0ü한😀]{0,20}", chunk_bytes in 4..12_usize) {
            let java = converted(Conversion::ToModifiedUtf8, text.as_bytes(), chunk_bytes);
            let back = converted(Conversion::ToUtf8, &with_length(&java), chunk_bytes);
            prop_assert_eq!(back, text.as_bytes());
        }

        #[test]
        fn the_result_for_any_bytes_does_not_depend_on_the_chunks(
            bytes in prop::collection::vec(prop::sample::select(&b"a\0\x80\x9f\xa0\xb0\xc0\xed\xf0\xff"[..]), 0..30),
            chunk_bytes in 4..12_usize,
        ) {
            let body = with_length(&bytes);
            for conversion in [Conversion::ToModifiedUtf8, Conversion::ToUtf8] {
                prop_assert_eq!(converted(conversion, &body, chunk_bytes), converted(conversion, &body, 100));
            }
        }
    }
}
