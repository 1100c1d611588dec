//! Encryption and logins for a node's connections to other nodes and to ZooKeeper.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::value::{Secret, reads_like_a_flag};

/// Whether nodes use TLS with each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsMode {
    Off,
    /// TLS with nodes that support it, clear text with the others.
    Optional,
    Required,
}

impl FromStr for TlsMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "off" => Ok(Self::Off),
            "optional" => Ok(Self::Optional),
            "required" => Ok(Self::Required),
            _ => Err(format!(
                "`{text}` is not a TLS mode: use off, optional or required"
            )),
        }
    }
}

impl fmt::Display for TlsMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Off => "off",
            Self::Optional => "optional",
            Self::Required => "required",
        })
    }
}

reads_like_a_flag!(TlsMode, "\"off\", \"optional\" or \"required\"");

/// Mutual TLS between nodes. The files are PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicationTls {
    /// Never [`TlsMode::Off`].
    pub mode: TlsMode,
    pub ca: PathBuf,
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// How connections to ZooKeeper are protected.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ZkSecurity {
    /// `None`: clear text.
    pub ca: Option<PathBuf>,
    /// A client certificate and its key; only with `ca`.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// A user name and password for SASL DIGEST-MD5.
    pub sasl: Option<(String, Secret)>,
}
