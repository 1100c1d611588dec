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
mod heartbeat;
mod intake;
mod large;
mod login;
mod opening;
mod owed;
mod refusals;

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::{Command, Effect};
use replicamq_proto::store::v1::Message;

use crate::{openwire, stomp};
use opening::Opening;

#[doc(hidden)]
pub use crate::openwire::{BridgeState, Dial};
pub use crate::plain::Body;
pub use crate::transform::Conversion;
pub use config::{OpenWireSettings, SessionConfig};
pub use heartbeat::HeartBeat;
#[doc(hidden)]
pub use large::Gap;
pub use login::{Denied, Login};
#[doc(hidden)]
pub use refusals::Refusals;

pub(crate) use heartbeat::{GRACE_PERCENT, Pulse};
pub(crate) use intake::Intake;
pub(crate) use large::{Chunk, WHOLE_FRAME_BYTES_MAX, for_openwire, for_stomp, marker};
pub(crate) use owed::Owed;

/// What a frame may take of whose client nobody knows yet who it is: no room that all share.
pub(crate) const UNCONNECTED_BYTES_MAX: usize = 32 * 1024;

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
    Stomp(Box<stomp::Session>),
    OpenWire(Box<openwire::Session>),
}

impl Session {
    /// A session on a connection that has just been accepted, which is known by `id`.
    pub fn new(config: Arc<SessionConfig>, id: String, now_ms: u64) -> Self {
        Self(Speaking::Nothing(Opening::new(config, id, now_ms)))
    }

    /// The dialing end of a network bridge, on a connection that has just been made.
    #[doc(hidden)]
    pub fn dial(config: Arc<SessionConfig>, dial: Dial, now_ms: u64) -> Self {
        let session = openwire::Session::dial(config, dial, now_ms);
        Self(Speaking::OpenWire(Box::new(session)))
    }

    /// `None` unless the other end is a broker.
    #[doc(hidden)]
    pub fn bridge_state(&self) -> Option<&BridgeState> {
        match &self.0 {
            Speaking::Nothing(_) | Speaking::Stomp(_) => None,
            Speaking::OpenWire(session) => session.bridge_state(),
        }
    }

    /// Takes the frames at the front of the input, as many as may be taken now.
    pub fn receive(&mut self, input: &mut BytesMut, now_ms: u64, out: &mut Outputs) -> Flow {
        if let Speaking::Nothing(opening) = &mut self.0 {
            match opening.receive(input, &mut out.write) {
                Ok(speaking) => self.0 = speaking,
                Err(flow) => return flow,
            }
        }
        match &mut self.0 {
            Speaking::Nothing(_) => unreachable!("it has told what it speaks"),
            Speaking::Stomp(session) => session.receive(input, now_ms, out),
            Speaking::OpenWire(session) => session.receive(input, now_ms, out),
        }
    }

    /// The name of the client's protocol; empty until it is detected.
    #[doc(hidden)]
    pub fn protocol(&self) -> &'static str {
        match &self.0 {
            Speaking::Nothing(_) => "",
            Speaking::Stomp(_) => "stomp",
            Speaking::OpenWire(session) if session.bridge_state().is_some() => "bridge",
            Speaking::OpenWire(_) => "openwire",
        }
    }

    /// Who wants to connect, told once. Without [`Session::deny`] anybody may.
    pub fn login(&mut self) -> Option<Login> {
        match &mut self.0 {
            Speaking::Nothing(_) => None,
            Speaking::Stomp(session) => session.login(),
            Speaking::OpenWire(session) => session.login(),
        }
    }

    /// Takes back the command by which the client would connect, and says why. Then call [`Session::receive`] again.
    pub fn deny(&mut self, denied: Denied, out: &mut Outputs) {
        match &mut self.0 {
            Speaking::Nothing(_) => {}
            Speaking::Stomp(session) => session.deny(denied, out),
            Speaking::OpenWire(session) => session.deny(&denied, out),
        }
    }

    /// A message whose body has to be inflated for this effect, and may come to 32 MiB. Make its [`Body`] where that
    /// holds up nobody, and [`Session::prepare`] it before [`Session::effect`].
    pub fn laborious<'a>(&self, effect: &'a Effect) -> Option<&'a Arc<Message>> {
        match &self.0 {
            // JMS clients inflate for themselves.
            Speaking::Nothing(_) | Speaking::OpenWire(_) => None,
            Speaking::Stomp(session) => session.laborious(effect),
        }
    }

    /// How [`Body::converted`] is to make the body of a [laborious](Self::laborious) effect.
    #[doc(hidden)]
    pub fn conversion(&self, effect: &Effect) -> Option<Conversion> {
        match &self.0 {
            Speaking::Nothing(_) | Speaking::OpenWire(_) => None,
            Speaking::Stomp(session) => session.conversion(effect),
        }
    }

    /// Sets the calendar time that the next deliveries report as their time of departure.
    #[doc(hidden)]
    pub fn set_unix_ms(&mut self, unix_ms: u64) {
        if let Speaking::OpenWire(session) = &mut self.0 {
            session.set_unix_ms(unix_ms);
        }
    }

    /// Takes the body for the next effect.
    pub fn prepare(&mut self, body: Body) {
        match &mut self.0 {
            Speaking::Nothing(_) | Speaking::OpenWire(_) => {}
            Speaking::Stomp(session) => session.prepare(body),
        }
    }

    /// Writes what an effect of the core means to the client.
    pub fn effect(&mut self, effect: &Effect, now_ms: u64, write: &mut BytesMut) {
        match &mut self.0 {
            // The core was asked nothing.
            Speaking::Nothing(_) => {}
            Speaking::Stomp(session) => session.effect(effect, now_ms, write),
            Speaking::OpenWire(session) => session.effect(effect, now_ms, write),
        }
    }

    /// Whether large bodies of later frames go to the core in chunks. Otherwise frames are read as a whole,
    /// and are limited to what fits into one message.
    #[doc(hidden)]
    pub fn allow_chunks(&mut self, allowed: bool) {
        match &mut self.0 {
            Speaking::Nothing(_) => {}
            Speaking::Stomp(session) => session.allow_chunks(allowed),
            Speaking::OpenWire(session) => session.allow_chunks(allowed),
        }
    }

    /// Where the frame that [`Session::effect`] has just written lacks an external body.
    #[doc(hidden)]
    pub fn take_gap(&mut self) -> Option<Gap> {
        match &mut self.0 {
            Speaking::Nothing(_) => None,
            Speaking::Stomp(session) => session.take_gap(),
            Speaking::OpenWire(session) => session.take_gap(),
        }
    }

    /// When [`Session::tick`] has something to do. It changes with every other
    /// call, so ask before each wait.
    pub fn deadline(&self) -> Option<u64> {
        match &self.0 {
            Speaking::Nothing(opening) => opening.deadline(),
            Speaking::Stomp(session) => session.deadline(),
            Speaking::OpenWire(session) => session.deadline(),
        }
    }

    /// The client said something that is not read yet.
    pub fn heard(&mut self, now_ms: u64) {
        match &mut self.0 {
            Speaking::Nothing(_) => {}
            Speaking::Stomp(session) => session.heard(now_ms),
            Speaking::OpenWire(session) => session.heard(now_ms),
        }
    }

    /// Whether its client has given no sign of life for longer than it promised.
    pub fn is_silent(&self, now_ms: u64) -> bool {
        match &self.0 {
            Speaking::Nothing(_) => true,
            Speaking::Stomp(session) => session.is_silent(now_ms),
            Speaking::OpenWire(session) => session.is_silent(now_ms),
        }
    }

    /// Does what has fallen due: a sign of life, or the end of a silent connection.
    pub fn tick(&mut self, now_ms: u64, write: &mut BytesMut) {
        match &mut self.0 {
            Speaking::Nothing(opening) => opening.tick(now_ms, write),
            Speaking::Stomp(session) => session.tick(now_ms, write),
            Speaking::OpenWire(session) => session.tick(now_ms, write),
        }
    }

    /// The longest pause in the output that the client tolerates, if heartbeats were negotiated.
    #[doc(hidden)]
    pub fn keep_alive_interval_ms(&self) -> Option<u64> {
        match &self.0 {
            Speaking::Nothing(_) => None,
            Speaking::Stomp(session) => session.keep_alive_interval_ms(),
            Speaking::OpenWire(session) => session.keep_alive_interval_ms(),
        }
    }

    /// Encodes one heartbeat. It depends on no other frame, so once the handshake has been sent it may
    /// go between any two frames, also ahead of frames that were encoded earlier.
    #[doc(hidden)]
    pub fn keep_alive(&mut self, write: &mut BytesMut) {
        match &mut self.0 {
            Speaking::Nothing(_) => {}
            Speaking::Stomp(_) => write.extend_from_slice(b"\n"),
            Speaking::OpenWire(session) => session.keep_alive(write),
        }
    }

    /// Everything that was written has gone to the socket: the core may forget
    /// what needs no acknowledgement.
    pub fn written(&mut self, commands: &mut Vec<Command>) {
        match &mut self.0 {
            Speaking::Nothing(_) => {}
            Speaking::Stomp(session) => session.written(commands),
            Speaking::OpenWire(session) => session.written(commands),
        }
    }

    /// What the client sent waits for room in the broker, however long that takes. It may go
    /// meanwhile, and takes with it what waits: where nothing is read, see whether it is there.
    pub fn is_waiting(&self) -> bool {
        match &self.0 {
            Speaking::Nothing(_) => false,
            Speaking::Stomp(session) => session.is_waiting(),
            Speaking::OpenWire(session) => session.is_waiting(),
        }
    }

    /// Whether the client is to hear where the cluster's nodes are: see [`Session::addresses`].
    pub fn wants_addresses(&self) -> bool {
        match &self.0 {
            Speaking::Nothing(_) | Speaking::Stomp(_) => false,
            Speaking::OpenWire(_) => true,
        }
    }

    /// Where clients of this kind reach the cluster's nodes, with commas between. To be said once a
    /// session wants it, and whenever it changes.
    pub fn addresses(&mut self, addresses: &str, now_ms: u64, write: &mut BytesMut) {
        match &mut self.0 {
            Speaking::Nothing(_) | Speaking::Stomp(_) => {}
            Speaking::OpenWire(session) => session.addresses(addresses, now_ms, write),
        }
    }

    /// Write what there is, then close.
    pub fn is_closing(&self) -> bool {
        match &self.0 {
            Speaking::Nothing(opening) => opening.fault().is_some(),
            Speaking::Stomp(session) => session.is_closing(),
            Speaking::OpenWire(session) => session.is_closing(),
        }
    }

    /// The requests refused since the last call, except denials, which the audit log has.
    #[doc(hidden)]
    pub fn take_refusals(&mut self) -> Refusals {
        match &mut self.0 {
            Speaking::Nothing(_) => Refusals::default(),
            Speaking::Stomp(session) => std::mem::take(&mut session.refusals),
            Speaking::OpenWire(session) => std::mem::take(&mut session.refusals),
        }
    }

    /// Why the session ended, in words for the log, unless the client wished it.
    pub fn fault(&self) -> Option<String> {
        match &self.0 {
            Speaking::Nothing(opening) => opening.fault().map(ToString::to_string),
            Speaking::Stomp(session) => session.fault().map(ToString::to_string),
            Speaking::OpenWire(session) => session.fault().map(ToString::to_string),
        }
    }

    /// How many bytes the frame at hand may need, if it is large; else 0. They are set
    /// aside before more is read, and given back when this is 0 again.
    pub fn room(&self) -> usize {
        match &self.0 {
            Speaking::Nothing(_) => 0,
            Speaking::Stomp(session) => session.room(),
            Speaking::OpenWire(session) => session.room(),
        }
    }

    /// There is no such room yet, so that nothing is read before the next
    /// [`Session::receive`].
    pub fn wait_for_room(&mut self) {
        match &mut self.0 {
            Speaking::Nothing(_) => {}
            Speaking::Stomp(session) => session.wait_for_room(),
            Speaking::OpenWire(session) => session.wait_for_room(),
        }
    }

    /// How many bytes the input must hold before the frame at hand can end,
    /// where that is known: make so much room.
    pub fn wanted(&self) -> usize {
        match &self.0 {
            Speaking::Nothing(_) => 0,
            Speaking::Stomp(session) => session.wanted(),
            Speaking::OpenWire(session) => session.wanted(),
        }
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) mod transcript;
