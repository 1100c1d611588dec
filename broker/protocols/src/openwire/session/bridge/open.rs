//! The handshake of a bridge, from `BrokerInfo` until the core has opened it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::network::{Bridge, BridgeCommand, RemoteBroker};
use replicamq_core::{ClientKind, Command, Peer};

use super::{BridgeState, Bridging, Dial, for_core, properties, reason};
use crate::openwire::session::{Answer, Failure, Fault, Phase, Session, wanted};
use crate::openwire::{
    BrokerInfo, ConnectionId, ConnectionInfo, ProducerId, ProducerInfo, SessionId, SessionInfo,
    Structure, Terms,
};
use crate::session::{HeartBeat, Login, Outputs, Pulse, SessionConfig};

/// The inactivity duration that the dialing end offers by default. A silent ActiveMQ is given up after twice as long.
const INACTIVITY_MS: u64 = 5_000;

/// Replaces that default between ReplicaMQ brokers, which have no long pauses. Twice `receive_ms` is
/// how long a frozen master or a cut link holds up forwarding.
const HEARTBEAT: HeartBeat = HeartBeat {
    send_ms: 500,
    receive_ms: 1_500,
};

impl Session {
    /// The dialing end of a bridge, on a connection that was opened at `opened_ms`.
    pub(crate) fn dial(config: Arc<SessionConfig>, dial: Dial, opened_ms: u64) -> Self {
        let bridge = Bridge {
            remote: RemoteBroker::default(),
            options: dial.options,
            is_dialer: true,
        };
        let bridging = Bridging {
            local_login: Some(dial.local_login),
            ..Bridging::new(bridge, dial.remote_login)
        };
        Self {
            bridging: Some(Box::new(bridging)),
            ..Self::new(config, opened_ms)
        }
    }

    /// The terms of the dialing end; `None` for any other session.
    pub(in crate::openwire::session) fn dialing_terms(&self) -> Option<Terms> {
        self.bridging.as_ref().filter(|it| it.bridge.is_dialer)?;
        Some(Terms {
            silence_ms: (self.config.openwire.bridge_inactivity_ms).unwrap_or(INACTIVITY_MS),
            silence_after_ms: INACTIVITY_MS,
            ..self.terms()
        })
    }

    /// The dialing end speaks first.
    pub(in crate::openwire::session) fn greet_broker(&mut self, write: &mut BytesMut) {
        if let Some(terms) = self.dialing_terms()
            && let Some(bridging) = &mut self.bridging
            && !std::mem::replace(&mut bridging.has_greeted, true)
        {
            self.say(&terms.info(), write);
        }
    }

    /// When an unfinished handshake is given up.
    pub(in crate::openwire::session) fn bridge_due_ms(&self) -> Option<u64> {
        let limit_ms = match self.bridge_state()? {
            BridgeState::Established(_) => return None,
            BridgeState::Greeting => INACTIVITY_MS,
            _ => self.config.connect_ms_max,
        };
        Some(self.opened_ms.saturating_add(limit_ms))
    }

    /// A broker has connected to a client port and asks for a bridge.
    pub(in crate::openwire::session) fn accept_bridge(
        &mut self,
        info: BrokerInfo,
        write: &mut BytesMut,
    ) {
        let text = info.network_properties.as_deref().unwrap_or_default();
        let bridge = Bridge {
            options: properties::options(text, info.duplex_connection),
            remote: remote_broker(info),
            is_dialer: false,
        };
        if bridge.remote.is_replicamq {
            let answer = BrokerInfo {
                network_properties: Some(properties::marker()),
                ..self.broker_info()
            };
            self.say(&answer, write);
        }
        self.bridging = Some(Box::new(Bridging {
            state: BridgeState::LoggingIn,
            ..Bridging::new(bridge, Login::new(None, None))
        }));
    }

    pub(super) fn follow_opening(
        &mut self,
        bridging: &mut Bridging,
        command: Structure,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let is_dialer = bridging.bridge.is_dialer;
        let awaited = bridging.login_command;
        match command {
            Structure::BrokerInfo(info) if is_dialer => {
                let remote = remote_broker(info);
                let Some(login) = bridging.local_login.take() else {
                    bridging.bridge.remote.is_replicamq = remote.is_replicamq;
                    return Ok(());
                };
                if remote.id == self.config.openwire.broker_id {
                    (bridging.state, self.phase) = (BridgeState::OwnBroker, Phase::Closing);
                    return Ok(());
                }
                let expected = self.config.openwire.expected_broker_id.as_ref();
                if expected.is_some_and(|id| *id != remote.id) {
                    self.phase = Phase::Closing;
                    return Ok(());
                }
                (bridging.state, bridging.bridge.remote) = (BridgeState::LoggingIn, remote);
                self.connect_bridge(&bridging.bridge, (login, None), &mut out.commands);
            }
            Structure::ConnectionInfo(info) if !is_dialer => {
                let login = Login::new(info.user_name.as_deref(), info.password.as_deref());
                bridging.remote_login = login.clone();
                let request = wanted(info.base);
                self.connect_bridge(&bridging.bridge, (login, request), &mut out.commands);
            }
            // On a duplex bridge, ActiveMQ answers a login only with its own.
            Structure::ConnectionInfo(_) if awaited.is_some() => {
                out.commands.push(self.open_command(bridging, None));
            }
            Structure::Response(response) if awaited == Some(response.correlation_id) => {
                out.commands.push(self.open_command(bridging, None));
            }
            Structure::ExceptionResponse(response) => {
                let reason = reason(response.exception.as_deref());
                return Err(Fault::RemoteBroker { reason }.into());
            }
            Structure::ConnectionControl(_) => {}
            other => {
                let command = other.name();
                return Err(Fault::NotConnected { command }.into());
            }
        }
        Ok(())
    }

    /// Logs the bridge in on this broker.
    fn connect_bridge(
        &mut self,
        bridge: &Bridge,
        (login, request): (Login, Option<i32>),
        commands: &mut Vec<Command>,
    ) {
        commands.push(Command::Connect {
            client_id: None,
            name: Some(connection_name(bridge)),
            peer: Peer::of(Some(&login.user)).with_kind(ClientKind::Bridge),
            receipt: self.owed.push(Answer::Connected(request)),
        });
        self.login = Some(login);
        self.phase = Phase::Connecting;
    }

    /// This broker has accepted the bridge's login.
    pub(in crate::openwire::session) fn bridge_connected(
        &mut self,
        request: Option<i32>,
        write: &mut BytesMut,
    ) {
        self.with_bridge(|session, bridging| {
            let own = &session.config.openwire;
            let (remote, opened_ms) = (&bridging.bridge.remote.name, session.opened_ms);
            let id = format!(
                "{}->{remote}-{}-{opened_ms}",
                own.broker_name, own.broker_id
            );
            bridging.producer = ProducerId {
                connection_id: id.as_str().into(),
                session_id: 1,
                value: 1,
            };
            if !bridging.bridge.is_dialer {
                let open = session.open_command(bridging, request);
                return session.later.push(open);
            }
            let options = &bridging.bridge.options;
            let text = properties::text(options, &own.broker_name, &bridging.remote_login);
            let info = BrokerInfo {
                network_connection: true,
                duplex_connection: options.duplex,
                network_properties: Some(text),
                ..session.broker_info()
            };
            session.say(&info, write);
            bridging.login_command = Some(session.log_in_remotely(bridging, true, write));
            session.phase = Phase::Connected;
        });
    }

    /// Returns the id of the command.
    fn log_in_remotely(
        &mut self,
        bridging: &mut Bridging,
        is_request: bool,
        write: &mut BytesMut,
    ) -> i32 {
        let base = bridging.next_command(is_request);
        let (connector, own) = (&bridging.bridge.options.name, &self.config.openwire);
        let given = |text: &String| (!text.is_empty()).then(|| text.clone());
        let info = ConnectionInfo {
            base,
            connection_id: Some(ConnectionId {
                value: bridging.producer.connection_id.clone(),
            }),
            client_id: Some(format!("{connector}_{}_outbound", own.broker_name)),
            user_name: given(&bridging.remote_login.user),
            password: given(&bridging.remote_login.password),
            ..ConnectionInfo::default()
        };
        self.say(&info, write);
        base.command_id
    }

    /// No further input is taken until the core has answered it.
    fn open_command(&mut self, bridging: &Bridging, request: Option<i32>) -> Command {
        self.phase = Phase::Connecting;
        for_core(BridgeCommand::Open {
            bridge: bridging.bridge.clone(),
            receipt: self.owed.push(Answer::Opened(request)),
        })
    }

    /// The core has opened the bridge.
    pub(in crate::openwire::session) fn bridge_opened(
        &mut self,
        request: Option<i32>,
        now_ms: u64,
        write: &mut BytesMut,
    ) {
        self.phase = Phase::Connected;
        self.respond(request, write);
        self.with_bridge(|session, bridging| {
            bridging.state = BridgeState::Established(bridging.bridge.remote.clone());
            if bridging.bridge.remote.is_replicamq && session.silence_ms == INACTIVITY_MS {
                (session.pulse, session.silent_from_ms) = (Pulse::new(HEARTBEAT, now_ms), now_ms);
            }
            if !bridging.bridge.forwards() {
                return;
            }
            if !bridging.bridge.is_dialer {
                session.log_in_remotely(bridging, false, write);
            }
            let session_info = SessionInfo {
                base: bridging.next_command(false),
                session_id: Some(SessionId {
                    connection_id: bridging.producer.connection_id.clone(),
                    value: bridging.producer.session_id,
                }),
            };
            session.say(&session_info, write);
            let producer = ProducerInfo {
                base: bridging.next_command(false),
                producer_id: Some(bridging.producer.clone()),
                ..ProducerInfo::default()
            };
            session.say(&producer, write);
            if !bridging.bridge.options.static_bridge {
                session.later.append(&mut bridging.early_demand);
                session.ask_for_demand(bridging, write);
            }
        });
    }
}

fn remote_broker(info: BrokerInfo) -> RemoteBroker {
    RemoteBroker {
        id: (info.broker_id.map(|id| id.value.to_string())).unwrap_or_default(),
        name: info.broker_name.unwrap_or_default(),
        url: info.broker_url.unwrap_or_default(),
        is_replicamq: (info.network_properties.as_deref()).is_some_and(properties::has_marker),
    }
}

/// The same each time that a connector connects, so that its new connection replaces a half-open one.
/// The hash tells apart two connectors that share a name.
fn connection_name(bridge: &Bridge) -> String {
    let mut hasher = DefaultHasher::new();
    bridge.options.hash(&mut hasher);
    let direction = if bridge.is_dialer { "to" } else { "from" };
    let (connector, remote) = (&bridge.options.name, &bridge.remote.id);
    format!(
        "{connector}-{:04x}-{direction}-{remote}",
        hasher.finish() % 0x1_0000
    )
}
