//! CONNECT and CONNACK.

use std::hash::{BuildHasher, RandomState};

use bytes::{Bytes, BytesMut};
use replicamq_core::mqtt::{NEVER_EXPIRES, Open, Opened, Step, Will, connection_name};
use replicamq_core::{ClientKind, Command, Difference, Peer, Refusal};

use super::publish::ALIASES_MAX;
use super::replies::Awaited;
use super::{Phase, Session, request};
use crate::mqtt::fault::{Fault, Rejection, reason};
use crate::mqtt::message::{self, Publication};
use crate::mqtt::packet::{self, Connect, Protocol};
use crate::mqtt::wire::{Reader, Version};
use crate::mqtt::write::{Offer, PACKET_BYTES_MAX, Writer};
use crate::session::is_temporary;
use crate::session::{HeartBeat, Login, Pulse};

/// A client is gone after one and a half keep-alive periods (MQTT-3.1.2-22).
const KEEP_ALIVE_GRACE_PERCENT: u32 = 150;

/// The state between CONNECT and CONNACK.
#[derive(Debug)]
pub(super) struct Handshake {
    pub(super) login: Option<Login>,
    pub(super) opened: Opened,
    assigned_client_id: Option<String>,
    assigned_keep_alive_s: Option<u16>,
    /// The receipts of `Command::Connect` and `Step::Open` that have not arrived.
    receipts_owed: u8,
}

impl Session {
    pub(super) fn connect(
        &mut self,
        mut reader: Reader<'_>,
        commands: &mut Vec<Command>,
    ) -> Result<(), Fault> {
        let Protocol { version, is_bridge } = Protocol::parse(&mut reader)?;
        self.writer = Writer::new(version);
        self.subscriptions.is_bridge = is_bridge;
        let connect = Connect::parse(reader, version)?;
        let properties = &connect.properties;
        if let Some(bytes) = properties.packet_bytes_max {
            self.writer.packet_bytes_max = PACKET_BYTES_MAX.min(bytes as usize);
        }
        self.writer.explains = !properties.declines_problem_information;
        self.deliveries.configure(properties, &self.config);
        let assigned_client_id = match (connect.client_id, version, connect.clean_start) {
            ("", _, true)
                if self
                    .config
                    .compatibility
                    .selects(Difference::MqttEmptyClientId) =>
            {
                Some(random_client_id())
            }
            ("", Version::V3_1, _) | ("", Version::V3_1_1, false) => {
                return Err(Fault::ClientIdMissing);
            }
            ("", ..) => Some(random_client_id()),
            _ => None,
        };
        let client_id = assigned_client_id.as_deref().unwrap_or(connect.client_id);
        let default_s = self.config.mqtt.default_keep_alive_ms.div_ceil(1_000);
        let assigned_keep_alive_s = (connect.keep_alive_s == 0 && default_s > 0)
            .then(|| u16::try_from(default_s).unwrap_or(u16::MAX));
        let mut open = Open {
            clean_start: connect.clean_start,
            expiry_s: match version {
                Version::V5 => properties.session_expiry_s,
                _ if connect.clean_start => 0,
                _ => NEVER_EXPIRES,
            },
            keep_alive_s: assigned_keep_alive_s.unwrap_or(connect.keep_alive_s),
            will: connect
                .will
                .as_ref()
                .filter(|it| !self.config.mqtt.drops(it.topic))
                .map(will)
                .transpose()?,
        };
        if self.config.mqtt.virtual_topics
            && let Some(will) = &mut open.will
        {
            message::make_virtual(&mut will.message);
        }
        self.keep_alive_s = open.keep_alive_s;
        self.is_persistent = open.expiry_s > 0;
        commands.push(Command::Connect {
            client_id: Some(client_id.to_owned()),
            name: Some(connection_name(client_id)),
            peer: Peer::of(connect.user).with_kind(ClientKind::Mqtt),
            receipt: Awaited::Connect.receipt(),
        });
        commands.push(request(Step::Open(Box::new(open)), Some(Awaited::Open)));
        let password = connect.password.map(String::from_utf8_lossy);
        self.handshake = Some(Box::new(Handshake {
            login: Some(Login::new(connect.user, password.as_deref())),
            opened: Opened::default(),
            assigned_client_id,
            assigned_keep_alive_s,
            receipts_owed: 2,
        }));
        self.phase = Phase::Connecting;
        Ok(())
    }

    /// Handles the core's answer to one of the two commands of a CONNECT.
    pub(super) fn opened(
        &mut self,
        refusal: Option<&Refusal>,
        now_ms: u64,
        write: &mut BytesMut,
    ) -> Result<(), Fault> {
        let Some(mut handshake) = self.handshake.take() else {
            return Ok(());
        };
        if let Some(refusal) = refusal {
            let rejection = Rejection::of(refusal, reason::TOPIC_NAME_INVALID);
            if is_temporary(refusal) {
                // Without a CONNACK.
                self.close();
            }
            return Err(Fault::Rejected(rejection));
        }
        handshake.receipts_owed -= 1;
        if handshake.receipts_owed > 0 {
            self.handshake = Some(handshake);
            return Ok(());
        }
        let offer = Offer {
            receive_maximum: self.receive_maximum(),
            packet_bytes_max: self.config.mqtt.packet_bytes_max,
            topic_aliases_max: ALIASES_MAX,
            keep_alive_s: handshake.assigned_keep_alive_s,
            assigned_client_id: handshake.assigned_client_id.as_deref(),
        };
        let accepted = (self.writer).accept(handshake.opened.is_present, &offer, write);
        accepted.map_err(|bytes| Fault::TooLarge {
            bytes,
            limit: self.writer.packet_bytes_max,
            source_name: "that the client set",
        })?;
        self.is_resumed = handshake.opened.is_present;
        self.deliveries.start(&handshake.opened, write);
        let heartbeat = HeartBeat {
            send_ms: 0,
            receive_ms: if self.config.monitors_inactivity {
                u64::from(self.keep_alive_s) * 1_000
            } else {
                0
            },
        };
        self.pulse = Pulse::new(heartbeat, now_ms).with_grace(KEEP_ALIVE_GRACE_PERCENT);
        self.phase = Phase::Connected;
        Ok(())
    }
}

fn will(will: &packet::Will<'_>) -> Result<Will, Fault> {
    let publication = Publication {
        topic: will.topic,
        qos: will.qos,
        retain: will.retain,
        packet_id: 0,
        properties: will.properties,
        payload: Bytes::copy_from_slice(will.payload),
        chunked_bytes: 0,
    };
    message::will(publication)
        .map_err(|invalid| Fault::Rejected(Rejection::new(invalid.reason_code(), &invalid)))
}

/// 128 bits of a randomly keyed hash. A counter would repeat on another master or broker, and would let one
/// client guess the id of another and take over its session.
fn random_client_id() -> String {
    let key = RandomState::new();
    format!("auto-{:016x}{:016x}", key.hash_one(0), key.hash_one(1))
}
