//! Accepts the TCP clients of a gateway.

use std::net::SocketAddr;

use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::Context;
use crate::base::incoming::{Arrival, Incoming};
use crate::base::supervise::note;
use crate::connection::socket::{self, ACCEPT_PAUSE};

/// An open TCP port.
#[derive(Debug)]
pub struct Listener(pub(crate) Incoming);

impl Listener {
    /// Runs `serve` as a task for each client. It never returns, and dropping it ends all tasks.
    ///
    /// Clients are not counted here: `serve` calls [`Context::admit`], and refuses in its own protocol.
    pub async fn serve<F>(
        mut self,
        context: &Context,
        serve: impl Fn(TcpStream, SocketAddr) -> F + Clone + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut clients = JoinSet::new();
        loop {
            // Both arms only wait.
            let accepted = tokio::select! {
                accepted = self.0.accept() => accepted,
                Some(ended) = clients.join_next() => {
                    note(ended);
                    continue;
                }
            };
            let Ok(Arrival {
                stream, address, ..
            }) = accepted.inspect_err(|error| {
                tracing::warn!(
                    "cannot accept a client: {error}; raise LimitNOFILE or lower connections_max"
                );
            })
            else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            // The socket is registered again on the thread that serves it.
            let stream = socket::prepare(&stream).and_then(|()| stream.into_std());
            let serve = serve.clone();
            context.spawn(&mut clients, move || async move {
                match stream.and_then(TcpStream::from_std) {
                    Ok(stream) => serve(stream, address).await,
                    Err(error) => tracing::debug!(peer = %address, "lost a connection: {error}"),
                }
            });
        }
    }
}
