//! Leads the links of ActiveMQ's console to the corresponding pages. Its actions lead to a confirmation.

use axum::response::Response;
use replicamq_proto::admin::v1 as wire;

use super::link::Link;
use super::{Context, messages};
use crate::error::HttpError;

pub(super) async fn redirect(cx: &Context) -> Result<Response, HttpError> {
    let get = |key| cx.here.get(key);
    let name = get("JMSDestination");
    let is_topic = get("JMSDestinationType").eq_ignore_ascii_case("topic");
    let kind = if is_topic { "topic" } else { "queue" };
    let about = |link: Link| link.with("kind", kind).with("name", name);
    let action = |action| about(Link::action(action)).with("back", Link::named(kind, name));
    let on_message = |verb| action(verb).with("selector", by_id(get("messageId")));
    let on_durable = |verb| {
        let link = Link::action(verb).with("client_id", get("JMSClientID"));
        let link = link.with("name", get("subscriberName"));
        link.with("back", Link::to("subscriptions"))
    };
    // Servlet containers append the session id to the path.
    let page = cx.here.page().split(';').next().unwrap_or_default();
    let link = match page {
        "index.jsp" | "index.html" => Link::to(""),
        "queues.jsp" | "queueGraph.jsp" => Link::to("queues").with("search", get("QueueFilter")),
        "topics.jsp" => Link::to("topics"),
        "subscribers.jsp" => Link::to("subscriptions"),
        "connections.jsp" | "connection.jsp" => Link::to("connections"),
        "network.jsp" => Link::to("network"),
        "scheduled.jsp" => Link::to("scheduled"),
        "send.jsp" | "sendMessage.action" => about(Link::to("send")),
        "browse.jsp" | "message.jsp" | "queueConsumers.jsp" if name.is_empty() => {
            Link::to("queues")
        }
        "browse.jsp" => Link::named("messages", name),
        "message.jsp" => message(cx, name, get("id")).await,
        "queueConsumers.jsp" | "queueProducers.jsp" | "graph.jsp" => Link::named("queue", name),
        "topicSubscribers.jsp" | "topicProducers.jsp" => Link::named("topic", name),
        "createDestination.action" => action("create").with("back", ""),
        "deleteDestination.action" => action("delete-destination"),
        "purgeDestination.action" => action("purge"),
        "pauseDestination.action" => action("pause"),
        "resumeDestination.action" => action("resume"),
        "deleteMessage.action" => on_message("delete"),
        "retryMessage.action" => on_message("retry"),
        "moveMessage.action" => on_message("move").with("to", get("destination")),
        "copyMessage.action" => on_message("copy").with("to", get("destination")),
        "createSubscriber.action" => on_durable("create-durable").with("topic", name),
        "deleteSubscriber.action" => on_durable("delete-durable"),
        "deleteJob.action" => {
            let link = Link::action("delete-job").with("id", get("jobId"));
            link.with("back", Link::to("scheduled"))
        }
        _ => return Err(HttpError::not_found("the console has no such page")),
    };
    Ok(link.redirect())
}

/// The message's page if it is near the head of its queue, and otherwise a search for it.
async fn message(cx: &Context, queue: &str, id: &str) -> Link {
    let request = wire::BrowseRequest {
        queue: format!("/queue/{queue}"),
        selector: by_id(id),
        limit: 1,
        ..Default::default()
    };
    let found = cx.admin.browse(request).await.unwrap_or_default();
    match found.messages.first() {
        Some(message) => Link::named("message", queue).with("at", messages::reference(message)),
        None => Link::named("messages", queue).with("selector", by_id(id)),
    }
}

pub(super) fn by_id(id: &str) -> String {
    format!("JMSMessageID = '{}'", id.replace('\'', "''"))
}
