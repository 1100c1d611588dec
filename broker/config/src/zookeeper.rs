//! Finds a cluster's ZooKeeper settings for the `cluster` commands, from the same sources as `serve`.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use super::keys::Keys;
use super::links::ZkSecurity;
use super::origin::Origins;
use super::paths::process_variable;
use super::refusal::Refusal;
use super::value::Secret;
use super::{StoreKind, expanded, file, resolve, secrets};

/// The ZooKeeper keys that a file or the environment sets.
#[derive(Debug)]
pub struct ZooKeeperKeys(Keys);

fn variable<T: FromStr<Err = String>>(name: &str) -> Result<Option<T>, Refusal> {
    let value = process_variable(name).map(|text| text.parse());
    let value = value.transpose();
    value.map_err(|problem| Refusal::new(name.to_owned(), problem))
}

impl ZooKeeperKeys {
    /// An explicit file overrides the variables, which override the file in `REPLICAMQ_CONFIG`.
    pub fn load(explicit: Option<&Path>) -> Result<Self, Refusal> {
        let path = |name| process_variable(name).map(PathBuf::from);
        let variables = Self(Keys {
            store: variable("REPLICAMQ_STORE")?,
            zk_address: variable("REPLICAMQ_ZK_ADDRESS")?,
            zk_path: variable("REPLICAMQ_ZK_PATH")?,
            zk_password: variable("REPLICAMQ_ZK_PASSWORD")?,
            zk_password_file: path("REPLICAMQ_ZK_PASSWORD_FILE"),
            zk_tls_ca: path("REPLICAMQ_ZK_TLS_CA"),
            zk_tls_certificate: path("REPLICAMQ_ZK_TLS_CERTIFICATE"),
            zk_tls_key: path("REPLICAMQ_ZK_TLS_KEY"),
            zk_sasl_user: process_variable("REPLICAMQ_ZK_SASL_USER"),
            zk_sasl_password: variable("REPLICAMQ_ZK_SASL_PASSWORD")?,
            zk_sasl_password_file: path("REPLICAMQ_ZK_SASL_PASSWORD_FILE"),
            ..Keys::default()
        });
        let read = |path: &Path| file::read(path, &mut Origins::default()).map(Self);
        Ok(match (explicit, process_variable("REPLICAMQ_CONFIG")) {
            (Some(path), _) => read(path)?.or(variables),
            (None, Some(path)) => variables.or(read(Path::new(&path))?),
            (None, None) => variables,
        })
    }

    fn or(self, mut other: Self) -> Self {
        // The password and its file are one setting.
        if self.0.zk_password_file.is_some() {
            other.0.zk_password = None;
        }
        if self.0.zk_sasl_password.is_some() || self.0.zk_sasl_password_file.is_some() {
            other.0.zk_sasl_password = None;
            other.0.zk_sasl_password_file = None;
        }
        Self(self.0.or(other.0))
    }

    /// The settings for TLS and SASL. Those in `flags` override the others.
    pub fn security(&self, flags: Keys) -> Result<ZkSecurity, Refusal> {
        resolve::zk_security(Self(flags).or(Self(self.0.clone())).0)
    }

    pub fn store(&self) -> StoreKind {
        self.0.store.unwrap_or_default()
    }

    pub fn address(&self) -> Option<String> {
        self.0.zk_address.as_ref().map(ToString::to_string)
    }

    pub fn path(&self) -> Option<String> {
        self.0.zk_path.as_ref().map(ToString::to_string)
    }

    /// The password, and a warning about its file. `flag` is a password file that overrides the keys.
    pub fn password(
        &self,
        flag: Option<&Path>,
    ) -> Result<(Option<Secret>, Option<String>), Refusal> {
        let keys = &self.0;
        let configured = keys.zk_password_file.as_deref();
        let Some(path) = flag.or(configured.filter(|_| keys.zk_password.is_none())) else {
            return Ok((keys.zk_password.clone(), None));
        };
        let (password, warning) =
            secrets::read_password(&expanded(path)?).map_err(|(problem, hint)| {
                Refusal::new(path.display().to_string(), problem).cure(hint)
            })?;
        Ok((Some(password), warning))
    }
}
