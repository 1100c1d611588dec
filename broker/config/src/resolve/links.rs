//! Resolves the keys for TLS between nodes, for TLS and SASL to ZooKeeper, and for the second token.

use std::path::PathBuf;

use super::Resolver;
use crate::keys::Keys;
use crate::links::{ReplicationTls, TlsMode, ZkSecurity};
use crate::origin::Origins;
use crate::paths::process_variable;
use crate::refusal::Refusal;
use crate::value::Secret;

/// The keys of this module that only a cluster node may set, and whether each is set.
pub(super) fn cluster_keys(keys: &Keys) -> [(&'static str, bool); 10] {
    [
        ("replication_tls", keys.replication_tls.is_some()),
        ("replication_tls_ca", keys.replication_tls_ca.is_some()),
        (
            "replication_tls_certificate",
            keys.replication_tls_certificate.is_some(),
        ),
        ("replication_tls_key", keys.replication_tls_key.is_some()),
        ("zk_tls_ca", keys.zk_tls_ca.is_some()),
        ("zk_tls_certificate", keys.zk_tls_certificate.is_some()),
        ("zk_tls_key", keys.zk_tls_key.is_some()),
        ("zk_sasl_user", keys.zk_sasl_user.is_some()),
        ("zk_sasl_password", keys.zk_sasl_password.is_some()),
        (
            "zk_sasl_password_file",
            keys.zk_sasl_password_file.is_some(),
        ),
    ]
}

/// Resolves only the ZooKeeper keys, for commands that start no node.
pub(crate) fn zk_security(keys: Keys) -> Result<ZkSecurity, Refusal> {
    let mut resolver = Resolver {
        keys: Keys {
            zk_tls_ca: keys.zk_tls_ca,
            zk_tls_certificate: keys.zk_tls_certificate,
            zk_tls_key: keys.zk_tls_key,
            zk_sasl_user: keys.zk_sasl_user,
            zk_sasl_password: keys.zk_sasl_password,
            zk_sasl_password_file: keys.zk_sasl_password_file,
            ..Keys::default()
        },
        origins: Origins::default(),
        warnings: Vec::new(),
    };
    resolver.expand_paths(process_variable)?;
    resolver.zk_security()
}

impl Resolver {
    pub(super) fn lacks(&self, key: &str, missing: &str, meaning: &str) -> Refusal {
        self.refuse(key, format!("{key} requires {missing}, which is not set"))
            .cure(&format!("set {missing} to {meaning}, or remove {key}"))
    }

    /// The files of `PREFIX_certificate` and `PREFIX_key`, which are set together or not at all.
    pub(super) fn key_pair(
        &self,
        prefix: &str,
        files: (Option<PathBuf>, Option<PathBuf>),
    ) -> Result<Option<(PathBuf, PathBuf)>, Refusal> {
        let (certificate, key) = (format!("{prefix}_certificate"), format!("{prefix}_key"));
        match files {
            (Some(_), None) => {
                Err(self.lacks(&certificate, &key, "the PEM file of its private key"))
            }
            (None, Some(_)) => {
                Err(self.lacks(&key, &certificate, "the PEM file of its certificate"))
            }
            (certificate, key) => Ok(certificate.zip(key)),
        }
    }

    pub(super) fn replication_tls(&mut self) -> Result<Option<ReplicationTls>, Refusal> {
        let keys = &mut self.keys;
        let ca = keys.replication_tls_ca.clone();
        let usual = ca.as_ref().map_or(TlsMode::Off, |_| TlsMode::Required);
        let is_explicit = keys.replication_tls.is_some();
        let mode = *keys.replication_tls.get_or_insert(usual);
        let own = (
            keys.replication_tls_certificate.clone(),
            keys.replication_tls_key.clone(),
        );
        let shared = keys.tls_certificate.clone().zip(keys.tls_key.clone());
        let own = self.key_pair("replication_tls", own)?;
        let ca_meaning = "the PEM file of the CA that signs the nodes' certificates";
        if mode == TlsMode::Off {
            // An explicit `off` may leave the files in place, to be used again later.
            if own.is_some() && !is_explicit {
                return Err(self.lacks(
                    "replication_tls_certificate",
                    "replication_tls_ca",
                    ca_meaning,
                ));
            }
            return Ok(None);
        }
        let ca =
            ca.ok_or_else(|| self.lacks("replication_tls", "replication_tls_ca", ca_meaning))?;
        let (certificate, key) = own.or(shared).ok_or_else(|| {
            self.refuse("replication_tls_ca", "TLS between nodes requires a certificate and a private key for this node".to_owned())
                .cure("set replication_tls_certificate and replication_tls_key, or tls_certificate and tls_key")
        })?;
        Ok(Some(ReplicationTls {
            mode,
            ca,
            certificate,
            key,
        }))
    }

    pub(super) fn zk_security(&mut self) -> Result<ZkSecurity, Refusal> {
        let keys = &self.keys;
        let ca = keys.zk_tls_ca.clone();
        let identity = (keys.zk_tls_certificate.clone(), keys.zk_tls_key.clone());
        let identity = self.key_pair("zk_tls", identity)?;
        if identity.is_some() && ca.is_none() {
            let meaning = "the PEM file of the CA that signs the ZooKeeper servers' certificates";
            return Err(self.lacks("zk_tls_certificate", "zk_tls_ca", meaning));
        }
        let password = self.secret("zk_sasl_password", "zk_sasl_password_file")?;
        let sasl = match (self.keys.zk_sasl_user.clone(), password) {
            (Some(user), _) if user.trim().is_empty() => {
                return Err(self
                    .refuse("zk_sasl_user", "zk_sasl_user is empty".to_owned())
                    .cure("set a user name, or remove the key"));
            }
            (Some(_), None) => {
                let meaning = "a file with that user's password";
                return Err(self.lacks("zk_sasl_user", "zk_sasl_password_file", meaning));
            }
            (None, Some(_)) => {
                let key = match self.keys.zk_sasl_password {
                    Some(_) => "zk_sasl_password",
                    None => "zk_sasl_password_file",
                };
                return Err(self.lacks(key, "zk_sasl_user", "the name of the ZooKeeper user"));
            }
            (user, password) => user.zip(password),
        };
        Ok(ZkSecurity { ca, identity, sasl })
    }

    pub(super) fn admin_tls_ca(&self) -> Option<PathBuf> {
        let keys = &self.keys;
        keys.admin_tls_ca
            .clone()
            .or(keys.replication_tls_ca.clone())
    }

    /// Checks both tokens, and returns the second.
    pub(super) fn secondary_token(
        &mut self,
        primary: Option<&Secret>,
    ) -> Result<Option<Secret>, Refusal> {
        self.check_token("security_token", primary)?;
        let token = self.secret("secondary_token", "secondary_token_file")?;
        self.check_token("secondary_token", token.as_ref())?;
        if token.is_some() && primary.is_none() {
            let key = match self.keys.secondary_token {
                Some(_) => "secondary_token",
                None => "secondary_token_file",
            };
            return Err(self.lacks(
                key,
                "security_token_file",
                "a file with the cluster's current token",
            ));
        }
        Ok(token)
    }
}
