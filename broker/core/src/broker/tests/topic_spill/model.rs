//! Random interleavings of clients, commits, reads and failovers, against a model with one plain queue per subscriber.

use std::collections::VecDeque;

use proptest::prelude::*;

use super::*;
use crate::{Delivery, Disposition};

/// The first one is lossless, and the second one drops.
const TOPICS: [&str; 2] = ["/topic/kept", T];

/// A kind of subscriber. Even numbers go to the first topic.
struct Kind {
    destination: &'static str,
    change: fn(&mut Subscribe),
    wants: fn(u32) -> bool,
    has_limit: bool,
}

const ALL: Kind = Kind {
    destination: "/topic/>",
    change: plain,
    wants: |_| true,
    has_limit: false,
};

const KINDS: [Kind; 5] = [
    ALL,
    Kind {
        destination: TOPICS[0],
        wants: |number| number % 2 == 0,
        ..ALL
    },
    Kind {
        destination: TOPICS[0],
        change: shared,
        wants: |number| number % 2 == 0,
        ..ALL
    },
    Kind {
        destination: "/topic/kept,/topic/t",
        change: |it| it.selector = Some("third = '0'".to_owned()),
        wants: |number| number % 3 == 0,
        ..ALL
    },
    Kind {
        change: |it| it.pending_max = Some(15),
        has_limit: true,
        ..ALL
    },
];

#[derive(Debug, Clone)]
enum Action {
    Send(u32),
    /// Subscribes or unsubscribes.
    Toggle(usize),
    Read(usize, u8),
    Return(usize),
    Seal,
    Commit,
    Load,
    Tick,
    FailOver(usize),
}

fn action() -> impl Strategy<Value = Action> {
    let slot = || 0..KINDS.len();
    prop_oneof![
        20 => (1..12_u32).prop_map(Action::Send),
        5 => slot().prop_map(Action::Toggle),
        50 => (slot(), 1..20_u8).prop_map(|(slot, count)| Action::Read(slot, count)),
        5 => slot().prop_map(Action::Return),
        15 => Just(Action::Seal),
        15 => Just(Action::Commit),
        20 => Just(Action::Load),
        3 => Just(Action::Tick),
        1 => (0..3_usize).prop_map(Action::FailOver),
    ]
}

struct Model {
    harness: Harness,
    /// The messages that each subscriber has yet to acknowledge.
    owed: [Option<VecDeque<u32>>; KINDS.len()],
    next: u32,
}

impl Model {
    fn start(&mut self) {
        self.harness.connect_all();
        self.owed = Default::default();
        (0..KINDS.len()).for_each(|slot| self.toggle(slot));
    }

    fn toggle(&mut self, slot: usize) {
        if self.owed[slot].take().is_some() {
            self.harness.unsubscribe(A, slot as u64);
            self.delivery(slot);
            return;
        }
        self.owed[slot] = Some(VecDeque::new());
        self.harness
            .subscribe_with(A, slot as u64, KINDS[slot].destination, |it| {
                it.credit = 1;
                (KINDS[slot].change)(it);
            });
    }

    fn send(&mut self) {
        let number = self.next;
        self.next += 1;
        let message = message(TOPICS[number as usize % 2], &number.to_string());
        let message = with_header(message, "third", &(number % 3).to_string());
        self.harness.send_with(B, message, |_| {});
        for (kind, owed) in KINDS.iter().zip(&mut self.owed) {
            if let Some(owed) = owed.as_mut().filter(|_| (kind.wants)(number)) {
                owed.push_back(number);
            }
        }
    }

    fn delivery(&mut self, slot: usize) -> Option<Delivery> {
        let deliveries = &mut self.harness.deliveries;
        let index = deliveries
            .iter()
            .position(|it| it.subscription.0 == slot as u64)?;
        deliveries.remove(index)
    }

    fn read(&mut self, slot: usize) {
        let Some(delivery) = self.delivery(slot) else {
            return;
        };
        let (number, owed) = (
            body(&delivery).parse().unwrap(),
            self.owed[slot].as_mut().unwrap(),
        );
        while KINDS[slot].has_limit && owed.len() > 15 && owed[0] != number {
            owed.pop_front();
        }
        assert_eq!(owed.pop_front(), Some(number), "subscriber {slot}");
        self.harness.accept(&delivery);
    }

    fn act(&mut self, action: &Action) {
        match *action {
            Action::Send(count) => (0..count).for_each(|_| self.send()),
            Action::Toggle(slot) => self.toggle(slot),
            Action::Read(slot, count) => (0..count).for_each(|_| self.read(slot)),
            Action::Return(slot) => {
                if let Some(delivery) = self.delivery(slot) {
                    self.harness
                        .settle_delivery(&delivery, Disposition::Released, None);
                }
            }
            Action::Seal => _ = self.harness.seal(),
            Action::Commit => _ = self.harness.commit_one(),
            Action::Load => _ = self.harness.load_one(),
            Action::Tick => self.harness.tick(self.harness.now_ms + 500),
            Action::FailOver(survivors) => {
                self.harness.fail_over(survivors);
                self.start();
            }
        }
    }
}

proptest! {
    #[test]
    fn subscribers_get_their_messages_in_order(
        actions in prop::collection::vec(action(), 1..120),
        window_bytes_max in 1..30_000_usize,
    ) {
        let limits = Limits { window_bytes_max, ..tight("kept", blocking(0)) };
        let mut model = Model { harness: Harness::with(limits), owed: Default::default(), next: 0 };
        model.start();
        for action in &actions {
            model.act(action);
        }
        model.harness.run();
        while !model.harness.deliveries.is_empty() {
            (0..KINDS.len()).for_each(|slot| model.read(slot));
            model.harness.run();
        }
        prop_assert!(model.owed.iter().flatten().all(VecDeque::is_empty));
        model.harness.assert_no_spill();
        prop_assert_eq!(model.harness.broker.stored_bytes(), 0);
    }
}
