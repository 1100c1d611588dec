//! Opens a store that has an unreadable sector, by giving it up if other nodes can resynchronize it.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use replicamq_cluster::{ClusterView, OperateError, Operator};
use replicamq_config::{Cluster, MemberRole};
use replicamq_quorum::{NodeId, majority};
use replicamq_store::{Notify, OpenError, Opened, give_up, give_up_tables};
use tokio::time::sleep;

use crate::base::zookeeper::keeper_access;
use crate::run::Process;
use crate::run::engine::stopped;

/// Between two attempts to reach `ZooKeeper`.
const KEEPER_PAUSE: Duration = Duration::from_secs(1);

impl Process {
    /// A store with a sector that cannot be read is given up if the others do without it: a master fills it again.
    /// None if the node was told to stop meanwhile.
    pub(super) async fn open_readable_store(
        &mut self,
        notify: Notify,
    ) -> anyhow::Result<Option<Opened>> {
        let error = match self.open_store(Arc::clone(&notify)).await {
            Err(error) => error,
            Ok(opened) => return Ok(Some(opened)),
        };
        let cause = error.downcast_ref::<OpenError>();
        if !cause.is_some_and(OpenError::is_unreadable) {
            return Err(error);
        }
        let spares_log = matches!(cause, Some(OpenError::Store { .. }));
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
            others_lead = others_lead(cluster, &own, spares_log) => others_lead,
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
        let directory = self.directory().to_owned();
        let give_up = if spares_log { give_up_tables } else { give_up };
        tokio::task::spawn_blocking(move || give_up(&directory))
            .await?
            .context("mark the store for resynchronization")?;
        self.open_store(notify).await.map(Some)
    }
}

/// Whether there is a master that can fill this node again. What nodes that died said of themselves stays for as long as
/// their sessions, which begin anew with `ZooKeeper`.
async fn others_lead(
    cluster: &Cluster,
    own: &NodeId,
    spares_log: bool,
) -> Result<bool, OperateError> {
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
    Ok(can_fill(&view, own, spares_log))
}

/// Whether a master leads without this node, and with a quorum of whole ones. If this node keeps its log and so its
/// vote, one whole node is enough.
fn can_fill(view: &ClusterView, own: &NodeId, spares_log: bool) -> bool {
    let others = view.places.iter().filter(|place| place.node != *own);
    let whole: Vec<_> = others
        .filter(|place| place.filled && place.role.is_some())
        .collect();
    if spares_log {
        return !whole.is_empty();
    }
    whole.len() >= majority(view.replicas)
        && whole
            .iter()
            .any(|place| place.role.as_deref().map(MemberRole::parse) == Some(MemberRole::Master))
}
