//! The sources of identity: user files, client certificates and LDAP.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::value::reads_like_a_flag;
use crate::{Issuer, Jasypt, ListedUser, Secret, StoreAccess};

/// The default name and group of clients without credentials.
pub(crate) const ANONYMOUS: &str = "anonymous";

/// The default of `login_failures_max`.
pub(crate) const LOGIN_FAILURES_MAX: u32 = 10;

/// How clients and operators are authenticated.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent key")]
pub struct Authentication {
    /// Clients must log in even if there is no source of users.
    pub is_forced: bool,
    /// A setting says explicitly that clients need no login.
    pub is_waived: bool,
    /// The `[[user]]` tables, with distinct names.
    pub users: Vec<ListedUser>,
    /// From the definitions: the groups of users without a password, by user name.
    pub memberships: BTreeMap<String, BTreeSet<String>>,
    /// From the definitions: unless it is empty, it acts like `certificate_groups`.
    pub certificate_memberships: BTreeMap<String, BTreeSet<String>>,
    /// `NAME:HASH:GROUPS` lines.
    pub users_file: Option<PathBuf>,
    /// ActiveMQ's `user=password` lines.
    pub users_properties: Option<PathBuf>,
    /// ActiveMQ's `group=user,user` lines. They apply to the users of every source.
    pub groups_properties: Option<PathBuf>,
    /// Properties files admit only the names, passwords and subjects that they admit in ActiveMQ.
    pub strict_properties: bool,
    /// Decrypts the `ENC(…)` passwords of properties files.
    pub jasypt: Option<Jasypt>,
    pub certificates: Option<CertificateLogin>,
    /// `group=user,user` lines that replace all other groups in a certificate login.
    pub certificate_groups: Option<PathBuf>,
    /// A client whose certificate identifies no user may log in by other means.
    pub certificate_fallback: bool,
    pub ldap: Option<Ldap>,
    /// The `[[issuer]]` tables, with distinct names and URLs.
    pub issuers: Vec<Issuer>,
    /// Admits clients that send neither a name nor a password.
    pub anonymous: bool,
    pub anonymous_fallback: AnonymousFallback,
    pub anonymous_user: String,
    pub anonymous_group: String,
    pub console: ConsoleUsers,
    /// Failed logins per minute for one user from one address; 0 means no limit.
    pub failures_max: u32,
    /// Users of any source who must not log in.
    pub disabled_users: BTreeSet<String>,
}

/// When anonymous access also admits a client whose credentials identify no user.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AnonymousFallback {
    #[default]
    Never,
    NoPassword,
    Always,
}

impl FromStr for AnonymousFallback {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut all = [Self::Never, Self::NoPassword, Self::Always].into_iter();
        all.find(|it| it.to_string().eq_ignore_ascii_case(text.trim()))
            .ok_or_else(|| {
                format!("`{text}` is not a fallback mode: use never, no_password or always")
            })
    }
}

impl fmt::Display for AnonymousFallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Never => "never",
            Self::NoPassword => "no_password",
            Self::Always => "always",
        })
    }
}

reads_like_a_flag!(
    AnonymousFallback,
    "\"never\", \"no_password\" or \"always\""
);

/// The files of users who may log in only on the admin port. They do not turn client authentication on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsoleUsers {
    /// Jetty's `user: password, role, role` lines.
    pub realm: Option<PathBuf>,
    pub users_properties: Option<PathBuf>,
    pub groups_properties: Option<PathBuf>,
    /// The `[[console_user]]` tables of the definitions. A hash may have Jetty's `MD5:` form.
    pub users: Vec<ListedUser>,
    /// Messaging users get roles too.
    pub shares_roles: bool,
}

impl ConsoleUsers {
    pub fn is_empty(&self) -> bool {
        self.realm.is_none() && self.users_properties.is_none() && self.users.is_empty()
    }
}

/// How a client certificate's subject becomes a user name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateLogin {
    /// The subject's CN is the name.
    CommonName,
    /// A file of `user=DN` lines maps subjects to names.
    Listed(PathBuf),
}

/// A directory that verifies passwords by search and bind.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent key")]
pub struct Ldap {
    /// `ldap://host:port` or `ldaps://host:port`, in order of preference. Never empty.
    pub urls: Vec<String>,
    pub start_tls: bool,
    /// `None`: the system's certificate authorities.
    pub ca: Option<PathBuf>,
    /// Set if `ca` is a Java trust store.
    pub ca_store: Option<StoreAccess>,
    /// The DN and password for searches; `None` searches anonymously.
    pub bind: Option<(String, Secret)>,
    pub user_base: String,
    /// `false` searches one level only.
    pub user_subtree: bool,
    /// Contains `{0}`, the user name.
    pub user_filter: String,
    /// An attribute of the user's entry that lists groups.
    pub user_group_attribute: Option<String>,
    /// A DN in that attribute stands for its first value. Otherwise it gives no group.
    pub dn_groups: bool,
    /// `None`: groups are not searched.
    pub group_base: Option<String>,
    pub group_subtree: bool,
    /// Contains `{0}`, the user's DN, or `{1}`, the user name.
    pub group_filter: String,
    /// Contains `{0}`, a group's DN.
    pub nested_group_filter: Option<String>,
    pub group_attribute: String,
    /// For one login at one server.
    pub timeout: Duration,
}

impl Ldap {
    /// Whether any server is reached over TLS.
    pub fn uses_tls(&self) -> bool {
        self.start_tls || self.urls.iter().any(|url| url.starts_with("ldaps:"))
    }
}

impl Authentication {
    /// Whether any source of users is configured. Without one, every client may connect.
    pub fn is_required(&self) -> bool {
        self.is_forced
            || !self.users.is_empty()
            || self.users_file.is_some()
            || self.users_properties.is_some()
            || self.certificates.is_some()
            || self.ldap.is_some()
            || !self.issuers.is_empty()
    }
}

impl Default for Authentication {
    fn default() -> Self {
        Self {
            disabled_users: BTreeSet::new(),
            is_forced: false,
            is_waived: false,
            users: Vec::new(),
            memberships: BTreeMap::new(),
            certificate_memberships: BTreeMap::new(),
            users_file: None,
            users_properties: None,
            groups_properties: None,
            strict_properties: false,
            jasypt: None,
            certificates: None,
            certificate_groups: None,
            certificate_fallback: true,
            ldap: None,
            issuers: Vec::new(),
            anonymous: false,
            anonymous_fallback: AnonymousFallback::Never,
            anonymous_user: ANONYMOUS.to_owned(),
            anonymous_group: ANONYMOUS.to_owned(),
            console: ConsoleUsers::default(),
            failures_max: LOGIN_FAILURES_MAX,
        }
    }
}
