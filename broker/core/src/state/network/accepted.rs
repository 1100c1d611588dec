//! Recognizes the transfers that a remote broker sends a second time.
//!
//! The transfers to one destination are accepted in order, so its highest number stands for all
//! before it. The sender's floor stands for every destination, which keeps the table small. No entry
//! depends on time or on other traffic.

use std::collections::BTreeMap;

use crate::api::network::TransferNumbers;
use crate::keyspace::network::accepted_key;
use crate::state::batch::BatchEncoder;

/// A blocked destination holds the floor back, while temporary destinations come and go. Beyond this
/// many entries, those that guard no stored message are dropped.
const ENTRIES_MAX: usize = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arrival {
    Next,
    Duplicate,
    /// The transfer before it was refused.
    Early,
}

#[derive(Debug, Default)]
struct Highest {
    number: u64,
    is_stored: bool,
    is_dirty: bool,
}

/// The accepted transfers of one remote broker and user.
#[derive(Debug, Default)]
pub(crate) struct Accepted {
    floor: u64,
    /// The floor at the last pruning.
    pruned: u64,
    highest: BTreeMap<String, Highest>,
    /// The destinations whose numbers belong in the batch being built.
    dirty: Vec<String>,
}

impl Accepted {
    /// An empty destination stands for the floor.
    pub(crate) fn restore(&mut self, destination: String, number: u64) {
        if destination.is_empty() {
            (self.floor, self.pruned) = (number, number);
            return;
        }
        let highest = self.highest.entry(destination).or_default();
        (highest.number, highest.is_stored) = (number, true);
    }

    pub(crate) fn classify(&mut self, destination: &str, numbers: TransferNumbers) -> Arrival {
        self.floor = self.floor.max(numbers.floor);
        let highest = self.highest.get(destination).map_or(0, |one| one.number);
        let has = |number: u64| number < self.floor || number <= highest;
        if has(numbers.number) {
            Arrival::Duplicate
        } else if has(numbers.previous) {
            Arrival::Next
        } else {
            Arrival::Early
        }
    }

    /// `is_stored`: the message is in the batch being built, so its number must be too.
    pub(crate) fn accept(&mut self, destination: String, number: u64, is_stored: bool) {
        let was_dirty = self.highest.get(&destination).is_some_and(|it| it.is_dirty);
        if is_stored && !was_dirty {
            self.dirty.push(destination.clone());
        }
        let highest = self.highest.entry(destination).or_default();
        highest.number = number;
        highest.is_dirty |= is_stored;
    }

    pub(crate) fn write(&mut self, (peer, user): (u32, &str), encoder: &mut BatchEncoder) {
        for destination in self.dirty.drain(..) {
            if let Some(highest) = self.highest.get_mut(&destination) {
                (highest.is_stored, highest.is_dirty) = (true, false);
                let key = accepted_key(peer, user, &destination);
                encoder.put(&key, &highest.number.to_be_bytes());
            }
        }
    }

    /// Deletes the entries below the floor, and stores the floor in their place.
    pub(crate) fn prune(&mut self, (peer, user): (u32, &str), encoder: &mut BatchEncoder) {
        if self.highest.len() > ENTRIES_MAX {
            self.highest.retain(|_, it| it.is_stored || it.is_dirty);
        }
        let floor = self.floor;
        if std::mem::replace(&mut self.pruned, floor) == floor {
            return;
        }
        let mut was_stored = false;
        self.highest.retain(|destination, highest| {
            let is_covered = highest.number < floor;
            if is_covered && highest.is_stored {
                encoder.delete(&accepted_key(peer, user, destination));
                was_stored = true;
            }
            !is_covered
        });
        if was_stored {
            encoder.put(&accepted_key(peer, user, ""), &floor.to_be_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_floor_that_stays_behind_keeps_only_the_entries_of_stored_messages() {
        let mut accepted = Accepted::default();
        accepted.accept("/queue/stored".to_owned(), 1, true);
        for number in 2..ENTRIES_MAX as u64 + 2 {
            accepted.accept(format!("/remote-temp-queue/{number}"), number, false);
        }
        accepted.prune((1, ""), &mut BatchEncoder::default());
        assert_eq!(
            accepted.highest.keys().collect::<Vec<_>>(),
            ["/queue/stored"]
        );
    }
}
