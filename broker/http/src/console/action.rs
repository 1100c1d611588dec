//! Performs a confirmed action. The query names its subject, and the form has the values that the user entered.

use axum::http::StatusCode;
use replicamq::host::AdminError;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::steps::new_operation_number;

use super::bulk::Progress;
use super::confirmed::Confirmed;
use super::history::undo;
use super::link::{Link, Params};
use super::outcome::Outcome;
use super::page::Reply;
use super::prompt::{self, Action, Prompt};
use super::{Context, backlog, destinations, format, messages, mqtt, text, transfer, waiting};
use crate::error::HttpError;
use crate::typed;

type Done = Result<(Outcome, Link), HttpError>;

pub(super) async fn submit(cx: &Context, form: &Params) -> Result<Reply, HttpError> {
    let action = Action::requested(cx)?;
    let mut prompt = Prompt::new(cx, action, form);
    let back = Link::local(cx.here.get("back"));
    let mut has_grown = false;
    let result = match action.name {
        _ if form.has("stop", "1") => {
            let outcome = Progress::of(form).outcome(cx, form).await;
            Ok((outcome.cut_short("You stopped the operation."), back))
        }
        "purge" | "delete" | "move" | "copy" | "retry" => {
            let mut progress = Progress::of(form);
            match progress.advance(cx, form).await {
                Ok(()) if progress.sums.is_done => Ok((progress.outcome(cx, form).await, back)),
                Ok(()) => {
                    prompt.progress = Some(progress);
                    return Ok(Reply::Page(prompt.page()));
                }
                Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE => {
                    Ok((progress.interrupted(cx, form).await, back))
                }
                Err(error) if progress.sums.done == 0 => Err(error),
                Err(error) => {
                    let reason = format!("The operation then failed: {}.", error.message);
                    Ok((progress.outcome(cx, form).await.cut_short(&reason), back))
                }
            }
        }
        name => match prompt.confirmed.growth(cx).await {
            Ok(0) => perform(cx, name, form, back).await,
            Ok(growth) => {
                has_grown = true;
                let arrived = format::counted(growth, "more message");
                let reason = format!(
                    "nothing was deleted, because {arrived} arrived after you were asked. If you confirm again, any that still arrive are deleted too"
                );
                Err(HttpError::new(StatusCode::CONFLICT, reason))
            }
            Err(error) => Err(error),
        },
    };
    let error = match result {
        Ok((outcome, next)) => return Ok(Reply::Done(outcome, next)),
        Err(error) => error,
    };
    // If this fails too, the form keeps the limits that it had.
    drop(prompt.look_up().await);
    // A busy subject could otherwise never be deleted.
    prompt.confirmed.size.take_if(|_| has_grown);
    prompt.error = text::sentence(&error.message);
    let mut page = prompt.page();
    page.status = error.status;
    Ok(Reply::Page(page))
}

/// Performs an action that takes one request.
async fn perform(cx: &Context, action: &str, form: &Params, back: Link) -> Done {
    let kind = prompt::kind(cx);
    let (report, next) = match action {
        "purge-durable" | "delete-durable" => return Ok((remove(cx, action, form).await?, back)),
        "delete-destination" if kind == "queue" => {
            return Ok((remove(cx, action, form).await?, Link::to("queues")));
        }
        "retry-now" | "dead-letter" => return Ok((waiting::act(cx).await?, back)),
        "reload" => return Ok((reload(cx).await?, back)),
        "transfer" => return Ok((transfer::run(cx).await?, back)),
        "create" => create(cx, kind, form).await?,
        "delete-destination" => (on_destination(cx, action).await?, Link::to("topics")),
        "pause" | "resume" => (on_destination(cx, action).await?, back),
        "create-durable" => (create_durable(cx, form).await?, back),
        "delete-session" => (mqtt::delete_session(cx).await?, back),
        "delete-retained" => (mqtt::delete_retained(cx).await?, back),
        _ => (on_broker(cx, action).await?, back),
    };
    Ok((Outcome::new(true, report), next))
}

async fn create(cx: &Context, kind: &str, form: &Params) -> Result<(String, Link), HttpError> {
    let request = typed::destination(kind, form.get("name"))?;
    let name = request.name.clone();
    let report = match cx.admin.create_destination(request).await?.count {
        0 => format!("The {kind} {name} already exists."),
        _ => format!("Created the {kind} {name}."),
    };
    Ok((report, Link::named(kind, &name)))
}

/// Runs a deletion that history records. If the master is lost, the outcome still has the link that undoes it.
async fn remove(cx: &Context, action: &str, form: &Params) -> Result<Outcome, HttpError> {
    let operation = new_operation_number();
    let result = match action {
        "purge-durable" => backlog::purge(cx, Confirmed::of(form), operation).await,
        _ => delete(cx, action == "delete-durable", operation).await,
    };
    match result {
        Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE => {
            let outcome = Outcome::new(false, text::sentence(&error.message));
            Ok(undo::offer(cx, outcome, operation, 0).await)
        }
        result => result,
    }
}

async fn on_destination(cx: &Context, action: &str) -> Result<String, AdminError> {
    let (kind, name) = (prompt::kind(cx), cx.here.get("name"));
    let named = |name: &str| wire::DestinationRequest {
        kind: kind.to_owned(),
        name: name.to_owned(),
    };
    let (change, verb) = match action {
        "delete-destination" => {
            let deleted = cx.admin.delete_destination(named(name)).await?;
            let count = format::counted(deleted.count, "message");
            return Ok(format!("Deleted the {kind} {name} with {count}."));
        }
        "pause" => (wire::QueueAction::Pause, "Paused"),
        _ => (wire::QueueAction::Resume, "Resumed"),
    };
    let request = wire::OperateRequest {
        queue: messages::address(cx),
        action: change.into(),
        ..Default::default()
    };
    cx.admin.operate_to_end(request).await?;
    Ok(format!("{verb} the queue {name}."))
}

async fn create_durable(cx: &Context, form: &Params) -> Result<String, HttpError> {
    let request = typed::subscription(wire::CreateDurableRequest {
        client_id: form.get("client_id").to_owned(),
        name: form.get("name").to_owned(),
        topic: form.get("topic").to_owned(),
        selector: form.get("selector").to_owned(),
    })?;
    let name = request.name.clone();
    match cx.admin.create_durable(request).await?.count {
        0 => Ok(format!("The subscription {name} already exists.")),
        _ => Ok(format!("Created the subscription {name}.")),
    }
}

/// Deletes a queue or a durable subscription.
async fn delete(cx: &Context, is_durable: bool, operation: u64) -> Result<Outcome, HttpError> {
    let name = cx.here.get("name");
    let (kind, queue, action) = if is_durable {
        (
            "subscription",
            name.to_owned(),
            wire::QueueAction::DeleteDurable,
        )
    } else {
        // `Operate` has one status for all refusals, and this tells a missing queue apart.
        destinations::find(cx, "queue", name).await?;
        ("queue", messages::address(cx), wire::QueueAction::Delete)
    };
    let request = wire::OperateRequest {
        queue,
        client_id: cx.here.get("client_id").to_owned(),
        action: action.into(),
        operation,
        ..Default::default()
    };
    let deleted = cx.admin.operate_to_end(request).await?.done;
    let count = format::counted(deleted, "message");
    let outcome = Outcome::new(true, format!("Deleted the {kind} {name} with {count}."));
    Ok(undo::offer(cx, outcome, operation, deleted).await)
}

async fn on_broker(cx: &Context, action: &str) -> Result<String, AdminError> {
    let get = |key| cx.here.get(key).to_owned();
    match action {
        "close" => {
            let [id, epoch] = ["id", "epoch"].map(|key| cx.here.query.number(key));
            let request = wire::CloseConnectionRequest { id, epoch };
            let count = cx.admin.close_connection(request).await?.count;
            Ok(format!("Closed {}.", format::counted(count, "connection")))
        }
        "delete-job" | "delete-jobs" => {
            let (id, all) = (get("id"), action == "delete-jobs");
            let request = wire::DeleteScheduledRequest { id, all };
            let count = cx.admin.delete_scheduled(request).await?.count;
            let count = format::counted(count, "scheduled message");
            Ok(format!("Deleted {count}."))
        }
        "release" => {
            let request = wire::ReleasePeerRequest {
                broker: get("name"),
            };
            let count = cx.admin.release_peer(request).await?.count;
            Ok(format!("Released {}.", format::counted(count, "message")))
        }
        _ if get("xid").is_empty() => Err(AdminError::Invalid("no transaction is named".into())),
        decision => {
            let request = wire::TransactionsRequest {
                xid: get("xid"),
                decision: decision.to_owned(),
                local: false,
            };
            cx.admin.transactions(request).await?;
            let verb = match decision {
                "commit" => "Committed",
                "rollback" => "Rolled back",
                _ => "Forgot",
            };
            Ok(format!("{verb} 1 transaction."))
        }
    }
}

async fn reload(cx: &Context) -> Result<Outcome, HttpError> {
    let nodes = cx.admin.reload(wire::ReloadRequest::default()).await?.nodes;
    let reloaded = nodes.iter().filter(|node| node.error.is_empty()).count();
    let total = format::counted(nodes.len() as u64, "node");
    let mut outcome = Outcome::new(true, format!("Reloaded {reloaded} of {total}."));
    for node in nodes {
        let mut report = match (node.error.is_empty(), node.applied.is_empty()) {
            (false, _) => node.error.clone(),
            (true, true) => "nothing to apply".to_owned(),
            (true, false) => format!("applied {}", node.applied.join(", ")),
        };
        if !node.needs_restart.is_empty() {
            report = format!(
                "{report}; restart to apply {}",
                node.needs_restart.join(", ")
            );
        }
        outcome.is_complete &= node.error.is_empty() && node.needs_restart.is_empty();
        outcome.lines.push(format!("{}: {report}", node.node));
    }
    Ok(outcome)
}
