//! Transactions: what was sent and acknowledged in one happens in one batch.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::api::command::{Command, Disposition};
use crate::api::effect::Effect;
use crate::api::ids::{DeliveryId, Receipt, TransactionId};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::destinations::temporary::is_temporary;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::entry::cost;
use crate::state::outbox::Safe;
use crate::state::queue::feed::Feed;
use crate::state::transaction::branch::{Branch, Outcome, Stage};
use crate::state::transaction::{Acknowledged, Prepared, Settling, Transaction, Weight};
use crate::util::slab::Key;

const ALL_OPEN: &str = "the size of all open transactions";

/// Takes about 10 ms with history.
const SETTLED_PER_STEP: usize = 2_048;

impl Broker {
    pub(in crate::broker) fn begin(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
    ) -> Result<Safe, Refusal> {
        self.open(connection, id, None)?;
        Ok(Safe::Now)
    }

    /// What the connection does under this number belongs to the transaction; to a new one, if it
    /// is none that is known.
    pub(in crate::broker) fn open(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
        known: Option<Key<Transaction>>,
    ) -> Result<Key<Transaction>, Refusal> {
        let known_to = &self.clients.connections[connection];
        let transactions = &known_to.transactions;
        if transactions.contains_key(&id) {
            return Err(Refusal::TransactionExists);
        }
        let most = self.limits.connection_transactions_max;
        if transactions.len() + known_to.left.len() >= most {
            self.forget_ended(connection);
        }
        let known_to = &self.clients.connections[connection];
        if known_to.transactions.len() + known_to.left.len() >= most {
            return Err(Refusal::LimitReached {
                what: "the number of open transactions on this connection",
                limit: most as u64,
                cure: "commit or abort some",
            });
        }
        let key = match known {
            Some(key) => key,
            None => self.new_transaction()?,
        };
        let transactions = &mut self.clients.connections[connection].transactions;
        transactions.insert(id, key);
        Ok(key)
    }

    /// An empty one costs memory, too: a client may open many.
    fn new_transaction(&mut self) -> Result<Key<Transaction>, Refusal> {
        let (bytes, limit) = (cost(0), self.limits.transactions_bytes_max);
        if self.memory.transactions + bytes > limit {
            return Err(Refusal::LimitReached {
                what: ALL_OPEN,
                limit: limit as u64,
                cure: "commit or abort some",
            });
        }
        self.memory.transactions += bytes;
        let transaction = Transaction {
            bytes,
            ..Transaction::default()
        };
        Ok(self.transactions.insert(transaction))
    }

    pub(in crate::broker) fn opened(
        &self,
        connection: Key<Connection>,
        id: TransactionId,
    ) -> Option<Key<Transaction>> {
        let transactions = &self.clients.connections[connection].transactions;
        let key = transactions.get(&id).copied()?;
        // What is prepared stays as it is.
        let xid = self.transactions.get(key)?.xid.as_ref();
        let branch = xid.and_then(|xid| self.branches.by_xid.get(xid));
        let is_open = |branch: &Branch| matches!(branch.stage, Stage::Active(_));
        branch.is_none_or(is_open).then_some(key)
    }

    /// Something of a transaction was refused. It can only be aborted now: the
    /// client may have sent its commit before it hears of the refusal, and a
    /// part of a transaction is never committed.
    pub(in crate::broker) fn spoil(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
        refusal: &Refusal,
    ) {
        let key = self.opened(connection, id);
        if let Some(transaction) = key.and_then(|key| self.transactions.get_mut(key)) {
            let failed = &mut transaction.failed;
            failed.get_or_insert_with(|| refusal.clone());
        }
    }

    /// The transaction, if it can take so much more: it is reserved then.
    pub(in crate::broker) fn transaction_with_room(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
        more: Weight,
    ) -> Result<Key<Transaction>, Refusal> {
        let key = self.opened(connection, id);
        let key = key.ok_or(Refusal::TransactionUnknown)?;
        let transaction = &mut self.transactions[key];
        if let Some(refusal) = &transaction.failed {
            return Err(refusal.clone());
        }
        let limits = &self.limits;
        let stored_bytes = match transaction.xid {
            Some(_) => more.bytes,
            None => more.bytes - more.taken_bytes,
        };
        let bounds = [
            (
                "the number of acknowledgements and unstaged sends in a transaction",
                transaction.operations() + more.operations,
                limits.transaction_operations_max,
            ),
            (
                "the size of a transaction",
                transaction.stored_bytes + stored_bytes,
                limits.transaction_bytes_max,
            ),
            (
                ALL_OPEN,
                self.memory.transactions + more.bytes,
                limits.transactions_bytes_max,
            ),
        ];
        if let Some((what, _, limit)) = bounds.into_iter().find(|(_, value, limit)| value > limit) {
            return Err(Refusal::LimitReached {
                what,
                limit: limit as u64,
                cure: "abort it, and commit more often",
            });
        }
        transaction.bytes += more.bytes;
        transaction.stored_bytes += stored_bytes;
        self.memory.transactions += more.bytes;
        Ok(key)
    }

    /// Reserves room for the deliveries that an acknowledgement covers.
    pub(in crate::broker) fn reserve_acknowledged(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
        key: Key<Subscription>,
        (covered, disposition): (&RangeInclusive<DeliveryId>, Disposition),
    ) -> Result<(), Refusal> {
        // One that takes nothing any more need not be told how much there is.
        self.transaction_with_room(connection, id, Weight::default())?;
        let subscription = &self.clients.subscriptions[key];
        let mut more = Weight::default();
        for (_, entry) in subscription.outstanding.range(covered.clone()) {
            more.operations += 1;
            more.bytes += entry.bytes;
        }
        // Else they might all become dead letters at once.
        if subscription.keeps_aborted && disposition == Disposition::Accepted {
            more.taken_bytes = more.bytes;
        }
        self.transaction_with_room(connection, id, more)?;
        Ok(())
    }

    /// An acknowledgement waits for its commit. Its room is reserved.
    pub(in crate::broker) fn hold(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
        acknowledged: Acknowledged,
    ) {
        let key = self.opened(connection, id).expect("its room is reserved");
        self.transactions[key].acknowledged.push(acknowledged);
    }

    /// A JMS client adds a message to its transaction before it notices that the message has expired. It then forgets
    /// the message, so a rollback must not leave it with that consumer.
    pub(in crate::broker) fn disown_expired(
        &mut self,
        key: Key<Subscription>,
        delivery: DeliveryId,
    ) {
        let connection = self.clients.subscriptions[key].connection;
        for open in self.clients.connections[connection].transactions.values() {
            if let Some(last) = self.transactions[*open].acknowledged.last_mut()
                && (last.subscription, last.delivery) == (key, delivery)
                && last.feed().is_some()
            {
                last.is_kept = false;
            }
        }
    }

    pub(in crate::broker) fn commit(
        &mut self,
        connection: Key<Connection>,
        (id, receipt): (TransactionId, Option<Receipt>),
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let key = self.local(connection, id)?;
        self.check_commit(key)?;
        if let Some(full) = self.full_for(&self.transactions[key]) {
            let command = Command::Commit {
                transaction: id,
                receipt,
            };
            return self.wait(connection, command, full, effects);
        }
        let transaction = self.close(connection, id, key);
        Ok(self.carry_out(transaction, effects))
    }

    /// Whether all of a transaction can happen.
    pub(in crate::broker) fn check_commit(&self, key: Key<Transaction>) -> Result<(), Refusal> {
        let transaction = &self.transactions[key];
        if let Some(refusal) = &transaction.failed {
            return Err(refusal.clone());
        }
        self.check_planned(&transaction.sends)
    }

    /// What was to happen happens.
    pub(in crate::broker) fn carry_out(
        &mut self,
        transaction: Transaction,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        let mut safe = Safe::Now;
        self.note_commit(&transaction.sends);
        for prepared in transaction.sends {
            safe = safe.max(self.place(prepared, effects));
        }
        if let Some(staged) = transaction.staged {
            safe = self.commit_staged(staged);
        }
        self.hand_out_fresh(effects);
        let subscriptions = subscriptions(&transaction.acknowledged);
        let feeds = feeds(&transaction.acknowledged);
        let mut left = transaction.acknowledged.into_iter();
        let mut settled = 0;
        // Only a batch with content can carry the receipt for the rest.
        while (settled < SETTLED_PER_STEP || self.outbox.is_empty() || self.is_committing())
            && let Some(acknowledged) = left.next()
        {
            safe = safe.max(self.settle(acknowledged));
            settled += 1;
        }
        if left.len() == 0 {
            self.resume(&feeds, &subscriptions, effects);
            return safe;
        }
        self.staging.settling = Some(Settling {
            left,
            committer: self.quotas.creator,
            feeds,
            subscriptions,
        });
        safe.max(self.outbox.this_batch())
    }

    /// Whether a large commit needs more calls of [`Self::continue_commit`]. [`Self::take_batch`] would do the rest
    /// in one step.
    pub fn is_committing(&self) -> bool {
        self.staging.settling.is_some()
    }

    pub fn continue_commit(&mut self, effects: &mut Vec<Effect>) {
        self.settle_committed(SETTLED_PER_STEP);
        if let Some(mut done) = self.staging.settling.take_if(|it| it.left.len() == 0) {
            done.feeds.retain(|feed| self.feeds.get(*feed).is_some());
            self.resume(&done.feeds, &done.subscriptions, effects);
            self.finish_step(effects);
        }
    }

    pub(in crate::broker) fn settle_committed(&mut self, count_max: usize) {
        let Some(mut settling) = self.staging.settling.take() else {
            return;
        };
        let creator = std::mem::replace(&mut self.quotas.creator, settling.committer);
        for acknowledged in settling.left.by_ref().take(count_max) {
            if self.has_source(&acknowledged) {
                self.settle(acknowledged);
            }
        }
        self.quotas.creator = creator;
        self.staging.settling = Some(settling);
    }

    /// What was taken of a temporary destination is gone if that is.
    fn has_source(&self, acknowledged: &Acknowledged) -> bool {
        match acknowledged.source {
            Source::Feed(key) | Source::Browse(key) => self.feeds.get(key).is_some(),
            Source::Topic(key) => {
                self.topics.get(key).is_some()
                    || !is_temporary(&acknowledged.entry.message.destination)
            }
            Source::Several => true,
        }
    }

    pub(in crate::broker) fn abort(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let key = self.local(connection, id)?;
        let transaction = self.close(connection, id, key);
        Ok(self.undo(transaction, effects))
    }

    /// What was acknowledged goes back.
    pub(in crate::broker) fn undo(
        &mut self,
        transaction: Transaction,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        self.count_rolled_back(&transaction.sends);
        self.discard_staged(transaction.staged);
        let subscriptions = subscriptions(&transaction.acknowledged);
        let feeds = feeds(&transaction.acknowledged);
        let mut safe = Safe::Now;
        for mut acknowledged in transaction.acknowledged {
            if acknowledged.is_kept {
                self.leave(acknowledged);
                continue;
            }
            // A consumer that aborts again and again fails, too.
            acknowledged.disposition = Disposition::Rejected;
            safe = safe.max(self.settle(acknowledged));
        }
        self.resume(&feeds, &subscriptions, effects);
        safe
    }

    /// What came to nothing stays with its consumer, or goes back if that has gone.
    fn leave(&mut self, acknowledged: Acknowledged) {
        let Acknowledged {
            source,
            subscription,
            delivery,
            entry,
            ..
        } = acknowledged;
        if self.clients.subscriptions.get(subscription).is_none() {
            self.give_back(source, subscription, entry);
            return;
        }
        if let Source::Feed(feed) = source {
            // A prepared transaction may have withheld it.
            self.feeds[feed].backlog.hold(entry.sequence);
        }
        let left = (delivery, entry);
        self.clients
            .leave_with(subscription, left, &mut self.memory);
    }

    /// The connection is gone: what was acknowledged goes back. Gives the feeds, and who had it.
    pub(in crate::broker) fn roll_back(
        &mut self,
        connection: Key<Connection>,
        key: Key<Transaction>,
    ) -> (BTreeSet<Key<Feed>>, BTreeSet<Key<Subscription>>) {
        // A branch survives a joined connection whose work has arrived, and any connection once it is prepared.
        let xid = self.transactions.get(key).and_then(|it| it.xid.as_ref());
        let branch = xid.and_then(|xid| self.branches.by_xid.get(xid));
        let is_working = branch.is_some_and(|it| it.participants.is_working(connection));
        let key = Some(key).filter(|key| is_working || self.owns(connection, *key));
        let Some(transaction) = key.and_then(|key| self.end_transaction(key)) else {
            return Default::default();
        };
        self.count_rolled_back(&transaction.sends);
        if let Some(xid) = &transaction.xid {
            self.branches.by_xid.remove(xid);
            if self.rolls_back_incomplete(connection) {
                self.branches.abandoned.insert(xid, Outcome::RolledBack);
            }
        }
        self.discard_staged(transaction.staged);
        let subscriptions = subscriptions(&transaction.acknowledged);
        let feeds = feeds(&transaction.acknowledged);
        for acknowledged in transaction.acknowledged {
            if acknowledged.is_kept {
                self.leave(acknowledged);
                continue;
            }
            self.give_back(
                acknowledged.source,
                acknowledged.subscription,
                acknowledged.entry,
            );
        }
        (feeds, subscriptions)
    }

    pub(in crate::broker) fn owns(
        &self,
        connection: Key<Connection>,
        key: Key<Transaction>,
    ) -> bool {
        let transaction = self.transactions.get(key);
        let xid = transaction.and_then(|transaction| transaction.xid.as_ref());
        let branch = xid.and_then(|xid| self.branches.by_xid.get(xid));
        branch.is_none_or(|branch| match branch.stage {
            Stage::Active(owner) => owner == connection,
            Stage::Prepared { .. } | Stage::Decided { .. } => false,
        })
    }

    /// An open transaction that is no branch: those end by their names.
    fn local(
        &self,
        connection: Key<Connection>,
        id: TransactionId,
    ) -> Result<Key<Transaction>, Refusal> {
        let key = self.opened(connection, id);
        let is_local = |key: &Key<Transaction>| {
            let transaction = self.transactions.get(*key);
            transaction.is_some_and(|transaction| transaction.xid.is_none())
        };
        key.filter(is_local).ok_or(Refusal::TransactionUnknown)
    }

    fn close(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
        key: Key<Transaction>,
    ) -> Transaction {
        let transactions = &mut self.clients.connections[connection].transactions;
        transactions.remove(&id);
        self.end_transaction(key).expect("it was found before")
    }

    /// It holds no memory any more.
    pub(in crate::broker) fn end_transaction(
        &mut self,
        key: Key<Transaction>,
    ) -> Option<Transaction> {
        let mut transaction = self.transactions.remove(key)?;
        self.memory.transactions -= transaction.bytes;
        for (target, _) in transaction.sends.iter().flat_map(Prepared::targets) {
            self.let_go(target);
        }
        transaction.acknowledged.retain(|one| self.has_source(one));
        Some(transaction)
    }

    pub(in crate::broker) fn resume(
        &mut self,
        feeds: &BTreeSet<Key<Feed>>,
        subscriptions: &BTreeSet<Key<Subscription>>,
        effects: &mut Vec<Effect>,
    ) {
        for subscription in subscriptions {
            self.refill(*subscription, effects);
        }
        for feed in feeds {
            self.dispatch(*feed, effects);
        }
    }
}

fn subscriptions(acknowledged: &[Acknowledged]) -> BTreeSet<Key<Subscription>> {
    acknowledged.iter().map(|one| one.subscription).collect()
}

fn feeds(acknowledged: &[Acknowledged]) -> BTreeSet<Key<Feed>> {
    acknowledged.iter().filter_map(Acknowledged::feed).collect()
}
