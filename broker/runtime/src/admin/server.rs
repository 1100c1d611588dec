//! The admin port: gRPC and HTTP on a thread of their own, so that rendering and scraping do not delay the node.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Context;
use axum::Router;
use axum::body::Body;
use axum::http::{Request, Version, header};
use futures::FutureExt;
use futures::future::join_all;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use replicamq_panics::{Scope, contain};
use replicamq_transport::clock;
use replicamq_transport::tls::{Acceptor, is_refusal, reason};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

use super::budget::Budget;
use super::containment::{ContainingExecutor, respond};
use super::{AdminHandle, grpc, tls};
use crate::base::incoming::{Arrival, Incoming, listen_addresses};
use crate::base::supervise::supervise;
use crate::http::{Responses, Settlement, Socket, Watched, is_forwarded, watch};

/// A connection without an authenticated request is closed after this time, to free its slot.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The time for such a connection's last request to finish.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(5);

/// The limit for an idle HTTP/1 connection and its next request head, and the interval of HTTP/2 pings.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// The limit for a request line with its headers.
const HEAD_BYTES_MAX: u32 = 128 << 10;

/// Concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 64;

/// The flow-control window of an HTTP/2 request. That of the connection exceeds their sum, so that requests that wait for
/// memory cannot block the one that holds it.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

/// The pause after `accept` fails, which it does while no file can be opened.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

const WARN_EVERY: Duration = Duration::from_mins(1);

/// Builds the HTTP routes. It is called on the admin port's runtime.
pub(crate) type HttpRoutes = fn(AdminHandle) -> Router;

/// The connection of a request, in the request's extensions.
#[derive(Debug, Clone)]
pub struct PeerInfo {
    /// The client's address.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_tls: bool,
    /// Whether the connection began with a PROXY header.
    pub(super) is_proxied: bool,
    is_admitted: Arc<AtomicBool>,
}

impl PeerInfo {
    /// Lets the connection stay open, after a request on it was authenticated.
    pub fn admit(&self) {
        self.is_admitted.store(true, Ordering::Relaxed);
    }
}

/// Closes the port and its connections when it is dropped.
#[derive(Debug)]
struct Server {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop = None;
        drop(self.thread.take().map(JoinHandle::join));
    }
}

/// Listens, and returns a future that keeps the port open. The future panics if the port's thread does.
pub(crate) fn listen(
    address: SocketAddr,
    admin: AdminHandle,
    http: Option<HttpRoutes>,
    tls: Option<Arc<Acceptor>>,
) -> anyhow::Result<impl Future<Output = ()> + Send> {
    let mut listeners = Vec::new();
    for (address, proxies) in listen_addresses(address, admin.config().admin_proxy.as_ref()) {
        let listener = std::net::TcpListener::bind(address).with_context(|| {
            format!("listen on {address} for admin requests; choose another address with the key `admin`")
        })?;
        listener.set_nonblocking(true)?;
        if !proxies.is_empty() {
            tracing::info!(%address, %proxies, "listening for admin requests through proxies");
        }
        listeners.push((listener, proxies));
    }
    let (stop, stopped) = oneshot::channel::<()>();
    let (alive, ended) = oneshot::channel::<()>();
    let run = move || {
        let _alive = alive;
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().thread_name("replicamq-pool").build();
        let runtime = runtime.expect("start the admin port's runtime");
        runtime.block_on(async {
            let listeners = listeners.into_iter().map(|(listener, proxies)| {
                let listener = TcpListener::from_std(listener).expect("register the admin port");
                Incoming::new(listener, proxies)
            });
            tokio::select! {
                _ = stopped => {}
                () = admin.shared.steps.watch() => {}
                () = supervise(Scope::Admin, || admin.keep_history()) => {}
                () = serve_ports(listeners.collect(), &admin, http, tls) => {}
            }
        });
        runtime.shutdown_background();
    };
    let thread = thread::Builder::new().name("replicamq-admin".to_owned());
    let server = Server {
        stop: Some(stop),
        thread: Some(thread.spawn(run).context("start the admin port's thread")?),
    };
    Ok(async move {
        let _server = server;
        drop(ended.await);
        panic!("the admin port's thread has stopped");
    })
}

#[derive(Clone)]
struct Services {
    grpc: Router,
    http: Router,
    budget: Arc<Budget>,
}

async fn serve_ports(
    listeners: Vec<Incoming>,
    admin: &AdminHandle,
    http: Option<HttpRoutes>,
    tls: Option<Arc<Acceptor>>,
) {
    let mut tasks = JoinSet::new();
    if http.is_some() {
        tasks.spawn(admin.clone().prepare_password());
    }
    let services = Services {
        grpc: grpc::routes(admin.clone()),
        http: http.map_or_else(Router::new, |routes| routes(admin.clone())),
        budget: Budget::new(admin.config().limits.connection_bytes_max),
    };
    let limit = admin.config().admin_access.connections_max;
    let accepting = |listener| accept(listener, &services, limit, tls.as_ref());
    join_all(listeners.into_iter().map(accepting)).await;
}

/// Each port has `limit` slots, so that the clients of a proxy cannot lock out probes and other nodes.
async fn accept(
    mut listener: Incoming,
    services: &Services,
    limit: usize,
    tls: Option<&Arc<Acceptor>>,
) {
    let mut tasks = JoinSet::new();
    let slots = Arc::new(Semaphore::new(limit));
    let mut warned: Option<Instant> = None;
    let mut warn = |problem: &str| {
        if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            warned = Some(clock::now());
            tracing::warn!(limit, "{problem}");
        }
    };
    loop {
        let Arrival {
            stream,
            address,
            is_proxied,
        } = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                warn(&format!("cannot accept an admin connection: {error}"));
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
            warn("too many connections to the admin port: closed the newest");
            continue;
        };
        let peer = PeerInfo {
            address,
            is_proxied,
            is_tls: tls.is_some(),
            is_admitted: Arc::default(),
        };
        let (services, tls) = (services.clone(), tls.cloned());
        while tasks.try_join_next().is_some() {}
        let connection = async move {
            if stream.set_nodelay(true).is_ok() {
                match tls {
                    Some(acceptor) => serve_tls(&acceptor, stream, peer, services).await,
                    None => serve(stream, peer, services).await,
                }
            }
            drop(slot);
        };
        tasks.spawn(contain(Scope::Admin, connection).map(drop));
    }
}

async fn serve_tls(acceptor: &Acceptor, stream: TcpStream, peer: PeerInfo, services: Services) {
    match timeout(ADMISSION_TIMEOUT, tls::accept(acceptor, stream)).await {
        Ok(Ok(Some(stream))) => serve(stream, peer, services).await,
        // The client shows the cause, and browsers repeat a refused handshake many times.
        Ok(Err(error)) if is_refusal(&error) => {
            tracing::debug!(from = %peer.address, "TLS handshake on the admin port failed: {}", reason(&error));
        }
        Ok(Ok(None) | Err(_)) | Err(_) => {}
    }
}

async fn serve(socket: impl Socket, peer: PeerInfo, services: Services) {
    let from = peer.address;
    let serve = |stream, responses| Box::pin(serve_requests(stream, responses, peer, services));
    if watch(socket, serve).await.is_err() {
        tracing::warn!(%from, "closed an admin connection that did not read its response");
    }
}

async fn serve_requests(
    stream: Watched<impl Socket>,
    responses: Arc<Responses>,
    peer: PeerInfo,
    services: Services,
) {
    let is_admitted = Arc::clone(&peer.is_admitted);
    let service = service_fn(move |request: Request<hyper::body::Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(peer.clone());
        let content_type = request.headers().get(header::CONTENT_TYPE);
        let is_grpc =
            content_type.is_some_and(|one| one.as_bytes().starts_with(b"application/grpc"));
        // Browsers use HTTP/2 only with a valid certificate, so DNS rebinding cannot reach an open gRPC service.
        let router = if is_grpc && request.version() == Version::HTTP_2 {
            &services.grpc
        } else {
            &services.http
        };
        let (address, is_proxy) = (
            peer.address.ip(),
            peer.is_proxied || is_forwarded(request.headers()),
        );
        let response = respond(router.clone().oneshot(request), is_grpc);
        let response = async move {
            let Ok(mut response) = response.await;
            if let Some(settlement) = response.extensions_mut().get_mut::<Settlement>() {
                settlement.set_peer(address, is_proxy);
            }
            response
        };
        let response = Arc::clone(&services.budget).serve(Arc::clone(&responses), response);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let mut builder = auto::Builder::new(ContainingExecutor);
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(IDLE_TIMEOUT)
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size((STREAMS_MAX + 1) * STREAM_WINDOW_BYTES)
        .max_header_list_size(HEAD_BYTES_MAX);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    if timeout(ADMISSION_TIMEOUT, &mut connection).await.is_ok() {
        return;
    }
    if !is_admitted.load(Ordering::Relaxed) {
        connection.as_mut().graceful_shutdown();
        let is_closed = timeout(CLOSING_TIMEOUT, &mut connection).await.is_ok();
        if is_closed || !is_admitted.load(Ordering::Relaxed) {
            return;
        }
    }
    drop(connection.await);
}
