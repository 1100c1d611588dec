//! The configuration of `replicamq serve`, which a reload reads again with the same flags and variables.

use std::fs;
use std::path::PathBuf;

use anyhow::ensure;
use clap::ArgMatches;
use replicamq::host::ConfigSource;
use replicamq_config::{self as config, Config, Keys, Loaded};

use crate::logging::Filter;
use crate::systemd::data_directory;

pub(crate) struct Arguments {
    pub(crate) keys: Keys,
    pub(crate) matches: ArgMatches,
    pub(crate) file: Option<PathBuf>,
    /// The instance name, under the systemd unit.
    pub(crate) unit: Option<String>,
}

impl Arguments {
    pub(crate) fn load(&self) -> Result<Loaded, config::Refusal> {
        let mut keys = self.keys.clone();
        if let (Some(unit), Some(file)) = (&self.unit, &self.file) {
            let read = Keys::read(file)?;
            let effective = Keys {
                store: keys.store.or(read.store),
                sql_journal: keys.sql_journal.or(read.sql_journal),
                directory: keys.directory.clone().or(read.directory),
                ..Keys::default()
            };
            keys.directory = data_directory::default_for(&effective, unit)?.or(keys.directory);
        }
        config::load(keys, &self.matches, self.file.as_deref())
    }

    fn path(&self) -> Option<PathBuf> {
        self.file.as_deref().map(config::configuration_path)
    }

    fn is_file_empty(&self) -> bool {
        let file = self.path().and_then(|path| fs::metadata(path).ok());
        file.is_some_and(|file| file.len() == 0)
    }
}

pub(crate) struct Source {
    arguments: Arguments,
    filter: Filter,
    was_file_empty: bool,
}

impl Source {
    pub(crate) fn new(arguments: Arguments, filter: Filter) -> Self {
        Self {
            was_file_empty: arguments.is_file_empty(),
            arguments,
            filter,
        }
    }
}

/// The raw arguments may contain secrets.
impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Source").finish_non_exhaustive()
    }
}

impl ConfigSource for Source {
    /// A drained pipe or a truncated file would read as a valid configuration without any rules.
    fn load(&self) -> anyhow::Result<Loaded> {
        if let Some(path) = self.arguments.path() {
            let shown = path.display();
            ensure!(
                path.is_file() || !path.exists(),
                "{shown} is not a regular file, so it cannot be read again: restart the broker"
            );
            ensure!(
                self.was_file_empty || !self.arguments.is_file_empty(),
                "{shown} is empty: restore its content"
            );
        }
        Ok(self.arguments.load()?)
    }

    fn applied(&self, config: &Config) {
        self.filter.replace(&config.log);
    }
}
