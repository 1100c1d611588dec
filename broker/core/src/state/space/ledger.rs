//! Charges stored messages to a destination other than the one that holds them: a dead letter to the destination that it
//! left, a scheduled message to its target, and an MQTT session's copy to the budgets of its topic.
//!
//! Such a message has the number of its account. An account belongs to one holder and one origin. It names the origin,
//! so deleting that destination does not cancel the charge. Numbers are not reused, so a message whose account was
//! closed is simply not charged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;

use super::budgets::{BudgetId, Budgets};
use crate::api::address::{Address, DestinationKind};
use crate::keyspace::account::{self, Record};
use crate::state::batch::BatchEncoder;
use crate::state::queue::feed::Feed;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// The memory of all accounts. Messages that would need a further account count only towards their holder.
const MEMORY_BYTES_MAX: usize = 32 << 20;

/// The memory of one account, without its name.
const ACCOUNT_BYTES: usize = 320;

/// Each master starts its account numbers at its epoch, shifted by this many bits.
const EPOCH_SHIFT: u32 = 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holder {
    Schedule,
    /// With the number of its record.
    Queue(Key<Feed>, u32),
}

#[derive(Debug)]
struct Account {
    holder: Holder,
    kind: DestinationKind,
    name: Arc<str>,
    bytes: u64,
    /// Whether the store has its record.
    is_stored: bool,
}

/// The sum of the accounts of one destination.
#[derive(Debug)]
struct Origin {
    bytes: u64,
    budgets: Vec<BudgetId>,
    accounts: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) budgets: Budgets,
    accounts: BTreeMap<u64, Account>,
    by_holder: BTreeMap<(Holder, DestinationKind, Arc<str>), u64>,
    /// By the kind of destination.
    origins: [BTreeMap<Arc<str>, Origin>; 2],
    /// The accounts that the next batch writes or deletes.
    changed: BTreeSet<u64>,
    last_number: u64,
    memory_bytes: usize,
}

impl Ledger {
    /// Takes the stored accounts. `holders` has each holder with its `charged_bytes`, by its queue number.
    pub(crate) fn restore(
        &mut self,
        epoch: u64,
        records: BTreeMap<u64, Record>,
        holders: &BTreeMap<Option<u32>, (Holder, u64)>,
    ) {
        let last = records.last_key_value().map_or(0, |(number, _)| *number);
        self.last_number = last.max(u64::from(u32::try_from(epoch).unwrap_or(0)) << EPOCH_SHIFT);
        let mut sums = BTreeMap::new();
        for record in records.values() {
            let sum: &mut u64 = sums.entry(record.queue).or_default();
            *sum = sum.saturating_add(record.bytes);
        }
        let mut stale = BTreeSet::new();
        for (number, record) in records {
            let Some(&(holder, _)) = holders
                .get(&record.queue)
                .filter(|it| it.1 == sums[&record.queue])
            else {
                stale.insert(number);
                continue;
            };
            let kind = if record.is_topic {
                DestinationKind::Topic
            } else {
                DestinationKind::Queue
            };
            self.insert(number, (holder, kind, record.origin.into()));
            self.change(number, record.bytes.cast_signed());
            self.accounts
                .entry(number)
                .and_modify(|it| it.is_stored = true);
        }
        self.changed = stale;
    }

    /// The number of the account for a new message; 0 if there are too many accounts.
    pub(crate) fn open(&mut self, holder: Holder, origin: Address<'_>) -> u64 {
        let key = (holder, origin.kind, Arc::from(origin.name));
        if let Some(number) = self.by_holder.get(&key) {
            return *number;
        }
        if self.memory_bytes >= MEMORY_BYTES_MAX {
            return 0;
        }
        self.last_number += 1;
        self.insert(self.last_number, key);
        self.last_number
    }

    fn insert(&mut self, number: u64, (holder, kind, name): (Holder, DestinationKind, Arc<str>)) {
        let origin = self.origins[kind as usize].entry(Arc::clone(&name));
        let origin = origin.or_insert_with(|| Origin {
            bytes: 0,
            budgets: self.budgets.matching(Address { kind, name: &name }),
            accounts: 0,
        });
        origin.accounts += 1;
        self.memory_bytes += ACCOUNT_BYTES + name.len();
        self.by_holder
            .insert((holder, kind, Arc::clone(&name)), number);
        let account = Account {
            holder,
            kind,
            name,
            bytes: 0,
            is_stored: false,
        };
        self.accounts.insert(number, account);
        self.changed.insert(number);
    }

    /// Charges a message that `holder` has stored. Returns the bytes that were charged.
    pub(crate) fn charge(&mut self, holder: Holder, number: u64, bytes: u64) -> u64 {
        if self.balance(holder, number).is_none() {
            return 0;
        }
        self.change(number, bytes.cast_signed());
        bytes
    }

    /// The inverse of [`Self::charge`].
    pub(crate) fn refund(&mut self, holder: Holder, number: u64, bytes: u64) -> u64 {
        let Some(bytes) = self.balance(holder, number).map(|it| it.min(bytes)) else {
            return 0;
        };
        self.change(number, -bytes.cast_signed());
        bytes
    }

    fn balance(&self, holder: Holder, number: u64) -> Option<u64> {
        let account = self.accounts.get(&number).filter(|it| it.holder == holder);
        account.map(|it| it.bytes)
    }

    /// Moves bytes from the budgets of the holder to those of the origin, so that no budget counts them twice.
    fn change(&mut self, number: u64, bytes: i64) {
        let account = self.accounts.get_mut(&number).expect("it is open");
        account.bytes = account.bytes.saturating_add_signed(bytes);
        let origin = self.origins[account.kind as usize].get_mut(&account.name);
        let origin = origin.expect("it has an account");
        origin.bytes = origin.bytes.saturating_add_signed(bytes);
        self.budgets.change(&origin.budgets, bytes);
        if let Holder::Queue(key, _) = account.holder {
            self.budgets.resize(Target::Queue(key), -bytes);
        }
        self.changed.insert(number);
    }

    /// Closes all accounts of a holder.
    pub(crate) fn close_all(&mut self, holder: Holder) {
        let from = (holder, DestinationKind::Queue, Arc::from(""));
        let held = self
            .by_holder
            .range(from..)
            .take_while(|(key, _)| key.0 == holder);
        for number in held.map(|(_, number)| *number).collect::<Vec<_>>() {
            self.close(number);
        }
    }

    fn close(&mut self, number: u64) {
        self.change(number, -self.accounts[&number].bytes.cast_signed());
        let Account {
            holder,
            kind,
            name,
            is_stored,
            ..
        } = self.accounts.remove(&number).expect("it is open");
        if !is_stored {
            self.changed.remove(&number);
        }
        let origins = &mut self.origins[kind as usize];
        let origin = origins.get_mut(&name).expect("it has an account");
        origin.accounts -= 1;
        if origin.accounts == 0 {
            origins.remove(&name);
        }
        self.memory_bytes -= ACCOUNT_BYTES + name.len();
        self.by_holder.remove(&(holder, kind, name));
    }

    /// Adds the changed accounts to a batch, and closes the empty ones.
    pub(crate) fn flush(&mut self, encoder: &mut BatchEncoder) {
        while let Some(number) = self.changed.first().copied() {
            match self.accounts.get_mut(&number) {
                Some(account) if account.bytes == 0 => {
                    self.close(number);
                    continue;
                }
                Some(account) => {
                    account.is_stored = true;
                    let record = Record {
                        queue: match account.holder {
                            Holder::Schedule => None,
                            Holder::Queue(_, queue) => Some(queue),
                        },
                        origin: account.name.to_string(),
                        is_topic: account.kind == DestinationKind::Topic,
                        bytes: account.bytes,
                    };
                    encoder.put_encoded(&account::key(number), &record, record.encoded_len());
                }
                None => encoder.delete(&account::key(number)),
            }
            self.changed.remove(&number);
        }
    }

    /// Applies all charges to budgets that were just configured and joined.
    pub(crate) fn charge_budgets(&mut self) {
        for kind in [DestinationKind::Queue, DestinationKind::Topic] {
            for (name, origin) in &mut self.origins[kind as usize] {
                origin.budgets = self.budgets.matching(Address { kind, name });
                self.budgets
                    .change(&origin.budgets, origin.bytes.cast_signed());
            }
        }
        for account in self.accounts.values() {
            if let Holder::Queue(key, _) = account.holder {
                self.budgets
                    .resize(Target::Queue(key), -account.bytes.cast_signed());
            }
        }
    }

    /// The bytes that others hold on behalf of a destination.
    pub(crate) fn charged(&self, address: Address<'_>) -> u64 {
        let origin = self.origins[address.kind as usize].get(address.name);
        origin.map_or(0, |it| it.bytes)
    }

    /// The same for all destinations, or for those of one budget.
    pub(crate) fn charges(
        &self,
        budget: Option<BudgetId>,
    ) -> impl Iterator<Item = (Address<'_>, u64)> {
        let kinds = [DestinationKind::Queue, DestinationKind::Topic];
        kinds.into_iter().flat_map(move |kind| {
            let origins = self.origins[kind as usize].iter();
            origins
                .filter(move |(_, it)| budget.is_none_or(|id| it.budgets.contains(&id)))
                .map(move |(name, it)| (Address { kind, name }, it.bytes))
        })
    }

    /// Whether an account is charged to this destination.
    pub(crate) fn is_of(&self, number: u64, address: Address<'_>) -> bool {
        let account = self.accounts.get(&number);
        account.is_some_and(|it| it.kind == address.kind && *it.name == *address.name)
    }

    /// Whether a message with this account number counts towards a budget while it is in `queue`.
    pub(crate) fn counts_towards(&self, id: BudgetId, queue: Key<Feed>, number: u64) -> bool {
        match self.accounts.get(&number) {
            Some(it) => self.origins[it.kind as usize][&it.name]
                .budgets
                .contains(&id),
            None => self.budgets.of(Target::Queue(queue)).contains(&id),
        }
    }
}
