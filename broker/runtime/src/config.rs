//! Reads and checks a broker's configuration, at its start and for each reload.

use std::fmt::Debug;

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

/// Rejects a `definitions_file` that a master could not enforce, and returns warnings about the ports that it leaves open.
fn check_definitions(loaded: &Loaded) -> Result<Vec<String>, Refusal> {
    let own = &loaded.config;
    let Some(path) = &own.definitions_file else {
        return Ok(Vec::new());
    };
    let mut open = own.with_definitions(&Definitions::read(path)?)?.exposures();
    open.retain(|it| own.exposures().contains(it));
    Ok(open
        .into_iter()
        .map(|(risk, remedy)| format!("{risk}; {remedy}"))
        .collect())
}
