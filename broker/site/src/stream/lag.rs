//! Measures the age and size of the entries that the standby site has not acknowledged, in bounded memory.

use std::collections::VecDeque;

/// Commits within this interval share a span.
const RESOLUTION_MS: u64 = 10;

/// At this many spans, neighbors are merged and the resolution is halved.
const SPANS_MAX: usize = 1_024;

/// Consecutive committed entries.
#[derive(Debug, Clone, Copy)]
struct Span {
    last: u64,
    bytes: u64,
    /// When the first of them was committed.
    committed_ms: u64,
}

#[derive(Debug)]
pub(super) struct LagMeter {
    /// The sequence before the first span.
    after: u64,
    spans: VecDeque<Span>,
    resolution_ms: u64,
    /// Totals of the entries seen, whose mean size stands in for entries before `after`.
    seen_entries: u64,
    seen_bytes: u64,
}

impl LagMeter {
    pub(super) fn new(after: u64) -> Self {
        Self {
            after,
            spans: VecDeque::new(),
            resolution_ms: RESOLUTION_MS,
            seen_entries: 0,
            seen_bytes: 0,
        }
    }

    /// The last entry recorded.
    pub(super) fn last(&self) -> u64 {
        self.spans.back().map_or(self.after, |span| span.last)
    }

    /// Records the commit of the next entry.
    pub(super) fn record(&mut self, bytes: usize, now_ms: u64) {
        self.observe(bytes);
        let span = Span {
            last: self.last() + 1,
            bytes: bytes as u64,
            committed_ms: now_ms,
        };
        self.push(span);
        while self.spans.len() >= SPANS_MAX {
            self.resolution_ms *= 2;
            for span in std::mem::take(&mut self.spans) {
                self.push(span);
            }
        }
    }

    fn push(&mut self, span: Span) {
        match self.spans.back_mut() {
            Some(open) if span.committed_ms < open.committed_ms + self.resolution_ms => {
                open.last = span.last;
                open.bytes += span.bytes;
            }
            _ => self.spans.push_back(span),
        }
    }

    /// Adds an entry to the mean size.
    pub(super) fn observe(&mut self, bytes: usize) {
        self.seen_entries += 1;
        self.seen_bytes += bytes as u64;
    }

    pub(super) fn acknowledge(&mut self, sequence: u64) {
        while let Some(span) = self.spans.pop_front_if(|span| span.last <= sequence) {
            self.after = span.last;
        }
        if self.spans.len() < SPANS_MAX / 8 {
            self.resolution_ms = RESOLUTION_MS;
        }
    }

    /// For how long the state at `sequence` has been out of date. `None` if it precedes the spans.
    pub(super) fn age_ms(&self, sequence: u64, now_ms: u64) -> Option<u64> {
        let next = self.spans.partition_point(|span| span.last <= sequence);
        let since_ms = self.spans.get(next).map_or(now_ms, |it| it.committed_ms);
        (sequence >= self.after).then(|| now_ms.saturating_sub(since_ms))
    }

    /// The age of the oldest unacknowledged span.
    pub(super) fn oldest_ms(&self, now_ms: u64) -> u64 {
        self.age_ms(self.after, now_ms).unwrap_or_default()
    }

    /// The size of the unacknowledged spans, and of the entries between `acknowledged` and them.
    pub(super) fn bytes(&self, acknowledged: Option<u64>) -> u64 {
        let earlier = acknowledged.map_or(0, |sequence| self.after.saturating_sub(sequence));
        let mean = self.seen_bytes.div_ceil(self.seen_entries.max(1));
        let measured = self.spans.iter().map(|span| span.bytes).sum();
        earlier.saturating_mul(mean).saturating_add(measured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_outage_takes_bounded_memory_and_never_understates_the_lag() {
        let mut meter = LagMeter::new(0);
        for second in 0..86_400 {
            meter.record(100, second * 1_000);
            assert!(meter.spans.len() < SPANS_MAX);
        }
        assert_eq!(meter.oldest_ms(86_400_000), 86_400_000);
        assert_eq!(meter.bytes(Some(0)), 8_640_000);
        meter.acknowledge(43_200);
        assert!((43_200_000..43_600_000).contains(&meter.oldest_ms(86_400_000)));
        assert!((4_320_000..4_360_000).contains(&meter.bytes(Some(43_200))));
        meter.acknowledge(86_400);
        assert_eq!(meter.oldest_ms(90_000_000), 0);
        assert_eq!(meter.bytes(Some(86_400)), 0);
        assert_eq!(meter.resolution_ms, RESOLUTION_MS);
    }

    #[test]
    fn entries_of_earlier_masterships_are_estimated() {
        let mut meter = LagMeter::new(50);
        meter.record(100, 0);
        meter.observe(300);
        assert_eq!(meter.bytes(Some(40)), 100 + 10 * 200);
        assert_eq!(meter.age_ms(40, 7), None);
        assert_eq!(meter.age_ms(50, 7), Some(7));
    }
}
