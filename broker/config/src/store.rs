//! The text form of the `store` key.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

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
