//! Keeps the process running while its store cannot be open: when the storage is missing, or its volume is full.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use replicamq_quorum::NodeId;
use replicamq_storage::{Found, Mount, Mounted};
use replicamq_transport::clock;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Process;
use super::engine::stopped;
use super::full_volume::{Retry, full_volume_reason};
use crate::admin::{Closure, Readiness};
use crate::listener::Reserved;

/// The time before each attempt to reopen a directory that was lost.
const REOPEN_INTERVAL: Duration = Duration::from_millis(100);

impl Process {
    /// The path through which the store's files are reached.
    pub(super) fn directory(&self) -> &Path {
        let mounted = self.mounted.as_ref();
        mounted.map_or(&self.config.directory, |mounted| mounted.anchor.path())
    }

    /// Runs the node until it is told to stop, or fails for another reason than its storage.
    pub(super) async fn supervise(&mut self, ports: &mut Vec<Reserved>) -> anyhow::Result<()> {
        let mount = Mount::of(&self.config);
        let mut retry = Retry::default();
        let port_count = ports.len();
        while !*self.stop.borrow() {
            let Err(error) = Box::pin(self.mount_and_live(mount.as_ref(), ports)).await else {
                break;
            };
            // A node that has lost its client ports could never serve again.
            if ports.len() != port_count {
                return Err(error);
            }
            if let Some(loss) = self.loss().await? {
                tracing::warn!("{loss}; the store was closed without changing its files");
                self.damaged = false;
                sleep(REOPEN_INTERVAL).await;
                continue;
            }
            let Some(reason) = full_volume_reason(&error) else {
                return Err(error);
            };
            tracing::error!("{reason}. The store is closed, and reopens when there is free space");
            let (config, mounted) = (self.config.clone(), self.mounted.clone());
            let space = retry.until_space(&config, mounted.map(|mounted| mounted.anchor));
            let waited = self.stay_closed(Closure::VolumeFull, &reason, space).await;
            if waited.transpose()?.is_some() {
                tracing::info!("reopening the store");
            }
        }
        Ok(())
    }

    /// Why the directory or its lock is lost, which explains any error of the store.
    async fn loss(&self) -> anyhow::Result<Option<String>> {
        let anchor = self.mounted.as_ref().map(|mounted| mounted.anchor.clone());
        let verify = move || {
            let anchor = anchor.filter(|anchor| anchor.verify().is_err())?;
            anchor.loss().map(str::to_owned)
        };
        Ok(spawn_blocking(verify).await?)
    }

    async fn mount_and_live(
        &mut self,
        mount: Option<&Arc<Mount>>,
        ports: &mut Vec<Reserved>,
    ) -> anyhow::Result<()> {
        let is_open = |mounted: &Mounted| mounted.anchor.loss().is_none();
        if let Some(mount) = mount
            && !self.mounted.as_ref().is_some_and(is_open)
        {
            // While the revoked anchor is kept, `Mount::anchor` returns it.
            let _revoked = self.mounted.take();
            let Some(mounted) = self.wait_for_storage(mount).await? else {
                return Ok(());
            };
            self.mounted = Some(mounted);
        }
        self.live_all(ports).await
    }

    /// `None` if the broker is told to stop first.
    async fn wait_for_storage(&mut self, mount: &Arc<Mount>) -> anyhow::Result<Option<Mounted>> {
        let open = || {
            let mount = Arc::clone(mount);
            spawn_blocking(move || mount.open())
        };
        let reason = match open().await?? {
            Found::Mounted(mounted) => return Ok(Some(mounted)),
            Found::Missing(reason) => reason,
        };
        tracing::error!("{reason}");
        let back = async {
            loop {
                sleep(REOPEN_INTERVAL).await;
                if let Found::Mounted(mounted) = open().await?? {
                    tracing::info!("the storage is back");
                    return Ok(mounted);
                }
            }
        };
        let waited = self.stay_closed(Closure::StorageMissing, &reason, back);
        waited.await.transpose()
    }

    /// Answers operators until `wait` ends. `None` if the broker is told to stop first.
    async fn stay_closed<T>(
        &mut self,
        closure: Closure,
        reason: &str,
        wait: impl Future<Output = T>,
    ) -> Option<T> {
        self.progress.store_closed(reason);
        let board = self.board(&NodeId::new(&self.config.node));
        let report = |readiness| {
            self.monitor
                .vitals()
                .report(readiness, clock::monotonic_ms());
        };
        report(Readiness::Closed(closure));
        let mut wait = pin!(wait);
        loop {
            tokio::select! {
                () = stopped(&mut self.stop) => return None,
                Some(asked) = self.asked.recv() => board.answer_closed(asked, closure, reason, &self.config),
                outcome = &mut wait => {
                    report(Readiness::Starting);
                    return Some(outcome);
                }
            }
        }
    }
}

/// Calls [`Mounted::observe`], if the store has a directory.
#[cfg(any(feature = "rocksdb", feature = "sql"))]
pub(super) async fn observe(mounted: Option<&Mounted>) -> anyhow::Result<()> {
    if let Some(mounted) = mounted.cloned() {
        spawn_blocking(move || mounted.observe()).await??;
    }
    Ok(())
}
