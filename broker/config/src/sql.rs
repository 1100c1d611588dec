//! The settings of the SQL store.

mod options;
mod prefix;
#[cfg(test)]
mod tests;
mod tls;
mod url;

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

pub use self::prefix::TablePrefix;
pub(crate) use self::url::SqlUrl;
use crate::{Address, Secret};

/// How a broker uses its database.
#[derive(Debug, Clone)]
pub struct Sql {
    pub database: Database,
    /// Precedes every table name. Empty, or ASCII letters, digits and underscores that do not start with a digit.
    pub table_prefix: String,
    /// Whether missing tables are created at startup.
    pub creates_tables: bool,
    /// In journaled mode: how long changes stay in the journal before they are written to the database.
    pub journal_interval: Option<Duration>,
}

/// The SQL that a server speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    Postgres,
    /// MySQL and MariaDB.
    MySql,
}

/// Where a database is, and how to log in. It displays as a URL without credentials or options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Database {
    pub dialect: Dialect,
    /// Tried in order until one accepts writes. Never empty.
    pub servers: Vec<Address>,
    /// A Unix socket to use instead of `servers`: its directory for PostgreSQL, its path for MySQL.
    pub socket: Option<PathBuf>,
    /// Never empty.
    pub name: String,
    /// PostgreSQL's search path.
    pub schema: Option<String>,
    pub user: Option<String>,
    pub password: Option<Secret>,
    pub tls: DatabaseTls,
}

/// TLS between a broker and its database. The files are PEM.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DatabaseTls {
    pub mode: DatabaseTlsMode,
    /// `None`: the system's CAs.
    pub ca: Option<PathBuf>,
    /// A client certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// PostgreSQL's `sslmode` values, which MySQL has under other names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DatabaseTlsMode {
    Disable,
    #[default]
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl DatabaseTlsMode {
    /// The mode of a URL that names none. Only a server on this machine may decline TLS.
    fn default_for(servers: &[Address], has_socket: bool) -> Self {
        if has_socket || servers.iter().all(Address::is_loopback) {
            Self::Prefer
        } else {
            Self::Require
        }
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers: Vec<String> = self.servers.iter().map(Address::authority).collect();
        write!(f, "{}://{}/{}", self.dialect, servers.join(","), self.name)
    }
}

impl FromStr for Dialect {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "postgres" | "postgresql" => Ok(Self::Postgres),
            "mysql" | "mariadb" => Ok(Self::MySql),
            _ => Err(format!("`{text}` is not a dialect: use postgres or mysql")),
        }
    }
}

impl fmt::Display for Dialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Postgres => "postgres",
            Self::MySql => "mysql",
        })
    }
}

impl fmt::Display for DatabaseTlsMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Disable => "disable",
            Self::Prefer => "prefer",
            Self::Require => "require",
            Self::VerifyCa => "verify-ca",
            Self::VerifyFull => "verify-full",
        })
    }
}
