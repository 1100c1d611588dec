//! The `sql_table_prefix` key.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::value::reads_like_a_flag;

/// PostgreSQL truncates identifiers at 63 bytes. The rest is for the names of the tables and their indexes.
const BYTES_MAX: usize = 30;

/// The start of an unquoted SQL identifier, or empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TablePrefix(String);

impl TablePrefix {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for TablePrefix {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let prefix = text.trim();
        let is_identifier = !prefix.starts_with(|c: char| c.is_ascii_digit())
            && prefix
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '_');
        let remedy = if prefix.contains('.') {
            "select a schema or database in sql_url instead, as in ?currentSchema=mq".to_owned()
        } else if !is_identifier {
            "use ASCII letters, digits and underscores, and no digit first, as in ORDERS_"
                .to_owned()
        } else if prefix.len() > BYTES_MAX {
            format!("use at most {BYTES_MAX} characters, because SQL names are limited to 63")
        } else {
            return Ok(Self(prefix.to_owned()));
        };
        Err(format!("{text:?} is not a valid table prefix: {remedy}"))
    }
}

impl fmt::Display for TablePrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

reads_like_a_flag!(TablePrefix, "a prefix such as \"ORDERS_\"");
