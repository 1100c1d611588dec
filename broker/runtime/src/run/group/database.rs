//! The lock and the roster of a SQL database.

use std::time::Duration;

use anyhow::anyhow;
use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_core::MESSAGE_BYTES_MAX;
use replicamq_quorum::{Epoch, NodeId};
use replicamq_storage::Mounted;
use replicamq_storage::Roster;
use replicamq_storage::sql::{self, Contender, ErrorKind, Opened, Settings};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Attempt, Lock, Parts, Registry};
use crate::run::Process;
use crate::run::start::Backend;
use crate::run::supervise::observe;

/// Bounds the entries that wait for the database, so that a stop or a takeover finds few.
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;

/// For the last transaction and the release of the lease.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The same in journaled mode. A checkpoint that is cut short is repeated at the next start.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(20);

/// An additional pause after a failed login, which a server may count toward blocking the host.
const MISCONFIGURED_PAUSE: Duration = Duration::from_secs(1);

struct DatabaseLock {
    contender: Contender,
    /// The directory of the journal.
    mounted: Option<Mounted>,
    node: NodeId,
    location: String,
    close_timeout: Duration,
}

pub(super) fn parts(process: &Process) -> Parts {
    let Process {
        config, monitor, ..
    } = process;
    let settings = Settings {
        sql: config.sql.clone().expect("the SQL store has settings"),
        directory: process.directory().to_owned(),
        node: config.node.clone(),
        process: process.incarnation.clone(),
        lease: config.intervals.lease,
    };
    let lock = DatabaseLock {
        mounted: process.mounted.clone(),
        node: NodeId::new(&config.node),
        location: settings.sql.database.to_string(),
        close_timeout: match settings.sql.journal_interval {
            Some(_) => CHECKPOINT_TIMEOUT,
            None => CLOSE_TIMEOUT,
        },
        contender: Contender::new(settings)
            .reporting_to(monitor.store_rollback.clone())
            .reporting_primaries_to(monitor.store_primaries.clone()),
    };
    let registry = lock.contender.registry();
    (Box::new(lock), Box::new(registry))
}

impl DatabaseLock {
    fn backend(&self, opened: Opened) -> Backend {
        let mut worker = JoinSet::new();
        worker.spawn(opened.worker);
        let limit = self.close_timeout;
        let mut backend = Backend::standalone(opened.storage, &self.node);
        backend.recovered.promised = Epoch(opened.epoch.0 - 1);
        backend.in_flight_bytes_max = IN_FLIGHT_BYTES_MAX;
        backend.capacity_bytes = Some(0);
        backend.message_bytes_max = usize::try_from(opened.value_bytes_max).unwrap_or(usize::MAX);
        if backend.message_bytes_max < MESSAGE_BYTES_MAX {
            tracing::info!(
                "the server's max_allowed_packet limits one row, and so a message's properties, to {} bytes",
                backend.message_bytes_max
            );
        }
        backend.closed = async move {
            if timeout(limit, worker.join_next()).await.is_err() {
                tracing::warn!("the database did not respond while the store was closed");
            }
        }
        .boxed();
        backend
    }
}

impl Lock for DatabaseLock {
    fn attempt(&mut self) -> BoxFuture<'_, anyhow::Result<Attempt>> {
        async {
            observe(self.mounted.as_ref()).await?;
            let error = match self.contender.attempt().await {
                Ok(Some(opened)) => {
                    // The journal's thread reports a loss, and the store must be closed first.
                    drop(observe(self.mounted.as_ref()).await);
                    return Ok(Attempt::Acquired(Box::new(self.backend(opened))));
                }
                Ok(None) => return Ok(Attempt::Held),
                Err(error) => error,
            };
            let reason = format!("{}: {error}", self.location);
            match error.kind() {
                ErrorKind::Transient => {}
                ErrorKind::VolumeFull => return Err(error.into()),
                ErrorKind::Refusal => return Err(anyhow!(reason)),
                // A failover of the database passes through such states.
                _ if self.is_usable() => sleep(MISCONFIGURED_PAUSE).await,
                _ => return Err(anyhow!(reason)),
            }
            Ok(Attempt::Obstructed(reason))
        }
        .boxed()
    }

    fn is_usable(&self) -> bool {
        self.contender.has_reached_tables()
    }
}

impl Registry for sql::Registry {
    fn announce(&mut self, text: String) -> BoxFuture<'_, anyhow::Result<Roster>> {
        async move { Ok(Self::announce(self, &text).await?) }.boxed()
    }

    fn leave(&mut self) -> BoxFuture<'_, anyhow::Result<()>> {
        async { Ok(Self::leave(self).await?) }.boxed()
    }
}
