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
use replicamq_protocols::openwire::{ConsumerId, MessageDispatch, MessageId, ProducerId};
use replicamq_transport::clock;
use tokio::time::timeout;

use super::connection::{Connection, Event};
use super::inventory::Backlog;
use super::jobs::{Firing, Firings};
use super::progress::Progress;
use super::report::Counts;
use super::target::{self, BATCH_BYTES, BATCH_MESSAGES};
use crate::archive::Importer;

/// Above the Java client's default of 1,000: ActiveMQ replaces exactly that value with its policy's, and
/// reorders a longer list of redeliveries than the prefetch if this consumer dies.
const PREFETCH: i32 = 1_100;

/// A pause after which a partial batch is imported, or the source is asked whether it is empty.
const IDLE_MIN: Duration = Duration::from_millis(10);
const IDLE_MAX: Duration = Duration::from_secs(1);

/// How long a queue may hold messages without dispatching one.
const STALL_MS: u64 = 30_000;

/// The parts of a migration that every drain uses.
#[derive(Debug)]
pub(super) struct Sink<'a> {
    pub(super) importer: Importer,
    pub(super) firings: Firings,
    pub(super) progress: &'a Progress,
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
}

impl<'a, 'p> Drain<'a, 'p> {
    pub(super) fn start(
        connection: &'a mut Connection,
        sink: &'a mut Sink<'p>,
        backlog: &'a Backlog,
        counts: &'a mut Counts,
    ) -> anyhow::Result<Self> {
        let (consumer, _) = connection.client.subscribe(backlog.consumer(PREFETCH))?;
        Ok(Self {
            connection,
            sink,
            backlog,
            counts,
            target: target::of_backlog(backlog),
            consumer,
            batch: Batch::default(),
            commits: VecDeque::new(),
            releasable: Vec::new(),
            probe: None,
            received: 0,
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
                Event::Confirmed(id) if self.probe == Some(Probe::Ping(id)) => break,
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
        Ok(self.received)
    }

    async fn when_idle(&mut self) -> anyhow::Result<()> {
        if self.batch.range.count > 0 {
            return self.flush().await;
        }
        if self.commits.is_empty() && self.probe.is_none() {
            let client = &mut self.connection.client;
            self.probe = Some(match self.backlog.durable {
                Some(_) => Probe::Ping(client.ping()?),
                None => Probe::Browser(client.subscribe(self.backlog.browser(1))?.0),
            });
        }
        Ok(())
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
        if self.batch.ids.contains(&identity) {
            self.flush().await?;
        }
        self.batch.bytes += target::size(&message);
        let firing = self.sink.firings.classify(&message);
        if firing != Firing::Imported {
            let key = target::message_key(&message, &destination);
            let stored = match client::stored(message, &destination) {
                Ok(stored) => stored,
                Err(unfit) => {
                    self.flush().await?;
                    bail!(
                        "message {id} cannot be moved, so consume or delete it on ActiveMQ: {unfit}"
                    );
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
        let release = take(&mut self.releasable);
        let import = (self.sink.importer).import_keyed(&self.target, entries, release);
        let moved = self.counts.advance(import.await?.total);
        self.sink.progress.add(moved);
        Ok(())
    }
}
