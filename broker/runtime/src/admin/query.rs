//! The read-only queries: the status of the cluster, and pages of destinations and durable subscriptions.

pub(super) mod paging;

use futures::future::BoxFuture;
use replicamq_core::{DestinationStatus, DurableStatus};
use replicamq_proto::admin::v1 as wire;

use self::paging::{TURN_ENTRIES_MAX, all_pages};
use super::calls::rpc;
use super::forward::{forward, no_answer};
use super::monitor::Elections;
use super::{AdminError, AdminHandle, Answer, Asked};

impl AdminHandle {
    /// Answers on any node. If the master cannot be asked, the reason is in `incomplete`.
    pub(super) async fn own_status(
        &self,
        request: &wire::StatusRequest,
    ) -> Result<wire::StatusResponse, AdminError> {
        Ok(self.status_with_totals(*request).await?.0)
    }

    /// Only the master has totals.
    pub(super) fn status_with_totals(
        &self,
        request: wire::StatusRequest,
    ) -> BoxFuture<'_, Result<(wire::StatusResponse, Option<wire::BrokerTotals>), AdminError>> {
        Box::pin(async move {
            let Answer { mut status, master } = self.ask(Asked::Status).await?;
            self.add_process_fields(&mut status);
            self.add_site(&mut status).await;
            let totals = self.own_totals(&wire::TotalsRequest {}).await.ok();
            let network = self.own_network(&wire::NetworkRequest {}).await.ok();
            status.network =
                network.filter(|one| !one.peers.is_empty() || !one.addresses.is_empty());
            // Only a serving master has these lists.
            if let Err(error) = self.add_lists(&mut status, &request).await
                && totals.is_some()
            {
                status.incomplete = error.to_string();
            }
            #[cfg(feature = "rocksdb")]
            if let Some(directory) = &self.shared.directory {
                directory.add_to(&mut status).await;
            }
            let mut masters_problems = None;
            if let Some(master) = master.filter(|_| !request.local) {
                let has_lists = !request.without_destinations || request.with_durables;
                match self.status_of_master(&master, request).await {
                    Ok(mut told) if told.node == status.master => {
                        masters_problems = Some(std::mem::take(&mut told.problems));
                        if has_lists && status.incomplete.is_empty() {
                            status.incomplete = std::mem::take(&mut told.incomplete);
                        }
                        complete(&mut status, told);
                    }
                    // The master has stepped down since this node learned its address.
                    Ok(_) if status.master.is_empty() => {}
                    Ok(other) => status.incomplete = mistaken(&status.master, &master, &other.node),
                    Err(error) => status.incomplete = error.to_string(),
                }
            }
            self.add_problems(&mut status, totals.as_ref(), masters_problems);
            Ok((status, totals))
        })
    }

    async fn add_lists(
        &self,
        status: &mut wire::StatusResponse,
        request: &wire::StatusRequest,
    ) -> Result<(), AdminError> {
        if !request.without_destinations {
            status.destinations = self.all_destinations(true).await?;
        }
        if request.with_durables {
            status.durables = self.all_durables(true).await?;
        }
        Ok(())
    }

    async fn status_of_master(
        &self,
        address: &str,
        mut request: wire::StatusRequest,
    ) -> Result<wire::StatusResponse, AdminError> {
        request.local = true;
        let answer = forward::<rpc::Status>(self, address, request).await;
        answer.map_err(|error| no_answer(address, &error))
    }

    pub(super) async fn own_destinations(
        &self,
        request: &wire::DestinationsRequest,
    ) -> Result<wire::DestinationsResponse, AdminError> {
        let last = request.after.as_ref().map(destination_cursor).transpose()?;
        let destinations = self
            .destinations_after(last, page_size(request.limit))
            .await?;
        Ok(wire::DestinationsResponse { destinations })
    }

    pub(super) async fn own_durables(
        &self,
        request: &wire::DurablesRequest,
    ) -> Result<wire::DurablesResponse, AdminError> {
        let last = request.after.as_ref().map(durable_cursor);
        let durables = self.durables_after(last, page_size(request.limit)).await?;
        Ok(wire::DurablesResponse { durables })
    }

    pub(crate) async fn all_destinations(
        &self,
        local: bool,
    ) -> Result<Vec<wire::DestinationStatus>, AdminError> {
        let limit = 0;
        all_pages(|after| async move {
            let request = wire::DestinationsRequest {
                local,
                after,
                limit,
            };
            Ok(self.destinations(request).await?.destinations)
        })
        .await
    }

    pub(crate) async fn all_durables(
        &self,
        local: bool,
    ) -> Result<Vec<wire::DurableStatus>, AdminError> {
        let limit = 0;
        all_pages(|after| async move {
            let request = wire::DurablesRequest {
                local,
                after,
                limit,
            };
            Ok(self.durables(request).await?.durables)
        })
        .await
    }
}

fn page_size(limit: u32) -> usize {
    match limit {
        0 => TURN_ENTRIES_MAX,
        limit => TURN_ENTRIES_MAX.min(limit as usize),
    }
}

pub(super) fn destination_cursor(
    after: &wire::DestinationStatus,
) -> Result<DestinationStatus, AdminError> {
    Ok(DestinationStatus {
        kind: super::inspect::kind(&after.kind)?,
        name: after.name.clone(),
        depth: 0,
        bytes: 0,
        waiting: 0,
        is_paused: false,
        consumers: 0,
        enqueued: 0,
        dequeued: 0,
        in_flight: 0,
        dropped: 0,
    })
}

pub(super) fn durable_cursor(after: &wire::DurableStatus) -> DurableStatus {
    DurableStatus {
        client_id: after.client_id.clone(),
        name: after.name.clone(),
        topics: String::new(),
        selector: String::new(),
        depth: 0,
        consumers: 0,
        left_ms: 0,
    }
}

/// What a node advertises may lead back to whoever follows it.
fn mistaken(master: &str, address: &str, answered: &str) -> String {
    format!(
        "{master} advertises {address} as its admin connector, but {answered} answers there: set `admin` of {master} to an address that the other nodes can reach, as in \"tcp://0.0.0.0:8161\""
    )
}

/// Adds what the master told to a replica's own view; of itself, the replica knows best.
fn complete(status: &mut wire::StatusResponse, told: wire::StatusResponse) {
    for member in told.members {
        match status
            .members
            .iter_mut()
            .find(|own| own.node == member.node)
        {
            Some(own) if own.node == status.node => {
                own.lag_entries = member.lag_entries;
                own.lag_bytes = member.lag_bytes;
                own.lag_ms = member.lag_ms;
                own.connected = member.connected;
                own.is_in_sync = member.is_in_sync;
            }
            Some(own) => *own = member,
            None => status.members.push(member),
        }
    }
    Elections::merge(&mut status.recent_elections, told.recent_elections);
    status.destinations = told.destinations;
    status.durables = told.durables;
    status.waiting = told.waiting;
    status.discarded = told.discarded;
    status.removed = told.removed;
    status.network = told.network;
    status.site_role = told.site_role;
    status.site = told.site;
    status.writable_format = told.writable_format;
    // The node that we hear knows best whether it serves clients.
    status.master = told.master;
    status.no_master = told.no_master;
}
