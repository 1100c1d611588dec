//! Exports persistent sessions and retained messages, and recreates sessions for an import.

use std::ops::Bound::{Excluded, Unbounded};

use replicamq_proto::archive::v1::{self as wire, TargetKind};

use super::subscribe::topic;
use crate::access::owner_name;
use crate::api::admin::Failure;
use crate::api::effect::Effect;
use crate::api::mqtt::Filter;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::keyspace::mqtt::{Part, SessionRecord, SubscriptionRecord, User};
use crate::state::mqtt::Session;
use crate::state::mqtt::retained::{PAGE_BYTES_MAX, PAGE_MESSAGES_MAX};
use crate::state::queue::feed::Feed;
use crate::util::slab::Key;

/// The largest subscription identifier that MQTT can encode.
const IDENTIFIER_MAX: u32 = (1 << 28) - 1;

/// The leading items that fit into one response, and at least one.
fn page<T: prost::Message>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut bytes = 0;
    let fits = |item: &T| {
        let has_space = bytes < PAGE_BYTES_MAX;
        bytes += item.encoded_len();
        has_space
    };
    items.take(PAGE_MESSAGES_MAX).take_while(fits).collect()
}

/// Converts between the stored and the exported form of a subscription.
macro_rules! convert {
    ($from:expr => $($to:ident)::+ { $($rest:tt)* }) => {
        $($to)::+ {
            pattern: $from.pattern.clone(),
            share: $from.share.clone(),
            qos: $from.qos,
            no_local: $from.no_local,
            retain_as_published: $from.retain_as_published,
            identifier: $from.identifier,
            replay_from: $from.replay_from.clone(),
            declines_retained: $from.declines_retained,
            $($rest)*
        }
    };
}

pub(in crate::broker) fn exported(session: &Session) -> wire::Target {
    let (record, subscriptions) = (&session.record, session.subscriptions.values());
    let mut state = wire::MqttSessionState {
        expiry_s: record.expiry_s,
        owner: record.user.clone().map(|user| wire::MqttOwner {
            name: user.name,
            groups: user.groups,
            is_system: user.is_system,
        }),
        subscriptions: subscriptions
            .map(|one| convert!(one.record => wire::MqttFilter {}))
            .collect(),
        received: Vec::new(),
        released: session
            .released_in_order()
            .into_iter()
            .map(u32::from)
            .collect(),
    };
    // A connected client is about to reuse these ids, and a stale one would suppress its next message.
    if record.left_ms != 0 && session.grace_until_ms.is_none() {
        state.received = session.received.keys().copied().map(u32::from).collect();
    }
    wire::Target {
        kind: TargetKind::MqttSession.into(),
        client_id: record.client_id.clone(),
        mqtt_session: Some(Box::new(state)),
        ..wire::Target::default()
    }
}

fn packet_id(number: u32) -> Option<u16> {
    u16::try_from(number).ok().filter(|id| *id > 0)
}

fn is_valid(state: &wire::MqttSessionState) -> bool {
    let mut ids = state.received.iter().chain(&state.released);
    ids.all(|id| packet_id(*id).is_some())
        && state.subscriptions.iter().all(|one| {
            one.qos <= 2
                && one.identifier <= IDENTIFIER_MAX
                && one.share.as_ref().is_none_or(|share| !share.contains('/'))
        })
}

impl Broker {
    /// A page of the persistent sessions whose client ids follow `after`.
    pub(in crate::broker) fn exported_sessions(&self, after: &str) -> Vec<wire::Target> {
        let keys = (self.mqtt.by_client_id).range::<str, _>((Excluded(after), Unbounded));
        let sessions = keys.map(|(_, key)| &self.mqtt.sessions[*key]);
        page(
            sessions
                .filter(|one| one.record.is_persistent && one.record.expiry_s > 0)
                .map(exported),
        )
    }

    /// A page of the retained messages whose topics follow `after`. The last page is empty.
    pub(in crate::broker) fn exported_retained(&self, after: &str) -> wire::ExportResponse {
        let retained = self.mqtt.retained.starting_at(Excluded(after));
        let entries = page(retained.map(|(name, encoded)| {
            let mut message = encoded.decode();
            message.destination = topic(name).to_string();
            let entry = Some(wire::Entry {
                message: Some(message),
                ..wire::Entry::default()
            });
            wire::ExportedEntry { entry, number: 0 }
        }));
        let next = (!entries.is_empty()).then(wire::Cursor::default);
        wire::ExportResponse { entries, next }
    }

    /// The queue of a session or shared subscription, if it exists.
    pub(in crate::broker) fn mqtt_backlog(&self, target: &wire::Target) -> Option<Key<Feed>> {
        if target.kind() == TargetKind::MqttSession {
            return self.mqtt.sessions[*self.mqtt.by_client_id.get(&target.client_id)?].queue;
        }
        let (share, pattern) = target.name.split_once('/')?;
        let (share, pattern) = (Some(share.to_owned()), pattern.to_owned());
        let group = self.mqtt.groups_by_filter.get(&Filter { pattern, share })?;
        Some(self.mqtt.groups[*group].queue)
    }

    /// Finds or creates a session, adds the subscriptions that it lacks, and returns its queue.
    pub(in crate::broker) fn import_session(
        &mut self,
        target: &wire::Target,
        effects: &mut Vec<Effect>,
    ) -> Result<Key<Feed>, Failure> {
        let client_id = &target.client_id;
        let state = target.mqtt_session.as_deref();
        let Some(state) = state.filter(|state| is_valid(state) && !client_id.is_empty()) else {
            let reason = format!("the state of MQTT session {client_id:?} is missing or invalid");
            return Err(Refusal::Unfit { reason }.into());
        };
        let key = match self.mqtt.by_client_id.get(client_id).copied() {
            Some(key) if may_continue(&self.mqtt.sessions[key], state) => key,
            Some(_) => {
                return Err(Failure::Conflict(format!(
                    "MQTT session {client_id:?} exists, and is not persistent or belongs to another user: disconnect and delete it first"
                )));
            }
            None => self.create_imported_session(client_id, state)?,
        };
        let queue = self.ensure_session_queue(key, effects);
        let mut subscriptions = state.subscriptions.iter();
        let added = subscriptions.try_for_each(|one| self.import_subscription(key, one, effects));
        self.set_timer(key);
        added?;
        Ok(queue)
    }

    fn create_imported_session(
        &mut self,
        client_id: &str,
        state: &wire::MqttSessionState,
    ) -> Result<Key<Session>, Refusal> {
        self.check_persistent_sessions()?;
        let record = SessionRecord {
            client_id: client_id.to_owned(),
            is_persistent: true,
            expiry_s: state.expiry_s,
            left_ms: self.now_ms,
            user: state.owner.clone().map(|owner| User {
                name: owner.name,
                groups: owner.groups,
                is_system: owner.is_system,
            }),
            ..SessionRecord::default()
        };
        let key = self.add_session(self.mqtt.next_session, record);
        let session = &mut self.mqtt.sessions[key];
        session.rights = self
            .limits
            .permissions
            .rights_of(session.principal().as_ref());
        self.put_session(key);
        for id in state.received.iter().copied().filter_map(packet_id) {
            self.mqtt.sessions[key].received.insert(id, None);
            self.put_part(key, Part::Received(id), Some(&[]));
        }
        for id in state.released.iter().copied().filter_map(packet_id) {
            self.await_completion(key, id);
        }
        Ok(key)
    }

    fn import_subscription(
        &mut self,
        key: Key<Session>,
        exported: &wire::MqttFilter,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let record = convert!(exported => SubscriptionRecord { queue: String::new() });
        let filter = record.filter();
        if self.mqtt.sessions[key].numbers.get(&filter).is_some() {
            return Ok(());
        }
        // A subscription outlives its user's right to read, which routing checks for each message.
        let rights = self.mqtt.sessions[key].rights.take();
        let pattern = self.check_filter(key, &filter, true);
        self.mqtt.sessions[key].rights = rights;
        let pattern = pattern?;
        self.admit_name(&filter.pattern)?;
        let member = (key, self.mqtt.sessions[key].last_subscription + 1);
        self.add_subscription(member, record, pattern);
        self.attach_group(member, effects);
        self.put_subscription(member);
        Ok(())
    }
}

/// Whether an existing session may receive the subscriptions and messages of an exported one.
fn may_continue(session: &Session, state: &wire::MqttSessionState) -> bool {
    let restricted = session.rights.as_deref().zip(state.owner.as_ref());
    session.record.is_persistent
        && restricted.is_none_or(|(rights, owner)| {
            rights.may_act_for(&owner_name(&owner.name, owner.is_system))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_identifier_that_mqtt_cannot_encode_is_invalid() {
        let states = [268_435_455, 268_435_456].map(|identifier| wire::MqttSessionState {
            subscriptions: vec![wire::MqttFilter {
                identifier,
                ..wire::MqttFilter::default()
            }],
            ..wire::MqttSessionState::default()
        });
        assert_eq!(states.each_ref().map(is_valid), [true, false]);
    }
}
