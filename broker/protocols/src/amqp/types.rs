//! The AMQP 1.0 type system (OASIS AMQP 1.0, part 1): a zero-copy reader and a writer.
//!
//! Reading is lazy: a compound value is a view of its encoded elements. The reader never allocates and never
//! recurses; only [`Value::validate`] descends, to at most [`DEPTH_MAX`] levels.

mod read;
mod write;

use thiserror::Error;

pub(crate) use read::{Described, Items, Reader};
pub(crate) use write::Writer;

/// The deepest nesting of lists, maps, arrays and descriptors.
pub(crate) const DEPTH_MAX: usize = 64;

/// The most elements in an array whose elements have no bytes, such as nulls.
const EMPTY_ELEMENTS_MAX: u32 = 65_536;

/// Format codes.
pub(crate) mod code {
    pub(crate) const DESCRIBED: u8 = 0x00;
    pub(crate) const NULL: u8 = 0x40;
    pub(crate) const TRUE: u8 = 0x41;
    pub(crate) const FALSE: u8 = 0x42;
    pub(crate) const UINT0: u8 = 0x43;
    pub(crate) const ULONG0: u8 = 0x44;
    pub(crate) const LIST0: u8 = 0x45;
    pub(crate) const UBYTE: u8 = 0x50;
    pub(crate) const BYTE: u8 = 0x51;
    pub(crate) const SMALL_UINT: u8 = 0x52;
    pub(crate) const SMALL_ULONG: u8 = 0x53;
    pub(crate) const SMALL_INT: u8 = 0x54;
    pub(crate) const SMALL_LONG: u8 = 0x55;
    pub(crate) const BOOLEAN: u8 = 0x56;
    pub(crate) const USHORT: u8 = 0x60;
    pub(crate) const SHORT: u8 = 0x61;
    pub(crate) const UINT: u8 = 0x70;
    pub(crate) const INT: u8 = 0x71;
    pub(crate) const FLOAT: u8 = 0x72;
    pub(crate) const CHAR: u8 = 0x73;
    pub(crate) const DECIMAL32: u8 = 0x74;
    pub(crate) const ULONG: u8 = 0x80;
    pub(crate) const LONG: u8 = 0x81;
    pub(crate) const DOUBLE: u8 = 0x82;
    pub(crate) const TIMESTAMP: u8 = 0x83;
    pub(crate) const DECIMAL64: u8 = 0x84;
    pub(crate) const DECIMAL128: u8 = 0x94;
    pub(crate) const UUID: u8 = 0x98;
    pub(crate) const BINARY8: u8 = 0xa0;
    pub(crate) const STRING8: u8 = 0xa1;
    pub(crate) const SYMBOL8: u8 = 0xa3;
    pub(crate) const BINARY32: u8 = 0xb0;
    pub(crate) const STRING32: u8 = 0xb1;
    pub(crate) const SYMBOL32: u8 = 0xb3;
    pub(crate) const LIST8: u8 = 0xc0;
    pub(crate) const MAP8: u8 = 0xc1;
    pub(crate) const LIST32: u8 = 0xd0;
    pub(crate) const MAP32: u8 = 0xd1;
    pub(crate) const ARRAY8: u8 = 0xe0;
    pub(crate) const ARRAY32: u8 = 0xf0;
}

/// Why bytes are not a valid encoding. Maps to `amqp:decode-error`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum DecodeError {
    #[error("a value is longer than the data that contains it")]
    Truncated,
    #[error("unknown format code {0:#04x}")]
    UnknownCode(u8),
    #[error("values are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("expected {0}")]
    Expected(&'static str),
}

/// The descriptor of a described value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Descriptor<'a> {
    Code(u64),
    Symbol(&'a str),
    /// A type that the specification reserves; applications may still use it in a body.
    Other,
}

/// A decoded value that borrows from its encoding.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Value<'a> {
    Null,
    Bool(bool),
    UByte(u8),
    UShort(u16),
    UInt(u32),
    ULong(u64),
    Byte(i8),
    Short(i16),
    Int(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    /// The 4, 8 or 16 bytes of an IEEE 754 decimal.
    Decimal(&'a [u8]),
    Char(char),
    /// Milliseconds since the Unix epoch.
    Timestamp(i64),
    Uuid([u8; 16]),
    Binary(&'a [u8]),
    String(&'a str),
    Symbol(&'a str),
    List(Items<'a>),
    /// Keys and values alternate; see [`Items::entry`].
    Map(Items<'a>),
    /// The elements, without the descriptor that their shared constructor may have.
    Array(Items<'a>),
    Described(Described<'a>),
}

impl<'a> Value<'a> {
    /// Any integer type whose value fits into `T`.
    pub(crate) fn integer<T: TryFrom<i128>>(self) -> Option<T> {
        let wide = match self {
            Self::UByte(it) => i128::from(it),
            Self::UShort(it) => i128::from(it),
            Self::UInt(it) => i128::from(it),
            Self::ULong(it) => i128::from(it),
            Self::Byte(it) => i128::from(it),
            Self::Short(it) => i128::from(it),
            Self::Int(it) => i128::from(it),
            Self::Long(it) => i128::from(it),
            _ => return None,
        };
        T::try_from(wide).ok()
    }

    /// A string or a symbol.
    pub(crate) fn text(self) -> Option<&'a str> {
        match self {
            Self::String(text) | Self::Symbol(text) => Some(text),
            _ => None,
        }
    }

    /// Checks everything nested in this value, in time linear in its encoded size. Code that recurses into a
    /// validated value goes at most [`DEPTH_MAX`] levels deep.
    pub(crate) fn validate(self) -> Result<(), DecodeError> {
        self.validate_within(DEPTH_MAX)
    }

    fn validate_within(self, levels: usize) -> Result<(), DecodeError> {
        let deeper = || levels.checked_sub(1).ok_or(DecodeError::TooDeep);
        match self {
            Self::Described(described) => described.value()?.validate_within(deeper()?),
            Self::List(mut items) | Self::Map(mut items) | Self::Array(mut items) => {
                let levels = deeper()?;
                while !items.encoded().is_empty() {
                    let surplus = DecodeError::Invalid("a list, map or array has surplus bytes");
                    items.next().ok_or(surplus)??.validate_within(levels)?;
                }
                // Any elements that are left must be of a type without bytes.
                items.next().transpose().map(drop)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
