//! A client port: reserved while the node is not master, open while it is.
//!
//! A reserved port is bound but does not listen: connections are refused, and
//! no other process can take it.

mod bound;
mod in_process;
mod refused;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use replicamq_core::ConnectionId;
use replicamq_panics::{Scope, contain};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::{JoinError, JoinSet};

use crate::base::inbox::InboxSender;
use crate::base::incoming::{Arrival, Incoming};
use crate::base::io_threads::Spawner;
use crate::base::places::Places;
use crate::base::supervise::note;
use crate::connection::socket::ACCEPT_PAUSE;
use crate::connection::{self, Accepted, Settings};
use crate::gateway::{Context, Listener, PortResources, Serve, Setup};
use crate::local::next_id;
use bound::Bound;
pub(crate) use in_process::InProcess;
use refused::Refused;
use replicamq_config::{Endpoint, Language, Proxies, Transport};

/// What is so at one port, whether it is open or not.
#[derive(Debug, Clone)]
pub(crate) struct Port {
    pub(crate) language: Language,
    pub(crate) transport: Transport,
    /// Whether a port on `0.0.0.0` also accepts IPv6 clients.
    pub(crate) is_dual_stack: bool,
    /// The connector's `maximumConnections`, which its second port shares.
    pub(crate) slots: Places,
    /// The peers that must send a PROXY header.
    pub(crate) proxies: Proxies,
    pub(crate) settings: Arc<Settings>,
    pub(crate) spawner: Spawner,
    /// Set if a gateway serves this port.
    pub(crate) gateway: Option<Arc<Setup>>,
}

/// A client port that refuses connections.
#[derive(Debug)]
pub(crate) struct Reserved {
    socket: Bound,
    address: SocketAddr,
    port: Port,
}

/// A client port with its connections. Dropping it drops them all, silently.
#[derive(Debug)]
pub(crate) struct Open {
    address: SocketAddr,
    port: Port,
    tasks: JoinSet<()>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen on {address} for {language} clients: {error}; is another broker running? choose another address with the key `{key}`",
    key = language.key()
)]
pub(crate) struct ListenError {
    language: Language,
    address: SocketAddr,
    error: io::Error,
}

impl Reserved {
    pub(crate) fn new(address: SocketAddr, port: Port) -> Result<Self, ListenError> {
        let language = port.language;
        let bound = || {
            let (socket, address) = if port.is_dual_stack {
                Bound::dual_stack(address)?
            } else {
                Bound::new(address, port.transport)?
            };
            Ok(Self {
                socket,
                address,
                port,
            })
        };
        bound().map_err(|error| ListenError {
            language,
            address,
            error,
        })
    }

    pub(crate) fn language(&self) -> Language {
        self.port.language
    }

    pub(crate) fn listener(&self) -> (Language, SocketAddr) {
        (self.port.language, self.address)
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint::at(self.port.transport, self.address)
    }

    /// A bound socket does not keep out another process that also sets `SO_REUSEADDR`.
    pub(crate) fn is_taken(&self) -> bool {
        self.port.transport != Transport::Udp
            && Bound::new(self.address, self.port.transport)
                .is_err_and(|it| it.kind() == io::ErrorKind::AddrInUse)
    }

    /// The trusted proxies for the log, if the port reads the PROXY protocol.
    pub(crate) fn proxies(&self) -> Option<String> {
        (!self.port.proxies.is_empty()).then(|| self.port.proxies.to_string())
    }

    pub(crate) fn set_broker_id(&mut self, id: &str) {
        let settings = &mut self.port.settings;
        let changed =
            settings.with_session(|session| id.clone_into(&mut session.openwire.broker_id));
        *settings = Arc::new(changed);
    }

    /// Lets clients in.
    pub(crate) fn open(self, places: Places, inbox: InboxSender) -> Result<Open, ListenError> {
        let (address, port) = (self.address, self.port);
        let failed = |error| ListenError {
            language: port.language,
            address,
            error,
        };
        let incoming = |listener| Incoming::new(listener, port.proxies.clone());
        let mut tasks = JoinSet::new();
        if let Some(setup) = &port.gateway {
            let resources = PortResources {
                setup: Arc::clone(setup),
                settings: Arc::clone(&port.settings),
                spawner: port.spawner.clone(),
                slots: port.slots.clone(),
            };
            let context = Context::new(resources, places, inbox, &mut tasks);
            tasks.spawn(match setup.serve {
                Serve::Tcp(serve) => serve(
                    Listener(self.socket.listen().map(incoming).map_err(failed)?),
                    context,
                ),
                Serve::Udp(serve) => serve(self.socket.receive().map_err(failed)?, context),
            });
        } else {
            let listener = self.socket.listen().map(incoming).map_err(failed)?;
            tasks.spawn(accept(listener, port.clone(), places, inbox));
        }
        Ok(Open {
            address,
            port,
            tasks,
        })
    }
}

impl Open {
    /// The error of an accept loop that has panicked.
    pub(crate) fn take_panic(&mut self) -> Option<JoinError> {
        self.tasks.try_join_next()?.err()
    }

    /// Drops every connection and refuses new ones.
    pub(crate) async fn close(mut self) -> Result<Reserved, ListenError> {
        self.tasks.shutdown().await;
        if self.port.transport == Transport::Udp {
            bound::wait_until_free(self.address).await;
        }
        Reserved::new(self.address, self.port)
    }
}

async fn accept(mut listener: Incoming, port: Port, places: Places, inbox: InboxSender) {
    let transport = port.transport;
    let mut connections = JoinSet::new();
    let mut refused = Refused::new(transport);
    loop {
        // Every arm only waits: a cancelled one lost nothing.
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(Arrival { stream, address, .. }) => {
                    let place = match places.take().and_then(|place| Ok([place, port.slots.take()?])) {
                        Ok(place) => place,
                        Err(full) => {
                            refused.refuse(stream, address, full);
                            continue;
                        }
                    };
                    let client = Client { connection: next_id(), stream: stream.into_std(), address, transport };
                    let (settings, inbox) = (Arc::clone(&port.settings), inbox.clone());
                    port.spawner.spawn(&mut connections, || {
                        contain(Scope::Connection, converse(client, place, settings, inbox)).map(drop)
                    });
                }
                Err(error) => {
                    // Out of file descriptors: those of closing connections come back.
                    tracing::warn!("cannot accept a client: {error}; raise LimitNOFILE or lower connections_max");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(ended) = connections.join_next() => note(ended),
            Some(ended) = refused.gone() => note(ended),
        }
    }
}

/// An accepted socket on its way to the thread that will serve it.
struct Client {
    connection: ConnectionId,
    stream: io::Result<std::net::TcpStream>,
    address: SocketAddr,
    transport: Transport,
}

async fn converse(
    client: Client,
    place: [OwnedSemaphorePermit; 2],
    settings: Arc<Settings>,
    inbox: InboxSender,
) {
    let address = client.address;
    let accepted = match client.stream.and_then(TcpStream::from_std) {
        Ok(stream) => Accepted {
            connection: client.connection,
            stream,
            address,
            transport: client.transport,
        },
        Err(error) => {
            tracing::warn!(peer = %address, "cannot register a client's socket: {error}");
            return;
        }
    };
    connection::run(accepted, &settings, &inbox).await;
    drop(place);
}
