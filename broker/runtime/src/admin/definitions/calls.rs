//! Answers the calls that read the definitions. Work that grows with their size runs on the blocking pool.

mod logins;
mod plan;
mod update;

use std::sync::Arc;

use replicamq_config::{DEFINITION_KINDS, DEFINITIONS_BYTES_MAX, DefinitionKind, Entry};
use replicamq_panics::inherit;
use replicamq_proto::admin::v1 as wire;

use super::{DefinitionsSource, InForce};
use crate::admin::inspect::{page_size, searcher};
use crate::admin::{AdminError, AdminHandle, Role, budget};

const PAGE_MAX: usize = 1_000;

/// The kind that every role may list.
const PUBLIC_KIND: &str = "policy";

/// Whether every role may list this kind. The empty kind lists those that the caller may see.
pub(in crate::admin) fn is_public(kind: &str) -> bool {
    ["", PUBLIC_KIND].contains(&kind)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, AdminError> + Send + 'static,
) -> Result<T, AdminError> {
    let done = tokio::task::spawn_blocking(inherit(work)).await;
    done.map_err(|_| AdminError::Unavailable("the request was interrupted: try again".to_owned()))?
}

fn source_name(current: &InForce) -> &'static str {
    match current.source {
        DefinitionsSource::Files => "files",
        DefinitionsSource::InitialFile => "definitions_file",
        DefinitionsSource::Store => "store",
    }
}

impl AdminHandle {
    pub(crate) async fn own_get_definitions(
        &self,
        request: &wire::GetDefinitionsRequest,
    ) -> Result<wire::GetDefinitionsResponse, AdminError> {
        let (with_hashes, with_text) = (request.with_hashes, !request.history_only);
        if with_text {
            budget::reserve_response(DEFINITIONS_BYTES_MAX).await;
        }
        let mut shown = self.definitions_in_force().await?;
        if request.version != 0 && request.version != shown.version {
            shown.definitions = Arc::new(self.stored_definitions(request.version).await?);
            shown.version = request.version;
        }
        let history = self.definitions_history().await?.into_iter();
        let history = history.map(|revision| wire::DefinitionsVersion {
            version: revision.version,
            time_ms: revision.time_ms,
            user: revision.user,
            summary: revision.summary,
        });
        let mut response = wire::GetDefinitionsResponse {
            version: shown.version,
            source: source_name(&shown).to_owned(),
            toml: String::new(),
            history: history.collect(),
        };
        if with_text && with_hashes {
            let target = format!("version {}", shown.version);
            let export = self.authorize(Role::Admin, "export password hashes", target)?;
            if matches!(shown.source, DefinitionsSource::Files) {
                shown.definitions = Arc::new(self.definitions_from_files().await?);
            }
            let hashes = shown
                .definitions
                .entries()
                .filter_map(Entry::password)
                .count();
            export.record(Ok(hashes as u64));
        }
        if with_text {
            response.toml = blocking(move || Ok(shown.definitions.to_toml(with_hashes))).await?;
        }
        Ok(response)
    }

    pub(crate) async fn own_list_definitions(
        &self,
        request: &wire::ListDefinitionsRequest,
    ) -> Result<wire::ListDefinitionsResponse, AdminError> {
        if !is_public(&request.kind) {
            DefinitionKind::named(&request.kind).map_err(AdminError::Invalid)?;
        }
        let current = self.definitions_in_force().await?;
        let (request, is_admin) = (request.clone(), self.caller.has(Role::Admin));
        blocking(move || Ok(list(&current, &request, is_admin))).await
    }
}

fn list(
    current: &InForce,
    request: &wire::ListDefinitionsRequest,
    is_admin: bool,
) -> wire::ListDefinitionsResponse {
    let is_found = searcher(&request.search);
    let is_match = |entry: &Entry| {
        ["", entry.kind()].contains(&request.kind.as_str())
            && ["", entry.name()].contains(&request.name.as_str())
            && (request.search.is_empty()
                || is_found(&[&entry.name().to_owned(), &entry.to_json()]))
    };
    let (mut kinds, mut matches) = (Vec::new(), Vec::new());
    for kind in DEFINITION_KINDS
        .iter()
        .filter(|it| is_admin || it.name == PUBLIC_KIND)
    {
        let entries = || {
            current
                .definitions
                .entries()
                .filter(|it| it.kind() == kind.name)
        };
        matches.extend(entries().zip(1_u32..).filter(|(entry, _)| is_match(entry)));
        kinds.push(wire::DefinitionKind {
            kind: kind.name.to_owned(),
            count: entries().count() as u64,
            settings: kind.settings.iter().copied().map(str::to_owned).collect(),
            is_ordered: kind.is_ordered,
        });
    }
    let page = matches
        .iter()
        .skip(request.offset.try_into().unwrap_or(usize::MAX));
    let page = page.take(page_size(request.limit, PAGE_MAX));
    let disabled = current.definitions.disabled_users();
    let entries = page.map(|&(entry, position)| wire::DefinitionEntry {
        is_disabled: entry.kind().ends_with("user") && disabled.contains(entry.name()),
        kind: entry.kind().to_owned(),
        name: entry.name().to_owned(),
        json: entry.to_json(),
        toml: entry.to_toml(false),
        has_password: entry.password().is_some(),
        has_previous_password: entry.password().is_some_and(|it| {
            matches!(it, replicamq_config::ListedPassword::Hashed(hash) if hash.reveal().contains(' '))
        }),
        position,
    });
    wire::ListDefinitionsResponse {
        entries: entries.collect(),
        total: matches.len() as u64,
        version: current.version,
        source: source_name(current).to_owned(),
        kinds,
    }
}
