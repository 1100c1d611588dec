//! Work just beyond a fixed bound is refused, or finished in further steps.

mod lists;

use replicamq_proto::store::v1::{BodyType, Message};

use super::harness::*;
use super::inspect::begin;
use super::operate::operation;
use crate::admin::{Failure, Request};
use crate::{
    Action, Command, ConnectionId, DestinationKind, EvictionStrategy, Limits, Operation, Pattern,
    Policies, Refusal, Rule, Settings, SlowConsumer, TransactionId, history,
};

impl Harness {
    /// Exactly one refusal has happened, and `status` shows its limit.
    #[track_caller]
    pub(super) fn assert_reached(&mut self, limit: &str) {
        let refusals = std::mem::take(&mut self.refusals);
        assert!(
            matches!(&refusals[..], [Refusal::LimitReached { what, .. }] if what.contains(limit)),
            "{refusals:?}"
        );
        assert!(
            self.broker
                .reached
                .list()
                .iter()
                .any(|it| it.limit.contains(limit))
        );
    }
}

fn numbered(count: u32) -> Vec<String> {
    (0..count).map(|it| it.to_string()).collect()
}

fn fill(harness: &mut Harness, destination: &str, count: u32) {
    for text in numbered(count) {
        harness.send(A, destination, &text);
    }
    harness.run();
}

fn prefetch_all(harness: &mut Harness) {
    harness.subscribe_with(B, 1, "q", |it| it.credit = 65_535);
    harness.run();
}

pub(super) fn drain(harness: &mut Harness) -> Vec<String> {
    let mut bodies = Vec::new();
    while let Some(delivery) = harness.deliveries.pop_front() {
        bodies.push(body(&delivery));
        harness.accept(&delivery);
        harness.run();
    }
    bodies
}

fn holding_one() -> Limits {
    limited(&Settings {
        queue_messages_max: Some(1),
        ..Settings::default()
    })
}

#[test]
fn a_purge_spares_any_number_of_deliveries() {
    let mut harness = Harness::connected(Limits {
        sweep_page_messages: 20_000,
        ..Limits::default()
    });
    harness.subscribe_with(B, 1, "q", |it| it.credit = 10_001);
    fill(&mut harness, "q", 10_005);
    harness.operate(&operation(Action::Delete));
    harness.run();
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (10_001, 10_001));
}

#[test]
fn further_operations_and_requests_are_refused_while_the_others_finish() {
    let mut harness = Harness::connected(Limits::default());
    fill(&mut harness, "q", 1);
    for _ in 0..17 {
        harness.operate(&operation(Action::Delete));
    }
    for _ in 0..1_001 {
        begin(
            &mut harness,
            Request::History(history::Request::LookUp {
                id: "m".to_owned(),
                from: 0,
            }),
        );
    }
    harness.run();
    assert!(matches!(
        harness.operated.pop_last(),
        Some((_, Err(Refusal::LimitReached { .. })))
    ));
    assert_eq!(harness.answered.pop_last().unwrap().1, Err(Failure::Busy));
    assert_eq!(harness.operated.values().flatten().count(), 16);
    assert_eq!(harness.answered.values().flatten().count(), 1_000);
    assert_eq!(harness.broker.reached.list().len(), 2);
}

#[test]
fn a_statistics_query_for_too_many_destinations_gets_no_partial_answer() {
    let mut harness = Harness::connected(Limits::default());
    for name in numbered(20_001) {
        harness.send(A, &format!("/topic/t.{name}"), "");
    }
    prefetch_all(&mut harness);
    let query = message("/topic/ActiveMQ.Statistics.Destination.t.>", "");
    harness.send_with(C, with_header(query, "reply-to", "/queue/q"), |_| {});
    harness.run();
    harness.assert_reached("replies");
    assert_eq!(harness.depth("q"), 0);
}

#[test]
fn long_selectors_lists_and_names_are_refused() {
    let mut harness = Harness::connected(Limits::default());
    let selector = format!(
        "a = '{}'",
        "x".repeat(harness.limits.selector_bytes_max - 5)
    );
    harness.subscribe_with(B, 1, "q", |it| it.selector = Some(selector));
    harness.run();
    harness.assert_reached("length of a selector");
    fill(&mut harness, &numbered(1_001).join(","), 1);
    harness.assert_reached("in one list");
    fill(&mut harness, &"q".repeat(1_025), 1);
    harness.assert_reached("destination's name");
    assert_eq!(harness.stored(b'm'), 0);
}

#[test]
fn more_blocked_producers_than_one_step_admits_all_continue() {
    let mut harness = Harness::connected(limited(&Settings {
        queue_messages_max: Some(200),
        ..Settings::default()
    }));
    fill(&mut harness, "q", 200);
    for (id, text) in (10..).map(ConnectionId).zip(numbered(150)) {
        harness.connect(id, None);
        harness.send(id, "q", &text);
    }
    assert_eq!(harness.waiting.len(), 150);
    assert_eq!(harness.broker.waiting().len(), 100);
    harness.operate(&operation(Action::Delete));
    harness.idle(1);
    prefetch_all(&mut harness);
    assert_eq!(harness.bodies(), numbered(150));
}

#[test]
fn a_send_that_cannot_wait_is_refused_and_the_waiting_ones_arrive() {
    let mut harness = Harness::connected(Limits {
        waiting_bytes_max: 15_000,
        ..holding_one()
    });
    let receipts = [A, A, C].map(|it| harness.send(it, "q", &"x".repeat(10_000)));
    prefetch_all(&mut harness);
    assert_eq!((drain(&mut harness).len(), harness.refusals.len()), (2, 1));
    assert_eq!(
        receipts.map(|it| harness.has_receipt(it)),
        [true, true, false]
    );
}

#[test]
fn more_redeliveries_than_one_tick_handles_keep_their_delay() {
    let delay = Settings {
        redelivery_delay_ms: Some(5_000),
        ..Settings::default()
    };
    let mut harness = Harness::connected(Limits {
        failed_max: 50_000,
        ..limited(&delay)
    });
    prefetch_all(&mut harness);
    fill(&mut harness, "q", 10_001);
    for delivery in harness.delivered() {
        harness.reject(&delivery);
    }
    harness.idle(3);
    assert!(harness.deliveries.is_empty());
    harness.idle(5);
    assert!(harness.bodies() == numbered(10_001));
}

#[test]
fn a_staged_transaction_of_several_pages_stays_in_order() {
    for (count, padding) in [(2_001, 0), (30, 100_000)] {
        let mut harness = Harness::connected(Limits {
            staging_bytes: 1_000,
            ..Limits::default()
        });
        harness.begin(A, 1);
        for text in numbered(count) {
            let padded = with_header(message("q", &text), "padding", &"x".repeat(padding));
            harness.send_with(A, padded, |it| it.transaction = Some(TransactionId(1)));
        }
        harness.commit_transaction(A, 1);
        harness.run();
        harness.fail_over(0);
        harness.connect_all();
        prefetch_all(&mut harness);
        assert_eq!(drain(&mut harness), numbered(count));
    }
}

#[test]
fn messages_larger_than_a_page_are_browsed_and_expire() {
    let mut harness = Harness::connected(Limits {
        browse_page_bytes: 1,
        sweep_page_bytes: 1,
        ..Limits::default()
    });
    for text in numbered(5) {
        harness.send_with(
            A,
            Message {
                expires_ms: 2_000,
                ..message("q", &text)
            },
            |_| {},
        );
    }
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe_with(B, 1, "q", |it| it.browse = true);
    harness.run();
    assert_eq!(harness.bodies(), numbered(5));
    harness.idle(30);
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 5));
}

#[test]
fn more_broken_connections_than_are_remembered_lose_no_message() {
    let mut harness = Harness::connected(Limits {
        connections_max: 30_000,
        ..Limits::default()
    });
    for (id, queue) in (10..).map(ConnectionId).zip(numbered(20_001)) {
        harness.connect(id, None);
        harness.subscribe(id, 1, &queue);
        fill(&mut harness, &queue, 1);
        assert_eq!(harness.bodies(), ["0"]);
        harness.step(id, Command::Lost);
    }
    harness.idle(1);
    assert_eq!(harness.stored(b'm'), 20_001);
    harness.subscribe(B, 1, "0");
    harness.idle(5);
    assert_eq!(harness.bodies(), ["0"]);
}

#[test]
fn spans_beyond_their_bound_are_dropped_and_their_messages_kept() {
    let parent = format!("00-{}-{}-01", "1".repeat(32), "2".repeat(16));
    for (is_stalled, bound) in [(true, 32), (false, 32_768)] {
        let mut harness = Harness::connected(Limits {
            traces: true,
            ..Limits::default()
        });
        harness.broker.take_spans(is_stalled);
        for _ in 0..=bound {
            harness.send_with(
                A,
                with_header(message("q", ""), "traceparent", &parent),
                |_| {},
            );
            harness.run();
        }
        assert_eq!(
            (
                harness.broker.take_spans(is_stalled).len(),
                harness.stored(b'm')
            ),
            (bound, bound + 1)
        );
    }
}

#[test]
fn selector_terms_that_are_too_long_to_index_still_match() {
    let mut harness = Harness::connected(Limits::default());
    for length in 500..525 {
        let selector = format!("a = '{}'", "x".repeat(length));
        harness.subscribe_with(B, length as u64, "/topic/t", |it| {
            it.selector = Some(selector);
        });
    }
    for length in [511, 512] {
        harness.send_with(
            A,
            with_header(message("/topic/t", ""), "a", &"x".repeat(length)),
            |_| {},
        );
    }
    harness.run();
    assert!(
        harness
            .delivered()
            .iter()
            .map(|it| it.subscription.0)
            .eq([511, 512])
    );
}

#[test]
fn a_large_excess_is_evicted_in_steps_down_to_the_pending_limit_and_no_further() {
    for strategy in [EvictionStrategy::Oldest, EvictionStrategy::LowestPriority] {
        let mut harness = Harness::connected(limited(&Settings {
            pending_messages_max: Some(1_001),
            pending_eviction: Some(strategy),
            ..Settings::default()
        }));
        harness.subscribe_with(B, 1, "/topic/t", |it| it.credit = 1);
        harness.begin(A, 1);
        for text in numbered(2_100) {
            harness.send_with(A, message("/topic/t", &text), |it| {
                it.transaction = Some(TransactionId(1));
            });
        }
        harness.commit_transaction(A, 1);
        harness.idle(25);
        assert_eq!(drain(&mut harness)[1..], numbered(2_100)[1_099..]);
    }
}

#[test]
fn a_stalled_consumer_is_aborted_once_the_delivery_is_among_its_oldest_thousand() {
    let rule = Rule {
        kind: DestinationKind::Queue,
        pattern: Pattern::parse("q.strict").unwrap(),
        settings: Settings {
            abort_slow_after_ms: Some(1_000),
            abort_slow_when: Some(SlowConsumer::Stalled),
            ..Settings::default()
        },
    };
    let mut harness = Harness::connected(Limits {
        policies: Policies::new(vec![rule]),
        ..Limits::default()
    });
    harness.subscribe_with(B, 1, "q.*", |it| it.credit = 2_000);
    fill(&mut harness, "q.lenient", 1_000);
    fill(&mut harness, "q.strict", 1);
    harness.idle(5);
    assert_eq!(harness.refusals, []);
    let oldest = harness.delivered().remove(0);
    harness.accept(&oldest);
    harness.idle(5);
    assert_eq!((harness.refusals.len(), harness.stored(b'm')), (1, 1_000));
}

#[test]
fn more_bodies_than_are_collected_at_a_commit_go_with_the_next_tick() {
    let mut harness = Harness::connected(Limits::default());
    let mut large = message(&numbered(20).join(","), &"x".repeat(300_000));
    large.set_body_type(BodyType::Bytes);
    for _ in 0..65 {
        harness.send_with(A, large.clone(), |_| {});
        harness.run();
    }
    for queue in numbered(20) {
        assert_eq!(harness.stored(b'b'), 65);
        harness.operate(&Operation {
            queue,
            ..operation(Action::Delete)
        });
        harness.run();
    }
    harness.idle(2);
    assert_eq!(harness.stored(b'b'), 0);
}
