//! The policies that correspond to ActiveMQ's broker plugins and startup destinations.

use super::forward::{forward, rule, with_rules};
use super::harness::*;
use crate::message::header::header;
use crate::{DeliveryMode, Disposition, Rule};

fn names(harness: &Harness) -> Vec<String> {
    let all = harness.broker.destinations().into_iter();
    all.map(|one| one.name).collect()
}

fn startup(address: &str) -> Rule {
    rule(address, |it| it.create_at_startup = Some(true))
}

#[test]
fn a_rejected_message_is_retried_after_each_delay_also_by_a_new_master() {
    for (dead_letters, left) in [(true, "ActiveMQ.DLQ=1"), (false, "")] {
        let mut harness = Harness::connected(with_rules([rule("q", |it| {
            it.redeliver_rejected = Some(true);
            it.redeliveries_max = Some(3);
            it.redelivery_delay_ms = Some(500);
            it.redelivery_delay_second_ms = Some(2_000);
            it.redelivery_backoff_percent = Some(200);
            it.dead_letter_rejected = Some(dead_letters);
        })]));
        harness.send_region("q", "eu");
        harness.subscribe(B, 1, "q");
        harness.run();
        let mut delivery = harness.delivered().remove(0);
        assert_eq!(header(&delivery.message, "redeliveryDelay"), None);
        for delay_ms in [500, 2_000, 4_000] {
            harness.settle_delivery(&delivery, Disposition::Poisoned, None);
            harness.run();
            harness.fail_over(0);
            harness.connect_all();
            harness.subscribe(B, 1, "q");
            for (step_ms, count) in [(delay_ms - 1, 0), (1, 1)] {
                harness.tick(harness.now_ms + step_ms);
                harness.run();
                assert_eq!(harness.deliveries.len(), count);
            }
            delivery = harness.delivered().remove(0);
            let mark = header(&delivery.message, "redeliveryDelay");
            assert_eq!(mark, Some(&*delay_ms.to_string()));
        }
        harness.settle_delivery(&delivery, Disposition::Poisoned, None);
        harness.run();
        assert_eq!(harness.backlogs(), left);
    }
}

#[test]
fn the_brokers_clock_replaces_the_timestamp_and_moves_the_expiration() {
    // The broker's time is 1,000. Each pair is a timestamp and an expiration.
    for (future_only, is_bridged, sent, expected) in [
        (false, false, (100, 300), (1_000, 1_200)),
        (false, false, (5_000, 5_200), (1_000, 1_200)),
        (false, false, (100, 0), (1_000, 1_400)),
        (false, false, (100, 9_000), (1_000, 1_500)),
        (false, true, (100, 9_000), (100, 9_000)),
        (true, false, (100, 300), (1_000, 1_200)),
        (true, false, (100, 0), (1_000, 1_400)),
        (true, false, (5_000, 5_200), (5_000, 5_200)),
    ] {
        let mut harness = Harness::connected(with_rules([rule("q", |it| {
            it.broker_timestamp = Some(true);
            it.broker_timestamp_future_only = Some(future_only);
            it.time_to_live_ms = Some(400);
            it.time_to_live_max_ms = Some(500);
        })]));
        let mut message = message("q", "x");
        (message.timestamp_ms, message.expires_ms) = sent;
        message
            .broker_path
            .extend(is_bridged.then(|| "west".to_owned()));
        harness.subscribe(B, 1, "q");
        harness.send_with(A, message, |_| {});
        harness.run();
        let got = harness.delivered().remove(0).message;
        assert_eq!((got.timestamp_ms, got.expires_ms), expected, "{sent:?}");
    }
}

#[test]
fn the_delivery_mode_of_the_named_destination_decides_what_survives() {
    for (mode, left) in [
        (DeliveryMode::Persistent, "out=2"),
        (DeliveryMode::Producer, "out=1"),
        (DeliveryMode::NonPersistent, ""),
    ] {
        let forced = rule("in", |it| it.delivery_mode = Some(mode));
        let mut harness = Harness::connected(with_rules([forced, forward("in", &["out"])]));
        harness.send(A, "in", "persistent");
        harness.send_with(A, volatile("in", "not persistent"), |_| {});
        harness.run();
        harness.fail_over(0);
        assert_eq!(harness.backlogs(), left);
    }
}

#[test]
fn startup_destinations_exist_before_any_client_and_stay() {
    let closed = rule(">", |it| it.create_destinations = Some(false));
    let mut rules = vec![closed, startup("q"), startup("/topic/t")];
    let mut harness = Harness::connected(with_rules(rules.clone()));
    assert_eq!(names(&harness), ["q", "t"]);
    rules.push(startup("r"));
    harness.replace_rules(rules);
    for _ in 0..100 {
        harness.tick(harness.now_ms + 20_000);
        harness.run();
    }
    assert_eq!(names(&harness), ["q", "r", "t"]);
    harness.send_region("r", "eu");
}
