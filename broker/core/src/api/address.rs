//! A destination as clients write it, parsed once into kind and name.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use crate::api::refusal::Refusal;
use crate::pattern::{Pattern, is_wild};

/// Whether consumers compete for messages or each get their own copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DestinationKind {
    /// Each message goes to one consumer.
    Queue,
    /// Each message goes to every subscription.
    Topic,
}

impl DestinationKind {
    /// The word that operators see.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Topic => "topic",
        }
    }
}

/// Kind and name of a destination. `/queue/x`, `queue://x` and `x` are one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address<'a> {
    /// Queue or topic.
    pub kind: DestinationKind,
    /// The name without its prefix: not empty, without control characters, and not a list. A
    /// wildcard only where [`Address::parse_all`] found it.
    pub name: &'a str,
}

/// Topics that tell what happens in the broker begin so.
pub(crate) const ADVISORIES: &str = "ActiveMQ.Advisory.";

/// Destinations in one list.
const LISTED_MAX: usize = 1_000;

const PREFIXES: [(&str, DestinationKind); 4] = [
    ("/queue/", DestinationKind::Queue),
    ("/topic/", DestinationKind::Topic),
    ("queue://", DestinationKind::Queue),
    ("topic://", DestinationKind::Topic),
];

impl<'a> Address<'a> {
    /// Parses the address of one destination; its name may have up to `name_bytes_max` bytes.
    pub fn parse(text: &'a str, name_bytes_max: usize) -> Result<Self, Refusal> {
        let address = Self::parse_part(text, DestinationKind::Queue, name_bytes_max)?;
        // Taken as a name, it would never get what its sender means by it.
        if address.name.contains(',') {
            return Err(invalid(
                text,
                "a comma-separated list of destinations is not allowed here",
            ));
        }
        if address.is_wild() {
            return Err(invalid(text, "a wildcard is not allowed here"));
        }
        Ok(address)
    }

    /// Parses an address that may name several destinations, each once: a list (`a,b,topic://c`), in
    /// which what has no prefix is of the first one's kind, wildcards (`a.*`, `a.>`), or both.
    pub fn parse_all(text: &'a str, name_bytes_max: usize) -> Result<Vec<Self>, Refusal> {
        if !text.contains(',') {
            let alone = Self::parse_part(text, DestinationKind::Queue, name_bytes_max)?;
            return Ok(vec![alone]);
        }
        let parts = text.split(',').map(str::trim);
        let mut all: Vec<Self> = Vec::new();
        let mut seen = BTreeSet::new();
        for part in parts.filter(|part| !part.is_empty()) {
            let kind = all.first().map_or(DestinationKind::Queue, |one| one.kind);
            let address = Self::parse_part(part, kind, name_bytes_max)?;
            if !seen.insert((address.kind, address.name)) {
                continue;
            }
            if all.len() >= LISTED_MAX {
                return Err(Refusal::LimitReached {
                    what: "the number of destinations in one list",
                    limit: LISTED_MAX as u64,
                    cure: "use several lists, or a wildcard",
                });
            }
            all.push(address);
        }
        if all.is_empty() {
            return Err(invalid(text, "the name is empty"));
        }
        Ok(all)
    }

    /// Whether it stands for all destinations whose names match (see [`Pattern`](crate::Pattern)).
    pub fn is_wild(&self) -> bool {
        is_wild(self.name)
    }

    /// A queue is never one, whatever its name.
    pub(crate) fn is_advisory_topic(&self) -> bool {
        self.kind == DestinationKind::Topic && self.name.starts_with(ADVISORIES)
    }

    fn parse_part(
        text: &'a str,
        usual: DestinationKind,
        name_bytes_max: usize,
    ) -> Result<Self, Refusal> {
        let (kind, name) = match split_address(text) {
            (Some(kind), name) => (kind, name),
            (None, _) if text.starts_with('/') => {
                return Err(invalid(text, "the prefix is unknown"));
            }
            (None, _) if text.contains("://") => {
                return Err(invalid(text, "the scheme before :// is unknown"));
            }
            (None, _) => (usual, text),
        };
        if name.is_empty() {
            return Err(invalid(text, "the name is empty"));
        }
        if name.len() > name_bytes_max {
            return Err(Refusal::LimitReached {
                what: "the length of a destination's name",
                limit: name_bytes_max as u64,
                cure: "choose a shorter name",
            });
        }
        if name.chars().any(char::is_control) {
            return Err(invalid(text, "the name contains a control character"));
        }
        if is_wild(name) && Pattern::parse(name).is_err() {
            return Err(invalid(text, "the wildcard > must be the last segment"));
        }
        Ok(Self { kind, name })
    }
}

/// Removes the white space around each name in a client's address, and around its prefix.
///
/// Parsing keeps it, because MQTT topics, stored addresses and operators' commands name destinations exactly.
pub fn trim_address(text: &str) -> Cow<'_, str> {
    if text.contains(',') {
        let entries: Vec<_> = text.split(',').map(trim_address).collect();
        return entries.join(",").into();
    }
    let text = text.trim();
    let prefix_bytes = match text.strip_prefix('/') {
        Some(rest) => rest.find('/').map(|at| at + "//".len()),
        None => text.find("://").map(|at| at + "://".len()),
    };
    let (prefix, name) = text.split_at(prefix_bytes.unwrap_or(0));
    if name.starts_with(char::is_whitespace) {
        [prefix, name.trim_start()].concat().into()
    } else {
        text.into()
    }
}

/// The name in `NAME`, `/KIND/NAME` or `KIND://NAME`, and the kind if there is a prefix.
pub fn split_address(text: &str) -> (Option<DestinationKind>, &str) {
    let mut prefixes = PREFIXES.iter();
    let found = prefixes.find_map(|(prefix, kind)| Some((Some(*kind), text.strip_prefix(prefix)?)));
    found.unwrap_or((None, text))
}

/// The name of the queue or topic that an operator means with this text. It is the one that a client would reach.
pub fn typed_name(kind: DestinationKind, text: &str) -> Result<&str, Refusal> {
    let (prefix, name) = split_address(text.trim());
    match (prefix.filter(|it| *it != kind), name.trim_start()) {
        (Some(DestinationKind::Queue), _) => Err(invalid(text, "it names a queue, not a topic")),
        (Some(DestinationKind::Topic), _) => Err(invalid(text, "it names a topic, not a queue")),
        (None, "") => Err(invalid(text, "the name is empty")),
        (None, name) if split_address(name).0.is_some() => {
            Err(invalid(text, "it has two prefixes"))
        }
        (None, name) => Ok(name),
    }
}

impl fmt::Display for Address<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "/{}/{}", self.kind.as_str(), self.name)
    }
}

fn invalid(text: &str, reason: &'static str) -> Refusal {
    Refusal::InvalidDestination {
        address: shortened(text),
        reason,
    }
}

/// A refusal quotes the address; a client's megabyte is not quoted back.
pub(crate) fn shortened(text: &str) -> String {
    text.chars().take(200).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parsed(text: &str) -> Result<(DestinationKind, &str), Refusal> {
        Address::parse(text, 10).map(|address| (address.kind, address.name))
    }

    #[test]
    fn each_spelling_is_known() {
        assert_eq!(parsed("/queue/a"), Ok((DestinationKind::Queue, "a")));
        assert_eq!(parsed("queue://a"), Ok((DestinationKind::Queue, "a")));
        assert_eq!(parsed("a.b"), Ok((DestinationKind::Queue, "a.b")));
        assert_eq!(parsed("/topic/a"), Ok((DestinationKind::Topic, "a")));
        assert_eq!(parsed("topic://a/b"), Ok((DestinationKind::Topic, "a/b")));
    }

    #[test]
    fn a_typed_name_is_trimmed_and_loses_the_prefix_of_its_kind() {
        let queue = |text| typed_name(DestinationKind::Queue, text).ok();
        for text in [
            "a b",
            " a b\t",
            "a b\u{a0}",
            "/queue/a b",
            " queue:// a b\r\n",
        ] {
            assert_eq!(queue(text), Some("a b"), "{text:?}");
        }
        for text in [
            "",
            " ",
            "/queue/ ",
            "/topic/a",
            "topic://a",
            "queue:///queue/a",
        ] {
            assert_eq!(queue(text), None, "{text:?}");
        }
    }

    #[test]
    fn what_cannot_be_a_destination_is_refused() {
        for text in ["", "/queue/", "/dsub/x", "http://x", "a\u{7}b", "topic://"] {
            assert!(
                matches!(parsed(text), Err(Refusal::InvalidDestination { .. })),
                "{text:?}"
            );
        }
        assert!(parsed("0123456789").is_ok());
        assert!(matches!(
            parsed("0123456789a"),
            Err(Refusal::LimitReached { limit: 10, .. })
        ));
    }

    fn all(text: &str) -> Result<Vec<String>, String> {
        let all = Address::parse_all(text, 100).map_err(|refusal| refusal.to_string())?;
        Ok(all.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn one_destination_is_not_several() {
        for (text, words) in [
            ("/topic/a.>", "wildcard"),
            ("*", "wildcard"),
            ("a.*.b", "wildcard"),
            ("/queue/a,/queue/b", "comma"),
            ("a,b", "comma"),
        ] {
            let refusal = Address::parse(text, 100).unwrap_err().to_string();
            assert!(refusal.contains(words), "{refusal}");
            assert!(all(text).is_ok(), "{text}");
        }
        for text in ["a*b", "a>", "c#", "a.b>.c", "/topic/2*3"] {
            assert!(Address::parse(text, 100).is_ok(), "{text}");
        }
    }

    #[test]
    fn a_list_names_each_destination_once() {
        for (text, expected) in [
            ("a", &["/queue/a"][..]),
            ("a, b ,a,,", &["/queue/a", "/queue/b"]),
            ("a,topic://c,d", &["/queue/a", "/topic/c", "/queue/d"]),
            (
                "/topic/a,b.>,/queue/a",
                &["/topic/a", "/topic/b.>", "/queue/a"],
            ),
        ] {
            assert_eq!(all(text).unwrap(), expected, "{text}");
        }
        assert!(all(" , ").unwrap_err().contains("empty"));
        let many: Vec<String> = (0..=LISTED_MAX).map(|number| number.to_string()).collect();
        assert!(all(&many.join(",")).unwrap_err().contains("limit of 1000"));
    }

    #[test]
    fn wildcards_of_other_brokers_are_plain_text() {
        for text in ["/topic/a/*", "/topic/a.#", "#", "a/#", "a.b/>"] {
            assert!(!Address::parse(text, 100).unwrap().is_wild(), "{text}");
        }
        assert!(all("a.>.b").unwrap_err().contains("last segment"));
        assert!(all("a/b.*").is_ok());
    }

    #[test]
    fn white_space_around_a_name_is_trimmed() {
        for (text, expected) in [
            ("/queue/a b", "/queue/a b"),
            (" /queue/\ta \r\n", "/queue/a"),
            ("topic:// a/ b ", "topic://a/ b"),
            ("/queue//x/ a", "/queue//x/ a"),
            ("\u{a0}a ", "a"),
            ("/topic/ a , queue:// b", "/topic/a,queue://b"),
            ("/queue/ ", "/queue/"),
        ] {
            assert_eq!(trim_address(text), expected, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn trimming_twice_changes_nothing(text in "[ \t/:,aé]{0,12}") {
            let trimmed = trim_address(&text);
            prop_assert_eq!(trim_address(&trimmed), &*trimmed);
        }

        #[test]
        fn any_text_parses_or_is_refused(text in ".{0,40}") {
            if let Ok(address) = Address::parse(&text, 1024) {
                let written = address.to_string();
                prop_assert_eq!(Address::parse(&written, 1024), Ok(address));
            }
            if let Ok(all) = Address::parse_all(&text, 1024) {
                let written: Vec<String> = all.iter().map(ToString::to_string).collect();
                let written = written.join(",");
                prop_assert_eq!(Address::parse_all(&written, 1024), Ok(all));
            }
        }
    }
}
