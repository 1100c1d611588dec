//! A primary site and its standby site: two simulated clusters whose masters run the production site protocol.
//!
//! Each site is a [`World`] with its own nodes, ZooKeeper, faults and checkers. `Sites` runs both in one
//! simulated time, carries their messages, plays the operator and compares what they commit.

mod faults;
pub(crate) mod history;
pub(crate) mod host;
mod invariants;
mod link;
mod operator;
mod plan;
pub mod steps;

use std::mem::{replace, swap, take};

use replicamq_quorum::Sequence;
use replicamq_site::{Phase as SitePhase, Role, Status};

use crate::checkers::Violation;
use crate::checkers::ledger::Ledger;
use crate::random::Random;
use crate::trace::Trace;
use crate::workload::RECOVERY_US_MAX;
use crate::world::{FAULTS_FROM_US, HAPPENINGS_MAX, Phase, World};
use history::History;
use host::{Host, Output};
use invariants::Invariants;
use link::Links;
use operator::Operator;
use plan::SitesPlan;
use steps::{SiteFigures, Step};

const NAMES: [&str; 2] = ["A", "B"];

/// How often the run checks its progress.
const CHECK_US: u64 = 20_000;

/// What runs next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Site(usize),
    Receive { link: usize, site: usize },
    Dial,
    Fault,
    Operator,
    Check,
}

#[derive(Debug)]
pub(crate) struct Sites {
    plan: SitesPlan,
    random: Random,
    now_us: u64,
    worlds: [World; 2],
    /// The site that holds the trace.
    current: usize,
    links: Links,
    operator: Operator,
    invariants: Invariants,
    fault_us: u64,
    check_us: u64,
    /// A standby site is short of disk space until then.
    shortage_until_us: u64,
    /// The consumers' acknowledgements and the snapshot's size at the last check, and when either last changed.
    progress: (usize, u64),
    progress_us: u64,
    figures: SiteFigures,
}

impl Sites {
    pub(crate) fn new(seed: u64, text: bool) -> Self {
        let mut random = Random::new(seed);
        let plan = SitesPlan::draw(&mut random);
        let mut worlds = [0, 1].map(|site| plan.world(site, 0, &mut random));
        worlds[0].trace = Trace::new(text);
        worlds[0].trace.line(0, || format!("{plan:?}"));
        worlds[0].host().is_configured = !plan.starts_unpaired;
        worlds[1].dismiss_clients();
        Self {
            random,
            now_us: 0,
            worlds,
            current: 0,
            links: Links::new(plan.attach_us),
            operator: Operator::new(plan.attach_us),
            invariants: Invariants::default(),
            fault_us: FAULTS_FROM_US.max(plan.attach_us),
            check_us: 0,
            shortage_until_us: 0,
            progress: (0, 0),
            progress_us: 0,
            figures: SiteFigures::default(),
            plan,
        }
    }

    /// Moves the trace to a site, and sets its time.
    fn enter(&mut self, site: usize) -> &mut World {
        if replace(&mut self.current, site) != site {
            let [first, second] = &mut self.worlds;
            swap(&mut first.trace, &mut second.trace);
        }
        let world = &mut self.worlds[site];
        world.trace.set_prefix(["A ", "B "][site]);
        world.now_us = self.now_us;
        world
    }

    /// Adds a line to the trace that belongs to neither site.
    fn note(&mut self, text: impl FnOnce() -> String) {
        let trace = &mut self.worlds[self.current].trace;
        trace.set_prefix("* ");
        trace.line(self.now_us, text);
    }

    fn is_healed(&self) -> bool {
        self.now_us >= self.plan.healed_us
    }

    fn history(&self, site: usize) -> &History {
        self.worlds[site].checkers.site_history()
    }

    /// The committed role.
    fn role(&self, site: usize) -> Role {
        self.history(site).last().role()
    }

    /// The status that the site's master reports to an operator.
    fn status(&self, site: usize) -> Option<Status> {
        let world = &self.worlds[site];
        let machine = &world.nodes[world.master()?];
        machine
            .process
            .as_ref()?
            .node
            .site_status(machine.now(self.now_us)?)
    }

    fn next(&self) -> (u64, Task) {
        let mut next = (self.check_us, Task::Check)
            .min((self.operator.due_us, Task::Operator))
            .min(self.links.next());
        if self.fault_us < self.plan.healed_us {
            next = next.min((self.fault_us, Task::Fault));
        }
        for (site, world) in self.worlds.iter().enumerate() {
            next = next.min((world.next_us().unwrap_or(u64::MAX), Task::Site(site)));
        }
        next
    }

    /// Runs until the sites have converged or a checker objects.
    pub(crate) fn run(&mut self) {
        for _ in 0..HAPPENINGS_MAX {
            if self.worlds[0].phase == Phase::Done || self.failed_site().is_some() {
                return;
            }
            let (at_us, task) = self.next();
            self.now_us = self.now_us.max(at_us);
            match task {
                Task::Site(site) => self.enter(site).advance(),
                Task::Receive { link, site } => self.receive(link, site),
                Task::Dial => self.dial(),
                Task::Fault => self.fault(),
                Task::Operator => self.operate(),
                Task::Check => self.check_progress(),
            }
            while let Some(site) = (0..2).find(|&site| !self.worlds[site].host().outputs.is_empty())
            {
                self.handle_outputs(site);
            }
        }
        self.worlds[0]
            .checkers
            .fail("liveness", "the run does not end");
    }

    fn failed_site(&self) -> Option<usize> {
        (0..2).find(|&site| self.worlds[site].checkers.violation().is_some())
    }

    /// A site with the trace, the violation and the figures of both.
    pub(crate) fn into_world(mut self) -> World {
        let site = self.failed_site().unwrap_or(0);
        self.enter(site);
        self.worlds.swap(0, site);
        let [mut world, other] = self.worlds;
        world.figures.add(&other.figures);
        world.figures.sites = self.figures;
        world
    }

    fn report(&mut self, site: usize, verdict: Result<(), Violation>) {
        if let Err(Violation { checker, text }) = verdict {
            let text = format!("site {} {text}", NAMES[site]);
            self.worlds[site].checkers.fail(checker, &text);
        }
    }

    fn handle_outputs(&mut self, site: usize) {
        let mut steps = Vec::new();
        for (node, output) in take(&mut self.worlds[site].host().outputs) {
            match output {
                Output::Effect(effect) => self.link_effect(site, node, effect),
                Output::Proposed(step) => steps.push((node, step)),
                Output::Committed(sequence) => {
                    steps.extend(self.committed(site, sequence).map(|step| (node, step)));
                }
                Output::Opened(opening) => {
                    let verdict = self.invariants.opened(site, opening);
                    self.report(site, verdict);
                }
            }
        }
        for (node, step) in steps {
            self.compete(site, step);
            self.interrupt(site, node, step);
        }
    }

    /// Checks an entry that is committed for the first time, and moves the clients after a promotion.
    fn committed(&mut self, site: usize, sequence: Sequence) -> Option<Step> {
        let histories = self
            .worlds
            .each_ref()
            .map(|world| world.checkers.site_history());
        let (before, after) = histories[site].change(sequence);
        let step = Step::between(before, after);
        let verdict = self.invariants.committed(site, sequence, histories);
        self.report(site, verdict);
        let step = step?;
        self.note(|| format!("site {} commits {step:?} at {sequence}", NAMES[site]));
        self.figures.steps[step as usize] += 1;
        match step {
            Step::Promote if !self.invariants.may_diverge() => self.move_clients(site),
            Step::Promote | Step::Force => self.start_new_clients(site),
            _ => {}
        }
        Some(step)
    }

    /// After a switchover, the clients continue at the new primary site, and every confirmation still counts.
    fn move_clients(&mut self, to: usize) {
        self.set_shortages();
        let from = &mut self.worlds[1 - to];
        let (ledger, clients) = (from.checkers.ledger.handed_over(), from.dismiss_clients());
        let world = self.enter(to);
        world.checkers.ledger = ledger;
        world.adopt_clients(clients);
    }

    /// After a forced promotion or a rollback, a site owes its clients only what its store holds.
    fn start_new_clients(&mut self, site: usize) {
        self.set_shortages();
        let sent = self
            .worlds
            .iter()
            .map(|world| world.checkers.ledger.sent())
            .max();
        let world = self.enter(site);
        let (pairs, durables) = (
            world.checkers.site_history().pairs(),
            world.plan.clients.durables,
        );
        world.checkers.ledger = Ledger::of_store(pairs, durables, sent.unwrap_or(0));
        world.dismiss_clients();
        world.hire_clients();
    }

    fn check_progress(&mut self) {
        self.check_us = self.now_us + CHECK_US;
        self.set_shortages();
        let ledgers = self.worlds.iter().map(|world| &world.checkers.ledger);
        let snapshots = (0..2).filter_map(|site| self.history(site).last().copy.snapshot.as_ref());
        let progress = (
            ledgers.map(Ledger::acknowledgements).sum(),
            snapshots.map(|snapshot| snapshot.copied_bytes).sum(),
        );
        if replace(&mut self.progress, progress) != progress || !self.is_healed() {
            self.progress_us = self.now_us;
            return;
        }
        self.plan.wire.slow_ppm = 0;
        if self.plan.stays_partitioned {
            // A primary site must finish its clients' work without its standby site.
            let is_busy =
                |site: usize| self.role(site) == Role::Primary && !self.worlds[site].joined();
            self.plan.stays_partitioned = (0..2).any(is_busy);
        } else if let Some(primary) = self.converged_primary()
            && self.has_switched_over(primary)
        {
            self.worlds[1 - primary].checkers.ledger = Ledger::default();
            self.enter(0).finish();
            self.enter(1).finish();
        }
        if self.now_us - self.progress_us > 2 * RECOVERY_US_MAX {
            let text = format!(
                "the sites do not converge: {:?}",
                [self.status(0), self.status(1)]
            );
            self.worlds[0].checkers.fail("liveness", &text);
        }
    }

    /// The primary site, once its clients are done and every node of the standby site has the same data.
    fn converged_primary(&self) -> Option<usize> {
        let primary = (0..2).find(|&site| self.role(site) == Role::Primary)?;
        let (source, copy) = (self.history(primary), self.history(1 - primary));
        let is_streaming = |site| {
            self.status(site)
                .is_some_and(|status| status.phase == SitePhase::Streaming)
        };
        let mut nodes = self.worlds[1 - primary]
            .nodes
            .iter()
            .filter(|node| node.place);
        let is_converged = copy.last().source() == Some(source.end())
            && nodes.all(|node| node.disk.store.applied() == copy.end())
            && self.worlds[primary].joined()
            && self.worlds[1 - primary].is_resize_complete()
            && (0..2).all(is_streaming)
            && copy.data().eq(source.data());
        is_converged.then_some(primary)
    }
}

impl World {
    fn host(&mut self) -> &mut Host {
        self.site.as_mut().expect("the cluster is a site")
    }
}
