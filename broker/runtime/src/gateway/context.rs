//! The services of the broker for the gateway of one port.

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_config::{ClientPort, Config, Language};
use replicamq_core::{ClientKind, Peer, Principal};
use replicamq_panics::{Scope, contain};
use replicamq_proto::archive::v1::{Target, TargetKind};
use replicamq_protocols::detect::{DETECT_BYTES_MAX, TLS_FIRST_BYTE};
use replicamq_protocols::session::InflateLimit;
use replicamq_transport::{clock, proxy};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;

use super::{Identity, Login, LoginError, Pipe, Remote, Serve};
use crate::admin::{AdminError, AdminHandle};
use crate::base::inbox::InboxSender;
use crate::base::io_threads::Spawner;
use crate::base::places::Places;
use crate::client::{self, Connector};
use crate::connection::{self, Settings};
use crate::{Connection, Error};

/// The part of a gateway's port that outlives a term as master.
#[derive(Debug, Clone)]
pub(crate) struct Setup {
    pub(crate) serve: Serve,
    pub(crate) port: ClientPort,
    pub(crate) config: Arc<Config>,
    /// The inbound and the outbound share of all gateways, each of `share_bytes`.
    pub(crate) shares: [Arc<Semaphore>; 2],
    pub(crate) share_bytes: usize,
    pub(crate) admin: AdminHandle,
    /// The values of [`Context::state`], for all ports.
    pub(crate) state: Arc<Mutex<Vec<Arc<dyn Any + Send + Sync>>>>,
}

/// The parts of a client port that its gateway uses.
pub(crate) struct PortResources {
    pub(crate) setup: Arc<Setup>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) spawner: Spawner,
    /// The connector's `maximumConnections`.
    pub(crate) slots: Places,
}

/// A durable subscription, from [`Context::durables_of`].
#[doc(hidden)]
#[derive(Debug)]
pub struct Durable {
    pub name: String,
    pub selector: String,
    /// Whether an ordinary user owns it. Owners are recorded only while there are permission rules.
    pub is_owned_by_user: bool,
}

/// The user name of [`Context::connect_system`]. An account of this name could forge a gateway's records, and many ActiveMQ
/// installations have one named `system`.
pub(crate) const SYSTEM: &str = Principal::GATEWAY;

/// One client's count toward `connections_max` and the connector's `maximumConnections`, until it is dropped.
#[derive(Debug)]
pub struct Slot {
    _permits: [OwnedSemaphorePermit; 2],
}

/// A part of the memory budget, until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    _permit: OwnedSemaphorePermit,
}

/// A gateway's access to the broker. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Context(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    setup: Arc<Setup>,
    settings: Arc<Settings>,
    spawner: Spawner,
    inbox: InboxSender,
    slots: [Places; 2],
    connector: Connector,
}

impl Context {
    /// Starts the task that serves the gateway's in-process connections in `tasks`.
    pub(crate) fn new(
        port: PortResources,
        slots: Places,
        inbox: InboxSender,
        tasks: &mut JoinSet<()>,
    ) -> Self {
        // A client is counted once, by `admit`. This second limit bounds the connections that have no client.
        let connections = Places::of_broker(port.setup.config.limits.connections_max);
        let lease = port.settings.lease().clone();
        let limit = InflateLimit(port.setup.config.inflated_bytes_max());
        let bytes_max = port.setup.port.frame_bytes_max;
        let (limits, compatibility) = ((connections, bytes_max), port.setup.config.compatibility);
        Self(Arc::new(Shared {
            connector: client::start(limits, (limit, compatibility), inbox.clone(), lease, tasks),
            setup: port.setup,
            settings: port.settings,
            spawner: port.spawner,
            inbox,
            slots: [slots, port.slots],
        }))
    }

    /// The configuration with which the broker started.
    pub fn config(&self) -> &Config {
        &self.0.setup.config
    }

    /// The connector that this gateway serves.
    pub fn port(&self) -> &ClientPort {
        &self.0.setup.port
    }

    /// The time that a client has for its handshake and login.
    pub fn connect_timeout(&self) -> Duration {
        let own = self.port().protocols.overrides.connect_timeout_ms;
        own.map_or(self.config().limits.connect_timeout, Duration::from_millis)
    }

    /// Counts one more client. The error tells the client which limit has been reached.
    pub fn admit(&self) -> Result<Slot, &str> {
        let [broker, connector] = &self.0.slots;
        Ok(Slot {
            _permits: [broker.take()?, connector.take()?],
        })
    }

    /// Starts a task on an I/O thread, if the broker has any. A panic ends only that task.
    pub fn spawn<F>(&self, tasks: &mut JoinSet<()>, task: impl FnOnce() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.0
            .spawner
            .spawn(tasks, || contain(Scope::Gateway, task()).map(drop));
    }

    /// Whether the broker has a certificate for [`Self::accept_tls`].
    pub fn has_tls(&self) -> bool {
        self.0.settings.tls().is_some()
    }

    /// Performs the TLS handshake, within [`Self::connect_timeout`], with the client whose `address` the listener reported.
    ///
    /// The error is `UnexpectedEof` if the client disconnects without sending anything, as a health check does.
    pub async fn accept_tls(
        &self,
        stream: TcpStream,
        address: SocketAddr,
    ) -> io::Result<(TlsStream<TcpStream>, Remote)> {
        let acceptor = self.0.settings.tls().ok_or(io::ErrorKind::Unsupported)?;
        let handshake = Box::pin(async {
            let mut first = [0; DETECT_BYTES_MAX];
            let Ok(count @ 1..) = stream.peek(&mut first).await else {
                return Err(io::ErrorKind::UnexpectedEof.into());
            };
            proxy::refuse_header(&first[..count]).map_err(io::Error::other)?;
            if first[0] != TLS_FIRST_BYTE {
                let reason = "this port speaks TLS, but the client does not: check the port and the scheme of its URL";
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            acceptor.accept(stream, self.port().transport).await
        });
        let stream = tokio::time::timeout(self.connect_timeout(), handshake).await??;
        let chain = stream.get_ref().1.peer_certificates();
        let certificate = chain.and_then(<[_]>::first).map(|it| it.to_vec());
        let remote = Remote {
            address,
            certificate,
        };
        Ok((stream, remote))
    }

    /// Waits for memory for data from a client. A request for more than the share gets all of it.
    ///
    /// To avoid deadlocks, a task holds no inbound reservation while it waits for one.
    pub async fn reserve_inbound(&self, bytes: usize) -> Reservation {
        self.reserve(0, bytes).await
    }

    /// Like [`Self::reserve_inbound`] for data to a client, from a separate share.
    pub async fn reserve_outbound(&self, bytes: usize) -> Reservation {
        self.reserve(1, bytes).await
    }

    async fn reserve(&self, share: usize, bytes: usize) -> Reservation {
        let setup = &self.0.setup;
        let count = u32::try_from(bytes.min(setup.share_bytes)).expect("a share fits");
        let permit = Arc::clone(&setup.shares[share]).acquire_many_owned(count);
        Reservation {
            _permit: permit.await.expect("the semaphore is never closed"),
        }
    }

    /// Waits until the master holds its lease. A gateway calls this before it passes on buffered output.
    pub async fn wait_for_lease(&self) {
        let mut lease = self.0.settings.lease().clone();
        let held = lease.wait_for(|ends_ms| *ends_ms > clock::monotonic_ms());
        if held.await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// An OpenWire session as on a TCP port, with its login and access checks. The pipe carries its bytes, starting with
    /// the client's `WireFormatInfo`. The future runs the session, and must be polled to its end, which comes soon
    /// after the pipe is dropped.
    pub fn open_session(&self, remote: Remote) -> (Pipe, BoxFuture<'static, ()>) {
        let (ours, theirs) = Pipe::pair();
        let shared = Arc::clone(&self.0);
        let session = async move {
            let transport = shared.setup.port.transport;
            connection::tunnel((ours, remote), transport, &shared.settings, &shared.inbox).await;
        };
        (
            theirs,
            Box::pin(contain(Scope::Connection, session).map(drop)),
        )
    }

    /// Verifies credentials, with the rate limit and the audit log. An empty user name asks for anonymous access.
    pub async fn log_in(
        &self,
        remote: &Remote,
        user: &str,
        password: &str,
    ) -> Result<Identity, LoginError> {
        Identity::log_in(self.0.settings.authenticator(), remote, user, password).await
    }

    /// A connection with the permissions of `identity`, which the console lists under this gateway's protocol.
    pub async fn connect(
        &self,
        identity: &Identity,
        client_id: Option<String>,
    ) -> Result<Connection, Error> {
        let peer = Peer {
            address: Some(identity.address),
            principal: identity.principal().cloned(),
            ..Peer::of(Some(&identity.user))
        };
        self.connect_peer(peer, client_id).await
    }

    /// A connection for the gateway's own state, to which no permission rule applies.
    pub async fn connect_system(&self, client_id: Option<String>) -> Result<Connection, Error> {
        let peer = Peer {
            principal: Some(Arc::new(Principal::system(SYSTEM))),
            ..Peer::default()
        };
        self.connect_peer(peer, client_id).await
    }

    /// The present groups of a user who logged in earlier, or the reason why the user has no access. The result is
    /// `None` if the broker has no users.
    #[doc(hidden)]
    pub async fn resume(
        &self,
        user: &str,
        login: Option<&Login>,
    ) -> Result<Option<Arc<Principal>>, String> {
        let Some(authenticator) = self.0.settings.users() else {
            return Ok(None);
        };
        let login =
            login.ok_or("the client had not logged in, and the broker now requires that")?;
        let principal = Box::pin(authenticator.resume(user, login)).await?;
        Ok(Some(Arc::new(principal)))
    }

    /// A connection that acts for an absent user, with a principal from [`Self::resume`].
    #[doc(hidden)]
    pub async fn connect_for(
        &self,
        user: &str,
        principal: Option<Arc<Principal>>,
    ) -> Result<Connection, Error> {
        let peer = Peer {
            principal,
            ..Peer::of(Some(user))
        };
        self.connect_peer(peer, None).await
    }

    /// The durable subscriptions of a client id.
    #[doc(hidden)]
    pub async fn durables_of(&self, client_id: &str) -> Result<Vec<Durable>, Error> {
        let mut all: Vec<Durable> = Vec::new();
        loop {
            let after = Target {
                kind: TargetKind::Durable.into(),
                client_id: client_id.to_owned(),
                name: all.last().map(|last| last.name.clone()).unwrap_or_default(),
                ..Target::default()
            };
            let page = self.0.setup.admin.on_master(move |engine| {
                let broker = engine.node().broker().ok_or_else(AdminError::no_master)?;
                Ok(broker.export_targets(Some(&after)).targets)
            });
            let page = page
                .await
                .map_err(|error| Error::Unavailable(error.to_string()))?;
            let is_last = page.last().is_none_or(|last| last.client_id != client_id);
            let own = page
                .into_iter()
                .take_while(|one| one.client_id == client_id);
            all.extend(own.map(|one| Durable {
                is_owned_by_user: !one.owner.is_empty() && one.owner != SYSTEM,
                name: one.name,
                selector: one.selector,
            }));
            if is_last {
                return Ok(all);
            }
        }
    }

    /// The broker's one value of this type, which all ports and all terms as master share.
    #[doc(hidden)]
    pub fn state<T: Any + Send + Sync + Default>(&self) -> Arc<T> {
        let values = self.0.setup.state.lock();
        let mut values = values.unwrap_or_else(PoisonError::into_inner);
        let found = values.iter().find_map(|it| Arc::clone(it).downcast().ok());
        found.unwrap_or_else(|| {
            let value = Arc::new(T::default());
            values.push(Arc::<T>::clone(&value));
            value
        })
    }

    async fn connect_peer(
        &self,
        mut peer: Peer,
        client_id: Option<String>,
    ) -> Result<Connection, Error> {
        (peer.protocol, peer.transport) = match self.port().language {
            Language::Xmpp => ("xmpp", self.port().name()),
            _ => ("ws-notification", self.port().name()),
        };
        peer.kind = ClientKind::Gateway;
        Connection::open(&self.0.connector, client_id, peer).await
    }
}
