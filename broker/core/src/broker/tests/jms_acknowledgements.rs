//! Tests of stale, ambiguous and duplicate-rejecting JMS acknowledgements.

use replicamq_proto::store::v1::Message;

use super::harness::*;
use crate::admin::{Destination, Stall};
use crate::jms::{Details, Purpose};
use crate::message::header::header;
use crate::state::connection::ranges::DOUBT_MS;
use crate::{
    Absent, Acknowledge, Command, DeadLetterQueue, Delivery, DestinationKind, Disposition, Limits,
    Peer, Refusal, Settings, TransactionId,
};

/// Connects D as a JMS consumer of `q`, with a prefetch of 10.
fn consume(harness: &mut Harness, name: &str) -> Vec<Delivery> {
    let connect = Command::Connect {
        client_id: None,
        name: Some(name.to_owned()),
        peer: Peer::default().with_kind(crate::ClientKind::OpenWire),
        receipt: harness.receipt(),
    };
    harness.step(D, connect);
    harness.subscribe_with(D, 1, "q", |subscribe| subscribe.keeps_aborted = true);
    harness.run();
    harness.delivered()
}

fn prefetched(limits: Limits, messages: usize) -> (Harness, Vec<Delivery>) {
    let mut harness = Harness::connected(limits);
    for number in 0..messages {
        harness.send(A, "q", &number.to_string());
    }
    harness.run();
    let delivered = consume(&mut harness, "ID:d");
    (harness, delivered)
}

fn acknowledge(
    harness: &mut Harness,
    taken: &[&Delivery],
    change: impl FnOnce(&mut Acknowledge, &mut Details),
) {
    let (first, last) = (taken[0], taken[taken.len() - 1]);
    let mut details = Details {
        first_id: Some(first.message.id.clone()),
        last_id: last.message.id.clone(),
        ..Details::default()
    };
    let mut acknowledge = Acknowledge {
        first: Some(first.delivery),
        count: taken.len().try_into().ok(),
        ..Acknowledge::plain(last.subscription, last.delivery, Disposition::Accepted)
    };
    change(&mut acknowledge, &mut details);
    acknowledge.absent = Absent::Jms(Box::new(details));
    harness.step(D, Command::Acknowledge(acknowledge));
    harness.run();
}

#[test]
fn a_known_number_with_another_id_removes_nothing() {
    for disposition in [
        Disposition::Accepted,
        Disposition::Poisoned,
        Disposition::Expired,
    ] {
        let (mut harness, delivered) = prefetched(Limits::default(), 1);
        acknowledge(&mut harness, &[&delivered[0]], |it, details| {
            it.disposition = disposition;
            details.last_id = "ID:other".to_owned();
        });
        assert_eq!(harness.depth("q"), 1);
    }
}

#[test]
fn old_copies_remove_only_their_own_redeliveries_and_only_if_the_client_discards_those() {
    for (keeps_producer_id, depth) in [(false, 5), (true, 3)] {
        let (mut harness, old) = prefetched(Limits::default(), 5);
        harness.step(D, Command::Disconnect);
        consume(&mut harness, "ID:d");
        acknowledge(&mut harness, &[&old[0], &old[1], &old[2]], |_, details| {
            details.keeps_producer_id = keeps_producer_id;
        });
        assert_eq!(harness.depth("q"), depth);
    }
}

#[test]
fn an_expired_end_of_a_batch_is_no_old_copy_of_another_message_with_its_id() {
    let (mut harness, _) = prefetched(Limits::default(), 0);
    let send = |harness: &mut Harness, id: &str| {
        let id = id.to_owned();
        harness.send_with(
            A,
            Message {
                id,
                ..message("q", "x")
            },
            |_| {},
        );
        harness.run();
    };
    send(&mut harness, "ID:reused");
    harness.step(D, Command::Disconnect);
    consume(&mut harness, "ID:d");
    send(&mut harness, "ID:finished");
    send(&mut harness, "ID:reused");
    let later = harness.delivered();
    acknowledge(&mut harness, &[&later[1]], |it, _| {
        it.disposition = Disposition::Expired;
    });
    acknowledge(&mut harness, &[&later[0], &later[1]], |_, details| {
        details.keeps_producer_id = true;
    });
    assert_eq!(harness.depth("q"), 1);
}

#[test]
fn a_withdrawn_copy_does_not_remove_another_message_with_its_id() {
    let (mut harness, _) = prefetched(Limits::default(), 0);
    for id in ["ID:first", "ID:reused", "ID:reused", "ID:last"] {
        let id = id.to_owned();
        harness.send_with(
            A,
            Message {
                id,
                ..message("q", "x")
            },
            |_| {},
        );
    }
    harness.run();
    let old = harness.delivered();
    poison(&mut harness, &[&old[0], &old[1], &old[3]]);
    let again = harness.delivered();
    acknowledge(&mut harness, &[&again[0]], |_, _| {});
    for (copy, depth) in [(&old[1], 1), (&old[2], 0)] {
        acknowledge(&mut harness, &[copy], |_, details| {
            details.keeps_producer_id = true;
        });
        assert_eq!(harness.depth("q"), depth);
    }
}

#[test]
fn a_stale_range_fails_its_transaction_every_time() {
    let (mut harness, old) = prefetched(Limits::default(), 5);
    harness.step(D, Command::Disconnect);
    consume(&mut harness, "ID:d");
    for number in 1..=2 {
        harness.begin(D, number);
        acknowledge(&mut harness, &[&old[0], &old[2], &old[4]], |it, _| {
            it.transaction = Some(TransactionId(number));
        });
        harness.commit_transaction(D, number);
        harness.run();
        let refusals = std::mem::take(&mut harness.refusals);
        assert_eq!(refusals, vec![Refusal::DeliveryUnknown; 2]);
        assert_eq!(harness.depth("q"), 5);
    }
}

/// Acknowledges each of the batches in a transaction that then rolls back.
fn roll_back(harness: &mut Harness, number: u64, batches: &[&[&Delivery]]) {
    harness.begin(D, number);
    for batch in batches {
        acknowledge(harness, batch, |it, _| {
            it.transaction = Some(TransactionId(number));
        });
    }
    harness.abort(D, number);
    harness.run();
    harness.refusals.clear();
}

#[test]
fn a_message_that_expired_in_a_transaction_does_not_stay_with_its_consumer_after_a_rollback() {
    let (mut harness, _) = prefetched(Limits::default(), 0);
    let expiring = Message {
        expires_ms: harness.now_ms + 100,
        ..message("q", "late")
    };
    harness.send_with(A, expiring, |_| {});
    harness.run();
    let delivered = harness.delivered();
    harness.idle(1);
    harness.begin(D, 1);
    acknowledge(&mut harness, &[&delivered[0]], |it, _| {
        it.transaction = Some(TransactionId(1));
    });
    acknowledge(&mut harness, &[&delivered[0]], |it, _| {
        it.disposition = Disposition::Expired;
    });
    harness.abort(D, 1);
    harness.idle(2);
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 1));
}

fn poison(harness: &mut Harness, batch: &[&Delivery]) {
    acknowledge(harness, batch, |it, _| {
        it.disposition = Disposition::Poisoned;
    });
}

#[test]
fn a_message_that_shared_refused_transactions_is_dead_lettered_only_for_its_own_failures() {
    for is_stale_first in [false, true] {
        let (mut harness, old) = prefetched(Limits::default(), 1);
        harness.step(D, Command::Disconnect);
        consume(&mut harness, "ID:d");
        harness.subscribe_with(D, 2, "other", |subscribe| subscribe.keeps_aborted = true);
        harness.send(A, "other", "sound");
        harness.run();
        let sound = harness.delivered();
        let mut batches: [&[&Delivery]; 2] = [&[&sound[0]], &[&old[0]]];
        batches.rotate_left(is_stale_first.into());
        roll_back(&mut harness, 1, &batches);
        poison(&mut harness, &[&sound[0]]);
        let again = harness.delivered();
        assert_eq!((again.len(), again[0].redeliveries), (1, 1));

        roll_back(&mut harness, 2, &[&[&again[0]]]);
        poison(&mut harness, &[&again[0]]);
        assert_eq!(
            (harness.depth("other"), harness.depth("ActiveMQ.DLQ")),
            (0, 1)
        );
    }
}

#[test]
fn giving_up_a_refused_batch_leaves_a_reordering_client_its_other_copies() {
    let (mut harness, old) = prefetched(Limits::default(), 5);
    harness.step(D, Command::Disconnect);
    let new = consume(&mut harness, "ID:d");
    roll_back(&mut harness, 1, &[&[&old[0]], &[&new[2]], &[&new[4]]]);
    poison(&mut harness, &[&old[0], &new[2], &new[4]]);
    assert_eq!(harness.bodies(), ["2", "4"]);
    assert_eq!(harness.depth("q"), 5);
}

#[test]
fn a_resumed_transaction_counts_its_earlier_messages_again() {
    let (mut harness, delivered) = prefetched(Limits::default(), 6);
    let all: Vec<&Delivery> = delivered.iter().collect();
    harness.begin(D, 1);
    for count in [3, 3, 5] {
        acknowledge(&mut harness, &all[..count], |it, _| {
            it.transaction = Some(TransactionId(1));
        });
    }
    harness.commit_transaction(D, 1);
    harness.run();
    assert_eq!((harness.depth("q"), harness.refusals), (1, vec![]));
}

#[test]
fn an_unidentified_interior_frees_credit_and_is_redelivered_later() {
    let (mut harness, all) = prefetched(Limits::default(), 13);
    acknowledge(&mut harness, &[&all[0], &all[2], &all[3]], |_, _| {});
    assert_eq!(harness.bodies(), ["10", "11", "12"]);
    acknowledge(&mut harness, &[&all[4], &all[5]], |_, _| {});
    let start_ms = harness.broker.now_ms;
    harness.tick(start_ms + DOUBT_MS - 1);
    assert_eq!(harness.bodies(), [""; 0]);
    harness.tick(start_ms + DOUBT_MS);
    harness.run();
    assert_eq!(harness.bodies(), ["1", "2"]);
}

/// D has prefetched four messages, of which a client that sorts would take the second last.
fn with_mixed_priorities(trust_delivery_order: bool) -> (Harness, Vec<Delivery>) {
    let mut harness = Harness::connected(limited(&Settings {
        trust_delivery_order: Some(trust_delivery_order),
        ..Settings::default()
    }));
    consume(&mut harness, "ID:d");
    let delivered = send_priorities(&mut harness, "q");
    (harness, delivered)
}

fn send_priorities(harness: &mut Harness, queue: &str) -> Vec<Delivery> {
    for priority in [4, 1, 4, 7] {
        let message = Message {
            priority,
            ..message(&format!("/queue/{queue}"), "job")
        };
        harness.send_with(A, message, |_| {});
    }
    harness.run();
    harness.delivered()
}

#[test]
fn a_policy_removes_a_batch_of_mixed_priorities() {
    for (is_trusted, depth) in [(false, 2), (true, 1)] {
        let (mut harness, all) = with_mixed_priorities(is_trusted);
        acknowledge(&mut harness, &[&all[0], &all[1], &all[2]], |_, _| {});
        assert_eq!(harness.depth("q"), depth);
    }
}

#[test]
fn only_repeats_that_the_policy_would_have_avoided_are_reported() {
    for (is_trusted, finishes, expected) in [(false, false, 1), (false, true, 0), (true, false, 0)]
    {
        let (mut harness, all) = with_mixed_priorities(is_trusted);
        acknowledge(&mut harness, &[&all[0], &all[1], &all[2]], |_, _| {});
        if finishes {
            acknowledge(&mut harness, &[&all[3]], |_, _| {});
        }
        harness.unsubscribe(D, 1);
        let (kind, name) = (DestinationKind::Queue, "q".to_owned());
        let mut stalls = harness.broker.stalls(&Destination { kind, name }).unwrap();
        stalls.retain(|it| matches!(it, Stall::AvoidableRepeats { .. }));
        assert_eq!(
            stalls,
            vec![Stall::AvoidableRepeats { messages: 1 }; expected]
        );
    }
}

#[test]
fn the_order_of_a_connection_that_was_seen_to_sort_is_not_trusted() {
    let (mut harness, all) = with_mixed_priorities(true);
    acknowledge(&mut harness, &[&all[3], &all[0]], |_, _| {});
    harness.unsubscribe(D, 1);
    harness.subscribe_with(D, 2, "other", |subscribe| subscribe.keeps_aborted = true);
    let all = send_priorities(&mut harness, "other");
    acknowledge(&mut harness, &[&all[0], &all[3], &all[2]], |_, _| {});
    assert_eq!(harness.depth("other"), 2);
}

#[test]
fn a_refused_and_unawaited_send_fails_the_next_acknowledgement_of_its_session() {
    // The session, whether the send is persistent and has a receipt, whether that only opens a window.
    for (session, persistent, has_receipt, sends_with_window, is_kept) in [
        (7, true, false, false, true),
        (7, true, true, true, true),
        (7, true, true, false, false),
        (7, false, false, false, false),
        (8, true, false, false, false),
    ] {
        for wait_ms in [0, 1_000] {
            let mut harness = Harness::connected(limited(&Settings {
                queue_messages_max: Some(1),
                send_fail_if_no_space: Some(wait_ms == 0),
                send_fail_if_no_space_after_ms: Some(wait_ms),
                ..Settings::default()
            }));
            consume(&mut harness, "ID:d");
            harness.subscribe_with(D, 2, "jobs", |it| it.name = Some("ID:d:7:1".to_owned()));
            harness.send(A, "jobs", "job");
            harness.send(A, "results", "fills it");
            harness.run();
            let job = harness.delivered();
            let result = Message {
                id: format!("ID:d:{session}:1:1"),
                persistent,
                ..message("/queue/results", "result")
            };
            harness.send_with(D, result, |it| {
                it.receipt = it.receipt.filter(|_| has_receipt);
            });
            harness.tick(harness.broker.now_ms + wait_ms);
            harness.run();
            assert_eq!(std::mem::take(&mut harness.refusals).len(), 1);
            acknowledge(&mut harness, &[&job[0]], |_, details| {
                details.consumer.sends_with_window = sends_with_window;
            });
            assert_eq!(harness.depth("jobs"), u64::from(is_kept));
            for again in harness.delivered() {
                acknowledge(&mut harness, &[&again], |_, _| {});
            }
            assert_eq!(harness.depth("jobs"), 0);
        }
    }
}

fn reject_duplicate(harness: &mut Harness, delivery: &Delivery, keeps_producer_id: bool) {
    acknowledge(harness, &[delivery], |it, details| {
        it.disposition = Disposition::Poisoned;
        details.purpose = Purpose::Duplicate;
        details.keeps_producer_id = keeps_producer_id;
    });
}

#[test]
fn a_rejected_duplicate_comes_again_without_being_counted() {
    let explicit = Settings {
        dead_letter_duplicates: Some(false),
        ..Settings::default()
    };
    let without_letters = Settings {
        dead_letter_queue: Some(DeadLetterQueue::NONE),
        ..Settings::default()
    };
    let discarding = Settings {
        dead_letter_rejected: Some(false),
        ..Settings::default()
    };
    for (keeps_producer_id, settings) in [
        (false, Settings::default()),
        (true, explicit),
        (true, without_letters),
        (true, discarding),
    ] {
        let (mut harness, mut delivered) = prefetched(limited(&settings), 1);
        for _ in 0..10 {
            reject_duplicate(&mut harness, &delivered[0], keeps_producer_id);
            assert_eq!(harness.deliveries.is_empty(), keeps_producer_id);
            let reported = harness.broker.totals().rejecting_duplicates;
            assert_eq!(reported, u64::from(keeps_producer_id));
            harness.tick(harness.broker.now_ms + 5_000);
            harness.run();
            delivered = harness.delivered();
            assert_eq!(delivered[0].redeliveries, 1);
        }
    }
}

#[test]
fn the_third_rejection_of_a_duplicate_that_cannot_pass_makes_a_dead_letter() {
    let (mut harness, mut delivered) = prefetched(Limits::default(), 5);
    for _ in 0..3 {
        assert_eq!(harness.depth("q"), 5);
        for delivery in &delivered {
            reject_duplicate(&mut harness, delivery, true);
        }
        harness.tick(harness.broker.now_ms + 5_000);
        harness.run();
        delivered = harness.delivered();
    }
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 5));
    harness.subscribe(B, 1, "ActiveMQ.DLQ");
    harness.run();
    let letters = harness.delivered();
    let cause = header(&letters[0].message, "dlqDeliveryFailureCause");
    assert!(cause.is_some_and(|it| it.contains("duplicate check")));
}

#[test]
fn a_queue_drains_with_more_rejected_duplicates_than_the_broker_counts() {
    let limits = Limits {
        failed_max: 8,
        ..Limits::default()
    };
    let (mut harness, mut delivered) = prefetched(limits, 50);
    for _ in 0..100 {
        while !delivered.is_empty() {
            for delivery in &delivered {
                reject_duplicate(&mut harness, delivery, true);
            }
            delivered = harness.delivered();
        }
        harness.tick(harness.broker.now_ms + 5_000);
        harness.run();
        delivered = harness.delivered();
    }
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 50));
}

#[test]
fn a_policy_makes_a_rejected_duplicate_a_dead_letter() {
    let settings = Settings {
        dead_letter_duplicates: Some(true),
        ..Settings::default()
    };
    let (mut harness, delivered) = prefetched(limited(&settings), 1);
    reject_duplicate(&mut harness, &delivered[0], false);
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 1));
}

#[test]
fn a_broken_connection_counts_only_against_a_message_that_may_have_crashed_the_application() {
    for (survives, is_transacted, first) in [
        (true, true, 1),
        (true, false, 1),
        (false, true, 8),
        (false, false, 8),
    ] {
        let (mut harness, mut delivered) = prefetched(Limits::default(), 3);
        for round in 0..8 {
            if is_transacted {
                harness.begin(D, 1);
            }
            harness.step(D, Command::Disconnect);
            let restarted = format!("ID:{round}");
            delivered = consume(&mut harness, if survives { "ID:d" } else { &restarted });
        }
        let counts: Vec<u32> = delivered.iter().map(|it| it.redeliveries).collect();
        assert_eq!(counts, [first, 1, 1]);
        assert!(survives || delivered[0].is_doubtful != is_transacted);
    }
}
