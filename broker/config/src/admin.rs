//! Access to the admin port.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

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
    /// `OPERATION` or `MBEAN_PATTERN#OPERATION`.
    pub jolokia_deny: Vec<String>,
    pub connections_max: usize,
    /// The number of destinations that `/metrics` reports one by one.
    pub metrics_destinations_max: usize,
}

/// The groups that have each role.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roles {
    pub admin: Vec<String>,
    pub operator: Vec<String>,
    pub team: Vec<String>,
    pub monitor: Vec<String>,
}

impl Roles {
    /// The groups that have any role.
    pub fn groups(&self) -> impl Iterator<Item = &String> {
        [&self.admin, &self.operator, &self.team, &self.monitor]
            .into_iter()
            .flatten()
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A comma-separated list of names, or `none`. The items of an array stay whole, as distinguished names need.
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

impl<'de> Deserialize<'de> for Names {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextOrArray;
        impl<'de> Visitor<'de> for TextOrArray {
            type Value = Names;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list of names")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Names, E> {
                text.parse().map_err(E::custom)
            }
            fn visit_seq<A: de::SeqAccess<'de>>(self, array: A) -> Result<Names, A::Error> {
                let items =
                    Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(array))?;
                let names: Vec<&str> = items
                    .iter()
                    .map(|it| it.trim())
                    .filter(|it| !it.is_empty())
                    .collect();
                match names[..] {
                    _ if items.is_empty() => Err(de::Error::custom(
                        "the list is empty: write a list of names",
                    )),
                    ["none"] => Ok(Names::default()),
                    _ => Ok(Names(names.into_iter().map(str::to_owned).collect())),
                }
            }
        }
        deserializer.deserialize_any(TextOrArray)
    }
}

impl Serialize for Names {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.iter().any(|name| name.contains(',')) {
            self.0.serialize(serializer)
        } else {
            serializer.collect_str(self)
        }
    }
}

impl Names {
    /// Also splits the items of an array, for names that cannot contain a comma.
    pub(crate) fn split(&mut self) {
        *self = self.to_string().parse().unwrap_or_default();
    }
}
