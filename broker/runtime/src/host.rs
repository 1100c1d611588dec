//! The interface between a broker and the `replicamq` binary, which owns signals, limits and the service manager.

use std::sync::Arc;

use replicamq_config::{Config, Embedded};
use replicamq_proto::admin::v1::{NodeReload, ReloadRequest, ReloadResponse};

pub(crate) use crate::admin::HttpRoutes;
pub use crate::admin::definitions::definitions_from_files;
pub use crate::admin::definitions::login_choice::check_open_ports;
pub use crate::admin::{
    AdminError, AdminHandle, Caller, Host, PeerInfo, Role, Source, parse_authorization,
};
pub use crate::admin::{HistogramSnapshot, NodeMetrics, budget, increase};
pub use crate::auth::{AuthorizationCode, LoginError, TokenLogin};
#[cfg(fuzzing)]
pub use crate::auth::{fuzz_ldap_replies, fuzz_tokens};
#[cfg(feature = "rocksdb")]
pub use crate::base::zookeeper::{keeper_access, keeper_security};
pub use crate::client::Pulled;
pub use crate::config::{ConfigSource, prepare};
pub use crate::progress::Observer;
#[cfg(feature = "rocksdb")]
pub use crate::run::start::replicated::ALONE;
use crate::{Broker, Error, Gateways};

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
pub async fn reload(broker: &Broker, user: &str) -> ReloadResponse {
    let admin = broker.admin().handle.acting_for(Caller::system(user, None));
    let request = ReloadRequest {
        local: true,
        dry_run: false,
    };
    admin
        .reload(request)
        .await
        .unwrap_or_else(|error| ReloadResponse {
            nodes: vec![NodeReload {
                error: error.to_string(),
                ..NodeReload::default()
            }],
        })
}
