//! Selects the history entries of one destination.

use std::ops::Range;

use replicamq_core::admin::Destination;
use replicamq_core::history::{Located, Outline};
use replicamq_core::{Address, RemovalReason, Selector};
use replicamq_proto::admin::v1 as wire;

use super::copy::{queued, subscription};
use crate::admin::inspect::browse::is_selected;
use crate::admin::{AdminError, AdminHandle};

pub(super) struct Filter {
    pub(super) destination: Destination,
    /// A scan narrows its positions as it advances.
    pub(super) given: wire::HistoryFilter,
    outcomes: Vec<&'static str>,
    selector: Option<Selector>,
}

pub(super) fn parse_destination(text: &str) -> Result<Destination, AdminError> {
    let Address { kind, name } =
        Address::parse(text, usize::MAX).map_err(|it| AdminError::Invalid(it.to_string()))?;
    Ok(Destination {
        kind,
        name: name.to_owned(),
    })
}

fn or_unlimited(end: u64) -> u64 {
    if end == 0 { u64::MAX } else { end }
}

impl Filter {
    pub(super) fn new(
        admin: &AdminHandle,
        given: Option<&wire::HistoryFilter>,
    ) -> Result<Self, AdminError> {
        let given = given.cloned().unwrap_or_default();
        let wanted = given.outcome.replace('-', "_");
        let is_wanted = |it: &&RemovalReason| {
            wanted.is_empty()
                || wanted == it.name()
                || wanted == RemovalReason::Purged.name()
                    && matches!(
                        it,
                        RemovalReason::QueueDeleted | RemovalReason::DurableDeleted
                    )
        };
        let outcomes: Vec<_> = RemovalReason::ALL
            .iter()
            .filter(is_wanted)
            .map(|it| it.name())
            .collect();
        if outcomes.is_empty() {
            let usual =
                "acknowledged, expired, rejected, dead_lettered, moved, forwarded or purged";
            return Err(AdminError::Invalid(format!(
                "unknown outcome {wanted:?}: use {usual}"
            )));
        }
        Ok(Self {
            destination: parse_destination(&given.destination)?,
            selector: admin.parse_selector(&given.selector)?,
            outcomes,
            given,
        })
    }

    pub(super) fn end(&self) -> u64 {
        or_unlimited(self.given.to_position)
    }

    fn period(&self) -> Range<u64> {
        self.given.since_ms..or_unlimited(self.given.until_ms)
    }

    /// The positions that may match, oldest first.
    pub(super) fn ranges(&self, outline: &Outline) -> Vec<Range<u64>> {
        let (period, operation) = (self.period(), self.given.operation);
        let segments = outline.segments.iter().filter(|(_, it)| {
            it.entries > 0
                && it.last_ms >= period.start
                && it.first_ms < period.end
                && (operation == 0 || it.share(operation).is_some())
        });
        let ranges = segments
            .map(|(all, _)| all.start.max(self.given.from_position)..all.end.min(self.end()));
        ranges.filter(|it| !it.is_empty()).collect()
    }

    /// The messages that are missing from the purges that this filter would undo as a whole.
    pub(super) fn trimmed(&self, outline: &Outline) -> u64 {
        let given = &self.given;
        let is_partial =
            self.selector.is_some() || given.from_position > 0 || !given.subscription.is_empty();
        let is_undo = given.operation != 0 || self.outcomes.contains(&RemovalReason::Purged.name());
        let segments = outline.segments.iter().filter(|(positions, it)| {
            is_undo
                && !is_partial
                && positions.start < self.end()
                && self.period().contains(&it.first_ms)
        });
        let shares = segments.flat_map(|(_, it)| &it.operations);
        // Without a number, a purge that was undone earlier is not meant.
        let meant = shares.filter(|it| match given.operation {
            0 => it.waiting > 0,
            operation => it.operation == operation,
        });
        meant.fold(0, |sum, it| sum.saturating_add(it.trimmed))
    }

    /// Whether entries of the period may have been deleted early. A segment without removals would have gone before any
    /// later entry, so one that is older than the period rules that out.
    pub(super) fn may_miss_entries(&self, outline: &Outline) -> bool {
        let mut segments = outline.segments.iter();
        outline.is_shortened
            && !segments.any(|(_, it)| !it.has_removals() && it.first_ms < self.given.since_ms)
    }

    pub(super) async fn matches(&self, found: &Located) -> bool {
        let (ending, wanted) = (&found.entry.ending, &self.given.subscription);
        self.period().contains(&ending.time_ms)
            && (self.outcomes.contains(&&*ending.outcome)
                || self.outcomes.contains(&&*ending.cause))
            && [0, ending.operation].contains(&self.given.operation)
            && (wanted.is_empty()
                || *wanted == ending.subscription
                || *wanted == subscription(&ending.client_id, &ending.subscription))
            && (self.selector.is_none()
                || is_selected(self.selector.as_ref(), &queued(found)).await)
    }
}
