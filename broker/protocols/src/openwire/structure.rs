//! What the table in `frame.rs` is made into: for each structure a type, and how it is read and written.

use super::WireFormatInfo;
use super::read::Reader;
use super::violation::Violation;
use super::write::Writer;

/// What stands on the wire with a type code before it.
pub trait Encode {
    /// The type code.
    fn code(&self) -> u8;

    /// Writes the fields.
    fn write(&self, writer: &mut Writer<'_>);
}

/// One structure, or one of several.
pub(super) trait Decode: Sized {
    /// Reads the fields of what this type code stands for.
    fn read(code: u8, reader: &mut Reader<'_>) -> Result<Self, Violation>;
}

/// What has a type code of its own.
pub(super) trait Coded {
    /// It, or the first of several.
    const CODE: u8;
}

/// Whether the tight encoding has one more bit before such a structure, where it is within another:
/// it might have been marshalled before.
pub(super) fn may_be_marshalled(code: u8) -> bool {
    matches!(code, WireFormatInfo::CODE | 23..=29)
}

/// The first of what is there: the optional part of a line of the table, then what holds without it.
macro_rules! first {
    ($first:expr $(, $rest:expr)*) => {
        $first
    };
}

/// The type of a field.
macro_rules! field {
    (base) => { BaseCommand };
    (bool) => { bool };
    (byte) => { i8 };
    (int) => { i32 };
    (long) => { i64 };
    (name) => { Name };
    (text) => { Option<String> };
    (secret) => { Option<String> };
    (bytes) => { Option<Bytes> };
    (octets) => { Option<Arc<[u8]>> };
    (magic) => { [u8; 8] };
    (error) => { Option<Box<Throwable>> };
    (nested $of:ident) => { Option<$of> };
    (cached $of:ident) => { Option<$of> };
    (boxed $of:ident) => { Option<Box<$of>> };
    (array $of:ident) => { Option<Vec<Option<$of>>> };
}

/// As what a field is handed to the writer.
macro_rules! handed {
    ($value:expr, text) => {
        $value.as_deref()
    };
    ($value:expr, secret) => {
        $value.as_deref()
    };
    ($value:expr, bytes) => {
        $value.as_deref()
    };
    ($value:expr, octets) => {
        $value.as_deref()
    };
    ($value:expr, error) => {
        $value.as_deref()
    };
    ($value:expr, boxed) => {
        $value.as_deref()
    };
    ($value:expr, array) => {
        $value.as_deref()
    };
    ($value:expr, nested) => {
        $value.as_ref()
    };
    ($value:expr, cached) => {
        $value.as_ref()
    };
    ($value:expr, name) => {
        &$value
    };
    ($value:expr, $copied:ident) => {
        $value
    };
}

/// What a log may show of a field.
macro_rules! shown {
    ($value:expr, secret) => {
        &$value.as_ref().map(|_| "***")
    };
    ($value:expr, $other:ident) => {
        &$value
    };
}

/// What a structure says of itself as a command.
macro_rules! base {
    ($value:expr, base) => {
        Some($value)
    };
    ($value:expr, $other:ident) => {
        None
    };
}

macro_rules! structures {
    ($(
        $(#[$about:meta])*
        $name:ident = $code:literal $(..=$last:literal by $which:ident($Which:ident))? {
            $(
                $field:ident: $kind:ident $(($of:ident))?
                $(since $since:literal)? $(until $until:literal)? $(only $only:literal)?
                $(else $other:expr)?
            ),* $(,)?
        }
    )*) => {
        $(
            $(#[$about])*
            #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
            pub struct $name {
                $(pub $which: $Which,)?
                $(pub $field: field!($kind $($of)?),)*
            }

            impl Coded for $name {
                const CODE: u8 = $code;
            }

            impl Default for $name {
                fn default() -> Self {
                    Self {
                        $($which: Default::default(),)?
                        $($field: first!($($other,)? Default::default()),)*
                    }
                }
            }

            /// Shows what is not as it usually is.
            impl std::fmt::Debug for $name {
                fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    let usual = Self::default();
                    let mut shown = formatter.debug_struct(stringify!($name));
                    $(shown.field(stringify!($which), &self.$which);)?
                    $(
                        if self.$field != usual.$field {
                            shown.field(stringify!($field), shown!(self.$field, $kind));
                        }
                    )*
                    shown.finish()
                }
            }

            impl Encode for $name {
                fn code(&self) -> u8 {
                    $code $(+ self.$which as u8)?
                }

                fn write(&self, writer: &mut Writer<'_>) {
                    $(
                        if writer.speaks(first!($($since,)? 1), first!($($until,)? u8::MAX))
                            $(&& self.code() == $only)?
                        {
                            writer.$kind(handed!(self.$field, $kind));
                        }
                    )*
                }
            }

            impl Decode for $name {
                fn read(code: u8, reader: &mut Reader<'_>) -> Result<Self, Violation> {
                    if !matches!(code, $code $(..=$last)?) {
                        return Err(Violation::unexpected(code));
                    }
                    Ok(Self {
                        $($which: $Which::from_offset(code - $code),)?
                        $(
                            $field: if reader.speaks(first!($($since,)? 1), first!($($until,)? u8::MAX))
                                $(&& code == $only)?
                            {
                                let place = concat!(stringify!($name), ".", stringify!($field));
                                reader.$kind().map_err(|violation| violation.at(place))?
                            } else {
                                first!($($other,)? Default::default())
                            },
                        )*
                    })
                }
            }

            impl From<$name> for Structure {
                fn from(value: $name) -> Self {
                    Self::$name(value)
                }
            }
        )*

        /// Any structure.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Structure {
            $($name($name),)*
        }

        impl Structure {
            /// As in ActiveMQ.
            pub(crate) fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => stringify!($name),)*
                }
            }

            /// Number and wish for an answer, if it is a command.
            pub fn base(&self) -> Option<BaseCommand> {
                match self {
                    $(Self::$name(_value) => None $(.or(base!(_value.$field, $kind)))*,)*
                }
            }
        }

        impl std::fmt::Debug for Structure {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    $(Self::$name(value) => value.fmt(formatter),)*
                }
            }
        }

        impl Encode for Structure {
            fn code(&self) -> u8 {
                match self {
                    $(Self::$name(value) => value.code(),)*
                }
            }

            fn write(&self, writer: &mut Writer<'_>) {
                match self {
                    $(Self::$name(value) => value.write(writer),)*
                }
            }
        }

        impl Decode for Structure {
            fn read(code: u8, reader: &mut Reader<'_>) -> Result<Self, Violation> {
                match code {
                    $($code $(..=$last)? => $name::read(code, reader).map(Self::$name),)*
                    _ => Err(Violation::unexpected(code)),
                }
            }
        }
    };
}

/// One of several structures.
macro_rules! choice {
    ($(
        $(#[$about:meta])*
        $name:ident {
            $($variant:ident($of:ident)),* $(,)?
        }
    )*) => {$(
        $(#[$about])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($variant($of),)*
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    $(Self::$variant(value) => value.fmt(formatter),)*
                }
            }
        }

        impl Encode for $name {
            fn code(&self) -> u8 {
                match self {
                    $(Self::$variant(value) => value.code(),)*
                }
            }

            fn write(&self, writer: &mut Writer<'_>) {
                match self {
                    $(Self::$variant(value) => value.write(writer),)*
                }
            }
        }

        impl Decode for $name {
            fn read(code: u8, reader: &mut Reader<'_>) -> Result<Self, Violation> {
                match code {
                    $($of::CODE => $of::read(code, reader).map(Self::$variant),)*
                    _ => Err(Violation::unexpected(code)),
                }
            }
        }

        $(
            impl From<$of> for $name {
                fn from(value: $of) -> Self {
                    Self::$variant(value)
                }
            }
        )*
    )*};
}
