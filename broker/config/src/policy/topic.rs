//! The values of the policy settings `pending_eviction` and `advisories`, which the core parses.

use std::fmt;
use std::str::FromStr;

use replicamq_core::{AdvisorySet, EvictionStrategy};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::value::reads_like_a_flag;

macro_rules! parsed_by_core {
    ($name:ident($core:ty), $expecting:literal) => {
        #[derive(Debug, Clone, PartialEq)]
        pub(super) struct $name($core);

        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                text.parse().map(Self)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl From<$name> for $core {
            fn from(value: $name) -> Self {
                value.0
            }
        }

        reads_like_a_flag!($name, $expecting);
    };
}

parsed_by_core!(
    Eviction(EvictionStrategy),
    "\"oldest\", \"lowest_priority\" or \"unique:PROPERTY\""
);
parsed_by_core!(
    Advisories(AdvisorySet),
    "\"auto\", or names such as \"NoConsumer,FULL\""
);
