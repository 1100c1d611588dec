//! Permission rules, and the rights that they give to one user.
//!
//! Rules only grant: a user has the union of the rights of all rules that match, as in ActiveMQ.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::access::Principal;
use crate::api::address::{ADVISORIES, Address, DestinationKind};
use crate::api::team::{Team, is_reserved};
use crate::pattern::Pattern;
use crate::policy::explain::{MatchingRule, RequiredRight};

/// The group that every user is in.
pub(super) const EVERYONE: &str = "*";

/// The name and the only group of a client without a principal.
pub(crate) const ANONYMOUS: &str = "anonymous";

/// The objects that a rule applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// The queues or topics whose names match.
    Destinations(DestinationKind, Pattern),
    /// All temporary destinations. Without such a rule, every user has every right to them.
    Temporary,
    /// The subscriptions and XA branches of other users. Only `admin` has an effect.
    OtherUsers,
}

/// One rule, with the groups that have each right.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permission {
    /// The objects.
    pub scope: Scope,
    /// May consume and browse.
    pub read: BTreeSet<String>,
    /// May send.
    pub write: BTreeSet<String>,
    /// May create and delete.
    pub admin: BTreeSet<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Right {
    Read,
    Write,
    Admin,
}

impl Permission {
    fn groups(&self, right: Right) -> &BTreeSet<String> {
        match right {
            Right::Read => &self.read,
            Right::Write => &self.write,
            Right::Admin => &self.admin,
        }
    }

    fn pattern(&self, wanted: DestinationKind) -> Option<&Pattern> {
        match &self.scope {
            Scope::Destinations(kind, pattern) => (*kind == wanted).then_some(pattern),
            Scope::Temporary | Scope::OtherUsers => None,
        }
    }
}

/// All rules. If there are none, everything is allowed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Permissions(Arc<[Permission]>);

impl Permissions {
    /// The order of the rules has no effect.
    pub fn new(rules: Vec<Permission>) -> Self {
        Self(rules.into())
    }

    /// Whether there are no rules.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any group may read the topic.
    pub fn has_readers(&self, topic: &str) -> bool {
        let kind = DestinationKind::Topic;
        let mut rules = self.matching(Address { kind, name: topic });
        rules.any(|rule| !rule.read.is_empty())
    }

    /// Each pattern that can belong to a team, with the groups that have `admin` on it.
    fn administered(&self) -> impl Iterator<Item = (DestinationKind, &Pattern, &BTreeSet<String>)> {
        self.0.iter().filter_map(|rule| match &rule.scope {
            Scope::Destinations(kind, pattern) if !rule.admin.is_empty() => {
                (!is_reserved(&pattern.to_string())).then_some((*kind, pattern, &rule.admin))
            }
            Scope::Destinations(..) | Scope::Temporary | Scope::OtherUsers => None,
        })
    }

    /// The groups on which [`Self::team_of`] depends.
    pub fn admin_groups(&self) -> BTreeSet<&String> {
        self.administered()
            .flat_map(|(.., groups)| groups)
            .collect()
    }

    /// The destinations on which a user in these groups has `admin`. Without rules there are none.
    pub fn team_of(&self, groups: &BTreeSet<String>) -> Team {
        let granted = self
            .administered()
            .filter(|(.., admins)| admins.contains(EVERYONE) || !admins.is_disjoint(groups));
        let patterns = granted.map(|(kind, pattern, _)| (kind, pattern.clone()));
        Team(patterns.collect())
    }

    /// Tests whether a user's groups have `admin` on some of the team's destinations, and on no others.
    pub fn members_of(&self, team: &Team) -> impl Fn(&Principal) -> bool + use<> {
        let (mut inside, mut outside) = (BTreeSet::new(), BTreeSet::new());
        for (kind, pattern, admins) in self.administered() {
            let name = &pattern.to_string();
            if team.has(Address { kind, name }) {
                inside.extend(admins.iter().cloned());
            } else {
                outside.extend(admins.iter().cloned());
            }
        }
        move |user| !user.groups.is_disjoint(&inside) && user.groups.is_disjoint(&outside)
    }

    fn matching(&self, address: Address<'_>) -> impl Iterator<Item = &Permission> {
        self.0.iter().filter(move |rule| {
            let pattern = rule.pattern(address.kind);
            pattern.is_some_and(|pattern| pattern.matches(address.name))
        })
    }

    /// Whether a group may use a destination but could not create it again after its deletion.
    pub(crate) fn has_users_without_admin(&self, address: Address<'_>) -> bool {
        if address.name.starts_with(ADVISORIES) {
            return false;
        }
        let admins = self.matching(address).flat_map(|rule| &rule.admin);
        let admins: BTreeSet<&str> = admins.map(String::as_str).collect();
        let rules = self.matching(address);
        let mut users = rules.flat_map(|rule| rule.read.iter().chain(&rule.write));
        !admins.contains(EVERYONE) && users.any(|group| !admins.contains(group.as_str()))
    }

    /// `None` if the rules do not restrict this principal.
    pub(crate) fn rights_of(&self, principal: Option<&Arc<Principal>>) -> Option<Arc<Rights>> {
        if self.is_empty() || principal.is_some_and(|principal| principal.is_system) {
            return None;
        }
        let anonymous = || Arc::new(Principal::user(ANONYMOUS, [ANONYMOUS]));
        let principal = principal.map_or_else(anonymous, Arc::clone);
        let granted = [Right::Read, Right::Write, Right::Admin].map(|right| {
            let granting = (0..self.0.len()).filter(|index| {
                let groups = self.0[*index].groups(right);
                groups.contains(EVERYONE) || !groups.is_disjoint(&principal.groups)
            });
            granting.collect()
        });
        Some(Arc::new(Rights {
            restricts_temporary: self.0.iter().any(|rule| rule.scope == Scope::Temporary),
            rules: Arc::clone(&self.0),
            granted,
            principal,
        }))
    }
}

/// The rules that concern one user, so that a check does not depend on the rules for others.
#[derive(Debug)]
pub(crate) struct Rights {
    principal: Arc<Principal>,
    rules: Arc<[Permission]>,
    /// For each [`Right`], the indexes of the rules that grant it.
    granted: [Box<[usize]>; 3],
    restricts_temporary: bool,
}

impl Rights {
    pub(crate) fn user(&self) -> &str {
        &self.principal.name
    }

    fn granting(&self, right: Right) -> impl Iterator<Item = &Permission> {
        let indexes = self.granted[right as usize].iter();
        indexes.map(|index| &self.rules[*index])
    }

    /// Whether the user has the right to a destination, or by one rule to all that match a wildcard.
    pub(crate) fn has(&self, right: Right, address: Address<'_>) -> bool {
        self.granting(right)
            .filter_map(|rule| rule.pattern(address.kind))
            .any(|pattern| pattern.covers(address.name))
    }

    /// The rights of a user who may read and write everything, and create nothing.
    pub(crate) fn all_but_admin() -> Option<Arc<Self>> {
        let all = Pattern::parse(">").ok()?;
        let rules = [DestinationKind::Queue, DestinationKind::Topic].map(|kind| Permission {
            scope: Scope::Destinations(kind, all.clone()),
            read: [EVERYONE.to_owned()].into(),
            write: [EVERYONE.to_owned()].into(),
            admin: BTreeSet::new(),
        });
        Permissions::new(rules.into()).rights_of(None)
    }

    /// Lists the rules whose scope `applies` and that give the right to any group.
    pub(crate) fn explain(
        &self,
        right: Right,
        destination: String,
        applies: impl Fn(&Scope) -> bool,
    ) -> RequiredRight {
        let rules = self.rules.iter().enumerate();
        let rules =
            rules.filter(|(_, rule)| applies(&rule.scope) && !rule.groups(right).is_empty());
        let rules = rules.map(|(index, rule)| MatchingRule {
            scope: rule.scope.clone(),
            groups: rule.groups(right).iter().cloned().collect(),
            grants: self.granted[right as usize].contains(&index),
        });
        RequiredRight {
            right: match right {
                Right::Read => "read",
                Right::Write => "write",
                Right::Admin => "admin",
            },
            destination,
            rules: rules.collect(),
        }
    }

    /// Whether the user may subscribe to a wildcard. Each matching destination needs its own check.
    pub(crate) fn may_read_some(&self, wildcard: Address<'_>) -> bool {
        self.granting(Right::Read)
            .filter_map(|rule| rule.pattern(wildcard.kind))
            .any(|pattern| pattern.admits(wildcard.name))
    }

    pub(crate) fn has_for_temporary(&self, right: Right) -> bool {
        let is_temporary = |rule: &Permission| rule.scope == Scope::Temporary;
        !self.restricts_temporary || self.granting(right).any(is_temporary)
    }

    /// Whether the user may use a subscription or branch of `owner`. An empty owner is unknown.
    pub(crate) fn may_act_for(&self, owner: &str) -> bool {
        let is_for_others = |rule: &Permission| rule.scope == Scope::OtherUsers;
        owner.is_empty()
            || owner == self.principal.owner_name()
            || self.granting(Right::Admin).any(is_for_others)
    }
}
