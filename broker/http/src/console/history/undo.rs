//! Says before and after a purge or a deletion how much of it history can restore.

use std::time::Duration;

use replicamq_proto::admin::v1::RestorableRequest;
use replicamq_transport::clock;

use crate::console::link::Link;
use crate::console::outcome::Outcome;
use crate::console::{Context, format, messages, prompt};

/// How long the answer waits for the messages of a deleted queue to reach history.
const RECORDING_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a confirmation says about a deletion whose messages history keeps.
pub(in crate::console) enum Prediction {
    Complete(String),
    Warning(String),
}

/// `messages` is the size of a selection, if it is known.
pub(in crate::console) async fn predict(cx: &Context, messages: Option<u64>) -> Option<Prediction> {
    let (is_durable, name) = match cx.here.get("do") {
        "purge-durable" | "delete-durable" => (true, cx.here.get("name").to_owned()),
        "purge" | "delete" | "delete-destination" if prompt::kind(cx) == "queue" => {
            (false, messages::address(cx))
        }
        _ => return None,
    };
    let request = RestorableRequest {
        name,
        is_durable,
        client_id: cx.here.get("client_id").to_owned(),
        messages,
        operation: 0,
    };
    let plan = cx.admin.restorable(request).await.ok();
    let plan = plan.filter(|it| it.retention_ms > 0 && !it.promise.is_empty())?;
    Some(if plan.restorable < plan.messages {
        Prediction::Warning(plan.promise)
    } else {
        Prediction::Complete(plan.promise)
    })
}

/// Adds the link that undoes `operation`, and says if history has fewer than the `deleted` messages.
pub(in crate::console) async fn offer(
    cx: &Context,
    mut outcome: Outcome,
    operation: u64,
    deleted: u64,
) -> Outcome {
    let request = RestorableRequest {
        operation,
        ..Default::default()
    };
    let deadline = clock::now() + RECORDING_TIME;
    let found = loop {
        match cx.admin.restorable(request.clone()).await {
            Ok(found) if !found.is_incomplete || clock::now() >= deadline => break found,
            Ok(_) => tokio::time::sleep(POLL_INTERVAL).await,
            // Without a master it is unknown what history has, and the link shows that later.
            Err(_) => {
                let queue =
                    (!cx.here.get("do").ends_with("durable")).then(|| messages::address(cx));
                outcome.undo = Some(link(queue.as_slice(), operation).to_string());
                return outcome;
            }
        }
    };
    if found.destinations.is_empty() {
        return outcome;
    }
    if found.restorable < deleted && !found.is_incomplete {
        let kept = format::count(found.restorable);
        outcome = outcome.cut_short(&format!("History has only {kept} of them."));
    }
    outcome.undo = Some(link(&found.destinations, operation).to_string());
    outcome
}

/// The replay of an operation, or the list of all histories unless its entries are in exactly one.
fn link(destinations: &[String], operation: u64) -> Link {
    let [destination] = destinations else {
        return Link::to("history");
    };
    let link = Link::named("history-change", destination).with("do", "replay");
    let back = Link::address(destination).unwrap_or_default();
    link.with("operation", operation).with("back", back)
}
