//! The value of the policy setting `slow_subscriber`.

use std::fmt;
use std::str::FromStr;

use replicamq_core::SlowSubscriber;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::value::reads_like_a_flag;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Overflow {
    Drop,
    Block,
}

impl FromStr for Overflow {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "drop" => Ok(Self::Drop),
            "block" => Ok(Self::Block),
            _ => Err(format!(
                "{text:?} is not a policy for slow subscribers: use drop or block"
            )),
        }
    }
}

impl fmt::Display for Overflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Drop => "drop",
            Self::Block => "block",
        })
    }
}

reads_like_a_flag!(Overflow, "\"drop\" or \"block\"");

impl From<Overflow> for SlowSubscriber {
    fn from(overflow: Overflow) -> Self {
        match overflow {
            Overflow::Drop => Self::Drop,
            Overflow::Block => Self::Block,
        }
    }
}
