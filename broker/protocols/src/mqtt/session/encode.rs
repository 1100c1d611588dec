//! Encodes the PUBLISH packet of a delivery, with the server's topic aliases.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use replicamq_proto::store::v1::Message;
use thiserror::Error;

use crate::mqtt::message::{self, Payload};
use crate::mqtt::properties::id;
use crate::mqtt::topic;
use crate::mqtt::wire::{
    DUP, VARIABLE_MAX, Version, kind, packet_bytes, put_string, put_variable, variable_bytes,
};
use crate::mqtt::write::Writer;
use crate::session::{Body, Gap};

/// The first topics of a connection get an alias, up to this number. Aliases are not reassigned.
const ALIASES_MAX: u32 = 64;

/// A longer address gets no alias, because each connection would keep a copy of it.
const ALIASED_BYTES_MAX: usize = 2_048;

/// A larger property buffer is freed after its use.
const BLOCK_KEEP_BYTES: usize = 512;

/// The fields of a PUBLISH that depend on the connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) writer: Writer,
    pub(super) qos: u8,
    pub(super) is_duplicate: bool,
    pub(super) packet_id: Option<u16>,
    pub(super) unix_ms: u64,
    pub(super) virtual_topics: bool,
}

#[derive(Debug, Error)]
#[error(
    "discarded a message of {destination} for an MQTT client: its packet of {bytes} bytes exceeds the client's maximum of {limit}"
)]
pub(super) struct Oversized {
    destination: String,
    bytes: usize,
    limit: usize,
}

#[derive(Debug, Default)]
pub(super) struct Encoder {
    /// The payload of the next delivery, if it had to be converted in advance.
    pub(super) prepared: Option<Body>,
    /// The place of the last packet's external payload.
    pub(super) gap: Option<Gap>,
    aliases_max: u16,
    /// By destination.
    aliases: BTreeMap<Box<str>, u16>,
    block: BytesMut,
}

impl Encoder {
    pub(super) fn allow_aliases(&mut self, count: u32) {
        self.aliases_max = u16::try_from(count.min(ALIASES_MAX)).unwrap_or(0);
    }

    /// Writes nothing if the packet is too large for the client (MQTT-3.1.2-25).
    pub(super) fn publish(
        &mut self,
        header: Header,
        message: &Arc<Message>,
        payload: Payload<'_>,
        out: &mut BytesMut,
    ) -> Result<(), Oversized> {
        let is_v5 = header.writer.version == Version::V5;
        let known = self.aliases.get(message.destination.as_str()).copied();
        let is_short = message.destination.len() <= ALIASED_BYTES_MAX;
        let new = u16::try_from(self.aliases.len() + 1).ok();
        let new = new.filter(|alias| is_short && known.is_none() && *alias <= self.aliases_max);
        let name = match known {
            Some(_) => "".into(),
            None if header.virtual_topics => topic::name_of_virtual(&message.destination),
            None => topic::name(&message.destination),
        };
        let mut length = 2 + name.len() + header.packet_id.map_or(0, |_| 2);
        length += match &payload {
            Payload::Inline(bytes) => bytes.len(),
            Payload::External(_, bytes) => usize::try_from(*bytes).unwrap_or(VARIABLE_MAX),
        };
        if is_v5 {
            self.encode_properties(message, known.or(new), header.unix_ms);
            length += variable_bytes(self.block.len()) + self.block.len();
        }
        let retain = message.mqtt.as_ref().is_some_and(|fields| fields.retain);
        let duplicate = if header.is_duplicate { DUP } else { 0 };
        let first = kind::PUBLISH | duplicate | header.qos << 1 | u8::from(retain);
        if name.len() > u16::MAX.into() || !header.writer.begin(first, length, out) {
            self.block = BytesMut::new();
            return Err(Oversized {
                destination: message.destination.clone(),
                bytes: packet_bytes(length),
                limit: header.writer.packet_bytes_max,
            });
        }
        if let Some(alias) = new {
            (self.aliases).insert(message.destination.as_str().into(), alias);
        }
        put_string(out, &name);
        if let Some(packet_id) = header.packet_id {
            out.put_u16(packet_id);
        }
        if is_v5 {
            put_variable(out, self.block.len());
            out.put_slice(&self.block);
            if self.block.capacity() > BLOCK_KEEP_BYTES {
                self.block = BytesMut::new();
            }
        }
        match payload {
            Payload::Inline(bytes) => out.put_slice(&bytes),
            Payload::External(conversion, bytes) => {
                self.gap = Some(Gap {
                    message: Arc::clone(message),
                    conversion,
                    bytes,
                    tail_bytes: 0,
                });
            }
        }
        Ok(())
    }

    fn encode_properties(&mut self, message: &Message, alias: Option<u16>, unix_ms: u64) {
        let block = &mut self.block;
        block.clear();
        message::put_properties(message, unix_ms, block);
        if let Some(alias) = alias {
            block.put_u8(id::TOPIC_ALIAS);
            block.put_u16(alias);
        }
        for identifier in message.mqtt.iter().flat_map(|it| &it.subscription_ids) {
            block.put_u8(id::SUBSCRIPTION_IDENTIFIER);
            put_variable(block, *identifier as usize);
        }
    }
}
