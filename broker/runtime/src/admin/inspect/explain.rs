//! Answers whether a user may use a destination. This module finds the user's groups, and the core decides.

use std::sync::Arc;

use replicamq_core::explain::{MatchingRule, RequiredRight, Usage};
use replicamq_core::{Principal, Scope};
use replicamq_proto::admin::v1 as wire;

use super::required;
use crate::admin::{AdminError, AdminHandle};

/// The name and the group of every client of a broker without logins.
const ANONYMOUS: &str = "anonymous";

const GROUPS_MAX: usize = 10_000;

impl AdminHandle {
    pub(in crate::admin) async fn own_explain(
        &self,
        request: &wire::ExplainRequest,
    ) -> Result<wire::Explanation, AdminError> {
        let usage = usage(&request.action)?;
        let destination = required("destination", &request.destination)?;
        let name = required("user", &request.user)?;
        // A replica's users may differ from the master's.
        self.on_master(|_| Ok(())).await?;
        if self
            .current_config()
            .authentication
            .disabled_users
            .contains(&name)
        {
            return Ok(wire::Explanation {
                reason: "the user is disabled, and cannot log in".to_owned(),
                groups: self.authenticator().listed_groups(&name).await,
                user: name,
                ..Default::default()
            });
        }
        let principal = match &request.groups[..] {
            [] => self.client_named(&name).await?,
            groups if groups.len() > GROUPS_MAX => {
                return Err(AdminError::Invalid(format!(
                    "give at most {GROUPS_MAX} groups"
                )));
            }
            groups => {
                let mut groups = groups.to_vec();
                // A login through a token or LDAP also gets the groups that are stored for its name.
                if !self.authenticator().has_account(&name).await {
                    groups.extend(self.authenticator().listed_groups(&name).await);
                }
                Arc::new(Principal::user(
                    &name,
                    groups.iter().filter(|one| !one.is_empty()),
                ))
            }
        };
        let (user, groups) = (
            principal.name.clone(),
            principal.groups.iter().cloned().collect(),
        );
        let found = self.query(move |broker| {
            let found = broker.explain(&principal, usage, &destination);
            found.map_err(|refusal| AdminError::Invalid(refusal.to_string()))
        });
        let found = found.await?;
        Ok(wire::Explanation {
            is_allowed: found.refusal.is_none(),
            reason: match found.refusal {
                Some(refusal) => refusal.to_string(),
                None if found.rights.is_empty() => {
                    "no permission rules restrict this action".to_owned()
                }
                None => "the rules grant every right that this action needs".to_owned(),
            },
            user,
            groups,
            rights: found.rights.into_iter().map(right).collect(),
        })
    }

    /// The principal that a client gets when it logs in under this name.
    async fn client_named(&self, name: &str) -> Result<Arc<Principal>, AdminError> {
        if !self.authenticator().has_users() {
            return Ok(Arc::new(Principal::user(ANONYMOUS, [ANONYMOUS])));
        }
        if self.authenticator().is_access_token(name) {
            let login = self.authenticator().log_in_with_token(name, None).await;
            let reason = "the token is not valid: the broker's audit log has the reason";
            return login
                .map(|(it, _)| Arc::new(it))
                .map_err(|_| AdminError::Invalid(reason.to_owned()));
        }
        if let Some((principal, _)) = self.authenticator().look_up(name).await {
            return Ok(principal);
        }
        let config = self.current_config();
        let users = &config.authentication;
        if users.anonymous && name == users.anonymous_user {
            return Ok(Arc::new(Principal::user(name, [&users.anonymous_group])));
        }
        let groups = users
            .memberships
            .get(name)
            .or(users.certificate_memberships.get(name));
        let principal = groups.map(|groups| Arc::new(Principal::user(name, groups)));
        principal.ok_or_else(|| {
            AdminError::NotFound(format!(
                "the user {name:?} was not found: for a user of a token, a certificate or an unreachable LDAP server, give the groups"
            ))
        })
    }
}

fn usage(action: &str) -> Result<Usage, AdminError> {
    match action {
        "read" => Ok(Usage::Read),
        "durable" => Ok(Usage::SubscribeDurably),
        "write" => Ok(Usage::Write),
        "create" => Ok(Usage::Create),
        "delete" => Ok(Usage::Delete),
        other => Err(AdminError::Invalid(format!(
            "unknown action {other:?}: use read, durable, write, create or delete"
        ))),
    }
}

fn right(required: RequiredRight) -> wire::RequiredRight {
    wire::RequiredRight {
        right: required.right.to_owned(),
        destination: required.destination,
        is_granted: required.rules.iter().any(|rule| rule.grants),
        rules: required.rules.into_iter().map(rule).collect(),
    }
}

fn rule(rule: MatchingRule) -> wire::MatchingRule {
    let (kind, pattern) = match rule.scope {
        Scope::Destinations(kind, pattern) => (kind.as_str(), pattern.to_string()),
        Scope::Temporary => ("temporary", String::new()),
        Scope::OtherUsers => ("other_users", String::new()),
    };
    wire::MatchingRule {
        kind: kind.to_owned(),
        pattern,
        groups: rule.groups,
        grants: rule.grants,
    }
}
