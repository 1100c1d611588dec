//! Chooses between two server certificates by the host name that the client asks for.

use std::sync::Arc;

use replicamq_config::{KeyStores, Tls};
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;

/// The second certificate, as if it were the only one.
pub(super) fn files(common: &Tls) -> Option<Tls> {
    let (certificate, key) = common.stores.sni_identity.clone()?;
    Some(Tls {
        certificate,
        key,
        clients: None,
        stores: KeyStores::default(),
    })
}

#[derive(Debug)]
pub(super) struct ByName {
    pub(super) named: Arc<CertifiedKey>,
    pub(super) default: Arc<dyn ResolvesServerCert>,
}

impl ByName {
    fn matching(&self, hello: &ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = ServerName::try_from(hello.server_name()?).ok()?;
        let certificate = ParsedCertificate::try_from(self.named.cert.first()?).ok()?;
        verify_server_name(&certificate, &name).ok()?;
        Some(Arc::clone(&self.named))
    }
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.matching(&hello)
            .or_else(|| self.default.resolve(hello))
    }
}
