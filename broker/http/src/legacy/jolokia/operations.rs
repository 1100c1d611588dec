//! The operations of each class of bean, with ActiveMQ's signatures, and the arguments of a call.

use std::collections::BTreeMap;

use replicamq_proto::admin::v1::QueueAction::{
    self, Copy, DeleteMessages, Move, Pause, Resume, Retry,
};
use serde_json::{Map, Value};

use self::Action::{Browse, Operate};
use super::attributes::{MAP, NAME, STRING, TABLE};
use super::beans::{Bean, Class};
use super::failure::Failure;
use super::messages::Shape;
use super::request::{Call, text_of};

#[derive(Debug, Clone, Copy)]
pub(super) enum Action {
    /// These take the kind of destination.
    Create(&'static str),
    Delete(&'static str),
    Query(&'static str),
    Matches(&'static str),
    /// Needs nothing but the bean.
    Get(fn(&Bean) -> Value),
    ResetStatistics,
    RemoveGroups,
    RemoveFromDurable,
    ConnectorUrl,
    ConnectionCount,
    CreateDurable,
    DeleteDurable,
    Operate(QueueAction),
    Browse(Shape),
    Send,
    Close,
    HealthStatus,
    HealthList,
    HealthTable,
    Jobs,
    NextJobs,
    DeleteJob,
    DeleteJobs,
}

/// A name and a Java type.
type Parameter = (&'static str, &'static str);

/// The name, the parameters, the Java type of the result, and the action.
#[derive(Debug)]
pub(super) struct Operation(
    &'static str,
    &'static [Parameter],
    &'static str,
    pub(super) Action,
);

impl Operation {
    pub(super) fn name(&self) -> &'static str {
        self.0
    }

    pub(super) fn parameters(&self) -> &'static [Parameter] {
        self.1
    }

    pub(super) fn returns(&self) -> &'static str {
        self.2
    }

    pub(super) fn description(&self) -> &'static str {
        match self.3 {
            Action::Create(_) => "Creates a destination.",
            Action::Delete(_) => "Deletes a destination and its messages.",
            Action::Query(_) => "Lists a page of destinations as JSON.",
            Action::Matches(_) => "Tells whether the subscription covers a destination.",
            Action::Get(_) => "Describes the pending messages.",
            Action::ResetStatistics => "Sets the counters to zero.",
            Action::RemoveGroups => "Lets message groups move to other consumers.",
            Action::ConnectorUrl => "Returns the URL of a connector.",
            Action::ConnectionCount => "Counts the open connections.",
            Action::CreateDurable => "Creates a durable subscription.",
            Action::DeleteDurable => "Deletes a durable subscription and its messages.",
            Operate(Move) => "Moves messages to another destination.",
            Operate(Copy) => "Copies messages to another destination.",
            Operate(Retry) => "Returns dead letters to their original destinations.",
            Operate(Pause) => "Stops deliveries to consumers.",
            Operate(Resume) => "Resumes deliveries to consumers.",
            Operate(_) | Action::RemoveFromDurable => "Deletes messages.",
            Browse(_) => "Shows messages without consuming them.",
            Action::Send => "Sends a text message.",
            Action::Close => "Closes the connection.",
            Action::HealthStatus | Action::HealthList | Action::HealthTable => "Reports problems.",
            Action::Jobs => "Lists scheduled messages.",
            Action::NextJobs => "Lists the scheduled messages that are due next.",
            Action::DeleteJob | Action::DeleteJobs => "Deletes scheduled messages.",
        }
    }

    fn signature(&self) -> String {
        let types: Vec<_> = self.1.iter().map(|(_, kind)| *kind).collect();
        format!("{}({})", self.0, types.join(","))
    }
}

pub(super) fn of(class: Class) -> impl Iterator<Item = &'static Operation> {
    let tables: &[&[_]] = match class {
        Class::Broker => &[BROKER, RESET],
        Class::Health => &[HEALTH],
        Class::Scheduler => &[SCHEDULER],
        Class::Connector => &[&[Operation(
            "connectionCount",
            &[],
            "int",
            Action::ConnectionCount,
        )]],
        Class::Connection => &[&[Operation("stop", &[], "void", Action::Close)]],
        Class::Queue => &[BROWSE, DESTINATION, QUEUE, CURSOR, RESET],
        Class::Topic => &[BROWSE, DESTINATION, RESET],
        Class::Consumer | Class::TopicConsumer => &[SUBSCRIBER_MATCHES, RESET],
        Class::Durable => &[SUBSCRIBER_MATCHES, BROWSE, DURABLE, CURSOR, RESET],
        Class::Producer | Class::NetworkBridge => &[],
    };
    tables.iter().copied().flatten()
}

const LIST: &str = "java.util.List";
const COMPOSITE: &str = "javax.management.openmbean.CompositeData";
const COMPOSITES: &str = "[Ljavax.management.openmbean.CompositeData;";

const DESTINATION_NAME: Parameter = ("name", STRING);
const CLIENT_ID: Parameter = ("clientId", STRING);
const SUBSCRIBER: Parameter = ("subscriberName", STRING);
const SELECTOR: Parameter = ("selector", STRING);
const MESSAGE_ID: Parameter = ("messageId", STRING);
const TARGET: Parameter = ("destinationName", STRING);
const MAXIMUM: Parameter = ("maximumMessages", "int");
const WITH_DESTINATION: Parameter = ("includeDestinationName", "boolean");
const HEADERS: Parameter = ("headers", MAP);
const PROPERTIES: Parameter = ("properties", STRING);
const BODY: Parameter = ("body", STRING);
const USER: Parameter = ("user", STRING);
const PASSWORD: Parameter = ("password", STRING);
const QUERY: &[Parameter] = &[("filter", STRING), ("page", "int"), ("pageSize", "int")];

#[rustfmt::skip]
const BROKER: &[Operation] = &[
    Operation("addQueue", &[DESTINATION_NAME], "void", Action::Create("queue")),
    Operation("addTopic", &[DESTINATION_NAME], "void", Action::Create("topic")),
    Operation("removeQueue", &[DESTINATION_NAME], "void", Action::Delete("queue")),
    Operation("removeTopic", &[DESTINATION_NAME], "void", Action::Delete("topic")),
    Operation("queryQueues", QUERY, STRING, Action::Query("queue")),
    Operation("queryTopics", QUERY, STRING, Action::Query("topic")),
    Operation("getTransportConnectorByType", &[("type", STRING)], STRING, Action::ConnectorUrl),
    Operation("browseQueue", &[DESTINATION_NAME], COMPOSITES, Browse(Shape::Composites)),
    Operation("createDurableSubscriber", &[CLIENT_ID, SUBSCRIBER, ("topicName", STRING), SELECTOR], NAME, Action::CreateDurable),
    Operation("destroyDurableSubscriber", &[CLIENT_ID, SUBSCRIBER], "void", Action::DeleteDurable),
];

#[rustfmt::skip]
const DESTINATION: &[Operation] = &[
    Operation("browse", &[SELECTOR], COMPOSITES, Browse(Shape::Composites)),
    Operation("browseAsTable", &[SELECTOR], TABLE, Browse(Shape::Table)),
    Operation("browseMessages", &[], LIST, Browse(Shape::Objects)),
    Operation("browseMessages", &[SELECTOR], LIST, Browse(Shape::Objects)),
    Operation("sendTextMessageWithProperties", &[PROPERTIES], STRING, Action::Send),
    Operation("sendTextMessageWithProperties", &[PROPERTIES, ("delimiter", STRING)], STRING, Action::Send),
    Operation("sendTextMessage", &[BODY], STRING, Action::Send),
    Operation("sendTextMessage", &[HEADERS, BODY], STRING, Action::Send),
    Operation("sendTextMessage", &[BODY, USER, PASSWORD], STRING, Action::Send),
    Operation("sendTextMessage", &[HEADERS, BODY, USER, PASSWORD], STRING, Action::Send),
];

#[rustfmt::skip]
const QUEUE: &[Operation] = &[
    Operation("getMessage", &[MESSAGE_ID], COMPOSITE, Browse(Shape::Single)),
    Operation("purge", &[], "void", Operate(DeleteMessages)),
    Operation("purge", &[("numberOfMessages", "long")], "void", Operate(DeleteMessages)),
    Operation("pause", &[], "void", Operate(Pause)),
    Operation("resume", &[], "void", Operate(Resume)),
    Operation("removeMessageGroup", &[("groupName", STRING)], "void", Action::RemoveGroups),
    Operation("removeAllMessageGroups", &[], "void", Action::RemoveGroups),
    Operation("removeMessage", &[MESSAGE_ID], "boolean", Operate(DeleteMessages)),
    Operation("removeMatchingMessages", &[SELECTOR], "int", Operate(DeleteMessages)),
    Operation("removeMatchingMessages", &[SELECTOR, MAXIMUM], "int", Operate(DeleteMessages)),
    Operation("moveMessageTo", &[MESSAGE_ID, TARGET], "boolean", Operate(Move)),
    Operation("moveMatchingMessagesTo", &[SELECTOR, TARGET], "int", Operate(Move)),
    Operation("moveMatchingMessagesTo", &[SELECTOR, TARGET, MAXIMUM], "int", Operate(Move)),
    Operation("copyMessageTo", &[MESSAGE_ID, TARGET], "boolean", Operate(Copy)),
    Operation("copyMatchingMessagesTo", &[SELECTOR, TARGET], "int", Operate(Copy)),
    Operation("copyMatchingMessagesTo", &[SELECTOR, TARGET, MAXIMUM], "int", Operate(Copy)),
    Operation("retryMessage", &[MESSAGE_ID], "boolean", Operate(Retry)),
    Operation("retryMessages", &[], "int", Operate(Retry)),
];

const BROWSE: &[Operation] = &[
    Operation("browse", &[], COMPOSITES, Browse(Shape::Composites)),
    Operation("browseAsTable", &[], TABLE, Browse(Shape::Table)),
];

#[rustfmt::skip]
const RESET: &[Operation] = &[Operation("resetStatistics", &[], "void", Action::ResetStatistics)];

#[rustfmt::skip]
const CURSOR: &[Operation] = &[
    Operation("cursorSize", &[], "int", Action::Get(|bean| bean.pending().into())),
    Operation("doesCursorHaveSpace", &[], "boolean", Action::Get(|bean| bean.cache().map(|cache| !cache.is_full).into())),
    Operation("doesCursorHaveMessagesBuffered", &[], "boolean", Action::Get(|bean| bean.cache().map(|cache| cache.bytes > 0 && bean.pending() > 0).into())),
];

#[rustfmt::skip]
const SUBSCRIBER_MATCHES: &[Operation] = &[
    Operation("isMatchingQueue", &[DESTINATION_NAME], "boolean", Action::Matches("queue")),
    Operation("isMatchingTopic", &[DESTINATION_NAME], "boolean", Action::Matches("topic")),
];

#[rustfmt::skip]
const DURABLE: &[Operation] = &[
    Operation("destroy", &[], "void", Action::DeleteDurable),
    Operation("removeMessage", &[MESSAGE_ID], "void", Action::RemoveFromDurable),
];

const HEALTH: &[Operation] = &[
    Operation("healthStatus", &[], STRING, Action::HealthStatus),
    Operation("healthList", &[], LIST, Action::HealthList),
    Operation("health", &[], TABLE, Action::HealthTable),
];

#[rustfmt::skip]
const SCHEDULER: &[Operation] = &[
    Operation("getAllJobs", &[("start", STRING), ("finish", STRING)], TABLE, Action::Jobs),
    Operation("getAllJobs", &[("start", STRING), ("finish", STRING), WITH_DESTINATION], TABLE, Action::Jobs),
    Operation("getAllJobs", &[WITH_DESTINATION], TABLE, Action::Jobs),
    Operation("getNextScheduleJobs", &[WITH_DESTINATION], TABLE, Action::NextJobs),
    Operation("removeJob", &[("jobId", STRING)], "void", Action::DeleteJob),
    Operation("removeAllJobs", &[], "void", Action::DeleteJobs),
];

/// The operation that a call names. As in Jolokia, an overloaded one needs its signature.
pub(super) fn resolve(class: Class, call: &Call) -> Result<&'static Operation, Failure> {
    let wanted = call.operation.replace(' ', "");
    let name = wanted.split('(').next().unwrap_or("");
    let named: Vec<_> = of(class).filter(|one| one.0 == name).collect();
    let exact = named.iter().find(|one| one.signature() == wanted);
    match (exact, &*named) {
        (Some(one), _) => Ok(one),
        (None, [only]) if name == wanted => Ok(only),
        // Earlier releases had only the first form of these, so callers need no signature.
        (None, [first, ..]) if matches!(&*wanted, "purge" | "getAllJobs") => Ok(first),
        (None, []) => {
            let bean = call.bean.canonical();
            Err(Failure::invalid(format!(
                "No operation {name} found on MBean {bean}"
            )))
        }
        (None, _) => {
            let known: Vec<_> = named.iter().map(|one| one.signature()).collect();
            Err(Failure::invalid(format!(
                "Operation {wanted} needs one of these signatures: {}",
                known.join(" ")
            )))
        }
    }
}

/// The arguments of a call by the names of their parameters, each of its parameter's type.
#[derive(Debug)]
pub(super) struct Arguments(BTreeMap<&'static str, Value>);

impl Arguments {
    pub(super) fn bind(operation: &Operation, given: &[Value]) -> Result<Self, Failure> {
        if given.len() != operation.1.len() {
            return Err(Failure::invalid(format!(
                "Invalid number of operation arguments. Operation {} requires {} parameters, not {} as given",
                operation.0,
                operation.1.len(),
                given.len()
            )));
        }
        let bound = operation.1.iter().zip(given).map(|((name, kind), value)| {
            let text = text_of(value);
            let value = match *kind {
                "int" => text
                    .parse::<i32>()
                    .map_err(|_| Failure::not_a_number(&text))?
                    .into(),
                "long" => text
                    .parse::<i64>()
                    .map_err(|_| Failure::not_a_number(&text))?
                    .into(),
                MAP if text.is_empty() => Map::new().into(),
                MAP => Value::Object(object(name, &text)?),
                _ => text.into(),
            };
            Ok((*name, value))
        });
        bound.collect::<Result<_, _>>().map(Self)
    }

    /// `None` if the operation has no such parameter.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// Empty if the argument is null or missing.
    pub(super) fn text(&self, name: &str) -> String {
        self.get(name).map(text_of).unwrap_or_default()
    }

    /// 0 if the argument is negative or missing.
    pub(super) fn count(&self, name: &str) -> u64 {
        self.get(name).and_then(Value::as_u64).unwrap_or(0)
    }
}

pub(super) fn object(name: &str, text: &str) -> Result<Map<String, Value>, Failure> {
    serde_json::from_str(text)
        .map_err(|error| Failure::invalid(format!("{name} must be a JSON object: {error}")))
}
