//! Lists connections, consumers and durable subscriptions, closes connections and creates durable subscriptions.

use replicamq_core::ClientKind;
use replicamq_core::admin::{ConnectionStatus, ConsumerFilter, ConsumerStatus, Request};
use replicamq_core::{ConnectionId, DurableStatus, Peer};
use replicamq_proto::admin::v1 as wire;

use super::{TURN_ENTRIES_MAX, affected, answer, count, destination, required, searcher};
use crate::admin::query::durable_cursor;
use crate::admin::query::paging::{Page, filtered_page, visit_pages};
use crate::admin::{AdminError, AdminHandle, convert, touched};

impl AdminHandle {
    pub(in crate::admin) async fn own_list_connections(
        &self,
        request: &wire::ListConnectionsRequest,
    ) -> Result<wire::ListConnectionsResponse, AdminError> {
        let epoch = self.query(|broker| Ok(broker.epoch())).await?;
        let after = |last: Option<ConnectionStatus>| {
            let last = last.map(|last| last.id);
            self.query(move |broker| Ok(broker.connections_after(last, TURN_ENTRIES_MAX)))
        };
        let is_found = searcher(&request.search);
        let (throttled, unwritten) = self
            .on_master(|it| Ok((it.rates().throttled(), it.unwritten())))
            .await?;
        let mut page = Page::new(request.offset, request.limit);
        let sees = self.sees_peer();
        let visit = |it: ConnectionStatus| {
            let is_visible = sees(&it.peer);
            let principal = it.peer.principal.as_ref();
            let one = wire::ConnectionStatus {
                uses_previous_password: principal
                    .is_some_and(|login| self.authenticator().uses_previous_password(login)),
                is_throttled: throttled.contains(&it.id),
                unwritten: unwritten.get(&it.id).copied().map_or(0, count),
                ..connection(it)
            };
            if is_visible && is_found(&[&one.client_id, &one.user, &one.address]) {
                page.add(|| one);
            }
        };
        visit_pages(after, visit).await?;
        Ok(wire::ListConnectionsResponse {
            connections: page.entries,
            total: page.total,
            epoch,
        })
    }

    pub(in crate::admin) async fn own_close_connection(
        &self,
        request: &wire::CloseConnectionRequest,
    ) -> Result<wire::Affected, AdminError> {
        let wire::CloseConnectionRequest { id, epoch } = *request;
        let pending = self.on_master(move |engine| {
            if epoch != 0 && engine.node().broker().is_some_and(|one| one.epoch() != epoch) {
                return Err(AdminError::NotFound(format!(
                    "connection {id} of epoch {epoch} ended when the master changed: list the connections again"
                )));
            }
            Ok(engine.request(Request::Close(ConnectionId(id))))
        });
        affected(&answer(pending.await?).await?)
    }

    pub(in crate::admin) async fn own_list_consumers(
        &self,
        request: &wire::ListConsumersRequest,
    ) -> Result<wire::ListConsumersResponse, AdminError> {
        let named = (!request.name.is_empty()).then(|| destination(&request.kind, &request.name));
        let filter = ConsumerFilter {
            destination: named.transpose()?,
            connection: (request.connection != 0).then_some(ConnectionId(request.connection)),
        };
        let is_team = self.caller.team().is_some();
        let sees = |one: &ConsumerStatus| {
            !is_team
                || !one.statistics.is_temporary
                    && self.caller.sees_address(&one.destination.to_string())
        };
        let (mut page, mut last) = (Page::new(request.offset, request.limit), None);
        loop {
            let filter = filter.clone();
            let next = self.query(move |broker| {
                Ok(broker.consumers_after(&filter, last, TURN_ENTRIES_MAX)?)
            });
            let next = match next.await {
                // Another team's connection has no visible consumers, and must look like a missing one.
                Err(AdminError::NotFound(_)) if is_team && request.connection != 0 => break,
                next => next?,
            };
            for one in next.consumers.into_iter().filter(sees) {
                page.add(|| consumer(one));
            }
            last = next.last;
            if last.is_none() {
                break;
            }
        }
        let (consumers, total) = (page.entries, page.total);
        Ok(wire::ListConsumersResponse { consumers, total })
    }

    pub(in crate::admin) async fn own_list_durables(
        &self,
        request: &wire::ListDurablesRequest,
    ) -> Result<wire::ListDurablesResponse, AdminError> {
        let after = |last: Option<wire::DurableStatus>| {
            self.durables_after(last.as_ref().map(durable_cursor), TURN_ENTRIES_MAX)
        };
        let is_found = searcher(&request.search);
        let mut page = Page::new(request.offset, request.limit);
        let visit = |one: wire::DurableStatus| {
            if is_found(&[&one.client_id, &one.name, &one.topics]) {
                page.add(|| one);
            }
        };
        visit_pages(after, visit).await?;
        let (durables, total) = (page.entries, page.total);
        Ok(wire::ListDurablesResponse { durables, total })
    }

    pub(in crate::admin) async fn durables_after(
        &self,
        last: Option<DurableStatus>,
        limit: usize,
    ) -> Result<Vec<wire::DurableStatus>, AdminError> {
        let after = |last, limit| self.any_durables_after(last, limit);
        let sees = |one: &wire::DurableStatus| self.caller.sees_address(&one.topics);
        filtered_page((last, limit), after, durable_cursor, sees).await
    }

    async fn any_durables_after(
        &self,
        last: Option<DurableStatus>,
        limit: usize,
    ) -> Result<Vec<wire::DurableStatus>, AdminError> {
        self.query(move |broker| {
            let statuses = broker.durables_after(last.as_ref(), limit).into_iter();
            let detailed = statuses.map(|status| {
                let details = broker.durable_details(&status);
                wire::DurableStatus {
                    connection: details.connection.map_or(0, |id| id.0),
                    in_flight: details.in_flight,
                    enqueued: details.enqueued,
                    dequeued: details.dequeued,
                    statistics: Some(details.statistics.into()),
                    ..convert::durable(status)
                }
            });
            Ok(detailed.collect())
        })
        .await
    }

    pub(in crate::admin) async fn own_create_durable(
        &self,
        request: &wire::CreateDurableRequest,
    ) -> Result<wire::Affected, AdminError> {
        self.commit(Request::CreateDurable {
            client_id: required("client_id", &request.client_id)?,
            name: required("name", &request.name)?,
            topic: required("topic", touched::topic_name(&request.topic))?,
            selector: request.selector.clone(),
        })
        .await
    }
}

pub(super) fn address(peer: &Peer) -> String {
    peer.address.map(|one| one.to_string()).unwrap_or_default()
}

/// The verified name, or else the one that the client gave.
pub(super) fn user(peer: &Peer) -> String {
    let verified = peer.principal.as_ref().map(|one| &one.name);
    verified.or(peer.user.as_ref()).cloned().unwrap_or_default()
}

fn connection(status: ConnectionStatus) -> wire::ConnectionStatus {
    let [received, delivered] = [status.received, status.delivered].map(|it| {
        Some(wire::Traffic {
            messages: it.messages,
            bytes: it.bytes,
            per_second: it.per_second,
        })
    });
    wire::ConnectionStatus {
        id: status.id.0,
        name: status.name.unwrap_or_default(),
        client_id: status.client_id.unwrap_or_default(),
        user: user(&status.peer),
        address: address(&status.peer),
        protocol: status.peer.protocol.to_owned(),
        transport: status.peer.transport.to_owned(),
        connected_ms: status.connected_ms,
        consumers: count(status.consumers),
        producers: count(status.producers),
        in_flight: status.in_flight as u64,
        is_blocked: status.is_blocked,
        is_throttled: false,
        received,
        delivered,
        quotas: status.quotas,
        transactions: count(status.transactions),
        unwritten: 0,
        uses_previous_password: false,
        is_bridge: status.peer.kind == ClientKind::Bridge,
    }
}

fn consumer(status: ConsumerStatus) -> wire::ConsumerStatus {
    wire::ConsumerStatus {
        id: status.id,
        connection: status.connection.0,
        client_id: status.client_id.unwrap_or_default(),
        user: user(&status.peer),
        address: address(&status.peer),
        kind: status.destination.kind.as_str().to_owned(),
        name: status.destination.name,
        selector: status.selector,
        durable: status.durable.unwrap_or_default(),
        prefetch: status.prefetch,
        in_flight: status.in_flight as u64,
        dispatched: status.dispatched,
        pending: status.pending,
        is_exclusive: status.is_exclusive,
        is_browser: status.is_browser,
        statistics: Some(status.statistics),
    }
}
