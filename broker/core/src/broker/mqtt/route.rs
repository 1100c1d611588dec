//! Finds the sessions and groups that get a topic message, and makes their copies.
//!
//! A send to very many sessions waits while a [`Listing`] makes their copies in steps. It then runs again, and stages them.

use replicamq_proto::store::v1::{Message, MqttFields};

use super::subscribe::{may_share, topic};
use crate::api::address::ADVISORIES;
use crate::api::command::Send;
use crate::broker::Broker;
use crate::broker::access::may_read;
use crate::broker::deferred::{Task, TaskOwner};
use crate::broker::inbound::route::Route;
use crate::broker::transactions::staging::fan_out::{append_copy, outline};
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
use crate::state::transaction::{Copied, ListedCopies, Target};
use crate::util::slab::Key;
use crate::util::work;

/// The property by which a JMS or STOMP producer chooses a QoS, as in ActiveMQ.
const QOS_PROPERTY: &str = "ActiveMQ.MQTT.QoS";

/// Marks a copy that gets its packet id when it enters its queue.
const PACKET_ID_PENDING: u32 = 1;

/// The subscriptions that one step of a listing looks at.
const LISTED_MAX: usize = 500;

/// A finished listing is void after this time.
const LISTING_MS_MAX: u64 = 1_000;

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
#[derive(Debug, Clone, Copy)]
struct Published {
    topic: Key<Topic>,
    qos: u32,
    retain: bool,
    /// Another broker sends its retained message for a new subscription.
    is_recovered: bool,
    from: Option<Key<Session>>,
}

/// The copies of one send for very many sessions.
#[derive(Debug)]
pub(in crate::broker) struct Listing {
    sender: Key<Connection>,
    send: Send,
    published: Published,
    /// The part of the message that the copies are made from.
    outline: Message,
    /// The subscriptions that matched at the start and have yet to be looked at, in order.
    members: Vec<Member>,
    copies: ListedCopies,
    /// The part at which the listing stopped, because the send has to wait for one of its queues.
    blocked: Option<Route>,
    finished_ms: u64,
}

impl Listing {
    pub(super) fn is_stale(&self, now_ms: u64) -> bool {
        now_ms.abs_diff(self.finished_ms) > LISTING_MS_MAX
    }
}

impl Broker {
    fn published(
        &self,
        topic: Key<Topic>,
        message: &Message,
        sender: Option<Key<Connection>>,
    ) -> Published {
        Published {
            topic,
            qos: qos_of(message),
            retain: is_retained(message),
            is_recovered: is_recovered(message),
            from: sender.and_then(|key| self.clients.connections[key].mqtt),
        }
    }

    /// For a send to very many sessions, adds their copies to its route, or returns what it has to wait for.
    pub(in crate::broker) fn list_sessions(
        &mut self,
        sender: Key<Connection>,
        route: &mut Route,
        send: &Send,
    ) -> Option<(Target, Place)> {
        let Target::Topic(topic) = route.target else {
            return None;
        };
        let name = &self.topics[topic].record.name;
        let is_plain = route.others.is_empty()
            && !route.is_redirected
            && route.temporary.is_none()
            && send.transaction.is_none()
            && send.schedule.is_none();
        if !is_plain
            || self.mqtt.index.count(name) <= self.limits.fan_out_subscriptions
            || name.starts_with(ADVISORIES)
            || self.network.retries(sender)
            || self.is_repetition(send)
        {
            return None;
        }
        let earlier = self.staging.listed_fan_out().map(|it| (route.target, it));
        if let Some(awaited) = earlier.or_else(|| self.full_for_send(route, send)) {
            return Some(awaited);
        }
        let listed = self.dispatcher.listed.take();
        let is_own =
            |it: &Listing| (it.sender, it.published.topic) == (sender, topic) && it.send == *send;
        if let Some(listing) = listed.filter(|it| is_own(it)) {
            let Some(mut blocked) = listing.blocked else {
                route.listed = Some(Box::new(listing.copies));
                return None;
            };
            blocked.sessions.retain(|copy| self.is_known(copy.target()));
            if let Some(awaited) = self.full_for_send(&blocked, send) {
                return Some(awaited);
            }
        }
        let mut outline = outline(&send.message);
        let mut arrived = send.message.clone();
        self.set_arrival(&mut arrived);
        outline.timestamp_ms = arrived.timestamp_ms;
        let listing = Listing {
            sender,
            send: send.clone(),
            published: self.published(topic, &send.message, Some(sender)),
            outline,
            members: self.mqtt.index.find(name),
            copies: ListedCopies::default(),
            blocked: None,
            finished_ms: 0,
        };
        let task = Task::List(Box::new(listing));
        self.dispatcher.deferred.push(TaskOwner::Listing, task);
        let number = self.staging.reserve_number();
        self.staging.listing = Some(number);
        Some((route.target, Place::Release(number)))
    }

    /// Lists the next sessions. After the last, the sends that wait for the listing run again.
    pub(in crate::broker) fn continue_listing(&mut self, mut listing: Box<Listing>) {
        let is_wanted = self.topics.get(listing.published.topic).is_some()
            && self.clients.connections.get(listing.sender).is_some();
        if is_wanted {
            self.list_part(&mut listing);
            if !listing.members.is_empty() && listing.blocked.is_none() {
                return (self.dispatcher.deferred).push(TaskOwner::Listing, Task::List(listing));
            }
            listing.finished_ms = self.now_ms;
            self.dispatcher.listed = Some(listing);
        }
        if let Some(number) = self.staging.listing.take() {
            self.flow.free(Place::Release(number));
        }
    }

    fn list_part(&mut self, listing: &mut Listing) {
        let all = &mut listing.members;
        // The subscriptions of a session stay together.
        let first = all[all.len().saturating_sub(LISTED_MAX)].0;
        let mut members = all.split_off(all.partition_point(|it| it.0 < first));
        work::charge(members.len() as u64 * work::MESSAGE);
        members.retain(|(session, number)| {
            let session = self.mqtt.sessions.get(*session);
            session.is_some_and(|it| it.subscriptions.contains_key(number))
        });
        let mut part = Route::to(Target::Topic(listing.published.topic), Vec::new());
        let message = &listing.send.message;
        self.match_sessions((listing.published, message), &members, &mut part.sessions);
        part.sessions
            .retain_mut(|copy| self.admits_copy(copy, message));
        if self.full_for_send(&part, &listing.send).is_some() {
            listing.blocked = Some(part);
            return;
        }
        let mut encoded = Vec::new();
        for copy in part.sessions {
            listing.copies.queues.insert(copy.queue);
            let copy = self.copy_for_session(copy, &listing.outline, true);
            append_copy(
                &self.difference(copy, &listing.outline).message,
                &mut encoded,
            );
        }
        if !encoded.is_empty() {
            listing.copies.parts.push(encoded);
        }
    }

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
        for target in std::iter::once(&route.target).chain(&route.others) {
            let Target::Topic(topic) = *target else {
                continue;
            };
            let name = &self.topics[topic].record.name;
            if name.starts_with(ADVISORIES) {
                continue;
            }
            let published = self.published(topic, message, sender);
            let groups = self.mqtt.group_index.find(name);
            if route.listed.is_none() {
                let members = self.mqtt.index.find(name);
                work::charge(members.len() as u64 * work::MESSAGE);
                self.match_sessions((published, message), &members, &mut route.sessions);
            }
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
        self.mqtt.index.count(name) + self.mqtt.group_index.count(name) > 0
    }

    /// A session gets one copy, with the highest QoS and all identifiers of its matching subscriptions.
    fn match_sessions(
        &self,
        (published, message): (Published, &Message),
        members: &[Member],
        copies: &mut Vec<SessionCopy>,
    ) {
        let name = &*self.topics[published.topic].record.name;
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
        let first = mqtt.subscription(*group.members.first()?);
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
