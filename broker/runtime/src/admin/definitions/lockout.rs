//! Refuses changes that would lock out every administrator, or open the broker by accident.

use std::collections::BTreeSet;

use replicamq_config::{Config, Definitions, Issuer, UserKind};

const REMEDY: &str = "a user with a password must be in one of the admin_groups";

#[derive(Debug, Clone, Copy)]
pub(super) struct Requester {
    /// It has logged in. A local command that needed no login keeps working without any administrator.
    pub(super) has_login: bool,
    pub(super) is_restoring: bool,
}

/// Compares the effective configurations before and after a change from `old` to `definitions`. Returns warnings.
pub(super) fn check(
    before: &Config,
    after: &Config,
    old: &Definitions,
    definitions: &Definitions,
    requester: Requester,
) -> Result<Vec<String>, String> {
    let mut warnings = Vec::from_iter(check_administrators(before, after, requester)?);
    let is_local_undo =
        requester.is_restoring && after.cluster.is_none() && after.exposed_clients().is_none();
    // This node's own `client_login` is no substitute, because the other nodes may lack it.
    if !definitions.decides_login()
        && !is_local_undo
        && (old.requires_login() || old.waives_login() && after.exposed_clients().is_some())
    {
        return Err("this change leaves no user, so any client could connect: set require_login to true or false explicitly".to_owned());
    }
    if let Some(user) = &after.generated_user
        && definitions.decides_login()
        && !old.decides_login()
    {
        warnings.push(format!(
            "the generated password of the user {:?} stops working",
            user.name
        ));
    }
    if before.authentication.is_required() && !after.authentication.is_required() {
        warnings.push("clients can connect without a login".to_owned());
    }
    if !before.permissions.is_empty() && after.permissions.is_empty() {
        warnings.push(
            "no [[permission]] rule is left, so every client may use every destination".to_owned(),
        );
    }
    let own = &after.authentication;
    let remaining = local_administrators(after);
    let demoted: Vec<_> = local_administrators(before)
        .difference(&remaining)
        .copied()
        .collect();
    match demoted[..] {
        [] => {}
        [name] => warnings.push(format!("the user {name:?} loses the admin role")),
        [name, ..] => warnings.push(format!(
            "the user {name:?} and {} more lose the admin role",
            demoted.len() - 1
        )),
    }
    if own.certificate_memberships.is_empty()
        && !before.authentication.certificate_memberships.is_empty()
    {
        warnings.push("no [[certificate_user]] is left, so a certificate login gets the groups of the [[user]] with its name".to_owned());
    }
    let has_other_logins = own.has_external_operators() || own.certificates.is_some();
    let clients = definitions
        .users(UserKind::Client)
        .filter(|_| !has_other_logins);
    let mut unusable = clients
        .chain(definitions.users(UserKind::Console))
        .filter(|it| it.password.is_none());
    if let Some(first) = unusable.next() {
        warnings.push(match unusable.count() {
            0 => format!(
                "the user {:?} has no password and cannot log in",
                first.name
            ),
            more => format!(
                "the user {:?} and {more} more have no password and cannot log in",
                first.name
            ),
        });
    }
    Ok(warnings)
}

fn check_administrators(
    before: &Config,
    after: &Config,
    requester: Requester,
) -> Result<Option<String>, String> {
    if is_open(after) && !is_open(before) {
        return Err(format!(
            "this change leaves no administrator, so admin commands from loopback would need no login: {REMEDY}"
        ));
    }
    if has_local_administrator(after) {
        return Ok(None);
    }
    let (old, new) = (
        &before.admin_access.roles.admin,
        external_admin_groups(after),
    );
    // The members of external groups are unknown, so a misspelt group must not replace all the working ones at once.
    let keeps_group = new
        .iter()
        .any(|group| old.is_empty() || old.contains(group));
    if keeps_group {
        let warning = "every remaining administrator depends on LDAP or a token issuer";
        return Ok(has_local_administrator(before).then(|| warning.to_owned()));
    }
    let had_login = has_local_administrator(before) || !external_admin_groups(before).is_empty();
    if has_built_in(before)
        && before.security_token.is_none()
        && (requester.has_login || !is_open(after))
        && new.is_empty()
    {
        return Err("this change would lock out every administrator, because the built-in user admin ends with the first user: first name a group in admin_groups, the admin role in the settings, and add a user with a password to that group".to_owned());
    }
    if is_open(after) || !had_login && !is_open(before) {
        return Ok(Some(format!(
            "no administrator can log in to the console: {REMEDY}"
        )));
    }
    if !new.is_empty() {
        return Err("this change could lock out every administrator: add the new group to admin_groups, test a login, and then remove the old group".to_owned());
    }
    let console = &after.authentication.console;
    if console.is_empty() && !console.shares_roles {
        return Err("this change would lock out every administrator: keep a console user, or set user_roles = true".to_owned());
    }
    Err(format!(
        "this change would lock out every administrator: {REMEDY}"
    ))
}

/// Whether gRPC calls from loopback need no credentials.
fn is_open(config: &Config) -> bool {
    config.security_token.is_none() && !config.admin_access.requires_login
}

pub(super) fn clients_have_roles(config: &Config) -> bool {
    let console = &config.authentication.console;
    console.is_empty() || console.shares_roles
}

pub(super) fn issuers_with_roles(config: &Config) -> impl Iterator<Item = &Issuer> {
    let issuers = config.authentication.issuers.iter();
    issuers.filter(|it| it.console.is_some() || clients_have_roles(config))
}

/// The groups through which a user of LDAP or of a token could get the admin role.
fn external_admin_groups(config: &Config) -> Vec<&String> {
    let own = &config.authentication;
    let may_have_member = |group: &&String| {
        let is_listed = own.memberships.values().any(|it| it.contains(*group));
        let may_supply = |it: &Issuer| {
            is_listed
                || it.groups.contains(*group)
                || !it.group_claims.is_empty() && group.starts_with(&it.group_prefix)
        };
        own.ldap.is_some() && clients_have_roles(config)
            || issuers_with_roles(config).any(may_supply)
    };
    config
        .admin_access
        .roles
        .admin
        .iter()
        .filter(may_have_member)
        .collect()
}

/// Whether the built-in user, or a defined user with the admin role, can log in with a password.
fn has_local_administrator(config: &Config) -> bool {
    has_built_in(config) || !local_administrators(config).is_empty()
}

pub(super) fn has_built_in(config: &Config) -> bool {
    let own = &config.authentication;
    match config.security_token {
        Some(_) => config.admin_token_login,
        None => !own.is_required() && own.console.is_empty(),
    }
}

fn local_administrators(config: &Config) -> BTreeSet<&str> {
    let (own, groups) = (&config.authentication, &config.admin_access.roles.admin);
    // A console user hides a messaging user of the same name.
    let hidden: BTreeSet<&String> = own.console.users.iter().map(|user| &user.name).collect();
    let clients = own
        .users
        .iter()
        .filter(|it| clients_have_roles(config) && !hidden.contains(&it.name));
    let users = own
        .console
        .users
        .iter()
        .chain(clients)
        .filter(|it| !own.disabled_users.contains(&it.name));
    users
        .filter(|user| groups.iter().any(|group| user.groups.contains(group)))
        .map(|user| user.name.as_str())
        .collect()
}
