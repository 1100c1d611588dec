//! Large requests take several bounded steps. The harness audits each step, so these tests check the results.

use super::harness::*;
use crate::{Command, Credit, DestinationKind, Limits, Refusal, Settings, SubscriptionId};

/// Each evaluation is about a tenth of a step.
fn long_selector(last: &str) -> String {
    let conditions = (0..2_000).map(|number| format!("note LIKE '%c{number}%' OR "));
    conditions.collect::<String>() + last
}

fn note(to: &str, number: usize) -> replicamq_proto::store::v1::Message {
    with_header(
        message(to, &number.to_string()),
        "note",
        &format!("n{number}"),
    )
}

fn send_notes(harness: &mut Harness, to: &str, count: usize) {
    for number in 0..count {
        harness.send_with(A, note(to, number), |_| {});
    }
    harness.run();
}

fn create(harness: &mut Harness, prefix: &str, count: usize) {
    for number in 0..count {
        let (address, receipt) = (format!("{prefix}{number}"), None);
        harness.step(A, Command::Create { address, receipt });
        if number % 500 == 0 {
            harness.run();
        }
    }
    harness.run();
}

#[test]
fn a_long_selector_reads_a_backlog_in_steps() {
    let selector = long_selector("note IN ('n0', 'n77', 'n199')");
    for (to, browse) in [("q", false), ("q", true), ("/topic/t", false)] {
        let mut harness = Harness::connected(Limits::default());
        let subscribe = |harness: &mut Harness| {
            harness.connect(D, Some("d"));
            harness.subscribe_with(D, 1, to, |it| {
                (it.selector, it.browse) = (Some(selector.clone()), browse);
                it.durable = to.starts_with("/topic").then(|| "d".to_owned());
            });
            harness.run();
        };
        subscribe(&mut harness);
        harness.step(D, Command::Disconnect);
        // Its messages keep the others in the topic.
        harness.connect(D, Some("all"));
        harness.subscribe_with(D, 1, "/topic/t", |it| it.durable = Some("all".to_owned()));
        harness.step(D, Command::Disconnect);
        send_notes(&mut harness, to, 200);
        subscribe(&mut harness);
        assert_eq!(harness.bodies(), ["0", "77", "199"], "{to}");
    }
}

#[test]
fn a_transaction_meets_a_long_selector_in_steps() {
    for (to, durable) in [("q", None), ("/topic/t", None), ("/topic/t", Some("d"))] {
        let mut harness = Harness::connected(Limits::default());
        harness.connect(D, Some("d"));
        harness.subscribe_with(D, 1, to, |it| {
            it.selector = Some(long_selector("note LIKE 'n_99'"));
            it.durable = durable.map(str::to_owned);
        });
        harness.begin(A, 1);
        for number in 0..300 {
            harness.send_with(A, note(to, number), |it| {
                it.transaction = Some(crate::TransactionId(1));
            });
        }
        let receipt = harness.commit_transaction(A, 1);
        harness.run();
        assert!(harness.has_receipt(receipt));
        assert_eq!(harness.bodies(), ["199", "299"], "{to}");
    }
}

#[test]
fn a_committed_batch_reaches_a_long_selector_in_steps() {
    let mut harness = Harness::connected(Limits::default());
    harness.connect(D, Some("d"));
    harness.subscribe_with(D, 1, "/topic/t", |it| {
        it.selector = Some(long_selector("note LIKE 'n%'"));
        (it.durable, it.credit) = (Some("d".to_owned()), 200);
    });
    send_notes(&mut harness, "/topic/t", 200);
    assert!(
        harness
            .bodies()
            .into_iter()
            .eq((0..200).map(|it| it.to_string()))
    );
}

#[test]
fn views_at_one_position_share_their_reads() {
    let mut harness = Harness::connected(Limits::default());
    send_notes(&mut harness, "q", 2_000);
    for number in 0..200 {
        harness.subscribe_with(B, number, "q", |it| {
            let comparison = if number % 10 == 0 { "LIKE" } else { "=" };
            it.selector = Some(format!("note {comparison} 'n{}'", number * 10));
        });
    }
    let mut reads = 0;
    while harness.seal() || harness.commit_one() || harness.load_one().then(|| reads += 1).is_some()
    {
    }
    assert!(reads < 40, "{reads} reads, where each view alone needs 4");
    let delivered = harness.delivered();
    assert_eq!(delivered.len(), 200);
    assert!(
        delivered
            .iter()
            .all(|it| body(it) == (it.subscription.0 * 10).to_string())
    );
}

#[test]
fn a_wildcard_joins_and_leaves_many_queues_in_steps() {
    let mut harness = Harness::connected(Limits::default());
    create(&mut harness, "/queue/w.", 25_000);
    send_notes(&mut harness, "w.24999", 1);
    let receipt = harness.receipt();
    harness.continues = false;
    harness.subscribe_with(B, 1, "w.>", |it| it.exclusive = true);
    let credit = Command::Credit {
        subscription: SubscriptionId(1),
        credit: Credit::Deliveries(2),
        drained: Some(receipt),
    };
    harness.step(B, credit);
    assert!(harness.broker.has_deferred() && !harness.has_receipt(receipt));
    harness.continues = true;
    harness.take(Vec::new());
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.bodies(), ["0"]);

    send_notes(&mut harness, "w.24999", 2);
    harness.subscribe(C, 1, "w.24999");
    harness.step(B, Command::Disconnect);
    harness.run();
    assert_eq!(
        harness.bodies(),
        ["0", "0", "1"],
        "the returned message is first"
    );
    let listeners = &harness.broker.listeners;
    assert_eq!((listeners.joined, listeners.members), (0, 0));
}

#[test]
fn a_wildcard_misses_nothing_of_a_topic_that_it_has_yet_to_join() {
    let mut harness = Harness::connected(Limits::default());
    create(&mut harness, "/topic/w.", 3_000);
    harness.continues = false;
    harness.subscribe(B, 1, "/topic/w.>");
    assert!(harness.broker.has_deferred());
    harness.send(A, "/topic/w.2999", "early");
    assert_eq!(harness.bodies(), ["early"]);
    harness.unsubscribe(B, 1);
    harness.continues = true;
    harness.send(A, "/topic/w.2998", "late");
    assert_eq!(
        (harness.bodies().len(), harness.broker.listeners.joined),
        (0, 0)
    );
}

#[test]
fn refused_wildcard_consumers_leave_capacity_for_new_queues() {
    let mut harness = Harness::connected(Limits {
        members_max: 8,
        ..Limits::default()
    });
    create(&mut harness, "/queue/w.", 3);
    for number in 1..=3 {
        harness.subscribe(B, number, "w.>");
    }
    assert!(matches!(
        harness.refusals.pop(),
        Some(Refusal::LimitReached { limit: 6, .. })
    ));
    send_notes(&mut harness, "w.new", 1);
    assert_eq!(harness.bodies(), ["0"]);
    harness.unsubscribe(B, 1);
    harness.unsubscribe(B, 2);
    harness.subscribe(B, 3, "w.>");
    assert_eq!(harness.refusals, []);
}

#[test]
fn many_temporary_queues_are_replayed_and_deleted_in_steps() {
    let mut harness = Harness::connected(Limits::default());
    create(&mut harness, "/temp-queue/t", 6_000);
    harness.subscribe_with(B, 1, "/topic/ActiveMQ.Advisory.TempQueue", |it| {
        it.credit = 20_000;
    });
    assert_eq!(harness.delivered().len(), 6_000);
    harness.step(A, Command::Disconnect);
    assert_eq!(harness.delivered().len(), 6_000);
}

#[test]
fn a_statistics_query_is_answered_in_steps() {
    let mut harness = Harness::connected(Limits::default());
    create(&mut harness, "/queue/w.", 6_000);
    harness.subscribe_with(B, 1, "replies", |it| it.credit = 10_000);
    for (query, replies) in [("Destination.w.>", 6_000), ("Broker", 1)] {
        let query = message(&format!("ActiveMQ.Statistics.{query}"), "");
        harness.send_with(A, with_header(query, "reply-to", "/queue/replies"), |_| {});
        harness.run();
        assert_eq!(harness.delivered().len(), replies);
    }
}

#[test]
fn many_messages_expire_in_steps() {
    let mut harness = Harness::connected(limited(&Settings {
        dead_letter_expired: Some(false),
        ..Settings::default()
    }));
    for _ in 0..10_000 {
        let mut message = volatile("q", "");
        message.expires_ms = 2_000;
        harness.send_with(A, message, |_| {});
    }
    harness.tick(3_000);
    assert_eq!(harness.status(DestinationKind::Queue, "q").depth, 0);
}

#[test]
fn a_long_selector_meets_messages_in_memory_in_steps() {
    let mut harness = Harness::connected(Limits::default());
    for number in 0..300 {
        let mut message = note("q", number);
        message.persistent = number % 3 == 0;
        harness.send_with(A, message, |_| {});
    }
    harness.run();
    let subscribe = |harness: &mut Harness, number, last| {
        harness.subscribe_with(C, number, "q", |it| it.selector = Some(long_selector(last)));
        harness.run();
    };
    subscribe(&mut harness, 1, "note IN ('n3', 'n4', 'n299')");
    assert_eq!(harness.bodies(), ["3", "4", "299"]);

    harness.subscribe_with(B, 1, "q", |it| it.credit = 300);
    harness.run();
    assert_eq!(harness.delivered().len(), 297);
    subscribe(&mut harness, 2, "note IN ('n5', 'n6', 'n297', 'n298')");
    harness.unsubscribe(B, 1);
    harness.run();
    assert_eq!(harness.bodies(), ["5", "6", "297", "298"]);
}

#[test]
fn a_purge_with_a_long_selector_takes_several_steps() {
    let mut harness = Harness::connected(Limits::default());
    send_notes(&mut harness, "q", 200);
    let mut operation = crate::Operation {
        selector: long_selector("note IN ('n0', 'n77', 'n199')"),
        ..super::operate::operation(crate::Action::Delete)
    };
    loop {
        let token = harness.operate(&operation);
        harness.run();
        let progress = harness.operated[&token].clone().unwrap();
        if progress.is_done {
            break;
        }
        (operation.from, operation.to) = (progress.from, progress.to);
    }
    assert_eq!(harness.depth("q"), 197);
}
