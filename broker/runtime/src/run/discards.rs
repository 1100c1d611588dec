//! Logs discarded messages: the first for each reason at once, and then one summary per interval.

use replicamq_core::{DiscardReason, Discarded};

/// The least time between two lines for one reason.
const EVERY_MS: u64 = 60_000;

/// Follows the counters of the current broker.
#[derive(Debug, Default)]
pub(super) struct DiscardLog(Vec<Counter>);

#[derive(Debug)]
struct Counter {
    seen: Discarded,
    /// How many of them have been logged.
    logged: u64,
    next_ms: u64,
}

impl DiscardLog {
    /// Logs what is due. An empty `current` means that the broker is gone: the rest is logged then.
    pub(super) fn update(&mut self, current: &[Discarded], now_ms: u64) {
        self.take_due(current, now_ms, &mut |reason, count, last| {
            let (name, text) = (reason.name(), reason.text());
            if !reason.is_discard() {
                tracing::info!(reason = name, last, "removed {count} message(s): {text}");
            } else if reason.is_routine() {
                tracing::info!(reason = name, last, "discarded {count} message(s): {text}");
            } else {
                tracing::warn!(reason = name, last, "discarded {count} message(s): {text}");
            }
        });
    }

    fn take_due(
        &mut self,
        current: &[Discarded],
        now_ms: u64,
        log: &mut impl FnMut(DiscardReason, u64, &str),
    ) {
        let mut pairs = self.0.iter().zip(current);
        if current.is_empty() || pairs.any(|(own, new)| new.count < own.seen.count) {
            for mut counter in self.0.drain(..) {
                counter.report(u64::MAX, log);
            }
        }
        let new = current.iter().skip(self.0.len()).map(|seen| Counter {
            seen: seen.clone(),
            logged: 0,
            next_ms: 0,
        });
        self.0.extend(new);
        for (counter, new) in self.0.iter_mut().zip(current) {
            if new.count != counter.seen.count {
                counter.seen.clone_from(new);
            }
            counter.report(now_ms, log);
        }
    }
}

impl Counter {
    fn report(&mut self, now_ms: u64, log: &mut impl FnMut(DiscardReason, u64, &str)) {
        if self.seen.reason.is_logged() && self.seen.count > self.logged && now_ms >= self.next_ms {
            log(
                self.seen.reason,
                self.seen.count - self.logged,
                &self.seen.last,
            );
            self.logged = self.seen.count;
            self.next_ms = now_ms.saturating_add(EVERY_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use replicamq_core::{Boot, Limits};

    use super::*;

    #[test]
    fn a_steady_loss_is_logged_once_per_interval_and_the_lines_add_up() {
        let broker = Boot::new(Limits::default()).finish(1).unwrap();
        let mut current = broker.discarded().to_vec();
        let (mut log, mut lines) = (DiscardLog::default(), Vec::new());
        for second in 0..150 {
            current[0].count += 1;
            log.take_due(&current, second * 1_000, &mut |_, count, _| {
                lines.push(count);
            });
        }
        log.take_due(&[], 150_000, &mut |_, count, _| lines.push(count));
        assert_eq!(lines, [1, 60, 60, 29]);
    }

    #[test]
    fn the_manual_lists_exactly_the_reasons_that_exist() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/monitoring.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (_, section) = page.split_once("## Discarded messages").unwrap();
        let rows = section.lines().take_while(|line| !line.starts_with("## "));
        let listed = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
        let names = DiscardReason::ALL.iter().map(|reason| reason.name());
        assert_eq!(listed.collect::<Vec<_>>(), names.collect::<Vec<_>>());
    }
}
