//! Deletes the oldest segments by age and by size.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use super::{History, positions};
use crate::api::address::Address;
use crate::keyspace::history::{SEGMENT_KIND, Segment, entry_keys};
use crate::keyspace::wide_key;
use crate::policy::Policies;
use crate::state::batch::BatchEncoder;

/// Bounds the memory of all summaries.
const SEGMENTS_MAX: usize = if cfg!(test) { 2_500 } else { 200_000 };
/// The destinations that one call examines, and the segments that it deletes to free space.
const STEP_MAX: usize = 2_000;

impl History {
    /// Applies the policies of some destinations. Successive calls cover them all.
    pub(crate) fn trim(&mut self, policies: &Policies, now_ms: u64, encoder: &mut BatchEncoder) {
        let rest = self
            .destinations
            .range((Excluded(std::mem::take(&mut self.trimmed)), Unbounded));
        let names: Vec<String> = rest.map(|(name, _)| name.clone()).take(STEP_MAX).collect();
        self.trimmed = names.get(STEP_MAX - 1).cloned().unwrap_or_default();
        for name in names {
            self.trim_destination(&name, policies, now_ms, encoder);
        }
    }

    /// Applies the policies of the destinations that the next batch changes, so that no count includes entries that
    /// are already over their limit.
    #[inline]
    pub(crate) fn trim_changed(
        &mut self,
        policies: &Policies,
        now_ms: u64,
        encoder: &mut BatchEncoder,
    ) {
        if self.dirty.is_empty() {
            return;
        }
        let changed = self.dirty.iter().filter_map(|it| self.segments.get(it));
        let names: BTreeSet<String> = changed.map(|it| it.destination.clone()).collect();
        for name in names {
            self.trim_destination(&name, policies, now_ms, encoder);
        }
    }

    pub(crate) fn trim_destination(
        &mut self,
        name: &str,
        policies: &Policies,
        now_ms: u64,
        encoder: &mut BatchEncoder,
    ) {
        let policy = Address::parse(name, usize::MAX)
            .map_or_else(|_| policies.usual(), |it| policies.of(it));
        let mut bytes: u64 = self
            .segments_of(name)
            .filter(|(_, it)| policy.history_limit(it.has_removals()) > 0)
            .map(|(_, it)| it.bytes)
            .sum();
        for has_removals in [false, true] {
            while let Some(number) = self.oldest_of(name, has_removals) {
                let oldest = self.segments.get_mut(&number).expect("it is listed");
                if policy.history_ms() > 0 {
                    oldest.retention_ms = policy.history_ms();
                }
                let is_too_large = (1..bytes).contains(&policy.history_limit(has_removals));
                if !is_too_large && now_ms < oldest.last_ms.saturating_add(oldest.retention_ms) {
                    break;
                }
                if now_ms < oldest.pinned_until_ms {
                    // Removals do not pay for the entries that a replay protects.
                    bytes = 0;
                    break;
                }
                bytes = bytes.saturating_sub(oldest.bytes);
                self.delete_segment(number, encoder);
            }
        }
    }

    /// Deletes the oldest segments of all destinations until the rest fits, those with removals last. It spares those
    /// that are pinned at `now_ms`, and the later ones of the same kind in their destinations.
    pub(crate) fn shrink_to(&mut self, bytes_max: u64, now_ms: u64, encoder: &mut BatchEncoder) {
        let mut first = (false, 0);
        for _ in 0..STEP_MAX {
            let is_over = self.bytes > bytes_max || self.segments.len() > SEGMENTS_MAX;
            let next = self.eviction_order.range(first..).next();
            let Some(&(has_removals, number)) = next.filter(|_| is_over) else {
                return;
            };
            first = (has_removals, number + 1);
            let segment = &self.segments[&number];
            if segment.pinned_until_ms <= now_ms
                && self.oldest_of(&segment.destination, has_removals) == Some(number)
            {
                self.delete_segment(number, encoder);
            }
        }
    }

    /// Oldest first, each with its number.
    fn segments_of(&self, destination: &str) -> impl Iterator<Item = (u64, &Segment)> {
        let numbers = self.destinations.get(destination).into_iter().flatten();
        numbers.map(|it| (*it, &self.segments[it]))
    }

    fn oldest_of(&self, destination: &str, has_removals: bool) -> Option<u64> {
        self.segments_of(destination)
            .find_map(|(number, it)| (it.has_removals() == has_removals).then_some(number))
    }

    fn delete_segment(&mut self, number: u64, encoder: &mut BatchEncoder) {
        let segment = self.segments.remove(&number).expect("it is listed");
        let own = self
            .destinations
            .get_mut(&segment.destination)
            .expect("it is listed");
        own.remove(own.partition_point(|it| *it < number));
        if own.is_empty() {
            self.destinations.remove(&segment.destination);
        }
        self.eviction_order
            .remove(&(segment.has_removals(), number));
        self.note_trimmed(&segment);
        let (from, to) = entry_keys(&positions(number, &segment));
        encoder.delete_range(&from, &to);
        encoder.delete(&wide_key(SEGMENT_KIND, number));
        self.bytes -= segment.bytes;
        self.entries -= u64::from(segment.entries);
        self.counters.stale += u64::from(segment.entries);
        let expires_ms = segment.last_ms.saturating_add(segment.retention_ms);
        if segment.entries > 0 && expires_ms > self.counters.shortened_until_ms {
            (self.counters.shortened, self.counters.shortened_until_ms) =
                (segment.destination, expires_ms);
        }
        self.put_counters(encoder);
    }
}
