//! Scheduled messages reach a destination in the order of their due times, also when they have to wait for it.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use replicamq_proto::store::v1::Message;

use super::harness::*;
use crate::state::agenda::overdue::DESTINATIONS_MAX;
use crate::{Limits, Schedule, Settings, TransactionId};

const DELAY_MS: u64 = 200;
const QUEUES: [&str; 2] = ["a", "b"];

fn with_queue_limit(messages: u64) -> Harness {
    Harness::connected(Limits {
        staging_bytes: 1_000,
        schedule_page_messages: 3,
        ..limited(&Settings {
            queue_messages_max: Some(messages),
            ..Settings::default()
        })
    })
}

fn schedule(harness: &mut Harness, message: Message, transaction: Option<u64>) {
    harness.send_with(A, message, |send| {
        send.transaction = transaction.map(TransactionId);
        send.schedule = Some(Schedule {
            delay_ms: DELAY_MS,
            ..Schedule::default()
        });
    });
}

fn pass(harness: &mut Harness, ms: u64) {
    for _ in 0..ms / 50 {
        harness.tick(harness.now_ms + 50);
        harness.run();
    }
}

/// Acknowledges the deliveries, and returns their bodies.
fn consume(harness: &mut Harness) -> Vec<String> {
    let deliveries = harness.delivered();
    for delivery in &deliveries {
        harness.accept(delivery);
    }
    deliveries.iter().map(body).collect()
}

fn subscribe_to_all(harness: &mut Harness) {
    for (number, queue) in (1..).zip(QUEUES) {
        harness.subscribe_with(B, number, queue, |subscribe| subscribe.credit = 10_000);
    }
}

#[test]
fn a_full_queue_delays_only_its_own_jobs_and_gets_them_as_it_drains() {
    let mut harness = with_queue_limit(1);
    harness.begin(A, 1);
    schedule(&mut harness, message("c", "committed late"), Some(1));
    for number in 0..10 {
        schedule(&mut harness, message("a", &number.to_string()), None);
        pass(&mut harness, 50);
    }
    schedule(&mut harness, message("b", "other"), None);
    pass(&mut harness, 300);
    harness.commit_transaction(A, 1);
    pass(&mut harness, 150);
    assert_eq!(["a", "b", "c"].map(|queue| harness.depth(queue)), [1; 3]);
    let batches = harness.batches;
    pass(&mut harness, 40_000);
    assert_eq!(harness.batches, batches, "waiting writes nothing");
    harness.subscribe(B, 1, "a");
    for number in 0..10 {
        pass(&mut harness, 100);
        assert_eq!(consume(&mut harness), [number.to_string()]);
    }
}

/// Each step is an action and a queue. Commits and reads complete late, as on a database.
fn check_order(queue_limit: u64, steps: &[(u8, usize)]) {
    let mut harness = with_queue_limit(queue_limit);
    subscribe_to_all(&mut harness);
    let (mut sent, mut received) = (Vec::new(), Vec::new());
    for (number, &(action, queue)) in (1..).zip(steps) {
        let queue = QUEUES[queue];
        match action {
            0..8 => {
                let text = format!("{queue}{number}");
                schedule(&mut harness, message(queue, &text), None);
                sent.push(text);
            }
            8..16 => harness.tick(harness.now_ms + 50),
            16..24 => _ = harness.seal(),
            24..32 => _ = harness.commit_one(),
            32..42 => _ = harness.load_one(),
            42..44 => received.extend(consume(&mut harness)),
            44 if !harness.waiting.contains_key(&C) => {
                harness.begin(C, number);
                for _ in 0..20 {
                    harness.send_with(C, message(queue, ""), |send| {
                        send.transaction = Some(TransactionId(number));
                    });
                }
                harness.commit_transaction(C, number);
            }
            45 if number % 4 == 0 => {
                harness.fail_over(usize::from(u8::MAX));
                harness.connect_all();
                subscribe_to_all(&mut harness);
            }
            _ => {}
        }
    }
    for _ in 0..600 {
        pass(&mut harness, 50);
        received.extend(consume(&mut harness));
    }
    received.retain(|text| !text.is_empty());
    for texts in [&mut sent, &mut received] {
        texts.sort_by_key(|text| text.chars().next());
    }
    assert_eq!(received, sent);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 0,
        ..ProptestConfig::default()
    })]

    #[test]
    fn equal_delays_keep_their_order_beside_large_transactions(
        steps in prop::collection::vec((0..46_u8, 0..2_usize), 400),
    ) {
        check_order(0, &steps);
    }

    #[test]
    fn equal_delays_keep_their_order_at_full_queues(
        steps in prop::collection::vec((0..46_u8, 0..2_usize), 400),
    ) {
        check_order(2, &steps);
    }
}

#[test]
fn a_burst_lets_other_destinations_go_first_and_reads_no_deleted_job() {
    let mut harness = Harness::connected(Limits::default());
    subscribe_to_all(&mut harness);
    let mut sent: Vec<String> = (0..3_000).map(|it| it.to_string()).collect();
    for text in &sent {
        schedule(&mut harness, message("a", text), None);
    }
    schedule(&mut harness, message("b", "other"), None);
    harness.run();
    harness.tick(harness.now_ms + DELAY_MS);
    let mut starts = std::collections::BTreeSet::new();
    while harness.seal() || harness.commit_one() || harness.load_one() {
        starts.extend(
            harness
                .loads
                .iter()
                .map(|(it, _)| it.from.clone())
                .filter(|it| it[0] == b's'),
        );
    }
    assert!(starts.len() > 5, "{starts:?}");
    pass(&mut harness, 200);
    let bodies = harness.bodies();
    let other = bodies.iter().position(|it| it == "other").unwrap();
    assert!(other < 100, "{other}");
    sent.insert(other, "other".to_owned());
    assert_eq!(bodies, sent);
}

#[test]
fn the_order_holds_beyond_the_limit_on_full_destinations() {
    let mut harness = with_queue_limit(1);
    for number in 0..2 * DESTINATIONS_MAX {
        schedule(
            &mut harness,
            message(&format!("full{}", number / 2), ""),
            None,
        );
    }
    for number in 0..6 {
        schedule(&mut harness, message("a", &number.to_string()), None);
        pass(&mut harness, 700);
    }
    assert!(
        harness.broker.totals().reached_limits[0]
            .limit
            .contains("scheduled")
    );
    harness.subscribe(B, 1, "a");
    let bodies = (0..40).flat_map(|_| {
        pass(&mut harness, 500);
        consume(&mut harness)
    });
    assert_eq!(bodies.collect::<String>(), "012345");
}
