//! A conversation in STOMP, the broker's end: see [`crate::session`].

mod acknowledge;
mod connect;
mod destination;
mod fault;
mod outstanding;
mod owed;
mod recover;
mod send;
mod subscribe;
mod subscriptions;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use replicamq_core::{Command, Difference, Effect, Receipt, TransactionId};
use replicamq_proto::store::v1::Message;

use self::owed::{Answer, Owed, Request};
use self::recover::Recovery;
use self::subscriptions::{Style, Subscriptions};
use super::write::Writer;
use super::{Decoder, Frame, HeartBeat, Limits, Verb, Version};
use crate::plain::Body;
use crate::session::{
    Flow, Gap, Intake, Login, Outputs, Pulse, Refusals, SessionConfig, UNCONNECTED_BYTES_MAX,
    Unconverted, earliest,
};
use crate::transform::{Conversion, is_laborious};

pub use self::fault::Fault;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Nothing but CONNECT may come.
    Opening,
    /// The core has not accepted the connection yet.
    Connecting,
    Connected,
    /// The client has said DISCONNECT and is owed a receipt.
    Leaving,
    Closing,
}

/// What a client calls its subscriptions and transactions is kept as long as they are.
const NAME_BYTES_MAX: usize = 1_024;
/// So much of a longer one is told.
const NAME_SHOWN_BYTES: usize = 64;

/// One conversation.
#[derive(Debug)]
pub struct Session {
    config: Arc<SessionConfig>,
    /// The `session` header of CONNECTED.
    id: String,
    phase: Phase,
    version: Version,
    decoder: Decoder,
    /// Memory for the frame at hand.
    frame: Frame,
    client_beats: HeartBeat,
    pulse: Pulse,
    /// Added to the early heartbeats of `pulse` where they are sent at the full interval.
    beat_delay_ms: u64,
    opened_ms: u64,
    intake: Intake,
    owed: Owed,
    subscriptions: Subscriptions,
    /// The body of the next delivery, if it took long to make.
    prepared: Option<Body>,
    transactions: BTreeMap<String, TransactionId>,
    last_transaction: u64,
    has_client_id: bool,
    recovery: Recovery,
    pub(crate) refusals: Refusals,
    /// The receipt for DISCONNECT, once all before it is done.
    farewell: Option<String>,
    /// Who wants to connect, until somebody asks.
    login: Option<Login>,
    fault: Option<Fault>,
}

impl Session {
    /// A session on a connection that was opened then; `id` is told to the client.
    pub(crate) fn new(config: Arc<SessionConfig>, id: String, opened_ms: u64) -> Self {
        let limits = config.stomp.limits;
        Self {
            decoder: Decoder::for_server(Limits {
                body_bytes_max: limits.body_bytes_max.min(UNCONNECTED_BYTES_MAX),
                ..limits
            }),
            subscriptions: Subscriptions::new(config.handle_base(&id)),
            config,
            id,
            phase: Phase::Opening,
            version: Version::V1_0,
            frame: Frame::new(Verb::Send),
            client_beats: HeartBeat::default(),
            pulse: Pulse::new(HeartBeat::default(), opened_ms),
            beat_delay_ms: 0,
            opened_ms,
            intake: Intake::default(),
            owed: Owed::default(),
            prepared: None,
            transactions: BTreeMap::new(),
            last_transaction: 0,
            has_client_id: false,
            recovery: Recovery::default(),
            refusals: Refusals::default(),
            farewell: None,
            login: None,
            fault: None,
        }
    }

    /// Takes the frames at the front of the input, as many as may be taken now.
    pub fn receive(&mut self, input: &mut BytesMut, now_ms: u64, out: &mut Outputs) -> Flow {
        if self.intake.begin(input.len()) {
            self.pulse.received(now_ms);
        }
        let written = out.write.len();
        Unconverted::reject_all(self.unconverted(), &mut out.commands);
        self.abort_refused_commits(&mut out.commands);
        self.part(out);
        let mut frame = std::mem::replace(&mut self.frame, Frame::new(Verb::Send));
        let flow = loop {
            if let Some(flow) = self.stop(out) {
                break flow;
            }
            match self.decoder.decode_into(input, &mut frame) {
                Ok(true) => self.intake.whole(),
                Ok(false) => {
                    let Some(chunk) = self.decoder.take_chunk(input) else {
                        break Flow::Read;
                    };
                    self.intake.whole();
                    chunk.hand_over(&mut out.commands);
                    continue;
                }
                Err(violation) => {
                    let receipt = self.decoder.partial_header("receipt").map(str::to_owned);
                    self.fail(violation.into(), receipt.as_deref(), &mut out.write);
                    continue;
                }
            }
            if let Err(fault) = self.handle(&mut frame, now_ms, out) {
                self.reject(&frame, fault, out);
            }
        };
        self.frame = frame;
        if matches!(self.phase, Phase::Leaving | Phase::Closing) {
            // Nothing that comes now is of interest.
            input.clear();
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
            Phase::Opening | Phase::Connected => {
                if out.commands.len() >= self.config.commands_max {
                    Some(Flow::Full)
                } else if self.intake.is_held() || self.owed.len() >= self.config.receipts_max {
                    Some(Flow::Wait)
                } else {
                    None
                }
            }
        }
    }

    fn handle(&mut self, frame: &mut Frame, now_ms: u64, out: &mut Outputs) -> Result<(), Fault> {
        let verb = frame.verb;
        match (verb, self.phase) {
            (Verb::Connected | Verb::Message | Verb::Receipt | Verb::Error, _) => {
                return Err(Fault::NotForBrokers { verb });
            }
            (Verb::Connect | Verb::Stomp, Phase::Opening) => {}
            (Verb::Connect | Verb::Stomp, _) => return Err(Fault::AlreadyConnected { verb }),
            (_, Phase::Opening) => return Err(Fault::NotConnected { verb }),
            _ => {}
        }
        let commands = &mut out.commands;
        match verb {
            Verb::Connect | Verb::Stomp => self.connect(frame, now_ms, commands),
            Verb::Send => self.send(frame, commands),
            Verb::Subscribe => self.subscribe(frame, commands),
            Verb::Unsubscribe => self.unsubscribe(frame, commands),
            Verb::Ack | Verb::Nack => self.acknowledge(frame, commands),
            Verb::Begin | Verb::Commit | Verb::Abort => self.transaction(frame, commands),
            Verb::Disconnect => {
                self.disconnect(frame, commands);
                Ok(())
            }
            Verb::Connected | Verb::Message | Verb::Receipt | Verb::Error => {
                Err(Fault::NotForBrokers { verb })
            }
        }
    }

    /// BEGIN, COMMIT and ABORT.
    fn transaction(&mut self, frame: &Frame, commands: &mut Vec<Command>) -> Result<(), Fault> {
        let verb = frame.verb;
        let name = present(frame, "transaction", "name the transaction")?;
        check_name(verb, "transaction", name)?;
        let receipt = frame.header("receipt");
        if verb == Verb::Begin {
            let limit = self.config.transactions_max;
            if self.transactions.contains_key(name) {
                let name = name.to_owned();
                return Err(Fault::TransactionExists { name });
            }
            if self.transactions.len() >= limit {
                return Err(Fault::LimitReached {
                    what: "open transactions",
                    limit,
                    cure: "COMMIT or ABORT some first",
                });
            }
            self.last_transaction += 1;
            let transaction = TransactionId(self.last_transaction);
            self.transactions.insert(name.to_owned(), transaction);
            let receipt = self.owed.receipt(receipt);
            commands.push(Command::Begin {
                transaction,
                receipt,
            });
            return Ok(());
        }
        let Some(transaction) = self.transactions.remove(name) else {
            let name = name.to_owned();
            return Err(Fault::TransactionUnknown { name });
        };
        commands.push(if verb == Verb::Commit {
            Command::Commit {
                transaction,
                receipt: self.owe(Request::Commit(transaction), receipt),
            }
        } else {
            self.restore_acknowledged(transaction);
            Command::Abort {
                transaction,
                receipt: self.owed.receipt(receipt),
            }
        });
        Ok(())
    }

    /// The transaction that a frame belongs to.
    fn transaction_of(&self, name: Option<&str>) -> Result<Option<TransactionId>, Fault> {
        let Some(name) = name else {
            return Ok(None);
        };
        match self.transactions.get(name) {
            Some(transaction) => Ok(Some(*transaction)),
            None => Err(Fault::TransactionUnknown {
                name: name.to_owned(),
            }),
        }
    }

    /// The receipt of a DISCONNECT promises that all before it is done.
    fn disconnect(&mut self, frame: &Frame, commands: &mut Vec<Command>) {
        self.subscriptions.report(commands);
        match frame.header("receipt") {
            Some(id) => {
                let receipt = self.owed.push(Answer::Disconnected(id.to_owned()));
                commands.push(Command::Flush { receipt });
                self.phase = Phase::Leaving;
            }
            None => self.phase = Phase::Closing,
        }
    }

    /// The core hears of the end before the client does, who may come back at once, and with the same
    /// client id.
    fn part(&mut self, out: &mut Outputs) {
        if self.phase == Phase::Leaving
            && let Some(id) = self.farewell.take()
        {
            out.commands.push(Command::Disconnect);
            self.write_receipt(&id, &mut out.write);
            self.phase = Phase::Closing;
        }
    }

    /// A message whose body takes long to inflate, if this effect writes it.
    pub fn laborious<'a>(&self, effect: &'a Effect) -> Option<&'a Arc<Message>> {
        let Effect::Deliver(delivery) = effect else {
            return None;
        };
        let is_written = self.phase == Phase::Connected
            && self.subscriptions.get(delivery.subscription).is_some();
        Some(&delivery.message).filter(|message| is_written && is_laborious(message))
    }

    /// See [`crate::session::Session::conversion`].
    pub(crate) fn conversion(&self, effect: &Effect) -> Option<Conversion> {
        let Effect::Deliver(delivery) = effect else {
            return None;
        };
        let subscription = self.subscriptions.get(delivery.subscription)?;
        subscription.wanted.conversion(&delivery.message)
    }

    pub(crate) fn unconverted(&mut self) -> &mut Vec<Unconverted> {
        &mut self.subscriptions.unconverted
    }

    pub(crate) fn take_gap(&mut self) -> Option<Gap> {
        self.subscriptions.gap.take()
    }

    /// Takes the body for the next effect.
    pub fn prepare(&mut self, body: Body) {
        self.prepared = Some(body);
    }

    /// Writes what an effect of the core means to the client.
    pub fn effect(&mut self, effect: &Effect, now_ms: u64, write: &mut BytesMut) {
        if self.phase == Phase::Closing {
            return;
        }
        let written = write.len();
        match effect {
            Effect::Receipt { receipt, .. } => self.answer(*receipt, now_ms, write),
            Effect::Refused {
                receipt, refusal, ..
            } => self.refused(*receipt, refusal, write),
            // After DISCONNECT nobody reads it: it goes to another consumer.
            Effect::Deliver(delivery) if self.phase == Phase::Connected => {
                let (escapes, body) = (self.version.into(), self.prepared.take());
                let limit = self.config.inflate_limit;
                self.subscriptions
                    .deliver(delivery, body, Style { escapes, limit }, write);
            }
            Effect::BrowseEnd { subscription, .. } => {
                if let Some(subscription) = self.subscriptions.get(*subscription) {
                    subscription.write_browse_end(self.version.into(), write);
                }
            }
            Effect::Waits { .. } | Effect::Hold { .. } | Effect::Resume { .. } => {
                self.intake.note(effect);
            }
            Effect::Replaced { .. } => self.phase = Phase::Closing,
            // A read of the store, say, is not for clients.
            _ => {}
        }
        self.note_written(written, now_ms, write);
    }

    fn answer(&mut self, receipt: Receipt, now_ms: u64, write: &mut BytesMut) {
        match self.owed.take(receipt) {
            Some(Answer::Connected(id)) => self.connected(id.as_deref(), now_ms, write),
            Some(Answer::Receipt(id)) => {
                self.write_receipt(&id, write);
                self.owed.recycle(id);
            }
            Some(Answer::Disconnected(id)) => self.farewell = Some(id),
            Some(Answer::Tracked(request, id)) => {
                self.recovery.succeeded(request);
                if let Some(id) = id {
                    self.write_receipt(&id, write);
                }
            }
            None => {}
        }
    }

    fn write_receipt(&self, id: &str, write: &mut BytesMut) {
        Writer::begin(Verb::Receipt, self.version, write)
            .header("receipt-id", id)
            .end();
    }

    /// Says why with an ERROR, after which the connection closes.
    fn fail(&mut self, fault: Fault, receipt: Option<&str>, write: &mut BytesMut) {
        // A client that was only paused reconnects after a close, whereas stompit throws an ERROR uncaught.
        if !matches!(fault, Fault::Silent { .. }) {
            self.write_error(&fault, receipt, write);
        }
        self.close(fault);
    }

    fn close(&mut self, fault: Fault) {
        self.fault = Some(fault);
        self.phase = Phase::Closing;
        self.intake.whole();
    }

    fn write_error(&self, fault: &Fault, receipt: Option<&str>, write: &mut BytesMut) {
        let mut writer = Writer::begin(Verb::Error, self.version, write);
        let title = if self.selects(Difference::StompErrorTitle) {
            fault.activemq_title()
        } else {
            fault.title()
        };
        writer.header("message", title);
        if matches!(fault, Fault::NoCommonVersion { .. }) {
            writer.header("version", Version::ALL);
        }
        writer
            .optional("receipt-id", receipt)
            .header("content-type", "text/plain")
            .end_with_body(fault.to_string().as_bytes());
    }

    /// When [`Session::tick`] has something to do. It changes with every other
    /// call, so ask before each wait.
    pub fn deadline(&self) -> Option<u64> {
        let due = match self.phase {
            Phase::Opening => [Some(self.connect_due_ms()), None, self.large_due_ms()],
            Phase::Connected | Phase::Leaving => {
                [self.beat_due_ms(), self.silent_at_ms(), self.large_due_ms()]
            }
            Phase::Connecting | Phase::Closing => return None,
        };
        earliest(due)
    }

    pub(crate) fn keep_alive_interval_ms(&self) -> Option<u64> {
        self.pulse.beat_interval_ms()
    }

    fn beat_due_ms(&self) -> Option<u64> {
        Some(self.pulse.beat_due_ms()?.saturating_add(self.beat_delay_ms))
    }

    fn connect_due_ms(&self) -> u64 {
        self.opened_ms.saturating_add(self.config.connect_ms_max)
    }

    fn large_due_ms(&self) -> Option<u64> {
        let limit_ms = self.config.large_frame_ms_max;
        Some(self.intake.large_since_ms()?.saturating_add(limit_ms))
    }

    /// See [`crate::session::Session::heard`].
    pub fn heard(&mut self, now_ms: u64) {
        self.pulse.received(now_ms);
    }

    /// See [`crate::session::Session::is_silent`].
    pub fn is_silent(&self, now_ms: u64) -> bool {
        self.pulse.is_silent(now_ms)
    }

    fn silent_at_ms(&self) -> Option<u64> {
        let is_read = self.intake.is_read();
        self.pulse.silent_at_ms().filter(|_| is_read)
    }

    /// Does what has fallen due: a heart-beat, or the end of a silent connection.
    pub fn tick(&mut self, now_ms: u64, write: &mut BytesMut) {
        let Some(deadline_ms) = self.deadline().filter(|at| *at <= now_ms) else {
            return;
        };
        if self.large_due_ms().is_some_and(|at| at <= now_ms) {
            let receipt = self.decoder.partial_header("receipt").map(str::to_owned);
            self.fail(self.large_fault(), receipt.as_deref(), write);
            return;
        }
        if self.phase == Phase::Opening {
            let limit_ms = self.config.connect_ms_max;
            self.fail(Fault::ConnectTimeout { limit_ms }, None, write);
            return;
        }
        if self.pulse.overslept(deadline_ms, now_ms) {
            self.pulse.received(now_ms);
        }
        if self.silent_at_ms().is_some_and(|at| at <= now_ms) {
            let silence_ms = self.pulse.silence_ms(now_ms);
            self.fail(Fault::Silent { silence_ms }, None, write);
        } else if self.beat_due_ms().is_some_and(|at| at <= now_ms) {
            if write.is_empty() {
                write.put_u8(b'\n');
            }
            // What waits to be written is as good a sign of life.
            self.pulse.sent(now_ms);
        }
    }

    fn large_fault(&self) -> Fault {
        let verb = self.decoder.partial_verb();
        let bytes = self.config.large_frame_bytes;
        let limit_ms = self.config.large_frame_ms_max;
        if self.intake.is_roomless() {
            Fault::NoRoom {
                verb,
                bytes,
                limit_ms,
                limit: self.config.large_frames_bytes_max,
            }
        } else {
            Fault::FrameTimeout {
                verb,
                bytes,
                limit_ms,
            }
        }
    }

    /// Everything that was written has gone to the socket: the core may forget
    /// what needs no acknowledgement.
    pub fn written(&mut self, commands: &mut Vec<Command>) {
        self.subscriptions.report(commands);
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

    /// The version that both ends speak; 1.0 before CONNECT.
    #[cfg(any(test, fuzzing))]
    pub(crate) fn version(&self) -> Version {
        self.version
    }

    /// How many bytes the frame at hand may need, if it is large; else 0. They are set
    /// aside before more is read, and given back when this is 0 again.
    pub fn room(&self) -> usize {
        match self.intake.large_since_ms() {
            None => 0,
            // Its limit is low.
            _ if self.phase == Phase::Opening => 0,
            Some(_) => self.decoder.held_bytes_max(),
        }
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

/// A header that a frame must have, though its value may be empty.
fn present<'a>(frame: &'a Frame, name: &'static str, cure: &'static str) -> Result<&'a str, Fault> {
    frame
        .header(name)
        .map_or_else(|| required(frame, name, cure), Ok)
}

/// A header that a frame must have.
fn required<'a>(
    frame: &'a Frame,
    name: &'static str,
    cure: &'static str,
) -> Result<&'a str, Fault> {
    match frame.header(name) {
        Some(value) if !value.is_empty() => Ok(value),
        _ => Err(Fault::HeaderMissing {
            verb: frame.verb,
            name,
            cure,
        }),
    }
}

fn check_name(verb: Verb, header: &'static str, name: &str) -> Result<(), Fault> {
    if name.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    let begin = name.floor_char_boundary(NAME_SHOWN_BYTES);
    Err(invalid(
        verb,
        header,
        &name[..begin],
        "at most 1,024 bytes long",
    ))
}

/// A header that says yes or no. PHP writes its `true` as 1.
fn boolean(verb: Verb, name: &'static str, value: &str) -> Result<bool, Fault> {
    if value.eq_ignore_ascii_case("true") || value == "1" {
        Ok(true)
    } else if value.eq_ignore_ascii_case("false") || value == "0" || value.is_empty() {
        Ok(false)
    } else {
        Err(invalid(verb, name, value, "true or false"))
    }
}

fn invalid(verb: Verb, name: &'static str, value: &str, expected: &'static str) -> Fault {
    Fault::HeaderInvalid {
        verb,
        name,
        value: value.to_owned(),
        expected,
    }
}

#[cfg(test)]
mod tests;
