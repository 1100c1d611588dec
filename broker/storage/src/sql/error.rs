//! Errors of the database, with their cause and whether waiting can help.

use std::io;

use sqlx::mysql::MySqlDatabaseError;

/// Why the database cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub struct SqlError {
    text: String,
    kind: ErrorKind,
}

/// How a broker reacts to an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The server is unreachable, restarting or busy. The broker tries again.
    Transient,
    /// The broker or the server is misconfigured. A broker that is starting exits, and a running one tries again.
    Configuration,
    /// The stored data is not this broker's to use. The broker exits.
    Refusal,
    /// The journal's volume is full. The broker waits for free space.
    VolumeFull,
    /// A statement names a table that does not exist.
    NoTable,
    /// A statement names a column that does not exist.
    NoColumn,
}

pub(super) const READ_ONLY: &str =
    "the database server is read-only: connect to the primary server";

impl SqlError {
    pub(super) fn new(kind: ErrorKind, text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            kind,
        }
    }

    pub(super) fn refusal(text: impl Into<String>) -> Self {
        Self::new(ErrorKind::Refusal, text)
    }

    pub(super) fn timeout() -> Self {
        Self::new(ErrorKind::Transient, "the database did not respond in time")
    }

    pub fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl From<sqlx::Error> for SqlError {
    fn from(error: sqlx::Error) -> Self {
        let tls = |error: &dyn std::fmt::Display| {
            let remedy = "check the TLS mode in sql_url, sql_tls_ca, and the server's certificate";
            let text = format!("TLS with the database failed: {error}; {remedy}");
            Self::new(ErrorKind::Configuration, text)
        };
        match &error {
            sqlx::Error::Database(error) => of_server(&**error),
            sqlx::Error::Tls(error) => tls(error),
            // rustls reports a rejected certificate in this way.
            sqlx::Error::Io(error) if error.kind() == io::ErrorKind::InvalidData => tls(error),
            sqlx::Error::Io(error) => Self::new(
                ErrorKind::Transient,
                format!("cannot reach the database: {error}"),
            ),
            sqlx::Error::Configuration(_) => Self::new(ErrorKind::Configuration, error.to_string()),
            sqlx::Error::Protocol(_) => Self::new(
                ErrorKind::Transient,
                format!(
                    "the server's response is not that of the database type in sql_url: {error}"
                ),
            ),
            _ => Self::new(ErrorKind::Transient, format!("database error: {error}")),
        }
    }
}

/// Classifies by MySQL's error number or PostgreSQL's SQLSTATE.
fn of_server(error: &dyn sqlx::error::DatabaseError) -> SqlError {
    let code = match error.try_downcast_ref::<MySqlDatabaseError>() {
        Some(error) => error.number().to_string(),
        None => error.code().unwrap_or_default().into_owned(),
    };
    let said = error.message().escape_debug().to_string();
    let said = said.replace("\\\"", "\"").replace("\\'", "'");
    let misconfigured = |cause: &str| (ErrorKind::Configuration, format!("{cause} ({said})"));
    let (kind, text) = match code.as_str() {
        "28P01" | "28000" | "1045" | "1130" | "1698" | "1820" | "1862" | "3118" | "4151" => {
            misconfigured(
                "the database refused the login: check the user name and password, and that the server accepts them from this host",
            )
        }
        "3159" => misconfigured("the database requires TLS: enable it in sql_url"),
        "3D000" | "1049" => {
            misconfigured("the database does not exist: create it, or correct sql_url")
        }
        "3F000" => misconfigured("the schema does not exist: create it, or correct sql_url"),
        "1044" => misconfigured(
            "the database does not exist, or the user has no privileges on it: create it, and grant them",
        ),
        "42501" | "1142" | "1143" => misconfigured(
            "the database user lacks a privilege: it needs SELECT, INSERT, UPDATE and DELETE on the broker's tables, and CREATE until they exist",
        ),
        "25006" | "1290" | "1792" | "1836" => misconfigured(READ_ONLY),
        "1153" => misconfigured("a statement exceeds the server's max_allowed_packet: raise it"),
        "42601" | "42704" | "1064" | "1193" | "1273" => misconfigured(
            "the server is not supported: the broker needs PostgreSQL 12, MySQL 8.0.17, MariaDB 10.3 or later",
        ),
        "42P01" | "1146" => (ErrorKind::NoTable, format!("a table is missing ({said})")),
        "42703" | "1054" => (ErrorKind::NoColumn, format!("a column is missing ({said})")),
        "53100" | "1021" | "1114" => (
            ErrorKind::Transient,
            format!("the database is out of disk space ({said})"),
        ),
        _ => (
            ErrorKind::Transient,
            format!("database error {code}: {said}"),
        ),
    };
    SqlError { text, kind }
}
