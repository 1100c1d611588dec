//! Opens the connection for a bridge: name lookup, TCP and TLS.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::select_ok;
use replicamq_config::{NetworkConnector, Target};
use replicamq_panics::inherit;
use replicamq_transport::stream::Stream;
use replicamq_transport::tls::{self, Trust};
use socket2::{SockRef, Socket};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use super::admission::{Admission, NOT_LISTED, allows_ip};
use crate::connection::bridge::explain_tls;

/// For each of lookup, TCP and TLS. It also bounds how long the kernel's growing pauses between SYNs can hide a host
/// that has come back.
const STEP_TIMEOUT_MS: u64 = 4_000;

/// The head start of each IP address of a host over the next.
const NEXT_IP_AFTER: Duration = Duration::from_millis(100);
const IPS_MAX: usize = 16;

/// Why an attempt made no bridge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Failure {
    /// There was no TCP connection.
    Unreachable(String),
    /// The TLS handshake, the login or the bridge's handshake failed.
    Rejected(String),
    NotAllowed(&'static str),
    OwnBroker,
}

pub(super) struct Opened {
    pub(super) stream: Stream,
    pub(super) address: SocketAddr,
    /// A second handle of the socket, with which the connection can be shut down while a bridge owns `stream`.
    pub(super) handle: Socket,
}

pub(super) async fn open(
    connector: &NetworkConnector,
    target: &Target,
    admission: Admission,
) -> Result<Opened, Failure> {
    if let Admission::Refused(reason) = admission {
        return Err(Failure::NotAllowed(reason));
    }
    let limit = Duration::from_millis(target.connect_timeout_ms.unwrap_or(STEP_TIMEOUT_MS));
    let (host, port) = (&*target.endpoint.address.host, target.endpoint.address.port);
    let found = within(limit, lookup_host((host, port))).await;
    let found = found.map_err(|error| {
        Failure::Unreachable(format!("the host name cannot be resolved: {error}"))
    })?;
    let is_allowed =
        |it: &SocketAddr| admission == Admission::Allowed || allows_ip(connector, it.ip());
    let addresses: Vec<SocketAddr> = found.filter(is_allowed).take(IPS_MAX).collect();
    if addresses.is_empty() {
        return Err(match admission {
            Admission::ByIp => Failure::NotAllowed(NOT_LISTED),
            _ => Failure::Unreachable("the host name has no address".to_owned()),
        });
    }
    let (tcp, address, handle) = within(limit, connect(addresses)).await.map_err(|error| {
        Failure::Unreachable(match error.kind() {
            io::ErrorKind::ConnectionRefused => {
                "connection refused (the broker is down or a replica, or the address is wrong)"
                    .to_owned()
            }
            _ => error.to_string(),
        })
    })?;
    let stream = if target.endpoint.transport.is_tls() {
        let secured = within(limit, secure(connector, host, tcp)).await;
        secured.map_err(|error| Failure::Rejected(explain_tls(&error)))?
    } else {
        Stream::Plain(tcp)
    };
    Ok(Opened {
        stream,
        address,
        handle,
    })
}

async fn within<T>(limit: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::other(format!("no answer within {limit:?}"));
    timeout(limit, step).await.map_err(late)?
}

/// Connects to whichever address answers first. `addresses` must not be empty.
async fn connect(addresses: Vec<SocketAddr>) -> io::Result<(TcpStream, SocketAddr, Socket)> {
    let attempts = addresses.into_iter().zip(0..).map(|(address, rank)| {
        Box::pin(async move {
            sleep(NEXT_IP_AFTER * rank).await;
            let tcp = TcpStream::connect(address).await?;
            // Dialing an unused local port can connect the socket to itself, which would keep the port occupied.
            if tcp.local_addr()? == address {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            tcp.set_nodelay(true)?;
            let handle = SockRef::from(&tcp).try_clone()?;
            Ok((tcp, address, handle))
        })
    });
    select_ok(attempts).await.map(|(connected, _)| connected)
}

/// Reads the files for each handshake, so that renewed certificates need no restart.
async fn secure(connector: &NetworkConnector, host: &str, tcp: TcpStream) -> io::Result<Stream> {
    let trust = Trust {
        ca: connector.tls_ca.clone(),
        identity: connector.tls_identity.clone(),
    };
    let stores = connector.tls_stores.clone();
    let config = tokio::task::spawn_blocking(inherit(move || trust.config_with(&stores))).await?;
    let config = config.map_err(|error| io::Error::other(format!("{error:#}")))?;
    let name = tls::server_name(host)?;
    let stream = TlsConnector::from(config).connect(name, tcp).await?;
    Ok(Stream::Tls(Box::new(stream.into())))
}
