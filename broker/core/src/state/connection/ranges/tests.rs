//! The table of cases.

mod model;

use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use super::*;
use crate::api::ids::TransactionId;
use crate::state::entry::Held;

const CURRENT: Traits = Traits {
    may_skip: false,
    is_optimized: false,
    announces_redeliveries: true,
    has_reconnected: false,
    sends_with_window: false,
};
const OLD: Traits = Traits {
    announces_redeliveries: false,
    ..CURRENT
};
const RECONNECTED: Traits = Traits {
    has_reconnected: true,
    ..CURRENT
};
const DUPS_OK: Traits = Traits {
    may_skip: true,
    ..CURRENT
};

/// Its deliveries are numbered from 1.
#[derive(Default)]
struct Consumer {
    traits: Traits,
    ranges: Ranges,
    outstanding: Outstanding,
    delivered: u64,
}

impl Consumer {
    fn new(traits: Traits, priorities: &[u32]) -> Self {
        let mut consumer = Self {
            traits,
            ..Self::default()
        };
        for priority in priorities {
            consumer.deliver(*priority);
        }
        consumer
    }

    fn deliver(&mut self, priority: u32) -> u64 {
        self.delivered += 1;
        let message = Arc::new(Message {
            priority,
            ..Message::default()
        });
        let entry = Entry::new(self.delivered, message, 0, Held::Stored);
        self.outstanding.insert(DeliveryId(self.delivered), entry);
        self.delivered
    }

    fn claim(&self, taken: &[u64]) -> Claim {
        let end = |number: u64| match self.outstanding.get(&DeliveryId(number)) {
            Some(_) => End::Current(DeliveryId(number)),
            None => End::Unknown,
        };
        Claim {
            first: end(taken[0]),
            last: end(taken[taken.len() - 1]),
            count: taken.len(),
            consumer: self.traits,
        }
    }

    fn remove(&mut self, deliveries: &[DeliveryId]) -> Vec<u64> {
        self.outstanding.retain(|key, _| !deliveries.contains(key));
        deliveries.iter().map(|delivery| delivery.0).collect()
    }

    fn accept(&mut self, taken: &[u64]) -> Vec<u64> {
        let finished = self.ranges.accept(&self.claim(taken), &self.outstanding, 0);
        self.remove(&finished)
    }

    fn commit(&mut self, taken: &[u64]) -> Option<Vec<u64>> {
        let (claim, outstanding) = (self.claim(taken), &self.outstanding);
        let meant = self
            .ranges
            .accept_in_transaction(&claim, 0, outstanding, 0)?;
        Some(self.remove(&meant))
    }

    fn give_up(&mut self, taken: &[u64]) -> Vec<u64> {
        let meant = self
            .ranges
            .give_up(&self.claim(taken), &self.outstanding, 0);
        self.remove(&meant)
    }

    fn expire(&mut self, number: u64) -> Vec<u64> {
        let expired = self
            .ranges
            .expire(&self.claim(&[number]), &self.outstanding, 0);
        self.remove(&expired)
    }

    fn withdraw(&mut self) -> Vec<u64> {
        let withdrawn = self.ranges.withdraw(&self.outstanding);
        self.remove(&withdrawn)
    }
}

#[test]
fn a_trusted_order_removes_a_fitting_range_unless_the_client_has_reordered() {
    let trusted = |traits| {
        let mut consumer = Consumer::new(traits, &[4, 1, 4, 7, 4, 1, 4, 7]);
        consumer.ranges.order = Order::Trusted;
        consumer
    };
    for traits in [CURRENT, OLD, DUPS_OK] {
        assert_eq!(trusted(traits).accept(&[1, 2, 3]), [1, 2, 3]);
        assert_eq!(trusted(traits).accept(&[1, 2, 5]), [1, 5]);
    }
    let mut sorting = trusted(CURRENT);
    sorting.accept(&[4, 1]);
    assert!(!sorting.accept(&[3, 8, 5, 7]).contains(&6));

    let mut recovered = trusted(CURRENT);
    let claim = recovered.claim(&[1, 2]);
    recovered
        .ranges
        .note_local_redelivery(&claim, &recovered.outstanding);
    assert_eq!(recovered.accept(&[1, 2, 3]), [1, 3]);
}

#[test]
fn an_acknowledgement_removes_only_what_it_proves() {
    #[track_caller]
    fn check(traits: Traits, priorities: &[u32], taken: &[u64], removed: &[u64]) {
        assert_eq!(Consumer::new(traits, priorities).accept(taken), removed);
    }
    check(CURRENT, &[4; 5], &[1, 2, 3], &[1, 2, 3]);
    check(CURRENT, &[4, 0, 4, 4], &[1, 2, 3], &[1, 2, 3]);
    check(CURRENT, &[4, 4, 4, 9], &[1, 2, 3], &[1, 2, 3]);
    // The last message arrived expired.
    check(CURRENT, &[4; 9], &[1, 9], &[1, 9]);
    check(CURRENT, &[4; 9], &[1, 2, 9], &[1, 9]);
    // Urgent messages came first.
    check(CURRENT, &[4, 4, 9, 9], &[3, 4, 1], &[1, 3, 4]);
    check(OLD, &[4, 4, 9, 9], &[3, 4, 1], &[1, 3]);
    check(OLD, &[4, 4, 9, 9], &[3, 4, 1, 2], &[1, 2, 3, 4]);
    check(CURRENT, &[4, 0, 4, 9], &[1, 4, 3], &[1, 3]);
    // One urgent message cannot have replaced two.
    check(CURRENT, &[4, 0, 0, 4, 9], &[1, 2, 3, 4], &[1, 2, 4]);
    // A message awaits its non-blocking redelivery.
    check(OLD, &[4; 3], &[1, 3], &[1, 3]);
    check(OLD, &[4; 4], &[2, 1, 4], &[2, 4]);
    // A listener threw at the second message.
    check(DUPS_OK, &[4; 4], &[1, 3, 4], &[1, 4]);
    check(DUPS_OK, &[4, 4, 4, 9], &[1, 4, 3], &[1, 3]);
    // An end is a copy from an earlier connection.
    check(CURRENT, &[4; 4], &[77, 2, 3], &[3]);
    check(CURRENT, &[4; 4], &[77, 78, 79], &[]);
}

#[test]
fn an_unidentified_delivery_frees_its_credit_until_a_later_count_covers_it() {
    for (first, second) in [([1, 4, 3], 2), ([1, 2, 3], 4)] {
        let mut consumer = Consumer::new(OLD, &[4, 0, 4, 9]);
        consumer.accept(&first);
        assert_eq!(consumer.ranges.freed_credit(), 1);
        assert_eq!(consumer.accept(&[second]), [2, 4]);
        assert_eq!(consumer.ranges.freed_credit(), 0);
    }
}

#[test]
fn a_gap_is_redelivered_and_does_not_affect_later_batches() {
    let mut consumer = Consumer::new(DUPS_OK, &[4; 8]);
    consumer.accept(&[1, 3, 4]);
    assert_eq!(consumer.accept(&[5, 6, 7]), [5, 6, 7]);
    assert_eq!(consumer.ranges.freed_credit(), 2);
    assert_eq!(consumer.ranges.due_ms(), Some(DOUBT_MS));
    assert_eq!(consumer.withdraw(), [2, 3]);
    assert_eq!(consumer.ranges.due_ms(), None);
}

#[test]
fn too_many_doubts_are_due_at_once() {
    let mut consumer = Consumer::new(DUPS_OK, &vec![4; DOUBTS_MAX + 2]);
    consumer.accept(&[1, consumer.delivered]);
    assert_eq!(consumer.ranges.due_ms(), Some(0));
}

#[test]
fn an_expired_message_that_is_counted_twice_removes_no_other() {
    let mut consumer = Consumer::new(CURRENT, &[4; 4]);
    assert_eq!(consumer.expire(4), [4]);
    assert_eq!(consumer.accept(&[1, 4, 2]), [1, 2]);
}

#[test]
fn a_transaction_takes_an_exact_range_or_nothing() {
    let mut consumer = Consumer::new(CURRENT, &[4, 0, 4, 9, 4]);
    for taken in [&[1, 3, 5][..], &[77, 2, 3], &[1, 77, 2], &[3, 2, 1], &[77]] {
        assert_eq!(consumer.commit(taken), None, "{taken:?}");
    }
    assert_eq!(consumer.commit(&[1, 2, 3]), Some(vec![1, 2, 3]));
}

#[test]
fn a_batch_that_the_broker_refused_is_not_dead_lettered() {
    let mut consumer = Consumer::new(CURRENT, &[4, 4, 4, 0, 4, 9]);
    assert_eq!(consumer.commit(&[77, 1, 2]), None);
    assert_eq!(consumer.give_up(&[77, 1, 2]), [0_u64; 0]);
    assert_eq!(consumer.withdraw(), [1, 2]);
    assert_eq!(consumer.give_up(&[3, 4, 5]), [3, 4, 5]);
}

#[test]
fn a_failed_batch_in_priority_order_still_yields_dead_letters() {
    let mut consumer = Consumer::new(CURRENT, &[4, 4, 9, 4]);
    consumer.commit(&[4]);
    assert_eq!(consumer.give_up(&[3, 1, 2]), [2, 3]);
    assert_eq!(consumer.withdraw(), [1]);
}

#[test]
fn a_batch_that_began_on_an_earlier_connection_is_redelivered_at_once() {
    let mut consumer = Consumer::new(DUPS_OK, &[4, 0, 4, 4, 9, 4]);
    assert_eq!(consumer.accept(&[77, 1, 2, 3]), [3]);
    assert_eq!(consumer.ranges.due_ms(), Some(0));
    assert_eq!(consumer.withdraw(), [1, 2]);
    assert_eq!(consumer.accept(&[4, 5, 6]), [4, 5, 6]);
}

#[test]
fn a_stale_copy_inside_a_batch_stands_for_no_other_delivery() {
    let mut sorting = Consumer::new(RECONNECTED, &[4, 9, 4, 0, 4]);
    assert_eq!(sorting.accept(&[2, 77, 1]), [1, 2]);
    assert_eq!(sorting.accept(&[3, 5]), [3, 5]);

    // Nothing has shown yet that this client sorts.
    let mut unknown = Consumer::new(RECONNECTED, &[9, 4, 9]);
    assert_eq!(unknown.accept(&[1, 77, 3]), [1, 3]);
    assert_eq!(unknown.ranges.remainder(&unknown.outstanding), []);
    assert_eq!(unknown.ranges.due_ms(), Some(DOUBT_MS));
    assert_eq!(unknown.withdraw(), [2]);
}

#[test]
fn an_urgent_delivery_that_was_counted_ahead_of_its_turn_is_redelivered() {
    let mut consumer = Consumer::new(RECONNECTED, &[4, 9, 9, 4]);
    assert_eq!(consumer.accept(&[2, 3, 1]), [1, 2]);
    assert_eq!(consumer.withdraw(), [3]);
}

#[test]
fn an_urgent_delivery_of_a_failed_batch_is_redelivered_with_the_rest() {
    let mut consumer = Consumer::new(OLD, &[4, 4, 4, 9, 4]);
    assert_eq!(consumer.give_up(&[1, 4, 2]), [1, 2]);
    assert_eq!(consumer.withdraw(), [4]);
}

#[test]
fn a_withdrawn_urgent_copy_of_a_client_that_does_not_sort_stands_for_no_later_delivery() {
    let mut consumer = Consumer::new(CURRENT, &[4, 4, 4, 4, 4, 9, 4, 4]);
    consumer.give_up(&[1, 77, 2]);
    assert_eq!(consumer.withdraw(), [6]);
    assert_eq!(consumer.accept(&[3, 4]), [3, 4]);
    assert_eq!(consumer.accept(&[5, 6, 7]), [5, 7]);
}

#[test]
fn a_withdrawn_copy_that_the_client_redelivers_itself_stands_for_no_later_delivery() {
    let mut consumer = Consumer::new(CURRENT, &[4; 3]);
    let claim = consumer.claim(&[2]);
    let outstanding = &consumer.outstanding;
    consumer.ranges.note_local_redelivery(&claim, outstanding);
    consumer.give_up(&[1, 77, 78, 3]);
    assert_eq!(consumer.withdraw(), [2]);
    let [a, b, c, d, _] = [4; 5].map(|priority| consumer.deliver(priority));
    assert_eq!(consumer.accept(&[a, b]), [a, b]);
    assert_eq!(consumer.accept(&[c, 2, d]), [c, d]);
}

#[test]
fn a_withdrawn_copy_that_a_sorting_client_has_counted_stands_for_no_later_delivery() {
    for is_known_to_sort in [false, true] {
        let mut consumer = Consumer::new(CURRENT, &[4, 0, 9, 4]);
        consumer.ranges.sorts_by_priority = is_known_to_sort;
        consumer.give_up(&[3, 1, 4]);
        assert_eq!(consumer.withdraw(), [1, 2]);
        let [a, b] = [4, 4].map(|priority| consumer.deliver(priority));
        assert_eq!(consumer.accept(&[a, b]), [a, b]);
        let [a, b] = [4, 0].map(|priority| consumer.deliver(priority));
        consumer.deliver(0);
        let untaken = consumer.deliver(0);
        let mut removed = consumer.accept(&[a, 2, b]);
        let [c, d] = [9, 9].map(|priority| consumer.deliver(priority));
        removed.extend(consumer.accept(&[c, d, b + 1]));
        assert!(!removed.contains(&untaken), "{removed:?}");
    }
}

#[test]
fn an_expiry_inside_a_transaction_does_not_take_a_refused_batch_along() {
    let mut consumer = Consumer::new(CURRENT, &[4, 4]);
    let refused = &mut consumer.ranges.refused;
    refused.note(TransactionId(1), [DeliveryId(1)]);
    assert_eq!(consumer.commit(&[2]), Some(vec![2]));
    assert_eq!(consumer.expire(2), [0_u64; 0]);
}

#[test]
fn counts_are_trusted_again_once_a_reconnected_client_has_taken_the_lowest_priority() {
    let mut consumer = Consumer::new(RECONNECTED, &[9, 4, 9, 9, 4, 9, 4, 9]);
    assert_eq!(consumer.accept(&[1, 2, 3]), [1, 3]);
    assert_eq!(consumer.accept(&[4, 5]), [2, 4, 5]);
    assert_eq!(consumer.accept(&[6, 7, 8]), [6, 7, 8]);
}
