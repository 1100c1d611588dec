//! Checks the TLS files of network connectors before the broker starts.

use replicamq_config::{Loaded, Refusal};

use super::Trust;
use super::files::{Pem, Role, Unusable};

/// Refuses the first `[[network]]` table with a file that cannot be used.
pub fn check_network(loaded: &Loaded) -> Result<(), Refusal> {
    for (index, connector) in loaded.config.network.iter().enumerate() {
        let refuse = |key: &str, unusable: Unusable| {
            let problem = format!("{key} = {}: {}", unusable.path.display(), unusable.problem);
            loaded.refuse_network(index, problem, &unusable.cure)
        };
        if let Some(ca) = &connector.tls_ca {
            let roots = Pem::read(Role::Authorities, ca).and_then(Pem::authorities);
            roots.map_err(|unusable| refuse("tls_ca", unusable))?;
        }
        let Some((certificate, key)) = &connector.tls_identity else {
            continue;
        };
        let chain = Pem::read(Role::Certificate, certificate).and_then(Pem::certificates);
        chain.map_err(|unusable| refuse("tls_certificate", unusable))?;
        let secret = Pem::read(Role::Key, key).and_then(Pem::key);
        secret.map_err(|unusable| refuse("tls_key", unusable))?;
        let trust = Trust {
            ca: connector.tls_ca.clone(),
            identity: connector.tls_identity.clone(),
        };
        trust.config().map_err(|error| {
            let cure = "check that tls_key is the private key of tls_certificate";
            loaded.refuse_network(index, format!("{error:#}"), cure)
        })?;
    }
    Ok(())
}
