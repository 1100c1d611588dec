//! How to open the Java key stores that take the place of PEM files.

use std::path::PathBuf;

use crate::Secret;

/// Says which TLS files are JKS or PKCS #12 stores. The default means that all are PEM files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyStores {
    /// Set if the certificate and its private key are in a key store.
    pub identity: Option<StoreAccess>,
    /// Set if the trusted certificates are in a trust store.
    pub trust: Option<StoreAccess>,
    /// The file with the revocation lists for client certificates.
    pub revocations: Option<PathBuf>,
    /// The PEM certificate and key for clients that ask for one of that certificate's names.
    pub sni_identity: Option<(PathBuf, PathBuf)>,
}

/// The passwords of one store, and the entry to use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoreAccess {
    pub password: Option<Secret>,
    /// `None`: the private key has the store's password.
    pub key_password: Option<Secret>,
    /// `None`: the first private key in alphabetical order.
    pub alias: Option<String>,
}
