//! Recent samples of depth and rates, for the whole broker and for a bounded set of destinations.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use replicamq_proto::admin::v1 as wire;

pub(super) const INTERVAL_MS: u64 = 2_000;

/// Fifteen minutes.
const SAMPLES_MAX: usize = 450;

/// Destinations that have a chart at one time.
pub(super) const CHARTS_MAX: usize = 128;

/// In each round, so many of the busiest destinations get a chart, and so many of the deepest.
const BUSIEST: usize = 10;

/// A chart is deleted if it was neither requested nor among the busiest for this time.
const UNWANTED_MS: u64 = INTERVAL_MS * SAMPLES_MAX as u64;

/// A destination's kind and name.
pub(super) type Key = (String, String);

/// The part of a destination's status that its chart needs.
#[derive(Debug)]
pub(super) struct Counters {
    pub(super) kind: &'static str,
    pub(super) name: Box<str>,
    pub(super) depth: u64,
    pub(super) enqueued: u64,
    pub(super) dequeued: u64,
}

impl Counters {
    fn key(&self) -> Key {
        (self.kind.to_owned(), self.name.to_string())
    }
}

/// The master's counters at one moment.
#[derive(Debug)]
pub(super) struct Reading {
    /// On the monotonic clock.
    pub(super) taken_ms: u64,
    pub(super) totals: wire::BrokerTotals,
    /// Sorted by kind and name.
    pub(super) destinations: std::sync::Arc<[Counters]>,
}

impl Reading {
    fn find(&self, kind: &str, name: &str) -> Option<&Counters> {
        let order = |one: &Counters| (one.kind, &*one.name).cmp(&(kind, name));
        let index = self.destinations.binary_search_by(order).ok()?;
        Some(&self.destinations[index])
    }

    /// The messages that were enqueued and dequeued since this reading.
    fn traffic(&self, later: &Counters) -> (u64, u64) {
        let before = self.find(later.kind, &later.name);
        let (enqueued, dequeued) = before.map_or((0, 0), |one| (one.enqueued, one.dequeued));
        (
            increase(enqueued, later.enqueued),
            increase(dequeued, later.dequeued),
        )
    }
}

/// The growth of a counter that starts again at zero when its destination is created again.
pub fn increase(before: u64, after: u64) -> u64 {
    after.checked_sub(before).unwrap_or(after)
}

#[derive(Debug, Default)]
struct Samples(VecDeque<wire::Sample>);

impl Samples {
    /// Keeps the samples in order, also if the clock is set back or a new master's clock is behind.
    fn push(&mut self, sample: wire::Sample) {
        let earlier = self.0.partition_point(|one| one.time_ms < sample.time_ms);
        self.0.truncate(earlier);
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(sample);
    }

    fn extend(&mut self, samples: Vec<wire::Sample>) {
        for sample in samples {
            self.push(sample);
        }
    }

    fn after(&self, time_ms: u64) -> Vec<wire::Sample> {
        let first = self.0.partition_point(|one| one.time_ms <= time_ms);
        self.0.range(first..).copied().collect()
    }
}

#[derive(Debug, Default)]
struct Chart {
    samples: Samples,
    /// On the monotonic clock.
    wanted_ms: u64,
    /// A user has asked for it since the master was last told.
    is_requested: bool,
}

#[derive(Debug, Default)]
pub(super) struct Charts {
    totals: Samples,
    destinations: BTreeMap<Key, Chart>,
    /// On the master: the last sample of each destination that had traffic in it.
    pub(super) latest: BTreeMap<Key, wire::Sample>,
}

impl Charts {
    /// The samples of a destination or of the whole broker. A destination is sampled from now on.
    pub(super) fn request(&mut self, key: Option<Key>, now_ms: u64) -> Vec<wire::Sample> {
        let Some(key) = key else {
            return self.totals.after(0);
        };
        let chart = self.want(key, now_ms);
        chart.is_requested = true;
        chart.samples.after(0)
    }

    fn want(&mut self, key: Key, now_ms: u64) -> &mut Chart {
        if self.destinations.len() >= CHARTS_MAX && !self.destinations.contains_key(&key) {
            let oldest = self
                .destinations
                .iter()
                .min_by_key(|(_, one)| one.wanted_ms);
            if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                self.destinations.remove(&oldest);
            }
        }
        let chart = self.destinations.entry(key).or_default();
        chart.wanted_ms = now_ms;
        chart
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        let is_wanted = |chart: &Chart| now_ms.saturating_sub(chart.wanted_ms) < UNWANTED_MS;
        self.destinations.retain(|_, chart| is_wanted(chart));
    }

    /// Adds the samples for the time between two readings of one master.
    #[expect(clippy::cast_precision_loss, reason = "rates are approximate")]
    pub(super) fn record(&mut self, before: &Reading, after: &Reading, time_ms: u64) {
        let seconds = (after.taken_ms - before.taken_ms).max(1) as f64 / 1_000.0;
        let sample = |depth, (enqueued, dequeued): (u64, u64)| wire::Sample {
            time_ms,
            depth,
            enqueue_rate: enqueued as f64 / seconds,
            dequeue_rate: dequeued as f64 / seconds,
        };
        let traffic = (
            after.totals.enqueued.saturating_sub(before.totals.enqueued),
            after.totals.dequeued.saturating_sub(before.totals.dequeued),
        );
        self.totals.push(sample(after.totals.depth, traffic));
        self.latest.clear();
        for one in after.destinations.iter().filter(|_| traffic != (0, 0)) {
            let own = before.traffic(one);
            if own != (0, 0) {
                self.latest.insert(one.key(), sample(one.depth, own));
            }
        }
        let busiest = top(after, |one| {
            if traffic == (0, 0) {
                return 0;
            }
            let (enqueued, dequeued) = before.traffic(one);
            enqueued + dequeued
        });
        for key in busiest.into_iter().chain(top(after, |one| one.depth)) {
            self.want(key, after.taken_ms);
        }
        for ((kind, name), chart) in &mut self.destinations {
            if let Some(one) = after.find(kind, name) {
                chart.samples.push(sample(one.depth, before.traffic(one)));
            }
        }
    }

    /// On a replica: asks for the samples that are missing, and passes on the users' requests.
    pub(super) fn copy_request(&mut self) -> wire::CopyHistoryRequest {
        let charts = self.destinations.iter_mut();
        let requested = charts.filter_map(|((kind, name), chart)| {
            std::mem::take(&mut chart.is_requested).then(|| wire::DestinationRequest {
                kind: kind.clone(),
                name: name.clone(),
            })
        });
        wire::CopyHistoryRequest {
            requested: requested.collect(),
            after_ms: self.totals.0.back().map_or(0, |last| last.time_ms),
        }
    }

    /// On the master: answers a replica.
    pub(super) fn export(&self, after_ms: u64) -> wire::CopyHistoryResponse {
        let series = self
            .destinations
            .iter()
            .map(|((kind, name), chart)| wire::Series {
                kind: kind.clone(),
                name: name.clone(),
                samples: chart.samples.after(after_ms),
            });
        wire::CopyHistoryResponse {
            totals: self.totals.after(after_ms),
            destinations: series.filter(|one| !one.samples.is_empty()).collect(),
        }
    }

    pub(super) fn import(&mut self, copy: wire::CopyHistoryResponse, now_ms: u64) {
        self.totals.extend(copy.totals);
        for series in copy.destinations {
            let chart = self.want((series.kind, series.name), now_ms);
            chart.samples.extend(series.samples);
        }
    }
}

/// The destinations with the highest scores above zero.
fn top(reading: &Reading, score: impl Fn(&Counters) -> u64) -> Vec<Key> {
    let scored = reading.destinations.iter().map(|one| (score(one), one));
    let mut scored: Vec<_> = scored.filter(|(score, _)| *score > 0).collect();
    scored.sort_by_key(|(score, _)| Reverse(*score));
    let best = scored.into_iter().take(BUSIEST);
    best.map(|(_, one)| one.key()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each queue has a name and a count of enqueued messages.
    fn reading(taken_ms: u64, queues: &[(&str, u64)]) -> Reading {
        let queue = |(name, enqueued): &(&str, u64)| Counters {
            kind: "queue",
            name: (*name).into(),
            depth: 0,
            enqueued: *enqueued,
            dequeued: 0,
        };
        Reading {
            taken_ms,
            totals: wire::BrokerTotals {
                enqueued: taken_ms,
                ..Default::default()
            },
            destinations: queues.iter().map(queue).collect(),
        }
    }

    fn rates(charts: &mut Charts, name: &str) -> Vec<f64> {
        let samples = charts.request(Some(("queue".to_owned(), name.to_owned())), 0);
        samples.iter().map(|one| one.enqueue_rate).collect()
    }

    #[test]
    fn busy_and_requested_queues_are_sampled_and_a_reset_is_no_negative_rate() {
        let mut charts = Charts::default();
        assert!(rates(&mut charts, "quiet").is_empty());
        let before = reading(
            0,
            &[("busy", 10), ("other", 5), ("quiet", 5), ("reset", 90)],
        );
        let after = reading(
            2_000,
            &[("busy", 30), ("other", 5), ("quiet", 5), ("reset", 4)],
        );
        charts.record(&before, &after, 1);
        assert_eq!(rates(&mut charts, "busy"), [10.0]);
        assert_eq!(rates(&mut charts, "quiet"), [0.0]);
        assert_eq!(rates(&mut charts, "reset"), [2.0]);
        assert!(rates(&mut charts, "other").is_empty());
    }

    #[test]
    fn charts_and_samples_are_bounded() {
        let mut charts = Charts::default();
        for number in 1..1_000 {
            charts.request(Some(("queue".to_owned(), number.to_string())), number);
            charts.record(&reading(0, &[]), &reading(1, &[]), number);
        }
        assert_eq!(charts.destinations.len(), CHARTS_MAX);
        assert_eq!(charts.request(None, 0).len(), SAMPLES_MAX);
        charts.expire(998 + UNWANTED_MS);
        assert_eq!(charts.destinations.len(), 1);
    }

    #[test]
    fn samples_stay_in_order_when_the_clock_goes_back() {
        let mut charts = Charts::default();
        for time_ms in [10, 20, 30, 15] {
            charts.record(&reading(0, &[]), &reading(1, &[]), time_ms);
        }
        let times: Vec<_> = charts
            .request(None, 0)
            .iter()
            .map(|one| one.time_ms)
            .collect();
        assert_eq!(times, [10, 15]);
    }
}
