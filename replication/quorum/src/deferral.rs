//! Sends entries in larger, less frequent messages to the replicas that commits are not waiting for.
//!
//! Each message costs a replica several wake-ups and a sync, whatever its size. Deferral only delays messages, as a
//! network may, and never changes what counts toward a commit. If a faster replica stalls, a deferred one gets the
//! entries within [`Limits::deferral_ms`](crate::Limits::deferral_ms), completes the quorum and takes its place.
//!
//! A deferred replica may lack committed entries, and then cannot succeed the master. So nothing is deferred while
//! commits are rare, or while a replica is known to be unable to stand for election.

use std::cmp::Reverse;

use crate::master::Master;
use crate::progress::Progress;
use crate::quorum::State;
use crate::{Effect, NodeId, Position, Quorum, Sequence, majority};

/// A message of this size is sent without waiting for more entries.
const DEFERRED_BYTES_MAX: usize = 256 << 10;

const RATE_WINDOW_MS: u64 = 100;

/// Commits a second, measured over the last completed window.
#[derive(Debug, Clone, Default)]
pub(crate) struct CommitRate {
    window_start_ms: u64,
    commits: u64,
    per_second: u64,
}

impl CommitRate {
    /// Counts a commit, and returns the rate.
    fn count(&mut self, now_ms: u64) -> u64 {
        self.commits += 1;
        let elapsed_ms = now_ms - self.window_start_ms;
        if elapsed_ms >= RATE_WINDOW_MS {
            self.per_second = std::mem::take(&mut self.commits) * 1_000 / elapsed_ms;
            self.window_start_ms = now_ms;
        }
        self.per_second
    }
}

impl Quorum {
    /// Defers all replicas except the most advanced ones that form a quorum with the master. Called after each commit.
    pub(crate) fn rank_replicas(&mut self) {
        let State::Master(master) = &mut self.state else {
            return;
        };
        let is_busy = master.commit_rate.count(self.now_ms) >= self.config.limits.deferral_rate_min;
        let members = self.keeper.iter().flat_map(|keeper| &keeper.members);
        let is_registered = |node: &NodeId| members.clone().any(|member| member.node == *node);
        let can_serve = |(node, it): (_, &Progress)| is_registered(node) && !it.lacks_store();
        let needed = if is_busy && master.replicas.iter().all(can_serve) {
            majority(self.config.replicas) - 1
        } else {
            master.replicas.len()
        };
        let State::Master(master) = &self.state else {
            return;
        };
        let copy = self.config.sync.remote;
        let rank = |(node, progress): (&NodeId, &Progress)| {
            let counted = self.is_voter(node).then(|| progress.copy(copy));
            (Reverse(counted), progress.is_deferred)
        };
        let mut ranked: Vec<_> = master.replicas.iter().map(rank).zip(0_usize..).collect();
        ranked.sort_unstable();
        if let State::Master(master) = &mut self.state {
            for (index, progress) in master.replicas.values_mut().enumerate() {
                let mut fastest = ranked.iter().take(needed);
                progress.is_deferred = !fastest.any(|(_, fast)| *fast == index);
            }
        }
    }

    /// Until when the entries that a replica has not been sent are held back, if they are.
    fn deferred_until_ms(&self, master: &Master, progress: &Progress) -> Option<u64> {
        let limits = &self.config.limits;
        let is_held = progress.is_deferred
            && progress.next <= self.log.last.sequence
            && progress.has_room(limits.ship_bytes_max);
        is_held.then(|| match master.leaving {
            Some(_) => 0,
            // A heartbeat would restart the interval.
            None => progress.sent_ms + limits.deferral_ms.min(limits.heartbeat_ms),
        })
    }

    /// Whether the entries for this replica should wait for more.
    pub(crate) fn is_deferring(&self, node: &NodeId) -> bool {
        let State::Master(master) = &self.state else {
            return false;
        };
        master.replicas.get(node).is_some_and(|progress| {
            let (sent, last) = (Sequence(progress.next.0 - 1), self.log.last.sequence);
            self.deferred_until_ms(master, progress)
                .is_some_and(|until_ms| self.now_ms < until_ms)
                && self.log.tail.first() <= Some(progress.next)
                && self.log.tail.bytes_within(sent, last) < DEFERRED_BYTES_MAX
        })
    }

    /// The last entry that is not being held back from a replica. Its lag is measured against that.
    pub(crate) fn last_due(&self, node: &NodeId, progress: &Progress) -> Sequence {
        if self.is_deferring(node) {
            Sequence(progress.next.0 - 1)
        } else {
            self.log.last.sequence
        }
    }

    /// The end of a replica's log, or the committed position if only deferral keeps it from having that.
    pub(crate) fn copy_without_deferral(&self, node: &NodeId, progress: &Progress) -> Position {
        if progress.appended.sequence == self.last_due(node, progress) {
            progress.appended.max(self.log.position(self.log.committed))
        } else {
            progress.appended
        }
    }

    /// When [`Quorum::send_deferred`] must be called if no event arrives earlier.
    #[must_use]
    pub fn deferred_due_ms(&self) -> Option<u64> {
        let State::Master(master) = &self.state else {
            return None;
        };
        let replicas = master.replicas.values();
        replicas
            .filter_map(|progress| self.deferred_until_ms(master, progress))
            .min()
    }

    /// Sends the deferred entries that are due.
    pub fn send_deferred(&mut self, now_ms: u64, effects: &mut Vec<Effect>) {
        self.now_ms = self.now_ms.max(now_ms);
        if self.deferred_due_ms().is_some_and(|due| due <= self.now_ms) {
            self.ship_all(effects);
        }
    }
}
