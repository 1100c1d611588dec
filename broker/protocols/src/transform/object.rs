//! The Java serialization of a single string. Any other stream is opaque.

use bytes::{BufMut, Bytes, BytesMut};
use replicamq_core::Text;

use crate::openwire::text;
use crate::plain::Unreadable;

/// The magic number and version of a serialization stream.
const STREAM: [u8; 4] = [0xac, 0xed, 0, 5];
const STRING: u8 = 0x74;
const LONG_STRING: u8 = 0x7c;

/// ActiveMQ's Java client writes this after the object.
const RESET: u8 = 0x79;

/// The string in the body of an object message; `None` if the message has no object.
pub(super) fn string(content: &[u8]) -> Result<Option<Text<'_>>, Unreadable> {
    if content.is_empty() {
        return Ok(None);
    }
    only_string(content).map(Some).ok_or(Unreadable::Opaque)
}

fn only_string(content: &[u8]) -> Option<Text<'_>> {
    let (length, rest) = match content.strip_prefix(&STREAM)? {
        [STRING, rest @ ..] => {
            let (length, rest) = rest.split_first_chunk()?;
            (u16::from_be_bytes(*length).into(), rest)
        }
        [LONG_STRING, rest @ ..] => {
            let (length, rest) = rest.split_first_chunk()?;
            (u64::from_be_bytes(*length).try_into().ok()?, rest)
        }
        _ => return None,
    };
    let (text, after) = rest.split_at_checked(length)?;
    matches!(after, [] | [RESET]).then_some(Text(text))
}

/// The body of an object message that holds this string.
pub(super) fn serialize(string: &str) -> Bytes {
    let mut encoded = BytesMut::new();
    text::encode(string, &mut encoded);
    let mut body = BytesMut::from(&STREAM[..]);
    if let Ok(length) = u16::try_from(encoded.len()) {
        body.put_u8(STRING);
        body.put_u16(length);
    } else {
        body.put_u8(LONG_STRING);
        body.put_u64(encoded.len() as u64);
    }
    body.put_slice(&encoded);
    body.freeze()
}
