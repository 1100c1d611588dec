//! Resolves what the shared-directory and SQL stores have in common: a lock selects the master, without ZooKeeper.

use std::path::PathBuf;

use super::Resolver;
use crate::address::{NODE_NAME_BYTES_MAX, NodeName};
use crate::broker_name::BrokerName;
use crate::origin::Origin;
use crate::refusal::Refusal;
use crate::value::{Durability, Interval};
use crate::{Config, Intervals, StoreKind};

const SHARED_LEASE: Interval = Interval::from_ms(5_000);
const SQL_LEASE: Interval = Interval::from_ms(1_500);
const LEASE_MIN: Interval = Interval::from_ms(500);
const LEASE_MAX: Interval = Interval::from_ms(3_600_000);

impl Resolver {
    /// Refuses the keys that contradict the store, and drops the ones that it does not use.
    pub(super) fn locked_store(&mut self, store: StoreKind) -> Result<(), Refusal> {
        let keys = &self.keys;
        let replicas = keys.replicas.filter(|count| *count > 1).map(|_| "replicas");
        let zk_address = keys.zk_address.as_ref().map(|_| "zk_address");
        if let Some(key) = zk_address.or(replicas).or(self.first_cluster_key()) {
            let problem = format!(
                "{key} applies only to a replicated cluster, but store = \"{store}\" selects its master with a lock"
            );
            return Err(self.refuse(key, problem).cure(&format!(
                "remove {key}, or remove store for a replicated cluster"
            )));
        }
        if let Some(sync) = keys.sync.filter(|sync| sync.local != Durability::Disk) {
            let problem = format!(
                "sync = {sync} would confirm messages before store = \"{store}\" has them on disk"
            );
            return Err(self.refuse("sync", problem).cure("remove sync"));
        }
        if store == StoreKind::Shared && keys.shared_directory.is_none() {
            let problem = "store = \"shared\" requires shared_directory, which is not set";
            return Err(self
                .refuse("store", problem.to_owned())
                .cure("set shared_directory to a directory that every broker mounts"));
        }
        // The systemd unit and the container image always set the variable.
        if store == StoreKind::Sql
            && keys.sql_journal != Some(true)
            && self.keys.directory.take().is_some()
            && !matches!(self.origins.of("directory"), Origin::Variable { .. })
        {
            self.warn_of_ignored("directory", store);
        }
        if self.keys.heartbeat.take().is_some() {
            self.warn_of_ignored("heartbeat", store);
        }
        if self.keys.suspicion.take().is_some() {
            self.warn_of_ignored("suspicion", store);
        }
        Ok(())
    }

    fn warn_of_ignored(&mut self, key: &str, store: StoreKind) {
        let origin = self.origins.of(key);
        self.warnings.push(format!(
            "{key} ({origin}) is ignored: store = \"{store}\" does not use it"
        ));
    }

    pub(super) fn shared_directory(&mut self) -> Result<Option<PathBuf>, Refusal> {
        let Some(directory) = self.keys.shared_directory.clone() else {
            return Ok(None);
        };
        self.check_directory("shared_directory", &directory)?;
        self.warn_of_activemq_store(&directory);
        Ok(Some(directory))
    }

    pub(super) fn lock_intervals(&mut self, store: StoreKind) -> Result<Intervals, Refusal> {
        let default = match store {
            StoreKind::Sql => SQL_LEASE,
            _ => SHARED_LEASE,
        };
        let range = LEASE_MIN..=LEASE_MAX;
        let lease = self.within(("lease", |keys| &mut keys.lease), default, range)?;
        let usual = replicamq_quorum::Limits::default();
        Ok(Intervals {
            heartbeat: Interval::from_ms(usual.heartbeat_ms).0,
            lease: lease.0,
            suspicion: Interval::from_ms(usual.suspicion_ms).0,
        })
    }

    /// Gives the brokers of one store different node names and the same broker name.
    pub(super) fn name_by_store(&mut self, config: &mut Config, hostname: &str) {
        // A broker without a configured name must not adopt the one that a shared store records.
        if std::mem::take(&mut config.adopts_node) {
            config.node = default_node(config, hostname);
            self.keys.node = Some(NodeName(config.node.clone()));
        }
        let of_store = match &config.sql {
            Some(sql) => Some(sql.database.name.as_str()),
            None => config.directory.file_name().and_then(|name| name.to_str()),
        };
        let of_store = of_store.and_then(|name| name.parse().ok());
        let default = of_store.unwrap_or_else(|| BrokerName(config.store.to_string()));
        config.broker_name = Some(self.keys.broker_name.get_or_insert(default).0.clone());
    }

    pub(super) fn warn_of_unreachable_admin(&mut self, config: &Config) {
        let mut clients = config.clients.iter();
        if let Some(admin) = &config.admin
            && config.has_standbys()
            && admin.bind.is_loopback()
            && clients.any(|port| !port.listen.bind.is_loopback())
        {
            self.warnings.push(super::admin_on_loopback(admin));
        }
    }
}

/// `HOSTNAME-PORT`. A broker without a fixed port uses its process id instead.
fn default_node(config: &Config, hostname: &str) -> String {
    let clients = config.clients.iter().map(|port| &port.listen);
    let mut ports = clients.chain(&config.admin).map(|one| one.advertised.port);
    let port = ports.find(|port| *port != 0);
    let suffix = format!("-{}", port.map_or_else(std::process::id, u32::from));
    let mut name = hostname.replace(':', "-");
    name.truncate(NODE_NAME_BYTES_MAX - suffix.len());
    name + &suffix
}

#[cfg(test)]
#[path = "locked_test.rs"]
mod tests;
