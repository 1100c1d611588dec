//! Errors of the database, with their cause and whether waiting can help.

use std::fmt::Display;
use std::io;

use replicamq_panics::Panicked;
use replicamq_transport::tls::database::is_misconfiguration;
use replicamq_transport::tls::service::explain;
use sqlx::mysql::MySqlDatabaseError;

/// Why the database cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub struct SqlError {
    text: String,
    kind: ErrorKind,
    cause: Cause,
}

/// What an error says about the server, for choosing the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// It did not respond or commit in time.
    Stall,
    ReadOnly,
    /// The connection ended before the server had accepted or refused the login.
    Handshake,
    Other,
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

const READ_ONLY: &str = "the database server is read-only: connect to the primary server";

/// sqlx reports a login method that it lacks as a protocol error with one of these texts.
const UNSUPPORTED_LOGINS: [&str; 5] = [
    "unknown authentication plugin",
    "mysql_cleartext_plugin disabled",
    "unknown authentication method",
    "unsupported authentication method",
    "unsupported SASL authentication mechanisms",
];

/// `PgBouncer` uses one SQLSTATE for all its errors. Waiting does not help with these.
const POOLER_REFUSALS: [&str; 9] = [
    "authentication failed",
    "login rejected",
    "no such database",
    "no such user",
    "not allowed in statement pooling",
    "SSL required",
    "unsupported startup parameter",
    "wrong password type",
    "does not exist",
];

/// The longest part of a server's reply that an error quotes.
const QUOTED_CHARS_MAX: usize = 1_000;

impl SqlError {
    pub(super) fn new(kind: ErrorKind, text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            kind,
            cause: Cause::Other,
        }
    }

    pub(super) fn because(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    pub(super) fn refusal(text: impl Into<String>) -> Self {
        Self::new(ErrorKind::Refusal, text)
    }

    pub(super) fn timeout() -> Self {
        Self::new(ErrorKind::Transient, "the database did not respond in time")
            .because(Cause::Stall)
    }

    pub(super) fn unreachable(reason: impl Display) -> Self {
        Self::new(
            ErrorKind::Transient,
            format!("cannot reach the database: {reason}"),
        )
    }

    pub(super) fn read_only() -> Self {
        Self::new(ErrorKind::Configuration, READ_ONLY).because(Cause::ReadOnly)
    }

    pub(super) fn unreplicated() -> Self {
        let text = "the database's wait for its synchronous replica was cancelled, so the commit does not count";
        Self::new(ErrorKind::Transient, text).because(Cause::Stall)
    }

    pub(super) fn tls(cause: impl Display) -> Self {
        let remedy = "check the TLS mode in sql_url, sql_tls_ca, and the server's certificate";
        let text = format!(
            "TLS with the database failed: {}; {remedy}",
            printable(cause)
        );
        Self::new(ErrorKind::Configuration, text)
    }

    pub(super) fn malformed(detail: impl Display) -> Self {
        let text = format!(
            "the server's response is malformed, or not that of the database type in sql_url: {}",
            printable(detail)
        );
        Self::new(ErrorKind::Transient, text)
    }

    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    pub(super) fn cause(&self) -> Cause {
        self.cause
    }
}

impl From<io::Error> for SqlError {
    fn from(error: io::Error) -> Self {
        if is_misconfiguration(&error) {
            return Self::tls(explain(&error, "sql_tls_ca"));
        }
        Self::unreachable(error)
    }
}

impl From<Panicked> for SqlError {
    fn from(panicked: Panicked) -> Self {
        Self::malformed(panicked)
    }
}

impl From<sqlx::Error> for SqlError {
    fn from(error: sqlx::Error) -> Self {
        match error {
            sqlx::Error::Database(error) => of_server(&*error),
            sqlx::Error::Tls(error) => Self::tls(error),
            sqlx::Error::Io(error) => error.into(),
            sqlx::Error::Configuration(_) => Self::new(ErrorKind::Configuration, error.to_string()),
            sqlx::Error::Protocol(text) if contains_any(&text, &UNSUPPORTED_LOGINS) => {
                let text = format!(
                    "the database asks for a login method that the broker does not support ({}): use scram-sha-256 on PostgreSQL, caching_sha2_password on MySQL, or mysql_native_password on MariaDB",
                    printable(text)
                );
                Self::new(ErrorKind::Configuration, text).because(Cause::Handshake)
            }
            sqlx::Error::Protocol(text) => Self::malformed(text),
            _ => Self::new(
                ErrorKind::Transient,
                format!("database error: {}", printable(error)),
            ),
        }
    }
}

fn contains_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}

/// Makes text from the server safe for a log line.
fn printable(text: impl Display) -> String {
    let text = format!("{text:#}");
    let escaped: String = text.escape_debug().take(QUOTED_CHARS_MAX).collect();
    escaped.replace("\\\"", "\"").replace("\\'", "'")
}

/// Classifies by MySQL's error number or PostgreSQL's SQLSTATE.
fn of_server(error: &dyn sqlx::error::DatabaseError) -> SqlError {
    let code = match error.try_downcast_ref::<MySqlDatabaseError>() {
        Some(error) => error.number().to_string(),
        None => printable(error.code().unwrap_or_default()),
    };
    let said = printable(error.message());
    let misconfigured = |cause: &str| (ErrorKind::Configuration, format!("{cause} ({said})"));
    let (kind, text) = match code.as_str() {
        "28P01" | "28000" | "1045" | "1130" | "1698" | "1820" | "1862" | "3118" | "4151" => {
            misconfigured(
                "the database refused the login: check the user name and password, and that the server accepts them from this host",
            )
        }
        "1251" | "1524" => {
            misconfigured("the user's login plugin cannot be used: choose another one")
        }
        "08P01" if contains_any(&said, &POOLER_REFUSALS) => misconfigured(
            "the connection pooler refused the session: check the login, the database name and the pooler's settings",
        ),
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
        "25006" | "1036" | "1290" | "1792" | "1836" | "1874" => misconfigured(READ_ONLY),
        // The broker's only subquery is the test for `read_only`.
        "1242" => return SqlError::read_only(),
        "55P03" | "1205" => {
            let text = format!("another database session holds a lock ({said})");
            return SqlError::new(ErrorKind::Transient, text).because(Cause::Stall);
        }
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
    SqlError::new(kind, text)
}
