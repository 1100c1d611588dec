//! Messages that consumers gave back on purpose: their counts, and their waits.

use super::harness::*;
use super::operate::operation;
use crate::{Action, Delivery, Disposition, Limits, Policies, RetryTime, Settings};

/// A queue, and a topic with a durable subscription.
const PLACES: [&str; 2] = ["/queue/q", "/topic/t"];

/// The first failure costs 100 ms, the second 300, the third is the last.
fn waiting() -> Limits {
    Limits {
        policies: Policies::for_all(&Settings {
            redeliveries_max: Some(2),
            redelivery_delay_ms: Some(100),
            redelivery_backoff_percent: Some(300),
            ..Settings::default()
        }),
        ..Limits::default()
    }
}

fn subscribe(harness: &mut Harness, place: &str, credit: u32) {
    harness.subscribe_with(B, 1, place, |subscribe| {
        subscribe.credit = credit;
        subscribe.durable = place.starts_with("/topic/").then(|| "s".to_owned());
    });
    harness.run();
}

fn connect(harness: &mut Harness) {
    harness.connect(A, None);
    harness.connect(B, Some("b"));
}

/// Numbers in a place, of which B gets as many as it has credit for.
fn with_messages(place: &str, limits: Limits, count: u64, credit: u32) -> Harness {
    let mut harness = Harness::with(limits);
    connect(&mut harness);
    subscribe(&mut harness, place, credit);
    for number in 0..count {
        harness.send(A, place, &number.to_string());
    }
    harness.run();
    harness
}

/// Time passes, and everything happens that follows. Gives what is delivered then.
fn after(harness: &mut Harness, milliseconds: u64) -> Vec<(String, u32)> {
    harness.tick(harness.now_ms + milliseconds);
    harness.run();
    let seen = |one: &Delivery| (body(one), one.redeliveries);
    harness.deliveries.iter().map(seen).collect()
}

fn only(harness: &mut Harness) -> Delivery {
    let mut delivered = harness.delivered();
    assert_eq!(delivered.len(), 1, "{delivered:?}");
    delivered.remove(0)
}

fn failures(harness: &Harness) -> usize {
    harness.stored(b'f') + harness.stored(b'F')
}

#[test]
fn what_waits_holds_nobody_up() {
    for place in PLACES {
        let mut harness = with_messages(place, waiting(), 2, 1);
        let first = only(&mut harness);
        harness.reject(&first);
        let second = only(&mut harness);
        assert_eq!(body(&second), "1");
        harness.accept(&second);
        assert_eq!(after(&mut harness, 99), []);
        assert_eq!(after(&mut harness, 1), [("0".to_owned(), 1)]);
        let again = only(&mut harness);
        assert!(again.redelivered);
        harness.reject(&again);
        assert_eq!(after(&mut harness, 299), []);
        assert_eq!(after(&mut harness, 1), [("0".to_owned(), 2)]);
        let last = only(&mut harness);
        harness.reject(&last);
        assert_eq!(after(&mut harness, 10_000), []);
        assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
        assert_eq!(failures(&harness), 0);
    }
}

#[test]
fn a_new_master_counts_on_and_lets_wait_on() {
    for place in PLACES {
        let mut harness = with_messages(place, waiting(), 3, 3);
        let delivered = harness.delivered();
        harness.reject(&delivered[1]);
        assert_eq!(after(&mut harness, 100), [("1".to_owned(), 1)]);
        let again = only(&mut harness);
        let receipt = harness.reject(&again);
        assert!(!harness.has_receipt(receipt), "it is not on disk");
        harness.run();
        assert!(harness.has_receipt(receipt));
        harness.fail_over(0);
        connect(&mut harness);
        subscribe(&mut harness, place, 3);
        let seen = after(&mut harness, 299);
        assert_eq!(seen, [("0".to_owned(), 1), ("2".to_owned(), 1)]);
        for delivery in harness.delivered() {
            harness.accept(&delivery);
        }
        assert_eq!(after(&mut harness, 1), [("1".to_owned(), 2)]);
        let last = only(&mut harness);
        harness.reject(&last);
        harness.run();
        assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
        assert_eq!(failures(&harness), 0);
    }
}

#[test]
fn counts_survive_where_nothing_waits() {
    for place in PLACES {
        let limits = Limits {
            policies: failing_twice(),
            ..Limits::default()
        };
        let mut harness = with_messages(place, limits, 1, 1);
        for round in 0..3 {
            let delivery = only(&mut harness);
            assert_eq!(delivery.redeliveries, round);
            harness.reject(&delivery);
            harness.run();
            harness.fail_over(0);
            connect(&mut harness);
            subscribe(&mut harness, place, 1);
        }
        assert!(harness.deliveries.is_empty());
        assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
        assert_eq!(failures(&harness), 0);
    }
}

/// A consumer that dies of a message gives nothing back on purpose.
#[test]
fn what_nobody_refused_is_counted_on_too() {
    for place in PLACES {
        let mut harness = with_messages(place, Limits::default(), 1, 1);
        // The second master to die while a consumer has it cannot count that.
        for (redeliveries, is_master_lost) in [(0, true), (1, false), (2, true), (2, false)] {
            assert_eq!(only(&mut harness).redeliveries, redeliveries);
            if is_master_lost {
                harness.fail_over(0);
                connect(&mut harness);
            } else {
                harness.step(B, crate::Command::Disconnect);
                harness.connect(B, Some("b"));
            }
            subscribe(&mut harness, place, 1);
        }
        let last = only(&mut harness);
        assert_eq!(last.redeliveries, 3);
        harness.accept(&last);
        harness.run();
        assert_eq!(failures(&harness), 0);
    }
}

#[test]
fn what_no_application_saw_is_not_counted() {
    let mut harness = with_messages("q", Limits::default(), 1, 1);
    for _ in 0..3 {
        harness.fail_over(0);
        connect(&mut harness);
        subscribe(&mut harness, "q", 1);
        assert_eq!(only(&mut harness).redeliveries, 1);
        let end = crate::Command::Unsubscribe {
            subscription: crate::SubscriptionId(1),
            seen: Some(crate::Seen::Nothing),
            receipt: None,
        };
        harness.step(B, end);
        harness.run();
    }
}

fn reject_all(harness: &mut Harness) -> usize {
    let mut count = 0;
    while let Some(delivery) = harness.deliveries.pop_front() {
        harness.reject(&delivery);
        harness.run();
        count += 1;
    }
    count
}

fn beyond_the_limit(place: &str) -> Harness {
    with_messages(
        place,
        Limits {
            failed_max: 4,
            ..waiting()
        },
        150,
        3,
    )
}

#[test]
fn any_number_of_messages_keep_their_delays_and_counts() {
    for (place, fails_over) in PLACES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut harness = beyond_the_limit(place);
        assert_eq!(reject_all(&mut harness), 150);
        for delay_ms in [100, 300] {
            assert_eq!(
                (
                    failures(&harness),
                    harness.stored(b'e'),
                    harness.stored(b'g')
                ),
                (4, 146, 3)
            );
            if fails_over {
                harness.fail_over(0);
                connect(&mut harness);
                subscribe(&mut harness, place, 3);
            }
            assert_eq!(after(&mut harness, delay_ms - 1), []);
            harness.now_ms += 1;
            let rounds = (0..150).map(|_| {
                after(&mut harness, 0);
                reject_all(&mut harness)
            });
            assert_eq!(rounds.sum::<usize>(), 150);
        }
        assert_eq!(harness.depth("ActiveMQ.DLQ"), 150);
        assert_eq!(
            failures(&harness) + harness.stored(b'e') + harness.stored(b'g'),
            0
        );
    }
}

#[test]
fn operators_remove_parked_and_due_messages() {
    for action in [
        Action::Delete,
        Action::Move { to: "r".to_owned() },
        Action::Forget,
    ] {
        for waited_ms in [0, 100] {
            let mut harness = beyond_the_limit("q");
            reject_all(&mut harness);
            harness.unsubscribe(B, 1);
            harness.tick(harness.now_ms + waited_ms);
            let token = harness.operate(&operation(action.clone()));
            harness.run();
            assert_eq!(harness.operated[&token].as_ref().unwrap().done, 150);
            subscribe(&mut harness, "q", 3);
            assert_eq!(after(&mut harness, 1_000), []);
            assert_eq!(
                failures(&harness) + harness.stored(b'e') + harness.stored(b'g'),
                0
            );
        }
    }
}

#[test]
fn new_messages_wait_once_no_more_redeliveries_can_be_parked() {
    let limits = Limits {
        failed_max: 1,
        ..waiting()
    };
    // The bitmaps cover 25 times 64 messages.
    let mut harness = with_messages("q", limits, 1_600, 3);
    assert!((1_536..1_600).contains(&reject_all(&mut harness)));
    assert_eq!(after(&mut harness, 99), []);
    assert!(
        harness.broker.totals().reached_limits[0]
            .limit
            .contains("redeliveries")
    );
    while !after(&mut harness, 1).is_empty() {
        for delivery in harness.delivered() {
            harness.accept(&delivery);
        }
    }
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (0, 0));
}

#[test]
fn redeliveries_are_parked_whatever_format_the_cluster_reports() {
    let mut harness = beyond_the_limit("q");
    harness.broker.set_cluster_format(5);
    assert_eq!(reject_all(&mut harness), 150);
}

#[test]
fn what_is_not_stored_waits_in_memory() {
    let mut harness = with_messages("q", waiting(), 0, 1);
    harness.send_with(A, volatile("q", "x"), |_| {});
    let delivery = only(&mut harness);
    harness.reject(&delivery);
    assert!(!harness.seal());
    assert_eq!(after(&mut harness, 99), []);
    assert_eq!(after(&mut harness, 1), [("x".to_owned(), 1)]);
    let again = only(&mut harness);
    harness.accept(&again);
    assert_eq!(harness.broker.memory.volatile, 0);
}

#[test]
fn who_selects_gets_back_what_waited() {
    let mut harness = Harness::with(waiting());
    connect(&mut harness);
    harness.subscribe_with(B, 1, "q", |subscribe| {
        subscribe.selector = Some("color = 'red'".to_owned());
    });
    for color in ["red", "blue", "red"] {
        harness.send_with(A, with_header(message("q", color), "color", color), |_| {});
    }
    harness.run();
    let delivered = harness.delivered();
    assert_eq!(delivered.len(), 2);
    harness.reject(&delivered[0]);
    assert_eq!(after(&mut harness, 99), []);
    assert_eq!(after(&mut harness, 1), [("red".to_owned(), 1)]);
}

#[test]
fn a_transaction_that_is_given_up_lets_all_of_it_wait() {
    let mut harness = with_messages("q", waiting(), 2, 2);
    harness.begin(B, 1);
    for delivery in harness.delivered() {
        harness.settle_delivery(&delivery, Disposition::Accepted, Some(1));
    }
    harness.abort(B, 1);
    assert_eq!(after(&mut harness, 99), []);
    let seen = after(&mut harness, 1);
    assert_eq!(seen, [("0".to_owned(), 1), ("1".to_owned(), 1)]);
}

#[test]
fn a_calendar_that_is_put_back_prolongs_no_wait() {
    let mut harness = with_messages("q", waiting(), 1, 1);
    harness.now_ms = 1_000_000_000;
    let delivery = only(&mut harness);
    harness.reject(&delivery);
    harness.run();
    harness.now_ms = 1_000;
    assert_eq!(after(&mut harness, 0), [("0".to_owned(), 1)]);
}

#[test]
fn a_durable_subscription_that_is_deleted_takes_along_what_waits() {
    let mut harness = with_messages(PLACES[1], waiting(), 1, 2);
    harness.send_with(A, volatile(PLACES[1], "x"), |_| {});
    for delivery in harness.delivered() {
        harness.reject(&delivery);
    }
    harness.run();
    assert_eq!(failures(&harness), 1);
    harness.unsubscribe(B, 1);
    // The read for what is due is under way.
    harness.tick(harness.now_ms + 100);
    let command = crate::Command::DeleteDurable {
        name: "s".to_owned(),
        receipt: None,
    };
    harness.step(B, command);
    harness.run();
    assert_eq!(harness.refusals, []);
    assert_eq!(failures(&harness), 0);
    let memory = &harness.broker.memory;
    assert_eq!((memory.windows, memory.volatile), (0, 0));
}

/// A read for one that came back passed for one for all before it, too: those were given up for gone.
#[test]
fn what_falls_due_while_another_is_read_is_read_next() {
    for place in PLACES {
        let mut harness = with_messages(place, waiting(), 2, 2);
        let both = harness.delivered();
        harness.reject(&both[1]);
        assert_eq!(after(&mut harness, 50), []);
        harness.reject(&both[0]);
        harness.run();
        harness.tick(harness.now_ms + 50);
        assert_eq!(harness.loads.len(), 1);
        let again = after(&mut harness, 50);
        assert_eq!(again, [("1".to_owned(), 1), ("0".to_owned(), 1)]);
    }
}

#[test]
fn a_new_master_takes_a_wait_without_end() {
    let limits = Limits {
        policies: Policies::for_all(&Settings {
            redelivery_delay_ms: Some(u64::MAX),
            ..Settings::default()
        }),
        ..Limits::default()
    };
    let mut harness = with_messages("q", limits, 1, 1);
    let delivery = only(&mut harness);
    harness.reject(&delivery);
    harness.run();
    harness.fail_over(0);
    assert_eq!(harness.depth("q"), 1);
}

/// ActiveMQ's client refuses what it had too often without asking its application: at once, again and again.
#[test]
fn a_dead_letter_that_is_refused_for_good_rests_and_comes_as_if_it_were_new() {
    let mut harness = with_messages("ActiveMQ.DLQ", Limits::default(), 2, 1);
    let poisoned = only(&mut harness);
    harness.settle_delivery(&poisoned, Disposition::Poisoned, None);
    let next = only(&mut harness);
    assert_eq!(body(&next), "1");
    harness.accept(&next);
    assert_eq!(after(&mut harness, 30_000), []);
    harness.fail_over(0);
    connect(&mut harness);
    subscribe(&mut harness, "ActiveMQ.DLQ", 1);
    assert_eq!(after(&mut harness, 29_999), []);
    assert_eq!(after(&mut harness, 1), [("0".to_owned(), 1)]);
}

const DAY_MS: u64 = 86_400_000;

fn rejected_for(delay_ms: u64) -> Disposition {
    Disposition::RejectedUntil(RetryTime::after(delay_ms))
}

fn take_over(harness: &mut Harness, place: &str) {
    harness.run();
    harness.fail_over(0);
    connect(harness);
    subscribe(harness, place, 3);
}

#[test]
fn a_chosen_delay_replaces_that_of_the_policy_for_one_failure() {
    for (place, delay_ms) in PLACES.into_iter().flat_map(|it| [(it, 10), (it, 5_000)]) {
        let mut harness = with_messages(place, waiting(), 1, 1);
        let first = only(&mut harness);
        harness.settle_delivery(&first, rejected_for(delay_ms), None);
        assert_eq!(after(&mut harness, delay_ms - 1), []);
        assert_eq!(after(&mut harness, 1), [("0".to_owned(), 1)]);
        let second = only(&mut harness);
        harness.reject(&second);
        assert_eq!(after(&mut harness, 299), []);
        assert_eq!(after(&mut harness, 1), [("0".to_owned(), 2)]);
        let last = only(&mut harness);
        harness.settle_delivery(&last, rejected_for(delay_ms), None);
        harness.run();
        assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
    }
}

#[test]
fn a_message_that_is_released_until_a_time_never_fails() {
    for place in PLACES {
        let mut harness = with_messages(place, waiting(), 1, 1);
        for round in 0..5 {
            let delivery = only(&mut harness);
            let time = RetryTime::at(harness.now_ms + 1_000);
            harness.settle_delivery(&delivery, Disposition::ReleasedUntil(time), None);
            // A new master marks whatever its predecessor may have delivered.
            let fails_over = round >= 3;
            if fails_over {
                take_over(&mut harness, place);
            }
            assert_eq!(after(&mut harness, 999), []);
            let expected = ("0".to_owned(), fails_over.into());
            assert_eq!(after(&mut harness, 1), [expected]);
        }
        let delivery = only(&mut harness);
        let past = RetryTime::at(harness.now_ms - 1);
        harness.settle_delivery(&delivery, Disposition::RejectedUntil(past), None);
        let last = only(&mut harness);
        harness.accept(&last);
        harness.run();
        assert_eq!(failures(&harness), 0);
    }
}

/// The first four messages wait in memory, and the others are parked. Later ones are due earlier.
#[test]
fn chosen_delays_end_in_their_own_order_and_at_the_longest_delay() {
    let delays = [u64::MAX, 30, 7_200_000, 10, 2 * DAY_MS, 3_600_000, 20];
    for (place, fails_over) in PLACES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let limits = Limits {
            failed_max: 4,
            ..Limits::default()
        };
        let mut harness = with_messages(place, limits, 7, 7);
        let start_ms = harness.now_ms;
        for (delivery, delay_ms) in harness.delivered().iter().zip(delays) {
            harness.settle_delivery(delivery, rejected_for(delay_ms), None);
            assert_eq!(after(&mut harness, 0), []);
        }
        assert_eq!(harness.stored(b'e'), 3);
        if fails_over {
            take_over(&mut harness, place);
        }
        for (delay_ms, due) in [
            (10, "3"),
            (20, "6"),
            (30, "1"),
            (3_600_000, "5"),
            (7_200_000, "2"),
            (DAY_MS, "04"),
        ] {
            harness.now_ms = start_ms + delay_ms - 1;
            assert_eq!(after(&mut harness, 0), [], "before {delay_ms}");
            let seen = after(&mut harness, 1);
            assert_eq!(seen.into_iter().map(|it| it.0).collect::<String>(), due);
            for delivery in harness.delivered() {
                harness.accept(&delivery);
            }
            harness.run();
        }
    }
}

#[test]
fn a_chosen_delay_begins_at_the_commit_and_an_abort_discards_it() {
    for (commits, delay_ms) in [(true, 5_000), (false, 100)] {
        let mut harness = with_messages("q", waiting(), 1, 1);
        let delivery = only(&mut harness);
        harness.begin(B, 1);
        harness.settle_delivery(&delivery, rejected_for(5_000), Some(1));
        assert_eq!(after(&mut harness, 6_000), []);
        if commits {
            harness.commit_transaction(B, 1);
        } else {
            harness.abort(B, 1);
        }
        assert_eq!(after(&mut harness, delay_ms - 1), []);
        assert_eq!(after(&mut harness, 1), [("0".to_owned(), 1)]);
    }
}
