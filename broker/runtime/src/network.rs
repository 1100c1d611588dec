//! Network connectors: they find other brokers, dial them and keep the bridges up, on the master only.
//!
//! A connector has one *route* for each bridge that it wants. A route has one address, or the alternative addresses of
//! a `masterslave:` list. The bridge itself is a connection, which `connection::bridge` runs.

mod admission;
mod backoff;
pub(crate) mod board;
mod bridges;
mod dial;
mod discovery;
mod multicast;
mod report;
mod roster;
mod route;
mod zookeeper;

use std::sync::{Arc, Mutex};

use replicamq_config::{Config, DiscoveryUri, Endpoint, NetworkConnector, Peers};
use replicamq_panics::Scope;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};

use crate::base::inbox::InboxSender;
use crate::base::supervise::supervise;
use crate::connection::Settings;
use board::{DialBoard, DialStatus};
use bridges::Bridges;
use report::LogBudget;
use route::Route;

/// All connectors and announcements of a node. They run between `open` and `close`.
#[derive(Debug)]
pub(crate) struct Connectors {
    config: Arc<Config>,
    settings: Settings,
    board: DialBoard,
    tasks: JoinSet<()>,
}

/// The state shared by the routes of one running connector.
struct Connector {
    config: NetworkConnector,
    settings: Settings,
    inbox: InboxSender,
    board: DialBoard,
    bridges: watch::Sender<Bridges>,
    log_budget: Mutex<LogBudget>,
}

impl Connectors {
    /// `settings` are those of the connections that the connectors open.
    pub(crate) fn new(config: &Config, settings: Settings) -> Self {
        Self {
            config: Arc::new(config.clone()),
            settings,
            board: DialBoard::default(),
            tasks: JoinSet::new(),
        }
    }

    pub(crate) fn set_broker_id(&mut self, id: &str) {
        self.settings = self
            .settings
            .with_session(|session| id.clone_into(&mut session.openwire.broker_id));
    }

    /// Starts to dial and to announce. The client ports must be open.
    pub(crate) fn open(&mut self, inbox: &InboxSender) {
        for config in &self.config.network {
            let connector = Arc::new(Connector {
                config: config.clone(),
                settings: self.settings.clone(),
                inbox: inbox.clone(),
                board: self.board.clone(),
                bridges: watch::Sender::default(),
                log_budget: Mutex::default(),
            });
            match &config.uri.peers {
                Peers::Listed(groups) => {
                    for targets in groups {
                        let route = Route::new(Arc::clone(&connector), targets.clone(), None);
                        self.tasks.spawn(route.run());
                    }
                }
                Peers::Discovered(uri) => {
                    let node = Arc::clone(&self.config);
                    self.tasks
                        .spawn(discovery::run(connector, uri.clone(), node));
                }
            }
        }
        for (uri, endpoint) in announced(&self.config) {
            tracing::info!("announcing {endpoint} to {uri}");
            match uri.clone() {
                DiscoveryUri::Multicast(group) => {
                    let announce = move || multicast::announce(group.clone(), endpoint.clone());
                    self.tasks.spawn(supervise(Scope::Bridge, announce))
                }
                DiscoveryUri::ZooKeeper { servers, path } => {
                    let registry = zookeeper::registry(&self.config, servers, path);
                    self.tasks.spawn(zookeeper::announce(registry, endpoint))
                }
            };
        }
    }

    /// Drops every dialed bridge, and withdraws the announcements.
    pub(crate) async fn close(&mut self) {
        self.tasks.shutdown().await;
        self.board = DialBoard::default();
    }

    pub(crate) fn dial_status(&self) -> Vec<DialStatus> {
        self.board.snapshot()
    }

    pub(crate) fn take_panic(&mut self) -> Option<JoinError> {
        self.tasks.try_join_next()?.err()
    }
}

/// The addresses that this node announces as master, each with its discovery URI.
fn announced(config: &Config) -> impl Iterator<Item = (&DiscoveryUri, Endpoint)> {
    config.clients.iter().filter_map(|port| {
        let mut address = port.listen.advertised.clone();
        address.host.make_ascii_lowercase();
        let transport = port.transport;
        Some((port.discovery.as_ref()?, Endpoint { transport, address }))
    })
}
