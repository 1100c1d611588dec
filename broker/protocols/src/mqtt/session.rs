//! The server's end of one MQTT connection: see [`crate::session`].
//!
//! No acknowledgement is written before the core's receipt, and a refused publication is never acknowledged
//! as successful. The exception is a denied MQTT 3 publication with ActiveMQ compatibility.

mod connect;
mod deliver;
mod encode;
mod publish;
mod replies;
mod subscribe;
mod unknown_ids;

use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use replicamq_core::mqtt::{Request, Step};
use replicamq_core::{Command, Difference, Effect, Refusal};
use replicamq_proto::store::v1::Message;

use self::connect::Handshake;
use self::deliver::Deliveries;
use self::publish::Publications;
use self::replies::Awaited;
use self::subscribe::Subscriptions;
use super::decoder::{Decoded, Decoder, Frame};
use super::fault::{Fault, Rejection, reason};
use super::message;
use super::packet::{Ack, Disconnect};
use super::wire::{Reader, Version, kind};
use super::write::{PINGRESP, Writer};
use crate::session::{
    Body, Conversion, Denied, Flow, Gap, HeartBeat, Intake, Login, Outputs, Pulse, Refusals,
    SessionConfig, Speaker, Unconverted, earliest,
};

/// A client is read no further once it has published this much behind a blocked publication. The core does not
/// stop a connection whose sends have receipts, because it expects that client to wait for each one.
const BLOCKED_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// CONNECT is incomplete.
    Opening,
    /// The core has not opened the session yet. Pipelined packets stay in the input.
    Connecting,
    Connected,
    /// DISCONNECT has been read.
    Leaving,
    /// The core has confirmed the DISCONNECT, but earlier publications may be blocked.
    Left,
    Closing,
}

#[derive(Debug)]
pub(crate) struct Session {
    config: Arc<SessionConfig>,
    phase: Phase,
    decoder: Decoder,
    writer: Writer,
    intake: Intake,
    /// The bytes published since the core reported a blocked send.
    blocked_bytes: usize,
    pulse: Pulse,
    opened_ms: u64,
    unix_ms: u64,
    keep_alive_s: u16,
    /// Set while flow control may have left a PINGREQ unread.
    ping_due_ms: Option<u64>,
    /// Whether CONNECT asked for a session that outlives the connection.
    is_persistent: bool,
    handshake: Option<Box<Handshake>>,
    publications: Publications,
    subscriptions: Subscriptions,
    deliveries: Deliveries,
    refusals: Refusals,
    fault: Option<Fault>,
    is_resumed: bool,
}

fn request(step: Step, awaited: Option<Awaited>) -> Command {
    let receipt = awaited.map(Awaited::receipt);
    Command::Mqtt(Box::new(Request { step, receipt }))
}

impl Session {
    pub(crate) fn new(config: Arc<SessionConfig>, opened_ms: u64) -> Self {
        Self {
            decoder: Decoder::new(config.mqtt.packet_bytes_max, config.compatibility),
            config,
            phase: Phase::Opening,
            writer: Writer::new(Version::V3_1_1),
            intake: Intake::default(),
            blocked_bytes: 0,
            pulse: Pulse::new(HeartBeat::default(), opened_ms),
            opened_ms,
            unix_ms: 0,
            keep_alive_s: 0,
            ping_due_ms: None,
            is_persistent: false,
            is_resumed: false,
            handshake: None,
            publications: Publications::default(),
            subscriptions: Subscriptions::default(),
            deliveries: Deliveries::default(),
            refusals: Refusals::default(),
            fault: None,
        }
    }

    /// The reason to take no further packet now, if there is one.
    fn stop(&mut self, out: &Outputs) -> Option<Flow> {
        if !self.intake.is_waiting() {
            self.blocked_bytes = 0;
            if self.phase == Phase::Left {
                self.phase = Phase::Closing;
            }
        }
        let is_blocked = self.intake.is_held() || self.blocked_bytes >= BLOCKED_BYTES_MAX;
        let owed = self.publications.owed() + self.subscriptions.owed();
        match self.phase {
            Phase::Closing => Some(Flow::Close),
            Phase::Connecting | Phase::Leaving | Phase::Left => Some(Flow::Wait),
            _ if out.commands.len() >= self.config.commands_max => Some(Flow::Full),
            _ if is_blocked || owed >= self.config.receipts_max => Some(Flow::Wait),
            Phase::Opening | Phase::Connected => None,
        }
    }

    /// Takes one packet, chunk or topic filter. Returns `false` if more input is needed.
    fn step(&mut self, input: &mut BytesMut, out: &mut Outputs) -> Result<bool, Fault> {
        if self.next_filter(out)? {
            return Ok(true);
        }
        let version = (self.phase != Phase::Opening).then_some(self.writer.version);
        let Some(decoded) = self.decoder.decode(input, version)? else {
            return Ok(false);
        };
        self.intake.whole();
        self.blocked_bytes += decoded.published_bytes();
        match decoded {
            Decoded::Chunk(chunk) => chunk.hand_over(&mut out.commands),
            Decoded::Frame(frame) => self.handle(frame, out)?,
        }
        Ok(true)
    }

    fn handle(&mut self, frame: Frame, out: &mut Outputs) -> Result<(), Fault> {
        let (reader, version) = (Reader(&frame.contents), self.writer.version);
        match kind::of(frame.first) {
            kind::CONNECT => self.connect(reader, &mut out.commands),
            kind::PUBLISH => self.publish(frame, out),
            kind::PUBREL => {
                let packet_id = Ack::parse(reader, version)?.packet_id;
                self.release(packet_id, &mut out.commands);
                Ok(())
            }
            kind @ (kind::PUBACK | kind::PUBREC | kind::PUBCOMP) => {
                let ack = Ack::parse(reader, version)?;
                self.deliveries.acknowledged(kind, ack, self.writer, out)
            }
            kind @ (kind::SUBSCRIBE | kind::UNSUBSCRIBE) => {
                self.deliveries.check_held()?;
                self.read_filters(kind, reader)
            }
            kind::PINGREQ => {
                reader.end()?;
                self.answer_ping(&mut out.write);
                Ok(())
            }
            // The decoder admits no other type than DISCONNECT.
            _ => self.disconnect(Disconnect::parse(reader, version)?, &mut out.commands),
        }
    }

    fn answer_ping(&mut self, write: &mut BytesMut) {
        self.ping_due_ms = None;
        write.put_slice(PINGRESP);
    }

    fn disconnect(&mut self, packet: Disconnect, commands: &mut Vec<Command>) -> Result<(), Fault> {
        let expiry_s = packet.session_expiry_s;
        if !self.is_persistent && expiry_s.is_some_and(|seconds| seconds > 0) {
            return Err(Fault::Protocol(
                "DISCONNECT sets a session expiry interval, but that of CONNECT was 0",
            ));
        }
        self.deliveries.report(commands);
        let step = Step::Close {
            keeps_will: packet.keeps_will,
            expiry_s,
        };
        commands.push(request(step, Some(Awaited::Close)));
        self.phase = Phase::Leaving;
        Ok(())
    }

    /// Handles the receipt or the refusal of a command.
    fn answer(
        &mut self,
        awaited: Awaited,
        refusal: Option<&Refusal>,
        now_ms: u64,
        write: &mut BytesMut,
    ) -> Result<(), Fault> {
        match (awaited, refusal) {
            (Awaited::Connect | Awaited::Open, _) => {
                return self.opened(refusal, now_ms, write);
            }
            (Awaited::Publication(position), _) => {
                return self.published(position, refusal, write);
            }
            (Awaited::Release(position), _) => return self.released(position, refusal, write),
            (Awaited::Filter(position), _) => return self.filtered(position, refusal, write),
            (Awaited::Close, _) if self.phase == Phase::Leaving => self.phase = Phase::Left,
            (Awaited::Close, _) => {}
            (Awaited::Received(packet_id), None) => self.deliveries.recorded(packet_id, write),
            (Awaited::Complete(packet_id), None) => self.deliveries.completed(packet_id),
            (Awaited::Received(_) | Awaited::Complete(_), Some(refusal)) => {
                let code = reason::IMPLEMENTATION_SPECIFIC;
                return Err(Fault::Rejected(Rejection::of(refusal, code)));
            }
        }
        Ok(())
    }

    /// Handles a refusal that belongs to no receipt.
    fn refused(&mut self, refusal: &Refusal) -> Result<(), Fault> {
        match refusal {
            // MQTT cannot report the end of a consumer. The client gets a new one when it reconnects.
            Refusal::Revoked { .. }
            | Refusal::TooSlow { .. }
            | Refusal::KeptTooLong { .. }
            | Refusal::DestinationDeleted { .. } => {
                let mut rejection = Rejection::of(refusal, reason::UNSPECIFIED_ERROR);
                if matches!(refusal, Refusal::DestinationDeleted { .. }) {
                    rejection.code = reason::ADMINISTRATIVE_ACTION;
                }
                return Err(Fault::Rejected(rejection));
            }
            // A late acknowledgement for a shared subscription that has ended.
            Refusal::SubscriptionUnknown | Refusal::DeliveryUnknown => {}
            _ => self.log(refusal),
        }
        Ok(())
    }

    /// Denials are in the audit log already.
    fn log(&mut self, refusal: &Refusal) {
        if !matches!(refusal, Refusal::Denied(_)) {
            self.refusals.add(refusal);
        }
    }

    fn fail(&mut self, fault: Fault, write: &mut BytesMut) {
        match self.phase {
            Phase::Opening | Phase::Connecting => self.writer.refuse(&fault, write),
            Phase::Connected => (self.writer).disconnect(fault.code(), &fault.to_string(), write),
            Phase::Leaving | Phase::Left | Phase::Closing => {}
        }
        self.fault = Some(fault);
        self.close();
    }

    fn close(&mut self) {
        self.phase = Phase::Closing;
        self.intake.whole();
    }

    /// The core reports a takeover and an administrator's close in the same way.
    fn replaced(&mut self, write: &mut BytesMut) {
        if self.phase == Phase::Connected {
            let text = "another connection took over this client id, or an administrator closed the connection";
            (self.writer).disconnect(reason::SESSION_TAKEN_OVER, text, write);
        }
        self.close();
    }

    fn connect_due_ms(&self) -> Option<u64> {
        let due_ms = self.opened_ms.saturating_add(self.config.connect_ms_max);
        (self.phase == Phase::Opening).then_some(due_ms)
    }

    fn large_due_ms(&self) -> Option<u64> {
        let since_ms = self.intake.large_since_ms()?;
        Some(since_ms.saturating_add(self.config.large_frame_ms_max))
    }

    fn silent_at_ms(&self) -> Option<u64> {
        self.pulse.silent_at_ms().filter(|_| self.intake.is_read())
    }
}

impl Speaker for Session {
    fn protocol(&self) -> &'static str {
        "mqtt"
    }

    /// CONNECT includes the will message.
    fn has_large_login(&self) -> bool {
        true
    }

    fn receive(&mut self, input: &mut BytesMut, now_ms: u64, out: &mut Outputs) -> Flow {
        if self.intake.begin(input.len()) {
            self.pulse.received(now_ms);
        }
        if self.phase == Phase::Connected {
            self.deliveries.take_commands(&mut out.commands);
        }
        let flow = loop {
            if let Some(flow) = self.stop(out) {
                break flow;
            }
            match self.step(input, out) {
                Ok(true) => {}
                Ok(false) => break Flow::Read,
                Err(fault) => self.fail(fault, &mut out.write),
            }
        };
        match self.phase {
            Phase::Leaving | Phase::Left | Phase::Closing => input.clear(),
            Phase::Connected if flow == Flow::Wait && self.keep_alive_s > 0 => {
                let half_ms = u64::from(self.keep_alive_s) * 500;
                let due_ms = now_ms.saturating_add(half_ms);
                self.ping_due_ms.get_or_insert(due_ms);
            }
            Phase::Opening | Phase::Connecting | Phase::Connected => {}
        }
        let large_bytes = self.config.large_frame_bytes;
        self.intake.end(flow, input.len(), large_bytes, now_ms);
        flow
    }

    fn login(&mut self) -> Option<Login> {
        self.handshake.as_mut()?.login.take()
    }

    fn deny(&mut self, denied: Denied, out: &mut Outputs) {
        out.commands.clear();
        self.fail(Fault::Denied(Box::new(denied)), &mut out.write);
    }

    fn revoked(&mut self, write: &mut BytesMut) {
        if self.phase == Phase::Connected {
            self.writer
                .disconnect(reason::NOT_AUTHORIZED, "the login has ended", write);
        }
    }

    fn effect(&mut self, effect: &Effect, now_ms: u64, write: &mut BytesMut) {
        if self.phase == Phase::Closing {
            return;
        }
        let mut outcome = Ok(());
        match effect {
            Effect::Deliver(delivery) if self.phase == Phase::Connected => {
                self.deliver(delivery, write);
            }
            Effect::Receipt { receipt, .. } => {
                outcome = self.answer(Awaited::of(*receipt), None, now_ms, write);
            }
            Effect::Refused {
                receipt, refusal, ..
            } => {
                outcome = match receipt {
                    Some(it) => self.answer(Awaited::of(*it), Some(refusal), now_ms, write),
                    None => self.refused(refusal),
                };
            }
            Effect::MqttOpened { opened, .. } => {
                if let Some(handshake) = &mut self.handshake {
                    handshake.opened.clone_from(opened);
                }
            }
            Effect::Waits { .. } | Effect::Hold { .. } | Effect::Resume { .. } => {
                self.intake.note(effect);
            }
            Effect::Replaced { .. } => self.replaced(write),
            _ => {}
        }
        if let Err(fault) = outcome {
            self.fail(fault, write);
        }
    }

    fn removes_on_write(&self, effect: &Effect) -> bool {
        matches!(effect, Effect::Deliver(delivery) if self.is_lasting_qos_0(delivery))
    }

    fn take_deferred(&mut self) -> Option<Effect> {
        self.next_held().cloned().map(Effect::Deliver)
    }

    fn laborious<'a>(&self, effect: &'a Effect) -> Option<&'a Arc<Message>> {
        let Effect::Deliver(delivery) = effect else {
            return None;
        };
        let is_laborious = message::is_laborious(&delivery.message) && self.is_next(delivery);
        is_laborious.then_some(&delivery.message)
    }

    fn conversion(&self, _effect: &Effect) -> Option<Conversion> {
        Some(Conversion::MQTT)
    }

    fn unconverted(&mut self) -> Option<&mut Vec<Unconverted>> {
        Some(&mut self.deliveries.unconverted)
    }

    fn prepare(&mut self, body: Body) {
        self.deliveries.encoder.prepared = Some(body);
    }

    fn set_unix_ms(&mut self, unix_ms: u64) {
        self.unix_ms = unix_ms;
    }

    fn written(&mut self, commands: &mut Vec<Command>) {
        self.deliveries.report(commands);
    }

    fn deadline(&self) -> Option<u64> {
        let due = match self.phase {
            Phase::Opening => [self.connect_due_ms(), None, None],
            Phase::Connected => [self.ping_due_ms, self.silent_at_ms(), self.large_due_ms()],
            Phase::Connecting | Phase::Leaving | Phase::Left | Phase::Closing => return None,
        };
        earliest(due)
    }

    fn tick(&mut self, now_ms: u64, write: &mut BytesMut) {
        let is_due = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        let Some(deadline_ms) = self.deadline().filter(|at_ms| *at_ms <= now_ms) else {
            return;
        };
        if self.pulse.overslept(deadline_ms, now_ms) {
            self.pulse.received(now_ms);
        }
        let large_ms = self.config.large_frame_ms_max;
        if is_due(self.connect_due_ms()) {
            self.fail(Fault::ConnectTimeout(self.config.connect_ms_max), write);
        } else if is_due(self.large_due_ms()) && self.intake.is_roomless() {
            self.fail(Fault::NoMemory(large_ms), write);
        } else if is_due(self.large_due_ms()) {
            self.fail(Fault::PacketTimeout(large_ms), write);
        } else if is_due(self.silent_at_ms()) {
            self.fail(Fault::KeepAlive(self.pulse.silence_ms(now_ms)), write);
        } else if is_due(self.ping_due_ms) {
            // The PINGREQ may be behind publications that cannot be read yet. Without an answer the client
            // would reconnect and send them all again.
            self.answer_ping(write);
            if !self.intake.is_read() {
                let half_ms = u64::from(self.keep_alive_s) * 500;
                self.ping_due_ms = Some(now_ms.saturating_add(half_ms));
            }
        }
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
        self.phase == Phase::Closing
    }

    fn take_refusals(&mut self) -> Refusals {
        std::mem::take(&mut self.refusals)
    }

    fn fault(&self) -> Option<String> {
        self.fault.as_ref().map(ToString::to_string)
    }

    fn take_gap(&mut self) -> Option<Gap> {
        self.deliveries.encoder.gap.take()
    }

    fn room(&self) -> usize {
        let is_budgeted = self.phase == Phase::Connected
            || (self.phase == Phase::Opening
                && self
                    .config
                    .compatibility
                    .selects(Difference::MqttLargeConnect));
        let is_large = is_budgeted && self.intake.large_since_ms().is_some();
        if is_large { self.decoder.wanted } else { 0 }
    }

    fn wait_for_room(&mut self) {
        self.intake.wait_for_room();
    }

    fn set_throttled(&mut self, is_throttled: bool) {
        self.intake.set_throttled(is_throttled);
    }

    fn wanted(&self) -> usize {
        self.decoder.wanted
    }
}

#[cfg(test)]
mod tests;
