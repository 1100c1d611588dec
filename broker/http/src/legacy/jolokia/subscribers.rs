//! Presents consumers, durable subscriptions and MQTT subscriptions as ActiveMQ's subscription beans.

use std::collections::{BTreeMap, BTreeSet};

use replicamq::host::{AdminError, AdminHandle};
use replicamq_core::Pattern;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::management::v1::{ConsumerStatistics, Counts, DurableStatistics};

use super::beans::Class;
use super::destinations;
use crate::legacy::lists;

/// With more connections than this, one call for all consumers is cheaper than a call for each connection.
const CONNECTION_CALLS_MAX: usize = 16;

/// A consumer, or a durable subscription with or without one.
#[derive(Debug)]
pub(super) struct Subscriber {
    /// For an inactive subscription, `connection` is 0 and the fields that only a consumer has are empty.
    pub(super) consumer: wire::ConsumerStatus,
    pub(super) durable: Option<wire::DurableStatus>,
    pub(super) statistics: ConsumerStatistics,
    /// The queue that holds the messages of an MQTT subscription.
    pub(super) mqtt_queue: Option<String>,
}

impl Subscriber {
    fn of_consumer(mut consumer: wire::ConsumerStatus) -> Self {
        let statistics = *consumer.statistics.take().unwrap_or_default();
        if statistics.is_temporary {
            consumer.kind.insert_str(0, "temp-");
        }
        Self {
            consumer,
            durable: None,
            statistics,
            mqtt_queue: None,
        }
    }

    /// A durable subscription, with its consumer if it has one.
    pub(super) fn of_durable(
        durable: wire::DurableStatus,
        consumer: Option<wire::ConsumerStatus>,
    ) -> Self {
        let mut subscriber = Self::of_consumer(wire::ConsumerStatus {
            client_id: durable.client_id.clone(),
            durable: durable.name.clone(),
            kind: "topic".to_owned(),
            name: lists::topic_names(&durable),
            selector: durable.selector.clone(),
            in_flight: durable.in_flight,
            dispatched: durable.dequeued + durable.in_flight,
            pending: durable.depth.saturating_sub(durable.in_flight),
            ..consumer.unwrap_or_default()
        });
        if let Some(own) = &durable.statistics {
            subscriber.statistics.counts = own.counts;
            subscriber.statistics.is_no_local = own.is_no_local;
        }
        subscriber.durable = Some(durable);
        subscriber
    }

    /// The subscriptions of a session share a queue, and all report its numbers.
    fn of_mqtt(
        session: &wire::MqttSession,
        subscription: &wire::MqttSubscription,
        queue: &wire::DestinationStatus,
        consumer: Option<wire::ConsumerStatus>,
    ) -> Self {
        let statistics = queue.statistics.as_ref().map(|own| DurableStatistics {
            counts: Some(Counts {
                enqueued: queue.enqueued,
                dispatched: own.dispatched,
                dequeued: queue.dequeued,
            }),
            cache: own.cache,
            is_no_local: subscription.is_no_local,
        });
        let durable = wire::DurableStatus {
            client_id: session.client_id.clone(),
            name: mqtt_name(subscription),
            topics: subscription.pattern.clone(),
            depth: queue.depth,
            in_flight: queue.in_flight,
            consumers: (session.connection != 0).into(),
            connection: session.connection,
            enqueued: queue.enqueued,
            dequeued: queue.dequeued,
            statistics: statistics.map(Box::new),
            ..Default::default()
        };
        let mut subscriber = Self::of_durable(durable, consumer);
        subscriber.mqtt_queue = Some(queue.name.clone());
        if !session.is_persistent {
            subscriber.durable = None;
            subscriber.consumer.id = std::mem::take(&mut subscriber.consumer.durable);
        }
        subscriber
    }

    pub(super) fn is_active(&self) -> bool {
        self.durable
            .as_ref()
            .is_none_or(|durable| durable.consumers > 0)
    }

    pub(super) fn class(&self) -> Class {
        match self.durable {
            Some(_) => Class::Durable,
            None if self.consumer.kind.ends_with("topic") => Class::TopicConsumer,
            None => Class::Consumer,
        }
    }

    pub(super) fn counts(&self) -> Counts {
        self.statistics.counts.unwrap_or_default()
    }

    /// Whether one of its names or wildcards covers this destination.
    pub(super) fn matches(&self, kind: &str, name: &str) -> bool {
        let covers = |own| Pattern::parse(own).is_ok_and(|pattern| pattern.matches(name));
        self.consumer.kind == kind && self.consumer.name.split(',').any(covers)
    }
}

/// ActiveMQ's name for the durable subscription of an MQTT filter.
pub(super) fn mqtt_name(subscription: &wire::MqttSubscription) -> String {
    let qos = match subscription.qos {
        0 => "AT_MOST_ONCE",
        1 => "AT_LEAST_ONCE",
        _ => "EXACTLY_ONCE",
    };
    format!("{qos}:{}", subscription.filter)
}

/// The subscribers of all destinations, or at least those of one. In that case only their names are complete.
pub(super) async fn list(
    admin: &AdminHandle,
    destination: Option<&wire::DestinationStatus>,
) -> Result<Vec<Subscriber>, AdminError> {
    let mut consumers = consumers(admin, destination).await?;
    let mut all = Vec::new();
    if destination.is_none_or(|one| one.kind == "topic") {
        let mut active: BTreeMap<_, _> = consumers
            .extract_if(.., |one| !one.durable.is_empty())
            .map(|one| ((one.connection, one.durable.clone()), one))
            .collect();
        for durable in lists::durables(admin, "").await? {
            let consumer = active.remove(&(durable.connection, durable.name.clone()));
            all.push(Subscriber::of_durable(durable, consumer));
        }
        let sessions = lists::mqtt_sessions(admin, "").await?;
        let queues = if destination.is_none() && !sessions.is_empty() {
            lists::managed(admin, "queue", "").await?
        } else {
            Vec::new()
        };
        all.extend(of_sessions(&sessions, &queues, &mut consumers));
    }
    Ok(consumers
        .into_iter()
        .map(Subscriber::of_consumer)
        .chain(all)
        .collect())
}

/// The subscriptions of persistent MQTT sessions, which are durable subscriptions in ActiveMQ.
pub(in crate::legacy) async fn mqtt_durables(
    admin: &AdminHandle,
) -> Result<Vec<wire::DurableStatus>, AdminError> {
    let mut sessions = lists::mqtt_sessions(admin, "").await?;
    sessions.retain(|one| one.is_persistent);
    if sessions.is_empty() {
        return Ok(Vec::new());
    }
    let queues = lists::managed(admin, "queue", "").await?;
    let all = of_sessions(&sessions, &queues, &mut Vec::new());
    Ok(all.into_iter().filter_map(|one| one.durable).collect())
}

/// Takes the sessions' consumers out of `consumers`.
fn of_sessions(
    sessions: &[wire::MqttSession],
    queues: &[wire::DestinationStatus],
    consumers: &mut Vec<wire::ConsumerStatus>,
) -> Vec<Subscriber> {
    let queues: BTreeMap<_, _> = queues.iter().map(|one| (&one.name, one)).collect();
    let connections: BTreeSet<_> = sessions.iter().map(|one| one.connection).collect();
    let consumers: BTreeMap<_, _> = consumers
        .extract_if(.., |one| connections.contains(&one.connection))
        .map(|one| ((one.connection, one.name.clone()), one))
        .collect();
    let (mut all, unknown) = (Vec::new(), wire::DestinationStatus::default());
    for session in sessions {
        for one in &session.subscriptions {
            let name = if one.queue.is_empty() {
                &session.queue
            } else {
                &one.queue
            };
            let queue = queues.get(name).copied().unwrap_or(&unknown);
            let consumer = consumers.get(&(session.connection, name.clone())).cloned();
            all.push(Subscriber::of_mqtt(session, one, queue, consumer));
        }
    }
    all
}

/// A list that is filtered by destination names each consumer after that destination. The bean of a consumer with a
/// wildcard is named after the wildcard, so the consumers of the connections found are listed again.
async fn consumers(
    admin: &AdminHandle,
    destination: Option<&wire::DestinationStatus>,
) -> Result<Vec<wire::ConsumerStatus>, AdminError> {
    let everywhere = wire::ListConsumersRequest::default;
    let Some(one) = destination.filter(|one| !destinations::is_temporary(&one.kind)) else {
        return lists::consumers(admin, everywhere()).await;
    };
    let (kind, name) = (one.kind.clone(), one.name.clone());
    let found = lists::consumers(
        admin,
        wire::ListConsumersRequest {
            kind,
            name,
            ..everywhere()
        },
    )
    .await?;
    let connections: BTreeSet<_> = found.iter().map(|one| one.connection).collect();
    if connections.len() > CONNECTION_CALLS_MAX {
        return lists::consumers(admin, everywhere()).await;
    }
    let mut all = Vec::new();
    for connection in connections {
        match lists::consumers(
            admin,
            wire::ListConsumersRequest {
                connection,
                ..everywhere()
            },
        )
        .await
        {
            Err(AdminError::NotFound(_)) => {}
            listed => all.extend(listed?),
        }
    }
    Ok(all)
}
