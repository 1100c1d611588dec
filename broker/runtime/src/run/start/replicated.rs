//! Opens the replicated store, and replaces or resets it between two lives of a node.

mod founding;
mod join;
mod peering;
mod reachability;
mod security;
mod site_link;
mod unreadable;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use futures::FutureExt;
use replicamq_cluster::SnapshotManifest;
use replicamq_config::Config;
use replicamq_quorum::NodeId;
use replicamq_storage::Replicated;
use replicamq_store::{
    CheckpointInfo, DiskBudget, Notify, Opened, Options, Scrub, Store, SyncMode as StoreSync,
    leave_cluster_if_unused,
};
use tokio::sync::RwLock;

use self::join::Joined;
use super::{Backend, Opening, sync_mode};
use crate::admin::Monitor;
use crate::run::Process;
use crate::run::board::Board;
use crate::run::engine::Ended;
use crate::run::machine::disk_bytes;
use crate::run::rejoin::superseded;
use crate::run::supervise::observe;

/// From the end of one reading of the whole disk to the beginning of the next.
const SCRUB_EVERY: Duration = Duration::from_hours(1);

/// In place of a cluster's id, in the directory of a broker that stands alone.
pub const ALONE: &str = "standalone";

impl Backend {
    /// Sets the limits that depend on the size of the volume that holds `directory`.
    pub(in crate::run) fn fit_to_volume(&mut self, directory: &Path) {
        if let Some(budget) = disk_budget(directory) {
            self.in_flight_bytes_max = budget.in_flight_bytes();
            self.free_bytes_min = budget.block_below_bytes();
        }
    }
}

impl Process {
    pub(super) async fn open_replicated(&mut self, board: &mut Board) -> Opening {
        let (notify, wrap) = Replicated::prepare();
        let Some(opened) = self.open_readable_store(notify).await? else {
            return Ok(ControlFlow::Break(Ended::Stopped));
        };
        self.check_whole(&opened)?;
        if self.site_link.is_none() {
            self.site_link = site_link::start(&self.config).await?;
        }
        let store = Arc::new(opened.store);
        let lent = Arc::new(RwLock::new(Some(Arc::clone(&store))));
        let node = NodeId::new(&self.config.node);
        let mut backend = Backend::standalone(wrap(Arc::clone(&store)), &node);
        backend.recovered = opened.recovered;
        if let Some(cluster) = self.config.cluster.clone() {
            let joined = self.join(&cluster, (&store, &lent), &mut backend.recovered, board);
            match joined.await {
                Ok(Joined::Network(network)) => backend.network = *network,
                Ok(Joined::Stopped) => return Ok(ControlFlow::Break(Ended::Stopped)),
                Err(error) => return superseded(error).map(ControlFlow::Break),
            }
        }
        backend.fit_to_volume(&self.config.directory);
        // Waits for a checkpoint that is being made. Connections that outlive the links
        // hold on to what is lent, and find nothing.
        backend.released = async move { drop(lent.write().await.take()) }.boxed();
        Ok(ControlFlow::Continue(backend))
    }

    /// Changes the closed store as the end of the last life requires.
    pub(in crate::run) async fn prepare_next_life(&mut self, ended: Ended) -> anyhow::Result<()> {
        match ended {
            Ended::Stopped | Ended::LossAccepted => {}
            Ended::Superseded(refusal) => self.leave_cluster(refusal).await?,
            Ended::Damaged => {
                self.damaged = true;
                self.monitor.conditions().repairs.begin();
            }
            Ended::Install {
                staging,
                info,
                held,
            } => {
                let (directory, info) = (self.directory().to_owned(), checkpoint_info(&info));
                let applied = info.applied;
                tokio::task::spawn_blocking(move || {
                    replicamq_store::install(&directory, &staging, &info, held)
                })
                .await?
                .context("install the downloaded snapshot")?;
                tracing::info!(%applied, "snapshot installed");
            }
            Ended::ReplaceStore { staging, info } => self.replace_store(staging, &info).await?,
        }
        Ok(())
    }

    async fn replace_store(&self, staging: PathBuf, info: &SnapshotManifest) -> anyhow::Result<()> {
        let options = Options::new(self.directory(), &self.config.node);
        let (applied, info) = (info.applied, checkpoint_info(info));
        self.monitor.conditions().repairs.begin();
        let replace = move || replicamq_store::replace_store(&options, &staging, &info);
        let replaced = tokio::task::spawn_blocking(replace).await?;
        if replaced.context("install the downloaded snapshot")? {
            tracing::info!(%applied, "snapshot installed in place of the damaged store");
        } else {
            tracing::warn!(%applied, "snapshot discarded: the log no longer continues it");
        }
        Ok(())
    }

    /// Prepares the closed store to join a cluster again, or returns `refusal` if it has ever been used.
    async fn leave_cluster(&self, refusal: anyhow::Error) -> anyhow::Result<()> {
        let options = Options::new(self.directory(), &self.config.node);
        if !tokio::task::spawn_blocking(move || leave_cluster_if_unused(&options)).await?? {
            return Err(refusal);
        }
        tracing::warn!(
            "this node is empty, and other nodes have data: joining their cluster to resynchronize"
        );
        Ok(())
    }

    /// Tells what is missing, and goes on only where somebody can fill it.
    fn check_whole(&mut self, opened: &Opened) -> anyhow::Result<()> {
        let directory = self.config.directory.display();
        let is_log_only = opened.store.is_log_only();
        let unfilled = opened.recovered.unfilled || is_log_only;
        let dropped = opened.store.dropped_damage();
        if is_log_only || opened.damage.is_some() || dropped.is_some() {
            self.monitor.conditions().repairs.begin();
        }
        if let Some(damage) = dropped {
            tracing::warn!(
                "the log is damaged: {damage}; the store has these entries, so the log was dropped up to there. Check the disk"
            );
        }
        if is_log_only {
            let found = opened.damage.as_ref().map(|it| format!(": {it}"));
            tracing::error!(
                "the store is damaged{}; the log is intact, so this node votes and stores entries, but cannot serve clients until a snapshot has replaced the store",
                found.unwrap_or_default()
            );
        } else if let Some(damage) = &opened.damage {
            tracing::error!(
                "the store is damaged: {damage}; this node cannot vote until it has resynchronized from a master"
            );
        }
        if std::mem::take(&mut self.damaged) && !unfilled && dropped.is_none() {
            return Err(anyhow!(
                "cannot record the damage in {directory}: check the disk. If the other nodes are in sync, move the directory aside and start the node again; otherwise keep it, and see `replicamq cluster accept-loss --help`"
            ));
        }
        self.check_whose(opened.identity.cluster.as_deref())?;
        let is_alone = opened.identity.cluster.as_deref() == Some(ALONE);
        if unfilled && (self.config.cluster.is_none() || is_alone) {
            return Err(anyhow!(
                "a standalone broker has no master to resynchronize from: restore a backup of {directory}, or continue with the remaining data: replicamq cluster accept-loss --directory {directory}"
            ));
        }
        if self.config.cluster.is_none() {
            opened.store.set_cluster(ALONE)?;
        }
        Ok(())
    }

    /// A log that went on alone would diverge from its cluster, and messages would be lost without a warning.
    fn check_whose(&self, cluster: Option<&str>) -> anyhow::Result<()> {
        let directory = self.config.directory.display();
        match (&self.config.cluster, cluster) {
            (Some(_), _) | (None, None | Some(ALONE)) => Ok(()),
            (None, Some(cluster)) => Err(anyhow!(
                "directory {directory} belongs to cluster {cluster} and cannot be used by a standalone broker: set zk_address, or use another directory"
            )),
        }
    }

    async fn open_store(&self, notify: Notify) -> anyhow::Result<Opened> {
        let config = &self.config;
        let options = Options {
            directory: self.directory().to_owned(),
            expects_damage: self.damaged,
            ..store_options(config, &self.incarnation, &self.monitor)
        };
        tracing::info!(node = config.node, directory = %config.directory.display(), "opening the store");
        observe(self.mounted.as_ref()).await?;
        let opened = tokio::task::spawn_blocking(move || Store::open(options, notify)).await??;
        observe(self.mounted.as_ref()).await?;
        // A standalone broker reports its recovered messages instead, once it serves.
        if config.cluster.is_some() {
            tracing::info!(
                log_ends = %opened.recovered.last,
                applied = %opened.recovered.applied,
                promised = %opened.recovered.promised,
                "store opened"
            );
        }
        Ok(opened)
    }
}

/// Blocks while it measures the volume.
pub(in crate::run) fn store_options(
    config: &Config,
    incarnation: &str,
    monitor: &Monitor,
) -> Options {
    let mut options = Options {
        incarnation: Some(incarnation.to_owned()),
        created_unfilled: config.cluster.is_some(),
        adopts: config.cluster.is_some(),
        keeps_log: config.cluster.is_some(),
        is_shared: config.store == replicamq_config::StoreKind::Shared,
        segment_bytes: config.limits.log_segment_bytes,
        retention_bytes: config.limits.log_retention_bytes,
        retention_age: config.limits.log_retention_age,
        sync_observer: Some(Arc::clone(&monitor.syncs) as _),
        scrub: scrub(config.limits.scrub_rate),
        sync: if sync_mode(config.sync).syncs() {
            StoreSync::Disk
        } else {
            StoreSync::Memory
        },
        ..Options::new(&config.directory, &config.node)
    };
    if let Some(budget) = disk_budget(&config.directory) {
        options = budget.apply(options);
        if config.limits.is_log_retention_default {
            options.retention_bytes = options.retention_bytes.min(budget.retention_bytes());
        }
    }
    if config.limits.is_log_retention_default && config.cluster.is_none() && config.site.is_none() {
        // No replica or standby site reads this log.
        options.retention_bytes = options.retention_bytes.min(options.segment_bytes);
    }
    options
}

fn scrub(bytes_per_second: u64) -> Option<Scrub> {
    let scrub = Scrub {
        bytes_per_second,
        every: SCRUB_EVERY,
    };
    (bytes_per_second > 0).then_some(scrub)
}

/// The budget for the volume that holds a directory, or will hold it once it is created.
fn disk_budget(directory: &Path) -> Option<DiskBudget> {
    let directory = std::path::absolute(directory).ok()?;
    let existing = directory.ancestors().find(|path| path.exists())?;
    DiskBudget::of_volume(disk_bytes(existing).ok()?)
}

fn checkpoint_info(manifest: &SnapshotManifest) -> CheckpointInfo {
    let files = manifest.files.iter();
    CheckpointInfo {
        applied: manifest.applied,
        history: manifest.history.clone(),
        files: files.map(|file| (file.name.clone(), file.bytes)).collect(),
    }
}
