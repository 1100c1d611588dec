//! Virtual topics and mirrors with configured names, and virtual topics that follow selectors.

use super::forward::{rule, with_rules};
use super::harness::*;
use crate::{Limits, Rule};

fn virtual_topic(topics: &str, prefixes: &[&str], postfix: &str) -> Rule {
    rule(topics, |it| {
        it.virtual_topic = Some(true);
        it.virtual_topic_prefixes = Some(prefixes.iter().map(|it| (*it).into()).collect());
        it.virtual_topic_postfix = Some(postfix.into());
    })
}

fn visit(harness: &mut Harness, queues: &[&str]) {
    for queue in queues {
        harness.subscribe(B, 1, queue);
        harness.unsubscribe(B, 1);
    }
    harness.run();
}

#[test]
fn queues_with_the_topics_own_affixes_collect_after_a_failover() {
    let mut harness = Harness::connected(with_rules([
        virtual_topic("/topic/t.>", &["In.*.", "all."], ".q"),
        virtual_topic("/topic/u", &["Other."], ""),
    ]));
    let others = ["In.a.t.x", "Other.t.x.q", "Consumer.a.t.x.q"];
    visit(&mut harness, &["In.a.t.x.q", "all.t.x.q", "In.w.t.>"]);
    harness.fail_over(0);
    harness.connect_all();
    visit(&mut harness, &others);
    harness.send_region("/topic/t.x", "eu");
    assert_eq!(harness.backlogs(), "In.a.t.x.q=1 In.w.t.x.q=1 all.t.x.q=1");
}

#[test]
fn a_reload_connects_and_disconnects_existing_queues() {
    let mut harness = Harness::connected(Limits::default());
    visit(
        &mut harness,
        &["Consumer.a.VirtualTopic.t", "In.a.VirtualTopic.t"],
    );
    harness.replace_rules([virtual_topic("/topic/>", &["In.*."], "")]);
    harness.send_region("/topic/VirtualTopic.t", "eu");
    assert_eq!(harness.backlogs(), "In.a.VirtualTopic.t=1");
    harness.replace_rules([]);
    harness.send_region("/topic/VirtualTopic.t", "eu");
    assert_eq!(
        harness.backlogs(),
        "Consumer.a.VirtualTopic.t=1 In.a.VirtualTopic.t=1"
    );
}

#[test]
fn a_selector_aware_topic_copies_only_for_connected_consumers() {
    let mut harness = Harness::connected(with_rules([rule("/topic/>", |it| {
        it.virtual_topic_selector_aware = Some(true);
    })]));
    visit(&mut harness, &["Consumer.away.VirtualTopic.t"]);
    harness.subscribe(C, 1, "Consumer.all.VirtualTopic.t");
    for (id, queue) in [(1, "Consumer.eu.VirtualTopic.t"), (2, "Consumer.wild.>")] {
        harness.subscribe_with(B, id, queue, |it| {
            it.selector = Some("region = 'eu'".into());
        });
    }
    for region in ["eu", "us"] {
        harness.send_region("/topic/VirtualTopic.t", region);
    }
    assert_eq!(
        harness.backlogs().replace(".VirtualTopic.t", ""),
        "Consumer.all=2 Consumer.eu=1 Consumer.wild=1"
    );
}

#[test]
fn a_local_topic_leaves_out_the_messages_of_other_brokers() {
    let local = rule("/topic/>", |it| it.virtual_topic_local = Some(true));
    let mut harness = Harness::connected(with_rules([local]));
    harness.subscribe(B, 1, "Consumer.a.VirtualTopic.t");
    harness.subscribe(C, 1, "/topic/VirtualTopic.t");
    let mut remote = message("/topic/VirtualTopic.t", "remote");
    remote.broker_path.push("west".to_owned());
    harness.send_with(A, remote, |_| {});
    harness.send_region("/topic/VirtualTopic.t", "local");
    assert_eq!(harness.bodies_of(B), ["local"]);
    assert_eq!(harness.bodies_of(C), ["remote", "local"]);
}

#[test]
fn a_mirror_has_the_configured_name_and_its_consumer_queues_have_no_mirror() {
    let mut harness = Harness::connected(with_rules([rule(">", |it| {
        it.mirrored = Some(true);
        it.mirror_prefix = Some("VirtualTopic.".into());
        it.mirror_postfix = Some(".tap".into());
    })]));
    visit(&mut harness, &["Consumer.a.VirtualTopic.q.tap"]);
    harness.subscribe(C, 1, "/topic/VirtualTopic.>");
    harness.send_region("q", "eu");
    assert_eq!(harness.backlogs(), "Consumer.a.VirtualTopic.q.tap=1 q=1");
    assert_eq!(harness.bodies_of(C), ["eu"]);
}
