//! Appends finished messages to the history of their destinations, and trims it.
//!
//! Only the summaries of segments stay in memory. Entries are encoded when their batch is taken, because only then is
//! its remaining capacity known.
//!
//! The entries of operators' purges and deletions, the *removals*, get segments of their own, which are the last to be
//! deleted for lack of space.

pub(crate) mod deleted;
pub(crate) mod index;
mod operations;
pub(crate) mod pending;
mod trim;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use self::deleted::DeletedBacklogs;
use self::index::IndexSweep;
use self::pending::{Pending, without_body};
use crate::history::{Located, Operator, Outline, Summary, Totals, ids};
use crate::keyspace::history::{
    BACKLOG_KIND, COUNTERS_KIND, Counters, ENTRY_KIND, Ending, Entry, INDEX_BITS, SEGMENT_KIND,
    Segment, Share, index_key,
};
use crate::keyspace::{Damage, NUMBER_MAX, parse_wide, wide_key};
use crate::policy::Policy;
use crate::state::batch::BatchEncoder;
use crate::state::body::{Bodies, external_bytes};

/// A segment holds this fraction of its policy's time and size.
const SEGMENTS: u64 = 16;
const SEGMENT_BYTES_MAX: u64 = 256 << 20;
/// From this number of segments on, a destination's other entries may join a segment of removals. Frequent small
/// removals would otherwise begin two segments each.
const SEPARATE_SEGMENTS_MAX: usize = 256;
/// The keys, the index and a typical ending.
pub(crate) const ENTRY_OVERHEAD_BYTES: usize = 160;

#[derive(Debug, Default)]
pub(crate) struct History {
    /// Some policy keeps more than removals.
    pub(crate) is_enabled: bool,
    /// Producers would soon be blocked for lack of disk space.
    pub(crate) is_disk_low: bool,
    /// The administrator whose request is being executed.
    pub(crate) operator: Operator,
    /// The cause of the dead letter that was made last.
    pub(crate) failure: String,
    /// `store_bytes_max`, which also limits the size of a segment.
    pub(crate) space_max: u64,
    /// A replay or erasure is reading its entries. Another would act on outdated copies of them.
    pub(crate) is_changing: bool,
    pub(crate) deleted: DeletedBacklogs,
    /// The batch that the next background read waits for; `u64::MAX` during a read.
    pub(crate) awaited: u64,
    segments: BTreeMap<u64, Segment>,
    /// The numbers of each destination's segments, oldest first.
    destinations: BTreeMap<String, VecDeque<u64>>,
    /// The order in which segments give up their space: whether each has removals, and its number.
    eviction_order: BTreeSet<(bool, u64)>,
    entries: u64,
    pub(crate) bytes: u64,
    counters: Counters,
    dirty: BTreeSet<u64>,
    pending: Pending,
    sweep: IndexSweep,
    /// The last destination that `trim` has examined.
    trimmed: String,
}

fn cost(message: &Message) -> u64 {
    (message.encoded_len() + external_bytes(message) + ENTRY_OVERHEAD_BYTES) as u64
}

fn positions(number: u64, segment: &Segment) -> Range<u64> {
    let first = number << INDEX_BITS;
    first..first + u64::from(segment.length)
}

impl History {
    /// Trimming frees space in steps of this size.
    fn segment_bytes(&self, policy: &Policy) -> u64 {
        let limits = [policy.history_bytes_max(), self.space_max].into_iter();
        let shares = limits.filter(|it| *it > 0).map(|it| it.div_ceil(SEGMENTS));
        shares.fold(SEGMENT_BYTES_MAX, u64::min)
    }

    fn accepts(&self, segment: &Segment, policy: &Policy, ending: &Ending) -> bool {
        let retention_ms = policy.retention_ms(ending.is_removal());
        segment.length >> INDEX_BITS == 0
            && segment.bytes < self.segment_bytes(policy)
            && ending.time_ms.saturating_sub(segment.first_ms) <= retention_ms / SEGMENTS
            && segment.can_count(ending.operation)
    }

    /// The existing segment that takes an entry, if any.
    fn open_segment(&self, destination: &str, policy: &Policy, ending: &Ending) -> Option<u64> {
        let numbers = self.destinations.get(destination)?;
        let mut newest_first = numbers.iter().rev().map(|it| (*it, &self.segments[it]));
        let open = if ending.is_removal() {
            // A purge returns to its segment if acknowledgements have begun a later one.
            let found = newest_first.find(|(_, it)| it.has_removals());
            found.filter(|(number, it)| {
                numbers.back() == Some(number) || it.share(ending.operation).is_some()
            })
        } else {
            let last = newest_first.next();
            last.filter(|(_, it)| !it.has_removals() || numbers.len() >= SEPARATE_SEGMENTS_MAX)
        };
        let (number, segment) = open?;
        self.accepts(segment, policy, ending).then_some(number)
    }

    pub(crate) fn restore(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let number = match key {
            [COUNTERS_KIND] => {
                let counters = Counters::decode(value).map_err(|_| Damage::Value)?;
                std::mem::replace(&mut self.counters, counters).last_number
            }
            [BACKLOG_KIND, ..] => self
                .deleted
                .restore(parse_wide(BACKLOG_KIND, key)?, value)?,
            _ => self.restore_segment(parse_wide(SEGMENT_KIND, key)?, value)?,
        };
        self.counters.last_number = self.counters.last_number.max(number);
        let is_valid = self.counters.last_number < NUMBER_MAX >> INDEX_BITS
            && self.counters.stale < NUMBER_MAX;
        is_valid.then_some(()).ok_or(Damage::Value)
    }

    fn restore_segment(&mut self, number: u64, value: Bytes) -> Result<u64, Damage> {
        let is_valid = |it: &Segment| {
            it.entries <= it.length && it.length <= 1 << INDEX_BITS && it.bytes < 1 << 40
        };
        let segment = Segment::decode(value)
            .ok()
            .filter(is_valid)
            .ok_or(Damage::Value)?;
        if self
            .segments
            .last_key_value()
            .is_some_and(|(last, _)| *last >= number)
        {
            return Err(Damage::Key);
        }
        self.add_segment(number, segment);
        Ok(number)
    }

    fn add_segment(&mut self, number: u64, segment: Segment) {
        self.entries += u64::from(segment.entries);
        self.bytes += segment.bytes;
        self.destinations
            .entry(segment.destination.clone())
            .or_default()
            .push_back(number);
        self.eviction_order.insert((segment.has_removals(), number));
        self.segments.insert(number, segment);
    }

    pub(crate) fn next_number(&mut self) -> u64 {
        self.counters.last_number += 1;
        self.counters.last_number
    }

    /// The caller makes sure that a batch is taken, with [`Self::request_batch`].
    pub(crate) fn append(
        &mut self,
        destination: &str,
        policy: &Policy,
        message: Arc<Message>,
        mut ending: Ending,
    ) {
        ending.has_body = policy.history_bodies;
        let message = if ending.has_body {
            message
        } else {
            Arc::new(without_body(&message))
        };
        let open = self.open_segment(destination, policy, &ending);
        let number = open.unwrap_or_else(|| {
            let number = self.next_number();
            let share = ending.is_removal().then_some(Share {
                operation: ending.operation,
                waiting: 0,
                trimmed: 0,
            });
            self.add_segment(
                number,
                Segment {
                    destination: destination.to_owned(),
                    first_ms: ending.time_ms,
                    operations: Vec::from_iter(share),
                    ..Segment::default()
                },
            );
            number
        });
        let segment = self.segments.get_mut(&number).expect("it is listed");
        let (position, bytes) = (positions(number, segment).end, cost(&message));
        segment.length += 1;
        segment.entries += 1;
        segment.bytes += bytes;
        segment.first_ms = segment.first_ms.min(ending.time_ms);
        segment.last_ms = segment.last_ms.max(ending.time_ms);
        segment.retention_ms = policy.retention_ms(ending.is_removal());
        segment.count(&ending);
        self.entries += 1;
        self.bytes += bytes;
        self.dirty.insert(number);
        self.pending.push(position, message, ending);
    }

    /// Keeps the batch from being empty while entries wait for one.
    pub(crate) fn request_batch(&self, encoder: &mut BatchEncoder) {
        if !self.pending.is_empty() && encoder.is_empty() {
            self.put_counters(encoder);
        }
    }

    /// The size of the entries that were appended since the last batch.
    pub(crate) fn batch_bytes(&self) -> usize {
        self.pending.new_bytes
    }

    /// Whether entries did not fit into their batch.
    pub(crate) fn is_behind(&self) -> bool {
        self.pending.is_behind()
    }

    /// Completes a batch.
    #[inline]
    pub(crate) fn flush(&mut self, encoder: &mut BatchEncoder) {
        if self.dirty.is_empty() && self.pending.is_empty() {
            return;
        }
        for number in std::mem::take(&mut self.dirty) {
            if let Some(segment) = self.segments.get(&number) {
                encoder.put_encoded(
                    &wide_key(SEGMENT_KIND, number),
                    segment,
                    segment.encoded_len(),
                );
            }
        }
        self.pending.write(
            |position| self.segments.contains_key(&(position >> INDEX_BITS)),
            encoder,
        );
    }

    /// Otherwise a new master derives `last_number` from the segments, so every deletion of one calls this.
    fn put_counters(&self, encoder: &mut BatchEncoder) {
        encoder.put_encoded(
            &[COUNTERS_KIND],
            &self.counters,
            self.counters.encoded_len(),
        );
    }

    pub(crate) fn contains(&self, position: u64) -> bool {
        self.segments.contains_key(&(position >> INDEX_BITS))
    }

    /// Returns `None` for an entry that is damaged, or was trimmed during the read.
    pub(crate) fn decode(&self, key: &[u8], value: Bytes, bodies: &Bodies) -> Option<Located> {
        let position = parse_wide(ENTRY_KIND, key).ok()?;
        let destination = self
            .segments
            .get(&(position >> INDEX_BITS))?
            .destination
            .clone();
        let mut entry = Entry::decode(value).ok()?;
        bodies.pin(&mut entry.message);
        Some(Located {
            position,
            destination,
            entry,
        })
    }

    pub(crate) fn erase(&mut self, found: &Located, encoder: &mut BatchEncoder) {
        let number = found.position >> INDEX_BITS;
        let segment = self
            .segments
            .get_mut(&number)
            .expect("`decode` has found it");
        let (entries, bytes) = (
            segment.entries.min(1),
            segment.bytes.min(cost(&found.entry.message)),
        );
        segment.uncount(&found.entry.ending);
        segment.entries -= entries;
        segment.bytes -= bytes;
        self.entries -= u64::from(entries);
        self.bytes -= bytes;
        self.dirty.insert(number);
        encoder.delete(&wide_key(ENTRY_KIND, found.position));
        for id in ids(&found.entry.message) {
            encoder.delete(&index_key(&id, found.position));
        }
    }

    pub(crate) fn outline(&self, destination: &str, policy: &Policy, now_ms: u64) -> Outline {
        let numbers = self.destinations.get(destination).into_iter().flatten();
        let segments: Vec<_> = numbers
            .map(|it| {
                (
                    positions(*it, &self.segments[it]),
                    self.segments[it].clone(),
                )
            })
            .collect();
        Outline {
            end: segments.last().map_or(1, |(positions, _)| positions.end),
            segments,
            retention_ms: policy.history_ms(),
            has_bodies: policy.history_bodies,
            is_incomplete: self.is_behind() || self.deleted.has(destination),
            is_shortened: now_ms < self.counters.shortened_until_ms,
            exists: false,
        }
    }

    /// The destinations that have entries, in order from behind `last`.
    pub(crate) fn summaries(&self, last: &str) -> impl Iterator<Item = Summary> {
        let rest = self
            .destinations
            .range::<str, _>((Excluded(last), Unbounded));
        rest.map(|(destination, numbers)| {
            let segments = || numbers.iter().map(|it| &self.segments[it]);
            Summary {
                destination: destination.clone(),
                entries: segments().map(|it| u64::from(it.entries)).sum(),
                bytes: segments().map(|it| it.bytes).sum(),
                oldest_ms: segments().map(|it| it.first_ms).min().unwrap_or(0),
            }
        })
    }

    pub(crate) fn totals(&self, now_ms: u64) -> Totals {
        let Counters {
            shortened,
            shortened_until_ms,
            ..
        } = &self.counters;
        Totals {
            entries: self.entries,
            bytes: self.bytes,
            oldest_ms: self.segments.values().next().map_or(0, |it| it.first_ms),
            shortfall: (now_ms < *shortened_until_ms)
                .then(|| format!("entries of {shortened} were deleted early for lack of space")),
        }
    }
}
