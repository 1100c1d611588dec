//! Building a node up, and taking it down again.

#[cfg(feature = "rocksdb")]
pub(crate) mod replicated;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_config::{self as config, CoreInputs, Durability, StoreKind, core_limits};
use replicamq_node::{Config as NodeConfig, Node};
use replicamq_quorum::{
    Config as QuorumConfig, Copy, Limits as QuorumLimits, NodeId, Recovered, StoreCondition,
    SyncMode,
};
use replicamq_storage::{Fault, Memory, Replica, Storage, milliseconds};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Process;
use super::attempts::Attempts;
use super::board::Board;
use super::client_audit::ClientAudit;
use super::clients::Clients;
use super::discards::DiscardLog;
use super::disk::DiskWatch;
use super::engine::direct::Runner;
use super::engine::{Ended, Engine, now};
use super::group::{Group, LockLost, Seat};
use super::group_commit::GroupCommit;
use super::machine::{disk_bytes, memory_bytes};
use super::network::Network;
use super::observe::Probe;
use super::rejoin::superseded;
use super::site::SiteIo;
use super::ticker::Ticker;
use super::without_master::Reminder;
use crate::base::deadline::Deadline;
use crate::base::identity::{identity, time_zone};
use crate::base::memory::Shares;
use crate::base::places::Places;
use crate::base::repeats::Repeats;
use crate::base::time_slice::TimeSlice;
use crate::listener::{InProcess, Reserved};
use crate::network::Connectors;
use crate::run::engine::handover::Handover;

/// A standby that is told to stop waits so long for its last attempt to take the lock.
const LAST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// An open store, and the node's connection to its cluster.
pub(super) struct Backend {
    storage: Box<dyn Storage>,
    pub(super) recovered: Recovered,
    network: Network,
    /// Bounds the entries that are accepted and not yet applied.
    pub(super) in_flight_bytes_max: usize,
    /// Producers are blocked below this much free space.
    free_bytes_min: u64,
    /// The size to which percentages in limits refer; `None`: that of the data directory's volume.
    pub(super) capacity_bytes: Option<u64>,
    /// The largest stored message that the store accepts.
    pub(super) message_bytes_max: usize,
    /// Waits until nothing but `storage` uses the store.
    released: BoxFuture<'static, ()>,
    /// Waits until the store has closed, after `storage` is dropped.
    pub(super) closed: BoxFuture<'static, ()>,
}

impl Backend {
    pub(super) fn standalone(storage: impl Storage + 'static, node: &NodeId) -> Self {
        Self {
            storage: Box::new(storage),
            recovered: Recovered::default(),
            network: Network::standalone(node),
            in_flight_bytes_max: usize::MAX,
            free_bytes_min: 1,
            capacity_bytes: None,
            message_bytes_max: usize::MAX,
            released: async {}.boxed(),
            closed: async {}.boxed(),
        }
    }

    /// Closes a store that no node loop has used.
    pub(super) fn close(self) -> impl Future<Output = anyhow::Result<()>> + Send + 'static {
        close(self.storage, [self.released, self.closed])
    }
}

/// A backend's `released` and `closed`.
type Closing = [BoxFuture<'static, ()>; 2];

/// Breaks if the node's life ended before it began to run.
type Opening = anyhow::Result<ControlFlow<Ended, Backend>>;

#[cfg(not(feature = "rocksdb"))]
#[expect(clippy::unused_async, reason = "these stand in for async methods")]
impl Process {
    async fn open_replicated(&mut self, _: &mut Board) -> Opening {
        anyhow::bail!("the `rocksdb` feature is disabled")
    }

    pub(super) async fn prepare_next_life(&mut self, _: Ended) -> anyhow::Result<()> {
        unreachable!("only the replicated store is reopened")
    }
}

impl Process {
    fn clients(&self, ports: Vec<Reserved>) -> Clients {
        let places = Places::of_broker(self.config.limits.connections_max);
        self.monitor
            .conditions()
            .slots
            .insert(String::new(), places.clone());
        let shares = Shares::of(self.config.limits.connection_bytes_max);
        let in_process =
            InProcess::new(&self.config, self.lease.subscribe(), self.progress.clone());
        let connectors = Connectors::new(&self.config, self.bridge_settings.clone());
        Clients::new(
            ports,
            (in_process, connectors),
            places,
            shares.inbox,
            Arc::clone(&self.moderation),
        )
    }

    /// Runs one life after another, until the broker is told to stop.
    pub(super) async fn live_all(&mut self, ports: &mut Vec<Reserved>) -> anyhow::Result<()> {
        if let Some(group) = Group::start(self) {
            return Box::pin(self.live_in(group, ports)).await;
        }
        loop {
            match self.live(ports).await? {
                Ended::Stopped => return Ok(()),
                ended => self.prepare_next_life(ended).await?,
            }
        }
    }

    /// One life: from opening the store to closing it.
    async fn live(&mut self, ports: &mut Vec<Reserved>) -> anyhow::Result<Ended> {
        let node = NodeId::new(&self.config.node);
        let mut board = self.board(&node);
        let backend = match self.config.store {
            StoreKind::Memory => {
                tracing::info!("using the memory store: messages are lost when the broker stops");
                Backend {
                    capacity_bytes: Some(memory_bytes()?),
                    ..Backend::standalone(Memory::default(), &node)
                }
            }
            StoreKind::Shared | StoreKind::Sql => unreachable!("these stores belong to a group"),
            StoreKind::Replicated => match self.open_replicated(&mut board).await? {
                ControlFlow::Continue(backend) => backend,
                ControlFlow::Break(ended) => return Ok(ended),
            },
        };
        self.progress.ready();
        let (mut runner, closing) = self.engine(backend, board, ports, None)?;
        runner
            .engine()
            .attach_site(&self.config, self.site_link.take());
        let ended = runner.run(&mut self.stop, &mut self.asked).await;
        let engine = runner.engine();
        self.site_link = engine.site.release();
        let repairable = self.config.cluster.is_some() && engine.node.quorum().has_intact_log();
        let (retired, closed) = take_down(runner, closing).await;
        closed.await?;
        let retired = retired.map(|retired| *ports = retired);
        let ended = outcome(ended, repairable)?;
        retired.map(|()| ended)
    }

    /// All lives of a broker whose store has a lock.
    async fn live_in(&mut self, mut group: Group, ports: &mut Vec<Reserved>) -> anyhow::Result<()> {
        let lives = async {
            while let Some(backend) = self.stand_by(&mut group, ports).await? {
                let board = self.board(&NodeId::new(&self.config.node));
                self.progress.ready();
                let seat = Some(group.seat(true));
                let (mut runner, closing) = self.engine(backend, board, ports, seat)?;
                let ended = runner.run(&mut self.stop, &mut self.asked).await;
                let lost = ended.map_err(anyhow::Error::downcast::<LockLost>);
                if let Err(Ok(reason)) = &lost {
                    tracing::warn!("no longer master: {reason}; closing the client connections");
                }
                let (retired, closed) = take_down(runner, closing).await;
                group.close(closed);
                let retired = retired.map(|retired| *ports = retired);
                match lost {
                    Ok(_) => break,
                    Err(lost) => drop(lost?),
                }
                retired?;
            }
            anyhow::Ok(())
        };
        let lived = Box::pin(lives).await;
        let left = group.leave().await;
        lived.and(left)
    }

    /// Answers operators until the lock is taken. `None` if the broker is told to stop first.
    async fn stand_by(
        &mut self,
        group: &mut Group,
        ports: &mut Vec<Reserved>,
    ) -> anyhow::Result<Option<Backend>> {
        let node = NodeId::new(&self.config.node);
        let idle = Backend {
            network: Network::idle(),
            capacity_bytes: Some(0),
            ..Backend::standalone(Memory::default(), &node)
        };
        let seat = Some(group.seat(false));
        let (mut runner, closing) = self.engine(idle, self.board(&node), ports, seat)?;
        // A standby's loop has no clients and no entries, so it can be cancelled anywhere.
        let mut acquire = pin!(group.acquire(self.stop.clone()));
        let acquired = tokio::select! {
            ended = runner.run(&mut self.stop, &mut self.asked) => {
                // An attempt in progress may have taken the lease, which only closing the store releases.
                ended?;
                timeout(LAST_ATTEMPT_TIMEOUT, acquire).await.unwrap_or(Ok(None))
            }
            backend = &mut acquire => backend,
        };
        *ports = take_down(runner, closing).await.0?;
        acquired
    }

    fn engine(
        &self,
        backend: Backend,
        board: Board,
        ports: &mut Vec<Reserved>,
        seat: Option<Seat>,
    ) -> anyhow::Result<(Runner, Closing)> {
        let node_config = self.node_config(board.node().clone(), &backend)?;
        let mut node = Node::new(node_config, &backend.recovered, now());
        if seat.is_some() {
            node.limit_lease(0);
        }
        node.set_salvage_id(backend.storage.replica().and_then(Replica::salvage_id));
        if backend.storage.replica().is_some_and(Replica::is_log_only) {
            node.set_store_condition(StoreCondition::Unusable);
        }
        let mut engine = Engine {
            node,
            seat,
            storage: backend.storage,
            network: backend.network,
            site: SiteIo::default(),
            authenticator: Arc::clone(&self.authenticator),
            handover: Handover::default(),
            clients: self.clients(std::mem::take(ports)),
            group_commit: GroupCommit::new().context("create a timer")?,
            board,
            probe: Probe::new(Arc::clone(&self.monitor)),
            progress: self.progress.clone(),
            addresses: self.addresses.clone(),
            lease: self.lease.clone(),
            ticker: Ticker::new(&self.config.intervals).context("create a timer")?,
            slice: TimeSlice::default(),
            seal_timer: Deadline::default(),
            fetching: JoinSet::new(),
            clearing: JoinSet::new(),
            attempts: Attempts::default(),
            disk: DiskWatch::new(backend.free_bytes_min),
            discards: DiscardLog::default(),
            spans: super::spans::Exporter::start(&self.config),
            reminder: Reminder::default(),
            repeats: Repeats::default(),
            reloads: self.reloads.clone(),
            client_audit: ClientAudit::default(),
            rotten: None,
            fatal: None,
            requests: BTreeMap::new(),
            last_operator: 0,
            effects: Vec::new(),
        };
        engine.apply_reloads();
        engine.tend_group();
        Ok((Runner::new(engine), [backend.released, backend.closed]))
    }

    pub(super) fn board(&self, node: &NodeId) -> Board {
        let replicas = self.config.cluster.as_ref().map_or(1, |c| c.replicas);
        let mut board = Board::new(node.clone(), replicas, self.config.sync.to_string());
        board.client_addresses(self.config.client_addresses());
        board
    }

    fn node_config(&self, node: NodeId, backend: &Backend) -> anyhow::Result<NodeConfig> {
        let in_flight = backend.in_flight_bytes_max;
        let config = &self.config;
        let usual = QuorumLimits::default();
        let quorum = QuorumConfig {
            node,
            replicas: config.cluster.as_ref().map_or(1, |c| c.replicas as usize),
            weight: config.cluster.as_ref().map_or(1, |c| c.weight),
            sync: sync_mode(config.sync),
            limits: QuorumLimits {
                heartbeat_ms: milliseconds(config.intervals.heartbeat),
                lease_ms: milliseconds(config.intervals.lease),
                suspicion_ms: milliseconds(config.intervals.suspicion),
                // Otherwise a longer lease would not help a master through a longer pause.
                step_down_ms: usual
                    .step_down_ms
                    .max(milliseconds(config.intervals.suspicion)),
                unapplied_bytes_max: usual.unapplied_bytes_max.min(in_flight),
                ..usual
            },
        };
        let capacity = || {
            backend
                .capacity_bytes
                .map_or_else(|| disk_bytes(&config.directory), Ok)
        };
        let shares = Shares::of(config.limits.connection_bytes_max);
        let inputs = CoreInputs {
            message_bytes_max: backend.message_bytes_max,
            outstanding_bytes_max: shares.deliveries,
            waiting_memory_bytes: shares.blocked,
            identity: identity(config),
            time_zone: time_zone(config),
        };
        let limits = core_limits(config, inputs, memory_bytes, capacity)?;
        Ok(NodeConfig { quorum, limits })
    }
}

/// Closes the clients and leaves the cluster. Returns the client ports, and the future that closes the store.
async fn take_down(
    runner: Runner,
    closing: Closing,
) -> (
    anyhow::Result<Vec<Reserved>>,
    impl Future<Output = anyhow::Result<()>> + Send + 'static,
) {
    let mut engine = runner.into_engine();
    drop(engine.probe);
    let retired = engine.clients.retire().await.map_err(Into::into);
    engine.fetching.shutdown().await;
    engine.network.stop().await;
    (retired, close(engine.storage, closing))
}

async fn close(storage: Box<dyn Storage>, [released, closed]: Closing) -> anyhow::Result<()> {
    released.await;
    tokio::task::spawn_blocking(move || drop(storage)).await?;
    closed.await;
    Ok(())
}

/// How a life of the node ended. Damage is repaired once: a store that is damaged again before it is in
/// sync is not `repairable`.
fn outcome(ended: anyhow::Result<Ended>, repairable: bool) -> anyhow::Result<Ended> {
    match ended {
        Err(error) if repairable && is_damage(&error) => {
            tracing::error!("{error:#}; closing the store to repair it");
            Ok(Ended::Damaged)
        }
        ended => ended.or_else(superseded),
    }
}

/// Whether a master can repair what ended a life.
fn is_damage(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(Fault::is_corruption)
}

/// The mode in the words of the quorum.
fn sync_mode(configured: config::SyncMode) -> SyncMode {
    let copy = |durability| match durability {
        Durability::Disk => Copy::Disk,
        Durability::Mem => Copy::Memory,
        Durability::None => Copy::None,
    };
    SyncMode {
        local: copy(configured.local),
        remote: copy(configured.remote),
    }
}
