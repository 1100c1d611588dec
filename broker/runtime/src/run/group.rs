//! Master and standbys on one store: a shared directory or a SQL database.
//!
//! A broker alternates between two lives. As a standby its node loop has an empty memory store, never elects itself,
//! and only answers operators, while a task tries the lock. With the lock, it runs like a standalone broker whose
//! lease the store renews.

#[cfg(feature = "sql")]
mod database;
#[cfg(feature = "rocksdb")]
mod directory;
mod roster;
mod seat;

use std::time::Duration;

use futures::future::BoxFuture;
use replicamq_cluster::OlderNodes;
use replicamq_core::Difference;
use replicamq_storage::Roster;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(crate) use self::roster::GroupView;
use self::roster::{Record, older_brokers};
pub(crate) use self::seat::{LockLost, Seat};
use super::Process;
use super::engine::stopped;
use super::start::Backend;
use crate::progress::Progress;

/// The time between two attempts to take the lock.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(100);

/// The time between two readings of the roster.
const ROSTER_INTERVAL: Duration = Duration::from_millis(500);

/// A stopping broker waits so long for its entry in the roster to be removed.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// A starting broker waits so long for its first reading of the roster. It goes on without one.
const FIRST_READING_TIMEOUT: Duration = Duration::from_secs(2);

/// The entry of a killed broker has left the roster by then. In a database, it lasts three seconds.
const ENTRY_EXPIRY: Duration = Duration::from_secs(5);

/// The result of trying the lock.
enum Attempt {
    Acquired(Box<Backend>),
    /// Another broker of the group holds it.
    Held,
    /// It cannot be taken at the moment, for this reason.
    Obstructed(String),
}

/// The lock of a store.
trait Lock: Send {
    /// An error ends the broker.
    fn attempt(&mut self) -> BoxFuture<'_, anyhow::Result<Attempt>>;

    /// Whether the store was found usable, so that this broker may enter its roster.
    fn is_usable(&self) -> bool;
}

/// A broker's entry in the roster of a store.
trait Registry: Send {
    fn announce(&mut self, text: String) -> BoxFuture<'_, anyhow::Result<Roster>>;

    fn leave(&mut self) -> BoxFuture<'_, anyhow::Result<()>>;
}

type Parts = (Box<dyn Lock>, Box<dyn Registry>);

/// The builder has refused a store whose feature is disabled.
#[cfg_attr(
    not(any(feature = "rocksdb", feature = "sql")),
    expect(unused_variables, reason = "the stores of other features use them")
)]
fn parts(process: &Process) -> Option<Parts> {
    #[cfg(feature = "rocksdb")]
    if process.config.store == replicamq_config::StoreKind::Shared {
        return Some(directory::parts(process));
    }
    #[cfg(feature = "sql")]
    if process.config.sql.is_some() {
        return Some(database::parts(process));
    }
    None
}

/// A process's membership, which lasts over all its lives.
pub(super) struct Group {
    lock: Box<dyn Lock>,
    process: String,
    /// See [`Seat::new`].
    waits_alone: bool,
    /// `None` until the store is found usable, and false when the process ends.
    is_listed: watch::Sender<Option<bool>>,
    record: watch::Sender<Record>,
    roster: watch::Receiver<Roster>,
    obstacle: watch::Sender<String>,
    progress: Progress,
    announcer: JoinSet<()>,
    /// Closes the store of the last life, which takes as long as its mount hangs.
    closing: JoinSet<anyhow::Result<()>>,
}

impl Group {
    /// `None` for a store without a lock.
    pub(super) fn start(process: &Process) -> Option<Self> {
        let config = &process.config;
        let (lock, registry) = parts(process)?;
        let (is_listed, listing) = watch::channel(None);
        let (record, records) = watch::channel(Record::of(config));
        let (rosters, roster) = watch::channel(Roster::default());
        let mut announcer = JoinSet::new();
        announcer.spawn(announce(registry, listing, records, rosters));
        Some(Self {
            lock,
            process: process.incarnation.clone(),
            waits_alone: config.sql.is_some()
                && config.compatibility.selects(Difference::SqlOutage),
            is_listed,
            record,
            roster,
            obstacle: watch::Sender::default(),
            progress: process.progress.clone(),
            announcer,
            closing: JoinSet::new(),
        })
    }

    /// The node loop's side, for one life.
    pub(super) fn seat(&self, has_lock: bool) -> Seat {
        let news = (self.roster.clone(), self.obstacle.subscribe());
        Seat::new(
            self.process.clone(),
            self.record.clone(),
            news,
            has_lock,
            self.waits_alone,
        )
    }

    /// Waits for the lock, and opens the store. `None` if the broker is told to stop between two attempts.
    pub(super) async fn acquire(
        &mut self,
        mut stop: watch::Receiver<bool>,
    ) -> anyhow::Result<Option<Backend>> {
        if !self.closing.is_empty() {
            self.obstruct("this broker is still closing the store".to_owned());
            self.closed().await?;
        }
        let mut is_first = true;
        loop {
            let attempt = self.lock.attempt().await?;
            if self.lock.is_usable() && self.is_listed.borrow().is_none() {
                self.is_listed.send_replace(Some(true));
                if let Err(older) = self.refuse_older_brokers().await {
                    if let Attempt::Acquired(backend) = attempt {
                        self.close(backend.close());
                    }
                    return Err(older.into());
                }
            }
            match attempt {
                Attempt::Acquired(backend) => {
                    self.obstruct(String::new());
                    self.progress.opened();
                    return Ok(Some(*backend));
                }
                Attempt::Held => self.obstruct(String::new()),
                Attempt::Obstructed(reason) => {
                    if *self.obstacle.borrow() != reason {
                        tracing::warn!("waiting for the store: {reason}");
                    }
                    self.obstruct(reason);
                }
            }
            if std::mem::take(&mut is_first) {
                self.progress.opened();
                self.progress.ready();
            }
            if timeout(ATTEMPT_INTERVAL, stopped(&mut stop)).await.is_ok() {
                return Ok(None);
            }
        }
    }

    /// Fails if a broker of an unsupported release is running, which could not take over from this one.
    async fn refuse_older_brokers(&mut self) -> Result<(), OlderNodes> {
        let is_read = |roster: &Roster| roster.brokers.contains_key(&self.process);
        drop(timeout(FIRST_READING_TIMEOUT, self.roster.wait_for(is_read)).await);
        let older = OlderNodes(older_brokers(&self.roster.borrow()));
        if older.0.is_empty() {
            return Ok(());
        }
        self.obstacle.send_replace(older.to_string());
        let have_left = |roster: &Roster| is_read(roster) && older_brokers(roster).is_empty();
        let left = timeout(ENTRY_EXPIRY, self.roster.wait_for(have_left)).await;
        left.map(drop).map_err(|_| older)
    }

    fn obstruct(&self, reason: String) {
        let obstacle = &self.obstacle;
        obstacle.send_if_modified(|old| std::mem::replace(old, reason) != *old);
    }

    /// Closes a store in the background.
    pub(super) fn close(
        &mut self,
        closed: impl Future<Output = anyhow::Result<()>> + Send + 'static,
    ) {
        self.closing.spawn(closed);
    }

    async fn closed(&mut self) -> anyhow::Result<()> {
        while let Some(closed) = self.closing.join_next().await {
            closed??;
        }
        Ok(())
    }

    /// Waits for the store to close, and leaves the roster.
    pub(super) async fn leave(mut self) -> anyhow::Result<()> {
        self.is_listed.send_replace(Some(false));
        let closed = self.closed().await;
        drop(timeout(LEAVE_TIMEOUT, self.announcer.join_next()).await);
        closed
    }
}

/// Publishes this broker's record and reads the roster, from when it is listed until it no longer is.
async fn announce(
    mut registry: Box<dyn Registry>,
    mut is_listed: watch::Receiver<Option<bool>>,
    mut record: watch::Receiver<Record>,
    roster: watch::Sender<Roster>,
) {
    drop(is_listed.wait_for(Option::is_some).await);
    while *is_listed.borrow_and_update() == Some(true) {
        let text = record.borrow_and_update().encode();
        let read = registry.announce(text).await.unwrap_or_else(|error| {
            tracing::debug!("cannot read the list of brokers: {error:#}");
            Roster::default()
        });
        roster.send_if_modified(|old| std::mem::replace(old, read) != *old);
        tokio::select! {
            () = sleep(ROSTER_INTERVAL) => {}
            _ = record.changed() => {}
            _ = is_listed.changed() => {}
        }
    }
    if let Err(error) = registry.leave().await {
        tracing::debug!("cannot leave the list of brokers: {error:#}");
    }
}
