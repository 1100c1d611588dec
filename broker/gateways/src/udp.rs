//! OpenWire over UDP, as ActiveMQ's Java client speaks it.
//!
//! One socket serves all clients. `gate` verifies a new client's address without keeping state. After that, a
//! `peer::Peer` turns the client's datagrams into the byte stream of an ordinary OpenWire session and back, and a
//! `link::Link` connects it to the socket, the session and the memory budget. Only this file and `link` do I/O.

mod datagram;
mod fault;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gate;
mod join;
mod link;
mod pace;
mod peer;
mod reorder;
mod split;
#[cfg(test)]
mod tests;
mod window;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use replicamq::gateway::{Context, Remote};
use replicamq_panics::{Scope, catch, contain};
use replicamq_transport::clock;
use socket2::SockRef;
use tokio::net::UdpSocket;
use tokio::task::{AbortHandle, JoinSet};

use self::gate::{Gate, Verdict};
use self::link::Link;

/// The client has no flow control, so the kernel must absorb its bursts. `net.core.rmem_max` caps this request.
const SOCKET_BUFFER_BYTES: usize = 8 << 20;

/// No UDP datagram is larger. The client's `datagramSize` option can go up to this.
const RECEIVE_BYTES_MAX: usize = 64 << 10;

/// Anybody can cause a refusal with a forged address, so at most one is logged in this time.
const REFUSAL_LOG_PAUSE_MS: u64 = 1_000;

const RECEIVE_ERROR_PAUSE: Duration = Duration::from_millis(100);

struct Server {
    socket: Arc<UdpSocket>,
    context: Context,
    gate: Gate,
    /// Each holds a connection slot, which bounds the table.
    links: BTreeMap<SocketAddr, (Arc<Link>, AbortHandle)>,
    link_tasks: JoinSet<SocketAddr>,
    sessions: JoinSet<()>,
    next_log_ms: u64,
}

pub(crate) async fn serve(socket: UdpSocket, context: Context) {
    if let Err(error) = SockRef::from(&socket).set_recv_buffer_size(SOCKET_BUFFER_BYTES) {
        tracing::warn!("cannot enlarge the receive buffer of the UDP port: {error}");
    }
    let mut server = Server {
        socket: Arc::new(socket),
        context,
        gate: Gate::default(),
        links: BTreeMap::new(),
        link_tasks: JoinSet::new(),
        sessions: JoinSet::new(),
        next_log_ms: 0,
    };
    // Until Tokio has seen the socket writable once, `try_send_to` sends nothing.
    drop(server.socket.writable().await);
    let mut buffer = vec![0; RECEIVE_BYTES_MAX];
    loop {
        tokio::select! {
            biased;
            Some(ended) = server.link_tasks.join_next() => drop(ended.map(|address| server.links.remove(&address))),
            Some(_) = server.sessions.join_next() => {}
            received = server.socket.recv_from(&mut buffer) => match received {
                Ok((count, from)) => server.receive_or_disconnect(&buffer[..count], from),
                Err(error) => {
                    tracing::warn!("cannot receive on the UDP port: {error}");
                    tokio::time::sleep(RECEIVE_ERROR_PAUSE).await;
                }
            },
        }
    }
}

impl Server {
    /// All clients share this task, so a panic ends only the sender's link.
    fn receive_or_disconnect(&mut self, bytes: &[u8], from: SocketAddr) {
        if catch(Scope::Gateway, || self.receive(bytes, from)).is_err()
            && let Some((_, task)) = self.links.remove(&from)
        {
            task.abort();
        }
    }

    fn receive(&mut self, bytes: &[u8], from: SocketAddr) {
        let now_ms = clock::monotonic_ms();
        if let Some((link, _)) = self.links.get(&from) {
            return link.receive(bytes, now_ms);
        }
        let replies = match self.gate.check(bytes, from, now_ms) {
            Verdict::Reply(replies) => replies,
            Verdict::Challenge(replies) => match self.context.admit().map_err(str::to_owned) {
                Ok(_) => replies,
                Err(reason) => {
                    self.log_refusal(from, &reason, now_ms);
                    gate::refusal("the broker's connection limit is reached", bytes.len())
                }
            },
            Verdict::Failover => {
                let reason = "failover: cannot be used with udp://";
                self.log_refusal(from, reason, now_ms);
                gate::refusal(reason, bytes.len())
            }
            Verdict::Verified => return self.open(from, bytes.len(), now_ms),
        };
        for reply in replies {
            // The client asks again if this is lost.
            drop(self.socket.try_send_to(&reply, from));
        }
    }

    fn open(&mut self, address: SocketAddr, credit: usize, now_ms: u64) {
        // The client repeats its `ConnectionInfo` next, and is refused then.
        let Ok(slot) = self.context.admit() else {
            return;
        };
        let (pipe, session) = self.context.open_session(Remote {
            address,
            certificate: None,
        });
        self.context.spawn(&mut self.sessions, move || session);
        let socket = Arc::clone(&self.socket);
        let link = Link::new(socket, address, self.context.clone(), credit, now_ms);
        let link = Arc::new(link);
        let running = Arc::clone(&link);
        let task = self.link_tasks.spawn(async move {
            contain(Scope::Gateway, running.run(pipe))
                .await
                .unwrap_or_default();
            drop(slot);
            address
        });
        self.links.insert(address, (link, task));
    }

    fn log_refusal(&mut self, peer: SocketAddr, reason: &str, now_ms: u64) {
        if now_ms >= self.next_log_ms {
            self.next_log_ms = now_ms + REFUSAL_LOG_PAUSE_MS;
            tracing::warn!(%peer, "rejected a UDP connection: {reason}");
        }
    }
}
