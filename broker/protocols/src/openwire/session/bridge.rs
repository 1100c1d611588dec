//! A session whose other end is a broker. It speaks ActiveMQ's bridge protocol, as the end that
//! dialed or as the end that accepted, and translates for the bridge in the core.
//!
//! Two ReplicaMQ brokers recognize each other by a property in `BrokerInfo`. They then number the
//! forwarded messages, in fields that ActiveMQ does not use.

mod demand;
mod forward;
mod open;
pub(crate) mod properties;

use std::collections::BTreeMap;

use bytes::BytesMut;
use replicamq_core::network::{Bridge, BridgeCommand, BridgeEvent, BridgeOptions, RemoteBroker};
use replicamq_core::{Command, Receipt, Refusal};

use self::demand::ClientIds;
use super::exception::Exception;
use super::{Answer, Failure, Fault, Session, wanted};
use crate::openwire::{BaseCommand, BrokerId, ConsumerId, ProducerId, Structure, Throwable};
use crate::session::{Login, Outputs};

/// The remote broker's error text is cut to this length.
const ERROR_CHARACTERS_MAX: usize = 500;

/// The settings of a bridge's dialing end.
#[derive(Debug, Clone)]
pub struct Dial {
    pub options: BridgeOptions,
    /// Sent to the remote broker.
    pub remote_login: Login,
    /// The bridge's user on this broker.
    pub local_login: Login,
}

/// How far a bridge has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BridgeState {
    /// The remote end has not identified itself as a broker.
    Greeting,
    LoggingIn,
    /// Both ends have the same broker id. The session closes without a fault.
    OwnBroker,
    Established(RemoteBroker),
}

/// The state of a session that is a bridge.
#[derive(Debug)]
pub(super) struct Bridging {
    state: BridgeState,
    bridge: Bridge,
    /// The login that this end sends.
    remote_login: Login,
    /// The dialing end's own login, until the remote broker is known.
    local_login: Option<Login>,
    has_greeted: bool,
    /// This end's connection and producer on the remote broker.
    producer: ProducerId,
    last_command: i32,
    /// The `ConnectionInfo` whose acceptance the dialing end awaits.
    login_command: Option<i32>,
    /// The transfer numbers of unanswered messages, by command id.
    forwarded: BTreeMap<i32, u64>,
    /// The remote broker's consumer of this broker's demand.
    watcher: Option<ConsumerId>,
    advisories_sent: i64,
    advisories_unacknowledged: i32,
    client_ids: ClientIds,
    /// ActiveMQ's durable subscriptions, if it lists them before the bridge is open.
    early_demand: Vec<Command>,
}

impl Bridging {
    fn new(bridge: Bridge, remote_login: Login) -> Self {
        Self {
            state: BridgeState::Greeting,
            bridge,
            remote_login,
            local_login: None,
            has_greeted: false,
            producer: ProducerId::default(),
            last_command: 0,
            login_command: None,
            forwarded: BTreeMap::new(),
            watcher: None,
            advisories_sent: 0,
            advisories_unacknowledged: 0,
            client_ids: ClientIds::default(),
            early_demand: Vec::new(),
        }
    }

    fn next_command(&mut self, response_required: bool) -> BaseCommand {
        self.last_command = self.last_command.wrapping_add(1);
        BaseCommand {
            command_id: self.last_command,
            response_required,
        }
    }

    /// This end's consumer of the remote broker's demand.
    fn consumer(&self) -> ConsumerId {
        ConsumerId {
            connection_id: self.producer.connection_id.clone(),
            session_id: self.producer.session_id,
            value: 1,
        }
    }
}

impl Session {
    /// `None` unless the session is a bridge.
    pub fn bridge_state(&self) -> Option<&BridgeState> {
        self.bridging.as_ref().map(|bridging| &bridging.state)
    }

    pub(crate) fn is_bridge_to_activemq(&self) -> bool {
        (self.bridging.as_ref()).is_some_and(|bridging| !bridging.bridge.remote.is_replicamq)
    }

    /// Runs `work` with the bridge's state beside the session's. Nothing happens unless it is a bridge.
    fn with_bridge<T: Default>(&mut self, work: impl FnOnce(&mut Self, &mut Bridging) -> T) -> T {
        let Some(mut bridging) = self.bridging.take() else {
            return T::default();
        };
        let result = work(self, &mut bridging);
        self.bridging = Some(bridging);
        result
    }

    /// Handles a command of the remote broker.
    pub(super) fn follow_broker(
        &mut self,
        command: Structure,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let follow = |session: &mut Self, bridging: &mut Bridging| {
            session.follow_in(bridging, command, out).err()
        };
        self.with_bridge(follow).map_or(Ok(()), Err)
    }

    fn follow_in(
        &mut self,
        bridging: &mut Bridging,
        command: Structure,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let request = command.base().and_then(wanted);
        let is_open = matches!(bridging.state, BridgeState::Established(_));
        match command {
            Structure::ConnectionError(error) => {
                let reason = reason(error.exception.as_deref());
                return Err(Fault::RemoteBroker { reason }.into());
            }
            Structure::BrokerSubscriptionInfo(list) if !bridging.bridge.remote.is_replicamq => {
                let demand = demand::listed(list, bridging);
                if is_open {
                    out.commands.extend(demand);
                } else {
                    bridging.early_demand = demand;
                }
            }
            command if !is_open => return self.follow_opening(bridging, command, out),
            Structure::Message(message) if !demand::is_advisory(&message) => {
                return self.receive_forwarded(bridging, message, out);
            }
            // On a duplex bridge, ActiveMQ forwards advisories like other messages.
            Structure::Message(message) => {
                let change = demand::change(message, &mut bridging.client_ids);
                out.commands.extend(change.map(for_core));
            }
            Structure::MessageDispatch(dispatch) => self.take_advisory(bridging, dispatch, out),
            Structure::BrokerSubscriptionInfo(_) => {
                out.commands.push(for_core(BridgeCommand::Synchronized));
            }
            Structure::ConsumerInfo(info) if bridging.watcher.is_none() => {
                bridging.watcher = info.consumer_id;
                out.commands.push(for_core(BridgeCommand::Watch));
            }
            Structure::Response(response) => {
                let number = bridging.forwarded.remove(&response.correlation_id);
                out.commands
                    .extend(number.map(BridgeCommand::Confirmed).map(for_core));
            }
            Structure::ExceptionResponse(response) => {
                let reason = reason(response.exception.as_deref());
                let Some(number) = bridging.forwarded.remove(&response.correlation_id) else {
                    return Err(Fault::RemoteBroker { reason }.into());
                };
                out.commands
                    .push(for_core(BridgeCommand::Refused { number, reason }));
            }
            // The remote bridge's session, producer and acknowledgements have no counterpart in the core.
            _ => {}
        }
        self.respond(request, &mut out.write);
        Ok(())
    }

    pub(super) fn bridge_event(&mut self, event: &BridgeEvent, write: &mut BytesMut) {
        self.with_bridge(|session, bridging| match event {
            BridgeEvent::Added(demand) => session.advise(bridging, (demand, true), write),
            BridgeEvent::Removed(demand) => session.advise(bridging, (demand, false), write),
            BridgeEvent::Synchronized => session.say_synchronized(bridging, write),
            BridgeEvent::Forward { message, numbers } => {
                session.forward(bridging, (message, *numbers), write);
            }
        });
    }

    /// The core has refused a command. Only the refusal of a message lets the bridge go on.
    pub(super) fn bridge_refused(
        &mut self,
        receipt: Option<Receipt>,
        refusal: &Refusal,
        write: &mut BytesMut,
    ) {
        let exception = Exception::from(refusal);
        match (receipt.and_then(|it| self.owed.take(it)), refusal) {
            (Some(Answer::Done(None)), _) => self.refusals.add(&exception.message),
            (Some(Answer::Done(Some(request))), _) => {
                self.refuse_forwarded(request, &exception, write);
            }
            // The core subscribes again by itself.
            (None, Refusal::TooSlow { .. } | Refusal::KeptTooLong { .. }) => {}
            (Some(Answer::Connected(request) | Answer::Opened(request)), _) => {
                self.refuse_bridge(request, &exception, write);
            }
            _ => self.refuse_bridge(None, &exception, write),
        }
    }

    /// Ends the session because this broker does not allow the bridge.
    pub(super) fn refuse_bridge(
        &mut self,
        request: Option<i32>,
        exception: &Exception,
        write: &mut BytesMut,
    ) {
        if (self.bridging.as_ref()).is_some_and(|it| !it.bridge.is_dialer) {
            self.refuse(request, exception, write);
        }
        let reason = exception.message.clone();
        self.end(Fault::BridgeRefused { reason });
    }
}

fn for_core(command: BridgeCommand) -> Command {
    Command::Bridge(Box::new(command))
}

/// The text of the remote broker's exception, made safe for a log line.
fn reason(exception: Option<&Throwable>) -> String {
    let text = exception.and_then(|it| it.message.as_deref().or(it.class.as_deref()));
    let characters = text.unwrap_or("no reason was given").chars();
    let printable = characters.map(|it| if it.is_control() { ' ' } else { it });
    printable.take(ERROR_CHARACTERS_MAX).collect()
}

/// The ids in a broker path.
fn path_of(path: Option<Vec<Option<BrokerId>>>) -> Vec<String> {
    let ids = path.into_iter().flatten().flatten();
    ids.map(|id| id.value.to_string()).collect()
}
