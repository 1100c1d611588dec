//! Starts the link to the other site.

use replicamq_cluster::{SiteLink, SiteLinkConfig};
use replicamq_config::{Address, Config};
use replicamq_store::BATCH_BYTES_MAX;

use super::security::link_tls;
use crate::base::free_ports::resolve;

/// The largest batch, and the smaller ones that share its message.
const MESSAGE_BYTES_MAX: usize = BATCH_BYTES_MAX + (2 << 20);

/// Binds the site's port for the lifetime of the process.
pub(super) async fn start(config: &Config) -> anyhow::Result<Option<SiteLink>> {
    let Some(site) = &config.site else {
        return Ok(None);
    };
    let bind = match &site.bind {
        Some(address) => Some(resolve(address).await?),
        None => None,
    };
    let link = SiteLink::start(SiteLinkConfig {
        site: site.name.clone(),
        node: config.node.clone(),
        bind,
        peers: site.peers.iter().map(Address::authority).collect(),
        token: site.token.reveal().to_owned(),
        secondary_token: site
            .secondary_token
            .as_ref()
            .map(|it| it.reveal().to_owned()),
        tls: site.tls.as_ref().map(link_tls).transpose()?,
        tls_server_name: site.tls_server_name.clone(),
        message_bytes_max: MESSAGE_BYTES_MAX,
    })?;
    Ok(Some(link))
}
