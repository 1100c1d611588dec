//! The body of an advisory: its data structure, with the field names of ActiveMQ's classes.
//!
//! Only the fields that this broker knows are written.

use replicamq_core::MessageView;
use replicamq_proto::store::v1::{BodyType, Message};

use super::render::{json_escaped, xml_escaped};
use super::{Syntax, header};
use crate::openwire::{
    ConnectionId, ConsumerId, Destination, DestinationType, MessageId, ProducerId, Structure,
    advisory_subject, destination_of,
};
use crate::plain;

/// A named value.
#[derive(Debug)]
pub(super) struct Field(&'static str, Content);

#[derive(Debug)]
enum Content {
    Null,
    Text(String),
    /// A number or a boolean.
    Literal(String),
    /// With the name of its class, where the field does not imply it.
    Object(Option<&'static str>, Vec<Field>),
}

pub(super) fn element(message: &Message) -> Field {
    if let Some(about) = &message.about {
        return about_message(about);
    }
    let (class, fields) = match advisory_subject(message) {
        Some(Structure::ConnectionInfo(info)) => (
            "ConnectionInfo",
            vec![
                info.connection_id
                    .as_ref()
                    .map(|id| object("connectionId", connection(id))),
                text("clientId", info.client_id.as_deref()),
                text("clientIp", info.client_ip.as_deref()),
                text("userName", info.user_name.as_deref()),
            ],
        ),
        Some(Structure::ConsumerInfo(info)) => (
            "ConsumerInfo",
            vec![
                info.consumer_id
                    .as_ref()
                    .map(|id| object("consumerId", consumer(id))),
                info.destination.as_ref().map(destination),
                Some(literal("prefetchSize", &info.prefetch_size)),
                text("selector", info.selector.as_deref()),
                text("subscriptionName", info.subscription_name.as_deref()),
                Some(literal("exclusive", &info.exclusive)),
                Some(literal("priority", &info.priority)),
            ],
        ),
        Some(Structure::ProducerInfo(info)) => (
            "ProducerInfo",
            vec![
                info.producer_id
                    .as_ref()
                    .map(|id| object("producerId", producer(id))),
                info.destination.as_ref().map(destination),
            ],
        ),
        Some(Structure::DestinationInfo(info)) => (
            "DestinationInfo",
            vec![
                info.destination.as_ref().map(destination),
                Some(literal("operationType", &info.operation_type)),
            ],
        ),
        Some(Structure::RemoveInfo(_)) => ("RemoveInfo", vec![removed(message)]),
        _ => return Field("null", Content::Null),
    };
    object(class, fields.into_iter().flatten().collect())
}

fn removed(message: &Message) -> Option<Field> {
    let (class, fields) = if let Some(id) = header(message, "consumerId") {
        ("ConsumerId", consumer(&id.into()))
    } else if let Some(id) = header(message, "producerId") {
        ("ProducerId", producer(&id.into()))
    } else {
        (
            "ConnectionId",
            connection(&header(message, "connectionId")?.into()),
        )
    };
    Some(Field("objectId", Content::Object(Some(class), fields)))
}

fn about_message(message: &Message) -> Field {
    let class = match message.body_type() {
        BodyType::Text => "ActiveMQTextMessage",
        BodyType::Bytes => "ActiveMQBytesMessage",
        BodyType::Map => "ActiveMQMapMessage",
        BodyType::Stream => "ActiveMQStreamMessage",
        BodyType::Object => "ActiveMQObjectMessage",
        BodyType::Blob => "ActiveMQBlobMessage",
        BodyType::Empty | BodyType::Unspecified => "ActiveMQMessage",
    };
    let id = MessageId::from(&*message.id);
    let id = [
        text(
            "textView",
            Some(&*id.text_view).filter(|view| !view.is_empty()),
        ),
        id.producer_id
            .as_ref()
            .map(|id| object("producerId", producer(id))),
        Some(literal("producerSequenceId", &id.producer_sequence_id)),
    ];
    let fields = [
        Some(object("messageId", id.into_iter().flatten().collect())),
        destination_of(&message.destination)
            .as_ref()
            .map(destination),
        Some(literal("expiration", &message.expires_ms)),
        Some(literal("timestamp", &message.timestamp_ms)),
        Some(literal("brokerInTime", &message.broker_in_ms)),
        text("correlationId", header(message, "correlation-id")),
        Some(literal(
            "persistent",
            &MessageView::new(message).is_declared_persistent(),
        )),
        text("type", header(message, "type")),
        Some(literal("priority", &message.priority)),
        text("groupID", header(message, "JMSXGroupID")),
        quoted_text(message),
    ];
    object(class, fields.into_iter().flatten().collect())
}

/// The body of a quoted text message. A compressed one is left out, because inflating it could stall the thread.
fn quoted_text(message: &Message) -> Option<Field> {
    if message.body.is_empty() || message.compressed || !plain::is_utf8_text(message) {
        return None;
    }
    text(
        "text",
        str::from_utf8(&plain::body(message, plain::InflateLimit::DEFAULT).ok()?).ok(),
    )
}

fn connection(id: &ConnectionId) -> Vec<Field> {
    vec![Field("value", Content::Text(id.to_string()))]
}

fn consumer(id: &ConsumerId) -> Vec<Field> {
    session_member(&id.connection_id, id.session_id, id.value)
}

fn producer(id: &ProducerId) -> Vec<Field> {
    session_member(&id.connection_id, id.session_id, id.value)
}

fn session_member(connection: &str, session: i64, value: i64) -> Vec<Field> {
    vec![
        Field("connectionId", Content::Text(connection.to_owned())),
        literal("sessionId", &session),
        literal("value", &value),
    ]
}

fn destination(destination: &Destination) -> Field {
    let class = match destination.kind {
        DestinationType::Queue => "ActiveMQQueue",
        DestinationType::Topic => "ActiveMQTopic",
        DestinationType::TempQueue => "ActiveMQTempQueue",
        DestinationType::TempTopic => "ActiveMQTempTopic",
    };
    // The name and the options, of which there are none.
    let name = Content::Text(destination.physical_name.to_string());
    let fields = vec![Field("string", name), Field("null", Content::Null)];
    Field("destination", Content::Object(Some(class), fields))
}

fn object(name: &'static str, fields: Vec<Field>) -> Field {
    Field(name, Content::Object(None, fields))
}

fn text(name: &'static str, value: Option<&str>) -> Option<Field> {
    value.map(|value| Field(name, Content::Text(value.to_owned())))
}

fn literal(name: &'static str, value: &impl ToString) -> Field {
    Field(name, Content::Literal(value.to_string()))
}

impl Field {
    pub(super) fn render(&self, syntax: Syntax) -> String {
        match syntax {
            Syntax::Json => format!("{{{}}}", self.json()),
            Syntax::Xml => self.xml(""),
        }
    }

    fn json(&self) -> String {
        let value = match &self.1 {
            Content::Null => "\"\"".to_owned(),
            Content::Text(text) => format!("\"{}\"", json_escaped(text)),
            Content::Literal(literal) => literal.clone(),
            Content::Object(class, fields) => {
                let class = class.map(|class| format!("\"@class\":\"{class}\""));
                let members: Vec<String> = class
                    .into_iter()
                    .chain(fields.iter().map(Self::json))
                    .collect();
                format!("{{{}}}", members.join(","))
            }
        };
        format!("\"{}\":{value}", self.0)
    }

    fn xml(&self, indent: &str) -> String {
        let name = self.0;
        match &self.1 {
            Content::Null => format!("{indent}<{name}/>"),
            Content::Text(text) | Content::Literal(text) => {
                format!("{indent}<{name}>{}</{name}>", xml_escaped(text))
            }
            Content::Object(class, fields) => {
                let class = class
                    .map(|class| format!(" class=\"{class}\""))
                    .unwrap_or_default();
                let deeper = format!("{indent}  ");
                let lines: Vec<String> = fields.iter().map(|field| field.xml(&deeper)).collect();
                format!(
                    "{indent}<{name}{class}>\n{}\n{indent}</{name}>",
                    lines.join("\n")
                )
            }
        }
    }
}
