//! The memory and the work of many sessions.

use super::*;
use crate::{Boot, Broker, WorkAudit};

/// Each device has subscribed to a topic of its own and to `all`, and has left.
fn fleet(devices: u64, open: &Open) -> Harness {
    let mut harness = started(Limits::default());
    add_devices(&mut harness, devices, open, &["all"]);
    harness
}

fn add_devices(harness: &mut Harness, devices: u64, open: &Open, filters: &[&str]) {
    for number in 0..devices {
        harness.open(B, &format!("device-{number}"), open.clone());
        for filter in filters {
            harness.listen(B, &filter.replace('N', &number.to_string()), at(1));
        }
        harness.leave(B);
    }
}

/// The memory that a broker frees when it ends, for each of 1,024 things that `fill` gives it.
fn bytes_each(fill: impl FnOnce(&mut Harness, u64)) -> i64 {
    let size = |harness: Harness| {
        let broker = harness.broker;
        -allocation_counter::measure(|| drop(broker)).bytes_current
    };
    // A rule makes each destination compute a policy of its own.
    let rules = [DestinationKind::Queue, DestinationKind::Topic].map(|kind| crate::Rule {
        kind,
        pattern: crate::Pattern::parse(">").unwrap(),
        settings: Settings::default(),
    });
    let limits = Limits {
        policies: crate::Policies::new(rules.into()),
        ..Limits::default()
    };
    let mut harness = started(limits.clone());
    fill(&mut harness, 1_024);
    (size(harness) - size(started(limits))) / 1_024
}

#[test]
fn idle_sessions_queues_and_topics_are_small() {
    let send = |harness: &mut Harness, count, kind| {
        for number in 0..count {
            harness.send(A, &format!("/{kind}/devices.{number}.command"), "x");
            harness.run();
        }
    };
    let sizes = [
        bytes_each(|it, count| add_devices(it, count, &persistent(), &["devices.N.command"])),
        bytes_each(|it, count| send(it, count, "queue")),
        bytes_each(|it, count| send(it, count, "topic")),
    ];
    assert!(
        sizes[0] < 2_600 && sizes[1] < 1_450 && sizes[2] < 1_150,
        "{sizes:?}"
    );
}

#[test]
fn a_new_master_reads_only_the_backlogs_in_which_something_expires() {
    let mut harness = fleet(3, &persistent());
    harness.publish(A, publication("all", "lasting", 1));
    harness.send(A, "mixed", "lasting");
    let expiring = Message {
        expires_ms: 5_000,
        ..message("mixed", "expiring")
    };
    harness.publish(A, expiring);
    harness.send(A, "mixed", "lasting");
    harness.run();
    harness.fail_over(0);
    harness.tick(2_000);
    let mut reads = 0;
    while harness.load_one() {
        reads += 1;
    }
    assert_eq!(reads, 1);
    harness.idle(4);
    assert_eq!(harness.depth("mixed"), 2);
}

#[test]
fn a_new_master_restores_and_ends_many_sessions_in_steps() {
    let open = Open {
        expiry_s: 60,
        ..persistent()
    };
    let mut harness = fleet(2_000, &open);
    let mut boot = Boot::new(Limits::default());
    for (from, to) in Broker::boot_ranges() {
        let pairs = harness.store.range(from..to);
        boot.add(
            pairs
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
        )
        .unwrap();
    }
    assert!(!boot.build(2).unwrap() && !boot.build(2).unwrap());
    assert_eq!(
        boot.finish(2).unwrap().mqtt_totals(),
        harness.broker.mqtt_totals()
    );
    harness.fail_over(0);
    harness.now_ms += 60_000;
    let mut left = 2_000;
    while left > 0 {
        harness.elapse(1);
        let before = std::mem::replace(&mut left, harness.broker.mqtt_totals().sessions);
        assert!((1..=500).contains(&(before - left)), "{before} {left}");
    }
    harness.assert_no_session();
}

#[test]
fn counting_the_subscribers_of_a_topic_does_not_visit_them() {
    let mut harness = fleet(500, &persistent());
    harness.open(B, "device-7", persistent());
    harness.publish(A, publication("all", "x", 0));
    let audit = WorkAudit::begin();
    assert_eq!(harness.broker.mqtt_subscribers("all"), 1);
    assert_eq!(audit.units(), 0);
}
