//! Follows each message through the committed logs of all groups in a network. It takes the place
//! of the ledger's checks, which know only one group.
//!
//! A queue message is always in exactly one place: in a queue, in a transfer that its receiver has
//! not stored yet, or consumed. A topic message is stored at most once in each group.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::{Delivery, Receipt};
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Message, Op};
use replicamq_quorum::{Epoch, Sequence};

use super::ledger::{COPIES, Ends, Feed, Ledger, Place, Promise, is_message, is_odd, number};
use super::{Verdict, violation};
use crate::bridges::BridgeFigures;
use crate::bridges::plan::name;

const NAME: &str = "custody";

/// The first byte of a transfer's key.
const TRANSFER: u8 = b'o';

/// The guarantees of a network's configuration.
#[derive(Debug, Clone)]
pub struct Rules {
    /// The message TTL. With one, a message never returns to a group either.
    pub hops_max: Option<u32>,
    /// For each queue, whether all its consumers are in one group.
    pub ordered_queues: Vec<bool>,
    /// A published message has only one route to each group.
    pub is_topic_ordered: bool,
}

/// Where a queue message is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum Holder {
    #[default]
    Producer,
    /// The queue of this group.
    Queue(usize),
    /// The transfer under this key in this group.
    Transfer(usize, Bytes),
    Consumed,
}

/// The history of one message.
#[derive(Debug, Clone, Default)]
pub struct Trail {
    /// The groups that stored it, in order.
    groups: Vec<usize>,
    holder: Holder,
    /// Its transfers that are stored, whether or not they have arrived, as their groups.
    transfers: Vec<usize>,
    /// For each copy, whether a consumer got it.
    is_delivered: [bool; COPIES],
    /// For each copy, whether its acknowledgement was confirmed.
    is_confirmed: [bool; COPIES],
}

#[derive(Debug, Clone, Default)]
struct Group {
    /// The newest epoch that has served. An older master may repeat what its successor has done.
    epoch: Epoch,
    /// The message under each key of a queue or a transfer.
    stored: BTreeMap<Bytes, usize>,
}

/// The messages that must stay in order. Selectors let odd and even ones overtake each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Stream {
    origin: usize,
    producer: usize,
    feed: Feed,
    is_odd: bool,
}

/// See the head of this file.
#[derive(Debug)]
pub struct Custody {
    rules: Rules,
    /// The group whose events are reported.
    pub(super) group: usize,
    groups: Vec<Group>,
    trails: Vec<Trail>,
    /// The last first delivery of each stream.
    order: BTreeMap<Stream, usize>,
    /// Counts of the observed bridge activity.
    pub figures: BridgeFigures,
}

impl Custody {
    /// For so many groups.
    pub fn new(groups: usize, rules: Rules) -> Self {
        Self {
            rules,
            group: 0,
            groups: vec![Group::default(); groups],
            trails: Vec::new(),
            order: BTreeMap::new(),
            figures: BridgeFigures::default(),
        }
    }

    /// The history of a message that a group has stored.
    pub fn trail(&self, message: usize) -> &Trail {
        &self.trails[message]
    }

    fn trail_mut(&mut self, message: usize) -> &mut Trail {
        if message >= self.trails.len() {
            self.trails.resize_with(message + 1, Trail::default);
        }
        &mut self.trails[message]
    }

    fn object(&self, message: usize, what: &str) -> Verdict {
        let (group, trail) = (name(self.group), self.trails.get(message));
        violation(NAME, format!("{group} {what}: m{message} {trail:?}"))
    }

    /// A master of the group opens its port.
    pub(super) fn serves(&mut self, epoch: Epoch) {
        let newest = &mut self.groups[self.group].epoch;
        *newest = epoch.max(*newest);
    }

    fn is_stale(&self, epoch: Epoch) -> bool {
        epoch < self.groups[self.group].epoch
    }

    /// An entry is committed, for the first time anywhere in its group.
    pub(super) fn committed(&mut self, ledger: &Ledger, sequence: Sequence, ops: &[Op]) -> Verdict {
        let mut entry = Entry::default();
        for op in ops {
            match &op.kind {
                Some(Kind::Put(put)) if is_message(&put.key) => {
                    self.stored(ledger, &put.key, stored_number(&put.value))?;
                }
                Some(Kind::Put(put)) if put.key[0] == TRANSFER => {
                    let message = stored_number(&put.value);
                    let stored = &mut self.groups[self.group].stored;
                    stored.insert(put.key.clone(), message);
                    entry.assigned.push((message, put.key.clone()));
                }
                Some(Kind::Delete(key)) => self.deleted(key, &mut entry)?,
                Some(Kind::DeleteRange(range)) => {
                    let stored = &self.groups[self.group].stored;
                    let inside = stored.range(range.from.clone()..range.to.clone());
                    let keys: Vec<Bytes> = inside.map(|(key, _)| key.clone()).collect();
                    for key in keys {
                        self.deleted(&key, &mut entry)?;
                    }
                }
                Some(Kind::Put(_)) => {}
                None => return violation(NAME, format!("{sequence} has an op without a kind")),
            }
        }
        self.end_entry(ledger, entry)
    }

    fn stored(&mut self, ledger: &Ledger, key: &Bytes, message: usize) -> Verdict {
        let (group, hops_max) = (self.group, self.rules.hops_max);
        let sent = &ledger.sent[message];
        let trail = self.trail_mut(message);
        let is_return = trail.groups.contains(&group);
        let is_topic = sent.place == Place::Topic;
        let is_expected = match trail.holder {
            _ if is_topic => !is_return,
            Holder::Producer => true,
            Holder::Transfer(from, _) => from != group,
            Holder::Queue(_) | Holder::Consumed => false,
        };
        if !is_expected {
            return self.object(message, "stores a second copy");
        }
        let hops = u32::try_from(trail.groups.len()).expect("a run is short");
        if !is_topic && hops_max.is_some_and(|most| hops > most || is_return) {
            return self.object(
                message,
                "stores a message beyond its TTL, or a returning one",
            );
        }
        if !ledger.units[sent.unit].is_asked {
            return self.object(message, "stores a message that was not sent");
        }
        trail.groups.push(group);
        if !is_topic {
            trail.holder = Holder::Queue(group);
            self.groups[group].stored.insert(key.clone(), message);
        }
        self.figures.forwarded += u64::from(hops > 0);
        self.figures.replayed += u64::from(is_return);
        Ok(())
    }

    fn deleted(&mut self, key: &Bytes, entry: &mut Entry) -> Verdict {
        let group = self.group;
        let Some(message) = self.groups[group].stored.remove(key) else {
            return Ok(());
        };
        if key[0] != TRANSFER {
            entry.dequeued.push(message);
            return Ok(());
        }
        let trail = &mut self.trails[message];
        if let Some(index) = trail.transfers.iter().position(|from| *from == group) {
            trail.transfers.remove(index);
        }
        if trail.holder == Holder::Transfer(group, key.clone()) {
            return self.object(
                message,
                "deletes a transfer that its receiver has not stored",
            );
        }
        Ok(())
    }

    /// A message leaves its queue for a transfer of the same entry, or for an acknowledgement.
    fn end_entry(&mut self, ledger: &Ledger, mut entry: Entry) -> Verdict {
        let group = self.group;
        for (message, key) in entry.assigned {
            self.trail_mut(message).transfers.push(group);
            if ledger.sent[message].place == Place::Topic {
                continue;
            }
            let Some(index) = entry.dequeued.iter().position(|one| *one == message) else {
                return self.object(message, "assigns a message without dequeuing it");
            };
            entry.dequeued.swap_remove(index);
            self.trails[message].holder = Holder::Transfer(group, key);
        }
        for message in entry.dequeued {
            if ledger.sent[message].copies[0].settles.is_empty() {
                return self.object(message, "deletes a message that nobody acknowledged");
            }
            self.trails[message].holder = Holder::Consumed;
        }
        Ok(())
    }

    /// A master hands a message to a bridge's session.
    pub(super) fn forwarded(&mut self, epoch: Epoch, message: &Message) -> Verdict {
        let (group, message) = (self.group, number(message));
        if self.is_stale(epoch) {
            return Ok(());
        }
        let trail = self.trail_mut(message);
        if !trail.transfers.contains(&group) {
            return self.object(message, "forwards a message without a committed transfer");
        }
        let has_arrived = matches!(trail.holder, Holder::Queue(_) | Holder::Consumed);
        self.figures.repeated += u64::from(has_arrived);
        Ok(())
    }

    /// A master confirms a client's request.
    pub(super) fn receipted(&mut self, ledger: &Ledger, receipt: Receipt) -> Verdict {
        match ledger.promised(receipt) {
            Promise::Unit(unit) if ledger.units[unit].ends != Ends::Abort => {
                for message in ledger.messages(unit) {
                    if self.trail_mut(message).groups.is_empty() {
                        return self.object(message, "confirms a send that is not committed");
                    }
                }
            }
            Promise::Settle(settle) => {
                for &(message, copy) in &ledger.settles[settle].copies {
                    let trail = self.trail_mut(message);
                    trail.is_confirmed[copy] = true;
                    if !matches!(trail.holder, Holder::Consumed | Holder::Producer) {
                        return self.object(message, "confirms an acknowledgement too early");
                    }
                }
            }
            Promise::Unit(_) | Promise::Nothing | Promise::Subscribed(_) => {}
        }
        Ok(())
    }

    /// A master delivers a message to a client.
    pub(super) fn delivered(
        &mut self,
        ledger: &mut Ledger,
        epoch: Epoch,
        feed: Feed,
        delivery: &Delivery,
    ) -> Verdict {
        if self.is_stale(epoch) {
            return Ok(());
        }
        let (group, message, copy) = (self.group, number(&delivery.message), feed.copy());
        let (is_here, is_ordered) = match feed {
            Feed::Queue(queue) => (
                self.trail_mut(message).holder == Holder::Queue(group),
                self.rules.ordered_queues[queue],
            ),
            Feed::Durable(_) | Feed::Letters => (
                self.trail_mut(message).groups.contains(&group),
                self.rules.is_topic_ordered,
            ),
        };
        let trail = &mut self.trails[message];
        if !is_here || trail.is_confirmed[copy] {
            return self.object(message, "delivers a message that it does not hold");
        }
        let sent = &mut ledger.sent[message];
        // An acknowledgement of an earlier delivery can no longer take effect.
        sent.copies[copy].settles.clear();
        let is_repeated = std::mem::replace(&mut trail.is_delivered[copy], true);
        if is_repeated && !delivery.redelivered {
            return self.object(message, "delivers a message again without the flag");
        }
        if is_repeated || !is_ordered {
            return Ok(());
        }
        let stream = Stream {
            origin: trail.groups[0],
            producer: sent.producer,
            feed,
            is_odd: is_odd(message),
        };
        match self.order.insert(stream, message) {
            Some(last) if last > message => {
                self.object(message, &format!("delivers a message after m{last}"))
            }
            _ => Ok(()),
        }
    }

    /// A stored message that a consumer has yet to acknowledge, or that has a transfer.
    pub fn outstanding(&self, ledger: &Ledger) -> Option<usize> {
        let mut messages = self.trails.iter().zip(&ledger.sent);
        messages.position(|(trail, sent)| {
            let is_consumed = match sent.place {
                Place::Queue(_) => trail.holder == Holder::Consumed,
                Place::Topic => {
                    let copies = &sent.copies[..ledger.durables()];
                    copies.iter().all(|copy| !copy.settles.is_empty())
                }
            };
            !trail.groups.is_empty() && (!is_consumed || !trail.transfers.is_empty())
        })
    }
}

/// The changes to queue messages in one log entry.
#[derive(Debug, Default)]
struct Entry {
    dequeued: Vec<usize>,
    /// Messages with the keys of their new transfers.
    assigned: Vec<(usize, Bytes)>,
}

/// The number of the message in the record of a queue, a topic or a transfer.
fn stored_number(value: &Bytes) -> usize {
    number(&Message::decode(value.clone()).expect("a stored message"))
}
