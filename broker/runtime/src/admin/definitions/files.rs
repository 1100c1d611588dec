//! Reads definitions from a node's files: from `definitions_file`, and from its own users, rules and policies.

use anyhow::Context;
use replicamq_config::{Config, Definitions, SETTINGS, Setting, UnderDefinitions};

use super::passwords;
use crate::auth::definitions_of;

/// Whether a key or table has no effect while definitions are in force.
pub(crate) fn is_replaced(key: &str) -> bool {
    Setting::named(key).is_some_and(|it| it.under_definitions == UnderDefinitions::Replaced)
}

/// The replaced keys that this node sets.
pub(super) fn replaced_keys(own: &Config) -> Vec<&'static str> {
    let is_set = |key: &str| !matches!(own.settings.get(key), "" | "[]" | "false");
    let keys = SETTINGS.iter().map(|setting| setting.name);
    keys.filter(|key| is_set(key) && is_replaced(key)).collect()
}

/// The users, roles, rules and policies of a configuration and its files, with hashed passwords. It blocks.
pub fn definitions_from_files(config: &Config) -> anyhow::Result<Definitions> {
    hashed(definitions_of(config)?, None)
}

fn hashed(mut definitions: Definitions, last: Option<&Definitions>) -> anyhow::Result<Definitions> {
    passwords::hash(&mut definitions, last.unwrap_or(&Definitions::default()))
        .map_err(anyhow::Error::msg)?;
    Ok(definitions)
}

/// Reads `definitions_file`. An unchanged password keeps its hash from `last`. It blocks.
pub(super) fn read_first(
    own: &Config,
    last: Option<&Definitions>,
) -> anyhow::Result<Option<Definitions>> {
    let Some(path) = &own.definitions_file else {
        return Ok(None);
    };
    if last.is_some() && crate::config::is_absent(path) {
        return Ok(None);
    }
    let mut first = Definitions::read(path)?;
    if needs_own_files(own, &first)? {
        let (mut both, roles) = (own.clone(), first.roles());
        both.admin_access.roles.admin.extend(roles.admin);
        both.admin_access.roles.operator.extend(roles.operator);
        both.admin_access.roles.team.extend(roles.team);
        both.admin_access.roles.monitor.extend(roles.monitor);
        first = first.merged(&definitions_of(&both)?);
        tracing::info!("the first definitions include this node's own users, rules and policies");
    }
    hashed(first, last)
        .map(Some)
        .with_context(|| path.display().to_string())
}

/// A file that says nothing about the access of clients is combined with the node's own files, because ignoring those would open a
/// broker that its operator has secured.
fn needs_own_files(own: &Config, first: &Definitions) -> anyhow::Result<bool> {
    let is_open = !first.requires_login() && own.with_definitions(first)?.permissions.is_empty();
    Ok(is_open
        && !first.waives_login()
        && (own.authentication.is_required() || !replaced_keys(own).is_empty()))
}

/// A configuration that protects clients as the result of [`read_first`] would, or `None` without a usable file. It blocks,
/// but hashes no password.
pub(super) fn first_config(own: &Config) -> Option<Config> {
    let first = Definitions::read(own.definitions_file.as_ref()?).ok()?;
    if needs_own_files(own, &first).ok()? {
        Some(own.clone())
    } else {
        own.with_definitions(&first).ok()
    }
}
