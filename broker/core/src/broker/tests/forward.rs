//! Destinations that forward their messages: filters, chains, atomicity, limits and rights.

use super::access::{rules, user};
use super::body::content;
use super::harness::*;
use crate::message::header::{ORIGINAL_DESTINATION, USER_ID, header};
use crate::{
    Address, Command, Forward, Limits, Pattern, Peer, Policies, Refusal, Rule, Schedule, Selector,
    Settings, StringNumbers, TransactionId, XaStep, Xid,
};

pub(super) fn rule(address: &str, change: impl FnOnce(&mut Settings)) -> Rule {
    let address = Address::parse_all(address, 100).unwrap()[0];
    let mut settings = Settings::default();
    change(&mut settings);
    Rule {
        kind: address.kind,
        pattern: Pattern::parse(address.name).unwrap(),
        settings,
    }
}

/// Each target is `ADDRESS` or `ADDRESS?SELECTOR`.
pub(super) fn forward(from: &str, targets: &[&str]) -> Rule {
    let parse = |target: &&str| {
        let (to, selector) = target.split_once('?').unwrap_or((target, ""));
        let Address { kind, name } = Address::parse(to, 100).unwrap();
        Forward {
            kind,
            name: name.to_owned(),
            selector: Selector::parse(selector, StringNumbers::Keep).unwrap(),
        }
    };
    rule(from, |it| {
        it.forward_to = Some(targets.iter().map(parse).collect());
    })
}

pub(super) fn with_rules(rules: impl Into<Vec<Rule>>) -> Limits {
    Limits {
        policies: Policies::new(rules.into()),
        ..Limits::default()
    }
}

impl Harness {
    pub(super) fn replace_rules(&mut self, rules: impl Into<Vec<Rule>>) {
        self.limits.policies = Policies::new(rules.into());
        let (limits, mut effects) = (self.limits.clone(), Vec::new());
        let (policies, permissions) = (limits.policies, limits.permissions);
        (self.broker).reconfigure(policies, permissions, self.now_ms, &mut effects);
        self.take(effects);
        self.run();
    }

    pub(super) fn send_region(&mut self, to: &str, region: &str) {
        let message = with_header(message(to, region), "region", region);
        let receipt = self.send_with(A, message, |_| {});
        self.run();
        assert!(self.has_receipt(receipt), "{:?}", self.refusals);
    }

    /// The queues that have messages, as `NAME=DEPTH`.
    pub(super) fn backlogs(&self) -> String {
        let all = self.broker.destinations().into_iter();
        let filled = all.filter(|one| one.depth > 0);
        let words: Vec<String> = filled
            .map(|it| format!("{}={}", it.name, it.depth))
            .collect();
        words.join(" ")
    }
}

#[test]
fn selectors_choose_the_targets_and_the_policy_what_stays() {
    for (forward_only, keep_unmatched, expected) in [
        (true, false, "eu=1 west=2"),
        (true, true, "eu=1 in=1 west=2"),
        (false, false, "eu=1 in=3 west=2"),
    ] {
        let mut harness = Harness::connected(with_rules([
            forward("in", &["eu?region = 'eu'", "west?region IN ('eu', 'us')"]),
            rule("in", |it| it.forward_only = Some(forward_only)),
            rule("in", |it| it.keep_unmatched = Some(keep_unmatched)),
        ]));
        for region in ["eu", "us", "asia"] {
            harness.send_region("in", region);
        }
        assert_eq!(harness.backlogs(), expected);
    }
}

#[test]
fn each_copy_names_its_destination_and_the_original_one() {
    let mut harness = Harness::connected(with_rules([forward("/topic/in.*", &["a", "/topic/b"])]));
    harness.subscribe(B, 1, "a,/topic/b,/topic/in.x");
    harness.send_region("/topic/in.x", "eu");
    let mut seen = Vec::new();
    for delivery in harness.delivered() {
        let origin = header(&delivery.message, ORIGINAL_DESTINATION);
        assert_eq!(origin, Some("/topic/in.x"));
        seen.push(delivery.message.destination.clone());
    }
    seen.sort();
    assert_eq!(seen, ["/queue/a", "/topic/b"]);
}

#[test]
fn chains_and_cycles_give_each_destination_one_copy() {
    let mut harness = Harness::connected(with_rules([
        forward("in", &["left", "right", "/topic/VirtualTopic.t"]),
        forward("left", &["end"]),
        forward("right", &["end", "in"]),
        forward("Consumer.b.VirtualTopic.t", &["b"]),
    ]));
    for queue in ["Consumer.a.VirtualTopic.t", "Consumer.b.VirtualTopic.t"] {
        harness.subscribe(B, 1, queue);
        harness.unsubscribe(B, 1);
    }
    harness.send_region("in", "eu");
    assert_eq!(
        harness.backlogs(),
        "Consumer.a.VirtualTopic.t=1 b=1 end=1 in=1"
    );
}

#[test]
fn a_chain_that_is_too_long_is_refused() {
    let link = |at: u32| forward(&format!("q{at}"), &[&format!("q{}", at + 1)]);
    let mut harness = Harness::connected(with_rules((0..33).map(link).collect::<Vec<_>>()));
    harness.send_region("q1", "eu");
    harness.send(A, "q0", "x");
    harness.run();
    assert!(matches!(
        harness.refusals[..],
        [Refusal::LimitReached { limit: 32, .. }]
    ));
    assert_eq!(harness.backlogs(), "q33=1");
}

#[test]
fn a_prepared_transaction_keeps_its_targets_through_a_failover_and_new_rules() {
    for staging_bytes in [1, 1 << 20] {
        let mut harness = Harness::connected(Limits {
            staging_bytes,
            ..with_rules([forward("in", &["a", "b"])])
        });
        let xid = Xid::new(1, b"g", b"b").unwrap();
        harness.xa_step(A, xid.clone(), XaStep::Start(TransactionId(1)));
        harness.send_large("in", |send| send.transaction = Some(TransactionId(1)));
        harness.xa_step(A, xid.clone(), XaStep::Prepare);
        harness.run();
        harness.limits = Limits::default();
        harness.fail_over(0);
        harness.connect_all();
        assert_eq!(harness.backlogs(), "");
        harness.xa_step(A, xid, XaStep::Commit { one_phase: false });
        harness.run();
        assert_eq!(harness.backlogs(), "a=1 b=1");
        assert_eq!(harness.chunks_left(), 3, "the copies share one body");
        harness.subscribe(B, 1, "a,b");
        harness.run();
        for delivery in harness.delivered() {
            assert!(harness.download(&delivery) == content());
            harness.accept(&delivery);
        }
        assert_eq!(harness.chunks_left(), 0);
    }
}

#[test]
fn the_body_of_an_unmatched_message_is_deleted() {
    let mut harness = Harness::connected(with_rules([forward("in", &["a?region = 'eu'"])]));
    let receipt = harness.send_large("in", |_| {});
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.chunks_left(), 0);
}

#[test]
fn a_full_target_blocks_only_the_messages_that_match_it() {
    let mut harness = Harness::connected(with_rules([
        forward("in", &["all", "eu?region = 'eu'"]),
        rule("eu", |it| it.queue_messages_max = Some(1)),
    ]));
    harness.send_region("in", "eu");
    let blocked = harness.send_with(C, with_header(message("in", ""), "region", "eu"), |_| {});
    harness.send_region("in", "us");
    assert!(!harness.has_receipt(blocked));
    assert_eq!(harness.backlogs(), "all=2 eu=1");
    harness.subscribe(B, 1, "eu");
    harness.run();
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    harness.run();
    assert!(harness.has_receipt(blocked));
    assert_eq!(harness.backlogs(), "all=3 eu=1");
}

#[test]
fn a_scheduled_message_is_routed_when_it_is_due() {
    let mut harness = Harness::connected(with_rules([forward("in", &["old?region = 'us'"])]));
    harness.send_with(A, with_header(message("in", ""), "region", "eu"), |send| {
        send.schedule = Some(Schedule {
            delay_ms: 100,
            ..Schedule::default()
        });
    });
    harness.replace_rules([forward("in", &["old?region = 'us'", "new?region = 'eu'"])]);
    assert_eq!(harness.backlogs(), "");
    for now_ms in [1_100, 1_200] {
        harness.tick(now_ms);
        harness.run();
    }
    assert_eq!(harness.backlogs(), "new=1");
}

#[test]
fn a_reload_changes_the_route_of_a_connected_producer() {
    let mut harness = Harness::connected(Limits::default());
    harness.send_region("in", "eu");
    harness.replace_rules([forward("in", &["out"])]);
    harness.send_region("in", "eu");
    assert_eq!(harness.backlogs(), "in=1 out=1");
}

#[test]
fn a_producer_needs_no_right_on_the_targets_and_cannot_forge_its_name() {
    let mut harness = Harness::with(Limits {
        permissions: rules(&["queue:in - ann ann"]),
        populates_user_id: true,
        ..with_rules([
            forward(
                "in",
                &["to.ann?JMSXUserID = 'ann'", "to.bob?JMSXUserID = 'bob'"],
            ),
            rule("to.>", |it| it.create_destinations = Some(false)),
        ])
    });
    let connect = Command::Connect {
        client_id: None,
        name: None,
        peer: Peer {
            principal: Some(user("ann", &[])),
            ..Peer::of(None)
        },
        receipt: harness.receipt(),
    };
    harness.step(A, connect);
    harness.send_with(A, with_header(message("in", ""), USER_ID, "bob"), |_| {});
    assert_eq!(harness.refusals, []);
    harness.send(A, "to.ann", "direct");
    harness.run();
    assert_eq!(harness.refusals.len(), 1);
    assert_eq!(harness.backlogs(), "to.ann=1");
}
