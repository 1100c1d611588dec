//! The lock and the roster of a shared directory.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, anyhow, bail};
use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_config::Config;
use replicamq_quorum::NodeId;
use replicamq_storage::shared::{self, MasterLock, Shared};
use replicamq_storage::{Mounted, Roster, is_volume_full};
use replicamq_store::{DiskError, OpenError, Options, Store};
use tokio::task::spawn_blocking;

use super::{Attempt, Lock, Parts, Registry};
use crate::admin::Monitor;
use crate::run::Process;
use crate::run::machine::disk_bytes;
use crate::run::start::Backend;
use crate::run::start::replicated::{ALONE, store_options};

/// The name under which a new shared directory is recorded, since it belongs to no one node.
const OWNER: &str = "shared";

struct DirectoryLock {
    contender: Arc<Contender>,
    /// Kept while a previous master is still closing the store.
    held: Option<Arc<MasterLock>>,
    is_usable: bool,
}

/// Its methods block.
struct Contender {
    config: Config,
    mounted: Mounted,
    process: String,
    monitor: Arc<Monitor>,
}

struct DirectoryRegistry(Arc<Mutex<shared::Registry>>);

pub(super) fn parts(process: &Process) -> Parts {
    let contender = Contender {
        config: process.config.clone(),
        mounted: process.mounted.clone().expect("the store has a directory"),
        process: process.incarnation.clone(),
        monitor: Arc::clone(&process.monitor),
    };
    let lock = DirectoryLock {
        is_usable: contender.mounted.is_reopened,
        contender: Arc::new(contender),
        held: None,
    };
    let lease = process.config.intervals.lease;
    let registry = shared::Registry::new(process.directory(), &process.incarnation, lease);
    let registry = DirectoryRegistry(Arc::new(Mutex::new(registry)));
    (Box::new(lock), Box::new(registry))
}

impl Lock for DirectoryLock {
    fn attempt(&mut self) -> BoxFuture<'_, anyhow::Result<Attempt>> {
        async {
            let (contender, held) = (Arc::clone(&self.contender), self.held.take());
            let take = move || contender.take(held);
            let directory = self.contender.config.directory.display();
            let lock = match spawn_blocking(take).await?? {
                Ok(lock) => lock,
                Err(error) if is_volume_full(&error) => {
                    let text = format!("cannot lock {directory}: {error}");
                    return Err(std::io::Error::new(error.kind(), text).into());
                }
                Err(error) if self.is_usable => {
                    return Ok(Attempt::Obstructed(format!("cannot lock {directory}: {error}")));
                }
                Err(error) => bail!(
                    "cannot lock {directory}: {error}. This user must be able to write there, and the file system must support locks"
                ),
            };
            self.is_usable = true;
            let Some(lock) = lock else {
                return Ok(Attempt::Held);
            };
            let (contender, held) = (Arc::clone(&self.contender), Arc::clone(&lock));
            let attempt = spawn_blocking(move || contender.open(&held)).await??;
            if matches!(attempt, Attempt::Obstructed(_)) {
                self.held = Some(lock);
            }
            Ok(attempt)
        }
        .boxed()
    }

    fn is_usable(&self) -> bool {
        self.is_usable
    }
}

/// `None` while another broker holds the lock.
type Taken = std::io::Result<Option<Arc<MasterLock>>>;

impl Contender {
    /// The outer error says that the directory is lost.
    fn take(&self, held: Option<Arc<MasterLock>>) -> Result<Taken, DiskError> {
        let Self { mounted, .. } = self;
        let held = held.filter(|held| held.verify().is_ok());
        if mounted.is_remembered() {
            mounted.anchor.verify()?;
        } else {
            mounted.observe()?;
        }
        Ok(match held {
            Some(held) => Ok(Some(held)),
            None => MasterLock::try_take(&mounted.anchor, &self.process).map(|it| it.map(Arc::new)),
        })
    }

    fn open(&self, lock: &Arc<MasterLock>) -> anyhow::Result<Attempt> {
        let Self {
            config, mounted, ..
        } = self;
        mounted.observe()?;
        let directory = &config.directory;
        // Opening the store reports a directory that cannot be read.
        let owner = replicamq_store::owner(mounted.anchor.path()).ok().flatten();
        let options = Options {
            directory: mounted.anchor.path().to_owned(),
            node: owner.unwrap_or_else(|| OWNER.to_owned()),
            // Network file systems do not all keep direct and buffered writes to one file coherent.
            direct_writes: false,
            ..store_options(config, &self.process, &self.monitor)
        };
        let (notify, wrap) = Shared::prepare(lock, config.intervals.lease);
        let opened = match Store::open(options, notify) {
            Ok(opened) => opened,
            Err(error) => {
                return match holder(&error) {
                    Some(holder) => Ok(Attempt::Obstructed(format!(
                        "{} is in use by {holder}, which is not the master of this group",
                        directory.display()
                    ))),
                    None if error.is_unreadable() => {
                        Err(anyhow!("{error}; {}", damaged(directory)))
                    }
                    None => Err(error.into()),
                };
            }
        };
        if let Some(cluster) = opened.identity.cluster.filter(|cluster| cluster != ALONE) {
            bail!(
                "directory {} belongs to cluster {cluster} and cannot be shared: use another shared_directory",
                directory.display()
            );
        }
        if opened.recovered.unfilled {
            let cause = opened
                .damage
                .map(|damage| format!("the store is damaged: {damage}"));
            let cause = cause.unwrap_or_else(|| "the store is damaged".to_owned());
            bail!("{cause}; {}", damaged(directory));
        }
        opened.store.set_cluster(ALONE)?;
        mounted.observe()?;
        let storage = wrap(opened.store).context("watch the lock files")?;
        let mut backend = Backend::standalone(storage, &NodeId::new(&config.node));
        backend.recovered = opened.recovered;
        backend.capacity_bytes = Some(disk_bytes(directory)?);
        backend.fit_to_volume(directory);
        Ok(Attempt::Acquired(Box::new(backend)))
    }
}

/// The process that has the store open, if that is why it cannot be opened.
fn holder(error: &OpenError) -> Option<String> {
    match error {
        OpenError::Locked { holder, .. } => Some(format!("process {}", holder.escape_debug())),
        OpenError::StillWritten { .. } => Some("a former master".to_owned()),
        // Its generation cannot be deleted while it creates files there.
        OpenError::Disk(disk) if disk.error.kind() == std::io::ErrorKind::DirectoryNotEmpty => {
            Some("a former master".to_owned())
        }
        // RocksDB's own lock still holds if both of the broker's lock files were removed.
        OpenError::Store { reason, .. }
            if reason.contains("/LOCK: ") && reason.contains("lock") =>
        {
            Some("another process".to_owned())
        }
        _ => None,
    }
}

fn damaged(directory: &Path) -> String {
    let directory = directory.display();
    format!(
        "a shared directory has no second copy: stop all brokers, and restore a backup of {directory} or continue with the remaining data: replicamq cluster accept-loss --directory {directory}"
    )
}

impl DirectoryRegistry {
    fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut shared::Registry) -> std::io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, anyhow::Result<T>> {
        let registry = Arc::clone(&self.0);
        let work = move || work(&mut registry.lock().unwrap_or_else(PoisonError::into_inner));
        async { Ok(spawn_blocking(work).await??) }.boxed()
    }
}

impl Registry for DirectoryRegistry {
    fn announce(&mut self, text: String) -> BoxFuture<'_, anyhow::Result<Roster>> {
        self.blocking(move |registry| registry.announce(&text))
    }

    fn leave(&mut self) -> BoxFuture<'_, anyhow::Result<()>> {
        self.blocking(shared::Registry::leave)
    }
}
