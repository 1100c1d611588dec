//! Keeps a node from starting unless something says whether clients from other machines must log in.
//!
//! The node's configuration or the definitions can say it. A node that finds its definitions on disk decides before it
//! starts. Any other is not ready until it has learned them, and decides then. After that it never exits for this reason.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use replicamq_config::{Config, Loaded, Refusal, StoreKind};
use replicamq_proto::admin::v1 as wire;
use tokio::time::sleep;

use super::basis::Document;
use super::{Effective, copy, files};
use crate::admin::calls::rpc;
use crate::admin::forward::forward;
use crate::admin::{AdminError, AdminHandle, password};

/// How often a starting node checks whether it has learned the definitions.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// What a node's disk says about the stored definitions.
pub(super) enum Stored {
    Found(Arc<Document>),
    Absent,
    /// They may be in a database, on other nodes or at another site.
    Unknown,
}

impl Stored {
    /// Reads the last copy. Without one, reads the store if the node's own configuration does not suffice. It blocks.
    pub(super) fn read(own: &Config) -> anyhow::Result<Self> {
        Ok(match (copy::read(own)?, own.store) {
            (Some(document), _) => Self::Found(document),
            (None, StoreKind::Memory) => Self::Absent,
            #[cfg(feature = "rocksdb")]
            (None, StoreKind::Replicated | StoreKind::Shared)
                if own.check_client_login().is_err() =>
            {
                Self::of_store(own).unwrap_or(Self::Unknown)
            }
            (None, _) => Self::Unknown,
        })
    }

    /// `None` if the store cannot be read, which opening it reports.
    #[cfg(feature = "rocksdb")]
    fn of_store(own: &Config) -> Option<Self> {
        use replicamq_core::{Boot, Limits};
        use replicamq_store::Seen;

        if !own.has_used_directory() {
            return (own.cluster.is_none() && own.site.is_none()).then_some(Self::Absent);
        }
        let (identity, pairs) = Seen::flushed(&own.directory, &Boot::DEFINITIONS_KINDS)?;
        if own.cluster.is_some() && identity.cluster.is_none() {
            return None;
        }
        let mut boot = Boot::new(Limits::default());
        boot.add(pairs).ok()?;
        match boot.definitions()? {
            stored if stored.version == 0 => Some(Self::Absent),
            stored => Document::parse(stored.clone()).ok().map(Self::Found),
        }
    }

    /// Checks the configuration that the node would enforce as master. It blocks.
    fn check(&self, own: &Config) -> Result<(), Refusal> {
        let first = || files::first_config(own).map(|it| it.check_client_login());
        let Self::Found(document) = self else {
            return first().unwrap_or_else(|| own.check_client_login());
        };
        // Definitions that the node cannot enforce are reported when it loads them.
        let config = own.with_definitions(&document.definitions);
        let checked = config.map_or(Ok(()), |it| it.check_client_login());
        if checked.is_err() && document.stored.version == 0 {
            return first().unwrap_or(checked);
        }
        checked
    }
}

/// Refuses a configuration whose replication or client ports would be open beyond loopback without saying so. Adds a
/// warning instead if that depends on definitions that are not on this node's disk.
pub fn check_open_ports(loaded: &mut Loaded) -> Result<(), Refusal> {
    let own = &loaded.config;
    own.check_replication()?;
    if own.exposed_clients().is_none() || password::offers_user(own) {
        return Ok(());
    }
    let stored = Stored::read(own).unwrap_or(Stored::Unknown);
    match (stored.check(own), stored) {
        (Err(refusal), Stored::Unknown) => {
            loaded.warnings.push(format!(
                "unless the store has definitions with users or require_login, this node will stop with this error: {refusal}"
            ));
            Ok(())
        }
        (checked, _) => checked,
    }
}

/// Gives the image's broker its messaging user, if it needs one. It blocks.
pub(crate) fn provide_user(own: &mut Config) {
    if !password::offers_user(own) {
        return;
    }
    let stored = Stored::read(own).unwrap_or(Stored::Unknown);
    if stored.check(own).is_err() {
        own.generated_user = Some(password::load_or_generate_user(own));
    }
}

/// How far a starting node's definitions are known to be those of the store.
enum Knowledge {
    Lacking,
    Current,
    /// The master enforces definitions that require logins. This node may be unable to fetch them.
    MasterRequiresLogin,
    /// The master at this admin address advertises no definitions. It may not have read its store yet.
    MasterHasNone(String),
}

impl AdminHandle {
    /// Returns only if the first definitions that this node learns leave it without a choice.
    pub(crate) async fn confirm_login_choice(self) -> anyhow::Error {
        while self.config().exposed_clients().is_some() {
            let effective = self.effective();
            let knowledge = self.knowledge(&effective).await;
            let refusal = effective.login_refusal;
            let is_known = match knowledge {
                Ok(Knowledge::Current) => true,
                Ok(Knowledge::MasterRequiresLogin) => break,
                Ok(Knowledge::MasterHasNone(master)) => {
                    refusal.is_none() || self.serves_from_files(&master).await
                }
                Ok(Knowledge::Lacking) | Err(_) => false,
            };
            let awaits_choice = &self.shared.reloader.awaits_login_choice;
            match (is_known, refusal) {
                (true, Some(refusal)) => return refusal.into(),
                (true, None) => break,
                (false, refusal) => awaits_choice.store(refusal.is_some(), Ordering::Relaxed),
            }
            sleep(CHECK_INTERVAL).await;
        }
        let awaits_choice = &self.shared.reloader.awaits_login_choice;
        awaits_choice.store(false, Ordering::Relaxed);
        pending().await
    }

    async fn knowledge(&self, effective: &Effective) -> Result<Knowledge, AdminError> {
        let (basis, has_choice) = (effective.basis.clone(), effective.login_refusal.is_none());
        self.on_node(move |engine| {
            let node = engine.node();
            if let Some(stored) = node.stored_definitions() {
                // A standby site may not have received its copy of the store yet.
                let suffices = has_choice || node.broker().is_some() || stored.version > 0;
                return Ok(if suffices && Some(stored) == basis.fits().as_ref() {
                    Knowledge::Current
                } else {
                    Knowledge::Lacking
                });
            }
            Ok(match (engine.master_access(), engine.require_master()) {
                (Some(master), _) if master.definitions_version > 0 && master.requires_login => {
                    Knowledge::MasterRequiresLogin
                }
                (Some(master), Err(AdminError::NotMaster(address)))
                    if !master.has_definitions() =>
                {
                    Knowledge::MasterHasNone(address)
                }
                (Some(master), _)
                    if basis.document().is_some() && master.definitions == basis.id() =>
                {
                    Knowledge::Current
                }
                _ => Knowledge::Lacking,
            })
        })
        .await
    }

    /// Whether the master has read its store, and has found no definitions.
    async fn serves_from_files(&self, master: &str) -> bool {
        let request = wire::GetDefinitionsRequest {
            history_only: true,
            ..Default::default()
        };
        let answer = forward::<rpc::GetDefinitions>(self, master, request).await;
        answer.is_ok_and(|it| it.source == "files")
    }
}
