//! The user behind an administrative request, and the roles that limit it.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use replicamq_config::Roles;
use replicamq_core::Principal;

use super::Source;
use super::guard::ADMIN;
use crate::auth::TokenLogin;

/// A level of access to the admin port. Each role includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Views everything except message bodies, and changes nothing.
    Monitor,
    /// Also reads, sends, moves and deletes messages, and closes connections.
    Operator,
    /// Also deletes destinations and subscriptions, completes transactions, transfers the master role and reloads.
    Admin,
}

impl Role {
    /// The name in messages and in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        let all = [Self::Monitor, Self::Operator, Self::Admin];
        all.into_iter().find(|role| role.name() == name)
    }

    /// The highest role of the principal's groups.
    pub(super) fn of(principal: &Principal, roles: &Roles) -> Option<Self> {
        let is_in = |groups: &[String]| groups.iter().any(|one| principal.groups.contains(one));
        if principal.is_system || is_in(&roles.admin) {
            Some(Self::Admin)
        } else if is_in(&roles.operator) {
            Some(Self::Operator)
        } else {
            is_in(&roles.monitor).then_some(Self::Monitor)
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The identity on whose behalf an [`AdminHandle`](super::AdminHandle) acts.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The authenticated user.
    pub principal: Arc<Principal>,
    /// `None` allows no administrative call.
    pub role: Option<Role>,
    /// The address of the user's connection.
    pub address: Option<SocketAddr>,
    /// Why this request may change nothing, whatever the role: it may have been forged by another web site.
    pub read_only: Option<&'static str>,
    /// Set for a local caller without credentials, who may not read or send messages, whatever the role.
    pub(crate) anonymous: Option<Source>,
    /// The node that forwarded the request. Such a request is not forwarded again.
    pub(crate) via: Option<String>,
    /// The claims of the JWT with which the user logged in on this node.
    pub(crate) token: Option<Arc<TokenLogin>>,
}

impl Caller {
    pub(super) fn new(
        principal: Arc<Principal>,
        role: Option<Role>,
        address: Option<SocketAddr>,
    ) -> Self {
        Self {
            principal,
            role,
            address,
            read_only: None,
            anonymous: None,
            via: None,
            token: None,
        }
    }

    /// A caller with every right.
    pub(crate) fn system(name: &str, address: Option<SocketAddr>) -> Self {
        let principal = Arc::new(Principal::system(name));
        Self::new(principal, Some(Role::Admin), address)
    }

    /// Whether the caller has this role or a higher one.
    pub fn has(&self, role: Role) -> bool {
        self.role >= Some(role)
    }

    /// The user name, followed by the identity provider's display name, or by a note that it is not an account.
    #[doc(hidden)]
    #[must_use]
    pub fn label(&self) -> String {
        let name = &self.principal.name;
        match self.token.as_ref().and_then(|it| it.display_name.as_ref()) {
            Some(display_name) => format!("{name} ({display_name})"),
            None if self.principal.is_system && name == ADMIN => format!("{name} (built-in)"),
            None => name.clone(),
        }
    }

    /// The address for the audit log and for forwarding.
    pub(super) fn origin(&self) -> String {
        self.address
            .map_or_else(|| "in-process".to_owned(), |address| address.to_string())
    }
}
