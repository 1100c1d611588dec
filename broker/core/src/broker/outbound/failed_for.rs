//! Records on a dead letter whose copy it was, so that a retry does not repeat it for those who have finished it.

use replicamq_proto::store::v1::{Message, Recipient, RecipientKind};

use super::dead_letter::Cause;
use crate::broker::Broker;
use crate::broker::subscriptions::retention::Retained;
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::{Durable, Feed, Owner};
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// If a message expires for more durable subscriptions, its dead letter returns to all of them.
const NAMED_MAX: usize = 100;

/// A message that is becoming a dead letter.
pub(super) struct Failure<'a> {
    pub(super) source: Source,
    /// The consumer that rejected it.
    pub(super) consumer: Option<Key<Subscription>>,
    pub(super) sequence: u64,
    pub(super) message: &'a Message,
    pub(super) cause: &'a Cause,
}

impl Failure<'_> {
    /// Replaces the record of any earlier failure.
    pub(super) fn record_in(&self, letter: &mut Message, broker: &Broker) {
        let recipients = match self.source {
            Source::Feed(key) | Source::Browse(key) => self.of_feed(key, broker),
            Source::Topic(_) | Source::Several => vec![self.plain_subscriber(broker)],
        };
        if !recipients.is_empty() || letter.origin.is_some() {
            letter.origin.get_or_insert_default().failed_for = recipients;
        }
    }

    fn of_feed(&self, key: Key<Feed>, broker: &Broker) -> Vec<Recipient> {
        let feed = &broker.feeds[key];
        match &feed.owner {
            Owner::Queue(queue) if feed.is_mqtt() || broker.is_copied(Target::Queue(key)) => {
                vec![named(RecipientKind::Queue, "", &queue.record.name)]
            }
            Owner::Queue(_) => Vec::new(),
            Owner::Shared(shared) => {
                let (client_id, name) = &shared.name;
                let client_id = client_id.as_deref().unwrap_or_default();
                vec![named(RecipientKind::Shared, client_id, name)]
            }
            Owner::Durable(own) if *self.cause == Cause::Expired => {
                self.unfinished(key, own, broker)
            }
            Owner::Durable(own) => vec![durable(own, broker)],
        }
    }

    /// An expired message makes one dead letter for all durable subscriptions that have not finished it.
    fn unfinished(&self, key: Key<Feed>, own: &Durable, broker: &Broker) -> Vec<Recipient> {
        let retained = Retained {
            sequence: self.sequence,
            message: self.message,
            bytes: 0,
        };
        let all = broker.topics[own.topic].durables.iter();
        let waiting = all.filter(|it| *it == key || broker.feeds[*it].needs(retained));
        let waiting = waiting.filter_map(|it| match &broker.feeds[it].owner {
            Owner::Durable(one) => Some(durable(one, broker)),
            Owner::Queue(_) | Owner::Shared(_) => None,
        });
        let recipients: Vec<_> = waiting.take(NAMED_MAX + 1).collect();
        if recipients.len() > NAMED_MAX {
            return vec![named(RecipientKind::Durable, "", "")];
        }
        recipients
    }

    /// Without a consumer, the dead letter stands for all subscribers that missed the message.
    fn plain_subscriber(&self, broker: &Broker) -> Recipient {
        let clients = &broker.clients;
        let consumer = self.consumer.and_then(|it| clients.subscriptions.get(it));
        let Some(connection) = consumer.and_then(|it| clients.connections.get(it.connection))
        else {
            return named(RecipientKind::Plain, "", "");
        };
        let client_id = connection.client_id.as_deref().unwrap_or_default();
        Recipient {
            connection: connection.id.0,
            epoch: broker.epoch,
            ..named(RecipientKind::Plain, client_id, "")
        }
    }
}

fn durable(own: &Durable, broker: &Broker) -> Recipient {
    let whole = own
        .collection
        .map(|it| &broker.durables.collections[it].record);
    let own = (&own.record.client_id, &own.record.name);
    let (client_id, name) = whole.map_or(own, |it| (&it.client_id, &it.name));
    named(RecipientKind::Durable, client_id, name)
}

fn named(kind: RecipientKind, client_id: &str, name: &str) -> Recipient {
    Recipient {
        kind: kind.into(),
        client_id: client_id.to_owned(),
        name: name.to_owned(),
        ..Recipient::default()
    }
}
