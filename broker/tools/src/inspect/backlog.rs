//! `replicamq durable browse` and `replicamq durable purge`.

use anyhow::{Context, anyhow};
use clap::Args;
use replicamq_proto::admin::v1::{BrowseDurableRequest, PurgeDurableRequest, PurgeDurableResponse};
use replicamq_proto::steps::Steps;
use serde_json::json;

use super::browse::{LISTED_BODY_BYTES, SINGLE_BODY_BYTES, detail, table};
use super::history::undo::Undo;
use super::{Client, Common, counted, filled};
use crate::confirm::Confirm;
use crate::queue::{UNCERTAIN_COUNT, id_selector};
use crate::status::{RetryingClient, call};
use crate::terminal;

#[derive(Debug, Args)]
struct Selection {
    /// The name of the subscription
    name: String,

    /// The client id that owns the subscription
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    client_id: String,

    /// Only messages that match this JMS selector
    #[arg(long, value_name = "CONDITION")]
    selector: Option<String>,

    /// Only the message with this id
    #[arg(long, value_name = "MESSAGE-ID", conflicts_with = "selector")]
    id: Option<String>,
}

impl Selection {
    fn selector(&self) -> String {
        let by_id = self.id.as_deref().map(id_selector);
        by_id.or_else(|| self.selector.clone()).unwrap_or_default()
    }
}

/// Show the pending messages of a durable subscription without consuming them.
///
/// With --id, the command shows one message in full. The role monitor sees no bodies.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq durable browse invoices --client-id billing
  replicamq durable browse invoices --client-id billing --id ID:client-17-1")]
pub(crate) struct BrowseArgs {
    #[command(flatten)]
    selection: Selection,

    /// Continue where an earlier call stopped
    #[arg(long, value_name = "CURSOR")]
    from: Option<String>,

    /// Show at most COUNT messages
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    max: u32,

    #[command(flatten)]
    common: Common,
}

/// Delete pending messages of a durable subscription, and keep the subscription.
///
/// Other subscriptions keep their copies. Messages that a consumer holds are left in place.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq durable purge invoices --client-id billing --dry-run
  replicamq durable purge invoices --client-id billing --selector \"region = 'north'\"")]
pub(crate) struct PurgeArgs {
    #[command(flatten)]
    selection: Selection,

    /// Count the messages without deleting them
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    confirm: Confirm,

    #[command(flatten)]
    common: Common,
}

pub(crate) async fn browse(args: BrowseArgs) -> anyhow::Result<()> {
    let access = args.common.node.access()?;
    let is_single = args.selection.id.is_some();
    let (limit, body_bytes_max) = if is_single {
        (1, SINGLE_BODY_BYTES)
    } else {
        (args.max, LISTED_BODY_BYTES)
    };
    let mut request = BrowseDurableRequest {
        selector: args.selection.selector(),
        client_id: args.selection.client_id,
        name: args.selection.name,
        from: args.from.unwrap_or_default(),
        limit,
        body_bytes_max,
    };
    let mut messages = Vec::new();
    loop {
        let page = call(&access, request.clone(), Client::browse_durable).await?;
        let count = page.messages.len().try_into().unwrap_or(u32::MAX);
        (request.from, request.limit) = (page.next, request.limit.saturating_sub(count));
        messages.extend(page.messages.into_iter().filter_map(|one| one.message));
        if request.from.is_empty() || request.limit == 0 {
            break;
        }
    }
    if is_single {
        let missing = "the subscription has no such message: it may have been consumed";
        return args
            .common
            .print(messages.first().context(missing)?, detail);
    }
    args.common.print(&messages, |messages| table(messages))?;
    if !request.from.is_empty() {
        terminal::remark(&format!(
            "more messages may follow: add --from {}",
            request.from
        ));
    }
    Ok(())
}

pub(crate) async fn purge(args: PurgeArgs) -> anyhow::Result<()> {
    let client = RetryingClient::new(args.common.node.access()?);
    if let Some(selector) = &args.selection.selector {
        filled(selector).map_err(|reason| anyhow!("invalid value for --selector: {reason}"))?;
    }
    let mut request = PurgeDurableRequest {
        selector: args.selection.selector(),
        client_id: args.selection.client_id,
        name: args.selection.name,
        dry_run: true,
        ..Default::default()
    };
    let is_selection = !request.selector.is_empty();
    let mut sums = None;
    if args.dry_run || args.confirm.asks() {
        let counted = purge_steps(&client, request.clone(), None).await?;
        // The answer covers only the messages that the question counts.
        request.arrived_by_ms = counted.began_ms;
        sums = Some(counted);
    }
    let subject = (Some(&*request.client_id), &*request.name);
    let undo = Undo::plan(&client, subject, sums.as_ref().map(|it| it.count)).await?;
    let mut recorded = None;
    if !args.dry_run {
        let which = if is_selection { "the matching" } else { "all" };
        let what = format!("{which} pending messages of {}", request.name);
        undo.confirm(args.confirm, (&what, is_selection), client.access())?;
        (request.dry_run, request.operation) = (false, undo.operation);
        sums = Some(purge_steps(&client, request, undo.after_failure()).await?);
        recorded = undo.recorded(&client).await;
    }
    let PurgeDurableResponse {
        count, in_flight, ..
    } = sums.unwrap_or_default();
    let (verb, promise) = if args.dry_run {
        ("Would delete", Vec::from_iter(undo.prediction()))
    } else {
        ("Deleted", undo.report(count, recorded.as_ref()))
    };
    let mut lines = vec![format!("{verb} {}.", counted(count, "message"))];
    if in_flight > 0 {
        lines.push(format!(
            "Skipped {} held by consumers.",
            counted(in_flight, "message")
        ));
    }
    lines.extend(promise);
    let mut object = json!({ "count": count, "in_flight": in_flight });
    if let Some(found) = &recorded {
        (object["operation"], object["restorable"]) =
            (undo.operation.into(), found.restorable.into());
    }
    args.common.print(&object, |_| lines)?;
    undo.check(count, recorded.as_ref())
}

/// Returns the sums of all steps. `advice` is printed if it fails part of the way.
async fn purge_steps(
    client: &RetryingClient,
    request: PurgeDurableRequest,
    advice: Option<String>,
) -> anyhow::Result<PurgeDurableResponse> {
    let (mut steps, unanswered) = (Steps::new(request), client.unanswered());
    let step = |request| async move { client.call(&request, Client::purge_durable).await };
    let outcome = steps.run(step, |_| true).await;
    let (count, is_real) = (steps.total.count, !steps.request.dry_run);
    if let Err(error) = outcome {
        if count > 0 && is_real {
            terminal::remark(&format!(
                "deleted at least {}: repeat the command for the rest",
                counted(count, "message")
            ));
        }
        if let Some(advice) = advice {
            terminal::remark(&advice);
        }
        return Err(error.into());
    }
    if is_real && client.unanswered() > unanswered {
        terminal::remark(UNCERTAIN_COUNT);
    }
    Ok(steps.total)
}
