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
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::admin::{self, ASKED_MAX, Asked};
use crate::host::Observer;
use addresses::Addresses;
pub use damage::keeper_access;
use engine::Ended;
use moderation::Moderation;
use replicamq_config::{Address, Config, Secret};
use replicamq_transport::tls::Acceptor;
pub use start::ALONE;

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
    observer: Arc<dyn Observer>,
    /// The life before this one ended because its store was damaged.
    damaged: bool,
}

/// Runs a broker until it is told to stop.
pub async fn serve(
    mut config: Config,
    moderation: Arc<Moderation>,
    observer: Arc<dyn Observer>,
    stop: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let mut tasks = JoinSet::new();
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
        observer,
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
