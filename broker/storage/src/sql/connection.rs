//! One connection to PostgreSQL or MySQL, behind one interface.
//!
//! Statements use `?` for parameters in both dialects. Their text is made of constants and the checked table prefix;
//! everything else is bound.

use std::fmt::Write as _;

use bytes::Bytes;
use replicamq_config::Dialect;
use replicamq_panics::{Scope, catch};
use sqlx::mysql::{MySql, MySqlArguments, MySqlConnection, MySqlRow};
use sqlx::postgres::{PgArguments, PgConnection, PgRow, Postgres};
use sqlx::query::Query;
use sqlx::{AssertSqlSafe, Decode, Row as _};

use super::error::SqlError;
use super::guard::Guard;
use super::primary::Primary;

/// A bound value.
#[derive(Debug, Clone)]
pub(super) enum Param {
    Int(Option<i64>),
    Text(Option<String>),
    Bytes(Option<Bytes>),
    /// Values of one type, as a PostgreSQL array. Never empty.
    Array(Vec<Param>),
}

#[derive(Debug)]
pub(super) struct Connection {
    driver: Driver,
    guard: Guard,
    pub(super) primary: Primary,
}

#[derive(Debug)]
pub(super) enum Driver {
    Postgres(PgConnection),
    MySql(MySqlConnection),
}

#[derive(Debug)]
pub(super) enum Row {
    Postgres(PgRow),
    MySql(MySqlRow),
}

impl From<u64> for Param {
    /// The broker's counters stay below 2^62. Only a client's expiration time can be larger.
    fn from(number: u64) -> Self {
        Self::Int(Some(i64::try_from(number).unwrap_or(i64::MAX)))
    }
}

impl From<&str> for Param {
    /// PostgreSQL's text cannot hold NUL. Names are stored exactly in the binary columns.
    fn from(text: &str) -> Self {
        Self::Text(Some(text.replace('\0', "\u{fffd}")))
    }
}

impl From<Option<&str>> for Param {
    fn from(text: Option<&str>) -> Self {
        text.map_or(Self::Text(None), Self::from)
    }
}

impl From<&Bytes> for Param {
    fn from(bytes: &Bytes) -> Self {
        Self::Bytes(Some(bytes.clone()))
    }
}

impl Param {
    pub(super) fn bytes(&self) -> usize {
        8 + self.as_text().map_or(0, str::len) + self.as_bytes().map_or(0, <[u8]>::len)
    }

    fn as_int(&self) -> Option<i64> {
        match self {
            Self::Int(number) => *number,
            _ => None,
        }
    }

    fn as_text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => text.as_deref(),
            _ => None,
        }
    }

    fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => bytes.as_deref(),
            _ => None,
        }
    }
}

impl Connection {
    pub(super) fn new(driver: Driver, guard: Guard) -> Self {
        Self {
            driver,
            guard,
            primary: Primary::default(),
        }
    }

    pub(super) fn dialect(&self) -> Dialect {
        match self.driver {
            Driver::Postgres(_) => Dialect::Postgres,
            Driver::MySql(_) => Dialect::MySql,
        }
    }

    /// The expression for the server's time, in milliseconds since the Unix epoch.
    pub(super) fn now(&self) -> &'static str {
        match self.driver {
            Driver::Postgres(_) => "CAST(EXTRACT(EPOCH FROM clock_timestamp()) * 1000 AS BIGINT)",
            Driver::MySql(_) => "CAST(UNIX_TIMESTAMP(NOW(3)) * 1000 AS SIGNED)",
        }
    }

    /// Runs statements without preparing them.
    pub(super) async fn run(&mut self, sql: &str) -> Result<(), SqlError> {
        let sql = sqlx::raw_sql(AssertSqlSafe(sql));
        match &mut self.driver {
            Driver::Postgres(to) => self.guard.run(sql.execute(to)).await?.rows_affected(),
            Driver::MySql(to) => self.guard.run(sql.execute(to)).await?.rows_affected(),
        };
        Ok(())
    }

    /// Like [`Self::run`], for statements of which the last returns a row.
    pub(super) async fn query_last(&mut self, sql: &str) -> Result<Row, SqlError> {
        let sql = sqlx::raw_sql(AssertSqlSafe(sql));
        let row = match &mut self.driver {
            Driver::Postgres(to) => self
                .guard
                .run(sql.fetch_all(to))
                .await?
                .pop()
                .map(Row::Postgres),
            Driver::MySql(to) => self
                .guard
                .run(sql.fetch_all(to))
                .await?
                .pop()
                .map(Row::MySql),
        };
        row.ok_or_else(|| sqlx::Error::RowNotFound.into())
    }

    /// Returns the number of rows that the statement matched.
    pub(super) async fn execute(&mut self, sql: &str, params: &[Param]) -> Result<u64, SqlError> {
        Ok(match &mut self.driver {
            Driver::Postgres(to) => self
                .guard
                .run(postgres(sql, params).execute(to))
                .await?
                .rows_affected(),
            Driver::MySql(to) => self
                .guard
                .run(mysql(sql, params).execute(to))
                .await?
                .rows_affected(),
        })
    }

    pub(super) async fn query(
        &mut self,
        sql: &str,
        params: &[Param],
    ) -> Result<Vec<Row>, SqlError> {
        Ok(match &mut self.driver {
            Driver::Postgres(to) => {
                let rows = self.guard.run(postgres(sql, params).fetch_all(to)).await?;
                rows.into_iter().map(Row::Postgres).collect()
            }
            Driver::MySql(to) => {
                let rows = self.guard.run(mysql(sql, params).fetch_all(to)).await?;
                rows.into_iter().map(Row::MySql).collect()
            }
        })
    }

    /// For a query that always has a row.
    pub(super) async fn query_one(&mut self, sql: &str, params: &[Param]) -> Result<Row, SqlError> {
        let row = self.query(sql, params).await?.pop();
        row.ok_or_else(|| sqlx::Error::RowNotFound.into())
    }

    /// Says goodbye, so that the server logs no aborted connection.
    pub(super) async fn close(self) {
        match self.driver {
            Driver::Postgres(to) => self.guard.close(sqlx::Connection::close(to)).await,
            Driver::MySql(to) => self.guard.close(sqlx::Connection::close(to)).await,
        }
    }
}

fn postgres(sql: &str, params: &[Param]) -> Query<'static, Postgres, PgArguments> {
    let mut parts = sql.split('?');
    let mut numbered = parts.next().unwrap_or_default().to_owned();
    for (number, part) in (1..).zip(parts) {
        write!(numbered, "${number}{part}").expect("a string grows");
    }
    let query = sqlx::query(AssertSqlSafe(numbered));
    params.iter().fold(query, |query, param| match param {
        Param::Int(number) => query.bind(number),
        Param::Text(_) => query.bind(param.as_text()),
        Param::Bytes(_) => query.bind(param.as_bytes()),
        Param::Array(all) => match all[0] {
            Param::Int(_) => query.bind(all.iter().map(Param::as_int).collect::<Vec<_>>()),
            Param::Text(_) => query.bind(all.iter().map(Param::as_text).collect::<Vec<_>>()),
            Param::Bytes(_) => query.bind(all.iter().map(Param::as_bytes).collect::<Vec<_>>()),
            Param::Array(_) => unreachable!("arrays are not nested"),
        },
    })
}

fn mysql(sql: &str, params: &[Param]) -> Query<'static, MySql, MySqlArguments> {
    let query = sqlx::query(AssertSqlSafe(sql));
    params.iter().fold(query, |query, param| match param {
        Param::Int(number) => query.bind(number),
        Param::Text(_) => query.bind(param.as_text()),
        Param::Bytes(_) => query.bind(param.as_bytes()),
        Param::Array(_) => unreachable!("MySQL has no arrays"),
    })
}

/// The types are not checked, because servers differ in the width, sign and collation that they report.
impl Row {
    /// sqlx decodes a value only here, and can panic on a malformed one.
    fn get<'r, T>(&'r self, column: usize) -> Result<T, SqlError>
    where
        T: Decode<'r, Postgres> + Decode<'r, MySql>,
    {
        let decoded = catch(Scope::Sql, || match self {
            Self::Postgres(row) => row.try_get_unchecked::<T, _>(column),
            Self::MySql(row) => row.try_get_unchecked::<T, _>(column),
        });
        Ok(decoded??)
    }

    /// NULL and negative numbers read as 0.
    pub(super) fn number(&self, column: usize) -> Result<u64, SqlError> {
        let number: Option<i64> = self.get(column)?;
        Ok(number.map_or(0, |number| number.max(0).cast_unsigned()))
    }

    pub(super) fn text(&self, column: usize) -> Result<Option<String>, SqlError> {
        self.get(column)
    }

    /// NULL reads as empty.
    pub(super) fn bytes(&self, column: usize) -> Result<Bytes, SqlError> {
        let bytes: Option<Vec<u8>> = self.get(column)?;
        Ok(bytes.unwrap_or_default().into())
    }
}
