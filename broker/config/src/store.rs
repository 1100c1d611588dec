//! The `store` key.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::keys::Keys;
use super::paths::Variables;
use super::refusal::Refusal;
use super::value::reads_like_a_flag;

/// The backend that holds a broker's messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StoreKind {
    /// A log and RocksDB in the data directory, with copies on the other nodes of a cluster.
    #[default]
    Replicated,
    Memory,
    /// A log and RocksDB in a directory that several brokers share. The holder of its lock is master.
    Shared,
    /// Tables in a PostgreSQL, MySQL or MariaDB database.
    Sql,
}

impl StoreKind {
    /// Whether a lock in the store selects the master.
    pub fn is_locked(self) -> bool {
        matches!(self, Self::Shared | Self::Sql)
    }
}

impl FromStr for StoreKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "replicated" => Ok(Self::Replicated),
            "memory" => Ok(Self::Memory),
            "shared" => Ok(Self::Shared),
            "sql" => Ok(Self::Sql),
            _ => Err(format!(
                "`{text}` is not a store: use replicated or memory, or shared or sql for master/slave without ZooKeeper"
            )),
        }
    }
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Replicated => "replicated",
            Self::Memory => "memory",
            Self::Shared => "shared",
            Self::Sql => "sql",
        })
    }
}

reads_like_a_flag!(
    StoreKind,
    "\"replicated\", \"memory\", \"shared\" or \"sql\""
);

/// Adds the location and login of the file's store from the environment, where deployments often keep them.
pub(super) fn with_variables(file: Keys, variables: Variables) -> Result<Keys, Refusal> {
    let path = |name| variables(name).map(Into::into);
    let mut added = Keys::default();
    if file.store == Some(StoreKind::Shared) {
        added.shared_directory = path("REPLICAMQ_SHARED_DIRECTORY");
    }
    if file.store == Some(StoreKind::Sql) {
        added.sql_url = parsed(variables, "REPLICAMQ_SQL_URL")?;
        added.sql_user = variables("REPLICAMQ_SQL_USER");
        added.sql_tls_ca = path("REPLICAMQ_SQL_TLS_CA");
        added.sql_table_prefix = parsed(variables, "REPLICAMQ_SQL_TABLE_PREFIX")?;
        if file.sql_password.is_none() && file.sql_password_file.is_none() {
            added.sql_password = parsed(variables, "REPLICAMQ_SQL_PASSWORD")?;
            added.sql_password_file = path("REPLICAMQ_SQL_PASSWORD_FILE");
        }
    }
    Ok(file.or(added))
}

fn parsed<T: FromStr<Err: fmt::Display>>(
    variables: Variables,
    name: &str,
) -> Result<Option<T>, Refusal> {
    let value = variables(name).map(|text| text.parse::<T>()).transpose();
    value.map_err(|problem| Refusal::new(name.to_owned(), problem.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_complete_only_the_store_that_the_file_selects() {
        let completed = |file: &str| {
            let variables = |name: &str| name.contains("_SQL_").then(|| "variable".to_owned());
            with_variables(toml::from_str(file).unwrap(), variables).unwrap()
        };
        assert!(completed("").sql_url.is_none());
        let keys = completed("store = 'sql'\nsql_user = 'file'\nsql_password_file = '/a'");
        assert!(keys.sql_url.is_some() && keys.sql_password.is_none());
        assert_eq!(keys.sql_user.as_deref(), Some("file"));
    }
}
