//! The management beans that exist, under ActiveMQ's names, and the search for those that match a name.

use std::collections::{BTreeMap, BTreeSet};

use replicamq::host::{AdminError, AdminHandle};
use replicamq_proto::admin::v1 as wire;
use serde_json::{Value, json};

use super::bridges::{self, Bridge};
use super::failure::Failure;
use super::name::ObjectName;
use crate::legacy::lists;

pub(super) const DOMAIN: &str = "org.apache.activemq";

const SUBSCRIBER_KEYS: [&str; 4] = [
    "destinationType",
    "destinationName",
    "clientId",
    "consumerId",
];
const CONNECTION_KEYS: [&str; 3] = ["connectorName", "connectionViewType", "connectionName"];

/// With more connections than this, one call for all consumers is cheaper than a call for each connection.
const CONNECTION_CALLS_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Broker,
    Health,
    Scheduler,
    Connector,
    Connection,
    Queue,
    Topic,
    Consumer,
    Durable,
    NetworkBridge,
}

#[derive(Debug)]
pub(super) struct Bean {
    pub(super) name: ObjectName,
    pub(super) class: Class,
    pub(super) subject: Subject,
}

#[derive(Debug)]
pub(super) enum Subject {
    /// A bean that describes the whole broker.
    Broker,
    Destination(wire::DestinationStatus),
    Subscriber(Box<Subscriber>),
    Connection(wire::ConnectionStatus),
    Bridge(Box<Bridge>),
}

/// A consumer, or a durable subscription with or without one.
#[derive(Debug)]
pub(super) struct Subscriber {
    /// For an inactive subscription, `connection` is 0 and the fields that only a consumer has are empty.
    pub(super) consumer: wire::ConsumerStatus,
    pub(super) durable: Option<wire::DurableStatus>,
}

impl Subscriber {
    pub(super) fn is_active(&self) -> bool {
        self.durable
            .as_ref()
            .is_none_or(|durable| durable.consumers > 0)
    }

    /// A durable subscription, with its consumer if it has one.
    pub(super) fn of_durable(
        durable: wire::DurableStatus,
        consumer: Option<wire::ConsumerStatus>,
    ) -> Self {
        let consumer = wire::ConsumerStatus {
            client_id: durable.client_id.clone(),
            durable: durable.name.clone(),
            kind: "topic".to_owned(),
            name: lists::topic_names(&durable),
            selector: durable.selector.clone(),
            in_flight: durable.in_flight,
            dispatched: durable.dequeued + durable.in_flight,
            pending: durable.depth.saturating_sub(durable.in_flight),
            ..consumer.unwrap_or_default()
        };
        let durable = Some(durable);
        Self { consumer, durable }
    }
}

/// Builds the names of one broker's beans.
#[derive(Debug)]
pub(super) struct Names {
    broker: ObjectName,
    pub(super) connectors: Vec<(&'static str, String)>,
}

impl Names {
    pub(super) fn new(admin: &AdminHandle) -> Self {
        let broker = ObjectName::new(DOMAIN).with("type", "Broker");
        Self {
            broker: broker.with("brokerName", &admin.broker_name()),
            connectors: admin.connectors(),
        }
    }

    pub(super) fn below(&self, properties: &[(&str, &str)]) -> ObjectName {
        let add = |name: ObjectName, (key, value): &(&str, &str)| name.with(key, value);
        properties.iter().fold(self.broker.clone(), add)
    }

    pub(super) fn scheduler(&self) -> ObjectName {
        self.below(&[("service", "JobScheduler"), ("name", "JMS")])
    }

    fn of_kind(&self, kind: &str) -> ObjectName {
        self.below(&[(
            "destinationType",
            if kind == "queue" { "Queue" } else { "Topic" },
        )])
    }

    pub(super) fn destination(&self, kind: &str, name: &str) -> ObjectName {
        self.of_kind(kind).with("destinationName", name)
    }

    pub(super) fn subscriber(&self, subscriber: &Subscriber) -> ObjectName {
        let one = &subscriber.consumer;
        let id = match &subscriber.durable {
            Some(durable) => &format!("Durable({}:{})", durable.client_id, durable.name),
            None => &one.id,
        };
        let name = self
            .destination(&one.kind, &one.name)
            .with("endpoint", "Consumer");
        name.with("clientId", &one.client_id).with("consumerId", id)
    }

    fn connector(&self, name: &str) -> ObjectName {
        self.below(&[("connector", "clientConnectors"), ("connectorName", name)])
    }

    /// ActiveMQ registers a connection by its client id, if it has one, and by its address.
    pub(super) fn connection(
        &self,
        one: &wire::ConnectionStatus,
    ) -> impl Iterator<Item = ObjectName> {
        let connector = self.connector(self.connector_of(one));
        let views = [
            ("clientId", one.client_id.clone()),
            ("remoteAddress", remote_address(one)),
        ];
        views
            .into_iter()
            .filter(|(_, name)| !name.is_empty())
            .map(move |(view, name)| {
                connector
                    .clone()
                    .with("connectionViewType", view)
                    .with("connectionName", &name)
            })
    }

    /// A port accepts every protocol, so a connection may belong to another protocol's connector.
    fn connector_of<'a>(&self, one: &'a wire::ConnectionStatus) -> &'a str {
        let names = match &*one.transport {
            "tcp" => ["openwire", "stomp", "amqp", "mqtt"],
            "ssl" => ["ssl", "stomp+ssl", "amqp+ssl", "mqtt+ssl"],
            "" => return &one.protocol,
            transport => return transport,
        };
        let is_native = |name: &&str| name.trim_end_matches("+ssl") == one.protocol;
        let native = names.into_iter().find(is_native).unwrap_or(names[0]);
        let exists = |name: &&str| self.connectors.iter().any(|(own, _)| own == name);
        [native]
            .into_iter()
            .chain(names)
            .find(exists)
            .unwrap_or(native)
    }
}

pub(super) fn remote_address(one: &wire::ConnectionStatus) -> String {
    match (&*one.transport, &*one.address) {
        ("", _) | (_, "") => format!("vm://localhost#{}", one.id),
        ("ws" | "wss", address) => format!("{}://{address}", one.transport),
        (_, address) => format!("tcp://{address}"),
    }
}

/// The value of an attribute that refers to a bean.
pub(super) fn reference(name: &ObjectName) -> Value {
    json!({"objectName": name.canonical()})
}

/// The beans that match. It asks the broker only for the kinds of objects that can.
pub(super) async fn find(admin: &AdminHandle, pattern: &ObjectName) -> Result<Vec<Bean>, Failure> {
    let names = Names::new(admin);
    let mut found = Vec::new();
    let mut add = |name: ObjectName, class, subject| {
        if pattern.matches(&name) {
            found.push(Bean {
                name,
                class,
                subject,
            });
        }
    };
    add(names.below(&[]), Class::Broker, Subject::Broker);
    add(
        names.below(&[("service", "Health")]),
        Class::Health,
        Subject::Broker,
    );
    add(names.scheduler(), Class::Scheduler, Subject::Broker);
    for name in BTreeMap::from_iter(names.connectors.clone()).keys() {
        add(names.connector(name), Class::Connector, Subject::Broker);
    }
    for (kind, class) in [("queue", Class::Queue), ("topic", Class::Topic)] {
        if pattern.may_match(&names.of_kind(kind), &["destinationName"]) {
            for one in destinations(admin, kind, pattern.literal("destinationName")).await? {
                add(
                    names.destination(kind, &one.name),
                    class,
                    Subject::Destination(one),
                );
            }
        }
    }
    if pattern.may_match(&names.below(&[("endpoint", "Consumer")]), &SUBSCRIBER_KEYS) {
        for one in subscribers(admin, None).await? {
            let class = if one.durable.is_some() {
                Class::Durable
            } else {
                Class::Consumer
            };
            add(
                names.subscriber(&one),
                class,
                Subject::Subscriber(one.into()),
            );
        }
    }
    if pattern.may_match(
        &names.below(&[("connector", "clientConnectors")]),
        &CONNECTION_KEYS,
    ) {
        for one in lists::connections(admin).await? {
            for name in names.connection(&one) {
                add(name, Class::Connection, Subject::Connection(one.clone()));
            }
        }
    }
    for (name, one) in bridges::find(admin, &names, pattern).await? {
        add(name, Class::NetworkBridge, Subject::Bridge(one.into()));
    }
    Ok(found)
}

/// The bean of a name that is no pattern.
pub(super) async fn find_one(admin: &AdminHandle, name: &ObjectName) -> Result<Bean, Failure> {
    let mut found = if name.is_pattern() {
        Vec::new()
    } else {
        find(admin, name).await?
    };
    if found.len() > 1 {
        let message = format!(
            "{name} stands for several objects whose names differ in : , ' \" or _; use /api/v1"
        );
        return Err(Failure::invalid(message));
    }
    found
        .pop()
        .ok_or_else(|| Failure::no_bean(missing(admin, name)))
}

/// Explains the usual cause after a migration, where tools still use ActiveMQ's default name.
pub(super) fn missing(admin: &AdminHandle, name: &ObjectName) -> String {
    let own = Names::new(admin).broker;
    match name.literal("brokerName") {
        Some(_) if name.get("brokerName") != own.get("brokerName") => {
            format!("{name} (this broker is {own}: use that name, or set broker_name)")
        }
        _ => name.to_string(),
    }
}

/// The destinations whose encoded name may be `name`, or all of this kind.
async fn destinations(
    admin: &AdminHandle,
    kind: &str,
    name: Option<String>,
) -> Result<Vec<wire::DestinationStatus>, AdminError> {
    let Some(name) = name else {
        return lists::destinations(admin, kind, "").await;
    };
    let request = wire::DestinationRequest {
        kind: kind.to_owned(),
        name: name.clone(),
    };
    let ambiguous = ['_', '?', '=', '*'];
    match admin.get_destination(request).await {
        Ok(detail) => Ok(detail.status.into_iter().collect()),
        Err(AdminError::NotFound(_) | AdminError::Invalid(_)) if name.contains(ambiguous) => {
            let certain = name.split(ambiguous).max_by_key(|part| part.len());
            lists::destinations(admin, kind, certain.unwrap_or("")).await
        }
        Err(AdminError::NotFound(_) | AdminError::Invalid(_)) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// The subscribers of all destinations, or at least those of one.
pub(super) async fn subscribers(
    admin: &AdminHandle,
    destination: Option<&wire::DestinationStatus>,
) -> Result<Vec<Subscriber>, AdminError> {
    let durables = match destination {
        Some(one) if one.kind == "queue" => Vec::new(),
        _ => lists::durables(admin, "").await?,
    };
    let (mut all, mut of_durables) = (Vec::new(), BTreeMap::new());
    for consumer in consumers(admin, destination).await? {
        if consumer.durable.is_empty() {
            all.push(Subscriber {
                consumer,
                durable: None,
            });
        } else {
            of_durables.insert((consumer.connection, consumer.durable.clone()), consumer);
        }
    }
    all.extend(durables.into_iter().map(|durable| {
        let consumer = of_durables.remove(&(durable.connection, durable.name.clone()));
        Subscriber::of_durable(durable, consumer)
    }));
    Ok(all)
}

/// A list that is filtered by destination names each consumer after that destination. The bean of a consumer with a
/// wildcard is named after the wildcard, so the consumers of the connections found are listed again.
async fn consumers(
    admin: &AdminHandle,
    destination: Option<&wire::DestinationStatus>,
) -> Result<Vec<wire::ConsumerStatus>, AdminError> {
    let everywhere = wire::ListConsumersRequest::default;
    let Some(one) = destination else {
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
