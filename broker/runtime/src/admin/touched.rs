//! The destinations that an administrative request reads or changes, as far as the request itself shows them.

use std::fmt;

use replicamq_core::{Address, ConnectionId};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::archive::v1::{Target, TargetKind};

/// A destination, or an object whose destinations the broker can look up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Touched {
    /// The request does not bound them, so a team's operator may not make it.
    Any,
    /// The call itself skips those that the caller may not see, as a list or a search does.
    Filtered,
    /// An address such as `/queue/orders` or `/temp-topic/reply`.
    Destination(String),
    Durable {
        client_id: String,
        name: String,
    },
    Connection(ConnectionId),
    /// By its client id.
    MqttSession(String),
    /// By its id.
    ScheduledJob(String),
    /// By its position, which is unique among all destinations.
    HistoryEntry(String),
}

/// The object of an audit line.
impl fmt::Display for Touched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any | Self::Filtered => f.write_str("all"),
            Self::Connection(id) => write!(f, "{}", id.0),
            Self::Durable { client_id, name } => write!(f, "{client_id}:{name}"),
            Self::Destination(name)
            | Self::MqttSession(name)
            | Self::ScheduledJob(name)
            | Self::HistoryEntry(name) => f.write_str(name),
        }
    }
}

pub(super) fn none() -> Vec<Touched> {
    Vec::new()
}

pub(super) fn any() -> Vec<Touched> {
    vec![Touched::Any]
}

pub(super) fn filtered() -> Vec<Touched> {
    vec![Touched::Filtered]
}

pub(super) fn named(kind: &str, name: &str) -> Vec<Touched> {
    vec![Touched::Destination(format!("/{kind}/{name}"))]
}

/// For a filter, in which an empty name selects every destination.
pub(super) fn named_or(every: Vec<Touched>, kind: &str, name: &str) -> Vec<Touched> {
    if name.is_empty() {
        every
    } else {
        named(kind, name)
    }
}

/// For the name of a queue, or an address in any of its forms. A list may reach any destination.
pub(super) fn address(text: &str) -> Vec<Touched> {
    if let Some(name) = text.strip_prefix("temp-queue://") {
        return named("temp-queue", name);
    }
    match Address::parse_all(text, usize::MAX).as_deref() {
        Ok([one]) if !text.contains(',') => named(one.kind.as_str(), one.name),
        _ => any(),
    }
}

pub(super) fn connection(id: u64) -> Vec<Touched> {
    vec![Touched::Connection(ConnectionId(id))]
}

pub(super) fn durable(client_id: &str, name: &str) -> Vec<Touched> {
    let (client_id, name) = (client_id.to_owned(), name.to_owned());
    vec![Touched::Durable { client_id, name }]
}

pub(super) fn session(client_id: &str) -> Vec<Touched> {
    vec![Touched::MqttSession(client_id.to_owned())]
}

pub(super) fn job(id: &str) -> Vec<Touched> {
    vec![Touched::ScheduledJob(id.to_owned())]
}

pub(super) fn operated(request: &wire::OperateRequest) -> Vec<Touched> {
    let targets = match request.action() {
        wire::QueueAction::DeleteDurable => return durable(&request.client_id, &request.queue),
        wire::QueueAction::Move | wire::QueueAction::Copy => address(&request.to),
        // Each message names its own origin.
        wire::QueueAction::Retry => filtered(),
        // The policy chooses the dead-letter queue, as it does for a consumer's rejection.
        wire::QueueAction::DeadLetter => request.close_connection.map_or_else(none, connection),
        wire::QueueAction::Unspecified => any(),
        wire::QueueAction::DeleteMessages
        | wire::QueueAction::RetryNow
        | wire::QueueAction::Pause
        | wire::QueueAction::Resume
        | wire::QueueAction::Delete => none(),
    };
    [address(&request.queue), targets].concat()
}

pub(super) fn located(message: &wire::MessageLocator) -> Vec<Touched> {
    match message.kind.as_str() {
        "queue" => address(&message.name),
        "durable" => durable(&message.client_id, &message.name),
        "scheduled" => job(&message.name),
        // The broker ignores the name of such a locator.
        "history" => vec![Touched::HistoryEntry(message.position.clone())],
        _ => any(),
    }
}

/// The name of a topic that may be given as an address.
pub(super) fn topic_name(text: &str) -> &str {
    let prefixes = ["/topic/", "topic://"].into_iter();
    let mut names = prefixes.filter_map(|prefix| text.strip_prefix(prefix));
    names.next().unwrap_or(text)
}

pub(super) fn browsed_topic(request: &wire::BrowseTopicRequest) -> Vec<Touched> {
    let name = request.page.as_ref().map_or("", |page| &page.queue);
    match &request.client_id {
        Some(client_id) => durable(client_id, name),
        None => named("topic", name),
    }
}

pub(super) fn statistics(request: &wire::ResetStatisticsRequest) -> Vec<Touched> {
    match request.kind.as_str() {
        "broker" | "consumer" => any(),
        "durable" => durable(&request.client_id, &request.name),
        kind => named(kind, &request.name),
    }
}

/// `to` is the target of a replay, or empty.
pub(super) fn history(filter: Option<&wire::HistoryFilter>, to: &str) -> Vec<Touched> {
    let source = filter.map_or_else(any, |filter| address(&filter.destination));
    let target = if to.is_empty() { none() } else { address(to) };
    [source, target].concat()
}

pub(super) fn restorable(request: &wire::RestorableRequest) -> Vec<Touched> {
    match (request.operation, request.is_durable) {
        (0, true) => durable(&request.client_id, &request.name),
        (0, false) => address(&request.name),
        _ => filtered(),
    }
}

/// An import may create a subscription with its topics, and an imported job may have any destination.
pub(super) fn archived(target: Option<&Target>) -> Vec<Touched> {
    match target {
        Some(queue) if queue.kind() == TargetKind::Queue => named("queue", &queue.name),
        _ => any(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(touched: &[Touched]) -> Vec<String> {
        touched.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_operation_touches_its_source_and_every_possible_target() {
        use wire::QueueAction::{Copy, DeleteDurable, DeleteMessages, Move, Retry};
        for (action, queue, to, expected) in [
            (DeleteMessages, "a", "b", &["/queue/a"][..]),
            (Move, "queue://a", "topic://b", &["/queue/a", "/topic/b"]),
            (Copy, "temp-queue://a", "b", &["/temp-queue/a", "/queue/b"]),
            (Copy, "a", "b,c", &["/queue/a", "all"]),
            (Retry, "/queue/a", "", &["/queue/a", "all"]),
            (DeleteDurable, "a", "", &["shop:a"]),
        ] {
            let request = wire::OperateRequest {
                action: action.into(),
                queue: queue.to_owned(),
                to: to.to_owned(),
                client_id: "shop".to_owned(),
                ..Default::default()
            };
            assert_eq!(listed(&operated(&request)), expected, "{action:?}");
        }
    }

    #[test]
    fn a_replay_touches_its_target_and_a_history_locator_cannot_claim_a_destination() {
        let filter = wire::HistoryFilter {
            destination: "/topic/a".to_owned(),
            ..Default::default()
        };
        assert_eq!(
            listed(&history(Some(&filter), "b")),
            ["/topic/a", "/queue/b"]
        );
        let locator = wire::MessageLocator {
            kind: "history".to_owned(),
            name: "/queue/mine".to_owned(),
            position: "7".to_owned(),
            ..Default::default()
        };
        assert_eq!(located(&locator), [Touched::HistoryEntry("7".to_owned())]);
    }
}
