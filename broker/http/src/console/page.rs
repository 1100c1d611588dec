//! The frame around every page, and error pages.

use askama::Template;
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use replicamq::host::Role;

use super::link::Link;
use super::outcome::Outcome;
use super::{Context, assets, text};
use crate::error::HttpError;

#[derive(Debug)]
pub(super) enum Reply {
    Page(Page),
    /// An action has ended, and this page shows its outcome.
    Done(Outcome, Link),
    Other(Response),
}

/// An entry of the navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    Overview,
    Queues,
    Topics,
    DeadLetters,
    Scheduled,
    Find,
    Send,
    Connections,
    Subscriptions,
    Mqtt,
    Transactions,
    Definitions,
    Nodes,
    Network,
}

impl Section {
    fn is_open_to(self, cx: &Context) -> bool {
        match self {
            Self::Send => cx.can_operate(),
            Self::Transactions | Self::Definitions | Self::Nodes | Self::Network => !cx.is_team(),
            _ => true,
        }
    }
}

/// Each section with its page, which also names its icon, and its label.
const SECTIONS: [(Section, &str, &str); 14] = [
    (Section::Overview, "", "Overview"),
    (Section::Queues, "queues", "Queues"),
    (Section::Topics, "topics", "Topics"),
    (Section::DeadLetters, "dead-letters", "Dead letters"),
    (Section::Scheduled, "scheduled", "Scheduled"),
    (Section::Find, "find", "Find a message"),
    (Section::Send, "send", "Send"),
    (Section::Connections, "connections", "Connections"),
    (Section::Subscriptions, "subscriptions", "Subscriptions"),
    (Section::Mqtt, "mqtt", "MQTT"),
    (Section::Transactions, "transactions", "Transactions"),
    (Section::Definitions, "definitions", "Definitions"),
    (Section::Nodes, "nodes", "Nodes"),
    (Section::Network, "network", "Network"),
];

#[derive(Debug, Clone)]
pub(super) struct Page {
    pub(super) status: StatusCode,
    pub(super) outcome: Option<Outcome>,
    /// Shown in the banner while the broker has no master.
    pub(super) alert: String,
    /// The names and URLs of the other nodes, which the banner offers when this one stops.
    pub(super) peers: Vec<(String, String)>,
    section: Option<Section>,
    title: String,
    /// The script reloads the content periodically.
    is_live: bool,
    pub(super) content: String,
}

#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    cx: &'a Context,
    page: &'a Page,
    navigation: Vec<Entry>,
    role: &'static str,
}

struct Entry {
    page: &'static str,
    label: &'static str,
    is_current: bool,
}

#[derive(Template)]
#[template(path = "error.html")]
struct ErrorPage<'a> {
    title: &'a str,
    message: &'a str,
    is_retried: bool,
    back: Link,
}

impl Page {
    pub(super) fn new(section: Option<Section>, title: &str, content: &dyn ToString) -> Self {
        Self {
            status: StatusCode::OK,
            outcome: None,
            alert: String::new(),
            peers: Vec::new(),
            section,
            title: title.to_owned(),
            is_live: false,
            content: content.to_string(),
        }
    }

    pub(super) fn live(section: Section, title: &str, content: &dyn ToString) -> Self {
        Self {
            is_live: true,
            ..Self::new(Some(section), title, content)
        }
    }

    pub(super) fn error(cx: &Context, error: &HttpError, may_retry: bool) -> Self {
        let title = match error.status {
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::FORBIDDEN => "Not permitted",
            StatusCode::SERVICE_UNAVAILABLE => "The broker is not available",
            StatusCode::CONFLICT if may_retry && cx.admin.is_passive_site() => {
                "Not available at this site"
            }
            _ => "The request failed",
        };
        let is_retried = may_retry && error.status == StatusCode::SERVICE_UNAVAILABLE;
        let back = match cx.here.page() {
            "definition" | "definitions-history" => Link::to("definitions"),
            "queue" | "messages" => Link::to("queues"),
            "topic" => Link::to("topics"),
            "message" | "body" => super::messages::list_link(cx),
            "subscription" => Link::to("subscriptions"),
            _ => Link::local(cx.here.get("back")),
        };
        let content = ErrorPage {
            title,
            message: &text::sentence(&error.message),
            is_retried,
            back,
        };
        let section = SECTIONS.iter().find(|(_, page, _)| *page == cx.here.page());
        Self {
            status: error.status,
            is_live: is_retried,
            ..Self::new(section.map(|(section, ..)| *section), title, &content)
        }
    }

    pub(super) fn render(&self, cx: &Context) -> Response {
        let sections = SECTIONS.into_iter();
        let sections = sections.filter(|(one, ..)| one.is_open_to(cx));
        let navigation = sections.map(|(section, page, label)| Entry {
            page,
            label,
            is_current: Some(section) == self.section,
        });
        let layout = Layout {
            cx,
            page: self,
            navigation: navigation.collect(),
            role: cx.admin.caller().role.map_or("", Role::name),
        };
        (self.status, Html(layout.to_string())).into_response()
    }
}
