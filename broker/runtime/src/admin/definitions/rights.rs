//! Checks the rights of callers again who logged in on another node, or before a change.

use std::future::pending;

use replicamq_core::Principal;
use replicamq_proto::admin::v1::ForwardedCaller;

use crate::admin::guard::ADMIN;
use crate::admin::{AdminHandle, Role, Source};

/// The values of `ForwardedCaller.login`.
const BUILT_IN: &str = "built-in";
const ACCOUNT: &str = "account";
const EXTERNAL: &str = "external";

impl AdminHandle {
    /// How the caller logged in, for the node that gets a forwarded request.
    pub(in crate::admin) async fn login_kind(&self) -> &'static str {
        let (principal, authenticator) = (&self.caller.principal, self.authenticator());
        if principal.is_system {
            BUILT_IN
        } else if authenticator.has_account(&principal.name).await {
            ACCOUNT
        } else {
            EXTERNAL
        }
    }

    /// The role of a user whose request a trusted node forwards. That node's definitions may be outdated or missing.
    pub(in crate::admin) async fn forwarded_role(
        &self,
        caller: &ForwardedCaller,
        source: Source,
    ) -> Option<Role> {
        let (claimed, effective) = (Role::named(&caller.role), self.effective());
        if effective.basis.document().is_none() {
            return claimed;
        }
        let guard = &self.shared.guard;
        let principal = Principal::user(&caller.user, &caller.groups);
        let is_in_process = caller.address.parse::<std::net::SocketAddr>().is_err();
        // Earlier releases do not say how the user logged in.
        let own = if caller.login == BUILT_IN || caller.login.is_empty() && caller.user == ADMIN {
            let has_default_login = guard.is_open() || !guard.authenticator.has_accounts();
            (is_in_process || guard.token().is_some() || has_default_login).then_some(Role::Admin)
        } else if caller.login == EXTERNAL {
            let is_allowed = guard.authenticator.has_external_source();
            Role::of(&principal, &effective.config.admin_access.roles).filter(|_| is_allowed)
        } else {
            guard.resume(principal, source).await?.0.role
        };
        claimed.min(own)
    }

    /// Returns when a reload or new definitions remove the caller's account, or change its password, groups or role.
    #[doc(hidden)]
    pub async fn revoked(&self) {
        let authenticator = self.authenticator();
        let mut generation = authenticator.generation();
        let is_external = self.login_kind().await == EXTERNAL;
        let Some(address) = self.caller.address.filter(|_| !is_external) else {
            return pending().await;
        };
        let is_local = address.ip().is_loopback();
        let rights = || async move {
            let principal = (*self.caller.principal).clone();
            let resumed = self.resume(principal, Source { address, is_local }).await;
            resumed.map(|(caller, fingerprint)| (caller.principal, caller.role, fingerprint))
        };
        let before = rights().await;
        loop {
            authenticator.reloaded_since(generation).await;
            generation = authenticator.generation();
            if rights().await != before {
                return;
            }
        }
    }
}
