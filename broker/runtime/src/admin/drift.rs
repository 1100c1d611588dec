//! Finds nodes whose users or rules differ from the master's, by the digests that they advertise in ZooKeeper.

use std::collections::BTreeMap;

use replicamq_cluster::{AccessDigest, MemberInfo};
use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::NodeId;

use super::definitions::{Effective, is_replaced};
use crate::auth::{UsersSummary, digest as hash};

const RULES: [&str; 5] = [
    "permission",
    "populate_jmsx_user_id",
    "admin_groups",
    "operator_groups",
    "monitor_groups",
];

/// The settings that decide who can log in. Paths and server addresses may differ between nodes.
const LOGINS: [&str; 8] = [
    "anonymous_access",
    "ldap_user_base",
    "ldap_user_filter",
    "ldap_user_group_attribute",
    "ldap_group_base",
    "ldap_group_filter",
    "ldap_nested_group_filter",
    "ldap_group_attribute",
];

/// These count only if they are set, so that the digest equals that of a release without them.
const OPTIONAL_LOGINS: [&str; 7] = [
    "anonymous_user",
    "anonymous_group",
    "anonymous_fallback",
    "certificate_fallback",
    "ldap_user_subtree",
    "ldap_group_subtree",
    "ldap_dn_groups",
];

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
    let of = |keys: &[&str], more: &[u8]| {
        let values = keys.iter().map(|key| setting(key).as_bytes());
        let hash = hash(&values.chain([more]).collect::<Vec<_>>());
        format!("{:016x}", u64::from_be_bytes(hash.as_chunks().0[0]))
    };
    let is_set = |key: &&str| !setting(key).is_empty();
    let optional = OPTIONAL_LOGINS.into_iter().filter(is_set);
    let logins: Vec<&str> = LOGINS.into_iter().chain(optional).collect();
    // Without quotas, the digest equals that of a release that has none.
    let quotas = if config.quotas.is_empty() {
        ""
    } else {
        setting("quota")
    };
    let issuers = crate::auth::issuer_summary(&config.authentication.issuers);
    AccessDigest {
        users: of(&logins, &[&users.digest[..], &issuers].concat()),
        user_count: users.count,
        rules: of(&RULES, basis.id().as_bytes()),
        policies: of(&["policy"], [basis.id(), quotas].concat().as_bytes()),
        requires_login: Some(effective.protection.requires_login),
        has_rules: Some(effective.protection.has_rules),
        definitions: Some(basis.id().to_owned()),
        definitions_version: basis.version(),
    }
}

/// The protection that `master` enforces and `successor` does not share.
pub(crate) fn missing(master: &MemberInfo, successor: &MemberInfo) -> Option<&'static str> {
    let enforced = master.access.as_ref()?;
    // Release 0.1.0 has no rules, and its users cannot be compared.
    if successor.keyspace_format.is_none() && enforced.has_rules != Some(true) {
        return None;
    }
    enforced.missing_from(successor.access.as_ref())
}

/// Whether `node` has no logins or no rules although `other` has them.
fn is_more_open(node: &AccessDigest, other: &AccessDigest) -> bool {
    let pairs = [
        (node.requires_login, other.requires_login),
        (node.has_rules, other.has_rules),
    ];
    pairs.contains(&(Some(false), Some(true)))
}

/// Whether a new master must leave its clients to another node. Stored definitions are the same on every master.
pub(crate) fn must_yield(own: &Effective, other: &AccessDigest) -> bool {
    // The master's advertised digest may not reflect the definitions that it has just loaded.
    let enforced = AccessDigest {
        requires_login: Some(own.protection.requires_login),
        has_rules: Some(own.protection.has_rules),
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
        format!("Upgrade {node}, set its definitions_file, and restart it.")
    } else if is_more_open(own, expected) {
        format!("Copy the users, rules and policies of {reference} to {node}, and restart {node}.")
    } else {
        "Copy the same files to every node, and run `replicamq reload`.".to_owned()
    }
}

/// Compares each member with the master, or with the first member, unless another has the logins or rules that this one
/// lacks. Release 0.1.0 advertises no digest and is left out.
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
        let lacks_logins =
            (own.requires_login, expected.requires_login) == (Some(false), Some(true));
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
