//! Drills in which disks or links stay slow. They measure progress while the fault lasts.

use std::collections::BTreeMap;

use replicamq_quorum::NodeHealth;

use crate::plan::Plan;
use crate::random::Random;
use crate::world::World;

const SECOND_US: u64 = 1_000_000;
const FAULT_SECONDS: u64 = 120;

/// Real nodes report a slow link after this time.
const DETECTION_SECONDS: u64 = 6;

/// Each variant holds the added milliseconds of a sync or a round trip.
#[derive(Debug, Clone, Copy)]
pub enum Slowness {
    /// The first master's disk.
    MasterDisk(u64),
    /// The first master's link.
    MasterLink(u64),
    /// The first master's disk. One replica reports a wrong clock.
    MasterDiskBesideWrongClock(u64),
    /// The disk of whichever node is master.
    EveryMaster(u64),
    /// All disks, which differ by up to a quarter.
    AllDisks(u64),
    /// The same, and the master's process restarts.
    AllDisksAndElection(u64),
}

/// The cluster's behavior during the fault.
#[derive(Debug, Default)]
pub struct Progress {
    /// The seconds at which a new master had been elected.
    pub elections: Vec<u64>,
    /// Sends that were confirmed in the second half.
    pub sends: u64,
}

/// Panics if the cluster breaks a guarantee, or makes the node with the wrong clock master.
#[must_use]
pub fn drill(seed: u64, slowness: Slowness) -> Progress {
    let mut random = Random::new(seed);
    let mut plan = Plan::drill(None, &mut random);
    plan.faults_us = (FAULT_SECONDS + 10) * SECOND_US;
    plan.clients.pause_us = (100_000, 300_000);
    plan.clients.patience_us = (25 * SECOND_US, 30 * SECOND_US);
    let mut world = World::with_plan(plan, random, false);
    run_for(&mut world, 5);
    let first = world.master().expect("a healthy cluster has a master");
    if let Slowness::AllDisksAndElection(_) = slowness {
        world.crash_for(first, false, (100_000, 200_000));
    }
    let mut progress = Progress::default();
    for second in 1..=FAULT_SECONDS {
        inject(&mut world, slowness, first);
        if second >= DETECTION_SECONDS || !matches!(slowness, Slowness::MasterLink(_)) {
            report_health(&mut world);
        }
        let (masters, sends) = (world.figures.masters, world.figures.sends);
        run_for(&mut world, 1);
        progress
            .elections
            .extend((masters..world.figures.masters).map(|_| second));
        if second > FAULT_SECONDS / 2 {
            progress.sends += world.figures.sends - sends;
        }
        assert!(
            world
                .master()
                .is_none_or(|node| world.nodes[node].calendar_off_ms == 0)
        );
    }
    for node in &mut world.nodes {
        (node.extra_sync_us, node.extra_link_us) = (0, 0);
    }
    report_health(&mut world);
    world.run();
    assert_eq!(
        world.checkers.violation(),
        None,
        "seed {seed} of {slowness:?}"
    );
    progress
}

fn run_for(world: &mut World, seconds: u64) {
    let end_us = world.now_us + seconds * SECOND_US;
    while world.now_us < end_us {
        world.advance();
    }
}

fn inject(world: &mut World, slowness: Slowness, first: usize) {
    let (master, size) = (world.master(), world.nodes.len());
    for (index, node) in world.nodes.iter_mut().enumerate() {
        match slowness {
            Slowness::MasterDisk(ms) | Slowness::MasterDiskBesideWrongClock(ms)
                if index == first =>
            {
                node.extra_sync_us = ms * 1_000;
            }
            Slowness::MasterDiskBesideWrongClock(_) if index == (first + 1) % size => {
                node.calendar_off_ms = 3_600_000;
            }
            Slowness::MasterLink(ms) if index == first => node.extra_link_us = ms * 500,
            Slowness::EveryMaster(ms) => {
                node.extra_sync_us = u64::from(master == Some(index)) * ms * 1_000;
            }
            Slowness::AllDisks(ms) | Slowness::AllDisksAndElection(ms) => {
                node.extra_sync_us = world.random.between((ms * 750, ms * 1_000));
            }
            _ => {}
        }
    }
}

/// Stands in for the polls by which real nodes compare their links and clocks.
fn report_health(world: &mut World) {
    let health: BTreeMap<_, _> = world
        .nodes
        .iter()
        .map(|node| {
            (
                node.name.clone(),
                NodeHealth {
                    round_trip_ms: Some(node.extra_link_us / 500),
                    is_impaired: node.calendar_off_ms != 0,
                },
            )
        })
        .collect();
    for process in world
        .nodes
        .iter_mut()
        .filter_map(|node| node.process.as_mut())
    {
        process.node.set_health(health.clone());
    }
}
