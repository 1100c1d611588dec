//! Publishes a node's state to its handle, and to the binary's service manager.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;

use replicamq_config::Language;
use tokio::sync::watch;

use crate::Error;
use crate::client::Connector;

/// Receives a node's progress, on the node's thread. The methods must not block.
pub trait Observer: Debug + Send + Sync {
    /// The store is open, and a cluster node has registered with ZooKeeper or waits there for other members.
    fn ready(&self);

    /// A line for operators that describes the node's state.
    fn status(&self, text: &str);
}

/// The addresses that a node has bound, with the ports that the system chose.
#[derive(Debug, Clone, Default)]
pub(crate) struct Listeners {
    pub(crate) clients: Vec<(Language, SocketAddr)>,
    /// The advertised addresses of the client ports.
    pub(crate) urls: Vec<String>,
    pub(crate) admin: Option<SocketAddr>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) listeners: Listeners,
    /// A cluster node has opened its store and begins to join.
    pub(crate) is_opened: bool,
    /// The node has been the master of a site that serves no clients.
    pub(crate) was_held_by_site: bool,
    /// Set while the node is master and accepts clients.
    pub(crate) connector: Option<Connector>,
    /// The error, if a full volume or missing storage has closed the store or kept it from opening at any time.
    pub(crate) store_closed: Option<String>,
    /// Set after the node has released its ports, its store and its runtime.
    pub(crate) outcome: Option<Result<(), Error>>,
}

impl State {
    pub(crate) fn connector(&self) -> Result<Connector, Error> {
        if let Some(outcome) = self.outcome.clone() {
            return outcome.and(Err(Error::Stopped));
        }
        self.connector.clone().ok_or(Error::NotMaster)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Progress {
    pub(crate) state: watch::Sender<State>,
    pub(crate) observer: Option<Arc<dyn Observer>>,
}

impl Progress {
    pub(crate) fn listening(&self, listeners: Listeners) {
        self.state.send_modify(|state| state.listeners = listeners);
    }

    pub(crate) fn opened(&self) {
        self.state.send_modify(|state| state.is_opened = true);
    }

    pub(crate) fn store_closed(&self, reason: &str) {
        self.status(reason);
        let reason = Some(reason.to_owned());
        self.state.send_modify(|state| state.store_closed = reason);
    }

    /// The prefix of the status tells `replicamq start` not to wait for the client ports.
    pub(crate) fn held_by_site(&self, reason: &str) {
        self.status(&format!("standby: {reason}"));
        self.state
            .send_modify(|state| state.was_held_by_site = true);
    }

    pub(crate) fn serving(&self, connector: Option<Connector>) {
        self.state.send_modify(|state| state.connector = connector);
    }

    pub(crate) fn ended(&self, outcome: Result<(), Error>) {
        self.state.send_modify(|state| {
            state.connector = None;
            state.outcome = Some(outcome);
        });
    }

    pub(crate) fn ready(&self) {
        if let Some(observer) = &self.observer {
            observer.ready();
        }
    }

    pub(crate) fn status(&self, text: &str) {
        if let Some(observer) = &self.observer {
            observer.status(text);
        }
    }
}
