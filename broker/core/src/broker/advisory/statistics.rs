//! Answers the queries of ActiveMQ's statistics plugin with map messages. A query is never stored.

use std::vec::IntoIter;

use replicamq_proto::store::v1::{BodyType, Format, Header, Message};

use crate::api::address::DestinationKind;
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::advisory::Fate;
use crate::broker::deferred::{Task, TaskOwner};
use crate::broker::subscriptions::several::matching;
use crate::broker::{Broker, DestinationStatus};
use crate::message::header::header;
use crate::message::primitive::PrimitiveWriter;
use crate::pattern::{Pattern, is_wild};
use crate::selector::{Value, property};
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::outbox::Safe;
use crate::state::statistics::Counters;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work;

const PREFIX: &str = "ActiveMQ.Statistics.";

/// As a property of the query or a suffix of its destination, asks for an empty map after the last reply.
const END_OF_LIST: &str = "ActiveMQ.Statistics.Destination.List.End.With.Null";

/// Replies to one query.
const REPLIES_MAX: usize = 20_000;

/// The replies that one step creates, and the destinations that it adds to the broker's totals.
const REPLIES_PER_STEP: usize = 200;
const TOTALS_PER_STEP: usize = 2_000;

const KINDS: [(&str, DestinationKind); 5] = [
    ("/queue/", DestinationKind::Queue),
    ("/topic/", DestinationKind::Topic),
    ("queue://", DestinationKind::Queue),
    ("topic://", DestinationKind::Topic),
    ("", DestinationKind::Queue),
];

/// JMS's default.
const PRIORITY: u32 = 4;

#[derive(Debug, Clone, Copy)]
enum Query<'a> {
    /// A name or a pattern.
    Destination(DestinationKind, &'a str),
    Broker,
    Subscription,
}

impl<'a> Query<'a> {
    fn parse(address: &'a str) -> Option<Self> {
        let (kind, subject) = KINDS.into_iter().find_map(|(scheme, kind)| {
            Some((kind, address.strip_prefix(scheme)?.strip_prefix(PREFIX)?))
        })?;
        if subject.contains(',') {
            None
        } else if let Some(name) = subject.strip_prefix("Destination") {
            Some(Self::Destination(
                kind,
                name.strip_prefix('.').unwrap_or(name),
            ))
        } else if subject.starts_with("Broker") {
            Some(Self::Broker)
        } else {
            subject
                .starts_with("Subscription")
                .then_some(Self::Subscription)
        }
    }
}

/// Whether a message to this address is a query if it has a `reply-to`.
pub(in crate::broker) fn is_statistics(address: &str) -> bool {
    Query::parse(address).is_some()
}

#[derive(Debug)]
enum Field {
    Text(String),
    Bool(bool),
    Int(u64),
    Long(u64),
    Double(f64),
}

type Reply = Vec<(&'static str, Field)>;

/// A query whose answer takes one or more steps.
#[derive(Debug)]
pub(in crate::broker) struct Survey {
    connection: Key<Connection>,
    reply_to: String,
    correlation_id: Option<String>,
    rest: Rest,
}

/// The remaining part of a query. Some of its objects may be gone.
#[derive(Debug)]
enum Rest {
    /// With whether an empty map follows the last reply.
    Destinations(IntoIter<Target>, bool),
    Broker(IntoIter<Target>, Totals),
    Subscriptions(IntoIter<Key<Subscription>>),
}

/// The numbers of one destination, or the sums over several.
#[derive(Debug, Default)]
struct Totals {
    size: u64,
    bytes: u64,
    enqueued: u64,
    dequeued: u64,
    in_flight: u64,
    consumers: u64,
    producers: u64,
    counters: Counters,
}

impl Totals {
    fn fields(&self) -> [(&'static str, Field); 12] {
        let [min, average, max] = self.counters.times_ms();
        let average_bytes = self.bytes.checked_div(self.size).unwrap_or(0);
        [
            ("size", Field::Long(self.size)),
            ("enqueueCount", Field::Long(self.enqueued)),
            ("dequeueCount", Field::Long(self.dequeued)),
            ("dispatchCount", Field::Long(self.dequeued + self.in_flight)),
            ("inflightCount", Field::Long(self.in_flight)),
            ("expiredCount", Field::Long(self.counters.expired)),
            ("consumerCount", Field::Long(self.consumers)),
            ("producerCount", Field::Long(self.producers)),
            ("averageMessageSize", Field::Long(average_bytes)),
            ("minEnqueueTime", Field::Double(min)),
            ("averageEnqueueTime", Field::Double(average)),
            ("maxEnqueueTime", Field::Double(max)),
        ]
    }
}

impl Broker {
    pub(in crate::broker) fn count_fate(&mut self, fate: Fate, source: Source, message: &Message) {
        let is_timed = fate == Fate::Consumed && message.broker_in_ms != 0;
        if !is_timed && fate != Fate::Expired {
            return;
        }
        let counters = match source {
            Source::Feed(key) => self.feeds.get_mut(key).map(|feed| &mut feed.counters),
            Source::Topic(key) => self.topics.get_mut(key).map(|topic| &mut topic.counters),
            Source::Browse(_) | Source::Several => None,
        };
        match counters {
            Some(counters) if is_timed => {
                counters.consumed_after(self.now_ms.saturating_sub(message.broker_in_ms));
            }
            Some(counters) => counters.expired += 1,
            None => {}
        }
    }

    /// Replies without waiting, also within a transaction. `None` if the message is not a query.
    pub(in crate::broker) fn answer_statistics(
        &mut self,
        connection: Key<Connection>,
        request: &Message,
        effects: &mut Vec<Effect>,
    ) -> Option<Result<Safe, Refusal>> {
        let query = Query::parse(&request.destination)?;
        let reply_to = header(request, "reply-to")?;
        Some(self.subjects(query, request).and_then(|rest| {
            let survey = Survey {
                connection,
                reply_to: reply_to.to_owned(),
                correlation_id: header(request, "correlation-id").map(str::to_owned),
                rest,
            };
            self.send_replies(survey, effects).map(|()| Safe::Now)
        }))
    }

    fn subjects(&self, query: Query<'_>, request: &Message) -> Result<Rest, Refusal> {
        Ok(match query {
            Query::Destination(kind, name) => {
                let without_suffix = name.strip_suffix(END_OF_LIST);
                let targets = self.matching(kind, without_suffix.unwrap_or(name))?;
                check_replies(targets.len())?;
                let marks_end =
                    without_suffix.is_some() || property(request, END_OF_LIST) != Value::Null;
                Rest::Destinations(targets.into_iter(), marks_end)
            }
            Query::Broker => {
                let targets: Vec<Target> = self.named_targets().collect();
                Rest::Broker(targets.into_iter(), Totals::default())
            }
            Query::Subscription => {
                check_replies(self.clients.subscriptions.len())?;
                let all: Vec<_> = self
                    .clients
                    .subscriptions
                    .iter()
                    .map(|(key, _)| key)
                    .collect();
                Rest::Subscriptions(all.into_iter())
            }
        })
    }

    pub(in crate::broker) fn continue_survey(&mut self, survey: Survey, effects: &mut Vec<Effect>) {
        let id = self
            .clients
            .connections
            .get(survey.connection)
            .map(|it| it.id);
        if let Some(id) = id
            && let Err(refusal) = self.send_replies(survey, effects)
        {
            self.refuse(id, (None, refusal), effects);
        }
    }

    /// Sends the replies of one step, and defers the rest.
    fn send_replies(
        &mut self,
        mut survey: Survey,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let mut replies = Vec::new();
        let left = match &mut survey.rest {
            Rest::Destinations(targets, marks_end) => {
                let page = self.next_statuses(targets, REPLIES_PER_STEP);
                replies
                    .extend(page.map(|(target, status)| self.destination_reply(target, &status)));
                replies.extend((*marks_end && targets.len() == 0).then(Vec::new));
                targets.len()
            }
            Rest::Broker(targets, totals) => {
                for (target, status) in self.next_statuses(targets, TOTALS_PER_STEP) {
                    self.add_to(totals, target, &status);
                }
                replies.extend((targets.len() == 0).then(|| self.broker_reply(totals)));
                targets.len()
            }
            Rest::Subscriptions(keys) => {
                let page = keys
                    .take(REPLIES_PER_STEP)
                    .filter_map(|key| self.clients.subscriptions.get(key));
                replies.extend(page.filter_map(|one| self.subscription_reply(one)));
                keys.len()
            }
        };
        for reply in replies {
            work::charge(2 * work::MESSAGE);
            self.send_reply(reply_message(&reply, &survey), effects)?;
        }
        if left > 0 {
            let owner = TaskOwner::Connection(survey.connection);
            self.dispatcher
                .deferred
                .push(owner, Task::Survey(Box::new(survey)));
        }
        Ok(())
    }

    fn next_statuses(
        &self,
        targets: &mut IntoIter<Target>,
        count: usize,
    ) -> impl Iterator<Item = (Target, DestinationStatus)> + use<> {
        let page: Vec<Target> = targets
            .take(count)
            .filter(|it| self.is_known(*it))
            .collect();
        work::charge(page.len() as u64 * work::VISIT);
        let statuses = self.statuses(&page);
        page.into_iter().zip(statuses)
    }

    fn send_reply(&mut self, mut reply: Message, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        reply.timestamp_ms = self.now_ms;
        let Some(prepared) = self.direct(reply)? else {
            return Ok(());
        };
        let is_full = |(target, _)| self.full(target, &prepared.message).is_some();
        if prepared.targets().any(is_full) {
            let reason = "the reply-to destination of the statistics query is full: consume its messages first";
            return Err(Refusal::Unfit {
                reason: reason.to_owned(),
            });
        }
        self.publish(prepared, effects);
        Ok(())
    }

    fn destination_reply(&self, target: Target, status: &DestinationStatus) -> Reply {
        let mut totals = Totals::default();
        self.add_to(&mut totals, target, status);
        let policy = self.policy_of(target);
        let limit = match status.kind {
            DestinationKind::Queue => policy.queue_bytes_max,
            DestinationKind::Topic => policy.topic_bytes_max,
        };
        let url = format!("{}://{}", status.kind.as_str(), status.name);
        let mut reply = self.new_reply();
        reply.push(("destinationName", Field::Text(url)));
        reply.extend(totals.fields());
        reply.extend(usage(MEMORY, status.bytes, limit));
        reply
    }

    fn matching(&self, kind: DestinationKind, name: &str) -> Result<Vec<Target>, Refusal> {
        if !is_wild(name) {
            let target = self.named_target(kind, name).into_iter();
            return Ok(target.filter(|it| !self.is_hidden(*it)).collect());
        }
        let pattern = Pattern::parse(name).map_err(|error| Refusal::Unfit {
            reason: format!("invalid pattern in the statistics query: {error}"),
        })?;
        let (prefix, mut targets) = (pattern.prefix(), Vec::new());
        match kind {
            DestinationKind::Queue => {
                let queues = self.visible_queues().beginning_with(&prefix);
                targets.extend(matching(queues, &pattern).map(Target::Queue));
            }
            DestinationKind::Topic => {
                let topics = self.topics_by_name.beginning_with(&prefix);
                targets.extend(matching(topics, &pattern).map(Target::Topic));
            }
        }
        Ok(targets)
    }

    fn named_targets(&self) -> impl Iterator<Item = Target> {
        let queues = self.visible_queues().keys().map(Target::Queue);
        queues.chain(self.topics_by_name.keys().copied().map(Target::Topic))
    }

    fn add_to(&self, totals: &mut Totals, target: Target, status: &DestinationStatus) {
        totals.size += status.depth;
        totals.bytes += status.bytes;
        totals.enqueued += status.enqueued;
        totals.dequeued += status.dequeued;
        totals.in_flight += status.in_flight;
        totals.consumers += u64::from(status.consumers);
        totals.producers += self.producers.of(&self.aim_at(target)).len() as u64;
        totals.counters.add(&self.counters_of(target));
    }

    fn broker_reply(&self, totals: &Totals) -> Reply {
        let limits = &self.limits;
        let used = self.memory.volatile + self.memory.windows;
        let limit = limits
            .volatile_bytes_max
            .saturating_add(limits.windows_bytes_max);
        let mut reply = self.new_reply();
        reply.extend(totals.fields());
        reply.extend(usage(MEMORY, used as u64, limit as u64));
        reply.extend(usage(STORE, self.flow.stored_bytes, limits.store_bytes_max));
        reply.extend(usage(TEMP, self.temp_usage(), limits.temp_bytes_max));
        for name in ["openwire", "ssl", "stomp", "stomp+ssl"] {
            let mut connectors = limits.identity.iter().flat_map(|own| &own.connectors);
            let url = connectors.find_map(|(each, url)| (*each == name).then(|| url.clone()));
            reply.push((name, Field::Text(url.unwrap_or_default())));
        }
        reply
    }

    /// `None` for a subscription to several destinations, whose members have one reply each.
    fn subscription_reply(&self, subscription: &Subscription) -> Option<Reply> {
        let target = self.target_of(subscription.source);
        let target = target.filter(|target| self.is_known(*target) && !self.is_hidden(*target))?;
        let connection = subscription.connection;
        let mut reply = self.new_reply();
        reply.extend([
            (
                "destinationName",
                Field::Text(self.address(target).name.to_owned()),
            ),
            (
                "connectionId",
                Field::Text(self.connection_name(connection)),
            ),
            ("consumerId", Field::Text(self.consumer_id(subscription))),
            (
                "dispatchedQueueSize",
                Field::Long(subscription.outstanding.len() as u64),
            ),
            ("prefetchSize", Field::Int(subscription.prefetch().into())),
            ("exclusive", Field::Bool(subscription.is_exclusive)),
        ]);
        let client_id = self.clients.connections[connection].client_id.clone();
        reply.extend(client_id.map(|id| ("clientId", Field::Text(id))));
        let selector = subscription.selector.as_ref();
        reply.extend(selector.map(|one| ("selector", Field::Text(one.as_str().to_owned()))));
        Some(reply)
    }

    fn new_reply(&self) -> Reply {
        let name = self.limits.identity.as_ref().map(|own| own.name.clone());
        let name = name.map(|name| ("brokerName", Field::Text(name)));
        let id = self
            .ids
            .broker
            .clone()
            .map(|id| ("brokerId", Field::Text(id)));
        name.into_iter().chain(id).collect()
    }
}

const MEMORY: [&str; 3] = ["memoryUsage", "memoryLimit", "memoryPercentUsage"];
const STORE: [&str; 3] = ["storeUsage", "storeLimit", "storePercentUsage"];
const TEMP: [&str; 3] = ["tempUsage", "tempLimit", "tempPercentUsage"];

/// A limit of 0 means that there is none.
fn usage(
    names: [&'static str; 3],
    used: u64,
    limit: u64,
) -> impl Iterator<Item = (&'static str, Field)> {
    let percent = used.saturating_mul(100).checked_div(limit).unwrap_or(0);
    names
        .into_iter()
        .zip([Field::Long(used), Field::Long(limit), Field::Int(percent)])
}

fn check_replies(count: usize) -> Result<(), Refusal> {
    if count <= REPLIES_MAX {
        return Ok(());
    }
    Err(Refusal::LimitReached {
        what: "the number of replies to a statistics query",
        limit: REPLIES_MAX as u64,
        cure: "query fewer destinations at a time",
    })
}

fn reply_message(reply: &Reply, survey: &Survey) -> Message {
    let mut body = PrimitiveWriter::new(reply.len());
    for (name, field) in reply {
        let entry = body.name(name).expect("the names of fields are short");
        match field {
            Field::Text(text) => entry.text(text),
            Field::Bool(truth) => entry.bool(*truth),
            Field::Int(number) => entry.int((*number).try_into().unwrap_or(i32::MAX)),
            Field::Long(number) => entry.long((*number).try_into().unwrap_or(i64::MAX)),
            Field::Double(number) => entry.double(*number),
        }
    }
    let correlation = survey
        .correlation_id
        .as_deref()
        .map(|id| ("correlation-id", id));
    let headers = [("type", "Advisory")].into_iter().chain(correlation);
    let headers = headers.map(|(name, value)| Header {
        name: name.to_owned(),
        value: value.to_owned(),
    });
    Message {
        destination: survey.reply_to.clone(),
        priority: PRIORITY,
        format: Format::Openwire.into(),
        body_type: BodyType::Map.into(),
        headers: headers.collect(),
        body: body.finish(),
        ..Message::default()
    }
}
