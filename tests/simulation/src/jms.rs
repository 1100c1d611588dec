//! A cluster whose consumers behave like ActiveMQ's Java client with `failover:`.
//!
//! They speak OpenWire to the production session. The ledger records what their applications
//! finished, so it objects when the broker removes or dead-letters any other message.
//! Once the faults stop, every queue must drain, and the broker must leave the connections open.

mod application;
mod commands;
mod consumer;
mod pool;
mod profile;
pub(crate) mod roaming;
mod session;
mod transaction;
mod transport;

use replicamq_core::Settings;

use crate::bridges::plan::group_plan;
use crate::checkers::ledger::Feed;
use crate::clients::consumer::Attendance;
use crate::plan::{ClientPlan, Plan, policies};
use crate::random::Random;
use crate::world::{HAPPENINGS_MAX, Phase, World};
use application::{Application, Committed};
use profile::Profile;

/// Long enough for several rounds of a fault that causes itself again.
const TRAFFIC_AFTER_FAULTS_US: u64 = 12_000_000;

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
    /// Copies that the client dropped at its redelivery limit after a failed commit.
    pub dropped_copies: u64,
    /// Deliveries that the client rejected because the broker's count exceeded its limit.
    pub exhausted: u64,
    /// Connections that the broker closed after the faults.
    pub closes: u64,
    /// XA branches of senders that committed.
    pub committed_branches: u64,
    /// New XA branches that failed after the faults, because they began too soon after a reconnection.
    pub branches_taken_for_replays: u64,
}

impl std::ops::AddAssign for JmsFigures {
    fn add_assign(&mut self, other: Self) {
        self.reordered_ranges += other.reordered_ranges;
        self.stale_ranges += other.stale_ranges;
        self.suppressed += other.suppressed;
        self.failed_commits += other.failed_commits;
        self.dropped_copies += other.dropped_copies;
        self.exhausted += other.exhausted;
        self.closes += other.closes;
        self.committed_branches += other.committed_branches;
        self.branches_taken_for_replays += other.branches_taken_for_replays;
    }
}

#[derive(Debug)]
pub(crate) struct JmsCluster {
    world: World,
    applications: Vec<Application>,
    committed: Committed,
}

impl JmsCluster {
    /// Erratic applications with one session each.
    pub(crate) fn new(seed: u64, text: bool) -> Self {
        let mut random = Random::new(seed);
        let mut plan = plan(&mut random);
        plan.clients.queues = 1;
        plan.clients.messages_max = random.pick(&[150, 300]);
        // Bursts fill the prefetch buffers, so that ranges are long enough to have an interior.
        plan.clients.burst_max = 12;
        plan.clients.window = 60;
        plan.clients.pause_us = (10_000, random.pick(&[100_000, 600_000]));
        plan.clients.mortal_ppm = random.pick(&[0, 150_000]);
        let competing = std::iter::repeat_n(Feed::Queue(0), random.pick(&[1, 2, 3, 4]));
        let feeds = competing.chain((0..plan.clients.durables).map(Feed::Durable));
        let mut world = World::with_plan(plan, random, text);
        let applications = feeds.map(|feed| {
            let profile = Profile::erratic(feed, &mut world.random);
            Application::receiving(&[feed], profile, &mut world)
        });
        Self::with(applications.collect(), world)
    }

    /// Applications with many sessions on each connection, whose traffic and rollbacks outlast the faults.
    pub(crate) fn busy(seed: u64, text: bool) -> Self {
        let mut random = Random::new(seed);
        let mut plan = plan(&mut random);
        let queues = random.pick(&[1, 1, 3]);
        plan.clients = ClientPlan {
            queues,
            durables: 0,
            messages_max: random.pick(&[60, 150]),
            burst_max: 3,
            window: 60,
            pause_us: (10_000, 60_000),
            mortal_ppm: 0,
            traffic_after_faults_us: TRAFFIC_AFTER_FAULTS_US,
            ..plan.clients
        };
        let mut world = World::with_plan(plan, random, text);
        let mut applications = Vec::new();
        for _ in 0..world.random.pick(&[1, 1, 2]) {
            let sessions = 0..world.random.pick(&[3, 10, 10]);
            let feeds: Vec<Feed> = sessions.map(|one| Feed::Queue(one % queues)).collect();
            let profile = Profile::steady(&mut world.random);
            applications.push(Application::receiving(&feeds, profile, &mut world));
        }
        if world.random.chance(600_000) {
            applications.push(Application::sending(&mut world));
        }
        let applications = applications.into_iter().map(Application::with_final_break);
        Self::with(applications.collect(), world)
    }

    fn with(applications: Vec<Application>, mut world: World) -> Self {
        world.hire_consumer(Feed::Letters, None, Attendance::STEADY);
        Self {
            world,
            applications,
            committed: Committed::new(),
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

fn plan(random: &mut Random) -> Plan {
    let mut plan = group_plan(0, random);
    // A single node costs least, and its restart looks like a failover to a client.
    plan.replicas = random.pick(&[1, 1, 1, 3]);
    plan.clients.is_jms = true;
    plan.faults_us = 3_000_000;
    // The faults are frequent enough to exhaust any limit on redeliveries.
    plan.broker.policies = policies(&Settings {
        redeliveries_max: Some(u32::MAX),
        prioritized: Some(random.chance(200_000)),
        ..Settings::default()
    });
    plan
}
