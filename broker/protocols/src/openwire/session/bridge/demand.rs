//! Demand as ActiveMQ's advisories, in both directions.

use std::collections::BTreeMap;

use bytes::BytesMut;
use replicamq_core::Command;
use replicamq_core::network::{Bridge, BridgeCommand, Demand, DemandId};

use super::{Bridging, for_core, path_of};
use crate::openwire::session::Session;
use crate::openwire::{
    BrokerId, BrokerSubscriptionInfo, ConnectionId, ConsumerId, ConsumerInfo, Destination,
    DestinationInfo, DestinationType, Message, MessageAck, MessageDispatch, MessageId, Name,
    ObjectId, RemoveInfo, RemoveSubscriptionInfo, Structure, destination_of,
};
use crate::session::Outputs;

const ADVISORIES: &str = "ActiveMQ.Advisory.";
const BRIDGE_SUBSCRIPTION_PREFIX: &str = "NC-DS_";

/// ActiveMQ's window for advisories, of which three quarters are acknowledged at a time.
const PREFETCH: i32 = 1_000;
const STANDARD_ACK: i8 = 2;

/// `DestinationInfo.operationType`.
const ADD: i8 = 0;
const REMOVE: i8 = 1;

/// The most client ids that are remembered for one bridge, and the longest.
const CLIENT_IDS_MAX: usize = 100_000;
const CLIENT_ID_BYTES_MAX: usize = 1_024;

/// The client ids of ActiveMQ's connections, from its connection advisories. It announces a STOMP
/// client's durable subscription without the client id, but deletes it with that id.
#[derive(Debug, Default)]
pub(super) struct ClientIds(BTreeMap<Name, String>);

impl ClientIds {
    fn insert(&mut self, connection: Name, client_id: String) {
        if self.0.len() < CLIENT_IDS_MAX
            && connection.len().max(client_id.len()) <= CLIENT_ID_BYTES_MAX
        {
            self.0.insert(connection, client_id);
        }
    }

    /// The destination stands in for an unknown client id, so that equal names do not collide.
    fn of(&self, info: &ConsumerInfo) -> Option<String> {
        let known = || {
            self.0
                .get(&info.consumer_id.as_ref()?.connection_id)
                .cloned()
        };
        let stand_in = || info.destination.as_ref().map(Destination::to_string);
        info.client_id.clone().or_else(known).or_else(stand_in)
    }
}

impl Session {
    /// Subscribes to the remote broker's consumer advisories.
    pub(super) fn ask_for_demand(&mut self, bridging: &mut Bridging, write: &mut BytesMut) {
        let info = ConsumerInfo {
            base: bridging.next_command(false),
            consumer_id: Some(bridging.consumer()),
            destination: Some(topic(&advisory_topics(&bridging.bridge))),
            prefetch_size: PREFETCH,
            dispatch_async: true,
            ..ConsumerInfo::default()
        };
        self.say(&info, write);
    }

    pub(super) fn take_advisory(
        &mut self,
        bridging: &mut Bridging,
        dispatch: MessageDispatch,
        out: &mut Outputs,
    ) {
        let Some(message) = dispatch.message else {
            return;
        };
        bridging.advisories_unacknowledged += 1;
        if bridging.advisories_unacknowledged >= PREFETCH / 4 * 3 {
            let acknowledgement = MessageAck {
                base: bridging.next_command(false),
                destination: dispatch.destination,
                consumer_id: Some(bridging.consumer()),
                ack_type: STANDARD_ACK,
                last_message_id: message.message_id.clone(),
                message_count: std::mem::take(&mut bridging.advisories_unacknowledged),
                ..MessageAck::default()
            };
            self.say(&acknowledgement, &mut out.write);
        }
        let change = change(message, &mut bridging.client_ids);
        out.commands.extend(change.map(for_core));
    }

    /// Announces a demand, or its end, to the remote broker.
    pub(super) fn advise(
        &mut self,
        bridging: &mut Bridging,
        (demand, is_added): (&Demand, bool),
        write: &mut BytesMut,
    ) {
        let Some(destination) = destination_of(&demand.destination) else {
            return;
        };
        let kind = match destination.kind {
            DestinationType::Queue | DestinationType::TempQueue => "Queue",
            DestinationType::Topic | DestinationType::TempTopic => "Topic",
        };
        let subject = if let DemandId::Temporary(_) = demand.id {
            format!("{ADVISORIES}Temp{kind}")
        } else {
            let name = destination.physical_name.replace(',', "&sbquo;");
            format!("{ADVISORIES}Consumer.{kind}.{name}")
        };
        bridging.advisories_sent += 1;
        let connection = bridging.producer.session().connection();
        let message = Message {
            producer_id: Some(bridging.producer.clone()),
            destination: Some(topic(&subject)),
            message_id: Some(MessageId {
                producer_id: Some(bridging.producer.clone()),
                producer_sequence_id: bridging.advisories_sent,
                ..MessageId::default()
            }),
            jms_type: Some("Advisory".to_owned()),
            data_structure: Some(Box::new(structure(
                demand,
                is_added,
                (destination, connection),
            ))),
            ..Message::default()
        };
        let dispatch = MessageDispatch {
            consumer_id: bridging.watcher.clone(),
            destination: message.destination.clone(),
            message: Some(message),
            ..MessageDispatch::default()
        };
        self.say(&dispatch, write);
    }

    /// ActiveMQ would read an empty list as "no durable subscriptions", so only ReplicaMQ gets it.
    pub(super) fn say_synchronized(&mut self, bridging: &Bridging, write: &mut BytesMut) {
        if bridging.bridge.remote.is_replicamq {
            self.say(&BrokerSubscriptionInfo::default(), write);
        }
    }
}

fn topic(name: &str) -> Destination {
    Destination {
        kind: DestinationType::Topic,
        physical_name: name.into(),
    }
}

/// The consumers of temporary destinations are advised under names that their clients choose, so only a
/// bridge without those can narrow its subscription to the included destinations.
fn advisory_topics(bridge: &Bridge) -> String {
    let options = &bridge.options;
    let included = options.included_destinations.iter();
    let mut subjects: Vec<String> = included
        .filter_map(|entry| destination_of(entry))
        .map(|destination| match destination.kind {
            DestinationType::Topic => format!("Consumer.Topic.{}", destination.physical_name),
            _ => format!("Consumer.Queue.{}", destination.physical_name),
        })
        .collect();
    if options.temporary_destinations {
        subjects = ["Consumer.>", "TempQueue", "TempTopic"]
            .map(str::to_owned)
            .to_vec();
    } else if subjects.is_empty() {
        subjects.push("Consumer.>".to_owned());
    }
    if !bridge.remote.is_replicamq {
        subjects.push("Connection".to_owned());
    }
    let topics = subjects
        .iter()
        .map(|subject| format!("{ADVISORIES}{subject}"));
    topics.collect::<Vec<String>>().join(",")
}

fn structure(
    demand: &Demand,
    is_added: bool,
    (destination, connection): (Destination, ConnectionId),
) -> Structure {
    let ids = demand.path.iter().map(|id| {
        let value = id.as_str().into();
        Some(BrokerId { value })
    });
    let broker_path = (!demand.path.is_empty()).then(|| ids.collect());
    let (consumer_id, client_id, subscription_name) = match &demand.id {
        DemandId::Temporary(_) => {
            return Structure::from(DestinationInfo {
                connection_id: Some(connection),
                destination: Some(destination),
                operation_type: if is_added { ADD } else { REMOVE },
                broker_path,
                ..DestinationInfo::default()
            });
        }
        DemandId::Consumer(id) => (ConsumerId::from(id.as_str()), None, None),
        DemandId::Durable { client_id, name } => {
            let id = ConsumerId::from(format!("{client_id}/{name}:1:1").as_str());
            (id, Some(client_id.clone()), Some(name.clone()))
        }
    };
    match (is_added, subscription_name) {
        (false, None) => Structure::from(RemoveInfo {
            object_id: Some(consumer_id.into()),
            ..RemoveInfo::default()
        }),
        (false, subscription_name) => Structure::from(RemoveSubscriptionInfo {
            connection_id: Some(connection),
            client_id,
            subscription_name,
            ..RemoveSubscriptionInfo::default()
        }),
        (true, subscription_name) => Structure::from(ConsumerInfo {
            consumer_id: Some(consumer_id),
            destination: Some(destination),
            prefetch_size: PREFETCH,
            selector: demand.selector.clone(),
            client_id,
            subscription_name,
            priority: demand.priority,
            retroactive: demand.is_retroactive,
            network_subscription: broker_path.is_some(),
            network_consumer_path: (demand.origin.as_deref()).map(|id| vec![Some(id.into())]),
            broker_path,
            ..ConsumerInfo::default()
        }),
    }
}

pub(super) fn is_advisory(message: &Message) -> bool {
    message.destination.as_ref().is_some_and(|destination| {
        destination.kind == DestinationType::Topic
            && destination.physical_name.starts_with(ADVISORIES)
    })
}

/// The change of demand that an advisory reports, if any.
pub(super) fn change(advisory: Message, client_ids: &mut ClientIds) -> Option<BridgeCommand> {
    Some(match *advisory.data_structure? {
        Structure::ConsumerInfo(info) if !info.browser => consumer_demand(info, client_ids)?,
        Structure::RemoveInfo(RemoveInfo {
            object_id: Some(ObjectId::Consumer(id)),
            ..
        }) => BridgeCommand::Removed(DemandId::Consumer(id.to_string())),
        Structure::ConnectionInfo(info) => {
            client_ids.insert(info.connection_id?.value, info.client_id?);
            return None;
        }
        Structure::RemoveInfo(RemoveInfo {
            object_id: Some(ObjectId::Connection(id)),
            ..
        }) => {
            client_ids.0.remove(&id.value);
            return None;
        }
        Structure::RemoveSubscriptionInfo(info) => {
            BridgeCommand::Removed(durable(info.client_id, info.subscription_name?))
        }
        Structure::DestinationInfo(info) => {
            let destination = info.destination?.exact_address();
            let id = DemandId::Temporary(destination.clone());
            if info.operation_type == REMOVE {
                return Some(BridgeCommand::Removed(id));
            }
            BridgeCommand::Added(Demand {
                id,
                origin: None,
                destination,
                selector: None,
                priority: 0,
                is_retroactive: false,
                path: path_of(info.broker_path),
            })
        }
        _ => return None,
    })
}

fn consumer_demand(info: ConsumerInfo, client_ids: &ClientIds) -> Option<BridgeCommand> {
    let client_id = client_ids.of(&info);
    let origins = info.network_consumer_path.into_iter().flatten().flatten();
    Some(BridgeCommand::Added(Demand {
        id: match info.subscription_name {
            Some(name) => durable(client_id, name),
            None => DemandId::Consumer(info.consumer_id?.to_string()),
        },
        origin: origins.map(|id| id.to_string()).next(),
        destination: info.destination?.exact_address(),
        selector: info.selector.filter(|text| !text.trim().is_empty()),
        priority: info.priority,
        is_retroactive: info.retroactive,
        path: path_of(info.broker_path),
    }))
}

/// The demand in ActiveMQ's list of durable subscriptions. Those of its own bridges have no path, and could loop.
pub(super) fn listed(list: BrokerSubscriptionInfo, bridging: &Bridging) -> Vec<Command> {
    let options = &bridging.bridge.options;
    if !options.sync_durable_subscriptions
        || options.dynamic_only
        || options.static_bridge
        || !bridging.bridge.forwards()
    {
        return Vec::new();
    }
    let all = list.subscription_infos.into_iter().flatten().flatten();
    all.filter(|it| {
        it.subscription_name
            .as_ref()
            .is_some_and(|name| !name.starts_with(BRIDGE_SUBSCRIPTION_PREFIX))
    })
    .filter_map(|it| consumer_demand(it, &bridging.client_ids))
    .map(for_core)
    .collect()
}

fn durable(client_id: Option<String>, name: String) -> DemandId {
    let client_id = client_id.unwrap_or_default();
    DemandId::Durable { client_id, name }
}
