//! MQTT's data types, packet types and protocol versions.

use bytes::{BufMut, BytesMut};

use super::fault::Fault;

/// The largest variable byte integer, and so the largest remaining length.
pub(super) const VARIABLE_MAX: usize = (1 << 28) - 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    V3_1,
    V3_1_1,
    V5,
}

/// The packet types, as the high four bits of the first byte.
pub(super) mod kind {
    pub(crate) const CONNECT: u8 = 0x10;
    pub(crate) const CONNACK: u8 = 0x20;
    pub(crate) const PUBLISH: u8 = 0x30;
    pub(crate) const PUBACK: u8 = 0x40;
    pub(crate) const PUBREC: u8 = 0x50;
    pub(crate) const PUBREL: u8 = 0x60;
    pub(crate) const PUBCOMP: u8 = 0x70;
    pub(crate) const SUBSCRIBE: u8 = 0x80;
    pub(crate) const SUBACK: u8 = 0x90;
    pub(crate) const UNSUBSCRIBE: u8 = 0xa0;
    pub(crate) const UNSUBACK: u8 = 0xb0;
    pub(crate) const PINGREQ: u8 = 0xc0;
    pub(crate) const PINGRESP: u8 = 0xd0;
    pub(crate) const DISCONNECT: u8 = 0xe0;
    pub(crate) const AUTH: u8 = 0xf0;

    pub(crate) const fn of(first: u8) -> u8 {
        first & 0xf0
    }

    /// The fixed flags of a packet other than PUBLISH.
    pub(crate) const fn flags(kind: u8) -> u8 {
        match kind {
            PUBREL | SUBSCRIBE | UNSUBSCRIBE => 0b0010,
            _ => 0,
        }
    }
}

/// The DUP flag in the first byte of a packet.
pub(super) const DUP: u8 = 0b1000;

/// Reads the fields of a complete packet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

const TRUNCATED: Fault = Fault::Malformed("a field extends beyond the end of the packet");

impl<'a> Reader<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], Fault> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub(super) fn byte(&mut self) -> Result<u8, Fault> {
        self.array().map(u8::from_be_bytes)
    }

    pub(super) fn two_bytes(&mut self) -> Result<u16, Fault> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn four_bytes(&mut self) -> Result<u32, Fault> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn variable(&mut self) -> Result<u32, Fault> {
        let (value, bytes) = variable(self.0)?.ok_or(TRUNCATED)?;
        self.take(bytes)?;
        Ok(value)
    }

    pub(super) fn packet_id(&mut self) -> Result<u16, Fault> {
        match self.two_bytes()? {
            0 => Err(Fault::Protocol("the packet identifier is 0")),
            id => Ok(id),
        }
    }

    pub(super) fn binary(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.two_bytes()?;
        self.take(length.into())
    }

    pub(super) fn string(&mut self) -> Result<&'a str, Fault> {
        let bytes = self.binary()?;
        if bytes.contains(&0) {
            return Err(Fault::Malformed("a string contains U+0000"));
        }
        str::from_utf8(bytes).map_err(|_| Fault::Malformed("a string is not valid UTF-8"))
    }

    /// The property block without its length. MQTT 3 has none.
    pub(super) fn properties(&mut self, version: Version) -> Result<&'a [u8], Fault> {
        if version != Version::V5 {
            return Ok(&[]);
        }
        let length = self.variable()?;
        self.take(length as usize)
    }

    pub(super) fn end(&self) -> Result<(), Fault> {
        if self.is_empty() {
            Ok(())
        } else {
            Err(Fault::Malformed("the packet is longer than its fields"))
        }
    }
}

/// The variable byte integer at the front, and its length. `None` if it is incomplete.
pub(super) fn variable(bytes: &[u8]) -> Result<Option<(u32, usize)>, Fault> {
    let mut value = 0;
    for (index, byte) in bytes.iter().take(4).enumerate() {
        value |= u32::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Ok(Some((value, index + 1)));
        }
    }
    if bytes.len() >= 4 {
        return Err(Fault::Malformed(
            "a variable byte integer has more than four bytes",
        ));
    }
    Ok(None)
}

pub(super) const fn variable_bytes(value: usize) -> usize {
    match value {
        0..0x80 => 1,
        0x80..0x4000 => 2,
        0x4000..0x20_0000 => 3,
        _ => 4,
    }
}

/// The size of a packet with this remaining length.
pub(super) const fn packet_bytes(remaining: usize) -> usize {
    1 + variable_bytes(remaining) + remaining
}

pub(super) fn put_variable(out: &mut BytesMut, mut value: usize) {
    loop {
        let [low, ..] = value.to_le_bytes();
        value >>= 7;
        if value == 0 {
            return out.put_u8(low);
        }
        out.put_u8(low | 0x80);
    }
}

/// The caller has limited the text to 65,535 bytes.
pub(super) fn put_string(out: &mut BytesMut, text: &str) {
    out.put_u16(u16::try_from(text.len()).expect("the caller checks the length"));
    out.put_slice(text.as_bytes());
}
