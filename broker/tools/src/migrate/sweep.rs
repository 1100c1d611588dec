//! Finds the due times of scheduled jobs. ActiveMQ does not report them, but it browses by time interval.
//!
//! The sweep moves a window forward in time. It doubles the window while that is empty, and narrows it
//! when it has jobs, until it is one slot wide.

/// The precision of a due time.
pub(super) const SLOT_MS: u64 = 500;

/// Java's `Long.MAX_VALUE`.
pub(super) const END_MS: u64 = i64::MAX.unsigned_abs();

/// An interval of due times, with both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) first_ms: u64,
    pub(super) last_ms: u64,
}

impl Window {
    pub(super) const ALL: Self = Self {
        first_ms: 0,
        last_ms: END_MS,
    };

    pub(super) fn is_slot(self) -> bool {
        self.last_ms - self.first_ms < SLOT_MS
    }

    /// The earlier and the later half; `None` for a single millisecond.
    pub(super) fn halves(self) -> Option<(Self, Self)> {
        let last_ms = self.first_ms.midpoint(self.last_ms);
        let first_ms = last_ms + 1;
        (last_ms < self.last_ms).then_some((Self { last_ms, ..self }, Self { first_ms, ..self }))
    }
}

#[derive(Debug)]
pub(super) struct Sweep {
    first_ms: u64,
    /// Invariant: at least [`SLOT_MS`].
    width_ms: u64,
    /// Jobs are expected right after the window, so the next one must be narrow.
    ends_at_jobs: bool,
}

impl Sweep {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            first_ms: 0,
            width_ms: now_ms.max(SLOT_MS),
            ends_at_jobs: true,
        }
    }

    /// The interval to browse next; `None` when all times are covered.
    pub(super) fn window(&self) -> Option<Window> {
        (self.first_ms <= END_MS).then(|| Window {
            first_ms: self.first_ms,
            last_ms: self.first_ms.saturating_add(self.width_ms - 1).min(END_MS),
        })
    }

    /// The window had no jobs.
    pub(super) fn skip(&mut self) {
        let width_ms = if self.ends_at_jobs {
            SLOT_MS
        } else {
            self.width_ms.saturating_mul(2)
        };
        self.advance(width_ms);
    }

    /// The window was a slot, and its jobs were taken.
    pub(super) fn take(&mut self) {
        self.advance(SLOT_MS);
    }

    /// The window was wider than a slot and had jobs. `guess_ms` is an estimate of the first one's due time.
    pub(super) fn narrow(&mut self, guess_ms: Option<u64>) {
        // A guess that was wrong once is not tried again, because it is now the window's end.
        let guessed = guess_ms.and_then(|guess_ms| guess_ms.checked_sub(self.first_ms));
        let guessed = guessed.filter(|width_ms| *width_ms < self.width_ms && !self.ends_at_jobs);
        self.ends_at_jobs = guessed.is_some();
        self.width_ms = guessed.unwrap_or(self.width_ms / 2).max(SLOT_MS);
    }

    fn advance(&mut self, width_ms: u64) {
        self.first_ms = self.first_ms.saturating_add(self.width_ms);
        (self.width_ms, self.ends_at_jobs) = (width_ms, false);
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    /// The measured due times of sorted jobs, and the number of browse requests.
    fn measure(jobs: &[u64], guess: impl Fn(u64) -> Option<u64>) -> (Vec<u64>, usize) {
        let (mut sweep, mut measured, mut requests) = (Sweep::new(NOW_MS), Vec::new(), 0);
        while let Some(window) = sweep.window() {
            requests += 1;
            let inside = |due: &&u64| (window.first_ms..=window.last_ms).contains(due);
            match jobs.iter().find(inside) {
                None => sweep.skip(),
                Some(&first) if !window.is_slot() => sweep.narrow(guess(first)),
                Some(_) => {
                    measured.extend(jobs.iter().filter(inside).map(|_| window.last_ms));
                    sweep.take();
                }
            }
        }
        (measured, requests)
    }

    #[test]
    fn each_job_is_found_once_and_never_early_whatever_the_guesses() {
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let spread_ms = 1 << random.random_range(1..45);
            let mut jobs: Vec<u64> = (0..30)
                .map(|_| NOW_MS - 5_000 + random.random_range(0..spread_ms))
                .chain([0, END_MS])
                .collect();
            jobs.sort_unstable();
            let skew_ms = random.random_range(-100_000..100_000);
            let guess = |due: u64| due.checked_add_signed(skew_ms).filter(|_| seed % 4 != 0);
            let (measured, _) = measure(&jobs, guess);
            assert_eq!(measured.len(), jobs.len(), "seed {seed}");
            for (due_ms, measured_ms) in jobs.iter().zip(measured) {
                assert!((*due_ms..due_ms + SLOT_MS).contains(&measured_ms), "{seed}");
            }
        }
    }

    #[test]
    fn a_good_guess_replaces_the_bisection() {
        let jobs = [NOW_MS + 86_400_000];
        let (_, guided) = measure(&jobs, |due| Some(due - 100));
        let (_, blind) = measure(&jobs, |_| None);
        assert!(guided + 10 < blind, "{guided} and {blind} requests");
    }
}
