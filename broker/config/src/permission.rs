//! The `[[permission]]` tables of a configuration file. The core enforces them.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use replicamq_core::{DestinationKind, Permission, Scope};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::origin::Origin;
use super::policy::Names;
use super::refusal::Refusal;

/// The name of the tables.
pub(super) const PERMISSION: &str = "permission";

/// The settings of a table, in the order in which they are shown.
pub(super) const SETTINGS: &[&str] = &[
    "queue",
    "topic",
    "temporary",
    "other_users",
    "read",
    "write",
    "admin",
];

/// One `[[permission]]`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    queue: Option<Names>,
    topic: Option<Names>,
    #[serde(default, deserialize_with = "super::quoted::optional")]
    temporary: Option<bool>,
    #[serde(default, deserialize_with = "super::quoted::optional")]
    other_users: Option<bool>,
    read: Option<Groups>,
    write: Option<Groups>,
    admin: Option<Groups>,
}

impl Table {
    /// One rule for each kind of object that the table names.
    pub(super) fn rules(&self, origin: &Origin) -> Result<Vec<Permission>, Refusal> {
        let refuse = |problem: &str, hint: &str| {
            Err(Refusal::at(origin, format!("this [[permission]] {problem}")).cure(hint))
        };
        let mut scopes = Vec::new();
        for (kind, names) in [
            (DestinationKind::Queue, &self.queue),
            (DestinationKind::Topic, &self.topic),
        ] {
            let Some(names) = names else { continue };
            if names.to_string().contains(',') {
                let hint = "write one table for each name, or use a wildcard";
                return refuse("has a list of destinations", hint);
            }
            scopes.push(Scope::Destinations(kind, names.pattern.clone()));
        }
        scopes.extend((self.temporary == Some(true)).then_some(Scope::Temporary));
        scopes.extend((self.other_users == Some(true)).then_some(Scope::OtherUsers));
        if scopes.is_empty() {
            let hint = "add queue = \"orders.>\", topic = \"…\" or temporary = true; \">\" matches all names";
            return refuse("names no destination", hint);
        }
        if self.read.is_none() && self.write.is_none() && self.admin.is_none() {
            let hint = "add read, write or admin with a list of groups, as in read = [\"billing\"]";
            return refuse("grants nothing", hint);
        }
        if self.other_users == Some(true) && self.admin.is_none() {
            return refuse("has other_users without admin", "add admin = [\"GROUP\"]");
        }
        let groups = |groups: &Option<Groups>| groups.clone().unwrap_or_default().0;
        let rule = |scope| Permission {
            scope,
            read: groups(&self.read),
            write: groups(&self.write),
            admin: groups(&self.admin),
        };
        Ok(scopes.into_iter().map(rule).collect())
    }
}

/// Group names, as an array or as comma-separated text. A name in an array may contain commas.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Groups(pub(super) BTreeSet<String>);

impl Groups {
    fn of<'a>(names: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        let names = names.map(str::trim).filter(|name| !name.is_empty());
        let checked = names.map(|name| {
            if name.contains(char::is_control) {
                return Err(format!("the group name {name:?} has a control character"));
            }
            Ok(name.to_owned())
        });
        checked.collect::<Result<_, _>>().map(Self)
    }
}

impl FromStr for Groups {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::of(text.split(','))
    }
}

impl Serialize for Groups {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&self.0)
    }
}

impl<'de> Deserialize<'de> for Groups {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(GroupsVisitor)
    }
}

struct GroupsVisitor;

impl<'de> Visitor<'de> for GroupsVisitor {
    type Value = Groups;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("group names, such as [\"shop\", \"billing\"] or \"shop,billing\"")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Groups, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, array: A) -> Result<Groups, A::Error> {
        let names = Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(array))?;
        Groups::of(names.iter().map(String::as_str)).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Embedded, Loaded};

    fn load(text: &str) -> Result<Loaded, String> {
        let embedded = Embedded {
            texts: vec![format!("store = 'memory'\n{text}")],
            ..Embedded::default()
        };
        embedded.load().map_err(|refusal| refusal.to_string())
    }

    #[test]
    fn text_and_arrays_are_the_same_rules_and_are_shown_as_toml() {
        let table = "[[permission]]\nqueue = 'a.>'\ntemporary = 'true'\nadmin = []\nread = ";
        let text = load(&format!("{table}' b , a,,'")).unwrap();
        let array = load(&format!("{table}['a', 'b']")).unwrap();
        assert!(!text.config.permissions.is_empty());
        assert_eq!(text.config.permissions, array.config.permissions);
        let shown = text.to_toml();
        let again = load(&shown[shown.find("[[permission]]").unwrap()..]).unwrap();
        assert_eq!(again.config.permissions, text.config.permissions);
        let other = load(&format!("{table}['a,b']")).unwrap();
        assert_ne!(other.config.permissions, text.config.permissions);
    }

    #[test]
    fn an_invalid_table_is_refused_with_its_line() {
        for (table, line, expected) in [
            ("read = 'a'", 2, "names no destination"),
            ("temporary = false\nread = 'a'", 2, "names no destination"),
            ("queue = 'q'", 2, "grants nothing"),
            ("queue = 'a,b'\nread = 'a'", 2, "one table for each name"),
            ("other_users = true\nread = 'a'", 2, "without admin"),
            ("queue = 'q'\nreed = 'a'", 4, "did you mean `read`?"),
            (
                "queue = 'q'\nweight = 1",
                4,
                "above the first [[permission]]",
            ),
            ("queue = 'q'\nread = 1", 4, "expected group names"),
            ("queue = 'q'\nread = [\"a\\nb\"]", 4, "control character"),
            ("queue = 'a.>.b'\nread = 'a'", 3, "must be the last segment"),
        ] {
            let refusal = load(&format!("[[permission]]\n{table}")).unwrap_err();
            assert!(
                refusal.starts_with(&format!("TOML text:{line}: ")),
                "{refusal}"
            );
            assert!(refusal.contains(expected), "{refusal}");
        }
        let refusal = load("[permission]\nqueue = 'q'").unwrap_err();
        assert!(
            refusal.contains("write [[permission]], with two"),
            "{refusal}"
        );
    }

    #[test]
    fn rules_that_would_lock_clients_out_get_a_warning() {
        let warnings = |keys: &str, topic: &str| {
            let text = format!("{keys}\n[[permission]]\ntopic = '{topic}'\nread = '*'");
            load(&text).unwrap().warnings.join("\n")
        };
        let port = "openwire = 'tcp://127.0.0.1:0'";
        assert!(warnings(port, "a").contains("every client is the user anonymous"));
        assert!(warnings(port, "a").contains("ActiveMQ.Advisory.TempQueue"));
        assert!(!warnings(port, "ActiveMQ.Advisory.>").contains("Advisory"));
        assert_eq!(warnings("", "a"), "");
    }
}
