//! Consumers take everything that is left, and the promises are held against it.

use super::super::Order;
use super::{Operated, PLACES, Promise, SHARED, World, place_and_id};
use crate::broker::tests::harness::*;
use crate::state::queue::feed::Owner;
use crate::{AcknowledgeMode, Command, DestinationKind};

/// More than it ever takes to empty everything.
const TURNS_MAX: usize = 20_000;

impl World {
    /// Consumers take everything that is left, wherever it is.
    pub(super) fn drain(&mut self) {
        for connection in [A, B, C] {
            self.leave(connection);
            self.harness.step(connection, Command::Disconnect);
            self.look();
        }
        self.connect();
        self.harness.run();
        self.assert_counted();
        for queue in [0, SHARED] {
            self.operate(queue, Order::Resume, None);
        }
        for place in 0..PLACES.len() {
            // One of the queues is emptied by two, of whom neither wants everything.
            let odd = (place == SHARED).then_some(true);
            self.subscribe((B, place), AcknowledgeMode::Individual, 5, odd);
        }
        self.subscribe((C, SHARED), AcknowledgeMode::Individual, 5, Some(false));
        for turn in 0.. {
            assert!(turn < TURNS_MAX, "something waits for ever");
            self.harness.run();
            self.look();
            let mut subscribed = self.subscribed.values_mut();
            let Some(delivery) = subscribed.find_map(|one| one.outstanding.pop()) else {
                let is_waiting = !self.harness.broker.redeliveries.waits.is_empty();
                if !is_waiting && self.harness.stored(b's') + self.harness.stored(b'g') == 0 {
                    break;
                }
                self.harness.tick(self.harness.now_ms + 100);
                continue;
            };
            let message = place_and_id(&delivery);
            assert!(self.drained.insert(message), "{message:?} was there twice");
            let receipt = self.harness.accept(&delivery);
            let messages = vec![message];
            self.promises.push(Promise { receipt, messages });
        }
    }

    /// Queues count as many messages as the store has.
    fn assert_counted(&self) {
        let feeds = self.harness.broker.feeds.iter();
        let depths = feeds.map(|(_, feed)| match &feed.owner {
            Owner::Queue(queue) => queue.record.depth,
            Owner::Durable(_) | Owner::Shared(_) => 0,
        });
        assert_eq!(depths.sum::<u64>(), self.harness.stored(b'm') as u64);
    }

    pub(super) fn judge(&self) {
        for (id, sent) in &self.sent {
            let is_safe = sent
                .receipt
                .is_some_and(|receipt| self.harness.has_receipt(receipt));
            let places = (0..PLACES.len()).filter(|place| self.drained.contains(&(*place, *id)));
            let times = places.count();
            assert!(times <= 1, "{id} was there twice");
            // What has expired is a dead letter.
            let must_be_there =
                sent.persistent && is_safe && !sent.accepted && sent.operated != Operated::Deleted;
            assert!(!must_be_there || times == 1, "{id} is lost: {sent:?}");
        }
        let memory = &self.harness.broker.memory;
        let bytes = [
            memory.windows,
            memory.volatile,
            memory.outstanding,
            memory.transactions,
            self.harness.broker.flow.waiting_bytes,
        ];
        assert_eq!(bytes, [0; 5]);
        assert_eq!(self.harness.broker.agenda.totals.messages, 0);
        assert_eq!(self.harness.stored(b'j'), 0);
        let mut feeds = self.harness.broker.feeds.iter();
        assert!(feeds.all(|(_, feed)| feed.volatile_bytes == 0));
        let kinds = [b'm', b'a', b'f', b'F', b'e'];
        assert_eq!(kinds.map(|kind| self.harness.stored(kind)), [0; 5]);
        for status in self.harness.broker.destinations() {
            assert_eq!((status.depth, status.in_flight), (0, 0), "{status:?}");
            assert!(
                status.kind == DestinationKind::Topic || status.bytes == 0,
                "{status:?}"
            );
        }
    }
}
