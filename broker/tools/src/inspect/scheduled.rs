//! `replicamq scheduled`.

use clap::{Args, Subcommand};
use replicamq_proto::admin::v1::{DeleteScheduledRequest, ListScheduledRequest, ScheduledJob};

use super::{Client, Common, counted, duration, excerpt, listing, time};
use crate::status::call;
use crate::terminal::{self, bytes};

/// List and delete scheduled messages.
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
        /// Show at most COUNT messages
        #[arg(long, value_name = "COUNT", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
        max: u32,

        #[command(flatten)]
        common: Common,
    },

    /// Delete a scheduled message with its repetitions, or all of them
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
        common: Common,
    },
}

pub async fn scheduled(args: ScheduledArgs) -> anyhow::Result<()> {
    match args.command {
        Command::List { max, common } => list(max, &common).await,
        Command::Delete { id, all, common } => {
            let id = id.unwrap_or_default();
            let request = DeleteScheduledRequest { id, all };
            let deleted = call(&common.node.access()?, request, Client::delete_scheduled).await?;
            let done = format!("Deleted {}.", counted(deleted.count, "scheduled message"));
            common.print(&deleted, |_| vec![done])
        }
    }
}

async fn list(mut limit: u32, common: &Common) -> anyhow::Result<()> {
    let access = common.node.access()?;
    let (mut jobs, mut from) = (Vec::new(), String::new());
    loop {
        let request = ListScheduledRequest { from, limit };
        let page = call(&access, request, Client::list_scheduled).await?;
        limit = limit.saturating_sub(page.jobs.len().try_into().unwrap_or(u32::MAX));
        jobs.extend(page.jobs);
        from = page.next;
        if from.is_empty() {
            break;
        }
        if limit == 0 {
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
