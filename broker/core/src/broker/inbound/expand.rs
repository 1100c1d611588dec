//! Expands the destinations that a send names into those that get its message: forwarding targets,
//! consumer queues of virtual topics, and mirror topics.
//!
//! Each named destination gives any other at most one copy, so cycles end.

use std::collections::BTreeSet;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::inbound::route::Route;
use crate::policy::Policy;
use crate::state::connection::Connection;
use crate::state::network::served;
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work;

/// The longest chain of destinations that pass a message on.
const HOPS_MAX: usize = 32;

/// The progress of expanding one named destination.
struct Expansion<'a> {
    /// `None` for a scheduled message, which passes every filter until it is due.
    message: Option<&'a Message>,
    visited: BTreeSet<Target>,
    /// The destinations that are being expanded, outermost first.
    path: Vec<Target>,
    recipients: Vec<Target>,
}

/// How the message reaches a destination.
#[derive(Clone, Copy)]
struct Hop {
    /// The sending connection, until a forwarding rule of this broker takes over.
    sender: Option<Key<Connection>>,
    /// Consumer queues are never mirrored: mirrors are virtual topics, so that could go on without end.
    may_mirror: bool,
}

impl Broker {
    /// Whether other destinations may get the messages that are sent to this one.
    pub(in crate::broker) fn is_copied(&self, target: Target) -> bool {
        let policy = self.policy_of(target);
        !policy.forward_to.is_empty()
            || match target {
                Target::Queue(_) => policy.mirrored,
                Target::Topic(_) => policy.virtual_topic,
            }
    }

    pub(in crate::broker) fn needs_expansion(&self, route: &Route) -> bool {
        route.temporary.is_none() && route.destinations().any(|target| self.is_copied(target))
    }

    /// Returns `None` if no destination takes the message. Creates missing forwarding targets and mirrors.
    pub(in crate::broker) fn expand(
        &mut self,
        route: Route,
        message: Option<&Message>,
        sender: Option<Key<Connection>>,
    ) -> Result<Option<Route>, Refusal> {
        if !self.needs_expansion(&route) {
            return Ok(Some(route));
        }
        let hop = Hop {
            sender,
            may_mirror: true,
        };
        let mut recipients = Vec::new();
        for named in route.destinations() {
            let mut expansion = Expansion {
                message,
                visited: BTreeSet::new(),
                path: Vec::new(),
                recipients: Vec::new(),
            };
            self.visit(named, hop, &mut expansion)?;
            recipients.append(&mut expansion.recipients);
        }
        work::charge(recipients.len() as u64 * 4 * work::SCAN);
        let Some((&target, others)) = recipients.split_first() else {
            return Ok(None);
        };
        Ok(Some(Route {
            is_redirected: target != route.target,
            ..Route::to(target, others.to_vec())
        }))
    }

    fn visit(
        &mut self,
        target: Target,
        hop: Hop,
        expansion: &mut Expansion<'_>,
    ) -> Result<(), Refusal> {
        if !expansion.visited.insert(target) {
            // A destination that forwards to itself, directly or not, keeps the message.
            if expansion.path.contains(&target) && !expansion.recipients.contains(&target) {
                expansion.recipients.push(target);
            }
            return Ok(());
        }
        if !self.is_copied(target) {
            expansion.recipients.push(target);
            return Ok(());
        }
        if expansion.path.len() >= HOPS_MAX {
            return Err(Refusal::LimitReached {
                what: "the number of destinations that forward a message in turn",
                limit: HOPS_MAX as u64,
                cure: "shorten the chain of forward_to policies",
            });
        }
        let policy = Arc::clone(match target {
            Target::Queue(key) => &self.feeds[key].policy,
            Target::Topic(key) => &self.topics[key].policy,
        });
        expansion.path.push(target);
        self.visit_forwards(target, &policy, expansion)?;
        match target {
            Target::Queue(_) if policy.mirrored && hop.may_mirror => {
                let mirror = self.mirror(&policy.mirror_of(self.address(target).name))?;
                self.visit(mirror, hop, expansion)?;
            }
            Target::Topic(topic) if policy.virtual_topic => {
                self.visit_consumer_queues(topic, hop, expansion)?;
            }
            Target::Queue(_) | Target::Topic(_) => {}
        }
        expansion.path.pop();
        Ok(())
    }

    /// Also decides whether `target` itself keeps the message.
    fn visit_forwards(
        &mut self,
        target: Target,
        policy: &Policy,
        expansion: &mut Expansion<'_>,
    ) -> Result<(), Refusal> {
        let message = expansion.message;
        let matching: Vec<_> = (policy.forward_to.iter())
            .filter(|forward| message.is_none_or(|message| forward.accepts(message)))
            .collect();
        if policy.forward_to.is_empty()
            || !policy.forward_only
            || matching.is_empty() && policy.keep_unmatched
        {
            expansion.recipients.push(target);
        }
        let hop = Hop {
            sender: None,
            may_mirror: true,
        };
        for forward in matching {
            let next = self.configured_target(forward.address())?;
            self.visit(next, hop, expansion)?;
        }
        Ok(())
    }

    fn visit_consumer_queues(
        &mut self,
        topic: Key<Topic>,
        hop: Hop,
        expansion: &mut Expansion<'_>,
    ) -> Result<(), Refusal> {
        let message = expansion.message;
        if !self.fills_consumer_queues(topic, message) {
            return Ok(());
        }
        self.expand_wildcard_queues(Target::Topic(topic))?;
        let publication = message.filter(|_| expansion.path.len() == 1);
        let is_served = |queue| {
            (hop.sender).is_some_and(|key| self.is_copied_upstream(key, queue, publication))
        };
        let queues: Vec<Target> = self
            .consumer_queues_for(topic, message)
            .filter(|queue| !is_served(*queue))
            .map(Target::Queue)
            .collect();
        let hop = Hop {
            may_mirror: false,
            ..hop
        };
        (queues.into_iter()).try_for_each(|queue| self.visit(queue, hop, expansion))
    }

    fn fills_consumer_queues(&self, topic: Key<Topic>, message: Option<&Message>) -> bool {
        let policy = &self.topics[topic].policy;
        policy.virtual_topic
            && (!policy.virtual_topic_local || message.is_none_or(|it| it.broker_path.is_empty()))
    }

    fn consumer_queues_for(
        &self,
        topic: Key<Topic>,
        message: Option<&Message>,
    ) -> impl Iterator<Item = Key<Feed>> {
        let topic = &self.topics[topic];
        let selected = message.filter(|_| topic.policy.virtual_topic_selector_aware);
        let queues = self.consumer_queues.by_topic.get(&*topic.record.name);
        (queues.into_iter().flatten().copied())
            .filter(move |queue| selected.is_none_or(|it| self.has_consumer_for(*queue, it)))
    }

    /// Records in a virtual topic's message which consumer queues other brokers must not copy it to.
    pub(super) fn list_served_queues(&self, target: Target, message: &mut Message) {
        if let Target::Topic(topic) = target
            && !self.network.is_unused()
            && self.fills_consumer_queues(topic, Some(message))
        {
            let queues = self.consumer_queues_for(topic, Some(message));
            let queues: Vec<_> = queues.map(|it| self.address(Target::Queue(it))).collect();
            served::extend(message, queues.into_iter());
        }
    }

    fn has_consumer_for(&self, queue: Key<Feed>, message: &Message) -> bool {
        let mut consumers = self.feeds[queue].consumers.iter();
        consumers.any(|key| self.clients.subscriptions[*key].wants(message))
    }

    /// Made for a queue that clients may use.
    fn mirror(&mut self, name: &str) -> Result<Target, Refusal> {
        if self.topics_by_name.get(name).is_none() {
            self.check_destinations()?;
            self.make_topic(name);
        }
        self.topic(name).map(Target::Topic)
    }
}
