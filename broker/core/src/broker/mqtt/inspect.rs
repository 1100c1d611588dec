//! Shows sessions and retained messages to operators, and deletes sessions for them.

use std::ops::Bound::{Excluded, Unbounded};

use super::route::qos_of;
use super::subscribe::topic;
use crate::api::address::ADVISORIES;
use crate::api::admin::Failure;
use crate::api::effect::Effect;
use crate::api::mqtt::{Filter, RetainedStatus, SessionStatus, SubscriptionStatus, Totals};
use crate::broker::Broker;
use crate::state::body::external_bytes;
use crate::state::mqtt::Session;
use crate::state::queue::feed::Feed;
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    /// The numbers of sessions, subscriptions and retained messages.
    pub fn mqtt_totals(&self) -> Totals {
        let mqtt = &self.mqtt;
        Totals {
            sessions: mqtt.sessions.len() as u64,
            persistent_sessions: mqtt.persistent_sessions as u64,
            subscriptions: mqtt.subscriptions as u64,
            retained_messages: mqtt.retained.len() as u64,
            retained_bytes: mqtt.retained.bytes() as u64,
        }
    }

    /// The sessions in the order of their client ids, after `last`.
    pub fn mqtt_sessions(&self, last: Option<&str>) -> impl Iterator<Item = SessionStatus> {
        let range = (last.map_or(Unbounded, Excluded), Unbounded);
        let keys = self.mqtt.by_client_id.range::<str, _>(range);
        keys.map(|(_, key)| self.session_status(&self.mqtt.sessions[*key]))
    }

    /// The filters of one session; none if it does not exist.
    pub fn mqtt_filters(&self, client_id: &str) -> Vec<Filter> {
        let session = self.mqtt.by_client_id.get(client_id).into_iter();
        let all = session.flat_map(|key| self.mqtt.sessions[*key].subscriptions.values());
        all.map(|one| one.record.filter()).collect()
    }

    fn session_status(&self, session: &Session) -> SessionStatus {
        let record = &session.record;
        let queue = session.queue.map(|queue| &self.feeds[queue]);
        let subscriptions = session.subscriptions.values().map(|one| {
            let queue = one.group.map(|group| self.mqtt.groups[group].queue);
            SubscriptionStatus {
                filter: one.record.filter(),
                qos: one.record.qos,
                is_no_local: one.record.no_local,
                queue: queue.map(|queue| self.address(Target::Queue(queue)).name.to_owned()),
            }
        });
        SessionStatus {
            client_id: record.client_id.clone(),
            connection: (session.connection).map(|key| self.clients.connections[key].id),
            user: record.user.as_ref().map(|user| user.name.clone()),
            is_persistent: record.is_persistent,
            left_ms: session.left_ms(),
            ends_ms: session.ends_ms(),
            queue: queue.map(|_| record.queue.clone()),
            messages: queue.map_or(0, Feed::depth),
            bytes: queue.map_or(0, Feed::bytes),
            will_topic: (session.will.as_ref()).map(|will| will.message.destination.clone()),
            subscriptions: subscriptions.collect(),
        }
    }

    /// The retained messages in the order of their topic names, after `last`.
    pub fn retained_messages(
        &self,
        last: Option<&str>,
    ) -> impl Iterator<Item = RetainedStatus<'_>> {
        let retained = self
            .mqtt
            .retained
            .starting_at(last.map_or(Unbounded, Excluded));
        retained.map(|(name, encoded)| {
            let mut message = encoded.decode();
            message.destination = topic(name).to_string();
            RetainedStatus {
                topic: name,
                qos: qos_of(&message),
                body_bytes: (message.body.len() + external_bytes(&message)) as u64,
                message,
            }
        })
    }

    /// The MQTT subscriptions of connected clients that match a topic.
    pub(in crate::broker) fn mqtt_subscribers(&self, topic: &str) -> usize {
        let connected = &self.mqtt.connected;
        if topic.starts_with(ADVISORIES) {
            0
        } else if topic.starts_with('$') {
            connected.count_without_leading_wildcard(topic)
        } else {
            connected.count(topic)
        }
    }

    /// Deletes an offline session, and returns the number of messages in its queue.
    pub(in crate::broker) fn delete_session(
        &mut self,
        client_id: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<u64, Failure> {
        let key = self.offline_session(client_id)?;
        let session = &self.mqtt.sessions[key];
        let messages = session.queue.map_or(0, |queue| self.feeds[queue].depth());
        self.end_session(key, effects);
        Ok(messages)
    }

    pub(in crate::broker) fn delete_mqtt_subscription(
        &mut self,
        client_id: &str,
        filter: &Filter,
        effects: &mut Vec<Effect>,
    ) -> Result<u64, Failure> {
        let key = self.offline_session(client_id)?;
        self.unsubscribe_session(key, filter, effects)?;
        if self.mqtt.sessions[key].subscriptions.is_empty() {
            self.end_session(key, effects);
        }
        Ok(1)
    }

    fn offline_session(&self, client_id: &str) -> Result<Key<Session>, Failure> {
        let name = format!("MQTT session {client_id:?}");
        let Some(key) = self.mqtt.by_client_id.get(client_id).copied() else {
            return Err(Failure::NotFound(name));
        };
        let session = &self.mqtt.sessions[key];
        if session.connection.is_some() {
            let text = format!("{name} is connected: close its connection first");
            return Err(Failure::Conflict(text));
        }
        Ok(key)
    }
}
