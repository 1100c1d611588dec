//! A socket that holds a client port without serving it.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use replicamq_config::Transport;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

use crate::base::free_ports::reserve;

/// The accept queue, which the kernel caps at `net.core.somaxconn`. All clients reconnect at once
/// after a failover, and one that finds the queue full waits a second before it tries again.
const BACKLOG: u32 = 65_535;

const RELEASE_TRIES: u32 = 1_000;
const RELEASE_PAUSE: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) enum Bound {
    Tcp(TcpSocket),
    Udp(std::net::UdpSocket),
}

impl Bound {
    /// Also returns the address with the port that was chosen for port 0.
    pub(super) fn new(address: SocketAddr, transport: Transport) -> io::Result<(Self, SocketAddr)> {
        if transport == Transport::Udp {
            let socket = std::net::UdpSocket::bind(address)?;
            let address = socket.local_addr()?;
            return Ok((Self::Udp(socket), address));
        }
        let socket = reserve(address)?;
        let address = socket.local_addr()?;
        Ok((Self::Tcp(socket), address))
    }

    /// Binds the TCP port of `0.0.0.0` for both address families, or for IPv4 alone if IPv6 is unavailable.
    pub(super) fn dual_stack(address: SocketAddr) -> io::Result<(Self, SocketAddr)> {
        let both = TcpSocket::new_v6().and_then(|socket| {
            socket2::SockRef::from(&socket).set_only_v6(false)?;
            socket.set_reuseaddr(true)?;
            socket.bind((Ipv6Addr::UNSPECIFIED, address.port()).into())?;
            let bound = SocketAddr::new(address.ip(), socket.local_addr()?.port());
            Ok((Self::Tcp(socket), bound))
        });
        both.or_else(|error| {
            let bound = Self::new(address, Transport::Tcp)?;
            tracing::info!(%address, "the port accepts only IPv4 clients: {error}");
            Ok(bound)
        })
    }

    pub(super) fn listen(self) -> io::Result<TcpListener> {
        match self {
            Self::Tcp(socket) => socket.listen(BACKLOG),
            Self::Udp(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Binds the port again, which discards the datagrams that arrived while the node was not master.
    pub(super) fn receive(self) -> io::Result<UdpSocket> {
        let Self::Udp(socket) = self else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        let address = socket.local_addr()?;
        drop(socket);
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket)
    }
}

/// The tasks of UDP clients share the port's socket, and may still hold it for a moment after they are aborted.
pub(super) async fn wait_until_free(address: SocketAddr) {
    for _ in 0..RELEASE_TRIES {
        if std::net::UdpSocket::bind(address).is_ok() {
            return;
        }
        tokio::time::sleep(RELEASE_PAUSE).await;
    }
}
