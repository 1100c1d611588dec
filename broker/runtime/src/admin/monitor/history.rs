//! Keeps the charts up to date. The master takes the samples and the replicas copy them, so that a new master
//! continues the same charts.

use std::sync::Arc;
use std::time::Duration;

use replicamq_core::DestinationStatus;
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;
use tokio::time::MissedTickBehavior;
use tonic::Code;

use super::charts::{CHARTS_MAX, Counters, INTERVAL_MS, Key, Reading};
use crate::admin::calls::rpc::CopyHistory;
use crate::admin::dispatch::Call;
use crate::admin::forward;
use crate::admin::query::paging::{TURN_ENTRIES_MAX, visit_pages};
use crate::admin::{AdminError, AdminHandle};

/// The pause after the master has refused a copy, which it may log each time.
const REFUSAL_PAUSE_MS: u64 = 60_000;

const NAME_BYTES_MAX: usize = 4_096;

#[derive(Default)]
struct Sampler {
    /// On the master.
    previous: Option<Reading>,
    /// On a replica: the master's address, and the connection to it.
    link: Option<(String, Link)>,
}

#[expect(clippy::large_enum_variant, reason = "there is only one")]
enum Link {
    Open(forward::Link),
    Refused { until_ms: u64 },
}

impl AdminHandle {
    #[expect(clippy::unused_async, reason = "all calls have the same form")]
    pub(in crate::admin) async fn own_history(
        &self,
        request: &wire::HistoryRequest,
    ) -> Result<wire::HistoryResponse, AdminError> {
        let is_total = request.kind.is_empty() && request.name.is_empty();
        let key = (!is_total).then(|| key(&request.kind, &request.name));
        let mut charts = self.monitor().charts();
        Ok(wire::HistoryResponse {
            samples: charts.request(key.transpose()?, clock::monotonic_ms()),
            interval_ms: INTERVAL_MS,
        })
    }

    pub(in crate::admin) async fn own_copy_history(
        &self,
        request: &wire::CopyHistoryRequest,
    ) -> Result<wire::CopyHistoryResponse, AdminError> {
        self.on_node(|engine| engine.require_leader()).await?;
        let mut charts = self.monitor().charts();
        for one in request.requested.iter().take(CHARTS_MAX) {
            charts.request(Some(key(&one.kind, &one.name)?), clock::monotonic_ms());
        }
        Ok(charts.export(request.after_ms))
    }

    /// Never returns.
    pub(in crate::admin) async fn keep_history(&self) {
        let mut sampler = Sampler::default();
        let mut ticks = tokio::time::interval(Duration::from_millis(INTERVAL_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.monitor().charts().expire(clock::monotonic_ms());
            self.sample_peers().await;
            let previous = sampler.previous.take();
            let link = sampler.link.take();
            match self.sample(previous).await {
                Ok(reading) => sampler.previous = Some(reading),
                Err(AdminError::NotMaster(master)) => {
                    self.monitor().charts().latest.clear();
                    let link = link.filter(|(address, _)| *address == master);
                    let link = self.copy(&master, link.map(|(_, link)| link)).await;
                    sampler.link = link.map(|link| (master, link));
                }
                Err(_) => {}
            }
        }
    }

    async fn sample(&self, previous: Option<Reading>) -> Result<Reading, AdminError> {
        let totals = self.own_totals(&wire::TotalsRequest {}).await?;
        let (taken_ms, time_ms) = (clock::monotonic_ms(), clock::unix_ms());
        let previous = previous.filter(|one| one.totals.epoch == totals.epoch);
        let counts =
            |of: &wire::BrokerTotals| [of.enqueued, of.dequeued, of.depth, of.queues, of.topics];
        let destinations = match &previous {
            Some(idle) if counts(&idle.totals) == counts(&totals) => Arc::clone(&idle.destinations),
            _ => self.read_counters().await?.into(),
        };
        let reading = Reading {
            taken_ms,
            totals,
            destinations,
        };
        if let Some(previous) = &previous {
            self.monitor().charts().record(previous, &reading, time_ms);
        }
        Ok(reading)
    }

    async fn read_counters(&self) -> Result<Vec<Counters>, AdminError> {
        let after = |last: Option<DestinationStatus>| {
            self.query(move |broker| Ok(broker.destinations_after(last.as_ref(), TURN_ENTRIES_MAX)))
        };
        let mut all = Vec::new();
        let visit = |one: DestinationStatus| {
            all.push(Counters {
                kind: one.kind.as_str(),
                name: one.name.into(),
                depth: one.depth,
                enqueued: one.enqueued,
                dequeued: one.dequeued,
            });
        };
        visit_pages(after, visit).await?;
        Ok(all)
    }

    /// Fetches the master's new samples, and returns the link for the next round.
    async fn copy(&self, master: &str, link: Option<Link>) -> Option<Link> {
        let open = match link {
            Some(Link::Open(open)) => open,
            Some(Link::Refused { until_ms }) if clock::monotonic_ms() < until_ms => return link,
            Some(Link::Refused { .. }) | None => {
                let opened = forward::Link::open(self, master, CopyHistory::TIMEOUT);
                opened.await.ok()?
            }
        };
        let request = self.monitor().charts().copy_request();
        let answer = open.call::<CopyHistory>(request).await;
        let now_ms = clock::monotonic_ms();
        match answer {
            Ok(copy) => {
                self.monitor().charts().import(copy, now_ms);
                Some(Link::Open(open))
            }
            Err(AdminError::Forwarding(status)) if status.code() == Code::Unauthenticated => {
                let until_ms = now_ms + REFUSAL_PAUSE_MS;
                Some(Link::Refused { until_ms })
            }
            Err(_) => None,
        }
    }
}

fn key(kind: &str, name: &str) -> Result<Key, AdminError> {
    if !matches!(kind, "queue" | "topic") {
        return Err(AdminError::Invalid(
            "kind must be queue or topic".to_owned(),
        ));
    }
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        let reason = format!("name must have 1 to {NAME_BYTES_MAX} bytes");
        return Err(AdminError::Invalid(reason));
    }
    Ok((kind.to_owned(), name.to_owned()))
}
