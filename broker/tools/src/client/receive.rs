//! `replicamq receive` and `replicamq browse`: deliveries on stdout.

use std::collections::VecDeque;
use std::num::{NonZeroU32, NonZeroU64};
use std::time::Duration;

use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use replicamq_protocols::stomp::{Frame, Verb};
use tokio::time::timeout;

use super::browse_notes::{dead_letter_cause, is_missing};
use super::content::{self, Unprintable};
use super::options::destination;
use super::show::{Show, show};
use super::unconfirmed::Unconfirmed;
use super::{ClientOptions, Event, Session, Subscription};
use crate::terminal;
use replicamq_config::Interval;

const SUBSCRIPTION: &str = "1";
/// Deliveries that wait here for being printed.
const PREFETCH: u32 = 100;
/// Printed, and not known to be acknowledged: so many stop the printing.
const UNCONFIRMED_MAX: usize = 10_000;
/// How long the last receipts may take. After a failover, deliveries whose acknowledgements
/// were not made come again within this time.
const SETTLE: Duration = Duration::from_secs(5);

const LEFT: &str = "stopped at a message and left it with the broker; consume it with a JMS client, or move it with `replicamq queue move --id`";

/// Receive messages from a queue or a topic, and print their bodies.
///
/// Each message is acknowledged after it is printed, so an interrupted command loses no messages. The command stops after
/// --count messages, when no message has arrived for --timeout, or on Ctrl-C.
///
/// JMS map and stream messages are printed as JSON, and an object message that holds a string as that string. At a message whose
/// content it cannot print, such as another Java object, the command stops and leaves the message with the broker.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq receive /queue/orders --count 1
  replicamq receive /queue/orders --timeout 2s > orders.txt
  replicamq receive /queue/orders --json | jq .body
  replicamq receive /queue/images --count 1 --raw > image.png
  replicamq receive /queue/orders --count 100 --transaction 10
  replicamq receive /topic/news --durable reader --client-id kiosk-7
  replicamq receive /queue/orders --broker 'failover:(tcp://a:61613,tcp://b:61613,tcp://c:61613)'

The exit code is 1 if the command stopped before --count messages arrived, while it was disconnected or at a message that it cannot
print, or if the broker did not confirm the acknowledgement of a printed message. Such a message may be redelivered.")]
pub struct ReceiveArgs {
    /// Destination to receive from: /queue/NAME or /topic/NAME; a bare NAME is a queue
    #[arg(value_parser = destination)]
    destination: String,

    /// Stop after this many messages
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<NonZeroU64>,

    /// Stop when no message has arrived, or no broker was reachable, for this long
    #[arg(long, value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    timeout: Option<Interval>,

    /// How messages are acknowledged
    #[arg(long, value_enum, default_value_t = Ack::Individual)]
    ack: Ack,

    /// Acknowledge messages in transactions of this size, at most 10000
    #[arg(long, value_name = "N")]
    transaction: Option<NonZeroU64>,

    /// Name of a durable subscription to a topic; needs --client-id
    #[arg(long, value_name = "NAME", requires = "client_id")]
    durable: Option<String>,

    /// Maximum number of unacknowledged messages that the broker may deliver
    #[arg(long, default_value_t = NonZeroU32::new(PREFETCH).expect("it is not zero"), value_name = "N")]
    prefetch: NonZeroU32,

    #[command(flatten)]
    show: Show,

    #[command(flatten)]
    client: ClientOptions,
}

/// Print the messages in a queue without consuming them.
///
/// For each dead letter, its origin and cause are printed on stderr. A queue that does not exist is reported on stderr
/// and is not created; the exit code is 0, as for an empty queue.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq browse /queue/orders
  replicamq browse /queue/orders --count 10 --show-headers
  replicamq browse /queue/orders --json | jq -r .message_id")]
pub struct BrowseArgs {
    /// Queue to browse: NAME or /queue/NAME
    #[arg(value_parser = destination)]
    destination: String,

    /// Only messages that match this JMS selector
    #[arg(long, value_name = "CONDITION")]
    selector: Option<String>,

    /// Stop after this many messages
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<NonZeroU64>,

    /// Fail if no message has arrived, or no broker was reachable, for this long
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    timeout: Interval,

    #[command(flatten)]
    show: Show,

    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Ack {
    /// The broker acknowledges each message of a topic on delivery; for a queue or a durable subscription, the same as individual
    Auto,
    /// This command acknowledges cumulatively: each acknowledgement covers all earlier messages
    Client,
    /// This command acknowledges each message individually
    Individual,
}

impl Ack {
    fn header(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Client => "client",
            Self::Individual => "client-individual",
        }
    }
}

struct Receiver<'a, P> {
    args: &'a ReceiveArgs,
    session: Session,
    print: P,
    printed: u64,
    unconfirmed: Unconfirmed,
    /// Came while no more could be printed. The broker keeps it at the prefetch.
    waiting: VecDeque<Frame>,
    /// The open transaction: its name, and how many it holds.
    transaction: Option<(String, u64)>,
    transactions: u64,
    /// A delivery on this connection could not be printed.
    has_failed: bool,
}

impl ReceiveArgs {
    /// Whether the broker keeps no message for this subscriber.
    fn is_plain_topic(&self) -> bool {
        let is_topic = |part: &str| part.trim().starts_with("/topic/");
        self.durable.is_none() && self.destination.split(',').all(is_topic)
    }

    /// Refuses or replaces `--ack auto` where it could lose messages.
    fn resolve_ack(&mut self) -> anyhow::Result<()> {
        let topic = self.is_plain_topic();
        if self.ack == Ack::Auto && self.count.is_some() && !topic {
            bail!(
                "--ack auto with --count would lose the messages that the broker sends beyond the count: omit --ack"
            );
        }
        if self.ack == Ack::Auto && self.transaction.is_some() {
            bail!("--ack auto leaves nothing to acknowledge in a --transaction: omit --ack");
        }
        if self.ack == Ack::Auto && !topic {
            // The broker would delete messages that turn out not to be printable.
            self.ack = Ack::Individual;
        }
        Ok(())
    }
}

pub async fn receive(mut args: ReceiveArgs) -> anyhow::Result<()> {
    args.client.resolve().await?;
    args.resolve_ack()?;
    let topic = args.is_plain_topic();
    let limit = args.timeout.map(|Interval(limit)| limit);
    let (broker, opening) = (args.client.broker.clone(), args.client.opening()?);
    let mut session = Session::open_within(broker, opening, limit).await?;
    let count = args.count.map_or(u64::MAX, NonZeroU64::get);
    let prefetch = u64::from(args.prefetch.get()).min(count);
    session.subscribe(Subscription {
        id: SUBSCRIPTION.to_owned(),
        destination: args.destination.clone(),
        ack: args.ack.header(),
        prefetch: u32::try_from(prefetch).expect("it is at most what was given"),
        browse: false,
        must_exist: false,
        durable: args.durable.clone(),
        describe: true,
        selector: None,
    });
    let print = |message: &Frame| {
        if topic {
            // The broker keeps no copy for this subscriber, so stopping would save nothing.
            return show_with_remark(message, args.show);
        }
        content::check(message).context(LEFT)?;
        show(message, args.show)
    };
    let mut receiver = Receiver::new(&args, session, print);
    let (mut lost, mut interrupted) = (false, false);
    // However it ends, what was printed will be acknowledged below.
    let mut printing = tokio::select! {
        done = receiver.run(count) => match done {
            Err(error) if terminal::is_output(&error) || error.is::<Unprintable>() => Err(error),
            done => {
                done?;
                lost = !receiver.session.is_connected();
                Ok(())
            }
        },
        _ = tokio::signal::ctrl_c() => {
            interrupted = true;
            Ok(())
        }
    };
    if printing.is_ok() {
        printing = terminal::flush().map_err(|error| terminal::Output(error).into());
    }
    receiver.settle().await?;
    let (printed, unknown) = (receiver.printed, receiver.unconfirmed.len());
    receiver.session.close().await?;
    printing?;
    if unknown > 0 {
        bail!(
            "{printed} messages were printed, but {unknown} acknowledgements were not confirmed: those messages may be redelivered"
        );
    }
    if lost {
        bail!(
            "the connection was lost, and no broker was found at {} before the timeout; {printed} messages had been printed",
            args.client.broker
        );
    }
    check_count(args.count, printed, interrupted)
}

fn check_count(wanted: Option<NonZeroU64>, printed: u64, interrupted: bool) -> anyhow::Result<()> {
    match wanted {
        Some(count) if interrupted && printed < count.get() => {
            bail!("interrupted after {printed} of {count} messages")
        }
        Some(count) if printed < count.get() => {
            bail!("received {printed} of {count} messages before the timeout")
        }
        _ => Ok(()),
    }
}

impl<'a, P: FnMut(&Frame) -> anyhow::Result<()>> Receiver<'a, P> {
    fn new(args: &'a ReceiveArgs, session: Session, print: P) -> Self {
        Self {
            args,
            session,
            print,
            printed: 0,
            unconfirmed: Unconfirmed::default(),
            waiting: VecDeque::new(),
            transaction: None,
            transactions: 0,
            has_failed: false,
        }
    }

    async fn run(&mut self, count: u64) -> anyhow::Result<()> {
        while self.printed < count {
            let full = self.unconfirmed.len() >= UNCONFIRMED_MAX;
            if full {
                // However large it was to be: nothing else brings receipts.
                self.commit();
            } else if let Some(message) = self.waiting.pop_front() {
                self.take(&message)?;
                continue;
            }
            let event = match self.args.timeout {
                None => self.session.next().await?,
                Some(Interval(limit)) => match timeout(limit, self.session.next()).await {
                    Ok(event) => event?,
                    Err(_nothing_came) => return Ok(()),
                },
            };
            match event {
                Event::Message(message) if full => self.keep(message)?,
                Event::Message(message) => self.take(&message)?,
                Event::Receipt(number) => self.unconfirmed.confirm(number),
                Event::Reconnected => self.reconnected(),
            }
        }
        Ok(())
    }

    /// Prints a message unless it was printed before, then acknowledges it.
    fn take(&mut self, message: &Frame) -> anyhow::Result<()> {
        let id = message.header("message-id").unwrap_or_default();
        if !self.unconfirmed.comes_again(id) {
            (self.print)(message).inspect_err(|_| self.has_failed = true)?;
            self.printed += 1;
        }
        match (self.args.ack, self.args.transaction) {
            (Ack::Auto, _) => {}
            (Ack::Client | Ack::Individual, None) => {
                let receipt = self.session.acknowledge(message, None);
                self.unconfirmed.expect(id, receipt);
            }
            (Ack::Client | Ack::Individual, Some(size)) => {
                self.acknowledge_in_transaction(message, size.get());
            }
        }
        Ok(())
    }

    fn acknowledge_in_transaction(&mut self, message: &Frame, size: u64) {
        if self.transaction.is_none() {
            self.transactions += 1;
            let name = format!("tx-{}", self.transactions);
            let begin = Frame::new(Verb::Begin).with("transaction", &name);
            self.session.send_once(&begin);
            self.transaction = Some((name, 0));
        }
        let (name, held) = self.transaction.as_mut().expect("it was just begun");
        *held += 1;
        let full = *held >= size;
        self.session.acknowledge(message, Some(name));
        let id = message.header("message-id").unwrap_or_default();
        self.unconfirmed.hold(id);
        if full {
            self.commit();
        }
    }

    fn commit(&mut self) {
        if let Some((name, _)) = self.transaction.take() {
            let commit = Frame::new(Verb::Commit).with("transaction", &name);
            let receipt = self.session.send_once_with_receipt(commit);
            self.unconfirmed.commit(receipt);
        }
    }

    /// Takes a message later.
    fn keep(&mut self, message: Frame) -> anyhow::Result<()> {
        let prefetch = self.args.prefetch.get();
        if self.waiting.len() >= prefetch as usize {
            bail!(
                "the broker sent more than the {prefetch} unacknowledged messages allowed by --prefetch"
            );
        }
        self.waiting.push_back(message);
        Ok(())
    }

    /// What was not acknowledged comes again on the new connection.
    fn reconnected(&mut self) {
        self.transaction = None;
        self.waiting.clear();
        self.unconfirmed.disconnected();
        let address = self.session.address();
        terminal::remark(&format!("connection lost; reconnected to {address}"));
    }

    /// Waits until everything printed is known to be acknowledged, or no more is heard of it.
    async fn settle(&mut self) -> anyhow::Result<()> {
        self.commit();
        // An acknowledgement may cover all that came before, and must not cover what was not printed.
        let covers = self.args.ack == Ack::Client;
        let mut has_unprinted = self.has_failed || !self.waiting.is_empty();
        while !self.unconfirmed.is_empty() {
            let Ok(event) = timeout(SETTLE, self.session.next()).await else {
                return Ok(());
            };
            match event? {
                Event::Message(message) => {
                    let id = message.header("message-id").unwrap_or_default();
                    if covers && has_unprinted {
                        continue;
                    }
                    if self.unconfirmed.comes_again(id) {
                        let receipt = self.session.acknowledge(&message, None);
                        self.unconfirmed.expect(id, receipt);
                    } else {
                        has_unprinted = true;
                    }
                }
                Event::Receipt(number) => self.unconfirmed.confirm(number),
                Event::Reconnected => {
                    self.reconnected();
                    has_unprinted = false;
                }
            }
        }
        Ok(())
    }
}

/// Prints what the frame has, and says on stderr if that is not the whole content.
fn show_with_remark(message: &Frame, how: Show) -> anyhow::Result<()> {
    if let Err(unprintable) = content::check(message) {
        terminal::remark(&unprintable.to_string());
    }
    show(message, how)
}

pub async fn browse(mut args: BrowseArgs) -> anyhow::Result<()> {
    args.client.resolve().await?;
    if !args.destination.starts_with("/queue/") {
        bail!("only a queue can be browsed: use /queue/NAME");
    }
    let (broker, opening) = (args.client.broker.clone(), args.client.opening()?);
    let mut session = Session::open_within(broker, opening, Some(args.timeout.0)).await?;
    session.subscribe(Subscription {
        id: SUBSCRIPTION.to_owned(),
        destination: args.destination.clone(),
        ack: "auto",
        prefetch: PREFETCH,
        browse: true,
        must_exist: true,
        durable: None,
        describe: true,
        selector: args.selector.clone(),
    });
    let count = args.count.map_or(u64::MAX, NonZeroU64::get);
    let mut printed = 0;
    while printed < count {
        let Ok(event) = timeout(args.timeout.0, session.next()).await else {
            bail!(
                "the broker did not signal the end of the queue, and no message arrived for {}",
                args.timeout
            );
        };
        if event
            .as_ref()
            .is_err_and(|error| is_missing(error, &args.destination))
        {
            terminal::remark(&format!("no such queue: {}", args.destination));
            return Ok(());
        }
        match event? {
            Event::Message(message) if message.header("browser") == Some("end") => break,
            Event::Message(message) => {
                if let Some(cause) = dead_letter_cause(&message) {
                    terminal::remark(&cause);
                }
                show_with_remark(&message, args.show)?;
                printed += 1;
            }
            Event::Reconnected if printed > 0 => {
                bail!("the connection was lost while browsing; {printed} messages had been shown");
            }
            Event::Reconnected | Event::Receipt(_) => {}
        }
    }
    terminal::flush().map_err(terminal::Output)?;
    session.close().await?;
    Ok(())
}

#[cfg(test)]
#[path = "receive_test.rs"]
mod tests;
