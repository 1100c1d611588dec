//! Converts between definitions and a node's configuration.

use replicamq_core::quota::Quotas;
use replicamq_core::{Permissions, Policies};
use std::collections::BTreeSet;

use serde::de::DeserializeOwned;

use super::entry::{Entry, Fields, fields_of};
use super::kinds::{
    Access, CERTIFICATE, DefinitionKind, IdentitySources, LDAP, PERMISSION, POLICY, QUOTA, TOKEN,
};
use super::{Definitions, UserKind};
use crate::authentication::ANONYMOUS;
use crate::origin::Origin;
use crate::permission::Groups;
use crate::{
    AnonymousFallback, Authentication, Config, ConsoleUsers, ListedUser, Refusal, Roles,
    permission, policy, quota,
};

/// The kinds whose tables are in [`Config::settings`].
const RULE_KINDS: &[&DefinitionKind] = &[&PERMISSION, &POLICY, &QUOTA];

impl Authentication {
    /// The configured sources, by their names in `identity_sources`.
    pub fn identity_sources(&self) -> impl Iterator<Item = &'static str> {
        let all = [
            (CERTIFICATE, self.certificates.is_some()),
            (LDAP, self.ldap.is_some()),
            (TOKEN, !self.issuers.is_empty()),
        ];
        all.into_iter()
            .filter_map(|(name, is_configured)| is_configured.then_some(name))
    }

    /// Whether a source outside the broker can log users in on the admin port.
    pub fn has_external_operators(&self) -> bool {
        self.identity_sources().any(|name| name != CERTIFICATE)
    }
}

impl Definitions {
    /// The settings, rules and policies of a node. Its users are left out, because they may be in other files.
    pub fn of_config(config: &Config) -> Self {
        let (own, roles) = (&config.authentication, &config.admin_access.roles);
        let list =
            |names: &[String]| (!names.is_empty()).then(|| Groups(names.iter().cloned().collect()));
        let name = |name: &String| (name != ANONYMOUS).then(|| name.clone());
        let sources: Vec<String> = own.identity_sources().map(str::to_owned).collect();
        let access = Access {
            disabled_users: None,
            require_login: own.is_required().then_some(true),
            identity_sources: list(&sources).map(IdentitySources),
            anonymous_access: own.anonymous.then_some(true),
            anonymous_user: name(&own.anonymous_user),
            anonymous_group: name(&own.anonymous_group),
            anonymous_fallback: (own.anonymous_fallback != AnonymousFallback::Never)
                .then_some(own.anonymous_fallback),
            admin_groups: list(&roles.admin),
            operator_groups: list(&roles.operator),
            team_groups: list(&roles.team),
            monitor_groups: list(&roles.monitor),
            user_roles: (!own.console.is_empty() && !own.console.shares_roles).then_some(false),
        };
        let tables = RULE_KINDS.iter().flat_map(|&kind| {
            let tables: Vec<Fields> =
                serde_json::from_str(config.settings.get(kind.name)).unwrap_or_default();
            tables
                .into_iter()
                .map(move |fields| Entry::new(kind, fields))
        });
        Self::new(fields_of(&access), tables.collect())
    }

    fn access(&self) -> Access {
        self.settings
            .typed()
            .expect("the settings were serialized from this type")
    }

    pub fn roles(&self) -> Roles {
        // As in a node's configuration, "none" is the empty list.
        let groups = |key| match self.settings.list(key).collect::<Vec<_>>() {
            groups if groups == ["none"] => Vec::new(),
            groups => groups,
        };
        Roles {
            admin: groups("admin_groups"),
            operator: groups("operator_groups"),
            team: groups("team_groups"),
            monitor: groups("monitor_groups"),
        }
    }

    /// Whether clients must log in. By default they must once there is a user or a source of identity.
    pub fn requires_login(&self) -> bool {
        self.access().require_login.unwrap_or_else(|| {
            let mut users = self
                .users(UserKind::Client)
                .chain(self.users(UserKind::Certificate));
            users.next().is_some() || self.settings.list("identity_sources").next().is_some()
        })
    }

    /// Whether `require_login = false` is written explicitly.
    pub fn waives_login(&self) -> bool {
        self.access().require_login == Some(false)
    }

    /// Whether the definitions say if clients must log in. Otherwise, each node's `client_login` applies.
    pub fn decides_login(&self) -> bool {
        self.requires_login() || self.waives_login()
    }

    pub fn disabled_users(&self) -> BTreeSet<String> {
        self.settings.list("disabled_users").collect()
    }

    fn allows(&self, source: &str) -> bool {
        self.settings
            .list("identity_sources")
            .any(|it| it == source)
    }

    /// Warnings about sources of identity that only one of the node's own configuration and the definitions has.
    pub fn source_warnings(&self, own: &Authentication) -> Vec<String> {
        let ignored = own.identity_sources().filter(|name| !self.allows(name));
        let ignored = ignored.map(|name| {
            format!("{name} logins are configured but disabled: add {name:?} to identity_sources in the definitions")
        });
        let allowed = self.settings.list("identity_sources");
        let missing = allowed.filter(|name| !own.identity_sources().any(|it| it == name));
        let missing = missing.map(|name| {
            format!("identity_sources has {name:?}, which the node's configuration does not set up")
        });
        ignored.chain(missing).collect()
    }

    fn accounts(&self, kind: UserKind) -> Vec<ListedUser> {
        self.users(kind).filter_map(ListedUser::of).collect()
    }

    fn authentication(&self, own: &Authentication) -> Authentication {
        let access = self.access();
        let memberships = |kind| {
            let users = self.users(kind).filter(|user| user.password.is_none());
            users.map(|user| (user.name, user.groups)).collect()
        };
        let mut authentication = Authentication {
            is_forced: self.requires_login() || own.is_forced && !self.waives_login(),
            is_waived: self.waives_login() || own.is_waived && !self.requires_login(),
            disabled_users: self.disabled_users(),
            users: self.accounts(UserKind::Client),
            memberships: memberships(UserKind::Client),
            certificate_memberships: memberships(UserKind::Certificate),
            users_file: None,
            users_properties: None,
            groups_properties: None,
            certificate_groups: None,
            certificates: own
                .certificates
                .clone()
                .filter(|_| self.allows(CERTIFICATE)),
            ldap: own.ldap.clone().filter(|_| self.allows(LDAP)),
            anonymous_fallback: access.anonymous_fallback.unwrap_or_default(),
            anonymous_user: access
                .anonymous_user
                .unwrap_or_else(|| ANONYMOUS.to_owned()),
            anonymous_group: access
                .anonymous_group
                .unwrap_or_else(|| ANONYMOUS.to_owned()),
            console: ConsoleUsers {
                users: self.accounts(UserKind::Console),
                shares_roles: access.user_roles != Some(false),
                ..ConsoleUsers::default()
            },
            ..own.clone()
        };
        if !self.allows(TOKEN) {
            authentication.issuers.clear();
        }
        authentication.anonymous = authentication.is_required()
            && (self.waives_login() || access.anonymous_access == Some(true));
        authentication
    }

    fn rules<T: DeserializeOwned, R>(
        &self,
        kind: &'static DefinitionKind,
        rules_of: impl Fn(&T, &Origin) -> Result<Vec<R>, Refusal>,
    ) -> Result<Vec<R>, Refusal> {
        let mut rules = Vec::new();
        for entry in self.of_kind(kind) {
            let place = || format!("{} {}", kind.name, entry.name);
            let table = entry
                .typed()
                .map_err(|error| Refusal::new(place(), error.to_string()))?;
            rules.extend(rules_of(&table, &Origin::Default).map_err(|it| it.placed(place()))?);
        }
        Ok(rules)
    }
}

impl Config {
    /// Replaces the node's own users, roles, rules and policies. Fails if a selector is invalid in the node's dialect.
    pub fn with_definitions(&self, definitions: &Definitions) -> Result<Self, Refusal> {
        let policies =
            |table: &policy::Table, origin: &Origin| table.rules(origin, self.compatibility);
        let quotas =
            |table: &quota::Table, origin: &Origin| table.resolve(origin).map(|it| vec![it]);
        let mut config = Self {
            authentication: definitions.authentication(&self.authentication),
            permissions: Permissions::new(
                definitions.rules(&PERMISSION, permission::Table::rules)?,
            ),
            policies: Policies::new(definitions.rules(&POLICY, policies)?),
            quotas: Quotas::new(definitions.rules(&QUOTA, quotas)?.into_iter().collect()),
            ..self.clone()
        };
        let (access, console) = (&mut config.admin_access, &config.authentication.console);
        access.roles = definitions.roles();
        access.requires_login |=
            !access.roles.is_empty() || !config.permissions.is_empty() || !console.is_empty();
        access.requires_login |=
            self.settings.get("admin_login_with_users") == "true" && definitions.requires_login();
        if console.is_empty() && !console.shares_roles {
            // Removing the last console user must not hand the roles to messaging users.
            access.roles = Roles::default();
        }
        for &kind in RULE_KINDS {
            let tables: Vec<String> = definitions.of_kind(kind).map(Entry::to_json).collect();
            config
                .settings
                .set(kind.name, format!("[{}]", tables.join(",")));
        }
        Ok(config)
    }
}
