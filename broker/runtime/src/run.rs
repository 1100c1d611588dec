//! The broker itself: a node, its disk, its network and its clients, on tokio.
//!
//! A process lives several lives: when a checkpoint replaces the store, all
//! that was built on the old one is taken down and built anew.

mod attempts;
mod bind;
mod board;
mod client_audit;
mod clients;
mod damage;
mod discards;
mod disk;
mod engine;
mod formats;
pub(crate) mod frozen;
mod full_volume;
mod group;
mod group_commit;
mod machine;
pub(crate) mod moderation;
mod network;
mod observe;
mod operators;
mod ports;
mod postponed;
mod rejoin;
mod reloads;
mod site;
mod size;
mod spans;
pub(crate) mod start;
mod supervise;
mod ticker;
mod without_master;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use replicamq_config::{Address, ClientPort, Config};
use replicamq_transport::tls::Acceptor;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::admin::{self, AdminHandle, Asked, HttpRoutes, Monitor, Reloads};
use crate::base::addresses::Addresses;
use crate::base::free_ports::{self, resolve};
use crate::base::identity;
use crate::base::io_threads::IoThreads;
use crate::listener::Reserved;
use crate::progress::{Listeners, Progress};
use moderation::Moderation;

/// The node's ends of the channels to its [`Broker`](crate::Broker) handle.
pub(crate) struct Controls {
    pub(crate) stop: watch::Receiver<bool>,
    pub(crate) admin: AdminHandle,
    pub(crate) http: Option<HttpRoutes>,
    pub(crate) gateways: crate::Gateways,
    pub(crate) asked: mpsc::Receiver<Asked>,
    pub(crate) progress: Progress,
}

/// What stays the same over all lives of the process.
struct Process {
    config: Config,
    /// The open data directory, if the store has one.
    mounted: Option<replicamq_storage::Mounted>,
    /// Tells this process from another with the same node id.
    incarnation: String,
    /// For the sessions of all ports, if clients are told.
    addresses: Option<watch::Sender<Addresses>>,
    /// Until when clients may be told anything.
    lease: watch::Sender<u64>,
    /// For the connections that network connectors open.
    bridge_settings: crate::connection::Settings,
    stop: watch::Receiver<bool>,
    asked: mpsc::Receiver<Asked>,
    moderation: Arc<Moderation>,
    monitor: Arc<Monitor>,
    authenticator: Arc<crate::auth::Authenticator>,
    progress: Progress,
    reloads: Reloads,
    /// Lent to the node loop while one runs.
    site_link: Option<replicamq_cluster::SiteLink>,
    /// The life before this one ended because its store was damaged.
    damaged: bool,
    /// An earlier life has registered with ZooKeeper.
    has_joined: bool,
}

fn log_admin_port(address: SocketAddr, advertised: &Address, is_tls: bool) {
    let reachable = if is_tls {
        format!("https://{}", advertised.authority())
    } else if address.ip().is_unspecified() {
        advertised.authority()
    } else {
        address.to_string()
    };
    tracing::info!(%address, "admin listening on {address}; query it with `replicamq status --node {reachable}`");
}

fn spawn_watchers(tasks: &mut JoinSet<()>, admin: &AdminHandle, config: &Config) {
    if config.cluster.is_some() || config.has_standbys() || config.site.is_some() {
        tasks.spawn(admin.clone().watch_digest());
    }
    tasks.spawn(Arc::clone(admin.authenticator()).refresh_keys());
    tasks.spawn(admin.clone().watch_conditions());
    tasks.spawn(admin.clone().keep_definitions_copy());
}

/// Runs a broker until it is told to stop.
pub(crate) async fn serve(
    mut config: Config,
    moderation: Arc<Moderation>,
    controls: Controls,
) -> anyhow::Result<()> {
    let mut tasks = JoinSet::new();
    let _reservations = free_ports::choose(&mut config).await?;
    let tls = config.tls.as_ref().map(Acceptor::new).transpose()?;
    let tls = tls.map(Arc::new);
    if let Some(tls) = tls.clone() {
        tasks.spawn(async move { tls.watch().await });
    }
    let authenticator = Arc::clone(controls.admin.authenticator());
    let mut admin_address = None;
    if let Some(listen) = &config.admin {
        let address = *admin_address.insert(resolve(&listen.bind).await?);
        tasks.spawn(admin::listen(
            address,
            controls.admin.clone(),
            controls.http,
            tls.clone().filter(|_| config.admin_tls),
        )?);
        tasks.spawn(Arc::clone(controls.admin.monitor()).pulse());
        log_admin_port(address, &listen.advertised, config.admin_tls);
    }
    spawn_watchers(&mut tasks, &controls.admin, &config);
    let mut tracker = JoinSet::new();
    tracker.spawn(controls.admin.clone().track_definitions());
    tracker.spawn(controls.admin.clone().confirm_login_choice());
    let (addresses, told) = watch::channel(Addresses::default());
    let addresses = config.update_cluster_clients.then_some(addresses);
    let (lease, held) = watch::channel(0);
    let threads = IoThreads::start(config.io_threads).context("start the I/O threads")?;
    let serving = (&threads, controls.gateways, &controls.admin);
    let (mut ports, bridge_settings) =
        ports::reserve(&config, tls, authenticator, (&told, held), serving).await?;
    controls.progress.listening(Listeners {
        clients: ports.iter().map(Reserved::listener).collect(),
        urls: identity::announced_ports(&config)
            .map(ClientPort::url)
            .collect(),
        admin: admin_address,
    });
    let mut process = Process {
        mounted: None,
        site_link: None,
        incarnation: controls.admin.incarnation().to_owned(),
        addresses,
        lease,
        bridge_settings,
        config,
        stop: controls.stop,
        asked: controls.asked,
        moderation,
        monitor: Arc::clone(controls.admin.monitor()),
        authenticator: Arc::clone(controls.admin.authenticator()),
        reloads: controls.admin.reloads(),
        progress: controls.progress,
        damaged: false,
        has_joined: false,
    };
    // The node is cancelled only if another task has panicked, or if it cannot start with the definitions.
    tokio::select! {
        biased;
        lived = process.supervise(&mut ports) => lived?,
        Some(error) = tracker.join_next() => return Err(error?),
        Some(Err(panic)) = tasks.join_next() => return Err(panic.into()),
    }
    tasks.shutdown().await;
    tracing::info!("stopped");
    Ok(())
}
