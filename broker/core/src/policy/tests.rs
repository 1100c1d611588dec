//! Which rules apply to a destination.

use super::*;

fn rule(kind: DestinationKind, pattern: &str, redeliveries_max: u32) -> Rule {
    Rule {
        kind,
        pattern: Pattern::parse(pattern).unwrap(),
        settings: Settings {
            redeliveries_max: Some(redeliveries_max),
            ..Settings::default()
        },
    }
}

#[test]
fn the_last_rule_that_matches_counts() {
    use DestinationKind::{Queue, Topic};
    let policies = Policies::new(vec![
        rule(Queue, ">", 1),
        rule(Queue, "a.>", 2),
        rule(Queue, "a.b", 3),
        rule(Topic, "a.*", 4),
    ]);
    let of = |kind, name| policies.of(Address { kind, name }).redeliveries_max();
    assert_eq!(of(Queue, "b"), 1);
    assert_eq!(of(Queue, "a.c"), 2);
    assert_eq!(of(Queue, "a.b"), 3);
    assert_eq!(of(Topic, "a.b"), 4);
    assert_eq!(of(Topic, "b"), Policy::default().redeliveries_max());
}

#[test]
fn names_say_what_is_virtual_and_rules_say_more() {
    use DestinationKind::{Queue, Topic};
    let rule = |pattern: &str, virtual_topic| Rule {
        kind: Topic,
        pattern: Pattern::parse(pattern).unwrap(),
        settings: Settings {
            virtual_topic: Some(virtual_topic),
            ..Settings::default()
        },
    };
    let policies = Policies::new(vec![rule("a.>", true), rule("VirtualTopic.b", false)]);
    for (topic, is_virtual) in [
        ("VirtualTopic.a", true),
        ("VirtualTopic.b", false),
        ("a.c", true),
        ("c", false),
    ] {
        let of = |kind, name| policies.of(Address { kind, name });
        assert_eq!(of(Topic, topic).virtual_topic, is_virtual, "{topic}");
        let queue = format!("Consumer.X.{topic}");
        assert_eq!(
            of(Queue, &queue).forget_after_ms == 0,
            is_virtual,
            "{queue}"
        );
    }
}
