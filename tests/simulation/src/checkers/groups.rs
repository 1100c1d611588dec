//! Ordered groups: a message is delivered only after the deletion of every earlier message of its group is
//! committed, and a rejected message waits for its delay on every master.

use std::collections::BTreeMap;

use bytes::Bytes;
use replicamq_core::{Delivery, Receipt};
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Op, Put};
use replicamq_quorum::{Epoch, Sequence};

use super::ledger::{Feed, Ledger, Place, number};
use super::{Checkers, Verdict, violation};
use crate::node::Node;

/// How often a run reached the cases that matter.
#[derive(Debug, Clone, Copy, Default)]
pub struct GroupFigures {
    /// Deliveries of messages that were stored before their predecessors were deleted.
    pub waited: u64,
    /// Delays that had not ended at a new master's first delivery.
    pub inherited_delays: u64,
    /// Branches that a transaction manager found prepared by an earlier connection.
    pub recovered_branches: u64,
    /// Branches that blocked their group until all other groups were finished.
    pub blocking_branches: u64,
}

impl std::ops::AddAssign for GroupFigures {
    fn add_assign(&mut self, other: Self) {
        self.waited += other.waited;
        self.inherited_delays += other.inherited_delays;
        self.recovered_branches += other.recovered_branches;
        self.blocking_branches += other.blocking_branches;
    }
}

/// The checker of a run whose queues have ordered groups.
#[derive(Debug, Default)]
pub struct GroupOrder {
    /// The policy's shortest redelivery delay.
    delay_ms: u64,
    /// Every message that a group ever had in a queue or among the dead letters, by its key.
    groups: BTreeMap<(Feed, usize), BTreeMap<Bytes, usize>>,
    /// Unconfirmed rejections: the messages, and the earliest end of their delay.
    rejections: BTreeMap<Receipt, (Vec<usize>, u64)>,
    /// By message: the epoch that confirmed its rejection, and the earliest end of its delay.
    delays: BTreeMap<usize, (Epoch, u64)>,
    /// The newest epoch that has delivered a message.
    epoch: Epoch,
    /// The cases that the run has reached.
    pub figures: GroupFigures,
}

impl GroupOrder {
    pub(crate) fn new(delay_ms: u64) -> Self {
        Self {
            delay_ms,
            ..Self::default()
        }
    }

    /// A consumer sends a rejection.
    pub(crate) fn rejects(&mut self, receipt: Receipt, deliveries: &[Delivery], now_us: u64) {
        let messages = deliveries.iter().map(|it| number(&it.message)).collect();
        let due_ms = now_us / 1_000 + self.delay_ms;
        self.rejections.insert(receipt, (messages, due_ms));
    }

    pub(super) fn receipted(&mut self, epoch: Epoch, receipt: Receipt) {
        if let Some((messages, due_ms)) = self.rejections.remove(&receipt) {
            self.delays
                .extend(messages.into_iter().map(|it| (it, (epoch, due_ms))));
        }
    }

    /// Records the messages that the ledger has just seen stored.
    pub(super) fn committed(&mut self, ledger: &Ledger, ops: &[Op]) {
        for op in ops {
            if let Some(Kind::Put(Put { key, .. })) = &op.kind
                && let Some(&(message, slot)) = ledger.contents.kept.get(key)
                && let Some(group) = ledger.group_of(message, slot)
            {
                let members = self.groups.entry(group).or_default();
                members.insert(key.clone(), message);
            }
        }
    }

    fn check_order(
        &mut self,
        ledger: &Ledger,
        committed: Sequence,
        (message, slot): (usize, usize),
    ) -> Verdict {
        let group = ledger.group_of(message, slot);
        let members = group.and_then(|it| self.groups.get(&it)).into_iter();
        let members = members.flat_map(BTreeMap::values);
        let mut has_waited = false;
        for &earlier in members.take_while(|it| **it != message) {
            let gone = ledger.sent[earlier].gone[slot];
            if gone.is_none_or(|entry| entry > committed) {
                let text = format!(
                    "m{message} of {group:?} is delivered, but m{earlier} is not deleted up to {committed}"
                );
                return violation("group order", text);
            }
            has_waited = gone > ledger.sent[message].stored[slot];
        }
        self.figures.waited += u64::from(has_waited);
        Ok(())
    }

    fn check_delay(&mut self, epoch: Epoch, message: usize, now_ms: u64) -> Verdict {
        if epoch > self.epoch {
            self.epoch = epoch;
            let delays = self.delays.values();
            let inherited = delays.filter(|(since, due_ms)| *since < epoch && *due_ms > now_ms);
            self.figures.inherited_delays += inherited.count() as u64;
        }
        match self.delays.get(&message) {
            Some(&(since, due_ms)) if since <= epoch && now_ms < due_ms => {
                let early_ms = due_ms - now_ms;
                let text = format!(
                    "epoch {epoch} delivers m{message} {early_ms} ms before the end of its delay from epoch {since}"
                );
                violation("redelivery delay", text)
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl Checkers {
    /// Checks a delivery against the rules of ordered groups, if the run has them.
    pub(crate) fn delivered_in_order(
        &mut self,
        (node, machine): (usize, &Node),
        feed: Option<Feed>,
        delivery: &Delivery,
        now_us: u64,
    ) {
        let epoch = machine.process.as_ref().and_then(|it| it.serves);
        let feed = feed.filter(|_| !self.has_parted());
        let (Some(groups), Some(epoch), Some(feed)) = (&mut self.groups, epoch, feed) else {
            return;
        };
        let (message, committed) = (number(&delivery.message), self.committed_once.known(node));
        let mut verdict = groups.check_order(&self.ledger, committed, (message, feed.copy()));
        if feed != Feed::Letters {
            verdict = verdict.and(groups.check_delay(epoch, message, now_us / 1_000));
        }
        self.note(verdict);
    }
}

impl Ledger {
    /// The queue and the group of a message or of its dead letter.
    fn group_of(&self, message: usize, slot: usize) -> Option<(Feed, usize)> {
        let sent = &self.sent[message];
        let feed = match sent.place {
            _ if slot == Feed::Letters.copy() => Feed::Letters,
            Place::Queue(queue) => Feed::Queue(queue),
            Place::Topic => return None,
        };
        Some((feed, sent.group?))
    }

    /// Records the group of a message.
    pub(crate) fn set_group(&mut self, message: usize, group: usize) {
        self.sent[message].group = Some(group);
    }

    /// Whether a message belongs to this group.
    pub(crate) fn is_in_group(&self, message: usize, group: usize) -> bool {
        self.sent[message].group == Some(group)
    }

    /// Whether every stored message belongs to this group.
    pub(crate) fn has_only_group(&self, group: usize) -> bool {
        let mut kept = self.contents.kept.values();
        kept.all(|(message, _)| self.is_in_group(*message, group))
    }
}
