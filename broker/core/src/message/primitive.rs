//! ActiveMQ's primitive values: the properties of an OpenWire message, and the bodies of some.
//!
//! They are read where they lie, as far as somebody asks. Clients wrote them: what is wrong with them is an
//! error, and nothing is believed that they say about lengths.

use std::borrow::Cow;

use thiserror::Error;

mod write;

pub use write::PrimitiveWriter;

/// Maps and lists within each other.
const DEPTH_MAX: usize = 32;

/// Values that have others in them.
const MAP: u8 = 11;
const LIST: u8 = 12;

/// These bytes are no such values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("malformed, or nested more than 32 levels deep")]
pub struct Malformed;

/// One value. Java's types have the names that they have there.
#[derive(Debug, Clone, PartialEq)]
pub enum Primitive<'a> {
    Null,
    Bool(bool),
    Byte(i8),
    Char(u16),
    Short(i16),
    Int(i32),
    Long(i64),
    Double(f64),
    Float(f32),
    Text(Text<'a>),
    Bytes(&'a [u8]),
    Map(PrimitiveMap<'a>),
    List(PrimitiveList<'a>),
}

/// A text as Java writes it. That is UTF-8, but for NUL and for characters above U+FFFF.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Text<'a>(pub &'a [u8]);

impl<'a> Text<'a> {
    /// The text, unless it has characters that Java writes in its own way.
    pub fn as_str(self) -> Option<&'a str> {
        std::str::from_utf8(self.0).ok()
    }

    /// The text in any case. What is no character becomes U+FFFD.
    pub fn read(self) -> Cow<'a, str> {
        match self.as_str() {
            Some(text) => Cow::Borrowed(text),
            None => Cow::Owned(from_java(self.0)),
        }
    }

    /// Whether Java reads it as this ASCII text. Java accepts overlong encodings of a character.
    pub fn is_in_java(self, ascii: &str) -> bool {
        let rest = ascii.bytes().try_fold(self.0, |rest, byte| {
            let (high, low) = (byte >> 6, 0x80 | byte & 0x3f);
            let forms: [&[u8]; 3] = [&[byte], &[0xc0 | high, low], &[0xe0, 0x80 | high, low]];
            forms.into_iter().find_map(|form| rest.strip_prefix(form))
        });
        rest.is_some_and(<[u8]>::is_empty)
    }
}

impl PartialEq<str> for Text<'_> {
    fn eq(&self, other: &str) -> bool {
        // Java takes up to twice as many bytes for it.
        let may_be = (other.len()..=2 * other.len()).contains(&self.0.len());
        may_be && (self.0 == other.as_bytes() || !self.0.is_ascii() && self.read() == other)
    }
}

/// Reads modified UTF-8, and any other as well.
fn from_java(mut bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    loop {
        bytes = match bytes {
            [] => return text,
            [0xc0, 0x80, rest @ ..] => {
                text.push('\0');
                rest
            }
            // Two halves of one character, each as if it were one.
            [
                0xed,
                a @ 0xa0..=0xaf,
                b @ 0x80..=0xbf,
                0xed,
                c @ 0xb0..=0xbf,
                d @ 0x80..=0xbf,
                rest @ ..,
            ] => {
                let high = u32::from(a & 0x0f) << 6 | u32::from(b & 0x3f);
                let low = u32::from(c & 0x0f) << 6 | u32::from(d & 0x3f);
                let character = char::from_u32(0x1_0000 + (high << 10 | low));
                text.push(character.unwrap_or(char::REPLACEMENT_CHARACTER));
                rest
            }
            [_, rest @ ..] => {
                let next = rest.iter().position(|byte| matches!(byte, 0xc0 | 0xed));
                let (plain, rest) = bytes.split_at(next.map_or(bytes.len(), |at| at + 1));
                text.push_str(&String::from_utf8_lossy(plain));
                rest
            }
        };
    }
}

/// Names and values, in the order in which they were written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrimitiveMap<'a>(Values<'a>);

impl<'a> PrimitiveMap<'a> {
    /// What a message has as its properties, or as the body of a map. No bytes are no entries.
    pub fn new(bytes: &'a [u8]) -> Self {
        let (left, input) = match bytes.split_first_chunk() {
            Some((left, input)) => (count(*left), input),
            // One that is cut off there has an entry that cannot be read.
            None => (u32::from(!bytes.is_empty()), &[][..]),
        };
        Self(Values {
            input,
            left: Some(left),
            depth: 0,
        })
    }

    /// The bytes of the entries that are still to come.
    pub fn rest(&self) -> &'a [u8] {
        self.0.input
    }

    /// Whether there are more values to come than so many, with those that are within others. It takes no
    /// longer than counting these.
    pub fn has_more_than(&self, most: usize) -> bool {
        let mut input = self.0.input;
        // Each takes a byte at least.
        if input.len() <= most {
            return false;
        }
        let mut within = vec![(self.0.left.unwrap_or_default(), true)];
        let mut count = 0;
        while let Some((left, is_map)) = within.last_mut() {
            if *left == 0 {
                within.pop();
                continue;
            }
            *left -= 1;
            count += 1;
            let is_named = !*is_map || short_text(&mut input).is_ok();
            // Whoever reads it finds what is wrong with it.
            let Some(inner) = is_named.then(|| skip(&mut input).ok()).flatten() else {
                return false;
            };
            if count > most {
                return true;
            }
            within.extend(inner);
        }
        false
    }

    /// The value of a name.
    pub fn get(&self, name: &str) -> Option<Primitive<'a>> {
        let mut entries = self.clone().map_while(Result::ok);
        entries.find_map(|(known, value)| (known == *name).then_some(value))
    }
}

impl<'a> Iterator for PrimitiveMap<'a> {
    type Item = Result<(Text<'a>, Primitive<'a>), Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0
            .next(|input, depth| Ok((short_text(input)?, value(input, depth)?)))
    }
}

/// Values, one after the other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrimitiveList<'a>(Values<'a>);

impl<'a> PrimitiveList<'a> {
    /// The body of a stream message: as many values as there are.
    pub fn stream(bytes: &'a [u8]) -> Self {
        Self(Values {
            input: bytes,
            left: None,
            depth: 0,
        })
    }
}

impl<'a> Iterator for PrimitiveList<'a> {
    type Item = Result<Primitive<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next(value)
    }
}

/// What is left of a map or a list.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Values<'a> {
    input: &'a [u8],
    /// As many as it says; none: up to the end.
    left: Option<u32>,
    /// How many it is within.
    depth: usize,
}

impl<'a> Values<'a> {
    /// The next one. After an error there is none.
    fn next<T>(
        &mut self,
        read: impl FnOnce(&mut &'a [u8], usize) -> Result<T, Malformed>,
    ) -> Option<Result<T, Malformed>> {
        match &mut self.left {
            Some(0) => return None,
            None if self.input.is_empty() => return None,
            Some(left) => *left -= 1,
            None => {}
        }
        let read = read(&mut self.input, self.depth);
        if read.is_err() {
            self.left = Some(0);
        }
        Some(read)
    }
}

/// Reads a value that is within so many.
fn value<'a>(input: &mut &'a [u8], depth: usize) -> Result<Primitive<'a>, Malformed> {
    let [code] = take(input)?;
    Ok(match code {
        0 => Primitive::Null,
        1 => Primitive::Bool(take(input)? != [0]),
        2 => Primitive::Byte(i8::from_be_bytes(take(input)?)),
        3 => Primitive::Char(u16::from_be_bytes(take(input)?)),
        4 => Primitive::Short(i16::from_be_bytes(take(input)?)),
        5 => Primitive::Int(i32::from_be_bytes(take(input)?)),
        6 => Primitive::Long(i64::from_be_bytes(take(input)?)),
        7 => Primitive::Double(f64::from_be_bytes(take(input)?)),
        8 => Primitive::Float(f32::from_be_bytes(take(input)?)),
        9 => Primitive::Text(short_text(input)?),
        10 => Primitive::Bytes(long(input)?),
        MAP => {
            let map = PrimitiveMap(nested(input, depth)?);
            *input = behind(map.clone(), |map| map.0.input)?;
            Primitive::Map(map)
        }
        LIST => {
            let list = PrimitiveList(nested(input, depth)?);
            *input = behind(list.clone(), |list| list.0.input)?;
            Primitive::List(list)
        }
        13 => Primitive::Text(Text(long(input)?)),
        _ => return Err(Malformed),
    })
}

/// Goes on behind a value, or into it: then how many are in there, and whether they have names.
fn skip(input: &mut &[u8]) -> Result<Option<(u32, bool)>, Malformed> {
    let [code @ (MAP | LIST), rest @ ..] = *input else {
        return value(input, DEPTH_MAX).map(|_| None);
    };
    *input = rest;
    Ok(Some((count(take(input)?), *code == MAP)))
}

fn nested<'a>(input: &mut &'a [u8], depth: usize) -> Result<Values<'a>, Malformed> {
    if depth >= DEPTH_MAX {
        return Err(Malformed);
    }
    Ok(Values {
        left: Some(count(take(input)?)),
        input,
        depth: depth + 1,
    })
}

/// What comes after all that is in there.
fn behind<'a, T, I: Iterator<Item = Result<T, Malformed>>>(
    mut values: I,
    rest: impl FnOnce(&I) -> &'a [u8],
) -> Result<&'a [u8], Malformed> {
    for value in &mut values {
        value?;
    }
    Ok(rest(&values))
}

/// How many there are. A map that is none has -1.
fn count(bytes: [u8; 4]) -> u32 {
    i32::from_be_bytes(bytes).max(0).unsigned_abs()
}

fn short_text<'a>(input: &mut &'a [u8]) -> Result<Text<'a>, Malformed> {
    let bytes = u16::from_be_bytes(take(input)?);
    octets(input, bytes.into()).map(Text)
}

fn long<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let bytes = i32::from_be_bytes(take(input)?);
    octets(input, usize::try_from(bytes).map_err(|_| Malformed)?)
}

fn octets<'a>(input: &mut &'a [u8], bytes: usize) -> Result<&'a [u8], Malformed> {
    let (octets, rest) = input.split_at_checked(bytes).ok_or(Malformed)?;
    *input = rest;
    Ok(octets)
}

fn take<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Malformed> {
    let (taken, rest) = input.split_first_chunk().ok_or(Malformed)?;
    *input = rest;
    Ok(*taken)
}

#[cfg(test)]
mod tests;
