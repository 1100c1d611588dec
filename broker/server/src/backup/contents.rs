//! Checks the store in a backup by loading it as a new master would, and summarizes it.

use std::fmt;
use std::path::Path;

use anyhow::ensure;
use bytes::Bytes;
use replicamq_core::admin::Totals;
use replicamq_core::{Boot, Broker, DestinationKind, DestinationStatus, Limits};
use replicamq_quorum::Position;
use replicamq_store::VerifiedCheckpoint;
use replicamq_tools::backup::Manifest;
use replicamq_tools::terminal;
use serde_json::json;

use super::site::SiteRecords;

#[derive(Debug)]
pub(super) struct Contents {
    pub(super) site: SiteRecords,
    broker_id: Option<String>,
    totals: Totals,
    destinations: Vec<DestinationStatus>,
}

impl Contents {
    /// Reads all of the checkpoint in `store` without changing it. Messages are checked, but not kept in memory.
    pub(super) fn read(store: &Path, manifest: &Manifest) -> anyhow::Result<Self> {
        let checkpoint = VerifiedCheckpoint::open(store)?;
        let expected = Position::new(manifest.epoch, manifest.sequence);
        ensure!(
            checkpoint.applied == expected,
            "the store ends at {}, but the manifest says {expected}",
            checkpoint.applied
        );
        let site = SiteRecords::read(&checkpoint)?;
        let broker = boot(&checkpoint)?;
        Ok(Self {
            site,
            broker_id: broker.broker_id().map(str::to_owned),
            totals: broker.totals(),
            destinations: broker.destinations(),
        })
    }

    pub(super) fn table(&self) -> Vec<String> {
        let row = |one: &DestinationStatus| vec![address(one), one.depth.to_string()];
        let rows: Vec<_> = self.destinations.iter().map(row).collect();
        terminal::table(&["DESTINATION", "MESSAGES"], &rows)
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let entry = |one| json!({"destination": address(one), "messages": one.depth});
        json!({
            "broker_id": self.broker_id,
            "messages": self.totals.depth,
            "scheduled": self.totals.scheduled,
            "durable_subscriptions": self.totals.durables,
            "destinations": self.destinations.iter().map(entry).collect::<Vec<_>>(),
        })
    }
}

/// Builds a broker that is only inspected.
pub(super) fn boot(checkpoint: &VerifiedCheckpoint) -> anyhow::Result<Broker> {
    let mut boot = Boot::new(Limits::default());
    for (from, to) in Broker::boot_ranges() {
        let mut added = Ok(());
        checkpoint.scan((&from, &to), |key, value| {
            let pair = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            added = boot.add(vec![pair]);
            added.is_ok()
        })?;
        added?;
    }
    Ok(boot.finish(checkpoint.applied.epoch.0)?)
}

fn address(destination: &DestinationStatus) -> String {
    match destination.kind {
        DestinationKind::Queue => format!("/queue/{}", destination.name),
        DestinationKind::Topic => format!("/topic/{}", destination.name),
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |number: u64, noun: &str| match number {
            1 => format!("1 {noun}"),
            _ => format!("{number} {noun}s"),
        };
        write!(
            f,
            "{} in {}, {}, {}",
            count(self.totals.depth, "message"),
            count(self.destinations.len() as u64, "destination"),
            count(self.totals.durables, "durable subscription"),
            count(self.totals.scheduled, "scheduled message")
        )
    }
}
