//! Messages of one feed that consumers gave back on purpose, or had more than once, until they are done with.
//!
//! The store knows how often each was delivered and failed and until when it waits, so that a new master
//! counts on.
//! One that waits is with nobody: its backlog takes it for delivered, and goes on behind it. Of
//! what is stored only the counts are in memory meanwhile; it is read again when its time has come.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::retry::RetryTime;
use crate::limits::Limits;
use crate::policy::Policy;
use crate::state::entry::{Entry, Held, Memory};
use crate::state::queue::backlog::{Page, page_room};
use crate::util::sequences::SequenceSet;

/// Read with others, because they lie close to them: between two that come back.
const HOLE_MAX: u64 = 8;

/// A dead letter that its reader refuses for good comes again after this time.
const REST_MS: u64 = 60_000;

/// The bitmaps of parked messages that a feed may have, for each message of `failed_max`.
const PARKED_WORDS_FACTOR: usize = 25;

/// How often a message was delivered, and how often given back on purpose.
pub(crate) type Counts = (u32, u32);

/// The source of a returned message's delay.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Wait {
    Policy,
    /// The policy's delay, but at least `REST_MS`.
    Rest,
    /// The consumer's time, up to the policy's longest delay. A longer wait would count as due, because it looks
    /// like a clock that was set back.
    Chosen(RetryTime),
}

impl Policy {
    /// How long a message waits that has failed so often: each a little longer or shorter than others, if
    /// the policy says so.
    pub(crate) fn redelivery_delay(&self, sequence: u64, failures: u32) -> u64 {
        let delay_ms = self.redelivery_delay_mean(failures);
        let spread_ms = self.redelivery_spread(delay_ms);
        let width_ms = spread_ms.saturating_mul(2).saturating_add(1);
        let shift_ms = scatter(sequence ^ u64::from(failures).rotate_left(32)) % width_ms;
        (delay_ms - spread_ms).saturating_add(shift_ms)
    }

    fn redelivery_spread(&self, delay_ms: u64) -> u64 {
        let percent = self.redelivery_spread_percent.min(100);
        delay_ms / 100 * u64::from(percent) + delay_ms % 100 * u64::from(percent) / 100
    }

    fn redelivery_delay_mean(&self, failures: u32) -> u64 {
        let (mut delay_ms, counted) = match self.redelivery_delay_second_ms {
            second_ms @ 1.. if failures > 1 => (second_ms, 2),
            _ => (self.redelivery_delay_ms, 1),
        };
        for _ in counted..failures {
            let longer = delay_ms.saturating_mul(self.redelivery_backoff_percent.into()) / 100;
            let longer = longer.min(self.redelivery_delay_mean_longest());
            if longer <= delay_ms {
                break;
            }
            delay_ms = longer;
        }
        delay_ms
    }

    /// No message waits longer.
    pub(crate) fn redelivery_delay_longest(&self) -> u64 {
        let longest_ms = self.redelivery_delay_mean_longest();
        longest_ms.saturating_add(self.redelivery_spread(longest_ms))
    }

    fn redelivery_delay_mean_longest(&self) -> u64 {
        let fixed_ms = self
            .redelivery_delay_ms
            .max(self.redelivery_delay_second_ms);
        self.redelivery_delay_max_ms.max(fixed_ms)
    }
}

/// Another number for each, the same each time, with all of its bits mixed: the last step of `SplitMix64`.
fn scatter(number: u64) -> u64 {
    let mixed = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// See the head of this file.
#[derive(Debug, Default)]
pub(crate) struct Failed {
    /// As they are in the store.
    counts: BTreeMap<u64, Counts>,
    /// Those that wait, and until when.
    waiting: BTreeMap<u64, u64>,
    /// Those that wait and are nowhere else.
    volatile: BTreeMap<u64, Entry>,
    /// Those whose time has come, and that are yet to be read.
    due: BTreeSet<u64>,
    reading: Option<Reading>,
    /// Some may wait for longer than the policy says.
    has_resting: bool,
    /// Further waiting messages, whose counts and times only the store has.
    pub(crate) parked: SequenceSet,
    /// How often the duplicate checks of clients have rejected each message. A new master counts from zero.
    rejections: BTreeMap<u64, u8>,
    /// How often `rejections` had no space for a message.
    evictions: usize,
    /// The redeliveries under this master that `trust_delivery_order` would have avoided.
    pub(crate) avoidable_repeats: u64,
    /// The default crash limit has dead-lettered a message, and none has been acknowledged since. The consumers may
    /// be crashing on every message.
    pub(crate) awaits_acknowledgement: bool,
}

/// A read under way. The memory for its answer is reserved.
#[derive(Debug)]
struct Reading {
    token: u64,
    from: u64,
    to: u64,
    bytes: usize,
}

impl Failed {
    pub(crate) fn is_blank(&self) -> bool {
        self.counts.is_empty()
            && self.waiting.is_empty()
            && self.volatile.is_empty()
            && self.due.is_empty()
            && self.reading.is_none()
            && self.parked.is_empty()
            && self.rejections.is_empty()
            && !(self.has_resting || self.awaits_acknowledgement)
            && (self.evictions, self.avoidable_repeats) == (0, 0)
    }

    /// Whether one more may be remembered, if it is not yet.
    pub(crate) fn has_room(&self, sequence: u64, failed_max: usize) -> bool {
        let remembered = self.counts.len() + self.volatile.len();
        remembered < failed_max || self.counts.contains_key(&sequence)
    }

    pub(crate) fn note(&mut self, sequence: u64, counts: Counts) {
        self.counts.insert(sequence, counts);
    }

    /// Counts a rejection as a duplicate, and returns the message's total. At most `failed_max` totals are kept.
    pub(crate) fn count_rejection(&mut self, sequence: u64, failed_max: usize) -> u8 {
        if self.rejections.len() >= failed_max && !self.rejections.contains_key(&sequence) {
            // The oldest is the most likely to have left the feed. The others still reach their limit.
            self.rejections.pop_first();
            // Unless they are parked, and stay so behind the uncounted messages. Starting again at doubling intervals
            // ends that, and still leaves a queue of any length time for its rejections.
            self.evictions = self.evictions.wrapping_add(1);
            if self.evictions >= failed_max && self.evictions.is_power_of_two() {
                self.rejections.clear();
            }
        }
        let total = self.rejections.entry(sequence).or_default();
        *total = total.saturating_add(1);
        *total
    }

    pub(crate) fn forget_rejections(&mut self, sequence: u64) {
        self.rejections.remove(&sequence);
    }

    /// Stored messages that the store has counts of.
    pub(crate) fn known(&self) -> impl Iterator<Item = u64> {
        self.counts.keys().copied()
    }

    /// What is known of a stored message.
    pub(crate) fn counts(&self, sequence: u64) -> Counts {
        let at_least = u32::from(self.parked.contains(sequence));
        self.counts
            .get(&sequence)
            .copied()
            .unwrap_or((at_least, at_least))
    }

    /// A message is done with. Whether the store has counts of it.
    pub(crate) fn forget(&mut self, sequence: u64) -> bool {
        self.counts.remove(&sequence).is_some()
    }

    /// All below `lowest` are done with. Whether the store has counts of any.
    pub(crate) fn forget_below(&mut self, lowest: u64) -> bool {
        let is_known = self.counts.keys().next().is_some_and(|one| *one < lowest);
        if is_known {
            self.counts = self.counts.split_off(&lowest);
        }
        is_known
    }

    /// Whether the store has no counts.
    pub(crate) fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// How long a returned message waits.
    pub(crate) fn delay(&mut self, policy: &Policy, entry: &Entry, wait: Wait, now_ms: u64) -> u64 {
        let configured_ms = || policy.redelivery_delay(entry.sequence, entry.failures);
        match wait {
            Wait::Policy => configured_ms(),
            Wait::Rest => self.rest(configured_ms()),
            Wait::Chosen(time) => time
                .delay_ms(now_ms)
                .min(policy.redelivery_delay_mean_longest()),
        }
    }

    /// The delay of a message that is to be out of the way for a while.
    pub(crate) fn rest(&mut self, delay_ms: u64) -> u64 {
        self.has_resting = true;
        delay_ms.max(REST_MS)
    }

    /// No message waits longer.
    pub(crate) fn delay_longest(&self, policy: &Policy) -> u64 {
        let longest_ms = policy.redelivery_delay_longest();
        if self.has_resting {
            longest_ms.max(REST_MS)
        } else {
            longest_ms
        }
    }

    /// The message waits until this time.
    pub(crate) fn hold(&mut self, entry: Entry, due_ms: u64) {
        self.wait(entry.sequence, due_ms);
        if entry.held == Held::Volatile {
            self.volatile.insert(entry.sequence, entry);
        }
    }

    /// The same of one that is in the store.
    pub(crate) fn wait(&mut self, sequence: u64, due_ms: u64) {
        self.waiting.insert(sequence, due_ms);
    }

    pub(crate) fn waiting_count(&self) -> usize {
        self.waiting.len() + self.parked.len()
    }

    pub(crate) fn due_count(&self) -> usize {
        self.due.len()
    }

    /// Whether further stored messages should not wait in memory.
    pub(crate) fn is_full(&self, failed_max: usize) -> bool {
        self.waiting.len() - self.volatile.len() >= failed_max
    }

    pub(crate) fn can_park(&self, failed_max: usize) -> bool {
        self.parked.word_count() < failed_max.saturating_mul(PARKED_WORDS_FACTOR)
    }

    pub(crate) fn is_waiting(&self, sequence: u64) -> bool {
        self.waiting.contains_key(&sequence)
            || self.due.contains(&sequence)
            || self.parked.contains(sequence)
    }

    /// The due time and the failures of a message that waits in memory.
    pub(crate) fn delay_of(&self, sequence: u64) -> Option<(u64, u32)> {
        let due_ms = *self.waiting.get(&sequence)?;
        let volatile = self.volatile.get(&sequence).map(|entry| entry.failures);
        Some((due_ms, volatile.unwrap_or(self.counts(sequence).1)))
    }

    /// It waits no more, and does not come back. Gives until when it would have.
    pub(crate) fn end_wait(&mut self, sequence: u64) -> Option<u64> {
        self.volatile.remove(&sequence);
        let was_due = self.due.remove(&sequence);
        self.waiting.remove(&sequence).or(was_due.then_some(0))
    }

    /// None of them comes back. Gives those that wait, and until when, those that are only in memory, and
    /// those that were about to be read.
    pub(crate) fn end_waits(
        &mut self,
    ) -> (BTreeMap<u64, u64>, BTreeMap<u64, Entry>, BTreeSet<u64>) {
        let waiting = std::mem::take(&mut self.waiting);
        let volatile = std::mem::take(&mut self.volatile);
        (waiting, volatile, std::mem::take(&mut self.due))
    }

    /// Copies of those from `from` to below `to` that are nowhere else.
    pub(crate) fn volatile_between(&self, from: u64, to: u64) -> impl Iterator<Item = Entry> {
        self.volatile
            .range(from..to)
            .map(|(_, entry)| entry.clone())
    }

    /// The time of a message has come. Gives it, unless it has to be read.
    pub(crate) fn fall_due(&mut self, sequence: u64) -> Option<Entry> {
        self.waiting.remove(&sequence);
        let entry = self.volatile.remove(&sequence);
        if entry.is_none() {
            self.due.insert(sequence);
        }
        entry
    }

    /// Whether some are being read, because their time has come.
    pub(crate) fn is_read(&self) -> bool {
        self.reading.is_some()
    }

    /// The read that should be made now, if any: it is under way then.
    pub(crate) fn page(
        &mut self,
        token: u64,
        limits: &Limits,
        memory: &mut Memory,
    ) -> Option<Page> {
        if self.reading.is_some() {
            return None;
        }
        let (messages_max, _) = page_room(limits, memory);
        let mut due = self.due.iter().copied().take(messages_max);
        let from = due.next()?;
        let mut to = from + 1;
        for sequence in due {
            if sequence - to > HOLE_MAX {
                break;
            }
            to = sequence + 1;
        }
        let page = Page::of_gap(from, to, limits, memory);
        memory.windows += page.bytes_max;
        self.reading = Some(Reading {
            token,
            from,
            to,
            bytes: page.bytes_max,
        });
        Some(page)
    }

    /// The read was answered. `more_from`: where to read on, if the range was not read to its end.
    /// Gives those that came back with it, or are no more.
    pub(crate) fn read_ends(
        &mut self,
        more_from: Option<u64>,
        memory: &mut Memory,
    ) -> BTreeSet<u64> {
        let reading = self.reading.take().expect("an answer follows a question");
        memory.windows -= reading.bytes;
        // The time of others before them may have come since.
        let read = reading.from..more_from.unwrap_or(reading.to);
        let read: BTreeSet<u64> = self.due.range(read).copied().collect();
        for sequence in &read {
            self.due.remove(sequence);
        }
        read
    }

    /// Gives up all memory: the feed is no more. Gives the token of the read under way.
    pub(crate) fn drop_from(&self, memory: &mut Memory) -> Option<u64> {
        let volatile = self.volatile.values();
        memory.volatile -= volatile.map(|entry| entry.bytes).sum::<usize>();
        let reading = self.reading.as_ref()?;
        memory.windows -= reading.bytes;
        Some(reading.token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays(first_ms: u64, backoff_percent: u32, longest_ms: u64) -> Vec<u64> {
        let policy = Policy {
            redelivery_delay_ms: first_ms,
            redelivery_backoff_percent: backoff_percent,
            redelivery_delay_max_ms: longest_ms,
            ..Policy::default()
        };
        let failures = [1, 2, 3, 4, u32::MAX];
        failures.map(|one| policy.redelivery_delay(7, one)).to_vec()
    }

    #[test]
    fn what_failed_together_comes_back_at_different_times() {
        let mut policy = Policy {
            redelivery_delay_ms: 1_000,
            redelivery_spread_percent: 15,
            ..Policy::default()
        };
        let mut delays: Vec<u64> = (0..1_000)
            .map(|sequence| policy.redelivery_delay(sequence, 1))
            .collect();
        delays.sort_unstable();
        assert!(delays[0] >= 850 && delays[0] < 860, "{delays:?}");
        assert!(delays[999] > 1_140 && delays[999] <= 1_150, "{delays:?}");
        delays.dedup();
        assert!(delays.len() > 250, "{delays:?}");
        policy.redelivery_delay_max_ms = 1_000;
        assert_eq!(policy.redelivery_delay_longest(), 1_150);
        policy.redelivery_delay_ms = u64::MAX;
        assert!(policy.redelivery_delay(1, 1) > u64::MAX / 100 * 84);
    }

    #[test]
    fn delays_grow_up_to_the_longest() {
        assert_eq!(delays(0, 500, 100), [0; 5]);
        assert_eq!(delays(10, 100, 1_000), [10; 5]);
        assert_eq!(delays(10, 200, 50), [10, 20, 40, 50, 50]);
        assert_eq!(delays(10, 150, 1_000), [10, 15, 22, 33, 1_000]);
        assert_eq!(delays(10, 200, 5), [10; 5], "the first one counts");
        assert_eq!(delays(u64::MAX, 200, u64::MAX), [u64::MAX; 5]);
    }
}
