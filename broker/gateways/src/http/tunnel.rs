//! A tunnel: its handle for requests, and the task that runs its OpenWire session.

use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use replicamq::gateway::{Context, Pipe, Remote, Slot};
use replicamq_panics::{Scope, contain};
use replicamq_protocols::openwire::{Encoder, Terms, VERSION};
use replicamq_transport::clock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{sleep, timeout};

use super::cookies::Cookies;
use super::download::{Download, Poll};
use super::exceptions::Exceptions;
use super::from_xml::Frame;
use super::login::Login;
use super::sockets::TunnelId;
use super::upload::Memory;
use super::{SMALL_BYTES, Shared, milliseconds, schema};

/// A tunnel without requests ends after this time, unless the connector sets `wireFormat.maxInactivityDuration`.
const INACTIVITY_MS: u64 = 30_000;

/// The same if that option is 0. Nothing else would ever end an abandoned tunnel.
const UNMONITORED_MS: u64 = 300_000;

/// A transfer that may hold reserved memory ends if it makes no progress for this long.
const STALL_MS_MAX: u64 = 30_000;

/// The limit on the whole of such a transfer, as for a large frame on TCP.
const TRANSFER_MS_MAX: u64 = 120_000;

/// After the session has ended, the client has this long to fetch the reason.
const LINGER: Duration = Duration::from_secs(5);

/// Why a tunnel ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    /// The session has logged the reason.
    #[error("its session ended")]
    Closed,
    /// The request has logged the reason.
    #[error("a request was refused")]
    Refused,
    #[error("the client made no request for {0} ms")]
    Abandoned(u64),
    #[error("the client disconnected during a request")]
    Interrupted,
    #[error("the client did not log in within connect_timeout")]
    NoLogin,
    #[error("a large message could not be delivered in time")]
    SlowDelivery,
    #[error("a large message was blocked for too long, probably by flow control")]
    Blocked,
    #[error("a command from the broker cannot be translated to XML")]
    Untranslatable,
}

/// A command on its way to the session.
#[derive(Debug)]
pub(super) struct Post {
    pub(super) frame: Frame,
    pub(super) memory: Option<Memory>,
    pub(super) _turn: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
pub(super) struct Tunnel {
    pub(super) id: TunnelId,
    name: String,
    /// The client that opened the tunnel.
    pub(super) remote: Remote,
    pub(super) exceptions: Exceptions,
    pub(super) cookies: Mutex<Cookies>,
    /// One permit, which requests get in their order of arrival. A POST reads its body only after the session has
    /// taken the previous command.
    pub(super) turn: Arc<Semaphore>,
    pub(super) posts: mpsc::Sender<Post>,
    pub(super) polls: mpsc::Sender<Poll>,
    pub(super) login: Login,
    ends: mpsc::Sender<End>,
    active_ms: AtomicU64,
}

impl Tunnel {
    /// Records that the client is alive, and returns the time.
    pub(super) fn touch(&self) -> u64 {
        let now_ms = clock::monotonic_ms();
        self.active_ms.store(now_ms, Ordering::Relaxed);
        now_ms
    }

    pub(super) fn active_ms(&self) -> u64 {
        self.active_ms.load(Ordering::Relaxed)
    }

    pub(super) fn end(&self, end: End) {
        // The next POST must fail even if it arrives before the task runs.
        self.turn.close();
        // The first reason counts.
        drop(self.ends.try_send(end));
    }
}

/// The deadline of one transfer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Transfer {
    deadline_ms: u64,
}

impl Transfer {
    pub(super) fn start() -> Self {
        let deadline_ms = clock::monotonic_ms() + TRANSFER_MS_MAX;
        Self { deadline_ms }
    }

    /// Waits for one step of progress. Returns `None` if that takes too long.
    pub(super) async fn step<T>(self, progress: impl Future<Output = T>) -> Option<T> {
        let left_ms = self.deadline_ms.checked_sub(clock::monotonic_ms())?;
        let limit = Duration::from_millis(left_ms.min(STALL_MS_MAX));
        timeout(limit, progress).await.ok()
    }
}

#[derive(Debug)]
pub(super) struct Task {
    tunnel: Arc<Tunnel>,
    posts: mpsc::Receiver<Post>,
    polls: mpsc::Receiver<Poll>,
    ends: mpsc::Receiver<End>,
    slot: Slot,
}

impl Task {
    pub(super) fn new(
        name: &str,
        id: TunnelId,
        remote: Remote,
        exceptions: Exceptions,
        slot: Slot,
    ) -> (Arc<Tunnel>, Self) {
        let (posts, polls, ends) = (mpsc::channel(1), mpsc::channel(1), mpsc::channel(1));
        let tunnel = Arc::new(Tunnel {
            id,
            name: name.to_owned(),
            remote,
            exceptions,
            cookies: Mutex::new(Cookies::new(rand::random())),
            turn: Arc::new(Semaphore::new(1)),
            posts: posts.0,
            polls: polls.0,
            login: Login::default(),
            ends: ends.0,
            active_ms: AtomicU64::new(clock::monotonic_ms()),
        });
        let task = Self {
            tunnel: Arc::clone(&tunnel),
            posts: posts.1,
            polls: polls.1,
            ends: ends.1,
            slot,
        };
        (tunnel, task)
    }

    pub(super) async fn run(self, shared: Arc<Shared>) {
        let (tunnel, mut ends) = (&*self.tunnel, self.ends);
        let context = &shared.context;
        let (pipe, session) = context.open_session(tunnel.remote.clone());
        let carry = Box::pin(async {
            let download = Download::new(context, tunnel, &pipe, inactivity_ms(context));
            let end = tokio::select! {
                biased;
                Some(end) = ends.recv() => end,
                end = pass_posts(self.posts, &pipe) => end,
                end = download.run(self.polls) => end,
                end = require_login(tunnel, context.connect_timeout()) => end,
            };
            // The session ends now, and the broker redelivers the unacknowledged messages.
            drop(pipe);
            let (peer, name) = (tunnel.remote.address, tunnel.name.as_str());
            match end {
                End::Closed | End::Refused => {}
                End::Abandoned(_) | End::Interrupted => {
                    tracing::info!(%peer, tunnel = name, "lost an HTTP tunnel: {end}");
                }
                _ => tracing::warn!(%peer, tunnel = name, "closed an HTTP tunnel: {end}"),
            }
        });
        let carry = async {
            if contain(Scope::Gateway, carry).await.is_err() {
                tunnel.end(End::Closed);
            }
            let mut table = shared.table();
            table.tunnels.remove(&tunnel.name);
            table
                .sockets
                .remove_tunnel(tunnel.id, clock::monotonic_ms());
        };
        tokio::join!(carry, session);
        drop(self.slot);
    }
}

fn inactivity_ms(context: &Context) -> u64 {
    match context.port().inactivity_ms {
        None => INACTIVITY_MS,
        Some(0) => UNMONITORED_MS,
        Some(inactivity_ms) => inactivity_ms,
    }
}

async fn require_login(tunnel: &Tunnel, limit: Duration) -> End {
    let deadline_ms = clock::monotonic_ms() + milliseconds(limit);
    tokio::select! {
        biased;
        () = tunnel.login.accepted() => pending().await,
        () = clock::until(Some(deadline_ms)) => End::NoLogin,
    }
}

/// The terms that the tunnel offers for its client. The tunnel monitors inactivity itself.
pub(super) const TERMS: Terms = Terms {
    version: VERSION,
    tight: false,
    stack_traces: false,
    cache: None,
    frame_bytes_max: i32::MAX as usize,
    silence_ms: 0,
    silence_after_ms: 0,
};

async fn pass_posts(mut posts: mpsc::Receiver<Post>, pipe: &Pipe) -> End {
    let mut has_shut_down = false;
    let pass = async {
        let mut greeting = BytesMut::new();
        let encoded = Encoder::default().encode(&TERMS.info(), &mut greeting);
        encoded.map_err(|_| End::Untranslatable)?;
        write(pipe, greeting, None).await?;
        while let Some(post) = posts.recv().await {
            has_shut_down |= post.frame.code == schema::SHUTDOWN_INFO;
            let transfer = post.memory.is_some().then(Transfer::start);
            write_frame(pipe, post.frame, transfer).await?;
        }
        Err::<Infallible, _>(End::Closed)
    };
    let end = tokio::select! {
        biased;
        Err(end) = pass => end,
        () = pipe.closed() => End::Closed,
    };
    drop(posts);
    if matches!(end, End::Closed) && !has_shut_down {
        sleep(LINGER).await;
    }
    end
}

async fn write_frame(pipe: &Pipe, frame: Frame, transfer: Option<Transfer>) -> Result<(), End> {
    let mut bytes = BytesMut::from(Bytes::from(frame.bytes));
    if let Some(filler) = frame.filler {
        write(pipe, bytes.split_to(filler.at), transfer).await?;
        for at in (0..filler.bytes).step_by(SMALL_BYTES) {
            let zeros = BytesMut::zeroed(SMALL_BYTES.min(filler.bytes - at));
            write(pipe, zeros, transfer).await?;
        }
    }
    write(pipe, bytes, transfer).await
}

async fn write(pipe: &Pipe, mut bytes: BytesMut, transfer: Option<Transfer>) -> Result<(), End> {
    while !pipe.try_send(&mut bytes).map_err(|_| End::Closed)? {
        match transfer {
            Some(transfer) => transfer.step(pipe.writable()).await.ok_or(End::Blocked)?,
            None => pipe.writable().await,
        }
    }
    Ok(())
}
