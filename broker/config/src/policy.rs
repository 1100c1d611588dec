//! Rules for destinations, as a file writes them: `[[policy]]` tables, each with the names that it is
//! for and some settings. What a setting does, the core knows.

pub mod effective;
mod group_dispatch;
pub mod reference;
pub(crate) mod routing;
mod slow_consumer;
mod slow_subscriber;
pub(crate) mod temporary;
mod topic;

use std::fmt;
use std::str::FromStr;

use replicamq_core::quota::TotalLimit;
use replicamq_core::{Compatibility, DeadLetterQueue, DestinationKind, Pattern, Rule, Settings};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::origin::Origin;
use super::refusal::Refusal;
use super::value::{Bytes, Factor, Interval, Percent, reads_like_a_flag};
use group_dispatch::GroupMode;
use routing::{Affix, Forwards, Persistence, Postfix, Prefixes};
use slow_consumer::SlowWhen;
use slow_subscriber::Overflow;
use topic::{Advisories, Eviction};

/// The name of the tables.
pub(super) const POLICY: &str = "policy";

/// Makes of a table of settings one `[[policy]]`, and what the core gets of it.
macro_rules! settings {
    ($( $(#[doc = $doc:literal])+ $name:ident: $type:ty => $meant:ident, $default:literal, $activemq:literal; )+) => {
        /// One `[[policy]]`; `None` where it says nothing.
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct Table {
            queue: Option<Names>,
            topic: Option<Names>,
            $(
                #[serde(default, deserialize_with = "super::quoted::optional")]
                $name: Option<$type>,
            )+
        }

        /// Everything that a `[[policy]]` may say, in the order in which it is shown.
        pub(super) const SETTINGS: &[&str] = &["queue", "topic", $( stringify!($name), )+];

        /// Each setting with ActiveMQ's names for it, separated by spaces.
        pub(super) const ACTIVEMQ_NAMES: &[(&str, &str)] = &[$( (stringify!($name), $activemq), )+];

        const DOCUMENTED: &[reference::Setting] = &[$( reference::Setting {
            name: stringify!($name),
            default: $default,
            description: concat!($($doc),+),
            activemq: $activemq,
        }, )+];

        impl Table {
            fn settings(&self) -> Settings {
                Settings { $( $meant: self.$name.clone().map(Into::into), )+ }
            }

            /// The settings that it has.
            fn said(&self) -> impl Iterator<Item = &'static str> {
                let all = [$( (stringify!($name), self.$name.is_some()), )+];
                all.into_iter().filter_map(|(name, is_said)| is_said.then_some(name))
            }
        }
    };
}

// A setting: its description, key and type, its name in the core, its default in TOML, and ActiveMQ's names for it.
settings! {
    /// How often a message is redelivered after a NACK or rollback before it is dead-lettered; -1 means no limit
    redeliveries_max: Redeliveries => redeliveries_max, "6", "maximumRedeliveries";
    /// The delay before the first redelivery
    redelivery_delay: Interval => redelivery_delay_ms, r#""0ms""#, "initialRedeliveryDelay";
    /// The factor by which the delay grows with each further redelivery
    redelivery_backoff: Factor => redelivery_backoff_percent, "1", "backOffMultiplier";
    /// The upper limit of the growing delay, and of a delay that a consumer chooses
    redelivery_delay_max: Interval => redelivery_delay_max_ms, r#""1d""#, "maximumRedeliveryDelay";
    /// Random jitter on each delay, so that messages that failed together are not redelivered together
    redelivery_spread: Percent => redelivery_spread_percent, r#""0%""#, "useCollisionAvoidance collisionAvoidancePercent";
    /// The dead-letter queue; a `*` stands for the name of the original destination, and `"none"` discards dead letters
    dead_letter_queue: Letters => dead_letter_queue, r#""ActiveMQ.DLQ""#, "sharedDeadLetterStrategy individualDeadLetterStrategy discarding";
    /// The bytes that a queue may hold before its producers block; 0 means three times the free space of the store
    queue_bytes_max: Bytes => queue_bytes_max, "0", "memoryLimit";
    /// The messages that a queue may hold before its producers block; 0 means no limit
    queue_messages_max: u64 => queue_messages_max, "0", "";
    /// The bytes that a topic may keep for durable subscriptions before its producers block; 0 means three times the
    /// free space of the store
    topic_bytes_max: Bytes => topic_bytes_max, "0", "";
    /// The bytes that all destinations matching this table may store together, with their dead letters and scheduled
    /// messages, before their producers block; 0 means no limit
    total_bytes_max: Bytes => total_bytes_max, "0", "";
    /// Reject a send to a full destination instead of blocking it
    send_fail_if_no_space: bool => send_fail_if_no_space, "false", "sendFailIfNoSpace";
    /// Reject a send that has been blocked for this long; 0 means never
    send_fail_if_no_space_after: Interval => send_fail_if_no_space_after_ms, r#""0ms""#, "sendFailIfNoSpaceAfterTimeout";
    /// Create a destination when a client first uses it
    create_destinations: bool => create_destinations, "true", "";
    /// Clients cannot create a destination while this many match the table's pattern; -1 means no limit
    matching_destinations_max: i64 => matching_destinations_max, "-1", "maxDestinations";
    /// Apply this table to temporary destinations instead of named ones; its pattern must be `">"`
    temporary: bool => temporary, "false", "tempQueue tempTopic";
    /// Delete a destination that has been empty and unused for this long; 0 means never
    forget_after: Interval => forget_after_ms, r#""10m""#, "inactiveTimeoutBeforeGC";
    /// Keep the finished messages of queues and durable subscriptions for this long, to find and replay them.
    /// Unless it is set, only those that an operator purges or deletes are kept, for a day; an explicit 0 keeps nothing
    history: Interval => history_ms, r#""0ms""#, "";
    /// The size of each destination's history, beyond which its oldest entries are deleted; 0 means no limit.
    /// Unless it is set, the messages that an operator purges or deletes do not count
    history_bytes_max: Bytes => history_bytes_max, r#""1GiB""#, "";
    /// Keep the bodies in history; a replay needs them
    history_bodies: bool => history_bodies, "true", "";
    /// Copy the messages of topic `X` to every queue `Consumer.NAME.X`; the default is true for topics under
    /// `VirtualTopic.`
    virtual_topic: bool => virtual_topic, "false", "virtualTopic";
    /// Also publish the messages of queue `X` to the topic `VirtualTopic.Mirror.X`
    mirrored: bool => mirrored, "false", "mirroredQueue";
    /// Deliver messages with a higher priority first
    prioritized: bool => prioritized, "false", "prioritizedMessages";
    /// Dead-letter expired messages
    dead_letter_expired: bool => dead_letter_expired, "true", "processExpired";
    /// Dead-letter non-persistent messages, which makes them persistent
    dead_letter_non_persistent: bool => dead_letter_non_persistent, "false", "processNonPersistent";
    /// How long a dead letter is kept; 0 means until it is consumed
    dead_letter_time_to_live: Interval => dead_letter_time_to_live_ms, r#""0ms""#, "expiration";
    /// The time to live of messages whose producer set none; 0 means unlimited
    time_to_live: Interval => time_to_live_ms, r#""0ms""#, "zeroExpirationOverride";
    /// The longest time to live of messages that expire; others need `time_to_live` as well; 0 means no limit
    time_to_live_max: Interval => time_to_live_max_ms, r#""0ms""#, "ttlCeiling";
    /// The number of consumers that a queue waits for before it starts dispatching
    consumers_before_dispatch: u32 => consumers_before_dispatch, "0", "consumersBeforeDispatchStarts";
    /// The longest wait for those consumers, where 0 means one second; without `consumers_before_dispatch`, a fixed
    /// wait
    time_before_dispatch: Interval => time_before_dispatch_ms, r#""0ms""#, "timeBeforeDispatchStarts";
    /// The prefetch of STOMP subscriptions to one destination that set no `activemq.prefetchSize`; 0 means 1,000, or
    /// 32,767 for topic subscriptions that are neither durable nor shared; with `compatibility = "activemq"`, also of JMS
    /// consumers with the default prefetch
    prefetch: u32 => prefetch, "0", "queuePrefetch topicPrefetch";
    /// Like `prefetch`, for durable subscribers; 0 means `prefetch` for STOMP, and the client's value for JMS
    durable_prefetch: u32 => durable_prefetch, "0", "durableTopicPrefetch";
    /// Like `prefetch`, for browsers; 0 means `prefetch` for STOMP, and the client's value for JMS
    browser_prefetch: u32 => browser_prefetch, "0", "queueBrowserPrefetch";
    /// Messages that a JMS application has received but not acknowledged do not count toward its prefetch
    prefetch_extension: bool => prefetch_extension, "true", "usePrefetchExtension";
    /// The messages that a client's queue browser receives; 0 means all
    browser_messages_max: u32 => browser_messages_max, "0", "maxBrowsePageSize";
    /// Fill the prefetch of the oldest consumer first, instead of letting consumers take turns
    strict_order_dispatch: bool => strict_order_dispatch, "false", "strictOrderDispatch";
    /// Serve consumers with a higher priority first
    consumer_priority: bool => consumer_priority, "true", "useConsumerPriority";
    /// Treat every consumer as exclusive
    exclusive_consumers: bool => exclusive_consumers, "false", "allConsumersExclusiveByDefault";
    /// `"sticky"` keeps each message group with one consumer; `"ordered"` delivers a message only after all earlier
    /// messages of its group are finished, also through retries, and lets groups move between consumers
    group_dispatch: GroupMode => group_dispatch, r#""sticky""#, "";
    /// `"drop"` discards the oldest messages of a topic subscriber that exceeds `spill_bytes_max` or the store's space;
    /// `"block"` keeps them and blocks producers
    slow_subscriber: Overflow => slow_subscriber, r#""drop""#, "";
    /// A topic subscriber that takes no message for this long has stopped reading; 0 means never. Unless it is set,
    /// advisories and MQTT messages without acknowledgements have 30 s
    slow_subscriber_timeout: Interval => slow_subscriber_timeout_ms, r#""0ms""#, "";
    /// The backlog at which a topic subscriber loses messages, where 0 means the size of the largest transaction; with
    /// `slow_subscriber = "block"`, the topic's backlog at which producers block, where 0 means `topic_bytes_max`
    spill_bytes_max: Bytes => spill_bytes_max, "0", "";
    /// The messages kept for one slow topic subscriber before the oldest are discarded; the default applies only to a
    /// subscriber that has stopped reading, and not to advisories
    pending_messages_max: u32 => pending_messages_max, "1000", "constantPendingMessageLimitStrategy";
    /// Limit the messages kept for a slow topic subscriber to this percentage of its prefetch; 0 means no such limit
    pending_prefetch_percent: u32 => pending_prefetch_percent, "0", "prefetchRatePendingMessageLimitStrategy";
    /// The messages that a subscriber loses at a configured pending limit: `"oldest"`, `"lowest_priority"` or
    /// `"unique:PROPERTY"`
    pending_eviction: Eviction => pending_eviction, r#""oldest""#, "messageEvictionStrategy";
    /// The bytes kept for one slow topic subscriber before the oldest messages are discarded; the default applies only to
    /// a subscriber that has stopped reading
    pending_bytes_max: Bytes => pending_bytes_max, r#""4MiB""#, "";
    /// Disconnect a topic subscriber that has been far behind for this long, or a consumer of a queue or shared
    /// subscription that leaves a message unacknowledged for this long; 0 means never
    abort_slow_consumer_after: Interval => abort_slow_after_ms, r#""0ms""#, "abortSlowConsumerStrategy abortSlowAckConsumerStrategy";
    /// The condition that `abort_slow_consumer_after` times: `"holding"`, `"backlogged"`, `"stalled"` or `"idle"`
    abort_slow_consumer_when: SlowWhen => abort_slow_when, r#""holding""#, "ignoreIdleConsumers";
    /// Close the whole connection of a slow consumer
    abort_slow_connection: bool => abort_slow_connection, "false", "abortConnection";
    /// How many of a topic's latest messages a retroactive consumer receives first; 0 leaves it to `recovery_time`
    recovery_messages: u32 => recovery_messages, "0", "fixedCountSubscriptionRecoveryPolicy lastImageSubscriptionRecoveryPolicy";
    /// How long a topic's messages are kept for retroactive consumers; 0 leaves it to `recovery_messages`
    recovery_time: Interval => recovery_ms, r#""0ms""#, "timedSubscriptionRecoveryPolicy";
    /// The size of the messages kept for retroactive consumers, counting 1 KiB extra for each; 0 leaves it to
    /// `recovery_messages` and `recovery_time`
    recovery_bytes: Bytes => recovery_bytes, "0", "fixedSizedSubscriptionRecoveryPolicy";
    /// Treat every non-durable subscriber as retroactive
    always_retroactive: bool => always_retroactive, "false", "alwaysRetroactive";
    /// Deliver a message that has this property only to the subscribers with the client ID that it names
    recipient_property: String => recipient_property, r#""""#, "clientIdFilterDispatchPolicy ptpClientId";
    /// Deliver such a message to no subscriber unless the topic's name ends with this text
    recipient_topic_suffix: String => recipient_topic_suffix, r#""""#, "ptpSuffix";
    /// The optional advisories to publish, separated by commas, such as `"NoConsumer,FULL"`
    advisories: Advisories => advisories, r#""auto""#, "advisoryForDelivery advisoryForDispatched advisoryForConsumed \
        advisoryForDiscardingMessages sendAdvisoryIfNoConsumers advisoryForSlowConsumers advisoryForFastProducers advisoryWhenFull";
    /// Include the body in advisories that quote a message
    advisory_body: bool => advisory_body, "false", "includeBodyForAdvisory";
    /// Delete a durable subscription that has had no consumer for this long; 0 means never
    forget_durable_after: Interval => forget_durable_after_ms, r#""0ms""#, "offlineDurableSubscriberTimeout";
    /// In a network of brokers, forward messages back to a broker that they came from once the queue has no local consumer
    replay_when_no_consumers: bool => replay_when_no_consumers, "false", "replayWhenNoConsumers";
    /// How long a message stays on this broker before it may be replayed
    replay_delay: Interval => replay_delay_ms, r#""0ms""#, "replayDelay";
    /// Also replay the messages that no local consumer's selector matches
    replay_selector_aware: bool => replay_selector_aware, "false", "";
    /// The messages that a queue forwards to one broker in each period; 0 means no limit
    bridge_rate_messages: u32 => bridge_rate_messages, "0", "rateLimit";
    /// The period of `bridge_rate_messages`
    bridge_rate_period: Interval => bridge_rate_period_ms, r#""1s""#, "rateDuration";
    /// Whether the broker publishes on an advisory topic
    publish_advisories: bool => publish_advisories, "true", "advisorySupport";
    /// Refuse durable subscribers, except MQTT sessions and bridges
    reject_durable_consumers: bool => reject_durable_consumers, "false", "rejectDurableConsumers";
    /// Whether schedules apply; otherwise a message is delivered immediately, once
    scheduled_delivery: bool => scheduled_delivery, "true", "schedulerSupport";
    /// The highest `AMQ_SCHEDULED_REPEAT` that a producer may set
    scheduled_repeats_max: u32 => scheduled_repeats_max, "4294967295", "maxSchedulerRepeatAllowed";
    /// Forward messages to these destinations, each an address or a table with `to` and `selector`
    forward_to: Forwards => forward_to, "[]", "compositeQueue compositeTopic forwardTo filteredDestination";
    /// A destination with `forward_to` keeps no copy itself
    forward_only: bool => forward_only, "true", "forwardOnly";
    /// Keep the messages that match no entry of `forward_to`, instead of discarding them
    keep_unmatched: bool => keep_unmatched, "false", "sendWhenNotMatched";
    /// The text before a virtual topic's name in the names of its consumer queues, or a list of alternatives; `*` is
    /// any segment
    virtual_topic_prefix: Prefixes => virtual_topic_prefixes, r#""Consumer.*.""#, "";
    /// The text after a virtual topic's name in the names of its consumer queues
    virtual_topic_postfix: Postfix => virtual_topic_postfix, r#""""#, "";
    /// Copy a message to a consumer queue only if one of the queue's connected consumers selects it
    virtual_topic_selector_aware: bool => virtual_topic_selector_aware, "false", "selectorAware";
    /// Do not copy messages from other brokers to the consumer queues
    virtual_topic_local: bool => virtual_topic_local, "false", "";
    /// The text before a mirrored queue's name in the name of its mirror topic
    mirror_prefix: Affix => mirror_prefix, r#""VirtualTopic.Mirror.""#, "";
    /// The text after a mirrored queue's name in the name of its mirror topic
    mirror_postfix: Affix => mirror_postfix, r#""""#, "";
    /// Apply the redelivery settings also to messages that a consumer rejects permanently, as a JMS client does after its
    /// own redeliveries
    redeliver_rejected: bool => redeliver_rejected, "false", "redeliveryPlugin";
    /// The delay before the second redelivery, from which the backoff continues; 0 means the first delay times the backoff
    redelivery_delay_second: Interval => redelivery_delay_second_ms, r#""0ms""#, "";
    /// Dead-letter messages that were rejected or failed too often, instead of discarding them
    dead_letter_rejected: bool => dead_letter_rejected, "true", "sendToDlqIfMaxRetriesExceeded fallbackToDeadLetter";
    /// Dead-letter messages that a `failover:` client rejects as duplicates, instead of redelivering them;
    /// unless this is set, a C++ or .NET client's third rejection makes a dead letter
    dead_letter_duplicates: bool => dead_letter_duplicates, "false", "";
    /// Declare that no JMS consumer sets `messagePrioritySupported`, so that an acknowledged batch of mixed priorities is
    /// removed at once; a consumer that sets it can then lose messages
    trust_delivery_order: bool => trust_delivery_order, "false", "";
    /// Dead-letter messages that a non-durable subscriber misses because of a pending limit, or because they expire while waiting
    dead_letter_dropped: bool => dead_letter_dropped, "false", "";
    /// Dead-letter a message that has crashed its consumer this many times, and at least 4; 0 means never, which is
    /// the default with `compatibility = "activemq"`
    consumer_crashes_max: u32 => consumer_crashes_max, "20", "";
    /// Replace the producer's timestamp with the broker's time, and move the expiration by the same amount
    broker_timestamp: bool => broker_timestamp, "false", "timeStampingBrokerPlugin";
    /// Leave a message unchanged if `broker_timestamp` would not make it expire later
    broker_timestamp_future_only: bool => broker_timestamp_future_only, "false", "futureOnly";
    /// Apply `broker_timestamp` also to messages from other brokers
    broker_timestamp_bridged: bool => broker_timestamp_bridged, "false", "processNetworkMessages";
    /// `"persistent"` or `"non_persistent"` overrides the producer's choice
    delivery_mode: Persistence => delivery_mode, r#""producer""#, "forcePersistencyModeBrokerPlugin persistenceFlag";
    /// Create the destination when the broker starts, and keep it when it is unused; the name must have no wildcards
    create_at_startup: bool => create_at_startup, "false", "destinations";
}

/// The default of a setting, as a TOML value.
pub(super) fn default_of(name: &str) -> Option<toml::Value> {
    let setting = DOCUMENTED.iter().find(|setting| setting.name == name)?;
    setting.default.parse().ok()
}

/// Settings that mean nothing for destinations of the other kind.
const OF_ONE_KIND: &[(&str, DestinationKind)] = &[
    ("queue_bytes_max", DestinationKind::Queue),
    ("queue_messages_max", DestinationKind::Queue),
    ("mirrored", DestinationKind::Queue),
    ("browser_prefetch", DestinationKind::Queue),
    ("browser_messages_max", DestinationKind::Queue),
    ("strict_order_dispatch", DestinationKind::Queue),
    ("consumer_priority", DestinationKind::Queue),
    ("exclusive_consumers", DestinationKind::Queue),
    ("group_dispatch", DestinationKind::Queue),
    ("consumers_before_dispatch", DestinationKind::Queue),
    ("time_before_dispatch", DestinationKind::Queue),
    ("replay_when_no_consumers", DestinationKind::Queue),
    ("replay_delay", DestinationKind::Queue),
    ("replay_selector_aware", DestinationKind::Queue),
    ("bridge_rate_messages", DestinationKind::Queue),
    ("bridge_rate_period", DestinationKind::Queue),
    ("publish_advisories", DestinationKind::Topic),
    ("reject_durable_consumers", DestinationKind::Topic),
    ("topic_bytes_max", DestinationKind::Topic),
    ("durable_prefetch", DestinationKind::Topic),
    ("virtual_topic", DestinationKind::Topic),
    ("dead_letter_dropped", DestinationKind::Topic),
    ("slow_subscriber", DestinationKind::Topic),
    ("slow_subscriber_timeout", DestinationKind::Topic),
    ("spill_bytes_max", DestinationKind::Topic),
    ("pending_messages_max", DestinationKind::Topic),
    ("pending_bytes_max", DestinationKind::Topic),
    ("recovery_messages", DestinationKind::Topic),
    ("recovery_time", DestinationKind::Topic),
    ("recovery_bytes", DestinationKind::Topic),
    ("always_retroactive", DestinationKind::Topic),
    ("pending_prefetch_percent", DestinationKind::Topic),
    ("pending_eviction", DestinationKind::Topic),
    ("recipient_property", DestinationKind::Topic),
    ("recipient_topic_suffix", DestinationKind::Topic),
    ("forget_durable_after", DestinationKind::Topic),
    ("virtual_topic_prefix", DestinationKind::Topic),
    ("virtual_topic_postfix", DestinationKind::Topic),
    ("virtual_topic_selector_aware", DestinationKind::Topic),
    ("virtual_topic_local", DestinationKind::Topic),
    ("mirror_prefix", DestinationKind::Queue),
    ("mirror_postfix", DestinationKind::Queue),
];

impl Table {
    /// What the core is to do. `origin`: where the table stands.
    pub(super) fn rules(
        &self,
        origin: &Origin,
        dialect: Compatibility,
    ) -> Result<Vec<Rule>, Refusal> {
        let mut settings = self.settings();
        self.resolve_routing(&mut settings, dialect)
            .map_err(|problem| Refusal::at(origin, problem))?;
        let refuse = |problem: &str| Refusal::at(origin, problem.to_owned());
        if settings == Settings::default() {
            return Err(refuse("this [[policy]] sets nothing")
                .cure("add a setting, as in redeliveries_max = 3, or remove the table"));
        }
        self.check_temporary(origin)?;
        let named = [
            (DestinationKind::Queue, &self.queue),
            (DestinationKind::Topic, &self.topic),
        ];
        if let Some(total) = &mut settings.total_bytes_max {
            let patterns = named
                .iter()
                .filter_map(|(kind, names)| Some(format!("{} {}", kind.as_str(), names.as_ref()?)));
            total.scope = patterns.collect::<Vec<_>>().join(" and ");
        }
        let rules: Vec<Rule> = named
            .into_iter()
            .filter_map(|(kind, names)| {
                Some(Rule {
                    kind,
                    pattern: names.as_ref()?.pattern.clone(),
                    settings: settings.clone(),
                })
            })
            .collect();
        if rules.is_empty() {
            return Err(refuse("this [[policy]] names no destination").cure(
                "add queue = \"orders.>\" or topic = \"…\"; \">\" matches all destinations",
            ));
        }
        let is_for = |kind: DestinationKind| rules.iter().any(|rule| rule.kind == kind);
        let mut of_one_kind = OF_ONE_KIND.iter();
        if let Some((setting, kind)) =
            of_one_kind.find(|(name, kind)| !is_for(*kind) && self.said().any(|said| said == *name))
        {
            let kind = kind.as_str();
            let problem = format!("{setting} applies to {kind}s, and this [[policy]] names none");
            return Err(refuse(&problem).cure(&format!(
                "remove it, or move it to a [[policy]] with {kind} = \"…\""
            )));
        }
        Ok(rules)
    }
}

impl From<Bytes> for u64 {
    fn from(bytes: Bytes) -> Self {
        bytes.0
    }
}

impl From<Bytes> for TotalLimit {
    fn from(bytes: Bytes) -> Self {
        Self {
            bytes_max: bytes.0,
            scope: String::new(),
        }
    }
}

impl From<Interval> for u64 {
    fn from(interval: Interval) -> Self {
        interval.as_ms()
    }
}

/// Which destinations a rule is for: a name, perhaps with wildcards.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Names {
    text: String,
    pub(super) pattern: Pattern,
}

/// How clients write a destination, which is not its name.
const PREFIXES: [&str; 4] = ["/queue/", "/topic/", "queue://", "topic://"];

fn check_bare(text: &str) -> Result<(), String> {
    let mut prefixes = PREFIXES.iter();
    match prefixes.find_map(|prefix| Some((prefix, text.strip_prefix(prefix)?))) {
        Some((prefix, name)) => Err(format!(
            "`{prefix}` is not part of the name: write \"{name}\""
        )),
        None => Ok(()),
    }
}

impl FromStr for Names {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err(
                "the destination name is empty: write `>` to match all destinations".to_owned(),
            );
        }
        check_bare(text)?;
        let pattern = Pattern::parse(text).map_err(|problem| format!("`{text}`: {problem}"))?;
        Ok(Self {
            text: text.to_owned(),
            pattern,
        })
    }
}

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

reads_like_a_flag!(Names, "a name in quotes, such as \"orders.>\"");

/// The name of a queue for dead letters, or `none`.
#[derive(Debug, Clone, PartialEq)]
pub struct Letters(Option<String>);

const NO_LETTERS: &str = "none";

impl FromStr for Letters {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == NO_LETTERS {
            return Ok(Self(None));
        }
        check_bare(text)?;
        if text.is_empty() || text.contains(|c: char| c.is_control() || c == ',') {
            return Err(format!(
                "`{text}` is not the name of a queue: write for example \"ActiveMQ.DLQ\", \"DLQ.*\" with the name of the destination for the *, or \"none\""
            ));
        }
        Ok(Self(Some(text.to_owned())))
    }
}

impl fmt::Display for Letters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or(NO_LETTERS))
    }
}

reads_like_a_flag!(Letters, "the name of a queue in quotes, or \"none\"");

impl From<Letters> for DeadLetterQueue {
    fn from(letters: Letters) -> Self {
        letters.0.as_deref().map_or(Self::NONE, Self::named)
    }
}

/// How many; -1: without end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "i64", into = "i64")]
pub struct Redeliveries(u32);

const WITHOUT_END: i64 = -1;

impl TryFrom<i64> for Redeliveries {
    type Error = String;

    fn try_from(number: i64) -> Result<Self, String> {
        if number == WITHOUT_END {
            return Ok(Self(u32::MAX));
        }
        let count = u32::try_from(number).map_err(|_| {
            format!("`{number}` is not a valid number of redeliveries: write 0 or more, or -1 for no limit")
        })?;
        Ok(Self(count))
    }
}

impl From<Redeliveries> for i64 {
    fn from(redeliveries: Redeliveries) -> Self {
        match redeliveries.0 {
            u32::MAX => WITHOUT_END,
            count => count.into(),
        }
    }
}

impl From<Redeliveries> for u32 {
    fn from(redeliveries: Redeliveries) -> Self {
        redeliveries.0
    }
}

#[cfg(test)]
mod tests {
    use replicamq_core::Policies;

    use super::*;

    /// The defaults, if all are written down. A policy records whether some of its limits were.
    pub(super) fn written_defaults() -> Policies {
        let usual = replicamq_core::Policy::default();
        Policies::for_all(&Settings {
            redeliveries_max: Some(usual.redeliveries_max()),
            pending_messages_max: Some(usual.pending_messages_max()),
            pending_bytes_max: Some(usual.pending_bytes_max()),
            dead_letter_duplicates: Some(usual.dead_letter_duplicates()),
            slow_subscriber_timeout_ms: Some(usual.slow_subscriber_timeout_ms()),
            consumer_crashes_max: Some(usual.consumer_crashes_max()),
            history_ms: Some(usual.history_ms()),
            history_bytes_max: Some(usual.history_bytes_max()),
            ..Settings::default()
        })
    }

    /// The example of the sample configuration, as it would be without its `#`.
    fn sample() -> String {
        let text = include_str!("../../../deploy/replicamq.toml");
        let example = text.lines().skip_while(|line| *line != "#   [[policy]]");
        let lines = example.map_while(|line| line.strip_prefix("#   "));
        lines.collect::<Vec<&str>>().join("\n")
    }

    #[test]
    fn the_sample_shows_every_setting_with_its_default() {
        #[derive(Deserialize)]
        struct File {
            policy: Vec<Table>,
        }
        let sample = sample();
        for setting in SETTINGS {
            let line = format!("\n{setting} = ");
            assert!(sample.contains(&line), "{setting} is not in the sample");
        }
        let file: File = toml::from_str(&sample).unwrap();
        let settings = file.policy[0].settings();
        assert_eq!(Policies::for_all(&settings), written_defaults());
    }
}
