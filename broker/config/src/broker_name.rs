//! The `broker_name` key: ActiveMQ's `brokerName`, shared by all nodes of a cluster.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::value::reads_like_a_flag;

const BYTES_MAX: usize = 255;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerName(pub String);

impl FromStr for BrokerName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.trim();
        if name.is_empty() || name.len() > BYTES_MAX || name.contains(char::is_control) {
            return Err(format!(
                "{text:?} is not a valid broker name: use 1 to {BYTES_MAX} bytes without control characters, as in orders"
            ));
        }
        Ok(Self(name.to_owned()))
    }
}

impl fmt::Display for BrokerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

reads_like_a_flag!(BrokerName, "a name such as \"orders\"");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_trimmed_and_printable() {
        assert_eq!(" orders ".parse(), Ok(BrokerName("orders".to_owned())));
        for wrong in [" ", "a\nb", &"x".repeat(256)] {
            assert!(wrong.parse::<BrokerName>().is_err(), "{wrong:?}");
        }
    }
}
