//! The interface to `replicamq-gateways`, which serves the optional transports and protocols.
//!
//! A gateway is started for each of its ports when the node becomes master. Its future is dropped, with all its tasks,
//! when the node stops being master.

mod context;
mod identity;
mod listener;

use futures::future::BoxFuture;
use replicamq_config::{ClientPort, Language, Transport};
use tokio::net::UdpSocket;

pub use crate::auth::{Login, LoginError};
pub use crate::base::supervise::supervise;
pub use crate::client::{Reader, Stored};
pub use crate::connection::{Pipe, Remote};
pub use context::{Context, Durable, Reservation, Slot};
pub(crate) use context::{PortResources, SYSTEM, Setup};
pub use identity::Identity;
pub use listener::Listener;

/// Serves a TCP port until the future is dropped.
pub(crate) type ServeTcp = fn(Listener, Context) -> BoxFuture<'static, ()>;

/// Serves a UDP port until the future is dropped.
pub(crate) type ServeUdp = fn(UdpSocket, Context) -> BoxFuture<'static, ()>;

/// The gateways that a program includes. `replicamq_gateways::all()` returns those of its Cargo features.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Gateways {
    #[doc(hidden)]
    pub http: Option<ServeTcp>,
    #[doc(hidden)]
    pub udp: Option<ServeUdp>,
    #[doc(hidden)]
    pub xmpp: Option<ServeTcp>,
    #[doc(hidden)]
    pub ws_notification: Option<ServeTcp>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Serve {
    Tcp(ServeTcp),
    Udp(ServeUdp),
}

impl Gateways {
    /// The gateway for a port, or `None` if the port needs none.
    pub(crate) fn for_port(self, port: &ClientPort) -> Result<Option<Serve>, String> {
        let (serve, feature) = match (port.language, port.transport) {
            _ if !port.needs_gateway() => return Ok(None),
            (Language::Xmpp, _) => (self.xmpp.map(Serve::Tcp), "xmpp"),
            (Language::WsNotification, _) => {
                (self.ws_notification.map(Serve::Tcp), "ws-notification")
            }
            (_, Transport::Udp) => (self.udp.map(Serve::Udp), "udp"),
            _ => (self.http.map(Serve::Tcp), "http"),
        };
        serve.map(Some).ok_or_else(|| {
            format!(
                "{} needs the `{feature}` feature of the replicamq-gateways crate: enable it, and call gateways(replicamq_gateways::all())",
                port.url()
            )
        })
    }
}
