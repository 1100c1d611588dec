//! Fuzzes the readers of key stores.

use replicamq_config::StoreAccess;

use super::{identity_in, trusted_in};

/// The password of the stores in the corpus.
const PASSWORD: &str = "changeit";

/// A store that yields an identity also trusts its certificate, as in Java.
pub fn keystore(data: &[u8]) {
    // Without a store password, a changed JKS file gets past the digest.
    for password in [None, PASSWORD.parse().ok()] {
        let access = StoreAccess {
            password,
            key_password: PASSWORD.parse().ok(),
            alias: None,
        };
        if let Ok((chain, _)) = identity_in(data, &access) {
            assert!(trusted_in(data, &access).is_ok_and(|it| it.contains(&chain[0])));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::crypto::aws_lc_rs;
    use tokio_rustls::rustls::sign::CertifiedKey;

    use super::super::StoreError;
    use super::*;

    /// Both were made by keytool, with one P-256 key named `broker`.
    const JKS: &[u8] = include_bytes!("../../../../../tests/fuzz/corpus/keystore/jks");
    const PKCS12: &[u8] = include_bytes!("../../../../../tests/fuzz/corpus/keystore/pkcs12");

    fn access(password: &str, key_password: &str, alias: &str) -> StoreAccess {
        StoreAccess {
            password: password.parse().ok(),
            key_password: key_password.parse().ok(),
            alias: Some(alias.to_owned()),
        }
    }

    #[test]
    fn the_corpus_of_key_stores_passes() {
        replicamq_fuzzing::replay("keystore", keystore);
    }

    #[test]
    fn the_key_of_each_format_matches_its_certificate() {
        for store in [JKS, PKCS12] {
            let (chain, key) = identity_in(store, &access(PASSWORD, "", "Broker")).unwrap();
            CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider()).unwrap();
        }
    }

    #[test]
    fn each_mistake_has_its_own_error() {
        let (right, aliases) = (access(PASSWORD, "", "broker"), vec!["broker".to_owned()]);
        for (store, access, expected) in [
            (JKS, access("wrong", "", "broker"), StoreError::Password),
            (PKCS12, access("wrong", "", "broker"), StoreError::Password),
            (
                JKS,
                access(PASSWORD, "wrong", "broker"),
                StoreError::KeyPassword,
            ),
            (JKS, access(PASSWORD, "", "x"), StoreError::NoAlias(aliases)),
            (&PKCS12[..100], right.clone(), StoreError::Unreadable),
            (
                b"-----BEGIN CERTIFICATE-----",
                right,
                StoreError::OtherFormat,
            ),
        ] {
            assert_eq!(identity_in(store, &access).unwrap_err(), expected);
        }
    }

    #[test]
    fn every_truncation_and_changed_byte_of_a_jks_store_passes() {
        for at in 0..JKS.len() {
            keystore(&JKS[..at]);
            let mut changed = JKS.to_vec();
            changed[at] ^= 0xff;
            keystore(&changed);
            assert!(trusted_in(&changed, &access(PASSWORD, "", "")).is_err());
        }
    }
}
