//! Virtual topics, by ActiveMQ's names: what is sent to `VirtualTopic.X` also goes to each queue
//! `Consumer.ANY.VirtualTopic.X`, whose consumers share it. And the topics that mirror queues.

use crate::pattern::Pattern;

/// Topics under it are virtual, if no policy says anything else.
const VIRTUAL: &str = "VirtualTopic.";
const CONSUMER: &str = "Consumer.";
const MIRROR: &str = "VirtualTopic.Mirror.";

/// Whether a topic is virtual by its name alone.
pub(crate) fn is_virtual(topic: &str) -> bool {
    topic.starts_with(VIRTUAL)
}

/// The topic that feeds this queue, if that is virtual.
pub(crate) fn topic_of(queue: &str) -> Option<&str> {
    let (_, topic) = queue.strip_prefix(CONSUMER)?.split_once('.')?;
    (!topic.is_empty()).then_some(topic)
}

/// Whose queues these are, if they are those of one application, and the topics that feed them.
pub(crate) fn topics_of(queues: &Pattern) -> Option<(String, Pattern)> {
    let (consumer, topics) = queues.split(2)?;
    consumer.starts_with(CONSUMER).then_some((consumer, topics))
}

/// The queue for `topic` of the application that owns `sibling`, another consumer queue.
pub(crate) fn consumer_queue(sibling: &str, topic: &str) -> Option<String> {
    let (application, _) = sibling.strip_prefix(CONSUMER)?.split_once('.')?;
    Some(format!("{CONSUMER}{application}.{topic}"))
}

/// The topic that gets a copy of what goes to this queue, if that is mirrored.
pub(crate) fn mirror_of(queue: &str) -> String {
    format!("{MIRROR}{queue}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_tells_its_topic() {
        for (queue, topic) in [
            ("Consumer.A.VirtualTopic.X", Some("VirtualTopic.X")),
            ("Consumer.A.x.y", Some("x.y")),
            ("Consumer..x", Some("x")),
            ("Consumer.A.", None),
            ("Consumer.A", None),
            ("VirtualTopic.X", None),
        ] {
            assert_eq!(topic_of(queue), topic, "{queue}");
        }
        assert!(is_virtual("VirtualTopic.X") && !is_virtual("VirtualTopicX"));
        assert!(is_virtual(&mirror_of("q")));
    }
}
