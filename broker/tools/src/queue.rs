//! `replicamq queue`: what an operator does with queues and the messages in them.

mod list;
mod work;

use clap::{Args, Subcommand};
use replicamq_core::DestinationKind::Queue;

use crate::confirm::Confirm;
use crate::inspect::browse::{BrowseArgs, browse};
use crate::inspect::dead_letters::{DeadLettersArgs, dead_letters};
use crate::inspect::destination::Target;
use crate::inspect::send::Outgoing;
use crate::status::{NodeArgs, RetryingClient};
use work::{Chosen, Work};
pub(crate) use work::{UNCERTAIN_COUNT, id_selector};

/// List, inspect and manage queues, and browse, send, move, copy, retry or delete their messages.
///
/// Producers and consumers keep running. Messages in flight to a consumer are skipped. Messages are moved in atomic batches
/// of a few hundred, so each is in either the source or the target after a failure. Run an interrupted command again.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue list
  replicamq queue show orders
  replicamq queue move orders orders.old --selector \"region = 'north'\" --dry-run
  replicamq queue retry
  replicamq queue purge orders --config /etc/replicamq/node.toml")]
pub struct QueueArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    List(list::ListArgs),
    /// Show a queue's numbers, rates and consumers, and why its messages are not moving
    #[command(after_help = "\
Examples:
  replicamq queue show orders
  replicamq queue show orders --json | jq -r '.stalls[].code'")]
    Show(Target),
    /// Create a queue.
    ///
    /// It stays while it is empty and unused, unless a policy sets `forget_after` for it.
    #[command(after_help = "\
Examples:
  replicamq queue create orders")]
    Create(Target),
    Browse(BrowseArgs),
    /// Send one message through the admin port.
    ///
    /// The command returns when the message is committed. It fails if the queue stays full for two seconds.
    #[command(after_help = "\
Examples:
  replicamq queue send orders 'two pizzas' --property table:int=7
  replicamq queue send orders --file order.json --delay 10m
  replicamq queue send orders --entry item=pizza --entry count:int=2")]
    Send(Box<Outgoing>),
    DeadLetters(DeadLettersArgs),
    Purge(PurgeArgs),
    Move(MoveArgs),
    Copy(CopyArgs),
    Retry(RetryArgs),
    Pause(PauseArgs),
    Resume(ResumeArgs),
    Delete(DeleteArgs),
}

/// Delete all or selected messages from a queue.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue purge orders --dry-run
  replicamq queue purge orders
  replicamq queue purge orders --id ID:client-17-1
  replicamq queue purge orders --selector \"JMSTimestamp < 1790000000000\" --max 1000")]
struct PurgeArgs {
    /// The queue, as in orders or /queue/orders
    queue: String,

    #[command(flatten)]
    chosen: Chosen,

    #[command(flatten)]
    confirm: Confirm,

    #[command(flatten)]
    node: NodeArgs,
}

/// Move messages to the end of another queue, or to a topic.
///
/// With --dead-letter, one message becomes a dead letter instead, so that its ordered group can continue.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue move orders orders.old
  replicamq queue move orders orders.north --selector \"region = 'north'\" --dry-run
  replicamq queue move orders /topic/orders --max 1
  replicamq queue move orders --dead-letter --position 17 --id ID:client-17-1")]
struct MoveArgs {
    /// The source queue
    queue: String,

    /// The target destination; created if it does not exist
    #[arg(required_unless_present = "dead_letter")]
    to: Option<String>,

    /// Move the message that --position or --id names to the dead-letter queue of the policy
    #[arg(long, requires = "message", conflicts_with_all = ["to", "selector", "max"])]
    dead_letter: bool,

    /// With --dead-letter: close this connection if it holds the message, which requeues its other messages
    #[arg(
        long,
        value_name = "ID",
        requires = "dead_letter",
        conflicts_with = "to"
    )]
    close_connection: Option<u64>,

    #[command(flatten)]
    chosen: Chosen,

    #[command(flatten)]
    node: NodeArgs,
}

/// Copy messages to another queue, or to a topic.
///
/// If the command is interrupted, up to a few hundred more messages may have been copied than it reports.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue copy orders orders.test --max 10
  replicamq queue copy orders orders.test --selector \"JMSPriority > 4\"")]
struct CopyArgs {
    /// The source queue
    queue: String,

    /// The target destination; created if it does not exist
    to: String,

    #[command(flatten)]
    chosen: Chosen,

    #[command(flatten)]
    node: NodeArgs,
}

/// Send dead letters back to their original destinations, or end the redelivery delay of a message.
///
/// Each dead letter is sent as a new message to the destination in its original-destination header. A message from a topic
/// returns only to the subscription in which it failed. Messages without the header, or whose subscription is gone, are skipped.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue retry --dry-run
  replicamq queue retry --id ID:client-17-1
  replicamq queue retry DLQ.orders --max 1
  replicamq queue retry orders --now --position 17 --id ID:client-17-1")]
struct RetryArgs {
    /// The dead-letter queue; with --now, the queue of the delayed message
    #[arg(default_value = "ActiveMQ.DLQ")]
    queue: String,

    /// End the redelivery delay of the message that --position or --id names
    #[arg(long, requires_all = ["queue", "message"], conflicts_with_all = ["selector", "max"])]
    now: bool,

    #[command(flatten)]
    chosen: Chosen,

    #[command(flatten)]
    node: NodeArgs,
}

/// Pause delivery to the consumers of a queue.
///
/// Producers and browsers are not affected. A queue stays paused when another node becomes master.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue pause orders
  replicamq queue resume orders")]
struct PauseArgs {
    /// The queue
    queue: String,

    #[command(flatten)]
    node: NodeArgs,
}

/// Resume delivery to the consumers of a paused queue.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue resume orders")]
struct ResumeArgs {
    /// The queue
    queue: String,

    #[command(flatten)]
    node: NodeArgs,
}

/// Delete a queue and all of its messages.
///
/// The command fails while the queue has consumers or browsers. A later send creates the queue again.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue delete orders.old --dry-run
  replicamq queue delete orders.old")]
struct DeleteArgs {
    /// The queue
    queue: String,

    #[command(flatten)]
    node: NodeArgs,

    /// Show what would be deleted without deleting it
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    confirm: Confirm,
}

pub async fn queue(args: QueueArgs) -> anyhow::Result<()> {
    let (work, node) = match args.command {
        Command::List(args) => return list::list(&args).await,
        Command::Show(target) => return target.show(Queue).await,
        Command::Create(target) => return target.create(Queue).await,
        Command::Browse(args) => return browse(args).await,
        Command::Send(outgoing) => return outgoing.send(Queue).await,
        Command::DeadLetters(args) => return dead_letters(args).await,
        Command::Purge(args) => (
            Work::purge(args.queue, &args.chosen).after(args.confirm),
            args.node,
        ),
        Command::Move(args) => {
            let work = match args.to {
                Some(to) => Work::moving(args.queue, &to, &args.chosen),
                None => Work::dead_letter(args.queue, &args.chosen, args.close_connection),
            };
            (work, args.node)
        }
        Command::Copy(args) => (Work::copying(args.queue, &args.to, &args.chosen), args.node),
        Command::Retry(args) if args.now => (Work::retry_now(args.queue, &args.chosen), args.node),
        Command::Retry(args) => (Work::retry(args.queue, &args.chosen), args.node),
        Command::Pause(args) => (Work::pause(args.queue), args.node),
        Command::Resume(args) => (Work::resume(args.queue), args.node),
        Command::Delete(args) => (
            Work::delete(args.queue, args.dry_run).after(args.confirm),
            args.node,
        ),
    };
    work.run(&RetryingClient::new(node.access()?)).await
}
