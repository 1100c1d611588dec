//! Accepts streams from the other site.

use std::sync::Arc;

use futures::StreamExt;
use futures::future::ready;
use futures::stream::BoxStream;
use replicamq_proto::site_link::v1::Frame;
use replicamq_proto::site_link::v1::site_link_server::{SiteLink, SiteLinkServer};
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use super::limits::{FRAME_BYTES_MAX, WINDOW_BYTES};
use super::session::{Remote, Session};
use super::socket::{Socket, SocketInfo};
use super::state::{INCOMING, Shared, TOKEN, is_misconfiguration};
use crate::incoming::{self, Admission, Connection};
use crate::limits::CONNECTIONS_MAX;
use crate::tls::{explain, refusal};

type Frames = BoxStream<'static, Result<Frame, Status>>;

/// Serves the port until the future is dropped, which closes all of its connections.
pub(super) async fn serve(shared: Arc<Shared>, listener: TcpListener) {
    let stopped = CancellationToken::new();
    let _stop = stopped.clone().drop_guard();
    let shared = &shared;
    // Handshakes overlap, so that a silent connection delays no other.
    let connections = incoming::accept(listener, "site")
        .map(|accepted| async move { secure(shared, accepted.ok()?).await })
        .buffer_unordered(CONNECTIONS_MAX)
        .filter_map(ready)
        .map(|connection| std::io::Result::Ok(Socket::new(connection, stopped.child_token())))
        .boxed();
    let (sessions, accepted) = mpsc::channel(1);
    let service = Service {
        shared: Arc::clone(shared),
        sessions,
    };
    let server = Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_concurrent_streams(1)
        .add_service(
            SiteLinkServer::new(service).max_decoding_message_size(FRAME_BYTES_MAX as usize),
        )
        .serve_with_incoming(connections);
    let running = ReceiverStream::new(accepted).for_each_concurrent(
        CONNECTIONS_MAX,
        |(session, remote)| async move {
            if let Err(status) = session.run(shared, remote).await {
                shared.report(INCOMING, &status);
            }
        },
    );
    tokio::select! {
        Err(error) = server => tracing::error!("the site port is closed: {error}"),
        () = running => {}
    }
}

/// Answers a TLS handshake. Clear text passes, so that its request can be refused with a reason.
async fn secure(shared: &Shared, connection: Connection) -> Option<Connection> {
    let Some(tls) = &shared.config.tls else {
        return Some(connection);
    };
    let from = connection.peer_ip();
    let upgraded = connection
        .upgrade(|stream| tls.certificates.accept(stream))
        .await;
    if let Some(error) = upgraded.as_ref().err().and_then(refusal) {
        let problem = format!(
            "TLS handshake with {from} failed: {}",
            explain(error, "site_tls_ca")
        );
        shared.report(INCOMING, &Status::permission_denied(problem));
    }
    upgraded.ok()
}

struct Service {
    shared: Arc<Shared>,
    sessions: mpsc::Sender<(Session, Remote)>,
}

impl Service {
    fn authenticate(&self, admission: &Admission, metadata: &MetadataMap) -> Result<(), Status> {
        let config = &self.shared.config;
        if config.tls.is_some() && !admission.is_tls {
            return Err(Status::permission_denied(
                "the dialed site requires TLS: use the same site_tls at both sites",
            ));
        }
        let mut tokens = std::iter::once(&config.token).chain(&config.secondary_token);
        match metadata.get(TOKEN) {
            Some(given) if tokens.any(|token| token.as_bytes().ct_eq(given.as_bytes()).into()) => {
                Ok(())
            }
            _ => Err(Status::permission_denied(
                "wrong token: use the same site_token at both sites",
            )),
        }
    }

    async fn accept(
        &self,
        request: Request<Streaming<Frame>>,
        socket: SocketInfo<Admission>,
        from: &str,
    ) -> Result<Frames, Status> {
        self.authenticate(&socket.inner, request.metadata())?;
        let remote = Remote::identify(&self.shared, request.into_inner(), from.to_owned()).await?;
        let (session, frames) = Session::new(self.shared.hello()?, socket.closed);
        // The session closes the connection from here on. A refused one is closed at its admission deadline.
        socket.inner.grant();
        let sent = self.sessions.send((session, remote)).await;
        sent.map_err(|_| Status::unavailable("the node is stopping"))?;
        Ok(frames.map(Ok).boxed())
    }
}

#[tonic::async_trait]
impl SiteLink for Service {
    type ExchangeStream = Frames;

    async fn exchange(
        &self,
        mut request: Request<Streaming<Frame>>,
    ) -> Result<Response<Frames>, Status> {
        let socket = request.extensions_mut().remove::<SocketInfo<Admission>>();
        let socket = socket.ok_or_else(|| Status::internal("the request has no connection"))?;
        let from = socket
            .inner
            .from()
            .map(|from| from.ip().to_string())
            .unwrap_or_default();
        let accepted = self.accept(request, socket, &from).await;
        if let Err(status) = &accepted
            && is_misconfiguration(status)
        {
            let problem = format!("refused {from}: {}", status.message());
            self.shared
                .report(INCOMING, &Status::new(status.code(), problem));
        }
        accepted.map(Response::new)
    }
}
