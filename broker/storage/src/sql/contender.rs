//! Waits for the lease of a database, and opens the store.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use replicamq_quorum::{Epoch, Sequence};
use replicamq_transport::clock;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

use super::connect::{CONNECT_TIMEOUT, Login, Server, end_session, mark_session};
use super::connection::Connection;
use super::error::{ErrorKind, SqlError};
use super::expiry::{Expiry, Lease};
use super::history::History;
use super::hosts::Hosts;
use super::journal::JournalDirectory;
use super::lock::{LockRow, Tenure, session_name};
use super::ranges::Ranges;
use super::schema::Tables;
use super::session::Session;
use super::worker::Worker;
use super::{QUEUE_MAX, Registry, Settings, Sql, primary, registry, survey};
use crate::milliseconds;

/// For creating the tables, and for an operator's command.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);

/// For reading and taking the lock.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// The bytes that a statement may need in addition to the value of its one row.
const ROW_OVERHEAD_BYTES: u64 = 512 << 10;

/// A broker that wants the lease.
#[derive(Debug)]
pub struct Contender {
    settings: Settings,
    hosts: Hosts,
    expiry: Expiry,
    primaries: watch::Sender<Option<String>>,
    /// Watches the other servers, from the first connection on.
    survey: JoinSet<()>,
    /// Its tables are checked.
    connection: Option<(Connection, Server)>,
    journal: Option<JournalDirectory>,
    /// In journaled mode: the holder of the lease when it was first seen, and the lease's end.
    first_seen: Option<(Option<String>, u64)>,
    has_reached_tables: bool,
}

/// An open store.
pub struct Opened {
    pub storage: Sql,
    /// Must run for as long as the store is used, and to its end after the store is dropped.
    pub worker: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// Higher than that of every earlier master.
    pub epoch: Epoch,
    /// The largest value that the server accepts.
    pub value_bytes_max: u64,
}

impl fmt::Debug for Opened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut opened = f.debug_struct("Opened");
        opened.field("epoch", &self.epoch).finish_non_exhaustive()
    }
}

impl Contender {
    /// Needs a runtime.
    pub fn new(settings: Settings) -> Self {
        Self {
            hosts: Hosts::new(&settings.sql),
            expiry: Expiry::new(milliseconds(settings.lease.max(registry::LIFETIME))),
            primaries: watch::Sender::default(),
            survey: JoinSet::new(),
            settings,
            connection: None,
            journal: None,
            first_seen: None,
            has_reached_tables: false,
        }
    }

    /// Publishes a description whenever the database is seen to have gone back in time.
    #[must_use]
    pub fn reporting_to(mut self, rollback: watch::Sender<Option<String>>) -> Self {
        self.hosts.history = Arc::new(History::new(rollback));
        self
    }

    /// Publishes a description while several of the database's servers accept writes.
    #[must_use]
    pub fn reporting_primaries_to(self, primaries: watch::Sender<Option<String>>) -> Self {
        Self { primaries, ..self }
    }

    /// A registry that connects to the same server as this contender and its store.
    pub fn registry(&self) -> Registry {
        Registry::on(self.hosts.clone(), &self.settings)
    }

    /// Whether the tables were found usable, and this broker's to use, at some time.
    pub fn has_reached_tables(&self) -> bool {
        self.has_reached_tables
    }

    /// Takes the lease if it is free. `None` while another broker holds it.
    pub async fn attempt(&mut self) -> Result<Option<Opened>, SqlError> {
        if self.settings.sql.journal_interval.is_some() && self.journal.is_none() {
            let directory = self.settings.directory.clone();
            let locked = blocking(move || JournalDirectory::lock(&directory));
            self.journal = Some(locked.await?);
        }
        let (mut connection, server) = match self.connection.take() {
            Some(connected) => connected,
            None => self.connect().await?,
        };
        let endpoint = self.hosts.current();
        let taken = self.contend(&mut connection).await;
        let taken = taken.inspect_err(|error| self.hosts.failed(error))?;
        let Some((tenure, row)) = taken else {
            self.connection =
                Some((connection, server)).filter(|_| self.hosts.current() == endpoint);
            return Ok(None);
        };
        self.open((connection, &server), tenure, row)
            .await
            .map(Some)
    }

    async fn connect(&mut self) -> Result<(Connection, Server), SqlError> {
        self.expiry.interrupt();
        let login = Login {
            name: &session_name(&self.settings.process),
            idle_max: self.settings.lease,
            limit: CONNECT_TIMEOUT,
        };
        let (mut connection, server) = self.hosts.connect(login).await?;
        if self.hosts.has_several() && self.survey.is_empty() {
            let (hosts, report) = (self.hosts.clone(), self.primaries.clone());
            self.survey.spawn(survey::watch_primaries(hosts, report));
        }
        let creates = self.settings.sql.creates_tables;
        let prepared = self.hosts.tables.prepare(&mut connection, creates);
        let prepared = within(SETUP_TIMEOUT, prepared).await;
        prepared.inspect_err(|error| self.hosts.failed(error))?;
        Ok((connection, server))
    }

    /// Takes the lease unless it is held, or another writable server has later data. That server is then selected.
    async fn contend(
        &mut self,
        to: &mut Connection,
    ) -> Result<Option<(Tenure, LockRow)>, SqlError> {
        let (seen, lease) = within(ATTEMPT_TIMEOUT, self.read_lease(to)).await?;
        self.check_journal(&seen)?;
        if lease == Lease::Renewed {
            // A primary that has become a replica still shows the renewals.
            within(ATTEMPT_TIMEOUT, primary::require_writable(to)).await?;
            self.hosts.committed();
        }
        if matches!(lease, Lease::Renewed | Lease::Held) {
            self.hosts.history.observe(seen.last_entry);
            self.check_alone(&seen)?;
            self.has_reached_tables |= self.journal.is_none();
            return Ok(None);
        }
        self.has_reached_tables = true;
        if let Some(later) = survey::later_server(&self.hosts, to).await? {
            tracing::info!(
                "changing to the database server {}, which has later data",
                self.hosts.name(later)
            );
            self.hosts.select(later);
            return Ok(None);
        }
        within(ATTEMPT_TIMEOUT, self.take_lease(to, &seen, lease)).await
    }

    async fn read_lease(&mut self, from: &mut Connection) -> Result<(LockRow, Lease), SqlError> {
        let (tables, began_ms) = (&self.hosts.tables, clock::monotonic_ms());
        let row = LockRow::peek(from, tables).await?;
        let entry_ends_ms = match &row.process {
            // This process has closed the store that held the lease.
            Some(holder) if *holder == self.settings.process => return Ok((row, Lease::Free)),
            Some(holder) => registry::entry_ends_ms(from, tables, holder).await?,
            None => 0,
        };
        let lease = self
            .expiry
            .observe(&row, entry_ends_ms, (began_ms, clock::monotonic_ms()));
        Ok((row, lease))
    }

    async fn take_lease(
        &self,
        to: &mut Connection,
        seen: &LockRow,
        lease: Lease,
    ) -> Result<Option<(Tenure, LockRow)>, SqlError> {
        // A later release may have migrated the tables while this broker waited.
        self.hosts.tables.check_version(to).await?;
        primary::require_writable(to).await?;
        // A holder that froze in a transaction still locks the row. The server's timeouts would end that later.
        // A lease with time left may cover a large transaction, which is left to finish.
        if lease == Lease::Free
            && let Some(process) = &seen.process
            && let Err(error) = end_session(to, &session_name(process)).await
        {
            tracing::debug!("cannot end the previous master's database session: {error}");
        }
        let mut tenure = Tenure {
            tables: self.hosts.tables.clone(),
            process: self.settings.process.clone(),
            lease: self.settings.lease,
            epoch: seen.epoch + 1,
            last_entry: 0,
        };
        mark_session(to, &session_name(&tenure.process)).await?;
        let holder = Some((self.settings.node.as_str(), &tenure));
        let journal = self.journal.as_ref().map(|journal| journal.id.as_str());
        if !seen
            .replace(to, &self.hosts.tables, holder, journal)
            .await?
        {
            return Ok(None);
        }
        let row = LockRow::read(to, &self.hosts.tables).await?;
        self.hosts.history.observe(row.last_entry);
        tenure.last_entry = row.last_entry;
        Ok(tenure.owns(&row).then_some((tenure, row)))
    }

    /// The tables of a journaled database lack the latest changes, so only its journal may continue them.
    fn check_journal(&self, row: &LockRow) -> Result<(), SqlError> {
        const REMEDY: &str = "Journaled mode is for a single broker: start that one. If its journal is lost, or to leave journaled mode, see `replicamq cluster accept-loss --help`";
        let problem = match (&row.journal, &self.journal) {
            (Some(recorded), None) => format!(
                "the database belongs to a broker with a journal ({recorded}), and this broker has none. {REMEDY}"
            ),
            (Some(recorded), Some(own)) if *recorded != own.id => format!(
                "the database belongs to another journal ({recorded}) than {}. {REMEDY}",
                own.path().display()
            ),
            (None, Some(own)) if own.is_bound => format!(
                "the journal {} does not belong to this database: it was used with another one, or given up with accept-loss. Correct sql_url and sql_table_prefix, or move the journal aside",
                own.path().display()
            ),
            _ => return Ok(()),
        };
        Err(SqlError::refusal(problem))
    }

    /// A journaled broker waits out the lease of its predecessor, but does not wait for a broker that renews it.
    fn check_alone(&mut self, row: &LockRow) -> Result<(), SqlError> {
        let lease = (row.process.clone(), row.ends_ms);
        if self.journal.is_none() || *self.first_seen.get_or_insert(lease.clone()) == lease {
            return Ok(());
        }
        Err(SqlError::refusal(format!(
            "the broker {} is using the database, and journaled mode is for a single broker",
            row.node.as_deref().unwrap_or_default()
        )))
    }

    async fn open(
        &mut self,
        (mut connection, server): (Connection, &Server),
        tenure: Tenure,
        row: LockRow,
    ) -> Result<Opened, SqlError> {
        let corrupt = || SqlError::refusal("PENDING_DELETES in the lock row is corrupt");
        let pending_deletes = Ranges::decode(row.pending_deletes).ok_or_else(corrupt)?;
        let (commands, requests) = mpsc::channel(QUEUE_MAX);
        let (reports, events) = mpsc::channel(QUEUE_MAX);
        let sql = &self.settings.sql;
        let (journal, checkpoints) = match self.journal.take().zip(sql.journal_interval) {
            Some((directory, interval)) => {
                let reports = reports.clone();
                let opened = blocking(move || directory.open(row.last_entry, interval, reports));
                let opened = opened.await;
                if opened.is_err() {
                    // The broker that has the right journal should not have to wait.
                    drop(within(ATTEMPT_TIMEOUT, tenure.release(&mut connection)).await);
                }
                Some(opened?).unzip()
            }
            None => (None, None),
        };
        self.first_seen = None;
        let database = (self.hosts.clone(), connection);
        let session = Session::new(
            database,
            tenure,
            pending_deletes,
            reports,
            journal.is_some(),
        );
        let worker = Worker::new(
            session,
            requests,
            checkpoints,
            row.last_entry,
            server.name_unit,
        );
        let packet_bytes_max = server.packet_bytes_max.unwrap_or(u64::MAX);
        Ok(Opened {
            storage: Sql {
                commands,
                events,
                ready: VecDeque::new(),
                journal,
                log: VecDeque::new(),
                applied: Sequence(0),
            },
            worker: Box::pin(worker.run()),
            epoch: Epoch(row.epoch),
            value_bytes_max: packet_bytes_max - ROW_OVERHEAD_BYTES,
        })
    }
}

/// The id of the journal to which a database belongs.
pub async fn journal_of(sql: &replicamq_config::Sql) -> Result<Option<String>, SqlError> {
    let row = within(SETUP_TIMEOUT, inspect(sql)).await?;
    Ok(row.and_then(|(_, row)| row.journal))
}

/// Frees a database from its journal, and gives up the changes that only the journal has.
pub async fn release_journal(sql: &replicamq_config::Sql) -> Result<(), SqlError> {
    let release = async {
        let Some((mut connection, row)) = inspect(sql).await? else {
            return Ok(());
        };
        let tables = Tables::new(&sql.table_prefix);
        if !row.is_held() && row.replace(&mut connection, &tables, None, None).await? {
            return Ok(());
        }
        let node = row.node.unwrap_or_default();
        Err(SqlError::refusal(format!(
            "the broker {node} holds the database's lock: stop it first, or wait until its lease has expired"
        )))
    };
    within(SETUP_TIMEOUT, release).await
}

/// The lock row, if the tables exist.
async fn inspect(sql: &replicamq_config::Sql) -> Result<Option<(Connection, LockRow)>, SqlError> {
    let hosts = Hosts::new(sql);
    let login = Login {
        name: "replicamq",
        idle_max: SETUP_TIMEOUT,
        limit: CONNECT_TIMEOUT,
    };
    hosts.resolved().await;
    let (mut connection, _) = hosts.connect(login).await?;
    if let Some(later) = survey::later_server(&hosts, &mut connection).await? {
        (connection, _) = hosts.connect_to(later, login).await?;
    }
    let row = LockRow::find(&mut connection, &hosts.tables).await?;
    Ok(row.map(|row| (connection, row)))
}

pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, SqlError>>,
) -> Result<T, SqlError> {
    let outcome = timeout(limit, Box::pin(work)).await;
    outcome.unwrap_or_else(|_| Err(SqlError::timeout()))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SqlError> + Send + 'static,
) -> Result<T, SqlError> {
    let outcome = spawn_blocking(work).await;
    outcome.map_err(|error| SqlError::new(ErrorKind::Refusal, error.to_string()))?
}
