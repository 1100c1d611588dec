//! Moves the messages of one queue or durable subscription.
//!
//! Each batch is imported with its keys, then acknowledged at the source, and its keys are released once
//! the source has confirmed that. After a crash, the source redelivers the unacknowledged messages, and
//! the target skips those whose keys it holds.

use std::collections::{BTreeSet, VecDeque};
use std::mem::take;
use std::time::Duration;

use anyhow::{Context, bail};
use replicamq_proto::archive::v1::{Entry, Target};
use replicamq_protocols::openwire::client::{self, Range, RequestId};
use replicamq_protocols::openwire::{
    ConsumerId, Message, MessageDispatch, MessageId, ProducerId, Unfit,
};
use replicamq_transport::clock;
use tokio::time::timeout;

use super::connection::{Connection, Event};
use super::firings::{Firing, Firings};
use super::inventory::Backlog;
use super::progress::Progress;
use super::repeats::Repeats;
use super::report::Counts;
use super::target::{self, BATCH_BYTES, BATCH_MESSAGES};
use super::tracking::{Received, Tracking};
use crate::archive::{Exporter, Importer};
use crate::status::RetryingClient;

/// Above the Java client's default of 1,000: ActiveMQ replaces exactly that value with its policy's, and
/// reorders a longer list of redeliveries than the prefetch if this consumer dies.
const PREFETCH: i32 = 1_100;

/// A pause after which a partial batch is imported, or the source is asked whether it is empty.
const IDLE_MIN: Duration = Duration::from_millis(10);
const IDLE_MAX: Duration = Duration::from_secs(1);

/// How long a queue may hold messages without dispatching one.
const STALL_MS: u64 = 30_000;

/// Dispatch attempts that are requested with the first probe. Their total doubles with each further one.
const READS_MIN: usize = 10;

/// Starts the id of a ReplicaMQ broker in a message's broker path.
const REPLICAMQ_ID: &str = "ID:replicamq-";

/// The parts of a migration that every drain uses.
#[derive(Debug)]
pub(super) struct Sink<'a> {
    pub(super) importer: Importer,
    pub(super) firings: Firings,
    pub(super) progress: &'a Progress,
    pub(super) exporter: Exporter,
    pub(super) tracking: Tracking,
    /// Describes possible losses and duplicates that another run can neither repair nor detect.
    pub(super) uncertainties: BTreeSet<String>,
}

impl<'a> Sink<'a> {
    pub(super) fn new(admin: &RetryingClient, broker_name: &str, progress: &'a Progress) -> Self {
        Self {
            importer: target::importer(admin, broker_name),
            firings: Firings::default(),
            progress,
            exporter: Exporter::new(admin.clone()),
            tracking: Tracking::new(admin, broker_name),
            uncertainties: BTreeSet::new(),
        }
    }
}

#[derive(Debug, Default)]
struct Batch {
    entries: Vec<Entry>,
    /// All received messages, including those without an entry.
    range: Range,
    /// ActiveMQ finds the end of a range by its id, which must therefore be unique in a batch.
    ids: BTreeSet<(Option<ProducerId>, i64)>,
    bytes: usize,
}

/// A pending question whether the source has more messages.
#[derive(Debug, PartialEq, Eq)]
enum Probe {
    /// A queue dispatches from its own thread, so only a browser can tell.
    Browser(ConsumerId),
    /// A durable subscription dispatches before it responds.
    Ping(RequestId),
}

#[derive(Debug)]
pub(super) struct Drain<'a, 'p> {
    connection: &'a mut Connection,
    sink: &'a mut Sink<'p>,
    backlog: &'a Backlog,
    counts: &'a mut Counts,
    target: Target,
    consumer: ConsumerId,
    batch: Batch,
    /// The commits that the source has not confirmed, oldest first, with the keys of their messages.
    commits: VecDeque<(RequestId, Vec<String>)>,
    releasable: Vec<String>,
    probe: Option<Probe>,
    received: u64,
    already_received: Received,
    /// The dispatch attempts that were requested since the last message.
    empty_reads: usize,
    repeats: Repeats,
}

impl<'a, 'p> Drain<'a, 'p> {
    pub(super) async fn start(
        connection: &'a mut Connection,
        sink: &'a mut Sink<'p>,
        backlog: &'a Backlog,
        counts: &'a mut Counts,
    ) -> anyhow::Result<Self> {
        let target = target::of_backlog(backlog);
        let already_received = sink.tracking.received(&target).await?;
        let (consumer, _) = connection.client.subscribe(backlog.consumer(PREFETCH))?;
        Ok(Self {
            connection,
            sink,
            backlog,
            counts,
            target,
            consumer,
            batch: Batch::default(),
            commits: VecDeque::new(),
            releasable: Vec::new(),
            probe: None,
            received: 0,
            already_received,
            empty_reads: 0,
            repeats: Repeats::default(),
        })
    }

    /// Runs until the source is empty, and returns the number of messages taken from it. If this fails or
    /// is cancelled, the connection must be closed.
    pub(super) async fn run(mut self) -> anyhow::Result<u64> {
        let (mut idle, mut received_ms) = (IDLE_MIN, clock::monotonic_ms());
        loop {
            let Ok(event) = timeout(idle, self.connection.next()).await else {
                self.when_idle().await?;
                continue;
            };
            match event? {
                Event::Dispatch(it) if it.consumer_id.as_ref() == Some(&self.consumer) => {
                    self.end_probe()?;
                    self.empty_reads = 0;
                    self.receive(*it).await?;
                    (idle, received_ms) = (IDLE_MIN, clock::monotonic_ms());
                }
                Event::Dispatch(it) if self.is_probe(it.consumer_id.as_ref()) => {
                    self.end_probe()?;
                    if it.message.is_none() {
                        break;
                    }
                    if clock::monotonic_ms() - received_ms > STALL_MS {
                        bail!(
                            "ActiveMQ has messages but does not dispatch them: resume the queue if it is paused, and close its other consumers"
                        );
                    }
                    idle = (idle * 2).min(IDLE_MAX);
                }
                Event::Dispatch(_) => {}
                Event::Confirmed(id) if self.probe == Some(Probe::Ping(id)) => {
                    if self.remaining_reads() == 0 {
                        break;
                    }
                    self.probe = None;
                }
                Event::Confirmed(id) => {
                    while let Some((_, keys)) = self.commits.pop_front_if(|(it, _)| *it <= id) {
                        self.releasable.extend(keys);
                    }
                }
            }
        }
        let closed = self.connection.client.close_consumer(&self.consumer)?;
        self.connection.confirm(closed).await?;
        if !self.releasable.is_empty() {
            self.import(&[]).await?;
        }
        if self.repeats.count > 0 {
            bail!(
                "ActiveMQ dispatched {} messages twice, and may be withholding as many: restart it, and run this again",
                self.repeats.count
            );
        }
        Ok(self.received)
    }

    async fn when_idle(&mut self) -> anyhow::Result<()> {
        if self.batch.range.count > 0 {
            return self.flush().await;
        }
        if self.commits.is_empty() && self.probe.is_none() {
            let reads = self.remaining_reads().min(self.empty_reads.max(READS_MIN));
            self.empty_reads += reads;
            let client = &mut self.connection.client;
            for _ in 0..reads {
                client.set_topic_prefetch(&self.consumer, PREFETCH)?;
            }
            self.probe = Some(match self.backlog.durable {
                Some(_) => Probe::Ping(client.ping()?),
                None => Probe::Browser(client.subscribe(self.backlog.browser(1))?.0),
            });
        }
        Ok(())
    }

    fn remaining_reads(&self) -> usize {
        (self.backlog.durable.as_ref()).map_or(0, |it| it.empty_reads() - self.empty_reads)
    }

    fn note_uncertainties(&mut self, message: &Message, firing: &Firing) {
        let backlog = self.backlog;
        if let Firing::Ambiguous(id) = firing {
            self.sink.uncertainties.insert(format!(
                "{backlog}: the message of job {id} may be delivered twice: it cannot be told from that of a job that was moved"
            ));
        }

        if backlog.durable.is_some()
            && is_bridged(message)
            && !self.sink.tracking.existed(&self.target)
        {
            self.sink.uncertainties.insert(format!(
                "{backlog} has missed any messages published on ReplicaMQ between the removal of the bridge and this run, because `migrate --prepare` had not created it there: publish them again"
            ));
        }
    }

    fn is_probe(&self, consumer: Option<&ConsumerId>) -> bool {
        matches!(&self.probe, Some(Probe::Browser(browser)) if Some(browser) == consumer)
    }

    fn end_probe(&mut self) -> anyhow::Result<()> {
        if let Some(Probe::Browser(browser)) = self.probe.take() {
            self.connection.client.close_consumer(&browser)?;
        }
        Ok(())
    }

    async fn receive(&mut self, dispatch: MessageDispatch) -> anyhow::Result<()> {
        let (Some(message), Some(destination)) = (dispatch.message, dispatch.destination) else {
            return Ok(());
        };
        let id: MessageId = message.message_id.clone().context("a message has no id")?;
        let identity = (id.producer_id.clone(), id.producer_sequence_id);
        let key = target::message_key(&message, &destination);
        let is_repeat = self.backlog.durable.is_some() && self.repeats.note(&key);
        if self.batch.ids.contains(&identity) {
            self.flush().await?;
        }
        self.batch.bytes += target::size(&message);
        let firing = self.sink.firings.classify(&message);
        self.note_uncertainties(&message, &firing);
        if self.already_received.contains(&message, &destination) {
            self.counts.already_received += u64::from(!is_repeat);
        } else if firing != Firing::Imported && !is_repeat {
            let stored = match client::stored(message, &destination) {
                Ok(stored) => stored,
                Err(unfit) => {
                    self.flush().await?;
                    bail!(refusal(&id, &unfit));
                }
            };
            self.batch.entries.push(Entry {
                message: Some(stored),
                redeliveries: dispatch.redelivery_counter.try_into().unwrap_or(0),
                key,
                ..Entry::default()
            });
        }
        self.counts.fell_due += u64::from(firing != Firing::Unrelated);
        self.received += 1;
        self.batch.ids.insert(identity);
        let range = &mut self.batch.range;
        range.first.get_or_insert_with(|| id.clone());
        (range.last, range.destination) = (Some(id), Some(destination));
        range.count += 1;
        if self.batch.ids.len() >= BATCH_MESSAGES || self.batch.bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        let batch = take(&mut self.batch);
        if batch.range.count == 0 {
            return Ok(());
        }
        self.import(&batch.entries).await?;
        let commit = self.connection.client.commit(&self.consumer, batch.range)?;
        let keys = batch.entries.into_iter().map(|entry| entry.key);
        self.commits.push_back((commit, keys.collect()));
        Ok(())
    }

    async fn import(&mut self, entries: &[Entry]) -> anyhow::Result<()> {
        // The JDBC store keeps only the last acknowledgement, so that of a repetition brings later messages back.
        let release = if self.repeats.is_repeating {
            Vec::new()
        } else {
            take(&mut self.releasable)
        };
        let import = (self.sink.importer).import_keyed(&self.target, entries, release);
        let moved = self.counts.advance(import.await?.total);
        self.sink.progress.add(moved);
        Ok(())
    }
}

/// Describes a message that stays on the source, and with it the rest of its backlog.
pub(super) fn refusal(id: &MessageId, unfit: &Unfit) -> String {
    format!("message {id} cannot be moved, so consume or delete it on ActiveMQ: {unfit}")
}

/// Whether a message came to ActiveMQ from ReplicaMQ.
pub(super) fn is_bridged(message: &Message) -> bool {
    let mut path = message.broker_path.iter().flatten().flatten();
    path.any(|broker| broker.value.starts_with(REPLICAMQ_ID))
}
