//! Encodes values in their shortest form, directly into the output buffer.

use bytes::{BufMut, BytesMut};

use super::code;

/// The format code, size and count of a list or map in its long form.
const LONG_HEAD_BYTES: usize = 9;

/// Appends values to a buffer and counts them. A value must be shorter than 4 GiB.
#[derive(Debug)]
pub(crate) struct Writer<'a> {
    out: &'a mut BytesMut,
    count: u32,
    /// The count and the buffer's length after the last value that is not null.
    significant: (u32, usize),
}

impl<'a> Writer<'a> {
    pub(crate) fn new(out: &'a mut BytesMut) -> Self {
        let significant = (0, out.len());
        Self {
            out,
            count: 0,
            significant,
        }
    }

    fn put(&mut self, head: &[u8], data: &[u8]) -> &mut Self {
        self.out.put_slice(head);
        self.out.put_slice(data);
        self.count += 1;
        self.significant = (self.count, self.out.len());
        self
    }

    /// One value that is already encoded.
    pub(crate) fn raw(&mut self, encoded: &[u8]) -> &mut Self {
        match encoded {
            [code::NULL] => self.null(),
            _ => self.put(encoded, &[]),
        }
    }

    pub(crate) fn null(&mut self) -> &mut Self {
        self.out.put_u8(code::NULL);
        self.count += 1;
        self
    }

    /// Null, or the value as `write` encodes it: `fields.optional(ttl, Writer::uint)`.
    pub(crate) fn optional<T>(
        &mut self,
        value: Option<T>,
        write: impl FnOnce(&mut Self, T) -> &mut Self,
    ) -> &mut Self {
        match value {
            Some(value) => write(self, value),
            None => self.null(),
        }
    }

    pub(crate) fn bool(&mut self, value: bool) -> &mut Self {
        self.put(&[if value { code::TRUE } else { code::FALSE }], &[])
    }

    pub(crate) fn ubyte(&mut self, value: u8) -> &mut Self {
        self.put(&[code::UBYTE, value], &[])
    }

    pub(crate) fn ushort(&mut self, value: u16) -> &mut Self {
        self.put(&[code::USHORT], &value.to_be_bytes())
    }

    pub(crate) fn uint(&mut self, value: u32) -> &mut Self {
        match u8::try_from(value) {
            Ok(0) => self.put(&[code::UINT0], &[]),
            Ok(small) => self.put(&[code::SMALL_UINT, small], &[]),
            Err(_) => self.put(&[code::UINT], &value.to_be_bytes()),
        }
    }

    pub(crate) fn ulong(&mut self, value: u64) -> &mut Self {
        match u8::try_from(value) {
            Ok(0) => self.put(&[code::ULONG0], &[]),
            Ok(small) => self.put(&[code::SMALL_ULONG, small], &[]),
            Err(_) => self.put(&[code::ULONG], &value.to_be_bytes()),
        }
    }

    pub(crate) fn byte(&mut self, value: i8) -> &mut Self {
        self.put(&[code::BYTE], &value.to_be_bytes())
    }

    pub(crate) fn short(&mut self, value: i16) -> &mut Self {
        self.put(&[code::SHORT], &value.to_be_bytes())
    }

    pub(crate) fn int(&mut self, value: i32) -> &mut Self {
        match i8::try_from(value) {
            Ok(small) => self.put(&[code::SMALL_INT], &small.to_be_bytes()),
            Err(_) => self.put(&[code::INT], &value.to_be_bytes()),
        }
    }

    pub(crate) fn long(&mut self, value: i64) -> &mut Self {
        match i8::try_from(value) {
            Ok(small) => self.put(&[code::SMALL_LONG], &small.to_be_bytes()),
            Err(_) => self.put(&[code::LONG], &value.to_be_bytes()),
        }
    }

    pub(crate) fn float(&mut self, value: f32) -> &mut Self {
        self.put(&[code::FLOAT], &value.to_be_bytes())
    }

    pub(crate) fn double(&mut self, value: f64) -> &mut Self {
        self.put(&[code::DOUBLE], &value.to_be_bytes())
    }

    pub(crate) fn char(&mut self, value: char) -> &mut Self {
        self.put(&[code::CHAR], &u32::from(value).to_be_bytes())
    }

    pub(crate) fn timestamp(&mut self, unix_ms: i64) -> &mut Self {
        self.put(&[code::TIMESTAMP], &unix_ms.to_be_bytes())
    }

    pub(crate) fn uuid(&mut self, value: [u8; 16]) -> &mut Self {
        self.put(&[code::UUID], &value)
    }

    pub(crate) fn binary(&mut self, value: &[u8]) -> &mut Self {
        self.variable(code::BINARY8, value)
    }

    pub(crate) fn string(&mut self, value: &str) -> &mut Self {
        self.variable(code::STRING8, value.as_bytes())
    }

    pub(crate) fn symbol(&mut self, value: &str) -> &mut Self {
        self.variable(code::SYMBOL8, value.as_bytes())
    }

    fn variable(&mut self, short_format: u8, data: &[u8]) -> &mut Self {
        if let Ok(size) = u8::try_from(data.len()) {
            return self.put(&[short_format, size], data);
        }
        self.out.put_u8(short_format | 0x10);
        self.put(&size(data.len()), data)
    }

    /// An array of symbols.
    pub(crate) fn symbols(&mut self, values: &[&str]) -> &mut Self {
        let data_bytes: usize = values.iter().map(|it| 4 + it.len()).sum();
        self.out.put_u8(code::ARRAY32);
        self.out.put_slice(&size(5 + data_bytes));
        self.out.put_slice(&size(values.len()));
        self.out.put_u8(code::SYMBOL32);
        for value in values {
            self.out.put_slice(&size(value.len()));
            self.out.put_slice(value.as_bytes());
        }
        self.put(&[], &[])
    }

    /// The descriptor of the next value, which must not be a trailing null of a composite type.
    pub(crate) fn described(&mut self, descriptor: u64) -> &mut Self {
        self.out.put_u8(code::DESCRIBED);
        Writer::new(self.out).ulong(descriptor);
        self
    }

    pub(crate) fn list(&mut self, elements: impl FnOnce(&mut Writer<'_>)) -> &mut Self {
        self.compound(code::LIST8, false, elements)
    }

    /// `entries` writes keys and values alternately.
    pub(crate) fn map(&mut self, entries: impl FnOnce(&mut Writer<'_>)) -> &mut Self {
        self.compound(code::MAP8, false, entries)
    }

    /// A described list without its trailing nulls.
    pub(crate) fn composite(
        &mut self,
        descriptor: u64,
        fields: impl FnOnce(&mut Writer<'_>),
    ) -> &mut Self {
        self.described(descriptor)
            .compound(code::LIST8, true, fields)
    }

    /// Writes the short form, and moves the elements if they turn out to need the long one.
    fn compound(
        &mut self,
        short_format: u8,
        trims_nulls: bool,
        elements: impl FnOnce(&mut Writer<'_>),
    ) -> &mut Self {
        let start = self.out.len();
        self.out.put_slice(&[short_format, 0, 0]);
        let mut inner = Writer::new(self.out);
        elements(&mut inner);
        let (count, end) = if trims_nulls {
            inner.significant
        } else {
            (inner.count, inner.out.len())
        };
        self.out.truncate(end);
        let data_bytes = end - start - 3;
        if count == 0 && short_format == code::LIST8 {
            self.out.truncate(start);
            self.out.put_u8(code::LIST0);
        } else if let (Ok(size), Ok(count)) = (u8::try_from(data_bytes + 1), u8::try_from(count)) {
            self.patch(start + 1, &[size, count]);
        } else {
            self.out.resize(start + LONG_HEAD_BYTES + data_bytes, 0);
            self.out
                .copy_within(start + 3..end, start + LONG_HEAD_BYTES);
            self.patch(start, &[short_format | 0x10]);
            self.patch(start + 1, &size(data_bytes + 4));
            self.patch(start + 5, &count.to_be_bytes());
        }
        self.put(&[], &[])
    }

    fn patch(&mut self, at: usize, bytes: &[u8]) {
        if let Some(place) = self.out.get_mut(at..at + bytes.len()) {
            place.copy_from_slice(bytes);
        }
    }
}

fn size(length: usize) -> [u8; 4] {
    u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes()
}
