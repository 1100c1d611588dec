//! The TLS versions and cipher suites that one connector offers.

use std::sync::Arc;

use replicamq_config::{NameSet, TlsVersion};
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ConfigBuilder, DEFAULT_VERSIONS, ServerConfig, WantsVerifier};

/// `None` offers everything that is supported. At least one of the suites must belong to the version.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Offer {
    pub version: Option<TlsVersion>,
    pub cipher_suites: Option<NameSet>,
}

impl Offer {
    pub(super) fn builder(self) -> ConfigBuilder<ServerConfig, WantsVerifier> {
        let mut provider = aws_lc_rs::default_provider();
        if let Some(enabled) = self.cipher_suites {
            provider.cipher_suites.retain(|it| {
                let name = it.suite().as_str().unwrap_or_default();
                enabled.contains(&name.replace("TLS13_", "TLS_"))
            });
        }
        let versions = match self.version {
            None => DEFAULT_VERSIONS.to_vec(),
            Some(TlsVersion::V1_2) => vec![&TLS12],
            Some(TlsVersion::V1_3) => vec![&TLS13],
        };
        ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&versions)
            .expect("the connector's options leave a cipher suite")
    }
}
