//! Variables that look like a key's and are none: a misspelt one would do nothing, in silence.

use super::keys::KEYS;
use super::refusal::Refusal;
use super::value::closest;

const PREFIX: &str = "REPLICAMQ_";

/// What the other commands and the scripts around them listen to.
pub const OTHERS: [&str; 10] = [
    "REPLICAMQ_ADMIN_PASSWORD",
    "REPLICAMQ_ADMIN_PASSWORD_FILE",
    "REPLICAMQ_ADMIN_USER",
    "REPLICAMQ_BIN",
    "REPLICAMQ_BROKER",
    "REPLICAMQ_CONFIG",
    "REPLICAMQ_FROM_PASSWORD",
    "REPLICAMQ_NODE_ADMIN",
    "REPLICAMQ_PASSCODE",
    "REPLICAMQ_WAIVE",
];

/// Continues `OTHERS`, whose length is part of its public type.
pub const MORE_VARIABLES: &[&str] = &[
    "REPLICAMQ_ACCESS_TOKEN",
    "REPLICAMQ_ACCESS_TOKEN_FILE",
    "REPLICAMQ_CONTEXT",
    crate::image::MARKER,
];

/// Whether Kubernetes sets `name` in every pod for a Service, such as `REPLICAMQ_ZK_PORT` for `REPLICAMQ_ZK`.
fn is_service_link(name: &str, service: &str) -> bool {
    let Some(suffix) = name.strip_prefix(service) else {
        return false;
    };
    let rests = ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT"].map(|it| suffix.strip_prefix(it));
    let mut rests = rests.into_iter().flatten();
    rests.any(|rest| rest.is_empty() || rest.starts_with('_'))
}

/// Refuses what is most likely a key that was misspelt, ignores the variables of Kubernetes Services, and warns of the rest.
pub(super) fn check(names: impl Iterator<Item = String>) -> Result<Vec<String>, Refusal> {
    let keys = || KEYS.iter().map(|(_, variable)| *variable);
    let others = || OTHERS.iter().chain(MORE_VARIABLES).copied();
    let mut warnings = Vec::new();
    let names: Vec<String> = names.filter(|name| name.starts_with(PREFIX)).collect();
    let services = || {
        names
            .iter()
            .filter_map(|it| it.strip_suffix("_SERVICE_HOST"))
    };
    for name in &names {
        if keys().chain(others()).any(|known| known == name)
            || services().any(|service| is_service_link(name, service))
        {
            continue;
        }
        // The prefix is always right, and would make everything look near.
        let known: Vec<&str> = keys()
            .chain(others())
            .map(|name| &name[PREFIX.len()..])
            .collect();
        if let Some(near) = closest(&name[PREFIX.len()..], &known) {
            return Err(
                Refusal::new(name.clone(), "unknown environment variable".to_owned())
                    .cure(&format!("did you mean {PREFIX}{near}?")),
            );
        }
        warnings.push(format!(
            "{name} is set but matches no configuration key: see `replicamq serve --help`"
        ));
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(names: &[&str]) -> Result<Vec<String>, String> {
        check(names.iter().map(ToString::to_string)).map_err(|refusal| refusal.to_string())
    }

    #[test]
    fn a_misspelt_variable_is_refused_with_the_right_one() {
        let misspelt = ["PATH", "REPLICAMQ_REPLICAS", "REPLICAMQ_ZK_ADRESS"];
        assert_eq!(
            checked(&misspelt).unwrap_err(),
            "REPLICAMQ_ZK_ADRESS: unknown environment variable\n  hint: did you mean REPLICAMQ_ZK_ADDRESS?"
        );
    }

    #[test]
    fn the_variables_of_kubernetes_services_are_ignored() {
        let suffixes = [
            "PORT",
            "PORT_8161_TCP",
            "PORT_8161_TCP_ADDR",
            "SERVICE_PORT",
            "SERVICE_PORT_HTTP",
            "SERVICE_HOST",
        ];
        let services = KEYS.iter().map(|(_, variable)| *variable);
        for service in services.chain(["REPLICAMQ", "REPLICAMQ_ZK"]) {
            let names = suffixes.map(|suffix| format!("{service}_{suffix}"));
            assert_eq!(
                checked(&names.each_ref().map(String::as_str)),
                Ok(Vec::new())
            );
        }
        assert!(checked(&["REPLICAMQ_ADMIN_PORT"]).is_err());
        assert!(checked(&["REPLICAMQ_ZK_SERVICE_HOST", "REPLICAMQ_ZK_ADRESS"]).is_err());
    }

    /// Kubernetes would set such a key.
    #[test]
    fn no_key_has_the_name_of_a_service_variable() {
        for (_, variable) in KEYS {
            assert!(
                !variable.ends_with("_PORT") && !variable.contains("_SERVICE_"),
                "{variable}"
            );
        }
    }

    #[test]
    fn a_variable_for_something_else_is_warned_of() {
        assert_eq!(
            checked(&["HOME", "REPLICAMQ_BROKER", "REPLICAMQ_SYNC"]),
            Ok(Vec::new())
        );
        let warnings = checked(&["REPLICAMQ_SERVICE_NAME", "REPLICAMQ_PORT"]).unwrap();
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(
            warnings[0].starts_with("REPLICAMQ_SERVICE_NAME is set"),
            "{warnings:?}"
        );
    }
}
