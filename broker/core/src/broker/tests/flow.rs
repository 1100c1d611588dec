//! Producers that find no room: they wait, in order, or are refused.

use super::harness::*;
use crate::{Command, DestinationKind, Disposition, Limits, Policies, Receipt, Refusal, Settings};

/// Queues are full with two messages.
fn two() -> Settings {
    Settings {
        queue_messages_max: Some(2),
        ..Settings::default()
    }
}

fn harness(settings: &Settings) -> Harness {
    Harness::connected(limited(settings))
}

fn send_all(harness: &mut Harness, bodies: &[&str]) -> Vec<Receipt> {
    let sent = bodies.iter().map(|body| harness.send(A, "q", body));
    sent.collect()
}

/// Takes the next message that was delivered, and is done with it.
fn consume(harness: &mut Harness) -> String {
    harness.run();
    let delivery = harness.deliveries.pop_front().expect("one was delivered");
    harness.accept(&delivery);
    harness.run();
    body(&delivery)
}

#[test]
fn a_send_waits_for_room_and_has_its_receipt_then() {
    let mut harness = harness(&two());
    let receipts = send_all(&mut harness, &["1", "2", "3", "4"]);
    harness.run();
    let kept = |harness: &Harness| {
        receipts
            .iter()
            .map(|one| harness.has_receipt(*one))
            .collect::<Vec<_>>()
    };
    assert_eq!(kept(&harness), [true, true, false, false]);
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (2, 2));
    let waiting = harness.broker.waiting();
    assert_eq!((waiting.len(), waiting[0].connection), (1, A));
    let reason = waiting[0].reason.to_string();
    assert!(
        reason.contains("/queue/q is full") && reason.contains("queue_messages_max"),
        "{reason}"
    );
    assert_eq!(harness.status(DestinationKind::Queue, "q").waiting, 1);
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 1);
    assert_eq!(consume(&mut harness), "1");
    assert_eq!(kept(&harness), [true, true, true, false]);
    let rest = [(); 3].map(|()| consume(&mut harness));
    assert_eq!(rest, ["2", "3", "4"], "in the order of the sends");
    assert_eq!(kept(&harness), [true; 4]);
    assert!(harness.waiting.is_empty() && harness.broker.waiting().is_empty());
}

#[test]
fn others_feel_nothing() {
    let mut harness = harness(&two());
    send_all(&mut harness, &["1", "2", "3"]);
    let elsewhere = harness.send(B, "r", "x");
    harness.subscribe(C, 1, "r");
    harness.run();
    assert!(harness.has_receipt(elsewhere));
    assert_eq!(harness.bodies(), ["x"]);
    // Behind what waits, its own connection's acknowledgements go on: they make the room.
    harness.subscribe(B, 1, "s");
    let own = harness.send(A, "s", "y");
    harness.run();
    assert!(!harness.has_receipt(own), "it keeps its place");
}

#[test]
fn who_takes_messages_on_the_connection_that_waits_makes_its_own_room() {
    let mut harness = harness(&two());
    harness.subscribe(A, 1, "q");
    send_all(&mut harness, &["1", "2", "3"]);
    assert_eq!(consume(&mut harness), "1");
    harness.run();
    assert_eq!(harness.bodies(), ["2", "3"]);
}

#[test]
fn bytes_are_counted_and_survive_a_failover() {
    let settings = Settings {
        queue_bytes_max: Some(1_000),
        ..Settings::default()
    };
    let mut harness = harness(&settings);
    send_all(&mut harness, &["1", "2"]);
    harness.send_with(A, volatile("q", "3"), |_| {});
    harness.run();
    let bytes = |harness: &Harness| harness.status(DestinationKind::Queue, "q").bytes;
    let all = bytes(&harness);
    assert!((768..1_000).contains(&all), "{all}");
    harness.fail_over(0);
    harness.connect_all();
    let left = all * 2 / 3;
    assert!(
        (left..left + 9).contains(&bytes(&harness)),
        "one was only in memory"
    );
    assert_eq!(harness.broker.flow.stored_bytes, bytes(&harness));
    let receipts = send_all(&mut harness, &["4", "5", "6"]);
    harness.run();
    assert!(harness.has_receipt(receipts[1]), "the one that fills it");
    assert!(!harness.has_receipt(receipts[2]));
    harness.subscribe(B, 1, "q");
    for _ in 0..5 {
        consume(&mut harness);
    }
    assert_eq!((bytes(&harness), harness.broker.flow.stored_bytes), (0, 0));
}

#[test]
fn a_policy_refuses_at_once_or_after_a_while() {
    let mut at_once = harness(&Settings {
        send_fail_if_no_space: Some(true),
        ..two()
    });
    send_all(&mut at_once, &["1", "2", "3"]);
    assert!(matches!(
        &at_once.refusals[..],
        [Refusal::Full { limit: 2, .. }]
    ));
    let mut later = harness(&Settings {
        send_fail_if_no_space_after_ms: Some(3_000),
        ..two()
    });
    send_all(&mut later, &["1", "2", "3"]);
    later.tick(3_900);
    assert_eq!(later.refusals, []);
    later.tick(4_500);
    assert!(matches!(&later.refusals[..], [Refusal::Full { .. }]));
    later.run();
    assert!(later.waiting.is_empty());
    assert_eq!(later.depth("q"), 2);
}

#[test]
fn a_calendar_that_is_put_back_lets_nobody_wait_for_longer() {
    let mut harness = harness(&Settings {
        send_fail_if_no_space_after_ms: Some(3_000),
        ..two()
    });
    harness.now_ms = 1_000_000;
    send_all(&mut harness, &["1", "2", "3"]);
    harness.tick(5_000);
    assert!(matches!(&harness.refusals[..], [Refusal::Full { .. }]));
}

/// It gets an ERROR, connects again, and repeats all that has no receipt.
#[test]
fn behind_a_refused_send_nothing_of_its_stomp_client_is_done() {
    let mut harness = harness(&Settings {
        send_fail_if_no_space_after_ms: Some(3_000),
        ..two()
    });
    harness.ends_refused = true;
    send_all(&mut harness, &["1", "2", "3", "4"]);
    harness.send(A, "behind", "x");
    harness.tick(4_500);
    harness.send(A, "later", "x");
    harness.run();
    assert_eq!(harness.refusals.len(), 1);
    assert_eq!(harness.broker.destinations().len(), 1);
    harness.step(A, Command::Disconnect);
    harness.connect(A, None);
    let again = harness.send(A, "behind", "x");
    harness.run();
    assert!(harness.has_receipt(again));
}

#[test]
fn an_answer_to_who_is_gone_needs_no_room() {
    let mut harness = Harness::connected(Limits {
        volatile_bytes_max: 300,
        ..Limits::default()
    });
    harness.subscribe_with(B, 1, "/temp-queue/mine", |subscribe| subscribe.credit = 1);
    let request = with_header(message("q", "?"), "reply-to", "/temp-queue/mine");
    harness.send_with(B, request, |_| {});
    harness.subscribe(A, 1, "q");
    harness.run();
    let asked = harness.deliveries.pop_front().unwrap();
    let reply_to = &asked.message.headers[0].value;
    harness.begin(A, 1);
    harness.send_with(A, message(reply_to, "!"), |send| {
        send.transaction = Some(crate::TransactionId(1));
    });
    harness.step(B, Command::Disconnect);
    // Memory is full with answers to another one.
    harness.subscribe_with(C, 1, "/temp-queue/other", |subscribe| subscribe.credit = 1);
    for _ in 0..4 {
        harness.send(C, "/temp-queue/other", "!");
    }
    assert!(harness.waiting.contains_key(&C));
    let committed = harness.commit_transaction(A, 1);
    harness.run();
    assert!(harness.has_receipt(committed));
}

#[test]
fn a_producer_that_goes_away_leaves_nothing() {
    let mut harness = harness(&two());
    send_all(&mut harness, &["1", "2", "3", "4"]);
    harness.step(A, Command::Disconnect);
    harness.run();
    assert_eq!(harness.broker.flow.waiting_bytes, 0);
    harness.subscribe(B, 1, "q");
    harness.run();
    assert_eq!(harness.bodies(), ["1", "2"]);
}

#[test]
fn who_sends_on_is_read_no_further_and_others_take_turns() {
    let mut harness = Harness::connected(Limits {
        connection_waiting_commands_max: 3,
        ..limited(&two())
    });
    send_all(&mut harness, &["1", "2", "a1", "a2"]);
    assert!(!harness.waiting[&A]);
    harness.send(B, "q", "b1");
    send_all(&mut harness, &["a3"]);
    assert_eq!((harness.waiting[&A], harness.waiting[&B]), (true, false));
    harness.subscribe_with(C, 1, "q", |subscribe| subscribe.credit = 1);
    let all = [(); 6].map(|()| consume(&mut harness));
    assert_eq!(all, ["1", "2", "a1", "b1", "a2", "a3"]);
    assert!(harness.waiting.is_empty());
}

#[test]
fn a_transaction_waits_as_a_whole() {
    let mut harness = harness(&two());
    send_all(&mut harness, &["1", "2"]);
    harness.begin(B, 1);
    for to in ["r", "q", "q"] {
        harness.send_with(B, message(to, "t"), |send| {
            send.transaction = Some(crate::TransactionId(1));
        });
    }
    let committed = harness.commit_transaction(B, 1);
    harness.run();
    assert!(!harness.has_receipt(committed));
    assert_eq!((harness.depth("r"), harness.depth("q")), (0, 2));
    harness.subscribe_with(C, 1, "q", |subscribe| subscribe.credit = 1);
    consume(&mut harness);
    assert!(harness.has_receipt(committed));
    assert_eq!((harness.depth("r"), harness.depth("q")), (1, 3));
}

#[test]
fn a_transaction_that_takes_from_a_full_queue_may_send_to_it() {
    let mut harness = harness(&two());
    send_all(&mut harness, &["1", "2"]);
    harness.subscribe(B, 1, "q");
    harness.run();
    let first = harness.deliveries.pop_front().unwrap();
    harness.begin(B, 1);
    harness.settle_delivery(&first, Disposition::Accepted, Some(1));
    harness.send_with(B, message("q", "again"), |send| {
        send.transaction = Some(crate::TransactionId(1));
    });
    let committed = harness.commit_transaction(B, 1);
    harness.run();
    assert!(harness.has_receipt(committed));
}

#[test]
fn a_repetition_needs_no_room() {
    let mut harness = harness(&two());
    let send = |harness: &mut Harness, key: &str| {
        harness.send_with(A, message("q", key), |send| {
            send.duplicate_key = Some(key.to_owned());
        })
    };
    send(&mut harness, "1");
    send(&mut harness, "2");
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    let again = send(&mut harness, "2");
    harness.run();
    assert!(harness.has_receipt(again));
    assert_eq!(harness.depth("q"), 2);
}

#[test]
fn messages_to_a_temporary_queue_have_no_place_but_memory() {
    let mut harness = Harness::connected(Limits {
        volatile_queue_bytes_max: 600,
        ..Limits::default()
    });
    harness.subscribe_with(A, 1, "/temp-queue/x", |subscribe| subscribe.credit = 1);
    let sent = ["1", "2", "3", "4"].map(|body| harness.send(A, "/temp-queue/x", body));
    harness.run();
    assert!(!harness.has_receipt(sent[3]));
    assert_eq!(harness.stored(b'm'), 0);
    let all = [(); 4].map(|()| consume(&mut harness));
    assert_eq!(all, ["1", "2", "3", "4"]);
    assert!(harness.has_receipt(sent[3]));
}

#[test]
fn the_store_is_full_for_all_who_store() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 500,
        ..Limits::default()
    });
    // What a durable subscription is done with is in nobody's way.
    harness.connect_durable("/topic/t");
    harness.run();
    let sent = ["1", "2", "3"].map(|body| harness.send(A, "/topic/t", body));
    let other = harness.send(B, "q", "x");
    let light = harness.send_with(C, volatile("q", "light"), |_| {});
    harness.run();
    let kept = |harness: &Harness, one: Receipt| harness.has_receipt(one);
    assert_eq!(sent.map(|one| kept(&harness, one)), [true, true, false]);
    assert!(!kept(&harness, other) && kept(&harness, light));
    let delivered = harness.delivered();
    for delivery in &delivered {
        harness.accept(delivery);
    }
    harness.run();
    harness.tick(harness.now_ms + 1_000);
    harness.run();
    assert!(kept(&harness, sent[2]) && kept(&harness, other));
}

#[test]
fn a_subscription_that_nobody_reads_holds_up_its_own_topic_alone() {
    let mut harness = harness(&Settings {
        topic_bytes_max: Some(600),
        ..Settings::default()
    });
    harness.connect_durable("/topic/t");
    harness.run();
    harness.step(D, Command::Disconnect);
    let sent = ["1", "2", "3", "4"].map(|body| harness.send(A, "/topic/t", body));
    let others = [
        harness.send(B, "/topic/other", "x"),
        harness.send(C, "q", "x"),
    ];
    harness.run();
    let kept = |harness: &Harness, one: Receipt| harness.has_receipt(one);
    assert_eq!(
        sent.map(|one| kept(&harness, one)),
        [true, true, true, false]
    );
    assert_eq!(others.map(|one| kept(&harness, one)), [true; 2]);
    let reason = harness.broker.waiting()[0].reason.to_string();
    assert!(
        reason.contains("/topic/t is full") && reason.contains("topic_bytes_max"),
        "{reason}"
    );
    assert_eq!(harness.status(DestinationKind::Topic, "t").waiting, 1);
    // What takes no room need not wait for any.
    let light = harness.send_with(B, volatile("/topic/other", "light"), |_| {});
    assert!(kept(&harness, light));
    harness.connect_durable("/topic/t");
    harness.run();
    let first = harness.deliveries.pop_front().unwrap();
    harness.accept(&first);
    harness.run();
    assert!(
        kept(&harness, sent[3]),
        "there is room as soon as one is done with"
    );
}

#[test]
fn what_is_not_persistent_may_have_a_part_of_the_store() {
    let mut harness = Harness::connected(Limits {
        volatile_queue_bytes_max: 600,
        temp_bytes_max: 500,
        ..full_at(1_500)
    });
    let light = [(); 5].map(|()| harness.send_with(A, volatile("light", "x"), |_| {}));
    let heavy = [(); 5].map(|()| harness.send(B, "heavy", "x"));
    harness.run();
    let kept = |harness: &Harness, one: Receipt| harness.has_receipt(one);
    let all = light.map(|one| kept(&harness, one));
    assert_eq!(all, [true, true, true, true, false], "two are in memory");
    let all = heavy.map(|one| kept(&harness, one));
    assert_eq!(all, [true, true, true, true, false], "the rest of it");
    harness.subscribe(C, 1, "heavy");
    while harness.stored(b'm') > 2 {
        assert!(!kept(&harness, light[4]), "{}", harness.stored(b'm'));
        consume(&mut harness);
    }
    harness.subscribe(C, 2, "light");
    harness.run();
    consume(&mut harness);
    assert!(kept(&harness, heavy[4]));
}

/// One destination may take all that there is.
fn full_at(store_bytes_max: u64) -> Limits {
    Limits {
        store_bytes_max,
        policies: Policies::for_all(&Settings {
            queue_bytes_max: Some(u64::MAX),
            topic_bytes_max: Some(u64::MAX),
            ..Settings::default()
        }),
        ..Limits::default()
    }
}

#[test]
fn one_queue_that_nobody_reads_leaves_room_for_others() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 2_000,
        ..Limits::default()
    });
    let abandoned = [(); 10].map(|()| harness.send(A, "abandoned", "x"));
    let other = harness.send(B, "q", "x");
    harness.run();
    assert!(!harness.has_receipt(abandoned[9]));
    assert!(harness.has_receipt(other));
}

#[test]
fn what_memory_has_no_room_for_waits_for_the_store() {
    let mut harness = Harness::connected(Limits {
        volatile_queue_bytes_max: 600,
        ..full_at(500)
    });
    let light = |harness: &mut Harness, to: &str| harness.send_with(A, volatile(to, "x"), |_| {});
    let sent = [(); 5].map(|()| light(&mut harness, "abandoned"));
    harness.run();
    let kept = |harness: &Harness, one: Receipt| harness.has_receipt(one);
    let all = sent.map(|one| kept(&harness, one));
    assert_eq!(all, [true, true, true, true, false], "two are in memory");
    harness.step(A, Command::Disconnect);
    harness.connect(A, None);
    let sent = [(); 3].map(|()| light(&mut harness, "q"));
    assert_eq!(sent.map(|one| kept(&harness, one)), [true, true, false]);
    // The store stays full, but this queue has room in memory again.
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 1);
    consume(&mut harness);
    harness.tick(harness.now_ms + 1_000);
    assert!(kept(&harness, sent[2]) && harness.waiting.is_empty());
    assert_eq!(harness.stored(b'm'), 2);
}

#[test]
fn what_a_topic_keeps_for_who_is_away_waits_for_the_store() {
    let mut harness = Harness::connected(full_at(500));
    harness.connect(D, Some("d"));
    let subscribe = |harness: &mut Harness| {
        harness.subscribe_with(D, 1, "/topic/t", |subscribe| {
            subscribe.durable = Some("d".to_owned());
        });
        harness.run();
    };
    subscribe(&mut harness);
    harness.unsubscribe(D, 1);
    let sent = ["1", "2", "3"].map(|body| harness.send_with(A, volatile("/topic/t", body), |_| {}));
    harness.run();
    let kept = |harness: &Harness, one: Receipt| harness.has_receipt(one);
    assert_eq!(sent.map(|one| kept(&harness, one)), [true, true, false]);
    subscribe(&mut harness);
    harness.tick(harness.now_ms + 1_000);
    harness.run();
    assert_eq!(harness.bodies(), ["1", "2", "3"]);
}

#[test]
fn who_empties_a_queue_makes_room_in_memory_for_temporary_ones() {
    for action in [crate::Action::Delete, crate::Action::Forget] {
        make_room_in_memory(action);
    }
}

fn make_room_in_memory(action: crate::Action) {
    let name = format!("{action:?}");
    let mut harness = Harness::connected(Limits {
        volatile_bytes_max: 1_000,
        ..Limits::default()
    });
    for _ in 0..3 {
        harness.send_with(A, volatile("q", "x"), |_| {});
    }
    while harness.waiting.is_empty() {
        harness.send(A, "/temp-queue/x", "x");
    }
    harness.operate(&crate::Operation {
        operator: crate::history::Operator::default(),
        queue: "q".to_owned(),
        action,
        selector: String::new(),
        from: 0,
        to: 0,
        queue_id: 0,
        messages_max: u64::MAX,
        dry_run: false,
    });
    harness.run();
    assert!(harness.waiting.is_empty(), "{name}");
}

/// A has a name, as JMS clients have.
fn jms(limits: Limits) -> Harness {
    let mut harness = Harness::with(limits);
    let connect = Command::Connect {
        client_id: None,
        name: Some("ID:a".to_owned()),
        peer: crate::Peer::default().with_kind(crate::ClientKind::InProcess),
        receipt: harness.receipt(),
    };
    harness.step(A, connect);
    harness
}

/// Another session of it may have what makes the room.
#[test]
fn a_jms_client_is_heard_while_it_waits_for_an_answer() {
    let mut harness = jms(Limits {
        connection_waiting_bytes_max: 1_000,
        ..limited(&two())
    });
    let large = "x".repeat(2_000);
    send_all(&mut harness, &["1", "2", &large, &large]);
    assert!(!harness.waiting[&A]);
    harness.send_with(A, message("q", "more"), |send| send.receipt = None);
    assert!(harness.waiting[&A], "it does not wait");
}

#[test]
fn sessions_of_a_jms_client_wait_each_for_itself() {
    let mut harness = jms(limited(&two()));
    let sent = ["1", "2", "3", "4"].map(|body| harness.send(A, "q", body));
    let elsewhere = ["1", "2", "3"].map(|body| harness.send(A, "r", body));
    harness.run();
    let kept = |harness: &Harness, one: Receipt| harness.has_receipt(one);
    assert_eq!(
        sent.map(|one| kept(&harness, one)),
        [true, true, false, false]
    );
    assert_eq!(
        elsewhere.map(|one| kept(&harness, one)),
        [true, true, false]
    );
    assert_eq!(harness.broker.waiting().len(), 2);
    // Another session takes from there in a transaction, and so makes room.
    harness.subscribe_with(A, 1, "q", |subscribe| subscribe.credit = 1);
    harness.run();
    let first = harness.deliveries.pop_front().unwrap();
    harness.begin(A, 1);
    harness.settle_delivery(&first, Disposition::Accepted, Some(1));
    let committed = harness.commit_transaction(A, 1);
    harness.run();
    assert!(kept(&harness, committed) && kept(&harness, sent[2]));
    assert!(!kept(&harness, sent[3]) && !kept(&harness, elsewhere[2]));
    assert!(harness.waiting.contains_key(&A));
    let rest = [(); 3].map(|()| consume(&mut harness));
    assert_eq!(rest, ["2", "3", "4"], "in the order of the sends");
    harness.subscribe_with(A, 2, "r", |subscribe| subscribe.credit = 1);
    assert_eq!(consume(&mut harness), "1");
    assert!(kept(&harness, elsewhere[2]));
    assert!(harness.waiting.is_empty() && harness.broker.waiting().is_empty());
}

#[test]
fn sends_of_a_jms_client_that_wait_behind_others_wait_no_longer() {
    let mut harness = jms(limited(&Settings {
        send_fail_if_no_space_after_ms: Some(3_000),
        ..two()
    }));
    send_all(&mut harness, &["1", "2", "3", "4"]);
    harness.now_ms = 2_000;
    send_all(&mut harness, &["5", "6"]);
    for (now_ms, refused) in [(3_900, 0), (4_500, 2), (5_500, 4)] {
        harness.tick(now_ms);
        assert_eq!(harness.refusals.len(), refused, "{now_ms}");
    }
    assert_eq!(harness.broker.flow.waiting_bytes, 0);
}
