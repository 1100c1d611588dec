//! `replicamq kubernetes wait`: waits for the end of a rollout.

use std::time::Duration;

use anyhow::{bail, ensure};
use clap::Args;
use replicamq_config::Interval;
use tokio::time::{Instant, sleep};

use super::api::{Api, object_name};
use super::stateful_set::StatefulSet;

const PAUSE: Duration = Duration::from_secs(1);

/// Wait until every pod of the StatefulSets has the current revision and is ready.
///
/// Neither Helm nor `kubectl rollout status` waits for a StatefulSet whose update strategy is OnDelete.
#[derive(Debug, Args)]
pub(super) struct WaitArgs {
    /// The names of the StatefulSets
    #[arg(required = true, value_name = "NAME", value_parser = object_name)]
    sets: Vec<String>,

    /// Consider only this many pods of each StatefulSet, from ordinal 0
    #[arg(long, value_name = "COUNT")]
    first: Option<usize>,

    /// Fail after this time
    #[arg(long, value_name = "TIME", default_value = "30m", value_parser = replicamq_config::parse_duration)]
    timeout: Interval,
}

pub(super) async fn wait(api: &Api, args: &WaitArgs) -> anyhow::Result<()> {
    let (began, mut logged) = (Instant::now(), String::new());
    let check = |name: &String| require_complete(&StatefulSet::read(api, name)?, args.first);
    while let Err(error) = args.sets.iter().try_for_each(check) {
        let reason = format!("{error:#}");
        ensure!(began.elapsed() < args.timeout.0, "timed out: {reason}");
        if reason != logged {
            tracing::info!("waiting: {reason}");
            logged = reason;
        }
        sleep(PAUSE).await;
    }
    tracing::info!("all pods have the current revision and are ready");
    Ok(())
}

fn require_complete(set: &StatefulSet, first: Option<usize>) -> anyhow::Result<()> {
    if let Some(change) = set.pending_change() {
        bail!(change);
    }
    let mut pods = set.pods.iter().take(first.unwrap_or(set.size));
    if let Some(pod) = pods.clone().find(|pod| !pod.is_ready) {
        bail!("{} is not ready", pod.name);
    }
    if let Some(pod) = pods.find(|pod| !pod.is_updated) {
        bail!(
            "{} has an earlier revision; the log of the rollout says why",
            pod.name
        );
    }
    Ok(())
}
