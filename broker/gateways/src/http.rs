//! ActiveMQ's HTTP transport: OpenWire commands as XStream XML, one for each request.
//!
//! HEAD opens a *tunnel* under the name in the header `clientID`. Each POST carries a command to the tunnel's OpenWire
//! session, and each GET waits for a command from it. Tunnels outlive sockets, so each has a task of its own.

mod cookies;
mod document;
mod download;
mod exceptions;
mod from_xml;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gzip;
mod login;
mod malformed;
mod refusal;
mod requests;
mod schema;
mod sockets;
#[cfg(test)]
mod tests;
mod text;
mod to_xml;
mod tunnel;
mod upload;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http_body_util::combinators::UnsyncBoxBody;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use replicamq::gateway::{Context, Listener, Remote};
use replicamq_transport::clock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;

use crate::tasks::{off_thread, resume_panic};
use requests::Client;
use sockets::{SocketId, Sockets};
use tunnel::{Task, Tunnel};

/// Commands up to this size need no reservation and are translated on the spot. A tunnel has one in each direction.
const SMALL_BYTES: usize = 64 << 10;

/// The limit on a socket's buffers, and so on the headers of a request.
const SOCKET_BUFFER_BYTES: usize = 64 << 10;

/// New tunnels that wait for their tasks to start.
const STARTING_MAX: usize = 64;

/// How often the deadlines of sockets are checked.
const SWEEP: Duration = Duration::from_secs(1);

type Response = hyper::Response<UnsyncBoxBody<bytes::Bytes, Infallible>>;

/// The state of one port.
#[derive(Debug)]
struct Shared {
    context: Context,
    table: Mutex<Table>,
    starting: mpsc::Sender<Task>,
    /// Lets one compressed command at a time exceed its reservation. Waiting for a second one could deadlock.
    overdraft: Arc<Semaphore>,
}

#[derive(Debug)]
struct Table {
    /// By `clientID`.
    tunnels: BTreeMap<String, Arc<Tunnel>>,
    sockets: Sockets<oneshot::Sender<Infallible>>,
}

impl Shared {
    fn table(&self) -> MutexGuard<'_, Table> {
        lock(&self.table)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) async fn serve(listener: Listener, context: Context) {
    let (starting, mut started) = mpsc::channel(STARTING_MAX);
    let shared = Arc::new(Shared {
        context: context.clone(),
        table: Mutex::new(Table {
            tunnels: BTreeMap::new(),
            sockets: Sockets::new(),
        }),
        starting,
        overdraft: Arc::new(Semaphore::new(1)),
    });
    let for_sockets = Arc::clone(&shared);
    let accept = listener.serve(&context, move |stream, address| {
        serve_socket(Arc::clone(&for_sockets), stream, address)
    });
    let supervise = async {
        let (mut tasks, mut sweep) = (JoinSet::new(), tokio::time::interval(SWEEP));
        loop {
            tokio::select! {
                Some(task) = started.recv() => {
                    let shared = Arc::clone(&shared);
                    context.spawn(&mut tasks, move || task.run(shared));
                }
                Some(ended) = tasks.join_next() => resume_panic(ended),
                _ = sweep.tick() => shared.table().sockets.expire(clock::monotonic_ms()),
            }
        }
    };
    tokio::join!(accept, supervise);
}

async fn serve_socket(shared: Arc<Shared>, stream: TcpStream, address: SocketAddr) {
    let (guard, evicted) = oneshot::channel();
    let deadline_ms = clock::monotonic_ms() + milliseconds(shared.context.connect_timeout());
    let socket = shared.table().sockets.add_socket(guard, deadline_ms);
    let serve = async {
        if !shared.context.port().transport.is_tls() {
            let remote = Remote {
                address,
                certificate: None,
            };
            return serve_requests(&shared, stream, remote, socket).await;
        }
        match shared.context.accept_tls(stream, address).await {
            Ok((stream, remote)) => Box::pin(serve_requests(&shared, stream, remote, socket)).await,
            // A health check that only connects.
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {}
            Err(error) => {
                tracing::warn!(peer = %address, "rejected a connection: TLS handshake failed: {error}");
            }
        }
    };
    tokio::select! {
        () = serve => {}
        _ = evicted => tracing::debug!(peer = %address, "closed a socket that has no HTTP tunnel"),
    }
    shared.table().sockets.remove_socket(socket);
}

async fn serve_requests(
    shared: &Shared,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    remote: Remote,
    socket: SocketId,
) {
    let client = &Client {
        shared,
        remote,
        socket,
    };
    let service =
        service_fn(|request| async move { Ok::<_, Infallible>(client.answer(request).await) });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(Duration::from_millis(sockets::IDLE_MS_MAX))
        .max_buf_size(SOCKET_BUFFER_BYTES)
        .auto_date_header(false)
        // The Java client compares the name `Accepts-Encoding` with its case.
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);
    let peer = client.remote.address;
    match connection.await {
        Err(error) if error.is_parse() => {
            tracing::warn!(%peer, "rejected a connection: this port expects HTTP/1.1: {error}");
        }
        Err(error) => tracing::debug!(%peer, "lost a socket: {error}"),
        Ok(()) => {}
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
