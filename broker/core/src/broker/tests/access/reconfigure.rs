//! New rules, groups and policies for a running broker.

use super::*;
use crate::{Policies, Settings, Subscribe};

impl Harness {
    fn reconfigure(&mut self, settings: &Settings, lines: &[&str]) {
        let (policies, mut effects) = (Policies::for_all(settings), Vec::new());
        self.broker
            .reconfigure(policies, rules(lines), self.now_ms, &mut effects);
        self.take(effects);
        self.run();
    }
}

#[test]
fn a_subscription_that_loses_its_right_is_closed() {
    let plain: fn(&mut Subscribe) = |_| {};
    let durable: fn(&mut Subscribe) = |one| one.durable = Some("d".into());
    for (to, change, target) in [
        ("a.q", plain, "queue://a.q"),
        ("a.*", plain, "queue://a.q"),
        ("open,a.q", plain, "queue://a.q"),
        ("a.q", |one| one.browse = true, "queue://a.q"),
        ("/topic/a.t", plain, "topic://a.t"),
        ("/topic/a.*", plain, "topic://a.t"),
        ("/topic/a.t", durable, "topic://a.t"),
        ("/topic/a.*", durable, "topic://a.*"),
        (
            "/topic/a.t",
            |one| one.shared = Some("s".into()),
            "topic://a.t",
        ),
        ("/temp-queue/x", plain, "temp-queue://ID:replicamq-1-1:x"),
    ] {
        for by_groups in [false, true] {
            let lines = [
                "queue:open * - *",
                "queue:> g - g",
                "topic:> g - g",
                "temporary g - g",
            ];
            let mut harness = restricted(&lines);
            harness.log_in_with(A, user("u", &["g"]), Some("c"), None);
            harness.send(ROOT, "a.q,topic://a.t", "before");
            harness.run();
            harness.subscribe_with(A, 1, to, change);
            harness.subscribe(A, 2, "open");
            harness.run();
            harness.delivered();
            if by_groups {
                harness.step(A, Command::SetPrincipal(Some(user("u", &[]))));
            } else {
                harness.reconfigure(&Settings::default(), &[lines[0], "temporary - - -"]);
            }
            let denied = format!("User u is not authorized to read from: {target}");
            assert!(
                matches!(harness.refusals[..], [Refusal::Revoked { .. }]),
                "{to}"
            );
            assert_eq!((harness.errors(), harness.audits.len()), (vec![denied], 1));
            // The unacknowledged message returns, and the other subscription goes on.
            harness.subscribe(ROOT, 1, "a.q");
            harness.send(ROOT, "a.q,topic://a.t", "after");
            harness.send(ROOT, "open", "open");
            harness.run();
            assert_eq!(harness.bodies_of(A), ["open"], "{to}");
            assert_eq!(harness.bodies_of(ROOT), ["before", "after"], "{to}");
        }
    }
}

#[test]
fn a_wildcard_gains_the_destinations_that_become_readable() {
    let mut harness = restricted(&["queue:a.1 u - -", "topic:a.1 u - -"]);
    harness.log_in(A, "u");
    harness.send(ROOT, "a.2,topic://a.2", "waiting");
    harness.subscribe(A, 1, "a.*,topic://a.*");
    harness.run();
    assert_eq!(harness.bodies(), [""; 0]);
    harness.reconfigure(&Settings::default(), &[]);
    harness.send(ROOT, "/topic/a.2", "published");
    harness.run();
    assert_eq!(harness.bodies(), ["waiting", "published"]);
}

#[test]
fn a_producer_that_loses_its_right_is_denied_also_for_a_blocked_send() {
    let one = Settings {
        queue_messages_max: Some(1),
        ..Settings::default()
    };
    let mut harness = restricted(&[]);
    harness.reconfigure(&one, &[]);
    harness.log_in(A, "u");
    harness.register(A, "q");
    harness.send(A, "q", "first");
    harness.send(A, "q", "blocked");
    harness.reconfigure(&Settings::default(), &["queue:q u - -"]);
    assert_eq!(
        harness.errors(),
        ["User u is not authorized to write to: queue://q"]
    );
    assert_eq!(
        (harness.depth("q"), harness.broker.producers.aims().count()),
        (1, 0)
    );
}

#[test]
fn new_policies_apply_to_existing_destinations() {
    let mut harness = restricted(&[]);
    let mut settings = Settings {
        queue_messages_max: Some(1),
        ..Settings::default()
    };
    harness.send(ROOT, "q", "1");
    harness.reconfigure(&settings, &[]);
    let blocked = harness.send(ROOT, "q", "2");
    harness.run();
    assert!(!harness.has_receipt(blocked));
    harness.log_in(A, "u");
    harness.subscribe(A, 1, "/topic/VirtualTopic.Mirror.q");
    settings.queue_messages_max = Some(2);
    settings.mirrored = Some(true);
    harness.reconfigure(&settings, &[]);
    assert!(harness.has_receipt(blocked));
    assert_eq!(harness.bodies(), ["2"]);
}
