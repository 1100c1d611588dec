//! One client's socket: bytes to the session, commands to the node loop, and back.
//!
//! One task does both directions. It reads no further while the node loop, the
//! session or the client's own reading lags behind: TCP slows the client.
//!
//! Clients drop a connection that is silent for a few seconds. So every wait outside `wait` and
//! `write_slowly` goes through `keeping_alive`, and all output through `write_some`.

mod ahead;
mod at_most_once;
pub(crate) mod bridge;
mod buffers;
mod carrier;
mod download;
mod effects;
mod entry;
mod keep_alive;
mod login;
mod pipe;
mod read_ahead;
mod refusals;
pub(crate) mod reject;
mod revocation;
mod room;
mod settings;
mod slow;
pub(crate) mod socket;
mod start;
mod throttle;
mod whole;

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use replicamq_core::Command;
use replicamq_core::{ConnectionId, ConnectorRules};
use replicamq_protocols::session::{Flow, InflateLimit, Outputs, Session, SessionConfig, earliest};
use replicamq_protocols::websocket::{Farewell, Violation, WebSocket};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::coop::consume_budget;
use tokio::time::timeout;

use crate::base::addresses::Addresses;
use crate::base::deadline::Deadline;
use crate::base::inbox::{BULK_BYTES, InboxSender, Retired};
use crate::base::time_slice::TimeSlice;
use crate::local::{Effects, LocalConnection, next_id};
use ahead::Ahead;
use at_most_once::AtMostOnce;
use carrier::Carrier;
pub use carrier::Remote;
use entry::{Entered, Rejected, enter};
use keep_alive::KeepAlive;
use login::Identity;
pub(crate) use login::{FAILURE_PAUSE, logins_required};
pub use pipe::Pipe;
use refusals::RefusalLog;
use replicamq_config::Transport;
use replicamq_transport::{clock, proxy};
use room::{Budget, Room};
pub(crate) use settings::Settings;
use start::{Established, Wire};

/// Room made before each read.
const READ_BYTES: usize = 16 << 10;

/// Once so much is waiting to be written, it is written before more is encoded.
const WRITE_BYTES: usize = 64 << 10;

/// A client that takes nothing is looked at after so long. It may work on what it has, and read on later.
const WRITE_STALL: Duration = Duration::from_mins(1);

/// A client that was accepted and has not been heard yet.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) connection: ConnectionId,
    pub(crate) stream: TcpStream,
    pub(crate) address: SocketAddr,
    pub(crate) transport: Transport,
}

/// Who is at the other end.
#[derive(Debug)]
struct Peer {
    address: SocketAddr,
    /// The subject of the certificate that it showed: `CN=orders,O=Shop`.
    certificate: Option<String>,
}

impl Peer {
    fn new(address: SocketAddr) -> Self {
        Self {
            address,
            certificate: None,
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.certificate {
            None => write!(f, "{}", self.address),
            Some(name) => write!(f, "{} ({name})", self.address),
        }
    }
}

/// The client of an accepted connection.
struct Client {
    connection: ConnectionId,
    peer: Peer,
    /// `None` if the broker does not authenticate clients.
    identity: Option<Identity>,
}

/// Why a conversation ended.
#[derive(Debug, thiserror::Error)]
enum End {
    /// The session wished it: DISCONNECT, or an ERROR was sent.
    #[error("closed")]
    Closed,
    #[error("the client closed the connection")]
    HungUp,
    /// It does not speak WebSocket.
    #[error(transparent)]
    Broken(Violation),
    #[error(transparent)]
    Proxy(#[from] proxy::Invalid),
    #[error("client stopped reading and sending heartbeats")]
    Stalled,
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error("the node stopped being master")]
    Retired,
    #[error("its login was revoked")]
    Revoked,
    #[error(
        "the body of a delivered message is missing from the store; restart this node, so that the next master removes such messages"
    )]
    BodyMissing,
}

impl From<Retired> for End {
    fn from(_: Retired) -> Self {
        Self::Retired
    }
}

struct Conversation<'a> {
    stream: Carrier,
    /// What lies between the stream and the session of a browser.
    websocket: Option<WebSocket>,
    address: SocketAddr,
    transport: Transport,
    session: Session,
    local: &'a LocalConnection,
    outbox: Effects,
    ahead: Ahead,
    addresses: watch::Receiver<Addresses>,
    budget: &'a Budget,
    /// `None` once the client has logged in.
    login_budget: Option<&'a Budget>,
    rules: ConnectorRules,
    inflate_limit: InflateLimit,
    /// `None` if the broker does not authenticate clients.
    identity: Option<&'a Identity>,
    room: Room,
    withheld: Option<Box<whole::Withheld>>,
    backlog: Option<Box<throttle::Backlog>>,
    at_most_once: Option<Box<AtMostOnce>>,
    input: BytesMut,
    out: Outputs,
    /// The output while a frame with an external body is being written.
    wire: Option<BytesMut>,
    keep_alive: KeepAlive,
    timer: Deadline,
    slice: TimeSlice,
    refusals: RefusalLog,
    /// What the session made of the last input.
    flow: Flow,
    /// The other end is a broker, and the bridge has been established.
    is_bridge: bool,
    /// The login was revoked, and the session has had the last answer.
    is_answered: bool,
    /// Set on the dialing end of a bridge.
    established: Option<Established<'a>>,
}

/// Talks to one client until it or the node has had enough.
pub(crate) async fn run(accepted: Accepted, settings: &Settings, inbox: &InboxSender) {
    let (connection, address) = (accepted.connection, accepted.address);
    let transport = accepted.transport;
    let opened_ms = clock::monotonic_ms();
    let Entered {
        peer,
        stream,
        websocket,
    } = match enter(accepted, settings).await {
        Ok(entered) => entered,
        Err(Rejected::HungUp) => return,
        Err(rejected) => {
            tracing::warn!(connection = connection.0, peer = %address, "rejected a connection: {rejected}");
            return;
        }
    };
    let (config, identity) = settings.for_connection();
    // Boxed, so that the task does not keep a second copy of the session.
    let wire = Box::new(Wire {
        stream: Carrier::Socket(stream),
        websocket,
        address,
        transport,
        session: new_session(connection, config, opened_ms),
    });
    let client = Client {
        connection,
        peer,
        identity,
    };
    converse(&client, wire, settings, inbox).await;
}

/// Like [`run`] for a client whose bytes a gateway carries.
pub(crate) async fn tunnel(
    tunnel: (Pipe, Remote),
    transport: Transport,
    settings: &Settings,
    inbox: &InboxSender,
) {
    let (connection, address) = (next_id(), tunnel.1.address);
    let (config, identity) = settings.for_connection();
    let wire = Box::new(Wire {
        stream: Carrier::Tunnel(Box::new(tunnel)),
        websocket: None,
        address,
        transport,
        session: new_session(connection, config, clock::monotonic_ms()),
    });
    let client = Client {
        connection,
        peer: Peer::new(address),
        identity,
    };
    converse(&client, wire, settings, inbox).await;
}

fn new_session(connection: ConnectionId, config: Arc<SessionConfig>, opened_ms: u64) -> Session {
    Session::new(config, connection.0.to_string(), opened_ms)
}

async fn converse(client: &Client, wire: Box<Wire>, settings: &Settings, inbox: &InboxSender) {
    let opened = LocalConnection::open(client.connection, inbox.clone(), settings.lease.clone());
    let Ok((local, outbox)) = opened.await else {
        return;
    };
    let identity = client.identity.as_ref();
    let mut conversation = Conversation::new(*{ wire }, (&local, outbox), settings, identity);
    let end = conversation.run_while_authenticated(settings).await;
    conversation.log_end(&end, &client.peer);
    if matches!(end, Err(End::HungUp | End::Socket(_))) && !conversation.session.is_closing() {
        // A node that is no longer master has dropped the connection already.
        drop(Box::pin(local.submit(vec![Command::Lost], 0)).await);
    }
    local.close().await;
    let farewell = match end {
        Err(End::Closed) if conversation.session.fault().is_none() => Farewell::Done,
        Err(End::Closed | End::Broken(_)) => Farewell::Refused,
        // Closing a socket with unread input resets it, and the client could lose the answers.
        Err(End::Revoked) if conversation.is_answered => Farewell::Refused,
        Ok(())
        | Err(
            End::HungUp
            | End::Proxy(_)
            | End::Stalled
            | End::Socket(_)
            | End::Retired
            | End::Revoked
            | End::BodyMissing,
        ) => {
            return;
        }
    };
    let stream = Box::pin(conversation.part(farewell)).await;
    Box::pin(stream.leave()).await;
}

impl Conversation<'_> {
    fn log_end(&self, end: &Result<(), End>, peer: &Peer) {
        let (connection, client_id) = (self.local.id(), self.refusals.client_id());
        match (self.session.fault(), end) {
            (Some(fault), _) => {
                tracing::warn!(connection = connection.0, %peer, client_id, "closed a connection: {fault}");
            }
            (None, Err(end @ (End::Broken(_) | End::Proxy(_) | End::BodyMissing))) => {
                tracing::warn!(connection = connection.0, %peer, "closed a connection: {end}");
            }
            // A load balancer's TCP check ends with a reset.
            (None, Err(End::Socket(_))) if self.session.protocol().is_empty() => {}
            (None, Err(end @ (End::Stalled | End::Socket(_)))) => {
                tracing::info!(connection = connection.0, %peer, client_id, "lost a connection: {end}");
            }
            (None, Ok(()) | Err(End::Closed | End::HungUp | End::Retired | End::Revoked)) => {
                tracing::debug!(connection = connection.0, %peer, "client disconnected");
            }
        }
    }

    /// Gives up everything but the stream, after the last word of a WebSocket.
    async fn part(mut self, farewell: Farewell) -> Carrier {
        if let Some(websocket) = &mut self.websocket {
            websocket.close(farewell, &mut self.out.write);
            // Whether it takes it or not: it was told before.
            drop(write_last(&mut self.stream, &mut self.out.write).await);
        }
        self.stream
    }

    async fn run(&mut self) -> Result<(), End> {
        let end = self.exchange().await;
        if self.backlog.is_some() && matches!(end, Err(End::Closed | End::Socket(_))) {
            self.report_cut_off(&end);
            // The first reason for the end is the one to report.
            drop(Box::pin(self.drain_backlog()).await);
        }
        if self.held_due_ms().is_some() {
            drop(Box::pin(self.submit_held()).await);
        }
        end
    }

    async fn exchange(&mut self) -> Result<(), End> {
        loop {
            // Each turn looks at the socket and at the clock, so that what is always ready
            // in the wait below keeps neither of them from being seen.
            if self.hears() {
                self.read()?;
            }
            self.take_input().await?;
            self.read_ahead()?;
            self.note_bridge();
            self.refusals.write(self.session.take_refusals());
            self.tick().await?;
            self.write_out().await?;
            self.check_withheld()?;
            if self.is_answered {
                return Err(End::Revoked);
            }
            if self.session.is_closing() || self.flow == Flow::Close {
                return Err(End::Closed);
            }
            if let Some(websocket) = self.websocket.as_ref().filter(|it| it.is_over())
                && self.flow == Flow::Read
            {
                return Err(websocket.violation().map_or(End::HungUp, End::Broken));
            }
            self.wait().await?;
        }
    }

    /// Whether the session takes more, and there is room for it.
    fn hears(&self) -> bool {
        self.flow == Flow::Read && !self.room.is_awaited()
    }

    /// Reads what has come, if anything has; does not wait.
    fn read(&mut self) -> Result<(), End> {
        if !self.stream.may_have_input() && !self.has_read_ahead() {
            return Ok(());
        }
        let from = self.input.len();
        let missing = self.session.room().saturating_sub(from);
        let room = if self.room.is_given() && missing > 0 {
            missing
        } else {
            READ_BYTES
        };
        if let Some(websocket) = &mut self.websocket {
            websocket.resume(&mut self.input);
        }
        if self.room.is_given() {
            buffers::reserve_frame(&mut self.input, room);
        } else {
            buffers::borrow_input(&mut self.input);
        }
        let count = match &mut self.backlog {
            Some(backlog) if !backlog.input.is_empty() => {
                Some(backlog.input.take(&mut self.input, room))
            }
            Some(_) | None => self.stream.read(&mut self.input, room)?,
        };
        if let Some(websocket) = &mut self.websocket {
            websocket.receive(&mut self.input, from, &mut self.out.write);
        }
        if !self.room.is_given() {
            buffers::fit_input(&mut self.input);
        }
        heard(count)
    }

    /// Over WebSocket, what the session wrote behind `from` is a message.
    fn enclose(&mut self, from: usize) {
        if let Some(websocket) = &self.websocket {
            websocket.send(&mut self.out.write, from);
        }
    }

    /// Applies WebSocket's rules for a protocol that has just been detected, whatever the subprotocol was.
    fn require_binary(&mut self) {
        if let Some(websocket) = &mut self.websocket
            && matches!(self.session.protocol(), "amqp" | "mqtt")
        {
            websocket.require_binary();
        }
    }

    /// A large frame is read on only once there is room for all of it.
    fn make_room(&mut self) {
        if self.flow == Flow::Read {
            let login = self.login_budget.filter(|_| self.session.has_large_login());
            self.room
                .fit(self.session.room(), login.unwrap_or(self.budget));
        }
        if self.room.is_awaited() {
            self.session.wait_for_room();
        }
    }

    /// Hands over every frame that is complete.
    async fn take_input(&mut self) -> Result<(), End> {
        loop {
            if self.local.is_revoked() {
                self.stop_reading();
            }
            let (before, from) = (self.input.len(), self.out.write.len());
            let was_detected = !self.session.protocol().is_empty();
            if !was_detected {
                proxy::refuse_header(&self.input)?;
            }
            if before > 0 {
                self.session.set_unix_ms(clock::unix_ms());
            }
            let mut flow =
                self.session
                    .receive(&mut self.input, clock::monotonic_ms(), &mut self.out);
            if !was_detected {
                self.require_binary();
            }
            self.enclose(from);
            if !was_detected && self.session.protocol() == "amqp" {
                // They belong in the `open` frame, which the first effect writes.
                self.tell_addresses();
            }
            if self.denies().await? {
                flow = Flow::Full;
            }
            self.refusals.note_user(&self.out.commands);
            let whole = !self.out.commands.is_empty();
            if self.throttle() {
                flow = Flow::Full;
            }
            let bytes = before.saturating_sub(self.input.len());
            self.guard_commands(bytes);
            self.hand_over(bytes).await?;
            if whole && !self.session.keeps_room() {
                // The next large frame takes its turn behind those of others.
                if let Room::Given(memory) = std::mem::replace(&mut self.room, Room::Own) {
                    self.release_frame(memory);
                    // What is left would keep the large buffer alive.
                    self.input = BytesMut::from(&self.input[..]);
                }
            }
            if flow != Flow::Full {
                self.flow = flow;
                self.make_room();
                return Ok(());
            }
        }
    }

    async fn hand_over(&mut self, bytes: usize) -> Result<(), End> {
        if self.out.commands.is_empty() {
            return Ok(());
        }
        if self.local.is_revoked() {
            self.out.commands.clear();
            return Ok(());
        }
        if self.local.try_execute(&mut self.out.commands) {
            consume_budget().await;
            return Ok(());
        }
        let commands = std::mem::take(&mut self.out.commands);
        let bytes = bytes.max(whole::body_bytes(&commands));
        let accepted = self.local.submit(commands, bytes);
        self.keeping_alive(accepted).await??;
        if bytes >= BULK_BYTES {
            self.slice.note_input(clock::monotonic_ms());
            if self.slice.is_used_up() {
                self.slice.yield_now().await;
            }
        }
        Ok(())
    }

    /// A master that stood still must not say what it had on its way: another may lead by now, and others may
    /// have had these messages.
    async fn wait_for_lease(&mut self) -> Result<(), End> {
        while !self.local.holds_lease() {
            self.keeping_alive(self.local.lease_renewed()).await??;
        }
        Ok(())
    }

    /// Waits for the client, the node loop, room or the clock.
    async fn wait(&mut self) -> Result<(), End> {
        if let Some(effect) = self.session.take_deferred()
            && !self.local.is_revoked()
        {
            return self.encode(vec![effect]).await;
        }
        if let Some(group) = self.ahead.pop() {
            return self.encode(group).await;
        }
        if !self.outbox.is_empty() {
            let group = self.outbox.recv().await.ok_or(End::Retired)?;
            return self.encode(group).await;
        }
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        buffers::release_output(&mut self.out.write);
        let read = self.hears();
        if read && self.has_read_ahead() {
            return Ok(());
        }
        let (deadline, is_waiting) = (self.session.deadline(), self.session.is_waiting());
        let stalled_ms = self.withheld.as_ref().map(|it| it.due_ms);
        let deadline = earliest([deadline, stalled_ms, self.backlog_due_ms()]);
        let is_waiting = is_waiting || self.awaits_predecessor();
        // Every arm only waits: a channel, a place in a queue, readiness, a timer.
        // Cancelled, none loses anything.
        tokio::select! {
            biased;
            group = self.outbox.recv() => {
                let Some(group) = group else {
                    return Err(End::Retired);
                };
                self.encode(group).await?;
            }
            () = self.room.given() => {}
            Ok(()) = self.addresses.changed(), if self.session.wants_addresses() => {
                self.tell_addresses();
            }
            heard = heard_of(&mut self.stream, read), if read || is_waiting => heard?,
            () = poll_fn(|context| self.timer.poll(deadline, context)) => {}
        }
        Ok(())
    }

    fn tell_addresses(&mut self) {
        let from = self.out.write.len();
        let addresses = match self.session.protocol() {
            "amqp" => self
                .addresses
                .borrow_and_update()
                .for_amqp(self.transport)
                .to_owned(),
            _ => self.addresses.borrow().by(self.transport).to_owned(),
        };
        self.session
            .addresses(&addresses, clock::monotonic_ms(), &mut self.out.write);
        self.enclose(from);
    }
}

/// Waits until the client says something, or hangs up where nothing is read of it.
async fn heard_of(stream: &mut Carrier, read: bool) -> Result<(), End> {
    if read {
        return Ok(stream.readable().await?);
    }
    stream.hung_up().await?;
    Err(End::HungUp)
}

/// What a read came to.
fn heard(count: Option<usize>) -> Result<(), End> {
    match count {
        Some(0) => Err(End::HungUp),
        None | Some(_) => Ok(()),
    }
}

/// Writes the last words to a client, if it takes them within a while.
async fn write_last(stream: &mut Carrier, output: &mut BytesMut) -> Result<(), End> {
    while !stream.write(output)? {
        timeout(WRITE_STALL, stream.writable())
            .await
            .map_err(|_| End::Stalled)??;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
