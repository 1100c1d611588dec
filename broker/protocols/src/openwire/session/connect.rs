//! Who speaks to whom, and how: `WireFormatInfo`, `BrokerInfo`, `ConnectionInfo`.

use bytes::BytesMut;
use replicamq_core::{ClientKind, Command, Difference, Peer};

use super::exception::{Class, Exception};
use super::failover::keeps_own_servers;
use super::{Answer, Failure, Fault, Phase, Session, wanted};
use crate::openwire::sent::PLACES_MAX;
use crate::openwire::shortened::FRAME_BYTES_MAX;
use crate::openwire::{
    BrokerId, BrokerInfo, ConnectionControl, ConnectionId, ConnectionInfo, ConsumerControl, Name,
    Structure, Terms, VERSION, WireFormatInfo,
};
use crate::session::{Denied, HeartBeat, Login, Outputs, Pulse, UNCONNECTED_BYTES_MAX};

/// Nobody need show signs of life before. It is what ActiveMQ offers.
const SILENCE_AFTER_MS: u64 = 10_000;

/// Nobody gets signs of life more often, whatever it asks for: each wakes the broker.
const BEAT_MS_MIN: u64 = 100;

/// How long ActiveMQ keeps a socket open after a repeated `ConnectionInfo`.
const CLOSE_DELAY_MS: u64 = 2_000;

/// The first OpenWire version with `ConnectionInfo.failoverReconnect`.
const RECONNECT_FLAG_SINCE: i64 = 6;

/// Who has a connection of JMS here.
#[derive(Debug)]
pub(super) struct Client {
    /// Everything that the client makes has it in its name.
    pub(super) connection: ConnectionId,
    /// It hears where else it can connect to.
    is_manageable: bool,
    /// It makes use of that, and hears of changes.
    is_fault_tolerant: bool,
}

impl Session {
    /// Both sides begin with what they offer, and go on with what they have in common.
    pub(super) fn greet(
        &mut self,
        info: &WireFormatInfo,
        now_ms: u64,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        let theirs = Terms::of(info).map_err(Fault::from)?;
        let dialed = self.dialing_terms();
        let tolerated = dialed.unwrap_or_else(|| self.terms()).agree(theirs);
        let ours = dialed.unwrap_or_else(|| self.announced_terms(&theirs));
        self.keeps_own_servers = keeps_own_servers(info);
        self.java_version = super::failover::java_version(info);
        if dialed.is_none() {
            self.say(&ours.info(), write);
        }
        let agreed = ours.agree(theirs);
        self.redelivery.greet(info, agreed.version);
        self.silence_ms = agreed.silence_ms;
        self.lacks_reconnect_flag = i64::from(agreed.version) < RECONNECT_FLAG_SINCE;
        self.encoder.agree(&agreed);
        self.decoder.agree(&Terms {
            frame_bytes_max: self
                .config
                .openwire
                .frame_bytes_max
                .min(UNCONNECTED_BYTES_MAX),
            ..agreed
        });
        let beats = HeartBeat {
            // Its patience is twice as long at least.
            send_ms: match agreed.silence_ms {
                0 => 0,
                silence_ms => (silence_ms / 2).max(BEAT_MS_MIN),
            },
            receive_ms: tolerated.silence_ms,
        };
        self.pulse = Pulse::new(beats, now_ms);
        let patience_ms = tolerated.silence_ms.saturating_mul(2);
        self.silent_from_ms = now_ms
            .saturating_add(tolerated.silence_after_ms)
            .saturating_add(patience_ms);
        self.phase = Phase::Opening;
        if dialed.is_none() {
            self.say(&self.broker_info(), write);
        }
        Ok(())
    }

    pub(super) fn terms(&self) -> Terms {
        let config = &self.config.openwire;
        Terms {
            version: VERSION,
            tight: true,
            // Ours would tell Java's programmers nothing, and take the place of their own.
            stack_traces: false,
            cache: Some(PLACES_MAX),
            // A client that knew what we take would refuse by itself what is larger. Within a transaction that of
            // Java breaks off instead, and with `failover:` tries again for ever.
            frame_bytes_max: FRAME_BYTES_MAX,
            silence_ms: config.inactivity_ms,
            silence_after_ms: SILENCE_AFTER_MS,
        }
    }

    pub(super) fn broker_info(&self) -> BrokerInfo {
        let config = &self.config.openwire;
        BrokerInfo {
            broker_id: Some(BrokerId {
                value: Name::from(&*config.broker_id),
            }),
            broker_name: Some(config.broker_name.clone()),
            broker_url: Some(config.url.clone()),
            ..BrokerInfo::default()
        }
    }

    pub(super) fn connect(
        &mut self,
        info: ConnectionInfo,
        commands: &mut Vec<Command>,
    ) -> Result<(), Failure> {
        self.redelivery.connect(&info);
        let connection = info.connection_id.ok_or(Fault::Missing {
            field: "ConnectionInfo.connectionId",
        })?;
        commands.push(Command::Connect {
            client_id: info.client_id.filter(|id| !id.is_empty()),
            name: Some(connection.value.to_string()),
            peer: Peer::of(info.user_name.as_deref()).with_kind(ClientKind::OpenWire),
            receipt: self.owed.push(Answer::Connected(wanted(info.base))),
        });
        let was_connected = std::mem::take(&mut self.was_connected);
        // Only the first connection on a socket can be a restored one.
        let lacks_flag = std::mem::take(&mut self.lacks_reconnect_flag);
        if info.failover_reconnect || (was_connected && lacks_flag) {
            self.replay.begin();
            // It may know this node only from an earlier server list.
            self.keeps_own_servers = false;
        }
        self.client = Some(Client {
            connection,
            is_manageable: info.manageable,
            is_fault_tolerant: info.fault_tolerant,
        });
        let (user, password) = (info.user_name.as_deref(), info.password.as_deref());
        self.login = Some(Login::new(user, password));
        self.phase = Phase::Connecting;
        Ok(())
    }

    /// With ActiveMQ compatibility the close is delayed, and further repetitions do not postpone it.
    pub(super) fn refuse_second_connect(&mut self, now_ms: u64) -> Failure {
        let fault = Fault::ConnectedTwice;
        if !self
            .config
            .compatibility
            .selects(Difference::OpenWireSecondConnect)
        {
            return fault.into();
        }
        self.close_due_ms
            .get_or_insert(now_ms.saturating_add(CLOSE_DELAY_MS));
        Exception::new(Class::InvalidClientId, fault.to_string()).into()
    }

    /// Who wants to connect, told once.
    pub fn login(&mut self) -> Option<Login> {
        self.login.take()
    }

    /// It does not connect, and hears why. It may try again.
    pub fn deny(&mut self, denied: &Denied, out: &mut Outputs) {
        let owed = out.commands.drain(..).find_map(|command| match command {
            Command::Connect { receipt, .. } => self.owed.take(receipt),
            _ => None,
        });
        if let Some(Answer::Connected(command)) = owed {
            if self.bridging.is_some() {
                return self.refuse_bridge(command, &denied.into(), &mut out.write);
            }
            self.client = None;
            self.phase = Phase::Opening;
            self.refuse(command, &denied.into(), &mut out.write);
            // A `failover:` client discards the response to a repeated login, but passes this to its exception listener.
            // After a passing refusal, its next command closes the socket, and it tries again.
            if !matches!(denied, Denied::Throttled(_) | Denied::Unavailable(_))
                && self.replay.is_restoring()
            {
                self.replay.denial = Some(Box::new(denied.clone()));
                self.refuse(None, &denied.into(), &mut out.write);
            }
        }
    }

    /// After a refused token, calls fail and the socket stays open. Otherwise a `failover:` client would reconnect
    /// with the same token for ever, while the application's call blocks.
    pub(super) fn refuse_unconnected(
        &mut self,
        command: &Structure,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        if self.was_connected {
            self.answer_after_close(command, write);
            return Ok(());
        }
        let Some(denied) = self.replay.denial.clone() else {
            return Err(Fault::NotConnected {
                command: command.name(),
            }
            .into());
        };
        let request = command.base().and_then(wanted);
        if let Structure::ConsumerInfo(info) = command {
            // An application that only polls would never notice the refusal.
            let control = ConsumerControl {
                consumer_id: info.consumer_id.clone(),
                close: true,
                ..ConsumerControl::default()
            };
            self.say(&control, write);
        }
        if matches!(command, Structure::RemoveInfo(_)) {
            self.respond(request, write);
        } else if request.is_some() || matches!(command, Structure::Message(_)) {
            self.refuse(request, &(&*denied).into(), write);
        }
        Ok(())
    }

    /// The core has accepted the connection.
    pub(super) fn connected(&mut self, command: Option<i32>, write: &mut BytesMut) {
        self.decoder
            .allow_frames(self.config.openwire.frame_bytes_max);
        if self.bridging.is_some() {
            return self.bridge_connected(command, write);
        }
        self.phase = Phase::Connected;
        self.tell_addresses(|client| client.is_manageable, write);
        self.respond(command, write);
    }

    /// Where clients of this kind reach the cluster's nodes, with commas between.
    pub fn addresses(&mut self, addresses: &str, now_ms: u64, write: &mut BytesMut) {
        if self.addresses == addresses {
            return;
        }
        addresses.clone_into(&mut self.addresses);
        if self.phase == Phase::Connected {
            let written = write.len();
            let follows = |client: &Client| client.is_manageable && client.is_fault_tolerant;
            self.tell_addresses(follows, write);
            self.note_written(written, now_ms, write);
        }
    }

    fn tell_addresses(&mut self, whom: impl FnOnce(&Client) -> bool, write: &mut BytesMut) {
        if self.client.as_ref().is_some_and(whom) {
            let control = ConnectionControl {
                connected_brokers: self.server_list(),
                ..ConnectionControl::default()
            };
            self.say(&control, write);
        }
    }
}
