//! The results of the queries that explain a destination's limits and a user's access to it.

pub use crate::api::admin::{Limit, Occupant};
use crate::api::refusal::Refusal;
use crate::policy::Policy;
use crate::policy::permission::Scope;

/// The policy that a destination has, and the limits that follow from it and from the configuration.
#[derive(Debug, Clone)]
pub struct Effective {
    pub policy: Policy,
    pub limits: Vec<Limit>,
}

/// The key of the limit on a destination's dead letters and scheduled messages, which no setting changes.
pub const ALLOWANCE: &str = "allowance";

/// A client's use of a destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    Read,
    SubscribeDurably,
    Write,
    Create,
    Delete,
}

#[derive(Debug, Clone, Default)]
pub struct Explanation {
    /// The error that the client would get.
    pub refusal: Option<Refusal>,
    /// Empty if no rules restrict the action.
    pub rights: Vec<RequiredRight>,
}

#[derive(Debug, Clone)]
pub struct RequiredRight {
    /// `read`, `write` or `admin`.
    pub right: &'static str,
    pub destination: String,
    /// The rules that give the right to any group.
    pub rules: Vec<MatchingRule>,
}

#[derive(Debug, Clone)]
pub struct MatchingRule {
    pub scope: Scope,
    pub groups: Vec<String>,
    /// Whether it gives the right to this user.
    pub grants: bool,
}
