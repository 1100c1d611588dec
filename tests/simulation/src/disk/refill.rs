//! A disk whose store is damaged beside an intact log, until a snapshot replaces that store.

use std::collections::VecDeque;

use super::{Checkpoint, Disk, End, Filled, Rot};
use crate::ground::Trouble;
use crate::random::Random;
use crate::store::Store;

impl Disk {
    /// Whether a process runs, or would start, without the store.
    pub(crate) fn lacks_store(&self) -> bool {
        self.log_only.is_some()
    }

    pub(crate) fn may_serve_snapshot(&self) -> bool {
        self.ground.may_serve_snapshot()
    }

    pub(crate) fn note_store_damage(&mut self) {
        self.ground.record_store_damage();
        self.rot = Rot::Noted;
    }

    /// Called after the store has applied a voter set.
    pub(crate) fn copy_voters(&mut self) -> Result<(), Trouble> {
        let done = self.ground.store_voters(self.store.voter_sets.last());
        self.note(done)
    }

    /// A start without the store must find the voter set that it would have found with it.
    pub(super) fn check_voter_copy(&self) -> Result<(), Trouble> {
        let expected = self.voter_sets().pop();
        match self.log_only.as_ref().map(|it| it.voter_sets.last()) {
            Some(found) if found != expected.as_ref() => Err(Trouble::Broken(format!(
                "the voter set is {found:?} without the store, and {expected:?} with it"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn replace_store(&mut self, checkpoint: &Checkpoint) {
        self.store = Store::from_checkpoint(checkpoint.state, checkpoint.pairs.clone());
        self.store.voter_sets.clone_from(&checkpoint.voter_sets);
        self.log_only = None;
        self.rot = if self.has_bad_entry {
            Rot::Unmet
        } else {
            Rot::Nothing
        };
    }

    /// Replaces the store alone, and opens the log beside the new one. It does nothing if the log was found damaged.
    pub(crate) fn refill(
        &mut self,
        checkpoint: &Checkpoint,
        random: &mut Random,
    ) -> Result<(), Trouble> {
        if self.filled != Filled::Yes {
            return Ok(());
        }
        self.ground.record_store_replaced()?;
        self.replace_store(checkpoint);
        let end = End {
            power: false,
            gasps: false,
            may_damage: false,
        };
        self.end(random, end, VecDeque::new())
    }
}
