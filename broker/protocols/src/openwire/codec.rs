//! Frames: a length, a type, and what stands behind them.
//!
//! Both ends begin plain, loose and without a cache, with one `WireFormatInfo`; from the second frame on what
//! they have agreed upon holds, in either direction.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use replicamq_core::CHUNK_BYTES;

use super::Structure;
use super::chunked::Chunked;
use super::format::{Terms, WireFormat};
use super::read::{ELEMENTS_MAX, Reader};
use super::received::Received;
use super::sent::Sent;
use super::shortened::{self, Missing, Shortened};
use super::structure::Encode;
use super::violation::{Fault, Violation};
use super::write::{Bits, Writer, put_back};
use crate::session::{Chunk, WHOLE_FRAME_BYTES_MAX};

/// What the first frame may take; most take 300 bytes.
const OPENING_BYTES_MAX: usize = 8 * 1024;

/// Bodies of frames up to this length are copied out of the read buffer. Those of a longer one share its
/// memory: that saves the copy, but keeps the whole buffer alive for as long as the message waits.
const COPY_BYTES_MAX: usize = 4 * 1024;

const SIZE_BYTES: usize = 4;

/// Reads what one peer sends.
#[derive(Debug)]
pub struct Decoder {
    format: WireFormat,
    frame_bytes_max: usize,
    /// A larger one with a message, up to this, is read without the bodies.
    shortened_bytes_max: usize,
    received: Option<Received>,
    /// How long the frame at hand is, with its size; 0 if that is not known.
    wanted: usize,
    /// The frame at hand, if it is too large.
    shortened: Option<Shortened>,
    missing: Option<Missing>,
    /// See [`Decoder::for_server`].
    is_server: bool,
    /// The frame at hand, while chunks are cut from its content.
    chunked: Option<Chunked>,
    /// How much content was cut from the frame at hand, or from the last one.
    chunked_bytes: usize,
    /// Whether the frame at hand is to be cut has been decided; what is left of it is read as a whole.
    is_whole: bool,
    /// The limit on the list elements of one frame.
    pub(super) elements_max: usize,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            format: WireFormat::PLAIN,
            frame_bytes_max: OPENING_BYTES_MAX,
            shortened_bytes_max: 0,
            received: None,
            wanted: 0,
            shortened: None,
            missing: None,
            is_server: false,
            chunked: None,
            chunked_bytes: 0,
            is_whole: false,
            elements_max: ELEMENTS_MAX,
        }
    }
}

impl Decoder {
    /// A decoder that never holds a frame larger than a message. The content of a large message, except for its
    /// end, must be taken with [`Decoder::take_chunk`].
    pub(super) fn for_server() -> Self {
        Self {
            is_server: true,
            ..Self::default()
        }
    }

    /// From the next frame on this holds.
    pub fn agree(&mut self, terms: &Terms) {
        self.format = terms.format();
        self.frame_bytes_max = terms.frame_bytes_max;
        self.shortened_bytes_max = shortened::FRAME_BYTES_MAX;
        self.received = terms.cache.map(Received::new);
    }

    /// From the next frame on they may be so long.
    pub(crate) fn allow_frames(&mut self, bytes_max: usize) {
        self.frame_bytes_max = bytes_max;
    }

    /// The next chunk of the frame at hand, after [`Decoder::decode`] has found no whole frame.
    pub(super) fn take_chunk(&mut self, input: &mut BytesMut) -> Option<Chunk> {
        self.chunked.as_mut()?.take(input)
    }

    /// How much of the last message's content was taken as chunks.
    pub(super) fn chunked_bytes(&self) -> usize {
        self.chunked_bytes
    }

    /// How many bytes the input must hold before another call makes sense, where that is known.
    pub fn wanted(&self) -> usize {
        self.wanted
    }

    /// What the last structure lacks, if it is a message whose frame was too large.
    pub(crate) fn missing(&self) -> Option<Missing> {
        self.missing
    }

    /// The next whole frame, taken from the front of the input. After a violation the stream cannot be
    /// read any further.
    pub fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Structure>, Violation> {
        // The end of every read comes here. The general path moves a large result several times.
        if input.is_empty() && !self.is_whole && self.shortened.is_none() {
            (self.missing, self.chunked_bytes, self.wanted) = (None, 0, 0);
            return Ok(None);
        }
        let decoded = self.next(input);
        if !matches!(decoded, Ok(None)) {
            self.is_whole = false;
        }
        decoded
    }

    fn next(&mut self, input: &mut BytesMut) -> Result<Option<Structure>, Violation> {
        self.missing = None;
        if !self.is_whole {
            self.chunked_bytes = 0;
        }
        loop {
            self.wanted = 0;
            if let Some(frame) = self.chunked.take_if(|frame| !frame.has_more()) {
                self.chunked_bytes = frame.taken_bytes;
                frame.restore(input);
            }
            if self.chunked.is_some() {
                self.wanted = CHUNK_BYTES;
                return Ok(None);
            }
            if let Some(frame) = self.shortened.take() {
                return self.decode_shortened(frame, input);
            }
            let Some((size, rest)) = input.split_first_chunk::<SIZE_BYTES>() else {
                return Ok(None);
            };
            let length = self.length(i32::from_be_bytes(*size))?;
            let may_chunk = self.is_server && !self.is_whole;
            if may_chunk && length > CHUNK_BYTES && length <= self.frame_bytes_max {
                if rest.len() < CHUNK_BYTES {
                    self.wanted = SIZE_BYTES + CHUNK_BYTES;
                    return Ok(None);
                }
                self.chunked = Chunked::begin(self.format, length, input);
                self.is_whole = true;
                continue;
            }
            if length > self.frame_bytes_max || self.is_server && length > WHOLE_FRAME_BYTES_MAX {
                input.advance(SIZE_BYTES);
                self.shortened = Some(Shortened::new(length));
                continue;
            }
            if rest.len() < length {
                self.wanted = SIZE_BYTES + length;
                return Ok(None);
            }
            input.advance(SIZE_BYTES);
            let (structure, left) = if length > COPY_BYTES_MAX {
                let frame = input.split_to(length).freeze();
                self.read(&frame, Some(&frame))?
            } else {
                let frame = input.get(..length).unwrap_or_default();
                let read = self.read(frame, None)?;
                input.advance(length);
                read
            };
            if left > 0 {
                return Err(Fault::LeftOver { bytes: left }.into());
            }
            if structure.is_some() {
                return Ok(structure);
            }
        }
    }

    /// The length of a frame of which something can be made.
    fn length(&self, bytes: i32) -> Result<usize, Fault> {
        let limit = self.frame_bytes_max;
        let length = usize::try_from(bytes).ok();
        let length = length.filter(|length| *length <= limit.max(self.shortened_bytes_max));
        let bytes = bytes.into();
        length.ok_or(Fault::FrameTooLarge { bytes, limit })
    }

    /// Reads on in a frame that is too large. Without another command than a message both sides would have
    /// different things in mind.
    fn decode_shortened(
        &mut self,
        mut frame: Shortened,
        input: &mut BytesMut,
    ) -> Result<Option<Structure>, Violation> {
        let too_large = frame.too_large(self.frame_bytes_max);
        while frame.take(input) {
            let Some((whole, missing)) = frame.whole() else {
                if frame.leave_out(self.format) {
                    continue;
                }
                return Err(too_large.into());
            };
            let (message @ Some(Structure::Message(_)), 0) = self.read(whole, None)? else {
                return Err(too_large.into());
            };
            self.missing = Some(missing);
            return Ok(message);
        }
        self.shortened = Some(frame);
        Ok(None)
    }

    /// The structure of a frame, and how many bytes are left behind it.
    fn read(
        &mut self,
        frame: &[u8],
        shared: Option<&Bytes>,
    ) -> Result<(Option<Structure>, usize), Violation> {
        let mut reader = Reader::new(self.format, frame);
        reader.shared = shared;
        reader.elements_max = self.elements_max;
        reader.received = self.received.as_mut();
        let structure = reader.frame()?;
        Ok((structure, reader.rest.len()))
    }
}

/// Writes to one peer.
#[derive(Debug)]
pub struct Encoder {
    format: WireFormat,
    frame_bytes_max: usize,
    sent: Option<Sent>,
    bits: Bits,
    /// How many bytes the booleans of the last frame took: those of the next one are often as many.
    gap: usize,
    /// How many bytes of the last frame follow the place of an external body, if it lacks one.
    pub(super) tail_bytes: Option<usize>,
}

impl Default for Encoder {
    fn default() -> Self {
        Self {
            format: WireFormat::PLAIN,
            frame_bytes_max: OPENING_BYTES_MAX,
            sent: None,
            bits: Bits::default(),
            gap: 0,
            tail_bytes: None,
        }
    }
}

/// The peer would not take the frame, and break off.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a frame of {bytes} bytes would exceed the negotiated limit of {limit}")]
pub struct TooLarge {
    pub bytes: usize,
    pub limit: usize,
}

impl Encoder {
    /// From the next frame on this holds.
    pub fn agree(&mut self, terms: &Terms) {
        self.format = terms.format();
        self.frame_bytes_max = terms.frame_bytes_max;
        self.sent = terms.cache.map(Sent::new);
    }

    /// Appends a frame. One that would be too large is not written.
    pub fn encode(&mut self, structure: &impl Encode, out: &mut BytesMut) -> Result<(), TooLarge> {
        let start = out.len();
        if let Some(sent) = &mut self.sent {
            sent.sweep();
        }
        out.put_i32(0);
        out.put_u8(structure.code());
        self.bits.clear();
        let gap = if self.format.tight { self.gap } else { 0 };
        out.put_bytes(0, gap);
        let fields = out.len();
        let mut writer = Writer {
            format: self.format,
            out,
            bits: &mut self.bits,
            sent: self.sent.as_mut(),
            external: None,
        };
        structure.write(&mut writer);
        let external = writer.external;
        self.tail_bytes = external.map(|(at, _)| out.len() - at);
        if self.format.tight {
            self.gap = self.bits.put_before(fields, gap, out);
        }
        let bytes = out.len() - start - SIZE_BYTES + external.map_or(0, |(_, length)| length);
        let limit = self.frame_bytes_max;
        let size = i32::try_from(bytes).ok().filter(|_| bytes <= limit);
        let Some(size) = size else {
            out.truncate(start);
            if let Some(sent) = &mut self.sent {
                sent.forget();
            }
            return Err(TooLarge { bytes, limit });
        };
        put_back(out, start, size.to_be_bytes());
        Ok(())
    }
}
