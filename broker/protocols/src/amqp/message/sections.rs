//! The sections of an AMQP message (part 3, section 3.2).

use crate::amqp::types::{DecodeError, Descriptor, Items, Reader, Value, code};
use crate::openwire::Unfit;

use super::Invalid;

pub(super) const HEADER: u64 = 0x70;
const DELIVERY_ANNOTATIONS: u64 = 0x71;
pub(super) const ANNOTATIONS: u64 = 0x72;
pub(super) const PROPERTIES: u64 = 0x73;
pub(super) const APPLICATION_PROPERTIES: u64 = 0x74;
pub(super) const DATA: u64 = 0x75;
pub(super) const SEQUENCE: u64 = 0x76;
pub(super) const VALUE: u64 = 0x77;
pub(super) const FOOTER: u64 = 0x78;

/// The symbolic descriptors, in the order of their codes.
const NAMES: [&str; 9] = [
    "amqp:header:list",
    "amqp:delivery-annotations:map",
    "amqp:message-annotations:map",
    "amqp:properties:list",
    "amqp:application-properties:map",
    "amqp:data:binary",
    "amqp:amqp-sequence:list",
    "amqp:amqp-value:*",
    "amqp:footer:map",
];

/// Entries in the annotations or the application properties: as many as a JMS message may have properties.
const ENTRIES_MAX: u32 = 1_000;

/// A message, split without decoding the contents of its sections. An absent section is empty.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sections<'a> {
    pub(super) header: Items<'a>,
    pub(super) annotations: Items<'a>,
    pub(super) properties: Items<'a>,
    pub(super) application: Items<'a>,
    /// The encoded header, message annotations, properties and application properties.
    pub(super) leading: [&'a [u8]; 4],
    /// The encoded body sections.
    pub(super) body: &'a [u8],
    /// The encoded footer.
    pub(super) footer: &'a [u8],
}

/// The start of a body section that holds one string or binary.
#[derive(Debug, Clone, Copy)]
pub(super) struct Payload<'a> {
    /// [`DATA`] or [`VALUE`].
    pub(super) section: u64,
    pub(super) descriptor: &'a [u8],
    pub(super) format: u8,
    /// The announced length.
    pub(super) length: usize,
    /// Everything after the length.
    pub(super) rest: &'a [u8],
}

impl<'a> Sections<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut sections = Self::empty();
        let (mut reader, mut previous) = (Reader::new(bytes), 0);
        let mut from_body = None;
        while !reader.rest().is_empty() {
            let start = reader.rest();
            let section = section_code(&mut reader)?;
            let repeats = section == previous && matches!(section, DATA | SEQUENCE);
            let follows = section > previous && (previous < DATA || section == FOOTER);
            if !repeats && !follows {
                return Err(DecodeError::Invalid(
                    "its sections are repeated or out of order",
                ));
            }
            previous = section;
            let value = reader.skip()?;
            let encoded = before(start, reader.rest());
            let [header, annotations, properties, application] = &mut sections.leading;
            match section {
                HEADER => (*header, sections.header) = (encoded, list(value)?),
                ANNOTATIONS => (*annotations, sections.annotations) = (encoded, map(value)?),
                PROPERTIES => (*properties, sections.properties) = (encoded, list(value)?),
                APPLICATION_PROPERTIES => {
                    (*application, sections.application) = (encoded, map(value)?);
                }
                DELIVERY_ANNOTATIONS => map(value).map(drop)?,
                FOOTER => sections.footer = map(value).map(|_| encoded)?,
                _ => {
                    check_body(section, value)?;
                    sections.body = before(from_body.get_or_insert(start), reader.rest());
                }
            }
        }
        Ok(sections)
    }

    pub(super) fn empty() -> Self {
        Self {
            header: Items::EMPTY,
            annotations: Items::EMPTY,
            properties: Items::EMPTY,
            application: Items::EMPTY,
            leading: [&[]; 4],
            body: &[],
            footer: &[],
        }
    }

    /// Checks the contents of the sections that the broker reads. The body is the application's concern.
    pub(super) fn validate(&self) -> Result<(), Invalid> {
        for entries in [self.annotations, self.application] {
            if entries.remaining() > 2 * ENTRIES_MAX {
                return Err(Unfit::TooManyProperties.into());
            }
        }
        for items in [
            self.header,
            self.annotations,
            self.properties,
            self.application,
        ] {
            Value::List(items).validate()?;
        }
        Ok(())
    }

    /// The body, if it is exactly one string or binary.
    pub(super) fn payload(&self) -> Option<Payload<'a>> {
        Payload::at(self.body).filter(|payload| payload.rest.len() == payload.length)
    }

    /// The entries of the footer, which are not validated.
    pub(super) fn footer_entries(&self) -> Items<'a> {
        let value = body_sections(self.footer).next();
        value
            .and_then(|(_, it)| map(it).ok())
            .unwrap_or(Items::EMPTY)
    }

    /// A message annotation.
    pub(super) fn annotation(&self, name: &str) -> Option<Value<'a>> {
        entries(self.annotations).find_map(|(key, value)| (key == name).then_some(value))
    }
}

impl<'a> Payload<'a> {
    /// Finds the payload in the beginning of a message whose end has not arrived.
    pub(super) fn find(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        for _ in HEADER..DATA {
            let start = reader.rest();
            if section_code(&mut reader).ok()? >= DATA {
                return Self::at(start);
            }
            reader.skip().ok()?;
        }
        Self::at(reader.rest())
    }

    fn at(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let section = section_code(&mut reader).ok()?;
        let (&format, rest) = reader.rest().split_first()?;
        let (length, rest) = match (section, format) {
            (DATA | VALUE, code::BINARY8) | (VALUE, code::STRING8) => rest
                .split_first()
                .map(|(length, rest)| (usize::from(*length), rest))?,
            (DATA | VALUE, code::BINARY32) | (VALUE, code::STRING32) => {
                let (length, rest) = rest.split_first_chunk()?;
                (u32::from_be_bytes(*length) as usize, rest)
            }
            _ => return None,
        };
        Some(Self {
            section,
            descriptor: before(bytes, reader.rest()),
            format,
            length,
            rest,
        })
    }

    pub(super) fn is_string(&self) -> bool {
        matches!(self.format, code::STRING8 | code::STRING32)
    }

    /// Appends the section up to its payload, with another length and, if that fits, in the producer's encoding.
    pub(super) fn put_head(&self, length: u64, out: &mut impl bytes::BufMut) {
        out.put_slice(self.descriptor);
        put_length(self.format, length, out);
    }
}

/// Appends the format code and length of a string or binary, in the long form if `format` or the length asks for it.
pub(super) fn put_length(format: u8, length: u64, out: &mut impl bytes::BufMut) {
    const LONG: u8 = 0x10;
    match u8::try_from(length) {
        Ok(short) if format & LONG == 0 => out.put_slice(&[format, short]),
        _ => {
            out.put_u8(format | LONG);
            out.put_uint(length, 4);
        }
    }
}

/// The entries of a validated map whose keys are strings or symbols.
pub(super) fn entries(mut map: Items<'_>) -> impl Iterator<Item = (&str, Value<'_>)> {
    let all = std::iter::from_fn(move || map.entry().ok().flatten());
    all.filter_map(|(key, value)| Some((key.text()?, value)))
}

/// The code and the encoded value of each body section.
pub(super) fn body_sections(body: &[u8]) -> impl Iterator<Item = (u64, &[u8])> + Clone {
    let mut reader = Reader::new(body);
    std::iter::from_fn(move || Some((section_code(&mut reader).ok()?, reader.skip().ok()?)))
}

fn section_code(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    let found = match reader.descriptor()? {
        Descriptor::Code(section @ HEADER..=FOOTER) => Some(section),
        Descriptor::Symbol(name) => (HEADER..)
            .zip(NAMES)
            .find(|(_, it)| *it == name)
            .map(|it| it.0),
        Descriptor::Code(_) | Descriptor::Other => None,
    };
    found.ok_or(DecodeError::Expected("a message section"))
}

fn check_body(section: u64, value: &[u8]) -> Result<(), DecodeError> {
    match (section, value.first().copied()) {
        (DATA, Some(code::BINARY8 | code::BINARY32 | code::NULL)) | (VALUE, _) => Ok(()),
        (SEQUENCE, _) => list(value).map(drop),
        _ => Err(DecodeError::Expected("a binary in a data section")),
    }
}

fn list(encoded: &[u8]) -> Result<Items<'_>, DecodeError> {
    match Reader::new(encoded).value()? {
        Value::List(items) => Ok(items),
        Value::Null => Ok(Items::EMPTY),
        _ => Err(DecodeError::Expected("a list as the section's value")),
    }
}

fn map(encoded: &[u8]) -> Result<Items<'_>, DecodeError> {
    match Reader::new(encoded).value()? {
        Value::Map(items) => Ok(items),
        Value::Null => Ok(Items::EMPTY),
        _ => Err(DecodeError::Expected("a map as the section's value")),
    }
}

/// The part of `bytes` that precedes its suffix `rest`.
fn before<'a>(bytes: &'a [u8], rest: &[u8]) -> &'a [u8] {
    bytes.split_at(bytes.len() - rest.len()).0
}
