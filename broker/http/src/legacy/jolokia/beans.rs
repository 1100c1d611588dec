//! The management beans that exist, under ActiveMQ's names, and the search for those that match a name.

use std::collections::BTreeMap;

use replicamq::host::{AdminError, AdminHandle, budget};
use replicamq_core::Difference;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::management::v1::Cache;
use serde_json::{Value, json};

use super::bridges::{self, Bridge};
use super::destinations::{self, KINDS};
use super::failure::Failure;
use super::name::ObjectName;
use super::request::Options;
use super::subscribers::{self, Subscriber};
use crate::legacy::lists;

pub(super) const DOMAIN: &str = "org.apache.activemq";

/// A request that finds more beans reserves memory for its response.
const SMALL_BEANS_MAX: usize = 500;

/// The bean of a subscriber, producer or connection takes more memory than the broker needs for the object itself.
const CLIENT_BEANS_MAX: usize = 50_000;

const SUBSCRIBER_KEYS: [&str; 4] = [
    "destinationType",
    "destinationName",
    "clientId",
    "consumerId",
];
const CONNECTION_KEYS: [&str; 3] = ["connectorName", "connectionViewType", "connectionName"];
const PRODUCER_KEYS: [&str; 4] = [
    "destinationType",
    "destinationName",
    "clientId",
    "producerId",
];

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
    TopicConsumer,
    Producer,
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
    Producer(wire::ProducerStatus),
    Connector(&'static str),
    Connection(wire::ConnectionStatus),
    Bridge(Box<Bridge>),
}

impl Bean {
    /// `None` for a bean that has no messages of its own.
    pub(super) fn cache(&self) -> Option<Cache> {
        match &self.subject {
            Subject::Destination(one) => one.statistics.as_ref()?.cache,
            Subject::Subscriber(one) => one.durable.as_ref()?.statistics.as_ref()?.cache,
            _ => None,
        }
    }

    /// The messages that wait for delivery.
    pub(super) fn pending(&self) -> u64 {
        match &self.subject {
            Subject::Destination(one) => one.depth.saturating_sub(one.in_flight),
            Subject::Subscriber(one) => one.consumer.pending,
            _ => 0,
        }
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
        let mut connectors = admin.connectors();
        if admin
            .config()
            .compatibility
            .selects(Difference::JolokiaConnectors)
        {
            for (name, url) in &mut connectors {
                *url = activemq_url(name, url);
            }
        }
        Self {
            broker: broker.with("brokerName", &admin.broker_name()),
            connectors,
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
        let known = KINDS.iter().find(|known| known.0 == kind);
        self.below(&[("destinationType", known.map_or(kind, |known| known.1))])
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

    pub(super) fn producer(&self, one: &wire::ProducerStatus) -> ObjectName {
        let name = match &*one.kind {
            "" => self.below(&[("endpoint", "dynamicProducer")]),
            kind => self
                .destination(kind, &one.name)
                .with("endpoint", "Producer"),
        };
        name.with("clientId", &one.client_id)
            .with("producerId", &one.id)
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
    pub(super) fn connector_of<'a>(&self, one: &'a wire::ConnectionStatus) -> &'a str {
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

/// In ActiveMQ, the scheme names the protocol of a connector.
pub(super) fn activemq_url(connector: &str, url: &str) -> String {
    match url.split_once(':') {
        Some(("tcp" | "ssl", address)) if connector != "openwire" => {
            format!("{connector}:{address}")
        }
        _ => url.to_owned(),
    }
}

/// The beans that match.
pub(super) async fn find(admin: &AdminHandle, pattern: &ObjectName) -> Result<Vec<Bean>, Failure> {
    let (mut found, mut of_clients) = (Vec::new(), 0);
    let keep = |bean: Bean| {
        of_clients += usize::from(!matches!(bean.subject, Subject::Destination(_)));
        if of_clients <= CLIENT_BEANS_MAX {
            found.push(bean);
        }
    };
    visit(admin, pattern, keep).await?;
    if of_clients > CLIENT_BEANS_MAX {
        return Err(Failure::invalid(format!(
            "{pattern} matches more than {CLIENT_BEANS_MAX} MBeans besides queues and topics: narrow the pattern"
        )));
    }
    Ok(found)
}

/// The names of the beans that match, with their classes.
pub(super) async fn find_names(
    admin: &AdminHandle,
    pattern: &ObjectName,
    options: &Options,
) -> Result<Vec<(String, Class)>, Failure> {
    let mut found = Vec::new();
    let keep = |bean: Bean| found.push((options.spell(&bean.name), bean.class));
    visit(admin, pattern, keep).await?;
    Ok(found)
}

/// It asks the broker only for the kinds of objects that can match.
async fn visit(
    admin: &AdminHandle,
    pattern: &ObjectName,
    mut keep: impl FnMut(Bean),
) -> Result<(), Failure> {
    let names = Names::new(admin);
    let mut count = 0;
    let mut add = |name: ObjectName, class, subject| {
        if pattern.matches(&name) {
            count += 1;
            keep(Bean {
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
        add(
            names.connector(name),
            Class::Connector,
            Subject::Connector(name),
        );
    }
    for (kind, _, class) in KINDS {
        if pattern.may_match(&names.of_kind(kind), &["destinationName"]) {
            let all = match pattern.literal("destinationName") {
                Some(name) => destinations::named(admin, kind, name).await?,
                None => destinations::list(admin, kind, "").await?,
            };
            for one in all {
                add(
                    names.destination(kind, &one.name),
                    class,
                    Subject::Destination(one),
                );
            }
        }
    }
    if pattern.may_match(&names.below(&[("endpoint", "Consumer")]), &SUBSCRIBER_KEYS) {
        for one in subscribers::list(admin, None).await? {
            let name = names.subscriber(&one);
            add(name, one.class(), Subject::Subscriber(one.into()));
        }
    }
    for one in producers(admin, &names, pattern).await? {
        let name = names.producer(&one);
        add(name, Class::Producer, Subject::Producer(one));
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
    if count > SMALL_BEANS_MAX {
        budget::reserve_response(usize::MAX).await;
    }
    Ok(())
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

/// The producers, unless the pattern cannot match one.
async fn producers(
    admin: &AdminHandle,
    names: &Names,
    pattern: &ObjectName,
) -> Result<Vec<wire::ProducerStatus>, AdminError> {
    let may_match =
        |endpoint, keys| pattern.may_match(&names.below(&[("endpoint", endpoint)]), keys);
    if may_match("Producer", &PRODUCER_KEYS[..])
        || may_match("dynamicProducer", &PRODUCER_KEYS[2..])
    {
        lists::producers(admin).await
    } else {
        Ok(Vec::new())
    }
}
