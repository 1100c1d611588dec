//! The steps of attaching, switching over and promoting, as they appear in a site's log.

use replicamq_site::Role;

use super::history::State;

/// An entry's effect on its site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Writes the first role record, or joins a pair.
    Pair,
    /// Adds to the first snapshot.
    Page,
    /// Completes the first snapshot.
    Attach,
    /// Copies log entries.
    Copy,
    /// Adds to a later snapshot.
    Stage,
    /// Replaces the old state with a staged snapshot, or moves part of it.
    Install,
    /// The primary site begins a switchover.
    Demote,
    /// The standby site completes a switchover.
    Promote,
    /// The demoted site becomes the standby site.
    Follow,
    /// The standby site refuses a switchover.
    Refuse,
    /// The demoted site becomes the primary site again.
    Undo,
    /// A forced promotion.
    Force,
    /// A former primary site steps down.
    Supersede,
    /// A site gives up its data.
    Rejoin,
}

/// In the order of their declaration.
pub const STEPS: [Step; 14] = [
    Step::Pair,
    Step::Page,
    Step::Attach,
    Step::Copy,
    Step::Stage,
    Step::Install,
    Step::Demote,
    Step::Promote,
    Step::Follow,
    Step::Refuse,
    Step::Undo,
    Step::Force,
    Step::Supersede,
    Step::Rejoin,
];

impl Step {
    pub(super) fn between(before: &State, after: &State) -> Option<Self> {
        let (old, new) = (&before.record, &after.record);
        let is_forced = old.generation != new.generation
            && new.history.last().is_some_and(|last| last.is_forced);
        Some(match (before.role(), after.role()) {
            (_, Role::Primary) if is_forced => Self::Force,
            (Role::Standby, Role::Standby) if old.site_id == new.site_id => {
                return Self::of_standby(before, after);
            }
            (Role::Demoted, Role::Standby) if old.site_id == new.site_id => Self::Follow,
            (Role::Unspecified, Role::Primary | Role::Standby) => Self::Pair,
            (_, Role::Standby) => Self::Rejoin,
            (from, to) if from == to => return None,
            (Role::Demoted, Role::Primary) => Self::Undo,
            (_, Role::Primary | Role::Unspecified) => Self::Promote,
            (_, Role::Demoted) => Self::Demote,
            (_, Role::Superseded) => Self::Supersede,
        })
    }

    fn of_standby(before: &State, after: &State) -> Option<Self> {
        let (old, new) = (&before.copy, &after.copy);
        Some(match (old.position, new.position) {
            _ if before.record.refused_attempt != after.record.refused_attempt => Self::Refuse,
            _ if before.record.pair_id != after.record.pair_id => Self::Pair,
            _ if old == new => return None,
            (_, None) => Self::Page,
            (None, _) => Self::Attach,
            _ if old.install_cursor.is_some() || new.install_cursor.is_some() => Self::Install,
            _ if new.snapshot.is_some() => Self::Stage,
            _ => Self::Copy,
        })
    }
}

/// What two sites did in a run. The arrays follow [`STEPS`].
#[derive(Debug, Clone, Copy, Default)]
pub struct SiteFigures {
    /// Committed entries.
    pub steps: [u64; STEPS.len()],
    /// Masters that crashed when the step was proposed or committed.
    pub crashes: [u64; STEPS.len()],
    /// Partitions between the sites that began at those moments.
    pub partitions: [u64; STEPS.len()],
    /// Sites that came back empty or with an older store.
    pub rollbacks: u64,
    /// Standby sites that refused to follow until the operator decided.
    pub blocked: u64,
}

impl std::ops::AddAssign for SiteFigures {
    fn add_assign(&mut self, other: Self) {
        for step in 0..STEPS.len() {
            self.steps[step] += other.steps[step];
            self.crashes[step] += other.crashes[step];
            self.partitions[step] += other.partitions[step];
        }
        self.rollbacks += other.rollbacks;
        self.blocked += other.blocked;
    }
}
