//! Without a master: asking, claiming the next epoch, collecting promises.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::claim::Claim;
use crate::master::Master;
use crate::outlook::UNFILLED;
use crate::quorum::{Filled, State};
use crate::replica::Lead;
use crate::speed::HUNG_MS;
use crate::{
    AskAnswer, Effect, Epoch, Hello, Message, NodeId, Position, PromiseAnswer, Quorum, majority,
};

/// Between two rounds of asking.
const ROUND_MS: u64 = 50;
/// After so many fruitless rounds they come slowly.
const ROUNDS_QUICK: u32 = 20;
/// Between two slow rounds.
const ROUND_SLOW_MS: u64 = 250;
/// An answer is news for so long.
const ANSWER_MS: u64 = 2 * ROUND_SLOW_MS;
/// For so long, another's word that it still hears the master that we lost is
/// taken as news that it has not noticed.
const HEARSAY_MS: u64 = 200;

/// Looking for a master.
#[derive(Debug, Clone)]
pub(crate) struct Electing {
    /// The master that we lost, if we had one.
    pub(crate) lost: Option<NodeId>,
    since_ms: u64,
    round_at_ms: u64,
    rounds: u32,
    /// The last of each, and when it came.
    pub(crate) answers: BTreeMap<NodeId, (u64, AskAnswer)>,
    /// When a quorum of willing answers was first there.
    enough_ms: Option<u64>,
    /// The master that we lost wants us in its place: we wait for nobody better.
    designated: bool,
}

impl Electing {
    pub(crate) fn new(now_ms: u64, lost: Option<NodeId>) -> Self {
        Self {
            lost,
            since_ms: now_ms,
            round_at_ms: now_ms,
            rounds: 0,
            answers: BTreeMap::new(),
            enough_ms: None,
            designated: false,
        }
    }

    /// Whether the master that wants us in its place says that it would promise.
    fn is_called(&self) -> bool {
        let master = self.lost.as_ref().filter(|_| self.designated);
        let answer = master.and_then(|master| self.answers.get(master));
        answer.is_some_and(|(_, answer)| answer.unwilling.is_none())
    }

    /// Whether all have answered, and no request for votes is due from the claimant of a newer epoch.
    /// Its claim can be seen before that request arrives, and another claim would depose it.
    fn is_settled(&self, others: &[NodeId], claimant: Option<&NodeId>) -> bool {
        let is_done = |node| self.answers.contains_key(node) || self.lost.as_ref() == Some(node);
        let answer = claimant.and_then(|node| self.answers.get(node));
        others.iter().all(is_done) && answer.is_none_or(|(_, it)| it.unwilling.is_none())
    }

    /// In the place of a master that leaves.
    pub(crate) fn designated(now_ms: u64, master: NodeId) -> Self {
        Self {
            designated: true,
            ..Self::new(now_ms, Some(master))
        }
    }

    /// After an attempt that failed: the next one waits for a moment.
    pub(crate) fn patient(now_ms: u64) -> Self {
        Self {
            round_at_ms: now_ms + ROUND_MS,
            ..Self::new(now_ms, None)
        }
    }
}

/// Claimed an epoch.
#[derive(Debug, Clone)]
pub(crate) struct Candidate {
    pub(crate) epoch: Epoch,
    /// ZooKeeper said that the epoch is ours.
    won: bool,
    since_ms: u64,
    /// Of nodes whose logs end no later than ours: these alone count.
    promises: BTreeMap<NodeId, Position>,
    /// Promised, but with a log that ends later.
    ahead: BTreeSet<NodeId>,
    /// Nodes that cannot vote in this epoch.
    refused: BTreeSet<NodeId>,
    /// When the votes were last requested.
    requested_ms: u64,
    /// Replicas that follow us already.
    pub(crate) greetings: BTreeMap<NodeId, Hello>,
}

impl Candidate {
    /// Everybody who promised or greeted.
    pub(crate) fn heard(&self) -> impl Iterator<Item = &NodeId> {
        let promised = self.promises.keys().chain(&self.ahead);
        promised.chain(self.greetings.keys())
    }

    fn has_answered(&self, node: &NodeId) -> bool {
        self.promises.contains_key(node) || self.ahead.contains(node) || self.refused.contains(node)
    }

    pub(crate) fn dismiss(&mut self, node: &NodeId) {
        self.promises.remove(node);
        self.ahead.remove(node);
        self.greetings.remove(node);
    }
}

/// Who stands before whom: the furthest log, then the operator's preference,
/// then who came first.
fn standing(durable: Position, weight: u32, rank: i64) -> (Position, u32, Reverse<i64>) {
    (durable, weight, Reverse(rank))
}

impl Quorum {
    pub(crate) fn tick_electing(&mut self, effects: &mut Vec<Effect>) {
        if self.promise_under_way() {
            return;
        }
        let now_ms = self.now_ms;
        let State::Electing(electing) = &mut self.state else {
            return;
        };
        electing
            .answers
            .retain(|_, (at_ms, _)| now_ms < *at_ms + ANSWER_MS);
        if now_ms >= electing.round_at_ms {
            electing.rounds += 1;
            let quick = electing.rounds <= ROUNDS_QUICK;
            electing.round_at_ms = now_ms + if quick { ROUND_MS } else { ROUND_SLOW_MS };
            // A master that lost its last replica does not say that it is one; and who has to be filled may not
            // stand.
            let unheard = electing.answers.is_empty() || self.filled != Filled::Yes;
            let tired = electing.rounds % 8 == 0 && unheard;
            if (self.keeper.is_none() || tired) && self.try_known_master(effects) {
                return;
            }
            self.ask_all(effects);
        }
        self.stand(effects);
    }

    fn ask_all(&self, effects: &mut Vec<Effect>) {
        // Without a znode of its own it could not stand.
        if self.own_member().is_some() {
            self.tell_voters(&Message::Ask, effects);
        }
    }

    /// Also those that `ZooKeeper` does not hear: their promises count like all others.
    fn tell_voters(&self, message: &Message, effects: &mut Vec<Effect>) {
        for node in self.voters().filter(|node| **node != self.config.node) {
            effects.push(Effect::Send {
                to: node.clone(),
                message: message.clone(),
            });
        }
    }

    /// Nothing changes by an ask: it only tells whether a promise is to be had.
    pub(crate) fn asked(&self, from: NodeId, effects: &mut Vec<Effect>) {
        let master = self.heard_master().filter(|_| !self.is_successor(&from));
        let unwilling = if let Some((node, epoch)) = &master {
            Some(format!("{node} is master in epoch {epoch}"))
        } else if !self.may_promise() {
            Some(UNFILLED.to_owned())
        } else if matches!(self.state, State::Candidate(_)) {
            Some("this node is a candidate itself".to_owned())
        } else if matches!(&self.state, State::Replica(replica) if replica.lead == Lead::Told) {
            Some("this node has just voted for another candidate".to_owned())
        } else {
            // Further claims would queue up behind a slow vote.
            let voting = || {
                self.promise_under_way()
                    .then(|| "this node is writing a vote to its disk".to_owned())
            };
            self.disk_stalled().or_else(voting)
        };
        let (weight, rank) = self.preference();
        let answer = AskAnswer {
            unwilling,
            promised: self.promised,
            durable: self.log.last,
            weight,
            rank,
            master,
        };
        effects.push(Effect::Send {
            to: from,
            message: Message::AskAnswer(answer),
        });
    }

    pub(crate) fn ask_answered(
        &mut self,
        from: NodeId,
        answer: AskAnswer,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_voter(&from) {
            return;
        }
        let busy = self.promise_under_way() || self.unproven;
        let State::Electing(electing) = &mut self.state else {
            return;
        };
        if let Some((master, epoch)) = answer.master.clone()
            && master != self.config.node
        {
            // The others follow a master that hands over until its successor claims, and it tells that only once.
            let hearsay_ms = if electing.designated && from != master {
                self.config.limits.transfer_ms
            } else {
                HEARSAY_MS
            };
            let hearsay = electing.lost.as_ref() == Some(&master)
                && self.now_ms < electing.since_ms + hearsay_ms;
            if epoch >= self.promised && !hearsay && !busy {
                self.learn(epoch, Some(master.clone()));
                self.follow(master, epoch, effects);
                return;
            }
        }
        let led = answer.master.as_ref().map(|(_, epoch)| *epoch);
        electing.answers.insert(from, (self.now_ms, answer));
        if !busy && let Some(led) = led {
            self.restore_epoch(led, effects);
        }
    }

    /// A master of an epoch below our promise leads, and we may never follow it: `ZooKeeper`
    /// lost what was claimed since. Told of that again, it has the master give way, and the
    /// next one leads an epoch that all can follow.
    fn restore_epoch(&mut self, led: Epoch, effects: &mut Vec<Effect>) {
        let Some(keeper) = &self.keeper else {
            return;
        };
        let is_lost = led < self.promised && keeper.epoch.epoch < self.promised;
        if is_lost && !self.claim.is_outstanding(self.now_ms) {
            self.send_claim(self.promised, keeper.epoch.version, effects);
        }
    }

    fn send_claim(&mut self, epoch: Epoch, version: i32, effects: &mut Vec<Effect>) {
        let since_ms = self.now_ms;
        self.claim = Claim::Outstanding { epoch, since_ms };
        effects.push(Effect::Claim { epoch, version });
    }

    /// Restarts the deference when ZooKeeper shows a new claim, whose claimant may not have its answer yet.
    pub(crate) fn defer_to_new_claim(&mut self, claimed: Epoch) {
        if let State::Electing(electing) = &mut self.state
            && claimed > self.known.0
        {
            electing.enough_ms = None;
        }
    }

    /// Claims the next epoch if this node is the furthest on of a willing quorum,
    /// or those further on had their time: they may have a disk that hangs, or
    /// be heard without hearing.
    fn stand(&mut self, effects: &mut Vec<Effect>) {
        if !self.may_promise() || !self.log.written_out() || self.is_outside_voter_set() {
            return;
        }
        let abstains = self.abstains();
        let (Some(keeper), Some(_)) = (&self.keeper, self.own_member()) else {
            return;
        };
        let version = keeper.epoch.version;
        let others: Vec<NodeId> = keeper
            .members
            .iter()
            .filter(|member| member.node != self.config.node && self.is_voter(&member.node))
            .map(|member| member.node.clone())
            .collect();
        let State::Electing(electing) = &mut self.state else {
            return;
        };
        let willing: Vec<&AskAnswer> = electing
            .answers
            .values()
            .map(|(_, answer)| answer)
            .filter(|answer| answer.unwilling.is_none())
            .collect();
        // The others still hear the master that leaves: its own word is enough to be asked for
        // promises, which are what counts.
        let designated = electing.is_called();
        if !designated && willing.len() + 1 < majority(self.config.replicas) {
            electing.enough_ms = None;
            return;
        }
        if abstains {
            return;
        }
        let enough_ms = *electing.enough_ms.get_or_insert(self.now_ms);
        let highest = willing.iter().map(|a| a.promised).max().unwrap_or_default();
        let highest = highest.max(self.known.0);
        let won = self.claim.unused_win(self.promised, highest);
        let claimant = self.known.1.as_ref();
        let claimant = claimant.filter(|_| self.promised < self.known.0);
        let State::Electing(electing) = &self.state else {
            return;
        };
        let deference_ms = self.deference_ms(electing, claimant, won.is_some());
        if self.claim.is_outstanding(self.now_ms)
            || (self.now_ms < enough_ms + deference_ms && !designated)
        {
            return;
        }
        let settled = designated || electing.is_settled(&others, claimant);
        if !settled && self.now_ms < enough_ms + self.config.limits.settle_ms {
            return;
        }
        let Some(epoch) = won.or(highest.max(self.promised).next()) else {
            // No cluster is that old: somebody told us nonsense. Claimed all the same it
            // would be epoch 0, which everybody left behind.
            return;
        };
        if won.is_none() {
            self.designated_in = designated.then_some(epoch);
        }
        self.become_candidate(epoch);
        if won.is_some() {
            self.claimed(epoch, true, effects);
        } else {
            self.send_claim(epoch, version, effects);
        }
    }

    /// Whether this node would be a poor master, and others can be elected without it. Entries that no other node
    /// has must reach one first, so it leads until then.
    fn abstains(&self) -> bool {
        let State::Electing(electing) = &self.state else {
            return false;
        };
        let has_yielded = self.lacks_store() && self.now_ms < self.speed.abstains_until_ms;
        let may_lead = |answer: &AskAnswer| {
            // It has yet to notice that this node is no longer its master.
            let of_us = answer.master.as_ref();
            let follows_us = of_us.is_some_and(|(master, _)| *master == self.config.node);
            let is_willing = answer.unwilling.is_none() || follows_us;
            answer.durable >= self.log.last && is_willing && (answer.can_serve() || has_yielded)
        };
        let mut answers = electing.answers.values().map(|(_, answer)| answer);
        if self.lacks_store() {
            return answers.any(may_lead);
        }
        let willing = answers.clone().filter(|answer| answer.unwilling.is_none());
        (self.store_stalled().is_some() || self.now_ms < self.speed.abstains_until_ms)
            && (willing.count() >= majority(self.config.replicas) || answers.any(may_lead))
    }

    /// How long this node leaves the election to willing nodes that stand before it.
    /// Among equal logs, a node that has won the latest epoch stands first.
    fn deference_ms(&self, electing: &Electing, claimant: Option<&NodeId>, has_won: bool) -> u64 {
        let (weight, rank) = self.preference();
        let mine = standing(self.log.last, weight, rank);
        let better = electing.answers.iter().filter(|(node, (_, answer))| {
            let is_better = if has_won {
                answer.durable > self.log.last
            } else {
                standing(answer.durable, answer.weight, answer.rank) > mine
                    || (claimant == Some(*node) && answer.durable == self.log.last)
            };
            is_better && answer.unwilling.is_none()
        });
        self.config.limits.deference_ms * u64::try_from(better.count()).expect("nodes are few")
    }

    fn become_candidate(&mut self, epoch: Epoch) {
        self.state = State::Candidate(Candidate {
            epoch,
            won: false,
            since_ms: self.now_ms,
            promises: BTreeMap::new(),
            ahead: BTreeSet::new(),
            refused: BTreeSet::new(),
            requested_ms: self.now_ms,
            greetings: BTreeMap::new(),
        });
    }

    pub(crate) fn claimed(&mut self, epoch: Epoch, won: bool, effects: &mut Vec<Effect>) {
        self.claim.answer(epoch, won);
        if !won {
            // What we knew of ZooKeeper is old; it is read again by itself.
            self.keeper = None;
        }
        let State::Candidate(candidate) = &mut self.state else {
            return;
        };
        if candidate.epoch != epoch || candidate.won {
            return;
        }
        if !won {
            self.give_up(format!("another node claimed epoch {epoch}"), effects);
            return;
        }
        if epoch <= self.promised {
            self.give_up(format!("epoch {epoch} was claimed too late"), effects);
            return;
        }
        candidate.won = true;
        (candidate.since_ms, candidate.requested_ms) = (self.now_ms, self.now_ms);
        self.speed.claim = Some((epoch, self.now_ms));
        self.learn(epoch, Some(self.config.node.clone()));
        self.begin_promise(epoch, None, effects);
        self.tell_voters(&Message::Promise { epoch }, effects);
    }

    pub(crate) fn own_promise_stored(&mut self, epoch: Epoch, effects: &mut Vec<Effect>) {
        match &self.state {
            State::Candidate(candidate) if candidate.epoch == epoch => self.rise(effects),
            State::Replica(_) => self.join(effects),
            State::Electing(_) | State::Candidate(_) | State::Master(_) => {}
        }
    }

    pub(crate) fn promise_answered(
        &mut self,
        from: NodeId,
        answer: &PromiseAnswer,
        effects: &mut Vec<Effect>,
    ) {
        // Synced with our own promise, without which we do not rise.
        let last = self.log.last;
        if !self.is_voter(&from) {
            return;
        }
        self.speed.vote_arrived(answer.epoch, self.now_ms);
        let State::Candidate(candidate) = &mut self.state else {
            return;
        };
        if answer.epoch > candidate.epoch {
            let reason = format!("{from} has voted in epoch {}", answer.epoch);
            self.learn(answer.epoch, None);
            self.give_up(reason, effects);
            return;
        }
        if answer.epoch < candidate.epoch || answer.refused.is_some() {
            candidate.refused.insert(from);
            return;
        }
        if answer.durable > last {
            // What it has beyond us may be committed, as far as it and we know: only a
            // quorum of promises without its own tells that it is not.
            let reason = format!("{from} has a more recent log, ending at {}", answer.durable);
            candidate.ahead.insert(from);
            let left = self.config.replicas - candidate.ahead.len();
            if left < majority(self.config.replicas) {
                self.give_up(reason, effects);
            } else {
                effects.push(Effect::Note(reason));
            }
            return;
        }
        candidate.promises.insert(from, answer.durable);
        self.rise(effects);
    }

    /// Master, once a quorum has durably promised.
    fn rise(&mut self, effects: &mut Vec<Effect>) {
        let State::Candidate(candidate) = &mut self.state else {
            return;
        };
        let epoch = candidate.epoch;
        let own = candidate.won && self.promised == epoch;
        let promises = candidate.promises.len() + 1;
        let greetings = std::mem::take(&mut candidate.greetings);
        if !own || self.promise_under_way() || promises < majority(self.config.replicas) {
            if let State::Candidate(candidate) = &mut self.state {
                candidate.greetings = greetings;
            }
            return;
        }
        effects.push(Effect::Note(format!(
            "elected master in epoch {epoch} with {promises} votes"
        )));
        self.elections_failed = 0;
        self.state = State::Master(Master::new(
            epoch,
            self.log.last.sequence.next(),
            self.now_ms,
        ));
        for (node, hello) in greetings {
            self.admit(node, &hello, effects);
        }
        let first = self.append_own(bytes::Bytes::new(), effects);
        assert!(first.is_some(), "a new master takes its own entry");
    }

    pub(crate) fn tick_candidate(&mut self, effects: &mut Vec<Effect>) {
        let State::Candidate(candidate) = &self.state else {
            return;
        };
        let limits = self.config.limits;
        // A promise takes two syncs. Where disks are slow, the next attempt gives them longer.
        let patience_ms = limits.election_ms << self.elections_failed.min(8);
        let allowance_ms = match (candidate.won, self.promise_under_way()) {
            (true, true) => HUNG_MS,
            (true, false) if self.can_win(candidate) => self.speed.election_allowance_ms(),
            (true, false) | (false, _) => 0,
        };
        if self.now_ms >= candidate.since_ms + patience_ms.min(limits.disk_stall_ms) + allowance_ms
        {
            let reason = format!("the election for epoch {} timed out", candidate.epoch);
            self.elections_failed += 1;
            self.give_up(reason, effects);
        } else if candidate.won && self.now_ms >= candidate.requested_ms + limits.election_ms {
            self.request_votes_again(effects);
        }
    }

    /// Whether the registered nodes that have not answered could still complete a quorum.
    fn can_win(&self, candidate: &Candidate) -> bool {
        let is_registered = |node: &&NodeId| {
            let keeper = self.keeper.as_ref();
            keeper.is_none_or(|keeper| keeper.members.iter().any(|it| it.node == **node))
        };
        let awaited = self.awaited(candidate).filter(is_registered).count();
        1 + candidate.promises.len() + awaited >= majority(self.config.replicas)
    }

    fn awaited<'a>(&'a self, candidate: &'a Candidate) -> impl Iterator<Item = &'a NodeId> {
        self.voters()
            .filter(|node| **node != self.config.node && !candidate.has_answered(node))
    }

    /// A lost request must not cost the whole allowance for slow disks.
    fn request_votes_again(&mut self, effects: &mut Vec<Effect>) {
        if let State::Candidate(candidate) = &self.state {
            let epoch = candidate.epoch;
            effects.extend(self.awaited(candidate).map(|node| Effect::Send {
                to: node.clone(),
                message: Message::Promise { epoch },
            }));
        }
        if let State::Candidate(candidate) = &mut self.state {
            candidate.requested_ms = self.now_ms;
        }
    }
}
