//! Adds the sizes of the data directory's other contents to a status.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use replicamq_config::Config;
use replicamq_panics::inherit;
use replicamq_proto::admin::v1 as wire;
use replicamq_store::Aside;
use tokio::sync::Semaphore;

use super::DiskSpace;

/// How long a disk has to tell what lies on it; less than a tool waits for an answer.
const LOOK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct DataDirectory {
    directory: PathBuf,
    /// Whoever holds it looks at the directory: a disk that hangs takes one thread, not all.
    looking: Arc<Semaphore>,
}

impl DataDirectory {
    pub(super) fn of(config: &Config) -> Option<Self> {
        config.uses_directory().then(|| Self {
            directory: config.directory.clone(),
            looking: Arc::new(Semaphore::new(1)),
        })
    }

    pub(super) async fn add_to(&self, status: &mut wire::StatusResponse) {
        match self.aside().await {
            Ok(aside) => fill_aside(status, aside),
            Err(why) if status.incomplete.is_empty() => status.incomplete = why,
            Err(_) => {}
        }
    }

    /// What lies in the directory beside log and store.
    async fn aside(&self) -> Result<Aside, String> {
        let look = |directory: &Path| Aside::of(directory).map_err(|error| error.to_string());
        self.inspect(look).await
    }

    pub(super) async fn space(&self) -> Option<DiskSpace> {
        let look =
            |directory: &Path| rustix::fs::statvfs(directory).map_err(|error| error.to_string());
        let disk = self.inspect(look).await.ok()?;
        Some(DiskSpace {
            size_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        })
    }

    async fn inspect<T: Send + 'static>(
        &self,
        look: fn(&Path) -> Result<T, String>,
    ) -> Result<T, String> {
        let looked = async {
            let looking = Arc::clone(&self.looking).acquire_owned().await;
            let looking = looking.map_err(|closed| closed.to_string())?;
            let directory = self.directory.clone();
            let look = move || {
                let found = look(&directory);
                drop(looking);
                found
            };
            let looked = tokio::task::spawn_blocking(inherit(look)).await;
            looked.map_err(|error| error.to_string())?
        };
        let looked = tokio::time::timeout(LOOK_TIMEOUT, looked).await;
        let looked = looked.unwrap_or_else(|_| Err("the disk is not responding".to_owned()));
        looked.map_err(|why| format!("cannot inspect {}: {why}", self.directory.display()))
    }
}

fn fill_aside(status: &mut wire::StatusResponse, aside: Aside) {
    let node = &status.node;
    if let Some(own) = status.members.iter_mut().find(|one| one.node == *node) {
        own.damaged_bytes = aside.damaged_bytes;
        own.staging_bytes = aside.staging_bytes;
        own.outgoing_bytes = aside.outgoing_bytes;
        own.spare_bytes = aside.spare_bytes;
    }
}
