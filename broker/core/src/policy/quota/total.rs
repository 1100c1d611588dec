//! The setting `total_bytes_max`: one limit for all destinations that a policy matches.

/// The value of `total_bytes_max`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TotalLimit {
    /// 0 means no limit.
    pub bytes_max: u64,
    /// The policy's patterns, such as `queue orders.>`. Rules with the same scope share one limit, and the last sets its size.
    pub scope: String,
}
