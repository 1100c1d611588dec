//! Answers the calls that change the definitions.

use std::sync::Arc;

use replicamq_proto::admin::v1 as wire;

use super::blocking;
use super::plan::{Proposal, headline};
use crate::admin::definitions::basis::Document;
use crate::admin::definitions::stored::refused;
use crate::admin::{AdminError, AdminHandle, Role};

/// How often a request without an expected version is planned again because another change was committed first.
const RETRIES_MAX: usize = 64;

type Outcome = Result<wire::DefinitionsUpdate, AdminError>;

fn disconnection_warning(connections: u64) -> Option<String> {
    match connections {
        0 => None,
        1 => Some(
            "this change disconnects 1 client, which needs a valid login to reconnect".to_owned(),
        ),
        _ => Some(format!(
            "this change disconnects {connections} clients, which need a valid login to reconnect"
        )),
    }
}

impl AdminHandle {
    pub(crate) async fn own_apply_definitions(
        &self,
        request: &wire::ApplyDefinitionsRequest,
    ) -> Outcome {
        let proposal = Proposal::Apply(request.clone());
        self.update_definitions(proposal, request.expected_version, request.dry_run)
            .await
    }

    pub(crate) async fn own_edit_definition(
        &self,
        request: &wire::EditDefinitionRequest,
    ) -> Outcome {
        let proposal = Proposal::Edit(request.clone());
        self.update_definitions(proposal, request.expected_version, request.dry_run)
            .await
    }

    pub(crate) async fn own_restore_definitions(
        &self,
        request: &wire::RestoreDefinitionsRequest,
    ) -> Outcome {
        let proposal = Proposal::Restore(
            request.version,
            self.stored_definitions(request.version).await?,
        );
        self.update_definitions(proposal, request.expected_version, request.dry_run)
            .await
    }

    pub(crate) async fn own_adopt_definitions(
        &self,
        request: &wire::AdoptDefinitionsRequest,
    ) -> Outcome {
        let version = self.definitions_in_force().await?.version;
        if version != 0 && request.expected_version.is_none() && !request.dry_run {
            return Err(AdminError::Refused(format!(
                "the store already has definitions: to replace them with the master's files, pass the expected version {version}"
            )));
        }
        self.update_definitions(
            Proposal::Adopt,
            request.expected_version.or(Some(version)),
            request.dry_run,
        )
        .await
    }

    async fn update_definitions(
        &self,
        proposal: Proposal,
        expected: Option<u64>,
        dry_run: bool,
    ) -> Outcome {
        let proposal = Arc::new(proposal);
        let mut retries = 0;
        loop {
            match self.try_update(&proposal, expected, dry_run).await {
                Err(AdminError::Conflict(_)) if expected.is_none() && retries < RETRIES_MAX => {
                    retries += 1;
                }
                outcome => return outcome,
            }
        }
    }

    async fn try_update(
        &self,
        proposal: &Arc<Proposal>,
        expected: Option<u64>,
        dry_run: bool,
    ) -> Outcome {
        let current = self.definitions_in_force().await?;
        let mut version = current.version;
        if let Some(expected) = expected.filter(|expected| *expected != version) {
            return Err(AdminError::Conflict(format!(
                "the definitions were changed meanwhile: the current version is {version}, not {expected}; review it and try again"
            )));
        }
        let (planned, own) = (Arc::clone(proposal), self.own_config());
        let has_login = self.caller.address.is_some() && self.caller.principal.name != "anonymous";
        // A cancelled call drops the only other reference.
        let plan = move || {
            planned.plan(&current, &own, has_login, &|| {
                Arc::strong_count(&planned) > 1
            })
        };
        let mut plan = blocking(plan).await?;
        let disconnects = plan.logins.disconnects(self).await?;
        plan.warnings.extend(disconnection_warning(disconnects));
        let changed = version == 0 || !plan.changes.is_empty();
        if changed && dry_run {
            // The commit would make this check of the stored form.
            let definitions = plan.definitions;
            blocking(move || Document::of(version, &definitions).map_err(|it| refused(&it)))
                .await?;
        } else if changed {
            for one in &plan.hashed {
                self.authenticator()
                    .remember(&one.user, &one.hash, &one.password_digest);
            }
            let summary = proposal.summary(&plan.changes);
            version = self
                .commit_definitions(version, plan.definitions, summary)
                .await?;
            for change in &plan.changes {
                let target = format!(
                    "version {version}: {} ({})",
                    headline(change),
                    change.details.join("; ")
                );
                self.authorize(Role::Admin, "change definitions", target)?
                    .record(Ok(1));
            }
        }
        let differences = plan
            .changes
            .into_iter()
            .map(|change| wire::DefinitionChange {
                action: change.action.to_owned(),
                kind: change.kind.to_owned(),
                name: change.name,
                details: change.details,
            });
        Ok(wire::DefinitionsUpdate {
            version,
            changed,
            changes: differences.collect(),
            warnings: plan.warnings,
            disconnects,
            ends_built_in_login: plan.ends_built_in_login,
        })
    }
}
