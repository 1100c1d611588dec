//! Opens and closes the connection (OASIS AMQP 1.0, section 2.4).

use bytes::BytesMut;
use replicamq_core::{AMQP_CONNECTION_PREFIX, ClientKind, Command, Peer, Refusal};

use super::{Answer, Failure, Phase, Session, sasl};
use crate::amqp::descriptor;
use crate::amqp::error::{Error, condition};
use crate::amqp::frame::{self, FRAME_BYTES_MIN};
use crate::amqp::performative::Open;
use crate::amqp::types::Writer;
use crate::session::is_temporary;
use crate::session::{HeartBeat, Login, Pulse};

/// The highest channel number: a connection has at most 32,768 sessions.
pub(super) const CHANNEL_MAX: u16 = 32_767;

/// A client cannot ask for heartbeats more often than this timeout needs.
const IDLE_TIMEOUT_MS_MIN: u32 = 100;

/// The `product` that Qpid JMS announces.
const QPID_JMS: &str = "QpidJMS";

pub(super) const DELAYED_DELIVERY: &str = "DELAYED_DELIVERY";
const SOLE_CONNECTION: &str = "sole-connection-for-container";
const CAPABILITIES: [&str; 4] = [
    "ANONYMOUS-RELAY",
    DELAYED_DELIVERY,
    "SHARED-SUBS",
    SOLE_CONNECTION,
];

/// The terms of the client's `open`.
#[derive(Debug, Default)]
pub(super) struct Client {
    pub(super) container_id: String,
    frame_bytes_max: u32,
    pub(super) channel_max: u16,
    idle_timeout_ms: u32,
    /// No other connection may have its container id.
    is_sole: bool,
    /// Qpid JMS always has a delivery mode, and assigns a new message id to each send. Before it ends a session or
    /// the connection, it settles every message that its application has seen.
    pub(super) is_qpid_jms: bool,
    /// It has sent `close`, and only its blocked sends are left.
    pub(super) is_lingering: bool,
}

impl Client {
    pub(super) fn frame_bytes_max(&self) -> usize {
        self.frame_bytes_max.max(FRAME_BYTES_MIN) as usize
    }
}

impl Session {
    pub(super) fn open(&mut self, open: &Open<'_>) -> Result<(), Failure> {
        if open.frame_bytes_max < FRAME_BYTES_MIN {
            let text = format!("max-frame-size must be at least {FRAME_BYTES_MIN}");
            return Err(Failure::connection(condition::INVALID_FIELD, text));
        }
        if (1..IDLE_TIMEOUT_MS_MIN).contains(&open.idle_timeout_ms) {
            let text = format!("idle-time-out must be 0 or at least {IDLE_TIMEOUT_MS_MIN} ms");
            return Err(Failure::connection(condition::INVALID_FIELD, text));
        }
        self.client = Client {
            container_id: open.container_id.to_owned(),
            frame_bytes_max: open.frame_bytes_max,
            channel_max: open.channel_max.min(CHANNEL_MAX),
            idle_timeout_ms: open.idle_timeout_ms,
            is_sole: open.desired.contains(SOLE_CONNECTION),
            is_qpid_jms: open.product == Some(QPID_JMS),
            is_lingering: false,
        };
        if self.user.is_none() {
            self.login = Some(Login::new(None, None));
        }
        self.name = format!("{AMQP_CONNECTION_PREFIX}{:x}-{}", self.unix_ms, self.name);
        self.connect(Some(open.container_id.to_owned()).filter(|id| !id.is_empty()));
        self.phase = Phase::Connecting;
        Ok(())
    }

    fn connect(&mut self, client_id: Option<String>) {
        let kind = if self.client.is_sole {
            ClientKind::AmqpSole
        } else {
            ClientKind::Amqp
        };
        self.commands.push(Command::Connect {
            client_id,
            name: Some(self.name.clone()),
            peer: Peer::of(self.user.as_deref()).with_kind(kind),
            receipt: self.owed.push(Answer::Connected),
        });
    }

    pub(super) fn connected(
        &mut self,
        refusal: Option<&Refusal>,
        now_ms: u64,
        write: &mut BytesMut,
    ) {
        if let Some(refusal) = refusal {
            let error = if is_temporary(refusal) {
                Error::new(condition::CONNECTION_FORCED, refusal.to_string())
            } else {
                refusal.into()
            };
            return self.fail(error, write);
        }
        self.put_open(false, write);
        self.phase = Phase::Opened;
        let agreed = HeartBeat {
            send_ms: u64::from(self.client.idle_timeout_ms) / 2,
            receive_ms: self.advertised_timeout_ms(),
        };
        self.pulse = Pulse::new(agreed, now_ms);
    }

    /// The specification recommends half of the real timeout.
    fn advertised_timeout_ms(&self) -> u64 {
        self.config.amqp.idle_timeout_ms.div_ceil(2)
    }

    fn put_open(&mut self, has_failed: bool, write: &mut BytesMut) {
        let (start, addresses) = (write.len(), std::mem::take(&mut self.addresses));
        let timeout_ms = u32::try_from(self.advertised_timeout_ms()).unwrap_or(u32::MAX);
        frame::put(write, 0, descriptor::OPEN, |fields| {
            fields.string(&self.config.openwire.broker_name).null();
            fields
                .uint(self.config.amqp.frame_bytes_max)
                .ushort(CHANNEL_MAX);
            fields.optional(Some(timeout_ms).filter(|ms| *ms > 0), Writer::uint);
            fields.null().null().symbols(&CAPABILITIES).null();
            fields.map(|properties| put_properties(properties, has_failed, &addresses));
        });
        if write.len() - start > self.client.frame_bytes_max() && !addresses.is_empty() {
            write.truncate(start);
            self.put_open(has_failed, write);
        }
    }

    /// The client closes. Its sends that are blocked and unsettled are rejected; pre-settled ones are awaited.
    pub(super) fn close(&mut self, is_orderly: bool) {
        let channels: Vec<u16> = self.channels.keys().copied().collect();
        for number in channels {
            self.remove_links(number, is_orderly);
        }
        self.withdraw(|_| true);
        self.phase = Phase::Leaving;
        self.flush(Answer::Left);
    }

    pub(super) fn left(&mut self, write: &mut BytesMut) {
        let is_send = |(_, answer): (_, &Answer)| matches!(answer, Answer::Sent(_));
        if self.owed.iter().any(is_send) {
            self.client.is_lingering = true;
            return;
        }
        self.flush_confirmed(write);
        // The core forgets the client id before the client can connect again.
        self.commands.push(Command::Disconnect);
        frame::put(write, 0, descriptor::CLOSE, |_| {});
        self.phase = Phase::Closed;
    }

    /// Ends the connection, and reports the error as far as the phase allows.
    pub(super) fn fail(&mut self, error: Error, write: &mut BytesMut) {
        match self.phase {
            Phase::Header | Phase::SecondHeader | Phase::Closed => {}
            Phase::SaslInit | Phase::SaslResponse | Phase::SaslCheck => sasl::put_failure(write),
            Phase::Opening | Phase::Connecting | Phase::Opened | Phase::Leaving => {
                if self.phase < Phase::Opened {
                    self.addresses.clear();
                    self.put_open(true, write);
                }
                self.flush_confirmed(write);
                frame::put(write, 0, descriptor::CLOSE, |fields| error.put(fields));
            }
        }
        self.shut(error);
    }

    pub(super) fn shut(&mut self, error: Error) {
        self.fault.get_or_insert(error);
        self.phase = Phase::Closed;
    }
}

fn put_properties(properties: &mut Writer<'_>, has_failed: bool, addresses: &str) {
    properties.symbol("product").string("ReplicaMQ");
    properties
        .symbol("version")
        .string(env!("CARGO_PKG_VERSION"));
    properties.symbol("platform").string("Rust");
    properties.symbol("queue-prefix").string("queue://");
    properties.symbol("topic-prefix").string("topic://");
    if has_failed {
        properties
            .symbol("amqp:connection-establishment-failed")
            .bool(true);
    }
    if addresses.is_empty() {
        return;
    }
    properties.symbol("failover-server-list").list(|servers| {
        for (scheme, host, port) in addresses.split(',').filter_map(split_address) {
            servers.map(|server| {
                server.symbol("network-host").string(host);
                server.symbol("port").int(port.into());
                server.symbol("scheme").string(scheme);
                server.symbol("hostname").string(host);
            });
        }
    });
}

fn split_address(address: &str) -> Option<(&str, &str, u16)> {
    let (scheme, rest) = address.split_once("://")?;
    let (host, port) = rest.rsplit_once(':')?;
    Some((scheme, host.trim_matches(['[', ']']), port.parse().ok()?))
}
