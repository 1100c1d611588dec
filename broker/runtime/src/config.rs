//! Reads and checks a broker's configuration, at its start and for each reload.

use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};

use replicamq_config::{Config, Definitions, Embedded, Loaded, Refusal};
use replicamq_transport::tls;

use crate::auth;

/// The origin of a broker's configuration, for reloads.
pub trait ConfigSource: Debug + Send + Sync {
    /// Reads the configuration again. It may block.
    fn load(&self) -> anyhow::Result<Loaded>;

    /// Applies the part of a reloaded configuration that belongs to the host, such as the log filter.
    fn applied(&self, _config: &Config) {}
}

impl ConfigSource for Embedded {
    fn load(&self) -> anyhow::Result<Loaded> {
        Ok(Self::load(self)?)
    }
}

/// Completes a configuration from the data directory, and checks the files that it names.
pub fn prepare(loaded: &mut Loaded) -> Result<(), Refusal> {
    // Opening the store reports a directory that cannot be read.
    #[cfg(feature = "rocksdb")]
    if loaded.config.store == replicamq_config::StoreKind::Replicated
        && let Ok(Some(recorded)) = replicamq_store::owner(&loaded.config.directory)
    {
        loaded.adopt_node(recorded);
    }
    if loaded
        .config
        .tls
        .as_ref()
        .is_some_and(|tls| is_placeholder(&tls.key))
    {
        let problem = "the systemd unit found no private key".to_owned();
        return Err(loaded.refuse(
            "tls_key",
            problem,
            "restore /etc/replicamq/NAME.key, where NAME is the unit's instance name",
        ));
    }
    loaded.warnings.extend(tls::check(loaded)?);
    loaded.warnings.extend(tls::check_links(loaded)?);
    tls::check_network(loaded)?;
    loaded
        .warnings
        .extend(tls::check_cipher_suites(&loaded.config));
    loaded.warnings.extend(auth::check(loaded)?);
    loaded.warnings.extend(check_definitions(loaded)?);
    Ok(())
}

/// Whether the systemd unit has passed this credential in place of a file that does not exist.
fn is_placeholder(path: &Path) -> bool {
    const PLACEHOLDER: &str = "none";
    let has_its_size =
        |file: fs::Metadata| file.is_file() && file.len() == PLACEHOLDER.len() as u64;
    path.metadata().is_ok_and(has_its_size)
        && fs::read(path).is_ok_and(|it| it == PLACEHOLDER.as_bytes())
}

/// Where the node keeps its last copy of the stored definitions.
pub(crate) fn definitions_copy(config: &Config) -> Option<PathBuf> {
    let path = config.directory.join("definitions-copy.toml");
    config.uses_directory().then_some(path)
}

pub(crate) fn is_absent(path: &Path) -> bool {
    path.try_exists().is_ok_and(|exists| !exists) || is_placeholder(path)
}

/// Rejects a `definitions_file` that a master could not enforce, and returns warnings about the ports that it leaves open.
fn check_definitions(loaded: &Loaded) -> Result<Vec<String>, Refusal> {
    let own = &loaded.config;
    let Some(path) = &own.definitions_file else {
        return Ok(Vec::new());
    };
    if is_absent(path) && definitions_copy(own).is_some_and(|copy| copy.exists()) {
        return Ok(Vec::new());
    }
    if is_placeholder(path) {
        let problem = "the systemd unit found no /etc/replicamq/definitions.toml, and this node has no copy of stored definitions".to_owned();
        let remedy = "restore the file; if the cluster has stored definitions, you can instead remove definitions_file from the node's .toml and .env files";
        return Err(loaded.refuse("definitions_file", problem, remedy));
    }
    let mut open = own.with_definitions(&Definitions::read(path)?)?.exposures();
    open.retain(|it| own.exposures().contains(it) || !own.authentication.is_required());
    Ok(open
        .into_iter()
        .map(|(risk, remedy)| format!("{risk}; {remedy}"))
        .collect())
}
