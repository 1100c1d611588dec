//! What operators see of durable subscriptions, and how they end one that nobody reads any more.

use std::ops::Bound::{Excluded, Unbounded};

use crate::api::address::{Address, DestinationKind};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::selector::as_written;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::collection::DurableKey;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// This much is reported even if the store has no limit, or a far higher one.
const ABANDONED_BYTES: u64 = 1 << 30;

/// The abandoned subscriptions that are named.
const ABANDONED_MAX: usize = 5;

/// One durable subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurableStatus {
    /// Whose it is; empty if it is shared by whoever knows its name.
    pub client_id: String,
    /// Its name there.
    pub name: String,
    /// What it is to, with commas between several.
    pub topics: String,
    /// Which messages it wants; empty: all.
    pub selector: String,
    /// So many messages wait for it at most.
    pub depth: u64,
    /// Who reads it now.
    pub consumers: u32,
    /// When the last one left, in Unix time; 0 if one is there, or if its master died then.
    pub left_ms: u64,
}

impl Broker {
    /// Durable subscriptions by client id and name, from behind one of them on, so many at most.
    pub fn durables_after(&self, last: Option<&DurableStatus>, most: usize) -> Vec<DurableStatus> {
        let behind = last.map_or(Unbounded, |last| {
            Excluded((last.client_id.clone(), last.name.clone()))
        });
        let known = self.durables.by_name.range((behind, Unbounded));
        known
            .take(most)
            .map(|(_, key)| self.durable_status(*key))
            .collect()
    }

    /// The durable subscription with this client id and name.
    pub fn durable_by_name(&self, name: &(String, String)) -> Option<DurableStatus> {
        Some(self.durable_status(*self.durables.by_name.get(name)?))
    }

    fn durable_status(&self, key: DurableKey) -> DurableStatus {
        match key {
            DurableKey::ToOne(key) => {
                let feed = &self.feeds[key];
                let Owner::Durable(durable) = &feed.owner else {
                    unreachable!("durable subscriptions have a map of their own")
                };
                let topic = Address {
                    kind: DestinationKind::Topic,
                    name: &self.topics[durable.topic].record.name,
                };
                DurableStatus {
                    client_id: durable.record.client_id.clone(),
                    name: durable.record.name.clone(),
                    topics: topic.to_string(),
                    selector: as_written(&durable.record.selector).to_owned(),
                    depth: self.depth_of(key),
                    consumers: super::count(feed.consumers.len()),
                    left_ms: durable.record.left_ms,
                }
            }
            DurableKey::ToSeveral(key) => {
                let collection = &self.durables.collections[key];
                let record = &collection.record;
                DurableStatus {
                    client_id: record.client_id.clone(),
                    name: record.name.clone(),
                    topics: record.topics.clone(),
                    selector: as_written(&record.selector).to_owned(),
                    depth: collection
                        .parts
                        .values()
                        .map(|key| self.depth_of(*key))
                        .sum(),
                    consumers: super::count(collection.consumers.len()),
                    left_ms: record.left_ms,
                }
            }
        }
    }

    /// Some offline subscriptions that nobody has resumed, each of which keeps a quarter of what its topic may store.
    pub fn abandoned_durables(&self) -> Vec<DurableStatus> {
        let is_abandoned = |key: &Key<Feed>| {
            let feed = &self.feeds[*key];
            let Owner::Durable(durable) = &feed.owner else {
                return false;
            };
            let topic = &self.topics[durable.topic].record;
            let much = match self.effective_bytes_max(Target::Topic(durable.topic)) / 4 {
                0 => ABANDONED_BYTES,
                quarter => quarter.min(ABANDONED_BYTES),
            };
            let messages = topic
                .messages
                .unwrap_or(topic.next_sequence - topic.trimmed);
            !feed.was_resumed
                && topic.bytes >= much
                && (topic.bytes / messages.max(1)).saturating_mul(self.depth_of(*key)) >= much
        };
        let all = self.durables.by_name.values().copied();
        all.filter(|key| !self.is_in_use(*key) && self.durable_feeds(*key).iter().any(is_abandoned))
            .take(ABANDONED_MAX)
            .map(|key| self.durable_status(key))
            .collect()
    }

    pub(in crate::broker) fn depth_of(&self, key: Key<Feed>) -> u64 {
        let feed = &self.feeds[key];
        let Owner::Durable(durable) = &feed.owner else {
            return 0;
        };
        let topic = &self.topics[durable.topic].record;
        if let (Some(_), Some(pending)) = (topic.messages, durable.record.pending)
            && durable.is_selective()
        {
            return pending + durable.volatile_depth;
        }
        let lowest = self.topics[durable.topic].lowest_of(key, feed);
        (topic.next_sequence - lowest).saturating_sub(durable.marks.count_from(lowest))
    }

    /// How many messages waited for one that nobody reads, and go with it.
    pub(in crate::broker) fn end_durable(
        &mut self,
        (client_id, name): (&str, &str),
        dry_run: bool,
    ) -> Result<u64, Refusal> {
        let key = (client_id.to_owned(), name.to_owned());
        let name = || name.to_owned();
        let known = self.durables.by_name.get(&key).copied();
        let known = known.ok_or_else(|| Refusal::DurableUnknown { name: name() })?;
        if self.is_in_use(known) {
            return Err(Refusal::DurableInUse { name: name() });
        }
        let depth = self.durable_status(known).depth;
        if !dry_run {
            self.remove_named(known);
        }
        Ok(depth)
    }
}
