//! Hints for configuration files that use ActiveMQ's names, or characters that only look like TOML.

use super::keys::KEYS;
use super::text::lookalike;

/// ActiveMQ's attributes and options whose key is not the same name in snake case.
const ACTIVEMQ_KEYS: [(&str, &str); 30] = [
    ("anonymousAccessAllowed", "anonymous_access"),
    ("brokerName", "broker_name"),
    ("connectionTimeout", "connect_timeout"),
    ("connectionURL", "ldap_url"),
    ("connectionUsername", "ldap_bind_dn"),
    ("createTablesOnStartup", "sql_create_tables"),
    ("dataDirectory", "directory"),
    ("expandRolesMatching", "ldap_nested_group_filter"),
    ("hbGracePeriodMultiplier", "heart_beat_grace"),
    ("jdbcUrl", "sql_url"),
    ("logSize", "log_segment_bytes"),
    ("maxFrameSize", "frame_bytes_max"),
    ("maximumConnections", "connections_max"),
    ("memoryUsage", "memory_bytes_max"),
    ("needClientAuth", "tls_client_auth"),
    ("networkConnector", "network"),
    ("networkConnectors", "network"),
    ("roleBase", "ldap_group_base"),
    ("roleName", "ldap_group_attribute"),
    ("roleSearchMatching", "ldap_group_filter"),
    ("storeUsage", "store_bytes_max"),
    ("tablePrefix", "sql_table_prefix"),
    ("tempUsage", "temp_bytes_max"),
    ("transportConnector", "openwire"),
    ("transportConnectors", "openwire"),
    ("useJournal", "sql_journal"),
    ("userBase", "ldap_user_base"),
    ("userRoleName", "ldap_user_group_attribute"),
    ("userSearchMatching", "ldap_user_filter"),
    ("wantClientAuth", "tls_client_auth"),
];

/// Whether two names differ only in case and word separators.
pub(super) fn same_name(left: &str, right: &str) -> bool {
    let letters = |name: &str| name.replace(['_', '-'], "").to_ascii_lowercase();
    letters(left) == letters(right)
}

/// The key that an ActiveMQ name, or a key in another case, stands for.
pub(super) fn key_for(name: &str) -> Option<&'static str> {
    let keys = KEYS.iter().map(|(key, _)| (*key, *key));
    let mut names = keys.chain(ACTIVEMQ_KEYS);
    names.find_map(|(other, key)| same_name(name, other).then_some(key))
}

/// The first lookalike character of a TOML line outside strings and comments: its column, name and remedy.
pub(super) fn misplaced_character(line: &str) -> Option<(usize, String, &'static str)> {
    let mut quote = None;
    let mut is_escaped = false;
    for (column, c) in line.chars().enumerate() {
        match (quote, c) {
            _ if is_escaped => is_escaped = false,
            (Some('"'), '\\') => is_escaped = true,
            (Some(open), c) if open == c => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => quote = Some(c),
            (None, '#') => return None,
            (None, '`') => {
                let hint = "remove Markdown code fences, and put text in straight quotes";
                return Some((column, "a backtick".to_owned(), hint));
            }
            (None, c) => {
                if let Some((name, hint)) = lookalike(c) {
                    return Some((column, name, hint));
                }
            }
        }
    }
    None
}
