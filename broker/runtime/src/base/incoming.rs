//! Accepts TCP connections and finds each client's address, from the socket or from a trusted proxy's PROXY header.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use replicamq_config::{Proxies, ProxyProtocol};
use replicamq_panics::{Scope, contain};
use replicamq_transport::clock;
use replicamq_transport::proxy::{Invalid, read_header};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::repeats::Repeats;

/// The time for a proxy's header. It covers two TCP retransmissions.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The connections of one port that may wait for their header. One more closes the oldest.
const PENDING_MAX: usize = 1_024;

/// The addresses on which a connector listens, its own first, each with the peers that must send a header there.
pub(crate) fn listen_addresses(
    own: SocketAddr,
    proxy: Option<&ProxyProtocol>,
) -> Vec<(SocketAddr, Proxies)> {
    let proxies = proxy.map(|it| it.proxies.clone()).unwrap_or_default();
    let Some(port) = proxy.and_then(|it| it.second_port) else {
        return vec![(own, proxies)];
    };
    let mut second = own;
    second.set_port(port);
    vec![(own, Proxies::default()), (second, proxies)]
}

/// A listening port.
#[derive(Debug)]
pub(crate) struct Incoming {
    listener: TcpListener,
    proxies: Proxies,
    /// The tasks that read headers. The result is `None` if the proxy disconnected, as a health check does.
    pending: JoinSet<Option<Result<Arrival, Rejected>>>,
    /// The tasks of `pending` with their peers, oldest first. Some may have finished.
    order: VecDeque<(AbortHandle, SocketAddr)>,
    logged: Repeats,
}

/// A connection whose next byte is the client's first.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) stream: TcpStream,
    /// Never an IPv4-mapped address.
    pub(crate) address: SocketAddr,
    /// The peer is a proxy, so a loopback address does not show that the client runs on this host.
    pub(crate) is_proxied: bool,
}

#[derive(Debug)]
struct Rejected {
    peer: SocketAddr,
    reason: Reason,
}

#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error(transparent)]
    Invalid(Invalid),
    #[error("its PROXY header did not arrive within {HEADER_TIMEOUT:?}")]
    Late,
    #[error("it was the oldest of {PENDING_MAX} that had not sent their PROXY header")]
    Displaced,
}

impl Incoming {
    /// Peers in `proxies` must send a header. All others are direct clients.
    pub(crate) fn new(listener: TcpListener, proxies: Proxies) -> Self {
        Self {
            listener,
            proxies,
            pending: JoinSet::new(),
            order: VecDeque::new(),
            logged: Repeats::default(),
        }
    }

    /// Returns the next client, or an error of the listening socket. It is cancel safe.
    pub(crate) async fn accept(&mut self) -> io::Result<Arrival> {
        loop {
            tokio::select! {
                biased;
                Some(ended) = self.pending.join_next() => match ended {
                    Ok(Some(Ok(arrival))) => return Ok(arrival),
                    Ok(Some(Err(rejected))) => self.log(&rejected),
                    Ok(None) | Err(_) => {}
                },
                accepted = self.listener.accept() => {
                    let (stream, address) = accepted?;
                    let address = canonical(address);
                    if !self.proxies.contains(address.ip()) {
                        return Ok(Arrival { stream, address, is_proxied: false });
                    }
                    self.await_header(stream, address);
                }
            }
        }
    }

    fn await_header(&mut self, stream: TcpStream, peer: SocketAddr) {
        // A handle keeps its task's memory, so finished ones go before they outnumber the others.
        if self.order.len() >= PENDING_MAX.min(2 * self.pending.len()) {
            self.order.retain(|(task, _)| !task.is_finished());
        }
        if self.order.len() >= PENDING_MAX
            && let Some((oldest, peer)) = self.order.pop_front()
        {
            oldest.abort();
            let reason = Reason::Displaced;
            self.log(&Rejected { peer, reason });
        }
        let task = async move {
            contain(Scope::Connection, identify(stream, peer))
                .await
                .ok()?
        };
        self.order.push_back((self.pending.spawn(task), peer));
    }

    /// A misconfigured proxy fails with every connection, so each reason is rate limited.
    fn log(&mut self, Rejected { peer, reason }: &Rejected) {
        let text = format!("rejected a connection: {reason}");
        if self.logged.allow(&text, clock::monotonic_ms()) {
            let port = self.listener.local_addr().ok().map(|it| it.port());
            tracing::warn!(%peer, port, "{text}");
        }
    }
}

async fn identify(mut stream: TcpStream, peer: SocketAddr) -> Option<Result<Arrival, Rejected>> {
    let header = match timeout(HEADER_TIMEOUT, read_header(&mut stream)).await {
        Ok(read) => read.ok()?.map_err(Reason::Invalid),
        Err(_) => Err(Reason::Late),
    };
    Some(match header {
        Ok(header) => Ok(Arrival {
            stream,
            address: header.client.map_or(peer, canonical),
            is_proxied: true,
        }),
        Err(reason) => Err(Rejected { peer, reason }),
    })
}

/// A dual-stack socket reports an IPv4 peer with an IPv4-mapped address. This returns the IPv4 address.
fn canonical(mut peer: SocketAddr) -> SocketAddr {
    peer.set_ip(peer.ip().to_canonical());
    peer
}
