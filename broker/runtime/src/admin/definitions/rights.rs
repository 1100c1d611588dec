//! Checks the rights of callers again who logged in on another node, or before a change.

use std::future::pending;

use replicamq_core::Principal;
use replicamq_proto::admin::v1::ForwardedCaller;

use super::lockout::{clients_have_roles, issuers_with_roles};
use crate::admin::{AdminHandle, Caller, Role, Source};

/// The values of `ForwardedCaller.login`.
const BUILT_IN: &str = "built-in";
const ACCOUNT: &str = "account";
const TOKEN: &str = "token";
const EXTERNAL: &str = "external";

impl AdminHandle {
    /// How the caller logged in, for the node that gets a forwarded request.
    pub(in crate::admin) async fn login_kind(&self) -> &'static str {
        let (principal, authenticator) = (&self.caller.principal, self.authenticator());
        if principal.is_system {
            BUILT_IN
        } else if self.caller.token.is_some() {
            TOKEN
        } else if authenticator.has_account(&principal.name).await {
            ACCOUNT
        } else {
            EXTERNAL
        }
    }

    /// The caller's groups that decide its role and its team, without those from this node's definitions, which may be outdated.
    pub(in crate::admin) async fn external_groups(&self) -> Vec<String> {
        let caller = &self.caller;
        let listed = self
            .authenticator()
            .listed_groups(&caller.principal.name)
            .await;
        let config = self.current_config();
        let mut groups = caller
            .team()
            .map(|_| config.permissions.admin_groups())
            .unwrap_or_default();
        groups.extend(config.admin_access.roles.groups());
        groups.retain(|group| caller.groups.contains(*group) && !listed.contains(*group));
        groups.into_iter().cloned().collect()
    }

    /// Gives `acting` the role and the team of the user whose request a trusted node forwards. That node's definitions
    /// may be outdated or missing.
    pub(in crate::admin) async fn as_forwarded(
        &self,
        mut acting: Caller,
        caller: &ForwardedCaller,
        source: Source,
    ) -> Caller {
        let (claimed, effective) = (Role::named(&caller.role), self.effective());
        let guard = &self.shared.guard;
        let listed = guard.authenticator.listed_groups(&caller.user).await;
        let mut principal = Principal::user(&caller.user, caller.groups.iter().chain(&listed));
        let config = &effective.config;
        let by_groups = Role::of(&principal, &config.admin_access.roles);
        let is_in_process = caller.address.parse::<std::net::SocketAddr>().is_err();
        let own = if effective.basis.document().is_none() {
            claimed
        } else if caller.login == BUILT_IN {
            let has_default_login = guard.is_open() || !guard.authenticator.has_accounts();
            (is_in_process || guard.token().is_some() || has_default_login).then_some(Role::Admin)
        } else if caller.login == TOKEN {
            issuers_with_roles(config).next().and(by_groups)
        } else if caller.login == EXTERNAL {
            by_groups.filter(|_| {
                clients_have_roles(config) && guard.authenticator.may_be_external(&caller.user)
            })
        } else {
            let account = guard.resume(principal.clone(), source).await;
            account.and_then(|(account, _)| {
                principal.groups = account.groups;
                account.role
            })
        };
        acting.role = claimed
            .zip(own)
            .and_then(|(claimed, own)| claimed.common(own));
        acting.via = Some(caller.node.clone());
        acting.in_groups(principal.groups, &config.permissions)
    }

    /// Returns when the caller's login ends: its account or source is removed, its password, groups or role change, or its token
    /// expires with `close_at_expiry`.
    #[doc(hidden)]
    pub async fn revoked(&self) {
        let authenticator = self.authenticator();
        let mut generation = authenticator.generation();
        let is_external = self.login_kind().await == EXTERNAL;
        let (principal, token) = (&self.caller.principal, self.caller.token.as_deref());
        let Some(address) = self.caller.address else {
            return pending().await;
        };
        let is_local = address.ip().is_loopback();
        let source = Source { address, is_local };
        let rights = || async move {
            let (caller, fingerprint) = match token {
                Some(login) => (self.resume_token(login, source).await?, [0; 32]),
                // LDAP is not queried, because its outage must not end a login.
                None if is_external => authenticator
                    .may_be_external(&principal.name)
                    .then(|| (self.caller().clone(), [0; 32]))?,
                None => self.resume((**principal).clone(), source).await?,
            };
            Some((caller.principal, caller.role, fingerprint))
        };
        let before = rights().await;
        // The bearer of the security token needs no account.
        if before.is_none() && !principal.is_system {
            return;
        }
        loop {
            authenticator.reloaded_or_expired(generation, token).await;
            generation = authenticator.generation();
            if rights().await != before {
                return;
            }
        }
    }
}
