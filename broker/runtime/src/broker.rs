//! The handle of a running broker, and the thread that runs it.

mod builder;

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use replicamq_config::{Config, Language};
use replicamq_core::{ClientKind, Peer, Principal};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};

pub use self::builder::Builder;
use crate::admin::definitions::{Basis, Effective, login_choice};
use crate::admin::{ASKED_MAX, Admin, AdminHandle, HttpRoutes};
use crate::auth::Authenticator;
use crate::base::io_threads::{SHUTDOWN_MAX, STACK_BYTES};
use crate::config::ConfigSource;
use crate::progress::{Observer, Progress, State};
use crate::run::moderation::Moderation;
use crate::run::{self, Controls};
use crate::{Connection, Error, Gateways};

/// A running broker.
///
/// The broker has its own threads and its own async runtime, so its methods work with any executor. Dropping the handle
/// shuts the broker down and blocks until it has stopped; [`shutdown`](Self::shutdown) does the same without blocking
/// and returns the result.
#[derive(Debug)]
pub struct Broker {
    stop: watch::Sender<bool>,
    state: watch::Receiver<State>,
    admin: Admin,
    /// `None` only while the handle is dropped.
    thread: Option<JoinHandle<()>>,
}

impl Broker {
    /// Starts configuring a broker.
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn launch(
        mut config: Config,
        observer: Option<Arc<dyn Observer>>,
        http: Option<HttpRoutes>,
        gateways: Gateways,
        source: Arc<dyn ConfigSource>,
    ) -> Result<Self, Error> {
        for port in &config.clients {
            gateways.for_port(port).map_err(Error::Config)?;
        }
        let failed = |error| Error::Failed(format!("start the broker's thread: {error}"));
        let moderation = Arc::new(Moderation::default());
        // One thread runs the node loop and the links, and also the clients' sockets unless there are I/O threads.
        let mut builder = tokio::runtime::Builder::new_current_thread();
        moderation.moderate(builder.enable_all().thread_name("replicamq-pool"));
        let mut runtime = OwnedRuntime(Some(builder.build().map_err(failed)?));
        let (stop, stopped) = watch::channel(false);
        let (state_sender, state) = watch::channel(State::default());
        let (asking, asked) = mpsc::channel(ASKED_MAX);
        login_choice::provide_user(&mut config);
        let loaded = Effective::load(Arc::new(config.clone()), Basis::at_start(&config));
        let (effective, users) = loaded.map_err(Error::of_node)?;
        let authenticator = Arc::new(Authenticator::with_sources(users));
        let admin = AdminHandle::new(asking, &effective, state.clone(), authenticator, source);
        let progress = Progress {
            state: state_sender,
            observer,
        };
        let controls = Controls {
            stop: stopped,
            admin: admin.clone(),
            http,
            gateways,
            asked,
            progress: progress.clone(),
        };
        let admin = Admin::new(admin, runtime.get().handle().clone());
        let node = run::serve(config, moderation, controls);
        let thread = thread::Builder::new()
            .name("replicamq".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                let ran = catch_unwind(AssertUnwindSafe(|| runtime.run(node)));
                progress.ended(ran.unwrap_or_else(|panic| Err(Error::of_panic(&*panic))));
            });
        Ok(Self {
            stop,
            state,
            admin,
            thread: Some(thread.map_err(failed)?),
        })
    }

    /// Opens an in-process connection, the counterpart of ActiveMQ's `vm://` transport. It needs no login.
    ///
    /// # Errors
    /// [`Error::NotMaster`] on a node that does not serve clients, and [`Error::Refused`] at `connections_max`.
    pub async fn connect(&self) -> Result<Connection, Error> {
        self.open_connection(None).await
    }

    /// Like [`connect`](Self::connect) with a client id, which durable subscriptions need. Only one connection at a time
    /// can have an id.
    pub async fn connect_as(&self, client_id: &str) -> Result<Connection, Error> {
        self.open_connection(Some(client_id.to_owned())).await
    }

    async fn open_connection(&self, client_id: Option<String>) -> Result<Connection, Error> {
        let connector = self.state.borrow().connector()?;
        let peer = Peer {
            principal: Some(Arc::new(Principal::system("system"))),
            protocol: "in-process",
            kind: ClientKind::InProcess,
            ..Peer::default()
        };
        Connection::open(&connector, client_id, peer).await
    }

    /// Queries and operations on destinations and on the cluster.
    pub fn admin(&self) -> Admin {
        self.admin.clone()
    }

    /// The address of the first OpenWire connector.
    pub fn openwire_address(&self) -> Option<SocketAddr> {
        self.address(Language::OpenWire)
    }

    /// The address of the first STOMP connector.
    pub fn stomp_address(&self) -> Option<SocketAddr> {
        self.address(Language::Stomp)
    }

    /// The address of the first AMQP connector.
    pub fn amqp_address(&self) -> Option<SocketAddr> {
        self.address(Language::Amqp)
    }

    /// The address of the first MQTT connector.
    pub fn mqtt_address(&self) -> Option<SocketAddr> {
        self.address(Language::Mqtt)
    }

    /// The address of the admin port.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.state.borrow().listeners.admin
    }

    /// The advertised URLs of all connectors, OpenWire first, such as `tcp://127.0.0.1:61616` and `stomp://127.0.0.1:61613`.
    pub fn client_urls(&self) -> Vec<String> {
        self.state.borrow().listeners.urls.clone()
    }

    fn address(&self, language: Language) -> Option<SocketAddr> {
        let state = self.state.borrow();
        let found = state
            .listeners
            .clients
            .iter()
            .find(|(of, _)| *of == language);
        found.map(|(_, address)| *address)
    }

    /// Whether this node serves clients. A standalone broker does until it stops, except while its volume is full.
    pub fn is_master(&self) -> bool {
        self.state.borrow().connector.is_some()
    }

    /// Waits until this node serves clients.
    ///
    /// # Errors
    /// [`Error::Stopped`], or the error that stopped the broker first.
    pub async fn wait_until_master(&self) -> Result<(), Error> {
        self.wait_for(|state| state.connector.as_ref().map(drop))
            .await
    }

    /// Waits until `is_started`. If a full volume or missing storage prevents that, this stops the broker instead.
    pub(crate) async fn started(self, is_started: fn(&State) -> bool) -> Result<Self, Error> {
        let outcome = self.wait_for(|state| {
            let failure = || state.store_closed.clone().map(Err);
            is_started(state).then_some(Ok(())).or_else(failure)
        });
        let Err(reason) = outcome.await? else {
            return Ok(self);
        };
        self.shutdown().await?;
        Err(Error::Failed(reason))
    }

    /// Waits until `select` returns a value, or the broker has stopped.
    pub(crate) async fn wait_for<T>(
        &self,
        select: impl Fn(&State) -> Option<T>,
    ) -> Result<T, Error> {
        let mut states = self.state.clone();
        let state = states.wait_for(|state| state.outcome.is_some() || select(state).is_some());
        let state = state.await.map_err(|_| Error::Stopped)?;
        state.outcome.clone().transpose()?;
        select(&state).ok_or(Error::Stopped)
    }

    /// Asks the broker to stop, without waiting for it. A master first hands over to another node.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits until the broker has stopped and has closed its ports and its store. It does not ask the broker to stop.
    ///
    /// # Errors
    /// [`Error::Failed`] or [`Error::Panicked`] if the broker stopped by itself.
    pub async fn stopped(&self) -> Result<(), Error> {
        self.wait_for(|state| state.outcome.as_ref().map(drop))
            .await
    }

    /// Stops the broker and waits for it. Its ports and its directory can be used again afterward.
    ///
    /// # Errors
    /// The error that stopped the broker, if it failed before or during the shutdown.
    pub async fn shutdown(self) -> Result<(), Error> {
        self.stop();
        self.stopped().await
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.stop();
        // The thread reports its own panics through the state.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

/// A runtime that may be dropped in an async context, which happens if its thread cannot be started.
struct OwnedRuntime(Option<Runtime>);

impl OwnedRuntime {
    fn get(&self) -> &Runtime {
        self.0.as_ref().expect("the node has not run yet")
    }

    fn run(
        &mut self,
        node: impl Future<Output = anyhow::Result<()>> + Send + 'static,
    ) -> Result<(), Error> {
        let runtime = self.0.take().expect("the node runs once");
        // A spawned task runs when it is woken, whereas `block_on` polls after each look at the sockets.
        let served = runtime.block_on(runtime.spawn(node));
        runtime.shutdown_timeout(SHUTDOWN_MAX);
        served
            .unwrap_or_else(|panic| Err(panic.into()))
            .map_err(Error::of_node)
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
