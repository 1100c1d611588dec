//! Decides when a store is reopened after its volume was full.
//!
//! A write that failed is never repeated, because the page cache cannot be trusted afterward. The node has closed its
//! clients and its store when it gets here, and later opens the store as a new process would.

mod probe;

use std::time::Duration;

use replicamq_config::Config;
use replicamq_storage::{Anchor, is_volume_full};
use replicamq_transport::clock;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use self::probe::Need;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// Limits the pause before the first probe, which doubles whenever the store fails soon after it was reopened.
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// Without ample space, the store is reopened at most once in this time, so that consumers can try to drain it.
const SCARCE_RETRY_MS: u64 = 30_000;

/// Decides when the store is reopened. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Retry {
    reopened_ms: Option<u64>,
    pause: Duration,
}

impl Retry {
    fn need(&self, now_ms: u64) -> Need {
        match self.reopened_ms {
            Some(reopened_ms) if now_ms < reopened_ms + SCARCE_RETRY_MS => Need::Ample,
            _ => Need::Minimal,
        }
    }

    /// The pause that follows a failure.
    fn next_pause(&mut self, now_ms: u64) -> Duration {
        self.pause = match self.need(now_ms) {
            Need::Minimal => PROBE_INTERVAL,
            Need::Ample => PAUSE_MAX.min(2 * self.pause),
        };
        self.pause
    }

    /// Also ends when the directory is replaced, as by a larger volume.
    pub(super) async fn until_space(
        &mut self,
        config: &Config,
        anchor: Option<Anchor>,
    ) -> anyhow::Result<()> {
        let directory = anchor.as_ref().map_or(&*config.directory, Anchor::path);
        #[cfg(feature = "rocksdb")]
        if config.sql.is_none() {
            let options = replicamq_store::Options::new(directory, &config.node);
            spawn_blocking(move || replicamq_store::release_space(&options)).await?;
        }
        sleep(self.next_pause(clock::monotonic_ms())).await;
        loop {
            let (directory, need) = (directory.to_owned(), self.need(clock::monotonic_ms()));
            let anchor = anchor.clone();
            let is_over = move || {
                anchor.is_some_and(|it| it.verify().is_err()) || probe::has_space(&directory, need)
            };
            // A journal opens without free space, and only then deletes the segments that the database has.
            if (config.sql.is_some() && need == Need::Minimal) || spawn_blocking(is_over).await? {
                self.reopened_ms = Some(clock::monotonic_ms());
                return Ok(());
            }
            sleep(PROBE_INTERVAL).await;
        }
    }
}

/// `None` for an error with another cause.
pub(super) fn full_volume_reason(error: &anyhow::Error) -> Option<String> {
    let cause = error.chain().find(|cause| is_volume_full(*cause))?;
    Some(format!("the volume is full: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_that_keeps_failing_is_reopened_less_often() {
        let mut retry = Retry::default();
        assert_eq!(retry.need(0), Need::Minimal);
        let pauses = [0, 1, 3, 6, 11, 20, 60].map(|second| {
            let pause = retry.next_pause(second * 1_000);
            retry.reopened_ms = Some(second * 1_000);
            pause.as_millis()
        });
        assert_eq!(pauses, [500, 1_000, 2_000, 4_000, 8_000, 8_000, 500]);
        assert_eq!(retry.need(89_999), Need::Ample);
        assert_eq!(retry.need(90_000), Need::Minimal);
    }
}
