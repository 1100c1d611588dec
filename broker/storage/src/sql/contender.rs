//! Waits for the lease of a database, and opens the store.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use replicamq_quorum::{Epoch, Sequence};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::connect::{CONNECT_TIMEOUT, Hosts, Server, connect, end_session, mark_session};
use super::connection::Connection;
use super::error::{ErrorKind, SqlError};
use super::history::History;
use super::journal::JournalDirectory;
use super::lock::{LockRow, Tenure, session_name};
use super::ranges::Ranges;
use super::schema::Tables;
use super::session::Session;
use super::worker::Worker;
use super::{QUEUE_MAX, Registry, Settings, Sql};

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
    history: Arc<History>,
    tables: Tables,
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
    pub fn new(settings: Settings) -> Self {
        Self {
            tables: Tables::new(&settings.sql.table_prefix),
            hosts: Hosts::new(&settings.sql.database),
            history: Arc::default(),
            settings,
            connection: None,
            journal: None,
            first_seen: None,
            has_reached_tables: false,
        }
    }

    /// A registry that connects to the same server as this contender and its store.
    pub fn registry(&self) -> Registry {
        Registry::on(self.hosts.clone(), &self.settings)
    }

    /// Publishes a description each time that the database is seen to go back in time.
    #[must_use]
    pub fn reporting_to(mut self, rollback: watch::Sender<Option<String>>) -> Self {
        self.history = Arc::new(History::new(rollback));
        self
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
        let taken = within(ATTEMPT_TIMEOUT, self.take_lease(&mut connection)).await?;
        let Some((tenure, row)) = taken else {
            self.connection = Some((connection, server));
            return Ok(None);
        };
        self.open((connection, &server), tenure, row)
            .await
            .map(Some)
    }

    async fn connect(&self) -> Result<(Connection, Server), SqlError> {
        let Settings { sql, lease, .. } = &self.settings;
        let name = session_name(&self.settings.process);
        let (mut connection, server) = connect(&self.hosts, &name, *lease, CONNECT_TIMEOUT).await?;
        let prepared = self.tables.prepare(&mut connection, sql.creates_tables);
        within(SETUP_TIMEOUT, prepared).await?;
        Ok((connection, server))
    }

    async fn take_lease(
        &mut self,
        to: &mut Connection,
    ) -> Result<Option<(Tenure, LockRow)>, SqlError> {
        let seen = LockRow::peek(to, &self.tables).await?;
        self.history.observe(seen.last_entry);
        self.check_journal(&seen)?;
        if seen.is_held {
            self.check_alone(&seen)?;
            self.has_reached_tables |= self.journal.is_none();
            return Ok(None);
        }
        self.has_reached_tables = true;
        // A later release may have migrated the tables while this broker waited.
        self.tables.check_version(to).await?;
        // A holder that froze in a transaction still locks the row. The server's timeouts would end that later.
        if let Some(process) = &seen.process
            && let Err(error) = end_session(to, &session_name(process)).await
        {
            tracing::debug!("cannot end the previous master's database session: {error}");
        }
        let mut tenure = Tenure {
            tables: self.tables.clone(),
            process: self.settings.process.clone(),
            lease: self.settings.lease,
            epoch: seen.epoch + 1,
            last_entry: 0,
            history: Arc::clone(&self.history),
        };
        mark_session(to, &session_name(&tenure.process)).await?;
        let holder = Some((self.settings.node.as_str(), &tenure));
        let journal = self.journal.as_ref().map(|journal| journal.id.as_str());
        if !seen.replace(to, &self.tables, holder, journal).await? {
            return Ok(None);
        }
        let row = LockRow::read(to, &self.tables).await?;
        self.history.observe(row.last_entry);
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
        let is_own = row.process.as_ref() == Some(&self.settings.process);
        if self.journal.is_none()
            || is_own
            || *self.first_seen.get_or_insert(lease.clone()) == lease
        {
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
        let worker = Worker::new(session, requests, checkpoints, row.last_entry);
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
        if row.replace(&mut connection, &tables, None, None).await? {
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
    let tables = Tables::new(&sql.table_prefix);
    let hosts = Hosts::new(&sql.database);
    let (mut connection, _) = connect(&hosts, "replicamq", SETUP_TIMEOUT, CONNECT_TIMEOUT).await?;
    if !tables.check_version(&mut connection).await? {
        return Ok(None);
    }
    let row = LockRow::peek(&mut connection, &tables).await?;
    Ok(Some((connection, row)))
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
