//! Announces and discovers brokers through a path in ZooKeeper.

use std::time::Duration;

use replicamq_cluster::{KeeperAccess, KeeperSecurity, Registry};
use replicamq_config::{Config, Endpoint, ZkAddress, announced_endpoint};
use tokio::sync::watch;

use super::discovery::Found;
use super::report::Logged;
use super::roster::ADDRESSES_MAX;

/// For a broker without `zk_session_timeout`.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// Without `servers`, it uses the cluster's ensemble and logins. Those are never sent to other servers.
pub(super) fn registry(config: &Config, servers: Option<ZkAddress>, path: String) -> Registry {
    let cluster = config.cluster.as_ref();
    let timeout = cluster.map_or(SESSION_TIMEOUT, |cluster| cluster.zk_session_timeout);
    #[cfg(feature = "rocksdb")]
    if let (None, Some(cluster)) = (&servers, cluster) {
        let own = crate::base::zookeeper::keeper_access(cluster, timeout);
        return Registry::new(KeeperAccess { path, ..own });
    }
    let servers = servers.expect("only a cluster node may leave the servers out");
    Registry::new(KeeperAccess {
        address: servers.to_string(),
        path,
        password: None,
        security: KeeperSecurity::default(),
        timeout,
    })
}

/// Announces `endpoint` until it is cancelled.
pub(super) async fn announce(registry: Registry, endpoint: Endpoint) {
    let mut logged = Logged::default();
    let report = |outcome: Result<(), String>| match outcome {
        Ok(()) => logged = Logged::default(),
        Err(problem) if logged.is_new(&problem) => {
            tracing::warn!("cannot announce {endpoint}: {problem}");
        }
        Err(_) => {}
    };
    registry.publish(&endpoint.to_string(), report).await;
}

/// Keeps `found` up to date until it is cancelled.
pub(super) async fn watch(registry: Registry, found: &watch::Sender<Found>) {
    let report = |urls: Result<Vec<String>, String>| {
        found.send_modify(|found| match urls {
            Ok(urls) => {
                found.endpoints = urls
                    .iter()
                    .filter_map(|it| announced_endpoint(it))
                    .collect();
                found.problem = None;
            }
            Err(problem) => found.problem = Some(problem),
        });
    };
    registry.watch(ADDRESSES_MAX, report).await;
}
