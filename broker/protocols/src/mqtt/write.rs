//! Encodes the server's packets other than PUBLISH, within the client's maximum packet size.

use bytes::{BufMut, BytesMut};

use super::fault::{Fault, Rejection, reason};
use super::properties::id;
use super::wire::{
    VARIABLE_MAX, Version, kind, packet_bytes, put_string, put_variable, variable_bytes,
};

/// Longer reason strings are truncated.
const REASON_BYTES_MAX: usize = 1_024;

/// The size of the largest packet that MQTT can express.
pub(super) const PACKET_BYTES_MAX: usize = packet_bytes(VARIABLE_MAX);

pub(super) const PINGRESP: &[u8] = &[kind::PINGRESP, 0];

/// The server's limits, as CONNACK announces them.
#[derive(Debug)]
pub(super) struct Offer<'a> {
    pub(super) receive_maximum: u16,
    pub(super) packet_bytes_max: usize,
    pub(super) topic_aliases_max: u16,
    /// Set if the server overrides the client's keep-alive.
    pub(super) keep_alive_s: Option<u16>,
    pub(super) assigned_client_id: Option<&'a str>,
}

/// The output parameters that the client chose in CONNECT.
#[derive(Debug, Clone, Copy)]
pub(super) struct Writer {
    pub(super) version: Version,
    pub(super) packet_bytes_max: usize,
    /// Whether acknowledgements may have a reason string.
    pub(super) explains: bool,
}

impl Writer {
    pub(super) fn new(version: Version) -> Self {
        Self {
            version,
            packet_bytes_max: PACKET_BYTES_MAX,
            explains: true,
        }
    }

    /// Returns the size of the packet if it is too large for the client.
    pub(super) fn accept(
        self,
        is_present: bool,
        offer: &Offer<'_>,
        out: &mut BytesMut,
    ) -> Result<(), usize> {
        let mut contents = BytesMut::new();
        let flags = u8::from(is_present && self.version != Version::V3_1);
        contents.put_slice(&[flags, reason::SUCCESS]);
        if self.version == Version::V5 {
            let mut block = BytesMut::new();
            block.put_u8(id::RECEIVE_MAXIMUM);
            block.put_u16(offer.receive_maximum);
            block.put_u8(id::TOPIC_ALIAS_MAXIMUM);
            block.put_u16(offer.topic_aliases_max);
            if let Ok(bytes) = u32::try_from(offer.packet_bytes_max)
                && offer.packet_bytes_max < PACKET_BYTES_MAX
            {
                block.put_u8(id::MAXIMUM_PACKET_SIZE);
                block.put_u32(bytes);
            }
            if let Some(seconds) = offer.keep_alive_s {
                block.put_u8(id::SERVER_KEEP_ALIVE);
                block.put_u16(seconds);
            }
            if let Some(client_id) = offer.assigned_client_id {
                block.put_u8(id::ASSIGNED_CLIENT_ID);
                put_string(&mut block, client_id);
            }
            put_variable(&mut contents, block.len());
            contents.put_slice(&block);
        }
        if !self.begin(kind::CONNACK, contents.len(), out) {
            return Err(packet_bytes(contents.len()));
        }
        out.put_slice(&contents);
        Ok(())
    }

    /// The CONNACK of a failed connection attempt.
    pub(super) fn refuse(self, fault: &Fault, out: &mut BytesMut) {
        if self.version == Version::V5 {
            let text = fault.to_string();
            self.explained(kind::CONNACK, (&[0, fault.code()], &[]), &text, out);
        } else if let Some(code) = fault.return_code() {
            out.put_slice(&[kind::CONNACK, 2, 0, code]);
        }
    }

    /// An MQTT 3 server has no DISCONNECT.
    pub(super) fn disconnect(self, code: u8, text: &str, out: &mut BytesMut) {
        if self.version == Version::V5 {
            self.explained(kind::DISCONNECT, (&[code], &[]), text, out);
        }
    }

    /// A PUBACK, PUBREC, PUBREL or PUBCOMP that reports success. It is smaller than any CONNACK.
    pub(super) fn ack(kind: u8, packet_id: u16, out: &mut BytesMut) {
        let [high, low] = packet_id.to_be_bytes();
        out.put_slice(&[kind | kind::flags(kind), 2, high, low]);
    }

    /// The same with a reason code, which only MQTT 5 has.
    pub(super) fn nack(self, kind: u8, packet_id: u16, why: &Rejection, out: &mut BytesMut) {
        let [high, low] = packet_id.to_be_bytes();
        let text = if self.explains { &why.text } else { "" };
        let first = kind | kind::flags(kind);
        self.explained(first, (&[high, low, why.code], &[]), text, out);
    }

    /// A SUBACK or an UNSUBACK. `text` explains the first failure among the codes.
    pub(super) fn filters(
        self,
        (kind, packet_id): (u8, u16),
        codes: &[u8],
        text: &str,
        out: &mut BytesMut,
    ) {
        if self.version == Version::V5 {
            let text = if self.explains { text } else { "" };
            self.explained(kind, (&packet_id.to_be_bytes(), codes), text, out);
        } else if kind == kind::UNSUBACK {
            Self::ack(kind, packet_id, out);
        } else if self.begin(kind, 2 + codes.len(), out) {
            out.put_u16(packet_id);
            out.extend(
                codes
                    .iter()
                    .map(|code| reason::UNSPECIFIED_ERROR.min(*code)),
            );
        }
    }

    /// An MQTT 5 packet with the given bytes around its properties. The reason string is left out if it is
    /// empty or would make the packet too large.
    fn explained(self, kind: u8, (before, after): (&[u8], &[u8]), text: &str, out: &mut BytesMut) {
        // A client may close the connection on control characters and non-characters.
        let is_allowed = |each: char| {
            !each.is_control()
                && !('\u{fdd0}'..='\u{fdef}').contains(&each)
                && u32::from(each) & 0xfffe != 0xfffe
        };
        let mut text: String = text.chars().filter(|each| is_allowed(*each)).collect();
        text.truncate(text.floor_char_boundary(REASON_BYTES_MAX));
        for text in [text.as_str(), ""] {
            let block_bytes = if text.is_empty() { 0 } else { 3 + text.len() };
            let length = before.len() + variable_bytes(block_bytes) + block_bytes + after.len();
            if self.begin(kind, length, out) {
                out.put_slice(before);
                put_variable(out, block_bytes);
                if block_bytes > 0 {
                    out.put_u8(id::REASON_STRING);
                    put_string(out, text);
                }
                return out.put_slice(after);
            }
        }
    }

    /// Writes the fixed header, unless the packet is too large for the client.
    pub(super) fn begin(self, first: u8, length: usize, out: &mut BytesMut) -> bool {
        let fits = packet_bytes(length) <= self.packet_bytes_max;
        if fits {
            out.put_u8(first);
            put_variable(out, length);
        }
        fits
    }
}
