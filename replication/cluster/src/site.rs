//! The link between the masters of two sites: at most one ordered stream of opaque messages at a time.
//!
//! Each master dials all addresses of the other site, and nodes that are not master refuse. The direction of the
//! connection has no meaning, so it is enough that one site can dial. Every attempt uses a new TCP connection, which a
//! load balancer eventually routes to the master.

mod dial;
pub(crate) mod frames;
mod limits;
mod listen;
mod session;
mod socket;
mod state;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::task::JoinSet;

use crate::incoming;
use crate::tls::LinkTls;
use session::Established;
use state::Shared;

/// The settings of one node's end of the link.
#[derive(Clone)]
pub struct SiteLinkConfig {
    /// Must differ from the name of the other site.
    pub site: String,
    pub node: String,
    /// `None`: this node only dials.
    pub bind: Option<SocketAddr>,
    /// The `host:port` addresses to dial.
    pub peers: Vec<String>,
    pub token: String,
    /// Accepted like `token`, but never sent.
    pub secondary_token: Option<String>,
    /// If set, TLS is required in both directions.
    pub tls: Option<LinkTls>,
    /// The name that a dialed node's certificate must have; `None`: the dialed host.
    pub tls_server_name: Option<String>,
    /// A larger incoming message ends the link.
    pub message_bytes_max: usize,
}

/// Omits the tokens.
impl fmt::Debug for SiteLinkConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SiteLinkConfig")
            .field("site", &self.site)
            .finish_non_exhaustive()
    }
}

/// The master of the other site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SitePeer {
    pub site: String,
    pub node: String,
    /// The epoch of its own site's quorum.
    pub epoch: u64,
    /// The remote end of the connection, which may be a proxy.
    pub address: String,
}

/// Within one mastership, events repeat in the order `Up`, any number of `Message`, `Down`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SiteLinkEvent {
    Up(SitePeer),
    Message(Bytes),
    Down,
}

/// One node's end of the link. Dropping it closes the port and all connections.
#[derive(Debug)]
pub struct SiteLink {
    shared: Arc<Shared>,
    local_address: Option<SocketAddr>,
    epoch: Option<u64>,
    established: mpsc::Receiver<Established>,
    /// Set from `Up` until `Down`.
    current: Option<Established>,
    /// The unread messages of `current` are discarded.
    is_dropped: bool,
    tasks: JoinSet<()>,
}

impl SiteLink {
    /// Binds the port. The node neither dials nor accepts a link before [`Self::set_master`].
    pub fn start(config: SiteLinkConfig) -> io::Result<Self> {
        let (sender, established) = mpsc::channel(1);
        let shared = Arc::new(Shared::new(config, sender)?);
        let mut tasks = JoinSet::new();
        let mut local_address = None;
        if let Some(address) = shared.config.bind {
            let listener = incoming::bind(address).map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("cannot listen on {address} (site_bind): {error}"),
                )
            })?;
            local_address = Some(listener.local_addr()?);
            tasks.spawn(listen::serve(Arc::clone(&shared), listener));
        }
        for peer in &shared.config.peers {
            tasks.spawn(dial::run(Arc::clone(&shared), peer.clone()));
        }
        if let Some(tls) = shared.config.tls.clone() {
            tasks.spawn(async move { tls.certificates.watch().await });
        }
        Ok(Self {
            shared,
            local_address,
            epoch: None,
            established,
            current: None,
            is_dropped: false,
            tasks,
        })
    }

    /// Sets the epoch in which this node is master. A change closes the link without a `Down` event.
    pub fn set_master(&mut self, epoch: Option<u64>) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.shared.set_master(epoch);
            self.current = None;
        }
    }

    /// Waits for the next event. Cancelling it loses nothing.
    pub async fn next(&mut self) -> SiteLinkEvent {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Polls [`Self::next`].
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<SiteLinkEvent> {
        if let Some(link) = &mut self.current {
            if !self.is_dropped
                && let Some(message) = ready!(link.inbound.poll_recv(context))
            {
                return Poll::Ready(SiteLinkEvent::Message(message));
            }
            self.current = None;
            return Poll::Ready(SiteLinkEvent::Down);
        }
        loop {
            let link =
                ready!(self.established.poll_recv(context)).expect("`shared` holds the sender");
            if !link.closed.is_cancelled() {
                let peer = link.peer.clone();
                (self.current, self.is_dropped) = (Some(link), false);
                return Poll::Ready(SiteLinkEvent::Up(peer));
            }
        }
    }

    /// Queues a message if the link is up. The caller bounds the bytes in flight; a full queue drops the link.
    pub fn send(&mut self, message: Bytes) {
        if let Some(link) = self.current.as_ref().filter(|_| !self.is_dropped)
            && let Err(TrySendError::Full(_)) = link.outbound.try_send(message)
        {
            tracing::warn!("the other site stopped reading from the link");
            self.drop_link();
        }
    }

    /// Closes the link and discards its queued messages. If it was up, the next event is `Down`.
    pub fn drop_link(&mut self) {
        if let Some(link) = &self.current {
            link.closed.cancel();
            self.is_dropped = true;
        }
    }

    /// The recent failures that explain why there is no link.
    pub fn problem(&self) -> Option<String> {
        self.shared.problem()
    }

    pub fn local_address(&self) -> Option<SocketAddr> {
        self.local_address
    }

    /// Returns when the port is free.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}
