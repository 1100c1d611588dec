//! Polls the other nodes for their clocks, problems, connectivity and verified logins, and answers their polls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use replicamq_cluster::{PeerConnection, Peering, Responder};
use replicamq_quorum::{NodeId, is_slower};
use replicamq_storage::milliseconds;
use replicamq_transport::clock;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::reachability::{Fault, Reachability};
use crate::admin::Monitor;
use crate::admin::monitor::conditions::Condition;
use crate::auth::Authenticator;
use crate::auth::sharing::{Cursor, Logins};
use crate::base::mutex::lock;
use crate::run::engine::now;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause until the members are known. A restarted node may be elected soon afterwards.
const STARTING_INTERVAL: Duration = Duration::from_millis(20);
const STARTING_ROUNDS: u32 = 50;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Query {
    logins: Cursor,
    issuers_without_keys: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    unix_ms: u64,
    quorum_round_trip_ms: Option<u64>,
    /// The description of each condition, by its code.
    conditions: BTreeMap<String, String>,
    logins: Option<Logins>,
    /// The running nodes that the sender cannot reach.
    unreachable: Vec<String>,
    /// The milliseconds since each node last called or answered the sender.
    heard_ms: BTreeMap<String, u64>,
}

#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) monitor: Arc<Monitor>,
    /// Set only if the exchange is confidential.
    pub(super) authenticator: Option<Arc<Authenticator>>,
}

#[derive(Debug)]
struct Poller {
    monitor: Arc<Monitor>,
    authenticator: Option<Arc<Authenticator>>,
    reachability: Mutex<Reachability>,
}

impl Responder for Poller {
    fn on_member_call(&self, node: &NodeId) {
        lock(&self.reachability).member_called(node, clock::monotonic_ms());
    }

    fn on_unregistered_call(&self, node: &NodeId, from: &str, process: &str) {
        lock(&self.reachability).unregistered_called(node, from, process);
    }

    fn on_foreign_call(&self, node: &NodeId, from: &str, reason: &str) {
        lock(&self.reachability).namesake_called(node, from, reason, clock::monotonic_ms());
    }

    fn respond(&self, request: &[u8]) -> Option<Bytes> {
        let query: Query = serde_json::from_slice(request).ok()?;
        let findings = self.monitor.conditions().own.clone();
        let quorum_round_trip_ms = self.monitor.peers().quorum_round_trip_ms;
        let unreachable = self.monitor.peers().unreachable();
        let heard_ms = lock(&self.reachability).heard_ms(clock::monotonic_ms());
        let report = Report {
            unreachable,
            heard_ms,
            unix_ms: now().unix_ms,
            logins: self
                .authenticator
                .as_ref()
                .map(|it| it.export(query.logins, &query.issuers_without_keys)),
            quorum_round_trip_ms,
            conditions: findings
                .into_iter()
                .map(|(it, detail)| (it.code().to_owned(), detail))
                .collect(),
        };
        serde_json::to_vec(&report).ok().map(Bytes::from)
    }
}

impl Exchange {
    pub(super) fn start(self, peering: &Peering) {
        self.monitor.peers().nodes.clear();
        let poller = Arc::new(Poller {
            monitor: self.monitor,
            authenticator: self.authenticator,
            reachability: Mutex::default(),
        });
        peering.start(Arc::clone(&poller) as _, poller.poll_all(peering.clone()));
    }
}

impl Poller {
    async fn poll_all(self: Arc<Self>, peering: Peering) {
        let (mut polled, mut polls) = (BTreeSet::new(), FuturesUnordered::new());
        let mut round = 0_u32;
        loop {
            round = round.saturating_add(1);
            let nodes = peering.nodes();
            let faults = lock(&self.reachability).faults(&nodes, clock::monotonic_ms());
            self.monitor.peers().faults = faults;
            let new = nodes.into_iter().filter(|node| polled.insert(node.clone()));
            polls.extend(new.map(|node| self.follow(&peering, node)));
            tokio::select! {
                Some(node) = polls.next() => drop(polled.remove(&node)),
                () = sleep(if round < STARTING_ROUNDS { STARTING_INTERVAL } else { POLL_INTERVAL }) => {}
            }
        }
    }

    /// Returns the node when it is time to connect to it again.
    async fn follow(&self, peering: &Peering, node: NodeId) -> NodeId {
        let mut sent_ms = clock::monotonic_ms();
        if let Err(error) = self.poll(peering, &node, &mut sent_ms).await {
            tracing::debug!(%node, "no report: {error}");
            let address = peering.address(&node).unwrap_or_default();
            lock(&self.reachability).failed(&node, address, Fault::of(&error), sent_ms);
        }
        self.monitor.peers().nodes.remove(&node);
        sleep(POLL_INTERVAL).await;
        node
    }

    /// Sets `sent_ms` to the start of each exchange.
    async fn poll(
        &self,
        peering: &Peering,
        node: &NodeId,
        sent_ms: &mut u64,
    ) -> anyhow::Result<()> {
        let address = peering.address(node);
        let mut connection = peering.connect(node).await?;
        let mut query = Query::default();
        // The connection reopens by itself, but only to its first address.
        while peering.nodes().contains(node) && peering.address(node) == address {
            *sent_ms = clock::monotonic_ms();
            let response = connection
                .exchange(serde_json::to_vec(&query)?.into())
                .await?;
            let report: Report = serde_json::from_slice(&response)?;
            self.record(node, &report, *sent_ms, &connection).await;
            if let (Some(authenticator), Some(logins)) = (&self.authenticator, report.logins) {
                let is_partial = logins.is_partial();
                query.logins = logins.next;
                authenticator.import(logins);
                query.issuers_without_keys = authenticator.issuers_without_keys();
                if is_partial {
                    continue;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn record(
        &self,
        node: &NodeId,
        report: &Report,
        sent_ms: u64,
        connection: &PeerConnection,
    ) {
        lock(&self.reachability).answered(node, connection.process(), &report.heard_ms, sent_ms);
        let difference_ms = now().unix_ms.abs_diff(report.unix_ms);
        let round_trip_ms = clock::monotonic_ms() - sent_ms;
        // An overloaded master must not take its own delays for those of the network.
        let network_ms = if is_slower(round_trip_ms, 0) {
            connection
                .network_round_trip()
                .await
                .map_or(round_trip_ms, milliseconds)
        } else {
            round_trip_ms
        };
        let mut peers = self.monitor.peers();
        let peer = peers.nodes.entry(node.clone()).or_default();
        peer.add_round_trip(network_ms);
        peer.clock_difference_ms = difference_ms.saturating_sub(round_trip_ms);
        peer.quorum_round_trip_ms = report.quorum_round_trip_ms;
        let known = report
            .conditions
            .iter()
            .filter_map(|(code, detail)| Some((Condition::parse(code)?, detail.clone())));
        peer.findings = known.collect();
        peer.unreachable.clone_from(&report.unreachable);
    }
}
