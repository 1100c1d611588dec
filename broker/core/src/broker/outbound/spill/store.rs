//! Writes spilled messages to the store, and reads them back a page at a time.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::api::effect::{Effect, LoadRequest};
use crate::broker::{Broker, LoadFor};
use crate::state::entry::cost;
use crate::state::spill::Subscriber;

const PAGE_MESSAGES_MAX: u64 = 1_024;
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The cache is divided among the subscribers, into at most so many pages.
const PAGES_MAX: usize = 512;

/// One read is in progress at a time, and serves every subscriber that waits for a position in its page.
#[derive(Debug, Default)]
pub(super) struct Reads {
    waiting: BTreeMap<u64, Vec<Subscriber>>,
    /// The first position of the latest read.
    from: u64,
    is_in_progress: bool,
}

impl Reads {
    pub(super) fn request(&mut self, position: u64, subscriber: Subscriber) {
        self.waiting.entry(position).or_default().push(subscriber);
    }

    /// The next request below `end`. Turns go downwards because subscribers move upwards, so none starves another.
    fn next_request(&self, end: u64) -> Option<(u64, Subscriber)> {
        let below = |end: u64| self.waiting.range(..end).next_back();
        let (position, subscribers) = below(self.from.min(end)).or_else(|| below(end))?;
        Some((*position, *subscribers.first()?))
    }
}

impl Broker {
    /// Ends an event: writes what exceeds the memory for spills, deletes what was released, and starts the next read.
    pub(in crate::broker) fn flush_spills(&mut self, effects: &mut Vec<Effect>) {
        if self.spills.log.is_empty() && self.spills.reads.waiting.is_empty() {
            return;
        }
        self.drop_for_space(effects);
        if !self.is_batch_full() {
            self.spills.log.delete_obsolete(&mut self.outbox.encoder);
        }
        while self.spills.log.unwritten_bytes > self.limits.volatile_queue_bytes_max
            && !self.is_batch_full()
        {
            if self.spills.log.number.is_none() {
                self.spills.log.number = Some(self.staging.reserve_number());
            }
            self.spills.log.write_oldest(&mut self.outbox);
        }
        self.read_spilled(effects);
    }

    fn read_spilled(&mut self, effects: &mut Vec<Effect>) {
        let spills = &mut self.spills;
        let end = spills.log.readable_end(self.outbox.committed());
        if spills.reads.is_in_progress {
            return;
        }
        let Some((from, subscriber)) = spills.reads.next_request(end) else {
            return;
        };
        (spills.reads.from, spills.reads.is_in_progress) = (from, true);
        let spill = spills.by_subscriber.get(&subscriber);
        let to = spill.map_or(0, |spill| {
            spill.end_below(end.min(from + PAGE_MESSAGES_MAX))
        });
        let pages = (spills.by_subscriber.len() * 4).clamp(1, PAGES_MAX);
        let bytes_max = (self.limits.window_bytes_max / pages).clamp(1, PAGE_BYTES_MAX);
        self.loads.last_token += 1;
        self.loads
            .pending
            .insert(self.loads.last_token, LoadFor::Spill);
        effects.push(Effect::Load(LoadRequest {
            token: self.loads.last_token,
            from: Bytes::copy_from_slice(&spills.log.key(from)),
            to: Bytes::copy_from_slice(&spills.log.key(to.max(from + 1))),
            pairs_max: bytes_max.div_ceil(cost(0)),
            bytes_max,
        }));
    }

    pub(in crate::broker) fn spill_loaded(
        &mut self,
        pairs: Vec<(Bytes, Bytes)>,
        effects: &mut Vec<Effect>,
    ) {
        let (log, reads) = (&mut self.spills.log, &mut self.spills.reads);
        reads.is_in_progress = false;
        log.trim_cache(self.limits.window_bytes_max);
        let end = log.cache_page(reads.from, pairs, &self.outbox.encoder.bodies);
        let served = reads.waiting.extract_if(reads.from..end, |_, _| true);
        let served: Vec<Subscriber> = served.flat_map(|(_, waiting)| waiting).collect();
        for subscriber in served {
            self.resume_subscriber(subscriber, effects);
        }
    }
}
