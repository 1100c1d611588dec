//! Log that outlives its retention because a replica is on its way to it: one
//! that takes a checkpoint would otherwise find, under load, that the log has
//! moved past that checkpoint, and take another, and never arrive.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use replicamq_quorum::{NodeId, Sequence};

use replicamq_log::{Held, pace};

/// How long the log waits for a replica after a read, and at least after a checkpoint.
const PATIENCE: Duration = Duration::from_mins(1);

/// Replicas that are waited for; the others find what the retention leaves.
const HOLDS_MAX: usize = 16;

/// From where on each replica needs the log.
#[derive(Debug, Default)]
pub(crate) struct Holds(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    places: BTreeMap<NodeId, Place>,
    /// Of the last [`LogHold`] that was given.
    number: u64,
}

#[derive(Debug, Clone, Copy)]
struct Place {
    held: Held,
    keeps: Keeps,
    origin: Origin,
}

/// The circumstances in which a replica's last checkpoint was made.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Origin {
    /// What had been written to the log.
    pub(crate) written_bytes: u64,
    /// The log had outrun the checkpoint before it.
    pub(crate) is_repeat: bool,
}

#[derive(Debug, Clone, Copy)]
enum Keeps {
    /// While this hold lives: a checkpoint is being sent.
    Hold(u64),
    Until(Instant),
}

/// Keeps the log for one replica while it lives, and then for as long again: the replica reads
/// all of the checkpoint before it puts it in place and comes back.
#[derive(Debug)]
pub struct LogHold {
    holds: Arc<Holds>,
    replica: NodeId,
    since: Instant,
    number: u64,
}

impl Holds {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0
            .lock()
            .expect("nobody panics while holding the holds")
    }

    /// Holds the log for as long as the result lives, or until the same replica takes another
    /// checkpoint.
    pub(crate) fn hold(
        self: &Arc<Self>,
        replica: &NodeId,
        held: Held,
        origin: Origin,
        now: Instant,
    ) -> LogHold {
        let mut state = self.state();
        state.number += 1;
        let number = state.number;
        let keeps = Keeps::Hold(number);
        state.set(
            replica,
            Place {
                held,
                keeps,
                origin,
            },
        );
        LogHold {
            holds: Arc::clone(self),
            replica: replica.clone(),
            since: now,
            number,
        }
    }

    /// A replica reads from here: it will come back for what follows. A read
    /// from before it began to take a checkpoint says nothing any more.
    pub(crate) fn reads(&self, replica: &NodeId, after: Sequence, now: Instant) {
        let mut state = self.state();
        let place = state.places.get(replica);
        if place.is_some_and(|place| matches!(place.keeps, Keeps::Hold(_))) {
            return;
        }
        // What came during a long transfer is much, and is not read at once.
        let bytes_max = place.map_or(0, |place| place.held.bytes_max);
        let held = Held { after, bytes_max };
        let origin = place.map(|place| place.origin).unwrap_or_default();
        let keeps = Keeps::Until(now + PATIENCE);
        state.set(
            replica,
            Place {
                held,
                keeps,
                origin,
            },
        );
    }

    /// Whether the log, which begins at `first`, has lost entries that were held for this replica's last checkpoint.
    pub(crate) fn is_outrun(&self, replica: &NodeId, first: Sequence, now: Instant) -> bool {
        let mut state = self.state();
        state.expire(now);
        let held = state.places.get(replica).map(|place| place.held);
        held.is_some_and(|held| held.bytes_max > 0 && held.after.next() < first)
    }

    /// The replicas that are catching up from a checkpoint after the log has outrun an earlier one.
    pub(crate) fn repeating(&self, now: Instant) -> Vec<NodeId> {
        let mut state = self.state();
        state.expire(now);
        let places = state.places.iter().filter(|(_, it)| it.origin.is_repeat);
        places.map(|(replica, _)| replica.clone()).collect()
    }

    /// For each checkpoint that is being sent, the log that has been written since, in percent of its hold's limit.
    pub(crate) fn usage(&self, written_bytes: u64, retention_bytes: u64) -> BTreeMap<NodeId, u64> {
        let state = self.state();
        let places = state.places.iter();
        let sending = places.filter(|(_, place)| matches!(place.keeps, Keeps::Hold(_)));
        let percent = |place: &Place| {
            let bytes = written_bytes.saturating_sub(place.origin.written_bytes);
            bytes.saturating_mul(100) / place.held.limit(retention_bytes).max(1)
        };
        sending
            .map(|(replica, place)| (replica.clone(), percent(place)))
            .collect()
    }

    /// Where the first of them is, and the most that is kept for any.
    pub(crate) fn first(&self, now: Instant) -> Option<Held> {
        let mut state = self.state();
        state.expire(now);
        let held = state.places.values().map(|place| place.held);
        held.reduce(|one, other| Held {
            after: one.after.min(other.after),
            bytes_max: one.bytes_max.max(other.bytes_max),
        })
    }
}

impl State {
    fn expire(&mut self, now: Instant) {
        self.places.retain(|_, place| match place.keeps {
            Keeps::Hold(_) => true,
            Keeps::Until(until) => now < until,
        });
    }

    fn set(&mut self, replica: &NodeId, place: Place) {
        if self.places.len() < HOLDS_MAX || self.places.contains_key(replica) {
            self.places.insert(replica.clone(), place);
        }
    }
}

impl LogHold {
    fn release(&self, now: Instant) {
        let mut state = self.holds.state();
        let place = state.places.get(&self.replica);
        // The replica may have begun anew meanwhile, and be sent another one.
        let ours = place
            .filter(|place| matches!(place.keeps, Keeps::Hold(number) if number == self.number));
        if let Some(&Place { held, origin, .. }) = ours {
            let patience = now.duration_since(self.since).max(PATIENCE);
            let keeps = Keeps::Until(now + patience);
            state.set(
                &self.replica,
                Place {
                    held,
                    keeps,
                    origin,
                },
            );
        }
    }
}

impl Drop for LogHold {
    fn drop(&mut self) {
        self.release(pace::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHECKPOINT: u64 = 1 << 40;

    fn held(after: u64) -> Held {
        Held {
            after: Sequence(after),
            bytes_max: CHECKPOINT,
        }
    }

    fn first(holds: &Holds, now: Instant) -> Option<u64> {
        holds.first(now).map(|held| held.after.0)
    }

    #[test]
    fn a_replica_is_waited_for_and_then_no_more() {
        let holds = Arc::new(Holds::default());
        let (one, two) = (NodeId::new("broker-1"), NodeId::new("broker-2"));
        let now = pace::now();
        assert_eq!(holds.first(now), None);

        let hold = holds.hold(&one, held(100), Origin::default(), now);
        holds.reads(&two, Sequence(50), now);
        assert_eq!(first(&holds, now), Some(50));
        let later = now + PATIENCE;
        assert_eq!(first(&holds, later), Some(100), "still being sent");

        hold.release(later);
        let last = later + PATIENCE.saturating_sub(Duration::from_secs(1));
        assert_eq!(first(&holds, last), Some(100), "on its way back");
        holds.reads(&one, Sequence(200), last);
        assert_eq!(first(&holds, later + PATIENCE), Some(200), "reading on");
        assert_eq!(holds.first(last + PATIENCE), None);
    }

    /// It looks through all that was sent before it comes back, and the log had gone after a minute.
    #[test]
    fn a_replica_is_waited_for_as_long_as_its_checkpoint_took_and_may_read_all_that_came_meanwhile()
    {
        let holds = Arc::new(Holds::default());
        let one = NodeId::new("broker-1");
        let now = pace::now();
        let hold = holds.hold(&one, held(100), Origin::default(), now);
        let sent = now + 30 * PATIENCE;
        hold.release(sent);
        let last = sent + (30 * PATIENCE).saturating_sub(Duration::from_secs(1));
        assert_eq!(holds.first(last), Some(held(100)));
        holds.reads(&one, Sequence(200), last);
        assert_eq!(holds.first(last), Some(held(200)));
        assert_eq!(holds.first(last + PATIENCE), None);
    }

    /// A replica lost its power in mid-transfer and came back for another
    /// checkpoint; the end of the first transfer let go what the second needs.
    #[test]
    fn the_end_of_an_earlier_transfer_does_not_release_a_later_one() {
        let holds = Arc::new(Holds::default());
        let one = NodeId::new("broker-1");
        let now = pace::now();
        let earlier = holds.hold(&one, held(100), Origin::default(), now);
        let second = holds.hold(&one, held(200), Origin::default(), now);
        drop(earlier);
        let later = pace::now() + 2 * PATIENCE;
        assert_eq!(first(&holds, later), Some(200));
        holds.reads(&one, Sequence(150), now);
        assert_eq!(first(&holds, later), Some(200), "a late read");
        drop(second);
        assert_eq!(first(&holds, pace::now()), Some(200));
        assert_eq!(holds.first(pace::now() + 2 * PATIENCE), None);
    }

    #[test]
    fn no_more_replicas_are_waited_for_than_the_limit() {
        let holds = Holds::default();
        let now = pace::now();
        for number in (1..=HOLDS_MAX as u64 + 1).rev() {
            holds.reads(
                &NodeId::new(&format!("broker-{number}")),
                Sequence(number),
                now,
            );
        }
        assert_eq!(first(&holds, now), Some(2));
    }
}
