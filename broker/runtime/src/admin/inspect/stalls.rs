//! Puts the reasons why a destination is not moving into words, each with a remedy.

use replicamq_core::admin::{ConsumerStatus, Stall};
use replicamq_core::mqtt::SESSION_QUEUES;
use replicamq_proto::admin::v1 as wire;

/// A message that has been in flight for longer suggests a consumer that does not acknowledge.
const UNACKNOWLEDGED_MS: u64 = 60_000;

const SELECTOR_SHOWN_BYTES_MAX: usize = 200;

const UNBLOCK: &str = "Check that the consumer acknowledges or commits its messages. If it is stuck, close its connection, which requeues them.";

pub(super) fn problems(status: &wire::DestinationStatus, stalls: &[Stall]) -> Vec<wire::Problem> {
    let mut problems: Vec<_> = stalls.iter().map(|one| describe(status, one)).collect();
    let is_old = status.oldest_age_ms >= UNACKNOWLEDGED_MS;
    if problems.is_empty() && is_old && status.in_flight > 0 && status.in_flight >= status.depth {
        let summary = format!(
            "Consumers have received {} without acknowledging, and the oldest arrived {} s ago.",
            counted(status.in_flight, "message"),
            status.oldest_age_ms / 1000
        );
        problems.push(problem("unacknowledged", "info", summary, UNBLOCK));
    }
    problems
}

/// Points a queue without consumers to the bridges that are down, behind which its consumers may be.
pub(super) fn mention_bridges(problems: &mut [wire::Problem], network: &wire::NetworkStatus) {
    let is_down = network.addresses.iter().any(|it| it.state == "failed")
        || network
            .peers
            .iter()
            .any(|it| !it.is_connected && it.lost_ms == 0);
    for problem in problems
        .iter_mut()
        .filter(|it| is_down && it.code == "no_consumer")
    {
        problem.remedy.insert_str(0, "A bridge is down. If this queue's consumers are on another broker, see `replicamq network list`. Otherwise: ");
    }
}

fn problem(code: &str, severity: &str, summary: String, remedy: &str) -> wire::Problem {
    wire::Problem {
        code: code.to_owned(),
        severity: severity.to_owned(),
        summary,
        remedy: remedy.to_owned(),
    }
}

#[expect(clippy::too_many_lines, reason = "one table of texts")]
fn describe(status: &wire::DestinationStatus, stall: &Stall) -> wire::Problem {
    let messages = |count: usize| counted(count as u64, "message");
    let (is_queue, is_ordered) = (status.kind == "queue", status.group_waits.is_some());
    let (code, severity, summary, remedy) = match stall {
        Stall::Paused => (
            "paused",
            "warning",
            "The queue is paused, so its consumers receive nothing.".to_owned(),
            "Resume the queue.",
        ),
        Stall::NoConsumer { messages } if status.name.starts_with(SESSION_QUEUES) => (
            "no_consumer",
            "info",
            format!(
                "The MQTT client of this session is offline, with {}.",
                counted(*messages, "waiting message")
            ),
            "It receives them when it reconnects. If it will not, delete the session.",
        ),
        Stall::NoConsumer { messages } => (
            "no_consumer",
            if status.is_dead_letter_queue {
                "info"
            } else {
                "warning"
            },
            format!(
                "There is no consumer for {}.",
                counted(*messages, "waiting message")
            ),
            if status.is_dead_letter_queue {
                "Fix the cause of these dead letters and retry them, or delete them."
            } else {
                "Start a consumer, or check that it uses exactly this name and may read the queue."
            },
        ),
        Stall::BridgeLost { broker, messages } => (
            "bridge_lost",
            "warning",
            format!(
                "The bridge to broker {broker:?}, whose consumers read this queue, is down, so there is no consumer for {}.",
                counted(*messages, "waiting message")
            ),
            "Check that broker and the connection to it. See `replicamq network list`.",
        ),
        Stall::AwaitingConsumers => (
            "awaiting_consumers",
            "info",
            "The policy delays the first delivery until more consumers have subscribed.".to_owned(),
            "Start more consumers, or lower consumers_before_dispatch or time_before_dispatch in the policy.",
        ),
        Stall::PrefetchFull {
            consumer,
            consumers,
        } => (
            "prefetch_full",
            "warning",
            match consumers {
                1 => format!("Consumer {} {}.", named(consumer), full(consumer)),
                _ => format!(
                    "All {consumers} consumers that could take a message are at their prefetch limit. For example, {} {}.",
                    named(consumer),
                    full(consumer)
                ),
            },
            "Check that the consumers acknowledge or commit their messages. Add consumers if they are slow, or close the connection of one that is stuck.",
        ),
        Stall::OutstandingLimit { consumer } => (
            "outstanding_limit",
            "warning",
            format!(
                "Consumer {} receives nothing more, because unacknowledged messages have reached the broker's memory limit.",
                named(consumer)
            ),
            "Acknowledge messages sooner, or lower the prefetch of consumers that receive large messages.",
        ),
        Stall::Unacknowledged {
            consumer,
            stalled_ms,
        } => (
            "unacknowledged",
            if *stalled_ms >= UNACKNOWLEDGED_MS {
                "warning"
            } else {
                "info"
            },
            format!(
                "Consumer {} holds {}, and has acknowledged none for {} s.",
                named(consumer),
                messages(consumer.in_flight),
                stalled_ms / 1000
            ),
            if is_ordered {
                "Its groups wait for it. If it waits to fill a batch, make it acknowledge each message or limit the time of a batch. If it is stuck, close its connection, which requeues the messages."
            } else {
                "If the consumer is stuck or abandoned, close its connection, which requeues the messages. A policy with abort_slow_consumer_after and abort_slow_consumer_when = \"stalled\" closes such consumers automatically."
            },
        ),
        Stall::NoSelectorMatches { consumer, messages } => (
            "no_selector_matches",
            "warning",
            format!(
                "No consumer's selector matches the {}. Consumer {} selects: {}",
                counted(*messages, "waiting message"),
                named(consumer),
                selector(consumer)
            ),
            "Compare the selectors with the properties of the messages. Start a consumer that selects them, or move or delete them.",
        ),
        Stall::Exclusive { consumer, is_full } => (
            "exclusive_consumer",
            "warning",
            format!(
                "Only the exclusive consumer {} may receive messages, and it {}",
                named(consumer),
                if *is_full {
                    format!("{}.", full(consumer))
                } else {
                    format!("selects none of those that wait: {}", selector(consumer))
                }
            ),
            "Check the exclusive consumer. If you close its connection, another consumer takes over.",
        ),
        Stall::GroupHeld {
            consumer,
            messages: count,
        } => (
            "group_held",
            "warning",
            format!(
                "Consumer {} owns the message groups of {}, and {}.",
                named(consumer),
                counted(*count as u64, "waiting message"),
                full(consumer)
            ),
            if is_queue {
                "A group stays with its first consumer, even while others are idle. To share the groups among all consumers and keep their order, set group_dispatch = \"ordered\" in the policy."
            } else {
                "A group stays with its first consumer, even while others are idle. Check that the consumer acknowledges its messages."
            },
        ),
        Stall::RedeliveryDelay { messages: count } => (
            "redelivery_delay",
            "info",
            format!(
                "The redelivery delay holds back {} that a consumer rejected.",
                messages(*count)
            ),
            match (is_queue, is_ordered) {
                (true, true) => {
                    "Find out why the consumer fails. Later messages of the same group wait. `replicamq queue retry --now` ends a delay, and `replicamq queue move --dead-letter` lets the group continue without the message."
                }
                (true, false) => {
                    "Find out why the consumer fails. `replicamq queue retry --now` ends a delay. Later messages overtake a delayed one; if message groups must keep their order, set group_dispatch = \"ordered\" in the policy."
                }
                (false, _) => {
                    "Find out why the consumer fails. The policy's redelivery_delay sets the time between attempts."
                }
            },
        ),
        Stall::OrderLimit { messages_max } => (
            "order_limit",
            "warning",
            format!(
                "The queue has reached the limit of {} that wait in ordered groups, so no later message is delivered, whatever its group.",
                messages(*messages_max)
            ),
            "Let the waiting groups continue: fix their consumers, or retry or dead-letter their first messages.",
        ),
        Stall::AvoidableRepeats { messages } => (
            "avoidable_repeats",
            "info",
            format!(
                "Batches of mixed priorities caused {} of messages that JMS consumers had probably acknowledged.",
                counted(*messages, "repeat")
            ),
            "If no consumer sets messagePrioritySupported, set trust_delivery_order = true in the policy.",
        ),
        Stall::CrashingMessage { id, crashes } => (
            "crashing_message",
            "warning",
            format!(
                "Consumers lost their connection {crashes} times with the message {id:?}, so it is delivered alone."
            ),
            "Check the consumers' logs. If that message is the cause, move or delete it, or lower the policy consumer_crashes_max.",
        ),
        Stall::Prepared { messages: count } => (
            "prepared_transaction",
            "warning",
            format!("Prepared XA transactions hold {}.", messages(*count)),
            "Let the transaction manager recover them, or commit or roll them back with `replicamq transactions`.",
        ),
        Stall::Bridge {
            broker,
            messages: count,
            refusal,
        } => (
            "bridge_stalled",
            "warning",
            format!(
                "Broker {broker:?} has {} assigned to it, and {}.",
                messages(*count),
                (refusal.as_ref()).map_or("is disconnected".to_owned(), |it| format!(
                    "refuses them: {it}"
                ))
            ),
            "They do not count in the depth, and a purge leaves them. See `replicamq network list`.",
        ),
        Stall::ProducersBlocked {
            connections,
            reason,
        } => (
            "producers_blocked",
            "critical",
            format!(
                "{} cannot send: {reason}.",
                counted(*connections as u64, "connection")
            ),
            "Consume or purge messages, or raise the limit.",
        ),
        Stall::SlowSubscriber { consumer, dropped } => (
            "slow_subscriber",
            if *dropped > 0 { "warning" } else { "info" },
            format!(
                "Subscriber {} is behind by {} and has lost {dropped}.",
                named(consumer),
                counted(consumer.pending, "message")
            ),
            "Speed up the subscriber, set slow_subscriber = \"block\" without a pending limit in the policy, or use a durable subscription.",
        ),
        Stall::InactiveDurable {
            client_id,
            name,
            messages,
        } => (
            "inactive_durable",
            "warning",
            format!(
                "Durable subscription {name:?} of client id {client_id:?} has no consumer, and keeps {}.",
                counted(*messages, "message")
            ),
            "Start its consumer, or delete the subscription if it is no longer needed.",
        ),
    };
    problem(code, severity, summary, remedy)
}

pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub(super) fn named(consumer: &ConsumerStatus) -> String {
    let details = [
        Some(format!("connection {}", consumer.connection.0)),
        consumer
            .client_id
            .as_ref()
            .map(|id| format!("client id {id:?}")),
        consumer
            .peer
            .address
            .map(|address| format!("from {address}")),
    ];
    let details: Vec<String> = details.into_iter().flatten().collect();
    format!("{} ({})", consumer.id, details.join(", "))
}

fn full(consumer: &ConsumerStatus) -> String {
    match consumer.prefetch {
        0 => "has a prefetch of 0 and is not asking for a message".to_owned(),
        prefetch => format!(
            "has {} with a prefetch of {prefetch}",
            counted(consumer.in_flight as u64, "unacknowledged message")
        ),
    }
}

fn selector(consumer: &ConsumerStatus) -> &str {
    let text = &consumer.selector;
    &text[..text.floor_char_boundary(SELECTOR_SHOWN_BYTES_MAX)]
}
