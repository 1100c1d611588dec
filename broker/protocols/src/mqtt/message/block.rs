//! The MQTT 5 properties of a PUBLISH packet or a will (sections 3.3.2.3 and 3.1.3.2).

use super::Invalid;

pub(super) const PAYLOAD_FORMAT: u8 = 0x01;
pub(super) const EXPIRY: u8 = 0x02;
pub(super) const CONTENT_TYPE: u8 = 0x03;
pub(super) const RESPONSE_TOPIC: u8 = 0x08;
pub(super) const CORRELATION_DATA: u8 = 0x09;
const SUBSCRIPTION_ID: u8 = 0x0b;
const WILL_DELAY: u8 = 0x18;
const TOPIC_ALIAS: u8 = 0x23;
pub(super) const USER: u8 = 0x26;

const TRUNCATED: Invalid = Invalid::Malformed("a property is longer than the property block");

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Property<'a> {
    IsText(bool),
    Expiry(u32),
    ContentType(&'a str),
    ResponseTopic(&'a str),
    CorrelationData(&'a [u8]),
    WillDelay(u32),
    TopicAlias,
    User(&'a str, &'a str),
}

/// Each property with its encoding. Iteration ends after an error.
pub(super) fn parse(
    mut block: &[u8],
) -> impl Iterator<Item = Result<(Property<'_>, &[u8]), Invalid>> {
    let mut seen = 0_u64;
    std::iter::from_fn(move || {
        let start = std::mem::take(&mut block);
        let (&id, mut rest) = start.split_first()?;
        Some(read(id, &mut rest).and_then(|property| {
            if id != USER && seen & 1 << id != 0 {
                return Err(Invalid::Protocol("only a user property may be repeated"));
            }
            seen |= 1 << id;
            block = rest;
            Ok((property, start.split_at(start.len() - rest.len()).0))
        }))
    })
}

fn read<'a>(id: u8, input: &mut &'a [u8]) -> Result<Property<'a>, Invalid> {
    Ok(match id {
        PAYLOAD_FORMAT => match array(input)? {
            [indicator @ (0 | 1)] => Property::IsText(indicator == 1),
            _ => {
                return Err(Invalid::Protocol(
                    "the payload format indicator is neither 0 nor 1",
                ));
            }
        },
        EXPIRY => Property::Expiry(u32::from_be_bytes(array(input)?)),
        CONTENT_TYPE => Property::ContentType(string(input)?),
        RESPONSE_TOPIC => Property::ResponseTopic(string(input)?),
        CORRELATION_DATA => Property::CorrelationData(binary(input)?),
        WILL_DELAY => Property::WillDelay(u32::from_be_bytes(array(input)?)),
        TOPIC_ALIAS => array::<2>(input).map(|_| Property::TopicAlias)?,
        USER => Property::User(string(input)?, string(input)?),
        SUBSCRIPTION_ID => {
            return Err(Invalid::Protocol(
                "a client cannot publish a subscription identifier",
            ));
        }
        _ => return Err(Invalid::Malformed("a property is not one of a message")),
    })
}

fn array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Invalid> {
    let (bytes, rest) = input.split_first_chunk().ok_or(TRUNCATED)?;
    *input = rest;
    Ok(*bytes)
}

fn binary<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Invalid> {
    let length = usize::from(u16::from_be_bytes(array(input)?));
    input.split_off(..length).ok_or(TRUNCATED)
}

fn string<'a>(input: &mut &'a [u8]) -> Result<&'a str, Invalid> {
    let text = str::from_utf8(binary(input)?).ok();
    text.filter(|text| !text.contains('\0'))
        .ok_or(Invalid::Malformed(
            "a property is not valid UTF-8 or contains U+0000",
        ))
}
