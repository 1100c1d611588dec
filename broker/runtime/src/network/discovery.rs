//! Runs a route for each address that discovery finds.
//!
//! An address that is withdrawn is no longer dialed, but keeps an established bridge: a forged or lost announcement
//! must not interrupt forwarding, and a bridge detects a dead broker by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use replicamq_config::{Config, DiscoveryUri, Endpoint};
use replicamq_panics::Scope;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::board::{DialState, Entry};
use super::report::Logged;
use super::roster::ADDRESSES_MAX;
use super::route::Route;
use super::{Connector, announced, multicast, zookeeper};
use crate::base::supervise::{note, supervise};

/// Leaves room for the withdrawn addresses that still have a bridge.
const ROUTES_MAX: usize = 2 * ADDRESSES_MAX;

/// The current result of discovery.
#[derive(Debug, Clone, Default)]
pub(super) struct Found {
    pub(super) endpoints: BTreeSet<Endpoint>,
    /// Why discovery does not work; `endpoints` is then the last known result.
    pub(super) problem: Option<String>,
}

pub(super) async fn run(connector: Arc<Connector>, uri: DiscoveryUri, node: Arc<Config>) {
    let (sender, found) = watch::channel(Found::default());
    let search = async {
        match uri {
            DiscoveryUri::Multicast(group) => {
                supervise(Scope::Bridge, || {
                    multicast::listen(&group, &connector.config, &sender)
                })
                .await;
            }
            DiscoveryUri::ZooKeeper { servers, path } => {
                zookeeper::watch(zookeeper::registry(&node, servers, path), &sender).await;
            }
        }
    };
    let routes = Routes {
        connector: Arc::clone(&connector),
        own: announced(&node).map(|(_, own)| (own, None)).collect(),
        running: BTreeSet::new(),
        tasks: JoinSet::new(),
        search: None,
        logged: Logged::default(),
    };
    tokio::join!(search, routes.follow(found));
}

struct Routes {
    connector: Arc<Connector>,
    /// This node's announced addresses, which are not dialed, each with its status entry once it has been found.
    own: BTreeMap<Endpoint, Option<Entry>>,
    running: BTreeSet<Endpoint>,
    tasks: JoinSet<Endpoint>,
    /// The status of discovery itself, while it has a problem or has found nobody.
    search: Option<Entry>,
    logged: Logged,
}

impl Routes {
    async fn follow(mut self, mut found: watch::Receiver<Found>) {
        loop {
            let Found { endpoints, problem } = found.borrow_and_update().clone();
            for endpoint in endpoints {
                self.start(endpoint, &found);
            }
            self.report(problem);
            tokio::select! {
                Ok(()) = found.changed() => {}
                Some(ended) = self.tasks.join_next() => match ended {
                    Ok(endpoint) => drop(self.running.remove(&endpoint)),
                    Err(error) => note(Err(error)),
                },
            }
        }
    }

    fn start(&mut self, endpoint: Endpoint, found: &watch::Receiver<Found>) {
        let connector = &self.connector;
        if let Some(entry) = self.own.get_mut(&endpoint) {
            let (board, address) = (&connector.board, endpoint.to_string());
            entry
                .get_or_insert_with(|| board.add(&connector.config, address, DialState::OwnBroker));
        } else if self.running.len() < ROUTES_MAX && self.running.insert(endpoint.clone()) {
            let targets = vec![endpoint.clone().into()];
            let route = Route::new(Arc::clone(connector), targets, Some(found.clone()));
            self.tasks.spawn(async {
                route.run().await;
                endpoint
            });
        }
    }

    fn report(&mut self, problem: Option<String>) {
        let (board, config) = (&self.connector.board, &self.connector.config);
        match &problem {
            Some(problem) if self.logged.is_new(problem) => tracing::warn!(
                "network connector {} cannot discover brokers at {} and keeps trying: {problem}",
                config.options.name,
                config.uri
            ),
            Some(_) => {}
            None => self.logged = Logged::default(),
        }
        let state = match problem {
            Some(_) => DialState::Failed,
            None if self.running.is_empty() => DialState::Searching,
            None => return self.search = None,
        };
        let add = || board.add(config, String::new(), state);
        self.search.get_or_insert_with(add).update(|status| {
            (status.state, status.error) = (state, problem.unwrap_or_default());
        });
    }
}
