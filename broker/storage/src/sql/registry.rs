//! The list of the brokers that use a database: one row of `ACTIVEMQ_BROKERS` for each, which it keeps renewing.

use std::time::Duration;

use super::Settings;
use super::connect::{CONNECT_TIMEOUT, Hosts, connect};
use super::connection::Connection;
use super::contender::within;
use super::durability::Durability;
use super::error::SqlError;
use super::lock::LockRow;
use super::schema::{Table, Tables};
use crate::Roster;

/// A broker that has not renewed its row for so long counts as ended.
const LIFETIME: Duration = Duration::from_secs(3);

/// For one announcement.
const TIMEOUT: Duration = Duration::from_secs(10);

/// One broker's entry in the list, with a connection of its own. The tables must have been checked.
#[derive(Debug)]
pub struct Registry {
    hosts: Hosts,
    durability: Durability,
    tables: Tables,
    process: String,
    connection: Option<Connection>,
}

impl Registry {
    pub(super) fn on(hosts: Hosts, settings: &Settings) -> Self {
        Self {
            hosts,
            durability: Durability::default(),
            tables: Tables::new(&settings.sql.table_prefix),
            process: settings.process.clone(),
            connection: None,
        }
    }

    /// Publishes `text` for this broker, and reads what all have published. Also checks the server's settings, which a
    /// reload or a failover can change at any time.
    pub async fn announce(&mut self, text: &str) -> Result<Roster, SqlError> {
        let to = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        within(TIMEOUT, self.exchange(to, text)).await
    }

    async fn connect(&self) -> Result<Connection, SqlError> {
        let (mut to, _) =
            connect(&self.hosts, "replicamq-registry", TIMEOUT, CONNECT_TIMEOUT).await?;
        let table = self.tables.name(Table::Brokers);
        let sql = format!("DELETE FROM {table} WHERE TIME < {}", to.now());
        within(TIMEOUT, to.run(&sql)).await?;
        Ok(to)
    }

    async fn exchange(&mut self, mut to: Connection, text: &str) -> Result<Roster, SqlError> {
        // A compatible server may lack one of the settings.
        if let Err(error) = self.durability.check(&mut to).await {
            tracing::debug!("cannot check the database's settings: {error}");
        }
        let table = self.tables.name(Table::Brokers);
        let (now, lifetime_ms) = (to.now(), crate::milliseconds(LIFETIME));
        let sql = format!(
            "INSERT INTO {table} (PROCESS_ID, TIME, INFO) VALUES (?, {now} + {lifetime_ms}, ?) {}",
            Table::Brokers.on_conflict(to.dialect())
        );
        to.execute(&sql, &[self.process.as_str().into(), text.into()])
            .await?;
        let lock = LockRow::peek(&mut to, &self.tables).await?;
        let mut roster = Roster {
            holder: lock.process.filter(|_| lock.is_held),
            ..Roster::default()
        };
        let sql = format!("SELECT PROCESS_ID, INFO FROM {table} WHERE TIME > {now}");
        for row in to.query(&sql, &[]).await? {
            roster.brokers.extend(row.text(0)?.zip(row.text(1)?));
        }
        self.connection = Some(to);
        Ok(roster)
    }

    /// Removes this broker from the list, if it is connected.
    pub async fn leave(&mut self) -> Result<(), SqlError> {
        let Some(mut to) = self.connection.take() else {
            return Ok(());
        };
        let table = self.tables.name(Table::Brokers);
        let sql = format!("DELETE FROM {table} WHERE PROCESS_ID = ?");
        to.execute(&sql, &[self.process.as_str().into()]).await?;
        to.close().await;
        Ok(())
    }
}
