//! Stores a topic's recent messages for a new durable subscription or a new consumer queue that is retroactive.

use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::compatibility::Difference;
use crate::state::entry::cost;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::transaction::{Copied, Target};
use crate::util::slab::Key;

impl Broker {
    /// Does nothing unless the feed is a durable subscription whose number is at least `first_new`.
    pub(super) fn backfill_durable(&mut self, key: Key<Feed>, first_new: u32, is_requested: bool) {
        let Owner::Durable(durable) = &self.feeds[key].owner else {
            return;
        };
        if self.feeds[key].number < first_new {
            return;
        }
        let topic = durable.topic;
        let mut messages = self.backfill_of(topic, Target::Topic(topic), is_requested);
        messages.retain(|message| self.is_for(key, message));
        if !messages.is_empty() {
            self.publish_for_some(topic, &[key], messages);
        }
    }

    /// Copies the recent messages of the virtual topics that feed a queue.
    pub(super) fn backfill_queue(
        &mut self,
        key: Key<Feed>,
        is_requested: bool,
        effects: &mut Vec<Effect>,
    ) {
        let queue = Target::Queue(key);
        let has_nothing = self.memory.recovery == 0 && self.mqtt.retained.len() == 0;
        if has_nothing || self.is_temporary(queue) || self.is_hidden(queue) {
            return;
        }
        let names = self
            .limits
            .policies
            .feeding_topics(self.address(queue).name);
        let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
        let topics = names.iter().filter_map(|name| self.topic_to_recover(name));
        for topic in topics.collect::<Vec<_>>() {
            for message in self.backfill_of(topic, queue, is_requested) {
                let mut message = Arc::unwrap_or_clone(message);
                self.readdress(&mut message, queue);
                self.publish_to(None, Copied::new(queue, message), effects);
            }
        }
        self.hand_out_fresh(effects);
    }

    /// The newest messages that fit into the current batch, oldest first. A full `target` gets none.
    fn backfill_of(
        &mut self,
        key: Key<Topic>,
        target: Target,
        is_requested: bool,
    ) -> Vec<Arc<Message>> {
        let policy = &self.topics[key].policy;
        // As in ActiveMQ, the policy alone does not make a durable subscription retroactive.
        let is_retroactive = policy.always_retroactive && matches!(target, Target::Queue(_))
            || is_requested
                && self
                    .limits
                    .compatibility
                    .selects(Difference::RetroactiveDurable);
        if !is_retroactive {
            return Vec::new();
        }
        self.trim_recovery(key);
        let topic = &self.topics[key];
        let mut recent = topic.recovery.all();
        // These were routed before the subscription existed, and enter the recovery buffer only when committed.
        let uncommitted = topic.uncommitted.iter().map(|(_, publication)| publication);
        recent.extend(
            uncommitted
                .filter(|it| topic.policy.has_recovery() && !it.is_heard && !it.is_imported)
                .cloned(),
        );
        recent.splice(..0, self.retained_publication(key));
        recent.retain(|it| !(1..=self.now_ms).contains(&it.message.expires_ms));
        let mut bytes = self.outbox.encoder.bytes();
        let last_unfit = recent.iter().rposition(|it| {
            bytes += cost(it.encoded_bytes);
            self.check_together(bytes).is_err() || self.import_limit(target, &it.message).is_some()
        });
        let fitting = recent
            .into_iter()
            .skip(last_unfit.map_or(0, |index| index + 1));
        fitting.map(|it| it.message).collect()
    }
}
