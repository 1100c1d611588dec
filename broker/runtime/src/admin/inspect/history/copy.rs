//! Describes one copy of a message, with its timeline.

use replicamq_core::admin::{QueuedMessage, arrival_ms};
use replicamq_core::history::{Ending, Located, REPLAY_OF};
use replicamq_core::{MessageView, RemovalReason};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::store::v1::Party;
use replicamq_protocols::local::Preview;

use crate::admin::inspect::browse::{body, canonical, detail};

pub(in crate::admin) fn queued(found: &Located) -> QueuedMessage {
    QueuedMessage {
        position: found.position,
        message: found.entry.message.clone().into(),
        bytes: 0,
        redeliveries: found.entry.ending.deliveries.saturating_sub(1),
        is_in_flight: false,
    }
}

pub(super) fn subscription(client_id: &str, name: &str) -> String {
    if client_id.is_empty() {
        name.to_owned()
    } else {
        format!("{client_id}:{name}")
    }
}

fn event(time_ms: u64, text: String) -> wire::TimelineEvent {
    wire::TimelineEvent { time_ms, text }
}

fn party(own: &Party) -> wire::Party {
    let Party {
        user,
        client_id,
        address,
    } = own.clone();
    wire::Party {
        user,
        client_id,
        address,
    }
}

fn name(party: &Party) -> String {
    let user = if party.user.is_empty() {
        "an anonymous user"
    } else {
        &party.user
    };
    let parts = [
        ("", user),
        (", client ", &party.client_id),
        (", at ", &party.address),
    ];
    parts
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .flat_map(<[_; 2]>::from)
        .collect()
}

fn after(deliveries: u32) -> String {
    match deliveries {
        0 => String::new(),
        1 => ", after 1 delivery".to_owned(),
        _ => format!(", after {deliveries} deliveries"),
    }
}

/// Has only the arrival in its timeline.
fn arrived(
    queued: &QueuedMessage,
    state: &str,
    locator: wire::MessageLocator,
) -> wire::MessageCopy {
    let message = &*queued.message;
    let sender = message
        .sent_by
        .as_deref()
        .map_or_else(|| "an unknown sender (history was off)".to_owned(), name);
    let arrival = match MessageView::new(message).header(REPLAY_OF) {
        Some(original) => format!("Sent as a replay of {original} by {sender}"),
        None => format!("Sent by {sender}"),
    };
    wire::MessageCopy {
        state: state.to_owned(),
        destination: canonical(&message.destination),
        locator: Some(wire::MessageLocator {
            id: message.id.clone(),
            ..locator
        }),
        message: Some(detail(queued, body(Preview::of(message, &message.body, 0)))),
        sender: message.sent_by.as_deref().map(party),
        deliveries: queued.redeliveries + u32::from(queued.is_in_flight),
        has_body: true,
        timeline: vec![event(arrival_ms(message), arrival)],
        ..Default::default()
    }
}

pub(super) fn live(queued: &QueuedMessage, locator: wire::MessageLocator) -> wire::MessageCopy {
    let durable =
        (locator.kind == "durable").then(|| subscription(&locator.client_id, &locator.name));
    let mut copy = arrived(queued, "", locator);
    let (state, text) = match copy.message.as_ref().map_or("", |it| &it.failure_cause) {
        _ if queued.is_in_flight => ("in_flight", "In flight to a consumer".to_owned()),
        "" => ("waiting", format!("Waiting{}", after(copy.deliveries))),
        cause => ("dead_letter", format!("Waiting as a dead letter: {cause}")),
    };
    state.clone_into(&mut copy.state);
    copy.subscription = durable.unwrap_or_default();
    copy.timeline.push(event(0, text));
    copy
}

pub(super) fn scheduled(
    queued: &QueuedMessage,
    locator: wire::MessageLocator,
    due_ms: u64,
) -> wire::MessageCopy {
    let mut copy = arrived(queued, "scheduled", locator);
    copy.timeline
        .push(event(due_ms, "Scheduled for delivery".to_owned()));
    copy
}

pub(super) fn finished(found: &Located) -> wire::MessageCopy {
    let ending = &found.entry.ending;
    let locator = wire::MessageLocator {
        kind: "history".to_owned(),
        name: found.destination.clone(),
        position: found.position.to_string(),
        ..Default::default()
    };
    let mut copy = wire::MessageCopy {
        destination: found.destination.clone(),
        subscription: subscription(&ending.client_id, &ending.subscription),
        deliveries: ending.deliveries,
        outcome: ending.outcome.clone(),
        ended_ms: ending.time_ms,
        ended_by: ending.by.as_ref().map(party),
        to: ending.to.clone(),
        has_body: ending.has_body,
        ..arrived(&queued(found), "finished", locator)
    };
    copy.timeline.push(event(ending.time_ms, describe(ending)));
    if let Some(replayed) = &ending.replayed {
        copy.replayed_as.clone_from(&replayed.id);
        copy.timeline.push(event(
            replayed.time_ms,
            format!("Replayed as {}", replayed.id),
        ));
    }
    copy
}

fn describe(ending: &Ending) -> String {
    let to = &ending.to;
    let verb = match RemovalReason::ALL
        .iter()
        .find(|it| it.name() == ending.outcome)
    {
        Some(RemovalReason::Acknowledged) => "Acknowledged",
        Some(RemovalReason::Expired) => "Expired",
        Some(RemovalReason::Rejected) => "Rejected",
        Some(RemovalReason::Purged) => "Purged",
        Some(RemovalReason::QueueDeleted) => "Deleted with its queue",
        Some(RemovalReason::DurableDeleted) => "Deleted with its subscription",
        Some(RemovalReason::Moved) => &format!("Moved to {to}"),
        Some(RemovalReason::DeadLettered) => &format!("Dead-lettered to {to}"),
        Some(RemovalReason::Forwarded) => &format!("Forwarded to the broker {to}"),
        other => &format!(
            "Discarded: {}",
            other.map_or(&*ending.outcome, |it| it.text())
        ),
    };
    let by = ending.by.as_ref().map(|it| format!(" by {}", name(it)));
    format!(
        "{verb}{}{}",
        by.unwrap_or_default(),
        after(ending.deliveries)
    )
}
