//! The row of `ACTIVEMQ_LOCK`: the lease, by the database's clock, and the fence that every write passes.

use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::connection::{Connection, Param};
use super::error::{ErrorKind, SqlError};
use super::primary;
use super::rows::NameUnit;
use super::schema::{Table, Tables};

/// The content of the lock row.
#[derive(Debug, Default)]
pub(super) struct LockRow {
    /// The time that the lease has left by the database's clock.
    pub(super) left_ms: u64,
    /// The end of the lease by the database's clock.
    pub(super) ends_ms: u64,
    /// The node that took the lease last, unless it has released it.
    pub(super) node: Option<String>,
    pub(super) process: Option<String>,
    pub(super) epoch: u64,
    /// The number of the last log entry that the tables include, over all epochs.
    pub(super) last_entry: u64,
    pub(super) journal: Option<String>,
    /// Encoded key ranges whose rows count as deleted.
    pub(super) pending_deletes: Bytes,
}

/// A broker's claim to the lock row.
#[derive(Debug, Clone)]
pub(super) struct Tenure {
    pub(super) tables: Tables,
    pub(super) process: String,
    pub(super) lease: Duration,
    pub(super) epoch: u64,
    /// The value of `LAST_ENTRY` after the last commit that is known to have succeeded.
    pub(super) last_entry: u64,
}

/// The name of the session in which a process writes. Every user of a server can see it, so it hides the process id,
/// by which brokers recognize each other.
pub(super) fn session_name(process: &str) -> String {
    format!("replicamq-{}", hex::encode(&Sha256::digest(process)[..12]))
}

impl LockRow {
    /// Reads the row without waiting for a transaction in progress. This is only a hint.
    pub(super) async fn peek(from: &mut Connection, tables: &Tables) -> Result<Self, SqlError> {
        Self::select(from, tables, "").await
    }

    /// Like [`Self::peek`], on a server that may lack the tables.
    pub(super) async fn find(
        from: &mut Connection,
        tables: &Tables,
    ) -> Result<Option<Self>, SqlError> {
        if !tables.check_version(from).await? {
            return Ok(None);
        }
        Self::peek(from, tables).await.map(Some)
    }

    pub(super) fn is_held(&self) -> bool {
        self.left_ms > 0
    }

    /// Locks the row, so that a transaction in progress ends before it is read.
    pub(super) async fn read(from: &mut Connection, tables: &Tables) -> Result<Self, SqlError> {
        Self::select(from, tables, " FOR UPDATE").await
    }

    async fn select(from: &mut Connection, tables: &Tables, lock: &str) -> Result<Self, SqlError> {
        let (now, table) = (from.now(), tables.name(Table::Lock));
        let sql = format!(
            "SELECT TIME - {now}, BROKER_NAME, PROCESS_ID, EPOCH, LAST_ENTRY, JOURNAL_ID, PENDING_DELETES, TIME FROM {table} WHERE ID = 1{lock}"
        );
        let Some(row) = from.query(&sql, &[]).await?.pop() else {
            let text = format!("the row of {table} was deleted");
            return Err(SqlError::new(ErrorKind::Transient, text));
        };
        Ok(Self {
            left_ms: row.number(0)?,
            ends_ms: row.number(7)?,
            node: row.text(1)?,
            process: row.text(2)?,
            epoch: row.number(3)?,
            last_entry: row.number(4)?,
            journal: row.text(5)?,
            pending_deletes: row.bytes(6)?,
        })
    }

    /// Begins the next epoch, unless the lease was renewed or has changed hands since it was read.
    /// Without a `holder`, which is a node and its tenure, the lease stays free.
    pub(super) async fn replace(
        &self,
        to: &mut Connection,
        tables: &Tables,
        holder: Option<(&str, &Tenure)>,
        journal: Option<&str>,
    ) -> Result<bool, SqlError> {
        let (now, table) = (to.now(), tables.name(Table::Lock));
        let sql = format!(
            "UPDATE {table} SET TIME = {now} + ?, BROKER_NAME = ?, PROCESS_ID = ?, JOURNAL_ID = ?, EPOCH = EPOCH + 1 \
             WHERE ID = 1 AND EPOCH = ? AND (TIME IS NULL OR GREATEST(TIME, 0) = ?)"
        );
        let (node, tenure) = holder.unzip();
        let params = [
            tenure.map_or(Param::Int(None), Tenure::lease_ms),
            NameUnit::Bytes.fit(node),
            tenure.map(|tenure| tenure.process.as_str()).into(),
            journal.into(),
            self.epoch.into(),
            self.ends_ms.into(),
        ];
        Ok(to.execute(&sql, &params).await? == 1)
    }
}

impl Tenure {
    fn lease_ms(&self) -> Param {
        crate::milliseconds(self.lease).into()
    }

    /// The update that locks the row, renews the lease and records a transaction's last entry. It matches no row if
    /// another broker has taken over, if an earlier attempt of the same transaction was committed, or if the database
    /// was made read-only.
    pub(super) fn fence(
        &self,
        on: &Connection,
        last_entry: u64,
        pending_deletes: Option<Bytes>,
    ) -> (String, Vec<Param>) {
        let sql = format!(
            "UPDATE {} SET TIME = {} + ?, LAST_ENTRY = ?, PENDING_DELETES = COALESCE(?, PENDING_DELETES) \
             WHERE ID = 1 AND EPOCH = ? AND PROCESS_ID = ? AND LAST_ENTRY = ? AND NOT {}",
            self.tables.name(Table::Lock),
            on.now(),
            on.primary.is_read_only()
        );
        let params = vec![
            self.lease_ms(),
            last_entry.into(),
            Param::Bytes(pending_deletes),
            self.epoch.into(),
            self.process.as_str().into(),
            self.last_entry.into(),
        ];
        (sql, params)
    }

    pub(super) fn owns(&self, row: &LockRow) -> bool {
        row.epoch == self.epoch && row.process.as_ref() == Some(&self.process)
    }

    /// Ends the lease, so that a standby need not wait for it.
    pub(super) async fn release(&self, to: &mut Connection) -> Result<(), SqlError> {
        let sql = format!(
            "UPDATE {} SET TIME = NULL, BROKER_NAME = NULL, PROCESS_ID = NULL WHERE ID = 1 AND EPOCH = ? AND PROCESS_ID = ?",
            self.tables.name(Table::Lock)
        );
        let params = [self.epoch.into(), self.process.as_str().into()];
        primary::require_writable(to).await?;
        to.execute(&sql, &params).await.map(drop)
    }
}
