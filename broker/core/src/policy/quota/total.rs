//! The setting `total_bytes_max`: one limit for all destinations that a policy matches.

use crate::policy::{Policies, Rule};

/// The value of `total_bytes_max`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TotalLimit {
    /// 0 means no limit.
    pub bytes_max: u64,
    /// The policy's patterns, such as `queue orders.>`. Rules with the same scope share one limit, and the last sets its size.
    pub scope: String,
}

impl Policies {
    /// The rules that set `total_bytes_max`, in order.
    pub(crate) fn total_limits(&self) -> impl Iterator<Item = (&Rule, &TotalLimit)> {
        let rules = self.rules.iter();
        rules.filter_map(|rule| Some((rule, rule.settings.total_bytes_max.as_ref()?)))
    }
}
