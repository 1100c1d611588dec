//! The kinds of entries, and the validation of each.

use replicamq_core::Compatibility;
use serde::{Deserialize, Serialize};

use super::UserKind;
use super::entry::{Entry, fields_of};
use super::parse::RawTable;
use crate::permission::{self, Groups};
use crate::{AnonymousFallback, Refusal, policy, quota, user_table};

#[derive(Debug)]
pub struct DefinitionKind {
    /// The name of its tables.
    pub name: &'static str,
    /// The keys of an entry, in the order in which they are shown.
    pub settings: &'static [&'static str],
    /// Whether the order of the entries has an effect.
    pub is_ordered: bool,
    /// The keys that make up an entry's target.
    pub(super) identity: &'static [&'static str],
    pub(super) read: fn(&RawTable<'_>) -> Result<Entry, Refusal>,
}

impl PartialEq for DefinitionKind {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for DefinitionKind {}

/// Every kind, in the order of a canonical file.
pub const DEFINITION_KINDS: &[&DefinitionKind] = &[
    &SETTINGS,
    &USER,
    &CONSOLE_USER,
    &CERTIFICATE_USER,
    &PERMISSION,
    &POLICY,
    &QUOTA,
];

pub(super) const SETTINGS: DefinitionKind = DefinitionKind {
    name: "settings",
    settings: &[
        "require_login",
        "identity_sources",
        "anonymous_access",
        "anonymous_user",
        "anonymous_group",
        "anonymous_fallback",
        "admin_groups",
        "operator_groups",
        "team_groups",
        "monitor_groups",
        "user_roles",
        "disabled_users",
    ],
    is_ordered: false,
    identity: &[],
    read: |raw| Ok(Entry::new(raw.kind, fields_of(&raw.typed::<Access>()?))),
};

const USER: DefinitionKind = DefinitionKind {
    name: user_table::USER,
    settings: user_table::SETTINGS,
    is_ordered: false,
    identity: &["name"],
    read: |raw| {
        let user = raw
            .typed::<user_table::Table>()?
            .defined(&raw.origin, raw.kind.name)?;
        Ok(Entry::of_user(raw.kind, user))
    },
};

const CONSOLE_USER: DefinitionKind = DefinitionKind {
    name: "console_user",
    ..USER
};

const CERTIFICATE_USER: DefinitionKind = DefinitionKind {
    name: "certificate_user",
    settings: &["name", "groups"],
    ..USER
};

pub(super) const PERMISSION: DefinitionKind = DefinitionKind {
    name: permission::PERMISSION,
    settings: permission::SETTINGS,
    is_ordered: false,
    identity: &["queue", "topic", "temporary", "other_users"],
    read: |raw| {
        let table: permission::Table = raw.typed()?;
        table.rules(&raw.origin)?;
        Ok(Entry::new(raw.kind, fields_of(&table)))
    },
};

pub(super) const POLICY: DefinitionKind = DefinitionKind {
    name: policy::POLICY,
    settings: policy::SETTINGS,
    is_ordered: true,
    identity: &["queue", "topic", "temporary"],
    read: |raw| {
        let table: policy::Table = raw.typed()?;
        // `Config::with_definitions` checks selectors again, in the node's dialect.
        let check = |dialect| table.rules(&raw.origin, dialect);
        check(Compatibility::ActiveMq).or_else(|_| check(Compatibility::default()))?;
        Ok(Entry::new(raw.kind, fields_of(&table)))
    },
};

pub(super) const QUOTA: DefinitionKind = DefinitionKind {
    name: quota::QUOTA,
    settings: quota::SETTINGS,
    is_ordered: false,
    identity: &["user", "group"],
    read: |raw| {
        let table: quota::Table = raw.typed()?;
        table.resolve(&raw.origin)?;
        Ok(Entry::new(raw.kind, fields_of(&table)))
    },
};

impl DefinitionKind {
    /// The error lists the kinds.
    pub fn named(name: &str) -> Result<&'static Self, String> {
        let kinds = DEFINITION_KINDS.iter().copied();
        kinds.clone().find(|kind| kind.name == name).ok_or_else(|| {
            let names: Vec<&str> = kinds.map(|kind| kind.name).collect();
            format!(
                "{name:?} is not a kind of definition: use {}",
                names.join(", ")
            )
        })
    }

    pub(super) fn is_user(&self) -> bool {
        self.identity == USER.identity
    }

    /// Whether a target can have only one entry.
    pub(super) fn is_unique(&self) -> bool {
        self.is_user() || *self == QUOTA
    }
}

impl UserKind {
    pub(super) fn table(self) -> &'static DefinitionKind {
        match self {
            Self::Client => &USER,
            Self::Console => &CONSOLE_USER,
            Self::Certificate => &CERTIFICATE_USER,
        }
    }
}

/// The top-level settings.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[expect(
    clippy::struct_field_names,
    reason = "the fields are the keys of the file"
)]
pub(super) struct Access {
    #[serde(deserialize_with = "crate::quoted::optional")]
    pub(super) require_login: Option<bool>,
    pub(super) identity_sources: Option<IdentitySources>,
    #[serde(deserialize_with = "crate::quoted::optional")]
    pub(super) anonymous_access: Option<bool>,
    pub(super) anonymous_user: Option<String>,
    pub(super) anonymous_group: Option<String>,
    pub(super) anonymous_fallback: Option<AnonymousFallback>,
    pub(super) admin_groups: Option<Groups>,
    pub(super) operator_groups: Option<Groups>,
    pub(super) team_groups: Option<Groups>,
    pub(super) monitor_groups: Option<Groups>,
    #[serde(deserialize_with = "crate::quoted::optional")]
    pub(super) user_roles: Option<bool>,
    pub(super) disabled_users: Option<Groups>,
}

pub(super) const CERTIFICATE: &str = "certificate";
pub(super) const LDAP: &str = "ldap";
pub(super) const TOKEN: &str = "token";

#[derive(Debug, Serialize, Deserialize)]
#[serde(try_from = "Groups")]
pub(super) struct IdentitySources(pub(super) Groups);

impl TryFrom<Groups> for IdentitySources {
    type Error = String;

    fn try_from(names: Groups) -> Result<Self, String> {
        match names
            .0
            .iter()
            .find(|it| ![CERTIFICATE, LDAP, TOKEN].contains(&it.as_str()))
        {
            Some(name) => Err(format!(
                "{name:?} is not a source of identity: use {CERTIFICATE}, {LDAP} or {TOKEN}"
            )),
            None => Ok(Self(names)),
        }
    }
}
