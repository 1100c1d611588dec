//! Finds the sessions and groups that get a topic message, and makes their copies.

use replicamq_proto::store::v1::{Message, MqttFields};

use super::subscribe::{may_share, topic};
use crate::api::address::ADVISORIES;
use crate::broker::Broker;
use crate::broker::access::may_read;
use crate::broker::inbound::route::Route;
use crate::compatibility::Difference;
use crate::keyspace::mqtt::SubscriptionRecord;
use crate::message::primitive::Primitive;
use crate::message::retain::{has_request, is_recovered};
use crate::message::view::{MessageView, Property};
use crate::state::connection::Connection;
use crate::state::connection::flow::Place;
use crate::state::discard::DiscardReason;
use crate::state::mqtt::{Group, Member, Session};
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::state::transaction::{Copied, Target};
use crate::util::slab::Key;

/// The property by which a JMS or STOMP producer chooses a QoS, as in ActiveMQ.
const QOS_PROPERTY: &str = "ActiveMQ.MQTT.QoS";

/// Marks a copy that gets its packet id when it enters its queue.
const PACKET_ID_PENDING: u32 = 1;

/// A copy that a send will make for an MQTT queue.
#[derive(Debug)]
pub(in crate::broker) struct SessionCopy {
    queue: Key<Feed>,
    topic: Key<Topic>,
    fields: MqttFields,
    /// Whether the queue has to survive a failover.
    is_persistent: bool,
    /// Whether the topic blocks its producers instead of dropping QoS 0 messages.
    is_lossless: bool,
}

impl SessionCopy {
    pub(in crate::broker) fn target(&self) -> Target {
        Target::Queue(self.queue)
    }

    /// Its queue, if the producer has to wait for space there.
    pub(in crate::broker) fn awaited(&self) -> Option<Target> {
        (self.fields.qos > 0 || self.is_lossless).then_some(Target::Queue(self.queue))
    }

    pub(in crate::broker) fn is_stored(&self, message: &Message) -> bool {
        self.is_persistent && self.fields.qos > 0 && message.persistent
    }
}

/// The highest QoS at which a message is delivered. QoS 2 needs a message that is declared persistent.
pub(super) fn qos_of(message: &Message) -> u32 {
    let view = MessageView::new(message);
    let highest = if view.is_declared_persistent() { 2 } else { 1 };
    if let Some(fields) = &message.mqtt {
        return fields.qos.min(highest);
    }
    let chosen = match view.property(QOS_PROPERTY) {
        Some(Property::Header(text)) => text.trim().parse().ok(),
        Some(Property::Typed(Primitive::Text(text))) => text.read().trim().parse().ok(),
        Some(Property::Typed(Primitive::Byte(number))) => number.try_into().ok(),
        Some(Property::Typed(Primitive::Short(number))) => number.try_into().ok(),
        Some(Property::Typed(Primitive::Int(number))) => number.try_into().ok(),
        Some(Property::Typed(Primitive::Long(number))) => number.try_into().ok(),
        Some(Property::Typed(_)) | None => None,
    };
    chosen.map_or(highest, |qos: u32| qos.min(highest))
}

/// Whether the producer asks to retain a message.
pub(in crate::broker) fn is_retained(message: &Message) -> bool {
    if let Some(fields) = &message.mqtt {
        return fields.retain;
    }
    has_request(message)
}

impl SubscriptionRecord {
    /// A filter that starts with a wildcard does not match a topic that starts with `$`.
    pub(super) fn hides(&self, name: &str) -> bool {
        name.starts_with('$') && !self.pattern.starts_with('$')
    }

    /// The fields with which this subscription delivers a message, except the packet id.
    pub(super) fn fields(&self, qos: u32, retain: bool) -> MqttFields {
        MqttFields {
            qos: qos.min(self.qos),
            retain: retain && self.retain_as_published,
            subscription_ids: Vec::from_iter((self.identifier != 0).then_some(self.identifier)),
            ..MqttFields::default()
        }
    }
}

/// Makes a message the copy for an MQTT queue.
pub(super) fn mark_copy(message: &mut Message, mut fields: MqttFields, is_stored: bool) {
    message.persistent = is_stored;
    if fields.qos == 2 && fields.packet_id != 0 {
        // Once it was sent, its handshake must finish. So only the dispatcher may drop it.
        fields.expires_ms = std::mem::take(&mut message.expires_ms);
    }
    message.mqtt = Some(Box::new(fields));
}

/// Asks for a packet id, if the QoS has one.
pub(super) fn numbered(mut fields: MqttFields) -> MqttFields {
    if fields.qos > 0 {
        fields.packet_id = PACKET_ID_PENDING;
    }
    fields
}

/// A message as far as routing depends on it.
#[derive(Clone, Copy)]
struct Published {
    topic: Key<Topic>,
    qos: u32,
    retain: bool,
    /// Another broker sends its retained message for a new subscription.
    is_recovered: bool,
    from: Option<Key<Session>>,
}

impl Broker {
    /// Adds the MQTT queues that get a message to its route. `sender` is the connection that publishes it.
    pub(in crate::broker) fn route_to_sessions(
        &mut self,
        route: &mut Route,
        message: &Message,
        sender: Option<Key<Connection>>,
    ) {
        if self.mqtt.subscriptions == 0 || route.temporary.is_some() {
            return;
        }
        let from = sender.and_then(|key| self.clients.connections[key].mqtt);
        for target in std::iter::once(&route.target).chain(&route.others) {
            let Target::Topic(topic) = *target else {
                continue;
            };
            let name = &self.topics[topic].record.name;
            if name.starts_with(ADVISORIES) {
                continue;
            }
            let published = Published {
                topic,
                qos: qos_of(message),
                retain: is_retained(message),
                is_recovered: is_recovered(message),
                from,
            };
            let groups = self.mqtt.group_index.find(name);
            self.match_sessions(published, message, &mut route.sessions);
            if self.topics[topic].withholds(message, || None) {
                continue;
            }
            for group in groups {
                route.sessions.extend(self.match_group(group, published));
            }
        }
        route
            .sessions
            .retain_mut(|copy| self.admits_copy(copy, message));
    }

    /// Whether the filter of any MQTT subscription matches a topic.
    pub(in crate::broker) fn has_mqtt_subscription(&self, name: &str) -> bool {
        !(self.mqtt.index.find(name).is_empty() && self.mqtt.group_index.find(name).is_empty())
    }

    /// A session gets one copy, with the highest QoS and all identifiers of its matching subscriptions.
    fn match_sessions(
        &self,
        published: Published,
        message: &Message,
        copies: &mut Vec<SessionCopy>,
    ) {
        let name = &*self.topics[published.topic].record.name;
        let members = self.mqtt.index.find(name);
        for members in members.chunk_by(|one, other| one.0 == other.0) {
            let key = members[0].0;
            let session = &self.mqtt.sessions[key];
            let records = members
                .iter()
                .map(|one| &session.subscriptions[&one.1].record);
            // ActiveMQ keeps QoS 0 publications too for an offline subscription with a higher QoS.
            let keeps_all = self
                .limits
                .compatibility
                .selects(Difference::MqttOfflineQos0)
                && records.clone().any(|it| it.qos > 0);
            let fields = records
                .filter(|record| !record.hides(name))
                .filter(|record| !(published.is_recovered && record.declines_retained))
                .filter(|record| !(record.no_local && published.from == Some(key)))
                .map(|record| record.fields(published.qos, published.retain))
                .reduce(|mut all, one| {
                    all.qos = all.qos.max(one.qos);
                    all.retain |= one.retain;
                    all.subscription_ids.extend(one.subscription_ids);
                    all
                });
            let rights = session.rights.as_deref();
            if let Some(mut fields) = fields
                && !self.topics[published.topic]
                    .withholds(message, || Some(&*session.record.client_id))
                && (fields.qos > 0 || keeps_all || session.connection.is_some())
                && rights.is_none_or(|rights| may_read(rights, topic(name)))
            {
                fields.retain |= published.is_recovered;
                copies.extend(session_copy(session, published.topic, fields));
            }
        }
    }

    /// The members compete for the group's queue.
    fn match_group(&self, key: Key<Group>, published: Published) -> Option<SessionCopy> {
        let (mqtt, name) = (&self.mqtt, &self.topics[published.topic].record.name);
        let group = &mqtt.groups[key];
        let first = mqtt.subscription(*group.members.front()?);
        if published.is_recovered || first.record.hides(name) {
            return None;
        }
        let may_take = |member: &Member| {
            let qos = mqtt.subscription(*member).record.qos.min(published.qos);
            (qos > 0 || mqtt.sessions[member.0].connection.is_some()) && may_share(mqtt, *member)
        };
        group.members.iter().any(may_take).then(|| SessionCopy {
            queue: group.queue,
            topic: published.topic,
            fields: MqttFields {
                qos: published.qos,
                retain: published.retain,
                ..MqttFields::default()
            },
            // A persistent session can join while the message waits.
            is_persistent: true,
            is_lossless: false,
        })
    }

    /// Unless the topic is lossless, a stalled subscriber loses QoS 0 messages instead of blocking their publishers.
    fn admits_copy(&mut self, copy: &mut SessionCopy, message: &Message) -> bool {
        let limit = self.limits.volatile_queue_bytes_max as u64;
        let is_release = |place| matches!(place, Place::Release(_));
        copy.is_lossless = self.topics[copy.topic].policy.is_lossless();
        if copy.awaited().is_some()
            || self
                .full_unless(copy.target(), (message, false), is_release)
                .is_none()
                && (self.feeds[copy.queue].bytes() < limit
                    || self.mqtt_queue_may_spill(copy.queue, copy.topic))
        {
            return true;
        }
        self.topics[copy.topic].dropped += 1;
        self.count_discards(DiscardReason::SlowSubscriber, 1, Target::Topic(copy.topic));
        false
    }

    /// `is_direct`: the message's destination already names the topic.
    pub(in crate::broker) fn copy_for_session(
        &self,
        copy: SessionCopy,
        message: &Message,
        is_direct: bool,
    ) -> Copied {
        let (topic, is_stored) = (Target::Topic(copy.topic), copy.is_stored(message));
        let mut message = message.clone();
        if !is_direct {
            message.destination = self.address(topic).to_string();
        }
        self.set_times(topic, &mut message);
        mark_copy(&mut message, copy.fields, is_stored);
        Copied::new(Target::Queue(copy.queue), message)
    }
}

fn session_copy(session: &Session, topic: Key<Topic>, fields: MqttFields) -> Option<SessionCopy> {
    Some(SessionCopy {
        queue: session.queue?,
        topic,
        fields: numbered(fields),
        is_persistent: session.record.is_persistent,
        is_lossless: false,
    })
}
