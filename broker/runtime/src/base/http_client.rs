//! A blocking HTTP client for the services that the configuration names.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use replicamq_transport::tls::service::authorities;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use ureq::tls::{Certificate, TlsConfig};
use ureq::{Agent, Proxy};

use super::proxy;

/// Follows no redirects, and trusts the system's CAs unless `ca` names a file.
pub(crate) fn agent(url: &str, ca: Option<&Path>, timeout: Duration) -> anyhow::Result<Agent> {
    let proxy = proxy::for_url(url, |name| std::env::var(name).ok()).map(|it| Proxy::new(&it));
    let config = Agent::config_builder()
        .timeout_global(Some(timeout))
        .max_redirects(0)
        .http_status_as_error(false)
        .proxy(
            proxy
                .transpose()
                .context("the proxy variable is not a valid URL")?,
        )
        .user_agent("ReplicaMQ");
    if !url.starts_with("https:") {
        return Ok(config.build().new_agent());
    }
    let roots = authorities(ca)?;
    let roots = roots
        .iter()
        .map(|der| Certificate::from_der(der).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(roots.into())
        .unversioned_rustls_crypto_provider(Arc::new(aws_lc_rs::default_provider()));
    Ok(config.tls_config(tls.build()).build().new_agent())
}
