//! Faults of whole sites and of their link, and faults that are aimed at a step of the protocol.

use std::mem::{replace, take};

use replicamq_core::DiskShortage;
use replicamq_site::{Request, Role};

use super::history::History;
use super::steps::Step;
use super::{NAMES, Sites};
use crate::disk::LogOperation;

const LASTS_US: (u64, u64) = (100_000, 3_000_000);
const RESTART_US: (u64, u64) = (20_000, 800_000);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SiteFault {
    Partition,
    Reset,
    /// The messages to one site are held up, and then arrive.
    Stall,
    /// The standby site is short of disk space.
    Shortage,
    /// Every node of a site crashes.
    Outage,
    /// A site comes back empty or with an older store, and with an empty ZooKeeper.
    Rollback,
}

impl Sites {
    pub(super) fn fault(&mut self) {
        self.fault_us = self.now_us + self.random.between(self.plan.fault_every_us);
        if self.plan.faults.is_empty() {
            return;
        }
        let fault = self.random.pick(&self.plan.faults);
        let (site, lasts_us) = (self.random.index(2), self.random.between(LASTS_US));
        self.note(|| format!("fault {fault:?} at site {} for {lasts_us} us", NAMES[site]));
        match fault {
            SiteFault::Partition => self.partition(lasts_us),
            SiteFault::Reset => self.partition(0),
            SiteFault::Stall => self.links.stall(site, self.now_us + lasts_us),
            SiteFault::Shortage => self.shortage_until_us = self.now_us + lasts_us,
            SiteFault::Outage => self.restart(site, LASTS_US),
            SiteFault::Rollback => self.roll_back(site, lasts_us),
        }
    }

    /// May disturb a step that a master has just proposed or committed.
    pub(super) fn interrupt(&mut self, site: usize, node: usize, step: Step) {
        // Frequent steps would otherwise get nearly all faults.
        let usual = self.plan.interrupt_ppm;
        let ppm = match step {
            Step::Copy => usual / 100,
            Step::Page | Step::Stage | Step::Install => usual / 15,
            Step::Pair => usual / 3,
            Step::Undo | Step::Force | Step::Supersede | Step::Rejoin => usual * 2,
            _ => usual,
        };
        if self.is_healed() || !self.random.chance(ppm) {
            return;
        }
        self.note(|| format!("{step:?} at site {} is interrupted", NAMES[site]));
        let lasts_us = self.random.between(LASTS_US);
        let (victim, node) = match self.worlds[1 - site].master() {
            Some(master) if self.random.chance(300_000) => (1 - site, master),
            _ => (site, node),
        };
        match self.random.below(10) {
            0..4 => {
                let world = self.enter(victim);
                let power = world.plan.survives_power() && world.random.chance(500_000);
                let has_crashed = world.crash_for(node, power, RESTART_US);
                self.figures.crashes[step as usize] += u64::from(has_crashed);
            }
            4..7 => {
                self.partition(lasts_us);
                self.figures.partitions[step as usize] += 1;
            }
            7 => {
                // The master keeps its link to the other site while its own site replaces it.
                let world = self.enter(victim);
                for other in (0..world.nodes.len()).filter(|&other| other != node) {
                    world.cut(node, other, lasts_us);
                    world.cut(other, node, lasts_us);
                }
            }
            8 => drop(self.enter(victim).pause(node, lasts_us)),
            _ => drop(self.enter(victim).transfer(node)),
        }
    }

    /// May send a request that competes with a step.
    pub(super) fn compete(&mut self, site: usize, step: Step) {
        let (request, ppm) = match step {
            Step::Demote | Step::Promote => (
                self.random
                    .pick(&[Request::Undo, Request::Undo, Request::Promote]),
                300_000,
            ),
            Step::Page | Step::Stage | Step::Install => (Request::Promote, 20_000),
            _ => return,
        };
        if !self.is_healed() && self.plan.requests.contains(&request) && self.random.chance(ppm) {
            let target = self.random.pick(&[site, 1 - site]);
            self.request(target, request);
        }
    }

    fn restart(&mut self, site: usize, down_us: (u64, u64)) {
        self.invariants.must_wait[site] =
            self.worlds[site].host().waits_for_peer && self.role(site) == Role::Primary;
        let world = self.enter(site);
        for node in 0..world.nodes.len() {
            world.crash_for(node, world.plan.survives_power(), down_us);
        }
    }

    /// Restarts an ordinary broker as a primary site.
    pub(super) fn configure_primary(&mut self) {
        if !replace(&mut self.worlds[0].host().is_configured, true) {
            self.restart(0, RESTART_US);
        }
    }

    pub(super) fn set_shortages(&mut self) {
        for site in 0..2 {
            let is_short = self.now_us < self.shortage_until_us && self.role(site) == Role::Standby;
            let shortage = is_short.then_some(DiskShortage {
                free_bytes_min: 1,
                is_exhausted: false,
            });
            for process in self.worlds[site]
                .nodes
                .iter_mut()
                .filter_map(|node| node.process.as_mut())
            {
                process.node.set_disk_shortage(shortage);
            }
        }
    }

    /// The site may run unlinked for a while, so that it reuses the positions that it has lost.
    fn roll_back(&mut self, site: usize, unlinked_us: u64) {
        // With one rollback at a time, some site always has a state to serve.
        let has_state =
            |site| self.role(site) != Role::Standby || self.history(site).last().source().is_some();
        if self.invariants.may_diverge()
            || self.worlds[site].plan.resizes
            || self.role(1 - site) == Role::Unspecified
            || !has_state(1 - site)
        {
            return;
        }
        let lost = self.history(site).clone();
        let count = lost.entries().len();
        let choices = [
            0,
            self.random.index(count + 1),
            count.saturating_sub(self.random.index(20)),
        ];
        let kept = &lost.entries()[..self.random.pick(&choices)];
        self.note(|| {
            format!(
                "site {} keeps {} of {count} entries",
                NAMES[site],
                kept.len()
            )
        });
        let mut world = self.plan.world(site, self.now_us, &mut self.random);
        for node in world
            .nodes
            .iter_mut()
            .filter(|node| node.place && !kept.is_empty())
        {
            let written = node.disk.write(&[LogOperation::Append(kept.to_vec())]);
            written
                .and_then(|()| node.disk.sync(true, &mut Vec::new()))
                .expect("a new disk works");
        }
        let history = History::of(kept);
        world.host().reported = history.end();
        world.checkers.site = Some(history);
        let old = self.enter(site);
        world.trace = take(&mut old.trace);
        world.checkers.ledger = take(&mut old.checkers.ledger);
        world.figures = old.figures;
        *old = world;
        self.start_new_clients(site);
        self.close_links(site);
        self.partition(2 * unlinked_us);
        let histories = self
            .worlds
            .each_ref()
            .map(|world| world.checkers.site_history());
        self.invariants.rolled_back(site, lost, histories);
        self.figures.rollbacks += 1;
    }
}
