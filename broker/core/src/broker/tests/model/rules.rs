//! What a consumer may expect of queues and topics, as plainly as it can be said: nothing here is fast, and
//! everything is at once. What a broker does besides must not be seen from outside.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::{ConnectionId, Credit, DeliveryId};

/// A consumer: its connection, and the number of its subscription there.
pub(super) type Who = (ConnectionId, u64);

/// What time it is, and what is safe.
#[derive(Debug, Clone, Copy)]
pub(super) struct Now {
    pub(super) ms: u64,
    /// The last batch that is committed.
    pub(super) committed: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Nobody,
    Consumer(Who),
    /// Acknowledged in a transaction of this connection.
    Transaction(ConnectionId),
}

#[derive(Debug, Clone)]
pub(super) struct Message {
    pub(super) id: u64,
    pub(super) persistent: bool,
    /// What selectors ask for.
    pub(super) kind: u8,
    /// All have the same where it does not count.
    pub(super) priority: u32,
    pub(super) group: Option<u8>,
    pub(super) ends_group: bool,
    /// 0: never.
    pub(super) expires_ms: u64,
    /// The batch that makes it safe; 0: it is, or need not be.
    pub(super) batch: u64,
    pub(super) holder: Holder,
    /// The number of its last delivery.
    pub(super) delivery: DeliveryId,
    /// How often it was delivered.
    pub(super) deliveries: u32,
    /// How often somebody gave it back on purpose.
    pub(super) failures: u32,
    /// Another master had it, and may have delivered it.
    pub(super) is_recovered: bool,
}

impl Message {
    pub(super) fn is_expired(&self, now: Now) -> bool {
        self.expires_ms != 0 && self.expires_ms <= now.ms
    }

    /// Whether it may be gone with the master that had it.
    fn is_doubtful(&self) -> bool {
        self.is_recovered && !self.persistent
    }
}

#[derive(Debug, Clone)]
pub(super) struct Consumer {
    pub(super) who: Who,
    pub(super) credit: Credit,
    /// Its application has the deliveries up to this one.
    pub(super) handed_over: DeliveryId,
    pub(super) selector: Option<u8>,
    pub(super) priority: i8,
    pub(super) exclusive: bool,
}

impl Consumer {
    pub(super) fn selects(&self, message: &Message) -> bool {
        self.selector.is_none_or(|kind| kind == message.kind)
    }
}

/// A queue, or what a topic has for one subscription.
#[derive(Debug, Clone, Default)]
pub(super) struct Queue {
    /// As they were sent. What comes back to the queue has never left its place.
    pub(super) messages: Vec<Message>,
    /// As they came.
    pub(super) consumers: Vec<Consumer>,
    /// Who gets the messages of a group.
    owners: BTreeMap<u8, Who>,
    /// An operator lets nobody have any.
    pub(super) is_paused: bool,
}

impl Queue {
    /// The one that alone gets messages, if any wants that: the first with the highest priority.
    fn exclusive(&self) -> Option<&Consumer> {
        let wanting = self.consumers.iter().rev().filter(|one| one.exclusive);
        wanting.max_by_key(|one| one.priority)
    }

    /// Who gets a group, if it selects this message of it.
    fn owner(&self, message: &Message) -> Option<&Consumer> {
        let who = self.owners.get(&message.group?)?;
        let owner = self.consumers.iter().find(|one| one.who == *who);
        owner.filter(|owner| owner.selects(message))
    }

    fn has_credit(&self, consumer: &Consumer) -> bool {
        let holder = Holder::Consumer(consumer.who);
        let mut held: Vec<&Message> = self.messages.iter().collect();
        held.retain(|one| one.holder == holder);
        match consumer.credit {
            Credit::Outstanding(most) => held.len() < most as usize,
            Credit::Ahead(_, most) => {
                held.retain(|one| one.delivery > consumer.handed_over);
                held.len() < most as usize
            }
            Credit::Deliveries(left) => left > 0,
            Credit::Total(_) => unreachable!("the model does not generate it"),
        }
    }

    /// Who may get a message now: the only one, the owner of its group, or whoever has the highest
    /// priority among those with credit. Those with different selectors read the queue each for
    /// themselves, and the first who has read a message may have it.
    fn entitled(&self, message: &Message) -> Vec<Who> {
        if self.is_paused {
            return Vec::new();
        }
        let able = |one: &&Consumer| self.has_credit(one) && one.selects(message);
        if let Some(only) = self.exclusive().or_else(|| self.owner(message)) {
            return Some(only).filter(able).iter().map(|one| one.who).collect();
        }
        let able: Vec<&Consumer> = self.consumers.iter().filter(able).collect();
        let is_before = |one: &Consumer, other: &Consumer| {
            one.selector == other.selector && one.priority > other.priority
        };
        let first = able
            .iter()
            .filter(|one| !able.iter().any(|other| is_before(other, one)));
        first.map(|one| one.who).collect()
    }

    /// Messages that wait for consumers, in their order. Nothing sent later overtakes what is not
    /// safe yet.
    fn ready(&self, now: Now) -> impl Iterator<Item = &Message> {
        let safe = self
            .messages
            .iter()
            .take_while(|one| one.batch <= now.committed);
        let ready = safe.filter(|one| one.holder == Holder::Nobody && !one.is_expired(now));
        let mut ready: Vec<&Message> = ready.collect();
        ready.sort_by_key(|one| Reverse(one.priority));
        ready.into_iter()
    }

    /// A consumer got a message: of those that it may get, the first of this group, or without one.
    pub(super) fn deliver(
        &mut self,
        to: Who,
        (id, delivery): (u64, DeliveryId),
        now: Now,
    ) -> &mut Message {
        let index = self.messages.iter().position(|one| one.id == id);
        let index = index.expect("it is in the queue");
        let (group, priority) = (self.messages[index].group, self.messages[index].priority);
        let is_safe = self.is_safe(now);
        let first = self
            .ready(now)
            .filter(|one| one.group == group)
            .filter(|one| is_safe || one.persistent || one.priority == priority)
            .filter(|one| one.id == id || !one.is_doubtful())
            .find(|one| self.entitled(one).contains(&to))
            .map(|one| one.id);
        assert_eq!(
            first,
            Some(id),
            "{to:?} got {id} out of its turn: {self:#?}, {now:?}"
        );
        if let Credit::Deliveries(left) = &mut self.consumer(to).credit {
            *left -= 1;
        }
        let is_exclusive = self.exclusive().is_some();
        let message = &mut self.messages[index];
        message.holder = Holder::Consumer(to);
        message.delivery = delivery;
        message.deliveries += 1;
        if let Some(group) = message.group.filter(|_| !is_exclusive) {
            let owner = *self.owners.entry(group).or_insert(to);
            if message.ends_group && owner == to {
                self.owners.remove(&group);
            }
        }
        message
    }

    /// What is not persistent may be seen only with the next commit, if there will be one.
    fn is_safe(&self, now: Now) -> bool {
        self.messages.iter().all(|one| one.batch <= now.committed)
    }

    fn consumer(&mut self, who: Who) -> &mut Consumer {
        let mut consumers = self.consumers.iter_mut();
        let consumer = consumers.find(|one| one.who == who);
        consumer.expect("it is one of its consumers")
    }

    pub(super) fn credit(&mut self, who: Who, credit: Credit) {
        let consumer = self.consumer(who);
        consumer.credit = credit;
        if let Credit::Ahead(last, _) = credit {
            consumer.handed_over = consumer.handed_over.max(last);
        }
    }

    /// There is nothing that this consumer could have.
    pub(super) fn assert_drained(&self, who: Who, now: Now) {
        let is_safe = self.is_safe(now);
        let missed = self
            .ready(now)
            .filter(|one| is_safe || one.persistent)
            .filter(|one| !one.is_doubtful())
            .find(|one| self.entitled(one).contains(&who));
        assert!(
            missed.is_none(),
            "{who:?} was not told of {missed:?}: {self:#?}, {now:?}"
        );
    }

    /// Who was told so gets nothing more by itself.
    pub(super) fn end_drain(&mut self, who: Who) {
        if let Credit::Deliveries(left) = &mut self.consumer(who).credit {
            *left = 0;
        }
    }

    /// Nobody waits who could have something.
    pub(super) fn assert_at_rest(&self, now: Now) {
        let mut waiting = self.ready(now).filter(|one| !one.is_doubtful());
        let forgotten = waiting.find(|one| !self.entitled(one).is_empty());
        assert!(
            forgotten.is_none(),
            "{forgotten:?} is forgotten: {self:#?}, {now:?}"
        );
    }

    /// Messages that wait for owners of groups who have no credit.
    pub(super) fn waiting_for_owners(&self, now: Now) -> usize {
        let owned = self.ready(now).filter(|one| self.owner(one).is_some());
        owned.filter(|one| self.entitled(one).is_empty()).count()
    }

    pub(super) fn subscribe(&mut self, consumer: Consumer) {
        if consumer.exclusive && self.exclusive().is_none() {
            self.owners.clear();
        }
        self.consumers.push(consumer);
    }

    /// What a consumer has goes back, and others take over its groups.
    pub(super) fn unsubscribe(&mut self, who: Who) {
        self.consumers.retain(|one| one.who != who);
        self.owners.retain(|_, owner| *owner != who);
        self.release(Holder::Consumer(who));
    }

    pub(super) fn release(&mut self, holder: Holder) {
        for message in self.messages.iter_mut().filter(|one| one.holder == holder) {
            message.holder = Holder::Nobody;
        }
    }

    pub(super) fn hold(&mut self, id: u64, holder: Holder) {
        let message = self.messages.iter_mut().find(|one| one.id == id);
        message.expect("it has this message").holder = holder;
    }

    /// No application had it, after all.
    pub(super) fn unsee(&mut self, id: u64) {
        let message = self.messages.iter_mut().find(|one| one.id == id);
        message.expect("its consumer has it").deliveries -= 1;
    }

    /// Whoever has it is done with it.
    pub(super) fn accept(&mut self, id: u64) {
        self.messages.retain(|one| one.id != id);
    }

    /// An operator deletes what nobody has.
    pub(super) fn delete(&mut self, selector: Option<u8>) {
        self.messages.retain(|one| {
            let is_selected = selector.is_none_or(|kind| kind == one.kind);
            one.holder != Holder::Nobody || !is_selected
        });
    }

    /// It was given back on purpose: it comes again, or, after so many failures, is one for the
    /// dead letters.
    pub(super) fn reject(&mut self, id: u64, failures_max: u32) -> Option<Message> {
        let index = self.messages.iter().position(|one| one.id == id);
        let index = index.expect("who gives it back had it");
        let message = &mut self.messages[index];
        message.holder = Holder::Nobody;
        message.failures += 1;
        (message.failures > failures_max).then(|| self.messages.remove(index))
    }

    /// What another master finds, of what may be stored.
    pub(super) fn recovered(&self, is_stored: fn(&Message) -> bool) -> Self {
        let stored = self.messages.iter().filter(|one| is_stored(one));
        let messages = stored.map(|one| Message {
            batch: 0,
            holder: Holder::Nobody,
            // What somebody has is counted when it comes back, and its master will not see that.
            deliveries: match one.holder {
                Holder::Nobody => one.deliveries,
                Holder::Consumer(_) | Holder::Transaction(_) => one.deliveries - 1,
            },
            is_recovered: true,
            ..one.clone()
        });
        Self {
            messages: messages.collect(),
            is_paused: self.is_paused,
            ..Self::default()
        }
    }
}

/// A topic is a queue for each of its subscriptions. One of them is durable.
#[derive(Debug, Clone, Default)]
pub(super) struct Topic {
    pub(super) durable: Queue,
    pub(super) others: BTreeMap<Who, Queue>,
    /// Published and not safe yet, with what waits behind…
    waiting: Line,
    /// …and the same for the durable subscription, for which more has to be safe.
    waiting_for_durable: Line,
}

/// Messages, and the batches that they wait for.
type Line = Vec<(u64, Message)>;

impl Topic {
    /// Everybody who listens gets a copy; who is away, too. `next`: the batch being built.
    pub(super) fn publish(&mut self, message: Message, next: u64) {
        let is_away = self.durable.consumers.is_empty();
        let kept = Message {
            batch: if is_away { next } else { message.batch },
            ..message.clone()
        };
        line_up(&mut self.waiting, message);
        line_up(&mut self.waiting_for_durable, kept);
        self.hand_out(0);
    }

    /// The durable subscription has no consumer any more: what was for that one alone has to be safe.
    pub(super) fn rest(&mut self, next: u64) {
        let mut line = self.waiting_for_durable.iter_mut();
        let first = line.find(|(_, message)| message.batch == 0);
        for (batch, message) in first.into_iter().chain(line) {
            *batch = next;
            message.batch = next;
        }
    }

    pub(super) fn commit(&mut self, now: Now) {
        self.hand_out(now.committed);
    }

    fn hand_out(&mut self, committed: u64) {
        for message in safe(&mut self.waiting, committed) {
            for queue in self.others.values_mut() {
                if queue.consumers.iter().all(|one| one.selects(&message)) {
                    queue.messages.push(message.clone());
                }
            }
        }
        let kept = safe(&mut self.waiting_for_durable, committed);
        self.durable.messages.extend(kept);
    }

    /// What another master finds.
    pub(super) fn recovered(&self) -> Self {
        let mut durable = self.durable.clone();
        let waiting = self.waiting_for_durable.iter();
        durable
            .messages
            .extend(waiting.map(|(_, message)| message.clone()));
        Self {
            durable: durable.recovered(|_| true),
            ..Self::default()
        }
    }
}

/// Nothing overtakes what is not safe yet.
fn line_up(line: &mut Line, message: Message) {
    let last = line.last().map_or(0, |(batch, _)| *batch);
    line.push((last.max(message.batch), message));
}

/// Takes out what need not wait any more.
fn safe(line: &mut Line, committed: u64) -> Vec<Message> {
    let count = line.partition_point(|(batch, _)| *batch <= committed);
    let safe = line.drain(..count);
    safe.map(|(_, message)| Message {
        batch: 0,
        ..message
    })
    .collect()
}
