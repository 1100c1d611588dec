//! The recount of a store that has lost keys, or has earlier values for them.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::body::content;
use super::harness::*;
use crate::keyspace::body::CHUNK_KIND;
use crate::keyspace::message::Log;
use crate::{
    BodyStep, Command, DestinationKind, Limits, Recount, RecountStep, Schedule, TransactionId,
    XaStep, Xid, body_id,
};

type Store = BTreeMap<Bytes, Bytes>;

const SALVAGE: Option<&[u8]> = Some(b"id");

impl Harness {
    /// Begins a mastership that ends after `batches_max` batches of its recount. Returns the lines for the log.
    fn recount(&mut self, salvage: Option<&[u8]>, batches_max: usize) -> Vec<String> {
        let (mut recount, mut notes, mut batches) = (Recount::new(salvage), Vec::new(), 0);
        loop {
            match recount.next_step() {
                RecountStep::Read(request) => {
                    let pairs_max = request.pairs_max.min(3);
                    let (pairs, more) = self.read(&crate::LoadRequest {
                        pairs_max,
                        ..request
                    });
                    recount.loaded(pairs, more);
                    notes.extend(recount.take_notes().iter().map(ToString::to_string));
                }
                RecountStep::Write(_) if batches == batches_max => return notes,
                RecountStep::Write(batch) => {
                    self.apply(batch);
                    batches += 1;
                }
                RecountStep::Done(losses) => {
                    self.fail_over(0);
                    losses.count_in(&mut self.broker);
                    self.connect_all();
                    return notes;
                }
            }
        }
    }

    fn lose(&mut self, is_lost: impl Fn(&[u8]) -> bool) {
        self.run();
        self.store.retain(|key, _| !is_lost(key));
    }

    /// Accepts everything that arrives, and checks each large body.
    fn accept_and_check_all(&mut self) -> Vec<String> {
        let mut bodies = Vec::new();
        self.run();
        while let Some(delivery) = self.deliveries.pop_front() {
            if delivery.message.external_body.is_some() {
                assert!(self.download(&delivery) == content());
            }
            bodies.push(body(&delivery));
            self.accept(&delivery);
            self.run();
        }
        bodies
    }

    fn consume_queue(&mut self, name: &str) -> Vec<String> {
        self.subscribe(B, 1, name);
        let bodies = self.accept_and_check_all();
        self.unsubscribe(B, 1);
        bodies
    }

    fn send_numbers(&mut self, to: &str, count: usize) {
        for number in 0..count {
            self.send(A, to, &number.to_string());
        }
    }

    fn leave_durable(&mut self) {
        self.connect_durable("/topic/t");
        self.step(D, Command::Disconnect);
    }

    fn durable_depth(&self) -> Option<u64> {
        let status = self
            .broker
            .durable_by_name(&("d".to_owned(), "d".to_owned()));
        status.map(|it| it.depth)
    }

    fn losses(&self) -> Vec<(&'static str, u64)> {
        let counted = self.broker.discarded().iter().filter(|it| it.count > 0);
        counted.map(|it| (it.reason.name(), it.count)).collect()
    }
}

pub(super) fn lose_two_messages(harness: &mut Harness) {
    harness.send_numbers("/queue/q", 4);
    let lost = [1, 2].map(|sequence| Log::Queue(0).key(sequence));
    harness.lose(|key| lost.iter().any(|it| it == key));
    harness.recount(SALVAGE, usize::MAX);
}

pub(super) fn lose_two_bodies(harness: &mut Harness) {
    for _ in 0..2 {
        harness.send_large("/queue/q", |_| {});
    }
    harness.lose(|key| key[0] == CHUNK_KIND);
    harness.recount(SALVAGE, usize::MAX);
}

fn assert_noted(notes: &[String], text: &str) {
    assert!(notes.iter().any(|it| it.contains(text)), "{notes:#?}");
}

#[test]
fn a_queue_gets_its_true_depth_and_reports_its_loss_once() {
    let mut harness = Harness::connected(Limits::default());
    harness.send_numbers("/queue/q", 4);
    harness.send_large("/queue/q", |_| {});
    harness.send(A, "/queue/q", "last");
    harness.run();
    let chunk = harness.store.keys().filter(|it| it[0] == CHUNK_KIND).nth(1);
    let chunk = chunk.unwrap().clone();
    let lost = [1, 2].map(|sequence| Log::Queue(0).key(sequence));
    harness.lose(|key| key == chunk || lost.iter().any(|it| it == key));

    let notes = harness.recount(SALVAGE, usize::MAX);
    assert_noted(
        &notes,
        "/queue/q has lost 3 message(s), 1 of them because the body is missing, and has 3 left",
    );
    assert_eq!(harness.losses(), [("lost", 2), ("body_lost", 1)]);
    assert_eq!(harness.recount(SALVAGE, 0), [""; 0]);
    assert_eq!(harness.depth("q"), 3);
    assert_eq!(harness.consume_queue("q"), ["0", "3", "last"]);
    assert_eq!((harness.depth("q"), harness.chunks_left()), (0, 0));
    assert_noted(&harness.recount(Some(b"another"), usize::MAX), "agree");
}

#[test]
fn destinations_and_references_are_restored_from_their_messages() {
    let mut harness = Harness::connected(Limits::default());
    harness.leave_durable();
    for to in ["/queue/q", "/topic/t"] {
        harness.send_numbers(to, 2);
        harness.send_large(to, |_| {});
    }
    harness.lose(|key| b"qTrB".contains(&key[0]));
    let notes = harness.recount(SALVAGE, usize::MAX);
    assert_noted(&notes, "/queue/q was restored from its messages");
    assert_noted(&notes, "/topic/t was restored from its messages");
    assert_eq!(harness.chunks_left(), 6);
    assert_eq!(harness.consume_queue("q"), ["0", "1", ""]);
    harness.connect_durable("/topic/t");
    assert_eq!(harness.accept_and_check_all(), ["0", "1", ""]);
}

#[test]
fn a_durable_subscription_gets_its_true_depth_without_its_marks() {
    let mut harness = Harness::connected(Limits::default());
    harness.connect_durable("/topic/t");
    harness.send_numbers("/topic/t", 3);
    harness.run();
    let second = harness.delivered().remove(1);
    harness.accept(&second);
    harness.lose(|key| key[0] == crate::keyspace::mark::KIND);
    harness.recount(SALVAGE, usize::MAX);
    assert_eq!(harness.durable_depth(), Some(2));
}

#[test]
fn a_send_that_was_lost_can_be_repeated() {
    let mut harness = Harness::connected(Limits::default());
    let send = |harness: &mut Harness| {
        harness.send_with(A, message("/queue/q", "once"), |send| {
            send.duplicate_key = Some("key".into());
        });
    };
    send(&mut harness);
    harness.lose(|key| key[0] == b'm');
    harness.recount(SALVAGE, usize::MAX);
    send(&mut harness);
    assert_eq!(harness.consume_queue("q"), ["once"]);
}

#[test]
fn a_missing_chunk_makes_the_next_master_recount() {
    let mut harness = Harness::connected(Limits::default());
    harness.send_large("/queue/q", |_| {});
    harness.lose(|key| key[0] == CHUNK_KIND);
    harness.subscribe(B, 1, "q");
    harness.run();
    let delivery = harness.delivered().remove(0);
    let body = body_id(delivery.message.external_body.as_ref().unwrap());
    harness.step(B, Command::Body(BodyStep::Read { body, index: 0 }));
    harness.run();
    assert_noted(&harness.recount(None, usize::MAX), "/queue/q has lost 1");
    assert_eq!(harness.recount(None, 0), [""; 0]);
}

#[test]
fn a_store_of_a_later_release_is_not_changed() {
    let mut harness = Harness::connected(Limits::default());
    harness.store.insert("V".into(), vec![0, 0, 1, 0].into());
    let mut recount = Recount::new(SALVAGE);
    while let RecountStep::Read(request) = recount.next_step() {
        let (pairs, more) = harness.read(&request);
        recount.loaded(pairs, more);
        assert!(!recount.has_batch());
    }
}

fn xid() -> Xid {
    Xid::new(1, b"x", b"").unwrap()
}

/// Uses most kinds of record. Returns the store after each round, the last one being the present.
fn history_of_a_store() -> Vec<Store> {
    let mut harness = Harness::connected(Limits::default());
    let mut stores = vec![Store::new()];
    harness.leave_durable();
    for round in 0..3 {
        for to in ["/queue/q", "/queue/r", "/topic/t"] {
            harness.send_numbers(to, 4);
        }
        harness.send_large(["/queue/q", "/topic/t", "/queue/q"][round], |send| {
            send.schedule = (round == 2).then(|| Schedule {
                delay_ms: 5_000,
                ..Schedule::default()
            });
        });
        harness.run();
        stores.push(harness.store.clone());
        match round {
            0 => {
                harness.connect_durable("/topic/t");
                harness.run();
                for delivery in harness.delivered().iter().step_by(2) {
                    harness.accept(delivery);
                }
                harness.step(D, Command::Disconnect);
                harness.consume_queue("r");
                let address = "/queue/r".to_owned();
                harness.step(
                    A,
                    Command::Delete {
                        address,
                        receipt: None,
                    },
                );
            }
            1 => super::mqtt::leave_a_session_with_a_message(&mut harness),
            _ => {
                harness.xa_step(A, xid(), XaStep::Start(TransactionId(1)));
                harness.send_large("/queue/r", |it| it.transaction = Some(TransactionId(1)));
                harness.subscribe(A, 1, "q");
                harness.run();
                let delivery = harness.delivered().remove(1);
                harness.settle_delivery(&delivery, crate::Disposition::Accepted, Some(1));
                harness.xa_step(A, xid(), XaStep::Prepare);
            }
        }
        harness.run();
        stores.push(harness.store.clone());
    }
    assert_eq!(harness.refusals, []);
    stores
}

/// A table that is dropped covers a range of keys, and uncovers what the earlier tables have there.
fn damaged(stores: &[Store], tables: &[(usize, usize, usize)]) -> Store {
    let keys: std::collections::BTreeSet<_> = stores.iter().flat_map(Store::keys).collect();
    let mut store = stores.last().unwrap().clone();
    for &(first, length, age) in tables {
        for &key in keys.iter().skip(first % keys.len()).take(length) {
            match stores[age % stores.len()].get(key) {
                Some(value) => store.insert(key.clone(), value.clone()),
                None => store.remove(key),
            };
        }
    }
    store
}

fn assert_usable(harness: &mut Harness) {
    for xid in harness.recover(A) {
        harness.xa_step(A, xid, XaStep::Commit { one_phase: false });
    }
    for now_ms in [10_000, 11_000] {
        harness.tick(now_ms);
        harness.run();
    }
    assert_eq!(harness.broker.totals().scheduled, 0);
    let all = harness.broker.destinations().into_iter();
    let queues = all.filter(|it| it.kind == DestinationKind::Queue);
    for queue in queues.filter(|it| it.name.len() == 1 || it.name.starts_with("salvaged.")) {
        harness.send(A, &queue.name, "new");
        let bodies = harness.consume_queue(&queue.name);
        assert_eq!(bodies.len() as u64, queue.depth + 1, "{}", queue.name);
        assert_eq!(bodies.last().unwrap(), "new");
        assert_eq!(harness.depth(&queue.name), 0);
    }
    let depth = harness.durable_depth().unwrap_or(0);
    harness.connect_durable("/topic/t");
    harness.send(A, "/topic/t", "new");
    assert_eq!(harness.accept_and_check_all().len() as u64, depth + 1);
    assert_eq!(harness.durable_depth(), Some(0));
    assert_eq!(harness.refusals, []);
    harness.recount(None, 0);
}

#[test]
fn every_destination_works_whatever_a_salvage_drops_and_wherever_a_recount_ends() {
    let stores = history_of_a_store();
    let tables = prop::collection::vec((0..1_000_usize, 1..25_usize, 0..6_usize), 0..4);
    // PROPTEST_CASES asks for more.
    let config = ProptestConfig::with_cases(ProptestConfig::default().cases / 4);
    proptest!(config, |(tables in tables, batches in 0..30_usize)| {
        let mut harness = Harness::with(Limits::default());
        harness.run();
        harness.store = damaged(&stores, &tables);
        harness.recount(SALVAGE, batches);
        harness.run();
        harness.recount(SALVAGE, usize::MAX);
        assert_usable(&mut harness);
    });
}
