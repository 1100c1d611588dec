//! The consumers of a connection: by their own names, and by their numbers in the core.

use std::collections::{BTreeMap, BTreeSet};

use replicamq_core::{Command, DeliveryId, Receipt, SubscriptionId};

use super::redelivery::Retries;
use super::rollback::RollbackCheck;
use crate::openwire::ConsumerId;

/// So much is written to a subscriber of a topic before the core hears of it: to fan out to hundreds of them takes
/// no command for each copy.
const UNTOLD_BYTES: usize = 16 * 1024;

/// What tells consumers, or producers, of one connection apart: the session and the number in it.
pub(super) type Local = (i64, i64);

/// One of them.
#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) id: ConsumerId,
    /// How many messages it takes ahead; 0: it asks for each.
    pub(super) window: u32,
    pub(super) pull: Pull,
    /// The first delivery that it got here. A client may speak of others, which it got before its
    /// connection broke.
    pub(super) first: Option<DeliveryId>,
    pub(super) kind: Kind,
    pub(super) rollback: RollbackCheck,
    pub(super) retries: Retries,
    /// See [`replicamq_core::jms::Details::follows_refused_send`].
    pub(super) follows_refused_send: bool,
    /// If it gets copies of what is published to a topic.
    copies: Option<Copies>,
}

/// How carefully the acknowledgements of a consumer have to be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It browses, or is a non-durable subscriber: an acknowledgement only frees credit.
    Copies,
    /// Its acknowledgements remove messages.
    Removing,
    /// The same, and it may be a `DUPS_OK` subscriber, which leaves gaps in its ranges.
    MaybeDupsOk,
    /// The same, with `optimizeAcknowledge`.
    Optimized,
}

/// What the core has yet to hear of: it need not keep copies that have gone to the socket.
#[derive(Debug, Default)]
pub(super) struct Copies {
    last: Option<DeliveryId>,
    bytes: usize,
}

/// Where a consumer is that asks for each message by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pull {
    /// It has not asked, or has its answer.
    Answered,
    /// It waits, for ever or until then.
    Waits { until_ms: Option<u64> },
    /// It gets what is on its way now, or the core says with this receipt that there is nothing.
    Ends(Receipt),
}

impl Pull {
    /// What the core owes for it.
    pub(super) fn receipt(self) -> Option<Receipt> {
        match self {
            Self::Ends(receipt) => Some(receipt),
            Self::Answered | Self::Waits { .. } => None,
        }
    }
}

/// All of them.
#[derive(Debug, Default)]
pub(super) struct Consumers {
    last: u64,
    by_name: BTreeMap<Local, SubscriptionId>,
    by_id: BTreeMap<SubscriptionId, Consumer>,
    /// When those who wait for a while will have waited long enough.
    due: BTreeSet<(u64, SubscriptionId)>,
    /// Those of whose copies the core has to hear now, each once; some may have ended since.
    untold: Vec<SubscriptionId>,
}

impl Consumers {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn find(&self, id: &ConsumerId) -> Option<SubscriptionId> {
        self.by_name.get(&(id.session_id, id.value)).copied()
    }

    pub(super) fn get_mut(&mut self, id: SubscriptionId) -> Option<&mut Consumer> {
        self.by_id.get_mut(&id)
    }

    pub(super) fn retries(&mut self) -> impl Iterator<Item = &mut Retries> {
        self.by_id
            .values_mut()
            .map(|consumer| &mut consumer.retries)
    }

    /// Records an expiry for all consumers of a session, because they share its transaction.
    pub(super) fn note_expiry(&mut self, session: i64) {
        for (_, id) in self
            .by_name
            .range((session, i64::MIN)..=(session, i64::MAX))
        {
            if let Some(consumer) = self.by_id.get_mut(id) {
                consumer.rollback.note_expiry();
            }
        }
    }

    pub(super) fn note_refused_send(&mut self, session: i64) {
        for id in self.of_session(session) {
            if let Some(consumer) = self.by_id.get_mut(&id) {
                consumer.follows_refused_send |= consumer.first.is_some();
            }
        }
    }

    /// Whether its client got this before the connection broke.
    pub(super) fn had_before(&self, id: SubscriptionId, delivery: DeliveryId) -> bool {
        let first = self.by_id.get(&id).and_then(|consumer| consumer.first);
        delivery > DeliveryId(0) && first.is_none_or(|first| delivery < first)
    }

    pub(super) fn add(
        &mut self,
        id: ConsumerId,
        window: u32,
        copies: Option<Copies>,
        kind: Kind,
    ) -> SubscriptionId {
        self.last += 1;
        let subscription = SubscriptionId(self.last);
        self.by_name.insert((id.session_id, id.value), subscription);
        let consumer = Consumer {
            id,
            window,
            pull: Pull::Answered,
            first: None,
            kind,
            rollback: RollbackCheck::default(),
            retries: Retries::default(),
            follows_refused_send: false,
            copies,
        };
        self.by_id.insert(subscription, consumer);
        subscription
    }

    pub(super) fn remove(&mut self, id: SubscriptionId) {
        self.set_pull(id, Pull::Answered);
        if let Some(consumer) = self.by_id.remove(&id) {
            let name = (consumer.id.session_id, consumer.id.value);
            self.by_name.remove(&name);
        }
    }

    /// Those of a session.
    pub(super) fn of_session(&self, session: i64) -> Vec<SubscriptionId> {
        let all = (session, i64::MIN)..=(session, i64::MAX);
        self.by_name.range(all).map(|(_, id)| *id).collect()
    }

    pub(super) fn all(&self) -> Vec<SubscriptionId> {
        self.by_id.keys().copied().collect()
    }

    /// So many bytes go to the socket with this delivery.
    pub(super) fn wrote(&mut self, id: SubscriptionId, delivery: DeliveryId, bytes: usize) {
        let consumer = self.by_id.get_mut(&id);
        let Some(copies) = consumer.and_then(|consumer| consumer.copies.as_mut()) else {
            return;
        };
        let was_much = copies.bytes >= UNTOLD_BYTES;
        copies.bytes += bytes;
        copies.last = Some(delivery);
        if !was_much && copies.bytes >= UNTOLD_BYTES {
            self.untold.push(id);
        }
    }

    /// Everything has gone to the socket: tells the core, where it is much.
    pub(super) fn report(&mut self, commands: &mut Vec<Command>) {
        for subscription in self.untold.drain(..) {
            let consumer = self.by_id.get_mut(&subscription);
            let copies = consumer.and_then(|consumer| consumer.copies.as_mut());
            if let Some(last) = copies.and_then(|copies| std::mem::take(copies).last) {
                commands.push(Command::Written { subscription, last });
            }
        }
    }

    /// What it was before.
    pub(super) fn set_pull(&mut self, id: SubscriptionId, pull: Pull) -> Option<Pull> {
        let consumer = self.by_id.get_mut(&id)?;
        let before = std::mem::replace(&mut consumer.pull, pull);
        if let Pull::Waits {
            until_ms: Some(until_ms),
        } = before
        {
            self.due.remove(&(until_ms, id));
        }
        if let Pull::Waits {
            until_ms: Some(until_ms),
        } = pull
        {
            self.due.insert((until_ms, id));
        }
        Some(before)
    }

    /// When somebody will have waited long enough.
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.due.first().map(|(at_ms, _)| *at_ms)
    }

    /// Somebody who has.
    pub(super) fn due(&self, now_ms: u64) -> Option<SubscriptionId> {
        let (at_ms, id) = self.due.first()?;
        (*at_ms <= now_ms).then_some(*id)
    }
}
