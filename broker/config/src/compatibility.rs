//! The text form of the `compatibility` key.

use std::fmt;
use std::str::FromStr;

use replicamq_core::Compatibility;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::value::reads_like_a_flag;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Mode(pub Compatibility);

impl FromStr for Mode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "replicamq" => Ok(Self(Compatibility::Native)),
            "activemq" => Ok(Self(Compatibility::ActiveMq)),
            _ => Err(format!(
                "`{text}` is not a compatibility mode: use replicamq or activemq"
            )),
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Compatibility::Native => "replicamq",
            Compatibility::ActiveMq => "activemq",
        })
    }
}

reads_like_a_flag!(Mode, "\"replicamq\" or \"activemq\"");
