//! Loads sessions and retained messages at startup.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use crate::broker::Broker;
use crate::keyspace::message::parse_value;
use crate::keyspace::mqtt::{self, Part, SessionRecord, SubscriptionRecord, WillRecord};
use crate::keyspace::{Damage, NUMBER_MAX};
use crate::pattern::Pattern;
use crate::state::mqtt::Session;
use crate::state::mqtt::retained::Retained;
use crate::state::transaction::Target;

/// A subscription with its number and parsed pattern.
type Numbered = (u32, SubscriptionRecord, Pattern);

/// The records in the order of their keys.
#[derive(Debug, Default)]
pub(in crate::broker) struct StoredMqtt {
    sessions: BTreeMap<u64, (Session, Vec<Numbered>)>,
    retained: Retained,
}

impl StoredMqtt {
    pub(in crate::broker) fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        // The value outlives the page that it was read with.
        let value = Bytes::copy_from_slice(value);
        match key.first() {
            Some(&mqtt::SESSION_KIND) => {
                let (number, record) = mqtt::parse_session(key, value)?;
                let session = Session::new(number, record);
                self.sessions.insert(number, (session, Vec::new()));
                Ok(())
            }
            Some(&mqtt::PART_KIND) => self.add_part(Part::parse(key)?, value),
            _ => {
                let mut message = parse_value(value)?;
                let destination = std::mem::take(&mut message.destination);
                self.retained
                    .insert(mqtt::parse_retained(key, &destination)?, message);
                Ok(())
            }
        }
    }

    fn add_part(&mut self, (session, part): (u64, Part), value: Bytes) -> Result<(), Damage> {
        let (session, subscriptions) = self.sessions.get_mut(&session).ok_or(Damage::Key)?;
        match part {
            Part::Will => {
                let will = WillRecord::decode(value).map_err(|_| Damage::Value)?;
                session.will = Some(Box::new(will));
            }
            Part::Subscription(number) => {
                let record = SubscriptionRecord::decode(value).map_err(|_| Damage::Value)?;
                let pattern = Pattern::parse(&record.pattern).map_err(|_| Damage::Value)?;
                subscriptions.push((number, record, pattern));
            }
            Part::Received(id) => {
                let content = value.as_ref().try_into().map(u64::from_be_bytes);
                session.received.insert(id, content.ok());
            }
            Part::Released(id) => {
                let position = value.as_ref().try_into().map(u64::from_be_bytes).ok();
                let position = position.filter(|position| *position <= NUMBER_MAX);
                let position = position.ok_or(Damage::Value)?;
                session.last_released = session.last_released.max(position);
                session.released.insert(id, position);
            }
        }
        Ok(())
    }
}

impl Broker {
    /// Restores about `most` sessions and subscriptions, after all queues. Returns how many, or the key of a record that contradicts an
    /// earlier one.
    pub(in crate::broker) fn restore_mqtt(
        &mut self,
        stored: &mut StoredMqtt,
        most: usize,
    ) -> Result<usize, [u8; 9]> {
        if stored.retained.len() > 0 {
            self.mqtt.retained = std::mem::take(&mut stored.retained);
        }
        let mut restored = 0;
        while restored < most
            && let Some((number, (mut session, subscriptions))) = stored.sessions.pop_first()
        {
            restored += 1 + subscriptions.len();
            let shared = subscriptions.iter().map(|(_, record, _)| &record.queue);
            let mut queues = shared.chain(std::iter::once(&session.record.queue));
            let is_foreign = |name: &String| {
                let queue = self.queues_by_name.get(name);
                queue.is_some_and(|queue| !self.feeds[queue].is_mqtt())
            };
            let client_id = &session.record.client_id;
            if self.mqtt.by_client_id.contains_key(client_id) || queues.any(is_foreign) {
                return Err(mqtt::session_key(number));
            }
            let SessionRecord {
                is_persistent,
                queue,
                ..
            } = &session.record;
            if *is_persistent && !queue.is_empty() {
                let queue = self.mqtt_queue(queue);
                self.hold_on(Target::Queue(queue));
                session.queue = Some(queue);
            }
            (session.is_stored, session.is_restored) = (true, true);
            self.mqtt.will_bytes += session.will.as_deref().map_or(0, WillRecord::encoded_len);
            session.rights = (self.limits.permissions).rights_of(session.principal().as_ref());
            let key = self.add_session(number, session.record.clone());
            if let Some(will) = session
                .will
                .as_ref()
                .filter(|_| session.record.left_ms == 0)
            {
                self.mqtt.lost_wills.insert(key, &will.message);
            }
            self.mqtt.sessions[key] = session;
            self.mqtt.unscheduled.push(key);
            for (number, record, pattern) in subscriptions {
                self.add_subscription((key, number), record, pattern);
            }
        }
        Ok(restored)
    }
}
