//! Computes and checks the definitions that a request asks for. Everything here blocks.

use replicamq_config::{Config, DefinitionKind, Definitions, Difference, EditError, Entry};
use replicamq_proto::admin::v1 as wire;

use super::logins::LoginChange;
use crate::admin::AdminError;
use crate::admin::definitions::stored::refused;
use crate::admin::definitions::{DefinitionsSource, InForce, lockout, passwords};
use crate::auth::definitions_of;

/// The changes that a summary names.
const SUMMARY_CHANGES_MAX: usize = 3;

pub(super) enum Proposal {
    Apply(wire::ApplyDefinitionsRequest),
    Edit(wire::EditDefinitionRequest),
    Restore(u64, Definitions),
    Adopt,
}

pub(super) struct Plan {
    pub(super) definitions: Definitions,
    pub(super) changes: Vec<Difference>,
    pub(super) warnings: Vec<String>,
    pub(super) hashed: Vec<passwords::Hashed>,
    pub(super) logins: LoginChange,
    pub(super) ends_built_in_login: bool,
}

fn invalid(error: impl std::error::Error) -> AdminError {
    AdminError::Invalid(error.to_string())
}

impl Proposal {
    /// `own` is the node's configuration without definitions. Hashing stops when `is_wanted` returns false.
    pub(super) fn plan(
        &self,
        current: &InForce,
        own: &Config,
        has_login: bool,
        is_wanted: &(dyn Fn() -> bool + Sync),
    ) -> Result<Plan, AdminError> {
        let uses_files = matches!(current.source, DefinitionsSource::Files);
        let old = &*current.definitions;
        let mut definitions = self.definitions(old, own, uses_files)?;
        let before = own.with_definitions(old).map_err(invalid)?;
        let after = own.with_definitions(&definitions).map_err(invalid)?;
        let requester = lockout::Requester {
            has_login,
            is_restoring: matches!(self, Self::Restore(..)),
        };
        let checked = lockout::check(&before, &after, old, &definitions, requester);
        let mut warnings = checked.map_err(AdminError::Refused)?;
        let ends_built_in_login = lockout::has_built_in(&before) && !lockout::has_built_in(&after);
        if ends_built_in_login && has_login {
            warnings.push("the built-in user admin can no longer log in: use an account that has the admin role".to_owned());
        }
        let is_merge = matches!(self, Self::Apply(request) if !request.prune);
        if is_merge && after.permissions.is_empty() && !before.permissions.is_empty() {
            return Err(AdminError::Refused(
                "the file has no permission rules, and those of the nodes would be ignored: run `replicamq definitions adopt` first, or prune".to_owned(),
            ));
        }
        warnings.extend(definitions.source_warnings(&own.authentication));
        warnings.extend(after.permission_warnings());
        warnings.extend(definitions.unknown_name_warnings(old, &after.authentication));
        if uses_files && *old != Definitions::default() {
            warnings.push("once definitions are stored, the users, roles, rules and policies in the nodes' own files are ignored".to_owned());
        }
        // A plain password of the node's files does not change by being hashed.
        let unhashed = uses_files.then(|| old.diff(&definitions));
        let hashed =
            passwords::hash_while(&mut definitions, old, is_wanted).map_err(AdminError::Invalid)?;
        let changes = match (self, unhashed) {
            (Self::Adopt, Some(_)) => Definitions::default().diff(&definitions),
            (_, Some(changes)) => changes,
            (_, None) => old.diff(&definitions),
        };
        let after = if hashed.is_empty() {
            after
        } else {
            own.with_definitions(&definitions).map_err(invalid)?
        };
        Ok(Plan {
            logins: LoginChange {
                before: before.authentication,
                after: after.authentication,
            },
            ends_built_in_login,
            definitions,
            changes,
            warnings,
            hashed,
        })
    }

    fn definitions(
        &self,
        old: &Definitions,
        own: &Config,
        uses_files: bool,
    ) -> Result<Definitions, AdminError> {
        match self {
            Self::Apply(request) => {
                let file = Definitions::parse_named(&request.toml, &request.file_name).map_err(invalid)?;
                if !request.prune && !uses_files {
                    Ok(old.merged(&file))
                } else if file == Definitions::default() && file != *old {
                    Err(AdminError::Refused("the file is empty: to remove all definitions, prune with a file that sets only require_login".to_owned()))
                } else {
                    Ok(file.with_passwords_of(old))
                }
            }
            Self::Edit(_) if uses_files => Err(AdminError::Refused(
                "the broker takes its users, rules and policies from files: run `replicamq definitions adopt` first".to_owned(),
            )),
            Self::Edit(request) => edited(old, request),
            Self::Restore(_, definitions) => Ok(definitions.clone()),
Self::Adopt => definitions_of(own).map_err(|it| refused(&it)),
        }
    }

    /// The line for the history.
    pub(super) fn summary(&self, changes: &[Difference]) -> String {
        let named = changes.iter().take(SUMMARY_CHANGES_MAX);
        let mut parts: Vec<String> = named.map(|it| format!("{:.100}", headline(it))).collect();
        if changes.len() > parts.len() {
            parts.push(format!("and {} more", changes.len() - parts.len()));
        }
        let action = match self {
            Self::Edit(_) if !parts.is_empty() => return parts.join(", "),
            Self::Apply(_) | Self::Edit(_) => "apply".to_owned(),
            Self::Restore(version, _) => format!("restore version {version}"),
            Self::Adopt => "adopt".to_owned(),
        };
        if parts.is_empty() {
            action
        } else {
            format!("{action}: {}", parts.join(", "))
        }
    }
}

/// For example `add user alice`.
pub(super) fn headline(change: &Difference) -> String {
    let Difference {
        action, kind, name, ..
    } = change;
    match *kind {
        "settings" => format!("{action} {kind}"),
        _ => format!("{action} {kind} {name}"),
    }
}

fn edited(
    old: &Definitions,
    request: &wire::EditDefinitionRequest,
) -> Result<Definitions, AdminError> {
    let kind = DefinitionKind::named(&request.kind).map_err(AdminError::Invalid)?;
    let name = Some(request.name.as_str()).filter(|name| !name.is_empty());
    let position = (request.position as usize).checked_sub(1);
    let mut new = old.clone();
    let outcome = match (request.delete, request.toml.as_str(), request.json.as_str()) {
        (true, "", "") => new.remove(kind, &request.name).map(drop),
        (false, "", "") if position.is_some() => new
            .remove(kind, &request.name)
            .and_then(|entry| new.put(entry, None, position)),
        (false, toml, "") if !toml.is_empty() => {
            new.put(Entry::parse(kind, toml).map_err(invalid)?, name, position)
        }
        (false, "", json) if !json.is_empty() => new.put(
            Entry::parse_json(kind, json).map_err(invalid)?,
            name,
            position,
        ),
        _ => Err(EditError::Invalid(
            "set exactly one of toml, json and delete".to_owned(),
        )),
    };
    match outcome {
        Ok(()) => Ok(new),
        Err(EditError::NotFound(reason)) => Err(AdminError::NotFound(reason)),
        Err(EditError::Exists(reason)) => Err(AdminError::Refused(reason)),
        Err(EditError::Invalid(reason)) => Err(AdminError::Invalid(reason)),
    }
}
