//! The SQL store: tables in PostgreSQL, MySQL or MariaDB, written by the broker that holds the lease.
//!
//! A [`Contender`] waits for the lease and opens the store. One worker then runs all statements on one connection.
//!
//! | Mode | An entry is durable when | The worker gets it |
//! |---|---|---|
//! | Direct | The database has committed it | On `append` |
//! | Journaled | The local journal has synced it | On `apply`, and writes it with the next checkpoint |

mod changes;
mod connect;
mod connection;
mod contender;
mod durability;
mod error;
mod expiry;
mod guard;
mod handshakes;
mod history;
mod hosts;
mod journal;
mod lock;
mod primary;
mod ranges;
mod read;
mod registry;
mod relay;
mod rows;
mod schema;
mod session;
mod survey;
mod worker;
mod write;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::task::{Context, Poll};
use std::time::Duration;

use replicamq_core::LoadRequest;
use replicamq_quorum::{Entry, Epoch, Event as LogEvent, Sequence};
use tokio::sync::mpsc;

pub use self::contender::{Contender, Opened, journal_of, release_journal};
pub use self::error::ErrorKind;
pub(crate) use self::error::SqlError;
use self::journal::JournalWriter;
pub use self::registry::Registry;
#[cfg(any(test, fuzzing))]
pub use self::relay::fuzz;
pub use self::schema::schema;
use self::worker::Command;
use crate::fault::Defect;
use crate::{Event, Storage, Usage};

/// The length of each queue between the node and the worker. The node has far fewer requests outstanding.
const QUEUE_MAX: usize = 65_536;

/// Who uses which database.
#[derive(Debug, Clone)]
pub struct Settings {
    pub sql: replicamq_config::Sql,
    /// The data directory, for the journal.
    pub directory: PathBuf,
    pub node: String,
    /// Differs from the id of every other process. At most 64 characters.
    pub process: String,
    pub lease: Duration,
}

/// The node's end of an open SQL store. Its log begins empty with each opening.
#[derive(Debug)]
pub struct Sql {
    commands: mpsc::Sender<Command>,
    events: mpsc::Receiver<Event>,
    /// Events that needed no I/O.
    ready: VecDeque<Event>,
    journal: Option<JournalWriter>,
    /// The entries that are appended and not yet applied.
    log: VecDeque<Entry>,
    applied: Sequence,
}

impl Sql {
    /// A worker that has stopped has reported why.
    fn send(&mut self, command: Command) {
        if let Err(mpsc::error::TrySendError::Full(_)) = self.commands.try_send(command) {
            self.ready.push_back(Defect::Overrun.into());
        }
    }
}

impl Storage for Sql {
    fn append(&mut self, entries: Vec<Entry>) {
        self.log.extend(entries.iter().cloned());
        match &self.journal {
            Some(journal) => journal.append(entries),
            None => self.send(Command::Write(entries)),
        }
    }

    /// The epoch was stored when the lease was taken.
    fn store_vote(&mut self, epoch: Epoch) {
        let stored = LogEvent::PromiseStored { epoch };
        self.ready.push_back(Event::Log(stored));
    }

    fn replay(&mut self, to: Sequence) {
        let count = usize::try_from(to.0.saturating_sub(self.applied.0)).unwrap_or(usize::MAX);
        if count > self.log.len() {
            return self.ready.push_back(Defect::NotAppended(to).into());
        }
        let entries: Vec<Entry> = self.log.drain(..count).collect();
        self.applied = self.applied.max(to);
        if self.journal.is_some() {
            self.send(Command::Write(entries));
        } else {
            let sequence = self.applied;
            self.ready
                .push_back(Event::Log(LogEvent::Applied { sequence }));
        }
    }

    fn load(&mut self, request: LoadRequest) {
        self.send(Command::Load(request));
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        if let Some(event) = self.ready.pop_front() {
            return Poll::Ready(event);
        }
        let received = self.events.poll_recv(context);
        received.map(|event| event.unwrap_or_else(|| Defect::Stopped.into()))
    }

    fn try_event(&mut self) -> Option<Event> {
        let ready = self.ready.pop_front();
        ready.or_else(|| self.events.try_recv().ok())
    }

    /// The size of the tables is the database's to report.
    fn usage(&self) -> Usage {
        Usage {
            log_bytes: self.journal.as_ref().map_or(0, JournalWriter::bytes),
            ..Usage::default()
        }
    }
}
