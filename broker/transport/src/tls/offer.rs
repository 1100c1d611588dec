//! The TLS versions and cipher suites that one connector offers.

use std::sync::Arc;

use replicamq_config::Config;
use replicamq_config::{NameSet, TlsVersion};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ConfigBuilder, DEFAULT_VERSIONS, ServerConfig, WantsVerifier};

/// `None` offers everything that is supported. At least one of the suites must belong to the version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Offer {
    pub version: Option<TlsVersion>,
    pub cipher_suites: Option<NameSet>,
}

impl Offer {
    /// The versions in which a handshake with this key can succeed, and the other enabled ones.
    fn versions_for(self, key: &PrivateKeyDer<'_>) -> (Vec<TlsVersion>, Vec<TlsVersion>) {
        let algorithm = aws_lc_rs::sign::any_supported_type(key)
            .map(|it| it.algorithm())
            .ok();
        let mut suites = self.provider().cipher_suites;
        suites.retain(|suite| algorithm.is_none_or(|it| suite.usable_for_signature_algorithm(it)));
        let enabled = [TlsVersion::V1_2, TlsVersion::V1_3]
            .into_iter()
            .filter(|it| self.version.is_none_or(|only| only == *it));
        enabled.partition(|it| {
            suites
                .iter()
                .any(|suite| suite.tls13().is_some() == (*it == TlsVersion::V1_3))
        })
    }

    /// Drops a list of suites that would lock out every client.
    pub(super) fn usable_with(self, key: &PrivateKeyDer<'_>) -> Self {
        let cipher_suites = self
            .cipher_suites
            .filter(|_| !self.versions_for(key).0.is_empty());
        Self {
            cipher_suites,
            ..self
        }
    }

    fn provider(self) -> CryptoProvider {
        let mut provider = aws_lc_rs::default_provider();
        if let Some(enabled) = self.cipher_suites {
            provider.cipher_suites.retain(|it| {
                let name = it.suite().as_str().unwrap_or_default();
                enabled.contains(&name.replace("TLS13_", "TLS_"))
            });
        }
        provider
    }

    pub(super) fn builder(self) -> ConfigBuilder<ServerConfig, WantsVerifier> {
        let versions = match self.version {
            None => DEFAULT_VERSIONS.to_vec(),
            Some(TlsVersion::V1_2) => vec![&TLS12],
            Some(TlsVersion::V1_3) => vec![&TLS13],
        };
        ServerConfig::builder_with_provider(Arc::new(self.provider()))
            .with_protocol_versions(&versions)
            .expect("the connector's options leave a cipher suite")
    }
}

/// Warnings about lists of cipher suites that have none for the broker's key or for an enabled TLS version.
#[must_use]
pub fn check_cipher_suites(config: &Config) -> Vec<String> {
    let warnings = config.clients.iter().filter_map(|port| {
        let offer = Offer {
            version: port.protocols.tls_version,
            cipher_suites: Some(port.protocols.overrides.cipher_suites?),
        };
        let files = config.tls.as_ref()?;
        let (_, key) = super::keystore::identity(
            &files.certificate,
            &files.key,
            files.stores.identity.as_ref(),
        )
        .ok()?;
        let ((usable, unusable), url) = (offer.versions_for(&key), port.url());
        let version = unusable.first()?;
        Some(if usable.is_empty() {
            format!(
                "enabledCipherSuites of {url} is not applied, because no suite fits the type of \
                 the broker's key"
            )
        } else {
            format!(
                "{url} refuses {version}, because enabledCipherSuites has no suite for that \
                 version and the broker's key"
            )
        })
    });
    warnings.collect()
}
