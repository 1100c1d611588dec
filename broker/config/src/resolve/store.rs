//! Checks the choice of store, and sets the defaults that depend on it.

use std::path::PathBuf;

use super::{Resolver, Surroundings};
use crate::StoreKind;
use crate::address::HostName;
use crate::refusal::Refusal;
use crate::value::{Bytes, Durability, Share, SyncMode};

/// The memory store's default share of the process's memory. Caches, connections and the map's overhead come on top.
const MEMORY_STORE_PERCENT: u8 = 25;

const LOCAL_MEM: SyncMode = SyncMode {
    local: Durability::Mem,
    remote: Durability::None,
};

impl Resolver {
    pub(super) fn store(&mut self) -> Result<StoreKind, Refusal> {
        let store = *self.keys.store.get_or_insert_default();
        let shared = self.keys.shared_directory.as_ref();
        self.check_store_key(shared.map(|_| "shared_directory"), StoreKind::Shared)?;
        self.check_store_key(super::sql::first_key(&self.keys), StoreKind::Sql)?;
        match store {
            StoreKind::Replicated => {}
            StoreKind::Memory => self.memory_store()?,
            StoreKind::Shared | StoreKind::Sql => self.locked_store(store)?,
        }
        Ok(store)
    }

    /// Refuses `key`, which is set, unless the store is the one that it belongs to.
    pub(super) fn check_store_key(
        &self,
        key: Option<&str>,
        owner: StoreKind,
    ) -> Result<(), Refusal> {
        let store = self.keys.store.unwrap_or_default();
        let Some(key) = key.filter(|_| store != owner) else {
            return Ok(());
        };
        let actual = self.shown("store", store);
        Err(self
            .refuse(
                key,
                format!("{key} applies only to store = \"{owner}\", but {actual}"),
            )
            .cure(&format!("set store = \"{owner}\", or remove {key}")))
    }

    pub(super) fn identity(&mut self, surroundings: &Surroundings) -> (String, String, PathBuf) {
        let of_machine = || {
            let name = surroundings.hostname.as_deref().map_or("", str::trim);
            name.parse()
                .unwrap_or_else(|_| HostName("localhost".to_owned()))
        };
        let clustered = self.keys.zk_address.is_some();
        let hostname = self.keys.hostname.get_or_insert_with(of_machine).clone();
        let node = self
            .keys
            .node
            .get_or_insert_with(|| hostname.node_name())
            .clone();
        let own = match self.keys.store {
            Some(StoreKind::Sql) => "sql-journal",
            Some(StoreKind::Shared) => "shared",
            _ if clustered => &node.0,
            _ => "standalone",
        };
        let home = || surroundings.data_home.join("replicamq").join(own);
        let directory = self.keys.directory.get_or_insert_with(home).clone();
        (hostname.0, node.0, directory)
    }

    /// Checks the directory that the store uses, and returns it. A store without one gets `directory` back unchecked.
    /// The second result is the private directory of a shared store.
    pub(super) fn store_directory(
        &mut self,
        store: StoreKind,
        directory: PathBuf,
    ) -> Result<(PathBuf, Option<PathBuf>), Refusal> {
        if store == StoreKind::Replicated || self.keys.sql_journal == Some(true) {
            self.check_directory("directory", &directory)?;
            self.warn_of_activemq_store(&directory);
        } else if store != StoreKind::Shared {
            self.keys.directory = None;
        }
        Ok(match self.shared_directory()? {
            Some(shared) => (shared, Some(directory)),
            None => (directory, None),
        })
    }

    fn memory_store(&mut self) -> Result<(), Refusal> {
        if self.keys.zk_address.is_some() {
            let problem = "store = \"memory\" cannot be replicated, but zk_address is set";
            return Err(self
                .refuse("store", problem.to_owned())
                .cure("remove store for a cluster node, or zk_address for a standalone broker"));
        }
        let default = Share::Percent(MEMORY_STORE_PERCENT);
        if *self.keys.store_bytes_max.get_or_insert(default) == Share::Bytes(Bytes(0)) {
            let problem = "store_bytes_max = 0 would let the memory store grow without limit";
            return Err(self
                .refuse("store_bytes_max", problem.to_owned())
                .cure("use a size such as \"1GiB\", or a percentage of memory such as \"25%\""));
        }
        // The systemd unit and the container image always set a directory, so these are not errors.
        if self.keys.directory.take().is_some() {
            self.warn_of_unused("directory");
        }
        if self
            .keys
            .sync
            .replace(LOCAL_MEM)
            .is_some_and(|sync| sync != LOCAL_MEM)
        {
            self.warn_of_unused("sync");
        }
        Ok(())
    }

    fn warn_of_unused(&mut self, key: &str) {
        let origin = self.origins.of(key);
        self.warnings.push(format!(
            "{key} ({origin}) is ignored: the memory store writes no files, and loses its messages when the broker stops"
        ));
    }
}
