//! The output of a recount: the next batch, the lines for the log, and the losses of each destination.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::api::effect::Note;
use crate::broker::Broker;
use crate::keyspace::restore::DISCARDED_ON_RESTORE;
use crate::keyspace::{duplicate, failure, kind_range};
use crate::state::batch::BatchEncoder;
use crate::state::discard::RemovalReason;

const BATCH_BYTES_ENOUGH: usize = 1 << 20;

/// A number of lost messages, by reason.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Loss {
    pub(super) missing: u64,
    pub(super) without_body: u64,
}

impl Loss {
    pub(super) const MISSING: Self = Self {
        missing: 1,
        without_body: 0,
    };
    pub(super) const WITHOUT_BODY: Self = Self {
        missing: 0,
        without_body: 1,
    };

    pub(super) fn total(self) -> u64 {
        self.missing + self.without_body
    }

    fn add(&mut self, other: Self) {
        self.missing += other.missing;
        self.without_body += other.without_body;
    }
}

impl std::fmt::Display for Loss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} message(s)", self.total())?;
        match self.without_body {
            0 => Ok(()),
            count => write!(f, ", {count} of them because the body is missing"),
        }
    }
}

/// The messages that a recount has found to be lost, by address.
#[derive(Debug, Default)]
pub struct Losses(BTreeMap<String, Loss>);

impl Losses {
    /// Adds them to the counters of the broker that was built after the recount.
    pub fn count_in(&self, broker: &mut Broker) {
        for (address, loss) in &self.0 {
            broker.count_discards_at(RemovalReason::Lost, loss.missing, address);
            broker.count_discards_at(RemovalReason::BodyLost, loss.without_body, address);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Repairs {
    pub(super) batch: BatchEncoder,
    notes: Vec<Note>,
    /// The losses that have no line yet, by the place of the messages and their address.
    unreported: BTreeMap<(&'static str, String), Loss>,
    losses: Losses,
    is_damaged: bool,
}

impl Repairs {
    pub(super) fn is_batch_full(&self) -> bool {
        self.batch.bytes() >= BATCH_BYTES_ENOUGH
    }

    pub(super) fn take_batch(&mut self) -> Option<Bytes> {
        (!self.batch.is_empty()).then(|| self.batch.take())
    }

    pub(super) fn take_losses(&mut self) -> Losses {
        std::mem::take(&mut self.losses)
    }

    pub(super) fn take_notes(&mut self) -> Vec<Note> {
        for ((place, address), loss) in std::mem::take(&mut self.unreported) {
            self.note(format!("{address} has lost {loss} ({place})"));
        }
        std::mem::take(&mut self.notes)
    }

    pub(super) fn note(&mut self, text: String) {
        self.notes.push(Note::Recount(text));
    }

    pub(super) fn delete_kinds(&mut self, kinds: &[u8]) {
        for (from, to) in kinds.iter().copied().map(kind_range) {
            self.batch.delete_range(&from, &to);
        }
    }

    /// Deletes the records that are unsafe in a store that has lost something. A remembered send would make its
    /// repetition look like a duplicate, as would a transfer number that a bridge uses again. A delivery count may be
    /// that of another message.
    pub(super) fn found_damage(&mut self) {
        if !std::mem::replace(&mut self.is_damaged, true) {
            self.delete_kinds(&DISCARDED_ON_RESTORE);
            self.delete_kinds(&[duplicate::SLOT_KIND, duplicate::PAGE_KIND]);
            self.delete_kinds(&[failure::QUEUE_KIND, failure::DURABLE_KIND]);
        }
    }

    pub(super) fn report(&mut self, text: String) {
        self.found_damage();
        self.note(text);
    }

    /// Reports what a queue, a topic or the schedule has lost, if anything.
    pub(super) fn report_loss(&mut self, address: &str, loss: Loss, left: u64) {
        if loss.total() > 0 {
            self.report(format!("{address} has lost {loss}, and has {left} left"));
            self.count(address, loss);
        }
    }

    /// Deletes the record of a message that is in no queue or topic. `place` is a phrase such as "scheduled".
    pub(super) fn discard(&mut self, key: &[u8], place: &'static str, address: &str, loss: Loss) {
        self.found_damage();
        self.batch.delete(key);
        let unreported = self.unreported.entry((place, address.to_owned()));
        unreported.or_default().add(loss);
        self.count(address, loss);
    }

    fn count(&mut self, address: &str, loss: Loss) {
        let known = self.losses.0.entry(address.to_owned());
        known.or_default().add(loss);
    }

    pub(super) fn summarize(&mut self) {
        let lost: u64 = self.losses.0.values().map(|loss| loss.total()).sum();
        self.note(if self.is_damaged {
            format!("finished; {lost} message(s) are known to be lost")
        } else {
            "finished; the records agree with the stored messages".to_owned()
        });
    }
}
