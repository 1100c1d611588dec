//! The packet ids with which one session gets the messages of its shared subscriptions, and unstored messages.
//!
//! A client may acknowledge a delivery after it has reconnected, so an id must not soon come to mean another
//! message. The id follows from the message's position in its queue, which gives the same result on every master.
//! Positions can collide, so the session also reserves the ids that its ended consumers left behind.

use std::collections::BTreeMap;

use crate::api::ids::DeliveryId;
use crate::api::mqtt::PACKET_ID_MAX;
use crate::state::connection::Subscription;
use crate::util::slab::Key;

/// The number of ids above those of the session's own queue.
const IDS: u64 = (u16::MAX - PACKET_ID_MAX) as u64;

/// The distances between the first ids of two subscriptions, and between two candidates for one message. Their
/// multiples are spread evenly over the range.
const SUBSCRIPTION_STEP: u64 = 10_126;
const CANDIDATE_STEP: u64 = 6_785;
const CANDIDATES: u64 = 32;

/// The bounds for the number of reserved ids, which follows the number of outstanding deliveries.
const RESERVED_MIN: usize = 1_024;
const RESERVED_MAX: usize = 8_192;

/// The ids of settled deliveries are freed after at least this many assignments.
const SWEEP_INTERVAL: u64 = 64;

/// A message as one subscription of the session sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Job {
    pub(crate) subscription: u32,
    pub(crate) sequence: u64,
    /// From [`shift`].
    pub(crate) shift: u64,
}

/// Separates messages that can have the same sequence number: those before and after a site's forced promotion,
/// and a non-persistent one from those of a later master.
pub(crate) fn shift(site_offset: u64, volatile_epoch: Option<u64>) -> u64 {
    let volatile = volatile_epoch.map_or(0, |epoch| (4 + epoch % 8) * IDS / 16);
    site_offset * IDS / u64::from(PACKET_ID_MAX) + volatile
}

impl Job {
    fn candidates(self) -> impl Iterator<Item = u16> {
        let first =
            self.sequence % IDS + self.shift + u64::from(self.subscription) * SUBSCRIPTION_STEP;
        (0..CANDIDATES).map(move |index| {
            let offset = (first + index * CANDIDATE_STEP) % IDS;
            PACKET_ID_MAX + 1 + u16::try_from(offset).expect("it is below a u16")
        })
    }
}

/// The state of the last delivery with an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    Outstanding,
    Settled,
    /// Its consumer has ended, but the client may still acknowledge it.
    Abandoned,
}

#[derive(Debug)]
struct Holder {
    job: Job,
    consumer: Key<Subscription>,
    delivery: DeliveryId,
    /// The number of its assignment.
    turn: u64,
    /// The client got it more than once, and may acknowledge each copy.
    is_repeated: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SharedIds {
    holders: BTreeMap<u16, Holder>,
    turn: u64,
    sweep_turn: u64,
    outstanding_peak: usize,
}

impl SharedIds {
    /// The id that this session already had for the message.
    pub(crate) fn find(&self, job: Job) -> Option<u16> {
        let is_own = |id: &u16| self.holders.get(id).is_some_and(|it| it.job == job);
        job.candidates().find(is_own)
    }

    /// Gives a delivery the `known` id or a free one. Fails only if nearly all ids are in use.
    pub(crate) fn assign(
        &mut self,
        job: Job,
        known: Option<u16>,
        consumer: Key<Subscription>,
        delivery: DeliveryId,
    ) -> Option<u16> {
        self.turn += 1;
        let id = known.or_else(|| job.candidates().find(|id| !self.holders.contains_key(id)))?;
        let holder = Holder {
            job,
            consumer,
            delivery,
            turn: self.turn,
            is_repeated: known.is_some(),
        };
        self.holders.insert(id, holder);
        Some(id)
    }

    /// Frees the ids of settled deliveries and the oldest reservations, if that is due.
    pub(crate) fn sweep(&mut self, state: impl Fn(Key<Subscription>, DeliveryId) -> Use) {
        if self.turn < self.sweep_turn {
            return;
        }
        let mut reserved = Vec::new();
        self.holders
            .retain(|id, it| match state(it.consumer, it.delivery) {
                Use::Outstanding => true,
                Use::Settled if !it.is_repeated => false,
                Use::Settled | Use::Abandoned => {
                    reserved.push((it.turn, *id));
                    true
                }
            });
        let outstanding = self.holders.len() - reserved.len();
        self.outstanding_peak = self.outstanding_peak.max(outstanding);
        let kept = (4 * self.outstanding_peak).clamp(RESERVED_MIN, RESERVED_MAX);
        if reserved.len() > kept {
            reserved.sort_unstable();
            for (_, id) in reserved.iter().rev().skip(kept) {
                self.holders.remove(id);
            }
        }
        self.sweep_turn = self.turn + SWEEP_INTERVAL + self.holders.len() as u64 / 4;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deliver(ids: &mut SharedIds, subscription: u32, sequence: u64) -> u16 {
        let job = Job {
            subscription,
            sequence,
            shift: 0,
        };
        let id = ids.assign(job, ids.find(job), Key::nothing(), DeliveryId(sequence));
        id.unwrap()
    }

    #[test]
    fn an_id_that_may_still_be_acknowledged_goes_to_no_other_message() {
        for (state, copies) in [
            (Use::Outstanding, 1),
            (Use::Abandoned, 1),
            (Use::Settled, 2),
        ] {
            let mut ids = SharedIds::default();
            let first: Vec<u16> = (0..copies).map(|_| deliver(&mut ids, 1, 0)).collect();
            for sequence in 1..=IDS {
                for subscription in [1, 2] {
                    assert_ne!(deliver(&mut ids, subscription, sequence), first[0]);
                }
                ids.sweep(|_, delivery| if delivery.0 == 0 { state } else { Use::Settled });
                assert!(ids.holders.len() < 100);
            }
            assert_eq!(deliver(&mut ids, 1, 0), first[0]);
        }
    }

    #[test]
    fn a_displaced_message_keeps_its_id() {
        let mut ids = SharedIds::default();
        deliver(&mut ids, 1, 0);
        let displaced = deliver(&mut ids, 1, IDS);
        ids.sweep(|_, delivery| {
            if delivery.0 == 0 {
                Use::Settled
            } else {
                Use::Abandoned
            }
        });
        assert_eq!(deliver(&mut ids, 1, IDS), displaced);
    }

    #[test]
    fn only_the_newest_reservations_are_kept() {
        let mut ids = SharedIds::default();
        for sequence in 0..5_000 {
            deliver(&mut ids, 1, sequence);
        }
        ids.sweep(|_, _| Use::Abandoned);
        let oldest = ids.holders.values().map(|it| it.job.sequence).min();
        assert_eq!(oldest, Some(5_000 - RESERVED_MIN as u64));
    }

    #[test]
    fn a_deep_prefetch_reserves_a_bounded_number_of_ids() {
        let mut ids = SharedIds::default();
        for sequence in 0..12_000 {
            deliver(&mut ids, 1, sequence);
        }
        ids.sweep(|_, delivery| {
            if delivery.0 < 3_000 {
                Use::Outstanding
            } else {
                Use::Abandoned
            }
        });
        assert_eq!(ids.holders.len(), 3_000 + RESERVED_MAX);
    }
}
