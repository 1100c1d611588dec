//! `migrate --prepare`: creates the source's queues and offline durable subscriptions on the target, beside a bridge.
//!
//! It moves no message. A connected subscriber is left out, because it would receive the messages of its new
//! subscription from the source too. The bridge forwards for that subscriber instead.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context;
use replicamq_proto::admin::v1::NetworkRequest;
use replicamq_proto::archive::v1::{ExportRequest, Target};
use replicamq_transport::clock;
use tokio::time::sleep;

use super::connection::{Source, unique_id};
use super::dry_run;
use super::inventory::{BRIDGE_SUBSCRIPTION, Inventory};
use super::report::{Report, Row};
use super::target;
use super::tracking::Tracking;
use crate::archive::Exporter;
use crate::status::RetryingClient;

/// How long the bridge may take to forward the messages that it has collected.
const FORWARD_TIMEOUT_MS: u64 = 10_000;
const FORWARD_POLL: Duration = Duration::from_millis(100);

/// `connected` holds the client ids that are in use on the source.
pub(super) async fn prepare(
    admin: &RetryingClient,
    inventory: &Inventory,
    connected: &BTreeSet<String>,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut importer = target::importer(admin, &report.source);
    let mut tracking = Tracking::new(admin, &report.source);
    let listed = tracking.refresh().await;
    listed.context("cannot list ReplicaMQ's durable subscriptions")?;
    for backlog in &inventory.backlogs {
        let (mut row, target) = (Row::of(backlog), target::of_backlog(backlog));
        row.is_connected = backlog.durable.is_some() && connected.contains(&target.client_id);
        let outcome = match backlog.durable {
            None => importer.open(&target).await.map(drop),
            Some(_) if row.is_connected => Ok(()),
            Some(_) => tracking.start(&mut importer, &target).await,
        };
        match outcome {
            Err(error) if target::is_unavailable(&error) => return Err(error),
            outcome => row.problem = outcome.err().map(|error| format!("{error:#}")),
        }
        if row.is_connected && tracking.existed(&target) {
            report.warnings.push(format!(
                "{backlog} exists on ReplicaMQ, but its client is connected to ActiveMQ: it will receive messages from both"
            ));
        }
        report.destinations.push(row);
    }
    tracking.refresh().await?;
    check_bridge(admin, &tracking, report).await
}

/// Checks that the source has the topic messages that the target accepted before it had the subscriptions.
async fn check_bridge(
    admin: &RetryingClient,
    tracking: &Tracking,
    report: &mut Report,
) -> anyhow::Result<()> {
    let request = NetworkRequest {};
    let network = admin.call(&request, async |client, it| client.network(it).await);
    let network = network.await?;
    for destination in network.copying_destinations {
        report.warnings.push(format!("{destination} is a composite destination: if ActiveMQ has the same rule, a message sent on ReplicaMQ is copied by both brokers; start its producers on ReplicaMQ only after the bridge is removed"));
    }
    let peers = network.peers;
    let peer = peers.iter().find(|it| it.name == report.source);
    if peer.is_none_or(|it| it.direction != "both")
        && report.destinations.iter().any(|row| row.is_connected)
    {
        report.problems.push(
            "ReplicaMQ has no duplex bridge to ActiveMQ, so the connected subscribers miss its messages: check `replicamq network list`"
                .to_owned(),
        );
    }
    if peer.is_none_or(|it| it.collected == 0) {
        return Ok(());
    }
    // A bridge's client id names the first id of its peer. ActiveMQ's id changes when it restarts.
    let others = peers.iter().filter(|it| it.name != report.source);
    let others: BTreeSet<String> = others.map(|it| format!("NC_{}", it.id)).collect();
    let collectors = (tracking.subscriptions())
        .filter(|it| it.name.starts_with(BRIDGE_SUBSCRIPTION) && !others.contains(&it.client_id));
    let mut exporter = Exporter::new(admin.clone());
    let deadline_ms = clock::monotonic_ms() + FORWARD_TIMEOUT_MS;
    for collector in collectors {
        if !is_forwarded(&mut exporter, &collector, deadline_ms).await? {
            report.problems.push(format!(
                "the bridge has not forwarded all messages of {}: keep it, check `replicamq network list`, and run this again",
                collector.name.replacen(BRIDGE_SUBSCRIPTION, "/topic/", 1)
            ));
        }
    }
    Ok(())
}

/// Waits until the messages that a bridge's subscription holds at the call are gone. It ignores later ones.
async fn is_forwarded(
    exporter: &mut Exporter,
    collector: &Target,
    deadline_ms: u64,
) -> anyhow::Result<bool> {
    let mut request = ExportRequest {
        target: Some(collector.clone()),
        from: None,
    };
    loop {
        let page = exporter.page(&request).await?;
        let Some(mut cursor) = page.next else {
            return Ok(true);
        };
        if let Some(oldest) = page.entries.first() {
            if clock::monotonic_ms() >= deadline_ms {
                return Ok(false);
            }
            cursor.position = oldest.number;
            sleep(FORWARD_POLL).await;
        }
        request.from = Some(cursor);
    }
}

/// Names the queues with messages that the bridge took to ActiveMQ, which does not send them back.
pub(super) async fn check_stranded(
    source: &Source,
    inventory: &Inventory,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut connection = source.open(&unique_id()).await?;
    for queue in inventory.backlogs.iter().filter(|it| it.durable.is_none()) {
        match dry_run::browse(&mut connection, queue)
            .await
            .map(|it| it.bridged)
        {
            Ok(0) => {}
            Ok(count) => report.warnings.push(format!(
                "{queue} has at least {count} messages on ActiveMQ that came from ReplicaMQ and \
                 cannot cross the bridge again: consume them there, or remove the bridge and run \
                 migrate"
            )),
            Err(error) => report
                .warnings
                .push(format!("cannot browse {queue}: {error:#}")),
        }
    }
    connection.close().await;
    Ok(())
}
