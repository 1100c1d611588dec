//! Runs the recount that precedes each broker, and commits its batches one at a time.

use replicamq_core::{AWAITS_COPIES_KEY, Recount, RecountStep};
use replicamq_quorum::{Epoch, Sequence};

use super::{Node, Service};
use crate::boot::Boot;
use crate::event::{Effect, Now};

#[derive(Debug)]
pub(super) struct Recounting {
    epoch: Epoch,
    recount: Recount,
    is_reading: bool,
    awaits_copies: bool,
    /// The entry of its last batch.
    proposed: Sequence,
}

impl Recounting {
    pub(super) fn loaded(&mut self, page: super::Page, effects: &mut Vec<Effect>) {
        self.is_reading = false;
        self.awaits_copies |= page.pairs.iter().any(|(key, _)| key == AWAITS_COPIES_KEY);
        self.recount.loaded(page.pairs, page.more);
        let notes = self.recount.take_notes().into_iter();
        effects.extend(notes.map(|note| Effect::Client(replicamq_core::Effect::Note(note))));
    }
}

impl Node {
    /// Identifies the last salvage of this node's store. Call it before the first step.
    pub fn set_salvage_id(&mut self, id: Option<&[u8]>) {
        self.salvage_id = id.map(<[u8]>::to_vec);
    }

    pub(super) fn begin_recount(&mut self, epoch: Epoch, now: Now, effects: &mut Vec<Effect>) {
        self.service = Service::Recounting(Box::new(Recounting {
            epoch,
            recount: Recount::new(self.salvage_id.as_deref()),
            is_reading: false,
            awaits_copies: false,
            proposed: Sequence(0),
        }));
        self.continue_recount(now, effects);
    }

    pub(super) fn continue_recount(&mut self, now: Now, effects: &mut Vec<Effect>) {
        while let Service::Recounting(state) = &mut self.service {
            let (_, _, committed, _) = self.quorum.positions();
            let may_write = self.quorum.accepts()
                && !self.quorum.is_leaving()
                && self.quorum.lease_held(now.monotonic_ms);
            if state.is_reading
                || committed < state.proposed
                || (state.recount.has_batch() && !may_write)
            {
                return;
            }
            match state.recount.next_step() {
                RecountStep::Read(request) => {
                    state.is_reading = true;
                    self.flush(effects);
                    effects.push(self.load(request));
                }
                RecountStep::Write(batch) => {
                    let sequence = self.quorum.propose(batch, &mut self.quorum_effects);
                    state.proposed = sequence.expect("only a master recounts");
                    self.quorum_moved(now, effects);
                }
                RecountStep::Done(losses) => {
                    self.awaits_copies = state.awaits_copies;
                    let boot = Box::new(Boot::new(self.config.limits.clone(), losses));
                    let (epoch, step) = (state.epoch, boot.next());
                    self.service = Service::Booting { epoch, boot };
                    self.boot_step(Ok(step), effects);
                }
            }
        }
    }
}
