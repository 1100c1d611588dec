//! The side that connects: whose brokers it trusts, and what it shows them.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, bail};
use replicamq_config::KeyStores;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::files::{Pem, Role};
use super::keystore;
use super::trust_store::ServerVerifier;

/// What a client was told about TLS; the files are PEM.
#[derive(Debug, Clone, Default)]
pub struct Trust {
    /// Whose brokers count; `None`: those of the authorities that this machine trusts.
    pub ca: Option<PathBuf>,
    /// The client's own certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// The content of a [`Trust`]'s files. It has no `Debug`, because it may hold a private key.
#[expect(missing_debug_implementations, reason = "it holds a private key")]
pub struct TrustPem {
    /// Empty if the trust is in the system's CAs.
    pub ca: String,
    pub identity: Option<(String, String)>,
}

impl Trust {
    /// The CAs that may sign a server's certificate.
    pub fn roots(&self) -> anyhow::Result<RootCertStore> {
        match &self.ca {
            Some(path) => Ok(Pem::read(Role::Authorities, path)?.authorities()?),
            None => of_this_machine(),
        }
    }

    /// Reads the files for a library that takes PEM text.
    pub fn pem(&self) -> anyhow::Result<TrustPem> {
        let text = |role, path: &PathBuf| Pem::read(role, path).map(|pem| pem.text);
        let identity = match &self.identity {
            Some((certificate, key)) => {
                Some((text(Role::Certificate, certificate)?, text(Role::Key, key)?))
            }
            None => None,
        };
        let ca = self.ca.as_ref().map(|path| text(Role::Authorities, path));
        Ok(TrustPem {
            ca: ca.transpose()?.unwrap_or_default(),
            identity,
        })
    }

    pub fn config(&self) -> anyhow::Result<Arc<ClientConfig>> {
        self.config_with(&KeyStores::default())
    }

    /// Like [`Self::config`], where some of the files are Java key stores.
    pub fn config_with(&self, stores: &KeyStores) -> anyhow::Result<Arc<ClientConfig>> {
        let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("aws_lc_rs knows them");
        let builder = match self.ca.as_ref().zip(stores.trust.as_ref()) {
            Some((path, access)) => {
                let verifier = Arc::new(ServerVerifier::new(&keystore::trusted(path, access)?));
                builder
                    .dangerous()
                    .with_custom_certificate_verifier(verifier)
            }
            None => builder.with_root_certificates(self.roots()?),
        };
        let config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let (chain, secret) =
                    keystore::identity(certificate, key, stores.identity.as_ref())?;
                builder
                    .with_client_auth_cert(chain, secret)
                    .with_context(|| {
                        format!("use {} with {}", certificate.display(), key.display())
                    })?
            }
        };
        Ok(Arc::new(config))
    }
}

fn of_this_machine() -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    let (added, _) =
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if added == 0 {
        bail!(
            "no trusted CA certificates found on this machine: specify the broker's CA with --tls-ca, or install the ca-certificates package"
        );
    }
    Ok(roots)
}

/// The name that a broker's certificate must have.
pub fn server_name(host: &str) -> std::io::Result<ServerName<'static>> {
    ServerName::try_from(host.to_owned())
        .map_err(|error| std::io::Error::new(std::io::ErrorKind::InvalidInput, error))
}
