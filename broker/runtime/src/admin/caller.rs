//! The user behind an administrative request, and the roles that limit it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use replicamq_config::Roles;
use replicamq_core::{Permissions, Principal, Team};

use super::Source;
use super::guard::ADMIN;
use crate::auth::TokenLogin;

/// A level of access to the admin port. Each role includes the ones before it, except that `Team` sees less.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Views everything except message bodies, and changes nothing.
    Monitor,
    /// An operator who sees and changes only the destinations on which permission rules give it `admin`.
    Team,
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
            Self::Team => "team",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        let all = [Self::Monitor, Self::Team, Self::Operator, Self::Admin];
        all.into_iter().find(|role| role.name() == name)
    }

    /// The highest role that both include. A monitor and a team's operator have none in common.
    pub(super) fn common(self, other: Self) -> Option<Self> {
        let pair = (self.min(other), self.max(other));
        (pair != (Self::Monitor, Self::Team)).then_some(pair.0)
    }

    /// The highest role of the principal's groups.
    pub(super) fn of(principal: &Principal, roles: &Roles) -> Option<Self> {
        let is_in = |groups: &[String]| groups.iter().any(|one| principal.groups.contains(one));
        if principal.is_system || is_in(&roles.admin) {
            Some(Self::Admin)
        } else if is_in(&roles.operator) {
            Some(Self::Operator)
        } else if is_in(&roles.team) {
            Some(Self::Team)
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
    /// The groups that decide the role and the team. A console user's principal does not have them.
    pub(crate) groups: BTreeSet<String>,
    /// The destinations of the role `Team`.
    pub(crate) team: Team,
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
            groups: BTreeSet::new(),
            team: Team::default(),
        }
    }

    /// Sets the groups, and the destinations that they give to the role `Team`.
    pub(super) fn in_groups(mut self, groups: BTreeSet<String>, rules: &Permissions) -> Self {
        if self.role == Some(Role::Team) {
            self.team = rules.team_of(&groups);
        }
        Self { groups, ..self }
    }

    /// The destinations to which the caller is confined, if it has the role `Team`.
    #[doc(hidden)]
    pub fn team(&self) -> Option<&Team> {
        (self.role == Some(Role::Team)).then_some(&self.team)
    }

    /// A caller with every right.
    pub(crate) fn system(name: &str, address: Option<SocketAddr>) -> Self {
        let principal = Arc::new(Principal::system(name));
        Self::new(principal, Some(Role::Admin), address)
    }

    /// Whether the caller has this role or a higher one. `Team` counts as `Operator`, and each call confines it.
    pub fn has(&self, role: Role) -> bool {
        self.role >= Some(role) || role == Role::Operator && self.team().is_some()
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
