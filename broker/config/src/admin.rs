//! Access to the admin port.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::value::reads_like_a_flag;

/// The settings that guard the admin port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdminAccess {
    pub roles: Roles,
    /// gRPC calls need credentials even if there is no token.
    pub requires_login: bool,
    /// The accepted names in `Host`, in lower case, besides IP addresses and `localhost`. `None` accepts any.
    pub hosts: Option<Vec<String>>,
    /// Foreign origins whose pages may call the APIs.
    pub origins: Vec<String>,
    pub connections_max: usize,
    /// The number of destinations that `/metrics` reports one by one.
    pub metrics_destinations_max: usize,
}

/// The groups that have each role.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roles {
    pub admin: Vec<String>,
    pub operator: Vec<String>,
    pub monitor: Vec<String>,
}

impl Roles {
    /// The groups that have any role.
    #[doc(hidden)]
    pub fn groups(&self) -> impl Iterator<Item = &String> {
        self.admin.iter().chain(&self.operator).chain(&self.monitor)
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A comma-separated list of names, or `none`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Names(pub Vec<String>);

impl FromStr for Names {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim() == "none" {
            return Ok(Self::default());
        }
        let names = text.split(',').map(str::trim);
        let names = names.filter(|name| !name.is_empty()).map(str::to_owned);
        Ok(Self(names.collect()))
    }
}

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("none");
        }
        f.write_str(&self.0.join(","))
    }
}

reads_like_a_flag!(Names, "a list of names" or list);
