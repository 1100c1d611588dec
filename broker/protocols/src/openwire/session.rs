//! A conversation in OpenWire, the broker's end: see [`crate::session`].

mod acknowledge;
mod answer;
mod branch;
mod bridge;
mod connect;
mod consume;
mod consumers;
mod exception;
mod failover;
mod fault;
mod life;
mod probe;
mod redelivery;
mod remove;
mod replay;
mod rollback;
mod send;
mod transact;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::{Command, DeliveryId, Effect};

use self::answer::Answer;
use self::bridge::Bridging;
use self::connect::Client;
use self::consumers::{Consumers, Local};
use self::exception::Exception;
use self::redelivery::Redelivery;
use self::replay::Replay;
use self::transactions::Transactions;
use super::{BaseCommand, Decoder, Encoder, ProducerId, Structure};
use crate::session::{
    Flow, Gap, HeartBeat, Intake, Login, Outputs, Owed, Pulse, Refusals, SessionConfig,
};

pub use self::bridge::{BridgeState, Dial};
pub(crate) use self::fault::Fault;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Nothing but `WireFormatInfo` may come.
    Greeting,
    /// No connection of JMS is open on this one of TCP. It may stay so: programs make connections that they
    /// use later.
    Opening,
    /// The core has not accepted it yet.
    Connecting,
    Connected,
    /// The client has closed it, and is owed the answer.
    Leaving,
    Closing,
}

/// Why a command was not done.
#[derive(Debug)]
enum Failure {
    /// The connection goes on.
    Refused(Exception),
    /// It does not.
    Fault(Fault),
}

impl From<Exception> for Failure {
    fn from(exception: Exception) -> Self {
        Self::Refused(exception)
    }
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// A producer that the client told of.
#[derive(Debug)]
struct Producer {
    id: ProducerId,
    /// It goes on only as its sends are confirmed.
    has_window: bool,
}

/// One conversation.
#[derive(Debug)]
pub struct Session {
    /// The calendar time, as last set by the owner of the socket.
    unix_ms: u64,
    config: Arc<SessionConfig>,
    phase: Phase,
    decoder: Decoder,
    encoder: Encoder,
    pulse: Pulse,
    /// Silence before this time means nothing.
    silent_from_ms: u64,
    /// The negotiated inactivity duration.
    silence_ms: u64,
    opened_ms: u64,
    /// When the connection closes because the client repeated its `ConnectionInfo`.
    close_due_ms: Option<u64>,
    intake: Intake,
    owed: Owed<Answer>,
    client: Option<Client>,
    /// Where it finds the cluster's nodes.
    addresses: String,
    /// The client has this node in its own server list, and keeps that list beside ours.
    keeps_own_servers: bool,
    java_version: Option<(u32, u32)>,
    consumers: Consumers,
    producers: BTreeMap<Local, Producer>,
    transactions: Transactions,
    redelivery: Redelivery,
    replay: Replay,
    /// The negotiated OpenWire version lacks `ConnectionInfo.failoverReconnect`.
    lacks_reconnect_flag: bool,
    /// The client had a JMS connection, on this socket or an earlier one, and has not asked for another.
    was_connected: bool,
    /// The answer to who leaves, as long as sends of it wait for room.
    leaving: Option<Answer>,
    /// What follows from the core's answers. It comes before all that the client says next.
    later: Vec<Command>,
    /// Who wants to connect, until somebody asks.
    login: Option<Login>,
    fault: Option<Fault>,
    /// Where the last delivery lacks its body.
    gap: Option<Gap>,
    pub(crate) refusals: Refusals,
    /// Set if the other end is a broker.
    bridging: Option<Box<Bridging>>,
}

impl Session {
    /// A session on a connection that was opened then.
    pub(crate) fn new(config: Arc<SessionConfig>, opened_ms: u64) -> Self {
        Self {
            config,
            unix_ms: 0,
            phase: Phase::Greeting,
            decoder: Decoder::for_server(),
            encoder: Encoder::default(),
            pulse: Pulse::new(HeartBeat::default(), opened_ms),
            silent_from_ms: opened_ms,
            silence_ms: 0,
            opened_ms,
            close_due_ms: None,
            intake: Intake::default(),
            owed: Owed::default(),
            client: None,
            addresses: String::new(),
            keeps_own_servers: false,
            java_version: None,
            consumers: Consumers::default(),
            producers: BTreeMap::new(),
            transactions: Transactions::default(),
            redelivery: Redelivery::default(),
            replay: Replay::default(),
            lacks_reconnect_flag: false,
            was_connected: false,
            leaving: None,
            later: Vec::new(),
            login: None,
            fault: None,
            gap: None,
            refusals: Refusals::default(),
            bridging: None,
        }
    }

    /// Takes the frames at the front of the input, as many as may be taken now.
    pub fn receive(&mut self, input: &mut BytesMut, now_ms: u64, out: &mut Outputs) -> Flow {
        // After a corrupt length, the remote broker's heartbeats would fill that frame for hours.
        let input_bytes = input.len();
        let is_trickle = self.bridging.is_some() && self.intake.is_trickle(input_bytes);
        if self.intake.begin(input_bytes) && !is_trickle {
            self.pulse.received(now_ms);
        }
        let written = out.write.len();
        self.greet_broker(&mut out.write);
        self.end_pulls(now_ms);
        out.commands.append(&mut self.later);
        let flow = loop {
            if let Some(flow) = self.stop(out) {
                break flow;
            }
            let taken = match self.decoder.decode(input) {
                Ok(Some(structure)) => {
                    self.intake.whole();
                    self.take(structure, now_ms, out)
                }
                Ok(None) => {
                    let Some(chunk) = self.decoder.take_chunk(input) else {
                        break Flow::Read;
                    };
                    self.intake.whole();
                    chunk.hand_over(&mut out.commands);
                    continue;
                }
                Err(violation) => Err(violation.into()),
            };
            if let Err(fault) = taken {
                self.fail(fault, &mut out.write);
            }
        };
        if is_trickle && input.len() < input_bytes {
            self.pulse.received(now_ms);
        }
        if self.phase == Phase::Closing {
            // Nothing that comes now is of interest.
            input.clear();
        }
        let is_idle = self.phase == Phase::Connected && flow == Flow::Read && input.is_empty();
        self.replay.set_idle(is_idle, now_ms);
        if is_idle {
            self.probe_replay(&mut out.write);
        }
        let large_bytes = self.config.large_frame_bytes;
        self.intake.end(flow, input.len(), large_bytes, now_ms);
        self.note_written(written, now_ms, &out.write);
        flow
    }

    /// Why no further frame may be taken now.
    fn stop(&self, out: &Outputs) -> Option<Flow> {
        match self.phase {
            Phase::Closing => Some(Flow::Close),
            Phase::Connecting | Phase::Leaving => Some(Flow::Wait),
            Phase::Greeting | Phase::Opening | Phase::Connected => {
                if out.commands.len() >= self.config.commands_max {
                    Some(Flow::Full)
                } else if self.intake.is_held()
|| self.redelivery.is_resetting()
                    // Two brokers that both stopped reading would wait for each other.
                    || (self.owed.len() >= self.config.receipts_max && self.bridging.is_none())
                {
                    Some(Flow::Wait)
                } else {
                    None
                }
            }
        }
    }

    fn take(&mut self, command: Structure, now_ms: u64, out: &mut Outputs) -> Result<(), Fault> {
        let base = command.base().unwrap_or_default();
        match self.follow(command, now_ms, out) {
            Ok(()) => Ok(()),
            Err(Failure::Refused(exception)) => {
                self.refuse(wanted(base), &exception, &mut out.write);
                Ok(())
            }
            Err(Failure::Fault(fault)) => Err(fault),
        }
    }

    fn follow(
        &mut self,
        command: Structure,
        now_ms: u64,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let name = command.name();
        match (self.phase, command) {
            (Phase::Greeting, Structure::WireFormatInfo(info)) => {
                self.greet(&info, now_ms, &mut out.write)
            }
            (Phase::Greeting, _) => Err(Fault::NotGreeted { command: name }.into()),
            (_, Structure::WireFormatInfo(_)) => Err(Fault::GreetedTwice.into()),
            (_, Structure::KeepAliveInfo(info)) => {
                if info.base.response_required {
                    self.send_back(info, &mut out.write);
                }
                Ok(())
            }
            (_, Structure::ShutdownInfo(_)) => {
                self.phase = Phase::Closing;
                Ok(())
            }
            (_, command) if self.bridging.is_some() => self.follow_broker(command, out),
            (Phase::Opening, Structure::BrokerInfo(info)) if info.network_connection => {
                self.accept_bridge(info, &mut out.write);
                Ok(())
            }
            (Phase::Opening, Structure::ConnectionInfo(info)) => {
                self.connect(info, &mut out.commands)
            }
            (_, Structure::ConnectionInfo(_)) => Err(self.refuse_second_connect(now_ms)),
            (_, Structure::BrokerInfo(info)) => {
                let name = info.broker_name.unwrap_or_default();
                Err(Fault::Bridge { name }.into())
            }
            // A client that lost another broker says so first.
            (phase, Structure::ConnectionControl(control)) => {
                self.was_connected |= phase == Phase::Opening;
                self.respond(wanted(control.base), &mut out.write);
                Ok(())
            }
            // One that waited for answers there writes its notes of them, too: ActiveMQ's does.
            (_, response @ Structure::Response(_)) => {
                self.track_replay(&response, now_ms, &mut out.write);
                Ok(())
            }
            (Phase::Connected, command) => self.serve(command, now_ms, out),
            (_, command) => self.refuse_unconnected(&command, &mut out.write),
        }
    }

    /// What a client wants of its connection.
    fn serve(&mut self, command: Structure, now_ms: u64, out: &mut Outputs) -> Result<(), Failure> {
        self.track_replay(&command, now_ms, &mut out.write);
        if self.intercept_branch_work(&command, out)? {
            return Ok(());
        }
        let name = command.name();
        let commands = &mut out.commands;
        match command {
            Structure::Message(message) => self.send(message, out),
            Structure::MessageAck(ack) if probe::is_reply(&ack) => {
                self.respond(wanted(ack.base), &mut out.write);
                Ok(())
            }
            Structure::MessageAck(ack) => self.acknowledge(&ack, out),
            Structure::MessagePull(pull) => {
                self.pull(&pull, now_ms, commands);
                Ok(())
            }
            Structure::TransactionInfo(info) => self.transact(info, out),
            Structure::SessionInfo(info) => {
                // It is known by what is in it.
                self.respond(wanted(info.base), &mut out.write);
                Ok(())
            }
            Structure::ConsumerInfo(info) => self.consume(&info, out),
            Structure::ConsumerControl(control) => {
                self.control(&control, out);
                Ok(())
            }
            Structure::ProducerInfo(info) => self.produce(info, out),
            Structure::DestinationInfo(info) => self.change_destination(&info, commands),
            Structure::RemoveInfo(info) => self.remove(info, out),
            Structure::RemoveSubscriptionInfo(info) => {
                commands.push(Command::DeleteDurable {
                    name: info.subscription_name.unwrap_or_default(),
                    receipt: self.answer_to(info.base),
                });
                Ok(())
            }
            _ => Err(Fault::NotForBrokers { command: name }.into()),
        }
    }

    /// Writes what an effect of the core means to the client.
    pub fn effect(&mut self, effect: &Effect, now_ms: u64, write: &mut BytesMut) {
        if self.phase == Phase::Closing {
            return;
        }
        let written = write.len();
        match effect {
            Effect::Deliver(delivery) => self.deliver(delivery, write),
            _ if self.withholds(effect, now_ms) => {}
            Effect::Receipt { receipt, .. } => self.answer(*receipt, now_ms, write),
            Effect::Bridge { event, .. } => self.bridge_event(event, write),
            Effect::Refused {
                receipt, refusal, ..
            } if self.bridging.is_some() => self.bridge_refused(*receipt, refusal, write),
            Effect::Refused {
                receipt, refusal, ..
            } => self.refused(*receipt, refusal, write),
            Effect::ReadOnly { receipt, .. } => self.read_only(*receipt, write),
            Effect::Branches { receipt, xids, .. } => self.tell_branches(*receipt, xids, write),
            Effect::BrowseEnd { subscription, .. } => self.say_nothing_more(*subscription, write),
            Effect::Waits { .. } | Effect::Hold { .. } | Effect::Resume { .. } => {
                self.intake.note(effect);
                self.go_on_leaving();
            }
            Effect::Replaced { .. } => self.phase = Phase::Closing,
            // A read of the store, say, is not for clients.
            _ => {}
        }
        self.note_written(written, now_ms, write);
    }

    pub(crate) fn take_gap(&mut self) -> Option<Gap> {
        self.gap.take()
    }

    /// Everything that was written has gone to the socket: the core may forget copies that nobody gets again.
    pub fn written(&mut self, commands: &mut Vec<Command>) {
        self.consumers.report(commands);
    }

    /// What the client sent waits for room in the broker, however long that takes. It may go
    /// meanwhile, and takes with it what waits: where nothing is read, see whether it is there.
    pub fn is_waiting(&self) -> bool {
        self.intake.is_waiting()
    }

    /// Write what there is, then close.
    pub fn is_closing(&self) -> bool {
        self.phase == Phase::Closing
    }

    /// Why the session ended, unless the client wished it.
    pub fn fault(&self) -> Option<&Fault> {
        self.fault.as_ref()
    }

    /// How many bytes the frame at hand may need, if it is large; else 0. They are set
    /// aside before more is read, and given back when this is 0 again.
    pub fn room(&self) -> usize {
        let is_large = self.intake.large_since_ms().is_some();
        if is_large { self.decoder.wanted() } else { 0 }
    }

    /// There is no such room yet, so that nothing is read before the next
    /// [`Session::receive`].
    pub fn wait_for_room(&mut self) {
        self.intake.wait_for_room();
    }

    pub(crate) fn set_throttled(&mut self, is_throttled: bool) {
        self.intake.set_throttled(is_throttled);
    }

    /// How many bytes the input must hold before the frame at hand can end,
    /// where that is known: make so much room.
    pub fn wanted(&self) -> usize {
        self.decoder.wanted()
    }

    fn note_written(&mut self, before: usize, now_ms: u64, write: &BytesMut) {
        if write.len() > before {
            self.pulse.sent(now_ms);
        }
    }
}

/// The number of a command whose client wants an answer.
fn wanted(base: BaseCommand) -> Option<i32> {
    base.response_required.then_some(base.command_id)
}

/// How the core names what a client knows by a number of the broker.
fn delivery_id(sequence: i64) -> DeliveryId {
    DeliveryId(sequence.unsigned_abs())
}

#[cfg(test)]
mod tests;
