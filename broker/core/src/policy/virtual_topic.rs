//! The names of virtual topics and their consumer queues. By default, a message sent to `VirtualTopic.X`
//! is copied to each queue `Consumer.ANY.VirtualTopic.X`; policies can choose other prefixes and a postfix.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::address::{Address, DestinationKind};
use crate::pattern::{Pattern, is_wild};
use crate::policy::{Policies, Policy};

/// Topics under it are virtual, if no policy says anything else.
const VIRTUAL: &str = "VirtualTopic.";
pub(super) const CONSUMER_PREFIX: &str = "Consumer.*.";
pub(super) const MIRROR_PREFIX: &str = "VirtualTopic.Mirror.";

/// Whether a topic is virtual by its name alone.
pub(crate) fn is_virtual(topic: &str) -> bool {
    topic.starts_with(VIRTUAL)
}

/// A `*` in `prefix` that is followed by a dot matches any one segment.
fn strip_prefix<'a>(mut name: &'a str, mut prefix: &str) -> Option<&'a str> {
    while let Some((expected, more)) = prefix.split_once('.') {
        let (segment, rest) = name.split_once('.')?;
        if expected != "*" && expected != segment {
            return None;
        }
        (name, prefix) = (rest, more);
    }
    name.strip_prefix(prefix)
}

/// A `*` in `postfix` that follows a dot matches any one segment.
fn strip_postfix<'a>(mut name: &'a str, mut postfix: &str) -> Option<&'a str> {
    while let Some((more, expected)) = postfix.rsplit_once('.') {
        let (rest, segment) = name.rsplit_once('.')?;
        if expected != "*" && expected != segment {
            return None;
        }
        (name, postfix) = (rest, more);
    }
    name.strip_suffix(postfix)
}

/// Splits a wildcard after `prefix`, provided that the first part names a single application.
fn split_wildcard<'a>(wildcard: &'a str, prefix: &str) -> Option<(&'a str, &'a str)> {
    let topics = strip_prefix(wildcard, prefix).filter(|_| prefix.ends_with('.'))?;
    let application = &wildcard[..wildcard.len() - topics.len()];
    (!is_wild(application)).then_some((application, topics))
}

impl Policy {
    /// The queues in which a wildcard consumer queue collects the messages of `topic`, whose policy this is.
    pub(crate) fn collecting_queues(&self, wildcard: &str, topic: &str) -> Vec<String> {
        let Ok(pattern) = Pattern::parse(wildcard) else {
            return Vec::new();
        };
        let postfix = &self.virtual_topic_postfix;
        (self.virtual_topic_prefixes.iter())
            .filter_map(|prefix| split_wildcard(wildcard, prefix))
            .map(|(application, _)| format!("{application}{topic}{postfix}"))
            .filter(|queue| !is_wild(queue) && pattern.matches(queue))
            .collect()
    }

    /// The topic that gets a copy of the messages of `queue`, whose policy this is.
    pub(crate) fn mirror_of(&self, queue: &str) -> String {
        format!("{}{queue}{}", self.mirror_prefix, self.mirror_postfix)
    }
}

impl Policies {
    /// Every combination of a prefix and a postfix that a topic's policy could have.
    fn affixes(&self) -> Vec<(&Arc<str>, &Arc<str>)> {
        let settings = self.rules.iter().map(|rule| &rule.settings);
        let prefixes = (settings.clone())
            .filter_map(|settings| settings.virtual_topic_prefixes.as_ref())
            .chain([&self.usual.virtual_topic_prefixes]);
        let prefixes: BTreeSet<_> = prefixes.flat_map(|list| list.iter()).collect();
        let postfixes: BTreeSet<_> = settings
            .filter_map(|settings| settings.virtual_topic_postfix.as_ref())
            .chain([&self.usual.virtual_topic_postfix])
            .collect();
        let pairs = |prefix| postfixes.iter().map(move |postfix| (prefix, *postfix));
        prefixes.into_iter().flat_map(pairs).collect()
    }

    /// Patterns for the virtual topics among those that `topics`, a name or a wildcard, matches.
    pub(crate) fn virtual_topics_in(&self, topics: &str) -> BTreeSet<String> {
        let kind = DestinationKind::Topic;
        let Ok(topics) = Pattern::parse(topics) else {
            return BTreeSet::new();
        };
        let by_name = Pattern::parse(&format!("{VIRTUAL}>")).ok();
        let by_rule = (self.rules.iter())
            .filter(|rule| rule.kind == kind && rule.settings.virtual_topic == Some(true))
            .map(|rule| &rule.pattern);
        (by_name.iter().chain(by_rule))
            .filter_map(|pattern| Some(pattern.intersection(&topics)?.to_string()))
            .filter(|name| self.of(Address { kind, name }).virtual_topic)
            .collect()
    }

    /// The virtual topics whose messages are copied to this queue.
    pub(crate) fn feeding_topics<'a>(&self, queue: &'a str) -> BTreeSet<&'a str> {
        let topic_for = |(prefix, postfix): (&Arc<str>, &Arc<str>)| {
            let name = strip_postfix(strip_prefix(queue, prefix)?, postfix)?;
            let kind = DestinationKind::Topic;
            let policy = self.of(Address { kind, name });
            let feeds = policy.virtual_topic
                && policy.virtual_topic_prefixes.contains(prefix)
                && policy.virtual_topic_postfix == *postfix;
            (feeds && !name.is_empty() && !is_wild(queue)).then_some(name)
        };
        self.affixes().into_iter().filter_map(topic_for).collect()
    }

    /// The topics that `queue` may collect from. Empty unless it is a wildcard consumer queue.
    pub(crate) fn collected_topics(&self, queue: &str) -> BTreeSet<Pattern> {
        if !is_wild(queue) {
            return BTreeSet::new();
        }
        let topics_for = |(prefix, postfix): (&Arc<str>, &Arc<str>)| {
            let (_, rest) = split_wildcard(queue, prefix)?;
            // A final `>` also matches the postfix.
            let open = Some(rest).filter(|rest| rest.ends_with('>'));
            Pattern::parse(open.or_else(|| strip_postfix(rest, postfix))?).ok()
        };
        self.affixes().into_iter().filter_map(topics_for).collect()
    }

    pub(crate) fn is_wildcard_queue(&self, queue: &str) -> bool {
        !self.collected_topics(queue).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::Settings;

    fn all_virtual(prefix: &str, postfix: &str) -> Policies {
        Policies::for_all(&Settings {
            virtual_topic: Some(true),
            virtual_topic_prefixes: Some([prefix.into()].into()),
            virtual_topic_postfix: Some(postfix.into()),
            ..Settings::default()
        })
    }

    #[test]
    fn a_queue_tells_its_topic() {
        for (prefix, postfix, queue, topic) in [
            (CONSUMER_PREFIX, "", "Consumer.A.x.y", Some("x.y")),
            (CONSUMER_PREFIX, "", "Consumer..x", Some("x")),
            (CONSUMER_PREFIX, "", "Consumer.A.", None),
            (CONSUMER_PREFIX, "", "Consumer.A", None),
            (CONSUMER_PREFIX, "", "Consumer.A.x.>", None),
            (CONSUMER_PREFIX, "", "VirtualTopic.X", None),
            ("*.*.in_", "", "a.b.in_x.y", Some("x.y")),
            ("*.*.in_", "", "a.in_x.y", None),
            ("", "_q.*", "x.y_q.app", Some("x.y")),
            ("", "_q.*", "x.y_q", None),
            ("a.", ".a", "a.a", None),
        ] {
            let topics = all_virtual(prefix, postfix).feeding_topics(queue);
            assert_eq!(topics, BTreeSet::from_iter(topic), "{queue}");
        }
        assert!(is_virtual("VirtualTopic.X") && !is_virtual("VirtualTopicX"));
        assert!(is_virtual(&Policy::default().mirror_of("q")));
    }

    #[test]
    fn a_wildcard_collects_only_for_one_application() {
        for (prefix, postfix, wildcard, queue) in [
            ("In.*.", "", "In.a.>", Some("In.a.x.y")),
            ("In.*.", ".q", "In.a.x.>", Some("In.a.x.y.q")),
            ("In.*.", ".q", "In.a.x.*.q", Some("In.a.x.y.q")),
            ("In.*.", ".q", "In.a.x.*", None),
            ("In.*.", ".*", "In.a.>", None),
            ("In.*.", "", "In.*.x.>", None),
            ("In.*.", "", "In.>", None),
            ("", "", ">", None),
        ] {
            let policies = all_virtual(prefix, postfix);
            let patterns = policies.collected_topics(wildcard);
            let mut queues = policies.usual().collecting_queues(wildcard, "x.y");
            queues.retain(|_| patterns.iter().any(|topics| topics.matches("x.y")));
            assert_eq!(queues, Vec::from_iter(queue), "{wildcard}");
        }
    }
}
