//! One conversation with a client, the broker's end, without a socket, whatever it speaks.
//!
//! Bytes and time go in; commands for the core and bytes for the client come
//! out. The owner of the socket does this:
//!
//! 1. When bytes were read, and again after effects: [`Session::receive`]. It hands
//!    over the commands before it writes, then does what [`Flow`] says. It reads on
//!    only once it has set aside what [`Session::room`] asks for. Whoever it does not
//!    know ([`Session::login`]) it denies first.
//! 2. For each effect of this connection: [`Session::effect`], after what
//!    [`Session::laborious`] asks for.
//! 3. When [`Session::deadline`] has come: [`Session::tick`].
//! 4. When everything written has gone to the socket: [`Session::written`].
//! 5. Where [`Session::wants_addresses`]: [`Session::addresses`], and again when they change.
//! 6. Once [`Session::is_closing`]: it hands over the commands that are left,
//!    flushes, calls [`Session::written`], closes the socket, and tells the core
//!    `Command::Disconnect`, whether the session has done so or not: a connection
//!    can end without a word.
//!
//! A loss of mastership is no reason for a last word: drop the connection, so that
//! the client's failover tries the next address.

mod config;
mod framing;
mod heartbeat;
mod intake;
mod large;
mod login;
mod opening;
mod owed;
mod refusals;
mod speaker;
mod unconverted;

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::Refusal;
use replicamq_core::quota::Resource;
use replicamq_core::{Command, Effect};
use replicamq_proto::store::v1::Message;

use crate::openwire;
use opening::Opening;

pub use crate::amqp::message::activemq::{
    is_wrapped, unwrap_cheaply, unwrap_for_delivery, unwrapped_bytes,
};
pub use crate::openwire::{BridgeState, Dial};
pub use crate::plain::{Body, InflateLimit};
pub use crate::transform::Conversion;
pub use config::{OpenWireSettings, SessionConfig};
pub use framing::Framing;
pub use heartbeat::{HeartBeat, earliest};
pub use large::Gap;
pub(crate) use login::LoginMethods;
pub use login::{Denied, Login};
pub use refusals::Refusals;
pub use unconverted::Unconverted;

pub(crate) use heartbeat::{GRACE_PERCENT, Pulse};
pub(crate) use intake::Intake;
pub(crate) use large::{
    Chunk, Rendition, WHOLE_FRAME_BYTES_MAX, for_amqp, for_bytes, for_openwire, for_stomp, marker,
};
pub(crate) use owed::Owed;
pub(crate) use speaker::Speaker;

/// What a frame may take of whose client nobody knows yet who it is: no room that all share.
pub(crate) const UNCONNECTED_BYTES_MAX: usize = 32 * 1024;

/// Whether a refused connection can succeed once another has ended. Common clients give up after a protocol's error.
pub(crate) fn is_temporary(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::QuotaExceeded {
            resource: Resource::Connections,
            limit: 1..
        }
    )
}

/// What a session wants done.
#[derive(Debug, Default)]
pub struct Outputs {
    /// For the core, in this order.
    pub commands: Vec<Command>,
    /// For the client.
    pub write: BytesMut,
}

/// What the owner of the socket should do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// Read more.
    Read,
    /// Take the commands and call [`Session::receive`] again.
    Full,
    /// The core owes an answer: call [`Session::receive`] again after the next
    /// effect, and until then leave the bytes in the socket.
    Wait,
    /// Write what there is and close.
    Close,
}

/// One conversation.
#[derive(Debug)]
pub struct Session(Speaking);

#[derive(Debug)]
enum Speaking {
    /// Nothing has told yet what the client speaks.
    Nothing(Opening),
    Protocol(Box<dyn Speaker>),
}

impl Session {
    /// A session on a connection that has just been accepted, which is known by `id`.
    pub fn new(config: Arc<SessionConfig>, id: String, now_ms: u64) -> Self {
        Self(Speaking::Nothing(Opening::new(config, id, now_ms)))
    }

    fn speaker(&self) -> Option<&dyn Speaker> {
        match &self.0 {
            Speaking::Nothing(_) => None,
            Speaking::Protocol(speaker) => Some(&**speaker),
        }
    }

    fn speaker_mut(&mut self) -> Option<&mut (dyn Speaker + 'static)> {
        match &mut self.0 {
            Speaking::Nothing(_) => None,
            Speaking::Protocol(speaker) => Some(&mut **speaker),
        }
    }

    /// The dialing end of a network bridge, on a connection that has just been made.
    pub fn dial(config: Arc<SessionConfig>, dial: Dial, now_ms: u64) -> Self {
        let session = openwire::Session::dial(config, dial, now_ms);
        Self(Speaking::Protocol(Box::new(session)))
    }

    /// `None` unless the other end is a broker.
    pub fn bridge_state(&self) -> Option<&BridgeState> {
        self.speaker()?.bridge_state()
    }

    /// Takes the frames at the front of the input, as many as may be taken now.
    pub fn receive(&mut self, input: &mut BytesMut, now_ms: u64, out: &mut Outputs) -> Flow {
        if let Speaking::Nothing(opening) = &mut self.0 {
            match opening.receive(input, &mut out.write) {
                Ok(speaker) => self.0 = Speaking::Protocol(speaker),
                Err(flow) => return flow,
            }
        }
        let speaker = self.speaker_mut().expect("the protocol is known");
        speaker.receive(input, now_ms, out)
    }

    /// The name of the client's protocol; empty until it is detected.
    pub fn protocol(&self) -> &'static str {
        self.speaker().map_or("", Speaker::protocol)
    }

    /// Who wants to connect, told once. Without [`Session::deny`] anybody may.
    pub fn login(&mut self) -> Option<Login> {
        self.speaker_mut()?.login()
    }

    /// Takes back the command by which the client would connect, and says why. Then call [`Session::receive`] again.
    pub fn deny(&mut self, denied: Denied, out: &mut Outputs) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.deny(denied, out);
        }
    }

    /// Writes the last packet to a client whose login has ended.
    pub fn revoked(&mut self, write: &mut BytesMut) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.revoked(write);
        }
    }

    /// A message whose body has to be inflated for this effect, and may become large. Make its [`Body`] where that
    /// holds up nobody, and [`Session::prepare`] it before [`Session::effect`].
    pub fn laborious<'a>(&self, effect: &'a Effect) -> Option<&'a Arc<Message>> {
        self.speaker()?.laborious(effect)
    }

    /// Whether this is a delivery that is removed once it is written, and would otherwise outlast the connection.
    /// Only MQTT decides that for each delivery; for the others, see [`replicamq_core::Subscribe::removes_on_write`].
    pub fn removes_on_write(&self, effect: &Effect) -> bool {
        self.speaker().is_some_and(|it| it.removes_on_write(effect))
    }

    /// How [`Body::within`] is to make the body of a [laborious](Self::laborious) effect.
    pub fn conversion(&self, effect: &Effect) -> Option<Conversion> {
        self.speaker()?.conversion(effect)
    }

    /// Sets the calendar time that the next deliveries report as their time of departure.
    pub fn set_unix_ms(&mut self, unix_ms: u64) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.set_unix_ms(unix_ms);
        }
    }

    /// Whether [`Session::effect`] needs this message with its external body moved into `body`.
    pub fn needs_inline_body(&self, message: &Message) -> bool {
        message.external_body.is_some()
            && self
                .speaker()
                .is_some_and(|it| it.needs_inline_body(message))
    }

    /// The bytes of encoded deliveries that the session keeps until the client opens its window.
    pub fn withheld_bytes(&self) -> usize {
        self.speaker().map_or(0, Speaker::withheld_bytes)
    }

    /// Takes the body for the next effect.
    pub fn prepare(&mut self, body: Body) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.prepare(body);
        }
    }

    /// Writes what an effect of the core means to the client.
    pub fn effect(&mut self, effect: &Effect, now_ms: u64, write: &mut BytesMut) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.effect(effect, now_ms, write);
        }
    }

    /// A delivery that the session held back and can write now. Handle it like an effect of the core.
    pub fn take_deferred(&mut self) -> Option<Effect> {
        self.speaker_mut()?.take_deferred()
    }

    /// The deliveries that [`Session::effect`] could not convert. The caller submits their rejections at once.
    /// Without this call, they are the first commands of the next [`Session::receive`] or [`Session::written`].
    pub fn take_unconverted(&mut self) -> Option<Vec<Unconverted>> {
        let all = self.speaker_mut()?.unconverted()?;
        (!all.is_empty()).then(|| std::mem::take(all))
    }

    /// Where the frame that [`Session::effect`] has just written lacks an external body.
    pub fn take_gap(&mut self) -> Option<Gap> {
        self.speaker_mut()?.take_gap()
    }

    /// How to fill the gap that was just taken, if not with the bare body.
    pub fn take_framing(&mut self) -> Option<Framing> {
        self.speaker_mut()?.take_framing()
    }

    /// The client's certificate can identify it. Call this before the first [`Session::receive`].
    pub fn trust_certificate(&mut self) {
        if let Speaking::Nothing(opening) = &mut self.0 {
            opening.logins.certificate = true;
        }
    }

    /// The broker accepts tokens. Call this before the first [`Session::receive`].
    pub fn accept_tokens(&mut self) {
        if let Speaking::Nothing(opening) = &mut self.0 {
            opening.logins.token = true;
        }
    }

    /// Whether the frame that carries the login may need [`Session::room`], and so takes it from the budget for logins.
    pub fn has_large_login(&self) -> bool {
        self.speaker().is_some_and(Speaker::has_large_login)
    }

    /// Whether the memory of [`Session::room`] is still occupied after the commands were handed over.
    pub fn keeps_room(&self) -> bool {
        self.speaker().is_some_and(Speaker::keeps_room)
    }

    /// When [`Session::tick`] has something to do. It changes with every other
    /// call, so ask before each wait.
    pub fn deadline(&self) -> Option<u64> {
        match &self.0 {
            Speaking::Nothing(opening) => opening.deadline(),
            Speaking::Protocol(speaker) => speaker.deadline(),
        }
    }

    /// The client said something that is not read yet.
    pub fn heard(&mut self, now_ms: u64) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.heard(now_ms);
        }
    }

    /// Whether its client has given no sign of life for longer than it promised.
    pub fn is_silent(&self, now_ms: u64) -> bool {
        self.speaker().is_none_or(|it| it.is_silent(now_ms))
    }

    /// Does what has fallen due: a sign of life, or the end of a silent connection.
    pub fn tick(&mut self, now_ms: u64, write: &mut BytesMut) {
        match &mut self.0 {
            Speaking::Nothing(opening) => opening.tick(now_ms, write),
            Speaking::Protocol(speaker) => speaker.tick(now_ms, write),
        }
    }

    /// The longest pause in the output that the client tolerates, if heartbeats were negotiated.
    pub fn keep_alive_interval_ms(&self) -> Option<u64> {
        self.speaker()?.keep_alive_interval_ms()
    }

    /// Encodes one heartbeat. It depends on no other frame, so once the handshake has been sent it may
    /// go between any two frames, also ahead of frames that were encoded earlier.
    pub fn keep_alive(&mut self, write: &mut BytesMut) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.keep_alive(write);
        }
    }

    /// Everything that was written has gone to the socket: the core may forget
    /// what needs no acknowledgement.
    pub fn written(&mut self, commands: &mut Vec<Command>) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.written(commands);
        }
    }

    /// What the client sent waits for room in the broker, however long that takes. It may go
    /// meanwhile, and takes with it what waits: where nothing is read, see whether it is there.
    pub fn is_waiting(&self) -> bool {
        self.speaker().is_some_and(Speaker::is_waiting)
    }

    /// Whether the client is to hear where the cluster's nodes are: see [`Session::addresses`].
    pub fn wants_addresses(&self) -> bool {
        self.speaker().is_some_and(Speaker::wants_addresses)
    }

    /// Where clients of this kind reach the cluster's nodes, with commas between. To be said once a
    /// session wants it, and whenever it changes.
    pub fn addresses(&mut self, addresses: &str, now_ms: u64, write: &mut BytesMut) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.addresses(addresses, now_ms, write);
        }
    }

    /// Write what there is, then close.
    pub fn is_closing(&self) -> bool {
        match &self.0 {
            Speaking::Nothing(opening) => opening.fault().is_some(),
            Speaking::Protocol(speaker) => speaker.is_closing(),
        }
    }

    /// The requests refused since the last call, except denials, which the audit log has.
    pub fn take_refusals(&mut self) -> Refusals {
        self.speaker_mut()
            .map(Speaker::take_refusals)
            .unwrap_or_default()
    }

    /// Why the session ended, in words for the log, unless the client wished it.
    pub fn fault(&self) -> Option<String> {
        match &self.0 {
            Speaking::Nothing(opening) => opening.fault().map(ToString::to_string),
            Speaking::Protocol(speaker) => speaker.fault(),
        }
    }

    /// How many bytes the frame at hand may need, if it is large; else 0. They are set
    /// aside before more is read, and given back when this is 0 again.
    pub fn room(&self) -> usize {
        self.speaker().map_or(0, Speaker::room)
    }

    /// There is no such room yet, so that nothing is read before the next
    /// [`Session::receive`].
    pub fn wait_for_room(&mut self) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.wait_for_room();
        }
    }

    /// While throttled, the session takes no frames and tolerates the client's silence. Call [`Session::receive`] next.
    pub fn set_throttled(&mut self, is_throttled: bool) {
        if let Some(speaker) = self.speaker_mut() {
            speaker.set_throttled(is_throttled);
        }
    }

    /// How many bytes the input must hold before the frame at hand can end,
    /// where that is known: make so much room.
    pub fn wanted(&self) -> usize {
        self.speaker().map_or(0, Speaker::wanted)
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) mod transcript;
