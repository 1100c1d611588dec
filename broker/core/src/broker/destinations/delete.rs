//! Clients and operators make destinations, and delete them with all that is in them, before use and time
//! do it.

use crate::api::address::DestinationKind;
use crate::api::audit::ClientAction;
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::access::url;
use crate::broker::destinations::temporary::Written;
use crate::state::connection::Connection;
use crate::state::discard::DiscardReason;
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    pub(in crate::broker) fn create(
        &mut self,
        connection: Key<Connection>,
        address: &str,
    ) -> Result<Safe, Refusal> {
        if let Some(name) = Written::parse(address) {
            self.create_temporary(connection, name)?;
            return Ok(Safe::Now);
        }
        let address = self.parse(address)?;
        Ok(match address.kind {
            DestinationKind::Queue => {
                let queue = self.queue(address.name)?;
                self.safe_queue(queue)
            }
            DestinationKind::Topic => {
                self.topic(address.name)?;
                Safe::Now
            }
        })
    }

    pub(in crate::broker) fn delete(
        &mut self,
        connection: Key<Connection>,
        text: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        if let Some(name) = Written::parse(text) {
            self.delete_temporary(connection, name, effects)?;
            return Ok(Safe::Now);
        }
        let address = self.parse_existing(text)?;
        self.check_deletable(address)?;
        let deleted = match address.kind {
            DestinationKind::Queue => {
                let known = self.queues_by_name.get(address.name);
                known.map(|queue| self.delete_queue(queue, false).ok())
            }
            DestinationKind::Topic => {
                let known = self.topics_by_name.get(address.name);
                known.map(|topic| self.delete_topic(topic).then_some(0))
            }
        };
        if let Some(messages) = deleted {
            let messages = messages.ok_or_else(|| Refusal::DestinationInUse {
                address: address.to_string(),
            })?;
            let actor = self.actor(connection);
            effects.push(actor.deleted(ClientAction::Delete, url(address), messages));
        }
        Ok(self.outbox.everything())
    }

    /// Deletes a queue that nobody uses, and says how many messages were in it. `dry_run`: only says it.
    pub(in crate::broker) fn delete_queue(
        &mut self,
        key: Key<Feed>,
        dry_run: bool,
    ) -> Result<u64, Refusal> {
        let feed = &self.feeds[key];
        if feed.is_mqtt() && self.is_held(key) {
            return Err(Refusal::WrongKind {
                address: self.address(Target::Queue(key)).to_string(),
                reason: "it belongs to an MQTT session; purge it, or use `replicamq mqtt delete-session`",
            });
        }
        if feed.in_flight > 0 || self.is_held(key) {
            return Err(Refusal::QueueInUse);
        }
        let depth = feed.depth();
        if dry_run {
            return Ok(depth);
        }
        let reason = if feed.is_mqtt() {
            DiscardReason::SessionEnded
        } else {
            DiscardReason::QueueDeleted
        };
        self.count_discards(reason, depth, Target::Queue(key));
        // What waits for them is in the queue again, and goes with it.
        self.end_forwarding(Target::Queue(key));
        self.dismiss_members(key);
        self.feeds[key].recall_passed_over(&mut self.memory);
        self.keep_backlog(key, reason);
        let feed = &self.feeds[key];
        let (log, first) = (feed.log, feed.backlog.lowest(feed.next));
        if first < feed.next {
            let (from, to) = (log.key(first), log.key(feed.next));
            self.outbox.encoder.delete_range(&from, &to);
        }
        if let Some(token) = feed.backlog.loading() {
            self.loads.pending.remove(&token);
        }
        feed.backlog.drop_from(&mut self.memory);
        let feed = &mut self.feeds[key];
        if let Owner::Queue(queue) = &mut feed.owner {
            self.flow
                .clear_queue((key, feed.number, &mut queue.record), 0);
        }
        self.forget_queue(key);
        Ok(depth)
    }

    /// Deletes a topic, unless somebody uses it.
    pub(in crate::broker) fn delete_topic(&mut self, key: Key<Topic>) -> bool {
        let topic = &self.topics[key];
        if topic.holders > 0 || !topic.shared.is_empty() || !self.is_done_with(key) {
            return false;
        }
        self.topics[key].recovery.drop_from(&mut self.memory);
        self.forget_topic(key);
        true
    }
}
