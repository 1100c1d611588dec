//! The calls that exist for the management beans.

use futures::future::BoxFuture;
use replicamq_core::admin::{Destination, ManagedName, ProducerStatus, Request, StatisticsOf};
use replicamq_core::{Address, ConnectionId, DestinationDetails, DestinationKind};
use replicamq_proto::admin::v1 as wire;

use super::browse::{Scan, Scanned};
use super::destinations::listed;
use super::durable::Backlog;
use super::{TURN_ENTRIES_MAX, kind, searcher};
use crate::admin::query::paging::{Page, visit_pages};
use crate::admin::{AdminError, AdminHandle};

impl AdminHandle {
    /// The first name in a list of addresses that belongs to a queue but to no topic. It needs no role.
    pub fn queue_without_topic(
        &self,
        addresses: &str,
    ) -> BoxFuture<'_, Result<Option<String>, AdminError>> {
        let all = Address::parse_all(addresses, usize::MAX).unwrap_or_default();
        let queues = all.iter().filter(|one| one.kind == DestinationKind::Queue);
        let queues = queues.filter(|one| self.caller.sees("queue", one.name));
        let names: Vec<String> = queues.map(|one| one.name.to_owned()).collect();
        Box::pin(self.query(|broker| {
            let exists = |kind, name: &str| broker.has_destination(Address { kind, name });
            Ok(names.into_iter().find(|name| {
                exists(DestinationKind::Queue, name) && !exists(DestinationKind::Topic, name)
            }))
        }))
    }

    pub(in crate::admin) async fn own_get_managed(
        &self,
        request: &wire::DestinationRequest,
    ) -> Result<wire::DestinationStatus, AdminError> {
        let name = managed_name(&request.kind, &request.name)?;
        self.request(Request::MarkUsed(name.clone())).await?;
        let found = self.query(move |broker| Ok(broker.managed_destination(&name)?));
        Ok(self.managed_status(found.await?, &request.kind))
    }

    pub(in crate::admin) async fn own_list_managed(
        &self,
        request: &wire::ListManagedRequest,
    ) -> Result<wire::ListDestinationsResponse, AdminError> {
        let after = |last: Option<DestinationDetails>| async move {
            let last = last.map(|one| one.status.name).unwrap_or_default();
            let last = managed_name(&request.kind, &last)?;
            self.query(move |broker| Ok(broker.managed_destinations_after(&last, TURN_ENTRIES_MAX)))
                .await
        };
        let is_found = searcher(&request.search);
        let mut page = Page::new(request.offset, request.limit);
        let visit = |one: DestinationDetails| {
            if self.caller.sees(&request.kind, &one.status.name) && is_found(&[&one.status.name]) {
                page.add(|| self.managed_status(one, &request.kind));
            }
        };
        visit_pages(after, visit).await?;
        Ok(wire::ListDestinationsResponse {
            destinations: page.entries,
            total: page.total,
        })
    }

    fn managed_status(&self, mut one: DestinationDetails, kind: &str) -> wire::DestinationStatus {
        if let (Some(_), Some(statistics)) = (self.caller.team(), &mut one.statistics) {
            // It is the usage of the whole broker.
            statistics.temp_bytes = 0;
        }
        wire::DestinationStatus {
            kind: kind.to_owned(),
            stuck_ms: 0,
            ..listed(one).0
        }
    }

    pub(in crate::admin) async fn own_list_producers(
        &self,
        request: &wire::ListProducersRequest,
    ) -> Result<wire::ListProducersResponse, AdminError> {
        let after = |last: Option<ProducerStatus>| {
            let last = last.map(|last| last.connection);
            self.query(move |broker| Ok(broker.producers_after(last, TURN_ENTRIES_MAX)))
        };
        let mut page = Page::new(request.offset, request.limit);
        let visit = |one| {
            let one = producer(one);
            if self.caller.sees(&one.kind, &one.name) {
                page.add(|| one);
            }
        };
        visit_pages(after, visit).await?;
        let (producers, total) = (page.entries, page.total);
        Ok(wire::ListProducersResponse { producers, total })
    }

    pub(in crate::admin) async fn own_list_groups(
        &self,
        request: &wire::DestinationRequest,
    ) -> Result<wire::ListGroupsResponse, AdminError> {
        let queue = managed_name(&request.kind, &request.name)?;
        let groups = self.query(move |broker| Ok(broker.message_groups(&queue)?));
        let group = |(name, consumer)| wire::MessageGroup { name, consumer };
        let groups = groups.await?.into_iter().map(group).collect();
        Ok(wire::ListGroupsResponse { groups })
    }

    pub(in crate::admin) async fn own_remove_groups(
        &self,
        request: &wire::RemoveGroupsRequest,
    ) -> Result<wire::Affected, AdminError> {
        let queue = managed_name(&request.kind, &request.name)?;
        let group = request.group.clone();
        self.commit(Request::RemoveGroups { queue, group }).await
    }

    pub(in crate::admin) async fn own_reset_statistics(
        &self,
        request: &wire::ResetStatisticsRequest,
    ) -> Result<wire::Affected, AdminError> {
        let name = request.name.clone();
        let of = match request.kind.as_str() {
            "broker" => StatisticsOf::Broker,
            "consumer" => StatisticsOf::Consumer {
                connection: ConnectionId(request.connection),
                id: name,
            },
            "durable" => StatisticsOf::Durable {
                client_id: request.client_id.clone(),
                name,
            },
            kind => StatisticsOf::Destination(managed_name(kind, &name)?),
        };
        self.commit(Request::ResetStatistics(of)).await
    }

    pub(in crate::admin) async fn own_browse_topic(
        &self,
        request: &wire::BrowseTopicRequest,
    ) -> Result<wire::BrowseResponse, AdminError> {
        let page = self
            .permitted_page(request.page.clone().unwrap_or_default())
            .await;
        let mut scan = Scan::new(self, &page.queue, page.from)?;
        scan.source = match &request.client_id {
            Some(_) if page.from != 0 => {
                let reason = "BrowseTopic returns only the first page of a durable subscription: use BrowseDurable";
                return Err(AdminError::Invalid(reason.to_owned()));
            }
            Some(client_id) => Scanned::Durable(Backlog::new(client_id, &page.queue, "")?),
            None => Scanned::Topic,
        };
        let mut response = self.browse_scan(&page, &mut scan).await?;
        if request.client_id.is_some() && !response.is_done {
            // A caller that continues from 0 would get the first page again.
            response.next = response.next.max(1);
        }
        Ok(response)
    }

    pub(in crate::admin) async fn own_remove_durable_message(
        &self,
        request: &wire::RemoveDurableMessageRequest,
    ) -> Result<wire::Affected, AdminError> {
        let mut backlog = Backlog::new(&request.client_id, &request.name, "")?;
        loop {
            let page = backlog.page(self).await?;
            let found = page
                .messages
                .iter()
                .find(|one| one.message.id == request.id);
            if found.is_some() || page.is_done {
                let numbers = found.map(|one| one.position).into_iter().collect();
                let count = backlog.remove(self, numbers, 0).await?;
                return Ok(wire::Affected { count });
            }
        }
    }
}

/// `kind_name` may begin with `temp-`.
pub(super) fn managed_name(kind_name: &str, name: &str) -> Result<ManagedName, AdminError> {
    let temporary = kind_name.strip_prefix("temp-");
    let (kind, name) = (kind(temporary.unwrap_or(kind_name))?, name.to_owned());
    Ok(ManagedName {
        destination: Destination { kind, name },
        is_temporary: temporary.is_some(),
    })
}

fn producer(status: ProducerStatus) -> wire::ProducerStatus {
    let (kind, name) = status
        .destination
        .map(|one| (one.kind_name(), one.destination.name))
        .unwrap_or_default();
    wire::ProducerStatus {
        id: status.id,
        connection: status.connection.0,
        client_id: status.client_id.unwrap_or_default(),
        kind,
        name,
        is_blocked: status.is_blocked,
    }
}
