//! Decides whether the primary's log continues the state that a standby site holds.
//!
//! Log positions alone cannot tell: a primary that lost its newest entries uses their positions again. Each mastership
//! therefore commits a random run id before it sends anything. A log with that id is a continuation of that
//! mastership's log, up to its own last entry of the same epoch.

use replicamq_proto::site::v1::{Lineage, LineageRun, SourcePosition};

use super::LogState;

/// Closes the last run and starts another.
pub(super) fn extend(lineage: &mut Lineage, id: u64, log: LogState<'_>, runs_max: usize) {
    if let Some(previous) = lineage.runs.pop()
        && let Some(last) = last_of_epoch(previous.epoch, log)
    {
        lineage.runs.push(LineageRun { last, ..previous });
    }
    let excess = (lineage.runs.len() + 1).saturating_sub(runs_max.max(1));
    lineage.runs.drain(..excess);
    let epoch = log.last.epoch.0;
    lineage.runs.push(LineageRun { id, epoch, last: 0 });
}

fn last_of_epoch(epoch: u64, log: LogState<'_>) -> Option<u64> {
    let starts = log.history.starts();
    let index = starts.iter().rposition(|start| start.epoch.0 == epoch)?;
    let next = starts.get(index + 1);
    Some(next.map_or(log.last.sequence.0, |next| next.first.0 - 1))
}

/// `head` is the committed end of the current run.
pub(super) fn contains(lineage: &Lineage, head: SourcePosition, position: SourcePosition) -> bool {
    if position.run == head.run {
        return position.sequence <= head.sequence;
    }
    let mut runs = lineage.runs.iter();
    runs.any(|run| run.id == position.run && position.sequence <= run.last)
}
