//! The subscriptions of sessions, and the groups that shared ones form.

use std::collections::BTreeSet;

use prost::Message as _;

use crate::api::address::{ADVISORIES, Address, DestinationKind, shortened};
use crate::api::audit::ClientAction;
use crate::api::effect::Effect;
use crate::api::mqtt::{Filter, Options, RetainHandling, SHARED_QUEUES};
use crate::api::network::DemandId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::access::{denied, may_subscribe, url};
use crate::keyspace::mqtt::{Part, SubscriptionRecord};
use crate::pattern::Pattern;
use crate::policy::quota::Resource;
use crate::state::mqtt::{Group, Member, Mqtt, Session, Subscription};
use crate::state::outbox::Safe;
use crate::state::transaction::Target;
use crate::util::names::long_bytes;
use crate::util::slab::Key;

/// The levels of one filter, as in Mosquitto, and of all filters. Each takes up to 400 bytes in the index.
const FILTER_LEVELS_MAX: usize = 200;
const LEVELS_MAX: usize = if cfg!(test) { 100_000 } else { 4_000_000 };

fn levels(pattern: &str) -> usize {
    pattern.split('.').count()
}

pub(super) fn topic(name: &str) -> Address<'_> {
    let kind = DestinationKind::Topic;
    Address { kind, name }
}

/// The members of a group read one queue, so each must be able to read every topic that the filter matches.
pub(super) fn may_share(mqtt: &Mqtt, member: Member) -> bool {
    let pattern = &mqtt.subscription(member).record.pattern;
    let rights = mqtt.sessions[member.0].rights.as_deref();
    rights.is_none_or(|rights| may_subscribe(rights, topic(pattern), true))
}

impl Broker {
    pub(super) fn subscribe_session(
        &mut self,
        key: Key<Session>,
        (filter, options): (Filter, Options),
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let known = self.mqtt.sessions[key].numbers.get(&filter).copied();
        let pattern = self.check_filter(key, &filter, known.is_none())?;
        if known.is_none() {
            self.admit_name(&filter.pattern)?;
        }
        self.ensure_session_queue(key, effects);
        let replays = filter.share.is_none()
            && self.mqtt.retained.len() > 0
            && match options.retain_handling {
                RetainHandling::Always => true,
                RetainHandling::IfNew => known.is_none(),
                RetainHandling::Never => false,
            };
        let declines_retained = options.retain_handling == RetainHandling::Never;
        let number = known.unwrap_or_else(|| {
            let number = self.mqtt.sessions[key].last_subscription + 1;
            let record = SubscriptionRecord {
                pattern: filter.pattern,
                share: filter.share,
                declines_retained,
                ..SubscriptionRecord::default()
            };
            self.add_subscription((key, number), record, pattern);
            number
        });
        let member = (key, number);
        let record = &mut self.subscription_mut(member).record;
        record.qos = options.qos.min(2).into();
        record.no_local = options.no_local;
        record.retain_as_published = options.retain_as_published;
        record.declines_retained = declines_retained;
        record.identifier = options.identifier;
        if replays {
            record.replay_from = Some(String::new());
            self.begin_replay(member);
            // One SUBSCRIBE can have thousands of filters, whose first pages must not all be queued at once.
            if self.wants_page(key) {
                self.replay_page(member, effects);
            }
        }
        self.attach_group(member, effects);
        Ok(self.put_subscription(member))
    }

    pub(super) fn check_filter(
        &self,
        key: Key<Session>,
        filter: &Filter,
        is_new: bool,
    ) -> Result<Pattern, Refusal> {
        let text = topic(&filter.pattern).to_string();
        let addresses = Address::parse_all(&text, self.topic_name_limit())?;
        let pattern = Pattern::parse(&filter.pattern).ok();
        let pattern = pattern.filter(|_| addresses == [topic(&filter.pattern)]);
        let wrong = |reason| Refusal::WrongKind {
            address: shortened(&text),
            reason,
        };
        let pattern = pattern.ok_or_else(|| wrong("an MQTT subscription has one topic filter"))?;
        if levels(&filter.pattern) > FILTER_LEVELS_MAX {
            return Err(wrong("a topic filter has at most 200 levels"));
        }
        if filter.pattern.starts_with(ADVISORIES) {
            return Err(wrong("MQTT clients cannot subscribe to advisory topics"));
        }
        if let Some(share) = &filter.share {
            self.check_name("the length of a share name", share)?;
        }
        let (session, address) = (&self.mqtt.sessions[key], topic(&filter.pattern));
        if let Some(rights) = session.rights.as_deref()
            && !may_subscribe(rights, address, filter.share.is_some())
        {
            return Err(denied(rights, ClientAction::Read, url(address)));
        }
        if is_new && let Some(connection) = session.connection {
            self.check_connector_consumers(connection, session.subscriptions.len(), &url(address))?;
            self.quotas.check(connection, Resource::Consumers, 1)?;
        }
        let (what, limit) = if !is_new {
            return Ok(pattern);
        } else if session.subscriptions.len() >= self.limits.connection_subscriptions_max
            || session.last_subscription >= u32::MAX - 1
        {
            let what = "the number of subscriptions of an MQTT session";
            (what, self.limits.connection_subscriptions_max)
        } else if self.mqtt.subscriptions >= self.limits.subscriptions_max {
            let what = "the total number of MQTT subscriptions";
            (what, self.limits.subscriptions_max)
        } else if self.mqtt.levels >= LEVELS_MAX {
            (
                "the total number of levels in MQTT topic filters",
                LEVELS_MAX,
            )
        } else {
            return Ok(pattern);
        };
        Err(Refusal::LimitReached {
            what,
            limit: limit as u64,
            cure: "remove some, or use wildcards",
        })
    }

    pub(super) fn subscription_mut(&mut self, (key, number): Member) -> &mut Subscription {
        let subscription = self.mqtt.sessions[key].subscriptions.get_mut(&number);
        subscription.expect("members are removed with their subscriptions")
    }

    pub(super) fn put_subscription(&mut self, member: Member) -> Safe {
        let value = self.mqtt.subscription(member).record.encode_to_vec();
        self.put_part(member.0, Part::Subscription(member.1), Some(&value))
    }

    /// Adds a new or stored subscription.
    pub(super) fn add_subscription(
        &mut self,
        member: Member,
        mut record: SubscriptionRecord,
        pattern: Pattern,
    ) {
        let group = record.share.is_some();
        let group = group.then(|| self.join_group(member, &mut record, &pattern));
        if group.is_none() {
            self.mqtt.index.insert(&pattern, member);
        }
        if record.replay_from.is_some() {
            self.begin_replay(member);
        }
        if self.mqtt.sessions[member.0].connection.is_some() {
            self.mqtt.connected.insert(&pattern, member);
        }
        self.mqtt.subscriptions += 1;
        self.mqtt.levels += levels(&record.pattern);
        self.mqtt.long_filter_bytes += long_bytes(&record.pattern);
        let session = &mut self.mqtt.sessions[member.0];
        session.last_subscription = member.1;
        session.numbers.insert(Box::new(record.filter()), member.1);
        let subscription = Box::new(Subscription {
            record,
            pattern,
            group,
        });
        session.subscriptions.insert(member.1, subscription);
        if let Some(connection) = session.connection {
            self.update_quota_usage(connection);
        }
        self.announce_mqtt(member);
    }

    fn join_group(
        &mut self,
        member: Member,
        record: &mut SubscriptionRecord,
        pattern: &Pattern,
    ) -> Key<Group> {
        let filter = record.filter();
        let known = self.mqtt.groups_by_filter.get(&filter).copied();
        let key = known.unwrap_or_else(|| {
            let queue = if record.queue.is_empty() {
                let share = record.share.as_deref().unwrap_or_default();
                self.new_mqtt_queue(SHARED_QUEUES, share).0
            } else {
                let queue = self.mqtt_queue(&record.queue);
                self.hold_on(Target::Queue(queue));
                queue
            };
            let key = self.mqtt.groups.insert(Group {
                queue,
                members: BTreeSet::new(),
            });
            self.mqtt.groups_by_filter.insert(filter, key);
            self.mqtt.group_index.insert(pattern, key);
            key
        });
        let group = &mut self.mqtt.groups[key];
        group.members.insert(member);
        let queue = Target::Queue(group.queue);
        self.address(queue).name.clone_into(&mut record.queue);
        key
    }

    pub(super) fn unsubscribe_session(
        &mut self,
        key: Key<Session>,
        filter: &Filter,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let number = self.mqtt.sessions[key].numbers.get(filter).copied();
        let number = number.ok_or(Refusal::SubscriptionUnknown)?;
        self.adopt_deliveries((key, number), effects);
        let safe = self.remove_subscription((key, number), effects);
        if let Some(connection) = self.mqtt.sessions[key].connection {
            self.update_quota_usage(connection);
        }
        Ok(safe)
    }

    pub(super) fn remove_subscription(
        &mut self,
        member: Member,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        let safe = self.put_part(member.0, Part::Subscription(member.1), None);
        self.retract_mqtt(member);
        self.detach_group(member, effects);
        let mqtt = &mut self.mqtt;
        let session = &mut mqtt.sessions[member.0];
        let subscription = session.subscriptions.remove(&member.1);
        let subscription = subscription.expect("its number was just found");
        let filter = subscription.record.filter();
        session.numbers.remove(&filter);
        mqtt.subscriptions -= 1;
        mqtt.levels -= levels(&filter.pattern);
        mqtt.long_filter_bytes -= long_bytes(&filter.pattern);
        mqtt.connected.remove(&subscription.pattern, member);
        let Some(key) = subscription.group else {
            mqtt.index.remove(&subscription.pattern, member);
            mqtt.replays.unsubscribed(member, subscription);
            return safe;
        };
        mqtt.replays.finish(member);
        let group = &mut mqtt.groups[key];
        group.members.remove(&member);
        if group.members.is_empty() {
            let queue = group.queue;
            mqtt.groups.remove(key);
            mqtt.groups_by_filter.remove(&filter);
            mqtt.group_index.remove(&subscription.pattern, key);
            self.release_mqtt_queue(queue);
        }
        safe
    }

    /// How a subscription is announced to other brokers: as a durable one if its session is persistent.
    pub(in crate::broker) fn mqtt_demand(&self, member: Member) -> (DemandId, String) {
        let session = &self.mqtt.sessions[member.0];
        let record = &self.mqtt.subscription(member).record;
        let id = if session.record.is_persistent {
            let share = record.share.as_deref().unwrap_or_default();
            DemandId::Durable {
                client_id: session.record.client_id.clone(),
                name: format!("MQTT:{share}/{}", record.pattern),
            }
        } else {
            let broker = self.ids.broker.as_deref().unwrap_or("ID:replicamq");
            let (epoch, session, number) = (self.epoch, session.number, member.1);
            DemandId::Consumer(format!("{broker}-mqtt-{epoch}-{session}:1:{number}"))
        };
        (id, topic(&record.pattern).to_string())
    }
}
