//! Lists the waiting groups of an ordered queue. Their names are read from their first messages.

use futures::future::try_join_all;
use replicamq_core::MessageView;
use replicamq_core::admin::{GroupWait, GroupWaits, QueuedMessage, WaitReason};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use super::browse::Scan;
use super::destination;
use super::stalls::{counted, named};
use crate::admin::{AdminError, AdminHandle};

impl AdminHandle {
    pub(in crate::admin) async fn own_list_waiting_groups(
        &self,
        request: &wire::DestinationRequest,
    ) -> Result<wire::ListWaitingGroupsResponse, AdminError> {
        let queue = destination(&request.kind, &request.name)?;
        let (address, asked) = (queue.to_string(), queue.clone());
        let positions = self.query(move |broker| Ok(broker.waiting_heads(&asked)?));
        let reads = positions.await?.into_iter();
        let heads = try_join_all(reads.map(|position| self.message_at(&address, position))).await?;
        let heads: Vec<_> = heads.into_iter().flatten().collect();
        let found = self.query(move |broker| Ok(broker.waiting_groups(&queue, &heads)?));
        let (waits, groups) = found.await?;
        Ok(wire::ListWaitingGroupsResponse {
            groups: groups.iter().map(describe).collect(),
            totals: waits.map(totals),
        })
    }

    /// The first message of a queue at or after a position.
    async fn message_at(
        &self,
        queue: &str,
        position: u64,
    ) -> Result<Option<QueuedMessage>, AdminError> {
        let page = Scan::new(self, queue, position)?.page(1).await?;
        Ok(page.and_then(|mut messages| messages.pop()))
    }
}

pub(super) fn totals(waits: GroupWaits) -> wire::GroupWaits {
    wire::GroupWaits {
        groups: waits.groups,
        messages: waits.messages,
        longest_ms: waits.longest_ms,
    }
}

fn describe(wait: &GroupWait) -> wire::WaitingGroup {
    let group = MessageView::new(&wait.head).group_id();
    let mut described = wire::WaitingGroup {
        group: group.unwrap_or_default().to_owned(),
        message_id: wait.head.id.clone(),
        position: wait.position,
        messages_behind: wait.messages,
        waited_ms: wait.waited_ms,
        ..Default::default()
    };
    let fixed = |reason, summary: &str| (reason, summary.to_owned());
    let (reason, summary) = match &wait.reason {
        WaitReason::Retry { due_ms, failures } => {
            (described.retry_due_ms, described.failures) = (*due_ms, *failures);
            let seconds = due_ms.saturating_sub(clock::unix_ms()).div_ceil(1_000);
            let delay = humantime::format_duration(std::time::Duration::from_secs(seconds));
            let failures = counted((*failures).into(), "failure");
            (
                "retry_delay",
                format!("A retry is due in {delay}, after {failures}."),
            )
        }
        WaitReason::ParkedRetry => fixed("retry_delay", "A retry is delayed."),
        WaitReason::Unacknowledged(consumer) => {
            described.connection = Some(consumer.connection.0);
            let summary = format!("Consumer {} has not acknowledged it.", named(consumer));
            ("unacknowledged", summary)
        }
        WaitReason::OpenTransaction(connection) => {
            described.connection = Some(connection.0);
            let summary = format!("An open transaction of connection {} has it.", connection.0);
            ("open_transaction", summary)
        }
        WaitReason::Prepared => fixed("prepared_transaction", "A prepared XA transaction has it."),
        WaitReason::LastConsumer(consumer) => {
            described.connection = Some(consumer.connection.0);
            let summary = format!(
                "It waits for the group's last consumer, {}, which may still be busy.",
                named(consumer)
            );
            ("last_consumer", summary)
        }
        WaitReason::Paused => fixed("paused", "The queue is paused."),
        WaitReason::NoConsumer => fixed("no_consumer", "The queue has no consumer."),
        WaitReason::NoCredit => fixed("no_credit", "No consumer can take another message yet."),
        WaitReason::NotSelected => {
            fixed("no_selector_matches", "No consumer's selector matches it.")
        }
        WaitReason::InProgress => fixed("in_progress", "The broker is reading or committing it."),
    };
    reason.clone_into(&mut described.reason);
    described.summary = summary;
    described
}
