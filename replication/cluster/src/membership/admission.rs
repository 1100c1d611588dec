//! Keeps a node out of a secured cluster until it has that cluster's users and permission rules.
//!
//! Once it votes it can become master, and would then admit clients by its own files.

use replicamq_quorum::{NodeId, Resizing};

use super::AccessDigest;
use super::znodes::Places;

impl AccessDigest {
    /// Whether definitions replace the node's own files.
    #[must_use]
    pub fn has_definitions(&self) -> bool {
        !self.definitions.is_empty()
    }

    /// Whether this node has definitions, and `other` would enforce definitions too if it became master.
    #[must_use]
    pub fn shares_definitions_with(&self, other: &Self) -> bool {
        self.definitions_version > 0 || self.has_definitions() && other.has_definitions()
    }

    /// Names the protection that this node enforces and `other` does not share. `other` is `None` for a node without a digest.
    #[must_use]
    pub fn missing_from(&self, other: Option<&Self>) -> Option<&'static str> {
        if other.is_some_and(|it| self.shares_definitions_with(it)) {
            return None;
        }
        let has_users = other.is_some_and(|it| it.users == self.users && it.requires_login);
        let has_rules = other.is_some_and(|it| it.rules == self.rules);
        let lacks_users = self.requires_login && !has_users;
        let lacks_rules = self.has_rules && !has_rules;
        match (lacks_users, lacks_rules) {
            (true, true) => Some("users and permission rules"),
            (true, false) => Some("users"),
            (false, true) => Some("permission rules and roles"),
            (false, false) => None,
        }
    }
}

impl Places {
    /// The node that is being added, unless an operator has forced its addition.
    pub(super) fn applicant(&self) -> Option<NodeId> {
        let Resizing { add, voters, .. } = self.resizing()?;
        add.filter(|node| {
            !voters.nodes.contains(node) && self.forced.as_deref() != Some(node.as_str())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(users: &str, rules: &str) -> AccessDigest {
        AccessDigest {
            users: users.to_owned(),
            rules: rules.to_owned(),
            requires_login: !users.is_empty(),
            has_rules: !rules.is_empty(),
            ..AccessDigest::default()
        }
    }

    #[test]
    fn only_protection_that_is_enforced_can_be_missing() {
        let (open, secured) = (digest("", ""), digest("u", "r"));
        assert_eq!(open.missing_from(Some(&secured)), None);
        assert_eq!(open.missing_from(None), None);
        assert_eq!(secured.missing_from(Some(&digest("v", "r"))), Some("users"));
        for other in [Some(&open), None] {
            assert_eq!(
                secured.missing_from(other),
                Some("users and permission rules")
            );
        }
        assert_eq!(secured.missing_from(Some(&digest("u", "r"))), None);
        let without_users = AccessDigest {
            requires_login: true,
            ..open.clone()
        };
        assert_eq!(without_users.missing_from(Some(&open)), Some("users"));
    }
}
