//! A node whose store is damaged while its log and its vote are intact.
//!
//! It votes and counts toward commits, because both depend only on the log. It applies nothing and never serves
//! clients. It leads only if its log is ahead, and only until a node with a store has that log. As a replica it
//! fetches a snapshot while it follows the log, and then replaces only its store.
//!
//! Its messages use only the fields of release 0.4.0, with values that make such a node pass it over.

use crate::master::Master;
use crate::progress::Progress;
use crate::quorum::{Filled, State};
use crate::rot::CopyState;
use crate::{AskAnswer, Effect, NodeId, Position, Quorum, Sequence, majority};

/// The rank in the pre-vote answer of a node that cannot serve, because it has no znode or no store.
pub(crate) const LAST_RANK: i64 = i64::MAX;

/// The state of a node's store, apart from its log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreCondition {
    /// No damage is known.
    #[default]
    Intact,
    /// A scrub found damage. The store stays in use until a verified snapshot replaces it.
    Corrupt,
    /// It is closed for the lifetime of this state machine.
    Unusable,
}

/// The use of a snapshot that was fetched and verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refill {
    /// It replaces the store, and the log stays.
    Store,
    /// It replaces the store and the log.
    StoreAndLog,
    /// It would lose acknowledged entries, so a later one is needed.
    Again,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Repair {
    condition: StoreCondition,
    is_short_of_space: bool,
}

impl Repair {
    /// A log that nothing applies cannot be trimmed, so it must stop growing before the disk is full.
    fn must_pause(&self) -> bool {
        self.condition == StoreCondition::Unusable && self.is_short_of_space
    }
}

/// A replica's request for a snapshot that its master did not ask it to take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Fetch {
    #[default]
    None,
    Following,
    /// It takes no entries until there is space again.
    Paused,
}

impl AskAnswer {
    pub(crate) fn can_serve(&self) -> bool {
        self.rank != LAST_RANK
    }
}

impl Progress {
    /// A replica without a store reports damage and no applied entry.
    pub(crate) fn lacks_store(&self) -> bool {
        self.state_of_copy != CopyState::Whole && self.applied == Sequence(0)
    }
}

impl Quorum {
    /// `Unusable` must be set before the first step, and is final.
    pub fn set_store_condition(&mut self, condition: StoreCondition) {
        self.repair.condition = condition;
        self.log.applies = !self.lacks_store();
    }

    pub fn set_short_of_space(&mut self, is_short: bool) {
        self.repair.is_short_of_space = is_short;
    }

    /// Whether this node runs without a store.
    #[must_use]
    pub fn lacks_store(&self) -> bool {
        self.repair.condition == StoreCondition::Unusable
    }

    /// Whether the log and the vote hold everything that this node has acknowledged.
    #[must_use]
    pub fn has_intact_log(&self) -> bool {
        self.filled == Filled::Yes
    }

    /// Whether another node could serve, and send a snapshot, if this one closed its store.
    #[must_use]
    pub fn is_store_dispensable(&self) -> bool {
        match &self.state {
            State::Master(master) => self.whole(master).next().is_some(),
            State::Electing(_) | State::Candidate(_) | State::Replica(_) => self.is_dispensable(),
        }
    }

    /// Whether this replica takes no entries while it fetches a snapshot.
    #[must_use]
    pub fn awaits_snapshot(&self) -> bool {
        matches!(&self.state, State::Replica(replica) if replica.installing)
    }

    /// Decides what a snapshot that ends at `position` may replace.
    #[must_use]
    pub fn refill(&self, position: Position) -> Refill {
        let continues = self.log.holds(position)
            && position.sequence <= self.log.written.sequence
            && self.log.first <= position.sequence.next();
        let is_repair = self.lacks_store() || !self.awaits_snapshot();
        if continues && is_repair && self.has_intact_log() {
            Refill::Store
        } else if self.awaits_snapshot() || self.log.last <= position {
            Refill::StoreAndLog
        } else {
            Refill::Again
        }
    }

    /// The weight and the rank with which this node competes in an election.
    pub(crate) fn preference(&self) -> (u32, i64) {
        let own = self.own_member();
        if self.lacks_store() {
            (0, LAST_RANK)
        } else {
            (self.config.weight, own.map_or(LAST_RANK, |it| it.rank))
        }
    }

    /// Whether the damage is of a kind that a snapshot repairs without costing the vote.
    pub(crate) fn needs_store(&self) -> bool {
        self.repair.condition != StoreCondition::Intact
    }

    /// Starts, pauses and resumes a replica's repair.
    pub(crate) fn tick_repair(&mut self, effects: &mut Vec<Effect>) {
        let must_pause = self.repair.must_pause();
        let committed = self.log.position(self.log.committed);
        let State::Replica(replica) = &mut self.state else {
            return;
        };
        let (master, epoch) = (replica.master.clone(), replica.epoch);
        if replica.fetch == Fetch::Paused && !must_pause {
            effects.push(Effect::Unfollow);
            self.follow(master, epoch, effects);
            return;
        }
        // A master applies nothing before its first commit, so an earlier snapshot could be old.
        let is_due = must_pause || committed.epoch == epoch;
        if replica.installing || !replica.heard || !is_due {
            return;
        }
        if replica.fetch == Fetch::None {
            replica.fetch = Fetch::Following;
            effects.push(Effect::Install { master, epoch });
        }
        if must_pause {
            (replica.fetch, replica.installing) = (Fetch::Paused, true);
            effects.push(Effect::Note(
                "this node is short of disk space: it stores no entries until its store is replaced, or space is freed".to_owned(),
            ));
        }
    }

    fn needs_snapshot_to_commit(&self, master: &Master) -> bool {
        let following = master.replicas.values().filter(|it| !it.snapshot).count();
        following < master.replicas.len() && following + 1 < majority(self.config.replicas)
    }

    /// Whether this master has no store, and its log begins too late for every replica that has one. The log of
    /// another node without a store may reach further back, and that node has all of this one's entries.
    pub(crate) fn has_too_short_log(&self, master: &Master) -> bool {
        if !self.lacks_store() {
            return false;
        }
        let replicas = || master.replicas.values();
        let mut with_store = replicas().filter(|it| !it.lacks_store()).peekable();
        let may_help = |it: &Progress| it.lacks_store() && it.durable == self.log.last;
        with_store.peek().is_some() && with_store.all(|it| it.snapshot) && replicas().any(may_help)
    }

    /// The reason for a master without a store to step down: a node that can serve has its whole log.
    ///
    /// A corrupt master does the same before its first commit, and while its quorum depends on a snapshot. It cannot
    /// hand over without a commit, and its replicas would reject its snapshots.
    pub(crate) fn log_delivered(&self, master: &Master) -> Option<String> {
        let is_blocked = self.rotten
            && (self.log.committed < master.first || self.needs_snapshot_to_commit(master));
        if !self.lacks_store() && !is_blocked {
            return None;
        }
        let can_stand = |node: &NodeId| {
            let keeper = self.keeper.as_ref();
            keeper.is_none_or(|keeper| keeper.members.iter().any(|it| it.node == *node))
        };
        let (heir, _) = master.replicas.iter().find(|(node, progress)| {
            // With `quorum_mem`, a replica syncs only now and then, and when it votes.
            let copy = progress.durable.max(progress.copy(self.config.sync.remote));
            let has_log = copy == self.log.last && !progress.is_aimless;
            let is_better = self.lacks_store() || progress.state_of_copy == CopyState::Whole;
            has_log && is_better && self.is_ready(master, node) && can_stand(node)
        })?;
        Some(format!(
            "this node's data is damaged, and {heir} has all its entries"
        ))
    }
}
