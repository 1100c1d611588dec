//! Registers a node and its store with ZooKeeper, and opens the replication port.

mod newcomer;

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, anyhow};
use replicamq_cluster::{
    Checkpoint, CheckpointSource, LinkConfig, Links, Membership, MembershipConfig, MembershipEvent,
    Past, RefusedMembership, Standing,
};
use replicamq_config::{self as config, Cluster, Secret};
use replicamq_core::KEYSPACE_FORMAT;
use replicamq_quorum::{Epoch, NodeId, Position, Recovered};
use replicamq_storage::shown;
use replicamq_store::{
    Aside, BATCH_BYTES_MAX, Store, outgoing_directory, staging_directory, verify,
};
use tokio::sync::{RwLock, mpsc};
use tonic::service::Routes;

use self::newcomer::Newcomer;
use super::checkpoint_info;
use super::founding::Founding;
use super::security::link_tls;
use crate::base::zookeeper::{keeper_security, zk_address};
use crate::run::board::Board;
use crate::run::engine::stopped;
use crate::run::network::{ClusterNetwork, Network};
use crate::run::{Process, bind};

/// News from ZooKeeper that wait for the node loop.
const MEMBERSHIP_EVENTS_MAX: usize = 64;

/// A message from a master: the largest batch, and what surrounds it.
const MESSAGE_BYTES_MAX: usize = BATCH_BYTES_MAX + (1 << 20);

/// The store for those who come over the network, until it is taken back.
type Lent = Arc<RwLock<Option<Arc<Store>>>>;

/// What joining the cluster came to.
pub(super) enum Joined {
    Stopped,
    Network(Box<Network>),
}

impl Process {
    /// Registers with ZooKeeper, waiting for it as long as it takes, and opens
    /// the replication port.
    pub(super) async fn join(
        &mut self,
        cluster: &Cluster,
        (store, lent): (&Store, &Lent),
        recovered: &mut Recovered,
        board: &mut Board,
    ) -> anyhow::Result<Joined> {
        let (sender, mut membership_events) = mpsc::channel(MEMBERSHIP_EVENTS_MAX);
        drop(self.reloads.digest.clone().wait_for(Option::is_some).await);
        let mut config = self.membership_config(cluster, store, recovered);
        let founding = Founding::begin(&mut config, store, recovered)?;
        let token = revealed(self.config.security_token.as_ref());
        let tls = cluster.tls.as_ref().map(link_tls).transpose()?;
        let newcomer = Newcomer::begin(&mut config, store, token.as_deref(), tls.clone())?;
        let membership = Membership::start(config, sender);
        let (id, standing) = match self
            .registration(cluster, (&membership, &mut membership_events), board)
            .await?
        {
            Some(Ok(registered)) => registered,
            Some(Err(refused)) if founding.is_some() => {
                return Err(Founding::abandon(refused, store, &self.config.directory));
            }
            Some(Err(refused)) => return Err(newcomer.refuse(refused, store)),
            None => {
                membership.stop().await;
                return Ok(Joined::Stopped);
            }
        };
        self.has_joined = true;
        if let Some(founding) = founding {
            founding.complete(store, standing, recovered)?;
        }
        settle(standing, (store, &self.config.directory), recovered)?;
        store.set_cluster(&id)?;
        membership.confirm_joins(store.record_join(earlier_joins(standing))?);
        if !(recovered.unfilled || recovered.filling) {
            membership.confirm_filled();
        }
        let bind = bind::replication(&cluster.replication, cluster.bind_is_default).await?;
        let config = LinkConfig {
            cluster: id.clone(),
            node: NodeId::new(&self.config.node),
            incarnation: self.incarnation.clone(),
            token,
            secondary_token: revealed(self.config.secondary_token.as_ref()),
            is_token_optional: self.config.accepts_peers_without_token,
            tls,
            bind,
            message_bytes_max: MESSAGE_BYTES_MAX,
            snapshot_rate: NonZeroU64::new(self.config.limits.snapshot_rate),
        };
        let outgoing = outgoing_directory(self.directory());
        let checkpoints = checkpoints(Arc::clone(lent), outgoing.clone())
            .with_context(|| format!("prepare {}", shown(outgoing.display())))?;
        let (links, link_events) = Links::start(config, checkpoints, Routes::default())?;
        tracing::info!(cluster = id, address = %links.address(), "listening for replication");
        self.start_peering(&links);
        board.cluster(id);
        Ok(Joined::Network(Box::new(Network::Cluster(Box::new(
            ClusterNetwork {
                processes: BTreeMap::new(),
                links,
                link_events,
                membership,
                membership_events,
                connected: true,
                session_timeout: Duration::ZERO,
                staging: staging_directory(self.directory()),
                verify: |staged, manifest| Ok(verify(staged, &checkpoint_info(manifest))?),
                next: None,
            },
        )))))
    }

    fn start_peering(&self, links: &Links) {
        let exchange = super::peering::Exchange {
            monitor: Arc::clone(&self.monitor),
            authenticator: links
                .peering()
                .is_confidential()
                .then(|| Arc::clone(&self.authenticator)),
        };
        exchange.start(&links.peering());
    }

    /// Answers operators until ZooKeeper has registered or refused the node. `None` if it is told to stop first.
    async fn registration(
        &mut self,
        cluster: &Cluster,
        (membership, events): (&Membership, &mut mpsc::Receiver<MembershipEvent>),
        board: &mut Board,
    ) -> anyhow::Result<Option<Result<(String, Standing), RefusedMembership>>> {
        let for_zookeeper = format!("waiting for ZooKeeper at {}", zk_address(cluster));
        let mut for_members: Option<String> = None;
        self.progress.status(&for_zookeeper);
        self.progress.opened();
        loop {
            // Every arm only waits on a channel.
            let event = tokio::select! {
                () = stopped(&mut self.stop) => return Ok(None),
                Some(asked) = self.asked.recv() => {
                    self.monitor.conditions().observe_zookeeper(membership, false);
                    match &for_members {
                        Some(reason) => board.answer_founding(asked, reason),
                        None => board.answer_waiting(asked, &for_zookeeper),
                    }
                    continue;
                }
                event = events.recv() => event.context("the ZooKeeper session ended")?,
            };
            for_members = match event {
                MembershipEvent::Joined { cluster, standing } => {
                    return Ok(Some(Ok((cluster, standing))));
                }
                MembershipEvent::Refused(refused) => return Ok(Some(Err(refused))),
                MembershipEvent::Waiting(reason) => {
                    if for_members.is_none() {
                        // `systemctl start` must return, or nodes that are started in turn would wait forever.
                        self.progress.ready();
                    }
                    Some(reason)
                }
                MembershipEvent::Size(size) => {
                    if let Some(cluster) = &mut self.config.cluster {
                        cluster.replicas = u32::try_from(size)?;
                    }
                    None
                }
                _ => None,
            };
            self.progress
                .status(for_members.as_ref().unwrap_or(&for_zookeeper));
        }
    }

    fn membership_config(
        &self,
        cluster: &Cluster,
        store: &Store,
        recovered: &Recovered,
    ) -> MembershipConfig {
        let config = &self.config;
        let identity = store.identity();
        let authority = |listen: &Option<config::Listen>| {
            listen
                .as_ref()
                .map_or_else(String::new, |listen| listen.advertised.authority())
        };
        MembershipConfig {
            address: zk_address(cluster),
            path: cluster.zk_path.clone(),
            password: cluster.zk_password.as_ref().map(|p| p.reveal().to_owned()),
            session_timeout: cluster.zk_session_timeout,
            replicas: cluster.replicas as usize,
            adopts_size: cluster.adopts_size,
            access: self.reloads.digest.borrow().clone(),
            voters: recovered.voter_sets.last().cloned(),
            members: cluster
                .members
                .iter()
                .map(|name| NodeId::new(name))
                .collect(),
            is_empty: recovered.last == Position::default()
                && !recovered.filling
                && Aside::of(&config.directory).is_ok_and(|aside| aside.damaged_bytes == 0),
            node: NodeId::new(&config.node),
            incarnation: self.incarnation.clone(),
            predecessors: store.predecessors().to_vec(),
            store: identity.store,
            past: past(store, recovered),
            is_filling: recovered.filling,
            lacks_store: store.is_log_only(),
            cluster: identity.cluster,
            weight: cluster.weight,
            replication_address: cluster.replication.advertised.authority(),
            client_addresses: config.client_addresses(),
            admin_address: authority(&config.admin),
            keyspace_format: KEYSPACE_FORMAT,
            is_rejoining: self.has_joined,
            security: keeper_security(&cluster.zk_security),
            replication_tls: cluster.tls.as_ref().map(|tls| tls.mode.to_string()),
            admin_tls: config.admin_tls,
        }
    }
}

/// The joins that ZooKeeper has recorded beyond those of an outdated directory.
fn earlier_joins(standing: Standing) -> u64 {
    match standing {
        Standing::Outdated(past) => past.joins,
        Standing::New | Standing::Known | Standing::Unfilled => 0,
    }
}

fn revealed(secret: Option<&Secret>) -> Option<String> {
    secret.map(|secret| secret.reveal().to_owned())
}

/// What ZooKeeper knows of this store decides whether it counts.
fn settle(
    standing: Standing,
    (store, directory): (&Store, &Path),
    recovered: &mut Recovered,
) -> anyhow::Result<()> {
    match standing {
        // Nobody ever counted on what this node promised: empty is all it should be.
        Standing::New
            if recovered.unfilled
                && recovered.last == Position::default()
                && recovered.promised == Epoch(0) =>
        {
            store.mark_filled()?;
            recovered.unfilled = false;
        }
        // It lost its IDENTITY, or this would have shown before.
        Standing::New if recovered.unfilled => {
            return Err(anyhow!(
                "this node is new to the cluster, but its directory contains entries of unknown origin, up to {}: check zk_path and directory. They may be the only copy of their messages, so keep this directory and give the node another one",
                recovered.last
            ));
        }
        Standing::Unfilled if !recovered.filling => {
            tracing::warn!(
                directory = %directory.display(),
                "ZooKeeper has a different store registered for this node; it will resynchronize from the master before it votes"
            );
            store.mark_unfilled()?;
            recovered.unfilled = true;
        }
        Standing::Outdated(past) if !recovered.filling && !recovered.unfilled => {
            tracing::error!(
                directory = %directory.display(),
                "this data directory is outdated: it has {}, but this node previously had {past}. Was a backup restored? The node will resynchronize from the master before it votes. Keep the directory until then. To restore a backup, restore the whole cluster",
                self::past(store, recovered)
            );
            store.mark_unfilled()?;
            recovered.unfilled = true;
        }
        Standing::New | Standing::Known | Standing::Unfilled | Standing::Outdated(_) => {}
    }
    Ok(())
}

fn past(store: &Store, recovered: &Recovered) -> Past {
    Past {
        held: recovered.last,
        promised: recovered.promised,
        joins: store.identity().joins,
    }
}

/// Makes checkpoints for replicas, each in a directory of its own that goes
/// when the transfer is over.
fn checkpoints(lent: Lent, directory: PathBuf) -> io::Result<CheckpointSource> {
    // A process that ended in mid-transfer may have left some.
    match std::fs::remove_dir_all(&directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    DirBuilder::new()
        .mode(replicamq_store::SUBDIRECTORY_MODE)
        .create(&directory)?;
    let number = AtomicU64::new(0);
    let asked = Mutex::new(BTreeMap::new());
    Ok(Arc::new(move |replica, epoch| {
        // On a thread that may block, for as long as the store is needed.
        let store = lent.blocking_read();
        let store = store.as_ref().ok_or("the node is stopping")?;
        let before = asked
            .lock()
            .expect("nobody panics while holding it")
            .insert(replica.clone(), epoch);
        if before == Some(epoch) {
            // It had no use for the last one. Perhaps that was rotten, as our store is then.
            store.verify_now();
        }
        let number = number.fetch_add(1, Ordering::Relaxed);
        let directory = directory.join(number.to_string());
        let pin = (Outgoing(directory.clone()), store.hold_log(replica));
        let info = store
            .checkpoint(&directory)
            .map_err(|error| error.to_string())?;
        Ok(Checkpoint {
            directory,
            applied: info.applied,
            history: info.history,
            pin: Box::new(pin),
        })
    }))
}

/// Removes a checkpoint that nobody reads any more.
struct Outgoing(PathBuf);

impl Drop for Outgoing {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0)
            && !matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            )
        {
            tracing::warn!(directory = %shown(self.0.display()), "cannot remove a snapshot: {error}");
        }
    }
}
