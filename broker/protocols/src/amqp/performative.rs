//! The frame bodies that a client sends, reduced to the fields that the broker uses (OASIS AMQP 1.0, section 2.7).

use super::descriptor;
use super::fields::{Fields, Map, Symbols, required};
use super::outcome::State;
use super::terminus::{Source, Target};
use super::types::{DecodeError, Reader, Value};

/// The values of `snd-settle-mode` and `rcv-settle-mode` that are not the default behaviour.
pub(super) const SENDS_SETTLED: u8 = 1;
const SENDS_MIXED: u8 = 2;
const SETTLES_SECOND: u8 = 1;

/// The descriptor and fields of a frame's performative, and the payload that follows it.
pub(super) fn decode(body: &[u8]) -> Result<(u64, Fields<'_>, &[u8]), DecodeError> {
    let mut reader = Reader::new(body);
    let value = reader.value()?;
    let (code, fields) = required(Fields::of(value)?, "a performative")?;
    // A transfer is read field by field, and nothing of it is echoed.
    if code != descriptor::TRANSFER {
        value.validate()?;
    }
    Ok((code, fields, reader.rest()))
}

#[derive(Debug)]
pub(super) struct Open<'a> {
    pub(super) container_id: &'a str,
    pub(super) frame_bytes_max: u32,
    pub(super) channel_max: u16,
    pub(super) idle_timeout_ms: u32,
    pub(super) desired: Symbols<'a>,
    /// The connection property `product`, which names the client library.
    pub(super) product: Option<&'a str>,
}

impl<'a> Open<'a> {
    pub(super) fn decode(mut fields: Fields<'a>) -> Result<Self, DecodeError> {
        Ok(Self {
            container_id: required(fields.text()?, "a container-id in open")?,
            frame_bytes_max: fields.skip(1)?.number()?.unwrap_or(u32::MAX),
            channel_max: fields.number()?.unwrap_or(u16::MAX),
            idle_timeout_ms: fields.number()?.unwrap_or(0),
            desired: fields.skip(3)?.symbols()?,
            product: fields.map().ok().and_then(|it| it.get("product")?.text()),
        })
    }
}

/// Whether the fields of an `end` or `close` report no error.
pub(super) fn is_orderly(mut fields: Fields<'_>) -> bool {
    matches!(fields.composite(), Ok(None))
}

#[derive(Debug)]
pub(super) struct Begin {
    pub(super) remote_channel: Option<u16>,
    pub(super) next_outgoing_id: u32,
    pub(super) incoming_window: u32,
    pub(super) handle_max: u32,
}

impl Begin {
    pub(super) fn decode(mut fields: Fields<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            remote_channel: fields.number()?,
            next_outgoing_id: required(fields.number()?, "a next-outgoing-id in begin")?,
            incoming_window: required(fields.number()?, "an incoming-window in begin")?,
            handle_max: fields.skip(1)?.number()?.unwrap_or(u32::MAX),
        })
    }
}

#[derive(Debug)]
pub(super) struct Attach<'a> {
    pub(super) name: &'a str,
    pub(super) handle: u32,
    /// The client's role.
    pub(super) is_receiver: bool,
    pub(super) send_mode: u8,
    pub(super) settles_second: bool,
    /// The encodings of the two termini. The client's own is echoed.
    pub(super) source: &'a [u8],
    pub(super) target: &'a [u8],
    pub(super) initial_delivery_count: u32,
    /// 0 is no limit.
    pub(super) message_bytes_max: u64,
    pub(super) desired: Symbols<'a>,
    pub(super) properties: Map<'a>,
}

impl<'a> Attach<'a> {
    pub(super) fn decode(mut fields: Fields<'a>) -> Result<Self, DecodeError> {
        Ok(Self {
            name: required(fields.text()?, "a name in attach")?,
            handle: required(fields.number()?, "a handle in attach")?,
            is_receiver: required(fields.bool()?, "a role in attach")?,
            send_mode: fields.number()?.unwrap_or(SENDS_MIXED).min(SENDS_MIXED),
            settles_second: fields.number()? == Some(SETTLES_SECOND),
            source: fields.0.raw_field()?,
            target: fields.0.raw_field()?,
            initial_delivery_count: fields.skip(2)?.number()?.unwrap_or(0),
            message_bytes_max: fields.number()?.unwrap_or(0),
            desired: fields.skip(1)?.symbols()?,
            properties: fields.map()?,
        })
    }

    pub(super) fn source(&self) -> Result<Option<Source<'a>>, DecodeError> {
        Source::decode(Reader::new(self.source).value()?)
    }

    pub(super) fn target(&self) -> Result<Option<Target<'a>>, DecodeError> {
        Target::decode(Reader::new(self.target).value()?)
    }
}

#[derive(Debug)]
pub(super) struct Flow {
    pub(super) next_incoming_id: u32,
    pub(super) incoming_window: u32,
    pub(super) next_outgoing_id: Option<u32>,
    pub(super) handle: Option<u32>,
    pub(super) delivery_count: u32,
    pub(super) link_credit: Option<u32>,
    pub(super) drain: bool,
    pub(super) echo: bool,
    /// The client asks for transactional acquisition.
    pub(super) has_transaction: bool,
}

impl Flow {
    /// A client omits the broker's counters until it knows them. Both start at 0.
    pub(super) fn decode(mut fields: Fields<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            next_incoming_id: fields.number()?.unwrap_or(0),
            incoming_window: required(fields.number()?, "an incoming-window in flow")?,
            next_outgoing_id: fields.number()?,
            handle: fields.skip(1)?.number()?,
            delivery_count: fields.number()?.unwrap_or(0),
            link_credit: fields.number()?,
            drain: fields.skip(1)?.flag()?,
            echo: fields.flag()?,
            has_transaction: fields.map()?.get("txn-id").is_some(),
        })
    }
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the fields of the frame")]
pub(super) struct Transfer<'a> {
    pub(super) handle: u32,
    pub(super) delivery_id: Option<u32>,
    pub(super) tag: Option<&'a [u8]>,
    pub(super) format: Option<u32>,
    pub(super) settled: bool,
    pub(super) more: bool,
    pub(super) settles_second: Option<bool>,
    pub(super) state: State<'a>,
    pub(super) resume: bool,
    pub(super) aborted: bool,
}

impl<'a> Transfer<'a> {
    pub(super) fn decode(mut fields: Fields<'a>) -> Result<Self, DecodeError> {
        Ok(Self {
            handle: required(fields.number()?, "a handle in transfer")?,
            delivery_id: fields.number()?,
            tag: match fields.0.field()? {
                Value::Binary(bytes) => Some(bytes),
                other => other.text().map(str::as_bytes),
            },
            format: fields.number()?,
            settled: fields.flag()?,
            more: fields.flag()?,
            settles_second: fields.number()?.map(|mode: u8| mode == SETTLES_SECOND),
            state: State::decode(fields.composite()?)?,
            resume: fields.flag()?,
            aborted: fields.flag()?,
        })
    }
}

#[derive(Debug)]
pub(super) struct Disposition<'a> {
    /// The client's role.
    pub(super) is_receiver: bool,
    pub(super) first: u32,
    pub(super) last: Option<u32>,
    pub(super) settled: bool,
    pub(super) state: State<'a>,
}

impl<'a> Disposition<'a> {
    pub(super) fn decode(mut fields: Fields<'a>) -> Result<Self, DecodeError> {
        Ok(Self {
            is_receiver: required(fields.bool()?, "a role in disposition")?,
            first: required(fields.number()?, "a first delivery in disposition")?,
            last: fields.number()?,
            settled: fields.flag()?,
            state: State::decode(fields.composite()?)?,
        })
    }
}

#[derive(Debug)]
pub(super) struct Detach {
    pub(super) handle: u32,
    pub(super) closed: bool,
}

impl Detach {
    pub(super) fn decode(mut fields: Fields<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            handle: required(fields.number()?, "a handle in detach")?,
            closed: fields.flag()?,
        })
    }
}
