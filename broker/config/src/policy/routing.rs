//! The values of the `[[policy]]` settings that route messages: forwarding targets, name affixes and the delivery mode.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use replicamq_core::{
    Address, Compatibility, DeliveryMode, Forward, Limits, Selector, Settings, StringNumbers,
};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Table;
use crate::value::reads_like_a_flag;

impl Table {
    /// Checks and completes the settings that depend on other keys.
    pub(super) fn resolve_routing(
        &self,
        settings: &mut Settings,
        dialect: Compatibility,
    ) -> Result<(), String> {
        if let Some(Forwards(entries)) = &self.forward_to {
            let forwards = entries.iter().map(|entry| entry.resolve(dialect));
            settings.forward_to = Some(forwards.collect::<Result<_, _>>()?);
        }
        if self.create_at_startup == Some(true) {
            for names in self.queue.iter().chain(&self.topic) {
                single_address(&format!("queue://{names}"))
                    .map_err(|problem| format!("create_at_startup needs one name: {problem}"))?;
            }
        }
        Ok(())
    }
}

/// Parses the address of exactly one queue or topic.
fn single_address(text: &str) -> Result<Address<'_>, String> {
    Address::parse(text, Limits::default().name_bytes_max).map_err(|refusal| refusal.to_string())
}

/// The value of `forward_to`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Forwards(Vec<ForwardEntry>);

/// A selector cannot be parsed without the `compatibility` key, so `resolve_routing` supplies the entries.
impl From<Forwards> for Arc<[Forward]> {
    fn from(_: Forwards) -> Self {
        Self::default()
    }
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
enum ForwardEntry {
    Plain(String),
    Filtered(Filtered),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Filtered {
    to: String,
    #[serde(default)]
    selector: String,
}

impl ForwardEntry {
    fn resolve(&self, dialect: Compatibility) -> Result<Forward, String> {
        let (to, selector) = match self {
            Self::Plain(to) => (to, ""),
            Self::Filtered(Filtered { to, selector }) => (to, &**selector),
        };
        let address = single_address(to).map_err(|problem| format!("forward_to: {problem}"))?;
        let selector = Selector::parse_in(selector, StringNumbers::Keep, dialect)
            .map_err(|error| format!("forward_to: invalid selector for {to:?}: {error}"))?;
        Ok(Forward {
            kind: address.kind,
            name: address.name.to_owned(),
            selector,
        })
    }
}

impl<'de> Deserialize<'de> for ForwardEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Entry;
        impl<'de> Visitor<'de> for Entry {
            type Value = ForwardEntry;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(r#""queue://NAME", "topic://NAME" or { to = "…", selector = "…" }"#)
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<ForwardEntry, E> {
                Ok(ForwardEntry::Plain(text.to_owned()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<ForwardEntry, A::Error> {
                Filtered::deserialize(MapAccessDeserializer::new(map)).map(ForwardEntry::Filtered)
            }
        }
        deserializer.deserialize_any(Entry)
    }
}

/// Checks text that is joined to a destination's name. `joint` is its segment that touches the name, and
/// `allows_wildcards` says whether the others may be `*`.
fn check_affix(text: &str, joint: Option<&str>, allows_wildcards: bool) -> Result<(), String> {
    let has = |wildcard| text.split('.').any(|segment| segment == wildcard);
    let problem = if text.contains(|c: char| c.is_control() || c == ',') {
        "remove commas and control characters"
    } else if text.len() > Limits::default().name_bytes_max {
        "it is longer than the name of a destination may be"
    } else if has(">") || has("*") && !allows_wildcards {
        "remove the wildcard"
    } else if joint == Some("*") {
        "put a dot between the * and the topic's name"
    } else {
        return Ok(());
    };
    Err(format!(
        "{text:?} is not a valid prefix or postfix: {problem}"
    ))
}

macro_rules! affix {
    ($(#[doc = $doc:literal] $name:ident: $check:expr;)+) => {$(
        #[doc = $doc]
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name(String);

        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                $check(text).map(|()| Self(text.to_owned()))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl From<$name> for Arc<str> {
            fn from(affix: $name) -> Self {
                affix.0.into()
            }
        }

        reads_like_a_flag!($name, "text in quotes");
    )+};
}

affix! {
    /// The prefix or postfix of a mirror topic.
    Affix: |text: &str| check_affix(text, None, false);
    /// A prefix of consumer queues.
    Prefix: |text: &str| check_affix(text, text.rsplit('.').next(), true);
    /// The postfix of consumer queues.
    Postfix: |text: &str| check_affix(text, text.split('.').next(), true);
}

/// One prefix of consumer queues, or a list of them.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(transparent)]
pub(crate) struct Prefixes(Vec<Prefix>);

impl From<Prefixes> for Arc<[Arc<str>]> {
    fn from(prefixes: Prefixes) -> Self {
        prefixes.0.into_iter().map(Into::into).collect()
    }
}

impl<'de> Deserialize<'de> for Prefixes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct OneOrMore;
        impl<'de> Visitor<'de> for OneOrMore {
            type Value = Vec<Prefix>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(r#"a prefix such as "Consumer.*.", or a list of prefixes"#)
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Vec<Prefix>, E> {
                Ok(vec![text.parse().map_err(E::custom)?])
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<Prefix>, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list))
            }
        }
        deserializer.deserialize_any(OneOrMore).map(Self)
    }
}

/// The value of `delivery_mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Persistence(DeliveryMode);

impl FromStr for Persistence {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "producer" => Ok(Self(DeliveryMode::Producer)),
            "persistent" => Ok(Self(DeliveryMode::Persistent)),
            "non_persistent" => Ok(Self(DeliveryMode::NonPersistent)),
            _ => Err(format!(
                "{text:?} is not a delivery mode: use producer, persistent or non_persistent"
            )),
        }
    }
}

impl fmt::Display for Persistence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            DeliveryMode::Producer => "producer",
            DeliveryMode::Persistent => "persistent",
            DeliveryMode::NonPersistent => "non_persistent",
        })
    }
}

reads_like_a_flag!(
    Persistence,
    "\"producer\", \"persistent\" or \"non_persistent\""
);

impl From<Persistence> for DeliveryMode {
    fn from(persistence: Persistence) -> Self {
        persistence.0
    }
}

#[cfg(test)]
mod tests {
    use crate::{Embedded, Loaded};

    fn load(text: &str) -> Result<Loaded, String> {
        let embedded = Embedded {
            texts: vec![text.to_owned()],
            ..Embedded::default()
        };
        embedded.load().map_err(|refusal| refusal.to_string())
    }

    fn policy(settings: &str) -> Result<Loaded, String> {
        load(&format!("store = 'memory'\n[[policy]]\n{settings}"))
    }

    #[test]
    fn the_shown_configuration_has_the_same_routes() {
        let loaded = policy(
            r#"topic = "a"
            virtual_topic_prefix = ["A.*.", "B."]
            delivery_mode = "non_persistent"
            forward_to = ["b", { to = "topic://c", selector = "x = 'say \"hi\"'\nOR y" }]"#,
        );
        let (shown, policies) = loaded.map(|it| (it.to_toml(), it.config.policies)).unwrap();
        let tables = &shown[shown.find("[[policy]]").unwrap()..];
        let again = load(&format!("store = 'memory'\n{tables}")).unwrap();
        assert_eq!(again.config.policies, policies);
        assert!(format!("{policies:?}").contains("OR y"));
    }

    #[test]
    fn invalid_routes_are_refused_with_the_cause() {
        for (setting, words) in [
            ("forward_to = ['b.*']", "a wildcard is not allowed"),
            ("forward_to = ['b,c']", "comma-separated"),
            ("forward_to = ['temp-queue://b']", "scheme"),
            ("forward_to = [1]", "expected \"queue://NAME\""),
            ("forward_to = [{ queue = 'b' }]", "`to` or `selector`"),
            (
                "forward_to = [{ to = 'b', selector = 'x =' }]",
                "invalid selector for \"b\"",
            ),
            ("virtual_topic_prefix = 'Consumer.*'", "put a dot"),
            ("virtual_topic_postfix = '.>'", "remove the wildcard"),
            ("mirror_prefix = '*.'", "remove the wildcard"),
            ("delivery_mode = 'durable'", "use producer, persistent"),
            ("create_at_startup = true", "needs one name"),
        ] {
            let refusal = policy(&format!("queue = 'a'\ntopic = 'a.>'\n{setting}")).err();
            assert!(
                refusal.as_ref().is_some_and(|it| it.contains(words)),
                "{setting}: {refusal:?}"
            );
        }
    }
}
