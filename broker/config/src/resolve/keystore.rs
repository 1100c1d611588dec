//! Resolves the keys for Java key stores and trust stores.

use std::path::PathBuf;

use super::Resolver;
use crate::keystore::{KeyStores, StoreAccess};
use crate::network::{NetworkConnector, Peers};
use crate::refusal::Refusal;

impl Resolver {
    pub(super) fn key_stores(&mut self) -> Result<KeyStores, Refusal> {
        self.check_store_keys()?;
        let identity = StoreAccess {
            password: self.secret("tls_keystore_password", "tls_keystore_password_file")?,
            key_password: self.secret("tls_key_password", "tls_key_password_file")?,
            alias: self.keys.tls_key_alias.clone(),
        };
        let trust = StoreAccess {
            password: self.secret("tls_truststore_password", "tls_truststore_password_file")?,
            ..StoreAccess::default()
        };
        Ok(KeyStores {
            identity: self.keys.tls_keystore.is_some().then_some(identity),
            trust: self.keys.tls_truststore.is_some().then_some(trust),
            revocations: None,
            sni_identity: None,
        })
    }

    pub(super) fn sni_identity(&self) -> Result<Option<(PathBuf, PathBuf)>, Refusal> {
        let key = match (&self.keys.tls_sni_certificate, &self.keys.tls_sni_key) {
            (Some(_), None) => "tls_sni_certificate",
            (None, Some(_)) => "tls_sni_key",
            (certificate, key) => return Ok(certificate.clone().zip(key.clone())),
        };
        let problem = "only one of tls_sni_certificate and tls_sni_key is set";
        Err(self.refuse(key, problem.to_owned()).cure("set both"))
    }

    fn check_store_keys(&self) -> Result<(), Refusal> {
        let keys = &self.keys;
        if keys.tls_keystore.is_none() {
            self.reject_prefixed("tls_keystore_", "tls_keystore")?;
            self.reject_prefixed("tls_key_", "tls_keystore")?;
        }
        if keys.tls_truststore.is_none() {
            self.reject_prefixed("tls_truststore_", "tls_truststore")?;
        }
        let key_store = ("tls_keystore", &keys.tls_keystore);
        let trust_store = ("tls_truststore", &keys.tls_truststore);
        for ((store, store_path), pem, pem_path) in [
            (key_store, "tls_certificate", &keys.tls_certificate),
            (key_store, "tls_key", &keys.tls_key),
            (trust_store, "tls_client_ca", &keys.tls_client_ca),
        ] {
            if store_path.is_some() && pem_path.is_some() {
                let problem = format!("{pem} and {store} are both set");
                return Err(self.refuse(pem, problem).cure("set only one of them"));
            }
        }
        Ok(())
    }

    /// As with ActiveMQ's `sslContext`, a bridge uses the broker's stores unless its table names PEM files.
    pub(super) fn apply_stores(&self, stores: &KeyStores, connector: &mut NetworkConnector) {
        if let Peers::Listed(groups) = &connector.uri.peers
            && !(groups.iter().flatten()).any(|target| target.endpoint.transport.is_tls())
        {
            return;
        }
        if connector.tls_ca.is_none() {
            connector.tls_ca.clone_from(&self.keys.tls_truststore);
            connector.tls_stores.trust.clone_from(&stores.trust);
        }
        if connector.tls_identity.is_none() {
            let path = self.keys.tls_keystore.clone();
            connector.tls_identity = path.clone().zip(path);
            connector.tls_stores.identity.clone_from(&stores.identity);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::resolve::authentication::tests::load;

    const STORES: &str =
        "tls_keystore = 'ks'\ntls_keystore_password = 'hunter2'\ntls_truststore = 'ts'\n";

    #[test]
    fn a_trust_store_serves_bridges_and_requests_no_client_certificates() {
        let network =
            |uri: &str, more: &str| format!("[[network]]\nuri = 'static:({uri})'\n{more}\n");
        let tables = [
            network("ssl://a:1", ""),
            network("ssl://b:1", "tls_ca = 'ca.pem'"),
            network("tcp://c:1", ""),
        ];
        let text = format!("{STORES}stomp = 'ssl://127.0.0.1:0'\n{}", tables.concat());
        let loaded = load(&text).unwrap();
        assert!(!loaded.to_toml().contains("hunter2"));
        assert_eq!(loaded.config.tls.unwrap().clients, None);
        let stores = loaded.config.network.iter().map(|it| &it.tls_stores);
        let used = stores.map(|it| (it.identity.is_some(), it.trust.is_some()));
        let expected = [(true, true), (true, false), (false, false)];
        assert_eq!(used.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn conflicting_and_incomplete_keys_are_rejected() {
        for (base, text, problem) in [
            ("", "tls_keystore_password = 'x'", "requires tls_keystore"),
            (
                STORES,
                "stomp = 'ssl://127.0.0.1:0?needClientAuth=true'",
                "requires TLS with",
            ),
            ("", "tls_key_alias = 'x'", "requires tls_keystore"),
            ("", "tls_truststore_password = 'x'", "requires tls_trust"),
            (
                STORES,
                "tls_key = 'k'\nstomp = 'ssl://127.0.0.1:0'",
                "tls_key and tls_keystore are both",
            ),
            (STORES, "tls_keystore_password_file = 'f'", "are both set"),
        ] {
            let error = load(&format!("{base}{text}")).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }
}
