//! The life of a session: its start, its connections, its will and its end.

use prost::Message as _;

use super::subscribe::topic;
use crate::access::owner_name;
use crate::api::audit::ClientAction;
use crate::api::effect::Effect;
use crate::api::mqtt::{NEVER_EXPIRES, Open, Opened, Will};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::access::denied;
use crate::compatibility::Difference;
use crate::keyspace::mqtt::{Part, SessionRecord, User, WillRecord, session_key};
use crate::policy::quota::Resource;
use crate::state::connection::Connection;
use crate::state::mqtt::Session;
use crate::state::outbox::Safe;
use crate::util::slab::Key;

/// A new master waits one and a half keep-alive intervals for a client of the old one, within these bounds.
const GRACE_MS_MIN: u64 = 5_000;
const GRACE_MS_MAX: u64 = 20_000;

/// The masters that wait for one lost client. The second covers a failover during the wait of the first, and without
/// a limit a broker that restarts often would never end the session.
const GRACES_MAX: u32 = 2;

/// The timers that one tick sets. Each subscription of their sessions counts too.
const SCHEDULED_MAX: usize = 2_000;

/// The work of one tick on due timers: each counts, as do the subscriptions that it removes and the copies of its will.
const TIMER_WORK_MAX: usize = 1_000;

impl Session {
    fn after(&self, ms: u64) -> u64 {
        let due_ms = self.left_ms().saturating_add(ms);
        due_ms.max(self.grace_until_ms.unwrap_or(0))
    }

    /// When it ends if it stays offline.
    pub(super) fn ends_ms(&self) -> Option<u64> {
        let seconds = self.record.expiry_s;
        let chosen_ms = (seconds != NEVER_EXPIRES).then(|| u64::from(seconds) * 1_000);
        let policy_ms = (self.forget_after_ms != 0).then_some(self.forget_after_ms);
        let ms = chosen_ms.into_iter().chain(policy_ms).min()?;
        (self.connection.is_none() && !self.is_restored).then(|| self.after(ms))
    }

    fn has_expired(&self, now_ms: u64) -> bool {
        self.ends_ms().is_some_and(|due_ms| due_ms <= now_ms)
    }

    /// Starts the wait for a client that was connected to an earlier master. Returns whether the record changed.
    fn await_client(&mut self, restored_ms: u64) -> bool {
        let record = &mut self.record;
        if record.left_ms != 0 {
            return false;
        }
        if record.lost_ms == 0 {
            record.lost_ms = restored_ms;
        }
        let waits = record.graces < GRACES_MAX;
        record.graces += u32::from(waits);
        let from_ms = if waits { restored_ms } else { record.lost_ms };
        let wait_ms = (u64::from(record.keep_alive_s) * 1_500).clamp(GRACE_MS_MIN, GRACE_MS_MAX);
        self.grace_until_ms = Some(from_ms.saturating_add(wait_ms));
        waits
    }

    pub(super) fn released_in_order(&self) -> Vec<u16> {
        let mut released: Vec<u16> = self.released.keys().copied().collect();
        released.sort_by_key(|id| self.released[id]);
        released
    }

    fn will_ms(&self) -> Option<u64> {
        let will = self.will.as_ref().filter(|_| self.connection.is_none())?;
        Some(self.after(u64::from(will.delay_s) * 1_000))
    }
}

impl Broker {
    pub(super) fn open_session(
        &mut self,
        connection: Key<Connection>,
        open: Open,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let client_id = self.clients.connections[connection].client_id.clone();
        let client_id = client_id.ok_or(Refusal::ClientIdMissing)?;
        self.schedule_sessions(1);
        if let Some(key) = self.mqtt.by_client_id.get(&client_id).copied() {
            self.set_timer(key);
            if self.mqtt.sessions[key].has_expired(self.now_ms) {
                self.end_session(key, effects);
            } else {
                self.run_timer(key, effects);
            }
        }
        let known = self.mqtt.by_client_id.get(&client_id).copied();
        self.check_open(connection, known, &open, effects)?;
        let will = open.will.map(|will| self.will_record(connection, will));
        if let Some(will) = &will {
            self.cancel_lost_will(connection, known, will);
        }

        let resumed = known.and_then(|key| self.resume_or_end(key, open.clean_start, effects));
        let key = resumed.unwrap_or_else(|| {
            let record = SessionRecord {
                client_id,
                is_persistent: open.expiry_s > 0,
                ..SessionRecord::default()
            };
            self.add_session(self.mqtt.next_session, record)
        });
        self.clients.connections[connection].mqtt = Some(key);
        self.update_quota_usage(connection);
        self.mqtt.set_connection(key, Some(connection));
        self.resume_replays(key);
        let session = &mut self.mqtt.sessions[key];
        session.grace_until_ms = None;
        session.packet_bytes_max = usize::MAX;
        session.record.left_ms = 0;
        (session.record.lost_ms, session.record.graces) = (0, 0);
        session.record.expiry_s = open.expiry_s;
        session.record.keep_alive_s = open.keep_alive_s.into();
        if let Some(will) = &will {
            let (key, bytes) = (Part::Will.key(session.number), will.encoded_len());
            self.outbox.encoder.put_encoded(&key, &**will, bytes);
            self.mqtt.will_bytes += bytes;
        }
        session.will = will;
        let released = session.released_in_order();
        let queued = session.queue.map_or(0, |queue| self.feeds[queue].depth());
        self.adopt_user(key);
        self.put_session(key);
        self.set_timer(key);
        effects.push(Effect::MqttOpened {
            connection: self.clients.connections[connection].id,
            opened: Box::new(Opened {
                is_present: resumed.is_some(),
                released,
                queued,
            }),
        });
        if known.is_some() || self.mqtt.sessions[key].is_stored {
            return Ok(self.outbox.everything());
        }
        Ok(Safe::Now)
    }

    fn check_open(
        &self,
        connection: Key<Connection>,
        known: Option<Key<Session>>,
        open: &Open,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        if let Some(key) = known.filter(|_| !open.clean_start) {
            let resumed = self.mqtt.sessions[key].subscriptions.len();
            self.quotas
                .check(connection, Resource::Consumers, resumed)?;
        }
        let known = known.map(|key| &self.mqtt.sessions[key].record);
        if open.expiry_s > 0 && !known.is_some_and(|record| record.is_persistent) {
            self.check_persistent_sessions()?;
        }
        let will_topic = open.will.as_ref().map(|will| &*will.message.destination);
        if let Some(topic) = will_topic {
            self.check_address(topic)?;
            let limit = self.limits.retained_bytes_max;
            if self.mqtt.will_bytes >= limit {
                return Err(Refusal::LimitReached {
                    what: "the total size of all wills",
                    limit: limit as u64,
                    cure: "use smaller wills, or raise mqtt_retained_bytes_max",
                });
            }
        }
        let Some(rights) = self.clients.connections[connection].rights.as_deref() else {
            return Ok(());
        };
        if let Some(record) = known
            && let Some(owner) = &record.user
            && !rights.may_act_for(&owner_name(&owner.name, owner.is_system))
        {
            let target = format!("MQTT session {}", record.client_id);
            return Err(denied(rights, ClientAction::UseSubscription, target));
        }
        match will_topic.map_or(Ok(()), |topic| self.authorize_write(rights, topic, true)) {
            // `publish_will` checks the right again, and drops the will.
            Err(refusal @ Refusal::Denied(_))
                if self.limits.compatibility.selects(Difference::MqttDenial) =>
            {
                self.actor(connection).audit_refusal(&refusal, effects);
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Refuses a further persistent session at the limit.
    pub(super) fn check_persistent_sessions(&self) -> Result<(), Refusal> {
        let limit = self.limits.durables_max;
        if self.mqtt.persistent_sessions < limit {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the number of persistent MQTT sessions",
            limit: limit as u64,
            cure: "delete unused ones, or raise durables_max",
        })
    }

    fn will_record(&self, connection: Key<Connection>, will: Will) -> Box<WillRecord> {
        let mut message = will.message;
        self.set_user_id(connection, &mut message);
        Box::new(WillRecord {
            message: super::retained::compacted(&message),
            delay_s: will.delay_s,
            expiry_s: will.expiry_s,
        })
    }

    /// Takes a new connection for the return of one client that an earlier master lost, if their wills are alike.
    fn cancel_lost_will(
        &mut self,
        connection: Key<Connection>,
        known: Option<Key<Session>>,
        will: &WillRecord,
    ) {
        // A known client cancels its own will, unless another connection has done that.
        let own = known.map(|key| &self.mqtt.sessions[key]);
        if own.is_some_and(|own| own.will.is_some() || own.grace_until_ms.is_none()) {
            return;
        }
        let (will, mqtt) = (&will.message, &self.mqtt);
        let rights = self.clients.connections[connection].rights.as_deref();
        if let Some(key) = mqtt.lost_wills.cancelled_by(will, &mqtt.sessions)
            && rights.is_none_or(|it| self.authorize_write(it, &will.destination, true).is_ok())
        {
            self.take_will(key);
        }
    }

    fn resume_replays(&mut self, key: Key<Session>) {
        let all = self.mqtt.sessions[key].subscriptions.iter();
        let replaying = all.filter(|(_, one)| one.record.replay_from.is_some());
        for number in replaying.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.begin_replay((key, number));
        }
    }

    /// Returns the session if the new connection continues it.
    fn resume_or_end(
        &mut self,
        key: Key<Session>,
        clean_start: bool,
        effects: &mut Vec<Effect>,
    ) -> Option<Key<Session>> {
        let session = &self.mqtt.sessions[key];
        let is_resumed = session.record.is_persistent && !clean_start;
        // After a failover it was the broker that failed, and the client is back in time.
        if is_resumed || session.grace_until_ms.is_some() {
            self.take_will(key);
        }
        if !is_resumed {
            self.end_session(key, effects);
        }
        is_resumed.then_some(key)
    }

    pub(super) fn add_session(&mut self, number: u64, record: SessionRecord) -> Key<Session> {
        let mqtt = &mut self.mqtt;
        mqtt.next_session = number + 1;
        mqtt.persistent_sessions += usize::from(record.is_persistent);
        let client_id = record.client_id.clone();
        let key = mqtt.sessions.insert(Session::new(number, record));
        mqtt.by_client_id.insert(client_id, key);
        key
    }

    /// Gives a connected session the user and rights of its connection. Returns whether its record changed.
    fn adopt_user(&mut self, key: Key<Session>) -> bool {
        let session = &mut self.mqtt.sessions[key];
        let Some(connection) = session.connection else {
            return false;
        };
        let connection = &self.clients.connections[connection];
        session.rights.clone_from(&connection.rights);
        let user = connection.peer.principal.as_deref().map(User::from);
        std::mem::replace(&mut session.record.user, user) != session.record.user
    }

    /// Applies the new rights of a connection to its session.
    pub(in crate::broker) fn recheck_session(
        &mut self,
        connection: Key<Connection>,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(key) = self.clients.connections[connection].mqtt {
            if self.adopt_user(key) {
                self.put_session(key);
            }
            self.attach_consumers(key, effects);
        }
    }

    /// Applies new permission rules and policies to the sessions without a connection.
    pub(in crate::broker) fn recheck_offline_sessions(&mut self) {
        self.mqtt.unscheduled = self.mqtt.sessions.iter().map(|(key, _)| key).collect();
        let permissions = &self.limits.permissions;
        for key in &self.mqtt.unscheduled {
            let session = &mut self.mqtt.sessions[*key];
            if session.connection.is_none() {
                session.rights = permissions.rights_of(session.principal().as_ref());
            }
        }
    }

    /// Stores the record of a session that a new master would need.
    pub(super) fn put_session(&mut self, key: Key<Session>) {
        let session = &mut self.mqtt.sessions[key];
        if session.record.is_persistent || session.will.is_some() {
            session.is_stored = true;
            let (key, record) = (session_key(session.number), &session.record);
            let encoder = &mut self.outbox.encoder;
            encoder.put_encoded(&key, record, record.encoded_len());
        }
    }

    pub(super) fn close_session(
        &mut self,
        key: Key<Session>,
        keeps_will: bool,
        expiry_s: Option<u32>,
    ) -> Safe {
        let mut is_changed = !keeps_will && self.take_will(key).is_some();
        let record = &mut self.mqtt.sessions[key].record;
        if let Some(expiry_s) = expiry_s.filter(|_| record.is_persistent) {
            record.expiry_s = expiry_s;
            self.put_session(key);
            is_changed = true;
        }
        if is_changed {
            self.outbox.this_batch()
        } else {
            Safe::Now
        }
    }

    /// The connection of a session has ended, and so have its consumers.
    pub(in crate::broker) fn leave_session(
        &mut self,
        key: Key<Session>,
        effects: &mut Vec<Effect>,
    ) {
        self.mqtt.wake(key);
        self.mqtt.withheld.remove(&key);
        self.mqtt.set_connection(key, None);
        let held = self.mqtt.replays.remove(key);
        if let Some(queue) = self.mqtt.sessions[key].queue {
            self.return_held(queue, held);
            self.feeds[queue].shrink_if_idle(self.now_ms);
        }
        let session = &mut self.mqtt.sessions[key];
        session.credit = 0;
        session.record.left_ms = self.now_ms;
        if session.record.expiry_s > 0 {
            self.put_session(key);
        }
        self.run_timer(key, effects);
    }

    /// The `forget_durable_after` of an offline session, as for a durable subscription to all its filters.
    fn forget_session_after(&self, session: &Session) -> u64 {
        if session.connection.is_some() {
            return 0;
        }
        let patterns = session
            .subscriptions
            .values()
            .map(|one| &*one.record.pattern);
        let any = session.subscriptions.is_empty().then_some(">");
        self.forget_collection_after(&patterns.chain(any).map(topic).collect::<Vec<_>>())
    }

    pub(super) fn set_timer(&mut self, key: Key<Session>) {
        let session = &mut self.mqtt.sessions[key];
        if std::mem::take(&mut session.is_restored)
            && session.await_client(*self.mqtt.restored_ms.get_or_insert(self.now_ms))
        {
            self.put_session(key);
        }
        let forget_after_ms = self.forget_session_after(&self.mqtt.sessions[key]);
        let session = &mut self.mqtt.sessions[key];
        session.forget_after_ms = forget_after_ms;
        let due_ms = session.will_ms().into_iter().chain(session.ends_ms()).min();
        if let Some(before_ms) = std::mem::replace(&mut session.due_ms, due_ms) {
            self.mqtt.timers.remove(&(before_ms, key));
        }
        self.mqtt.timers.extend(due_ms.map(|due_ms| (due_ms, key)));
    }

    /// Sets the timers of the next unscheduled sessions.
    fn schedule_sessions(&mut self, work_max: usize) {
        let mut work = 0;
        while work < work_max
            && let Some(key) = self.mqtt.unscheduled.pop()
        {
            work += 1;
            if let Some(session) = self.mqtt.sessions.get(key) {
                work += session.subscriptions.len();
                self.set_timer(key);
            }
        }
    }

    pub(super) fn run_session_timers(&mut self, effects: &mut Vec<Effect>) {
        self.schedule_sessions(SCHEDULED_MAX);
        let mut work = 0;
        while work < TIMER_WORK_MAX
            && !self.is_batch_full()
            && let Some(&(due_ms, key)) = self.mqtt.timers.first()
            && due_ms <= self.now_ms
        {
            let (enqueued, subscriptions) = (self.traffic.enqueued, self.mqtt.subscriptions);
            self.run_timer(key, effects);
            let copies = self.traffic.enqueued.saturating_sub(enqueued);
            work += 1 + subscriptions - self.mqtt.subscriptions;
            work += usize::try_from(copies).unwrap_or(TIMER_WORK_MAX);
        }
    }

    /// Does whatever is due for a session, which may end it. One with very many subscriptions ends in several ticks.
    fn run_timer(&mut self, key: Key<Session>, effects: &mut Vec<Effect>) {
        let now_ms = self.now_ms;
        if self.mqtt.sessions[key].has_expired(now_ms) {
            if self.mqtt.sessions[key].subscriptions.len() <= TIMER_WORK_MAX {
                return self.end_session(key, effects);
            }
            self.remove_subscriptions(key, TIMER_WORK_MAX, effects);
        }
        let session = &self.mqtt.sessions[key];
        if session.will_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            self.publish_will(key, effects);
        }
        self.set_timer(key);
    }

    fn take_will(&mut self, key: Key<Session>) -> Option<Box<WillRecord>> {
        let session = &mut self.mqtt.sessions[key];
        let will = session.will.take()?;
        self.mqtt.will_bytes -= will.encoded_len();
        self.mqtt.lost_wills.remove(key, &will.message);
        self.outbox.encoder.delete(&Part::Will.key(session.number));
        Some(will)
    }

    /// Publishes the will in the batch that deletes it. Nobody could wait for space, so it may overdraw the store.
    fn publish_will(&mut self, key: Key<Session>, effects: &mut Vec<Effect>) {
        let Some(will) = self.take_will(key) else {
            return;
        };
        let mut message = will.message;
        if let Some(seconds) = will.expiry_s {
            message.expires_ms = self.now_ms.saturating_add(u64::from(seconds) * 1_000);
        }
        let allowed = match self.mqtt.sessions[key].rights.as_deref() {
            Some(rights) => self.authorize_write(rights, &message.destination, true),
            None => Ok(()),
        };
        let allowed = allowed.and_then(|()| self.check_retained(&message));
        let allowed = allowed.and_then(|()| self.check_overdraft());
        let destination = message.destination.clone();
        match allowed.and_then(|()| self.direct(message)) {
            Ok(Some(prepared)) => _ = self.publish(prepared, effects),
            Ok(None) => self.count_unrouted(&destination),
            Err(refusal) => self.count_refused(&refusal),
        }
        self.outbox.urge();
    }

    fn remove_subscriptions(&mut self, key: Key<Session>, most: usize, effects: &mut Vec<Effect>) {
        let numbers = self.mqtt.sessions[key].subscriptions.keys().take(most);
        for number in numbers.copied().collect::<Vec<_>>() {
            self.remove_subscription((key, number), effects);
        }
    }

    /// Deletes a session without a connection, and publishes its will.
    pub(super) fn end_session(&mut self, key: Key<Session>, effects: &mut Vec<Effect>) {
        self.remove_subscriptions(key, usize::MAX, effects);
        self.publish_will(key, effects);
        let session = self.mqtt.sessions.remove(key).expect("it was just used");
        self.mqtt.by_client_id.remove(&session.record.client_id);
        if let Some(due_ms) = session.due_ms {
            self.mqtt.timers.remove(&(due_ms, key));
        }
        let encoder = &mut self.outbox.encoder;
        if session.is_stored {
            encoder.delete(&session_key(session.number));
        }
        if session.record.is_persistent {
            self.mqtt.persistent_sessions -= 1;
            let received = session.received.into_keys().map(Part::Received);
            for part in received.chain(session.released.into_keys().map(Part::Released)) {
                encoder.delete(&part.key(session.number));
            }
        }
        if let Some(queue) = session.queue {
            self.release_mqtt_queue(queue);
        }
    }
}
