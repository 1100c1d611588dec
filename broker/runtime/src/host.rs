//! The interface between a broker and the `replicamq` binary, which owns signals, limits and the service manager.

use std::fmt::Debug;
use std::sync::Arc;

use replicamq_config::{Config, Embedded, Loaded, Refusal};
use replicamq_proto::admin::v1::ReloadRequest;
use replicamq_transport::tls;

pub use crate::admin::{
    AdminError, AdminHandle, Caller, Host, HttpRoutes, PeerInfo, Role, Source, parse_authorization,
};
pub use crate::admin::{DiskSpace, HistogramSnapshot, NodeMetrics, budget, increase};
#[cfg(fuzzing)]
pub use crate::auth::fuzz_ldap_replies;
pub use crate::auth::{LoginError, LoginFailures};
pub use crate::client::Pulled;
#[cfg(feature = "rocksdb")]
pub use crate::run::start::replicated::{ALONE, keeper_access, keeper_security};
use crate::{Broker, Error, Gateways, auth};

/// Receives a node's progress, on the node's thread. The methods must not block.
pub trait Observer: Debug + Send + Sync {
    /// The store is open, and a cluster node has registered with ZooKeeper.
    fn ready(&self);

    /// A line for operators that describes the node's state.
    fn status(&self, text: &str);
}

/// The origin of a broker's configuration, for reloads.
pub trait ConfigSource: Debug + Send + Sync {
    /// Reads the configuration again. It may block.
    fn load(&self) -> anyhow::Result<Loaded>;

    /// Applies the part of a reloaded configuration that belongs to the host, such as the log filter.
    fn applied(&self, _config: &Config) {}
}

impl ConfigSource for Embedded {
    fn load(&self) -> anyhow::Result<Loaded> {
        Ok(Self::load(self)?)
    }
}

/// Completes a configuration from the data directory, and checks the files that it names.
pub fn prepare(loaded: &mut Loaded) -> Result<(), Refusal> {
    // Opening the store reports a directory that cannot be read.
    #[cfg(feature = "rocksdb")]
    if loaded.config.store == replicamq_config::StoreKind::Replicated
        && let Ok(Some(recorded)) = replicamq_store::owner(&loaded.config.directory)
    {
        loaded.adopt_node(recorded);
    }
    loaded.warnings.extend(tls::check(loaded)?);
    loaded.warnings.extend(tls::check_links(loaded)?);
    tls::check_network(loaded)?;
    loaded.warnings.extend(auth::check(loaded)?);
    Ok(())
}

/// Starts a broker without waiting for it to open its store.
pub fn launch(
    config: Config,
    observer: Arc<dyn Observer>,
    http: HttpRoutes,
    gateways: Gateways,
    source: Arc<dyn ConfigSource>,
) -> Result<Broker, Error> {
    Broker::launch(config, Some(observer), Some(http), gateways, source)
}

/// Starts a standalone broker whose clock stands still, and waits until it serves. Its admin port has only gRPC.
pub async fn start_frozen(sources: Embedded) -> Result<Broker, Error> {
    let loaded = sources.load();
    let loaded = loaded.map_err(|refusal| Error::Config(refusal.to_string()))?;
    let freeze = Arc::new(crate::run::frozen::Freeze);
    let broker = Broker::launch(
        loaded.config,
        Some(freeze),
        None,
        Gateways::default(),
        Arc::new(sources),
    )?;
    broker.started(|state| state.connector.is_some()).await
}

/// Reloads this node's configuration, and logs the outcome. `user` names the cause in the audit log.
pub async fn reload(broker: &Broker, user: &str) {
    let admin = broker.admin().handle.acting_for(Caller::system(user, None));
    let request = ReloadRequest {
        local: true,
        dry_run: false,
    };
    drop(admin.reload(request).await);
}
