//! Keeps what an undo promises: counts the entries of each purge or deletion, predicts how many fit, and protects
//! those that a replay has yet to send.

use std::ops::Range;

use prost::Message as _;

use super::pending::without_body;
use super::{History, cost, positions};
use crate::history::{Ending, Located, Replayed, Restorable, Segment, Share};
use crate::keyspace::history::{ENTRY_KIND, INDEX_BITS};
use crate::keyspace::wide_key;
use crate::policy::Policy;
use crate::state::batch::BatchEncoder;

/// A segment's record is written with every batch that extends it, so it must stay small.
const OPERATIONS_MAX: usize = 16;

/// How long an interrupted replay can be resumed without a loss.
const PIN_MS: u64 = 3_600_000;

impl Ending {
    /// Whether an operator has purged or deleted the message.
    pub(crate) fn is_removal(&self) -> bool {
        self.operation != 0
    }
}

impl Segment {
    /// Whether it has entries of operators' purges or deletions.
    pub fn has_removals(&self) -> bool {
        !self.operations.is_empty()
    }

    /// The counts of one purge or deletion, if it has entries here.
    pub fn share(&self, operation: u64) -> Option<&Share> {
        self.operations.iter().find(|it| it.operation == operation)
    }

    fn share_mut(&mut self, operation: u64) -> Option<&mut Share> {
        let mut shares = self.operations.iter_mut();
        shares.find(|it| it.operation == operation)
    }

    pub(super) fn can_count(&self, operation: u64) -> bool {
        operation == 0 || self.operations.len() < OPERATIONS_MAX || self.share(operation).is_some()
    }

    pub(super) fn count(&mut self, ending: &Ending) {
        if !ending.is_removal() {
            return;
        }
        let waiting = u32::from(ending.has_body);
        match self.share_mut(ending.operation) {
            Some(share) => share.waiting = share.waiting.saturating_add(waiting),
            None => self.operations.push(Share {
                operation: ending.operation,
                waiting,
                trimmed: 0,
            }),
        }
    }

    /// For an entry that is about to be replayed or erased.
    pub(super) fn uncount(&mut self, ending: &Ending) {
        let was_waiting = ending.has_body && ending.replayed.is_none();
        if let Some(share) = self.share_mut(ending.operation) {
            share.waiting = share.waiting.saturating_sub(was_waiting.into());
        }
    }
}

impl History {
    /// Passes the losses of a trimmed segment on to the segments that have the rest of its operations.
    pub(super) fn note_trimmed(&mut self, trimmed: &Segment) {
        let later = self.destinations.get(&trimmed.destination);
        for lost in &trimmed.operations {
            let mut numbers = later.into_iter().flatten();
            let heir = numbers.find(|it| self.segments[it].share(lost.operation).is_some());
            if let Some(number) = heir
                && let Some(segment) = self.segments.get_mut(number)
                && let Some(share) = segment.share_mut(lost.operation)
            {
                let count = lost.trimmed.saturating_add(lost.waiting.into());
                share.trimmed = share.trimmed.saturating_add(count);
                self.dirty.insert(*number);
            }
        }
    }

    /// What is left of an operation that has begun.
    pub(crate) fn restorable(&self, operation: u64) -> Restorable {
        let mut backlogs = self.deleted.iter();
        let mut found = Restorable {
            is_incomplete: backlogs.any(|it| it.ending.operation == operation),
            ..Restorable::default()
        };
        for segment in self.segments.values() {
            let Some(share) = segment.share(operation) else {
                continue;
            };
            found.restorable += u64::from(share.waiting);
            found.messages = found.messages.saturating_add(share.trimmed);
            if share.waiting > 0 && !found.destinations.contains(&segment.destination) {
                found.destinations.push(segment.destination.clone());
            }
            found.retention_ms = found.retention_ms.max(segment.retention_ms);
        }
        found.messages = found.messages.saturating_add(found.restorable);
        found
    }

    /// If new removals of this size would not all survive, returns the bytes that would, and the limit's name.
    /// `free` is the store's free space after their messages are gone.
    pub(crate) fn shortfall(
        &self,
        (destination, policy): (&str, &Policy),
        bytes: u64,
        free: u64,
    ) -> Option<(u64, &'static str)> {
        // The first new entries may share a segment with older ones, and are trimmed with those.
        let step = self.segment_bytes(policy);
        let numbers = self.destinations.get(destination);
        let last = numbers.and_then(|it| it.back());
        let open = last.filter(|it| {
            let segment = &self.segments[it];
            segment.has_removals() && segment.bytes < step
        });
        let own = open.map_or(0, |it| self.segments[it].bytes);
        let since_open = open
            .into_iter()
            .flat_map(|it| self.eviction_order.range((true, *it)..));
        let all: u64 = since_open.map(|(_, it)| self.segments[it].bytes).sum();
        let policy_max = Some(policy.history_limit(true)).filter(|it| *it > 0);
        [
            (policy_max.unwrap_or(u64::MAX), own, "history_bytes_max"),
            (free, all, "the free space in the store"),
        ]
        .into_iter()
        .filter(|(limit, older, _)| older.saturating_add(bytes) > *limit)
        .map(|(limit, _, name)| (limit.saturating_sub(step), name))
        .min()
    }

    /// The size of the segments that replays protect.
    pub(crate) fn pinned_bytes(&self, now_ms: u64) -> u64 {
        let pinned = self
            .segments
            .values()
            .filter(|it| it.pinned_until_ms > now_ms);
        pinned.map(|it| it.bytes).sum()
    }

    pub(crate) fn pin(
        &mut self,
        destination: &str,
        [passed, ahead]: [&Range<u64>; 2],
        now_ms: u64,
        encoder: &mut BatchEncoder,
    ) {
        for number in self.destinations.get(destination).into_iter().flatten() {
            let segment = self.segments.get_mut(number).expect("it is listed");
            let own = positions(*number, segment);
            let overlaps = |it: &Range<u64>| own.start.max(it.start) < own.end.min(it.end);
            let until_ms = if !overlaps(ahead) {
                Some(0).filter(|_| overlaps(passed) && segment.pinned_until_ms > 0)
            } else if segment.pinned_until_ms < now_ms + PIN_MS {
                // The margin spares most steps a write.
                Some(now_ms + PIN_MS + PIN_MS / 60)
            } else {
                None
            };
            if let Some(until_ms) = until_ms {
                segment.pinned_until_ms = until_ms;
                self.dirty.insert(*number);
            }
        }
        if !self.dirty.is_empty() {
            self.put_counters(encoder);
        }
    }

    /// If history exceeds the `free` part of the store, the entry gives up its body, which is in a queue again.
    /// Otherwise that message would displace entries that are yet to be replayed.
    pub(crate) fn mark_replayed(
        &mut self,
        mut found: Located,
        mark: Replayed,
        free: u64,
        encoder: &mut BatchEncoder,
    ) {
        let (number, entry) = (found.position >> INDEX_BITS, &mut found.entry);
        let key = wide_key(ENTRY_KIND, found.position);
        let segment = self.segments.get_mut(&number);
        let segment = segment.expect("`decode` has found it");
        segment.uncount(&entry.ending);
        self.dirty.insert(number);
        entry.ending.replayed = Some(mark);
        if self.bytes > free {
            let before = cost(&entry.message);
            (entry.message, entry.ending.has_body) = (without_body(&entry.message), false);
            let saved = before.saturating_sub(cost(&entry.message));
            let saved = saved.min(segment.bytes);
            segment.bytes -= saved;
            self.bytes -= saved;
            // Releases a body that is stored in chunks.
            encoder.delete(&key);
        }
        encoder.put_encoded(&key, entry, entry.encoded_len());
    }
}
