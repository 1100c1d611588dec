//! The users and groups that files define.

mod export;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use password_auth::is_hash_obsolete;
use replicamq_config::users::{self, FILE_BYTES_MAX};
use replicamq_config::{
    Authentication, CertificateLogin, Dn, Jasypt, JettyPassword, ListedPassword, ListedUser,
    comments, is_quoted, read_text_with_bom, trim_text, utf8_or_latin1,
};
use replicamq_core::Principal;

pub(crate) use self::export::definitions_of;
use super::certificates::Subjects;
use super::ldap::Entry;
use super::sources::{Invalid, NamedFile};
use super::{Fingerprint, Identity, digest, properties};

/// A user's stored password.
pub(super) enum Account {
    Hashed(String),
    /// The SHA-256 digest of a password that is configured as plain text.
    Plain(Fingerprint),
    /// From Jetty's realm file.
    Md5([u8; 16]),
}

impl Account {
    pub(super) fn fingerprint(&self) -> Fingerprint {
        match self {
            Self::Hashed(hash) => digest(&[hash.as_bytes()]),
            Self::Plain(digest) => *digest,
            Self::Md5(md5) => digest(&[b"MD5", md5]),
        }
    }
}

/// Equal on nodes whose files define the same users and groups. It may be published.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UsersSummary {
    pub(crate) digest: Fingerprint,
    pub(crate) count: u64,
}

/// By user name.
type Memberships = BTreeMap<String, BTreeSet<String>>;

#[derive(Default)]
pub(super) struct Files {
    pub(super) summary: UsersSummary,
    accounts: BTreeMap<String, Account>,
    groups: Memberships,
    subjects: Option<Subjects>,
    /// Replaces `groups` in certificate logins.
    certificate_groups: Option<Memberships>,
    /// The users of the admin port alone.
    pub(super) console: Option<Arc<Self>>,
    /// Messaging users get roles although there are console users.
    pub(super) shares_roles: bool,
    /// The plain passwords by user name, only while the files are turned into definitions.
    passwords: Option<BTreeMap<String, String>>,
}

impl Files {
    pub(super) fn read(
        config: &Authentication,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Invalid> {
        Self::read_into(Self::default(), config, warnings)
    }

    fn read_into(
        mut files: Self,
        config: &Authentication,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Invalid> {
        files.shares_roles = config.console.shares_roles;
        files.groups.clone_from(&config.memberships);
        files.certificate_groups =
            Some(config.certificate_memberships.clone()).filter(|it| !it.is_empty());
        if let Some(path) = &config.users_file {
            files.read_users(path)?;
        }
        files.add_listed(&config.users, warnings)?;
        if let Some(file) = named("users_properties", config.users_properties.as_deref()) {
            files.read_passwords(file, config, warnings)?;
        }
        if let Some(file) = named("groups_properties", config.groups_properties.as_deref()) {
            read_groups(file, config.strict_properties, &mut files.groups, warnings)?;
        }
        if let Some(file) = named("certificate_groups", config.certificate_groups.as_deref()) {
            read_groups(
                file,
                config.strict_properties,
                files.certificate_groups.insert(Memberships::new()),
                warnings,
            )?;
        }
        if !config.console.is_empty() {
            files.console = Some(Arc::new(files.read_console(config, warnings)?));
        }
        files.subjects = match &config.certificates {
            None => None,
            Some(CertificateLogin::CommonName) => Some(Subjects::CommonName),
            Some(CertificateLogin::Listed(path)) => {
                Some(Subjects::read(path, config.strict_properties, warnings)?)
            }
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

    fn read_console(
        &self,
        config: &Authentication,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Invalid> {
        let (paths, mut files) = (&config.console, Self::default());
        files.passwords = self.passwords.as_ref().map(|_| BTreeMap::new());
        for user in &paths.users {
            if let ListedPassword::Hashed(hash) = &user.password
                && let Ok(JettyPassword::Md5(md5)) = JettyPassword::parse(hash.reveal())
            {
                files.groups.insert(user.name.clone(), user.groups.clone());
                files.accounts.insert(user.name.clone(), Account::Md5(md5));
            } else {
                files.add_listed(std::slice::from_ref(user), warnings)?;
            }
        }
        if let Some(file) = named("admin_realm", paths.realm.as_deref()) {
            files.read_realm(file, config.strict_properties, warnings)?;
        }
        if let Some(file) = named("admin_users_properties", paths.users_properties.as_deref()) {
            files.read_passwords(file, config, warnings)?;
        }
        if let Some(file) = named(
            "admin_groups_properties",
            paths.groups_properties.as_deref(),
        ) {
            read_groups(file, config.strict_properties, &mut files.groups, warnings)?;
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
                Account::Plain(_) | Account::Md5(_) => ["plain", name, ""],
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
        for (name, groups) in self.certificate_groups.iter().flatten() {
            facts.extend(
                groups
                    .iter()
                    .map(|group| ["certificate group", name, group]),
            );
        }
        let mut parts: Vec<&[u8]> = facts.iter().flatten().map(|it| it.as_bytes()).collect();
        parts.extend(self.console.iter().map(|it| &it.summary.digest[..]));
        UsersSummary {
            digest: digest(&parts),
            count,
        }
    }

    /// Unlike the summary, it changes with a plain password, so it must not leave the process.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        let console = self.console.iter().flat_map(|it| it.accounts.values());
        let all: Vec<_> = self
            .accounts
            .values()
            .chain(console)
            .map(Account::fingerprint)
            .collect();
        digest(&[&self.summary.digest, all.as_flattened()])
    }

    fn plain_account(&mut self, name: &str, password: &str) -> Account {
        if let Some(passwords) = &mut self.passwords {
            passwords.insert(name.to_owned(), password.to_owned());
        }
        Account::Plain(digest(&[password.as_bytes()]))
    }

    fn read_users(&mut self, path: &Path) -> Result<(), Invalid> {
        let key = "users_file";
        let file = NamedFile { key, path };
        let text = read_text_with_bom(path, FILE_BYTES_MAX, comments::hash_lines);
        let text = text.map_err(|error| file.unreadable(&error))?;
        let users = users::parse(&text, |hash| is_hash_obsolete(hash).is_ok());
        for (name, user) in users.map_err(|(problem, hint)| file.invalid(&problem, hint))? {
            self.groups.insert(name.clone(), user.groups);
            self.accounts.insert(name, Account::Hashed(user.hash));
        }
        Ok(())
    }

    fn add_listed(
        &mut self,
        users: &[ListedUser],
        warnings: &mut Vec<String>,
    ) -> Result<(), Invalid> {
        for ListedUser {
            name,
            password,
            groups,
        } in users
        {
            let account = match password {
                ListedPassword::Plain(text) => self.plain_account(name, text.reveal()),
                ListedPassword::Hashed(hash)
                    if users::are_hashes(hash.reveal(), |it| is_hash_obsolete(it).is_ok()) =>
                {
                    Account::Hashed(hash.reveal().to_owned())
                }
                ListedPassword::Hashed(_) => {
                    return Err(Invalid {
                        key: "user",
                        problem: format!("the [[user]] {name:?} has no valid password_hash"),
                        hint: "use the part after NAME: in the output of `replicamq hash-password NAME`",
                    });
                }
            };
            self.groups.insert(name.clone(), groups.clone());
            if self.accounts.insert(name.clone(), account).is_some() {
                warnings.push(format!("the user {name:?} in users_file is ignored, because a [[user]] table has the same name"));
            }
        }
        Ok(())
    }

    /// Reads Jetty's `user: password, role, role` lines.
    fn read_realm(
        &mut self,
        file: NamedFile<'_>,
        is_strict: bool,
        warnings: &mut Vec<String>,
    ) -> Result<(), Invalid> {
        for (name, (value, line)) in properties::read(file, is_strict, warnings)? {
            let [name, value] =
                [name, value].map(|it| if is_strict { as_sent_to_jetty(it) } else { it });
            let mut fields = value.split(',').map(if is_strict {
                str::trim_ascii
            } else {
                trim_text
            });
            let password = fields.next().unwrap_or_default();
            if is_quoted(&value) || is_quoted(password) {
                let problem =
                    format!("line {line} has quotes, which count as part of the password");
                warnings.push(file.describe(&problem));
            }
            let account = match JettyPassword::parse(password) {
                Ok(JettyPassword::Plain(text)) => self.plain_account(&name, &text),
                Ok(JettyPassword::Md5(md5)) => Account::Md5(md5),
                Err(problem) => {
                    let problem =
                        format!("the user on line {line} cannot log in: the password {problem}");
                    warnings.push(file.describe(&problem));
                    continue;
                }
            };
            self.groups
                .insert(name.clone(), fields.map(str::to_owned).collect());
            self.accounts.insert(name, account);
        }
        Ok(())
    }

    fn read_passwords(
        &mut self,
        file: NamedFile<'_>,
        config: &Authentication,
        warnings: &mut Vec<String>,
    ) -> Result<(), Invalid> {
        let jasypt = config.jasypt.as_ref();
        for (name, (mut password, line)) in
            properties::read(file, config.strict_properties, warnings)?
        {
            if let Some(ciphertext) = Jasypt::ciphertext(&password) {
                password = jasypt.and_then(|it| it.decrypt(ciphertext)).ok_or_else(|| {
                    let problem = format!("line {line} has a password that Jasypt encrypted");
                    let hint = match jasypt {
                        Some(_) => "it cannot be decrypted, so check jasypt_algorithm and its password",
                        None => "set jasypt_algorithm, or move the user to users_file with `replicamq user add`",
                    };
                    file.invalid(&problem, hint)
                })?;
            }
            let trimmed = trim_text(&password);
            let mut warn =
                |problem| warnings.push(file.describe(&format!("line {line} {problem}")));
            if self.accounts.contains_key(&name) {
                warn(match self.accounts[&name] {
                    Account::Hashed(_) => "is ignored, because users_file has the same user",
                    _ => "is ignored, because another source has the same user",
                });
                continue;
            }
            if password.is_empty() {
                warn("has no password, so its user cannot log in");
            } else if trimmed != password {
                warn("has whitespace around the password, which counts as part of it");
            } else if is_quoted(&password) {
                warn("has quotes around the password, which count as part of it");
            }
            let account = self.plain_account(&name, &password);
            self.accounts.insert(name, account);
        }
        Ok(())
    }

    pub(super) fn account(&self, name: &str) -> Option<&Account> {
        self.accounts.get(name)
    }

    pub(super) fn principal(&self, name: &str) -> Principal {
        Principal::user(name, self.groups.get(name).into_iter().flatten())
    }

    pub(super) fn identity(&self, name: &str) -> Option<Identity> {
        Some(Identity {
            fingerprint: self.accounts.get(name)?.fingerprint(),
            principal: self.principal(name),
            spellings: Arc::default(),
        })
    }

    /// `None` if a file has a user of that name: another spelling must not let an LDAP user take it over.
    pub(super) fn directory_identity(&self, entry: &Entry) -> Option<Identity> {
        let mut principal = self.principal(&entry.name);
        principal.groups.extend(entry.groups.iter().cloned());
        self.account(&entry.name).is_none().then_some(Identity {
            principal,
            fingerprint: entry.fingerprint,
            spellings: Arc::clone(&entry.spellings),
        })
    }

    pub(super) fn certificate_holder(&self, subject: &Dn) -> Option<Principal> {
        let name = self.subjects.as_ref()?.user(subject)?;
        let groups = self.certificate_groups.as_ref().unwrap_or(&self.groups);
        Some(Principal::user(
            name,
            groups.get(name).into_iter().flatten(),
        ))
    }
}

fn named<'a>(key: &'static str, path: Option<&'a Path>) -> Option<NamedFile<'a>> {
    Some(NamedFile { key, path: path? })
}

/// Jetty decodes both its realm file and HTTP credentials as ISO 8859-1, so UTF-8 in the file matches a browser's UTF-8.
fn as_sent_to_jetty(text: String) -> String {
    let bytes: Result<Vec<u8>, _> = text.chars().map(u8::try_from).collect();
    bytes.map_or(text, |bytes| utf8_or_latin1(&bytes))
}

/// Adds the memberships of `group=user,user` lines.
fn read_groups(
    file: NamedFile<'_>,
    is_strict: bool,
    groups: &mut Memberships,
    warnings: &mut Vec<String>,
) -> Result<(), Invalid> {
    for (group, (value, line)) in properties::read(file, is_strict, warnings)? {
        let members = value.split(',').filter(|it| !trim_text(it).is_empty());
        if let Some(padded) = members.clone().find(|it| trim_text(it) != *it) {
            let outcome = if is_strict {
                "so, as in ActiveMQ, that user is not a member"
            } else {
                "who is a member here but not in ActiveMQ"
            };
            warnings.push(file.describe(&format!(
                "line {line} has a blank beside {:?}, {outcome}: remove the blank or the name",
                trim_text(padded)
            )));
        }
        if is_quoted(&value) || members.clone().any(is_quoted) {
            warnings.push(file.describe(&format!(
                "line {line} has quotes, which count as part of the user names: remove them"
            )));
        }
        for member in members {
            let member = if is_strict { member } else { trim_text(member) };
            groups
                .entry(member.to_owned())
                .or_default()
                .insert(group.clone());
        }
    }
    Ok(())
}
