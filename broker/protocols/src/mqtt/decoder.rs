//! Cuts the input into packets, and the payload of a large PUBLISH into chunks.
//!
//! A packet with an invalid or oversized fixed header is rejected before its contents are read.

use bytes::{Buf, Bytes, BytesMut};
use replicamq_core::{CHUNK_BYTES, Compatibility, Difference, Encoding};

use super::fault::Fault;
use super::packet::Publish;
use super::wire::{DUP, Reader, Version, kind, variable};
use crate::session::Chunk;

/// A CONNECT is buffered before its client is authenticated. This fits the largest will and a long token.
const CONNECT_BYTES_MAX: usize = 128 << 10;

/// With ActiveMQ compatibility, all five strings of a CONNECT may have their maximum length.
const COMPATIBLE_CONNECT_BYTES_MAX: usize = 384 << 10;

/// The limit of the other packets that have no message.
const CONTROL_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Frame {
    /// The packet type and its flags.
    pub(super) first: u8,
    /// The bytes after the fixed header, without a payload that was cut into chunks.
    pub(super) contents: Bytes,
    /// The end of such a payload, and the length of the chunks before it.
    pub(super) tail: Option<(Bytes, usize)>,
}

#[derive(Debug)]
pub(super) enum Decoded {
    Frame(Frame),
    Chunk(Chunk),
}

impl Decoded {
    /// The size, if this is a PUBLISH or a part of one; otherwise 0.
    pub(super) fn published_bytes(&self) -> usize {
        match self {
            Self::Chunk(chunk) => chunk.data.len(),
            Self::Frame(frame) if kind::of(frame.first) == kind::PUBLISH => {
                frame.contents.len() + frame.tail.as_ref().map_or(0, |(tail, _)| tail.len())
            }
            Self::Frame(_) => 0,
        }
    }
}

/// A PUBLISH whose payload is passing through.
#[derive(Debug)]
struct Upload {
    first: u8,
    head: Bytes,
    left_bytes: usize,
    chunked_bytes: usize,
}

#[derive(Debug)]
pub(super) struct Decoder {
    packet_bytes_max: usize,
    connect_bytes_max: usize,
    /// The input that the next step needs, if the fixed header has been read; otherwise 0.
    pub(super) wanted: usize,
    upload: Option<Box<Upload>>,
}

impl Decoder {
    pub(super) fn new(packet_bytes_max: usize, compatibility: Compatibility) -> Self {
        Self {
            packet_bytes_max,
            connect_bytes_max: if compatibility.selects(Difference::MqttLargeConnect) {
                COMPATIBLE_CONNECT_BYTES_MAX
            } else {
                CONNECT_BYTES_MAX
            },
            wanted: 0,
            upload: None,
        }
    }

    /// Takes the next packet or chunk. `version` is `None` until CONNECT has been read.
    pub(super) fn decode(
        &mut self,
        input: &mut BytesMut,
        version: Option<Version>,
    ) -> Result<Option<Decoded>, Fault> {
        self.wanted = 0;
        if let Some(upload) = self.upload.take() {
            return Ok(self.resume(upload, input));
        }
        let Some((&first, rest)) = input.split_first() else {
            return Ok(None);
        };
        check_first_byte(first, version)?;
        let Some((length, length_bytes)) = variable(rest)? else {
            return Ok(None);
        };
        let (length, header_bytes) = (length as usize, 1 + length_bytes);
        self.check_size(first, header_bytes + length)?;
        let is_chunked = kind::of(first) == kind::PUBLISH && length > CHUNK_BYTES;
        let wanted = header_bytes + if is_chunked { CHUNK_BYTES } else { length };
        if input.len() < wanted {
            self.wanted = wanted;
            return Ok(None);
        }
        input.advance(header_bytes);
        if let Some(version) = version.filter(|_| is_chunked) {
            let mut reader = Reader(input.get(..CHUNK_BYTES).unwrap_or_default());
            if Publish::head_bytes(first, Reader(reader.0), version)
                .is_ok_and(|bytes| (CHUNK_BYTES + 1..=length).contains(&bytes))
            {
                return Err(Fault::PropertiesTooLarge);
            }
            Publish::parse(first, &mut reader, version)?;
            let head = input.split_to(CHUNK_BYTES - reader.0.len());
            let upload = Upload {
                first,
                head: Bytes::copy_from_slice(&head),
                left_bytes: length - head.len(),
                chunked_bytes: 0,
            };
            return Ok(self.resume(Box::new(upload), input));
        }
        Ok(Some(Decoded::Frame(Frame {
            first,
            contents: input.split_to(length).freeze(),
            tail: None,
        })))
    }

    fn resume(&mut self, mut upload: Box<Upload>, input: &mut BytesMut) -> Option<Decoded> {
        let wanted = upload.left_bytes.min(CHUNK_BYTES);
        if input.len() < wanted {
            self.wanted = wanted;
            self.upload = Some(upload);
            return None;
        }
        let data = input.split_to(wanted).freeze();
        upload.left_bytes -= wanted;
        if upload.left_bytes == 0 {
            return Some(Decoded::Frame(Frame {
                first: upload.first,
                contents: upload.head,
                tail: Some((data, upload.chunked_bytes)),
            }));
        }
        let begins = (upload.chunked_bytes == 0).then_some(Encoding::Plain);
        upload.chunked_bytes += wanted;
        self.upload = Some(upload);
        Some(Decoded::Chunk(Chunk { begins, data }))
    }

    fn check_size(&self, first: u8, bytes: usize) -> Result<(), Fault> {
        let (limit, source_name) = match kind::of(first) {
            _ if bytes > self.packet_bytes_max => (self.packet_bytes_max, "(frame_bytes_max)"),
            kind::PUBLISH => return Ok(()),
            kind::CONNECT => (self.connect_bytes_max, "for CONNECT"),
            _ => (CONTROL_BYTES_MAX, "for packets other than PUBLISH"),
        };
        if bytes <= limit {
            return Ok(());
        }
        Err(Fault::TooLarge {
            bytes,
            limit,
            source_name,
        })
    }
}

fn check_first_byte(first: u8, version: Option<Version>) -> Result<(), Fault> {
    let (kind, flags) = (kind::of(first), first & 0x0f);
    let is_valid = match (kind, version) {
        // Protocol detection admits flags only for MQTT 3.1.
        (kind::CONNECT, None) => true,
        (_, None) => return Err(Fault::Protocol("the first packet is not CONNECT")),
        (kind::CONNECT, Some(_)) => return Err(Fault::Protocol("a second CONNECT")),
        (kind::CONNACK | kind::SUBACK | kind::UNSUBACK | kind::PINGRESP, _) => {
            return Err(Fault::Protocol("only a server may send this packet type"));
        }
        (kind::AUTH, Some(Version::V5)) => {
            return Err(Fault::Protocol("AUTH without an authentication method"));
        }
        (0 | kind::AUTH, _) => return Err(Fault::Malformed("the packet type is reserved")),
        (kind::PUBLISH, _) if flags & 0b0110 == 0b0110 => {
            return Err(Fault::Malformed("PUBLISH has QoS 3"));
        }
        (kind::PUBLISH, Some(version)) => version == Version::V3_1 || flags & !1 != DUP,
        // MQTT 3.1 sets DUP on any repeated packet, and ignores the flags that a packet does not use.
        (_, Some(Version::V3_1)) => true,
        _ => flags == kind::flags(kind),
    };
    if is_valid {
        Ok(())
    } else {
        Err(Fault::Malformed("the fixed header has invalid flags"))
    }
}
