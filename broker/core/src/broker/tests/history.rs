//! Every finished copy is in history once, and trimming leaves nothing behind.

use std::collections::BTreeSet;

use proptest::prelude::*;
use prost::Message as _;

use super::harness::{A, B, D, Harness, limited, message};
use super::inspect::ask;
use super::operate::operation;
use crate::admin::{Failure, Request, Response};
use crate::history::{self, Change, ENTRY_KIND, Entry, Replay};
use crate::{Action, Command, ConnectionId, Limits, Operation, Settings};

pub(super) const DAY_MS: u64 = 86_400_000;

fn recording() -> Limits {
    let settings = Settings {
        history_ms: Some(DAY_MS),
        dead_letter_expired: Some(false),
        ..Settings::default()
    };
    Limits {
        sweep_page_messages: 3,
        ..limited(&settings)
    }
}

pub(super) fn entries(harness: &Harness) -> Vec<(u64, Entry)> {
    let stored = harness.store.iter().filter(|(key, _)| key[0] == ENTRY_KIND);
    stored
        .map(|(key, value)| {
            (
                u64::from_be_bytes(*key.last_chunk().unwrap()),
                Entry::decode(value.clone()).unwrap(),
            )
        })
        .collect()
}

pub(super) fn pass(harness: &mut Harness, ms: u64) {
    for step_ms in [ms, 2_000, 2_000] {
        harness.run();
        harness.tick(harness.now_ms + step_ms);
    }
    harness.run();
}

pub(super) fn change(harness: &mut Harness, change: Change) -> u64 {
    let positions = entries(harness)
        .iter()
        .map(|(position, _)| *position)
        .collect();
    let (token, mut effects) = (harness.receipt().0, Vec::new());
    harness.broker.request(
        token,
        Request::History(history::Request::Change(positions, change)),
        harness.now_ms,
        &mut effects,
    );
    harness.take(effects);
    token
}

pub(super) fn replay(run: u64) -> Change {
    Change::Replay(Replay {
        queue: "q".to_owned(),
        user: String::new(),
        run,
        again: false,
    })
}

fn with_purged_messages() -> Harness {
    let mut harness = Harness::connected(recording());
    for body in ["a", "b", "c"] {
        harness.send(A, "/queue/q", body);
    }
    harness.operate(&operation(Action::Delete));
    harness.run();
    harness
}

#[test]
fn recording_starts_whatever_format_the_cluster_reports() {
    let mut harness = Harness::connected(recording());
    harness.broker.set_cluster_format(5);
    harness.send(A, "/queue/q", "a");
    harness.operate(&operation(Action::Delete));
    harness.run();
    assert_eq!(entries(&harness).len(), 1);
}

#[test]
fn the_size_limit_applies_without_waiting_for_a_tick() {
    let settings = Settings {
        history_ms: Some(DAY_MS),
        history_bytes_max: Some(4_000),
        ..Settings::default()
    };
    let mut harness = Harness::connected(limited(&settings));
    harness.subscribe(B, 1, "/queue/q");
    for _ in 0..50 {
        harness.send(A, "/queue/q", "body");
        harness.run();
        let delivery = harness.delivered().remove(0);
        harness.accept(&delivery);
        harness.run();
    }
    let counted = entries(&harness).len();
    assert!((1..25).contains(&counted), "{counted}");
    pass(&mut harness, 60_000);
    assert_eq!(entries(&harness).len(), counted);
}

#[test]
fn a_replay_that_a_failover_interrupts_sends_each_entry_once() {
    for survivors in [0, 1] {
        let mut harness = with_purged_messages();
        change(&mut harness, replay(1));
        harness.load_one();
        harness.fail_over(survivors);
        for (run, count) in [(1, 3), (2, 0)] {
            let token = change(&mut harness, replay(run));
            harness.run();
            assert!(
                matches!(&harness.answered[&token], Ok(Response::History(page)) if page.positions.len() == count)
            );
            assert_eq!(harness.depth("q"), 3);
        }
    }
}

#[test]
fn a_concurrent_replay_cannot_restore_erased_entries() {
    let mut harness = with_purged_messages();
    change(&mut harness, Change::Erase);
    let second = change(&mut harness, replay(1));
    harness.run();
    assert_eq!(harness.answered[&second], Err(Failure::Busy));
    assert_eq!(
        (
            harness.stored(b'h'),
            harness.stored(b'l'),
            harness.broker.history_totals().bytes
        ),
        (0, 0, 0)
    );
}

#[test]
fn entries_beyond_one_batch_get_their_bodies_in_the_next() {
    let mut harness = Harness::connected(Limits {
        connection_outstanding_bytes_max: 1 << 30,
        ..recording()
    });
    harness.subscribe(B, 1, "/queue/q");
    for _ in 0..9 {
        harness.send(A, "/queue/q", &"x".repeat(8 << 20));
        harness.run();
    }
    for delivery in harness.delivered() {
        harness.accept(&delivery);
    }
    harness.seal();
    assert!(harness.log[0].1.len() < 64 << 20);
    harness.commit_one();
    assert_eq!((harness.stored(b'm'), harness.stored(b'h')), (0, 9));
    harness.run();
    assert!(
        entries(&harness)
            .iter()
            .all(|(_, it)| it.ending.has_body && it.message.body.len() == 8 << 20)
    );
}

#[test]
fn subscriptions_share_a_large_body_until_it_is_trimmed() {
    let mut harness = Harness::connected(recording());
    harness.connect(D, Some("d"));
    for number in 1..=3 {
        harness.subscribe_with(D, number, "/topic/t", |it| {
            it.durable = Some(number.to_string());
        });
    }
    let mut large = message("/topic/t", &"x".repeat(100_000));
    large.set_body_type(replicamq_proto::store::v1::BodyType::Bytes);
    harness.send_with(A, large, |_| {});
    harness.run();
    for delivery in harness.delivered() {
        harness.accept(&delivery);
    }
    harness.run();
    harness.fail_over(0);
    pass(&mut harness, 0);
    assert_eq!([b't', b'h', b'b'].map(|it| harness.stored(it)), [0, 3, 1]);
    pass(&mut harness, DAY_MS);
    assert_eq!([b'h', b'b', b'r'].map(|it| harness.stored(it)), [0; 3]);
}

#[test]
fn a_look_up_continues_beyond_one_page_of_matches() {
    let mut harness = Harness::connected(recording());
    harness.connect(D, Some("d"));
    for number in 0..201 {
        harness.subscribe_with(D, number, "/topic/t", |it| {
            it.durable = Some(number.to_string());
        });
    }
    harness.send(A, "/topic/t", "x");
    harness.run();
    let id = harness.deliveries[0].message.id.clone();
    for delivery in harness.delivered() {
        harness.accept(&delivery);
    }
    harness.run();
    let (mut next, mut pages) = (Some(0), Vec::new());
    while let Some(from) = next {
        let request = Request::History(history::Request::LookUp {
            id: id.clone(),
            from,
        });
        let Ok(Response::History(page)) = ask(&mut harness, request) else {
            panic!("no page")
        };
        pages.push(page.positions.len());
        next = page.next;
    }
    assert_eq!(pages, [200, 1]);
}

#[test]
fn an_entry_that_is_too_large_to_replay_is_refused_and_kept() {
    let mut harness = Harness::connected(recording());
    harness.send(A, "/queue/q", &"x".repeat(24 << 20));
    harness.operate(&operation(Action::Delete));
    harness.run();
    let token = change(&mut harness, replay(1));
    harness.run();
    let Ok(Response::History(page)) = &harness.answered[&token] else {
        panic!("no page")
    };
    assert!(page.refusal.as_ref().unwrap().contains("too large"));
    assert_eq!(harness.depth("q"), 0);
    assert_eq!(entries(&harness)[0].1.message.body.len(), 24 << 20);
}

/// A queue with the empty name, and two durable subscriptions.
const HOLDERS: [&str; 3] = ["", "all", "urgent"];

struct World {
    harness: Harness,
    subscribed: BTreeSet<&'static str>,
    copies: Vec<(String, String)>,
}

impl World {
    fn send(&mut self, number: u8) {
        let body = self.harness.receipt().0.to_string();
        for to in ["/queue/q", "/topic/t"] {
            let mut message = message(to, &body);
            message.priority = (number % 2).into();
            if number.is_multiple_of(5) {
                message.expires_ms = self.harness.now_ms + 1_000;
            }
            self.harness.send_with(A, message, |_| {});
        }
        let holders = self
            .subscribed
            .iter()
            .filter(|it| **it != "urgent" || number % 2 == 1);
        self.copies
            .extend(holders.map(|it| ((*it).to_owned(), body.clone())));
    }

    /// Acknowledges the deliveries that the bits select.
    fn consume(&mut self, holder: &'static str, bits: u8) {
        let id = ConnectionId(self.harness.receipt().0 + 100);
        self.harness.connect(id, Some("d"));
        self.harness.subscribe_with(
            id,
            1,
            if holder.is_empty() {
                "/queue/q"
            } else {
                "/topic/t"
            },
            |it| {
                it.durable = (!holder.is_empty()).then(|| holder.to_owned());
                it.selector = (holder == "urgent").then(|| "JMSPriority = 1".to_owned());
            },
        );
        self.subscribed.insert(holder);
        for _ in 0..bits % 5 {
            self.harness.seal();
            self.harness.commit_one();
            self.harness.load_one();
        }
        for (index, delivery) in self.harness.delivered().iter().enumerate() {
            if bits >> (index % 8) & 1 == 1 {
                self.harness.accept(delivery);
            }
        }
        self.harness.step(id, Command::Disconnect);
        self.harness.delivered();
    }

    fn delete(&mut self, holder: &str) {
        if holder.is_empty() {
            self.harness.operate(&operation(Action::Forget));
        } else if self.subscribed.remove(holder) {
            let action = Action::EndDurable {
                client_id: "d".to_owned(),
            };
            self.harness.operate(&Operation {
                queue: holder.to_owned(),
                ..operation(action)
            });
        }
    }
}

proptest! {
    #[test]
    fn every_copy_ends_in_history_once(steps in prop::collection::vec(any::<(u8, u8)>(), 0..150)) {
        check(&steps);
    }
}

fn check(steps: &[(u8, u8)]) {
    let mut world = World {
        harness: Harness::connected(recording()),
        subscribed: [""].into(),
        copies: Vec::new(),
    };
    for &(step, number) in steps {
        let holder = HOLDERS[usize::from(number % 3)];
        match step % 16 {
            0..=5 => world.send(number),
            6..=8 => world.consume(holder, number),
            9 => world.delete(holder),
            10 => _ = world.harness.operate(&operation(Action::Delete)),
            11 => {
                world.harness.fail_over(100);
                world.harness.connect_all();
            }
            12 => world.harness.tick(world.harness.now_ms + 2_000),
            13 => _ = world.harness.load_one(),
            _ => _ = world.harness.seal() | world.harness.commit_one(),
        }
    }
    world.harness.run();
    for holder in HOLDERS {
        world.delete(holder);
    }
    pass(&mut world.harness, 0);
    let recorded = entries(&world.harness).into_iter();
    let mut recorded: Vec<_> = recorded
        .map(|(_, it)| {
            (
                it.ending.subscription,
                String::from_utf8(it.message.body.to_vec()).unwrap(),
            )
        })
        .collect();
    recorded.sort();
    world.copies.sort();
    assert_eq!(recorded, world.copies);
    assert_eq!(
        world.harness.broker.history_totals().entries,
        recorded.len() as u64
    );
    pass(&mut world.harness, DAY_MS);
    assert_eq!(b"mthHlL".map(|it| world.harness.stored(it)), [0; 6]);
    assert_eq!(
        world.harness.broker.history_totals(),
        history::Totals::default()
    );
}

#[test]
fn the_oldest_segments_go_when_there_are_too_many() {
    let mut harness = Harness::connected(recording());
    for queue in (0..2_501).map(|it| it.to_string()) {
        harness.send(A, &queue, "x");
        harness.operate(&Operation {
            queue,
            ..operation(Action::Delete)
        });
        harness.run();
    }
    pass(&mut harness, 2_000);
    let kept = entries(&harness);
    assert_eq!((kept.len(), &*kept[0].1.message.destination), (2_500, "1"));
    pass(&mut harness, 2 * DAY_MS);
    assert!(entries(&harness).is_empty());
}
