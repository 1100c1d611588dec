//! `replicamq scheduled`.

use clap::{Args, Subcommand};
use replicamq_proto::admin::v1::{
    DeleteScheduledRequest, GetMessageRequest, ListScheduledRequest, MessageLocator, ScheduledJob,
};

use super::browse::{SINGLE_BODY_BYTES, detail};
use super::{Client, Common, counted, duration, excerpt, listing, time};
use crate::confirm::Confirm;
use crate::status::call;
use crate::terminal::{self, bytes};

/// List, show and delete scheduled messages.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq scheduled list
  replicamq scheduled delete ID:replicamq-job-7")]
pub struct ScheduledArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List scheduled messages in the order in which they are due
    #[command(after_help = "\
Examples:
  replicamq scheduled list
  replicamq scheduled list --max 10 --json")]
    List {
        /// Only messages whose destination or id contains this text, ignoring case
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,

        /// Only messages that match this JMS selector
        #[arg(long, value_name = "CONDITION")]
        selector: Option<String>,

        /// Show at most COUNT messages
        #[arg(long, value_name = "COUNT", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
        max: u32,

        #[command(flatten)]
        common: Common,
    },

    /// Show the headers, properties and body of a scheduled message
    #[command(after_help = "\
Examples:
  replicamq scheduled show ID:replicamq-job-7")]
    Show {
        /// The id that `scheduled list` shows
        id: String,

        #[command(flatten)]
        common: Common,
    },

    /// Delete a scheduled message with its repetitions, or all of them; this cannot be undone
    #[command(after_help = "\
Examples:
  replicamq scheduled delete ID:replicamq-job-7
  replicamq scheduled delete --all")]
    Delete {
        /// The id that `scheduled list` shows
        #[arg(required_unless_present = "all")]
        id: Option<String>,

        /// Delete every scheduled message
        #[arg(long, conflicts_with = "id")]
        all: bool,

        #[command(flatten)]
        confirm: Confirm,

        #[command(flatten)]
        common: Common,
    },
}

pub async fn scheduled(args: ScheduledArgs) -> anyhow::Result<()> {
    match args.command {
        Command::List {
            search,
            selector,
            max,
            common,
        } => {
            let request = ListScheduledRequest {
                from: String::new(),
                limit: max,
                search: search.unwrap_or_default(),
                selector: selector.unwrap_or_default(),
            };
            list(request, &common).await
        }
        Command::Show { id, common } => show(id, &common).await,
        Command::Delete {
            id,
            all,
            confirm,
            common,
        } => {
            let access = common.node.access()?;
            if all {
                confirm.final_deletion("all scheduled messages", &access)?;
            }
            let id = id.unwrap_or_default();
            let request = DeleteScheduledRequest { id, all };
            let deleted = call(&access, request, Client::delete_scheduled).await?;
            let done = format!("Deleted {}.", counted(deleted.count, "scheduled message"));
            common.print(&deleted, |_| vec![done])
        }
    }
}

async fn show(name: String, common: &Common) -> anyhow::Result<()> {
    let message = MessageLocator {
        kind: "scheduled".to_owned(),
        name,
        ..Default::default()
    };
    let request = GetMessageRequest {
        message: Some(message),
        body_bytes_max: SINGLE_BODY_BYTES,
    };
    let message = call(&common.node.access()?, request, Client::get_message).await?;
    common.print(&message, detail)
}

async fn list(mut request: ListScheduledRequest, common: &Common) -> anyhow::Result<()> {
    let access = common.node.access()?;
    let mut jobs = Vec::new();
    loop {
        let page = call(&access, request.clone(), Client::list_scheduled).await?;
        let count = page.jobs.len().try_into().unwrap_or(u32::MAX);
        (request.from, request.limit) = (page.next, request.limit.saturating_sub(count));
        jobs.extend(page.jobs);
        if request.from.is_empty() {
            break;
        }
        if request.limit == 0 {
            let (shown, total) = (jobs.len(), page.total);
            terminal::remark(&format!("showing {shown} of {total}: raise --max for more"));
            break;
        }
    }
    let headings = ["ID", "DUE", "DESTINATION", "SIZE", "REPEATS"];
    common.print(&jobs, |jobs| {
        listing(jobs, "There are no scheduled messages.", &headings, row)
    })
}

fn row(job: &ScheduledJob) -> Vec<String> {
    let period = duration(job.period_ms);
    let repeats = [
        (job.repeat < 0).then(|| format!("every {period}")),
        (job.repeat > 0).then(|| format!("{} more, every {period}", job.repeat)),
        (!job.cron.is_empty()).then(|| format!("cron {}", job.cron)),
    ];
    vec![
        job.id.clone(),
        time(job.due_ms),
        excerpt(&job.destination, 200),
        bytes(job.body_bytes),
        repeats.into_iter().flatten().collect::<Vec<_>>().join("; "),
    ]
}
