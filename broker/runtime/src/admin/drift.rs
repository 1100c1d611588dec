//! Finds nodes whose users or rules differ from the master's, by the digests that they advertise in ZooKeeper.

use std::collections::BTreeMap;

use replicamq_cluster::{AccessDigest, MemberInfo};
use replicamq_config::{Digest, SETTINGS};
use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::NodeId;

use super::definitions::{Effective, is_replaced};
use crate::auth::{UsersSummary, digest as hash};

pub(super) fn digest(effective: &Effective, users: UsersSummary) -> AccessDigest {
    let Effective { config, basis, .. } = effective;
    let setting = |key: &str| {
        let is_unused = key.starts_with("ldap_") && config.authentication.ldap.is_none();
        if basis.is_files() || !(is_replaced(key) || is_unused) {
            config.settings.get(key)
        } else {
            ""
        }
    };
    let (mut logins, mut rules, mut policies) = (Vec::new(), Vec::new(), Vec::new());
    for key in SETTINGS {
        let value = setting(key.name);
        match key.digest {
            Digest::NoDigest => {}
            Digest::UsersIfSet(_) | Digest::RulesIfSet(_) if value.is_empty() => {}
            Digest::Users(position) | Digest::UsersIfSet(position) => {
                logins.push((position, value));
            }
            Digest::Rules(position) | Digest::RulesIfSet(position) => rules.push((position, value)),
            Digest::Policies(position) => policies.push((position, value)),
        }
    }
    let of = |mut values: Vec<(u8, &str)>, more: &[u8]| {
        values.sort_unstable();
        let values = values.iter().map(|(_, value)| value.as_bytes());
        let hash = hash(&values.chain([more]).collect::<Vec<_>>());
        format!("{:016x}", u64::from_be_bytes(hash.as_chunks().0[0]))
    };
    let quotas = if config.quotas.is_empty() {
        ""
    } else {
        setting("quota")
    };
    let issuers = crate::auth::issuer_summary(&config.authentication.issuers);
    AccessDigest {
        users: of(logins, &[&users.digest[..], &issuers].concat()),
        user_count: users.count,
        rules: of(rules, basis.id().as_bytes()),
        policies: of(policies, [basis.id(), quotas].concat().as_bytes()),
        requires_login: effective.protection.requires_login,
        has_rules: effective.protection.has_rules,
        definitions: basis.id().to_owned(),
        definitions_version: basis.version(),
    }
}

/// The protection that `master` enforces and `successor` does not share.
pub(crate) fn missing(master: &MemberInfo, successor: &MemberInfo) -> Option<&'static str> {
    let enforced = master.access.as_ref()?;
    enforced.missing_from(successor.access.as_ref())
}

/// Whether `node` has no logins or no rules although `other` has them.
fn is_more_open(node: &AccessDigest, other: &AccessDigest) -> bool {
    (other.requires_login && !node.requires_login) || (other.has_rules && !node.has_rules)
}

/// Whether a new master must leave its clients to another node. Stored definitions are the same on every master.
pub(crate) fn must_yield(own: &Effective, other: &AccessDigest) -> bool {
    // The master's advertised digest may not reflect the definitions that it has just loaded.
    let enforced = AccessDigest {
        requires_login: own.protection.requires_login,
        has_rules: own.protection.has_rules,
        ..AccessDigest::default()
    };
    own.basis.version() == 0 && is_more_open(&enforced, other)
}

fn remedy(
    node: &NodeId,
    own: &AccessDigest,
    reference: &NodeId,
    expected: &AccessDigest,
) -> String {
    if expected.has_definitions() && !own.has_definitions() {
        format!("Set the definitions_file of {node}, and restart it.")
    } else if is_more_open(own, expected) {
        format!("Copy the users, rules and policies of {reference} to {node}, and restart {node}.")
    } else {
        "Copy the same files to every node, and run `replicamq reload`.".to_owned()
    }
}

/// Compares each member with the master, or with the first member, unless another has the logins or rules that this one
/// lacks. A member that advertises no digest yet is left out.
pub(crate) fn problems(
    members: &BTreeMap<NodeId, MemberInfo>,
    master: Option<&NodeId>,
) -> Vec<wire::Problem> {
    let members = members.iter();
    let digests: BTreeMap<_, _> = members
        .filter_map(|(node, info)| Some((node, info.access.as_ref()?)))
        .collect();
    let masters = master.and_then(|master| digests.get_key_value(master));
    let Some(usual) = masters.or(digests.first_key_value()) else {
        return Vec::new();
    };
    let secured = digests.iter().find(|(_, it)| is_more_open(usual.1, it));
    let defined = digests.iter().filter(|(_, it)| it.has_definitions());
    let defined = defined.max_by_key(|(node, it)| (Some(**node) == master, it.definitions_version));
    let (reference, expected) = defined.or(secured).unwrap_or(usual);
    let mut problems = Vec::new();
    for (node, own) in &digests {
        // The node is about to fetch the definitions, and would load them before it served clients.
        if expected.shares_definitions_with(own) && expected.definitions != own.definitions {
            continue;
        }
        let when = if Some(*node) == master {
            "While it is master"
        } else {
            "After a failover"
        };
        let lacks_logins = expected.requires_login && !own.requires_login;
        let remedy = remedy(node, own, reference, expected);
        let mut add = |code: &str, subject: &str, consequence: &str| {
            problems.push(wire::Problem {
                code: code.to_owned(),
                severity: "warning".to_owned(),
                summary: format!("The {subject} of {node} differ from those of {reference}. {when}, {consequence}."),
                remedy: remedy.clone(),
            });
        };
        if lacks_logins {
            add("users_differ", "users", "clients need no login");
        } else if own.users != expected.users {
            let (count, masters) = (own.user_count, expected.user_count);
            let consequence = if count > masters {
                format!(
                    "a removed user could log in again: it has {count} users instead of {masters}"
                )
            } else {
                "a revoked login or group could be valid again, or a new one could be missing"
                    .to_owned()
            };
            add("users_differ", "users", &consequence);
        }
        if own.rules != expected.rules {
            add(
                "rules_differ",
                "permission rules or roles",
                "users would have other rights",
            );
        }
        if own.policies != expected.policies {
            add(
                "policies_differ",
                "policies",
                "destinations would behave differently",
            );
        }
    }
    problems
}
