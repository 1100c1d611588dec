//! Parses the packets that a client sends. The results borrow from the packet's bytes.

use replicamq_core::mqtt::{Options, RetainHandling};

use super::fault::{Fault, reason};
use super::properties::{self, id};
use super::wire::{Reader, Version};

/// Set in the protocol level by the bridges of Mosquitto and compatible brokers.
const BRIDGE_FLAG: u8 = 0x80;

/// The start of a CONNECT, which determines the form of the reply to the rest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Protocol {
    pub(super) version: Version,
    /// The client is a broker, and expects neither its own messages back nor a cleared retain flag.
    pub(super) is_bridge: bool,
}

impl Protocol {
    pub(super) fn parse(reader: &mut Reader<'_>) -> Result<Self, Fault> {
        let (name, level) = (reader.binary()?, reader.byte()?);
        let version = match (name, level & !BRIDGE_FLAG) {
            (b"MQIsdp", 3) => Version::V3_1,
            (b"MQTT", 4) => Version::V3_1_1,
            (b"MQTT", 5) if level == 5 => Version::V5,
            _ => return Err(Fault::Version(level)),
        };
        let is_bridge = level & BRIDGE_FLAG != 0;
        Ok(Self { version, is_bridge })
    }
}

#[derive(Debug, Default)]
pub(super) struct Connect<'a> {
    pub(super) clean_start: bool,
    pub(super) keep_alive_s: u16,
    pub(super) properties: ConnectProperties,
    pub(super) client_id: &'a str,
    pub(super) will: Option<Will<'a>>,
    pub(super) user: Option<&'a str>,
    pub(super) password: Option<&'a [u8]>,
}

#[derive(Debug, Default)]
pub(super) struct ConnectProperties {
    pub(super) session_expiry_s: u32,
    pub(super) receive_maximum: Option<u32>,
    pub(super) packet_bytes_max: Option<u32>,
    pub(super) topic_aliases_max: u32,
    pub(super) declines_problem_information: bool,
}

#[derive(Debug)]
pub(super) struct Will<'a> {
    pub(super) qos: u8,
    pub(super) retain: bool,
    pub(super) properties: &'a [u8],
    pub(super) topic: &'a str,
    pub(super) payload: &'a [u8],
}

impl<'a> Connect<'a> {
    /// Parses the part after the [`Protocol`].
    pub(super) fn parse(mut reader: Reader<'a>, version: Version) -> Result<Self, Fault> {
        let flags = reader.byte()?;
        let is_set = |bit: u8| flags & (1 << bit) != 0;
        let (has_will, will_qos, will_retain) = (is_set(2), (flags >> 3) & 3, is_set(5));
        let (has_password, has_user) = (is_set(6), is_set(7));
        // MQTT 3.1 leaves the unused flags undefined.
        let is_strict = version != Version::V3_1;
        if is_strict && is_set(0) {
            return Err(Fault::Malformed("the reserved flag of CONNECT is set"));
        }
        if is_strict && !has_will && (will_qos > 0 || will_retain) {
            return Err(Fault::Malformed("CONNECT has will flags but no will"));
        }
        if has_will && will_qos == 3 {
            return Err(Fault::Malformed("the will has QoS 3"));
        }
        if version == Version::V3_1_1 && has_password && !has_user {
            return Err(Fault::Malformed("CONNECT has a password but no user name"));
        }
        let mut connect = Self {
            clean_start: is_set(1),
            keep_alive_s: reader.two_bytes()?,
            properties: ConnectProperties::parse(reader.properties(version)?)?,
            client_id: reader.string()?,
            ..Self::default()
        };
        if has_will {
            connect.will = Some(Will {
                qos: will_qos,
                retain: will_retain,
                properties: reader.properties(version)?,
                topic: reader.string()?,
                payload: reader.binary()?,
            });
        }
        // In MQTT 3.1 the remaining length takes precedence over these two flags.
        if has_user && (is_strict || !reader.is_empty()) {
            connect.user = Some(reader.string()?);
        }
        if has_password && (is_strict || !reader.is_empty()) {
            connect.password = Some(reader.binary()?);
        }
        reader.end()?;
        Ok(connect)
    }
}

impl ConnectProperties {
    fn parse(block: &[u8]) -> Result<Self, Fault> {
        const ALLOWED: &[u8] = &[
            id::SESSION_EXPIRY,
            id::RECEIVE_MAXIMUM,
            id::MAXIMUM_PACKET_SIZE,
            id::TOPIC_ALIAS_MAXIMUM,
            id::REQUEST_RESPONSE_INFORMATION,
            id::REQUEST_PROBLEM_INFORMATION,
            id::AUTHENTICATION_METHOD,
            id::AUTHENTICATION_DATA,
        ];
        let mut found = Self::default();
        let mut has_authentication_data = false;
        properties::read(block, ALLOWED, |id, value| {
            match id {
                id::RECEIVE_MAXIMUM | id::MAXIMUM_PACKET_SIZE if value == 0 => {
                    return Err(Fault::Protocol(
                        "the receive maximum or the maximum packet size is 0",
                    ));
                }
                id::SESSION_EXPIRY => found.session_expiry_s = value,
                id::RECEIVE_MAXIMUM => found.receive_maximum = Some(value),
                id::MAXIMUM_PACKET_SIZE => found.packet_bytes_max = Some(value),
                id::TOPIC_ALIAS_MAXIMUM => found.topic_aliases_max = value,
                id::REQUEST_PROBLEM_INFORMATION => found.declines_problem_information = value == 0,
                id::AUTHENTICATION_METHOD => return Err(Fault::AuthenticationMethod),
                id::AUTHENTICATION_DATA => has_authentication_data = true,
                _ => {}
            }
            Ok(())
        })?;
        if has_authentication_data {
            return Err(Fault::Protocol("authentication data has no method"));
        }
        Ok(found)
    }
}

/// A PUBLISH without its payload.
#[derive(Debug)]
pub(super) struct Publish<'a> {
    pub(super) qos: u8,
    pub(super) retain: bool,
    pub(super) topic: &'a str,
    /// 0 for QoS 0.
    pub(super) packet_id: u16,
    pub(super) properties: &'a [u8],
    pub(super) alias: Option<u16>,
}

impl<'a> Publish<'a> {
    /// The size of everything before the payload. The reader need not contain the properties.
    pub(super) fn head_bytes(
        first: u8,
        mut reader: Reader<'a>,
        version: Version,
    ) -> Result<usize, Fault> {
        let available = reader.0.len();
        Self::topic_and_id(first, &mut reader)?;
        let properties = if version == Version::V5 {
            reader.variable()?
        } else {
            0
        };
        Ok(available - reader.0.len() + properties as usize)
    }

    /// The QoS, the topic and the packet id.
    fn topic_and_id(first: u8, reader: &mut Reader<'a>) -> Result<(u8, &'a str, u16), Fault> {
        let qos = (first >> 1) & 3;
        let topic = reader.string()?;
        let packet_id = if qos > 0 { reader.packet_id()? } else { 0 };
        Ok((qos, topic, packet_id))
    }

    /// Leaves the reader at the payload.
    pub(super) fn parse(
        first: u8,
        reader: &mut Reader<'a>,
        version: Version,
    ) -> Result<Self, Fault> {
        let (qos, topic, packet_id) = Self::topic_and_id(first, reader)?;
        let block = reader.properties(version)?;
        let mut alias = None;
        properties::read(block, properties::OF_PUBLISH, |id, value| {
            match id {
                id::TOPIC_ALIAS => alias = u16::try_from(value).ok(),
                id::SUBSCRIPTION_IDENTIFIER => {
                    return Err(Fault::Protocol(
                        "a client's PUBLISH has a subscription identifier",
                    ));
                }
                _ => {}
            }
            Ok(())
        })?;
        Ok(Self {
            qos,
            retain: first & 1 != 0,
            topic,
            packet_id,
            properties: block,
            alias,
        })
    }
}

/// A PUBACK, PUBREC, PUBREL or PUBCOMP.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ack {
    pub(super) packet_id: u16,
    pub(super) is_failure: bool,
}

impl Ack {
    pub(super) fn parse(mut reader: Reader<'_>, version: Version) -> Result<Self, Fault> {
        let packet_id = reader.packet_id()?;
        let (code, block) = reason_and_properties(reader, version)?;
        properties::read(block, &[id::REASON_STRING], |_, _| Ok(()))?;
        Ok(Self {
            packet_id,
            is_failure: code >= reason::UNSPECIFIED_ERROR,
        })
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Disconnect {
    pub(super) keeps_will: bool,
    pub(super) session_expiry_s: Option<u32>,
}

impl Disconnect {
    pub(super) fn parse(reader: Reader<'_>, version: Version) -> Result<Self, Fault> {
        const ALLOWED: &[u8] = &[id::SESSION_EXPIRY, id::REASON_STRING, id::SERVER_REFERENCE];
        let (code, block) = reason_and_properties(reader, version)?;
        let mut session_expiry_s = None;
        properties::read(block, ALLOWED, |id, value| {
            if id == id::SESSION_EXPIRY {
                session_expiry_s = Some(value);
            }
            Ok(())
        })?;
        Ok(Self {
            keeps_will: code != reason::SUCCESS,
            session_expiry_s,
        })
    }
}

/// The end of an MQTT 5 packet in which both may be omitted.
fn reason_and_properties(mut reader: Reader<'_>, version: Version) -> Result<(u8, &[u8]), Fault> {
    let (mut code, mut block) = (reason::SUCCESS, [].as_slice());
    if version == Version::V5 && !reader.is_empty() {
        code = reader.byte()?;
        if !reader.is_empty() {
            block = reader.properties(version)?;
        }
    }
    reader.end()?;
    Ok((code, block))
}

/// A SUBSCRIBE or an UNSUBSCRIBE.
#[derive(Debug)]
pub(super) struct Filters<'a> {
    pub(super) packet_id: u16,
    /// Not empty. Only the filters of a SUBSCRIBE have options.
    pub(super) filters: Vec<(&'a str, Option<Options>)>,
}

impl<'a> Filters<'a> {
    pub(super) fn parse(
        mut reader: Reader<'a>,
        version: Version,
        is_subscribe: bool,
        limit: usize,
    ) -> Result<Self, Fault> {
        let packet_id = reader.packet_id()?;
        let allowed: &[u8] = if is_subscribe {
            &[id::SUBSCRIPTION_IDENTIFIER]
        } else {
            &[]
        };
        let mut identifier = 0;
        properties::read(reader.properties(version)?, allowed, |_, value| {
            identifier = value;
            match value {
                0 => Err(Fault::Protocol("the subscription identifier is 0")),
                _ => Ok(()),
            }
        })?;
        if reader.is_empty() {
            return Err(Fault::Protocol("the packet has no topic filter"));
        }
        let mut filters = Vec::new();
        while !reader.is_empty() {
            if filters.len() >= limit {
                let what = "the number of topic filters in one packet";
                return Err(Fault::Limit { what, limit });
            }
            let filter = reader.string()?;
            let options = is_subscribe.then(|| options(reader.byte()?, version, identifier));
            let options = options.transpose()?;
            if options.is_some_and(|options| options.no_local) && filter.starts_with("$share/") {
                return Err(Fault::Protocol("a shared subscription has No Local set"));
            }
            filters.push((filter, options));
        }
        Ok(Self { packet_id, filters })
    }
}

fn options(byte: u8, version: Version, identifier: u32) -> Result<Options, Fault> {
    let reserved = if version == Version::V5 { 0xc0 } else { 0xfc };
    if byte & reserved != 0 {
        return Err(Fault::Malformed("a reserved subscription option is set"));
    }
    if byte & 3 == 3 {
        return Err(Fault::Protocol("a subscription asks for QoS 3"));
    }
    Ok(Options {
        qos: byte & 3,
        no_local: byte & 0b0100 != 0,
        retain_as_published: byte & 0b1000 != 0,
        retain_handling: match byte >> 4 {
            0 => RetainHandling::Always,
            1 => RetainHandling::IfNew,
            2 => RetainHandling::Never,
            _ => return Err(Fault::Protocol("the Retain Handling option is 3")),
        },
        identifier,
    })
}
