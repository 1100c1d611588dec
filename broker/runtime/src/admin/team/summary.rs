//! The answers that summarize the whole broker, as a team sees them. The fields of the status and the totals are copied
//! one by one, so a new field stays hidden until it is added here.

use replicamq_proto::admin::v1 as wire;

use crate::admin::{AdminError, AdminHandle};

/// The problems of the cluster that explain why a team's clients or commands fail.
const SHARED_PROBLEMS: [&str; 2] = ["no_master", "master_unreachable"];

/// The destinations that are named for each kind of problem.
const NAMED_MAX: usize = 10;

impl AdminHandle {
    pub(in crate::admin) async fn visible_status(
        &self,
        request: &wire::StatusRequest,
    ) -> Result<wire::StatusResponse, AdminError> {
        if self.caller.team().is_none() {
            return self.own_status(request).await;
        }
        let request_with_lists = wire::StatusRequest {
            without_destinations: false,
            ..*request
        };
        let mut status = narrowed(self.own_status(&request_with_lists).await?);
        status.problems.extend(problems(&status.destinations));
        if request.without_destinations {
            status.destinations.clear();
        }
        Ok(status)
    }

    pub(in crate::admin) async fn visible_totals(
        &self,
        request: &wire::TotalsRequest,
    ) -> Result<wire::BrokerTotals, AdminError> {
        let whole = self.own_totals(request).await?;
        if self.caller.team().is_none() {
            return Ok(whole);
        }
        let mut totals = wire::BrokerTotals {
            broker_id: whole.broker_id,
            epoch: whole.epoch,
            memory_bytes_max: whole.memory_bytes_max,
            store_bytes_max: whole.store_bytes_max,
            temp_bytes_max: whole.temp_bytes_max,
            durables: self.all_durables(true).await?.len() as u64,
            scheduled: self.count_own_jobs().await?,
            ..Default::default()
        };
        for one in self.all_destinations(true).await? {
            add_destination(&mut totals, &one);
        }
        let (statistics, limits) = (
            totals.statistics.get_or_insert_default(),
            whole.statistics.unwrap_or_default(),
        );
        (statistics.enqueued, statistics.dequeued) = (totals.enqueued, totals.dequeued);
        statistics.store_bytes = totals.store_bytes;
        statistics.transaction_messages_max = limits.transaction_messages_max;
        statistics.scheduled_bytes_max = limits.scheduled_bytes_max;
        self.add_other_objects(&mut totals).await?;
        Ok(totals)
    }

    pub(in crate::admin) async fn visible_destination(
        &self,
        request: &wire::DestinationRequest,
    ) -> Result<wire::DestinationDetail, AdminError> {
        let mut detail = self.own_get_destination(request).await?;
        if let Some(team) = self.caller.team() {
            detail.limits.retain(|limit| !limit.is_shared);
            for limit in &mut detail.limits {
                limit.largest.retain(|one| team.has_all(&one.destination));
            }
        }
        Ok(detail)
    }

    async fn add_other_objects(&self, totals: &mut wire::BrokerTotals) -> Result<(), AdminError> {
        let connections = self.list_connections(wire::ListConnectionsRequest {
            limit: 1,
            ..Default::default()
        });
        totals.connections = connections.await?.total;
        let sessions = self.list_mqtt_sessions(wire::ListMqttSessionsRequest {
            limit: u32::MAX,
            ..Default::default()
        });
        for one in sessions.await?.sessions {
            totals.mqtt_sessions += 1;
            totals.mqtt_subscriptions += one.subscriptions.len() as u64;
        }
        let retained = self.list_retained(wire::ListRetainedRequest {
            limit: u32::MAX,
            ..Default::default()
        });
        for one in retained.await?.messages {
            totals.retained_messages += 1;
            totals.retained_bytes += one.body.map_or(0, |body| body.length);
        }
        let histories = self.list_histories(wire::ListHistoriesRequest {
            limit: u32::MAX,
            ..Default::default()
        });
        for one in histories.await?.destinations {
            totals.history_entries += one.entries;
            totals.history_bytes += one.bytes;
        }
        Ok(())
    }
}

fn add_destination(totals: &mut wire::BrokerTotals, one: &wire::DestinationStatus) {
    totals.queues += u64::from(one.kind == "queue");
    totals.topics += u64::from(one.kind == "topic");
    totals.consumers += u64::from(one.consumers);
    totals.producers += u64::from(one.producers);
    totals.blocked_producers += u64::from(one.waiting);
    totals.depth += one.depth;
    totals.in_flight += one.in_flight;
    totals.enqueued += one.enqueued;
    totals.dequeued += one.dequeued;
    totals.store_bytes += one.bytes;
    if one.is_dead_letter_queue {
        totals.dead_letters += one.depth;
    }
}

/// Keeps the lists, which are already filtered, and the facts that a client needs to reach the master.
fn narrowed(mut whole: wire::StatusResponse) -> wire::StatusResponse {
    whole
        .problems
        .retain(|one| SHARED_PROBLEMS.contains(&one.code.as_str()));
    let members = whole.members.into_iter().map(|one| wire::MemberStatus {
        node: one.node,
        role: one.role,
        client_addresses: one.client_addresses,
        admin_address: one.admin_address,
        admin_tls: one.admin_tls,
        weight: one.weight,
        connected: one.connected,
        is_in_sync: one.is_in_sync,
        format: one.format,
        lag_entries: one.lag_entries,
        lag_bytes: one.lag_bytes,
        lag_ms: one.lag_ms,
        ..Default::default()
    });
    let site = whole.site.map(|site| wire::SiteStatus {
        name: site.name,
        role: site.role,
        state: site.state,
        is_serving: site.is_serving,
        is_connected: site.is_connected,
        peer: site.peer,
        peer_role: site.peer_role,
        peer_is_serving: site.peer_is_serving,
        peer_client_addresses: site.peer_client_addresses,
        ..Default::default()
    });
    wire::StatusResponse {
        node: whole.node,
        cluster: whole.cluster,
        broker_name: whole.broker_name,
        version: whole.version,
        started_ms: whole.started_ms,
        replicas: whole.replicas,
        sync: whole.sync,
        store: whole.store,
        zookeeper: whole.zookeeper,
        epoch: whole.epoch,
        master: whole.master,
        no_master: whole.no_master,
        incomplete: whole.incomplete,
        writable_format: whole.writable_format,
        site_role: whole.site_role,
        destinations: whole.destinations,
        durables: whole.durables,
        problems: whole.problems,
        members: members.collect(),
        site,
        ..Default::default()
    }
}

fn problems(destinations: &[wire::DestinationStatus]) -> Vec<wire::Problem> {
    let warning = |code: &str, summary, remedy: &str| wire::Problem {
        code: code.to_owned(),
        severity: "warning".to_owned(),
        summary,
        remedy: remedy.to_owned(),
    };
    let blocked = destinations.iter().filter(|one| one.waiting > 0);
    let blocked = blocked.take(NAMED_MAX).map(|one| {
        let summary = format!("Producers of the {} {} are blocked.", one.kind, one.name);
        let remedy = "Consume or purge messages. The destination's details name the limit.";
        warning("producers_blocked", summary, remedy)
    });
    let letters = destinations.iter();
    let letters = letters.filter(|one| one.is_dead_letter_queue && one.depth > 0);
    let letters = letters.take(NAMED_MAX).map(|one| {
        let summary = format!("{} holds {} dead letter(s).", one.name, one.depth);
        let remedy = "See why they failed, then retry or delete them.";
        warning("dead_letters", summary, remedy)
    });
    blocked.chain(letters).collect()
}
