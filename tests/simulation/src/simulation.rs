//! One seed, one run: how it ended, and how to see it again.

use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};

use replicamq_core::Settings;

use crate::bridges::Network;
use crate::checkers::Violation;
use crate::checkers::history::MessageHistory;
use crate::jms::JmsCluster;
use crate::plan::{Fault, Plan, policies};
use crate::random::Random;
use crate::sites::Sites;
use crate::world::{Figures, World};

/// How a run ended.
#[derive(Debug)]
pub struct Outcome {
    /// Which.
    pub seed: u64,
    /// Of its whole history.
    pub hash: u64,
    /// What was broken.
    pub violation: Option<Violation>,
    /// How it went.
    pub figures: Figures,
    /// Simulated microseconds.
    pub simulated_us: u64,
    /// Its last lines, if they were wanted.
    pub lines: Vec<String>,
}

/// Runs a seed. A panic of the state machine is a violation like any other.
#[must_use]
pub fn simulate(seed: u64, text: bool) -> Outcome {
    run(seed, World::new(seed, text))
}

/// A healthy cluster of three, to which this happens again and again; or nothing.
#[must_use]
pub fn drill(seed: u64, fault: Option<Fault>) -> Outcome {
    let mut random = Random::new(seed);
    let plan = Plan::drill(fault, &mut random);
    run(seed, World::with_plan(plan, random, false))
}

/// Runs a seed with an operator who adds and removes nodes.
#[must_use]
pub fn simulate_resizing(seed: u64, text: bool) -> Outcome {
    let mut random = Random::new(seed);
    let plan = Plan::resizing(&mut random);
    run(seed, World::with_plan(plan, random, text))
}

/// Runs a seed as a network of two or three groups.
#[must_use]
pub fn simulate_network(seed: u64, text: bool) -> Outcome {
    let mut network = Network::new(seed, text);
    let ended = catch_unwind(AssertUnwindSafe(|| network.run()));
    outcome(seed, network.into_world(), ended)
}

/// Runs a seed as a primary site and its standby site.
#[must_use]
pub fn simulate_sites(seed: u64, text: bool) -> Outcome {
    let mut sites = Sites::new(seed, text);
    let ended = catch_unwind(AssertUnwindSafe(|| sites.run()));
    outcome(seed, sites.into_world(), ended)
}

/// Runs a seed with Java clients as consumers.
#[must_use]
pub fn simulate_jms(seed: u64, text: bool) -> Outcome {
    run_jms(seed, JmsCluster::new(seed, text))
}

fn simulate_progress(seed: u64, text: bool) -> Outcome {
    run_jms(seed, JmsCluster::busy(seed, text))
}

fn run_jms(seed: u64, mut cluster: JmsCluster) -> Outcome {
    let ended = catch_unwind(AssertUnwindSafe(|| cluster.run()));
    outcome(seed, cluster.into_world(), ended)
}

/// One cluster whose destinations keep their history.
pub const HISTORY: Suite = Suite {
    simulate: simulate_history,
    target: "sim-history",
};

fn simulate_history(seed: u64, text: bool) -> Outcome {
    let mut random = Random::new(seed);
    let mut plan = Plan::draw(&mut random);
    plan.broker.policies = policies(&Settings {
        history_ms: Some(u64::MAX),
        redeliveries_max: Some(2),
        ..Settings::default()
    });
    let mut world = World::with_plan(plan, random, text);
    world.checkers.history = Some(MessageHistory::default());
    let ended = catch_unwind(AssertUnwindSafe(|| world.run()));
    world.figures.history_checked = world.checkers.history.as_ref().map_or(0, |it| it.checked);
    outcome(seed, world, ended)
}

/// One cluster whose queues have ordered groups.
pub const ORDERED: Suite = Suite {
    simulate: |seed, text| run(seed, crate::groups::world(seed, text)),
    target: "sim-ordered",
};

fn run(seed: u64, mut world: World) -> Outcome {
    let ended = catch_unwind(AssertUnwindSafe(|| world.run()));
    outcome(seed, world, ended)
}

fn outcome(seed: u64, mut world: World, ended: std::thread::Result<()>) -> Outcome {
    let mut violation = world.checkers.violation().cloned();
    world.figures.parted = world.checkers.has_parted();
    if let Some(groups) = &world.checkers.groups {
        world.figures.groups = groups.figures;
    }
    if let Err(panic) = ended {
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string))
            .unwrap_or_default();
        violation = Some(Violation {
            checker: "assertion",
            text,
        });
    }
    Outcome {
        seed,
        hash: world.trace.hash(),
        violation,
        figures: world.figures,
        simulated_us: world.now_us,
        lines: world.trace.lines().map(str::to_owned).collect(),
    }
}

/// A kind of run.
#[derive(Debug, Clone, Copy)]
pub struct Suite {
    /// Runs a seed, with the text of its history or without.
    pub simulate: fn(u64, bool) -> Outcome,
    /// The make target that runs it.
    target: &'static str,
}

/// One cluster.
pub const CLUSTER: Suite = Suite {
    simulate,
    target: "sim",
};

/// One cluster that changes its size.
pub const RESIZING: Suite = Suite {
    simulate: simulate_resizing,
    target: "sim-resize",
};

/// One cluster whose logs, votes and stores are damaged, and whose nodes may never return.
pub const REPAIR: Suite = Suite {
    simulate: |seed, text| run(seed, crate::repair::world(seed, text)),
    target: "sim-repair",
};

/// Clusters that are joined by bridges.
pub const NETWORK: Suite = Suite {
    simulate: simulate_network,
    target: "sim-network",
};

/// A primary site and its standby site.
pub const SITES: Suite = Suite {
    simulate: simulate_sites,
    target: "sim-sites",
};

/// One cluster with Java clients as consumers.
pub const JMS: Suite = Suite {
    simulate: simulate_jms,
    target: "sim-jms",
};

/// One cluster with busy Java applications that share their connections and use XA.
pub const PROGRESS: Suite = Suite {
    simulate: simulate_progress,
    target: "sim-progress",
};

impl Suite {
    /// What a person needs to see of a seed that failed: the end of its history, and how to replay it.
    #[must_use]
    pub fn report(self, seed: u64, lines_max: usize) -> String {
        let outcome = (self.simulate)(seed, true);
        let mut report = String::new();
        let skipped = outcome.lines.len().saturating_sub(lines_max);
        for line in outcome.lines.iter().skip(skipped) {
            writeln!(report, "{line}").expect("a string takes all");
        }
        match outcome.violation {
            Some(Violation { checker, text }) => {
                writeln!(report, "\nseed {seed} broke \"{checker}\": {text}")
            }
            None => writeln!(report, "\nseed {seed} holds"),
        }
        .expect("a string takes all");
        writeln!(report, "{}", self.replay(seed)).expect("a string takes all");
        report
    }

    /// What to type to see a seed's whole history.
    #[must_use]
    pub fn replay(self, seed: u64) -> String {
        format!("see it again: make {} SEED={seed}", self.target)
    }
}
