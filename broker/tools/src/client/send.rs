//! `replicamq send`: messages from arguments, from stdin, or made up.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::num::NonZeroUsize;

use anyhow::{Context, bail};
use bytes::Bytes;
use clap::{ArgAction, Args};
use replicamq_protocols::stomp::{Frame, Verb};
use tokio::io::{AsyncReadExt, Stdin};

use super::lines::Lines;
use super::options::{destination, header};
use super::session::SessionError;
use super::{ClientOptions, Event, Session};
use crate::terminal;

/// A single body is held in memory; it is as much as a broker can be configured to take.
const BODY_BYTES_MAX: u64 = 512 << 20;

/// Without receipts, so much may wait for the socket.
const UNSENT_BYTES_MAX: usize = 256 << 10;

/// Send messages to a queue or a topic.
///
/// A send is complete when the broker's receipt arrives. In a cluster, the message is then on disk on a majority of the
/// nodes. If the master fails, messages without a receipt are resent to the new master, which discards duplicates by
/// their `_AMQ_DUPL_ID` header.
#[derive(Debug, Args)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a flag of its own on the command line"
)]
#[command(after_help = "\
Examples:
  replicamq send /queue/orders 'first order' 'second order'
  echo '{\"id\": 7}' | replicamq send /queue/orders --header content-type=application/json
  replicamq send /queue/lines --stdin-lines < access.log
  replicamq send /queue/load --count 100000 --size 1024 --in-flight 500
  replicamq send /queue/orders --transaction 10 --stdin-lines < orders.txt
  replicamq send /topic/news 'hello' --broker 'failover:(tcp://a:61613,tcp://b:61613,tcp://c:61613)'

The exit code is 1 if sending stopped early; the error reports how many messages were acknowledged.")]
pub struct SendArgs {
    /// Destination to send to: /queue/NAME or /topic/NAME; a bare NAME is a queue
    #[arg(value_parser = destination)]
    destination: String,

    /// Message bodies, one per argument; if none is given, stdin is sent as one message
    #[arg(value_name = "BODY", conflicts_with_all = ["stdin_lines", "size"])]
    bodies: Vec<String>,

    /// Send each line of stdin as a message
    #[arg(long, conflicts_with = "size")]
    stdin_lines: bool,

    /// Generate message bodies of this many bytes
    #[arg(long, value_name = "BYTES")]
    size: Option<u32>,

    /// Send each message this many times
    #[arg(
        long,
        default_value = "1",
        value_name = "N",
        conflicts_with = "stdin_lines"
    )]
    count: u64,

    /// Header to set on each message, as name=value; may be repeated
    #[arg(long = "header", short = 'H', value_parser = header, value_name = "NAME=VALUE")]
    headers: Vec<(String, String)>,

    /// Whether the messages must survive a crash of the broker
    #[arg(long, default_value_t = true, action = ArgAction::Set, value_name = "BOOL")]
    persistent: bool,

    /// Whether to wait for receipts; without them a lost message goes unnoticed
    #[arg(long, default_value_t = true, action = ArgAction::Set, value_name = "BOOL")]
    receipt: bool,

    /// Send messages in transactions of this size
    #[arg(long, value_name = "N")]
    transaction: Option<NonZeroUsize>,

    /// Maximum number of messages (or transactions) awaiting a receipt
    #[arg(long, default_value = "100", value_name = "N")]
    in_flight: NonZeroUsize,

    /// Do not print the number of messages sent or reconnection notices
    #[arg(long, short)]
    quiet: bool,

    #[command(flatten)]
    client: ClientOptions,
}

/// What the commands that send take their messages from.
enum Bodies {
    /// Each so many times, in turn.
    Listed {
        bodies: Vec<Bytes>,
        next: usize,
        rounds: u64,
    },
    Lines(Box<Lines<Stdin>>),
}

impl Bodies {
    async fn from(args: &SendArgs) -> anyhow::Result<Self> {
        if args.stdin_lines {
            let lines = Lines::new(tokio::io::stdin(), BODY_BYTES_MAX);
            return Ok(Self::Lines(Box::new(lines)));
        }
        let bodies = if let Some(size) = args.size {
            vec![filler(size)]
        } else if args.bodies.is_empty() {
            vec![whole_stdin().await?]
        } else {
            args.bodies
                .iter()
                .map(|body| Bytes::from(body.clone()))
                .collect()
        };
        Ok(Self::Listed {
            bodies,
            next: 0,
            rounds: args.count,
        })
    }

    /// The next message; `None` after the last. May be dropped at any time.
    async fn next(&mut self) -> anyhow::Result<Option<Bytes>> {
        match self {
            Self::Lines(lines) => lines.next().await,
            Self::Listed {
                bodies,
                next,
                rounds,
            } => {
                if *rounds == 0 {
                    return Ok(None);
                }
                let body = bodies[*next].clone();
                *next += 1;
                if *next == bodies.len() {
                    (*next, *rounds) = (0, *rounds - 1);
                }
                Ok(Some(body))
            }
        }
    }
}

async fn whole_stdin() -> anyhow::Result<Bytes> {
    if std::io::stdin().is_terminal() {
        terminal::remark("reading the message from stdin; end it with Ctrl-D");
    }
    let mut body = Vec::new();
    let mut stdin = tokio::io::stdin().take(BODY_BYTES_MAX + 1);
    stdin.read_to_end(&mut body).await.context("read stdin")?;
    if body.len() as u64 > BODY_BYTES_MAX {
        bail!(
            "stdin exceeds the maximum message size of {BODY_BYTES_MAX} bytes: split it, or send it line by line with --stdin-lines"
        );
    }
    Ok(Bytes::from(body))
}

/// Printable, and not the same byte over and over.
fn filler(size: u32) -> Bytes {
    (0..size)
        .map(|at| b'a' + u8::try_from(at % 26).expect("26 fits"))
        .collect()
}

/// Numbers the messages of one run so that no other run has the same ids.
struct Ids {
    run: String,
    last: u64,
}

impl Ids {
    fn new() -> Self {
        Self {
            run: format!("{:016x}", rand::random::<u64>()),
            last: 0,
        }
    }

    fn next(&mut self) -> String {
        self.last += 1;
        format!("ID:{}-{}", self.run, self.last)
    }
}

struct Sender<'a> {
    args: &'a SendArgs,
    session: Session,
    ids: Ids,
    /// Messages of the transaction that is being filled.
    open: Vec<Frame>,
    sent: u64,
    acknowledged: u64,
    /// How many messages each receipt that has not come will acknowledge.
    waiting: BTreeMap<u64, u64>,
}

pub async fn send(mut args: SendArgs) -> anyhow::Result<()> {
    args.client.resolve().await?;
    let mut bodies = Bodies::from(&args).await?;
    let session = Session::open(args.client.broker.clone(), args.client.opening()?).await?;
    let mut sender = Sender {
        args: &args,
        session,
        ids: Ids::new(),
        open: Vec::new(),
        sent: 0,
        acknowledged: 0,
        waiting: BTreeMap::new(),
    };
    tokio::select! {
        done = sender.run(&mut bodies) => done.map_err(|error| {
            let so_far = sender.so_far(sender.rejected(&error));
            error.context(so_far)
        })?,
        // What was sent is sent, what has no receipt is unknown.
        _ = tokio::signal::ctrl_c() => bail!("{}: interrupted", sender.so_far(0)),
    }
    let sent = sender.sent;
    sender.session.close().await?;
    if !args.quiet {
        let what = if args.receipt || args.transaction.is_some() {
            "sent and acknowledged"
        } else {
            "sent"
        };
        terminal::remark(&format!("{what}: {sent}"));
    }
    Ok(())
}

impl Sender<'_> {
    /// How many messages are certainly not stored because of this error. A resent one may be stored by an earlier master.
    fn rejected(&self, error: &anyhow::Error) -> u64 {
        let refusal = error.downcast_ref().and_then(SessionError::refusal);
        let number = refusal.and_then(|(_, number)| number);
        let number = number.filter(|number| !self.session.was_resent(*number));
        number
            .and_then(|number| self.waiting.get(&number).copied())
            .unwrap_or(0)
    }

    /// For one who must go on from here.
    fn so_far(&self, rejected: u64) -> String {
        let sent = self.sent;
        if !self.args.receipt && self.args.transaction.is_none() {
            return format!("stopped after {sent} messages, sent without receipts");
        }
        let acknowledged = self.acknowledged;
        if acknowledged == sent {
            return format!("stopped after {sent} messages, all acknowledged");
        }
        let outcomes = [
            (rejected, "refused and not stored"),
            (
                sent - acknowledged - rejected,
                "may or may not have arrived",
            ),
        ];
        let outcomes = outcomes.iter().filter(|(count, _)| *count > 0);
        let outcomes: Vec<_> = outcomes
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        format!(
            "stopped after {sent} messages: {acknowledged} were acknowledged, {}",
            outcomes.join(", ")
        )
    }

    async fn run(&mut self, bodies: &mut Bodies) -> anyhow::Result<()> {
        let in_flight = self.args.in_flight.get();
        let mut more = true;
        while more || self.session.unsafe_len() > 0 {
            if more && self.session.unsafe_len() < in_flight {
                tokio::select! {
                    biased;
                    body = bodies.next() => if let Some(body) = body? {
                        self.put(body).await?;
                    } else {
                        self.end_transaction();
                        more = false;
                    },
                    // While input is slow, receipts and heart-beats go on.
                    event = self.session.next() => self.note(&event?)?,
                }
            } else {
                let event = self.session.next().await?;
                self.note(&event)?;
            }
        }
        self.session.flush().await?;
        Ok(())
    }

    async fn put(&mut self, body: Bytes) -> anyhow::Result<()> {
        let frame = self.frame(body);
        self.sent += 1;
        match self.args.transaction {
            Some(size) => {
                self.open.push(frame);
                if self.open.len() == size.get() {
                    self.end_transaction();
                }
            }
            None if self.args.receipt => {
                let number = self.session.send_safely(frame);
                self.waiting.insert(number, 1);
            }
            None => {
                self.session.send_once(&frame);
                if self.session.unsent() > UNSENT_BYTES_MAX {
                    self.session.flush().await?;
                }
            }
        }
        Ok(())
    }

    fn end_transaction(&mut self) {
        if !self.open.is_empty() {
            let held = self.open.len() as u64;
            let open = std::mem::take(&mut self.open);
            let number = self.session.send_transaction(open);
            self.waiting.insert(number, held);
        }
    }

    fn frame(&mut self, body: Bytes) -> Frame {
        let mut frame = Frame::new(Verb::Send).with("destination", &self.args.destination);
        let has_header = |wanted: &str| self.args.headers.iter().any(|(name, _)| name == wanted);
        let id = self.ids.next();
        let persistent = if self.args.persistent {
            "true"
        } else {
            "false"
        };
        for (name, value) in [
            ("persistent", persistent),
            ("message-id", &id),
            ("_AMQ_DUPL_ID", &id),
        ] {
            if !has_header(name) {
                frame.push(name, value);
            }
        }
        for (name, value) in &self.args.headers {
            frame.push(name, value);
        }
        if str::from_utf8(&body).is_ok() {
            // Else JMS clients take it for octets, because it says how long it is. What the user says counts
            // before this.
            frame.push("amq-msg-type", "text");
        }
        frame.with_body(body)
    }

    fn note(&mut self, event: &Event) -> anyhow::Result<()> {
        match event {
            Event::Receipt(number) => {
                self.acknowledged += self.waiting.remove(number).unwrap_or(0);
                Ok(())
            }
            Event::Reconnected => {
                if !self.args.quiet {
                    let (address, again) = (self.session.address(), self.session.unsafe_len());
                    terminal::remark(&format!(
                        "connection lost; reconnected to {address}, resending {again}"
                    ));
                }
                Ok(())
            }
            Event::Message(_) => bail!("the broker delivered a message without a subscription"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser;
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;
    use tokio::time::timeout;

    use super::*;
    use crate::client::peer::Peer;

    #[test]
    fn ids_differ_between_messages_and_runs() {
        let (mut one, mut two) = (Ids::new(), Ids::new());
        assert_ne!(one.next(), one.next());
        assert_ne!(one.next(), two.next());
    }

    #[derive(Debug, Parser)]
    struct Send {
        #[command(flatten)]
        args: SendArgs,
    }

    #[tokio::test]
    async fn one_that_breaks_off_says_how_many_were_acknowledged() {
        let refused = |flags: &'static [&str], receipts: u32| async move {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let uri = listener.local_addr().unwrap().to_string();
            let mut broker = JoinSet::new();
            broker.spawn(async move {
                let mut peer = Peer::accept(&listener).await;
                let mut left = receipts;
                while left > 0 {
                    let frame = peer.read().await;
                    if frame.header("receipt").is_some() {
                        peer.receipt(&frame).await;
                        left -= 1;
                    }
                }
                peer.read().await;
                peer.write(&Frame::new(Verb::Error).with("message", "no more"))
                    .await;
                // Until the client goes.
                while peer.try_read().await.is_some() {}
            });
            let program = ["send", "/queue/q", "--broker", &uri, "--size", "3"];
            let args = Send::try_parse_from(program.iter().chain(flags))
                .unwrap()
                .args;
            let sent = timeout(Duration::from_secs(10), send(args)).await;
            format!("{:#}", sent.expect("it ends").unwrap_err())
        };
        let said = refused(&["--count", "10", "--in-flight", "1"], 3).await;
        assert!(
            said.starts_with("stopped after 4 messages: 3 were acknowledged, 1 may or may not"),
            "{said}"
        );
        assert!(said.ends_with("the broker refused: no more"), "{said}");
        let flags = &["--count", "10", "--transaction", "4", "--in-flight", "1"];
        let said = refused(flags, 1).await;
        assert!(
            said.starts_with("stopped after 8 messages: 4 were acknowledged"),
            "{said}"
        );
    }

    #[tokio::test]
    async fn a_message_that_is_refused_after_a_failover_may_be_stored() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("failover:({})", listener.local_addr().unwrap());
        let mut broker = JoinSet::new();
        broker.spawn(async move {
            Peer::accept(&listener).await.read().await;
            let mut peer = Peer::accept(&listener).await;
            let resent = peer.read().await;
            let error =
                Frame::new(Verb::Error).with("receipt-id", resent.header("receipt").unwrap());
            peer.write(&error).await;
            while peer.try_read().await.is_some() {}
        });
        let args = Send::try_parse_from(["send", "q", "x", "--quiet", "--broker", &uri]);
        let sent = timeout(Duration::from_secs(10), send(args.unwrap().args)).await;
        assert_eq!(
            sent.expect("it ends").unwrap_err().to_string(),
            "stopped after 1 messages: 0 were acknowledged, 1 may or may not have arrived"
        );
    }

    #[tokio::test]
    async fn listed_bodies_come_in_turn_as_often_as_asked() {
        let list = ["a", "b"].map(Bytes::from);
        let mut bodies = Bodies::Listed {
            bodies: list.to_vec(),
            next: 0,
            rounds: 2,
        };
        let mut seen = String::new();
        while let Some(body) = bodies.next().await.unwrap() {
            seen.push_str(std::str::from_utf8(&body).unwrap());
        }
        assert_eq!(seen, "abab");
    }
}
