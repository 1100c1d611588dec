//! Adds up the steps of a replay or an erasure.

use crate::admin::v1::{ChangeHistoryResponse, DiscardCount};

impl ChangeHistoryResponse {
    /// Counts changed entries of one outcome.
    pub fn record(&mut self, outcome: &str, count: u64) {
        self.count = self.count.saturating_add(count);
        match self.outcomes.iter_mut().find(|it| it.reason == outcome) {
            Some(known) => known.count = known.count.saturating_add(count),
            None => self.outcomes.push(DiscardCount {
                reason: outcome.to_owned(),
                count,
            }),
        }
    }

    /// Adds the counts of the following step, and takes its `next`.
    pub fn add_step(&mut self, step: Self) {
        for outcome in &step.outcomes {
            self.record(&outcome.reason, outcome.count);
        }
        self.replayed_before = self.replayed_before.saturating_add(step.replayed_before);
        self.without_body = self.without_body.saturating_add(step.without_body);
        self.trimmed = self.trimmed.saturating_add(step.trimmed);
        self.is_shortened |= step.is_shortened;
        self.next = step.next;
    }

    /// Whether a complete replay has found nothing, in a history that has lost entries.
    #[must_use]
    pub fn is_too_late(&self) -> bool {
        self.is_shortened && self.selected() == 0
    }

    /// All entries that the filter has selected so far.
    #[must_use]
    pub fn selected(&self) -> u64 {
        let skipped = self.replayed_before.saturating_add(self.without_body);
        skipped.saturating_add(self.count)
    }
}
