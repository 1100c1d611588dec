//! Values to bytes, loose and tight, in one pass.
//!
//! The tight encoding has all its booleans before the first byte, and how many they are is known at the
//! end: see `codec.rs` for the gap that is left for them.

use bytes::{BufMut, BytesMut};

use super::format::WireFormat;
use super::sent::Sent;
use super::structure::{Encode, may_be_marshalled};
use super::text;
use super::{BaseCommand, Name, Throwable};

/// The tight encoding reads the length of a text as a signed number.
pub(crate) const TEXT_BYTES_MAX: usize = 32_766;

/// The booleans of a tight frame, from the lowest bit of each byte to the highest.
#[derive(Debug, Default)]
pub(super) struct Bits {
    pub(super) bytes: Vec<u8>,
    /// In the last byte; 0 if it is full, or there is none.
    used: u8,
}

impl Bits {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.used = 0;
    }

    fn push(&mut self, bit: bool) {
        if self.used == 0 {
            self.bytes.push(0);
        }
        if let Some(last) = self.bytes.last_mut() {
            *last |= u8::from(bit) << self.used;
        }
        self.used = (self.used + 1) % 8;
    }

    /// Puts the booleans and their length into the gap that was left for them before the fields, and moves
    /// these if it is too small or too large. Tells how large it had to be.
    pub(super) fn put_before(&self, fields: usize, gap: usize, out: &mut BytesMut) -> usize {
        let count = u16::try_from(self.bytes.len()).expect("no list of ours is so long");
        let [high, low] = count.to_be_bytes();
        let length: &[u8] = match count {
            0..64 => &[low],
            64..256 => &[0xc0, low],
            256.. => &[0x80, high, low],
        };
        let wanted = length.len() + self.bytes.len();
        let (start, end) = (fields - gap, out.len());
        if wanted != gap {
            out.resize(end.max(end + wanted - gap), 0);
            out.copy_within(fields..end, start + wanted);
            out.truncate(end + wanted - gap);
        }
        for (to, from) in out
            .iter_mut()
            .skip(start)
            .zip(length.iter().chain(&self.bytes))
        {
            *to = *from;
        }
        wanted
    }
}

/// Writes what stands behind the type of a frame.
#[derive(Debug)]
pub struct Writer<'a> {
    pub(super) format: WireFormat,
    pub(super) out: &'a mut BytesMut,
    pub(super) bits: &'a mut Bits,
    pub(super) sent: Option<&'a mut Sent>,
    /// Where in `out` an external body belongs, and its length.
    pub(super) external: Option<(usize, usize)>,
}

impl Writer<'_> {
    /// Whether the peer knows what came and went with these versions.
    pub(super) fn speaks(&self, since: u8, until: u8) -> bool {
        (since..=until).contains(&self.format.version)
    }

    /// `BufMut`'s methods call `memcpy` even for one byte.
    #[inline]
    fn put<const N: usize>(&mut self, bytes: [u8; N]) {
        self.out.extend_from_slice(&bytes);
    }

    pub(super) fn bool(&mut self, value: bool) {
        if self.format.tight {
            self.bits.push(value);
        } else {
            self.put([value.into()]);
        }
    }

    pub(super) fn byte(&mut self, value: i8) {
        self.put(value.to_be_bytes());
    }

    pub(super) fn int(&mut self, value: i32) {
        self.put(value.to_be_bytes());
    }

    pub(super) fn long(&mut self, value: i64) {
        if !self.format.tight {
            self.put(value.to_be_bytes());
            return;
        }
        let short = u16::try_from(value);
        let (high, low) = match (short, u32::try_from(value)) {
            (Ok(0), _) => (false, false),
            (Ok(short), _) => {
                self.put(short.to_be_bytes());
                (false, true)
            }
            (_, Ok(middle)) => {
                self.put(middle.to_be_bytes());
                (true, false)
            }
            _ => {
                self.put(value.to_be_bytes());
                (true, true)
            }
        };
        self.bits.push(high);
        self.bits.push(low);
    }

    pub(super) fn base(&mut self, base: BaseCommand) {
        self.int(base.command_id);
        self.bool(base.response_required);
    }

    pub(super) fn magic(&mut self, magic: [u8; 8]) {
        self.out.put_slice(&magic);
    }

    pub(super) fn name(&mut self, name: &Name) {
        self.text(name.0.as_deref());
    }

    pub(super) fn secret(&mut self, text: Option<&str>) {
        self.text(text);
    }

    /// What no frame can carry is cut.
    pub(super) fn text(&mut self, text: Option<&str>) {
        self.bool(text.is_some());
        let Some(text) = text else {
            return;
        };
        if self.format.tight {
            self.bits.push(text::is_ascii(text));
        }
        text::put_short(text, TEXT_BYTES_MAX, self.out);
    }

    pub(super) fn bytes(&mut self, bytes: Option<&[u8]>) {
        self.bool(bytes.is_some());
        if let Some(bytes) = bytes {
            let length = i32::try_from(bytes.len()).expect("no frame is so large");
            self.put(length.to_be_bytes());
            self.out.put_slice(bytes);
        }
    }

    /// Bytes that come to be as they are written.
    pub(super) fn bytes_by(&mut self, put: impl FnOnce(&mut BytesMut)) {
        self.bool(true);
        let at = self.out.len();
        self.out.put_i32(0);
        put(self.out);
        let length = i32::try_from(self.out.len() - at - 4).expect("no frame is so large");
        put_back(self.out, at, length.to_be_bytes());
    }

    /// Bytes that the owner of the socket inserts. A text's own length precedes them if `is_text`.
    pub(super) fn external_bytes(&mut self, length: u64, is_text: bool) {
        let length = u32::try_from(length).expect("no frame is so large");
        self.bool(true);
        if is_text {
            self.out.put_u32(length.saturating_add(4));
        }
        self.put(length.to_be_bytes());
        self.external = Some((self.out.len(), length as usize));
    }

    pub(super) fn octets(&mut self, bytes: Option<&[u8]>) {
        self.bytes(bytes);
    }

    pub(super) fn nested(&mut self, value: Option<&impl Encode>) {
        self.bool(value.is_some());
        if let Some(value) = value {
            let code = value.code();
            self.put([code]);
            if self.format.tight && may_be_marshalled(code) {
                self.bits.push(false);
            }
            value.write(self);
        }
    }

    pub(super) fn boxed(&mut self, value: Option<&impl Encode>) {
        self.nested(value);
    }

    pub(super) fn array(&mut self, values: Option<&[Option<impl Encode>]>) {
        self.bool(values.is_some());
        if let Some(values) = values {
            let count = i16::try_from(values.len()).unwrap_or(i16::MAX);
            self.put(count.to_be_bytes());
            for value in values.iter().take(count.unsigned_abs().into()) {
                self.nested(value.as_ref());
            }
        }
    }

    pub(super) fn cached(&mut self, value: Option<&impl Encode>) {
        let Some(sent) = self.sent.as_deref_mut() else {
            self.nested(value);
            return;
        };
        if value.is_none()
            && let Some(place) = sent.find(&[])
        {
            self.bool(false);
            self.put(place.to_be_bytes());
            return;
        }
        let plain = sent.plain(value);
        if let Some(place) = sent.find(&plain) {
            sent.reuse(plain);
            self.bool(false);
            self.put(place.to_be_bytes());
            return;
        }
        self.bool(true);
        let at = self.out.len();
        self.out.put_i16(0);
        // The reference numbers a value before those within it here, and after them there.
        let place = if self.format.tight {
            self.nested(value);
            self.add(&plain)
        } else {
            let place = self.add(&plain);
            self.nested(value);
            place
        };
        put_back(self.out, at, place.to_be_bytes());
    }

    fn add(&mut self, plain: &[u8]) -> i16 {
        self.sent.as_deref_mut().map_or(-1, |sent| sent.add(plain))
    }

    /// An exception, then what caused it, and so on.
    pub(super) fn error(&mut self, error: Option<&Throwable>) {
        let mut next = error;
        self.bool(next.is_some());
        while let Some(error) = next {
            self.text(error.class.as_deref());
            self.text(error.message.as_deref());
            if !self.format.stack_traces {
                return;
            }
            let count = i16::try_from(error.trace.len()).unwrap_or(i16::MAX);
            self.put(count.to_be_bytes());
            for call in error.trace.iter().take(count.unsigned_abs().into()) {
                self.text(call.class.as_deref());
                self.text(call.method.as_deref());
                self.text(call.file.as_deref());
                self.int(call.line);
            }
            next = error.cause.as_deref();
            self.bool(next.is_some());
        }
    }
}

/// Writes over what was left for later.
pub(super) fn put_back<const N: usize>(out: &mut BytesMut, at: usize, bytes: [u8; N]) {
    if let Some(place) = out.get_mut(at..at + N) {
        place.copy_from_slice(&bytes);
    }
}
