//! The broker's end of an AMQP connection: see [`crate::session`]. AMQP's own sessions are called channels here.
//!
//! While the core works on an `open`, `attach`, `detach`, `end` or `close`, no further frame is read. Endpoints
//! therefore have no intermediate states, and the broker uses the client's channel numbers and handles.

mod answer;
mod attach;
mod channel;
mod consumer;
mod detach;
mod life;
mod open;
mod outgoing;
mod producer;
mod sasl;
mod settle;
mod subscribe;
mod transaction;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::{Command, DeliveryId, Effect, SubscriptionId, TransactionId};
use replicamq_proto::store::v1::Message;

use super::error::{Error, condition};
use super::frame::{self, Frame};
use super::performative::{self, Attach, Begin, Detach, Disposition, Open, Transfer};
use super::types::DecodeError;
use super::{descriptor, message};
use crate::session::{
    Body, Conversion, Denied, Flow, Framing, Gap, HeartBeat, Intake, Login, LoginMethods, Outputs,
    Owed, Pulse, Refusals, SessionConfig, Speaker, UNCONNECTED_BYTES_MAX, Unconverted,
};
use answer::{Answer, Confirmed};
use attach::Attaching;
use channel::Channel;
use consumer::Consumer;
use life::Unfinished;
use open::Client;
use producer::Producer;
use settle::LastAcknowledged;
use transaction::Transaction;

/// Identifies a link within its connection, and rises with each. A consumer's is also its subscription's.
type LinkId = SubscriptionId;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// Awaits the first protocol header.
    Header,
    SaslInit,
    SaslResponse,
    /// The owner of the socket checks the login.
    SaslCheck,
    /// Awaits the protocol header that follows SASL.
    SecondHeader,
    /// Awaits `open`.
    Opening,
    /// The core has not accepted the connection yet.
    Connecting,
    Opened,
    /// The client sent `close`, which is answered when its work is committed.
    Leaving,
    Closed,
}

/// An error, and the endpoint that it ends.
#[derive(Debug)]
enum Failure {
    Connection(Error),
    /// The channel of the frame at hand.
    Channel(Error),
    Link(LinkId, Error),
}

impl Failure {
    fn connection(condition: &'static str, description: impl Into<String>) -> Self {
        Self::Connection(Error::new(condition, description))
    }
}

impl From<DecodeError> for Failure {
    fn from(error: DecodeError) -> Self {
        Self::Connection(error.into())
    }
}

#[derive(Debug)]
pub(crate) struct Session {
    config: Arc<SessionConfig>,
    /// Unique in the process; from `open` on, unique in the cluster.
    name: String,
    phase: Phase,
    opened_ms: u64,
    unix_ms: u64,
    pulse: Pulse,
    intake: Intake,
    logins: LoginMethods,
    /// The login to check, until the owner of the socket takes it.
    login: Option<Login>,
    /// The user name that SASL accepted.
    user: Option<String>,
    client: Client,
    addresses: String,
    /// Reading waits for the answer to a `detach` or `end`.
    is_paused: bool,
    attaching: Option<Box<Attaching>>,
    channels: BTreeMap<u16, Box<Channel>>,
    /// The link handles in use, over all channels.
    handles: usize,
    producers: BTreeMap<LinkId, Box<Producer>>,
    consumers: BTreeMap<LinkId, Box<Consumer>>,
    transactions: BTreeMap<TransactionId, Box<Transaction>>,
    /// The last link or transaction id.
    last_id: u64,
    owed: Owed<Answer>,
    /// For the core, at the end of the next `receive`.
    commands: Vec<Command>,
    last_acknowledged: Option<LastAcknowledged>,
    /// A disposition that later receipts may extend.
    confirmed: Option<Confirmed>,
    /// Consumers whose credit the core has yet to learn.
    stale_credit: Vec<LinkId>,
    /// Consumers with deliveries that wait for credit or the session window.
    blocked: VecDeque<LinkId>,
    /// The last pre-settled delivery of each consumer in the output.
    unreported: BTreeMap<LinkId, DeliveryId>,
    unfinished: Unfinished,
    prepared: Option<Body>,
    unconverted: Vec<Unconverted>,
    gap: Option<Gap>,
    framing: Option<Framing>,
    refusals: Refusals,
    fault: Option<Error>,
}

impl Session {
    pub(crate) fn new(
        config: Arc<SessionConfig>,
        id: String,
        opened_ms: u64,
        logins: LoginMethods,
    ) -> Self {
        Self {
            config,
            name: id,
            phase: Phase::Header,
            opened_ms,
            unix_ms: 0,
            pulse: Pulse::new(HeartBeat::default(), opened_ms),
            intake: Intake::default(),
            logins,
            login: None,
            user: None,
            client: Client::default(),
            addresses: String::new(),
            is_paused: false,
            attaching: None,
            channels: BTreeMap::new(),
            handles: 0,
            producers: BTreeMap::new(),
            consumers: BTreeMap::new(),
            transactions: BTreeMap::new(),
            last_id: 0,
            owed: Owed::default(),
            commands: Vec::new(),
            last_acknowledged: None,
            confirmed: None,
            stale_credit: Vec::new(),
            blocked: VecDeque::new(),
            unreported: BTreeMap::new(),
            unfinished: Unfinished::default(),
            prepared: None,
            unconverted: Vec::new(),
            gap: None,
            framing: None,
            refusals: Refusals::default(),
            fault: None,
        }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Why no further frame may be read now.
    fn stop(&self) -> Option<Flow> {
        // Blocked sends do not count: the client's acknowledgements may be what frees space for them.
        let owes_too_many =
            self.owed.len() >= self.config.receipts_max && !self.intake.is_waiting();
        match self.phase {
            Phase::Closed => Some(Flow::Close),
            Phase::SaslCheck => Some(Flow::Full),
            Phase::Connecting | Phase::Leaving => Some(Flow::Wait),
            _ if self.is_paused || self.attaching.is_some() => Some(Flow::Wait),
            _ if self.intake.is_held() || owes_too_many => Some(Flow::Wait),
            _ if self.commands.len() >= self.config.commands_max => Some(Flow::Full),
            _ => None,
        }
    }

    /// Handles the next protocol header or frame. Returns false if it is incomplete.
    fn step(&mut self, input: &mut BytesMut, write: &mut BytesMut) -> bool {
        if matches!(self.phase, Phase::Header | Phase::SecondHeader) {
            return self.take_header(input, write);
        }
        let bytes_max = match self.phase {
            Phase::Opened => self.config.amqp.frame_bytes_max as usize,
            _ => UNCONNECTED_BYTES_MAX,
        };
        let frame = match frame::split(input, bytes_max) {
            Ok(Some(frame)) => frame,
            Ok(None) => return false,
            Err(error) => {
                self.fail(error, write);
                return true;
            }
        };
        self.intake.whole();
        match self.take_frame(&frame, write) {
            Ok(()) => {}
            Err(Failure::Connection(error)) => self.fail(error, write),
            Err(Failure::Channel(error)) => self.fail_channel(frame.channel, &error, write),
            Err(Failure::Link(link, error)) => {
                self.log(&error);
                self.fail_link(link, &error, write);
            }
        }
        true
    }

    fn take_frame(&mut self, frame: &Frame, write: &mut BytesMut) -> Result<(), Failure> {
        let is_sasl = self.phase < Phase::SecondHeader;
        if frame.kind != if is_sasl { frame::SASL } else { frame::AMQP } {
            let text = format!("unexpected frame type {}", frame.kind);
            return Err(Failure::connection(condition::FRAMING_ERROR, text));
        }
        if frame.body.is_empty() && !is_sasl {
            return Ok(());
        }
        let (code, fields, payload) = performative::decode(&frame.body)?;
        let illegal = |text| Err(Failure::connection(condition::ILLEGAL_STATE, text));
        let number = frame.channel;
        if !matches!(code, descriptor::FLOW | descriptor::DISPOSITION) {
            // Only acknowledgements may overtake the credit that was granted before them.
            self.update_credit();
        }
        match (self.phase, code) {
            _ if is_sasl => self.take_sasl(code, fields, write),
            (Phase::Opening, descriptor::OPEN) if number != 0 => {
                let text = "open must be sent on channel 0";
                Err(Failure::connection(condition::FRAMING_ERROR, text))
            }
            (Phase::Opening, descriptor::OPEN) => self.open(&Open::decode(fields)?),
            (Phase::Opening, _) => illegal("the first frame must be open"),
            (_, descriptor::OPEN) => illegal("the connection is already open"),
            (_, descriptor::CLOSE) => {
                self.close(performative::is_orderly(fields));
                Ok(())
            }
            (_, descriptor::BEGIN) => self.begin(number, &Begin::decode(fields)?, write),
            (_, descriptor::END) => self.end(number, performative::is_orderly(fields)),
            (_, descriptor::ATTACH..=descriptor::DETACH) if self.channel(number)?.is_ending => {
                Ok(())
            }
            (_, descriptor::ATTACH) => self.attach(frame, &Attach::decode(fields)?, write),
            (_, descriptor::FLOW) => self.flow(number, &performative::Flow::decode(fields)?, write),
            (_, descriptor::TRANSFER) => {
                let payload = frame.body.slice_ref(payload);
                self.transfer(number, &Transfer::decode(fields)?, payload, write)
            }
            (_, descriptor::DISPOSITION) => {
                self.disposition(number, &Disposition::decode(fields)?, write)
            }
            (_, descriptor::DETACH) => self.detach(number, &Detach::decode(fields)?),
            _ => Err(DecodeError::Expected("a performative").into()),
        }
    }

    /// Notes an error that does not end the connection. The audit log has the denials.
    fn log(&mut self, error: &Error) {
        if error.condition != condition::UNAUTHORIZED_ACCESS {
            self.refusals.add(error);
        }
    }

    fn hand_over(&mut self, commands: &mut Vec<Command>) {
        Unconverted::reject_all(&mut self.unconverted, commands);
        self.update_credit();
        self.last_acknowledged = None;
        if commands.is_empty() {
            std::mem::swap(commands, &mut self.commands);
        } else {
            commands.append(&mut self.commands);
        }
    }
}

impl Speaker for Session {
    fn protocol(&self) -> &'static str {
        "amqp"
    }

    fn receive(&mut self, input: &mut BytesMut, now_ms: u64, out: &mut Outputs) -> Flow {
        if self.intake.begin(input.len()) {
            self.pulse.received(now_ms);
        }
        let written = out.write.len();
        if self.phase == Phase::SaslCheck {
            self.accept_login(&mut out.write);
        }
        self.flush_confirmed(&mut out.write);
        let flow = loop {
            if let Some(flow) = self.stop() {
                break flow;
            }
            if !self.step(input, &mut out.write) {
                break Flow::Read;
            }
        };
        if self.phase == Phase::Closed {
            input.clear();
        }
        self.hand_over(&mut out.commands);
        let large_bytes = self.config.large_frame_bytes;
        self.intake.end(flow, input.len(), large_bytes, now_ms);
        self.unfinished.note(flow, input, large_bytes, now_ms);
        if out.write.len() > written {
            self.pulse.sent(now_ms);
        }
        flow
    }

    fn login(&mut self) -> Option<Login> {
        self.login.take()
    }

    fn deny(&mut self, denied: Denied, out: &mut Outputs) {
        out.commands.clear();
        self.deny_login(&denied, &mut out.write);
    }

    fn effect(&mut self, effect: &Effect, now_ms: u64, write: &mut BytesMut) {
        if self.phase == Phase::Closed {
            return;
        }
        let written = write.len();
        match effect {
            Effect::Deliver(delivery) => self.deliver(delivery, write),
            Effect::Receipt { receipt, .. } => self.answer(*receipt, None, now_ms, write),
            Effect::Refused {
                receipt: Some(receipt),
                refusal,
                ..
            } => self.answer(*receipt, Some(refusal), now_ms, write),
            Effect::Refused { refusal, .. } => self.end_subscription(refusal, write),
            Effect::Durable { receipt, terms, .. } => {
                self.owed.take(*receipt);
                self.resume_durable(terms, write);
            }
            Effect::Waits { .. } | Effect::Hold { .. } | Effect::Resume { .. } => {
                self.intake.note(effect);
            }
            Effect::Replaced { .. } => {
                let text = "another connection has taken the place of this one";
                self.fail(Error::new(condition::CONNECTION_FORCED, text), write);
            }
            _ => {}
        }
        self.prepared = None;
        if write.len() > written {
            self.pulse.sent(now_ms);
        }
    }

    fn written(&mut self, commands: &mut Vec<Command>) {
        while let Some((subscription, last)) = self.unreported.pop_first() {
            self.commands.push(Command::Written { subscription, last });
        }
        self.hand_over(commands);
    }

    fn deadline(&self) -> Option<u64> {
        self.next_deadline()
    }

    fn tick(&mut self, now_ms: u64, write: &mut BytesMut) {
        self.check_deadlines(now_ms, write);
    }

    fn heard(&mut self, now_ms: u64) {
        self.pulse.received(now_ms);
    }

    fn is_silent(&self, now_ms: u64) -> bool {
        self.pulse.is_silent(now_ms)
    }

    fn is_waiting(&self) -> bool {
        self.intake.is_waiting()
    }

    fn is_closing(&self) -> bool {
        self.phase == Phase::Closed
    }

    fn take_refusals(&mut self) -> Refusals {
        std::mem::take(&mut self.refusals)
    }

    fn fault(&self) -> Option<String> {
        self.fault.as_ref().map(ToString::to_string)
    }

    fn take_gap(&mut self) -> Option<Gap> {
        self.gap.take()
    }

    fn take_framing(&mut self) -> Option<Framing> {
        self.framing.take()
    }

    fn room(&self) -> usize {
        self.unfinished.room(&self.config)
    }

    fn keeps_room(&self) -> bool {
        self.unfinished.exceeds_chunk()
    }

    fn wait_for_room(&mut self) {
        self.intake.wait_for_room();
    }

    fn set_throttled(&mut self, is_throttled: bool) {
        self.intake.set_throttled(is_throttled);
    }

    fn wanted(&self) -> usize {
        self.unfinished.frame_bytes
    }

    fn keep_alive_interval_ms(&self) -> Option<u64> {
        self.pulse.beat_interval_ms()
    }

    fn keep_alive(&mut self, write: &mut BytesMut) {
        write.extend_from_slice(&frame::HEARTBEAT);
    }

    fn take_deferred(&mut self) -> Option<Effect> {
        self.next_unblocked().map(Effect::Deliver)
    }

    fn withheld_bytes(&self) -> usize {
        let links = self.channels.values().filter_map(|channel| channel.busy);
        let unsent = links.filter_map(|link| self.consumers.get(&link)?.outgoing.as_deref());
        unsent.map(outgoing::Outgoing::held_bytes).sum()
    }

    fn laborious<'a>(&self, effect: &'a Effect) -> Option<&'a Arc<Message>> {
        let Effect::Deliver(delivery) = effect else {
            return None;
        };
        let is_laborious = message::is_laborious(&delivery.message);
        (is_laborious && self.would_encode(delivery)).then_some(&delivery.message)
    }

    fn conversion(&self, _effect: &Effect) -> Option<Conversion> {
        Some(Conversion::AMQP)
    }

    fn unconverted(&mut self) -> Option<&mut Vec<Unconverted>> {
        Some(&mut self.unconverted)
    }

    fn prepare(&mut self, body: Body) {
        self.prepared = Some(body);
    }

    fn set_unix_ms(&mut self, unix_ms: u64) {
        self.unix_ms = unix_ms;
    }

    fn wants_addresses(&self) -> bool {
        self.phase < Phase::Opened
    }

    fn addresses(&mut self, addresses: &str, _now_ms: u64, _write: &mut BytesMut) {
        addresses.clone_into(&mut self.addresses);
    }
}

#[cfg(test)]
mod tests;
