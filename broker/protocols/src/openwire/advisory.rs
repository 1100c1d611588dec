//! What an advisory is about: the core tells it in headers, and ActiveMQ's clients read a structure.

use std::str::FromStr;

use replicamq_proto::store::v1 as store;

use super::destination::Place;
use super::{
    ConnectionId, ConnectionInfo, ConsumerId, ConsumerInfo, Destination, DestinationInfo,
    ProducerId, ProducerInfo, RemoveInfo, Structure,
};

/// Where the core tells of them.
const TOPICS: &str = "/topic/ActiveMQ.Advisory.";

/// Properties that are numbers.
const COUNTS: [&str; 3] = ["consumerCount", "producerCount", "discardedCount"];

/// The structure that such a message has beside its properties; none if it is another message, or about one.
pub(crate) fn subject(message: &store::Message) -> Option<Structure> {
    if !message.destination.starts_with(TOPICS) {
        return None;
    }
    let header = |name: &str| {
        let mut headers = message.headers.iter();
        let found = headers.find(|header| header.name == name);
        found.map(|header| &*header.value)
    };
    let connection_id = || header("connectionId").map(ConnectionId::from);
    let consumer_id = || header("consumerId").map(ConsumerId::from);
    let producer_id = || header("producerId").map(ProducerId::from);
    let destination = || {
        let place = header("destinationUrl").and_then(Place::parse);
        place.map(Destination::from)
    };
    Some(match header("dataStructure")? {
        "ConnectionInfo" => Structure::from(ConnectionInfo {
            connection_id: connection_id(),
            client_id: header("clientId").map(str::to_owned),
            user_name: header("userName").map(str::to_owned),
            client_ip: header("clientIp").map(str::to_owned),
            ..ConnectionInfo::default()
        }),
        "ConsumerInfo" => Structure::from(ConsumerInfo {
            consumer_id: consumer_id(),
            destination: destination(),
            prefetch_size: number(header("prefetchSize")),
            selector: header("selector").map(str::to_owned),
            subscription_name: header("subscriptionName").map(str::to_owned),
            exclusive: header("exclusive") == Some("true"),
            priority: number(header("priority")),
            ..ConsumerInfo::default()
        }),
        "ProducerInfo" => Structure::from(ProducerInfo {
            producer_id: producer_id(),
            destination: destination(),
            ..ProducerInfo::default()
        }),
        "DestinationInfo" => Structure::from(DestinationInfo {
            connection_id: connection_id(),
            destination: destination(),
            operation_type: number(header("operationType")),
            ..DestinationInfo::default()
        }),
        "RemoveInfo" => {
            let consumer = consumer_id().map(Into::into);
            let producer = || producer_id().map(Into::into);
            let connection = || connection_id().map(Into::into);
            Structure::from(RemoveInfo {
                object_id: consumer.or_else(producer).or_else(connection),
                ..RemoveInfo::default()
            })
        }
        _ => return None,
    })
}

fn number<N: FromStr + Default>(text: Option<&str>) -> N {
    text.and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// The value of a property that counts something.
pub(super) fn count(name: &str, value: &str) -> Option<i32> {
    COUNTS.contains(&name).then(|| value.parse().ok())?
}
