//! Message groups: all messages of a group go to one consumer, as long as it is there.
//!
//! The first message of a group makes whose turn it is the group's owner. What comes for an owner
//! that has no credit is held for it, so that others get what lies behind. So is what consumers with
//! another selector meet before the owner was offered all that comes before it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use replicamq_proto::store::v1::Message;

use crate::limits::Limits;
use crate::message::header::{GROUP_SEQUENCE, header};
use crate::message::priority::level;
use crate::message::view::MessageView;
use crate::state::connection::Subscription;
use crate::state::entry::{Entry, Held, Memory, take};
use crate::util::slab::Key;

/// Groups that are looked at for one that may be forgotten.
const LOOKS_MAX: usize = 100;

/// The group names that one queue keeps for operators, and their length.
const NAMES_MAX: usize = 1_024;
const NAME_BYTES_MAX: usize = 128;

/// A group, by a hash of its name: names may be long, and so many groups cost as much whatever they are
/// called. Two that have the same one have the same consumer, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Group(u64);

/// The group of a message, if it has one.
pub(crate) fn group(message: &Message) -> Option<Group> {
    group_named(MessageView::new(message).group_id()?)
}

fn group_named(name: &str) -> Option<Group> {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    (!name.is_empty()).then(|| Group(hasher.finish()))
}

/// Whether a message is the last one of its group: the next may go to another consumer.
fn closes(message: &Message) -> bool {
    header(message, GROUP_SEQUENCE).is_some_and(|sequence| sequence.trim().starts_with('-'))
}

#[derive(Debug)]
struct Owner {
    consumer: Key<Subscription>,
    /// When it last got a message of the group, as a count of such.
    used: u64,
    /// It was delivered one.
    has_begun: bool,
}

/// In which order the messages of a queue are delivered: by priority, where that counts, and sequence.
type Place = (usize, u64);

/// The groups of one queue.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// What waits for an owner comes by priority, too.
    is_prioritized: bool,
    owners: BTreeMap<Group, Owner>,
    /// The names of some keys of `owners`.
    names: BTreeMap<Group, Box<str>>,
    by_use: BTreeMap<u64, Group>,
    /// The uses again, by owner.
    by_owner: BTreeSet<(Key<Subscription>, u64)>,
    /// The number of groups of each consumer that owns any.
    owned: BTreeMap<Key<Subscription>, usize>,
    uses: u64,
    /// The messages that went to owners, by group. Finished ones are pruned whenever it has doubled.
    assigned: BTreeSet<(Group, u64)>,
    assigned_after_pruning: usize,
    /// Taken for owners that cannot have it yet.
    held: BTreeMap<Key<Subscription>, BTreeMap<Place, Entry>>,
    /// Owners for whom something is held that others met before them.
    early: BTreeSet<Key<Subscription>>,
    held_messages: usize,
    held_bytes: usize,
    /// Nothing that is held expires before.
    expires_first_ms: u64,
}

impl Groups {
    pub(crate) fn new(is_prioritized: bool) -> Self {
        Self {
            is_prioritized,
            expires_first_ms: u64::MAX,
            ..Self::default()
        }
    }

    /// Whether it has never had a group.
    pub(crate) fn is_blank(&self) -> bool {
        self.uses == 0 && self.held.is_empty() && !self.is_prioritized
    }

    pub(crate) fn owner(&self, group: Group) -> Option<Key<Subscription>> {
        self.owners.get(&group).map(|owner| owner.consumer)
    }

    /// The number of groups that a consumer owns.
    pub(crate) fn owned_by(&self, consumer: Key<Subscription>) -> usize {
        self.owned.get(&consumer).copied().unwrap_or(0)
    }

    fn disown(&mut self, consumer: Key<Subscription>) {
        match self.owned.get_mut(&consumer) {
            Some(owned) if *owned > 1 => *owned -= 1,
            _ => {
                self.owned.remove(&consumer);
            }
        }
    }

    /// A message of the group goes to this consumer, who owns the group from now on. Of too many
    /// groups the one that has been quiet for the longest is forgotten.
    pub(crate) fn assign(
        &mut self,
        (group, sequence): (Group, u64),
        consumer: Key<Subscription>,
        memory: &mut Memory,
    ) {
        self.assigned.insert((group, sequence));
        self.uses += 1;
        let used = self.uses;
        if let Some(owner) = self.owners.get_mut(&group) {
            self.by_use.remove(&owner.used);
            self.by_use.insert(used, group);
            self.by_owner.remove(&(owner.consumer, owner.used));
            self.by_owner.insert((consumer, used));
            owner.has_begun &= owner.consumer == consumer;
            let previous = std::mem::replace(&mut owner.consumer, consumer);
            owner.used = used;
            if previous != consumer {
                self.disown(previous);
                *self.owned.entry(consumer).or_default() += 1;
            }
            return;
        }
        memory.groups += 1;
        *self.owned.entry(consumer).or_default() += 1;
        self.by_use.insert(used, group);
        self.by_owner.insert((consumer, used));
        let owner = Owner {
            consumer,
            used,
            has_begun: false,
        };
        self.owners.insert(group, owner);
    }

    /// Forgets the least recently used groups beyond the limits, but none with an unfinished message. Returns whether it forgot any.
    pub(crate) fn trim(
        &mut self,
        is_unfinished: impl Fn(u64) -> bool,
        limits: &Limits,
        memory: &mut Memory,
    ) -> bool {
        if self.assigned.len() > 2 * self.assigned_after_pruning {
            self.assigned
                .retain(|(_, sequence)| is_unfinished(*sequence));
            self.assigned_after_pruning = self.assigned.len();
        }
        let before = self.owners.len();
        for _ in 0..LOOKS_MAX.min(before) {
            let is_over =
                self.owners.len() > limits.groups_max || memory.groups > limits.groups_in_all_max;
            let Some((_, &group)) = self.by_use.first_key_value().filter(|_| is_over) else {
                break;
            };
            let mut messages = self.assigned.range((group, 0)..=(group, u64::MAX)).rev();
            match messages.find(|(_, sequence)| is_unfinished(*sequence)) {
                // This moves the group to the end of the order.
                Some(&message) => self.assign(message, self.owners[&group].consumer, memory),
                None => self.close(group, memory),
            }
        }
        self.owners.len() < before
    }

    /// A message is delivered. Whether it is the first one of its group that its owner gets.
    pub(crate) fn begin(&mut self, message: &Message, to: Key<Subscription>) -> bool {
        if self.owners.is_empty() {
            return false;
        }
        let Some(group) = group(message) else {
            return false;
        };
        let owner = self
            .owners
            .get_mut(&group)
            .filter(|owner| owner.consumer == to);
        let is_first = owner.is_some_and(|owner| !std::mem::replace(&mut owner.has_begun, true));
        if is_first && self.names.len() < NAMES_MAX {
            let name = MessageView::new(message).group_id().unwrap_or_default();
            self.names.insert(
                group,
                name[..name.floor_char_boundary(NAME_BYTES_MAX)].into(),
            );
        }
        is_first
    }

    /// The groups whose names are known, with their owners.
    pub(crate) fn named(&self) -> impl ExactSizeIterator<Item = (&str, Key<Subscription>)> {
        self.names
            .iter()
            .map(|(group, name)| (&**name, self.owners[group].consumer))
    }

    /// Unassigns a group, and returns its messages that waited for the owner.
    pub(crate) fn remove(&mut self, name: &str, memory: &mut Memory) -> Vec<Entry> {
        let group = group_named(name);
        let Some((group, owner)) = group.zip(group.and_then(|group| self.owner(group))) else {
            return Vec::new();
        };
        self.close(group, memory);
        self.take_group(group, owner, memory)
    }

    /// A message was delivered: it may have been the last one of its group. Gives what waited for
    /// its owner behind it, and may go to others now.
    pub(crate) fn delivered(
        &mut self,
        message: &Message,
        to: Key<Subscription>,
        memory: &mut Memory,
    ) -> Vec<Entry> {
        if !self.owners.is_empty()
            && let Some(group) = group(message)
            && closes(message)
            && self.owner(group) == Some(to)
        {
            self.close(group, memory);
            return self.take_group(group, to, memory);
        }
        Vec::new()
    }

    fn take_group(
        &mut self,
        closed: Group,
        owner: Key<Subscription>,
        memory: &mut Memory,
    ) -> Vec<Entry> {
        let (others, its): (Vec<Entry>, Vec<Entry>) =
            std::iter::from_fn(|| self.take(owner, memory))
                .partition(|entry| group(&entry.message) != Some(closed));
        for entry in others {
            self.hold(owner, entry, memory);
        }
        its
    }

    fn close(&mut self, group: Group, memory: &mut Memory) {
        if let Some(owner) = self.owners.remove(&group) {
            memory.groups -= 1;
            self.names.remove(&group);
            self.disown(owner.consumer);
            self.by_use.remove(&owner.used);
            self.by_owner.remove(&(owner.consumer, owner.used));
        }
    }

    /// Whether one more message may be held.
    pub(crate) fn has_room(&self, limits: &Limits) -> bool {
        self.held_messages < limits.window_messages_max && self.held_bytes < limits.window_bytes_max
    }

    /// A taken message waits for its owner.
    pub(crate) fn hold(&mut self, owner: Key<Subscription>, entry: Entry, memory: &mut Memory) {
        let owned = group(&entry.message).filter(|it| self.owners.contains_key(it));
        self.assigned.extend(owned.map(|it| (it, entry.sequence)));
        self.held_messages += 1;
        self.held_bytes += entry.bytes;
        if entry.held == Held::Stored {
            memory.windows += entry.bytes;
        }
        if entry.message.expires_ms != 0 {
            self.expires_first_ms = self.expires_first_ms.min(entry.message.expires_ms);
        }
        let place = self.place(&entry);
        let held = self.held.entry(owner).or_default();
        held.insert(place, entry);
    }

    /// Whether something that is held may have expired.
    pub(crate) fn may_expire(&self, now_ms: u64) -> bool {
        self.expires_first_ms <= now_ms
    }

    /// Takes out what has expired of what is held, as long as there is room for its bytes.
    pub(crate) fn expire(
        &mut self,
        now_ms: u64,
        room: &mut usize,
        memory: &mut Memory,
    ) -> Vec<Entry> {
        if !self.may_expire(now_ms) {
            return Vec::new();
        }
        let all = self.take_all(memory).into_iter();
        let (expired, kept): (Vec<_>, Vec<_>) =
            all.partition(|(_, entry)| entry.is_expired(now_ms) && take(room, entry));
        self.expires_first_ms = u64::MAX;
        for (owner, entry) in kept {
            self.hold(owner, entry, memory);
        }
        expired.into_iter().map(|(_, entry)| entry).collect()
    }

    /// The number of messages that wait for each owner.
    pub(crate) fn held_by_owner(&self) -> impl Iterator<Item = (Key<Subscription>, usize)> {
        self.held.iter().map(|(owner, held)| (*owner, held.len()))
    }

    /// Whether a message waits for the owner of its group.
    pub(crate) fn holds(&self, entry: &Entry) -> bool {
        let place = self.place(entry);
        self.held.values().any(|held| held.contains_key(&place))
    }

    /// Nothing is held any more. Gives what was, and for whom.
    pub(crate) fn take_all(&mut self, memory: &mut Memory) -> Vec<(Key<Subscription>, Entry)> {
        let owners: Vec<Key<Subscription>> = self.held.keys().copied().collect();
        let mut all = Vec::with_capacity(self.held_messages);
        for owner in owners {
            all.extend(std::iter::from_fn(|| self.take(owner, memory)).map(|entry| (owner, entry)));
        }
        all
    }

    fn place(&self, entry: &Entry) -> Place {
        let level = if self.is_prioritized {
            level(&entry.message)
        } else {
            0
        };
        (level, entry.sequence)
    }

    /// What is held for this owner was met by others first: it is looked at again when the queue
    /// has handed out what it can.
    pub(crate) fn note_early(&mut self, owner: Key<Subscription>) {
        self.early.insert(owner);
    }

    /// The owners to look at again.
    pub(crate) fn take_early(&mut self) -> BTreeSet<Key<Subscription>> {
        std::mem::take(&mut self.early)
    }

    /// The first that waits for this owner, and stays.
    pub(crate) fn first(&self, owner: Key<Subscription>) -> Option<&Entry> {
        let (_, entry) = self.held.get(&owner)?.first_key_value()?;
        Some(entry)
    }

    /// Whether something waits for this owner that comes before this message.
    pub(crate) fn has_before(&self, owner: Key<Subscription>, entry: &Entry) -> bool {
        let first = self.first(owner);
        first.is_some_and(|first| self.place(first) < self.place(entry))
    }

    /// The first that waits for this owner.
    pub(crate) fn take(&mut self, owner: Key<Subscription>, memory: &mut Memory) -> Option<Entry> {
        let held = self.held.get_mut(&owner)?;
        let (_, entry) = held.pop_first()?;
        if held.is_empty() {
            self.held.remove(&owner);
        }
        self.held_messages -= 1;
        self.held_bytes -= entry.bytes;
        if entry.held == Held::Stored {
            memory.windows -= entry.bytes;
        }
        Some(entry)
    }

    pub(crate) fn is_waiting(&self, owner: Key<Subscription>) -> bool {
        self.held.contains_key(&owner)
    }

    /// One consumer alone gets messages from now on. Gives what waited for others.
    pub(crate) fn forget_all(&mut self, memory: &mut Memory) -> Vec<Entry> {
        self.early.clear();
        memory.groups -= self.owners.len();
        self.owners.clear();
        self.names.clear();
        self.owned.clear();
        self.by_use.clear();
        self.by_owner.clear();
        let all = self.take_all(memory).into_iter();
        all.map(|(_, entry)| entry).collect()
    }

    /// The consumer is gone. Gives what waited for it.
    pub(crate) fn forget(
        &mut self,
        consumer: Key<Subscription>,
        memory: &mut Memory,
    ) -> Vec<Entry> {
        self.early.remove(&consumer);
        let owned = (consumer, 0)..=(consumer, u64::MAX);
        while let Some((_, used)) = self.by_owner.range(owned.clone()).next().copied() {
            let group = self.by_use.get(&used).copied();
            self.close(group.expect("each use is of a group"), memory);
        }
        std::iter::from_fn(|| self.take(consumer, memory)).collect()
    }
}
