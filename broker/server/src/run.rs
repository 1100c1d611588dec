//! The broker itself: a node, its disk, its network and its clients, on tokio.
//!
//! A process lives several lives: when a checkpoint replaces the store, all
//! that was built on the old one is taken down and built anew.

pub(crate) mod addresses;
mod attempts;
mod bind;
mod clients;
mod damage;
mod discards;
mod disk;
pub(crate) mod engine;
pub(crate) mod formats;
mod free_ports;
mod group_commit;
mod identity;
pub(crate) mod inbox;
mod machine;
pub(crate) mod memory;
pub(crate) mod moderation;
pub(crate) mod network;
mod operators;
mod ports;
mod rejoin;
mod repeats;
mod start;
pub(crate) mod without_master;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use replicamq_cluster::TokenCheck;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::admin::{self, ASKED_MAX, Asked};
use crate::config::{Address, Config, Secret};
use crate::systemd;
use crate::tls::Acceptor;
use addresses::Addresses;
use engine::Ended;
use moderation::Moderation;
pub(crate) use start::ALONE;

/// A file would grow beyond `ulimit -f` or `LimitFSIZE=`; on Linux, but for MIPS and PA-RISC.
const SIGXFSZ: i32 = 25;

/// What stays the same over all lives of the process.
struct Process {
    config: Config,
    /// Tells this process from another with the same node id.
    incarnation: String,
    /// For the sessions of all ports, if clients are told.
    addresses: Option<watch::Sender<Addresses>>,
    /// Until when clients may be told anything.
    lease: watch::Sender<u64>,
    stop: watch::Receiver<bool>,
    asked: mpsc::Receiver<Asked>,
    moderation: Arc<Moderation>,
    /// The life before this one ended because its store was damaged.
    damaged: bool,
}

/// Files that are not clients' sockets: those of log and store, and the connections of nodes and operators.
const OWN_FILES: u64 = 1_024;

/// Clients must not take the files that the log needs: a log that cannot be written ends the process.
fn leave_files(config: &mut Config) {
    let files = machine::raise_open_files();
    let places = files - OWN_FILES.min(files / 2);
    let places = usize::try_from(places).unwrap_or(usize::MAX);
    let wanted = &mut config.limits.connections_max;
    if places < *wanted {
        tracing::warn!(
            "client connections are limited to {places} instead of connections_max = {wanted}, because the open file limit is {files}; raise it with ulimit -n, LimitNOFILE= or --ulimit nofile="
        );
        *wanted = places;
    }
}

/// Runs a broker until it is told to stop.
pub(crate) async fn serve(mut config: Config, moderation: Arc<Moderation>) -> anyhow::Result<()> {
    leave_files(&mut config);
    let mut tasks = JoinSet::new();
    let (stopper, stop) = watch::channel(false);
    tasks.spawn(until_told_to_stop(stopper)?);
    let _reservations = free_ports::choose(&mut config).await?;
    let (asking, asked) = mpsc::channel(ASKED_MAX);
    if let Some(listen) = &config.admin {
        let address = resolve(&listen.bind).await?;
        let (token, directory) = (config.security_token.clone(), config.directory.clone());
        let service = admin::Service::new(asking, token, directory);
        let token = config.security_token.as_ref().map(Secret::reveal);
        tasks.spawn(admin::listen(address, service, TokenCheck::admin(token)?)?);
        let reachable = if address.ip().is_unspecified() {
            listen.advertised.authority()
        } else {
            address.to_string()
        };
        tracing::info!(%address, "admin listening on {address}; query it with `replicamq status --node {reachable}`");
    }
    let incarnation = format!("{:016x}", rand::random::<u64>());
    let (addresses, told) = watch::channel(Addresses::default());
    let addresses = config.update_cluster_clients.then_some(addresses);
    let (lease, held) = watch::channel(0);
    let tls = config.tls.as_ref().map(Acceptor::new).transpose()?;
    let tls = tls.map(Arc::new);
    if let Some(tls) = tls.clone() {
        tasks.spawn(async move { tls.watch().await });
    }
    let mut ports = ports::reserve(&config, tls, (&told, held)).await?;
    let mut process = Process {
        incarnation,
        addresses,
        lease,
        config,
        stop,
        asked,
        moderation,
        damaged: false,
    };
    loop {
        let ended = process.live(&mut ports).await?;
        match ended {
            Ended::Stopped => break,
            Ended::Superseded(refusal) => process.leave_cluster(refusal).await?,
            Ended::Damaged => process.damaged = true,
            Ended::Install {
                staging,
                info,
                held,
            } => {
                let directory = process.config.directory.clone();
                let applied = info.applied;
                tokio::task::spawn_blocking(move || {
                    replicamq_store::install(&directory, &staging, &info, held)
                })
                .await?
                .context("install the downloaded snapshot")?;
                tracing::info!(%applied, "snapshot installed");
            }
        }
    }
    tasks.shutdown().await;
    tracing::info!("stopped");
    Ok(())
}

/// The first address that a name stands for.
async fn resolve(address: &Address) -> anyhow::Result<SocketAddr> {
    let authority = address.authority();
    tokio::net::lookup_host(&authority)
        .await
        .with_context(|| format!("look up {authority}"))?
        .next()
        .with_context(|| format!("{authority} has no address"))
}

fn until_told_to_stop(
    stopper: watch::Sender<bool>,
) -> anyhow::Result<impl Future<Output = ()> + Send> {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let mut hangup = signal(SignalKind::hangup()).context("listen for SIGHUP")?;
    // Once somebody listens, a file over a limit is an error for the store to tell, and no
    // longer the silent death of the process.
    drop(signal(SignalKind::from_raw(SIGXFSZ)).context("listen for SIGXFSZ")?);
    Ok(async move {
        let name = loop {
            // Every arm only waits for a signal.
            tokio::select! {
                _ = terminate.recv() => break "SIGTERM",
                _ = interrupt.recv() => break "SIGINT",
                Some(()) = hangup.recv() => tracing::info!(
                    "ignoring SIGHUP: restart the broker to apply configuration changes"
                ),
            }
        };
        tracing::info!("stopping: {name}");
        systemd::stopping();
        stopper.send_replace(true);
        stopper.closed().await;
    })
}
