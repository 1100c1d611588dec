//! Checks the TLS files of network connectors before the broker starts.

use replicamq_config::{Loaded, Refusal};

use super::files::{Pem, Role, Unusable};
use super::{Trust, keystore};

/// Refuses the first `[[network]]` table with a file that cannot be used.
pub fn check_network(loaded: &Loaded) -> Result<(), Refusal> {
    for (index, connector) in loaded.config.network.iter().enumerate() {
        let refuse = |key: &str, unusable: Unusable| {
            let problem = format!("{key} = {}: {}", unusable.path.display(), unusable.problem);
            loaded.refuse_network(index, problem, &unusable.cure)
        };
        let stores = &connector.tls_stores;
        match (&connector.tls_ca, &stores.trust) {
            (Some(path), Some(access)) => {
                let trusted = keystore::trusted(path, access);
                trusted.map_err(|unusable| unusable.refusal(loaded, "tls_truststore"))?;
            }
            (Some(ca), None) => {
                let roots = Pem::read(Role::Authorities, ca).and_then(Pem::authorities);
                roots.map_err(|unusable| refuse("tls_ca", unusable))?;
            }
            (None, _) => {}
        }
        let Some((certificate, key)) = &connector.tls_identity else {
            continue;
        };
        let identity = keystore::identity(certificate, key, stores.identity.as_ref());
        identity.map_err(|unusable| match (&stores.identity, unusable.role) {
            (Some(_), _) => unusable.refusal(loaded, "tls_keystore"),
            (None, Role::Key) => refuse("tls_key", unusable),
            (None, _) => refuse("tls_certificate", unusable),
        })?;
        let trust = Trust {
            ca: connector.tls_ca.clone(),
            identity: connector.tls_identity.clone(),
        };
        trust.config_with(stores).map_err(|error| {
            let cure = "check that tls_key is the private key of tls_certificate";
            loaded.refuse_network(index, format!("{error:#}"), cure)
        })?;
    }
    Ok(())
}
