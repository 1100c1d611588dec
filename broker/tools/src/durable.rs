//! `replicamq durable`: durable subscriptions, and the end of those that nobody reads any more.

use anyhow::bail;
use clap::{Args, Subcommand};
use replicamq_core::DestinationKind;
use replicamq_proto::admin::v1::{
    CreateDurableRequest, DurableStatus, OperateRequest, QueueAction, StatusRequest,
};
use serde_json::json;

use crate::confirm::Confirm;
use crate::inspect::history::undo::Undo;
use crate::inspect::{Client, Common, backlog, typed};
use crate::status::{NodeArgs, RetryingClient, call, query_status};
use crate::terminal;
use replicamq_transport::clock;

/// List, browse, purge, create and delete durable topic subscriptions.
///
/// A topic keeps each message until every durable subscription has consumed it. An abandoned subscription fills the store
/// and eventually blocks producers. The policy setting `forget_durable_after` deletes such subscriptions automatically.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq durable list
  replicamq durable delete invoices --client-id billing --dry-run
  replicamq durable delete invoices --client-id billing")]
pub struct DurableArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    List(ListArgs),
    Browse(backlog::BrowseArgs),
    Purge(backlog::PurgeArgs),
    Create(CreateArgs),
    Delete(DeleteArgs),
}

/// Create an inactive durable subscription.
///
/// It collects the topic's messages until its client subscribes with the same client id, name, topic and selector.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq durable create invoices orders --client-id billing --selector \"amount > 0\"")]
struct CreateArgs {
    /// The name of the subscription
    name: String,

    /// The topic, without wildcards; created if it does not exist
    topic: String,

    /// The client id that owns the subscription
    #[arg(long, value_name = "ID")]
    client_id: String,

    /// Only messages that match this JMS selector
    #[arg(long, value_name = "CONDITION")]
    selector: Option<String>,

    #[command(flatten)]
    common: Common,
}

/// List durable subscriptions, largest backlog first.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq durable list
  replicamq durable list --json | jq '.[] | select(.consumers == 0)'

WAITING counts pending messages. It is an upper bound while the broker recounts a topic.
UNUSED FOR is unknown if the master failed while the consumer was connected.")]
struct ListArgs {
    #[command(flatten)]
    node: NodeArgs,

    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

/// Delete an inactive durable subscription and its pending messages.
///
/// If the client subscribes again, it gets a new subscription that receives only messages sent from then on.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq durable delete invoices --client-id billing --dry-run
  replicamq durable delete reports      # a shared subscription without a client id")]
struct DeleteArgs {
    /// The name of the subscription
    name: String,

    /// The client id that owns the subscription
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    client_id: String,

    #[command(flatten)]
    node: NodeArgs,

    /// Show what would be deleted without deleting it
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    confirm: Confirm,
}

pub async fn durable(args: DurableArgs) -> anyhow::Result<()> {
    let lines = match args.command {
        Command::List(args) => list(&args).await?,
        Command::Browse(args) => return backlog::browse(args).await,
        Command::Purge(args) => return backlog::purge(args).await,
        Command::Create(args) => return create(args).await,
        Command::Delete(args) => return delete(args).await,
    };
    terminal::print(&lines)
}

async fn list(args: &ListArgs) -> anyhow::Result<Vec<String>> {
    let request = StatusRequest {
        local: false,
        with_durables: true,
        without_destinations: true,
    };
    let mut answer = query_status(&args.node.access()?, request).await?;
    crate::site::require_active(&answer)?;
    if answer.master.is_empty() {
        bail!(
            "cannot list durable subscriptions without a master: {}",
            answer.no_master
        );
    }
    if answer.durables.is_empty() && !answer.incomplete.is_empty() {
        bail!("cannot list durable subscriptions: {}", answer.incomplete);
    }
    answer
        .durables
        .sort_by_key(|one| std::cmp::Reverse(one.depth));
    Ok(if args.json {
        let objects: Vec<_> = answer.durables.iter().map(object).collect();
        vec![json!(objects).to_string()]
    } else {
        table(&answer.durables, clock::unix_ms())
    })
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let name = args.name.trim().to_owned();
    let request = CreateDurableRequest {
        client_id: args.client_id.trim().to_owned(),
        name: name.clone(),
        topic: typed(DestinationKind::Topic, &args.topic)?.1,
        selector: args.selector.unwrap_or_default(),
    };
    let created = call(&args.common.node.access()?, request, Client::create_durable).await?;
    args.common.print(&created, |created| match created.count {
        0 => vec![format!("The durable subscription {name} exists already.")],
        _ => vec![format!("Created durable subscription {name}.")],
    })
}

async fn delete(args: DeleteArgs) -> anyhow::Result<()> {
    let DeleteArgs {
        name,
        client_id,
        node,
        dry_run,
        confirm,
    } = args;
    let client = RetryingClient::new(node.access()?);
    let undo = Undo::plan(&client, (Some(&client_id), &name), None).await?;
    if !dry_run {
        let what = format!("subscription {name} and its messages");
        undo.confirm(confirm, (&what, false), client.access())?;
        undo.confirm_growth(confirm, &what, &client).await?;
    }
    let request = OperateRequest {
        queue: name.clone(),
        client_id,
        action: QueueAction::DeleteDurable.into(),
        dry_run,
        operation: undo.operation,
        ..OperateRequest::default()
    };
    // A repetition would fail, or delete a subscription that its client has created again.
    let waited = call(client.access(), request, Client::operate).await?.done;
    let done = if dry_run { "Would delete" } else { "Deleted" };
    let mut lines = vec![format!("{done} {name} with {waited} pending messages.")];
    if dry_run {
        lines.extend(undo.prediction());
        return terminal::print(&lines);
    }
    let recorded = undo.recorded(&client).await;
    // The depth of a subscription can be an upper bound.
    let recorded_count = recorded.as_ref().map(|it| it.messages).filter(|it| *it > 0);
    let deleted = recorded_count.unwrap_or(waited);
    lines.extend(undo.report(deleted, recorded.as_ref()));
    terminal::print(&lines)?;
    undo.check(deleted, recorded.as_ref())
}

fn object(one: &DurableStatus) -> serde_json::Value {
    json!({
        "client_id": one.client_id,
        "name": one.name,
        "topics": one.topics,
        "selector": one.selector,
        "depth": one.depth,
        "consumers": one.consumers,
        "left_ms": one.left_ms,
        "connection": one.connection,
        "in_flight": one.in_flight,
        "enqueued": one.enqueued,
        "dequeued": one.dequeued,
    })
}

fn table(known: &[DurableStatus], now_ms: u64) -> Vec<String> {
    if known.is_empty() {
        return vec!["There are no durable subscriptions.".to_owned()];
    }
    let row = |one: &DurableStatus| {
        let unused = match one.left_ms {
            0 => "-".to_owned(),
            left_ms => format!("{} s", now_ms.saturating_sub(left_ms) / 1_000),
        };
        let or_none = |text: &String| Some(text).filter(|text| !text.is_empty()).cloned();
        vec![
            or_none(&one.client_id).unwrap_or_else(|| "-".to_owned()),
            one.name.clone(),
            one.depth.to_string(),
            one.consumers.to_string(),
            unused,
            one.topics.clone(),
        ]
    };
    let rows: Vec<_> = known.iter().map(row).collect();
    let headings = [
        "CLIENT ID",
        "NAME",
        "WAITING",
        "CONSUMERS",
        "UNUSED FOR",
        "TOPICS",
    ];
    terminal::table(&headings, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_is_a_line() {
        assert_eq!(table(&[], 0), ["There are no durable subscriptions."]);
        let one = DurableStatus {
            client_id: "billing".to_owned(),
            name: "invoices".to_owned(),
            topics: "/topic/orders".to_owned(),
            depth: 7,
            left_ms: 1_000,
            ..DurableStatus::default()
        };
        let lines = table(&[one], 61_000);
        let words: Vec<&str> = lines[1].split_whitespace().collect();
        let expected = ["billing", "invoices", "7", "0", "60", "s", "/topic/orders"];
        assert_eq!(words, expected);
    }
}
