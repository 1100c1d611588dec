//! Changes the voter set by one node at a time, and selects the set that applies on this node.
//!
//! A set takes effect when its entry is appended. Sets that differ by one node have overlapping majorities, so a
//! master appends one only when the previous set, and an entry of its own epoch, are durable on a quorum.

use std::collections::BTreeSet;

use crate::master::Master;
use crate::quorum::State;
use crate::voters::encode;
use crate::{Effect, NodeId, Quorum, Resizing, Role, VoterSet, majority};

/// The pause before a master repeats a publication that ZooKeeper does not show.
const PUBLISH_AGAIN_MS: u64 = 500;

/// The pause before a master that is to be removed repeats a failed handover.
const HAND_OVER_AGAIN_MS: u64 = 3_000;

#[derive(Debug, Clone, Default)]
pub(crate) struct Resize {
    /// `replicas` from the configuration, which applies until the cluster is first resized.
    configured: usize,
    /// ZooKeeper's last known registrations and record.
    pub(crate) registered: Option<BTreeSet<NodeId>>,
    pub(crate) record: Option<Resizing>,
    /// The last set that this node published, and when.
    published: Option<(VoterSet, u64)>,
    hand_over_at_ms: u64,
}

impl Resize {
    pub(crate) fn new(configured: usize) -> Self {
        Self {
            configured,
            ..Self::default()
        }
    }
}

impl Quorum {
    /// The number of voting members.
    #[must_use]
    pub fn size(&self) -> usize {
        self.config.replicas
    }

    /// The last voter set in this node's log.
    #[must_use]
    pub fn logged_voters(&self) -> Option<&VoterSet> {
        self.log.voters.last()
    }

    /// Whether a voter set overrides the configured size.
    #[must_use]
    pub fn is_resized(&self) -> bool {
        self.voter_set().is_some()
    }

    /// A node without a set in its log takes ZooKeeper's. That is either the original membership, or a later
    /// one whose quorums all include a node with a more recent log.
    fn voter_set(&self) -> Option<&VoterSet> {
        let published = self.resize.record.as_ref().map(|record| &record.voters);
        self.logged_voters().or(published)
    }

    pub(crate) fn select_voters(&mut self) {
        (self.config.replicas, self.voters) = match self.voter_set() {
            Some(set) => (set.nodes.len(), Some(set.nodes.clone())),
            None => (self.resize.configured, self.resize.registered.clone()),
        };
    }

    /// Applies a set that was appended or truncated.
    pub(crate) fn follow_voter_log(&mut self, effects: &mut Vec<Effect>) {
        if self.log.voters.take_changed() {
            self.select_voters();
            self.dismiss_replaced(effects);
        }
    }

    pub(crate) fn is_outside_voter_set(&self) -> bool {
        self.is_resized() && !self.is_voter(&self.config.node)
    }

    /// A candidate may be a voter by an entry that this node lacks, and may need this node's vote.
    pub(crate) fn may_vote_for(&self, node: &NodeId) -> bool {
        let mut registered = self.resize.registered.iter().flatten();
        self.is_voter(node) || (self.is_resized() && registered.any(|one| one == node))
    }

    /// Whether `node` gets entries from this master without counting. That waits for a committed set: a node
    /// that still counts by `replicas` must find the log of every new node ahead of its own.
    pub(crate) fn is_learner(&self, node: &NodeId) -> bool {
        let requested = self.resize.record.as_ref().and_then(|one| one.add.as_ref());
        matches!(self.state, State::Master(_))
            && requested == Some(node)
            && self.log.voters.has_committed(self.log.committed)
    }

    /// The node to which this master should hand over, because it is to be removed.
    pub fn successor_for_removal(&mut self) -> Option<NodeId> {
        let is_removed = self.request()?.remove.as_ref() == Some(&self.config.node);
        if !is_removed || self.now_ms < self.resize.hand_over_at_ms {
            return None;
        }
        let successor = self.successor(None).ok()?;
        self.resize.hand_over_at_ms = self.now_ms + HAND_OVER_AGAIN_MS;
        Some(successor)
    }

    /// ZooKeeper's record, if it agrees with this node's log.
    fn request(&self) -> Option<&Resizing> {
        let (record, logged) = (self.resize.record.as_ref()?, self.logged_voters()?);
        (*record == record.after(logged, record.epoch)).then_some(record)
    }

    /// Takes the next step of a change on the master.
    pub(crate) fn tick_resize(&mut self, effects: &mut Vec<Effect>) {
        let State::Master(master) = &self.state else {
            return;
        };
        if self.is_idle() || self.keeper.is_none() || !self.may_change(master) {
            return;
        }
        let next = match (self.logged_voters(), self.request()) {
            (None, _) => self.voters.clone(),
            (Some(_), Some(request)) if self.is_tidy(request) => self.next_set(master, request),
            (Some(logged), _) => {
                let (epoch, voters) = (master.epoch, logged.clone());
                let last = self.resize.published.as_ref();
                if last.is_none_or(|(set, at_ms)| {
                    *set != voters || self.now_ms >= at_ms + PUBLISH_AGAIN_MS
                }) {
                    self.resize.published = Some((voters.clone(), self.now_ms));
                    effects.push(Effect::Publish { epoch, voters });
                }
                None
            }
        };
        if let Some(nodes) = next {
            self.append_own(encode(&nodes), effects);
            effects.extend(self.logged_voters().map(|set| {
                Effect::Note(format!(
                    "the voting members are {set} from {}",
                    set.position
                ))
            }));
        }
    }

    /// Runs in every step of a master, so it does not allocate.
    fn is_idle(&self) -> bool {
        match (&self.resize.record, self.logged_voters()) {
            (Some(record), Some(logged)) => {
                let has_request = record.add.is_some() || record.remove.is_some();
                !has_request && record.voters == *logged && self.is_tidy(record)
            }
            (record, logged) => record.is_none() && logged.is_none(),
        }
    }

    /// Whether ZooKeeper has no registrations but those of the record's nodes.
    fn is_tidy(&self, record: &Resizing) -> bool {
        let mut registered = self.resize.registered.iter().flatten();
        registered.all(|node| record.includes(node))
    }

    /// Counts durable copies in every sync mode: a set that a failover could undo must not be built upon.
    fn may_change(&self, master: &Master) -> bool {
        let logged = self.logged_voters().map(|set| set.position.sequence);
        let needed = master.first.max(logged.unwrap_or_default());
        let copies = master.replicas.iter();
        let copies =
            copies.filter(|(node, one)| self.is_voter(node) && one.durable.sequence >= needed);
        matches!(self.role(), Role::Master { .. })
            && master.leaving.is_none()
            && self.lease_held(self.now_ms)
            && self.log.committed.min(self.log.durable.sequence) >= needed
            && copies.count() + 1 >= majority(self.config.replicas)
    }

    /// The requested set, once a quorum of it is in sync.
    fn next_set(&self, master: &Master, request: &Resizing) -> Option<BTreeSet<NodeId>> {
        let is_in_sync = |node: &NodeId| {
            let has_caught_up = master.replicas.get(node).is_some_and(|progress| {
                let is_fresh = self.now_ms < progress.heard_ms + self.config.limits.lease_ms;
                let has_store = !progress.snapshot && !progress.lacks_store();
                progress.filled && has_store && is_fresh && self.is_level(master, progress)
            });
            has_caught_up || *node == self.config.node
        };
        let mut nodes = request.voters.nodes.clone();
        let is_changed = match (&request.remove, &request.add) {
            (Some(old), _) => *old != self.config.node && nodes.remove(old),
            (None, Some(new)) => is_in_sync(new) && nodes.insert(new.clone()),
            (None, None) => false,
        };
        let in_sync = nodes.iter().filter(|node| is_in_sync(node)).count();
        (is_changed && in_sync >= majority(nodes.len())).then_some(nodes)
    }
}
