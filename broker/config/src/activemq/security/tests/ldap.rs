//! Each option of `LDAPLoginModule`, checked on the keys that it sets and removes.

use std::collections::BTreeMap;

use toml::Table;

use super::realm;

const BASE_OPTIONS: &str = "connectionURL=ldap://a:1;connectionProtocol=s;authentication=simple;\
    connectionUsername=cn=manager;connectionPassword=hunter2;\
    userBase=ou=people;userSearchMatching=(uid={0});\
    roleBase=ou=groups;roleName=cn;roleSearchMatching=(member={0})";

const BASE_KEYS: &str = "
    ldap_url = 'ldap://a:1'
    ldap_bind_dn = 'cn=manager'
    ldap_bind_password = 'hunter2'
    ldap_user_base = 'ou=people'
    ldap_user_subtree = false
    ldap_user_filter = '(uid={0})'
    ldap_group_base = 'ou=groups'
    ldap_group_subtree = false
    ldap_group_attribute = 'cn'
    ldap_group_filter = '(member={0})'
";

/// Changes to `BASE_OPTIONS`, and the resulting changes to `BASE_KEYS`.
const CHANGES: &[(&str, &str)] = &[
    ("", ""),
    ("connectionUsername=cn=nobody", "ldap_bind_dn = 'cn=nobody'"),
    ("connectionPassword=other", "ldap_bind_password = 'other'"),
    ("connectionProtocol=ssl", "ldap_url = 'ldaps://a:1'"),
    ("userBase=dc=x", "ldap_user_base = 'dc=x'"),
    ("userSearchSubtree=true", "ldap_user_subtree = true"),
    (
        "userSearchMatching=(cn={0})",
        "ldap_user_filter = '(cn={0})'",
    ),
    (
        "userSearchMatching=(& (title=blue) (uid={0}))",
        "ldap_user_filter = '(& (title=blue) (uid={0}))'",
    ),
    (
        "userRoleName=title",
        "ldap_user_group_attribute = 'title'\nldap_dn_groups = false",
    ),
    (
        "roleName=description",
        "ldap_group_attribute = 'description'",
    ),
    ("roleBase=dc=x", "ldap_group_base = 'dc=x'"),
    ("roleSearchSubtree=true", "ldap_group_subtree = true"),
    (
        "roleSearchMatching=(description={1})",
        "ldap_group_filter = '(description={1})'",
    ),
    (
        "expandRoles=true;expandRolesMatching=(owner={0})",
        "ldap_nested_group_filter = '(owner={0})'",
    ),
    ("expandRolesMatching=(owner={0})", ""),
];

/// Returns the `ldap_` keys for `BASE_OPTIONS` with `changes`, which are separated by semicolons.
fn ldap_keys(changes: &str) -> Table {
    let options: BTreeMap<&str, &str> = BASE_OPTIONS
        .split(';')
        .chain(changes.split(';'))
        .filter_map(|option| option.split_once('='))
        .collect();
    let quoted: Vec<String> = options
        .iter()
        .map(|(name, value)| format!("{name}=\"{value}\""))
        .collect();
    let converted = realm(&format!(
        "org.apache.activemq.jaas.LDAPLoginModule required {}",
        quoted.join(" ")
    ));
    let mut keys = converted.has("").keys.clone();
    keys.retain(|key, _| key.starts_with("ldap_"));
    keys
}

#[test]
fn each_option_changes_only_its_own_keys() {
    for (options, keys) in CHANGES {
        let mut expected: Table = BASE_KEYS.parse().unwrap();
        expected.extend(keys.parse::<Table>().unwrap());
        assert_eq!(ldap_keys(options), expected, "{options}");
    }
}

#[test]
fn anonymous_searches_ignore_the_account() {
    let mut expected: Table = BASE_KEYS.parse().unwrap();
    expected.retain(|key, _| !key.starts_with("ldap_bind_"));
    assert_eq!(ldap_keys("authentication=none"), expected);
}
