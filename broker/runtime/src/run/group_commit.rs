//! Group commit: whoever waited for a commit together sends again together, a moment after it.
//!
//! An entry costs every node a sync and a trip, whatever is in it. Were the first one back not kept for the others,
//! producers would fall into groups that wait for each other's entries.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use replicamq_transport::clock::Alarm;

/// Nobody is kept longer, however long a commit takes.
const HOLD_NS_MAX: u64 = 2_000_000;

/// Where few come back in time, at most so many commits pass before they are waited for again.
const SKIPS_MAX: u32 = 63;

/// When what is to be stored waits for those who will soon send more.
#[derive(Debug)]
pub(crate) struct GroupCommit {
    crowd: Crowd,
    alarm: Alarm,
    /// When it rings, if something is held back.
    until_ns: Option<u64>,
}

impl GroupCommit {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            crowd: Crowd::default(),
            alarm: Alarm::new()?,
            until_ns: None,
        })
    }

    /// Whether to store nothing yet, though clients wait for so many answers.
    pub(crate) fn holds_back(&mut self, waiting: usize, now_ns: u64) -> io::Result<bool> {
        let until_ns = self.crowd.expected_until(waiting, now_ns);
        if until_ns != self.until_ns {
            self.until_ns = until_ns;
            let rings_in_ns = until_ns.map_or(0, |until_ns| until_ns - now_ns);
            self.alarm.set(Duration::from_nanos(rings_in_ns))?;
        }
        Ok(until_ns.is_some())
    }

    /// An entry is on its way, and nothing was before it.
    pub(crate) fn begun(&mut self, now_ns: u64) {
        self.crowd.begun_ns = now_ns;
    }

    pub(crate) fn is_holding(&self) -> bool {
        self.until_ns.is_some()
    }

    /// Ready when it has held something back for long enough.
    pub(crate) fn poll_held(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.alarm.poll_rings(context)
    }
}

/// Clients that wait for answers.
#[derive(Debug, Default)]
struct Crowd {
    /// So many did when it was last looked.
    waiting: usize,
    /// So many did before the last commit.
    before: usize,
    begun_ns: u64,
    /// Those whom the last commit answered are expected until then; 0: they are not.
    until_ns: u64,
    /// So many commits pass before anybody is expected again, and had to pass the last time.
    skips: u32,
    skipped: u32,
}

impl Crowd {
    /// Until when somebody waits for others, if anybody does.
    fn expected_until(&mut self, waiting: usize, now_ns: u64) -> Option<u64> {
        let last = std::mem::replace(&mut self.waiting, waiting);
        if waiting < last {
            self.committed(last, now_ns);
        }
        if self.until_ns == 0 {
            return None;
        }
        if waiting >= self.before || now_ns >= self.until_ns {
            self.until_ns = 0;
            let came = waiting * 2 > self.before;
            self.skipped = if came {
                0
            } else {
                SKIPS_MAX.min(self.skipped * 2 + 1)
            };
            self.skips = self.skipped;
            return None;
        }
        (waiting > 0).then_some(self.until_ns)
    }

    /// Those whom a commit answered are expected for as long as it took: kept out of the next one, they would wait
    /// longer.
    fn committed(&mut self, before: usize, now_ns: u64) {
        self.before = before;
        self.until_ns = 0;
        if self.skips > 0 {
            self.skips -= 1;
        } else if before > 1 {
            let took_ns = now_ns.saturating_sub(self.begun_ns);
            self.until_ns = now_ns + took_ns.min(HOLD_NS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use replicamq_transport::clock;

    const COMMIT_NS: u64 = 1_000_000;

    /// So many wait for a commit that comes after [`COMMIT_NS`], and nobody for the next one.
    fn commit(crowd: &mut Crowd, waiting: usize, begun_ns: u64) -> u64 {
        crowd.begun_ns = begun_ns;
        assert_eq!(crowd.expected_until(waiting, begun_ns), None);
        let now_ns = begun_ns + COMMIT_NS;
        assert_eq!(crowd.expected_until(0, now_ns), None);
        now_ns
    }

    #[test]
    fn the_first_one_back_waits_for_the_others() {
        let mut crowd = Crowd::default();
        let now_ns = commit(&mut crowd, 4, 1);
        let until_ns = Some(now_ns + COMMIT_NS);
        assert_eq!(crowd.expected_until(1, now_ns + 10), until_ns);
        assert_eq!(crowd.expected_until(3, now_ns + 20), until_ns);
        assert_eq!(crowd.expected_until(4, now_ns + 30), None);
    }

    #[test]
    fn whoever_gathered_meanwhile_waits_for_those_that_were_answered() {
        let mut crowd = Crowd::default();
        assert_eq!(crowd.expected_until(5, COMMIT_NS), None);
        assert!(crowd.expected_until(2, 2 * COMMIT_NS).is_some());
        assert_eq!(crowd.expected_until(5, 2 * COMMIT_NS + 10), None);
    }

    #[test]
    fn nobody_waits_long_and_in_vain_only_seldom() {
        let mut crowd = Crowd::default();
        let mut now_ns = 1;
        let mut waited = Vec::new();
        for number in 0..200 {
            now_ns = commit(&mut crowd, 4, now_ns);
            if let Some(until_ns) = crowd.expected_until(1, now_ns) {
                assert!(until_ns <= now_ns + HOLD_NS_MAX);
                assert_eq!(crowd.expected_until(1, until_ns), None);
                waited.push(number);
            }
        }
        assert_eq!(waited, [0, 2, 6, 14, 30, 62, 126, 190]);
    }

    /// It rang for the commit before, and nothing was stored until something else happened.
    #[tokio::test]
    async fn a_commit_while_something_is_held_back_prolongs_that() {
        let mut group_commit = GroupCommit::new().expect("a timer is made");
        let mut holds = |waiting, took_ns| {
            group_commit.begun(COMMIT_NS);
            let holds = group_commit.holds_back(waiting, COMMIT_NS + took_ns);
            holds.expect("the timer is set")
        };
        assert!(!holds(9, 0));
        assert!(holds(5, 1));
        let set_ns = clock::monotonic_ns();
        assert!(holds(2, COMMIT_NS));
        let held = std::future::poll_fn(|context| group_commit.poll_held(context));
        held.await.expect("the timer rings");
        assert!(clock::monotonic_ns() - set_ns >= COMMIT_NS);
    }

    #[test]
    fn one_alone_waits_for_nobody() {
        let mut crowd = Crowd::default();
        let now_ns = commit(&mut crowd, 1, 1);
        assert_eq!(crowd.expected_until(1, now_ns), None);
    }
}
