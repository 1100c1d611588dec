//! Bytes to values, loose and tight.
//!
//! Every length and count is held against what is left of the frame, or against a limit, before anything
//! is allocated for it.

use std::sync::Arc;

use bytes::Bytes;

use super::format::WireFormat;
use super::received::{Keep, Received};
use super::structure::{Decode, may_be_marshalled};
use super::violation::{Fault, Violation};
use super::{BaseCommand, Call, Name, Structure, Throwable, text};

/// Structures within structures; what clients and brokers send has six at most.
pub(super) const DEPTH_MAX: usize = 16;

/// Elements of all lists in one frame: some take a bit there and hundreds of bytes here.
pub(super) const ELEMENTS_MAX: usize = 10_000;

/// Nobody reads more of a stack trace…
const CALLS_KEPT: usize = 100;

/// …or of the causes of a cause. What is beyond is passed over.
const CAUSES_KEPT: usize = 10;

/// Reads what stands behind the type of a frame.
#[derive(Debug)]
pub(super) struct Reader<'a> {
    pub(super) format: WireFormat,
    /// What is left of the frame.
    pub(super) rest: &'a [u8],
    /// The whole frame, if it is so large that its bodies are not copied out of it.
    pub(super) shared: Option<&'a Bytes>,
    /// The booleans of a tight frame.
    bits: &'a [u8],
    bits_read: usize,
    /// None, too, where only the lengths count.
    pub(super) received: Option<&'a mut Received>,
    /// What was left of the frame at the first body that has something, and how much that has.
    pub(super) body: Option<(usize, usize)>,
    /// The same at the first field of bytes, even if it is null or empty: the content of a message.
    pub(super) content: Option<(usize, usize)>,
    depth: usize,
    elements: usize,
    pub(super) elements_max: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(format: WireFormat, frame: &'a [u8]) -> Self {
        Self {
            format,
            rest: frame,
            shared: None,
            bits: &[],
            bits_read: 0,
            received: None,
            body: None,
            content: None,
            depth: 0,
            elements: 0,
            elements_max: ELEMENTS_MAX,
        }
    }

    /// Whether the peer knows what came and went with these versions.
    pub(super) fn speaks(&self, since: u8, until: u8) -> bool {
        (since..=until).contains(&self.format.version)
    }

    /// What the frame holds. A null frame says nothing.
    pub(super) fn frame(&mut self) -> Result<Option<Structure>, Violation> {
        let code = self.code()?;
        if code == 0 {
            return Ok(None);
        }
        if self.format.tight {
            let length = match self.code()? {
                0xc0 => self.code()?.into(),
                0x80 => self.short()?.into(),
                length => length.into(),
            };
            self.bits = self.take(length)?;
        }
        Structure::read(code, self).map(Some)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(Fault::Ended)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array_of<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(Fault::Ended)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn code(&mut self) -> Result<u8, Fault> {
        Ok(u8::from_be_bytes(self.array_of()?))
    }

    fn short(&mut self) -> Result<u16, Fault> {
        Ok(u16::from_be_bytes(self.array_of()?))
    }

    /// A length or a count, which is never negative.
    fn count(&mut self) -> Result<usize, Fault> {
        usize::try_from(i16::from_be_bytes(self.array_of()?)).map_err(|_| Fault::Ended)
    }

    pub(super) fn bool(&mut self) -> Result<bool, Violation> {
        if !self.format.tight {
            return Ok(self.code()? != 0);
        }
        let byte = self.bits.get(self.bits_read / 8).ok_or(Fault::Ended)?;
        let bit = byte >> (self.bits_read % 8) & 1;
        self.bits_read += 1;
        Ok(bit == 1)
    }

    pub(super) fn byte(&mut self) -> Result<i8, Violation> {
        Ok(i8::from_be_bytes(self.array_of()?))
    }

    pub(super) fn int(&mut self) -> Result<i32, Violation> {
        Ok(i32::from_be_bytes(self.array_of()?))
    }

    pub(super) fn long(&mut self) -> Result<i64, Violation> {
        if !self.format.tight {
            return Ok(i64::from_be_bytes(self.array_of()?));
        }
        Ok(match (self.bool()?, self.bool()?) {
            (false, false) => 0,
            (false, true) => self.short()?.into(),
            (true, false) => u32::from_be_bytes(self.array_of()?).into(),
            (true, true) => i64::from_be_bytes(self.array_of()?),
        })
    }

    pub(super) fn base(&mut self) -> Result<BaseCommand, Violation> {
        Ok(BaseCommand {
            command_id: self.int()?,
            response_required: self.bool()?,
        })
    }

    pub(super) fn magic(&mut self) -> Result<[u8; 8], Violation> {
        Ok(self.array_of()?)
    }

    /// A text as it stands there.
    fn raw_text(&mut self) -> Result<Option<&'a [u8]>, Violation> {
        if !self.bool()? {
            return Ok(None);
        }
        if self.format.tight {
            // Whether it is ASCII: it reads the same.
            self.bool()?;
        }
        let length = self.short()?;
        Ok(Some(self.take(length.into())?))
    }

    pub(super) fn text(&mut self) -> Result<Option<String>, Violation> {
        let raw = self.raw_text()?;
        let decoded = raw.map(|raw| text::decode(raw).ok_or(Fault::NotText));
        Ok(decoded.transpose()?)
    }

    pub(super) fn secret(&mut self) -> Result<Option<String>, Violation> {
        self.text()
    }

    pub(super) fn name(&mut self) -> Result<Name, Violation> {
        let Some(raw) = self.raw_text()? else {
            return Ok(Name(None));
        };
        Ok(Name(Some(match str::from_utf8(raw) {
            Ok(same) => same.into(),
            Err(_) => text::decode(raw).ok_or(Fault::NotText)?.into(),
        })))
    }

    fn bytes_length(&mut self) -> Result<Option<usize>, Violation> {
        if !self.bool()? {
            return Ok(None);
        }
        let length = usize::try_from(self.int()?);
        Ok(Some(length.map_err(|_| Fault::Ended)?))
    }

    pub(super) fn bytes(&mut self) -> Result<Option<Bytes>, Violation> {
        let length = self.bytes_length()?;
        self.content
            .get_or_insert((self.rest.len(), length.unwrap_or(0)));
        let Some(length) = length else {
            return Ok(None);
        };
        if length > 0 {
            self.body.get_or_insert((self.rest.len(), length));
        }
        let raw = self.take(length)?;
        Ok(Some(match self.shared {
            Some(frame) => frame.slice_ref(raw),
            None => Bytes::copy_from_slice(raw),
        }))
    }

    /// Bytes that may be kept for long: they are always copied.
    pub(super) fn octets(&mut self) -> Result<Option<Arc<[u8]>>, Violation> {
        let length = self.bytes_length()?;
        let raw = length.map(|length| self.take(length)).transpose()?;
        Ok(raw.map(Arc::from))
    }

    pub(super) fn nested<T: Decode>(&mut self) -> Result<Option<T>, Violation> {
        if !self.bool()? {
            return Ok(None);
        }
        let code = self.code()?;
        if self.format.tight && may_be_marshalled(code) && self.bool()? {
            return Err(Fault::Marshalled.into());
        }
        if self.depth >= DEPTH_MAX {
            return Err(Fault::TooDeep.into());
        }
        self.depth += 1;
        let value = T::read(code, self)?;
        self.depth -= 1;
        Ok(Some(value))
    }

    pub(super) fn boxed<T: Decode>(&mut self) -> Result<Option<Box<T>>, Violation> {
        Ok(self.nested()?.map(Box::new))
    }

    pub(super) fn array<T: Decode>(&mut self) -> Result<Option<Vec<Option<T>>>, Violation> {
        if !self.bool()? {
            return Ok(None);
        }
        let count = self.count()?;
        self.elements += count;
        if self.elements > self.elements_max {
            return Err(Fault::TooManyElements.into());
        }
        let elements = (0..count).map(|_| self.nested());
        elements.collect::<Result<_, _>>().map(Some)
    }

    pub(super) fn cached<T: Decode + Keep>(&mut self) -> Result<Option<T>, Violation> {
        if !self.format.cached {
            return self.nested();
        }
        let is_new = self.bool()?;
        let index = i16::from_be_bytes(self.array_of()?);
        if !is_new {
            let received = self.received.as_deref();
            return Ok(received.map_or(Ok(None), |received| received.recall(index))?);
        }
        let value = self.nested()?;
        if let Some(received) = self.received.as_deref_mut() {
            received.keep(index, value.as_ref())?;
        }
        Ok(value)
    }

    /// An exception, then what caused it, and so on.
    pub(super) fn error(&mut self) -> Result<Option<Box<Throwable>>, Violation> {
        let mut chain = Vec::new();
        while self.bool()? {
            let is_kept = chain.len() < CAUSES_KEPT;
            let mut one = Throwable {
                class: self.text()?,
                message: self.text()?,
                ..Throwable::default()
            };
            if self.format.stack_traces {
                for number in 0..self.count()? {
                    self.call(is_kept && number < CALLS_KEPT, &mut one.trace)?;
                }
            }
            if is_kept {
                chain.push(one);
            }
            if !self.format.stack_traces {
                break;
            }
        }
        let chain = chain.into_iter().rev();
        Ok(chain.fold(None, |cause, error| {
            Some(Box::new(Throwable { cause, ..error }))
        }))
    }

    fn call(&mut self, is_kept: bool, trace: &mut Vec<Call>) -> Result<(), Violation> {
        let raw = [self.raw_text()?, self.raw_text()?, self.raw_text()?];
        let line = self.int()?;
        if is_kept {
            let [class, method, file] = raw.map(|raw| raw.and_then(text::decode));
            trace.push(Call {
                class,
                method,
                file,
                line,
            });
        }
        Ok(())
    }
}
