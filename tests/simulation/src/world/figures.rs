//! The counts and times of a run.

use crate::bridges::BridgeFigures;
use crate::checkers::groups::GroupFigures;
use crate::jms::JmsFigures;
use crate::plan::FAULTS;
use crate::repair::RepairFigures;
use crate::resize::ResizeFigures;
use crate::sites::steps::SiteFigures;

/// Figures of a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Figures {
    /// Steps of state machines.
    pub steps: u64,
    /// Messages whose producers have a receipt.
    pub sends: u64,
    /// Messages whose consumers have a receipt.
    pub consumes: u64,
    /// Faults, by kind.
    pub faults: [u64; FAULTS.len()],
    /// Masters.
    pub masters: u64,
    /// Checkpoints installed.
    pub installs: u64,
    /// A failover lost what it may, where no replica is waited for.
    pub parted: bool,
    /// From the end of the faults to the next acknowledgement.
    pub served_us: u64,
    /// From the end of the faults to the same log everywhere.
    pub recovered_us: u64,
    /// The longest time from a master's death to the next acknowledgement.
    pub outage_us_max: u64,
    /// What bridges did, in a network.
    pub bridges: BridgeFigures,
    /// Counts of the changes of size.
    pub resizes: ResizeFigures,
    /// Counts of damage and its repair.
    pub repairs: RepairFigures,
    /// What two sites did.
    pub sites: SiteFigures,
    /// What Java clients did.
    pub jms: JmsFigures,
    /// Deleted messages that the history checker has found in history.
    pub history_checked: u64,
    /// Counts of the cases of ordered groups.
    pub groups: GroupFigures,
}

impl Figures {
    /// Includes the counts and the longest times of another group or run.
    pub fn add(&mut self, other: &Self) {
        self.steps += other.steps;
        self.sends += other.sends;
        self.consumes += other.consumes;
        for (sum, count) in self.faults.iter_mut().zip(other.faults) {
            *sum += count;
        }
        self.masters += other.masters;
        self.installs += other.installs;
        self.parted |= other.parted;
        self.served_us = self.served_us.max(other.served_us);
        self.recovered_us = self.recovered_us.max(other.recovered_us);
        self.outage_us_max = self.outage_us_max.max(other.outage_us_max);
        self.bridges += other.bridges;
        self.resizes += other.resizes;
        self.repairs += other.repairs;
        self.sites += other.sites;
        self.jms += other.jms;
        self.history_checked += other.history_checked;
        self.groups += other.groups;
    }
}
