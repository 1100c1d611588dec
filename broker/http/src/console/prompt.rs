//! The confirmation of an action. It is a page of its own, which the script shows as a dialog.

use askama::Template;
use replicamq::host::Role;
use replicamq_proto::admin::v1 as wire;

use super::bulk::{self, Progress};
use super::confirmed::{self, Confirmed};
use super::history::undo::{self, Prediction};
use super::link::{Link, Params};
use super::page::Page;
use super::{Context, backlog, format, mqtt, network, text, waiting};
use crate::error::HttpError;

#[derive(Debug)]
pub(super) struct Action {
    /// The value of the parameter `do`.
    pub(super) name: &'static str,
    role: Role,
    /// The heading and the label of the button.
    title: &'static str,
    is_destructive: bool,
    explanation: &'static str,
    fields: &'static [Field],
}

/// A text field: its name, its label and whether it is required.
type Field = (&'static str, &'static str, bool);

const TARGET: &[Field] = &[("to", "Target queue, or /topic/NAME", true)];

const fn plain(name: &'static str, title: &'static str, explanation: &'static str) -> Action {
    Action {
        name,
        role: Role::Operator,
        title,
        is_destructive: false,
        explanation,
        fields: &[],
    }
}

impl Action {
    const fn destructive(mut self) -> Self {
        self.is_destructive = true;
        self
    }

    const fn for_admins(mut self) -> Self {
        self.role = Role::Admin;
        self
    }

    const fn asking(mut self, fields: &'static [Field]) -> Self {
        self.fields = fields;
        self
    }

    /// The action of the request, if the user's role permits it.
    pub(super) fn requested(cx: &Context) -> Result<&'static Self, HttpError> {
        let action = ACTIONS.iter().find(|one| one.name == cx.here.get("do"));
        let action =
            action.ok_or_else(|| HttpError::not_found("the console has no such action"))?;
        let target = cx.here.get("name");
        cx.admin.require(action.role, action.name, target)?;
        Ok(action)
    }
}

#[rustfmt::skip]
static ACTIONS: &[Action] = &[
    plain("create", "Create", "Clients also create a destination when they first use it.")
        .asking(&[("name", "Name", true)]),
    plain("pause", "Pause queue", "Consumers receive nothing until the queue is resumed. Producers can still send."),
    plain("resume", "Resume queue", "Consumers receive messages again."),
    plain("purge", "Purge queue", "This deletes the messages that are in the queue now, except those that consumers hold. It cannot be undone.")
        .destructive(),
    plain("delete-destination", "Delete", "This deletes the destination with all its messages. It cannot be undone.")
        .destructive().for_admins(),
    plain("delete", "Delete messages", "Messages that consumers hold are left in place. This cannot be undone.")
        .destructive(),
    plain("move", "Move messages", "The target is created if it does not exist.").asking(TARGET),
    plain("copy", "Copy messages", "The target is created if it does not exist.").asking(TARGET),
    plain("retry", "Retry messages", "Each message returns to the queue or the subscription in which it failed."),
    plain("retry-now", "Retry now", "The message is delivered again without the rest of its delay."),
    plain("dead-letter", "Dead-letter message", "The message moves to the dead-letter queue, and its group continues without it. If you retry it from there, it joins the end of its group.")
        .destructive(),
    plain("close", "Close connection", "Its unacknowledged messages are requeued. The client may reconnect.")
        .destructive(),
    plain("create-durable", "Create subscription", "The topic's messages are stored for it from now on.")
        .asking(&[("client_id", "Client ID", true), ("name", "Subscription name", true), ("topic", "Topic", true), ("selector", "Selector", false)]),
    plain("purge-durable", "Delete pending messages", "Other subscriptions keep their copies, and messages that consumers hold are left in place. This cannot be undone.")
        .destructive(),
    plain("delete-durable", "Delete subscription", "The messages that wait for it are discarded. This cannot be undone.")
        .destructive().for_admins(),
    plain("delete-session", "Delete session", "Its subscriptions and the messages that wait for it are discarded. This cannot be undone.")
        .destructive().for_admins(),
    plain("delete-retained", "Delete retained message", "New subscriptions will not receive it. This cannot be undone.")
        .destructive(),
    plain("delete-job", "Delete scheduled message", "It will not be delivered. This cannot be undone.")
        .destructive(),
    plain("delete-jobs", "Delete all scheduled messages", "None of them will be delivered. This cannot be undone.")
        .destructive(),
    plain("commit", "Commit transaction", "This overrides the transaction manager. If it decides to roll back, its resources become inconsistent.")
        .destructive().for_admins(),
    plain("rollback", "Roll back transaction", "This overrides the transaction manager. If it decides to commit, its resources become inconsistent.")
        .destructive().for_admins(),
    plain("forget", "Forget transaction", "The transaction manager will not learn how the transaction was completed.")
        .destructive().for_admins(),
    plain("transfer", "Transfer master", "Clients are disconnected and reconnect to the new master. Non-persistent messages are lost.")
        .destructive().for_admins(),
    plain("release", "Release peer", "Stalled queue messages return to their queues, and stalled topic messages are discarded. A message that the peer did receive will then exist twice. A disconnected peer also loses its durable subscriptions here, with their messages, and is no longer listed.")
        .destructive().for_admins(),
    plain("reload", "Reload configuration", "Every node reads its users, rules, policies and log level again. A node with an invalid file changes nothing.")
        .for_admins(),
];

#[derive(Template)]
#[template(path = "prompt.html")]
pub(super) struct Prompt<'a> {
    cx: &'a Context,
    action: &'static Action,
    /// The values of the fields.
    form: &'a Params,
    title: String,
    facts: Vec<(&'static str, String)>,
    pub(super) error: String,
    pub(super) progress: Option<Progress>,
    pub(super) confirmed: Confirmed,
    explanation: String,
    /// A consequence to point out, such as deleted messages that history cannot restore.
    warning: String,
}

pub(super) async fn show(cx: &Context) -> Result<Page, HttpError> {
    let mut prompt = Prompt::new(cx, Action::requested(cx)?, &cx.here.query);
    prompt.look_up().await?;
    Ok(prompt.page())
}

/// The kind of destination that the action applies to. Most actions exist only for queues.
pub(super) fn kind(cx: &Context) -> &'static str {
    match (cx.here.get("do"), cx.here.get("kind")) {
        ("create" | "delete-destination", "topic") => "topic",
        _ => "queue",
    }
}

impl<'a> Prompt<'a> {
    pub(super) fn new(cx: &'a Context, action: &'static Action, form: &'a Params) -> Self {
        let is_topic = kind(cx) == "topic";
        let subject: &[(&str, &str)] = match action.name {
            "create" | "create-durable" | "delete-jobs" | "delete-retained" | "reload"
            | "transfer" => &[],
            "close" => &[("Connection", "id")],
            "delete-durable" => &[("Client ID", "client_id"), ("Subscription", "name")],
            "purge-durable" => &[
                ("Client ID", "client_id"),
                ("Subscription", "name"),
                ("Selector", "selector"),
            ],
            "delete-session" => &[("Client ID", "client_id")],
            "release" => &[("Broker ID", "name")],
            "delete-job" => &[("Job", "id")],
            "commit" | "rollback" | "forget" => &[("Transaction", "xid")],
            "delete-destination" if is_topic => &[("Topic", "name")],
            "delete" | "move" | "copy" | "retry" => &[("Queue", "name"), ("Selector", "selector")],
            _ => &[("Queue", "name")],
        };
        let facts = subject.iter();
        let facts = facts.map(|(label, key)| (*label, cx.here.get(key).to_owned()));
        let title = match action.name {
            "create" | "delete-destination" => format!("{} {}", action.title, kind(cx)),
            _ => action.title.to_owned(),
        };
        Self {
            cx,
            action,
            form,
            title,
            facts: facts.collect(),
            error: String::new(),
            progress: None,
            confirmed: Confirmed::of(form),
            explanation: action.explanation.to_owned(),
            warning: String::new(),
        }
    }

    pub(super) fn page(&self) -> Page {
        Page::new(None, &self.title, self)
    }

    /// Adds the present state of the action's subject.
    pub(super) async fn look_up(&mut self) -> Result<(), HttpError> {
        let cx = self.cx;
        let mut confirmed = Confirmed {
            size: confirmed::size(cx).await?,
            ..Confirmed::default()
        };
        let (messages, selected) = match self.action.name {
            "purge" | "delete" | "move" | "copy" | "retry" => {
                bulk::estimate(cx, &mut confirmed).await?
            }
            "purge-durable" => backlog::estimate(cx, &mut confirmed).await?,
            _ => (confirmed.size.map(format::count).unwrap_or_default(), None),
        };
        self.describe_subject().await?;
        self.facts.push(("Messages", messages));
        self.confirmed = confirmed;
        let undoing = match undo::predict(cx, selected).await {
            None => return Ok(()),
            Some(Prediction::Warning(warning)) => {
                self.warning = warning;
                "may be irreversible.".to_owned()
            }
            Some(Prediction::Complete(promise)) if self.action.name.ends_with("durable") => {
                format!(
                    "leaves them in history, from which they can be replayed to a queue. {promise}"
                )
            }
            Some(Prediction::Complete(promise)) => format!("can be undone from history. {promise}"),
        };
        self.explanation = self.explanation.replace("cannot be undone.", &undoing);
        Ok(())
    }

    async fn describe_subject(&mut self) -> Result<(), HttpError> {
        let (cx, name) = (self.cx, self.cx.here.get("name"));
        match self.action.name {
            "delete-retained" => self.facts.push(("Topic", mqtt::retained_topic(cx).await?)),
            "close" => {
                let request = wire::ListConnectionsRequest {
                    search: cx.here.get("address").to_owned(),
                    ..Default::default()
                };
                let found = cx.admin.list_connections(request).await?.connections;
                let id = cx.here.query.number("id");
                if let Some(one) = found.into_iter().find(|one| one.id == id) {
                    self.facts.push(("Client ID", one.client_id));
                    self.facts.push(("User", one.user));
                    self.facts.push(("Address", one.address));
                }
            }
            "retry-now" | "dead-letter" => {
                let (facts, warning) = waiting::preview(cx).await?;
                self.facts.extend(facts);
                self.warning = warning;
            }
            "release" => self.facts = network::release_facts(cx, name).await?,
            "transfer" => {
                let request = wire::TransferRequest {
                    to: cx.here.get("to").to_owned(),
                    dry_run: true,
                    ..Default::default()
                };
                let plan = cx.admin.transfer(request).await?;
                self.facts = vec![("From", plan.from), ("To", plan.to)];
            }
            _ => {}
        }
        Ok(())
    }
}
