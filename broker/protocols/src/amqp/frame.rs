//! Protocol headers and frame boundaries (OASIS AMQP 1.0, sections 2.2 and 2.3).

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::error::{Error, condition};
use super::types::Writer;

pub(super) const AMQP_HEADER: [u8; 8] = *b"AMQP\x00\x01\x00\x00";
pub(super) const SASL_HEADER: [u8; 8] = *b"AMQP\x03\x01\x00\x00";
pub(super) const HEARTBEAT: [u8; 8] = [0, 0, 0, 8, 2, 0, 0, 0];

/// Every peer accepts frames of this size.
pub(super) const FRAME_BYTES_MIN: u32 = 512;

pub(super) const AMQP: u8 = 0;
pub(super) const SASL: u8 = 1;

#[derive(Debug)]
pub(super) struct Frame {
    pub(super) kind: u8,
    pub(super) channel: u16,
    /// Empty in a heartbeat.
    pub(super) body: Bytes,
}

/// The declared size of the frame at the front of the input, or 0 until that has arrived.
pub(super) fn size(input: &[u8]) -> usize {
    let size = input.first_chunk().copied().map(u32::from_be_bytes);
    size.unwrap_or(0) as usize
}

/// Takes the first frame if it is complete. An invalid header is reported before the body arrives.
pub(super) fn split(input: &mut BytesMut, bytes_max: usize) -> Result<Option<Frame>, Error> {
    let Some(&[_, _, _, _, words, kind, high, low]) = input.first_chunk() else {
        return Ok(None);
    };
    let (size, offset) = (size(input), usize::from(words) * 4);
    if size > bytes_max {
        let text = format!("a frame of {size} bytes exceeds the maximum frame size of {bytes_max}");
        return Err(Error::new(condition::FRAMING_ERROR, text));
    }
    if offset < HEARTBEAT.len() || offset > size {
        let text = format!("a frame of {size} bytes cannot have its body at offset {offset}");
        return Err(Error::new(condition::FRAMING_ERROR, text));
    }
    if input.len() < size {
        return Ok(None);
    }
    input.advance(offset);
    Ok(Some(Frame {
        kind,
        channel: u16::from_be_bytes([high, low]),
        body: input.split_to(size - offset).freeze(),
    }))
}

/// Appends a frame without a payload.
pub(super) fn put(
    write: &mut BytesMut,
    channel: u16,
    descriptor: u64,
    fields: impl FnOnce(&mut Writer<'_>),
) {
    let start = write.len();
    let is_sasl = descriptor >= super::descriptor::SASL_MECHANISMS;
    write.put_slice(&[0, 0, 0, 0, 2, if is_sasl { SASL } else { AMQP }]);
    write.put_u16(channel);
    Writer::new(write).composite(descriptor, fields);
    finish(write, start);
}

/// Sets the size of the frame at `start` so that it ends with the buffer.
pub(super) fn finish(write: &mut BytesMut, start: usize) {
    let size = u32::try_from(write.len() - start).unwrap_or(u32::MAX);
    if let Some(place) = write.get_mut(start..start + 4) {
        place.copy_from_slice(&size.to_be_bytes());
    }
}
