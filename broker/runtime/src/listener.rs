//! A client port: reserved while the node is not master, open while it is.
//!
//! A reserved port is bound but does not listen: connections are refused, and
//! no other process can take it.

mod refused;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, JoinSet};

use crate::connection::{self, Accepted, Settings};
use crate::local::next_id;
use crate::run::inbox::InboxSender;
use refused::Refused;
use replicamq_config::{Endpoint, Language, Transport};

/// Connections that the system may hold ready for us.
const BACKLOG: u32 = 1_024;

/// Places for clients.
#[derive(Debug, Clone)]
pub(crate) struct Places {
    free: Arc<Semaphore>,
    /// What one too many is told.
    full: String,
}

impl Places {
    /// Of all ports together.
    pub(crate) fn of_broker(count: usize) -> Self {
        let limit = "connections_max";
        Self::new(count, "this broker", limit)
    }

    fn of_connector(count: usize) -> Self {
        let limit = "maximumConnections";
        Self::new(count, "this connector", limit)
    }

    fn new(count: usize, whose: &str, limit: &str) -> Self {
        Self {
            free: Arc::new(Semaphore::new(count)),
            full: format!(
                "{whose} has reached its limit of {count} client connections ({limit}): close other connections, or raise the limit"
            ),
        }
    }

    /// # Errors
    /// There is none, and why.
    pub(crate) fn take(&self) -> Result<OwnedSemaphorePermit, &str> {
        let free = Arc::clone(&self.free);
        free.try_acquire_owned().map_err(|_| self.full.as_str())
    }
}

/// What is so at one port, whether it is open or not.
#[derive(Debug, Clone)]
pub(crate) struct Port {
    pub(crate) language: Language,
    pub(crate) transport: Transport,
    /// Clients at a time, beside the bound of all ports together.
    pub(crate) connections_max: usize,
    pub(crate) settings: Arc<Settings>,
}

/// A client port that refuses connections.
#[derive(Debug)]
pub(crate) struct Reserved {
    socket: TcpSocket,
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
            let socket = match address {
                SocketAddr::V4(_) => TcpSocket::new_v4()?,
                SocketAddr::V6(_) => TcpSocket::new_v6()?,
            };
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            let address = socket.local_addr()?;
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

    pub(crate) fn set_broker_id(&mut self, id: &str) {
        let settings = &mut self.port.settings;
        let changed =
            settings.with_session(|session| id.clone_into(&mut session.openwire.broker_id));
        *settings = Arc::new(changed);
    }

    /// Lets clients in.
    pub(crate) fn open(self, places: Places, inbox: InboxSender) -> Result<Open, ListenError> {
        let (address, port) = (self.address, self.port);
        let listener = self.socket.listen(BACKLOG).map_err(|error| ListenError {
            language: port.language,
            address,
            error,
        })?;
        let mut tasks = JoinSet::new();
        tasks.spawn(accept(listener, port.clone(), places, inbox));
        Ok(Open {
            address,
            port,
            tasks,
        })
    }
}

impl Open {
    /// The error of a connection that has panicked.
    pub(crate) fn take_panic(&mut self) -> Option<JoinError> {
        self.tasks.try_join_next()?.err()
    }

    /// Drops every connection and refuses new ones.
    pub(crate) async fn close(mut self) -> Result<Reserved, ListenError> {
        self.tasks.shutdown().await;
        Reserved::new(self.address, self.port)
    }
}

async fn accept(listener: TcpListener, port: Port, places: Places, inbox: InboxSender) {
    let transport = port.transport;
    let own = Places::of_connector(port.connections_max);
    let mut connections = JoinSet::new();
    let mut refused = Refused::new(port.language, transport);
    loop {
        // Every arm only waits: a cancelled one lost nothing.
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => {
                    let place = match places.take().and_then(|place| Ok([place, own.take()?])) {
                        Ok(place) => place,
                        Err(full) => {
                            refused.refuse(stream, address, full);
                            continue;
                        }
                    };
                    let accepted = Accepted { connection: next_id(), stream, address, transport };
                    let settings = Arc::clone(&port.settings);
                    connections.spawn(converse(accepted, place, settings, inbox.clone()));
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

/// Passes a connection's panic on to the task that accepted it.
pub(crate) fn note(ended: Result<(), JoinError>) {
    if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
        std::panic::resume_unwind(panic);
    }
}

/// After a failed accept, so that the failure does not become a busy loop.
const ACCEPT_PAUSE: std::time::Duration = std::time::Duration::from_millis(50);

async fn converse(
    accepted: Accepted,
    place: [OwnedSemaphorePermit; 2],
    settings: Arc<Settings>,
    inbox: InboxSender,
) {
    connection::run(accepted, &settings, &inbox).await;
    drop(place);
}
