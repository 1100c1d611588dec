//! The master's use of the database: each operation is repeated, on a new connection, until its outcome is known.

use std::time::Duration;

use replicamq_core::LoadRequest;
use replicamq_transport::clock;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::changes::Changes;
use super::connect::{CONNECT_TIMEOUT, Login, end_session, mark_session};
use super::connection::Connection;
use super::contender::within;
use super::error::{ErrorKind, SqlError};
use super::hosts::Hosts;
use super::lock::{LockRow, Tenure, session_name};
use super::primary;
use super::ranges::{Ranges, successor};
use super::read::{Page, View};
use super::rows::Rows;
use super::write::{self, Transaction};
use crate::{Event, RENEWALS_PER_LEASE, milliseconds};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// An operation gets half the lease, so that a second attempt can still renew it, and at least this long.
const OPERATION_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// No client waits for a checkpoint, and it may be large.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_mins(1);

/// The time that a slow server may need for a row, and for a KiB.
const ROW_TIME: Duration = Duration::from_micros(250);
const KIB_TIME: Duration = Duration::from_micros(200);

/// Why the worker ends.
#[derive(Debug)]
pub(super) enum Stop {
    /// The node has dropped the store.
    Closed,
    Report(Event),
}

#[derive(Debug)]
pub(super) struct Session {
    hosts: Hosts,
    connection: Option<Connection>,
    tenure: Tenure,
    /// The configured lease. That of `tenure` is longer during a large transaction.
    lease: Duration,
    /// Ranges whose rows count as deleted, as the lock row has them.
    pending_deletes: Ranges,
    events: mpsc::Sender<Event>,
    /// A journaled broker confirms without the database, so its node needs no lease.
    is_journaled: bool,
    /// When the last transaction that renewed the lease began; `None` after a failure.
    renewed_ms: Option<u64>,
    /// The same for the last renewal that the node was told of.
    reported_ms: Option<u64>,
    /// The error that was logged last, until an operation succeeds.
    logged: Option<String>,
}

/// A transaction that passes the fence.
enum Change<'a> {
    Commit(&'a Transaction),
    Sweep,
}

impl Session {
    pub(super) fn new(
        (hosts, connection): (Hosts, Connection),
        tenure: Tenure,
        pending_deletes: Ranges,
        events: mpsc::Sender<Event>,
        is_journaled: bool,
    ) -> Self {
        Self {
            hosts,
            connection: Some(connection),
            lease: tenure.lease,
            tenure,
            pending_deletes,
            events,
            is_journaled,
            renewed_ms: None,
            reported_ms: None,
            logged: None,
        }
    }

    /// The number of ranges that may still have rows.
    pub(super) fn pending_ranges(&self) -> usize {
        self.pending_deletes.len()
    }

    pub(super) fn renewal_due_ms(&self) -> u64 {
        let interval_ms = milliseconds(self.tenure.lease / RENEWALS_PER_LEASE);
        self.renewed_ms.map_or(0, |at_ms| at_ms + interval_ms)
    }

    /// An event for a node that has gone is dropped: the requests that it made are still completed.
    pub(super) async fn report(&self, event: Event) {
        drop(self.events.send(event).await);
    }

    /// Renews the lease if no transaction has done so lately.
    pub(super) async fn keep_lease(&mut self) -> Result<(), Stop> {
        if clock::monotonic_ms() < self.renewal_due_ms() {
            return Ok(());
        }
        self.renew().await
    }

    async fn renew(&mut self) -> Result<(), Stop> {
        let transaction = Transaction::renewal(&self.tenure);
        self.change(Change::Commit(&transaction)).await
    }

    /// A transaction locks the lock row, so the lease cannot be renewed during it. A large one takes a longer lease first.
    async fn commit_large(
        &mut self,
        transaction: &Transaction,
        allowance: Duration,
    ) -> Result<(), Stop> {
        self.tenure.lease = self.lease + allowance;
        self.reported_ms = None;
        self.renew().await?;
        self.change(Change::Commit(transaction)).await?;
        // The next renewal shortens the lease, and the node has to know that before.
        let ends_ms = self.reported_ms.unwrap_or_default() + milliseconds(self.tenure.lease);
        let ends_ms = ends_ms.min(clock::monotonic_ms() + milliseconds(self.lease));
        self.report(Event::Lease { ends_ms }).await;
        self.tenure.lease = self.lease;
        (self.renewed_ms, self.reported_ms) = (None, None);
        Ok(())
    }

    /// Writes `rows`, which were made from `changes`. The rows of deleted ranges are left to [`Self::sweep`].
    pub(super) async fn commit(
        &mut self,
        changes: &Changes,
        rows: Rows,
        last_entry: u64,
    ) -> Result<(), Stop> {
        let mut pending = self.pending_deletes.clone();
        for range in changes.ranges().iter() {
            pending.insert(&range);
        }
        for (key, value) in changes.iter() {
            if value.is_some() && pending.contains(key) {
                pending.remove(&(key.clone()..successor(key)));
            }
        }
        let transaction = Transaction {
            last_entry,
            rows,
            pending_deletes: (pending != self.pending_deletes).then(|| pending.encode()),
        };
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let allowance = ROW_TIME * count(changes.len()) + KIB_TIME * count(changes.bytes() >> 10);
        if allowance > self.lease / 3 && !self.is_journaled {
            self.commit_large(&transaction, allowance).await?;
        } else {
            self.change(Change::Commit(&transaction)).await?;
        }
        self.tenure.last_entry = last_entry;
        self.hosts.history.observe(last_entry);
        self.pending_deletes = pending;
        Ok(())
    }

    /// Removes some rows of deleted ranges.
    pub(super) async fn sweep(&mut self) -> Result<(), Stop> {
        self.change(Change::Sweep).await
    }

    async fn change(&mut self, change: Change<'_>) -> Result<(), Stop> {
        loop {
            let limit = self.operation_timeout();
            let connection = self.take_connection().await?;
            let outcome = timeout(limit, self.try_change(connection, &change)).await;
            match outcome.unwrap_or_else(|_| Err(SqlError::timeout())) {
                Ok(Ok(())) => {
                    if self.logged.take().is_some() {
                        tracing::info!("the database is available again");
                        drop(self.events.try_send(Event::Outage(String::new())));
                    }
                    return Ok(());
                }
                Ok(Err(reason)) => return Err(Stop::Report(Event::LockLost(reason))),
                Err(error) => {
                    self.hosts.failed(&error);
                    self.failed(&error).await?;
                }
            }
        }
    }

    /// The inner error says why this broker is no longer master.
    async fn try_change(
        &mut self,
        mut connection: Connection,
        change: &Change<'_>,
    ) -> Result<Result<(), String>, SqlError> {
        let began_ms = clock::monotonic_ms();
        let (has_passed, last_entry) = match change {
            Change::Commit(transaction) => (
                write::commit(&mut connection, &self.tenure, transaction).await?,
                transaction.last_entry,
            ),
            Change::Sweep => {
                let left = write::sweep(&mut connection, &self.tenure, &self.pending_deletes);
                let left = left.await?.map(|left| self.pending_deletes = left);
                (left.is_some(), self.tenure.last_entry)
            }
        };
        let outcome = if has_passed {
            Ok(())
        } else {
            self.settle(&mut connection, last_entry).await?
        };
        if outcome.is_ok() {
            self.renewed(began_ms);
        }
        self.connection = Some(connection);
        Ok(outcome)
    }

    /// Explains a fence that matched no row: the database is read-only, an attempt whose outcome was unknown has
    /// committed, or the lock is lost.
    async fn settle(
        &self,
        to: &mut Connection,
        last_entry: u64,
    ) -> Result<Result<(), String>, SqlError> {
        primary::require_writable(to).await?;
        let row = LockRow::read(to, &self.tenure.tables).await?;
        let is_current = |entry| self.tenure.owns(&row) && row.last_entry == entry;
        if last_entry != self.tenure.last_entry && is_current(last_entry) {
            // That attempt may not have reached a synchronous replica. A later commit waits for the replica again.
            let tenure = Tenure {
                last_entry,
                ..self.tenure.clone()
            };
            if write::commit(to, &tenure, &Transaction::renewal(&tenure)).await? {
                tracing::info!("a commit whose reply was lost had succeeded");
                return Ok(Ok(()));
            }
        }
        if is_current(last_entry) || is_current(self.tenure.last_entry) {
            let text = "the database changed during a commit";
            return Err(SqlError::new(ErrorKind::Transient, text));
        }
        self.hosts.history.observe(row.last_entry);
        Ok(Err(self.why_lost(&row)))
    }

    fn why_lost(&self, row: &LockRow) -> String {
        let (own, found) = (self.tenure.epoch, row.epoch);
        if found > own {
            let node = row.node.as_deref().unwrap_or("another broker");
            format!("{node} has taken the lock in epoch {found}")
        } else if found == own && row.last_entry >= self.tenure.last_entry {
            "another program has changed the lock row".to_owned()
        } else {
            format!(
                "the database is at entry {} of epoch {found}, and had confirmed entry {} of epoch {own}",
                row.last_entry, self.tenure.last_entry
            )
        }
    }

    fn renewed(&mut self, began_ms: u64) {
        self.hosts.committed();
        self.renewed_ms = Some(began_ms);
        let lease_ms = milliseconds(self.tenure.lease);
        let step_ms = lease_ms / u64::from(2 * RENEWALS_PER_LEASE);
        if self
            .reported_ms
            .is_none_or(|at_ms| began_ms >= at_ms + step_ms)
        {
            self.reported_ms = Some(began_ms);
            let ends_ms = if self.is_journaled {
                u64::MAX
            } else {
                began_ms.saturating_add(lease_ms)
            };
            // The next renewal repeats the news.
            drop(self.events.try_send(Event::Lease { ends_ms }));
        }
    }

    pub(super) async fn read(
        &mut self,
        request: &LoadRequest,
        unwritten: &Changes,
    ) -> Result<Page, Stop> {
        loop {
            // After a failure this also proves that the new connection leads to the same data.
            self.keep_lease().await?;
            let limit = self.operation_timeout();
            let connection = self.take_connection().await?;
            let page = timeout(limit, self.try_read(connection, request, unwritten)).await;
            match page.unwrap_or_else(|_| Err(SqlError::timeout())) {
                Ok(page) => return Ok(page),
                Err(error) => self.failed(&error).await?,
            }
        }
    }

    async fn try_read(
        &mut self,
        mut connection: Connection,
        request: &LoadRequest,
        unwritten: &Changes,
    ) -> Result<Page, SqlError> {
        let view = View {
            tables: &self.tenure.tables,
            pending_deletes: &self.pending_deletes,
            unwritten,
        };
        let page = view.read(&mut connection, request).await?;
        self.connection = Some(connection);
        Ok(page)
    }

    fn operation_timeout(&self) -> Duration {
        if self.is_journaled {
            CHECKPOINT_TIMEOUT
        } else {
            OPERATION_TIMEOUT_MIN.max(self.tenure.lease.saturating_sub(self.lease / 2))
        }
    }

    /// The caller puts the connection back on success. One that failed or timed out is closed with its transaction.
    async fn take_connection(&mut self) -> Result<Connection, Stop> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        loop {
            match self.reconnect().await {
                Ok(connection) => return Ok(connection),
                Err(error) => self.failed(&error).await?,
            }
        }
    }

    async fn reconnect(&self) -> Result<Connection, SqlError> {
        let name = session_name(&self.tenure.process);
        let limit = self.operation_timeout().min(CONNECT_TIMEOUT);
        let login = Login {
            name: &name,
            idle_max: self.lease,
            limit,
        };
        let (mut connection, _) = self.hosts.connect(login).await?;
        // The server may not have noticed that the previous connection is gone.
        if let Err(error) = within(limit, end_session(&mut connection, &name)).await {
            tracing::debug!("cannot end the previous database session: {error}");
        }
        within(limit, mark_session(&mut connection, &name)).await?;
        Ok(connection)
    }

    async fn failed(&mut self, error: &SqlError) -> Result<(), Stop> {
        self.renewed_ms = None;
        let text = error.to_string();
        if self.logged.as_ref() != Some(&text) {
            tracing::warn!("{text}; trying again");
            drop(self.events.try_send(Event::Outage(text.clone())));
            self.logged = Some(text);
        }
        if self.events.is_closed() {
            return Err(Stop::Closed);
        }
        sleep(RETRY_PAUSE).await;
        Ok(())
    }

    /// Releases the lease if the database can be reached.
    pub(super) async fn close(self) {
        let Some(mut connection) = self.connection else {
            return;
        };
        let closed = async {
            if let Err(error) = self.tenure.release(&mut connection).await {
                tracing::warn!("cannot release the lock, so it has to expire: {error}");
            }
            connection.close().await;
        };
        drop(timeout(OPERATION_TIMEOUT_MIN, closed).await);
    }
}
