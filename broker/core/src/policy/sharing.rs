//! Lets destinations with equal policies share one copy, which is as large as the rest of an idle topic.

use std::sync::Arc;

use super::{Policies, Policy};

/// The distinct policies that are remembered.
const RECENT_MAX: usize = 32;

/// The policies that were last given to destinations, the latest first.
#[derive(Debug, Clone, Default)]
pub(super) struct Recent(Vec<Arc<Policy>>);

/// It is a cache, so it makes no difference between two sets of rules.
impl PartialEq for Recent {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Policies {
    /// An equal policy that other destinations already have, or else this one.
    pub(crate) fn share(&mut self, policy: Arc<Policy>) -> Arc<Policy> {
        if Arc::ptr_eq(&policy, &self.usual) {
            return policy;
        }
        let recent = &mut self.recent.0;
        if let Some(index) = recent.iter().position(|known| *known == policy) {
            recent[..=index].rotate_right(1);
        } else {
            recent.truncate(RECENT_MAX - 1);
            recent.insert(0, policy);
        }
        Arc::clone(&recent[0])
    }
}
