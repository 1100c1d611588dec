//! Draws the settings and habits of a Java application from a seed.

use super::consumer::{Mode, Options, Release};
use super::transaction::Kind;
use crate::checkers::ledger::Feed;
use crate::random::Random;

/// The client's default `maximumRedeliveries`.
const DEFAULT_REDELIVERIES_MAX: i32 = 6;

/// Probabilities apply to each turn or batch, and only while faults come, unless they say otherwise.
#[derive(Debug, Clone, Copy)]
pub(super) struct Profile {
    pub(super) options: Options,
    pub(super) transaction: Kind,
    pub(super) consumers_per_session: usize,
    pub(super) batch_max: usize,
    pub(super) redelivery_delay_us: u64,
    pub(super) pause_ppm: u32,
    /// Applies for as long as there is traffic.
    pub(super) abandon_ppm: u32,
    pub(super) reject_ppm: u32,
    pub(super) disconnect_ppm: u32,
    pub(super) resubscribe_ppm: u32,
    /// Whether it replaces an idle consumer at the end of the run, which releases whatever that still holds.
    pub(super) closes_when_idle: bool,
}

impl Profile {
    /// An application with unusual settings that disturbs itself often.
    pub(super) fn erratic(feed: Feed, random: &mut Random) -> Self {
        use Mode::{Auto, Client, Individual, Lazy, Transacted};
        let is_queue = matches!(feed, Feed::Queue(_));
        let extra = if is_queue { Client } else { Lazy };
        let mut options = Options {
            release: random.pick(&[Release::Javax, Release::Jakarta]),
            mode: random.pick(&[Auto, Client, Individual, Transacted, Transacted, extra]),
            prefetch: random.pick(&[1, 6, 20, 1_000]),
            sorts_by_priority: random.chance(250_000),
            is_non_blocking: random.chance(250_000),
            redeliveries_max: None,
        };
        // No broker can tell what these acknowledgements mean: see "Known defects of the Java client" in the manual.
        options.is_non_blocking &= (options.release, options.mode) != (Release::Javax, Client);
        let is_automatic = matches!(options.mode, Auto | Lazy);
        Self {
            options,
            transaction: Kind::Local,
            consumers_per_session: 1,
            batch_max: random.pick(if is_automatic { &[1] } else { &[3, 5, 12] }),
            redelivery_delay_us: random.pick(&[0, 100_000, 400_000]),
            pause_ppm: random.pick(&[0, 500_000, 800_000]),
            abandon_ppm: random.pick(&[0, 100_000, 400_000]),
            // The ledger follows the dead letters of queues only.
            reject_ppm: random.pick(if is_queue { &[0, 200_000] } else { &[0] }),
            disconnect_ppm: random.pick(&[0, 5_000, 30_000]),
            resubscribe_ppm: random.pick(&[0, 0, 10_000]),
            closes_when_idle: true,
        }
    }

    /// Transacted listeners that mostly keep the client's defaults, and never close their consumers.
    pub(super) fn steady(random: &mut Random) -> Self {
        use Kind::{Local, XaOnePhase, XaTwoPhase};
        let transaction = random.pick(&[Local, Local, Local, Local, XaOnePhase, XaTwoPhase]);
        Self {
            options: Options {
                release: random.pick(&[Release::Javax, Release::Jakarta]),
                mode: Mode::Transacted,
                prefetch: random.pick(&[1, 20, 1_000, 1_000]),
                sorts_by_priority: false,
                is_non_blocking: transaction == Local && random.chance(150_000),
                redeliveries_max: random.chance(750_000).then_some(DEFAULT_REDELIVERIES_MAX),
            },
            transaction,
            consumers_per_session: random.pick(&[1, 1, 1, 2]),
            batch_max: random.pick(&[1, 1, 1, 4]),
            redelivery_delay_us: random.pick(&[300_000, 1_000_000, 1_000_000]),
            pause_ppm: random.pick(&[0, 500_000]),
            abandon_ppm: random.pick(&[50_000, 150_000]),
            reject_ppm: 0,
            disconnect_ppm: random.pick(&[0, 0, 3_000]),
            resubscribe_ppm: 0,
            closes_when_idle: false,
        }
    }

    /// Whether the client's own redelivery limit disposes of every stale copy.
    pub(super) fn drops_stale_copies(&self) -> bool {
        self.options.redeliveries_max.is_some() && self.batch_max == 1
    }
}
