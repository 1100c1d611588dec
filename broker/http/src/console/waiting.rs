//! The waiting groups of an ordered queue, and the actions on a message that holds one up.

use askama::Template;
use replicamq_proto::admin::v1 as wire;

use super::link::Link;
use super::outcome::Outcome;
use super::{Context, format, messages, text};
use crate::error::HttpError;

const NAME_CHARS_MAX: usize = 200;

#[derive(Template)]
#[template(path = "parts/waiting_groups.html")]
pub(super) struct WaitingGroups<'a> {
    cx: &'a Context,
    groups: Vec<wire::WaitingGroup>,
    totals: wire::GroupWaits,
}

impl<'a> WaitingGroups<'a> {
    /// `None` if there is no group to show.
    pub(super) async fn of(
        cx: &'a Context,
        queue: &wire::DestinationStatus,
    ) -> Result<Option<Self>, HttpError> {
        if queue.group_waits.is_none_or(|it| it.groups == 0) {
            return Ok(None);
        }
        let (kind, name) = (queue.kind.clone(), queue.name.clone());
        let request = wire::DestinationRequest { kind, name };
        let found = cx.admin.list_waiting_groups(request).await?;
        let (groups, totals) = (found.groups, found.totals.unwrap_or_default());
        Ok((!groups.is_empty()).then_some(Self { cx, groups, totals }))
    }

    /// Adds a group's first message to a link.
    fn about(&self, link: &Link, group: &wire::WaitingGroup) -> Link {
        let reference = messages::reference_to(group.position, &group.message_id);
        link.with("name", self.cx.here.get("name"))
            .with("at", reference)
    }

    fn message(&self, group: &wire::WaitingGroup) -> Link {
        self.about(&Link::to("message"), group)
    }

    fn retry_now(&self, group: &wire::WaitingGroup) -> Link {
        self.about(&self.cx.action("retry-now"), group)
    }

    fn dead_letter(&self, group: &wire::WaitingGroup) -> Link {
        let link = self.about(&self.cx.action("dead-letter"), group);
        match (group.reason.as_str(), group.connection) {
            ("unacknowledged" | "open_transaction", Some(holder)) => link.with("close", holder),
            _ => link,
        }
    }
}

/// The connection that the user agrees to close, if it still holds the message.
fn holder(cx: &Context) -> Option<u64> {
    cx.here.get("close").parse().ok()
}

/// The facts and the warning for the confirmation of an action.
pub(super) async fn preview(
    cx: &Context,
) -> Result<(Vec<(&'static str, String)>, String), HttpError> {
    let Some(message) = messages::find(cx, cx.here.get("at"), 0).await? else {
        return Ok((Vec::new(), GONE.to_owned()));
    };
    let facts = vec![
        ("Group", text::shortened(&message.group_id, NAME_CHARS_MAX)),
        ("Message", text::shortened(&message.id, NAME_CHARS_MAX)),
    ];
    let warning = holder(cx).map(|id| format!(
        "Connection {id} holds this message and will be closed, which requeues its other messages. Its application may still be processing them."
    ));
    Ok((facts, warning.unwrap_or_default()))
}

const GONE: &str = "The message has already left the queue.";

pub(super) async fn act(cx: &Context) -> Result<Outcome, HttpError> {
    let (action, close_connection, report) = match cx.here.get("do") {
        "retry-now" => (
            wire::QueueAction::RetryNow,
            None,
            "Ended the delay of 1 message.",
        ),
        _ => (
            wire::QueueAction::DeadLetter,
            holder(cx),
            "Dead-lettered 1 message.",
        ),
    };
    let mut is_done = false;
    if let Some(message) = messages::find(cx, cx.here.get("at"), 0).await? {
        let request = wire::OperateRequest {
            queue: messages::address(cx),
            action: action.into(),
            message_id: message.id,
            close_connection,
            ..Default::default()
        };
        let outcome = cx.admin.operate_to_end(request.at(message.position));
        is_done = outcome.await?.done > 0;
    }
    let line = if is_done { report } else { GONE };
    Ok(Outcome::new(is_done, line.to_owned()))
}
