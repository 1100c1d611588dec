//! Decides which users, rules and policies a node enforces. There is one source at a time.

use std::fmt;
use std::sync::Arc;

use anyhow::{Context, ensure};
use replicamq_config::{
    Authentication, Config, DEFINITIONS_BYTES_MAX, Definitions, Refusal, Roles,
};
use replicamq_core::admin::StoredDefinitions;

use super::login_choice::Stored;
use super::{copy, files};
use crate::auth::{Disablings, Sources, digest};

/// One version of the definitions. Version 0 is not stored yet.
pub(crate) struct Document {
    pub(super) stored: StoredDefinitions,
    pub(super) definitions: Arc<Definitions>,
    /// Equal on nodes with the same version and text. It may be published.
    id: String,
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id)
    }
}

impl Document {
    pub(super) fn parse(stored: StoredDefinitions) -> anyhow::Result<Arc<Self>> {
        let hash = digest(&[&stored.version.to_be_bytes(), &stored.document]);
        Ok(Arc::new(Self {
            definitions: Arc::new(Definitions::parse(str::from_utf8(&stored.document)?)?),
            id: format!("{:016x}", u64::from_be_bytes(hash.as_chunks().0[0])),
            stored,
        }))
    }

    /// Parses its own text, so that nothing is stored that the next master cannot read.
    pub(super) fn of(version: u64, definitions: &Definitions) -> anyhow::Result<Arc<Self>> {
        let text = definitions.to_toml(true);
        ensure!(
            text.len() <= DEFINITIONS_BYTES_MAX,
            "the definitions would exceed {DEFINITIONS_BYTES_MAX} bytes: remove entries, or keep the users in LDAP"
        );
        let document = text.into();
        Self::parse(StoredDefinitions { version, document })
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Basis {
    /// The node's own configuration and user files.
    Files,
    /// Definitions are in use, and this node does not have them. It accepts only the cluster token.
    Pending,
    /// This node became master of a store without definitions, and is going to store these.
    First(Arc<Document>),
    /// From the store, from the master, or from the node's last copy.
    Known(Arc<Document>),
}

impl Basis {
    /// Blocks while it reads the last copy or the store.
    pub(crate) fn at_start(own: &Config) -> Self {
        match Stored::read(own) {
            Ok(Stored::Found(document)) => Self::Known(document),
            Ok(_) if own.definitions_file.is_none() => Self::Files,
            Ok(_) => Self::Pending,
            Err(error) => {
                tracing::warn!(
                    "{error:#}; only the security token is accepted until the definitions are loaded"
                );
                Self::Pending
            }
        }
    }

    /// The basis for the master of a store without definitions. It blocks.
    pub(super) fn for_empty_store(&self, own: &Config) -> anyhow::Result<Self> {
        let last = self.document().map(|it| &*it.definitions);
        let mut first = files::read_first(own, last)?;
        if first.is_none() && matches!(self, Self::Pending) {
            copy::read(own).context("the store has no definitions: set definitions_file, or delete the last copy to use this node's own files")?;
        }
        // The file from `cluster init` has no messaging users, and must not open a broker that was secured later.
        if last.is_some_and(Definitions::requires_login) {
            first = first.filter(Definitions::decides_login);
        }
        if let version @ 1.. = self.version() {
            let source = if first.is_some() {
                "definitions_file"
            } else {
                "its last copy"
            };
            tracing::warn!(
                "the store has no definitions, although this node had version {version}; starting again from {source}"
            );
        }
        Ok(match first.as_ref().or(last) {
            Some(definitions) => Self::First(Document::of(0, definitions)?),
            None => Self::Files,
        })
    }

    /// Reads `definitions_file` again while it is not stored. It blocks.
    pub(crate) fn reloaded(&self, own: &Config) -> anyhow::Result<Self> {
        match self {
            Self::First(_) => self.for_empty_store(own),
            Self::Files | Self::Pending | Self::Known(_) => Ok(self.clone()),
        }
    }

    pub(crate) fn is_files(&self) -> bool {
        matches!(self, Self::Files)
    }

    /// Whether the node's own value of a key or table has no effect.
    pub(crate) fn ignores(&self, key: &str) -> bool {
        match self.document() {
            Some(it) if key == "client_login" => it.definitions.decides_login(),
            _ => !self.is_files() && files::is_replaced(key),
        }
    }

    pub(super) fn document(&self) -> Option<&Arc<Document>> {
        match self {
            Self::First(document) | Self::Known(document) => Some(document),
            Self::Files | Self::Pending => None,
        }
    }

    /// 0 unless the definitions are stored.
    pub(crate) fn version(&self) -> u64 {
        self.document().map_or(0, |it| it.stored.version)
    }

    /// The text that the node advertises, which is empty for its own files.
    pub(crate) fn id(&self) -> &str {
        match self {
            Self::Files => "",
            Self::Pending => "pending",
            Self::First(document) | Self::Known(document) => &document.id,
        }
    }

    /// The definitions that a store must have, for a master to serve it on this basis.
    pub(crate) fn fits(&self) -> Option<StoredDefinitions> {
        match self {
            Self::Files | Self::First(_) => Some(StoredDefinitions::default()),
            Self::Known(document) if self.version() > 0 => Some(document.stored.clone()),
            Self::Known(_) | Self::Pending => None,
        }
    }
}

/// Whether clients are subject to logins and to permission rules.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Protection {
    pub(crate) requires_login: bool,
    pub(crate) has_rules: bool,
}

impl Protection {
    pub(super) fn of(config: &Config) -> Self {
        Self {
            requires_login: config.authentication.is_required(),
            has_rules: !config.permissions.is_empty(),
        }
    }
}

/// A node's own configuration, and the result of applying a basis to it.
#[derive(Debug, Clone)]
pub(crate) struct Effective {
    pub(crate) own: Arc<Config>,
    pub(crate) basis: Basis,
    pub(crate) config: Arc<Config>,
    /// The protection that the node would enforce as master. It differs from `config` while the node waits for
    /// definitions and rejects all clients.
    pub(crate) protection: Protection,
    /// Set if nothing says whether clients from other machines must log in. The node then rejects all clients.
    pub(crate) login_refusal: Option<Refusal>,
}

impl Effective {
    /// Blocks while it loads the sources of users.
    pub(crate) fn load(own: Arc<Config>, basis: Basis) -> anyhow::Result<(Self, Sources)> {
        let config = match &basis {
            Basis::Files => Arc::clone(&own),
            Basis::Pending => Arc::new(closed(&own)),
            Basis::First(it) | Basis::Known(it) => Arc::new(own.with_definitions(&it.definitions)?),
        };
        let first = matches!(basis, Basis::Pending).then(|| files::first_config(&own));
        let first = first.flatten();
        let as_master = first.as_ref().unwrap_or(&*config);
        let protection = Protection::of(as_master);
        let login_refusal = as_master.check_client_login().err();
        let login_refusal = login_refusal.filter(|_| own.generated_user.is_none());
        let mut sources = load_sources(&config)?;
        sources.is_defined = !basis.is_files();
        sources.disablings = Disablings::of(basis.version(), &config.authentication);
        sources.is_pending = matches!(basis, Basis::Pending);
        if config.authentication.issuers.is_empty() {
            sources
                .disabled_issuers
                .clone_from(&own.authentication.issuers);
        }
        let effective = Self {
            own,
            basis,
            config,
            protection,
            login_refusal,
        };
        Ok((effective, sources))
    }

    /// Warnings about the node's own settings that the definitions replace, disable or need.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let Some(document) = self.basis.document() else {
            return Vec::new();
        };
        let mut warnings = document
            .definitions
            .source_warnings(&self.own.authentication);
        let mut keys = files::replaced_keys(&self.own);
        keys.retain(|key| self.basis.ignores(key));
        if !keys.is_empty() {
            warnings.push(format!(
                "the cluster's definitions are in force, so these settings of this node are ignored: {}; remove them, and use `replicamq definitions apply`",
                keys.join(", ")
            ));
        }
        warnings
    }
}

/// Ports beyond loopback are never open by default: without a choice, they admit only the generated user, if there is one.
fn load_sources(config: &Config) -> anyhow::Result<Sources> {
    if config.check_client_login().is_ok() {
        return Ok(Sources::load(&config.authentication)?);
    }
    let mut sources = Sources::load(&Authentication {
        is_forced: true,
        users: Vec::from_iter(config.generated_user.clone()),
        ..config.authentication.clone()
    })?;
    sources.is_fallback = true;
    Ok(sources)
}

fn closed(own: &Config) -> Config {
    let mut config = own.clone();
    config.authentication = Authentication {
        is_forced: true,
        failures_max: own.authentication.failures_max,
        ..Authentication::default()
    };
    config.admin_access.roles = Roles::default();
    config.admin_access.requires_login = true;
    config
}
