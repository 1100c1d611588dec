//! A connection whose first bytes have not told yet what the client speaks.

use std::sync::Arc;

use bytes::{Buf, BytesMut};
use thiserror::Error;

use super::{Flow, SessionConfig, Speaker};
use crate::detect::{Detected, Protocol, detect, is_mqtt_packet};
use crate::stranger::turn_away;
use crate::{amqp, mqtt, openwire, stomp};

/// Why a connection got no session of any protocol.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(super) enum Fault {
    /// It speaks what is not spoken here.
    #[error(
        "this port speaks OpenWire, STOMP, AMQP and MQTT, but the first bytes look like {found}: check the port and the scheme of the URL"
    )]
    NotSpoken { found: Protocol },
    #[error("{0} is not among the auto.protocols of this connector")]
    Disabled(Protocol),
    /// MQTT allows no answer before a valid CONNECT.
    #[error("the first bytes look like an MQTT packet, but not like a valid CONNECT")]
    MqttWithoutConnect,
    /// It said nothing, or nothing that tells.
    #[error("no CONNECT within {limit_ms} ms, the connect_timeout of this broker")]
    Silent { limit_ms: u64 },
}

impl Fault {
    fn title(&self) -> &'static str {
        match self {
            Self::NotSpoken { .. } | Self::Disabled(_) | Self::MqttWithoutConnect => {
                "unknown protocol"
            }
            Self::Silent { .. } => "connect timeout",
        }
    }
}

/// What is known of the connection.
#[derive(Debug)]
pub(super) struct Opening {
    config: Arc<SessionConfig>,
    id: String,
    opened_ms: u64,
    pub(super) logins: super::LoginMethods,
    fault: Option<Fault>,
}

impl Opening {
    pub(super) fn new(config: Arc<SessionConfig>, id: String, opened_ms: u64) -> Self {
        Self {
            config,
            id,
            opened_ms,
            logins: super::LoginMethods::default(),
            fault: None,
        }
    }

    /// Starts the session of what the first bytes speak, which are left to it.
    ///
    /// # Errors
    /// There is none yet, or there will be none.
    pub(super) fn receive(
        &mut self,
        input: &mut BytesMut,
        write: &mut BytesMut,
    ) -> Result<Box<dyn Speaker>, Flow> {
        if self.fault.is_some() {
            input.clear();
            return Err(Flow::Close);
        }
        // Ends of lines may stand before a frame of STOMP. They have no end that could be
        // waited for, so they are not kept.
        input.advance(stomp::blank_bytes(input));
        let found = match detect(input) {
            Detected::NeedMore => return Err(Flow::Read),
            Detected::Unknown if is_mqtt_packet(input) => {
                return Err(self.close_silently(Fault::MqttWithoutConnect, input));
            }
            // STOMP has words for what looks like nothing at all.
            Detected::Unknown => Protocol::Stomp,
            Detected::Protocol(found) => found,
        };
        if self.config.disabled_protocols.contains(&found) {
            return Err(self.close_silently(Fault::Disabled(found), input));
        }
        match found {
            Protocol::Stomp => {
                let (config, id) = (Arc::clone(&self.config), std::mem::take(&mut self.id));
                let session = stomp::Session::new(config, id, self.opened_ms);
                return Ok(Box::new(session));
            }
            Protocol::OpenWire => {
                let session = openwire::Session::new(Arc::clone(&self.config), self.opened_ms);
                return Ok(Box::new(session));
            }
            Protocol::Amqp => {
                let (config, id) = (Arc::clone(&self.config), std::mem::take(&mut self.id));
                let session = amqp::Session::new(config, id, self.opened_ms, self.logins);
                return Ok(Box::new(session));
            }
            Protocol::Mqtt => {
                let session = mqtt::Session::new(Arc::clone(&self.config), self.opened_ms);
                return Ok(Box::new(session));
            }
            Protocol::Tls | Protocol::Http => {}
        }
        self.fail(Fault::NotSpoken { found }, found, write);
        input.clear();
        Err(Flow::Close)
    }

    fn close_silently(&mut self, fault: Fault, input: &mut BytesMut) -> Flow {
        self.fault = Some(fault);
        input.clear();
        Flow::Close
    }

    /// When the client must have told what it speaks.
    pub(super) fn deadline(&self) -> Option<u64> {
        let due_ms = self.opened_ms.saturating_add(self.config.connect_ms_max);
        self.fault.is_none().then_some(due_ms)
    }

    pub(super) fn tick(&mut self, now_ms: u64, write: &mut BytesMut) {
        if self.deadline().is_some_and(|due_ms| due_ms <= now_ms) {
            let limit_ms = self.config.connect_ms_max;
            self.fail(Fault::Silent { limit_ms }, Protocol::Stomp, write);
        }
    }

    fn fail(&mut self, fault: Fault, speaks: Protocol, write: &mut BytesMut) {
        turn_away(speaks, fault.title(), &fault.to_string(), write);
        self.fault = Some(fault);
    }

    pub(super) fn fault(&self) -> Option<&Fault> {
        self.fault.as_ref()
    }
}
