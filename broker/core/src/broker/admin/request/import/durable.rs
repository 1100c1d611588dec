//! Imports a backlog into one durable subscription.
//!
//! A topic stores each message once for all its subscriptions. Imported messages join that log, and the same batch
//! marks their range as finished in every other subscription of the topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::archive::v1 as wire;
use replicamq_proto::store::v1::Message;

use super::{Arrival, Written, unfit, unfit_message};
use crate::api::address::{Address, DestinationKind};
use crate::api::admin::{Destination, Failure};
use crate::broker::Broker;
use crate::broker::subscriptions::durable::Terms;
use crate::compatibility::Compatibility;
use crate::keyspace::durable;
use crate::selector::as_written;
use crate::state::entry::stored_cost;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::collection::{DurableKey, written};
use crate::state::topic::{Publication, Topic};
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// A topic, and the subscription's feed on it.
type Part = (Key<Topic>, Key<Feed>);

impl Broker {
    /// Writes all arrivals or none, as a transaction does.
    pub(super) fn import_to_durable(
        &mut self,
        target: &wire::Target,
        arrivals: Vec<Arrival>,
    ) -> Result<Written, Failure> {
        let subscription = self.ensure_durable(target)?;
        let count = arrivals.len();
        let mut parts: BTreeMap<Part, Vec<Arrival>> = BTreeMap::new();
        for arrival in arrivals {
            let message = &arrival.message;
            let (topic, feed) = self.part_for(subscription, message)?;
            if !self.is_for(feed, message) {
                let problem = "does not match the selector of the durable subscription, so it would never be delivered";
                return Err(unfit_message(message, problem).into());
            }
            if let Some(limit) = self.import_limit(Target::Topic(topic), message) {
                return Ok((0, Some(limit)));
            }
            parts.entry((topic, feed)).or_default().push(arrival);
        }
        for (part, arrivals) in parts {
            let numbered = arrivals
                .into_iter()
                .zip(self.topics[part.0].record.next_sequence..);
            let messages = numbered
                .map(|(arrival, sequence)| Arc::new(self.stored_form(arrival, part.1, sequence)))
                .collect();
            self.publish_for_some(part.0, &[part.1], messages);
        }
        Ok((count, None))
    }

    /// Finds or creates the subscription. It never replaces one, which would delete its messages.
    fn ensure_durable(&mut self, target: &wire::Target) -> Result<DurableKey, Failure> {
        let addresses = Address::parse_all(&target.topics, self.limits.name_bytes_max)?;
        if (addresses.iter()).any(|address| address.kind != DestinationKind::Topic) {
            let reason =
                "a durable subscription needs the address of a topic, such as /topic/prices";
            return Err(unfit(reason).into());
        }
        if target.client_id.is_empty() && !target.shared {
            return Err(
                unfit("a durable subscription needs a client id, unless it is shared").into(),
            );
        }
        let name = (target.client_id.clone(), target.name.clone());
        let Some(known) = self.durables.by_name.get(&name).copied() else {
            return self.create_imported(target, &addresses);
        };
        let is_same = self.durable_terms(known).is_some_and(|terms| {
            terms.destination == written(&addresses)
                && as_written(&terms.selector).trim() == as_written(&target.selector).trim()
                && (terms.no_local, terms.is_shared) == (target.no_local, target.shared)
        });
        is_same.then_some(known).ok_or_else(|| {
            Failure::Conflict(format!(
                "durable subscription {:?} of client id {:?} exists with another topic, selector or options: delete it first",
                target.name, target.client_id
            ))
        })
    }

    fn create_imported(
        &mut self,
        target: &wire::Target,
        addresses: &[Address<'_>],
    ) -> Result<DurableKey, Failure> {
        let dialect = if target.activemq_selector {
            Compatibility::ActiveMq
        } else {
            Compatibility::Native
        };
        let selector = self.selector_in(&target.selector, dialect)?;
        let terms = Terms {
            client_id: None,
            selector: selector.as_ref(),
            no_local: target.no_local,
            shared: target.shared,
        };
        self.make_way(None, &target.name, terms)?;
        let named = addresses.iter().filter(|address| !address.is_wild());
        let topics = named.map(|address| self.ensure_topic(address.name));
        let topics: Vec<Key<Topic>> = topics.collect::<Result<_, _>>()?;
        let name = (target.client_id.clone(), target.name.clone());
        if let ([_], &[topic]) = (addresses, &topics[..]) {
            let record = durable::Record {
                client_id: name.0,
                name: name.1,
                selector: terms.selector_text(),
                activemq_selector: terms.has_activemq_selector(),
                no_local: target.no_local,
                shared: target.shared,
                left_ms: self.now_ms,
                owner: target.owner.clone(),
                is_provisioned: target.is_provisioned,
                is_proxy: target.is_proxy,
                ..durable::Record::default()
            };
            let feed = self.make_durable(record, topic, (terms.selector, None));
            return Ok(DurableKey::ToOne(feed));
        }
        let key = self.make_collection(addresses, (name, None), terms)?;
        let record = &mut self.durables.collections[key].record;
        record.left_ms = self.now_ms;
        record.owner.clone_from(&target.owner);
        self.put_collection(key);
        Ok(DurableKey::ToSeveral(key))
    }

    fn ensure_topic(&mut self, name: &str) -> Result<Key<Topic>, Failure> {
        let (kind, name) = (DestinationKind::Topic, name.to_owned());
        match self.ensure(&Destination { kind, name })? {
            Target::Topic(key) => Ok(key),
            Target::Queue(_) => unreachable!("the destination is a topic"),
        }
    }

    /// A subscription to several topics gets each message on the topic that the message names.
    fn part_for(&mut self, subscription: DurableKey, message: &Message) -> Result<Part, Failure> {
        let collection = match subscription {
            DurableKey::ToSeveral(key) => key,
            DurableKey::ToOne(feed) => match &self.feeds[feed].owner {
                Owner::Durable(durable) => return Ok((durable.topic, feed)),
                Owner::Queue(_) | Owner::Shared(_) => unreachable!("it is a durable subscription"),
            },
        };
        let address = self.parse(&message.destination)?;
        let topic = match self.topics_by_name.get(address.name) {
            _ if address.kind != DestinationKind::Topic => None,
            None if !self.collectors(address.name).contains(&collection) => None,
            None | Some(_) => Some(self.ensure_topic(address.name)?),
        };
        let parts = &self.durables.collections[collection].parts;
        let part = topic.and_then(|topic| Some((topic, *parts.get(&topic)?)));
        let problem = "was sent to a destination that the durable subscription does not cover";
        part.ok_or_else(|| unfit_message(message, problem).into())
    }

    /// Stores at least one message for only these durable subscriptions of a topic.
    pub(in crate::broker) fn publish_for_some(
        &mut self,
        key: Key<Topic>,
        feeds: &[Key<Feed>],
        messages: Vec<Arc<Message>>,
    ) {
        let first = self.topics[key].record.next_sequence;
        let sequences = first..first + messages.len() as u64;
        let feeds: BTreeSet<_> = feeds.iter().collect();
        let all = self.topics[key].durables.iter();
        let others = all.filter(|other| !feeds.contains(other));
        for other in others.collect::<Vec<_>>() {
            self.mark(other, sequences.end - 1, &sequences);
        }
        for (sequence, message) in sequences.zip(messages) {
            let (topic, batch) = (&mut self.topics[key], self.outbox.number());
            topic.record.next_sequence += 1;
            topic.enqueued += 1;
            let encoded_bytes = message.encoded_len();
            topic.usage.note_size(stored_cost(&message, encoded_bytes));
            self.traffic.enqueued += 1;
            let publication = Publication {
                topic: key,
                sequence,
                from: None,
                encoded_bytes,
                message,
                is_stored: true,
                batch,
                // Later publications may overtake it only if they may overtake those before it.
                is_heard: (topic.uncommitted.back()).is_none_or(|(_, last)| last.is_heard),
                is_imported: true,
            };
            self.store(&publication);
            self.topics[key].uncommitted.push_back((batch, publication));
        }
    }
}
