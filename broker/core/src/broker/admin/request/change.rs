//! Administrative changes to destinations, durable subscriptions and connections. Each returns its count.

use crate::api::address::DestinationKind;
use crate::api::admin::{Destination, Failure};
use crate::api::command::Subscribe;
use crate::api::effect::Effect;
use crate::api::ids::{ConnectionId, SubscriptionId};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::subscriptions::durable::Terms;
use crate::keyspace::durable;
use crate::state::queue::feed::Owner;
use crate::state::topic::collection::DurableKey;
use crate::state::transaction::Target;

impl Broker {
    /// Creates a destination for an operator, who expects it to stay.
    pub(super) fn provision(&mut self, destination: &Destination) -> Result<u64, Failure> {
        let count = self.create_destination(destination)?;
        match self.existing(destination)? {
            Target::Queue(key) => {
                if let Owner::Queue(queue) = &mut self.feeds[key].owner {
                    queue.record.is_provisioned = true;
                }
            }
            Target::Topic(key) => self.topics[key].record.is_provisioned = true,
        }
        Ok(count)
    }

    pub(super) fn create_destination(&mut self, destination: &Destination) -> Result<u64, Failure> {
        let is_new = self.existing(destination).is_err();
        // The record lets an empty destination survive a failover.
        match self.ensure(destination)? {
            Target::Queue(key) => self.outbox.touch_feed(key, &mut self.feeds[key]),
            Target::Topic(key) => self.outbox.touch_topic(key, &mut self.topics),
        }
        Ok(is_new.into())
    }

    /// Finds or creates a destination. `create_destinations` restricts only clients.
    pub(in crate::broker) fn ensure(
        &mut self,
        destination: &Destination,
    ) -> Result<Target, Refusal> {
        let text = destination.to_string();
        let address = self.parse(&text)?;
        if self.existing(destination).is_err() {
            self.check_destinations()?;
            self.check_welcome(address)?;
            match address.kind {
                DestinationKind::Queue => _ = self.make_queue(address.name),
                DestinationKind::Topic => _ = self.make_topic(address.name),
            }
        }
        self.target(address)
    }

    pub(super) fn delete_destination(&mut self, destination: &Destination) -> Result<u64, Failure> {
        match self.existing(destination)? {
            Target::Queue(key) => Ok(self.delete_queue(key, false)?),
            Target::Topic(key) if self.delete_topic(key) => Ok(0),
            Target::Topic(_) if self.history.deleted.has(&destination.to_string()) => {
                Err(Failure::Conflict(format!(
                    "the messages of a deleted subscription to {destination} are still moving into history: repeat the deletion in a moment"
                )))
            }
            Target::Topic(_) => Err(Failure::Conflict(format!(
                "{destination} has subscribers, durable subscriptions or open transactions: close or delete them first"
            ))),
        }
    }

    pub(super) fn delete_retained_of(&mut self, topic: &str) -> Result<u64, Failure> {
        let missing = || Failure::NotFound(format!("a retained message of {topic:?}"));
        self.delete_retained(topic).then_some(1).ok_or_else(missing)
    }

    pub(in crate::broker) fn close_connection(
        &mut self,
        connection: ConnectionId,
        effects: &mut Vec<Effect>,
    ) -> Result<u64, Failure> {
        let known = self.clients.by_id.get(&connection).copied();
        let key = known.ok_or_else(|| Failure::NotFound(format!("connection {}", connection.0)))?;
        self.disconnect(key, effects);
        effects.push(Effect::Replaced { connection });
        Ok(1)
    }

    /// Unlike a subscribing client, it never replaces a subscription, which would delete its messages.
    pub(super) fn create_durable(
        &mut self,
        key: (String, String),
        topic: String,
        selector: String,
    ) -> Result<u64, Failure> {
        self.check_name("the length of a client id", &key.0)?;
        self.check_name("the length of a durable subscription's name", &key.1)?;
        let kind = DestinationKind::Topic;
        let topic = Destination { kind, name: topic };
        let selector = self.selector(&Subscribe {
            durable: Some(key.1.clone()),
            selector: Some(selector),
            ..Subscribe::plain(SubscriptionId(0), "")
        })?;
        let terms = Terms {
            client_id: None,
            selector: selector.as_ref(),
            no_local: false,
            shared: false,
        };
        match (self.durables.by_name.get(&key), self.existing(&topic)) {
            (None, _) => {}
            (Some(DurableKey::ToOne(feed)), Ok(Target::Topic(topic)))
                if self.is_same(*feed, topic, terms) =>
            {
                return Ok(0);
            }
            (Some(_), _) => {
                return Err(Failure::Conflict(format!(
                    "durable subscription {:?} of client id {:?} exists with another topic or selector: delete it first, or choose another name",
                    key.1, key.0
                )));
            }
        }
        self.make_way(None, &key.1, terms)?;
        let Target::Topic(topic) = self.ensure(&topic)? else {
            unreachable!("the destination is a topic")
        };
        let record = durable::Record {
            client_id: key.0,
            name: key.1,
            selector: terms.selector_text(),
            activemq_selector: terms.has_activemq_selector(),
            left_ms: self.now_ms,
            is_provisioned: true,
            ..durable::Record::default()
        };
        self.make_durable(record, topic, (terms.selector, None));
        Ok(1)
    }
}
