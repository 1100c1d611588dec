//! What operators set for some destinations and not for others.

pub(crate) mod advisories;
pub(crate) mod eviction;
pub mod explain;
pub(crate) mod forward;
pub(crate) mod group_dispatch;
mod history;
pub(crate) mod letters;
pub(crate) mod pending_max;
pub(crate) mod permission;
pub mod quota;
mod sharing;
pub(crate) mod slow_consumer;
mod stopped_consumer;
pub(crate) mod virtual_topic;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::address::{ADVISORIES, Address, DestinationKind};
use crate::pattern::{Pattern, is_wild};
use crate::policy::advisories::AdvisorySet;
use crate::policy::eviction::EvictionStrategy;
use crate::policy::forward::{DeliveryMode, Forward};
use crate::policy::group_dispatch::GroupDispatch;
use crate::policy::letters::DeadLetterQueue;
use crate::policy::pending_max::{PendingLimits, PendingMax, SlowSubscriber};
use crate::policy::permission::Permissions;
use crate::policy::quota::TotalLimit;
use crate::policy::slow_consumer::SlowConsumer;
use crate::policy::stopped_consumer::LOSSY_TIMEOUT_MS;

/// As in ActiveMQ.
const GATHERING_MS: u64 = 1_000;

/// Makes of a table of settings the complete [`Policy`] and the [`Settings`] of one rule.
///
/// The broker tells the default of an `optional` setting from the same value in a rule. Its field is `None` unless a
/// rule sets it, and the method of the same name returns the value in effect.
macro_rules! settings {
    (
        optional { $( $(#[doc = $optional_doc:literal])+ $optional:ident: $optional_type:ty = $default:expr; )+ }
        $( $(#[doc = $doc:literal])+ $name:ident: $type:ty = $usual:expr; )+
    ) => {
        /// All settings of one destination.
        #[derive(Debug, Clone, PartialEq)]
        pub struct Policy {
            $( $(#[doc = $optional_doc])+ pub $optional: Option<$optional_type>, )+
            $( $(#[doc = $doc])+ pub $name: $type, )+
        }

        impl Default for Policy {
            fn default() -> Self {
                Self {
                    $( $optional: None, )+
                    $( $name: $usual, )+
                }
            }
        }

        /// What one rule says; `None` where it says nothing.
        #[derive(Debug, Clone, Default, PartialEq)]
        pub struct Settings {
            $( $(#[doc = $optional_doc])+ pub $optional: Option<$optional_type>, )+
            $( $(#[doc = $doc])+ pub $name: Option<$type>, )+
        }

        impl Policy {
            $( pub fn $optional(&self) -> $optional_type { self.$optional.unwrap_or($default) } )+

            fn apply(&mut self, settings: &Settings) {
                $( self.$optional = settings.$optional.or(self.$optional); )+
                $( if let Some(set) = &settings.$name { self.$name = set.clone(); } )+
            }
        }
    };
}

settings! {
    optional {
        /// Failed deliveries after the first, before a message goes to the dead letters; `u32::MAX`: it never does.
        redeliveries_max: u32 = 6;
        /// Of a topic: messages that wait for one subscriber without credit; then the oldest are dropped. Unless a rule
        /// sets it, that happens only after `slow_subscriber_timeout_ms`.
        /// For advisories only their bytes count, if no rule says anything: JMS's clients answer nobody of whose
        /// temporary queue they do not hear.
        pending_messages_max: u32 = 1_000;
        /// The same in bytes.
        pending_bytes_max: u64 = 4 << 20;
        /// Whether a message that a JMS client rejects as a duplicate is dead-lettered instead of redelivered.
        /// Unless a rule sets it, that happens at the third rejection by a client whose check cannot be passed.
        dead_letter_duplicates: bool = false;
        /// Of a topic: a subscriber that takes nothing for so long has stopped reading; 0: never. Unless a rule sets
        /// it, advisories and MQTT's `QoS` 0 have a timeout of 30 s.
        slow_subscriber_timeout_ms: u64 = 0;
        /// A message is rejected when so many connections were lost with it, the last with it alone; 0 means never.
        /// Unless a rule sets it, the message is never discarded, and the next one only follows an acknowledgement.
        consumer_crashes_max: u32 = 20;
        /// How long the finished messages of queues and durable subscriptions are kept; 0: not at all. Unless a rule
        /// sets it, those that an operator removes are kept for a day.
        history_ms: u64 = 0;
        /// The size of one destination's history; 0: no limit. Operators' removals count only if a rule sets it.
        history_bytes_max: u64 = 1 << 30;
    }
    /// Whether the rule is for temporary destinations instead of named ones.
    temporary: bool = false;
    /// How long a message waits after its first failure.
    redelivery_delay_ms: u64 = 0;
    /// How long it waits after each further one, in hundredths of the time before; at least 100.
    redelivery_backoff_percent: u32 = 100;
    /// It waits no longer, unless the first delay is longer.
    redelivery_delay_max_ms: u64 = 86_400_000;
    /// By up to how many hundredths each of these times is longer or shorter, so that messages which failed
    /// together do not come back together; at most 100.
    redelivery_spread_percent: u32 = 0;
    /// What takes the dead letters.
    dead_letter_queue: DeadLetterQueue = DeadLetterQueue::default();
    /// Whether what expires is a dead letter, too.
    dead_letter_expired: bool = true;
    /// Whether non-persistent messages are. They are persistent from then on.
    dead_letter_non_persistent: bool = false;
    /// How long a dead letter is kept; 0: until somebody takes it.
    dead_letter_time_to_live_ms: u64 = 0;
    /// How long a message lives whose producer did not say; 0: until somebody takes it.
    time_to_live_ms: u64 = 0;
    /// How long a message lives at most, of those that expire at all; 0: as long as its producer said.
    time_to_live_max_ms: u64 = 0;
    /// Bytes of messages that a queue may hold before its producers wait; 0: the limit follows the free space.
    queue_bytes_max: u64 = 0;
    /// The same in messages.
    queue_messages_max: u64 = 0;
    /// Bytes of messages that a topic may keep for its durable subscriptions before its producers wait; 0: the
    /// limit follows the free space.
    topic_bytes_max: u64 = 0;
    /// The limit on all destinations that the rule matches. Unlike other settings, that of every matching rule applies.
    total_bytes_max: TotalLimit = TotalLimit::default();
    /// Where there is no room, refuse a send rather than let it wait.
    send_fail_if_no_space: bool = false;
    /// Refuse it after it has waited for so long; 0: it waits until there is room.
    send_fail_if_no_space_after_ms: u64 = 0;
    /// Whoever names it first makes it. Where that is not so, a new name is refused.
    create_destinations: bool = true;
    /// Clients cannot create it while this many destinations match the rule; negative: no limit.
    matching_destinations_max: i64 = -1;
    /// One without messages and consumers that nobody has used for so long is forgotten; 0: never.
    /// Queues that a virtual topic feeds never are, if no rule says anything else.
    forget_after_ms: u64 = 600_000;
    /// History includes the bodies.
    history_bodies: bool = true;
    /// Of a topic: what is sent to it also goes to each queue `Consumer.ANY.NAME`. Topics under
    /// `VirtualTopic.` are so, if no rule says anything else.
    virtual_topic: bool = false;
    /// Of a queue: what is sent to it also goes to the topic `VirtualTopic.Mirror.NAME`.
    mirrored: bool = false;
    /// Messages with a higher priority are delivered first, whatever was sent before them.
    prioritized: bool = false;
    /// Of a queue: its first consumer gets nothing before so many are there…
    consumers_before_dispatch: u32 = 0;
    /// …or so much time has passed; 0: a second, if it waits for any.
    time_before_dispatch_ms: u64 = 0;
    /// Deliveries that a consumer may have without acknowledging them, if its client does not say; 0: what is usual
    /// in its protocol.
    prefetch: u32 = 0;
    /// Of a topic: the prefetch of durable subscribers; 0: not set.
    durable_prefetch: u32 = 0;
    /// Of a queue: the prefetch of browsers; 0: not set.
    browser_prefetch: u32 = 0;
    /// Whether messages that a JMS application has received but not acknowledged stop counting toward its prefetch.
    prefetch_extension: bool = true;
    /// Of a queue: a browser ends after this many messages; 0: no limit.
    browser_messages_max: u32 = 0;
    /// Of a queue: the oldest consumer with credit gets each message, instead of the consumers taking turns.
    strict_order_dispatch: bool = false;
    /// Of a queue: whether consumers with a higher priority are served first.
    consumer_priority: bool = true;
    /// Of a queue: every consumer is exclusive.
    exclusive_consumers: bool = false;
    /// Of a queue: how the messages of a group are delivered.
    group_dispatch: GroupDispatch = GroupDispatch::Sticky;
    /// Of a topic: limits a subscriber's pending messages to this percentage of its prefetch; 0: no such limit.
    pending_prefetch_percent: u32 = 0;
    /// Of a topic: which messages a subscriber loses at a pending limit that a rule or the client has set.
    pending_eviction: EvictionStrategy = EvictionStrategy::Oldest;
    /// Of a topic: whether a subscriber that stays behind loses messages or blocks producers. Advisory topics never block.
    slow_subscriber: SlowSubscriber = SlowSubscriber::Drop;
    /// Of a topic: the spilled bytes at which a subscriber loses messages, where 0 is the size of the largest
    /// transaction, or at which producers block, where 0 leaves it to the store's limits.
    spill_bytes_max: u64 = 0;
    /// A subscriber of a topic who loses messages and does not catch up for so long is cut off, and a consumer
    /// who has kept a message for so long that others could have; 0: never.
    abort_slow_after_ms: u64 = 0;
    /// The consumers to which `abort_slow_after_ms` applies.
    abort_slow_when: SlowConsumer = SlowConsumer::Holding;
    /// Whether aborting a slow consumer closes its whole connection.
    abort_slow_connection: bool = false;
    /// Of a topic: a durable subscription that had no consumer for so long is deleted; 0: never.
    forget_durable_after_ms: u64 = 0;
    /// Of a topic: so many of its last messages are kept for retroactive consumers; 0: however many
    /// came in `recovery_ms`.
    recovery_messages: u32 = 0;
    /// Of a topic: messages are kept for retroactive consumers for so long; 0: however old the last
    /// `recovery_messages` are. None are kept if both and `recovery_bytes` are 0.
    recovery_ms: u64 = 0;
    /// Of a topic: the size of the messages that are kept for retroactive consumers; 0: the other two limits decide.
    recovery_bytes: u64 = 0;
    /// Of a topic: whether every non-durable subscriber is retroactive.
    always_retroactive: bool = false;
    /// Of a topic: a message with this property goes only to the client id that it names; empty: off.
    recipient_property: Arc<str> = Arc::default();
    /// Of a topic: such a message goes to no subscriber unless the topic's name ends with this.
    recipient_topic_suffix: Arc<str> = Arc::default();
    /// The optional advisories about this destination.
    advisories: AdvisorySet = AdvisorySet::default();
    /// Whether an advisory that quotes a message includes its body.
    advisory_body: bool = false;
    /// Of a queue: while it has no local consumer, its messages may return to a broker that they came through.
    replay_when_no_consumers: bool = false;
    /// How long a message stays on this broker before it may be replayed.
    replay_delay_ms: u64 = 0;
    /// Also replay the messages that no local consumer's selector matches.
    replay_selector_aware: bool = false;
    /// The messages that a queue forwards to one broker in each period; 0 means no limit.
    bridge_rate_messages: u32 = 0;
    /// The period of `bridge_rate_messages`.
    bridge_rate_period_ms: u64 = 1_000;
    /// Whether the broker publishes on an advisory topic.
    publish_advisories: bool = true;
    /// Refuse durable subscribers, except MQTT sessions and bridges.
    reject_durable_consumers: bool = false;
    /// Whether schedules apply; otherwise a message is delivered immediately, once.
    scheduled_delivery: bool = true;
    /// The highest `AMQ_SCHEDULED_REPEAT` that a producer may set.
    scheduled_repeats_max: u32 = u32::MAX;
    /// The destinations to which sent messages are forwarded.
    forward_to: Arc<[Forward]> = Arc::default();
    /// Whether a destination with `forward_to` keeps no copy itself.
    forward_only: bool = true;
    /// Whether it keeps the messages that match no entry of `forward_to`, despite `forward_only`.
    keep_unmatched: bool = false;
    /// Of a virtual topic: what may precede its name in the names of its consumer queues. `*` is any segment.
    virtual_topic_prefixes: Arc<[Arc<str>]> = [virtual_topic::CONSUMER_PREFIX.into()].into();
    /// Of a virtual topic: what follows its name in the names of its consumer queues.
    virtual_topic_postfix: Arc<str> = Arc::default();
    /// Of a virtual topic: a consumer queue gets only the messages that one of its current consumers selects.
    virtual_topic_selector_aware: bool = false;
    /// Of a virtual topic: messages from other brokers are not copied to its consumer queues.
    virtual_topic_local: bool = false;
    /// Of a mirrored queue: what precedes its name in the name of its mirror topic.
    mirror_prefix: Arc<str> = virtual_topic::MIRROR_PREFIX.into();
    /// Of a mirrored queue: what follows its name in the name of its mirror topic.
    mirror_postfix: Arc<str> = Arc::default();
    /// Whether a message that a consumer rejects permanently is redelivered like one that failed.
    redeliver_rejected: bool = false;
    /// The delay before the second redelivery, to which the backoff applies from then on; 0: the first delay
    /// with the backoff applied.
    redelivery_delay_second_ms: u64 = 0;
    /// Whether messages that were rejected or failed too often are dead-lettered.
    dead_letter_rejected: bool = true;
    /// Declares that no JMS consumer sorts its prefetched messages by priority.
    trust_delivery_order: bool = false;
    /// Whether the messages that a non-durable subscriber misses through a pending limit or expiry are dead-lettered.
    dead_letter_dropped: bool = false;
    /// Whether the broker's clock replaces the timestamp of a message, and moves its expiration with it.
    broker_timestamp: bool = false;
    /// Whether that is skipped where it would not make the expiration later.
    broker_timestamp_future_only: bool = false;
    /// Whether that also applies to messages from other brokers.
    broker_timestamp_bridged: bool = false;
    /// Overrides the producer's choice of persistence.
    delivery_mode: DeliveryMode = DeliveryMode::Producer;
    /// Whether the broker creates the destination itself, and keeps it when it is unused.
    create_at_startup: bool = false;
}

impl Policy {
    /// Whether one that has rested for so long is forgotten.
    pub(crate) fn forgets_after(&self, rest_ms: u64) -> bool {
        !self.is_lasting() && rest_ms >= self.forget_after_ms
    }

    /// For how long the first consumer of a queue waits for others.
    pub(crate) fn gathering_ms(&self) -> u64 {
        match (self.consumers_before_dispatch, self.time_before_dispatch_ms) {
            (1, _) => 0,
            (2.., 0) => GATHERING_MS,
            (_, wait_ms) => wait_ms,
        }
    }

    /// How much waits for one slow subscriber.
    pub(crate) fn pending_max(&self) -> PendingLimits {
        let buffer = PendingMax {
            messages: self.pending_messages_max() as usize,
            bytes: usize::try_from(self.pending_bytes_max()).unwrap_or(usize::MAX),
        };
        let mut explicit = PendingMax::NONE;
        if self.pending_messages_max.is_some_and(|max| max < u32::MAX) {
            explicit.messages = buffer.messages;
        }
        if self.pending_bytes_max.is_some() {
            explicit.bytes = buffer.bytes;
        }
        PendingLimits {
            buffer,
            explicit,
            is_set_by_client: false,
        }
    }

    /// The pending limits of a subscriber with this prefetch. One that pulls its messages has none to scale.
    pub(crate) fn pending_max_for(&self, prefetch: u32) -> PendingLimits {
        let hundredths = u64::from(prefetch) * u64::from(self.pending_prefetch_percent);
        let scaled = u32::try_from(hundredths / 100).ok();
        self.pending_max().within(scaled.filter(|_| hundredths > 0))
    }

    /// Whether a topic keeps messages for retroactive consumers.
    pub(crate) fn has_recovery(&self) -> bool {
        self.recovery_messages > 0 || self.recovery_ms > 0 || self.recovery_bytes > 0
    }

    /// Whether the subscribers of a topic can block its producers.
    pub(crate) fn blocks(&self) -> bool {
        self.slow_subscriber == SlowSubscriber::Block
    }

    /// Whether a topic drops messages only for a subscriber that asks for it.
    pub(crate) fn is_lossless(&self) -> bool {
        self.blocks() && self.pending_max().explicit == PendingMax::NONE
    }

    /// The policy of an MQTT queue. Only the limits apply: other settings could reorder or duplicate its messages.
    pub(crate) fn for_mqtt_queue(&self) -> Arc<Self> {
        Arc::new(Self {
            queue_bytes_max: self.queue_bytes_max,
            queue_messages_max: self.queue_messages_max,
            send_fail_if_no_space: self.send_fail_if_no_space,
            send_fail_if_no_space_after_ms: self.send_fail_if_no_space_after_ms,
            dead_letter_expired: false,
            redeliveries_max: Some(u32::MAX),
            ..Self::default()
        })
    }

    /// Whether it stays when nobody uses it.
    pub(crate) fn is_lasting(&self) -> bool {
        self.forget_after_ms == 0 || self.create_at_startup
    }
}

/// Settings for the destinations of one kind whose names match.
#[derive(Debug, Clone, PartialEq)]
pub struct Rule {
    /// Queues or topics.
    pub kind: DestinationKind,
    /// Which of them.
    pub pattern: Pattern,
    /// What is so for them.
    pub settings: Settings,
}

impl Rule {
    fn matches(&self, address: Address<'_>) -> bool {
        self.kind == address.kind && self.pattern.matches(address.name)
    }
}

/// All rules. Of several that match a destination the last one that says something counts.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Policies {
    rules: Vec<Rule>,
    temporary_rules: Vec<Rule>,
    usual: Arc<Policy>,
    permissions: Permissions,
    recent: sharing::Recent,
}

impl Policies {
    /// Rules in the order in which an operator wrote them.
    pub fn new(rules: Vec<Rule>) -> Self {
        let is_temporary = |rule: &Rule| rule.settings.temporary == Some(true);
        let (temporary_rules, rules) = rules.into_iter().partition(is_temporary);
        Self {
            rules,
            temporary_rules,
            ..Self::default()
        }
    }

    /// Keeps unused destinations by default where these rules would stop some of their users from
    /// creating them again.
    pub(crate) fn adapt_to(&mut self, permissions: &Permissions) {
        self.permissions = permissions.clone();
    }

    /// The same for every destination.
    pub fn for_all(settings: &Settings) -> Self {
        let mut policies = Self::default();
        let mut usual = Policy::default();
        usual.apply(settings);
        policies.usual = Arc::new(usual);
        policies
    }

    /// Whether anybody may be cut off for being slow.
    pub(crate) fn aborts_slow(&self) -> bool {
        let rules = self.rules.iter().chain(&self.temporary_rules);
        let set = rules.filter_map(|rule| rule.settings.abort_slow_after_ms);
        set.chain([self.usual.abort_slow_after_ms])
            .any(|after_ms| after_ms > 0)
    }

    /// The patterns of the destinations that forward messages and also keep them.
    #[must_use]
    pub fn copying_destinations(&self) -> Vec<String> {
        let forwarding = self
            .rules
            .iter()
            .filter(|rule| rule.settings.forward_to.is_some());
        forwarding
            .filter_map(|rule| {
                let name = rule.pattern.to_string();
                let address = Address {
                    kind: rule.kind,
                    name: &name,
                };
                let policy = self.of(address);
                (!policy.forward_to.is_empty() && !policy.forward_only).then(|| address.to_string())
            })
            .collect()
    }

    /// Whether some destination's dead letters go to this queue.
    pub(crate) fn takes_dead_letters(&self, queue: &str) -> bool {
        let rules = self.rules.iter();
        let named = rules.filter_map(|rule| rule.settings.dead_letter_queue.as_ref());
        named.chain([&self.usual.dead_letter_queue]).any(|letters| {
            let applies =
                |kind, name| self.of(Address { kind, name }).dead_letter_queue == *letters;
            letters.origin_of(queue).is_some_and(|name| {
                name.is_empty()
                    || applies(DestinationKind::Queue, name)
                    || applies(DestinationKind::Topic, name)
            })
        })
    }

    /// The destinations that a rule without wildcards names, if `create_at_startup` applies to them.
    pub(crate) fn startup_destinations(&self) -> BTreeSet<(DestinationKind, String)> {
        (self.rules.iter())
            .filter(|rule| rule.settings.create_at_startup == Some(true))
            .map(|rule| (rule.kind, rule.pattern.to_string()))
            .filter(|&(kind, ref name)| {
                !is_wild(name) && self.of(Address { kind, name }).create_at_startup
            })
            .collect()
    }

    /// What is so where no rule says anything.
    pub(crate) fn usual(&self) -> Arc<Policy> {
        Arc::clone(&self.usual)
    }

    /// The pattern and limit of the last matching rule that sets `matching_destinations_max`.
    pub(crate) fn destination_limit(&self, address: Address<'_>) -> Option<(&Pattern, usize)> {
        let (pattern, limit) = self.rules.iter().rev().find_map(|rule| {
            let limit = rule.settings.matching_destinations_max?;
            rule.matches(address).then_some((&rule.pattern, limit))
        })?;
        Some((pattern, usize::try_from(limit).ok()?))
    }

    pub(crate) fn sets_forget_after(&self, address: Address<'_>) -> bool {
        let mut rules = self.rules.iter();
        rules.any(|rule| rule.settings.forget_after_ms.is_some() && rule.matches(address))
    }

    /// The policy of temporary queues or topics. It takes `slow_subscriber` from the rules for all named ones.
    pub(crate) fn of_temporary(&self, kind: DestinationKind) -> Arc<Policy> {
        let chosen = self.rules.iter().rev().find_map(|rule| {
            let choice = rule.settings.slow_subscriber?;
            let is_for_all = rule.kind == kind && rule.pattern.to_string() == ">";
            is_for_all.then_some(choice)
        });
        let mut policy = self.usual();
        if let Some(chosen) = chosen {
            Arc::make_mut(&mut policy).slow_subscriber = chosen;
        }
        for rule in self.temporary_rules.iter().filter(|it| it.kind == kind) {
            Arc::make_mut(&mut policy).apply(&rule.settings);
        }
        policy
    }

    /// What is so for a destination; looked up once, when it comes to be.
    pub(crate) fn of(&self, address: Address<'_>) -> Arc<Policy> {
        let matches = |rule: &&Rule| rule.matches(address);
        let mut matching = self.rules.iter().filter(matches).peekable();
        let by_name = self.by_name(address);
        if matching.peek().is_none() && by_name == Settings::default() {
            return Arc::clone(&self.usual);
        }
        let mut policy = (*self.usual).clone();
        policy.apply(&by_name);
        for rule in matching {
            let forget_after_ms = policy.forget_after_ms;
            policy.apply(&rule.settings);
            // Deleting a consumer queue ends a subscription, which a rule for all queues does not ask for.
            if forget_after_ms == 0
                && policy.forget_after_ms != 0
                && self.is_consumer_queue(address)
                && rule
                    .pattern
                    .to_string()
                    .chars()
                    .all(|it| "*.>".contains(it))
            {
                policy.forget_after_ms = 0;
            }
        }
        if policy.blocks() && address.name.starts_with(ADVISORIES) {
            (policy.slow_subscriber, policy.spill_bytes_max) = (SlowSubscriber::Drop, 0);
        }
        if address.name.starts_with(ADVISORIES) {
            policy.pending_prefetch_percent = 0;
        }
        Arc::new(policy)
    }

    fn is_consumer_queue(&self, Address { kind, name }: Address<'_>) -> bool {
        kind == DestinationKind::Queue
            && (!self.feeding_topics(name).is_empty() || self.is_wildcard_queue(name))
    }

    /// What is so because of its name, if no rule says anything else.
    fn by_name(&self, address: Address<'_>) -> Settings {
        let mut settings = Settings::default();
        match address.kind {
            DestinationKind::Queue => {
                // Its consumers may be away, and want what comes.
                settings.forget_after_ms = self.is_consumer_queue(address).then_some(0);
            }
            DestinationKind::Topic => {
                settings.virtual_topic = virtual_topic::is_virtual(address.name).then_some(true);
                let is_advisory = address.name.starts_with(ADVISORIES);
                settings.pending_messages_max = is_advisory.then_some(u32::MAX);
                settings.slow_subscriber_timeout_ms = is_advisory.then_some(LOSSY_TIMEOUT_MS);
            }
        }
        if self.permissions.has_users_without_admin(address) {
            settings.forget_after_ms = Some(0);
        }
        settings
    }
}

#[cfg(test)]
mod tests;
