//! Describes one copy of a message, with its timeline.

use replicamq_core::admin::{QueuedMessage, arrival_ms};
use replicamq_core::history::{Ending, Located, REPLAY_OF};
use replicamq_core::{MessageView, RemovalReason};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::store::v1::{Message, Party};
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

fn after(ending: &Ending) -> String {
    let bound = ending.deliveries_min.map_or("", |_| "at least ");
    match ending.deliveries_min.unwrap_or(ending.deliveries) {
        0 if ending.deliveries_min.is_some() => ", possibly after a delivery".to_owned(),
        0 => String::new(),
        1 => format!(", after {bound}1 delivery"),
        count => format!(", after {bound}{count} deliveries"),
    }
}

/// The send or the receipt from another broker, the end of a delay, and the last move.
fn arrival(message: &Message) -> Vec<wire::TimelineEvent> {
    let origin = message.origin.as_deref().cloned().unwrap_or_default();
    let sender = message
        .sent_by
        .as_deref()
        .map_or_else(|| "an unknown sender (history was off)".to_owned(), name);
    let broker = Some(&origin.broker).filter(|it| !it.is_empty());
    let original = MessageView::new(message).header(REPLAY_OF);
    let first = match (broker.or(message.broker_path.last()), original) {
        (Some(broker), _) => format!("Received from the broker {broker}"),
        (None, Some(original)) => format!("Sent as a replay of {original} by {sender}"),
        (None, None) => format!("Sent by {sender}"),
    };
    let is_moved = !origin.action.is_empty();
    let arrived_ms = if is_moved {
        origin.arrived_ms
    } else {
        arrival_ms(message)
    };
    let mut events = match (origin.scheduled_ms, &*origin.scheduled_id) {
        (0, _) => vec![event(arrived_ms, first)],
        (sent_ms, "") => vec![
            event(sent_ms, first),
            event(arrived_ms, "Became due".to_owned()),
        ],
        (sent_ms, id) => vec![
            event(sent_ms, first),
            event(arrived_ms, format!("Became due as a repetition of {id}")),
        ],
    };
    if !is_moved {
        return events;
    }
    let operator = name(&Party {
        user: origin.user,
        ..Party::default()
    });
    let moved = format!("{} from {} by {operator}", origin.action, origin.source);
    events.push(event(arrival_ms(message), moved));
    events
}

/// Has only the arrival in its timeline.
fn arrived(
    queued: &QueuedMessage,
    state: &str,
    locator: wire::MessageLocator,
) -> wire::MessageCopy {
    let message = &*queued.message;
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
        timeline: arrival(message),
        ..Default::default()
    }
}

pub(super) fn live(queued: &QueuedMessage, locator: wire::MessageLocator) -> wire::MessageCopy {
    let durable =
        (locator.kind == "durable").then(|| subscription(&locator.client_id, &locator.name));
    let mut copy = arrived(queued, "", locator);
    let (state, text) = match copy.message.as_ref().map_or("", |it| &it.failure_cause) {
        _ if queued.is_in_flight => ("in_flight", "In flight to a consumer".to_owned()),
        // A new master counts a delivery that may not have happened.
        "" if copy.deliveries > 0 => ("waiting", "Waiting, marked as redelivered".to_owned()),
        "" => ("waiting", "Waiting".to_owned()),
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
        operation: ending.operation,
        cause: ending.cause.clone(),
        is_count_uncertain: ending.deliveries_min.is_some(),
        deliveries_min: ending.deliveries_min.unwrap_or(ending.deliveries),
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
    let separator = if ending.failure.is_empty() { "" } else { ": " };
    format!(
        "{verb}{}{}{separator}{}",
        by.unwrap_or_default(),
        after(ending),
        ending.failure
    )
}
