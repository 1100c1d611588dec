//! Connects the history of finished messages to sends, removals and the store.

use std::sync::Arc;

use bytes::Bytes;
use replicamq_proto::store::v1::{Message, Party};

use super::commit::read_log;
use super::{Broker, LoadFor};
use crate::api::address::Address;
use crate::api::admin::arrival_ms;
use crate::api::effect::{Effect, LoadRequest};
use crate::history::{Ending, Operator, Outline, Summary, Totals};
use crate::keyspace::history::DeletedBacklog;
use crate::keyspace::message::Log;
use crate::state::connection::{Connection, Source};
use crate::state::discard::{DiscardReason, Removal, RemovalReason};
use crate::state::entry::{Entry, Held};
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// A topic's body is stored once if the entries of its subscriptions would copy more than this.
const COPIED_BYTES_MAX: usize = 64 << 10;

fn party(connection: &Connection) -> Party {
    let peer = &connection.peer;
    let user = peer
        .principal
        .as_ref()
        .map(|it| &it.name)
        .or(peer.user.as_ref());
    Party {
        user: user.cloned().unwrap_or_default(),
        client_id: connection.client_id.clone().unwrap_or_default(),
        address: peer.address.map(|it| it.to_string()).unwrap_or_default(),
    }
}

/// The count in the cause with which ActiveMQ's Java client gives up on a message.
fn client_deliveries(failure: &str) -> Option<u32> {
    let (_, rest) = failure.split_once("Delivery[")?;
    rest.split_once(']')?.0.parse().ok()
}

/// Whether the messages are deleted because a client or an operator asks for it.
fn is_deletion(reason: RemovalReason) -> bool {
    matches!(
        reason,
        RemovalReason::Purged | RemovalReason::QueueDeleted | RemovalReason::DurableDeleted
    )
}

impl Broker {
    /// While this is set, history gives up its space, so that it is not the cause of a shortage that blocks producers.
    pub fn set_disk_low(&mut self, is_low: bool) {
        self.history.is_disk_low = is_low;
    }

    fn lacks_disk_for_history(&self) -> bool {
        self.history.is_disk_low || self.flow.disk_shortage.is_some()
    }

    pub fn history_outline(&self, address: Address<'_>) -> Outline {
        let policy = self.limits.policies.of(address);
        let mut outline = self
            .history
            .outline(&address.to_string(), &policy, self.now_ms);
        let target = self.named_target(address.kind, address.name);
        outline.exists = target.is_some();
        let is_session = target.is_some_and(|it| self.is_hidden(it));
        if is_session || !self.records_history() {
            outline.retention_ms = 0;
        }
        outline
    }

    pub fn history_totals(&self) -> Totals {
        self.history.totals(self.now_ms)
    }

    /// Up to `most` destinations with history, from behind the address `last`.
    pub fn history_summaries(&self, last: &str, most: usize) -> Vec<Summary> {
        self.history.summaries(last).take(most).collect()
    }

    #[inline]
    pub(super) fn records_history(&self) -> bool {
        self.history.is_enabled
    }

    /// Whether a policy makes the feed record all its finished messages.
    #[inline]
    pub(super) fn has_history(&self, key: Key<Feed>) -> bool {
        self.records_history()
            && self.feeds[key].policy.history_ms() > 0
            && self.may_have_history(key)
    }

    /// Whether the messages that leave the feed for this reason, in the current request, get entries.
    #[inline]
    pub(super) fn is_recorded(&self, key: Key<Feed>, reason: RemovalReason) -> bool {
        if self.history.operator.operation != 0 && is_deletion(reason) {
            self.obstacle_to_recording(key).is_none()
        } else {
            self.has_history(key)
        }
    }

    /// The reason why an operator's removal from the feed would get no entries.
    pub(super) fn obstacle_to_recording(&self, key: Key<Feed>) -> Option<&'static str> {
        // A replay cannot name a queue whose name is a pattern.
        let target = self.target_of(Source::Feed(key));
        if !self.may_have_history(key) || target.is_some_and(|it| self.address(it).is_wild()) {
            Some("the type of the destination, which has no history")
        } else if self.feeds[key].policy.retention_ms(true) == 0 {
            Some("the policy, which turns history off")
        } else {
            self.lacks_disk_for_history()
                .then_some("the lack of disk space")
        }
    }

    fn may_have_history(&self, key: Key<Feed>) -> bool {
        let feed = &self.feeds[key];
        !matches!(feed.owner, Owner::Shared(_))
            && !feed.is_mqtt()
            && self
                .target_of(Source::Feed(key))
                .is_some_and(|it| !self.is_temporary(it))
    }

    /// Applies to every send, because its message may later move to a destination with history.
    pub(super) fn prepare_for_history(
        &mut self,
        connection: Key<Connection>,
        target: Target,
        message: &mut Message,
    ) {
        message.sent_by = Some(party(&self.clients.connections[connection]).into());
        if let Target::Topic(key) = target
            && let topic = &self.topics[key]
            && topic.policy.history_ms() > 0
            && topic.policy.history_bodies
            && topic.durables.len().saturating_sub(1) * message.body.len() > COPIED_BYTES_MAX
        {
            self.detach_body(message);
        }
    }

    /// Notes on a message that an operator has taken it from the queue `key`.
    pub(super) fn note_relocation(&self, key: Key<Feed>, action: &str, message: &mut Message) {
        if !self.records_history() {
            return;
        }
        let arrived_ms = arrival_ms(message);
        let origin = message.origin.get_or_insert_default();
        if origin.action.is_empty() {
            origin.arrived_ms = arrived_ms;
        }
        action.clone_into(&mut origin.action);
        origin.user.clone_from(&self.history.operator.user);
        origin.source = self.address(Target::Queue(key)).to_string();
    }

    /// The feed must record this removal.
    pub(super) fn add_to_history(&mut self, key: Key<Feed>, entry: &Entry, removal: Removal) {
        let (destination, mut ending) = self.ending(key, removal);
        ending.deliveries = entry.deliveries;
        // An earlier master may or may not have delivered it, which counts as one delivery.
        let is_recovered =
            entry.held == Held::Stored && entry.sequence < self.feeds[key].backlog.recovered_below;
        let is_doubtful = is_recovered || entry.is_doubtful || entry.message.was_delivered;
        // ActiveMQ's clients redeliver by themselves after a rollback.
        let consumer = removal.by.map(|it| self.clients.subscriptions.get(it));
        let may_repeat = consumer.is_some_and(|it| it.is_none_or(|it| it.keeps_aborted));
        if let Some(counted) = client_deliveries(&ending.failure).filter(|_| may_repeat) {
            ending.deliveries = counted;
            ending.deliveries_min = is_doubtful.then(|| counted.saturating_sub(1));
        } else if is_doubtful || may_repeat {
            let delivered = entry.deliveries.saturating_sub(is_doubtful.into());
            ending.deliveries_min = Some(delivered.max(removal.by.is_some().into()));
        }
        let message = Arc::clone(&entry.message);
        self.history
            .append(&destination, &self.feeds[key].policy, message, ending);
        self.history.request_batch(&mut self.outbox.encoder);
    }

    /// Also returns the feed's destination.
    fn ending(&self, key: Key<Feed>, removal: Removal) -> (String, Ending) {
        let consumer = removal.by.and_then(|it| self.clients.subscriptions.get(it));
        let bridge = consumer.and_then(|it| self.network.streams.get(it.stream?));
        let is_requested = is_deletion(removal.reason)
            || matches!(
                removal.reason,
                RemovalReason::Acknowledged | RemovalReason::Moved
            );
        // The client whose command is running may have closed its consumer before the commit.
        let client = consumer
            .map(|it| it.connection)
            .or(self.quotas.creator.filter(|_| is_requested));
        let Operator {
            user, operation, ..
        } = &self.history.operator;
        let is_rejected = removal.cause == Some(DiscardReason::Rejected);
        let operator = ((is_requested || is_rejected) && !user.is_empty()).then(|| Party {
            user: user.clone(),
            ..Party::default()
        });
        let peer = bridge.map(|it| self.network.peers[it.peer].record.name.clone());
        let mut ending = Ending {
            outcome: removal.reason.name().to_owned(),
            time_ms: self.now_ms,
            by: client
                .and_then(|it| self.clients.connections.get(it))
                .map(party)
                .or(operator)
                .filter(|_| bridge.is_none()),
            to: removal
                .to
                .map(|it| self.address(it).to_string())
                .or(peer)
                .unwrap_or_default(),
            ..Ending::default()
        };
        if is_deletion(removal.reason) {
            ending.operation = *operation;
        }
        if removal.cause.is_some() || removal.reason == RemovalReason::Rejected {
            let cause = removal.cause.map_or("", RemovalReason::name);
            cause.clone_into(&mut ending.cause);
            ending.failure.clone_from(&self.history.failure);
        }
        if let Owner::Durable(durable) = &self.feeds[key].owner {
            let whole = durable
                .collection
                .map(|it| &self.durables.collections[it].record);
            ending
                .client_id
                .clone_from(whole.map_or(&durable.record.client_id, |it| &it.client_id));
            ending
                .subscription
                .clone_from(whole.map_or(&durable.record.name, |it| &it.name));
        }
        let target = self
            .target_of(Source::Feed(key))
            .expect("a feed has a destination");
        (self.address(target).to_string(), ending)
    }

    /// Keeps the messages of a feed that is about to be deleted, if that is recorded.
    pub(super) fn keep_backlog(&mut self, key: Key<Feed>, reason: RemovalReason) {
        if !self.is_recorded(key, reason) {
            return;
        }
        let (feed, removal) = (&self.feeds[key], Removal::new(reason));
        let mut volatile = feed.backlog.volatile_between(0, u64::MAX);
        volatile.extend(feed.failed.volatile_between(0, u64::MAX));
        let (destination, ending) = self.ending(key, removal);
        let mut backlog = DeletedBacklog {
            destination,
            ending,
            log: feed.number,
            from: feed.backlog.lowest(feed.next),
            to: feed.next,
            ..DeletedBacklog::default()
        };
        if let Owner::Durable(durable) = &feed.owner {
            let topic = &self.topics[durable.topic];
            (backlog.log, backlog.to) = (topic.number, topic.record.next_sequence);
            backlog.finished = durable.marks.bounds();
            let record = backlog.durable.insert(durable.record.clone());
            if let Some(selector) = &durable.selector {
                (record.selector, record.activemq_selector) =
                    (selector.as_str().to_owned(), selector.is_activemq());
            }
        }
        for entry in volatile {
            self.add_to_history(key, &entry, removal);
        }
        self.trim_history_of(&backlog.destination);
        if backlog.from < backlog.to {
            self.reserve_log(&backlog);
            let number = self.history.next_number();
            self.history
                .deleted
                .insert(number, backlog, &mut self.outbox.encoder);
            self.history.awaited = self.history.awaited.max(self.outbox.number());
        }
    }

    /// Keeps the number of the backlog's log from being reused.
    fn reserve_log(&mut self, backlog: &DeletedBacklog) {
        if let Log::Queue(number) = backlog.source() {
            self.numbers.queue = self.numbers.queue.max(number + 1);
        }
        if let Some(key) = self.topic_of_backlog(backlog) {
            self.topics[key].holders += 1;
        }
    }

    fn topic_of_backlog(&self, backlog: &DeletedBacklog) -> Option<Key<Topic>> {
        self.topics_by_name
            .get(backlog.destination.strip_prefix("/topic/")?)
    }

    pub(super) fn restore_history(&mut self) {
        self.history.is_enabled = self.limits.policies.has_history();
        self.history.space_max = self.limits.store_bytes_max;
        for backlog in self.history.deleted.iter().cloned().collect::<Vec<_>>() {
            self.reserve_log(&backlog);
            self.outbox.encoder.protect(backlog.source());
        }
    }

    /// Gives back the space that messages need.
    pub(super) fn history_tick(&mut self, effects: &mut Vec<Effect>) {
        self.shrink_history();
        self.continue_history(effects);
    }

    /// The part of the store that history may use once `freed` bytes of messages are gone.
    pub(super) fn history_space(&self, freed: u64) -> u64 {
        match self.limits.store_bytes_max {
            _ if self.lacks_disk_for_history() => 0,
            0 => u64::MAX,
            limit => limit.saturating_sub(self.stored_bytes().saturating_sub(freed)),
        }
    }

    fn shrink_history(&mut self) {
        let is_pin_void = self.flow.disk_shortage.is_some();
        let now_ms = if is_pin_void { u64::MAX } else { self.now_ms };
        let free = self.history_space(0);
        self.history.space_max = self.limits.store_bytes_max;
        self.history
            .shrink_to(free, now_ms, &mut self.outbox.encoder);
    }

    /// Applies the limits at once, so that the count after a deletion includes no entries that are about to go.
    fn trim_history_of(&mut self, destination: &str) {
        let (policies, encoder) = (&self.limits.policies, &mut self.outbox.encoder);
        self.history
            .trim_destination(destination, policies, self.now_ms, encoder);
    }

    /// Ends a step of a purge.
    pub(super) fn fit_history(&mut self, key: Key<Feed>) {
        if let Some(target) = self.target_of(Source::Feed(key)) {
            self.trim_history_of(&self.address(target).to_string());
            self.shrink_history();
        }
    }

    /// Starts the next background read, at the pace of commits.
    #[inline]
    pub(super) fn continue_history(&mut self, effects: &mut Vec<Effect>) {
        self.history.request_batch(&mut self.outbox.encoder);
        if !self.history.has_background_work() || self.history.awaited > self.outbox.committed() {
            return;
        }
        let backlog = self.history.deleted.iter().next();
        let range =
            backlog.map(|it| (it.source().key_bytes(it.from), it.source().key_bytes(it.to)));
        let purpose = LoadFor::History {
            is_index: range.is_none(),
        };
        let (from, to) = range.unwrap_or_else(|| self.history.sweep_range());
        self.history.awaited = u64::MAX;
        self.loads.last_token += 1;
        self.loads.pending.insert(self.loads.last_token, purpose);
        effects.push(Effect::Load(LoadRequest {
            token: self.loads.last_token,
            from,
            to,
            pairs_max: self.limits.sweep_page_messages,
            bytes_max: self.limits.sweep_page_bytes,
        }));
    }

    pub(super) fn history_loaded(
        &mut self,
        is_index: bool,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
        effects: &mut Vec<Effect>,
    ) {
        if is_index {
            self.history
                .sweep_page(&pairs, more, &mut self.outbox.encoder);
        } else {
            self.move_backlog_page(pairs, more);
        }
        self.outbox.urge();
        self.history.awaited = match self.outbox.everything() {
            Safe::Committed(batch) => batch,
            Safe::Now | Safe::Later => 0,
        };
        self.continue_history(effects);
    }

    fn move_backlog_page(&mut self, pairs: Vec<(Bytes, Bytes)>, more: bool) {
        let has_disk = !self.lacks_disk_for_history();
        let encoder = &mut self.outbox.encoder;
        let (number, mut backlog) = self
            .history
            .deleted
            .take_oldest(encoder)
            .expect("it was being read");
        let (log, destination) = (backlog.source(), backlog.destination.clone());
        let policy = Address::parse(&destination, usize::MAX)
            .map(|it| self.limits.policies.of(it))
            .ok()
            .filter(|it| has_disk && it.retention_ms(backlog.ending.is_removal()) > 0);
        // If history does not take the rest, it is deleted at once.
        let mut end = backlog.to;
        if let Some(policy) = policy {
            let mut page = read_log(log, pairs, &encoder.bodies);
            if let Some((sequence, ..)) = page.last().filter(|_| more) {
                end = sequence + 1;
            }
            end = backlog.retain_pending(&mut page).unwrap_or(end);
            for (.., message) in page {
                self.history.append(
                    &backlog.destination,
                    &policy,
                    Arc::new(message),
                    backlog.ending.clone(),
                );
            }
        }
        if let Log::Queue(_) = log {
            encoder.delete_range(&log.key(backlog.from), &log.key(end));
        }
        if end < backlog.to {
            backlog.from = end;
            self.history.deleted.insert(number, backlog, encoder);
        } else if let Some(key) = self.topic_of_backlog(&backlog) {
            // This repeats the deletions that the encoder has ignored.
            let topic = &mut self.topics[key];
            topic.holders = topic.holders.saturating_sub(1);
            if topic.record.trimmed > 0 {
                self.outbox
                    .encoder
                    .delete_range(&log.key(0), &log.key(topic.record.trimmed));
            }
            self.request_recount(key);
            self.outbox.touch_topic(key, &mut self.topics);
        }
        self.trim_history_of(&destination);
        self.shrink_history();
    }
}
