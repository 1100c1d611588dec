//! What no consumer takes goes to the dead letters, with where it comes from and why.

use std::fmt;
use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::{Header, Message};

use super::failed_for::Failure;
use crate::api::address::{Address, DestinationKind};
use crate::api::command::Disposition;
use crate::broker::Broker;
use crate::broker::advisory::Fate;
use crate::broker::destinations::temporary::{Written, is_temporary};
pub use crate::message::header::DEAD_LETTER_COPY;
use crate::message::header::header;
use crate::message::provenance::identity;
use crate::message::view::MessageView;
use crate::policy::Policy;
use crate::state::connection::behavior::OnRepeatedFailure;
use crate::state::connection::{Source, Subscription};
use crate::state::discard::{DiscardReason, Removal, RemovalReason};
use crate::state::duplicate::digest;
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::queue::redelivery::Wait;
use crate::state::space::ledger::Holder;
use crate::state::topic::Topic;
use crate::state::transaction::{Acknowledged, Prepared, Target};
use crate::util::slab::Key;

/// The names that users of ActiveMQ look for.
const CAUSE: &str = "dlqDeliveryFailureCause";
pub(in crate::broker) const ORIGIN: &str = "original-destination";
const EXPIRATION: &str = "originalExpiration";
const DELIVERY_MODE: &str = "originalDeliveryMode";

/// The headers that a message gets when it is moved to the dead letters. No
/// producer writes them, so that a message with one is known to be sent on.
pub const DEAD_LETTER_HEADERS: [&str; 4] = [CAUSE, ORIGIN, EXPIRATION, DELIVERY_MODE];

/// Why a message is a dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::broker) enum Cause {
    Failed {
        redeliveries_max: u32,
    },
    /// With what its consumer says of it.
    Poisoned(Option<Arc<str>>),
    /// Its consumer crashed this many times.
    Crashed(u32),
    Expired,
    /// It exceeded the pending limit of a topic subscriber.
    Dropped,
    /// This user requested it.
    Operator(String),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed { redeliveries_max } => write!(
                f,
                "exceeded the redelivery policy: {redeliveries_max} redeliveries failed"
            ),
            Self::Poisoned(None) => f.write_str("rejected by the consumer"),
            Self::Poisoned(Some(cause)) => f.write_str(cause),
            Self::Crashed(times) => write!(f, "its consumer crashed {times} times"),
            Self::Operator(user) => write!(f, "dead-lettered by the operator {user}"),
            Self::Expired => f.write_str("expired"),
            Self::Dropped => f.write_str("exceeded the pending limit of a topic subscriber"),
        }
    }
}

impl Broker {
    /// A consumer gave a delivery back on purpose. It comes again, unless it failed too often or
    /// never should.
    pub(in crate::broker) fn fail(&mut self, failed: Acknowledged) -> Safe {
        if let Source::Feed(feed) = failed.source {
            self.note_last_consumer(feed, &failed);
        }
        let Acknowledged {
            source,
            subscription,
            mut entry,
            disposition,
            cause,
            ..
        } = failed;
        entry.failures = entry.failures.saturating_add(1);
        let policy = self.source_policy(source, &entry.message);
        let redeliveries_max = policy.redeliveries_max();
        let is_poisoned = disposition == Disposition::Poisoned;
        let cause = if is_poisoned {
            Cause::Poisoned(cause)
        } else {
            Cause::Failed { redeliveries_max }
        };
        // Only feeds can delay a message.
        let retries = policy.redeliver_rejected && matches!(source, Source::Feed(_));
        let may_come_again = (retries || !is_poisoned)
            && (entry.failures <= redeliveries_max
                || self.redelivers_without_limit(subscription, &policy));
        let is_at_rest = self.is_at_rest(source, &entry.message);
        let wait = if let Disposition::RejectedUntil(time) = disposition {
            Wait::Chosen(time)
        } else if is_at_rest && is_poisoned {
            // JMS clients refuse by themselves what they had too often, and would do so without end.
            (entry.deliveries, entry.failures) = (1, 0);
            Wait::Rest
        } else {
            Wait::Policy
        };
        // One acknowledgement may refuse more than a batch holds: the rest is refused again.
        if may_come_again || is_at_rest || self.is_batch_full() {
            return self.redeliver(source, subscription, entry, wait);
        }
        let (removal, mut safe) = self.bury_failure(&Failure {
            source,
            consumer: Some(subscription),
            sequence: entry.sequence,
            message: &entry.message,
            cause: &cause,
        });
        let removal = removal.by(subscription);
        if let Source::Feed(feed) = source {
            self.feeds[feed].in_flight -= 1;
            self.feeds[feed].dequeued += 1;
            self.traffic.dequeued += 1;
            safe = safe.max(self.consume(feed, &entry, removal));
        } else {
            self.count_removal(removal, source, &entry.message);
        }
        safe
    }

    fn redelivers_without_limit(&self, subscription: Key<Subscription>, policy: &Policy) -> bool {
        let consumer = self.clients.subscriptions.get(subscription);
        let connection = consumer.and_then(|it| self.clients.connections.get(it.connection));
        connection.is_some_and(|it| it.behavior.repeated_failure == OnRepeatedFailure::Redeliver)
            && !policy.redeliver_rejected
            && policy.redeliveries_max.is_none()
    }

    /// Puts a copy into the queue for dead letters, if one is wanted. The message itself is the
    /// caller's to delete, by the same batch and with the returned removal.
    pub(in crate::broker) fn bury(
        &mut self,
        source: Source,
        sequence: u64,
        message: &Message,
        cause: &Cause,
    ) -> (Removal, Safe) {
        self.bury_failure(&Failure {
            source,
            consumer: None,
            sequence,
            message,
            cause,
        })
    }

    fn bury_failure(&mut self, failure: &Failure<'_>) -> (Removal, Safe) {
        let (source, message, cause) = (failure.source, failure.message, failure.cause);
        let policy = self.source_policy(source, message);
        let is_kept = is_lasting(source, message, cause) || policy.dead_letter_non_persistent;
        let is_wanted = match cause {
            Cause::Expired => is_kept && policy.dead_letter_expired,
            Cause::Dropped => is_kept && policy.dead_letter_dropped,
            Cause::Failed { .. } | Cause::Poisoned(_) | Cause::Crashed(_) => {
                is_kept && policy.dead_letter_rejected
            }
            Cause::Operator(_) => true,
        };
        let reason = match cause {
            Cause::Expired => DiscardReason::Expired,
            Cause::Dropped => DiscardReason::SlowSubscriber,
            Cause::Failed { .. } | Cause::Poisoned(_) | Cause::Crashed(_) | Cause::Operator(_) => {
                DiscardReason::Rejected
            }
        };
        if self.records_history() {
            self.history.failure = cause.to_string();
        }
        let letters = is_wanted.then(|| self.dead_letter_queue(source, message));
        let Some(letters) = letters.flatten() else {
            return (Removal::new(reason), Safe::Now);
        };
        let removal = Removal {
            cause: Some(reason),
            ..Removal::new(RemovalReason::DeadLettered)
        };
        if matches!(cause, Cause::Expired | Cause::Dropped)
            && self.was_buried(source, failure.sequence, message)
        {
            return (removal, self.outbox.everything());
        }
        let mut letter = dead_letter(message, &letters, cause);
        failure.record_in(&mut letter, self);
        if policy.dead_letter_time_to_live_ms > 0 {
            letter.expires_ms = self
                .now_ms
                .saturating_add(policy.dead_letter_time_to_live_ms);
        }
        let known = self.queues_by_name.get(letters.as_str());
        let letters = known.unwrap_or_else(|| self.make_queue(&letters));
        let is_copy = header(message, ORIGIN).is_some()
            || self.origin(source, message).kind == DestinationKind::Topic;
        if is_copy {
            letter.headers.push(Header {
                name: DEAD_LETTER_COPY.to_owned(),
                value: format!("{}-{}", self.epoch, self.feeds[letters].next),
            });
        }
        let Address { kind, name } = self.origin(source, message);
        let (holder, name) = (
            Holder::Queue(letters, self.feeds[letters].number),
            name.to_owned(),
        );
        letter.account = self.flow.ledger.open(holder, Address { kind, name: &name });
        let encoded_bytes = letter.encoded_len();
        self.tell_message(Fate::Dead, source, message);
        let safe = self.enqueue(letters, letter, encoded_bytes);
        (removal.to(Target::Queue(letters)), safe)
    }

    /// The name of the queue that takes a message as a dead letter; `None` if there is none, or it is there already.
    pub(in crate::broker) fn dead_letter_queue(
        &self,
        source: Source,
        message: &Message,
    ) -> Option<String> {
        let policy = self.source_policy(source, message);
        let letters = policy
            .dead_letter_queue
            .of(self.origin(source, message).name);
        letters.filter(|_| !self.is_at_rest(source, message))
    }

    /// Whether a message that a non-durable subscriber misses can become a dead letter.
    pub(super) fn keeps_missed(&self, topic: Key<Topic>, is_persistent: bool) -> bool {
        self.topics.get(topic).is_some_and(|topic| {
            topic.policy.dead_letter_dropped
                && (is_persistent || topic.policy.dead_letter_non_persistent)
                && !topic.record.name.starts_with("ActiveMQ.Advisory.")
        })
    }

    /// Ends a copy that a non-durable subscriber never got. Several subscribers share one dead letter.
    pub(super) fn miss(&mut self, topic: Key<Topic>, message: &Message, cause: &Cause) {
        let source = Source::Topic(topic);
        let (removal, _) = self.bury(source, u64::MAX, message, cause);
        self.count_removal(removal, source, message);
    }

    /// Gives a message that an operator puts into a dead-letter queue the lifetime of a dead letter.
    pub(in crate::broker) fn keep_if_dead_letter(
        &self,
        from: Key<Feed>,
        original: &Message,
        new: &mut Prepared,
    ) {
        let Target::Queue(to) = new.target else {
            return;
        };
        let letters = self.feeds[from]
            .policy
            .dead_letter_queue
            .of(self.address(Target::Queue(from)).name);
        if letters.as_deref() != Some(self.address(new.target).name)
            && !self.is_at_rest(Source::Feed(to), original)
        {
            return;
        }
        if original.expires_ms > 0 && header(original, EXPIRATION).is_none() {
            new.message.headers.push(Header {
                name: EXPIRATION.to_owned(),
                value: original.expires_ms.to_string(),
            });
        }
        new.message.expires_ms = match self.feeds[from].policy.dead_letter_time_to_live_ms {
            0 => 0,
            lifetime_ms => self.now_ms.saturating_add(lifetime_ms),
        };
        new.encoded_bytes = new.message.encoded_len();
    }

    /// A message of a topic expires for each durable subscription, and is one dead letter.
    fn was_buried(&mut self, source: Source, sequence: u64, message: &Message) -> bool {
        if let Source::Feed(feed) = source
            && let Owner::Queue(_) = self.feeds[feed].owner
        {
            return false;
        }
        let id = identity(message);
        // No client can send a NUL. A topic that was forgotten begins to count anew.
        let key = format!("\0expired {sequence} {id}");
        let digest = digest(self.origin(source, message), &key);
        let was_buried = self.duplicates.contains(digest);
        if !was_buried {
            let encoder = &mut self.outbox.encoder;
            self.duplicates.remember_stored(digest, encoder);
        }
        was_buried
    }

    fn source_policy(&self, source: Source, message: &Message) -> Arc<Policy> {
        let known = match source {
            Source::Feed(feed) | Source::Browse(feed) => Some(&self.feeds[feed].policy),
            Source::Topic(topic) => self.topics.get(topic).map(|topic| &topic.policy),
            Source::Several => unreachable!("each delivery is from one"),
        };
        let of_name = || self.limits.policies.of(self.origin(source, message));
        known.map_or_else(of_name, Arc::clone)
    }

    /// The queue or topic that a delivery is from. A topic may be forgotten, and its copy not: that
    /// tells its name.
    fn origin<'a>(&'a self, source: Source, message: &'a Message) -> Address<'a> {
        let target = self.target_of(source).expect("each delivery is from one");
        if self.is_known(target) {
            return self.address(target);
        }
        if let Some(temporary) = Written::parse(&message.destination) {
            return temporary.address();
        }
        // Advisories and mirrors have longer names than a client may choose.
        let written = Address::parse(&message.destination, usize::MAX);
        written.expect("each copy names the topic that it was sent to")
    }

    /// Whether a message that a bridge brings to `target` is a dead letter there. The other broker may
    /// use a dead-letter queue that this broker's policies do not name.
    pub(in crate::broker) fn is_bridged_letter(&self, target: Target, message: &Message) -> bool {
        let Target::Queue(queue) = target else {
            return false;
        };
        let is_moved = || header(message, ORIGIN).is_some_and(|it| it != message.destination);
        let has_cause = || MessageView::new(message).property(CAUSE).is_some();
        !message.broker_path.is_empty()
            && is_moved()
            && (has_cause() || self.is_at_rest(Source::Feed(queue), message))
    }

    /// Whether it is in the queue that takes it as a dead letter: it stays there, whatever its
    /// readers do, and leaves no other when it expires.
    fn is_at_rest(&self, source: Source, message: &Message) -> bool {
        let Source::Feed(key) = source else {
            return false;
        };
        let is_taken = |policy: &Policy, name: &str| {
            let letters = policy.dead_letter_queue.of(name);
            letters.is_some_and(|letters| self.queues_by_name.get(&letters) == Some(key))
        };
        let origin = header(message, ORIGIN).and_then(|origin| self.parse(origin).ok());
        is_taken(&self.feeds[key].policy, self.origin(source, message).name)
            || origin.is_some_and(|origin| is_taken(&self.limits.policies.of(origin), origin.name))
    }
}

/// Whether a message can become a dead letter without `dead_letter_non_persistent`.
fn is_lasting(source: Source, message: &Message, cause: &Cause) -> bool {
    let is_copy = matches!(source, Source::Topic(_));
    if matches!(cause, Cause::Crashed(_)) && !is_temporary(&message.destination) {
        // The default crash limit never discards, so a non-persistent message would block its queue.
        return true;
    }
    if MessageView::new(message).is_declared_persistent() {
        return !(is_copy && is_temporary(&message.destination));
    }
    // Expired messages that nobody declared persistent, such as telemetry, would fill the dead-letter queue.
    message.persistent
        && !is_copy
        && !is_temporary(&message.destination)
        && !matches!(cause, Cause::Expired | Cause::Dropped)
}

/// A dead letter as it was before, if it tells where it was sent.
pub(in crate::broker) fn revived(letter: &Message) -> Option<Message> {
    let mut message = letter.clone();
    header(letter, ORIGIN)?.clone_into(&mut message.destination);
    // What it had is over, and what it has is that of the dead letter.
    message.expires_ms = 0;
    message.persistent = header(letter, DELIVERY_MODE).is_none();
    message.headers.retain(|header| !is_of_dead_letter(header));
    Some(message)
}

fn is_of_dead_letter(header: &Header) -> bool {
    DEAD_LETTER_HEADERS.contains(&header.name.as_str()) || header.name == DEAD_LETTER_COPY
}

fn dead_letter(message: &Message, letters: &str, cause: &Cause) -> Message {
    let mut letter = message.clone();
    letter.destination = format!("/queue/{letters}");
    letter.expires_ms = 0;
    letter.persistent = true;
    letter.implicitly_persistent &= message.persistent;
    // It is a new message of this broker, which a remote consumer of the dead letters may get.
    letter.broker_path.clear();
    letter.was_delivered = false;
    letter.headers.retain(|header| !is_of_dead_letter(header));
    let mut add = |name: &str, value: String| {
        letter.headers.push(Header {
            name: name.to_owned(),
            value,
        });
    };
    add(ORIGIN, message.destination.clone());
    add(CAUSE, cause.to_string());
    if message.expires_ms > 0 {
        add(EXPIRATION, message.expires_ms.to_string());
    }
    if !message.persistent {
        add(DELIVERY_MODE, "NON_PERSISTENT".to_owned());
    }
    letter
}
