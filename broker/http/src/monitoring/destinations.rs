//! Bounds the number of destinations that have their own series.
//!
//! A destination keeps its series for as long as it exists, because series that come and go break rates and alerts.
//! The exception keeps a fleet of devices from displacing the queues of applications: see `reclaim`.

use std::cmp::Reverse;

use replicamq::host::increase;
use replicamq_core::mqtt::SESSION_QUEUES;
use replicamq_proto::admin::v1::DestinationStatus;

/// The label of the sum of all other destinations: the wildcard that matches any name.
const OTHERS: &str = ">";

const KINDS: [&str; 2] = ["queue", "topic"];

#[derive(Debug, Default)]
pub(super) struct Labels {
    epoch: u64,
    /// The destinations of the last scrape, sorted by kind and name.
    previous: Vec<Scraped>,
    /// For each kind, once it has had a destination without its own series. The counters never decrease.
    others: [Option<DestinationStatus>; KINDS.len()],
}

/// Enqueued, dequeued, expired and dropped messages.
type Counters = [u64; 4];

#[derive(Debug)]
struct Scraped {
    kind: String,
    name: String,
    counters: Counters,
    is_labelled: bool,
}

impl Labels {
    /// Returns at most `limit` of `all`, which is sorted by kind and name, and the sums of the others.
    pub(super) fn bound(
        &mut self,
        epoch: u64,
        all: Vec<DestinationStatus>,
        limit: usize,
    ) -> Vec<DestinationStatus> {
        if epoch != self.epoch {
            *self = Self {
                epoch,
                ..Self::default()
            };
        }
        let mut earlier = std::mem::take(&mut self.previous).into_iter().peekable();
        let mut rows = Vec::with_capacity(all.len());
        for now in &all {
            let order = |old: &Scraped| (&*old.kind, &*old.name).cmp(&key(now));
            while earlier.next_if(|old| order(old).is_lt()).is_some() {}
            let before = earlier.next_if(|old| order(old).is_eq());
            let (before, is_labelled) = before.map(|old| (old.counters, old.is_labelled)).unzip();
            rows.push(Row {
                now,
                before: before.unwrap_or_default(),
                is_labelled: is_labelled == Some(true),
            });
        }
        drop(earlier);
        assign(&mut rows, limit);
        reclaim(&mut rows, limit);
        self.sum_others(&rows);
        let labelled = rows.iter().filter(|row| row.is_labelled).map(|row| row.now);
        let shown = labelled
            .chain(self.others.iter().flatten())
            .cloned()
            .collect();
        let flags: Vec<_> = rows.into_iter().map(|row| row.is_labelled).collect();
        let scraped = |(one, is_labelled): (DestinationStatus, bool)| Scraped {
            counters: counters(&one),
            kind: one.kind,
            name: one.name,
            is_labelled,
        };
        self.previous
            .extend(all.into_iter().zip(flags).map(scraped));
        shown
    }

    fn sum_others(&mut self, rows: &[Row<'_>]) {
        for (kind, sum) in KINDS.iter().zip(&mut self.others) {
            let counters = |old: Option<DestinationStatus>| {
                let old = old.unwrap_or_default();
                DestinationStatus {
                    kind: (*kind).to_owned(),
                    name: OTHERS.to_owned(),
                    enqueued: old.enqueued,
                    dequeued: old.dequeued,
                    expired: old.expired,
                    dropped: old.dropped,
                    ..Default::default()
                }
            };
            *sum = sum.take().map(|old| counters(Some(old)));
            for row in rows
                .iter()
                .filter(|row| !row.is_labelled && row.now.kind == *kind)
            {
                row.add_to(sum.get_or_insert_with(|| counters(None)));
            }
        }
    }
}

fn counters(one: &DestinationStatus) -> Counters {
    [one.enqueued, one.dequeued, one.expired, one.dropped]
}

struct Row<'a> {
    now: &'a DestinationStatus,
    before: Counters,
    is_labelled: bool,
}

impl Row<'_> {
    fn wants_series(&self) -> bool {
        !self.is_labelled && self.now.name != OTHERS && !self.now.name.starts_with(ADVISORIES)
    }

    /// The lowest comes first.
    fn rank(&self) -> Reverse<(bool, u64, u64)> {
        Reverse((
            self.now.is_dead_letter_queue,
            self.now.depth,
            self.now.enqueued,
        ))
    }

    fn add_to(&self, sum: &mut DestinationStatus) {
        let now = self.now;
        let growth = |index: usize| increase(self.before[index], counters(now)[index]);
        sum.enqueued += growth(0);
        sum.dequeued += growth(1);
        sum.expired += growth(2);
        sum.dropped += growth(3);
        sum.depth += now.depth;
        sum.bytes += now.bytes;
        sum.in_flight += now.in_flight;
        sum.consumers += now.consumers;
        sum.producers += now.producers;
        sum.waiting += now.waiting;
        sum.oldest_age_ms = sum.oldest_age_ms.max(now.oldest_age_ms);
        if let Some(waits) = now.group_waits {
            let sum = sum.group_waits.get_or_insert_default();
            sum.groups += waits.groups;
            sum.messages += waits.messages;
            sum.longest_ms = sum.longest_ms.max(waits.longest_ms);
        }
    }
}

fn key(destination: &DestinationStatus) -> (&str, &str) {
    (&destination.kind, &destination.name)
}

/// Gives the free series to dead-letter queues, then to the deepest and the busiest destinations.
fn assign(rows: &mut [Row<'_>], limit: usize) {
    let free = limit.saturating_sub(rows.iter().filter(|row| row.is_labelled).count());
    if free == 0 {
        return;
    }
    let mut candidates: Vec<_> = rows.iter_mut().filter(|row| row.wants_series()).collect();
    candidates.sort_by_key(|row| row.rank());
    for row in candidates.into_iter().take(free) {
        row.is_labelled = true;
    }
}

/// Topics and the queues of MQTT sessions give up the series beyond half of the limit to other queues that have none.
fn reclaim(rows: &mut [Row<'_>], limit: usize) {
    let (mut givers, mut takers) = (Vec::new(), Vec::new());
    for row in rows {
        let gives = row.now.kind == "topic" || row.now.name.starts_with(SESSION_QUEUES);
        if gives && row.is_labelled {
            givers.push(row);
        } else if !gives && row.wants_series() {
            takers.push(row);
        }
    }
    let excess = givers.len().saturating_sub(limit.div_ceil(2));
    if excess == 0 {
        return;
    }
    givers.sort_by_key(|row| Reverse(row.rank()));
    takers.sort_by_key(|row| row.rank());
    for (giver, taker) in givers.into_iter().zip(takers).take(excess) {
        (giver.is_labelled, taker.is_labelled) = (false, true);
    }
}

/// These topics are named after other destinations, temporary ones included.
const ADVISORIES: &str = "ActiveMQ.Advisory.";

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes and returns the name, the depth and the enqueued count of each queue.
    fn scrape(labels: &mut Labels, queues: &[(&str, u64, u64)]) -> String {
        let queue = |(name, depth, enqueued): &(&str, u64, u64)| DestinationStatus {
            kind: "queue".to_owned(),
            name: (*name).to_owned(),
            depth: *depth,
            enqueued: *enqueued,
            ..Default::default()
        };
        let shown = labels.bound(1, queues.iter().map(queue).collect(), 1);
        let shown = shown
            .iter()
            .map(|one| format!("{} {} {}", one.name, one.depth, one.enqueued));
        shown.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn series_are_kept_and_the_counters_of_the_others_never_decrease() {
        let labels = &mut Labels::default();
        assert_eq!(
            scrape(labels, &[("a", 1, 10), ("b", 5, 20), ("c", 2, 30)]),
            "b 5 20, > 3 40"
        );
        assert_eq!(
            scrape(labels, &[("a", 9, 18), ("b", 0, 20), ("c", 2, 30)]),
            "b 0 20, > 11 48"
        );
        // `b` is deleted, `a` takes its series, and `c` was deleted and created again.
        assert_eq!(
            scrape(labels, &[("a", 9, 18), ("c", 1, 1)]),
            "a 9 18, > 1 49"
        );
        assert_eq!(scrape(labels, &[("a", 9, 18)]), "a 9 18, > 0 49");
    }

    #[test]
    fn a_fleet_leaves_half_of_the_series_to_later_queues() {
        for (kind, prefix) in [("queue", SESSION_QUEUES), ("topic", "devices.")] {
            let status = |kind: &str, name: String, depth| DestinationStatus {
                kind: kind.to_owned(),
                name,
                depth,
                ..Default::default()
            };
            let labels = &mut Labels::default();
            let mut all: Vec<_> = (1..9)
                .map(|it| status(kind, format!("{prefix}{it}"), it))
                .collect();
            labels.bound(1, all.clone(), 4);
            all.extend(["x", "y", "z"].map(|name| status("queue", name.to_owned(), 0)));
            all.sort_by(|a, b| key(a).cmp(&key(b)));
            let shown = labels
                .bound(1, all, 4)
                .into_iter()
                .map(|it| it.name.replace(prefix, ""));
            let mut names: Vec<_> = shown.filter(|name| name != OTHERS).collect();
            names.sort();
            assert_eq!(names, ["7", "8", "x", "y"]);
        }
    }

    #[test]
    fn no_destination_takes_the_label_of_the_sum() {
        assert_eq!(
            scrape(&mut Labels::default(), &[(">", 7, 7), ("a", 1, 1)]),
            "a 1 1, > 7 7"
        );
    }
}
