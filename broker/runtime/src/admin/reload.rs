//! Reloads the configuration of one node or of every node.
//!
//! A node applies a configuration completely or not at all. A reload of every node first has each of them validate its
//! files, and changes nothing if any are invalid. An unreachable node does not hold up the others.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::join_all;
use replicamq_cluster::AccessDigest;
use replicamq_config::Config;
use replicamq_panics::inherit;
use replicamq_proto::admin::v1::{NodeReload, ReloadRequest, ReloadResponse};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{sleep, timeout};

use super::addresses::LOOP_TIMEOUT;
use super::audit::{Audit, custom};
use super::calls::rpc;
use super::definitions::Effective;
use super::forward::forward;
use super::{AdminError, AdminHandle, drift};
use crate::auth::Sources;
use crate::config::{self, ConfigSource};

/// How often a cluster node checks whether its user files have changed.
const DIGEST_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Reloader {
    source: Arc<dyn ConfigSource>,
    /// Held from reading the files or the definitions until they are applied.
    pub(super) turn: Mutex<()>,
    pub(super) elected: Arc<Notify>,
    pub(super) is_idle: watch::Sender<bool>,
    /// Set while only definitions that this node has not seen yet can say whether its clients must log in.
    pub(super) awaits_login_choice: AtomicBool,
    effective: watch::Sender<Effective>,
    digest: watch::Sender<Option<AccessDigest>>,
}

impl Reloader {
    pub(super) fn new(effective: Effective, source: Arc<dyn ConfigSource>) -> Self {
        Self {
            source,
            turn: Mutex::default(),
            elected: Arc::default(),
            is_idle: watch::Sender::new(false),
            awaits_login_choice: AtomicBool::new(effective.login_refusal.is_some()),
            effective: watch::Sender::new(effective),
            digest: watch::Sender::new(None),
        }
    }
}

/// A valid configuration that has not been applied.
struct Prepared {
    effective: Effective,
    applied: Vec<&'static str>,
    needs_restart: Vec<&'static str>,
    sources: Sources,
    warnings: Vec<String>,
}

/// The process keeps one that it never reads, so each clone sees all changes since the start.
#[derive(Debug, Clone)]
pub(crate) struct Reloads {
    pub(crate) effective: watch::Receiver<Effective>,
    /// Notified when a new master waits for the definitions in its store.
    pub(crate) elected: Arc<Notify>,
    /// Set by the node loop while neither its store nor the members of its cluster change.
    pub(crate) is_idle: watch::Sender<bool>,
    pub(crate) digest: watch::Receiver<Option<AccessDigest>>,
}

/// Blocks while it reads files.
fn prepare(source: &dyn ConfigSource, running: &Effective) -> anyhow::Result<Prepared> {
    let mut loaded = source.load()?;
    config::prepare(&mut loaded)?;
    let (mut own, uses_files) = ((*running.own).clone(), running.basis.is_files());
    if !uses_files {
        // The definitions decide whether there are logins, so the ignored files may come and go.
        own.authentication = loaded.config.authentication.clone();
    }
    let reloaded = own.reloaded(loaded.config).map_err(anyhow::Error::msg)?;
    let basis = running.basis.reloaded(&reloaded.config)?;
    let mut applied = reloaded.applied;
    applied.retain(|key| !running.basis.ignores(key));
    applied.extend((basis.id() != running.basis.id()).then_some("definitions_file"));
    let (effective, sources) = Effective::load(Arc::new(reloaded.config), basis)?;
    if let (None, Some(refusal)) = (&running.login_refusal, &effective.login_refusal) {
        return Err(refusal.clone().into());
    }
    loaded.warnings.extend(effective.warnings());
    // Only a starting node uses the list of members, so a restart would change nothing.
    let mut needs_restart = reloaded.needs_restart;
    needs_restart.retain(|key| *key != "members");
    Ok(Prepared {
        effective,
        applied,
        needs_restart,
        sources,
        warnings: loaded.warnings,
    })
}

fn failed(node: &str, error: String) -> NodeReload {
    NodeReload {
        node: node.to_owned(),
        error,
        ..NodeReload::default()
    }
}

impl AdminHandle {
    /// The configuration in force, with the definitions and the changes of all reloads.
    pub fn current_config(&self) -> Arc<Config> {
        self.effective().config
    }

    /// The node's configuration without the definitions.
    pub(crate) fn own_config(&self) -> Arc<Config> {
        self.effective().own
    }

    pub(super) fn effective(&self) -> Effective {
        self.shared.reloader.effective.borrow().clone()
    }

    pub(crate) fn reloads(&self) -> Reloads {
        let reloader = &self.shared.reloader;
        let (mut effective, mut digest) =
            (reloader.effective.subscribe(), reloader.digest.subscribe());
        effective.mark_changed();
        digest.mark_changed();
        Reloads {
            effective,
            elected: Arc::clone(&reloader.elected),
            is_idle: reloader.is_idle.clone(),
            digest,
        }
    }

    /// Keeps the advertised digest up to date, also on a replica, where no login notices a changed file.
    pub(crate) async fn watch_digest(self) {
        loop {
            self.update_digest().await;
            sleep(DIGEST_INTERVAL).await;
        }
    }

    pub(super) async fn update_digest(&self) {
        let users = self.authenticator().summary().await;
        let new = Some(drift::digest(&self.effective(), users));
        let digest = &self.shared.reloader.digest;
        digest.send_if_modified(|old| std::mem::replace(old, new.clone()) != new);
    }

    pub(super) async fn own_reload(
        &self,
        request: &ReloadRequest,
    ) -> Result<ReloadResponse, AdminError> {
        let mut nodes = if request.local || self.is_alone() {
            vec![self.reload_here(request.dry_run).await]
        } else {
            self.reload_everywhere(request.dry_run).await
        };
        nodes.sort_by(|left, right| left.node.cmp(&right.node));
        Ok(ReloadResponse { nodes })
    }

    async fn reload_everywhere(&self, dry_run: bool) -> Vec<NodeReload> {
        let (mut reachable, mut unreachable) = (Vec::new(), Vec::new());
        let peers = self.known_peers(LOOP_TIMEOUT).await.unwrap_or_else(|| {
            let reason =
                "unknown, because this node has not joined its cluster or cannot reach its store: reload them with --local";
            unreachable.push(failed("other nodes", reason.to_owned()));
            Vec::new()
        });
        let checks = peers.iter().map(|peer| self.reload_peer(peer, true));
        let (own, checks) = tokio::join!(self.reload_here(true), join_all(checks));
        let mut nodes = vec![own];
        for (peer, check) in peers.iter().zip(checks) {
            match check {
                Ok(check) => {
                    nodes.push(check);
                    reachable.push(peer);
                }
                Err(failure) => unreachable.push(failure),
            }
        }
        let invalid = nodes.iter().find(|node| !node.error.is_empty());
        match invalid.map(|node| node.node.clone()) {
            _ if dry_run => {}
            Some(invalid) => {
                for node in nodes.iter_mut().filter(|node| node.error.is_empty()) {
                    let reason = format!("skipped, because {invalid} cannot load its files");
                    *node = failed(&node.node, reason);
                }
            }
            None => {
                let others = reachable.iter().map(|peer| self.reload_peer(peer, false));
                let others = join_all(others).await.into_iter();
                nodes = others
                    .map(|it| it.unwrap_or_else(|failure| failure))
                    .collect();
                nodes.push(self.reload_here(false).await);
            }
        }
        nodes.extend(unreachable);
        nodes
    }

    /// Fails if the node cannot be asked. Its own verdict is in the success case.
    async fn reload_peer(
        &self,
        (node, address): &(String, Option<String>),
        dry_run: bool,
    ) -> Result<NodeReload, NodeReload> {
        let unreachable = |reason: &str| failed(node, reason.to_owned());
        let address = match address.as_deref() {
            None => {
                return Err(unreachable(
                    "it is absent; it reads its own files when it starts",
                ));
            }
            Some("") => return Err(unreachable("it has no admin port: send it SIGHUP")),
            Some(address) => address,
        };
        let request = ReloadRequest {
            local: true,
            dry_run,
        };
        let answer = forward::<rpc::Reload>(self, address, request).await;
        match answer.map(|mut answer| answer.nodes.pop()) {
            Ok(Some(result)) if result.node == *node => Ok(result),
            Ok(_) => Err(unreachable(&format!(
                "its admin address {address} leads to another node: correct its advertise_admin"
            ))),
            Err(error) => {
                let error = error.to_string().replace("the master at", "the node at");
                Err(unreachable(&format!(
                    "{error}; reload again, or send it SIGHUP"
                )))
            }
        }
    }

    async fn reload_here(&self, dry_run: bool) -> NodeReload {
        let (reloader, node) = (&self.shared.reloader, &self.config().node);
        let _turn = reloader.turn.lock().await;
        let (source, running) = (Arc::clone(&reloader.source), self.effective());
        let prepared =
            tokio::task::spawn_blocking(inherit(move || prepare(&*source, &running))).await;
        let prepared = match prepared.unwrap_or_else(|panic| Err(panic.into())) {
            Ok(prepared) => prepared,
            Err(error) => {
                let error = format!("{error:#}");
                tracing::error!("cannot reload, so nothing was changed: {error}");
                return failed(node, error);
            }
        };
        let users = self
            .authenticator()
            .users_differ_from(&prepared.sources)
            .then_some(&"users");
        let applied = users.into_iter().chain(&prepared.applied);
        let result = NodeReload {
            node: node.clone(),
            error: String::new(),
            applied: applied.map(ToString::to_string).collect(),
            needs_restart: prepared
                .needs_restart
                .iter()
                .map(ToString::to_string)
                .collect(),
            warnings: prepared.warnings,
        };
        if !dry_run {
            reloader.source.applied(&prepared.effective.config);
            self.apply(prepared.effective, prepared.sources).await;
            log(&result);
        }
        result
    }

    /// The node loop is told last, because a new master then opens its ports.
    pub(super) fn publish(&self, effective: Effective, sources: Sources) {
        self.reconfigure(&effective.config);
        self.authenticator().replace(sources);
        let before = self.shared.reloader.effective.send_replace(effective);
        self.log_definitions(&before.basis);
    }

    /// Everything takes effect before the first wait, so a cancelled request cannot leave a part of it undone.
    pub(super) async fn apply(&self, effective: Effective, sources: Sources) {
        self.publish(effective, sources);
        self.update_digest().await;
        // The node loop takes the rules at its next tick anyway. Waiting means that they apply once the caller has its answer.
        let applied = self.on_node(|engine| {
            engine.reload();
            Ok(())
        });
        drop(timeout(LOOP_TIMEOUT, applied).await);
    }
}

/// Counts the nodes that were reloaded. A dry run is not logged.
pub(super) fn audit(request: ReloadRequest) -> Audit<ReloadResponse> {
    let ReloadRequest { local, dry_run } = request;
    let scope = if local { "this node" } else { "all nodes" };
    custom(
        "reload",
        scope,
        move |_, change, answer: Result<&ReloadResponse, _>| {
            let nodes = answer.iter().flat_map(|answer| &answer.nodes);
            match nodes.filter(|node| node.error.is_empty()).count() {
                _ if dry_run => {}
                0 => change.record(Err(&AdminError::Refused("no node was reloaded".to_owned()))),
                count => change.record(Ok(count as u64)),
            }
        },
    )
}

fn log(result: &NodeReload) {
    for warning in &result.warnings {
        tracing::warn!("{warning}");
    }
    if !result.needs_restart.is_empty() {
        let keys = result.needs_restart.join(", ");
        tracing::warn!("these changes take effect after a restart: {keys}");
    }
    let applied = result.applied.join(", ");
    if applied.is_empty() {
        tracing::info!("reloaded the configuration: nothing changed");
    } else {
        tracing::info!(applied, "reloaded the configuration");
    }
}
