//! Decodes the beginning of a stored body for display, without reading or inflating the rest.

use std::borrow::Cow;

use miniz_oxide::inflate::stream::{InflateState, inflate};
use miniz_oxide::{DataFormat, MZFlush, MZStatus};
use replicamq_core::{BodyKind, Content, MessageView, Text, Transcoder, header};
use replicamq_proto::store::v1::Message;

use crate::amqp;
use crate::session::for_bytes;

/// The length that precedes an OpenWire text, and deflated bytes.
const LENGTH_BYTES: usize = 4;

/// Covers zlib's header and a block's Huffman tables.
const DEFLATE_OVERHEAD_BYTES: usize = 1024;

const INFLATE_STEP_BYTES: usize = 32 << 10;

/// The beginning of a body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preview {
    /// A STOMP text that is not UTF-8 counts as bytes.
    pub kind: BodyKind,
    /// UTF-8 for a text or a blob's URL, OpenWire primitives for a map or stream, and otherwise the bytes.
    pub content: Vec<u8>,
    /// The size of the whole content. For a compressed map, stream or object that was not inflated to its end, it is
    /// only a lower bound.
    pub length: u64,
    /// Whether `content` is incomplete.
    pub is_truncated: bool,
}

impl Preview {
    /// Converts the chunks of a stored body to its content. `None` if the body can only be decoded as a whole.
    pub fn transcoder(message: &Message) -> Option<Transcoder> {
        for_bytes(message).map(|(conversion, _)| Transcoder::new(conversion))
    }

    /// How many stored bytes [`Self::of`] needs for `bytes_max` of content.
    pub fn stored_bytes_needed(message: &Message, bytes_max: usize) -> usize {
        let view = MessageView::new(message);
        let has_length = matches!(view.body_kind(), BodyKind::Text | BodyKind::Bytes);
        match (view.is_compressed(), bytes_max) {
            (true, 0) if has_length => DEFLATE_OVERHEAD_BYTES,
            (_, 0) => 0,
            // AMQP sections are decoded as a whole.
            _ if message.encoded_body => usize::MAX,
            // Deflate spends at most 9 bits on a byte.
            (true, _) => bytes_max + bytes_max / 8 + DEFLATE_OVERHEAD_BYTES,
            (false, _) => bytes_max + LENGTH_BYTES,
        }
    }

    /// `stored` is the message's body, or the beginning of its chunks. A malformed body is shown as far as it is readable.
    pub fn of(message: &Message, stored: &[u8], bytes_max: usize) -> Self {
        let view = MessageView::new(message);
        let external = message.external_body.as_deref();
        let stored_length = external.map_or(stored.len() as u64, |body| body.length);
        let mut kind = view.body_kind();
        let (content, length): (Cow<'_, [u8]>, u64) = match (kind, view.content()) {
            (BodyKind::Empty, _) => (Cow::Borrowed(&[]), 0),
            (BodyKind::Blob, _) => {
                let url = view.header(header::BLOB_URL).unwrap_or_default();
                (url.as_bytes().into(), url.len() as u64)
            }
            (BodyKind::Text, Content::Plain(_)) => {
                if !external.map_or_else(|| str::from_utf8(stored).is_ok(), |body| body.is_utf8) {
                    kind = BodyKind::Bytes;
                }
                (stored.into(), stored_length)
            }
            (_, Content::Amqp(_)) if (stored.len() as u64) < stored_length => {
                (Cow::Borrowed(&[]), stored_length)
            }
            (_, Content::Amqp(_)) => {
                let content = amqp::message::decode_body(stored, view.body_type());
                let length = content.len() as u64;
                (content, length)
            }
            _ if view.is_compressed() => {
                let (content, length) = decompress(kind, stored, bytes_max);
                let length = length.unwrap_or(stored_length.max(content.len() as u64 + 1));
                (content.into(), length)
            }
            (BodyKind::Text, Content::OpenWire { .. }) => {
                let (text, length) = java_text(stored);
                (text, external.map_or(length, |body| body.converted_length))
            }
            _ => (stored.into(), stored_length),
        };
        let mut shown = prefix(&content, bytes_max);
        if matches!(kind, BodyKind::Text | BodyKind::Blob) {
            shown = shown
                .utf8_chunks()
                .next()
                .map_or(&[], |chunk| chunk.valid().as_bytes());
        }
        Self {
            kind,
            content: shown.to_vec(),
            length,
            is_truncated: (shown.len() as u64) < length,
        }
    }
}

/// The beginning of a compressed body's content, and its length if that is known.
fn decompress(kind: BodyKind, stored: &[u8], bytes_max: usize) -> (Vec<u8>, Option<u64>) {
    if stored.is_empty() {
        return (Vec::new(), Some(0));
    }
    if kind == BodyKind::Bytes {
        let (length, deflated) = split_length(stored);
        let (bytes, _) = inflate_prefix(deflated, bytes_max.min(length));
        return (bytes, Some(length as u64));
    }
    if kind == BodyKind::Text {
        let (content, _) = inflate_prefix(stored, bytes_max + LENGTH_BYTES);
        let (text, length) = java_text(&content);
        return (text.into_owned(), Some(length));
    }
    // One more byte tells a body of exactly this size from a longer one.
    let (content, is_whole) = inflate_prefix(stored, bytes_max + 1);
    let length = is_whole.then_some(content.len() as u64);
    (content, length)
}

/// Converts a length and modified UTF-8, which may be cut short, to UTF-8 and the length of the whole text.
fn java_text(content: &[u8]) -> (Cow<'_, [u8]>, u64) {
    let (length, text) = split_length(content);
    let is_whole = text.len() >= length;
    let text = match Text(prefix(text, length)).read() {
        Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
        Cow::Owned(text) if is_whole => Cow::Owned(text.into_bytes()),
        Cow::Owned(text) => {
            let uncut = text.trim_end_matches(char::REPLACEMENT_CHARACTER);
            Cow::Owned(uncut.as_bytes().to_vec())
        }
    };
    let length = if is_whole { text.len() } else { length };
    (text, length as u64)
}

fn prefix(bytes: &[u8], most: usize) -> &[u8] {
    bytes.get(..most).unwrap_or(bytes)
}

/// A negative length stands for null.
fn split_length(bytes: &[u8]) -> (usize, &[u8]) {
    let split = bytes.split_first_chunk::<LENGTH_BYTES>();
    split.map_or((0, &[]), |(length, rest)| {
        (i32::from_be_bytes(*length).try_into().unwrap_or(0), rest)
    })
}

/// Inflates up to `bytes_max` bytes, and tells whether the stream ended there.
fn inflate_prefix(mut deflated: &[u8], bytes_max: usize) -> (Vec<u8>, bool) {
    let mut state = InflateState::new_boxed(DataFormat::Zlib);
    let mut output = Vec::new();
    while output.len() < bytes_max {
        let start = output.len();
        output.resize(bytes_max.min(start + INFLATE_STEP_BYTES), 0);
        let space = output.get_mut(start..).unwrap_or_default();
        let step = inflate(&mut state, deflated, space, MZFlush::None);
        deflated = deflated.get(step.bytes_consumed..).unwrap_or_default();
        output.truncate(start + step.bytes_written);
        if step.status != Ok(MZStatus::Ok) || step.bytes_consumed + step.bytes_written == 0 {
            return (output, step.status == Ok(MZStatus::StreamEnd));
        }
    }
    (output, false)
}

#[cfg(test)]
mod tests {
    use miniz_oxide::deflate::compress_to_vec_zlib;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};
    use replicamq_proto::store::v1::{BodyType, ExternalBody, Format};

    use super::*;
    use crate::local::tests::build;
    use crate::local::{Body, Parts};

    /// The message as a JMS client sends it.
    fn sent(body: Body, is_compressed: bool) -> Message {
        let parts = Parts {
            destination: "q".to_owned(),
            body,
            ..Parts::default()
        };
        let (mut message, _) = build(parts).unwrap();
        if is_compressed {
            let length = i32::try_from(message.body.len()).unwrap().to_be_bytes();
            let is_bytes = message.body_type() == BodyType::Bytes;
            let prefix = if is_bytes { &length[..] } else { &[] };
            message.body = [prefix, &compress_to_vec_zlib(&message.body, 6)]
                .concat()
                .into();
            message.compressed = true;
        }
        message
    }

    proptest! {
        #![proptest_config(Config { cases: 64, rng_seed: RngSeed::Fixed(26), ..Config::default() })]

        #[test]
        fn a_text_is_cut_at_a_character(text in "[aé\0😀]{0,40}", is_compressed: bool, bytes_max in 0..300usize) {
            let message = sent(text.as_str().into(), is_compressed);
            let preview = Preview::of(&message, &message.body, bytes_max);
            let shown = String::from_utf8(preview.content).unwrap();
            prop_assert!(text.starts_with(&shown) && shown.len() <= bytes_max);
            prop_assert_eq!(preview.is_truncated, shown != text);
            prop_assert!(bytes_max < 2 * text.len() || shown == text);
        }

        #[test]
        fn the_needed_part_of_chunked_bytes_suffices(
            bytes in prop::collection::vec(any::<u8>(), 0..4000), is_compressed: bool, bytes_max in 0..5000usize,
        ) {
            let mut message = sent(bytes.clone().into(), is_compressed);
            let mut stored = std::mem::take(&mut message.body);
            let length = stored.len() as u64;
            message.external_body = Some(Box::new(ExternalBody { length, ..ExternalBody::default() }));
            stored.truncate(Preview::stored_bytes_needed(&message, bytes_max));
            let preview = Preview::of(&message, &stored, bytes_max);
            prop_assert_eq!(preview.content, prefix(&bytes, bytes_max));
            prop_assert_eq!(preview.length, bytes.len() as u64);
        }

        #[test]
        fn any_body_stays_within_the_limit(body: Vec<u8>, body_type in 0..8, compressed: bool, bytes_max in 0..50usize) {
            for format in [Format::Stomp, Format::Openwire] {
                let message = Message { format: format.into(), body_type, compressed, ..Message::default() };
                prop_assert!(Preview::of(&message, &body, bytes_max).content.len() <= bytes_max);
            }
        }
    }

    #[test]
    fn a_compressed_map_is_whole_only_if_it_fits() {
        let body = || Body::Map([("key".to_owned(), "value".into())].into());
        let (plain, message) = (sent(body(), false).body, sent(body(), true));
        let whole = Preview::of(&message, &message.body, plain.len());
        assert_eq!(
            (&whole.content[..], whole.is_truncated),
            (&plain[..], false)
        );
        assert!(Preview::of(&message, &message.body, plain.len() - 1).is_truncated);
    }
}
