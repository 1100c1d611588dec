//! Dials one address of the other site while this node is master.

use std::io;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::ready;
use hyper_util::rt::TokioIo;
use replicamq_proto::site_link::v1::site_link_client::SiteLinkClient;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use tokio_rustls::rustls::{CertificateError, Error};
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};

use super::limits::{DIAL_TIMEOUT, FRAME_BYTES_MAX, REDIAL, REDIAL_SLOWLY, WINDOW_BYTES};
use super::session::{Remote, Session};
use super::socket::Socket;
use super::state::{Shared, TOKEN, is_misconfiguration};
use crate::host::Host;
use crate::peer::is_other_port;
use crate::tls::{Outgoing, explain, handshake, refusal};

/// Dialing continues slowly while a link is up: its peer may be a deposed master whose successor cannot dial.
pub(super) async fn run(shared: Arc<Shared>, address: String) {
    let host = Host::new(&address, &Handle::current());
    // One loop can carry the link while the other dials. Behind a load balancer, they also pass a dead node sooner.
    let second = async {
        sleep(REDIAL).await;
        redial(&shared, &host).await;
    };
    tokio::join!(redial(&shared, &host), second);
}

async fn redial(shared: &Shared, host: &Host) {
    let mut epoch = shared.epoch.subscribe();
    while epoch.wait_for(Option::is_some).await.is_ok() {
        let mut pause = REDIAL;
        if let Err(status) = Box::pin(attempt(shared, host)).await {
            shared.report(&host.authority, &status);
            if is_misconfiguration(&status) {
                pause = REDIAL_SLOWLY;
            }
        }
        sleep(pause.mul_f64(rand::random_range(0.5..1.5))).await;
        if let Some(closed) = shared.link() {
            closed.run_until_cancelled(sleep(REDIAL_SLOWLY)).await;
        }
    }
}

async fn attempt(shared: &Shared, host: &Host) -> Result<(), Status> {
    let closed = CancellationToken::new();
    let (session, frames) = Session::new(shared.hello()?, closed.clone());
    let opening = async {
        let stream = connect(shared, host)
            .await
            .map_err(|error| connect_failure(&error))?;
        let mut socket = Some(TokioIo::new(Socket::new(stream, closed)));
        let once = tower::service_fn(move |_| {
            ready(
                socket
                    .take()
                    .ok_or_else(|| io::Error::other("closed by the peer")),
            )
        });
        let channel = Endpoint::from_static("http://site")
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX)
            .connect_with_connector(once)
            .await
            .map_err(|error| Status::from_error(error.into()))?;
        let mut client =
            SiteLinkClient::new(channel).max_decoding_message_size(FRAME_BYTES_MAX as usize);
        let mut request = Request::new(frames);
        request.metadata_mut().insert(TOKEN, shared.token.clone());
        let response = client
            .exchange(request)
            .boxed()
            .await
            .map_err(call_failure)?;
        Remote::identify(shared, response.into_inner(), host.authority.clone()).await
    };
    let late = |_| Status::unavailable(format!("no response within {} s", DIAL_TIMEOUT.as_secs()));
    let remote = timeout(DIAL_TIMEOUT, opening).await.map_err(late)??;
    session.run(shared, remote).await
}

async fn connect(shared: &Shared, host: &Host) -> io::Result<Outgoing> {
    // One name may stand for all nodes of a site, so each attempt starts with a random one of its addresses.
    let mut addresses = host.addresses().await.map_err(io::Error::other)?;
    rand::seq::SliceRandom::shuffle(&mut addresses[..], &mut rand::rng());
    let stream = TcpStream::connect(&addresses[..]).await?;
    stream.set_nodelay(true)?;
    let Some(tls) = &shared.config.tls else {
        return Ok(Either::Left(stream));
    };
    let authority = match &shared.config.tls_server_name {
        Some(name) => &format!("{name}:0"),
        None => &host.authority,
    };
    let mut stream = handshake(tls.certificates.client().await, authority, stream).await?;
    // With TLS 1.3, the rejection of a client certificate arrives after the handshake.
    stream.fill_buf().await?;
    Ok(Either::Right(Box::new(stream)))
}

fn connect_failure(error: &io::Error) -> Status {
    let problem = match refusal(error) {
        None => return Status::unavailable(error.to_string()),
        Some(Error::InvalidMessage(_)) => {
            "the port does not use TLS: check site_peers, and use the same site_tls at both sites"
                .to_owned()
        }
        Some(Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) => {
            format!("set site_tls_server_name to a name in the peer's certificate ({error})")
        }
        Some(error) => explain(error, "site_tls_ca"),
    };
    Status::permission_denied(format!("TLS handshake failed: {problem}"))
}

fn call_failure(status: Status) -> Status {
    // The admin port asks for its own token. A site port never answers with that code.
    if is_other_port(&status) || status.code() == Code::Unauthenticated {
        return Status::failed_precondition(
            "this is not a site port: site_peers must list the site_bind addresses of the other site",
        );
    }
    status
}
