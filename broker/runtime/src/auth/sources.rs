//! The configured sources of users, loaded and validated as a unit.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use replicamq_config::{Authentication, CertificateLogin, Issuer, Loaded, Refusal, TextError};
use replicamq_transport::renewed::Renewed;

use super::files::Files;
use super::ldap::{Directory, folded};
use super::{Disablings, Fingerprint, Identity, LoginError};

/// A setting, or a file that it names, cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}; {hint}")]
pub(crate) struct Invalid {
    pub(super) key: &'static str,
    pub(super) problem: String,
    pub(super) hint: &'static str,
}

/// A file, with the key that names it.
#[derive(Clone, Copy)]
pub(super) struct NamedFile<'a> {
    pub(super) key: &'static str,
    pub(super) path: &'a Path,
}

impl NamedFile<'_> {
    pub(super) fn describe(self, problem: &str) -> String {
        format!("{} = {}: {problem}", self.key, self.path.display())
    }

    pub(super) fn invalid(self, problem: &str, hint: &'static str) -> Invalid {
        Invalid {
            key: self.key,
            problem: self.describe(problem),
            hint,
        }
    }

    pub(super) fn unreadable(self, error: &TextError) -> Invalid {
        let hint = error.hint_or("specify a file that this user can read");
        self.invalid(&error.to_string(), hint)
    }
}

pub(crate) struct Sources {
    pub(super) config: Authentication,
    /// The accounts come from definitions.
    pub(crate) is_defined: bool,
    /// This node does not have those definitions yet.
    pub(crate) is_pending: bool,
    /// Clients must log in only because no setting says otherwise. That does not replace the built-in user.
    pub(crate) is_fallback: bool,
    /// The node's issuers while no definitions allow them. Their keys are loaded, and their tokens refused.
    pub(crate) disabled_issuers: Vec<Issuer>,
    pub(crate) disablings: Disablings,
    /// The names of the disabled users as an LDAP directory compares them.
    disabled_spellings: BTreeSet<String>,
    /// Covers the users, passwords and groups as they were first read.
    pub(super) loaded: Fingerprint,
    pub(super) files: Renewed<Arc<Files>, Invalid>,
    pub(super) directory: Option<Directory>,
}

impl Sources {
    /// Reads files, and contacts no server.
    pub(crate) fn load(config: &Authentication) -> Result<Self, Invalid> {
        let subjects = match &config.certificates {
            Some(CertificateLogin::Listed(path)) => Some(path),
            Some(CertificateLogin::CommonName) | None => None,
        };
        let paths = [
            &config.users_file,
            &config.users_properties,
            &config.groups_properties,
            &config.certificate_groups,
            &config.console.realm,
            &config.console.users_properties,
            &config.console.groups_properties,
        ];
        let paths = paths.into_iter().flatten().chain(subjects).cloned();
        let owned = config.clone();
        let read = move || Files::read(&owned, &mut Vec::new()).map(Arc::new);
        let files = Renewed::new("the users file", paths.collect(), read)?;
        Ok(Self {
            config: config.clone(),
            is_defined: false,
            is_pending: false,
            is_fallback: false,
            disabled_issuers: Vec::new(),
            disablings: Disablings::default(),
            disabled_spellings: config.disabled_users.iter().map(|it| folded(it)).collect(),
            loaded: files.last().fingerprint(),
            files,
            directory: config.ldap.as_ref().map(Directory::new).transpose()?,
        })
    }

    /// Finds a user without checking a password.
    pub(super) async fn identity(&self, name: &str) -> Result<Option<Identity>, LoginError> {
        let files = self.files.get().await;
        match (files.identity(name), &self.directory) {
            (None, Some(directory)) => {
                let entry = directory.look_up(name).await?;
                Ok(entry.and_then(|entry| files.directory_identity(&entry)))
            }
            (identity, _) => Ok(identity),
        }
    }

    /// Fails for a disabled user. `spellings` are those of the user's LDAP entry.
    pub(super) fn admit(&self, user: &str, spellings: &[String]) -> Result<(), &'static str> {
        let is_disabled = |it| self.disabled_spellings.contains(it);
        if self.config.disabled_users.contains(user) || spellings.iter().any(is_disabled) {
            return Err("the user is disabled");
        }
        Ok(())
    }
}

/// Providers with one issuer for all customers, who choose the audience of their tokens.
const SHARED_ISSUERS: [&str; 3] = [
    "https://accounts.google.com",
    "https://token.actions.githubusercontent.com",
    "https://gitlab.com",
];

/// Rejects a configuration whose sources of users cannot be loaded, and returns warnings about them.
pub(crate) fn check(loaded: &Loaded) -> Result<Vec<String>, Refusal> {
    let config = &loaded.config.authentication;
    let refuse = |invalid: Invalid| loaded.refuse(invalid.key, invalid.problem, invalid.hint);
    let mut warnings = Vec::new();
    Files::read(config, &mut warnings).map_err(refuse)?;
    if let Some(ldap) = &config.ldap {
        Directory::new(ldap).map_err(refuse)?;
    }
    super::token::check(&config.issuers).map_err(refuse)?;
    for issuer in &config.issuers {
        if SHARED_ISSUERS.contains(&issuer.url.as_str()) && issuer.required_claims.is_empty() {
            warnings.push(format!(
                "every customer of {} can log in: set required_claims",
                issuer.url
            ));
        }
    }
    Ok(warnings)
}
