//! Serves the HTTP connection of one client.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use replicamq::gateway::{Context, Remote, Reservation};
use replicamq::http::{
    ACK_ID_HEADER, Outgoing, Responses, Socket, Transfer, Watched, is_forwarded, watch,
};
use replicamq_config::Transport;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use super::endpoint::{self, Endpoint};
use super::memory::SMALL_BYTES;

/// The clients beyond the connection limit that are told so at a time. Further ones are disconnected.
const REFUSALS_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct Port {
    context: Context,
    refusals: Arc<Semaphore>,
}

/// The body of a response. hyper drops it when it has written it, or when the connection ends.
struct Unwritten {
    text: String,
    _reservation: Option<Reservation>,
}

impl AsRef<[u8]> for Unwritten {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Port {
    pub(super) fn new(context: Context) -> Self {
        let refusals = Arc::new(Semaphore::new(REFUSALS_MAX));
        Self { context, refusals }
    }

    pub(super) async fn serve(self, stream: TcpStream, address: SocketAddr) {
        let context = &self.context;
        let admitted = context
            .admit()
            .map_err(|full| (full, self.refusals.try_acquire()));
        let refusal = match &admitted {
            Ok(_) => None,
            Err((full, Ok(_))) => Some((*full).to_owned()),
            Err(_) => return,
        };
        let endpoint = |remote| Endpoint::new(context.clone(), remote, refusal);
        let served = if context.port().transport == Transport::Https {
            match context.accept_tls(stream, address).await {
                Ok((stream, remote)) => Box::pin(serve(context, stream, endpoint(remote))).await,
                // A health check that only connects.
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return,
                Err(error) => {
                    return tracing::warn!(peer = %address, "the TLS handshake failed: {error}");
                }
            }
        } else {
            let certificate = None;
            Box::pin(serve(
                context,
                stream,
                endpoint(Remote {
                    address,
                    certificate,
                }),
            ))
            .await
        };
        match served {
            Err(Ended::Http(error)) if error.is_parse() => {
                tracing::warn!(peer = %address, "refused an invalid HTTP request: {error}");
            }
            Err(Ended::Http(error)) => {
                tracing::debug!(peer = %address, "lost a connection: {error}");
            }
            Err(Ended::Stalled) => {
                tracing::warn!(peer = %address, "closed a client that did not read its response");
            }
            Ok(()) => {}
        }
    }
}

enum Ended {
    Http(hyper::Error),
    Stalled,
}

async fn serve(context: &Context, socket: impl Socket, endpoint: Endpoint) -> Result<(), Ended> {
    let serve = |stream, responses| serve_requests(context, stream, responses, endpoint);
    let served = watch(socket, serve).await.map_err(|_| Ended::Stalled)?;
    served.map_err(Ended::Http)
}

async fn serve_requests(
    context: &Context,
    stream: Watched<impl Socket>,
    responses: Arc<Responses>,
    endpoint: Endpoint,
) -> hyper::Result<()> {
    let (endpoint, responses) = (&endpoint, &responses);
    let service = service_fn(|request: hyper::Request<_>| async move {
        let is_proxy = is_forwarded(request.headers());
        let (mut head, mut reply) = Box::pin(endpoint.respond(request)).await.into_parts();
        if let Some(settlement) = &mut reply.settlement {
            settlement.set_peer(endpoint.remote.address.ip(), is_proxy);
        }
        head.headers
            .extend(reply.ack_id.map(|id| (ACK_ID_HEADER, id)));
        let time = endpoint::transfer_time(context, reply.text.len());
        let body = Full::new(Bytes::from_owner(Unwritten {
            text: reply.text,
            _reservation: reply.reservation,
        }));
        let body = Outgoing::new(body, responses, Transfer::new(time, reply.settlement));
        Ok::<_, Infallible>(hyper::Response::from_parts(head, body))
    });
    let mut builder = Builder::new();
    builder.max_buf_size(SMALL_BYTES).title_case_headers(true);
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(context.connect_timeout());
    builder
        .serve_connection(TokioIo::new(stream), service)
        .await
}
