//! The users and groups that files define.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use password_auth::{is_hash_obsolete, verify_password};
use replicamq_config::users::{self, FILE_BYTES_MAX};
use replicamq_config::{Authentication, CertificateLogin, Dn, read_text, trim_text};
use replicamq_core::Principal;
use subtle::ConstantTimeEq;

use super::certificates::Subjects;
use super::ldap::Entry;
use super::sources::{Invalid, NamedFile};
use super::{Fingerprint, Identity, digest, properties};

/// A user's stored password.
pub(super) enum Account {
    Hashed(String),
    /// The SHA-256 digest of a password from `users.properties`.
    Plain(Fingerprint),
}

impl Account {
    pub(super) fn fingerprint(&self) -> Fingerprint {
        match self {
            Self::Hashed(hash) => digest(&[hash.as_bytes()]),
            Self::Plain(digest) => *digest,
        }
    }
}

/// Equal on nodes whose files define the same users and groups. It may be published.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UsersSummary {
    pub(crate) digest: Fingerprint,
    pub(crate) count: u64,
}

#[derive(Default)]
pub(super) struct Files {
    pub(super) summary: UsersSummary,
    accounts: BTreeMap<String, Account>,
    /// By user name.
    groups: BTreeMap<String, BTreeSet<String>>,
    subjects: Option<Subjects>,
}

impl Files {
    pub(super) fn read(
        config: &Authentication,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Invalid> {
        let mut files = Self::default();
        if let Some(path) = &config.users_file {
            files.read_users(path)?;
        }
        if let Some(path) = &config.users_properties {
            files.read_passwords(path, warnings)?;
        }
        if let Some(path) = &config.groups_properties {
            files.read_groups(path, warnings)?;
        }
        files.subjects = match &config.certificates {
            None => None,
            Some(CertificateLogin::CommonName) => Some(Subjects::CommonName),
            Some(CertificateLogin::Listed(path)) => Some(Subjects::read(path, warnings)?),
        };
        if files.accounts.is_empty() && files.subjects.is_none() && config.ldap.is_none() {
            let denied = "has no users, so every login is denied";
            warnings.extend(config.users_file.iter().map(|path| {
                let hint = "add a line with `replicamq hash-password NAME`";
                format!("users_file = {} {denied}: {hint}", path.display())
            }));
            let properties = config.users_properties.iter();
            warnings.extend(
                properties.map(|it| format!("users_properties = {} {denied}", it.display())),
            );
        }
        files.summary = files.summarize();
        Ok(files)
    }

    /// A hash includes a random salt, so its digest does not help to guess the password. The digest of a plain password
    /// would, and is left out.
    fn summarize(&self) -> UsersSummary {
        let mut facts = Vec::new();
        for (name, account) in &self.accounts {
            facts.push(match account {
                Account::Hashed(hash) => ["hash", name, hash],
                Account::Plain(_) => ["plain", name, ""],
            });
        }
        let subjects = self
            .subjects
            .as_ref()
            .map(Subjects::entries)
            .unwrap_or_default();
        facts.extend(
            subjects
                .iter()
                .map(|(subject, name)| ["subject", name, subject]),
        );
        let count = facts.len() as u64;
        for (name, groups) in &self.groups {
            facts.extend(groups.iter().map(|group| ["group", name, group]));
        }
        let parts: Vec<&[u8]> = facts.iter().flatten().map(|it| it.as_bytes()).collect();
        UsersSummary {
            digest: digest(&parts),
            count,
        }
    }

    fn read_users(&mut self, path: &Path) -> Result<(), Invalid> {
        let key = "users_file";
        let file = NamedFile { key, path };
        let text = read_text(path, FILE_BYTES_MAX).map_err(|error| file.unreadable(&error))?;
        let users = users::parse(&text, |hash| is_hash_obsolete(hash).is_ok());
        for (name, user) in users.map_err(|(problem, hint)| file.invalid(&problem, hint))? {
            self.groups.insert(name.clone(), user.groups);
            self.accounts.insert(name, Account::Hashed(user.hash));
        }
        Ok(())
    }

    fn read_passwords(&mut self, path: &Path, warnings: &mut Vec<String>) -> Result<(), Invalid> {
        let key = "users_properties";
        let file = NamedFile { key, path };
        for (name, (password, line)) in properties::read(file, warnings)? {
            let trimmed = trim_text(&password);
            if trimmed.starts_with("ENC(") && trimmed.ends_with(')') {
                let problem = format!("line {line} has a password that Jasypt encrypted");
                let hint = "move the user to users_file with `replicamq user add`";
                return Err(file.invalid(&problem, hint));
            }
            let mut warn =
                |problem| warnings.push(file.describe(&format!("line {line} {problem}")));
            if self.accounts.contains_key(&name) {
                warn("is ignored, because users_file has the same user");
                continue;
            }
            if password.is_empty() {
                warn("has no password, so its user cannot log in");
            } else if trimmed != password {
                warn("has whitespace around the password, which counts as part of it");
            } else if password.starts_with('"') && password.ends_with('"') {
                warn("has quotes around the password, which count as part of it");
            }
            let account = Account::Plain(digest(&[password.as_bytes()]));
            self.accounts.insert(name, account);
        }
        Ok(())
    }

    fn read_groups(&mut self, path: &Path, warnings: &mut Vec<String>) -> Result<(), Invalid> {
        let key = "groups_properties";
        for (group, (members, _)) in properties::read(NamedFile { key, path }, warnings)? {
            for member in members.split(',').map(trim_text) {
                if !member.is_empty() {
                    let groups = self.groups.entry(member.to_owned()).or_default();
                    groups.insert(group.clone());
                }
            }
        }
        Ok(())
    }

    pub(super) fn account(&self, name: &str) -> Option<&Account> {
        self.accounts.get(name)
    }

    /// Blocks while it hashes. A failure takes equally long for unknown users.
    pub(super) fn verify(&self, name: &str, password: &str) -> bool {
        match self.accounts.get(name) {
            Some(Account::Hashed(hash)) => return verify_password(password, hash).is_ok(),
            Some(Account::Plain(own)) if own.ct_eq(&digest(&[password.as_bytes()])).into() => {
                return true;
            }
            Some(Account::Plain(_)) | None => {}
        }
        let decoy = self.accounts.values().find_map(|account| match account {
            Account::Hashed(hash) => Some(hash),
            Account::Plain(_) => None,
        });
        std::hint::black_box(decoy.map(|hash| verify_password(password, hash)));
        false
    }

    fn principal(&self, name: &str) -> Principal {
        Principal::user(name, self.groups.get(name).into_iter().flatten())
    }

    pub(super) fn identity(&self, name: &str) -> Option<Identity> {
        Some(Identity {
            fingerprint: self.accounts.get(name)?.fingerprint(),
            principal: self.principal(name),
        })
    }

    /// `None` if a file has a user of that name: another spelling must not let an LDAP user take it over.
    pub(super) fn directory_identity(&self, entry: &Entry) -> Option<Identity> {
        let mut principal = self.principal(&entry.name);
        principal.groups.extend(entry.groups.iter().cloned());
        self.account(&entry.name).is_none().then_some(Identity {
            principal,
            fingerprint: entry.fingerprint,
        })
    }

    pub(super) fn certificate_holder(&self, subject: &Dn) -> Option<Principal> {
        Some(self.principal(self.subjects.as_ref()?.user(subject)?))
    }
}
