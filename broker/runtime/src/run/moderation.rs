//! Lets messages gather for a moment while so many come that the thread is busy and nobody waits for an answer.
//!
//! To wake up, look at the sockets and write to them costs the same for one message as for ten, here and for the
//! clients, whose threads wake for each write. Network cards moderate their interrupts for the same reason.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Builder;

use replicamq_transport::clock;

/// How long they gather. Whatever else comes meanwhile waits as long, too.
const PAUSE: Duration = Duration::from_micros(250);

/// What is counted is judged after so long, and counted anew.
const WINDOW_NS: u64 = 1_000_000;

/// With fewer commands in a window there is nothing to gather.
const COMMANDS_MIN: u64 = 16;

/// Who waits for an answer is not kept waiting, unless so many commands come for each: a commit, say.
const COMMANDS_PER_ANSWER: u64 = 64;

/// What the thread of the node loop does, counted by itself alone.
#[derive(Debug, Default)]
pub(crate) struct Moderation {
    /// What clients sent in this window.
    commands: AtomicU64,
    /// What they were told to have waited for.
    answers: AtomicU64,
    began_ns: AtomicU64,
    woke_ns: AtomicU64,
    worked_ns: AtomicU64,
    pauses: AtomicBool,
}

impl Moderation {
    /// Has the thread of this runtime pause before it waits for its sockets.
    pub(crate) fn moderate(self: &Arc<Self>, runtime: &mut Builder) {
        let (parked, woken) = (Arc::clone(self), Arc::clone(self));
        runtime.on_thread_park(move || {
            if parked.gathers(clock::monotonic_ns()) {
                pause();
            }
        });
        runtime.on_thread_unpark(move || woken.woke(clock::monotonic_ns()));
    }

    pub(crate) fn count_commands(&self, count: usize) {
        self.commands.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_answer(&self) {
        self.answers.fetch_add(1, Ordering::Relaxed);
    }

    fn woke(&self, now_ns: u64) {
        self.woke_ns.store(now_ns, Ordering::Relaxed);
    }

    /// Whether to pause now that there is nothing left to do.
    fn gathers(&self, now_ns: u64) -> bool {
        let worked_ns = now_ns.saturating_sub(self.woke_ns.load(Ordering::Relaxed));
        let worked_ns = self.worked_ns.fetch_add(worked_ns, Ordering::Relaxed) + worked_ns;
        let passed_ns = now_ns.saturating_sub(self.began_ns.load(Ordering::Relaxed));
        if passed_ns < WINDOW_NS {
            return self.pauses.load(Ordering::Relaxed);
        }
        let commands = self.commands.swap(0, Ordering::Relaxed);
        let answers = self.answers.swap(0, Ordering::Relaxed);
        self.began_ns.store(now_ns, Ordering::Relaxed);
        self.worked_ns.store(0, Ordering::Relaxed);
        // The same work takes less time with pauses: they go on while it is a quarter.
        let share = if self.pauses.load(Ordering::Relaxed) {
            4
        } else {
            2
        };
        let pauses = worked_ns * share >= passed_ns
            && commands >= COMMANDS_MIN * (passed_ns / WINDOW_NS)
            && commands >= COMMANDS_PER_ANSWER * answers;
        self.pauses.store(pauses, Ordering::Relaxed);
        pauses
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "it waits for no condition: what comes meanwhile is the gain"
)]
fn pause() {
    std::thread::sleep(PAUSE);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Turns of a millisecond each, of which the thread works so many microseconds.
    fn turns(moderation: &Moderation, worked_us: u64, commands: usize, answers: usize) -> bool {
        let mut gathers = false;
        for _ in 0..3 {
            let woke_ns =
                moderation.began_ns.load(Ordering::Relaxed) + WINDOW_NS - worked_us * 1_000;
            moderation.woke(woke_ns);
            moderation.count_commands(commands);
            (0..answers).for_each(|_| moderation.count_answer());
            gathers = moderation.gathers(woke_ns + worked_us * 1_000);
        }
        gathers
    }

    #[test]
    fn messages_gather_while_the_thread_is_busy_with_them() {
        let moderation = Moderation::default();
        assert!(!turns(&moderation, 400, 50, 0), "there is time for each");
        assert!(turns(&moderation, 600, 50, 0));
        assert!(turns(&moderation, 300, 50, 0), "thanks to the pauses");
        assert!(!turns(&moderation, 200, 50, 0));
        assert!(!turns(&moderation, 400, 50, 0));
    }

    #[test]
    fn nobody_waits_longer_for_an_answer() {
        let moderation = Moderation::default();
        assert!(!turns(&moderation, 900, 50, 1));
        assert!(turns(&moderation, 900, 100, 1), "a commit");
        assert!(!turns(&moderation, 900, 3, 0), "large messages");
    }

    #[test]
    fn the_first_messages_after_a_rest_do_not_wait() {
        let moderation = Moderation::default();
        assert!(turns(&moderation, 600, 50, 0));
        let rested_ns = moderation.began_ns.load(Ordering::Relaxed) + 60 * WINDOW_NS;
        moderation.woke(rested_ns);
        moderation.count_commands(50);
        assert!(!moderation.gathers(rested_ns + 100_000));
    }
}
