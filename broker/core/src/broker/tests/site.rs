//! Write stamps, the search for unreplicated messages, and forced promotions.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use prost::Message as _;
use replicamq_proto::store::v1::Batch;

use super::harness::*;
use super::inspect::ask;
use crate::admin::{Destination, Request};
use crate::keyspace::{schedule, stamp};
use crate::unreplicated::{Found, Unreplicated};
use crate::{
    Boot, Broker, DestinationKind, Limits, Repeat, Schedule, TransactionId, XaStep, Xid, site,
};

impl Harness {
    /// The state that a standby site records if it is promoted at the current commit position.
    pub(super) fn fork_point(&self) -> Bytes {
        self.store.get(site::STAMP_KEY).cloned().unwrap_or_default()
    }

    pub(super) fn pair(&mut self) -> Bytes {
        self.broker.stamp_writes();
        self.run();
        self.fork_point()
    }

    pub(super) fn promote_by_force(&mut self) {
        let ops = site::forced_promotion_ops();
        self.apply(Batch { ops }.encode_to_vec().into());
        self.fail_over(0);
    }

    /// Each message as `TARGET:BODY`.
    pub(super) fn unreplicated(&self, fork_point: &[u8]) -> Vec<String> {
        let mut boot = Boot::new(Limits::default());
        for (from, to) in Broker::boot_ranges() {
            let pairs = self.store.range(from..to);
            let pairs = pairs.map(|(key, value)| (key.clone(), value.clone()));
            boot.add(pairs.collect()).unwrap();
        }
        let mut search = Unreplicated::new(boot.finish(1).unwrap(), fork_point);
        let mut found = Vec::new();
        while let Some((from, to)) = search.next_range() {
            for (key, value) in self.store.range(from..to) {
                found.extend(search.visit(key, value).unwrap());
            }
        }
        let describe = |Found { target, entry }| {
            let body = entry.unwrap_or_default().message.unwrap_or_default().body;
            let body = str::from_utf8(&body).unwrap();
            format!("{}{}:{body}", target.client_id, target.name)
        };
        found.into_iter().map(describe).collect()
    }

    fn send_transacted(&mut self, to: &str, body: &str) {
        self.send_with(A, message(to, body), |send| {
            send.transaction = Some(TransactionId(1));
        });
    }

    fn send_repeating(&mut self, body: &str) {
        let schedule = Schedule {
            delay_ms: 100,
            period_ms: 100,
            repeat: Repeat::Forever,
            ..Schedule::default()
        };
        self.send_with(A, message("/topic/t", body), |send| {
            send.schedule = Some(schedule);
        });
        self.run();
    }
}

#[derive(Debug, Clone)]
enum Event {
    Send(&'static str),
    Delete(&'static str),
    Seal,
    Commit,
    Pair,
    FailOver(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => prop::sample::select(&["a", "b", "/topic/t"][..]).prop_map(Event::Send),
        2 => prop::sample::select(&["a", "b"][..]).prop_map(Event::Delete),
        4 => Just(Event::Seal),
        4 => Just(Event::Commit),
        1 => Just(Event::Pair),
        2 => (0..3_usize).prop_map(Event::FailOver),
    ]
}

/// Reads the bodies without the code under test.
fn stored_bodies(harness: &Harness) -> BTreeSet<String> {
    let messages = harness
        .store
        .iter()
        .filter(|(key, _)| b"mt".contains(&key[0]));
    let messages = messages.map(|(_, value)| crate::keyspace::message::parse_value(value.clone()));
    messages
        .map(|message| String::from_utf8(message.unwrap().body.into()).unwrap())
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(48), ..ProptestConfig::default() })]

    /// A deletion and a failover make the next queue reuse a number and its sequences.
    #[test]
    fn the_search_finds_exactly_the_messages_that_an_earlier_state_lacks(events in prop::collection::vec(event(), 40)) {
        let mut harness = Harness::connected(Limits::default());
        harness.connect_durable("/topic/t");
        harness.run();
        let mut copies = BTreeSet::new();
        for (number, event) in events.into_iter().enumerate() {
            match event {
                Event::Send(to) => _ = harness.send(A, to, &number.to_string()),
                Event::Delete(name) => {
                    let queue = Destination { kind: DestinationKind::Queue, name: name.to_owned() };
                    drop(ask(&mut harness, Request::Delete(queue)));
                }
                Event::Seal => _ = harness.seal(),
                Event::Commit => _ = harness.commit_one(),
                Event::Pair => harness.broker.stamp_writes(),
                Event::FailOver(survivors) => {
                    harness.fail_over(survivors);
                    harness.connect_all();
                }
            }
            copies.insert((harness.fork_point(), stored_bodies(&harness)));
        }
        for (fork_point, copied) in copies {
            let found = harness.unreplicated(&fork_point);
            let mut found: Vec<_> = found.iter().map(|one| one.split_once(':').unwrap().1).collect();
            found.sort_unstable();
            let all = stored_bodies(&harness).into_iter();
            let expected: Vec<_> = all.filter(|one| fork_point.is_empty() || !copied.contains(one)).collect();
            prop_assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_corrupt_stamp_record_is_refused_or_continued(numbers: (u64, u64, u64, u32), length in 0..60_usize) {
        let (stamp, next_job, epoch, packet_id_offset) = numbers;
        let mut value = stamp::Record { stamp, next_job, epoch, packet_id_offset }.encode_to_vec();
        value.truncate(length);
        let pair = (Bytes::from_static(site::STAMP_KEY), Bytes::from(value));
        if Boot::new(Limits::default()).add(vec![pair.clone()]).is_err() {
            prop_assert!(site::is_unreplicated(b"", &pair.1));
            return Ok(());
        }
        let mut harness = Harness::with(Limits::default());
        harness.store.extend([pair.clone()]);
        harness.promote_by_force();
        harness.connect_all();
        harness.send(A, "q", "new");
        harness.run();
        prop_assert_eq!(harness.unreplicated(&pair.1), ["q:new"]);
    }
}

#[test]
fn stamps_do_not_count_toward_the_size_of_a_queue() {
    let sizes = [false, true].map(|is_paired| {
        let mut harness = Harness::connected(Limits::default());
        if is_paired {
            harness.pair();
        }
        harness.send(A, "q", "1");
        harness.send(A, "q", "2");
        harness.fail_over(1);
        harness.connect_all();
        harness.subscribe(B, 1, "q");
        harness.run();
        let first = harness.delivered().remove(0);
        harness.accept(&first);
        harness.run();
        harness.broker.flow.stored_bytes
    });
    assert_eq!(sizes[0], sizes[1]);
}

#[test]
fn stamps_keep_rising_after_a_loss_of_committed_batches() {
    let mut harness = Harness::connected(Limits::default());
    harness.pair();
    let earlier = harness.store.clone();
    harness.send(A, "q", "copied, then lost");
    harness.run();
    let fork_point = harness.fork_point();
    harness.store = earlier;
    harness.fail_over(0);
    harness.connect_all();
    harness.send(A, "q", "new");
    harness.run();
    assert_eq!(harness.unreplicated(&fork_point), ["q:new"]);
}

#[test]
fn a_replicated_job_is_not_exported_because_it_repeated() {
    let mut harness = Harness::connected(Limits::default());
    harness.pair();
    harness.send_repeating("old");
    let fork_point = harness.fork_point();
    harness.send_repeating("new");
    harness.tick(harness.now_ms + 150);
    harness.run();
    assert_eq!(harness.unreplicated(&fork_point), [":new"]);
}

#[test]
fn a_forced_promotion_skips_job_numbers_once() {
    let mut harness = Harness::with(Limits::default());
    harness.promote_by_force();
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    harness.send_repeating("new");
    assert!(harness.store.contains_key(&schedule::Job::key(1 << 32)[..]));
}

#[test]
fn a_large_commit_is_found_in_order_at_every_step_of_its_publication() {
    let mut harness = Harness::connected(Limits {
        staging_bytes: 1,
        ..Limits::default()
    });
    harness.connect_durable("/topic/t");
    harness.begin(A, 1);
    let mut expected: Vec<_> = (0..2_100).map(|number| format!("q:{number}")).collect();
    for one in &expected {
        harness.send_transacted("q", &one[2..]);
    }
    harness.send_transacted("/topic/t", "last");
    expected.push("dd:last".to_owned());
    let fork_point = harness.pair();
    assert_eq!(harness.unreplicated(&[]), [""; 0]);
    harness.commit_transaction(A, 1);
    while harness.seal() && harness.commit_one() {
        assert_eq!(harness.unreplicated(&fork_point), expected);
        harness.load_one();
    }
    assert_eq!(harness.stored(b'm'), 2_100);
}

#[test]
fn the_sends_of_a_branch_that_was_prepared_after_the_fork_are_in_doubt() {
    for staging_bytes in [1, 1 << 20] {
        let mut harness = Harness::connected(Limits {
            staging_bytes,
            ..Limits::default()
        });
        let xid = Xid::new(7, b"global", b"branch").unwrap();
        harness.xa_step(A, xid.clone(), XaStep::Start(TransactionId(1)));
        harness.send_transacted("q", "1");
        harness.send_transacted("/topic/t", "2");
        let fork_point = harness.pair();
        harness.xa_step(A, xid, XaStep::Prepare);
        harness.run();
        assert_eq!(
            harness.unreplicated(&fork_point),
            ["InDoubt.Queue.q:1", "InDoubt.Topic.t:2"]
        );
        assert_eq!(harness.unreplicated(&harness.fork_point()), [""; 0]);
    }
}
