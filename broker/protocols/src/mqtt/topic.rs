//! MQTT topic names and filters, and their mapping to the broker's names.
//!
//! As in ActiveMQ, `/` is swapped with `.`, `+` with `*` and `#` with `>`. Characters that an address cannot hold
//! are percent-encoded. Every MQTT name maps to its own broker name and back.

use std::borrow::Cow;
use std::fmt::Write;

use replicamq_core::mqtt::Filter;
use thiserror::Error;

const TOPIC: &str = "/topic/";
const SHARE: &str = "$share/";
const VIRTUAL_PREFIX: &str = "VirtualTopic.";

/// Lets an MQTT client reply to a destination that is not a topic: its MQTT prefix, the address prefix that it
/// publishes to, and the other prefixes under which the destination appears in messages.
const OTHER_KINDS: [(&str, &[&str]); 3] = [
    ("$queue/", &["/queue/", "queue://"]),
    ("$temp-queue/", &["/remote-temp-queue/", "temp-queue://"]),
    ("$temp-topic/", &["/remote-temp-topic/", "temp-topic://"]),
];

/// Why a topic name or filter is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum InvalidTopic {
    #[error("the topic is empty")]
    Empty,
    #[error("the topic contains the character U+0000")]
    Nul,
    #[error("a topic name cannot contain the wildcards + and #")]
    Wildcard,
    #[error("the wildcard + must be a complete level, and # the complete last level")]
    MisplacedWildcard,
    #[error("a shared subscription has the form $share/NAME/FILTER, without + or # in the name")]
    Share,
    #[error(
        "an MQTT client can publish to a queue or a temporary destination, but not subscribe to it: use $share/NAME/FILTER to divide messages"
    )]
    NotATopic,
}

/// The address of a topic name, such as `/topic/a.b` for `a/b`.
pub(crate) fn destination(name: &str) -> Result<String, InvalidTopic> {
    check(name)?;
    if name.contains(['+', '#']) {
        return Err(InvalidTopic::Wildcard);
    }
    let mut kinds = OTHER_KINDS.iter();
    let other =
        kinds.find_map(|(own, prefixes)| Some((*prefixes.first()?, name.strip_prefix(own)?)));
    let (prefix, name) = other.unwrap_or((TOPIC, name));
    check(name)?;
    Ok(to_broker(prefix, name))
}

/// Parses a topic filter, which may be that of a shared subscription.
pub(crate) fn filter(text: &str) -> Result<Filter, InvalidTopic> {
    check(text)?;
    let (share, text) = match text.strip_prefix(SHARE) {
        None => (None, text),
        Some(rest) => match rest.split_once('/') {
            Some((share, text))
                if !share.is_empty() && !text.is_empty() && !share.contains(['+', '#']) =>
            {
                (Some(share.to_owned()), text)
            }
            _ => return Err(InvalidTopic::Share),
        },
    };
    if OTHER_KINDS.iter().any(|(own, _)| text.starts_with(own)) {
        return Err(InvalidTopic::NotATopic);
    }
    let mut levels = text.split('/').peekable();
    while let Some(level) = levels.next() {
        let is_wildcard = level == "+" || level == "#" && levels.peek().is_none();
        if !is_wildcard && level.contains(['+', '#']) {
            return Err(InvalidTopic::MisplacedWildcard);
        }
    }
    let pattern = to_broker("", text);
    Ok(Filter { pattern, share })
}

/// The topic name for an address. One without a prefix is a queue.
pub(crate) fn name(address: &str) -> Cow<'_, str> {
    if let Some(name) = broker_name(address) {
        return from_broker(name);
    }
    let other = OTHER_KINDS.iter().find_map(|(own, prefixes)| {
        let mut prefixes = prefixes.iter();
        Some((*own, prefixes.find_map(|it| address.strip_prefix(it))?))
    });
    let (prefix, name) = other.unwrap_or(("$queue/", address));
    [prefix, &from_broker(name)].concat().into()
}

/// Adds the prefix of virtual topics to a broker name or pattern that lacks it.
pub(crate) fn virtual_name(name: &str) -> String {
    [
        VIRTUAL_PREFIX,
        name.strip_prefix(VIRTUAL_PREFIX).unwrap_or(name),
    ]
    .concat()
}

/// Applies [`virtual_name`] to a result of [`destination`] that is a topic.
pub(crate) fn make_virtual(address: &mut String) {
    if let Some(name) = address.strip_prefix(TOPIC) {
        *address = [TOPIC, &virtual_name(name)].concat();
    }
}

/// Like [`name`], but without the prefix of virtual topics.
pub(crate) fn name_of_virtual(address: &str) -> Cow<'_, str> {
    let rest = broker_name(address).and_then(|it| it.strip_prefix(VIRTUAL_PREFIX));
    rest.filter(|it| !it.is_empty())
        .map_or_else(|| name(address), from_broker)
}

/// `None` unless the address is that of a topic.
fn broker_name(address: &str) -> Option<&str> {
    address
        .strip_prefix(TOPIC)
        .or_else(|| address.strip_prefix("topic://"))
}

fn check(text: &str) -> Result<(), InvalidTopic> {
    if text.is_empty() {
        Err(InvalidTopic::Empty)
    } else if text.contains('\0') {
        Err(InvalidTopic::Nul)
    } else {
        Ok(())
    }
}

/// A comma separates addresses, and JMS and STOMP clients put options behind a question mark.
fn is_escaped(character: char) -> bool {
    matches!(character, ',' | '?') || character.is_control() && character != '\0'
}

/// The escaped character whose two upper-case hex digits begin `text`.
fn escaped(text: &str) -> Option<char> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'A'..=b'F');
    let digits = text.get(..2).filter(|it| it.bytes().all(is_digit))?;
    let character = char::from(u8::from_str_radix(digits, 16).ok()?);
    is_escaped(character).then_some(character)
}

/// Whether a percent sign before `text` could be taken for an escape. Any other stays as it is, as in ActiveMQ.
fn is_ambiguous(text: &str) -> bool {
    escaped(text.trim_start_matches("25")).is_some()
}

fn to_broker(prefix: &str, name: &str) -> String {
    let mut out = String::with_capacity(prefix.len() + name.len());
    out.push_str(prefix);
    let mut rest = name.chars();
    while let Some(character) = rest.next() {
        if is_escaped(character) || character == '%' && is_ambiguous(rest.as_str()) {
            write!(out, "%{:02X}", u32::from(character)).expect("a string grows");
            continue;
        }
        out.push(match character {
            '/' => '.',
            '.' => '/',
            '+' => '*',
            '*' => '+',
            '#' => '>',
            '>' => '#',
            other => other,
        });
    }
    out
}

/// A literal `*` or `>` is kept, because an MQTT topic name must not contain a wildcard.
fn from_broker(name: &str) -> Cow<'_, str> {
    if !name.contains(['.', '/', '+', '#', '%', '\0']) {
        return name.into();
    }
    let mut out = String::with_capacity(name.len());
    let mut rest = name.chars();
    while let Some(character) = rest.next() {
        out.push(match character {
            '%' if is_ambiguous(rest.as_str()) => {
                let original = escaped(rest.as_str()).unwrap_or('%');
                rest.nth(1);
                original
            }
            '.' => '/',
            '/' => '.',
            '+' => '*',
            '#' => '>',
            '\0' => char::REPLACEMENT_CHARACTER,
            other => other,
        });
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};
    use replicamq_core::{Address, Pattern};

    use super::*;

    #[test]
    fn names_are_mapped_in_both_directions() {
        for (topic, address) in [
            ("a/b", "/topic/a.b"),
            ("/v1.0//*/>", "/topic/.v1/0..+.#"),
            ("a,b?\n", "/topic/a%2Cb%3F%0A"),
            ("100%/a%20b", "/topic/100%.a%20b"),
            ("%2C%252C", "/topic/%252C%25252C"),
            ("$SYS/x", "/topic/$SYS.x"),
            ("$queue/a/b", "/queue/a.b"),
            ("$temp-queue/ID:h/x-1:2", "/remote-temp-queue/ID:h.x-1:2"),
            ("$temp-topic/t", "/remote-temp-topic/t"),
        ] {
            assert_eq!(destination(topic).unwrap(), address);
            assert_eq!(name(address), topic);
        }
        assert_eq!(name("replies"), "$queue/replies");
        assert_eq!(name("topic://a*b.c>"), "a*b/c>");
    }

    #[test]
    fn invalid_names_and_filters_are_refused() {
        assert_eq!(destination(""), Err(InvalidTopic::Empty));
        assert_eq!(destination("$queue/"), Err(InvalidTopic::Empty));
        assert_eq!(destination("a\0"), Err(InvalidTopic::Nul));
        assert_eq!(destination("a/+"), Err(InvalidTopic::Wildcard));
        for text in ["a+", "#/a", "a/b#", "a/++", "$share/g/#/a"] {
            assert_eq!(filter(text), Err(InvalidTopic::MisplacedWildcard), "{text}");
        }
        for text in [
            "$share/",
            "$share/g",
            "$share/g/",
            "$share//a",
            "$share/+/a",
        ] {
            assert_eq!(filter(text), Err(InvalidTopic::Share), "{text}");
        }
        assert_eq!(filter("$queue/a"), Err(InvalidTopic::NotATopic));
        let shared = filter("$share/g/a/+/#").unwrap();
        assert_eq!(
            (shared.share.as_deref(), &*shared.pattern),
            (Some("g"), "a.*.>")
        );
    }

    fn matches_in_mqtt(filter: &str, topic: &str) -> bool {
        let mut levels = topic.split('/');
        for wanted in filter.split('/') {
            if wanted == "#" {
                return true;
            }
            if !levels
                .next()
                .is_some_and(|it| wanted == "+" || wanted == it)
            {
                return false;
            }
        }
        levels.next().is_none()
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(29), ..Config::default() })]

        #[test]
        fn every_name_is_one_destination_and_comes_back(topic in "(%|25|2C|0A|[a/.*>,? \n\u{85}é]){1,12}") {
            let address = destination(&topic).unwrap();
            prop_assert!(Address::parse(&address, 1024).is_ok());
            prop_assert_eq!(name(&address), topic);
        }

        #[test]
        fn a_pattern_matches_the_topics_of_its_filter(
            text in "([a.*>+]?/){0,2}[a.*>+#]",
            topic in "([a.*>]?/){0,2}[a.*>]",
        ) {
            let pattern = Pattern::parse(&filter(&text).unwrap().pattern).unwrap();
            let address = destination(&topic).unwrap();
            let is_match = pattern.matches(address.strip_prefix(TOPIC).unwrap());
            prop_assert_eq!(is_match, matches_in_mqtt(&text, &topic));
        }
    }
}
