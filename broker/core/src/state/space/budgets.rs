//! The usage of each `total_bytes_max`, which is updated whenever a matching destination grows or shrinks.

use std::collections::BTreeMap;

use crate::api::address::{Address, DestinationKind};
use crate::pattern::Pattern;
use crate::policy::Policies;
use crate::policy::quota::TotalLimit;
use crate::state::transaction::Target;

/// Never reused, so that a producer that waits across a reload does not wait for another budget.
pub(crate) type BudgetId = u32;

#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) limit: TotalLimit,
    patterns: Vec<(DestinationKind, Pattern)>,
    used: i64,
    /// The destination whose producers had the last turn.
    last_woken: Option<Target>,
}

impl Budget {
    pub(crate) fn used(&self) -> u64 {
        self.used.try_into().unwrap_or(0)
    }

    /// The name may be a pattern.
    fn covers(&self, address: Address<'_>) -> bool {
        let mut patterns = self.patterns.iter();
        patterns.any(|(kind, pattern)| *kind == address.kind && pattern.covers(address.name))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Budgets {
    by_id: BTreeMap<BudgetId, Budget>,
    /// The destinations that match at least one budget.
    members: BTreeMap<Target, Vec<BudgetId>>,
    last_id: BudgetId,
}

impl Budgets {
    /// Replaces all budgets with empty ones.
    pub(crate) fn configure(&mut self, policies: &Policies) {
        let mut by_scope = BTreeMap::new();
        for (rule, limit) in policies.total_limits() {
            let budget = by_scope.entry(&limit.scope).or_insert_with(|| Budget {
                limit: limit.clone(),
                patterns: Vec::new(),
                used: 0,
                last_woken: None,
            });
            budget.limit.bytes_max = limit.bytes_max;
            budget.patterns.push((rule.kind, rule.pattern.clone()));
        }
        self.members.clear();
        self.by_id.clear();
        for budget in by_scope.into_values().filter(|it| it.limit.bytes_max > 0) {
            self.last_id += 1;
            self.by_id.insert(self.last_id, budget);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn get(&self, id: BudgetId) -> Option<&Budget> {
        self.by_id.get(&id)
    }

    pub(crate) fn last_woken(&mut self, id: BudgetId) -> &mut Option<Target> {
        &mut self.by_id.get_mut(&id).expect("it has a member").last_woken
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = BudgetId> {
        self.by_id.keys().copied()
    }

    pub(super) fn matching(&self, address: Address<'_>) -> Vec<BudgetId> {
        let matching = self.by_id.iter().filter(|(_, it)| it.covers(address));
        matching.map(|(id, _)| *id).collect()
    }

    /// The narrowest topic pattern of the budgets that match a topic. Charging it instead of the topic takes one account
    /// for each MQTT session, however many topics the session reads.
    pub(crate) fn topic_pattern(&self, name: &str) -> Option<String> {
        let patterns = self.by_id.values().flat_map(|it| &it.patterns);
        patterns
            .filter(|(kind, pattern)| *kind == DestinationKind::Topic && pattern.covers(name))
            .map(|(_, pattern)| (pattern, pattern.to_string()))
            .reduce(|one, other| if one.0.covers(&other.1) { other } else { one })
            .map(|(_, text)| text)
    }

    /// Adds a destination that already holds `bytes`.
    pub(crate) fn join(&mut self, target: Target, address: Address<'_>, bytes: u64) {
        let ids = self.matching(address);
        if !ids.is_empty() {
            self.change(&ids, bytes.cast_signed());
            self.members.insert(target, ids);
        }
    }

    /// Removes a destination that still holds `bytes`.
    pub(crate) fn leave(&mut self, target: Target, bytes: u64) {
        self.resize(target, -bytes.cast_signed());
        self.members.remove(&target);
    }

    pub(crate) fn of(&self, target: Target) -> &[BudgetId] {
        self.members.get(&target).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn members(&self, id: BudgetId) -> impl Iterator<Item = Target> {
        let members = self.members.iter();
        members.filter_map(move |(target, ids)| ids.contains(&id).then_some(*target))
    }

    /// Records that a destination has grown or shrunk.
    #[inline]
    pub(crate) fn resize(&mut self, target: Target, bytes: i64) {
        if !self.members.is_empty()
            && let Some(ids) = self.members.get(&target)
        {
            change(&mut self.by_id, ids, bytes);
        }
    }

    pub(super) fn change(&mut self, ids: &[BudgetId], bytes: i64) {
        change(&mut self.by_id, ids, bytes);
    }
}

fn change(budgets: &mut BTreeMap<BudgetId, Budget>, ids: &[BudgetId], bytes: i64) {
    for id in ids {
        let budget = budgets.get_mut(id).expect("a reload replaces all ids");
        budget.used = budget.used.saturating_add(bytes);
    }
}
