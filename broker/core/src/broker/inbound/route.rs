//! Where a send goes: to one destination, or to several at once, each of which gets a message of its own.
//!
//! All that one send makes is stored in one batch, so that it is everywhere or nowhere. Copies that do not
//! fit are staged by that batch.

use replicamq_proto::store::v1::{Header, Message};

use crate::api::address::{Address, DestinationKind};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::destinations::temporary;
use crate::broker::mqtt::SessionCopy;
use crate::broker::outbound::dead_letter::ORIGIN;
use crate::broker::transactions::staging::fan_out;
use crate::message::provenance::set_served_queues;
use crate::state::connection::{Connection, Source};
use crate::state::queue::feed::Owner;
use crate::state::transaction::{Copied, ListedCopies, Prepared, Target};
use crate::util::slab::Key;

/// See the head of this file.
#[derive(Debug)]
pub(in crate::broker) struct Route {
    pub(in crate::broker) target: Target,
    /// Each gets a copy.
    pub(in crate::broker) others: Vec<Target>,
    /// The MQTT queues that get one too, once `route_to_sessions` has run.
    pub(in crate::broker) sessions: Vec<SessionCopy>,
    /// Replaces the copies for sessions, but not those for shared subscriptions, if they are very many.
    pub(in crate::broker) listed: Option<Box<ListedCopies>>,
    /// The address by which the owner of a temporary destination knows it.
    pub(in crate::broker) temporary: Option<String>,
    /// `target` is not the destination that the message names.
    pub(in crate::broker) is_redirected: bool,
}

impl Route {
    pub(in crate::broker) fn to(target: Target, others: Vec<Target>) -> Self {
        Self {
            target,
            others,
            sessions: Vec::new(),
            listed: None,
            temporary: None,
            is_redirected: false,
        }
    }

    pub(in crate::broker) fn destinations(&self) -> impl Iterator<Item = Target> {
        std::iter::once(self.target).chain(self.others.iter().copied())
    }

    pub(in crate::broker) fn copies(&self) -> usize {
        let listed = self.listed.as_ref().map_or(0, |it| it.queues.len());
        1 + self.others.len() + self.sessions.len() + listed
    }

    /// All destinations and MQTT queues, starting with `target`.
    pub(in crate::broker) fn recipients(&self) -> impl Iterator<Item = Target> {
        self.destinations()
            .chain(self.sessions.iter().map(SessionCopy::target))
    }

    /// The destinations whose limits make the producer wait, and whether the message is persistent in each.
    pub(in crate::broker) fn awaited(
        &self,
        message: &Message,
    ) -> impl Iterator<Item = (Target, bool)> {
        let sessions = self.sessions.iter();
        let sessions = sessions.filter_map(|it| Some((it.awaited()?, it.is_stored(message))));
        self.destinations()
            .map(|it| (it, message.persistent))
            .chain(sessions)
    }
}

impl Broker {
    /// Most producers send to one destination again and again. None if it is gone for ever.
    pub(in crate::broker) fn route(
        &mut self,
        connection: Key<Connection>,
        text: &str,
    ) -> Result<Option<Route>, Refusal> {
        let last = &self.clients.connections[connection].last_target;
        if let Some((known, target)) = last
            && known == text
            && self.is_known(*target)
        {
            return Ok(Some(Route::to(*target, Vec::new())));
        }
        let route = self.find_route(text)?;
        if let Some(route) = &route
            && route.temporary.is_none()
            && !is_list(text)
            && !self.is_copied(route.target)
        {
            let last = Some((text.to_owned(), route.target));
            self.clients.connections[connection].last_target = last;
        }
        Ok(route)
    }

    /// The destinations that an address names, before `expand`.
    pub(in crate::broker) fn find_route(&mut self, text: &str) -> Result<Option<Route>, Refusal> {
        if temporary::is_temporary(text) {
            return Ok(self.route_to_temporary(text));
        }
        if is_list(text) {
            return self.route_to_each(text).map(Some);
        }
        let target = self.target(self.parse(text)?)?;
        Ok(Some(Route::to(target, Vec::new())))
    }

    fn route_to_each(&mut self, text: &str) -> Result<Route, Refusal> {
        let addresses = Address::parse_all(text, self.limits.name_bytes_max)?;
        if let Some(wild) = addresses.iter().find(|address| address.is_wild()) {
            return Err(Refusal::WrongKind {
                address: wild.to_string(),
                reason: "wildcards are allowed only in subscriptions, not in sends",
            });
        }
        let mut targets = Vec::with_capacity(addresses.len());
        for address in addresses {
            targets.push(self.target(address)?);
        }
        let others = targets.split_off(1);
        Ok(Route::to(targets[0], others))
    }

    /// The message for each destination.
    pub(in crate::broker) fn spread(&self, route: Route, mut message: Message) -> Prepared {
        let template = self
            .stages_fan_out(&route, &message)
            .then(|| Box::new(message.clone()));
        let outline = template.as_deref().map(fan_out::outline);
        let source = outline.as_ref().unwrap_or(&message);
        let copy = |target| {
            let mut message = source.clone();
            self.readdress(&mut message, target);
            self.set_times(target, &mut message);
            self.list_served_queues(target, &mut message);
            Copied::new(target, message)
        };
        let is_renamed = route.is_redirected || is_list(&message.destination);
        let is_direct = route.others.is_empty() && !is_renamed;
        let sessions = route.sessions.into_iter();
        let sessions = sessions.map(|copy| self.copy_for_session(copy, source, is_direct));
        let copies = route.others.into_iter().map(copy).chain(sessions);
        let copies = match &template {
            Some(template) => copies.map(|copy| self.difference(copy, template)).collect(),
            None => copies.collect(),
        };
        if is_renamed {
            self.readdress(&mut message, route.target);
        }
        if let Some(address) = route.temporary {
            message.destination = address;
        }
        self.set_times(route.target, &mut message);
        self.list_served_queues(route.target, &mut message);
        Prepared {
            copies,
            template,
            listed: route.listed,
            ..Prepared::new(route.target, message)
        }
    }

    /// Its consumers see where it lies, and what its producer wrote.
    pub(in crate::broker) fn readdress(&self, message: &mut Message, target: Target) {
        let address = self.address(target).to_string();
        let written = std::mem::replace(&mut message.destination, address);
        set_served_queues(message, "");
        message.headers.retain(|header| header.name != ORIGIN);
        message.headers.push(Header {
            name: ORIGIN.to_owned(),
            value: written,
        });
    }

    /// The queue or topic that a delivery, or a subscription, is from; none where it is several.
    pub(in crate::broker) fn target_of(&self, source: Source) -> Option<Target> {
        match source {
            Source::Topic(topic) => Some(Target::Topic(topic)),
            Source::Feed(feed) | Source::Browse(feed) => Some(match &self.feeds[feed].owner {
                Owner::Queue(_) => Target::Queue(feed),
                Owner::Durable(durable) => Target::Topic(durable.topic),
                Owner::Shared(shared) => Target::Topic(shared.topic),
            }),
            Source::Several => None,
        }
    }

    pub(in crate::broker) fn address(&self, target: Target) -> Address<'_> {
        match target {
            Target::Queue(key) => match &self.feeds[key].owner {
                Owner::Queue(queue) => Address {
                    kind: DestinationKind::Queue,
                    name: &queue.record.name,
                },
                Owner::Durable(_) | Owner::Shared(_) => {
                    unreachable!("nobody sends to a subscription")
                }
            },
            Target::Topic(key) => Address {
                kind: DestinationKind::Topic,
                name: &self.topics[key].record.name,
            },
        }
    }

    /// With `broker_timestamp`, the rules are those of ActiveMQ's timestamp plugin: a message that is not
    /// stamped keeps its expiration too, whatever the policy's time to live.
    pub(in crate::broker) fn set_times(&self, target: Target, message: &mut Message) {
        // The broker that made a dead letter has set its lifetime.
        if self.is_bridged_letter(target, message) {
            return;
        }
        let policy = self.policy_of(target);
        if !policy.broker_timestamp {
            message.expires_ms = self.expiry(target, message.expires_ms);
            return;
        }
        let is_forwarded = !message.broker_path.is_empty();
        if message.timestamp_ms == 0 || is_forwarded && !policy.broker_timestamp_bridged {
            return;
        }
        let shifted_ms = match message.expires_ms.saturating_sub(message.timestamp_ms) {
            0 => message.expires_ms,
            time_to_live_ms => self.now_ms.saturating_add(time_to_live_ms),
        };
        let expires_ms = self.expiry(target, shifted_ms);
        let is_later = message.expires_ms == 0 || expires_ms > message.expires_ms;
        if is_later || !policy.broker_timestamp_future_only {
            (message.timestamp_ms, message.expires_ms) = (self.now_ms, expires_ms);
        }
    }
}

/// Whether an address names its destinations one by one.
pub(in crate::broker) fn is_list(text: &str) -> bool {
    text.contains(',')
}
