//! A cluster whose consumers behave like ActiveMQ's Java client with `failover:`.
//!
//! They speak OpenWire to the production session. The ledger records what their applications
//! finished, so it objects when the broker removes or dead-letters any other message.

mod application;
mod commands;
mod consumer;
pub(crate) mod roaming;
mod transport;

use std::collections::BTreeSet;

use replicamq_core::Settings;

use crate::bridges::plan::group_plan;
use crate::checkers::ledger::Feed;
use crate::clients::consumer::Attendance;
use crate::plan::policies;
use crate::random::Random;
use crate::world::{HAPPENINGS_MAX, Phase, World};
use application::Application;

/// How often the Java clients of a run reached the cases that matter.
#[derive(Debug, Clone, Copy, Default)]
pub struct JmsFigures {
    /// Ranges whose members were not in the broker's order.
    pub reordered_ranges: u64,
    /// Ranges with a member from an earlier connection.
    pub stale_ranges: u64,
    /// Deliveries that the client's duplicate check rejected.
    pub suppressed: u64,
    /// Commits that the broker refused or did not answer.
    pub failed_commits: u64,
}

impl std::ops::AddAssign for JmsFigures {
    fn add_assign(&mut self, other: Self) {
        self.reordered_ranges += other.reordered_ranges;
        self.stale_ranges += other.stale_ranges;
        self.suppressed += other.suppressed;
        self.failed_commits += other.failed_commits;
    }
}

#[derive(Debug)]
pub(crate) struct JmsCluster {
    world: World,
    applications: Vec<Application>,
    /// The messages of all commits that returned.
    committed: BTreeSet<(Feed, usize)>,
}

impl JmsCluster {
    pub(crate) fn new(seed: u64, text: bool) -> Self {
        let mut random = Random::new(seed);
        let mut plan = group_plan(0, &mut random);
        // A single node costs least, and its restart looks like a failover to a client.
        plan.replicas = random.pick(&[1, 1, 1, 3]);
        plan.clients.is_jms = true;
        plan.clients.queues = 1;
        plan.clients.messages_max = random.pick(&[150, 300]);
        // Bursts fill the prefetch buffers, so that ranges are long enough to have an interior.
        plan.clients.burst_max = 12;
        plan.clients.window = 60;
        plan.clients.pause_us = (10_000, random.pick(&[100_000, 600_000]));
        plan.clients.mortal_ppm = random.pick(&[0, 150_000]);
        plan.faults_us = 3_000_000;
        // The faults are frequent enough to exhaust any limit on redeliveries.
        plan.broker.policies = policies(&Settings {
            redeliveries_max: Some(u32::MAX),
            prioritized: Some(random.chance(200_000)),
            ..Settings::default()
        });
        let competing = std::iter::repeat_n(Feed::Queue(0), random.pick(&[1, 2, 3, 4]));
        let feeds = competing.chain((0..plan.clients.durables).map(Feed::Durable));
        let mut world = World::with_plan(plan, random, text);
        world.hire_consumer(Feed::Letters, None, Attendance::STEADY);
        let applications = feeds.map(|feed| Application::new(feed, &mut world));
        Self {
            applications: applications.collect(),
            committed: BTreeSet::new(),
            world,
        }
    }

    /// Runs until the cluster has drained or a checker objects.
    pub(crate) fn run(&mut self) {
        let world = &mut self.world;
        for _ in 0..HAPPENINGS_MAX {
            if world.phase == Phase::Done || world.checkers.violation().is_some() {
                return;
            }
            let next = self.applications.iter_mut().min_by_key(|one| one.wake_us);
            match next.filter(|one| Some(one.wake_us) < world.next_us()) {
                Some(application) => {
                    world.now_us = application.wake_us;
                    application.turn(world, &mut self.committed);
                }
                None => world.advance(),
            }
            // The applications poll their sessions.
            world.gateway.notified.clear();
        }
        world.checkers.fail("liveness", "the run does not end");
    }

    pub(crate) fn into_world(mut self) -> World {
        for application in &self.applications {
            self.world.figures.jms += application.figures();
        }
        self.world
    }
}
