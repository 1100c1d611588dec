//! An authenticated identity.

use std::borrow::Cow;
use std::collections::BTreeSet;

/// The recorded owner of the objects that system principals create.
const SYSTEM_OWNER: &str = "(system)";

/// Precedes a user's name where that name would otherwise equal another owner's.
const USER_PREFIX: &str = "(user)";

/// The name under which a principal's subscriptions and transactions are recorded. No user shares it with a system principal.
pub(crate) fn owner_name(name: &str, is_system: bool) -> Cow<'_, str> {
    let is_reserved =
        name == SYSTEM_OWNER || name == Principal::GATEWAY || name.starts_with(USER_PREFIX);
    if is_system && name != Principal::GATEWAY {
        SYSTEM_OWNER.into()
    } else if is_reserved && !is_system {
        format!("{USER_PREFIX}{name}").into()
    } else {
        name.into()
    }
}

/// A user whose credentials were verified, with the groups that permission rules and roles refer to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// The user name.
    pub name: String,
    /// The user's groups.
    pub groups: BTreeSet<String>,
    /// Exempt from permission rules. Set for in-process connections and for the holder of the security token.
    pub is_system: bool,
}

impl Principal {
    /// The name of the gateways' system principal, which is also the recorded owner of their subscriptions.
    pub const GATEWAY: &str = "(gateway)";

    pub(crate) fn owner_name(&self) -> Cow<'_, str> {
        owner_name(&self.name, self.is_system)
    }

    /// A user that permission rules apply to.
    pub fn user(name: &str, groups: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            name: name.to_owned(),
            groups: groups.into_iter().map(Into::into).collect(),
            is_system: false,
        }
    }

    /// An identity that has every right.
    pub fn system(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            groups: BTreeSet::new(),
            is_system: true,
        }
    }
}
