//! Keeps a node's definitions equal to those in its store while it is master, and to the master's otherwise.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use replicamq_config::StoreKind;
use replicamq_core::admin::StoredDefinitions;
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock::monotonic_ms;
use tokio::time::timeout;

use super::basis::Document;
use super::{Basis, Effective, copy, off_thread};
use crate::admin::calls::rpc;
use crate::admin::forward::forward;
use crate::admin::{AdminError, AdminHandle, Caller, Role};
use crate::base::repeats::Repeats;

/// How often a node compares its definitions with the store's, or with the id that the master advertises.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The same while the node loop is idle.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The longest pause between two attempts to fetch. Failures are logged once the pause has grown to this.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3);

/// The next step towards the definitions of the cluster.
enum Task {
    Load,
    /// For the admin port of a site that serves no clients.
    LoadWithoutBroker,
    StoreFirst,
    /// Holds the master's admin address.
    Fetch(String),
}

impl AdminHandle {
    /// Returns only if this node is master and cannot enforce the definitions. It must not serve clients then.
    pub(crate) async fn track_definitions(self) -> anyhow::Error {
        self.log_definitions(&Basis::Files);
        let (mut pause, mut repeats) = (CHECK_INTERVAL, Repeats::default());
        let elected = &self.shared.reloader.elected;
        let mut is_idle = self.shared.reloader.is_idle.subscribe();
        loop {
            let outcome = match self.next_task().await {
                None if *is_idle.borrow() => {
                    drop(timeout(IDLE_CHECK_INTERVAL, is_idle.wait_for(|it| !it)).await);
                    continue;
                }
                None => Ok(()),
                Some(Task::Load) => match self.load_definitions().await {
                    Ok(()) => continue,
                    Err(error) => return error.context("cannot load the definitions"),
                },
                Some(Task::LoadWithoutBroker) => {
                    let loaded = self.load_definitions().await;
                    loaded.context("cannot load the definitions, which this site needs before it can serve clients")
                }
                Some(Task::StoreFirst) => {
                    let stored = self.store_first_definitions().await;
                    stored.context("cannot store the first definitions")
                }
                Some(Task::Fetch(master)) => {
                    // A master that hangs must not delay its successor.
                    let fetched = tokio::select! {
                        fetched = self.fetch_definitions(&master) => fetched,
                        () = elected.notified() => continue,
                    };
                    let applied = async { self.apply_fetched(fetched?).await };
                    applied
                        .await
                        .context("cannot fetch the definitions from the master")
                }
            };
            pause = match outcome.map_err(|error| format!("{error:#}")) {
                Ok(()) => CHECK_INTERVAL,
                Err(reason) => {
                    if pause == RETRY_PAUSE_MAX && repeats.allow(&reason, monotonic_ms()) {
                        tracing::warn!("{reason}; retrying");
                    }
                    RETRY_PAUSE_MAX.min(pause * 2)
                }
            };
            drop(timeout(pause, elected.notified()).await);
        }
    }

    async fn next_task(&self) -> Option<Task> {
        let basis = self.effective().basis;
        let task = self.on_node(move |engine| {
            let node = engine.node();
            let Some(stored) = node.stored_definitions() else {
                let (Some(access), Err(AdminError::NotMaster(master))) =
                    (engine.master_access(), engine.require_master())
                else {
                    return Ok(None);
                };
                let differs = access.has_definitions() && access.definitions != basis.id();
                return Ok(differs.then_some(Task::Fetch(master)));
            };
            if node.broker().is_none() && !node.awaits_definitions() {
                let differs = Some(stored) != basis.fits().as_ref();
                return Ok(differs.then_some(Task::LoadWithoutBroker));
            }
            if node.awaits_definitions() || stored.version != basis.version() {
                return Ok(Some(Task::Load));
            }
            Ok(matches!(basis, Basis::First(_)).then_some(Task::StoreFirst))
        });
        task.await.ok()?
    }

    async fn load_definitions(&self) -> anyhow::Result<()> {
        let _turn = self.shared.reloader.turn.lock().await;
        let stored = self.on_node(|engine| {
            engine.reload();
            Ok(engine.node().stored_definitions().cloned())
        });
        let Effective { own, basis, .. } = self.effective();
        let stored = stored.await.ok().flatten();
        let Some(stored) = stored.filter(|it| Some(it) != basis.fits().as_ref()) else {
            return Ok(());
        };
        let loaded = off_thread(move || {
            let basis = match stored.version {
                0 => basis.for_empty_store(&own)?,
                _ => Basis::Known(Document::parse(stored)?),
            };
            Effective::load(own, basis)
        });
        let (effective, sources) = loaded.await?;
        self.apply(effective, sources).await;
        Ok(())
    }

    /// Fails unless this node is master. Does nothing if the store has definitions.
    pub(super) async fn store_first_definitions(&self) -> Result<(), AdminError> {
        self.query(|_| Ok(())).await?;
        let Basis::First(first) = self.effective().basis else {
            return Ok(());
        };
        let system = self.acting_for(Caller::system("system", None));
        let (definitions, summary) = ((*first.definitions).clone(), "the first definitions");
        let change = system.authorize(Role::Admin, "apply definitions", summary.to_owned())?;
        match system
            .commit_definitions(0, definitions, summary.to_owned())
            .await
        {
            Err(AdminError::Conflict(_)) => Ok(()),
            stored => stored.map(|_| change.record(Ok(1))),
        }
    }

    async fn fetch_definitions(&self, master: &str) -> Result<StoredDefinitions, AdminError> {
        let request = wire::FollowDefinitionsRequest {};
        let answer = forward::<rpc::FollowDefinitions>(self, master, request).await?;
        Ok(StoredDefinitions {
            version: answer.version,
            document: answer.toml.into(),
        })
    }

    async fn apply_fetched(&self, fetched: StoredDefinitions) -> anyhow::Result<()> {
        let _turn = self.shared.reloader.turn.lock().await;
        let Effective { own, basis, .. } = self.effective();
        if basis.document().is_some_and(|it| it.stored == fetched) {
            return Ok(());
        }
        let load = move || Effective::load(own, Basis::Known(Document::parse(fetched)?));
        let (effective, sources) = off_thread(load).await?;
        let admin = self.clone();
        let published = self.on_node(move |engine| {
            // A node that became master meanwhile may have a newer version in its store.
            if engine.node().stored_definitions().is_none() {
                admin.publish(effective, sources);
                engine.reload();
            }
            Ok(())
        });
        published.await?;
        self.update_digest().await;
        Ok(())
    }

    pub(in crate::admin) async fn own_follow_definitions(
        &self,
        _: &wire::FollowDefinitionsRequest,
    ) -> Result<wire::FollowDefinitionsResponse, AdminError> {
        if self.caller.via.is_none() {
            let reason = "this call is for nodes: use GetDefinitions";
            return Err(self.deny("fetch", "the definitions", reason));
        }
        // Without its lease, a master may have a successor with a newer version.
        let has_lease = self
            .on_node(|it| {
                it.require_leader()?;
                let node = it.node();
                let is_current = node.stored_definitions().is_some() && !node.awaits_definitions();
                Ok(is_current && node.quorum().lease_held(monotonic_ms()))
            })
            .await?;
        let basis = self.effective().basis;
        let document = basis.document().filter(|_| has_lease);
        let stored = &document.ok_or_else(AdminError::no_master)?.stored;
        Ok(wire::FollowDefinitionsResponse {
            version: stored.version,
            toml: String::from_utf8_lossy(&stored.document).into_owned(),
        })
    }

    /// Writes each version to the data directory. A slow disk delays nothing else.
    pub(crate) async fn keep_definitions_copy(self) {
        let mut changes = self.reloads().effective;
        let mut written = changes.borrow().basis.id().to_owned();
        while changes.changed().await.is_ok() {
            let Effective { own, basis, .. } = changes.borrow_and_update().clone();
            let Some(document) = basis.document().filter(|_| basis.id() != written) else {
                continue;
            };
            // Only the holder of the lock writes to a shared directory.
            let is_master = self.on_node(|it| Ok(it.node().stored_definitions().is_some()));
            if own.store == StoreKind::Shared && !is_master.await.unwrap_or(false) {
                continue;
            }
            let document = Arc::clone(document);
            match off_thread(move || copy::write(&own, &document.stored)).await {
                Ok(()) => basis.id().clone_into(&mut written),
                Err(error) => tracing::warn!("{error:#}"),
            }
        }
    }

    /// Logs the change from the basis `before` to the present one.
    pub(in crate::admin) fn log_definitions(&self, before: &Basis) {
        let now = self.effective();
        if now.basis.document().is_none() || now.basis.id() == before.id() {
            return;
        }
        match now.basis.version() {
            0 => tracing::info!(
                "enforcing the first definitions; they are stored once every node runs and can read them"
            ),
            version => tracing::info!("enforcing version {version} of the definitions"),
        }
        if let Some(refusal) = &now.login_refusal {
            tracing::error!("with these definitions, this node rejects all clients: {refusal}");
        }
        if before.document().is_none() {
            for warning in now.warnings() {
                tracing::warn!("{warning}");
            }
        }
    }
}
