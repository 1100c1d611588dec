//! Decides which deliveries a JMS acknowledgement means. It must never name one that the client did not finish.
//!
//! The acknowledgement has a first message, a last one and a count, in the order in which the application got
//! them. That order can differ from the broker's: a client may hand over urgent messages first, redeliver
//! locally, discard an expired message on arrival, or drop one at which a listener threw. The count can also
//! include stale copies: those that the client still held when it reconnected, or when the broker withdrew them.
//!
//! | Acknowledgement | Removed |
//! |---|---|
//! | Counts only its ends | The ends |
//! | In a transaction, and the count fits the range | The range |
//! | Any other in a transaction | Nothing: it is refused |
//! | An end is not a current delivery | The other end |
//! | The counts cover all that the client can have taken, and it has never had stale copies | All of that |
//! | The count fits the range | Those that nothing can have overtaken |
//! | The same, under `trust_delivery_order` | The range: priorities are ignored |
//! | From a client that is known to sort by priority | Those that it must have taken before the last |
//! | Any other | The ends |
//!
//! Deliveries that were counted but not identified stay outstanding without using credit. Later counts
//! usually identify them. Otherwise they are redelivered, after [`DOUBT_MS`] or beyond [`DOUBTS_MAX`].

mod ended;
mod refused;
pub(crate) mod results;

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;

use replicamq_proto::store::v1::Message;

use self::ended::Ended;
use self::refused::Refused;
use crate::api::ids::DeliveryId;
use crate::api::jms::Traits;
use crate::message::priority::{LEVELS, level};
use crate::state::entry::Entry;

/// How long a consumer has to explain an irregular acknowledgement by further ones.
pub(crate) const DOUBT_MS: u64 = 30_000;

/// How many unidentified deliveries a consumer may have.
pub(crate) const DOUBTS_MAX: usize = 10_000;

type Outstanding = BTreeMap<DeliveryId, Entry>;

/// One end of an acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// Its number and message id match this delivery.
    Current(DeliveryId),
    /// It was left out, which stands for the oldest delivery.
    Oldest(DeliveryId),
    /// It names an earlier copy of this delivery, so it says nothing about the current order.
    OldCopy(DeliveryId),
    Unknown,
}

impl End {
    pub(crate) fn named(self) -> Option<DeliveryId> {
        match self {
            Self::Current(delivery) | Self::OldCopy(delivery) => Some(delivery),
            Self::Oldest(_) | Self::Unknown => None,
        }
    }

    fn position(self) -> Option<DeliveryId> {
        match self {
            Self::Current(delivery) | Self::Oldest(delivery) => Some(delivery),
            Self::OldCopy(_) | Self::Unknown => None,
        }
    }
}

/// An acknowledgement whose ends have been looked up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claim {
    pub(crate) first: End,
    pub(crate) last: End,
    pub(crate) count: usize,
    pub(crate) consumer: Traits,
}

impl Claim {
    fn positions(&self) -> Option<(DeliveryId, DeliveryId)> {
        self.first.position().zip(self.last.position())
    }

    /// `None` unless both ends are current and in the broker's order.
    pub(crate) fn range(&self) -> Option<RangeInclusive<DeliveryId>> {
        let (first, last) = self.positions()?;
        (first <= last).then_some(first..=last)
    }

    fn fitting_range(&self, outstanding: &Outstanding) -> Option<RangeInclusive<DeliveryId>> {
        self.range()
            .filter(|range| outstanding.range(range.clone()).count() == self.count)
    }

    /// Adds the named ends to `others`, and sorts them.
    fn with_ends(&self, mut others: Vec<DeliveryId>) -> Vec<DeliveryId> {
        others.extend(self.last.named());
        others.extend(self.first.named().filter(|_| self.count > 1));
        others.sort_unstable();
        others.dedup();
        others
    }

    /// Its ends, if it counts nothing else.
    fn exact(&self) -> Option<Vec<DeliveryId>> {
        Some(self.with_ends(Vec::new())).filter(|ends| ends.len() == self.count)
    }
}

/// The unresolved part of a consumer's acknowledgements.
#[derive(Debug, Default)]
struct Doubt {
    /// Deliveries that were counted and not identified.
    counted: usize,
    /// Further ones that may be finished, from acknowledgements whose count is of no use.
    uncounted: usize,
    /// The latest delivery at which a range ended. Those up to it are redelivered if the doubt remains.
    passed: Option<DeliveryId>,
    /// The priority level of the last acknowledged message.
    level: usize,
    /// Unset while the counts agree with the broker's order.
    due_ms: Option<u64>,
    /// A count may include a message that is not outstanding.
    may_overcount: bool,
    /// Set if a stale copy may have been counted in place of a delivery, although the counts agree.
    stale_due_ms: Option<u64>,
    /// The latest delivery that a client which reorders may have counted. It can be later than `passed`.
    reach: Option<DeliveryId>,
    /// Only the possibility that the client sorts keeps the counted deliveries from being removed.
    is_avoidable: bool,
}

/// The assumed order in which the client passes messages to its application.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Order {
    #[default]
    MaySort,
    /// The policy `trust_delivery_order` says that it is the broker's order.
    Trusted,
}

/// The acknowledgement history of one consumer.
#[derive(Debug, Default)]
pub(crate) struct Ranges {
    doubt: Doubt,
    /// Deliveries up to this one may be waiting for a local redelivery.
    delayed_to: Option<DeliveryId>,
    /// Local redeliveries may have put the deliveries up to this one into any order.
    shuffled_to: Option<DeliveryId>,
    /// The least urgent level among the withdrawn deliveries that the client may still hold and count.
    withdrawn_level: Option<usize>,
    /// The last delivery that was withdrawn. The client may still hold such copies and count them in a later batch,
    /// and the total then stays too high after they are gone.
    withdrawn_to: Option<DeliveryId>,
    /// The least urgent level among those ends of its acknowledgements that were delivered after every stale copy.
    finished_level: Option<usize>,
    pub(crate) ended: Ended,
    pub(crate) refused: Refused,
    /// The broker has refused a send of the consumer's session since its last acknowledgement.
    refused_result: Option<results::Awaited>,
    sorts_by_priority: bool,
    pub(crate) order: Order,
    /// It acknowledges ranges in transactions, so it does not reorder.
    is_transacted: bool,
    /// The client has given up deliveries that could not be identified.
    has_gaps: bool,
}

impl Ranges {
    /// How many outstanding deliveries do not count against the prefetch limit.
    pub(crate) fn freed_credit(&self) -> usize {
        let all = self.doubt.counted + self.doubt.uncounted;
        // Such a client may have to empty its buffer before the counts cover it.
        let most = DOUBTS_MAX / if self.sorts_by_priority { 2 } else { 1 };
        all.min(most)
    }

    /// The delivery up to which the client has probably finished, while there is a doubt.
    pub(crate) fn passed(&self) -> Option<DeliveryId> {
        self.doubt.passed
    }

    /// Whether an acknowledgement has shown that the client sorts by priority.
    pub(crate) fn sorts_by_priority(&self) -> bool {
        self.sorts_by_priority
    }

    /// The outstanding deliveries that `trust_delivery_order` would have removed.
    pub(crate) fn avoidable_repeats(&self) -> u64 {
        if self.doubt.is_avoidable {
            self.doubt.counted as u64
        } else {
            0
        }
    }

    /// Whether priorities cannot have changed the client's order.
    fn ignores_priorities(&self) -> bool {
        self.order == Order::Trusted && !self.sorts_by_priority && self.delayed_to.is_none()
    }

    /// When [`withdraw`](Self::withdraw) is due.
    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.doubt.due_ms.or(self.doubt.stale_due_ms)
    }

    /// The deliveries that an acknowledgement outside a transaction proves to be finished.
    pub(crate) fn accept(
        &mut self,
        claim: &Claim,
        outstanding: &Outstanding,
        now_ms: u64,
    ) -> Vec<DeliveryId> {
        let Some((first, last)) = claim.positions() else {
            return self.accept_stale(claim, now_ms);
        };
        if claim.count == 1 && self.doubt.passed.is_none() {
            // The cost of a single acknowledgement must not grow with the number of outstanding deliveries.
            return vec![last];
        }
        let last_level = level(&outstanding[&last].message);
        let oldest = outstanding.keys().next().copied();
        self.delayed_to = self.delayed_to.filter(|to| Some(*to) >= oldest);
        self.shuffled_to = self.shuffled_to.filter(|to| Some(*to) >= oldest);
        self.sorts_by_priority |= first > last
            && level(&outstanding[&first].message) < last_level
            && self.delayed_to.is_none();
        let newer_ends = [first, last]
            .into_iter()
            .filter(|end| Some(*end) > self.withdrawn_to);
        let ends_level = newer_ends
            .map(|end| level(&outstanding[&end].message))
            .max();
        self.finished_level = self.finished_level.max(ends_level);
        let may_count_stale = self.may_have_stale_copies(claim, outstanding);
        self.doubt.stale_due_ms = may_count_stale.then_some(now_ms + DOUBT_MS);

        let total = self.doubt.counted + claim.count;
        let is_in_order = self.is_in_order(claim, outstanding);
        let covered = (!is_in_order).then(|| self.covered(claim, last, outstanding, now_ms));
        let proven = covered.flatten();
        let proven = proven.unwrap_or_else(|| self.not_overtaken(claim, last, outstanding));
        let finished = claim.with_ends(proven);

        self.withdrawn_level = self.withdrawn_level.filter(|level| *level > last_level);
        let doubt = &mut self.doubt;
        doubt.counted = total.saturating_sub(finished.len());
        doubt.level = last_level;
        let passed = doubt.passed.map_or(last, |passed| passed.max(last));
        let left = outstanding.range(..=passed).count()
            - finished.partition_point(|delivery| *delivery <= passed);
        let leaves_gaps =
            claim.consumer.may_skip || (claim.consumer.is_optimized && !self.sorts_by_priority);
        doubt.uncounted = if leaves_gaps && claim.count > 1 {
            left.saturating_sub(doubt.counted)
        } else {
            doubt.uncounted.min(left)
        };
        if doubt.counted + doubt.uncounted == 0 || finished.len() == outstanding.len() {
            *doubt = Doubt::default();
            return finished;
        }
        doubt.passed = Some(passed);
        if self.sorts_by_priority {
            doubt.reach = doubt.reach.max(overtakers(last, outstanding).last());
        }
        doubt.reach = doubt.reach.max(self.shuffled_to);
        doubt.is_avoidable = is_in_order && !self.sorts_by_priority && self.delayed_to.is_none();
        doubt.due_ms = if doubt.counted + doubt.uncounted >= DOUBTS_MAX {
            Some(now_ms)
        } else if is_in_order {
            None
        } else {
            // A client that sorts is irregular for as long as it has a backlog.
            let postpones = self.sorts_by_priority && !claim.consumer.may_skip;
            let running = doubt.due_ms.filter(|_| !postpones);
            running.or(Some(now_ms + DOUBT_MS))
        };
        finished
    }

    fn accept_stale(&mut self, claim: &Claim, now_ms: u64) -> Vec<DeliveryId> {
        let position = claim.last.named().or(claim.first.named());
        if claim.count > 2 && position.is_some() {
            self.doubt.may_overcount = true;
            self.pass(position, claim.count - 2, now_ms);
            if claim.last.position().is_some() && !self.sorts_by_priority {
                // The batch began on an earlier connection, so no later count can explain it.
                self.doubt.due_ms = Some(now_ms);
            }
        }
        claim.with_ends(Vec::new())
    }

    fn pass(&mut self, delivery: Option<DeliveryId>, uncounted: usize, now_ms: u64) {
        self.doubt.passed = self.doubt.passed.max(delivery);
        self.doubt.uncounted += uncounted;
        self.doubt.due_ms.get_or_insert(now_ms + DOUBT_MS);
    }

    /// Whether the counts are those of a client that has taken every delivery up to the last end, in order.
    fn is_in_order(&self, claim: &Claim, outstanding: &Outstanding) -> bool {
        claim.fitting_range(outstanding).is_some_and(|range| {
            outstanding.range(..range.start()).count() == self.doubt.counted
                && Some(*range.end()) > self.doubt.passed
                && self.doubt.due_ms.is_none()
        })
    }

    /// Every delivery that the client can have taken, if the counts add up to exactly these.
    fn covered(
        &self,
        claim: &Claim,
        last: DeliveryId,
        outstanding: &Outstanding,
        now_ms: u64,
    ) -> Option<Vec<DeliveryId>> {
        if self.doubt.may_overcount || self.has_had_stale_copies(claim) {
            return None;
        }
        let total = self.doubt.counted + claim.count;
        if total == outstanding.len() {
            return Some(outstanding.keys().copied().collect());
        }
        // A message that arrives expired overtakes whatever its priority.
        if !self.only_sorts(claim) || outstanding.values().any(|it| it.is_expired(now_ms)) {
            return None;
        }
        let mut possible = keys(outstanding.range(..=last));
        possible.extend(overtakers(last, outstanding));
        (possible.len() == total).then_some(possible)
    }

    /// Whether the client may ever have held copies of deliveries that are no longer outstanding.
    fn has_had_stale_copies(&self, claim: &Claim) -> bool {
        claim.consumer.has_reconnected || self.withdrawn_to.is_some()
    }

    /// Whether a client that sorts by priority may have taken a stale copy between the ends of a batch. A stale copy
    /// precedes the deliveries of its priority, so it is gone when one of those, or a less urgent one, is finished.
    fn may_have_stale_copies(&self, claim: &Claim, outstanding: &Outstanding) -> bool {
        let is_unfinished = |entry: &Entry| Some(level(&entry.message)) > self.finished_level;
        self.has_had_stale_copies(claim)
            && !claim.consumer.may_skip
            && !self.ignores_priorities()
            && (self.sorts_by_priority
                || self.shuffled_to.is_some()
                || outstanding.values().any(is_unfinished))
    }

    /// Whether priority is known to be the only reason for the client's order.
    fn only_sorts(&self, claim: &Claim) -> bool {
        self.sorts_by_priority && claim.consumer.announces_redeliveries && self.delayed_to.is_none()
    }

    /// The deliveries before `last` in whose place the client cannot have counted another one.
    fn not_overtaken(
        &self,
        claim: &Claim,
        last: DeliveryId,
        outstanding: &Outstanding,
    ) -> Vec<DeliveryId> {
        let ignores_priorities = self.ignores_priorities();
        let level = |message: &Message| {
            if ignores_priorities {
                0
            } else {
                level(message)
            }
        };
        let last_message = &outstanding[&last].message;
        let precedes =
            |(_, entry): &(&DeliveryId, &Entry)| level(&entry.message) <= level(last_message);
        // Only such a client takes the messages of one priority in order and without gaps.
        let is_orderly = !claim.consumer.may_skip && self.shuffled_to.is_none();
        let before = outstanding.range(..=last);
        if self.is_in_order(claim, outstanding) && self.withdrawn_level.is_none() {
            if is_orderly && self.delayed_to.is_none() && before.clone().all(|one| precedes(&one)) {
                return keys(before);
            }
            let overtakers = if self.may_have_stale_copies(claim, outstanding) {
                usize::MAX
            } else if Some(last) <= self.shuffled_to {
                outstanding.range((Excluded(last), Unbounded)).count()
            } else if ignores_priorities {
                0
            } else {
                overtakers(last, outstanding).count()
            };
            if overtakers == 0 {
                return keys(before);
            }
            // A client that has left a delivery has also left all later ones that are no more urgent.
            // It cannot have left more than can have overtaken.
            let mut later = [0; LEVELS];
            return keys(before.rev().filter(|one| {
                let own = level(&one.1.message);
                later[own] += 1;
                // A local redelivery joins the end of the client's buffer.
                is_orderly
                    && Some(*one.0) > self.delayed_to
                    && (precedes(one) || later[own..].iter().sum::<usize>() > overtakers)
            }));
        }
        if is_orderly && self.only_sorts(claim) && !self.has_gaps && last_message.expires_ms == 0 {
            let taken = keys(before.filter(precedes));
            if taken.len() <= self.doubt.counted + claim.count {
                return taken;
            }
        }
        let Some(range) = claim.fitting_range(outstanding) else {
            return Vec::new();
        };
        let is_uniform = || {
            let mut levels = outstanding.values().map(|entry| level(&entry.message));
            levels.all(|one| one == level(last_message))
        };
        // Unless there is another explanation for them, older deliveries can be unannounced local redeliveries.
        let consumer = claim.consumer;
        let is_explained = consumer.announces_redeliveries
            || consumer.may_skip
            || consumer.is_optimized
            || self.doubt.may_overcount
            || self.is_in_order(claim, outstanding);
        let is_undisturbed = self.delayed_to < Some(*range.start());
        if is_explained && is_undisturbed && (!consumer.may_skip || is_uniform()) {
            return keys(outstanding.range(range).filter(precedes));
        }
        Vec::new()
    }

    /// The deliveries that a transacted acknowledgement means, or `None` if the transaction must roll back.
    /// Clients that reorder acknowledge each message of a transaction separately.
    ///
    /// `held` is the number of deliveries in the range that the transaction has acknowledged before.
    pub(crate) fn accept_in_transaction(
        &mut self,
        claim: &Claim,
        held: usize,
        outstanding: &Outstanding,
        now_ms: u64,
    ) -> Option<Vec<DeliveryId>> {
        self.is_transacted |= claim.count > 1;
        let meant = claim.exact().or_else(|| {
            let new = keys(outstanding.range(claim.range()?));
            (new.len() + held == claim.count).then_some(new)
        })?;
        if self.has_gaps
            && let Some(first) = meant.first()
            && let Some((skipped, _)) = outstanding.range(..first).next_back()
        {
            self.pass(Some(*skipped), 0, now_ms);
        }
        Some(meant)
    }

    /// The deliveries that a client certainly means when it gives up a range. It has dropped the others
    /// too, so [`withdraw`](Self::withdraw) is due at once.
    pub(crate) fn give_up(
        &mut self,
        claim: &Claim,
        outstanding: &Outstanding,
        now_ms: u64,
    ) -> Vec<DeliveryId> {
        let was_refused = self.refused.take_recent();
        if let Some(ends) = claim.exact() {
            return ends;
        }
        // Withdrawing a whole range from a client that reorders would make its other copies stale.
        if !self.is_transacted
            && let Some(mut batch) = self.refused.take_batch(claim)
        {
            batch.retain(|delivery| outstanding.contains_key(delivery));
            return batch;
        }
        let meant = match claim.fitting_range(outstanding) {
            Some(range) if self.is_transacted => keys(outstanding.range(range)),
            Some(range) => {
                let mut proven = self.not_overtaken(claim, *range.end(), outstanding);
                proven.retain(|delivery| range.contains(delivery));
                claim.with_ends(proven)
            }
            // The broker's own refusals made this batch fail.
            None if was_refused || claim.positions().is_none() => Vec::new(),
            None => claim.with_ends(Vec::new()),
        };
        if meant.len() < claim.count && claim.count > 1 {
            self.has_gaps = true;
            self.pass(claim.last.position().or(claim.first.named()), 0, now_ms);
            self.doubt.due_ms = Some(now_ms);
            if let Some((_, last)) = claim.positions()
                && (self.sorts_by_priority || claim.fitting_range(outstanding).is_none())
            {
                // The batch may include urgent deliveries beyond its end, for which a later count must not stand.
                self.doubt.level = level(&outstanding[&last].message);
                self.doubt.reach = self.doubt.reach.max(overtakers(last, outstanding).last());
            }
        }
        meant
    }

    /// The deliveries that the client has discarded as expired. Another of its threads may count them too.
    pub(crate) fn expire(
        &mut self,
        claim: &Claim,
        outstanding: &Outstanding,
        now_ms: u64,
    ) -> Vec<DeliveryId> {
        self.doubt.may_overcount = true;
        if claim.count == 1 {
            // It is no failed batch, even if the message has already joined a transaction.
            return claim.with_ends(Vec::new());
        }
        self.give_up(claim, outstanding, now_ms)
    }

    /// The deliveries that are proven finished because all that could have overtaken them has gone otherwise.
    pub(crate) fn remainder(&mut self, outstanding: &Outstanding) -> Vec<DeliveryId> {
        let newest = outstanding.keys().next_back().copied();
        let is_covered = self.doubt.counted == outstanding.len() && newest <= self.doubt.passed;
        if !is_covered
            || newest.is_none()
            || self.due_ms().is_some()
            || self.withdrawn_level.is_some()
        {
            return Vec::new();
        }
        self.doubt.counted = 0;
        self.doubt.passed = None;
        outstanding.keys().copied().collect()
    }

    /// The client will give these deliveries to the application again. If they are its oldest, they stay in order.
    pub(crate) fn note_local_redelivery(&mut self, claim: &Claim, outstanding: &Outstanding) {
        if self.is_transacted {
            return;
        }
        if let Some(last) = claim.last.position()
            && self.is_in_order(claim, outstanding)
        {
            // A client that sorts may have counted urgent deliveries beyond the end in place of earlier ones.
            let urgent = overtakers(last, outstanding).last();
            let urgent = urgent.filter(|_| claim.count > 2 && !self.ignores_priorities());
            self.delayed_to = self.delayed_to.max(urgent.or(Some(last)));
        } else {
            self.delayed_to = self.delayed_to.max(outstanding.keys().next_back().copied());
            self.shuffled_to = self.delayed_to;
        }
    }

    /// Ends the doubt. Returns the deliveries that must be redelivered.
    pub(crate) fn withdraw(&mut self, outstanding: &Outstanding) -> Vec<DeliveryId> {
        let doubt = std::mem::take(&mut self.doubt);
        let passed = outstanding.range(..=doubt.passed.unwrap_or(DeliveryId(0)));
        let is_held = |entry: &Entry| {
            let is_behind = self.sorts_by_priority && level(&entry.message) > doubt.level;
            is_behind || self.shuffled_to.is_some()
        };
        // Those that the client has taken ahead of their turn would otherwise stay until it closes.
        let ahead = outstanding.iter().filter(|(delivery, entry)| {
            let may_be_taken = level(&entry.message) < doubt.level || self.shuffled_to.is_some();
            Some(**delivery) > doubt.passed && Some(**delivery) <= doubt.reach && may_be_taken
        });
        let held = passed.clone().filter(|(_, entry)| is_held(entry));
        let levels = held.chain(ahead.clone()).map(|it| level(&it.1.message));
        let (held_level, withdrawn) = (levels.max(), keys(passed.chain(ahead)));
        self.withdrawn_level = self.withdrawn_level.max(held_level);
        if let Some(last) = withdrawn.last() {
            self.withdrawn_to = self.withdrawn_to.max(Some(*last));
            self.finished_level = None;
        }
        self.doubt.may_overcount = true;
        withdrawn
    }
}

/// The later deliveries that a client which sorts by priority can have taken before `last`.
fn overtakers(last: DeliveryId, outstanding: &Outstanding) -> impl Iterator<Item = DeliveryId> {
    let last_level = level(&outstanding[&last].message);
    let later = outstanding.range((Excluded(last), Unbounded));
    let urgent = later.filter(move |(_, entry)| level(&entry.message) < last_level);
    urgent.map(|(delivery, _)| *delivery)
}

fn keys<'a>(deliveries: impl Iterator<Item = (&'a DeliveryId, &'a Entry)>) -> Vec<DeliveryId> {
    deliveries.map(|(delivery, _)| *delivery).collect()
}

#[cfg(test)]
mod tests;
