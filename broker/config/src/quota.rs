//! The `[[quota]]` tables of a configuration file.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use replicamq_core::quota::{Account, Quota, Quotas, Rate};
use serde::{Deserialize, Serialize};

use super::origin::{Origin, Origins};
use super::refusal::Refusal;
use super::value::Bytes;

/// The name of the tables.
pub(super) const QUOTA: &str = "quota";

/// The settings of a table, in the order in which they are shown.
pub(super) const SETTINGS: &[&str] = &[
    "user",
    "group",
    "connections_max",
    "consumers_max",
    "destinations_max",
    "messages_per_second",
    "bytes_per_second",
];

/// One `[[quota]]`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    user: Option<String>,
    group: Option<String>,
    #[serde(default, deserialize_with = "super::quoted::optional")]
    connections_max: Option<usize>,
    #[serde(default, deserialize_with = "super::quoted::optional")]
    consumers_max: Option<usize>,
    #[serde(default, deserialize_with = "super::quoted::optional")]
    destinations_max: Option<usize>,
    #[serde(default, deserialize_with = "super::quoted::optional")]
    messages_per_second: Option<u64>,
    bytes_per_second: Option<Bytes>,
}

impl Table {
    pub(super) fn resolve(&self, origin: &Origin) -> Result<(Account, Quota), Refusal> {
        let refuse = |problem: &str, hint: &str| {
            Err(Refusal::at(origin, format!("this [[quota]] {problem}")).cure(hint))
        };
        let Some(account) = self.account() else {
            let hint = "set either user = \"NAME\" or group = \"NAME\"; user = \"*\" is the default for each user";
            return refuse("must name one user or one group", hint);
        };
        let Some(quota) = self.quota() else {
            let hint =
                "leave the rate out for no limit, or forbid sending with [[permission]] rules";
            return refuse("has a rate of 0", hint);
        };
        Ok((account, quota))
    }

    /// `None` unless the table has exactly one valid name.
    fn account(&self) -> Option<Account> {
        let is_valid = |name: &str| !name.is_empty() && !name.contains(char::is_control);
        match (&self.user, &self.group) {
            (Some(user), None) if is_valid(user) => Some(Account::user(user)),
            (None, Some(group)) if is_valid(group) => Some(Account::group(group)),
            _ => None,
        }
    }

    /// `None` if a rate is 0.
    fn quota(&self) -> Option<Quota> {
        let positive = |rate: Option<u64>| rate.map(NonZeroU64::try_from).transpose();
        Some(Quota {
            connections_max: self.connections_max,
            consumers_max: self.consumers_max,
            destinations_max: self.destinations_max,
            rate: Rate {
                messages: positive(self.messages_per_second).ok()?,
                bytes: positive(self.bytes_per_second.map(|bytes| bytes.0)).ok()?,
            },
        })
    }
}

pub(super) fn resolve(tables: &[Table], origins: &Origins) -> Result<Quotas, Refusal> {
    let mut quotas = BTreeMap::new();
    for (index, table) in tables.iter().enumerate() {
        let origin = origins.of_table(QUOTA, index);
        let (account, quota) = table.resolve(origin)?;
        if quotas.insert(account.clone(), quota).is_some() {
            let problem = format!("this [[quota]] is the second one for {account}");
            return Err(Refusal::at(origin, problem).cure("merge the two tables"));
        }
    }
    Ok(Quotas::new(quotas))
}
