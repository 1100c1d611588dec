//! Returns a dead letter to the subscriptions or the queue in which it failed, and to nobody else.

use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::{Message, Recipient, RecipientKind};

use super::Homeless;
use crate::api::address::{Address, DestinationKind};
use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::selector::wants;
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::Feed;
use crate::state::topic::{Publication, Topic};
use crate::state::transaction::{Prepared, Target};
use crate::util::slab::Key;

/// The recorded recipients of a dead letter that still exist and want it.
pub(super) struct Return {
    pub(super) target: Target,
    durables: Vec<Key<Feed>>,
    shared: Vec<Key<Feed>>,
    plain: Vec<Key<Subscription>>,
}

impl Return {
    /// Takes the record of recipients out of a revived dead letter. `None` means that it is routed like a new message.
    pub(super) fn of(broker: &Broker, message: &mut Message) -> Result<Option<Self>, Homeless> {
        let origin = message.origin.as_mut();
        let recipients = origin.map(|it| std::mem::take(&mut it.failed_for));
        let recipients = recipients.unwrap_or_default();
        let Some(first) = recipients.first() else {
            return Ok(None);
        };
        let address = Address::parse(&message.destination, usize::MAX).map_err(|_| Homeless)?;
        if first.kind() == RecipientKind::Queue {
            return match broker.queues_by_name.get(&first.name) {
                Some(key) => Ok(Some(Self::to(Target::Queue(key)))),
                // An unused queue was deleted, and the send creates it again.
                None if address.kind == DestinationKind::Queue => Ok(None),
                None => Err(Homeless),
            };
        }
        let topic = broker.topics_by_name.get(address.name).ok_or(Homeless)?;
        let mut found = Self::to(Target::Topic(topic));
        for recipient in &recipients {
            found.add(broker, recipient, topic, message);
        }
        let is_empty =
            found.durables.is_empty() && found.shared.is_empty() && found.plain.is_empty();
        if is_empty {
            Err(Homeless)
        } else {
            Ok(Some(found))
        }
    }

    fn to(target: Target) -> Self {
        Self {
            target,
            durables: Vec::new(),
            shared: Vec::new(),
            plain: Vec::new(),
        }
    }

    fn add(
        &mut self,
        broker: &Broker,
        recipient: &Recipient,
        topic: Key<Topic>,
        message: &Message,
    ) {
        let is_on_topic =
            |key: &Key<Feed>| broker.target_of(Source::Feed(*key)) == Some(Target::Topic(topic));
        let (client_id, name) = (recipient.client_id.clone(), recipient.name.clone());
        match recipient.kind() {
            RecipientKind::Durable => {
                let feeds = if name.is_empty() {
                    broker.topics[topic].durables.iter().collect()
                } else {
                    let known = broker.durables.by_name.get(&(client_id, name));
                    known
                        .map(|it| broker.durable_feeds(*it))
                        .unwrap_or_default()
                };
                let feeds = feeds.into_iter().filter(is_on_topic);
                self.durables
                    .extend(feeds.filter(|it| broker.is_for(*it, message)));
            }
            RecipientKind::Shared => {
                let name = (Some(client_id).filter(|it| !it.is_empty()), name);
                let known = broker
                    .shared
                    .by_name
                    .get(&name)
                    .copied()
                    .filter(is_on_topic);
                self.shared
                    .extend(known.filter(|it| wants(broker.feeds[*it].owner.selector(), message)));
            }
            RecipientKind::Plain => {
                let is_same = |key: &Key<Subscription>| {
                    let connection =
                        &broker.clients.connections[broker.clients.subscriptions[*key].connection];
                    recipient.connection == 0
                        || (recipient.epoch, recipient.connection)
                            == (broker.epoch, connection.id.0)
                        || connection
                            .client_id
                            .as_ref()
                            .is_some_and(|it| *it == client_id)
                };
                let all = broker.topics[topic]
                    .subscribers
                    .iter()
                    .copied()
                    .filter(is_same);
                self.plain
                    .extend(all.filter(|it| broker.takes_copy(*it, topic, None, message)));
            }
            RecipientKind::Queue | RecipientKind::Unspecified => {}
        }
    }

    pub(super) fn deliver(self, broker: &mut Broker, message: Message, effects: &mut Vec<Effect>) {
        let Target::Topic(topic) = self.target else {
            broker.publish(Prepared::new(self.target, message), effects);
            return;
        };
        let message = Arc::new(message);
        if !self.durables.is_empty() {
            return broker.publish_for_some(topic, &self.durables, vec![message]);
        }
        let publication = Publication {
            topic,
            sequence: 0,
            from: None,
            encoded_bytes: message.encoded_len(),
            message,
            is_stored: false,
            batch: 0,
            is_heard: true,
            is_imported: false,
        };
        for key in self.plain {
            broker.give_copy(key, &publication, effects);
        }
        for key in self.shared {
            broker.offer_shared(key, &publication, effects);
        }
    }
}
