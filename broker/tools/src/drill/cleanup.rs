//! Removes a drill's queues, and the record that history keeps of their messages.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::Context;
use replicamq_proto::admin::v1::{
    ChangeHistoryRequest, DestinationRequest, HistoryFilter, ListHistoryRequest,
};

use crate::status::{Access, Client, call, poll};
use crate::terminal;

/// The time for the clients to disconnect, and then for each queue to be deleted.
pub(super) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the queues that remain, or whose history does, after a warning for each.
pub(super) async fn remove_queues(
    queues: Vec<String>,
    master: impl AsyncFn() -> anyhow::Result<Option<Access>>,
) -> Vec<String> {
    let mut left = Vec::new();
    for queue in queues {
        if let Err(error) = remove(&queue, &master).await {
            terminal::remark(&format!(
                "warning: {error:#}; run `replicamq queue delete {queue}` and `replicamq history erase {queue}`"
            ));
            left.push(queue);
        }
    }
    left
}

async fn remove(
    queue: &str,
    master: &impl AsyncFn() -> anyhow::Result<Option<Access>>,
) -> anyhow::Result<()> {
    // The master refuses while it still sees the drill's consumer.
    let deleted = poll(CLEANUP_TIMEOUT, RETRY_INTERVAL, async || {
        let Some(access) = master().await? else {
            return Ok(Continue(anyhow::anyhow!("there is no master")));
        };
        let request = DestinationRequest {
            kind: "queue".to_owned(),
            name: queue.to_owned(),
        };
        let deleted = call(&access, request, Client::delete_destination).await;
        Ok(deleted.map_or_else(|error| Continue(error.into()), |_| Break(access)))
    });
    let access = deleted.await.context("cannot delete a queue")?;
    let filter = Some(HistoryFilter {
        destination: queue.to_owned(),
        ..HistoryFilter::default()
    });
    let request = ListHistoryRequest {
        filter: filter.clone(),
        limit: 1,
    };
    let history = call(&access, request, Client::list_history).await;
    // The master refuses to erase a history that does not exist.
    let has_entries = history.context("cannot read a queue's history")?.total > 0;
    let mut next = has_entries.then(|| ChangeHistoryRequest {
        filter,
        ..ChangeHistoryRequest::default()
    });
    while let Some(request) = next {
        let step = call(&access, request, Client::erase_history).await;
        next = step.context("cannot erase a queue's history")?.next;
    }
    Ok(())
}
