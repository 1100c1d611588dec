//! What becomes of a node whose disk cannot be trusted: it is filled again if others can do that, and if they can
//! do without its copy meanwhile.

use std::time::Duration;

use anyhow::Context;
use replicamq_cluster::{ClusterView, KeeperAccess, OperateError, Operator};
use replicamq_quorum::{Event as QuorumEvent, NodeId, majority};
use replicamq_store::{FatalError, OpenError, Opened, StoreEvent, give_up};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::run::Process;
use crate::run::engine::{Engine, stopped};
use crate::run::network::Network;
use replicamq_config::{Address, Cluster, Secret};
use replicamq_transport::clock;

/// Between two attempts to reach `ZooKeeper`.
const KEEPER_PAUSE: Duration = Duration::from_secs(1);

/// A master hears within two heartbeats what its replicas hold.
const REPAIRABLE_AFTER_MS: u64 = 1_000;

impl Process {
    /// A store with a sector that cannot be read is given up if the others do without it: a master fills it again.
    /// None if the node was told to stop meanwhile.
    pub(super) async fn open_readable_store(
        &mut self,
        events: mpsc::Sender<StoreEvent>,
    ) -> anyhow::Result<Option<Opened>> {
        let error = match self.open_store(events.clone()).await {
            Err(error) => error,
            Ok(opened) => return Ok(Some(opened)),
        };
        let is_unreadable = error
            .downcast_ref::<OpenError>()
            .is_some_and(OpenError::is_unreadable);
        if !is_unreadable {
            return Err(error);
        }
        let Some(cluster) = &self.config.cluster else {
            let directory = self.config.directory.display();
            return Err(error.context(format!(
                "a standalone broker has no master to resynchronize from: restore a backup of {directory}, or continue with the readable data: replicamq cluster accept-loss --salvage --directory {directory}"
            )));
        };
        tracing::error!("{error:#}; checking whether this node can resynchronize from other nodes");
        let own = NodeId::new(&self.config.node);
        // Both arms only wait, or look.
        let others_lead = tokio::select! {
            () = stopped(&mut self.stop) => return Ok(None),
            others_lead = others_lead(cluster, &own) => others_lead,
        };
        match others_lead {
            Ok(true) => {}
            Ok(false) => {
                return Err(error.context(
                    "cannot resynchronize: the other nodes have no master with an in-sync quorum",
                ));
            }
            Err(unknown) => {
                return Err(error.context(format!(
                    "cannot determine whether this node can resynchronize: {unknown}"
                )));
            }
        }
        let directory = self.config.directory.clone();
        tokio::task::spawn_blocking(move || give_up(&directory))
            .await?
            .context("mark the store for resynchronization")?;
        self.open_store(events).await.map(Some)
    }
}

/// The parameters for a connection to the cluster's ZooKeeper.
pub fn keeper_access(cluster: &Cluster, timeout: Duration) -> KeeperAccess {
    let servers: Vec<String> = cluster.zk_servers.iter().map(Address::authority).collect();
    let password = cluster.zk_password.as_ref().map(Secret::reveal);
    KeeperAccess {
        address: servers.join(","),
        path: cluster.zk_path.clone(),
        password: password.map(str::to_owned),
        timeout,
    }
}

/// Whether there is a master that can fill this node again. What nodes that died said of themselves stays for as long as
/// their sessions, which begin anew with `ZooKeeper`.
async fn others_lead(cluster: &Cluster, own: &NodeId) -> Result<bool, OperateError> {
    let access = keeper_access(cluster, cluster.zk_session_timeout);
    let session_timeout = loop {
        match Operator::connect(access.clone()).await {
            Ok(operator) => break operator.session_timeout(),
            Err(error) => tracing::warn!("waiting for ZooKeeper: {error}"),
        }
        sleep(KEEPER_PAUSE).await;
    };
    sleep(2 * session_timeout).await;
    let view = Operator::connect(access).await?.view().await?;
    Ok(can_fill(&view, own))
}

/// Whether a master leads without this node, and with a quorum of whole ones.
fn can_fill(view: &ClusterView, own: &NodeId) -> bool {
    let others = view.places.iter().filter(|place| place.node != *own);
    let whole: Vec<_> = others
        .filter(|place| place.filled && place.role.is_some())
        .collect();
    whole.len() >= majority(view.replicas)
        && whole
            .iter()
            .any(|place| place.role.as_deref() == Some("master"))
}

impl Engine {
    /// A master that was just elected has yet to hear that its replicas hold everything, and could fill it.
    pub(super) fn on_fatal(&mut self, error: FatalError) -> anyhow::Result<()> {
        let may_wait = self.fatal.is_none() && error.unreadable().is_some();
        if may_wait && !self.node.quorum().is_dispensable() {
            self.fatal = Some((clock::monotonic_ms() + REPAIRABLE_AFTER_MS, error));
            return Ok(());
        }
        Err(self.last_words(error))
    }

    pub(super) fn end_if_fatal(&mut self) -> anyhow::Result<()> {
        let is_due = |until_ms: u64| {
            self.node.quorum().is_dispensable() || clock::monotonic_ms() >= until_ms
        };
        match self.fatal.take_if(|(until_ms, _)| is_due(*until_ms)) {
            Some((_, error)) => Err(self.last_words(error)),
            None => Ok(()),
        }
    }

    fn last_words(&self, error: FatalError) -> anyhow::Error {
        let cure = match self.network {
            Network::Standalone { .. } if error.unreadable().is_some() => {
                "; a standalone broker can continue with the readable data: see replicamq cluster accept-loss --help"
            }
            Network::Standalone { .. } | Network::Cluster(_) => "",
        };
        let error = self.repairable(error);
        let context = format!("fatal storage error{cure}");
        anyhow::Error::new(error).context(context)
    }

    /// A sector that cannot be read is damage, too, and noted as such if a master can fill this node
    /// again. Otherwise the next start may yet find it readable.
    fn repairable(&self, error: FatalError) -> FatalError {
        match error.unreadable() {
            Some(damage) if self.node.quorum().is_dispensable() => {
                self.store.note_damage();
                damage
            }
            Some(_) | None => error,
        }
    }

    /// What nobody has needed yet is rotten. That is better than nothing: the node goes on until the others can
    /// do without it.
    pub(super) fn on_rotten(&mut self, error: FatalError) {
        tracing::error!(
            "scrub found corruption: {error}; this copy stays in use until the other nodes can do without it, so make sure that all of them are running. Until then the store is not compacted and will grow. On a standalone broker, make a backup and restore it on a healthy disk"
        );
        self.store.keep_rotten(true);
        self.rotten = Some(error);
        self.on_quorum(QuorumEvent::Rotten);
    }

    pub(super) fn give_up_copy(&mut self) -> anyhow::Result<()> {
        let Some(error) = self.rotten.take() else {
            return Ok(());
        };
        self.store.note_damage();
        Err(anyhow::Error::new(error).context("scrub found corruption"))
    }
}
