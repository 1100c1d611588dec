//! Chooses a free port for each listener that is configured with port 0, before any address is advertised.

use std::io;
use std::net::SocketAddr;

use anyhow::Context;
use replicamq_config::{Address, Config};
use tokio::net::TcpSocket;

/// Replaces port 0 in every listen address and advertised address.
///
/// The returned sockets reserve the chosen ports until they are dropped, so a listener can close and reopen on its port.
pub(crate) async fn choose(config: &mut Config) -> anyhow::Result<Vec<TcpSocket>> {
    let clients = config.clients.iter_mut().map(|port| &mut port.listen);
    let replication = config
        .cluster
        .as_mut()
        .map(|cluster| &mut cluster.replication);
    let mut reservations = Vec::new();
    for listen in clients.chain(config.admin.as_mut()).chain(replication) {
        if listen.bind.port == 0 {
            let address = resolve(&listen.bind).await?;
            let socket = reserve(address).with_context(|| format!("listen on {address}"))?;
            listen.bind.port = socket.local_addr()?.port();
            reservations.push(socket);
        }
        if listen.advertised.port == 0 {
            listen.advertised.port = listen.bind.port;
        }
    }
    Ok(reservations)
}

/// Binds without listening. `SO_REUSEADDR` lets the actual listener bind the same port.
pub(crate) fn reserve(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// The first address that a name stands for.
pub(crate) async fn resolve(address: &Address) -> anyhow::Result<SocketAddr> {
    let authority = address.authority();
    tokio::net::lookup_host(&authority)
        .await
        .with_context(|| format!("look up {authority}"))?
        .next()
        .with_context(|| format!("{authority} has no address"))
}
