//! Topic subscribers that fall behind: what spills, what is dropped, and when producers block.

mod model;

use std::ops::Range;

use replicamq_proto::store::v1::Message;

use super::body::content;
use super::harness::*;
use crate::keyspace::staged::{KIND, SEND_KIND};
use crate::{
    AcknowledgeMode, Command, ConnectionId, Credit, DestinationKind, DiscardReason, DiskShortage,
    Limits, Pattern, Policies, Receipt, Refusal, Rule, Settings, SlowSubscriber, Subscribe,
    SubscriptionId, TransactionId,
};

const T: &str = "/topic/t";
/// More than the default buffer of 1,000 messages.
const MANY: u32 = 1_200;

const SHORTAGE: DiskShortage = DiskShortage {
    free_bytes_min: 1,
    is_exhausted: false,
};

pub(super) fn blocking(spill_bytes_max: u64) -> Settings {
    Settings {
        slow_subscriber: Some(SlowSubscriber::Block),
        spill_bytes_max: Some(spill_bytes_max),
        ..Settings::default()
    }
}

fn rule(pattern: &str, settings: Settings) -> Rule {
    Rule {
        kind: DestinationKind::Topic,
        pattern: Pattern::parse(pattern).unwrap(),
        settings,
    }
}

/// Settings for the topics that match, with so little memory that a few spilled messages reach the store.
pub(super) fn tight(pattern: &str, settings: Settings) -> Limits {
    Limits {
        volatile_queue_bytes_max: 2_000,
        window_bytes_max: 20_000,
        staging_bytes: 10_000,
        policies: Policies::new(vec![rule(pattern, settings)]),
        ..Limits::default()
    }
}

fn dropping() -> Limits {
    tight(">", Settings::default())
}

fn impatient() -> Settings {
    Settings {
        slow_subscriber_timeout_ms: Some(30_000),
        ..Settings::default()
    }
}

/// A subscribes with a prefetch of 1.
fn subscribed(limits: Limits, to: &str, change: impl FnOnce(&mut Subscribe)) -> Harness {
    let mut harness = Harness::connected(limits);
    harness.subscribe_with(A, 1, to, |subscribe| {
        subscribe.credit = 1;
        change(subscribe);
    });
    harness
}

fn plain(_: &mut Subscribe) {}

fn shared(subscribe: &mut Subscribe) {
    subscribe.shared = Some("s".to_owned());
}

impl Harness {
    /// B sends non-persistent messages.
    fn burst(&mut self, to: &str, numbers: Range<u32>) {
        for number in numbers {
            self.send_with(B, volatile(to, &number.to_string()), |_| {});
        }
        self.run();
    }

    /// C commits persistent messages.
    fn transact(&mut self, to: &str, numbers: Range<u32>) -> Receipt {
        self.begin(C, 1);
        for number in numbers {
            self.send_with(C, message(to, &number.to_string()), |send| {
                send.transaction = Some(TransactionId(1));
            });
        }
        let receipt = self.commit_transaction(C, 1);
        self.run();
        receipt
    }

    fn read_one(&mut self, connection: ConnectionId) -> Option<u32> {
        self.run();
        let index = (self.deliveries.iter()).position(|one| one.connection == connection)?;
        let delivery = self.deliveries.remove(index)?;
        self.accept(&delivery);
        Some(body(&delivery).parse().unwrap())
    }

    fn read_all(&mut self, connection: ConnectionId) -> Vec<u32> {
        std::iter::from_fn(|| self.read_one(connection)).collect()
    }

    pub(super) fn idle(&mut self, seconds: u64) {
        for _ in 0..seconds * 2 {
            self.tick(self.now_ms + 500);
            self.run();
        }
    }

    fn lost(&self, reason: DiscardReason) -> u64 {
        self.broker.discarded()[reason as usize].count
    }

    #[track_caller]
    fn assert_no_spill(&mut self) {
        self.idle(1);
        let log = self.broker.spills.log();
        assert!(log.is_empty());
        assert_eq!(
            (log.index_bytes, log.unwritten_bytes, log.droppable_bytes),
            (0, 0, 0)
        );
        assert_eq!((self.stored(KIND), self.stored(SEND_KIND)), (0, 0));
        assert!(
            self.broker
                .topics
                .iter()
                .all(|(_, it)| it.spilled_bytes == 0)
        );
    }
}

/// The first message, which was delivered at once, and then `rest`.
fn first_and(rest: Range<u32>) -> Vec<u32> {
    std::iter::once(0).chain(rest).collect()
}

#[test]
fn every_kind_of_subscriber_gets_a_whole_burst_and_a_whole_transaction() {
    type Change = fn(&mut Subscribe);
    let kinds: [(&str, Change); 8] = [
        (T, plain),
        (T, shared),
        (T, |it| it.mode = AcknowledgeMode::Auto),
        (T, |it| it.mode = AcknowledgeMode::Cumulative),
        (T, |it| it.selector = Some("absent IS NULL".to_owned())),
        (T, |it| {
            shared(it);
            it.durable = Some("s".to_owned());
        }),
        ("/topic/>", plain),
        ("/topic/t,/topic/u,/queue/q", plain),
    ];
    for settings in [Settings::default(), blocking(0)] {
        for (index, (to, change)) in kinds.into_iter().enumerate() {
            let mut harness = subscribed(tight(">", settings.clone()), to, change);
            harness.burst(T, 0..MANY);
            let receipt = harness.transact(T, MANY..2 * MANY);
            assert!(harness.has_receipt(receipt));
            assert!(harness.broker.spills.log().unwritten_bytes <= 2_000);
            assert_eq!(harness.read_all(A), first_and(1..2 * MANY), "kind {index}");
            harness.assert_no_spill();
        }
    }
}

#[test]
fn a_temporary_topic_follows_the_rule_for_all_topics() {
    let to = "/temp-topic/t";
    for (settings, from) in [(Settings::default(), MANY - 1_000), (blocking(0), 1)] {
        let mut limits = tight(">", Settings::default());
        let temporary = Settings {
            temporary: Some(true),
            ..impatient()
        };
        limits.policies = Policies::new(vec![rule(">", settings), rule(">", temporary)]);
        let mut harness = subscribed(limits, to, plain);
        for number in 0..MANY {
            harness.send(A, to, &number.to_string());
        }
        assert_eq!(harness.lost(DiscardReason::SlowSubscriber), 0);
        harness.idle(40);
        assert_eq!(harness.read_all(A), first_and(from..MANY));
    }
}

#[test]
fn a_backlog_that_fits_in_memory_is_not_written() {
    let mut harness = subscribed(Limits::default(), T, plain);
    harness.run();
    harness.burst(T, 0..5_000);
    assert_eq!(harness.read_all(A), first_and(1..5_000));
    assert_eq!(harness.batches, 1, "only the format is stored");
}

#[test]
fn a_message_is_stored_once_for_all_subscribers() {
    let mut harness = subscribed(tight(">", blocking(0)), T, plain);
    harness.subscribe_with(C, 1, "/topic/>", |it| it.credit = 1);
    harness.burst(T, 0..100);
    assert!((90..100).contains(&harness.stored(SEND_KIND)));
    assert_eq!(harness.read_all(A), first_and(1..100));
    assert_eq!(harness.read_all(C), first_and(1..100));
    harness.assert_no_spill();
}

#[test]
fn by_default_a_paused_subscriber_loses_nothing() {
    for change in [plain, shared] {
        let mut harness = subscribed(dropping(), T, change);
        harness.burst(T, 0..MANY);
        harness.idle(600);
        assert_eq!(harness.read_all(A), first_and(1..MANY));
    }
}

#[test]
fn advisories_have_a_timeout_that_drops_no_other_message() {
    let advisory = "/topic/ActiveMQ.Advisory.Queue";
    for (to, is_dropped) in [
        (advisory.to_owned(), true),
        (format!("{T},{advisory}"), false),
    ] {
        let mut harness = subscribed(dropping(), &to, plain);
        harness.burst(T, 0..2);
        let name = "q".repeat(900);
        for number in 0..5_000 {
            harness.burst(&format!("/queue/{name}{number}"), 0..1);
        }
        harness.idle(25);
        // Dropped advisories are logged, but not counted as discards.
        assert!(harness.notes.is_empty());
        harness.idle(10);
        assert_eq!(harness.notes.len(), usize::from(is_dropped));
    }
}

#[test]
fn with_a_timeout_only_a_subscriber_that_stops_reading_loses_messages() {
    for change in [plain, shared] {
        let mut harness = subscribed(tight(">", impatient()), T, change);
        harness.burst(T, 0..3 * MANY);
        for number in 0..3 {
            harness.idle(25);
            assert_eq!(harness.read_one(A), Some(number));
        }
        assert!(harness.notes.is_empty());
        harness.idle(32);
        assert_eq!(harness.notes.len(), 1);
        assert_eq!(harness.lost(DiscardReason::SlowSubscriber), 2_596);
        assert_eq!(harness.read_one(A), Some(3));
        // It reads again, so it gets the next burst.
        harness.burst(T, 3 * MANY..4 * MANY);
        assert!(harness.read_all(A).into_iter().eq(2_600..4 * MANY));
        harness.assert_no_spill();
    }
}

#[test]
fn a_large_prefetch_and_a_clock_jump_are_not_a_stall() {
    let mut harness = subscribed(tight(">", impatient()), T, |it| it.credit = 4_000);
    harness.burst(T, 0..6_000);
    harness.idle(45);
    harness.tick(harness.now_ms + 3_600_000);
    assert_eq!(harness.lost(DiscardReason::SlowSubscriber), 0);
    harness.idle(6);
    assert_eq!(harness.lost(DiscardReason::SlowSubscriber), 1_000);
}

#[test]
fn the_default_limit_holds_the_largest_transaction_and_no_more() {
    let limits = Limits {
        transaction_sends_max: 2_000,
        transaction_sent_bytes_max: 100_000,
        ..dropping()
    };
    let mut harness = subscribed(limits, T, plain);
    harness.burst(T, 0..1_001);
    harness.transact(T, 1_001..3_001);
    assert_eq!((harness.refusals.len(), harness.notes.len()), (0, 0));
    harness.burst(T, 3_001..4_000);
    let numbers = harness.read_all(A);
    assert_eq!(numbers, first_and(numbers[1]..4_000));
    assert!((2_000..2_200).contains(&numbers.len()));
}

#[test]
fn a_dropping_spill_gives_way_to_producers() {
    let limits = Limits {
        store_bytes_max: 100_000,
        ..dropping()
    };
    let mut harness = subscribed(limits, T, plain);
    harness.burst(T, 0..2_000);
    assert!((250..400).contains(&harness.stored(SEND_KIND)));
    for _ in 0..200 {
        harness.send(C, "/queue/q", "x");
    }
    harness.run();
    assert!(harness.waiting.is_empty() && harness.stored(SEND_KIND) < 170);
    let numbers = harness.read_all(A);
    assert_eq!(numbers, first_and(numbers[1]..2_000));
}

#[test]
fn without_a_usable_store_topics_drop_or_block() {
    for (settings, blocks) in [(Settings::default(), false), (blocking(0), true)] {
        let mut harness = subscribed(tight(">", settings), T, plain);
        harness.broker.set_disk_shortage(Some(SHORTAGE));
        harness.burst(T, 0..MANY);
        assert_eq!(harness.waiting.contains_key(&B), blocks);
        assert_eq!(harness.stored(SEND_KIND), 0);
        assert_eq!(harness.read_all(A) == first_and(1..MANY), blocks);
    }
}

#[test]
fn a_lossless_topic_blocks_producers_at_each_limit() {
    let unlimited = || tight(">", blocking(0));
    let cases = [
        tight(">", blocking(10_000)),
        Limits {
            store_bytes_max: 10_000,
            ..unlimited()
        },
        Limits {
            temp_bytes_max: 10_000,
            ..unlimited()
        },
    ];
    for limits in cases {
        for change in [plain, shared] {
            let mut harness = subscribed(limits.clone(), T, change);
            harness.burst(T, 0..MANY);
            harness.idle(60);
            assert!(harness.waiting.contains_key(&B) && harness.stored(SEND_KIND) < 40);
            assert_eq!(harness.read_all(A), first_and(1..MANY));
            assert_eq!(
                (harness.waiting.len(), harness.broker.stored_bytes()),
                (0, 0)
            );
        }
    }
}

#[test]
fn a_backlog_in_memory_does_not_wait_for_the_disk() {
    let mut harness = subscribed(limited(&blocking(0)), T, plain);
    harness.broker.set_disk_shortage(Some(SHORTAGE));
    harness.burst(T, 0..MANY);
    assert!(harness.waiting.is_empty());
}

#[test]
fn a_commit_waits_for_the_store_but_not_for_a_subscriber() {
    let limits = Limits {
        store_bytes_max: 60_000,
        ..tight(">", blocking(1_000))
    };
    let mut harness = subscribed(limits, T, plain);
    let commits = [0..100, 100..200, 200..300].map(|numbers| harness.transact(T, numbers));
    assert_eq!(
        commits.map(|it| harness.has_receipt(it)),
        [true, true, false]
    );
    assert_eq!(harness.read_all(A), first_and(1..300));
}

#[test]
fn a_subscriber_that_blocks_producers_can_be_cut_off() {
    let settings = Settings {
        abort_slow_after_ms: Some(5_000),
        ..blocking(5_000)
    };
    let mut harness = subscribed(tight(">", settings), T, plain);
    harness.burst(T, 0..100);
    harness.idle(4);
    assert!(harness.waiting.contains_key(&B));
    harness.idle(3);
    assert!(matches!(
        harness.refusals[..],
        [Refusal::TooSlow { dropped: 0, .. }]
    ));
    assert!(harness.waiting.is_empty());
    let lost = [DiscardReason::SubscriberGone, DiscardReason::NoSubscriber];
    assert_eq!(lost.map(|it| harness.lost(it)).iter().sum::<u64>(), 100);
    harness.assert_no_spill();
}

#[test]
fn a_pending_limit_applies_under_both_policies() {
    for settings in [Settings::default(), blocking(0)] {
        for (of_policy, of_client) in [(Some(50), None), (None, Some(50)), (Some(50), Some(70))] {
            let settings = Settings {
                pending_messages_max: of_policy,
                ..settings.clone()
            };
            let mut harness = subscribed(tight(">", settings), T, |it| it.pending_max = of_client);
            harness.burst(T, 0..200);
            assert_eq!(harness.read_all(A), first_and(150..200));
            // After a large commit it applies with a delay.
            harness.transact(T, 0..200);
            assert_eq!(harness.read_all(A), first_and(1..200));
            harness.transact(T, 0..200);
            harness.idle(3);
            assert_eq!(harness.read_all(A), first_and(150..200));
        }
    }
}

#[test]
fn a_pending_limit_counts_from_the_end_of_the_prefetch() {
    let limits = Limits {
        outstanding_bytes_max: 1_000,
        ..dropping()
    };
    let mut harness = subscribed(limits, T, |it| (it.credit, it.pending_max) = (100, Some(5)));
    harness.burst(T, 0..110);
    assert!(harness.deliveries.len() < 10);
    assert_eq!(harness.read_all(A).len(), 105);
}

#[test]
fn a_stalled_wildcard_subscriber_keeps_the_messages_of_lossless_topics() {
    let limits = Limits {
        policies: Policies::new(vec![rule(">", impatient()), rule("kept", blocking(0))]),
        ..dropping()
    };
    let mut harness = subscribed(limits, "/topic/>", plain);
    for number in 0..2 * MANY {
        harness.burst(["/topic/kept", T][number as usize % 2], number..number + 1);
    }
    harness.idle(40);
    let mut expected = first_and(1..2 * MANY);
    expected.retain(|number| number % 2 == 0 || *number > 400);
    assert_eq!(harness.read_all(A), expected);
}

#[test]
fn advisory_topics_never_block() {
    let to = "/topic/ActiveMQ.Advisory.Queue";
    let mut harness = subscribed(tight(">", blocking(1)), to, plain);
    for number in 0..50 {
        harness.burst(&format!("/queue/{number}"), 0..1);
    }
    harness.burst(to, 0..1);
    assert_eq!(
        (harness.waiting.len(), harness.broker.stored_bytes()),
        (0, 0)
    );
}

#[test]
fn priorities_and_expiry_apply_to_spilled_messages() {
    let settings = Settings {
        prioritized: Some(true),
        ..blocking(0)
    };
    let mut harness = subscribed(tight(">", settings), T, plain);
    for number in 0..100 {
        let message = Message {
            priority: number % 10,
            expires_ms: if number > 80 { 1_500 } else { 0 },
            ..volatile(T, &number.to_string())
        };
        harness.send_with(B, message, |_| {});
    }
    harness.idle(1);
    let mut expected = first_and(1..81);
    expected[1..].sort_by_key(|number| 9 - number % 10);
    assert_eq!(harness.read_all(A), expected);
    assert_eq!(harness.lost(DiscardReason::Expired), 19);
}

#[test]
fn a_drain_waits_for_spilled_messages() {
    for change in [plain, shared] {
        let mut harness = subscribed(tight(">", blocking(0)), T, change);
        harness.burst(T, 0..100);
        let receipt = harness.receipt();
        let drain = Command::Credit {
            subscription: SubscriptionId(1),
            credit: Credit::Deliveries(500),
            drained: Some(receipt),
        };
        harness.step(A, drain);
        harness.run();
        assert!(harness.has_receipt(receipt));
        assert_eq!(harness.deliveries.len(), 100);
    }
}

#[test]
fn spilled_large_bodies_are_kept_until_a_new_master_deletes_them() {
    let mut harness = subscribed(tight(">", blocking(0)), T, plain);
    for _ in 0..6 {
        harness.send_large(T, |_| {});
    }
    assert_eq!(harness.chunks_left(), 18);
    for _ in 0..4 {
        let delivery = harness.deliveries.pop_front().unwrap();
        assert!(harness.download(&delivery) == content());
        harness.accept(&delivery);
        harness.chunks_left();
    }
    assert_eq!((harness.chunks_left(), harness.stored(SEND_KIND)), (6, 1));
    harness.restart();
    assert_eq!(harness.chunks_left(), 0);
    assert_eq!(harness.lost(DiscardReason::RolledBack), 0);
    harness.assert_no_spill();
}

#[test]
fn a_spill_of_many_steps_is_delivered_dropped_or_released_completely() {
    const COUNT: u32 = 52_000;
    let spilled = || {
        let mut harness = subscribed(
            Limits {
                volatile_queue_bytes_max: 2_000,
                ..limited(&impatient())
            },
            T,
            plain,
        );
        harness.transact(T, 0..COUNT);
        harness
    };
    let (mut reading, mut stalled, mut leaving) = (spilled(), spilled(), spilled());
    assert!(reading.read_all(A) == first_and(1..COUNT));
    stalled.idle(40);
    assert!(stalled.read_all(A) == first_and(COUNT - 1_000..COUNT));
    leaving.unsubscribe(A, 1);
    for harness in [&mut reading, &mut stalled, &mut leaving] {
        harness.idle(10);
        harness.assert_no_spill();
    }
}
