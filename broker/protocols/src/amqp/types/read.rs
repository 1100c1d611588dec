//! Decodes values in place.

use super::{DEPTH_MAX, DecodeError, Descriptor, EMPTY_ELEMENTS_MAX, Value, code};

/// A cursor over a sequence of encoded values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// The bytes that have not been read.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads the next value. The contents of compound and described values are checked only when they are read.
    pub(crate) fn value(&mut self) -> Result<Value<'a>, DecodeError> {
        match self.byte()? {
            code::DESCRIBED => {
                let descriptor = self.descriptor_value()?;
                let encoded = self.skip()?;
                Ok(Value::Described(Described {
                    descriptor,
                    encoded,
                }))
            }
            format => self.value_of(format),
        }
    }

    /// Reads only the descriptor of a described value, which itself may be incomplete.
    pub(crate) fn descriptor(&mut self) -> Result<Descriptor<'a>, DecodeError> {
        match self.byte()? {
            code::DESCRIBED => self.descriptor_value(),
            _ => Err(DecodeError::Expected("a described type")),
        }
    }

    /// Passes the next value by its size alone, and returns its encoding.
    pub(crate) fn skip(&mut self) -> Result<&'a [u8], DecodeError> {
        let start = self.rest;
        let (mut values, mut descriptors) = (1, 0);
        while values > 0 {
            match self.byte()? {
                code::DESCRIBED if descriptors == DEPTH_MAX => return Err(DecodeError::TooDeep),
                code::DESCRIBED => (values, descriptors) = (values + 1, descriptors + 1),
                format => {
                    self.data(format)?;
                    values -= 1;
                }
            }
        }
        Self::new(start).take(start.len() - self.rest.len())
    }

    fn descriptor_value(&mut self) -> Result<Descriptor<'a>, DecodeError> {
        if let [code::SMALL_ULONG, small, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok(Descriptor::Code((*small).into()));
        }
        let mut encoded = Self::new(self.skip()?);
        Ok(match encoded.byte()? {
            code::DESCRIBED => Descriptor::Other,
            format => match encoded.value_of(format)? {
                Value::ULong(number) => Descriptor::Code(number),
                Value::Symbol(name) => Descriptor::Symbol(name),
                _ => Descriptor::Other,
            },
        })
    }

    fn byte(&mut self) -> Result<u8, DecodeError> {
        self.array().map(|[byte]| byte)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (bytes, rest) = self
            .rest
            .split_first_chunk()
            .ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(*bytes)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        self.rest.split_off(..length).ok_or(DecodeError::Truncated)
    }

    /// A size or count, whose width depends on the format code.
    fn size(&mut self, format: u8) -> Result<u32, DecodeError> {
        if format & 0x10 == 0 {
            self.byte().map(u32::from)
        } else {
            self.array().map(u32::from_be_bytes)
        }
    }

    /// The bytes that follow a format code, without their size.
    fn data(&mut self, format: u8) -> Result<&'a [u8], DecodeError> {
        let length = match format >> 4 {
            0x4 => 0,
            width @ 0x5..=0x9 => 1 << (width - 0x5),
            0xa..=0xf => self.size(format)? as usize,
            _ => return Err(DecodeError::UnknownCode(format)),
        };
        self.take(length)
    }

    fn text(&mut self, format: u8) -> Result<&'a str, DecodeError> {
        str::from_utf8(self.data(format)?)
            .map_err(|_| DecodeError::Invalid("a string or symbol is not valid UTF-8"))
    }

    fn value_of(&mut self, format: u8) -> Result<Value<'a>, DecodeError> {
        Ok(match format {
            code::NULL => Value::Null,
            code::TRUE => Value::Bool(true),
            code::FALSE => Value::Bool(false),
            code::BOOLEAN => match self.byte()? {
                byte @ (0 | 1) => Value::Bool(byte == 1),
                _ => return Err(DecodeError::Invalid("a boolean is neither 0 nor 1")),
            },
            code::UBYTE => Value::UByte(self.byte()?),
            code::USHORT => Value::UShort(u16::from_be_bytes(self.array()?)),
            code::UINT0 => Value::UInt(0),
            code::SMALL_UINT => Value::UInt(self.byte()?.into()),
            code::UINT => Value::UInt(u32::from_be_bytes(self.array()?)),
            code::ULONG0 => Value::ULong(0),
            code::SMALL_ULONG => Value::ULong(self.byte()?.into()),
            code::ULONG => Value::ULong(u64::from_be_bytes(self.array()?)),
            code::BYTE => Value::Byte(self.byte()?.cast_signed()),
            code::SHORT => Value::Short(i16::from_be_bytes(self.array()?)),
            code::SMALL_INT => Value::Int(self.byte()?.cast_signed().into()),
            code::INT => Value::Int(i32::from_be_bytes(self.array()?)),
            code::SMALL_LONG => Value::Long(self.byte()?.cast_signed().into()),
            code::LONG => Value::Long(i64::from_be_bytes(self.array()?)),
            code::FLOAT => Value::Float(f32::from_be_bytes(self.array()?)),
            code::DOUBLE => Value::Double(f64::from_be_bytes(self.array()?)),
            code::DECIMAL32 | code::DECIMAL64 | code::DECIMAL128 => {
                Value::Decimal(self.data(format)?)
            }
            code::CHAR => char::from_u32(u32::from_be_bytes(self.array()?))
                .map(Value::Char)
                .ok_or(DecodeError::Invalid("a char is not a Unicode scalar value"))?,
            code::TIMESTAMP => Value::Timestamp(i64::from_be_bytes(self.array()?)),
            code::UUID => Value::Uuid(self.array()?),
            code::BINARY8 | code::BINARY32 => Value::Binary(self.data(format)?),
            code::STRING8 | code::STRING32 => Value::String(self.text(format)?),
            code::SYMBOL8 | code::SYMBOL32 => Value::Symbol(self.text(format)?),
            code::LIST0 => Value::List(Items::EMPTY),
            code::LIST8 | code::LIST32 => Value::List(self.items(format)?),
            code::MAP8 | code::MAP32 => match self.items(format)? {
                items if items.left % 2 == 0 => Value::Map(items),
                _ => return Err(DecodeError::Invalid("a map has a key without a value")),
            },
            code::ARRAY8 | code::ARRAY32 => Value::Array(self.items(format)?),
            _ => return Err(DecodeError::UnknownCode(format)),
        })
    }

    fn items(&mut self, format: u8) -> Result<Items<'a>, DecodeError> {
        let mut reader = Self::new(self.data(format)?);
        let left = reader.size(format)?;
        // Some encoders leave the constructor out of an empty array.
        let has_constructor = format >= code::ARRAY8 && !(left == 0 && reader.rest.is_empty());
        let mut element = None;
        if has_constructor {
            let mut constructor = reader.byte()?;
            while constructor == code::DESCRIBED {
                reader.skip()?;
                constructor = reader.byte()?;
            }
            element = Some(constructor);
        }
        let fits = match element {
            Some(0x40..=0x4f) => left <= EMPTY_ELEMENTS_MAX && reader.rest.is_empty(),
            _ => left as usize <= reader.rest.len(),
        };
        if !fits {
            return Err(DecodeError::Invalid(
                "the count of a list, map or array does not match its size",
            ));
        }
        Ok(Items {
            reader,
            left,
            element,
        })
    }
}

/// A value with a descriptor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Described<'a> {
    pub(crate) descriptor: Descriptor<'a>,
    /// The encoding of the value, without the descriptor.
    pub(crate) encoded: &'a [u8],
}

impl<'a> Described<'a> {
    pub(crate) fn value(self) -> Result<Value<'a>, DecodeError> {
        Reader::new(self.encoded).value()
    }

    /// The fields of a composite type.
    pub(crate) fn fields(self) -> Result<Items<'a>, DecodeError> {
        match self.value()? {
            Value::List(fields) => Ok(fields),
            _ => Err(DecodeError::Expected("a list of fields")),
        }
    }
}

/// The unread elements of a list, map or array. Iteration ends after the first error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Items<'a> {
    reader: Reader<'a>,
    left: u32,
    /// The format code that the elements of an array share.
    element: Option<u8>,
}

impl<'a> Items<'a> {
    pub(crate) const EMPTY: Self = Self {
        reader: Reader { rest: &[] },
        left: 0,
        element: None,
    };

    /// The number of unread elements; a map counts both keys and values.
    pub(crate) fn remaining(&self) -> u32 {
        self.left
    }

    /// The encoding of the unread elements.
    pub(crate) fn encoded(&self) -> &'a [u8] {
        self.reader.rest
    }

    /// The next field of a composite type. Omitted trailing fields are null.
    pub(crate) fn field(&mut self) -> Result<Value<'a>, DecodeError> {
        self.next().unwrap_or(Ok(Value::Null))
    }

    /// The encoding of the next element of a list or map, or that of null after the last.
    pub(crate) fn raw_field(&mut self) -> Result<&'a [u8], DecodeError> {
        if self.left == 0 {
            return Ok(&[code::NULL]);
        }
        self.left -= 1;
        self.reader.skip().inspect_err(|_| self.left = 0)
    }

    /// The encodings of the remaining elements of a list or map, up to the first malformed one.
    pub(crate) fn raw_fields(mut self) -> impl Iterator<Item = &'a [u8]> {
        (0..self.left).map_while(move |_| self.raw_field().ok())
    }

    /// The next key and value of a map.
    pub(crate) fn entry(&mut self) -> Result<Option<(Value<'a>, Value<'a>)>, DecodeError> {
        let key = self.next().transpose()?;
        key.map(|key| Ok((key, self.field()?))).transpose()
    }
}

#[expect(clippy::copy_iterator, reason = "a view that `Value` holds by value")]
impl<'a> Iterator for Items<'a> {
    type Item = Result<Value<'a>, DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let value = match self.element {
            Some(format) => self.reader.value_of(format),
            None => self.reader.value(),
        };
        Some(value.inspect_err(|_| self.left = 0))
    }
}
