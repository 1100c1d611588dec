//! Lets other threads take checkpoints of a store for as long as it is open.

use std::sync::{Arc, PoisonError, RwLock};

use replicamq_store::{BackupCheckpoint, Store};

use crate::Fault;

/// A handle that does not keep the store open.
#[derive(Debug, Clone)]
pub struct Checkpoints(Arc<RwLock<Option<Arc<Store>>>>);

impl Checkpoints {
    /// Includes every earlier [`crate::Storage::apply`]. Blocks for a flush. `None` if the store has closed.
    pub fn create(&self) -> Option<Result<BackupCheckpoint, Fault>> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        Some(BackupCheckpoint::create(store.as_ref()?).map_err(Fault::new))
    }
}

/// Dropping it waits for checkpoints in progress, and takes the store away from all handles.
#[derive(Debug)]
pub(crate) struct Lender(Checkpoints);

impl Lender {
    pub(crate) fn new(store: Arc<Store>) -> Self {
        Self(Checkpoints(Arc::new(RwLock::new(Some(store)))))
    }

    pub(crate) fn handle(&self) -> Checkpoints {
        self.0.clone()
    }
}

impl Drop for Lender {
    fn drop(&mut self) {
        let mut store = self.0.0.write().unwrap_or_else(PoisonError::into_inner);
        *store = None;
    }
}
