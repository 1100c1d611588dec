//! `replicamq topic`.

use clap::{Args, Subcommand};
use replicamq_core::DestinationKind::Topic;

use super::Common;
use super::destination::{Search, Target};
use super::send::Outgoing;

/// List, inspect, create and delete topics.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq topic list
  replicamq topic show prices")]
pub struct TopicArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List topics with their subscribers and stored messages
    #[command(after_help = "\
Examples:
  replicamq topic list
  replicamq topic list --sort enqueued --max 10

DEPTH counts messages kept for durable subscriptions. DROPPED counts messages that slow subscribers have lost.")]
    List {
        #[command(flatten)]
        search: Search,

        #[command(flatten)]
        common: Common,
    },

    /// Show a topic's numbers and subscribers, and which of them are slow or inactive
    #[command(after_help = "\
Examples:
  replicamq topic show prices")]
    Show(Target),

    /// Create a topic.
    ///
    /// It stays while it is unused, unless a policy sets `forget_after` for it.
    #[command(after_help = "\
Examples:
  replicamq topic create prices")]
    Create(Target),

    /// Delete a topic.
    ///
    /// The command fails while the topic has subscribers or durable subscriptions.
    #[command(after_help = "\
Examples:
  replicamq topic delete prices")]
    Delete(Target),

    /// Publish one message through the admin port
    #[command(after_help = "\
Examples:
  replicamq topic send prices '{\"gold\": 2400}' --property market=london")]
    Send(Box<Outgoing>),
}

pub async fn topic(args: TopicArgs) -> anyhow::Result<()> {
    match args.command {
        Command::List { search, common } => {
            let topics = search.find(&common.node.access()?, Topic).await?;
            common.print(&topics, |topics| search.table(Topic, topics))
        }
        Command::Show(target) => target.show(Topic).await,
        Command::Create(target) => target.create(Topic).await,
        Command::Delete(target) => target.delete(Topic).await,
        Command::Send(outgoing) => outgoing.send(Topic).await,
    }
}
