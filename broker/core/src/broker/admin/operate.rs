//! Operators move, copy, retry and delete messages, and pause, resume and delete queues.
//!
//! A page at a time, each read of the store followed by one batch: a message is in one place or in the
//! other, whenever the master dies. What a consumer has stays with it. Only all messages of a queue at
//! once are deleted without being read, and only if history does not keep them.

mod retry;
mod unblock;

use std::sync::Arc;

use bytes::Bytes;
use replicamq_proto::store::v1::Message;

use super::request::answered;
use crate::api::address::DestinationKind;
use crate::api::admin::Response;
use crate::api::effect::{Effect, LoadRequest};
use crate::api::operation::{Action, Operation, Progress};
use crate::api::refusal::Refusal;
use crate::broker::commit::read;
use crate::broker::outbound::dead_letter::revived;
use crate::broker::outbound::parking::{self, WaitSearch};
use crate::broker::{Broker, LoadFor};
use crate::history::Operator;
use crate::keyspace::message::Log;
use crate::selector::{Redelivery, Selector, StringNumbers};
use crate::state::discard::{DiscardReason, Removal, RemovalReason};
use crate::state::entry::{Entry, Held};
use crate::state::outbox::Safe;
use crate::state::queue::backlog::Loaded;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::transaction::{Prepared, Target};
use crate::util::slab::Key;
use crate::util::work::WorkBudget;
use retry::Return;
use unblock::Unblock;

/// Operations at a time.
const OPERATIONS_MAX: usize = 16;

/// A queue of which consumers have more is read rather than deleted as a whole.
const PURGE_OPEN_MAX: usize = 10_000;

/// One that has been asked for and not answered.
#[derive(Debug)]
pub(in crate::broker) struct Operating {
    /// The token of its request.
    token: u64,
    operation: Operation,
    /// The queue, if it is about one.
    feed: Option<Key<Feed>>,
    selector: Option<Selector>,
    /// Set while it reads the waits of parked messages instead of the queue.
    search: Option<Box<WaitSearch>>,
    next: Next,
}

/// What an operation waits for.
#[derive(Debug, Clone, Copy)]
enum Next {
    /// The read with this token may be made once this batch is committed: before, it would show what
    /// is deleted.
    Read { token: u64, after: u64 },
    /// Its answer.
    Loaded { token: u64 },
    /// The batch that does it.
    Committed { batch: u64, progress: Progress },
}

impl Broker {
    /// Begins one step of an operation. [`Self::operate_on`] answers its request.
    pub(super) fn operate(
        &mut self,
        token: u64,
        operation: Operation,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        self.history.operator.clone_from(&operation.operator);
        let begun = self.begin_operation(token, operation, effects);
        self.history.operator = Operator::default();
        self.admin.operations.push(begun?);
        self.outbox.urge();
        self.operate_on(effects);
        Ok(())
    }

    fn begin_operation(
        &mut self,
        token: u64,
        mut operation: Operation,
        effects: &mut Vec<Effect>,
    ) -> Result<Operating, Refusal> {
        if self.admin.operations.len() >= OPERATIONS_MAX {
            return Err(Refusal::LimitReached {
                what: "the number of concurrent operations",
                limit: OPERATIONS_MAX as u64,
                cure: "wait for other operations to finish",
            });
        }
        if let Action::EndDurable { client_id } = &operation.action {
            let done = self.end_durable((client_id, &operation.queue), operation.dry_run)?;
            return Ok(Operating {
                next: self.done(Progress::complete(done)),
                operation,
                feed: None,
                token,
                selector: None,
                search: None,
            });
        }
        let selector = Selector::parse_in(
            &operation.selector,
            StringNumbers::Keep,
            self.limits.compatibility,
        );
        let selector = selector.map_err(Refusal::InvalidSelector)?;
        let feed = self.known_queue(&operation.queue)?;
        self.check_target(&operation, feed)?;
        operation.fix_range(
            u64::from(self.feeds[feed].number) + 1,
            self.feeds[feed].next,
        );
        let next = match operation.action {
            Action::Pause | Action::Resume if operation.dry_run => self.done(Progress::complete(0)),
            Action::Pause => self.pause(feed, true, effects),
            Action::Resume => self.pause(feed, false, effects),
            Action::Forget => {
                let done = self.delete_queue(feed, operation.dry_run)?;
                self.done(Progress::complete(done))
            }
            Action::Delete if operation.dry_run && operation.messages_max == 0 => {
                self.done(Progress::before(0, &operation))
            }
            Action::Delete if self.may_purge(feed, &operation) => {
                let progress = self.purge(feed);
                self.count_discards(DiscardReason::Purged, progress.done, Target::Queue(feed));
                self.done(progress)
            }
            Action::EndDurable { .. } => unreachable!("it is about no queue"),
            Action::Delete
            | Action::Move { .. }
            | Action::Copy { .. }
            | Action::Retry
            | Action::Unblock { .. } => {
                self.loads.last_token += 1;
                let token = self.loads.last_token;
                let committed = self.outbox.committed();
                // From now on the feed knows what is deleted while it is read.
                self.feeds[feed].gone.read_begins(token, committed);
                let after = self.feeds[feed].last_batch;
                Next::Read { token, after }
            }
        };
        Ok(Operating {
            operation,
            feed: Some(feed),
            token,
            selector,
            search: None,
            next,
        })
    }

    pub(in crate::broker) fn known_queue(&self, text: &str) -> Result<Key<Feed>, Refusal> {
        if let Some(name) = text.strip_prefix("temp-queue://")
            && let Some(Target::Queue(key)) = self.named_temporary(DestinationKind::Queue, name)
        {
            return Ok(key);
        }
        let address = self.parse_existing(text)?;
        let known = match address.kind {
            DestinationKind::Queue => self.queues_by_name.get(address.name),
            DestinationKind::Topic => {
                return Err(Refusal::WrongKind {
                    address: address.to_string(),
                    reason: "topics cannot be browsed or managed like queues; for the messages that a topic stores, see `replicamq durable list`",
                });
            }
        };
        known.ok_or_else(|| Refusal::QueueUnknown {
            address: address.to_string(),
        })
    }

    /// Where messages go, if all go to one place, must be another one.
    fn check_target(&mut self, operation: &Operation, from: Key<Feed>) -> Result<(), Refusal> {
        if operation.action == Action::Forget && self.is_temporary(Target::Queue(from)) {
            return Err(Refusal::WrongKind {
                address: operation.queue.clone(),
                reason: "a temporary queue ends with its connection",
            });
        }
        let (Action::Move { to } | Action::Copy { to }) = &operation.action else {
            return Ok(());
        };
        let address = self.parse(to)?;
        if operation.dry_run {
            return Ok(());
        }
        match self.target(address)? {
            Target::Queue(key) if key == from => Err(Refusal::WrongKind {
                address: address.to_string(),
                reason: "the source and the target are the same queue",
            }),
            Target::Queue(_) | Target::Topic(_) => Ok(()),
        }
    }

    /// It is done when everything so far is committed.
    fn done(&self, progress: Progress) -> Next {
        let batch = self.newest_batch();
        Next::Committed { batch, progress }
    }

    fn newest_batch(&self) -> u64 {
        match self.outbox.everything() {
            Safe::Committed(batch) => batch,
            Safe::Now | Safe::Later => 0,
        }
    }

    /// Operations go on, or are answered.
    pub(in crate::broker) fn operate_on(&mut self, effects: &mut Vec<Effect>) {
        let committed = self.outbox.committed();
        for mut operating in std::mem::take(&mut self.admin.operations) {
            match operating.next {
                Next::Read { token, after } if after <= committed => {
                    operating.next = Next::Loaded { token };
                    self.read_for(&operating, token, effects);
                }
                Next::Committed { batch, progress } if batch <= committed => {
                    effects.push(answered(operating.token, Ok(Response::Progress(progress))));
                    continue;
                }
                Next::Read { .. } | Next::Loaded { .. } | Next::Committed { .. } => {}
            }
            self.admin.operations.push(operating);
        }
    }

    fn read_for(&mut self, operating: &Operating, token: u64, effects: &mut Vec<Effect>) {
        let Operation { from, to, .. } = operating.operation;
        // One that is gone is answered like one that is empty.
        let feed = operating.feed.and_then(|feed| self.feeds.get(feed));
        let log = feed.map(|feed| feed.log);
        let log = log.unwrap_or(Log::Queue(u32::MAX));
        self.loads.pending.insert(token, LoadFor::Operation);
        if let Some(search) = &operating.search {
            return effects.push(search.read(token));
        }
        effects.push(Effect::Load(LoadRequest {
            token,
            from: log.key_bytes(from),
            to: log.key_bytes(to),
            pairs_max: self.limits.sweep_page_messages,
            bytes_max: self.limits.sweep_page_bytes,
        }));
    }

    /// The answer to an operation's read.
    pub(in crate::broker) fn operation_loaded(
        &mut self,
        token: u64,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
        effects: &mut Vec<Effect>,
    ) {
        let is_asked =
            |one: &Operating| matches!(one.next, Next::Loaded { token: asked } if asked == token);
        let Some(at) = self.admin.operations.iter().position(is_asked) else {
            return;
        };
        let mut operating = self.admin.operations.remove(at);
        let mut progress = Progress::complete(0);
        if let Some(key) = operating.feed.filter(|key| self.feeds.get(*key).is_some()) {
            if let Action::Unblock { .. } = operating.operation.action {
                return Unblock::new(self, key).loaded(operating, (token, pairs, more), effects);
            }
            let (page, end) = self.page_for((key, &operating.operation), (token, pairs, more));
            self.history
                .operator
                .clone_from(&operating.operation.operator);
            progress = self.work_on((key, &operating), page, end, effects);
            self.history.operator = Operator::default();
            self.serve_after_page(key, effects);
        }
        operating.next = self.done(progress);
        self.admin.operations.push(operating);
        self.outbox.urge();
    }

    /// Ends a read, and returns its messages and the position at which the page ends.
    fn page_for(
        &mut self,
        (key, operation): (Key<Feed>, &Operation),
        (token, pairs, more): (u64, Vec<(Bytes, Bytes)>, bool),
    ) -> (Vec<Entry>, u64) {
        let feed = &mut self.feeds[key];
        feed.recall_held(&mut self.memory);
        let loaded = read(feed, pairs, &self.outbox.encoder.bodies);
        let page = page(feed, operation, loaded, more);
        feed.gone.read_ends(token, self.outbox.committed());
        page
    }

    fn serve_after_page(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) {
        self.fit_history(key);
        // The operation may have removed ready messages, so the views have to read on.
        self.feeds[key].views.stir_all();
        self.dispatch(key, effects);
    }

    /// Does it to the messages of one page, which ends before `end`.
    fn work_on(
        &mut self,
        (key, operating): (Key<Feed>, &Operating),
        page: Vec<Entry>,
        end: u64,
        effects: &mut Vec<Effect>,
    ) -> Progress {
        let operation = &operating.operation;
        let mut progress = Progress::before(end, operation);
        // A purge that reads the queue only for history empties it like one that does not.
        let takes_expired = operation.action == Action::Delete
            && operating.selector.is_none()
            && operation.messages_max == u64::MAX
            && !operation.dry_run
            && self.is_recorded(key, RemovalReason::Purged);
        let budget = WorkBudget::default();
        for entry in page {
            if self.is_batch_full() || budget.is_used_up() {
                // One message may become many, and a selector may be slow.
                (progress.from, progress.is_done) = (entry.sequence, false);
                break;
            }
            if progress.done >= operation.messages_max {
                progress.is_done = true;
                break;
            }
            let redelivery = Redelivery {
                redelivered: entry.deliveries > 0,
                redeliveries: entry.deliveries,
            };
            let selector = operating.selector.as_ref();
            let is_meant =
                selector.is_none_or(|one| one.matches_message(&entry.message, redelivery));
            if !is_meant || (entry.is_expired(self.now_ms) && !takes_expired) {
                continue;
            }
            let stays = matches!(operation.action, Action::Copy { .. });
            let backlog = &self.feeds[key].backlog;
            if stays && backlog.is_withheld(entry.sequence) {
                // Nobody sees what a prepared transaction has.
                continue;
            }
            let is_waiting = self.feeds[key].is_waiting(entry.sequence);
            if !stays && backlog.is_open(entry.sequence) && !is_waiting {
                progress.in_flight += 1;
                continue;
            }
            let Ok(mut new) = self.replacement(key, operation, &entry.message) else {
                progress.homeless += 1;
                continue;
            };
            if let Some(Replacement::Routed(new)) = &mut new {
                self.keep_if_dead_letter(key, &entry.message, new);
            }
            progress.done += 1;
            if operation.dry_run {
                continue;
            }
            if !stays {
                let removal = new
                    .as_ref()
                    .map_or(Removal::new(DiscardReason::Purged), |new| {
                        Removal::new(RemovalReason::Moved).to(new.target())
                    });
                self.take_out(key, &entry, removal);
            }
            if let Some(new) = new {
                new.publish(self, effects);
            }
        }
        progress
    }

    /// What is published in place of a message, or beside it.
    fn replacement(
        &mut self,
        key: Key<Feed>,
        operation: &Operation,
        message: &Message,
    ) -> Result<Option<Replacement>, Homeless> {
        let mut message = match &operation.action {
            Action::Move { to } | Action::Copy { to } => {
                let mut message = message.clone();
                message.destination.clone_from(to);
                message
            }
            Action::Retry => {
                let team = operation.operator.team.as_ref();
                let is_allowed = |it: &Message| team.is_none_or(|own| own.has_all(&it.destination));
                revived(message).filter(is_allowed).ok_or(Homeless)?
            }
            Action::Delete
            | Action::Pause
            | Action::Resume
            | Action::Forget
            | Action::Unblock { .. }
            | Action::EndDurable { .. } => return Ok(None),
        };
        let returned = if matches!(operation.action, Action::Retry) {
            Return::of(self, &mut message)?
        } else {
            None
        };
        if operation.dry_run {
            return Ok(None);
        }
        let mut message = self.reissue(message);
        let action = match (&operation.action, operation.action == Action::Retry) {
            (Action::Copy { .. }, _) => "Copied",
            (_, true) => "Retried",
            (_, false) => "Moved",
        };
        self.note_relocation(key, action, &mut message);
        if let Some(returned) = returned {
            self.complete(&mut message);
            self.outbox.encoder.bodies.pin(&mut message);
            return Ok(Some(Replacement::Returned(returned, message)));
        }
        match self.direct(message) {
            Ok(Some(prepared)) if self.has_recipient(&prepared) => {
                Ok(Some(Replacement::Routed(prepared)))
            }
            Ok(_) | Err(_) => Err(Homeless),
        }
    }

    /// A message that nobody has leaves its queue.
    pub(super) fn take_out(&mut self, key: Key<Feed>, entry: &Entry, removal: Removal) {
        let was_delayed = self.end_wait(key, entry.sequence);
        let feed = &mut self.feeds[key];
        if !was_delayed
            && !parking::unpark(feed, entry.sequence, &mut self.outbox.encoder)
            && !feed.take_passed_over(entry.sequence, &mut self.memory)
        {
            feed.backlog.taken(entry.sequence, &mut self.memory);
            feed.views
                .taken(entry.sequence, &entry.message, &mut self.memory);
        }
        self.consume(key, entry, removal);
    }

    /// Returns false unless the message waits for its redelivery without being parked. It stays open.
    fn end_wait(&mut self, key: Key<Feed>, sequence: u64) -> bool {
        let due_ms = self.feeds[key].failed.end_wait(sequence);
        if let Some(due_ms) = due_ms {
            self.redeliveries.waits.remove(&(due_ms, key, sequence));
        }
        due_ms.is_some()
    }

    /// What waits for its redelivery is with nobody either, and does not come back.
    fn end_all_waits(&mut self, key: Key<Feed>) {
        let feed = &mut self.feeds[key];
        let (waiting, mut volatile, due) = feed.failed.end_waits();
        for (sequence, due_ms) in &waiting {
            self.redeliveries.waits.remove(&(*due_ms, key, *sequence));
        }
        let parked = std::mem::take(&mut feed.failed.parked);
        if !parked.is_empty() {
            parking::delete_records(feed.failures(), &mut self.outbox.encoder);
        }
        for sequence in waiting.into_keys().chain(due).chain(parked.iter()) {
            match volatile.remove(&sequence) {
                Some(entry) => feed.give_back(entry, &mut self.memory),
                None => feed.backlog.settle(sequence),
            }
        }
    }

    /// Consumers get nothing, or something again.
    fn pause(&mut self, key: Key<Feed>, is_paused: bool, effects: &mut Vec<Effect>) -> Next {
        let feed = &mut self.feeds[key];
        if let Owner::Queue(queue) = &mut feed.owner {
            queue.record.is_paused = is_paused;
        }
        if !self.is_temporary(Target::Queue(key)) {
            self.outbox.touch_feed(key, &mut self.feeds[key]);
        }
        if !is_paused {
            self.serve_all(key, effects);
        }
        self.done(Progress::complete(0))
    }

    fn may_purge(&self, key: Key<Feed>, operation: &Operation) -> bool {
        let feed = &self.feeds[key];
        let is_all = operation.selector.trim().is_empty()
            && operation.from == 0
            && operation.to >= feed.next
            && operation.messages_max >= feed.depth();
        // A purge writes the record of its queue, and a temporary queue has none.
        is_all
            && !self.is_temporary(Target::Queue(key))
            && !operation.dry_run
            && !self.is_recorded(key, RemovalReason::Purged)
            && feed.backlog.open().len() - feed.passed_over_count() <= PURGE_OPEN_MAX
    }

    /// Deletes all messages that nobody has, without a look at them.
    fn purge(&mut self, key: Key<Feed>) -> Progress {
        let feed = &mut self.feeds[key];
        let (before, first, next) = (feed.depth(), feed.backlog.lowest(feed.next), feed.next);
        self.feeds[key].recall_held(&mut self.memory);
        self.end_all_waits(key);
        let feed = &mut self.feeds[key];
        let passed_over = feed.recall_passed_over(&mut self.memory);
        feed.backlog.settle_all(&passed_over);
        let open: Vec<u64> = feed.backlog.open().iter().collect();
        let mut from = first;
        for kept in open.iter().copied().chain([next]) {
            if from < kept {
                let (from, to) = (feed.log.key(from), feed.log.key(kept));
                self.outbox.encoder.delete_range(&from, &to);
            }
            from = kept + 1;
        }
        let in_flight = open.len() as u64;
        let failed = feed.failed.known();
        let failed: Vec<u64> = failed
            .filter(|one| open.binary_search(one).is_err())
            .collect();
        feed.gone.purge(first..next, open, self.outbox.number());
        feed.views.purge(&mut self.memory);
        let purged = feed.backlog.purge(&mut self.memory);
        feed.volatile_bytes -= purged.bytes;
        if let Owner::Queue(queue) = &mut feed.owner {
            queue.volatile_depth -= purged.messages;
            let left = in_flight - queue.volatile_depth;
            self.flow
                .clear_queue((key, feed.number, &mut queue.record), left);
        }
        self.outbox.touch_feed(key, feed);
        if feed.ordered.is_some() {
            feed.restart_order(self.now_ms, &mut self.memory);
        }
        for sequence in failed {
            self.forget_failure(key, sequence);
        }
        Progress {
            done: before - self.feeds[key].depth(),
            in_flight,
            is_done: true,
            ..Progress::default()
        }
    }
}

/// A dead letter that does not tell where it was sent, or cannot go there.
struct Homeless;

/// The message that a move, a copy or a retry publishes.
enum Replacement {
    /// It is sent to its destination like a new message.
    Routed(Prepared),
    Returned(Return, Message),
}

impl Replacement {
    fn target(&self) -> Target {
        match self {
            Self::Routed(prepared) => prepared.target,
            Self::Returned(returned, _) => returned.target,
        }
    }

    fn publish(self, broker: &mut Broker, effects: &mut Vec<Effect>) {
        match self {
            Self::Routed(prepared) => _ = broker.publish(prepared, effects),
            Self::Returned(returned, message) => returned.deliver(broker, message, effects),
        }
    }
}

/// What a read found, with what is only in memory, and where the page ends.
fn page(feed: &Feed, operation: &Operation, loaded: Vec<Loaded>, more: bool) -> (Vec<Entry>, u64) {
    let last = loaded.last().map(|(sequence, ..)| *sequence + 1);
    let end = if more {
        last.expect("the store says there is more but gives nothing")
    } else {
        operation.to
    };
    let mut page = feed.backlog.browsable_volatile(operation.from, end);
    page.retain(|entry| !feed.failed.is_waiting(entry.sequence));
    page.extend(feed.failed.volatile_between(operation.from, end));
    let alive = loaded.into_iter().filter(|(sequence, _, message)| {
        !feed.gone.contains(*sequence) && !feed.is_lost(*sequence, message)
    });
    page.extend(alive.map(|(sequence, encoded_bytes, message)| {
        let mut entry = Entry::new(sequence, Arc::new(message), encoded_bytes, Held::Stored);
        (entry.deliveries, entry.failures) = feed.backlog.counts(sequence, &feed.failed);
        entry
    }));
    page.sort_unstable_by_key(|entry| entry.sequence);
    (page, end)
}
