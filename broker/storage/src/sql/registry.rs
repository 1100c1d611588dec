//! The list of the brokers that use a database: one row of `ACTIVEMQ_BROKERS` for each, which it keeps renewing.

use std::time::Duration;

use super::Settings;
use super::connect::{CONNECT_TIMEOUT, Login};
use super::connection::Connection;
use super::contender::within;
use super::durability::Durability;
use super::error::SqlError;
use super::hosts::{Endpoint, Hosts};
use super::lock::LockRow;
use super::primary;
use super::schema::{Table, Tables};
use crate::Roster;

/// A broker that has not renewed its row for so long counts as ended.
pub(super) const LIFETIME: Duration = Duration::from_secs(3);

/// For one announcement.
const TIMEOUT: Duration = Duration::from_secs(10);

const LOGIN: Login<'static> = Login {
    name: "replicamq-registry",
    idle_max: TIMEOUT,
    limit: CONNECT_TIMEOUT,
};

/// The condition for a current entry. One that ends much later was written before the database's clock went back.
fn is_current(now: &str) -> String {
    let ahead_ms_max = 2 * crate::milliseconds(LIFETIME);
    format!("TIME - {now} BETWEEN 1 AND {ahead_ms_max}")
}

/// The end of a process's entry by the database's clock, or 0.
pub(super) async fn entry_ends_ms(
    from: &mut Connection,
    tables: &Tables,
    process: &str,
) -> Result<u64, SqlError> {
    let table = tables.name(Table::Brokers);
    let sql = format!("SELECT TIME FROM {table} WHERE PROCESS_ID = ?");
    let row = from.query(&sql, &[process.into()]).await?.pop();
    row.map_or(Ok(0), |row| row.number(0))
}

/// One broker's entry in the list, with a connection of its own to the server that has its lease. The tables must have been checked.
#[derive(Debug)]
pub struct Registry {
    hosts: Hosts,
    durability: Durability,
    process: String,
    connection: Option<(Endpoint, Connection)>,
}

impl Registry {
    pub(super) fn on(hosts: Hosts, settings: &Settings) -> Self {
        Self {
            hosts,
            durability: Durability::default(),
            process: settings.process.clone(),
            connection: None,
        }
    }

    /// Publishes `text` for this broker, and reads what all have published. Also checks the server's settings, which a
    /// reload or a failover can change at any time.
    pub async fn announce(&mut self, text: &str) -> Result<Roster, SqlError> {
        let Some(current) = self.hosts.current() else {
            return Ok(Roster::default());
        };
        let mut to = match self.connection.take() {
            Some((endpoint, connection)) if endpoint == current => connection,
            _ => self.connect(current).await?,
        };
        let roster = within(TIMEOUT, self.exchange(&mut to, text)).await?;
        self.connection = Some((current, to));
        Ok(roster)
    }

    async fn connect(&self, endpoint: Endpoint) -> Result<Connection, SqlError> {
        let (mut to, _) = self.hosts.connect_to(endpoint, LOGIN).await?;
        let table = self.hosts.tables.name(Table::Brokers);
        let sql = format!("DELETE FROM {table} WHERE NOT ({})", is_current(to.now()));
        within(TIMEOUT, to.run(&sql)).await?;
        Ok(to)
    }

    async fn exchange(&mut self, to: &mut Connection, text: &str) -> Result<Roster, SqlError> {
        // A compatible server may lack one of the settings.
        if let Err(error) = self.durability.check(to).await {
            tracing::debug!("cannot check the database's settings: {error}");
        }
        let table = self.hosts.tables.name(Table::Brokers);
        let (now, lifetime_ms) = (to.now(), crate::milliseconds(LIFETIME));
        let sql = format!(
            "INSERT INTO {table} (PROCESS_ID, TIME, INFO) VALUES (?, {now} + {lifetime_ms}, ?) {}",
            Table::Brokers.on_conflict(to.dialect())
        );
        primary::require_writable(to).await?;
        to.execute(&sql, &[self.process.as_str().into(), text.into()])
            .await?;
        let lock = LockRow::peek(to, &self.hosts.tables).await?;
        let mut roster = Roster {
            holder: lock.process.filter(|_| lock.left_ms > 0),
            ..Roster::default()
        };
        let sql = format!(
            "SELECT PROCESS_ID, INFO FROM {table} WHERE {}",
            is_current(now)
        );
        for row in to.query(&sql, &[]).await? {
            roster.brokers.extend(row.text(0)?.zip(row.text(1)?));
        }
        Ok(roster)
    }

    /// Removes this broker from the list, if it is connected.
    pub async fn leave(&mut self) -> Result<(), SqlError> {
        let Some((_, mut to)) = self.connection.take() else {
            return Ok(());
        };
        let table = self.hosts.tables.name(Table::Brokers);
        let sql = format!("DELETE FROM {table} WHERE PROCESS_ID = ?");
        primary::require_writable(&mut to).await?;
        to.execute(&sql, &[self.process.as_str().into()]).await?;
        to.close().await;
        Ok(())
    }
}
