//! Lists, describes, creates and deletes destinations, and sums them up.

use std::time::Duration;

use replicamq_core::admin::{Destination, Request, Response};
use replicamq_core::mqtt::SESSION_QUEUES;
use replicamq_core::{DestinationDetails, DestinationKind, DestinationStatus};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use super::{TURN_ENTRIES_MAX, count, destination, effective, history, kind, searcher, stalls};
use crate::admin::query::destination_cursor;
use crate::admin::query::paging::{SortedPage, filtered_page, visit_pages};
use crate::admin::{AdminError, AdminHandle, convert};

/// Reads of oldest messages that one call has under way.
const AGE_READS_MAX: usize = 50;

/// A call waits this long for all its ages. After that, those that only the store knows are reported as 0.
const AGES_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The deletion of a topic waits this long for the backlogs of its deleted subscriptions.
const RECORDING_TIMEOUT: Duration = Duration::from_secs(5);

/// The `kind` that lists only dead-letter queues.
const DEAD_LETTER_QUEUE: &str = "dead_letter_queue";

/// The `kind` that lists only stuck queues.
const STUCK_QUEUE: &str = "stuck_queue";

/// A queue is stuck when a message has waited for this long, and none has left the queue or one of its consumers.
const STUCK_MS: u64 = 60_000;

/// A destination, and whether its age still has to be read.
type Listed = (wire::DestinationStatus, bool);

impl AdminHandle {
    pub(in crate::admin) async fn own_list_destinations(
        &self,
        request: &wire::ListDestinationsRequest,
    ) -> Result<wire::ListDestinationsResponse, AdminError> {
        if !matches!(request.kind.as_str(), "" | DEAD_LETTER_QUEUE | STUCK_QUEUE) {
            kind(&request.kind)?;
        }
        let key = sort_key(&request.sort)?;
        let order = |(a, _): &Listed, (b, _): &Listed| {
            let by_name = a.name.cmp(&b.name);
            let order = key.map_or(by_name, |key| key(a).cmp(&key(b)));
            let order = if request.descending {
                order.reverse()
            } else {
                order
            };
            // A fleet's sessions would otherwise fill the first pages.
            let [a_is_session, b_is_session] = [a, b].map(|it| it.name.starts_with(SESSION_QUEUES));
            let sessions_last = a_is_session.cmp(&b_is_session);
            match key {
                None => sessions_last.then(order),
                Some(_) => order.then(sessions_last).then(by_name),
            }
        };
        let after = |last: Option<Listed>| async move {
            let wants_topics = matches!(request.kind.as_str(), "" | "topic");
            if !wants_topics && last.as_ref().is_some_and(|(it, _)| it.kind == "topic") {
                return Ok(Vec::new());
            }
            let last = last
                .map(|(last, _)| destination_cursor(&last))
                .transpose()?;
            self.listed_after(last, TURN_ENTRIES_MAX).await
        };
        let is_found = searcher(&request.search);
        let needs_ages = request.sort == "oldest_age_ms" || request.kind == STUCK_QUEUE;
        let mut page = SortedPage::new(request.offset, request.limit, order);
        let mut without_ages = Vec::new();
        let visit = |listed: Listed| {
            let one = &listed.0;
            let is_of_kind = match request.kind.as_str() {
                "" => true,
                DEAD_LETTER_QUEUE => one.is_dead_letter_queue,
                STUCK_QUEUE => one.stuck_ms >= STUCK_MS,
                kind => one.kind == kind,
            };
            match is_of_kind && is_found(&[&one.name]) {
                true if needs_ages => without_ages.push(listed),
                true => page.add(listed),
                false => {}
            }
        };
        visit_pages(after, visit).await?;
        self.read_ages(&mut without_ages, AGES_TIMEOUT).await;
        without_ages.retain(|(one, _)| request.kind != STUCK_QUEUE || one.stuck_ms > 0);
        for listed in without_ages {
            page.add(listed);
        }
        let mut page = page.finish();
        self.read_ages(&mut page.entries, AGES_TIMEOUT).await;
        Ok(wire::ListDestinationsResponse {
            destinations: page.entries.into_iter().map(|(one, _)| one).collect(),
            total: page.total,
        })
    }

    /// A page for the `Destinations` call. `Status` reads many of these, so a slow disk must not hold one up for long.
    pub(in crate::admin) async fn destinations_after(
        &self,
        last: Option<DestinationStatus>,
        limit: usize,
    ) -> Result<Vec<wire::DestinationStatus>, AdminError> {
        let mut listed = self.listed_after(last, limit).await?;
        self.read_ages(&mut listed, AGES_TIMEOUT / 20).await;
        Ok(listed.into_iter().map(|(one, _)| one).collect())
    }

    async fn listed_after(
        &self,
        last: Option<DestinationStatus>,
        limit: usize,
    ) -> Result<Vec<Listed>, AdminError> {
        let after = |last: Option<DestinationStatus>, limit| {
            self.query(move |broker| Ok(broker.destination_details_after(last.as_ref(), limit)))
        };
        let sees =
            |one: &DestinationDetails| self.caller.sees(one.status.kind.as_str(), &one.status.name);
        let found = filtered_page(
            (last, limit),
            after,
            |one: &DestinationDetails| one.status.clone(),
            sees,
        );
        let mut page: Vec<_> = found.await?.into_iter().map(listed).collect();
        self.monitor()
            .add_rates(page.iter_mut().map(|(one, _)| one));
        Ok(page)
    }

    /// Fills in the ages that only the store knows. A destination whose read fails keeps the age 0. Only then
    /// is `stuck_ms` final.
    async fn read_ages(&self, listed: &mut [Listed], timeout: Duration) {
        let mut unknown: Vec<&mut Listed> = listed.iter_mut().filter(|one| one.1).collect();
        let read = async {
            for batch in unknown.chunks_mut(AGE_READS_MAX) {
                let names = batch
                    .iter()
                    .map(|(one, _)| destination(&one.kind, &one.name));
                let names = names.collect::<Result<Vec<Destination>, _>>()?;
                let pending = self.on_master(|engine| {
                    let requests = names.into_iter().map(Request::Oldest);
                    Ok(requests.map(|one| engine.request(one)).collect::<Vec<_>>())
                });
                for (one, answer) in batch.iter_mut().zip(pending.await?) {
                    if let Ok(Ok(Response::Oldest(arrival_ms))) = answer.await {
                        (one.0.oldest_age_ms, one.1) = (age_ms(arrival_ms), false);
                    }
                }
            }
            Ok::<(), AdminError>(())
        };
        drop(tokio::time::timeout(timeout, read).await);
        for (one, _) in listed {
            let waited_ms = one.stuck_ms.min(one.oldest_age_ms);
            one.stuck_ms = if waited_ms < STUCK_MS { 0 } else { waited_ms };
        }
    }

    pub(in crate::admin) async fn own_get_destination(
        &self,
        request: &wire::DestinationRequest,
    ) -> Result<wire::DestinationDetail, AdminError> {
        let named = destination(&request.kind, &request.name)?;
        let found = self.query(move |broker| {
            Ok((
                broker.destination(&named)?,
                broker.stalls(&named)?,
                broker.effective(&named)?,
                named,
            ))
        });
        let (details, found, enforced, named) = found.await?;
        let mut one = [listed(details)];
        self.read_ages(&mut one, AGES_TIMEOUT).await;
        let [(mut status, _)] = one;
        self.monitor().add_rates([&mut status]);
        let mut stalls = stalls::problems(&status, &found);
        if !status.is_dead_letter_queue && stalls.iter().any(|it| it.code == "no_consumer") {
            stalls::mention_bridges(
                &mut stalls,
                &self.own_network(&wire::NetworkRequest {}).await?,
            );
        }
        Ok(wire::DestinationDetail {
            stalls,
            status: Some(status),
            ..effective::detail(&self.current_config(), &named, &enforced)
        })
    }

    pub(in crate::admin) async fn own_create_destination(
        &self,
        request: &wire::DestinationRequest,
    ) -> Result<wire::Affected, AdminError> {
        let named = destination(&request.kind, &request.name)?;
        self.commit(Request::Create(named)).await
    }

    pub(in crate::admin) async fn own_delete_destination(
        &self,
        request: &wire::DestinationRequest,
    ) -> Result<wire::Affected, AdminError> {
        let named = destination(&request.kind, &request.name)?;
        if named.kind == DestinationKind::Topic {
            // A subscription that has just been deleted holds its topic until its messages are in history.
            history::outline(self, &named, RECORDING_TIMEOUT).await?;
        }
        self.commit(Request::Delete(named)).await
    }

    pub(in crate::admin) async fn own_totals(
        &self,
        _request: &wire::TotalsRequest,
    ) -> Result<wire::BrokerTotals, AdminError> {
        self.query(|broker| {
            let (totals, mqtt) = (broker.totals(), broker.mqtt_totals());
            let history = broker.history_totals();
            let abandoned = broker.abandoned_durables().into_iter();
            let abandoned = abandoned.map(|it| wire::AbandonedSubscription {
                client_id: it.client_id,
                name: it.name,
                topics: it.topics,
                depth: it.depth,
            });
            Ok(wire::BrokerTotals {
                broker_id: broker.broker_id().unwrap_or_default().to_owned(),
                epoch: broker.epoch(),
                queues: totals.queues,
                topics: totals.topics,
                durables: totals.durables,
                connections: totals.connections,
                connections_opened: totals.connections_opened,
                consumers: totals.consumers,
                producers: totals.producers,
                depth: totals.depth,
                in_flight: totals.in_flight,
                enqueued: totals.enqueued,
                dequeued: totals.dequeued,
                scheduled: totals.scheduled,
                dead_letters: totals.dead_letters,
                blocked_producers: totals.blocked_producers,
                reached_limits: totals
                    .reached_limits
                    .into_iter()
                    .map(reached_limit)
                    .collect(),
                rejecting_duplicates: totals.rejecting_duplicates,
                filled_limits: totals.filled_limits.iter().map(effective::usage).collect(),
                abandoned_subscriptions: abandoned.collect(),
                memory_bytes: totals.memory_bytes,
                memory_bytes_max: totals.memory_bytes_max,
                store_bytes: totals.store_bytes,
                store_bytes_max: totals.store_bytes_max,
                temp_bytes_max: totals.temp_bytes_max,
                mqtt_sessions: mqtt.sessions,
                history_entries: history.entries,
                history_bytes: history.bytes,
                history_shortfall: history.shortfall.unwrap_or_default(),
                mqtt_subscriptions: mqtt.subscriptions,
                retained_messages: mqtt.retained_messages,
                retained_bytes: mqtt.retained_bytes,
                statistics: Some(broker.broker_statistics().into()),
            })
        })
        .await
    }
}

pub(super) fn listed(details: DestinationDetails) -> Listed {
    let [min, average, max] = details.enqueue_times_ms;
    let status = wire::DestinationStatus {
        producers: count(details.producers),
        expired: details.expired,
        oldest_age_ms: details.oldest_ms.map_or(0, age_ms),
        enqueue_time_min_ms: min,
        enqueue_time_average_ms: average,
        enqueue_time_max_ms: max,
        bytes_max: details.bytes_max,
        stuck_ms: details.standstill_ms,
        is_dead_letter_queue: details.is_dead_letter_queue,
        group_waits: details.group_waits.map(super::waiting_groups::totals),
        removed: details
            .removed
            .iter()
            .copied()
            .map(convert::removal_count)
            .collect(),
        statistics: details.statistics,
        ..convert::destination(details.status)
    };
    (status, details.oldest_ms.is_none())
}

/// At least 1 for a message, because 0 means that there is none.
fn age_ms(arrival_ms: u64) -> u64 {
    match arrival_ms {
        0 => 0,
        _ => clock::unix_ms().saturating_sub(arrival_ms).max(1),
    }
}

type SortKey = fn(&wire::DestinationStatus) -> u64;

/// `None` sorts by name.
fn sort_key(name: &str) -> Result<Option<SortKey>, AdminError> {
    Ok(Some(match name {
        "" | "name" => return Ok(None),
        "depth" => |one| one.depth,
        "consumers" => |one| one.consumers.into(),
        "producers" => |one| one.producers.into(),
        "enqueued" => |one| one.enqueued,
        "dequeued" => |one| one.dequeued,
        // The bits of non-negative floats sort as their values do.
        "enqueue_rate" => |one| one.enqueue_rate.to_bits(),
        "dequeue_rate" => |one| one.dequeue_rate.to_bits(),
        "in_flight" => |one| one.in_flight,
        "bytes" => |one| one.bytes,
        "oldest_age_ms" => |one| one.oldest_age_ms,
        other => {
            return Err(AdminError::Invalid(format!(
                "cannot sort by {other:?}: use name, depth, consumers, producers, enqueued, dequeued, enqueue_rate, dequeue_rate, in_flight, bytes or oldest_age_ms"
            )));
        }
    }))
}

fn reached_limit(reached: replicamq_core::admin::ReachedLimit) -> wire::ReachedLimit {
    wire::ReachedLimit {
        limit: reached.limit.to_owned(),
        remedy: reached.remedy.to_owned(),
        count: reached.count,
        last_ms: reached.last_ms,
    }
}
