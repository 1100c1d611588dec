//! Large transactions, whose sends are written to the store as they arrive instead of held in memory.
//!
//! The commit is one small record. After it, the sends are published a page at a time, by this master or
//! the next. Until that has finished, other sends to the same destinations wait, which keeps their order.

pub(in crate::broker) mod fan_out;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use prost::Message as _;

use crate::api::effect::{Effect, LoadRequest};
use crate::api::ids::{ConnectionId, Receipt};
use crate::api::refusal::Refusal;
use crate::broker::transactions::branch::sent;
use crate::broker::{Broker, LoadFor};
use crate::keyspace::branch::Part;
use crate::keyspace::parse_wide_pair;
use crate::keyspace::staged::{self, Record};
use crate::state::connection::flow::Place;
use crate::state::discard::DiscardReason;
use crate::state::outbox::Safe;
use crate::state::transaction::{Prepared, Settling, Staged, Target, Transaction};
use crate::util::slab::Key;
use crate::util::work::{self, WorkBudget};

/// The sends that one batch publishes.
const PAGE_SENDS_MAX: usize = 2_000;
const PAGE_BYTES_MAX: usize = 1 << 20;

/// The work of publishing a transaction's messages that one step takes on.
const COMMIT_WORK: u64 = 5 * work::STEP;

/// That work is estimated at every so many sends.
const ESTIMATED_EVERY: u64 = 8;

#[derive(Debug, Default)]
pub(in crate::broker) struct Staging {
    next: u64,
    /// The bytes of all staged sends.
    pub(in crate::broker) bytes: u64,
    /// Committed transactions that are being published, oldest first.
    releases: VecDeque<Release>,
    /// The number under which sends wait while the recipients of a fan-out are being listed.
    pub(in crate::broker) listing: Option<u64>,
    is_reading: bool,
    /// The command in progress has committed the last of `releases`.
    has_new_release: bool,
    pub(super) settling: Option<Settling>,
}

#[derive(Debug)]
struct Release {
    staged: Staged,
    /// The index of the next send to publish.
    next: u64,
    /// The next page is read once this batch is committed.
    batch: u64,
    /// An earlier master committed it, and may have delivered some of its non-persistent messages.
    is_resumed: bool,
    /// The commit's receipt, which is sent when every message is at its destination.
    waiter: Option<(ConnectionId, Option<Receipt>)>,
}

impl Staging {
    /// Whether a commit of this connection waits for its messages to be published.
    pub(in crate::broker) fn owes_receipt(&self, connection: ConnectionId) -> bool {
        let mut waiters = self.releases.iter().filter_map(|release| release.waiter);
        waiters.any(|(id, _)| id == connection)
    }

    /// Keeps the release of an operator's commit from being attributed to the next command of a client.
    pub(super) fn release_without_receipt(&mut self) {
        self.has_new_release = false;
    }

    /// A transaction number that no record in the store has.
    pub(in crate::broker) fn reserve_number(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    /// The release that sends to `target` must wait for.
    pub(in crate::broker) fn blocking(&self, target: Target) -> Option<Place> {
        let mut releases = self.releases.iter().map(|release| &release.staged);
        let staged = releases.rfind(|one| one.may_reach(target))?;
        Some(Place::Release(staged.number))
    }

    pub(in crate::broker) fn is_releasing(&self, number: u64) -> bool {
        let mut releases = self.releases.iter();
        releases.any(|release| release.staged.number == number) || self.listing == Some(number)
    }
}

impl Broker {
    /// Whether a send of `bytes` goes to the store rather than to the transaction's memory.
    pub(in crate::broker) fn should_stage(
        &self,
        key: Key<Transaction>,
        send: &Prepared,
        bytes: usize,
    ) -> bool {
        let (transaction, limit) = (&self.transactions[key], self.limits.staging_bytes);
        let held = transaction.sends_bytes + bytes;
        // When all transactions together hold a lot, smaller ones are staged too.
        let is_crowded = self.memory.transactions > limit.saturating_mul(8) && held > limit / 64;
        // A commit publishes all unstaged sends in one step.
        let sends = transaction.sends.len() as u64 + 1;
        let is_costly = || {
            sends.is_multiple_of(ESTIMATED_EVERY)
                && sends * self.fan_out_work(send.target, &send.message) > COMMIT_WORK
        };
        (transaction.staged.is_some()
            || send.template.is_some()
            || held > limit
            || is_crowded
            || is_costly())
            && !self.is_temporary(send.target)
    }

    /// Writes a send to the store, after the earlier sends that the transaction still holds in memory.
    pub(in crate::broker) fn stage(
        &mut self,
        key: Key<Transaction>,
        send: &Prepared,
    ) -> Result<(), Refusal> {
        self.check_overdraft()?;
        self.check_planned(std::slice::from_ref(send))?;
        let mut staged = match self.transactions[key].staged.take() {
            Some(staged) => staged,
            None => self.begin_staging(key),
        };
        self.put_staged(&mut staged, send);
        self.transactions[key].staged = Some(staged);
        Ok(())
    }

    fn begin_staging(&mut self, key: Key<Transaction>) -> Staged {
        let mut staged = Staged {
            number: self.staging.reserve_number(),
            ..Staged::default()
        };
        self.put_staged_record(&staged, false);
        for send in std::mem::take(&mut self.transactions[key].sends) {
            if self.is_temporary(send.target) {
                self.transactions[key].sends.push(send);
                continue;
            }
            self.put_staged(&mut staged, &send);
            send.targets().for_each(|(target, _)| self.let_go(target));
            let (transaction, bytes) = (&mut self.transactions[key], send.cost());
            transaction.bytes -= bytes;
            transaction.stored_bytes -= bytes;
            transaction.sends_bytes -= bytes;
            self.memory.transactions -= bytes;
        }
        staged
    }

    fn put_staged(&mut self, staged: &mut Staged, send: &Prepared) {
        let (part, key) = (sent(send), staged::send_key(staged.number, staged.sends));
        let bytes = part.encoded_len();
        self.outbox.encoder.insert_encoded(&key, &part, bytes);
        self.outbox.encoder.refer(&key, &send.message);
        staged.sends += 1;
        staged.bytes += bytes as u64;
        staged.from = send.from;
        self.staging.bytes += bytes as u64;
        for (target, is_copy_persistent) in send.modes() {
            let is_persistent = staged.targets.entry(target).or_insert_with(|| {
                self.hold_on(target);
                false
            });
            *is_persistent |= is_copy_persistent;
        }
    }

    pub(in crate::broker) fn put_staged_record(&mut self, staged: &Staged, is_committed: bool) {
        let record = Record {
            is_committed,
            sends: staged.sends,
            bytes: staged.bytes,
            is_fan_out: staged.is_fan_out,
        };
        let key = staged::key(staged.number);
        self.outbox.encoder.put(&key, &record.encode_to_vec());
    }

    /// Deletes the staged sends of a transaction that was rolled back.
    pub(in crate::broker) fn discard_staged(&mut self, staged: Option<Staged>) {
        if let Some(staged) = staged {
            let last = staged
                .targets
                .keys()
                .next()
                .map(|target| self.address(*target).to_string());
            self.count_discards_at(
                DiscardReason::RolledBack,
                staged.sends,
                &last.unwrap_or_default(),
            );
            let [from, to] = [0, u64::MAX].map(|index| staged::send_key(staged.number, index));
            self.outbox.encoder.delete_range(&from, &to);
            self.end_staging(staged);
        }
    }

    fn end_staging(&mut self, staged: Staged) {
        self.outbox.encoder.delete(&staged::key(staged.number));
        self.staging.bytes -= staged.bytes;
        for target in staged.targets.into_keys() {
            self.let_go(target);
        }
    }

    /// Commits staged sends with the batch being built. The receipt is handled by `await_release`.
    pub(in crate::broker) fn commit_staged(&mut self, staged: Staged) -> Safe {
        self.begin_release(staged);
        self.staging.has_new_release = true;
        Safe::Later
    }

    /// Writes the commit record to the batch being built. Publishing starts once that batch is committed.
    fn begin_release(&mut self, staged: Staged) {
        self.put_staged_record(&staged, true);
        self.staging.releases.push_back(Release {
            staged,
            next: 0,
            batch: self.outbox.number(),
            is_resumed: false,
            waiter: None,
        });
    }

    /// If the command just performed committed staged sends, sends its receipt when they are published.
    pub(in crate::broker) fn await_release(&mut self, id: ConnectionId, receipt: Option<Receipt>) {
        if std::mem::take(&mut self.staging.has_new_release)
            && let Some(release) = self.staging.releases.back_mut()
        {
            release.waiter = Some((id, receipt));
            if let Some(key) = self.clients.by_id.get(&id) {
                self.clients.connections[*key].last_batch = release.batch;
            }
        }
    }

    /// Reads the next page of the oldest release, if it is due.
    pub(in crate::broker) fn release_on(&mut self, effects: &mut Vec<Effect>) {
        let Some(release) = self.staging.releases.front() else {
            return;
        };
        if self.staging.is_reading || release.batch > self.outbox.committed() {
            return;
        }
        self.staging.is_reading = true;
        self.loads.last_token += 1;
        self.loads
            .pending
            .insert(self.loads.last_token, LoadFor::Release);
        let key = |index| Bytes::copy_from_slice(&staged::send_key(release.staged.number, index));
        effects.push(Effect::Load(LoadRequest {
            token: self.loads.last_token,
            from: key(release.next),
            to: key(u64::MAX),
            pairs_max: PAGE_SENDS_MAX,
            bytes_max: PAGE_BYTES_MAX,
        }));
    }

    /// Publishes a page of staged sends, in the batch that deletes them.
    pub(in crate::broker) fn release_loaded(
        &mut self,
        (pairs, mut more): (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        self.staging.is_reading = false;
        let release = self.staging.releases.pop_front();
        let mut release = release.expect("a release stays while it is read");
        if !release.staged.is_fan_out {
            self.note_large_commit(&release.staged);
        }
        let others = self.staging.releases.len();
        let budget = WorkBudget::of(COMMIT_WORK);
        for (key, value) in pairs {
            // A send that began a fan-out must not be overtaken by the next one.
            if self.is_batch_full() || self.staging.releases.len() > others || budget.is_used_up() {
                more = true;
                break;
            }
            let bytes = release.staged.bytes.min(value.len() as u64);
            release.staged.bytes -= bytes;
            self.staging.bytes -= bytes;
            if release.staged.is_fan_out {
                if !self.release_page(&mut release, &key, value, effects) {
                    more = true;
                    break;
                }
                continue;
            }
            let (index, mut send) = self.parse_staged(&key, value);
            release.next = index + 1;
            send.from = release.staged.from;
            self.outbox.encoder.delete(&key);
            if send.message.persistent || send.plan.is_some() || !release.is_resumed {
                self.place(send, effects);
            } else {
                self.count_discard(DiscardReason::Failover, &send.message);
            }
        }
        self.hand_out_fresh(effects);
        self.outbox.urge();
        let begun = self.staging.releases.len() - others;
        if more || begun > 0 {
            release.batch = self.outbox.number();
            self.staging.releases.push_front(release);
            self.staging.releases.rotate_right(begun);
            return;
        }
        self.flow.free(Place::Release(release.staged.number));
        self.end_staging(release.staged);
        if let Some((connection, receipt)) = release.waiter {
            self.answer(connection, receipt, self.outbox.this_batch(), effects);
        }
    }

    /// A record that does not parse is corruption that the store's checksums missed. Skipping it would lose a
    /// message silently.
    fn parse_staged(&mut self, key: &[u8], value: Bytes) -> (u64, Prepared) {
        let index = parse_wide_pair(staged::SEND_KIND, key).ok();
        let send = Part::decode(value).ok();
        match (index, send.and_then(|part| self.restore_send(part).ok())) {
            (Some((_, index)), Some(send)) => (index, send),
            _ => panic!("the staged message under key {key:02x?} is damaged"),
        }
    }

    /// At startup: resumes committed transactions and deletes those that died with their master. Returns the
    /// ones in `prepared`, which belong to XA branches.
    pub(in crate::broker) fn restore_staged(
        &mut self,
        records: BTreeMap<u64, Record>,
        prepared: &BTreeSet<u64>,
    ) -> BTreeMap<u64, Staged> {
        let mut kept = BTreeMap::new();
        for (number, record) in records {
            self.staging.next = number + 1;
            // A total that cannot be represented is corrupt, and only feeds a limit.
            let bytes = record.bytes.min(u64::MAX / 4 - self.staging.bytes);
            self.staging.bytes += bytes;
            let staged = Staged {
                number,
                sends: record.sends,
                bytes,
                is_restored: true,
                is_fan_out: record.is_fan_out,
                ..Staged::default()
            };
            if record.is_committed {
                self.staging.releases.push_back(Release {
                    staged,
                    next: 0,
                    batch: 0,
                    is_resumed: true,
                    waiter: None,
                });
            } else if prepared.contains(&number) {
                kept.insert(number, staged);
            } else {
                self.discard_staged(Some(staged));
            }
        }
        // A fan-out precedes the rest of the transaction that began it.
        let releases = self.staging.releases.make_contiguous();
        releases.sort_by_key(|release| !release.staged.is_fan_out);
        kept
    }
}
