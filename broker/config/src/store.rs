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
}

impl FromStr for StoreKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "replicated" => Ok(Self::Replicated),
            "memory" => Ok(Self::Memory),
            _ => Err(format!("`{text}` is not a store: use replicated or memory")),
        }
    }
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Replicated => "replicated",
            Self::Memory => "memory",
        })
    }
}

reads_like_a_flag!(StoreKind, "\"replicated\" or \"memory\"");
