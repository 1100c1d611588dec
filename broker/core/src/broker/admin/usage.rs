//! Updates and resets the statistics of the management beans.

use crate::api::admin::{Failure, StatisticsOf};
use crate::api::ids::ConnectionId;
use crate::broker::Broker;
use crate::state::connection::flow::{Place, Waiting};
use crate::state::connection::{Source, Subscription};
use crate::state::network::destination::Destination;
use crate::state::transaction::Target;
use crate::state::usage::{Baseline, Usage, record};
use crate::util::slab::Key;

impl Broker {
    /// `None` if the destination has been deleted.
    pub(in crate::broker) fn usage_mut(&mut self, target: Target) -> Option<&mut Usage> {
        match target {
            Target::Queue(key) => Some(&mut self.feeds.get_mut(key)?.usage),
            Target::Topic(key) => Some(&mut self.topics.get_mut(key)?.usage),
        }
    }

    pub(in crate::broker) fn count_dispatch(&mut self, source: Source) {
        match source {
            Source::Feed(key) => self.feeds[key].usage.dispatched += 1,
            Source::Topic(_) => {}
            Source::Browse(_) | Source::Several => return,
        }
        if let Some(topic @ Target::Topic(_)) = self.target_of(source)
            && let Some(usage) = self.usage_mut(topic)
        {
            usage.dispatched += 1;
        }
    }

    pub(in crate::broker) fn count_consumed(&mut self, consumer: Key<Subscription>) {
        if let Some(consumer) = self.clients.subscriptions.get_mut(consumer) {
            consumer.usage.consumed += 1;
        }
    }

    pub(in crate::broker) fn count_forward(&mut self, to: &Destination) {
        let target = self.find_target(to.as_address(), to.is_temporary);
        if let Some(usage) = target.and_then(|target| self.usage_mut(target)) {
            usage.rare_mut().forwarded += 1;
        }
    }

    pub(in crate::broker) fn count_blocked_send(&mut self, target: Target) {
        if let Some(usage) = self.usage_mut(target) {
            usage.rare_mut().blocked_sends += 1;
        }
    }

    /// Ends a producer's wait for capacity, and records its duration.
    pub(in crate::broker) fn end_blocking(&mut self, waiting: &Waiting) {
        self.flow.leave(waiting);
        let waited_ms = self.now_ms.saturating_sub(waiting.since_ms);
        if waiting.turn.0 != Place::Batch
            && let Some(usage) = self.usage_mut(waiting.target)
        {
            record(&mut usage.rare_mut().blocked_ms, waited_ms);
        }
    }

    pub(super) fn reset_statistics(&mut self, of: StatisticsOf) -> Result<u64, Failure> {
        match of {
            StatisticsOf::Broker => self.traffic.usage.reset(Baseline {
                enqueued: self.traffic.enqueued,
                dequeued: self.traffic.dequeued,
                expired: 0,
            }),
            StatisticsOf::Destination(name) => self.reset_destination(self.managed(&name)?),
            StatisticsOf::Consumer { connection, id } => self.reset_consumer(connection, &id)?,
            StatisticsOf::Durable { client_id, name } => {
                let missing = Failure::NotFound(format!("durable subscription {name:?}"));
                let key = self.durables.by_name.get(&(client_id, name));
                for key in self.durable_feeds(*key.ok_or(missing)?) {
                    let baseline = self.durable_counters(key);
                    self.feeds[key].usage.reset(baseline);
                }
            }
        }
        Ok(1)
    }

    fn reset_destination(&mut self, target: Target) {
        let status = self.statuses(&[target]).remove(0);
        let baseline = Baseline {
            enqueued: status.enqueued,
            dequeued: status.dequeued,
            expired: self.counters_of(target).expired,
        };
        match target {
            Target::Queue(key) => {
                self.feeds[key].usage.reset(baseline);
                self.feeds[key].counters.reset_times();
            }
            Target::Topic(key) => {
                let topic = &mut self.topics[key];
                topic.usage.reset(baseline);
                topic.counters.reset_times();
                for feed in topic.feeds() {
                    self.feeds[feed].counters.reset_times();
                }
            }
        }
    }

    fn reset_consumer(&mut self, connection: ConnectionId, id: &str) -> Result<(), Failure> {
        let clients = &self.clients;
        let key = (clients.by_id.get(&connection).into_iter())
            .flat_map(|key| clients.connections[*key].subscriptions.values().copied())
            .find(|key| self.consumer_id(&clients.subscriptions[*key]) == id)
            .ok_or_else(|| Failure::NotFound(format!("consumer {id}")))?;
        let consumer = &mut self.clients.subscriptions[key];
        consumer.usage.consumed = 0;
        consumer.usage.enqueued_before = consumer.enqueued();
        consumer.usage.dispatched_before = consumer.dispatched;
        Ok(())
    }
}

impl Subscription {
    /// The messages that were assigned to this consumer.
    pub(super) fn enqueued(&self) -> u64 {
        self.dispatched + self.pending.len() as u64 + self.dropped
    }
}
