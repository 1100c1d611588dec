//! Random histories of a model of the Java client.

use std::collections::{BTreeSet, VecDeque};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// The consumer side of the Java client.
#[derive(Default)]
struct Client {
    sorts: bool,
    is_non_blocking: bool,
    priorities: BTreeMap<u64, u32>,
    in_transit: VecDeque<u64>,
    buffer: VecDeque<u64>,
    taken: Vec<u64>,
    delayed: VecDeque<Vec<u64>>,
    recovered: BTreeSet<u64>,
    finished: BTreeSet<u64>,
    history: Vec<(&'static str, Vec<u64>)>,
}

impl Client {
    fn dispatch(&mut self, consumer: &mut Consumer, priority: u32) {
        let number = consumer.deliver(priority);
        self.priorities.insert(number, priority);
        self.in_transit.push_back(number);
    }

    /// The client has copies with these priorities from its last connection, and the broker delivers them again.
    fn keep_stale_copies(&mut self, consumer: &mut Consumer, priorities: &[u32]) {
        for (number, priority) in (1_000..).zip(priorities) {
            self.priorities.insert(number, *priority);
            if self.is_non_blocking {
                self.delayed.push_back(vec![number]);
            } else {
                self.buffer.push_back(number);
            }
            self.dispatch(consumer, *priority);
        }
    }

    fn take(&mut self) -> Option<u64> {
        let rank = |at: &usize| (9 - self.priorities[&self.buffer[*at]]) * u32::from(self.sorts);
        let next = (0..self.buffer.len()).min_by_key(rank)?;
        self.buffer.remove(next)
    }

    fn acknowledge(&mut self, consumer: &mut Consumer) {
        let taken = std::mem::take(&mut self.taken);
        if !taken.is_empty() {
            self.finished.extend(&taken);
            self.history.push(("acknowledge", taken.clone()));
            self.assert_finished(&consumer.accept(&taken));
        }
    }

    /// Gives up the batch, as at its redelivery limit.
    fn reject(&mut self, consumer: &mut Consumer) {
        let taken = std::mem::take(&mut self.taken);
        if !taken.is_empty() {
            self.finished.extend(&taken);
            self.history.push(("reject", taken.clone()));
            let mut removed = consumer.give_up(&taken);
            let remainder = consumer.ranges.remainder(&consumer.outstanding);
            removed.extend(consumer.remove(&remainder));
            self.assert_finished(&removed);
        }
    }

    /// The broker ends its doubt if that is due by `now_ms`. The client keeps its copies.
    fn withdraw(&mut self, consumer: &mut Consumer, now_ms: u64) {
        if consumer.ranges.due_ms().is_some_and(|due| due <= now_ms) {
            let withdrawn = consumer.withdraw();
            for number in &withdrawn {
                self.dispatch(consumer, self.priorities[number]);
            }
            self.history.push(("withdrawn", withdrawn));
        }
    }

    fn assert_finished(&self, removed: &[u64]) {
        for number in removed {
            assert!(
                self.finished.contains(number),
                "lost {number}: {:?} with priorities {:?}",
                self.history,
                self.priorities
            );
        }
    }

    fn recover(&mut self, consumer: &mut Consumer) {
        let taken = std::mem::take(&mut self.taken);
        let Some(last) = taken.last() else { return };
        if consumer.traits.announces_redeliveries || self.recovered.contains(last) {
            let claim = consumer.claim(&taken);
            consumer
                .ranges
                .note_local_redelivery(&claim, &consumer.outstanding);
        }
        self.recovered.extend(&taken);
        self.history.push(("recover", taken.clone()));
        if self.is_non_blocking {
            self.delayed.push_back(taken);
        } else {
            self.buffer = taken.into_iter().chain(self.buffer.drain(..)).collect();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 5_000,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn nothing_unfinished_is_removed_and_nothing_finished_remains(
        traits in prop::sample::select(&[CURRENT, OLD, DUPS_OK][..]),
        (sorts, is_non_blocking) in any::<(bool, bool)>(),
        levels in 1..4_u32,
        steps in prop::collection::vec((0..16_u8, 0..6_u32), 0..120),
    ) {
        let mut consumer = Consumer::new(traits, &[]);
        // Unannounced non-blocking redeliveries can produce the acknowledgements of an in-order client.
        let is_non_blocking = is_non_blocking && traits.announces_redeliveries;
        let mut client = Client { sorts, is_non_blocking, ..Client::default() };
        let mut has_skipped = false;
        for (step, priority) in steps {
            match step {
                0..4 => client.dispatch(&mut consumer, priority % levels),
                4..7 => client.buffer.append(&mut client.in_transit),
                7..12 => {
                    let next = client.take();
                    client.taken.extend(next);
                }
                12 => client.acknowledge(&mut consumer),
                13 if traits.may_skip => has_skipped |= client.take().is_some(),
                13 | 14 if !traits.may_skip => client.recover(&mut consumer),
                _ => client.buffer.extend(client.delayed.pop_front().unwrap_or_default()),
            }
        }
        client.buffer.append(&mut client.in_transit);
        client.buffer.extend(client.delayed.drain(..).flatten());
        while let Some(next) = client.take() {
            client.taken.push(next);
        }
        client.acknowledge(&mut consumer);
        prop_assert!(has_skipped || consumer.outstanding.is_empty());
    }

    /// The client has kept copies of the first deliveries from its last connection.
    #[test]
    fn stale_copies_remove_nothing_unfinished(
        sorts in any::<bool>(),
        stale in prop::collection::vec(0..3_u32, 1..4),
        steps in prop::collection::vec((0..14_u8, 0..3_u32), 0..60),
    ) {
        let mut consumer = Consumer::new(RECONNECTED, &[]);
        let mut client = Client { sorts, ..Client::default() };
        client.keep_stale_copies(&mut consumer, &stale);
        for (step, priority) in steps {
            match step {
                0..3 => client.dispatch(&mut consumer, priority),
                3..7 => client.buffer.extend(client.in_transit.pop_front()),
                7..12 => {
                    let next = client.take();
                    client.taken.extend(next);
                }
                _ => client.acknowledge(&mut consumer),
            }
        }
    }

    #[test]
    fn withdrawn_copies_remove_nothing_unfinished(
        traits in prop::sample::select(&[CURRENT, OLD, RECONNECTED][..]),
        (sorts, is_non_blocking) in any::<(bool, bool)>(),
        stale in prop::collection::vec(0..3_u32, 0..3),
        steps in prop::collection::vec((0..32_u8, 0..3_u32), 0..160),
    ) {
        let mut consumer = Consumer::new(traits, &[]);
        let is_non_blocking = is_non_blocking && traits.announces_redeliveries;
        let mut client = Client { sorts, is_non_blocking, ..Client::default() };
        // docs/openwire.md has the limit of a client that reorders in both ways.
        if traits.has_reconnected && !(sorts && is_non_blocking) {
            client.keep_stale_copies(&mut consumer, &stale);
        }
        for (step, priority) in steps {
            match step {
                0..7 => client.dispatch(&mut consumer, priority),
                7..11 => client.buffer.extend(client.in_transit.pop_front()),
                11..14 => client.buffer.append(&mut client.in_transit),
                14..24 => {
                    let next = client.take();
                    client.taken.extend(next);
                }
                24..28 => client.acknowledge(&mut consumer),
                28 => client.reject(&mut consumer),
                29 => client.withdraw(&mut consumer, DOUBT_MS),
                30 => client.recover(&mut consumer),
                _ => client.buffer.extend(client.delayed.pop_front().unwrap_or_default()),
            }
            client.withdraw(&mut consumer, 0);
        }
    }
}
