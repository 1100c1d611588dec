//! Reads MQTT 5's property blocks. The properties of a message are interpreted in [`super::message`].

use super::fault::Fault;
use super::wire::Reader;

/// The property identifiers of section 2.2.2.2 that the session reads or writes.
pub(super) mod id {
    pub(crate) const SUBSCRIPTION_IDENTIFIER: u8 = 0x0b;
    pub(crate) const SESSION_EXPIRY: u8 = 0x11;
    pub(crate) const ASSIGNED_CLIENT_ID: u8 = 0x12;
    pub(crate) const SERVER_KEEP_ALIVE: u8 = 0x13;
    pub(crate) const AUTHENTICATION_METHOD: u8 = 0x15;
    pub(crate) const AUTHENTICATION_DATA: u8 = 0x16;
    pub(crate) const REQUEST_PROBLEM_INFORMATION: u8 = 0x17;
    pub(crate) const REQUEST_RESPONSE_INFORMATION: u8 = 0x19;
    pub(crate) const SERVER_REFERENCE: u8 = 0x1c;
    pub(crate) const REASON_STRING: u8 = 0x1f;
    pub(crate) const RECEIVE_MAXIMUM: u8 = 0x21;
    pub(crate) const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
    pub(crate) const TOPIC_ALIAS: u8 = 0x23;
    pub(crate) const USER_PROPERTY: u8 = 0x26;
    pub(crate) const MAXIMUM_PACKET_SIZE: u8 = 0x27;
}

/// The properties of a client's PUBLISH. The first five belong to the message: payload format, expiry,
/// content type, response topic and correlation data.
pub(super) const OF_PUBLISH: &[u8] = &[
    0x01,
    0x02,
    0x03,
    0x08,
    0x09,
    id::TOPIC_ALIAS,
    id::SUBSCRIPTION_IDENTIFIER,
];

/// Checks a block, and passes each property with its value to `each`; the value of a string or of binary data
/// is 0. User properties are allowed everywhere, and the others in `allowed` once.
pub(super) fn read(
    block: &[u8],
    allowed: &[u8],
    mut each: impl FnMut(u8, u32) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut reader = Reader(block);
    let mut seen = 0_u64;
    while !reader.is_empty() {
        let id = reader.byte()?;
        if id == id::USER_PROPERTY {
            reader.string()?;
            reader.string()?;
            continue;
        }
        if !allowed.contains(&id) {
            return Err(Fault::Malformed("a property is not valid in this packet"));
        }
        if seen & (1 << id) != 0 {
            return Err(Fault::Protocol("a property occurs twice"));
        }
        seen |= 1 << id;
        each(id, value(id, &mut reader)?)?;
    }
    Ok(())
}

fn value(id: u8, reader: &mut Reader<'_>) -> Result<u32, Fault> {
    match id {
        0x01 | id::REQUEST_PROBLEM_INFORMATION | id::REQUEST_RESPONSE_INFORMATION => {
            match reader.byte()? {
                flag @ (0 | 1) => Ok(flag.into()),
                _ => Err(Fault::Protocol("a boolean property is neither 0 nor 1")),
            }
        }
        id::RECEIVE_MAXIMUM | id::TOPIC_ALIAS_MAXIMUM | id::TOPIC_ALIAS => {
            reader.two_bytes().map(u32::from)
        }
        0x02 | id::SESSION_EXPIRY | id::MAXIMUM_PACKET_SIZE => reader.four_bytes(),
        id::SUBSCRIPTION_IDENTIFIER => reader.variable(),
        0x09 | id::AUTHENTICATION_DATA => reader.binary().map(|_| 0),
        _ => reader.string().map(|_| 0),
    }
}
