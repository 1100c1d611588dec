//! The node loop: waits for the world, steps the node, carries out what it wants.
//!
//! One turn takes everything that has happened meanwhile, so that what arrived
//! together is stored together: one entry, one sync. Nothing is decided here.

mod client_io;
pub(super) mod direct;
pub(super) mod handover;
mod pause;
mod snapshot;
mod tick;
mod wakeup;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::path::PathBuf;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt;
use replicamq_cluster::SnapshotManifest;
use replicamq_core::{Broker, DestinationKind, WorkBudget};
use replicamq_node::{Effect, Event, Node, Now};
use replicamq_quorum::{
    Effect as QuorumEffect, Epoch, Event as QuorumEvent, Position, Role, TransferError,
};
use replicamq_storage::{Event as StorageEvent, Fault, Replica, Storage};
use replicamq_transport::clock;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::admin::{self, Asked, Reloads, Reply};
use crate::base::addresses::Addresses;
use crate::base::deadline::Deadline;
use crate::base::gated::gated;
use crate::base::repeats::Repeats;
use crate::base::time_slice::TimeSlice;
use crate::progress::Progress;
use crate::run::attempts::Attempts;
use crate::run::board::Board;
use crate::run::client_audit::ClientAudit;
use crate::run::clients::Clients;
use crate::run::discards::DiscardLog;
use crate::run::disk::DiskWatch;
use crate::run::group::{LockLost, Seat};
use crate::run::group_commit::GroupCommit;
use crate::run::network::{Happened, Network};
use crate::run::observe::Probe;
use crate::run::site::SiteIo;
use crate::run::ticker::Ticker;
use crate::run::without_master::Reminder;
use direct::Runner;
use snapshot::{Fetched, abandons_fetch};
use wakeup::Wakeup;

/// Events of one kind that one turn takes; the other kinds wait no longer than that.
const TURN_EVENTS_MAX: usize = 512;

/// How long a master that is told to stop waits for its last commit and its successor.
const FINISH_MAX: Duration = Duration::from_secs(1);

/// Connections hear of the lease when it is so much longer: it is with each answer of a replica.
const LEASE_NEWS_MS: u64 = 20;

/// How the quorum's notes about a stalled disk begin. Its other notes concern elections and replicas.
const DISK_NOTE: &str = "this node's disk ";

/// How the loop ended.
#[derive(Debug)]
pub(crate) enum Ended {
    /// It was told to stop.
    Stopped,
    /// The store was found damaged, which is noted in it: opened again, it waits to be filled.
    Damaged,
    /// The store's cluster has yielded to nodes with data; the error applies if the store was used.
    Superseded(anyhow::Error),
    /// The empty store was marked as in sync, which applies when it is opened again.
    LossAccepted,
    /// A checkpoint is ready to be put in place of the store.
    Install {
        staging: PathBuf,
        info: SnapshotManifest,
        /// The end of the log that it replaces, if this node's store was whole.
        held: Option<Position>,
    },
    /// A checkpoint is ready to replace damaged tables. The log stays.
    ReplaceStore {
        staging: PathBuf,
        info: SnapshotManifest,
    },
}

pub(crate) struct Engine {
    pub(crate) node: Node,
    pub(crate) storage: Box<dyn Storage>,
    pub(crate) network: Network,
    pub(super) site: SiteIo,
    pub(super) handover: handover::Handover,
    /// Set if the store has a lock for which brokers compete.
    pub(super) seat: Option<Seat>,
    pub(crate) clients: Clients,
    pub(super) group_commit: GroupCommit,
    pub(crate) board: Board,
    pub(super) probe: Probe,
    pub(super) authenticator: std::sync::Arc<crate::auth::Authenticator>,
    pub(super) progress: Progress,
    /// For clients, if they are told.
    pub(super) addresses: Option<watch::Sender<Addresses>>,
    /// For the connections: they write what was decided before.
    pub(super) lease: watch::Sender<u64>,
    pub(super) ticker: Ticker,
    pub(super) slice: TimeSlice,
    pub(super) seal_timer: Deadline,
    /// At most one: the fetch of a checkpoint, or the pause before the next attempt.
    pub(crate) fetching: JoinSet<Fetched>,
    /// Removes what an abandoned fetch left.
    pub(super) clearing: JoinSet<()>,
    pub(super) attempts: Attempts,
    pub(super) disk: DiskWatch,
    pub(super) discards: DiscardLog,
    pub(super) spans: super::spans::Exporter,
    pub(super) client_audit: ClientAudit,
    pub(super) reminder: Reminder,
    pub(super) repeats: Repeats,
    pub(super) reloads: Reloads,
    /// What a scrub found, while the others cannot do without this copy.
    pub(super) rotten: Option<Fault>,
    /// What ends this life of the node, and how long a master waits first for others to be known that can fill it.
    pub(super) fatal: Option<(u64, Fault)>,
    /// The unanswered administrative requests, by token.
    pub(super) requests: BTreeMap<u64, Reply<replicamq_core::admin::Response>>,
    pub(super) last_operator: u64,
    pub(crate) effects: Vec<Effect>,
}

impl Runner {
    /// Runs until the node is told to stop, must be refilled, or cannot go on.
    pub(super) async fn run(
        &mut self,
        stop: &mut watch::Receiver<bool>,
        asked: &mut mpsc::Receiver<Asked>,
    ) -> anyhow::Result<Ended> {
        self.engine().update_format(&BTreeMap::new());
        let began_ms = clock::monotonic_ms();
        let stop = pin!(stopped(stop));
        let mut stop = gated(stop);
        let mut is_stopping = false;
        loop {
            let wakeup = self.wait(|engine, context| {
                if !is_stopping && stop.poll_unpin(context).is_ready() {
                    is_stopping = true;
                    engine.node.drain_for_stop(now(), &mut engine.effects);
                }
                if is_stopping && !engine.node.awaits_consumers() {
                    return Poll::Ready(Wakeup::Stop);
                }
                let polled = engine.poll_all(asked, context);
                if polled.is_pending() {
                    engine.slice.reset();
                }
                polled
            });
            let wakeup = wakeup.await;
            let engine = self.engine();
            let budget = WorkBudget::default();
            engine.check_disk();
            if let Some(wakeup) = wakeup
                && let Some(ended) = engine.on_wakeup(wakeup)?
            {
                if matches!(ended, Ended::Stopped) {
                    engine.finish().await?;
                }
                return Ok(ended);
            }
            engine.drain()?;
            if engine.tick_if_due()? {
                engine.check_lease(began_ms)?;
                engine.end_if_fatal()?;
                engine.end_if_panicked()?;
            }
            engine.seal()?;
            engine.carry_out().await?;
            let slice_ms = engine.slice.measure(clock::monotonic_ms());
            if engine.slice.is_used_up() || budget.is_used_up() || engine.has_unfinished() {
                engine.slice.yield_now().await;
                engine.pause_for_heartbeats(slice_ms).await?;
            }
        }
    }
}

impl Engine {
    fn on_wakeup(&mut self, wakeup: Wakeup) -> anyhow::Result<Option<Ended>> {
        match wakeup {
            Wakeup::Stop => return Ok(Some(Ended::Stopped)),
            Wakeup::Store(event) => self.on_store(event)?,
            Wakeup::Network(happened) => self.on_network(happened)?,
            Wakeup::Site(event) => self.on_site(event),
            Wakeup::Client(input) => self.on_input(input, now()),
            Wakeup::Admin(asked) => self.on_asked(asked),
            Wakeup::Fetched(fetched) => {
                return self.on_fetched(fetched.context("download a snapshot")?);
            }
            Wakeup::Timer(expired) => {
                expired?;
                // Only a missing heartbeat lets an idle replica's timer expire. It must notice a failure promptly.
                if self.ticker.is_idle() && self.follows() {
                    self.ticker.note_activity();
                }
            }
        }
        Ok(None)
    }

    /// Stores what was to ride with a later batch. Clients were not promised that it is
    /// safe, but they would get again what they are done with.
    async fn finish(&mut self) -> anyhow::Result<()> {
        self.drain()?;
        let finished = async {
            // Its successor tells that it has everything by taking its place.
            let to = self.protected_successor();
            let begun = self.node.transfer(to.as_ref(), now(), &mut self.effects);
            let hands_over = matches!(begun, Ok(_) | Err(TransferError::UnderWay(_)));
            self.carry_out().await?;
            while self.node.has_uncommitted()
                || (hands_over && !self.follows())
                || self.has_unshipped()
            {
                let wakeup = poll_fn(|context| self.poll_replication(context)).await;
                self.on_wakeup(wakeup)?;
                self.ticker.note_activity();
                self.tick_if_due()?;
                self.carry_out().await?;
            }
            anyhow::Ok(())
        };
        if let Ok(done) = timeout(FINISH_MAX, finished).await {
            done?;
            self.clients.await_responses().await;
        } else if self.has_unshipped() {
            tracing::warn!("stopping before the standby site has confirmed the last changes");
        } else if self.seat.is_some() {
            tracing::warn!("stopping before the store has confirmed the last changes");
        } else {
            tracing::warn!(
                "handover timed out: stopping before another node caught up and became master"
            );
        }
        // The store gets all that is committed: it needs the log no more for that.
        self.on_quorum(QuorumEvent::Tick);
        self.discards
            .update(admin::convert::removed(&self.node), u64::MAX);
        self.client_audit.summarize(u64::MAX);
        self.carry_out().await
    }

    /// In a program that unwinds, a panic ends only its own task.
    fn end_if_panicked(&mut self) -> anyhow::Result<()> {
        let panic = self
            .clients
            .take_panic()
            .or_else(|| self.network.take_panic());
        panic.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Whether this node is another master's: its promise is on the disk.
    pub(super) fn follows(&self) -> bool {
        matches!(self.node.quorum().role(), Role::Replica { .. })
    }

    /// Takes what else has happened already.
    fn drain(&mut self) -> anyhow::Result<()> {
        for _ in 0..TURN_EVENTS_MAX {
            match self.storage.try_event() {
                Some(event) => self.on_store(event)?,
                None => break,
            }
        }
        for _ in 0..TURN_EVENTS_MAX {
            match self.network.try_next() {
                Some(happened) => self.on_network(happened)?,
                None => break,
            }
        }
        // The writes that were just reported may have used up the space.
        self.check_disk();
        self.drain_site();
        self.drain_clients();
        Ok(())
    }

    /// Ends a turn: what it brought is stored, unless more is about to come.
    fn seal(&mut self) -> anyhow::Result<()> {
        let now_ns = clock::monotonic_ns();
        let holds = self
            .group_commit
            .holds_back(self.node.answers_owed(), now_ns)?;
        if holds && !self.node.has_large_batch() {
            return Ok(());
        }
        let is_first = !self.node.has_uncommitted();
        self.node.seal(now(), &mut self.effects);
        if is_first && self.node.has_uncommitted() {
            self.group_commit.begun(now_ns);
        }
        Ok(())
    }

    fn tell_lease(&self) {
        let ends_ms = self.node.quorum().lease_ends_ms();
        self.lease.send_if_modified(|told_ms| {
            let is_news = ends_ms < *told_ms || ends_ms - *told_ms >= LEASE_NEWS_MS;
            if is_news {
                *told_ms = ends_ms;
            }
            is_news
        });
    }

    fn advertise(&self) {
        let has_corrupt_tables = self.rotten.as_ref().is_some_and(Fault::spares_log);
        self.network
            .advertise(self.role_name(), self.node.quorum(), has_corrupt_tables);
    }

    pub(super) fn on_quorum(&mut self, event: QuorumEvent) {
        self.node
            .step(Event::Quorum(event), now(), &mut self.effects);
    }

    fn on_store(&mut self, event: StorageEvent) -> anyhow::Result<()> {
        self.ticker.note_activity();
        match event {
            StorageEvent::Log(event) => self.on_quorum(event),
            StorageEvent::Loaded { token, pairs, more } => {
                let (event, now) = (Event::Loaded { token, pairs, more }, now());
                self.slice.note_input(now.monotonic_ms);
                self.node.step(event, now, &mut self.effects);
                if self.node.awaits_definitions() {
                    self.reloads.elected.notify_one();
                }
            }
            StorageEvent::Scrubbed => {
                tracing::debug!("scrub finished: no corruption found");
                self.on_scrubbed()?;
            }
            StorageEvent::Lease { ends_ms } => self.on_lease(ends_ms),
            StorageEvent::Outage(reason) => self.on_outage(reason),
            StorageEvent::LockLost(reason) => return Err(LockLost(reason).into()),
            StorageEvent::Corrupt(fault) => self.on_rotten(fault)?,
            StorageEvent::Failed(fault) => self.on_fatal(fault)?,
        }
        Ok(())
    }

    /// The configuration allows other nodes only with a store that can be replicated.
    pub(super) fn replica(&self) -> anyhow::Result<&dyn Replica> {
        let replica = self.storage.replica();
        replica.context("this store cannot be replicated; this is a defect: report it")
    }

    fn on_network(&mut self, happened: Happened) -> anyhow::Result<()> {
        if !matches!(happened, Happened::Quorum(QuorumEvent::Received { .. })) {
            self.ticker.note_activity();
        }
        match happened {
            Happened::Quorum(event) => {
                if matches!(event, QuorumEvent::KeeperLost) {
                    self.update_member_disks(&BTreeMap::new());
                }
                self.on_observed(event);
            }
            Happened::Members(members) => {
                self.update_format(&members);
                self.update_member_disks(&members);
                self.update_addresses(&members);
                self.board.members(members);
            }
            Happened::Replaced => self.on_replaced()?,
            Happened::LossAccepted => self.on_loss_accepted()?,
            Happened::Refused(reason) => return Err(reason.into()),
        }
        Ok(())
    }

    /// What the other process acknowledged may not be here.
    fn on_replaced(&mut self) -> anyhow::Result<()> {
        if self.node.quorum().has_intact_log() {
            tracing::error!(
                "while this node was disconnected from ZooKeeper, another process ran with its node id and acknowledged messages that are missing here; this node will resynchronize from the master before it votes. Stop a node before you start it elsewhere"
            );
            self.replica()?.set_in_sync(false)?;
            self.on_quorum(QuorumEvent::Unfilled);
        }
        self.network.confirm_unfilled();
        Ok(())
    }

    async fn carry_out(&mut self) -> anyhow::Result<()> {
        self.tell_lease();
        self.clients.signal(clock::monotonic_ms());
        if !self.node.quorum().is_congested() {
            self.clients.held_lanes.clear();
        }
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Quorum(effect) => {
                    if abandons_fetch(&effect) && !self.fetching.is_empty() {
                        self.attempts.abandoned();
                        self.board.no_checkpoint("");
                        // Even a finished one is thrown away: the log may have moved past it.
                        self.fetching.shutdown().await;
                        if let Some(forget) = self.network.forget_staged() {
                            self.clearing.spawn(forget);
                        }
                    }
                    self.for_quorum(effect)?;
                }
                Effect::Client(effect) => self.for_client(effect),
                Effect::Site(effect) => self.for_site(effect),
                Effect::Load(request) => self.storage.load(request),
                Effect::Serve { epoch } => {
                    self.log_serving(epoch);
                    if self.node.broker_epoch() > Some(1) {
                        self.authenticator.throttle().begin_grace();
                    }
                    self.tend_site();
                    self.tend_group();
                    self.clients
                        .identify(self.node.broker().and_then(Broker::broker_id));
                    self.clients.rates().set_quotas(self.node.quotas());
                    self.open_unless_less_secure()?;
                }
                Effect::Retire => {
                    // They hear that there is no answer.
                    self.requests.clear();
                    self.handover.has_closed_ports = false;
                    self.handover.is_less_secure = false;
                    self.clients.close().await?;
                }
                Effect::Unreadable { reason } => anyhow::bail!("{reason}"),
            }
        }
        self.effects = effects;
        self.clients.flush();
        self.follow_handover().await
    }

    fn for_quorum(&mut self, effect: QuorumEffect) -> anyhow::Result<()> {
        self.observe_effect(&effect);
        match effect {
            QuorumEffect::Append(entries) => self.storage.append(entries),
            QuorumEffect::Truncate { keep } => self.replica()?.truncate(keep),
            QuorumEffect::StorePromise { epoch } => self.storage.store_vote(epoch),
            QuorumEffect::Apply(entries) => self.storage.apply(entries),
            QuorumEffect::Replay { to } => self.storage.replay(to),
            QuorumEffect::ReadLog {
                to,
                after,
                bytes_max,
            } => self.replica()?.read_log(to, after, bytes_max),
            QuorumEffect::Send { to, message } => self.network.send(&to, message),
            QuorumEffect::Follow { master, hello } => self.network.follow(&master, &hello),
            QuorumEffect::Unfollow => self.network.unfollow(),
            QuorumEffect::Unlink { node } => self.network.unlink(&node),
            QuorumEffect::Install { master, epoch } => self.fetch(&master, epoch),
            QuorumEffect::Claim { epoch, version } => self.network.claim(epoch, version),
            QuorumEffect::Publish { epoch, voters } => self.network.publish(epoch, voters),
            QuorumEffect::Filled => {
                self.replica()?
                    .set_in_sync(true)
                    .context("mark the store as in sync")?;
                self.network.confirm_filled();
            }
            QuorumEffect::GiveUpCopy => self.give_up_copy()?,
            QuorumEffect::Role(role) => self.role_changed(&role),
            QuorumEffect::Committed { .. } => {}
            QuorumEffect::Lease { held } => {
                let is_retiring =
                    self.node.broker().is_none() || self.node.quorum().has_called_successor();
                if self.seat.is_some() && !held {
                    tracing::warn!("the lease has lapsed; client requests are paused");
                } else if self.is_standalone()
                    || self.node.quorum().lacks_store()
                    || (!held && is_retiring)
                {
                    tracing::debug!(held, "lease changed");
                } else if held && self.site.is_configured() {
                    tracing::info!("quorum established");
                } else if held {
                    tracing::info!("quorum established; serving client requests");
                } else {
                    tracing::warn!("quorum lost; client requests are paused");
                }
            }
            QuorumEffect::Diverged(found) => anyhow::bail!(
                "{found}: acknowledged messages are at risk, so this node keeps its data and stops. The most likely cause is that an old backup was restored on another node. Delete nothing until you know which data is correct. If it is the master's, move this node's directory aside and start the node; if it is this node's, stop the other nodes, move their directories aside and keep them, and see `replicamq cluster accept-loss --help`"
            ),
            QuorumEffect::Note(note) => {
                self.board.note(&note);
                if !self.is_standalone() || (note.starts_with(DISK_NOTE) && self.seat.is_none()) {
                    self.say(&note);
                }
            }
        }
        Ok(())
    }

    fn role_changed(&mut self, role: &Role) {
        let text = match role {
            Role::Electing => "electing: looking for a master".to_owned(),
            Role::Candidate { epoch } => format!("candidate for epoch {epoch}"),
            Role::Replica { master, epoch } => format!("replica of {master} in epoch {epoch}"),
            Role::Rising { epoch } if self.node.quorum().lacks_store() => {
                format!("elected in epoch {epoch}, only to pass its log to an intact node")
            }
            Role::Rising { epoch } => format!("elected in epoch {epoch}, preparing to serve"),
            Role::Master { epoch } => format!("master in epoch {epoch}"),
        };
        if !self.is_standalone() {
            self.say(&format!("role: {text}"));
        }
        self.progress.status(&text);
        self.board.role(role);
        self.follow_mastership();
        self.advertise();
    }

    /// For the log; what is said again and again, as by a node that all others refuse, is
    /// said less often.
    fn say(&mut self, text: &str) {
        if self.repeats.allow(text, clock::monotonic_ms()) {
            tracing::info!("{text}");
        } else {
            tracing::debug!("{text}");
        }
    }

    /// A standalone broker elects itself, which is of no interest to its operator.
    pub(super) fn is_standalone(&self) -> bool {
        matches!(self.network, Network::Standalone { .. })
    }

    /// Logs what the broker recovered before it serves clients.
    fn log_serving(&self, epoch: Epoch) {
        if !self.is_standalone() || self.seat.is_some() {
            tracing::info!(%epoch, "this node is master");
        }
        let mut queues = self
            .node
            .broker()
            .map(Broker::destinations)
            .unwrap_or_default();
        queues.retain(|destination| destination.kind == DestinationKind::Queue);
        let messages: u64 = queues.iter().map(|queue| queue.depth).sum();
        tracing::info!(
            "recovered {messages} message(s) in {} queue(s)",
            queues.len()
        );
    }

    fn role_name(&self) -> &'static str {
        admin::role_name(&self.node)
    }
}

/// Ends when the process is to end.
pub(super) async fn stopped(stop: &mut watch::Receiver<bool>) {
    drop(stop.wait_for(|stop| *stop).await);
}

pub(crate) fn now() -> Now {
    Now {
        monotonic_ms: clock::monotonic_ms(),
        unix_ms: super::frozen::unix_ms(),
    }
}
