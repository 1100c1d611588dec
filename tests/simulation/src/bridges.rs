//! A network of brokers: two or three simulated clusters, joined by the production bridge.
//!
//! Each group is a [`World`] with its own nodes, ZooKeeper, faults and checkers. The network runs
//! them in one simulated time. They share one history, one ledger and one [`Custody`] checker,
//! which move to whichever group runs.

pub(crate) mod endpoint;
pub mod faults;
pub mod gateway;
mod links;
pub(crate) mod plan;
mod socket;
mod topology;

use std::mem::{replace, swap};

use replicamq_core::Broker;

use crate::checkers::custody::Custody;
use crate::jms::roaming::RoamingClient;
use crate::random::Random;
use crate::trace::Trace;
use crate::workload::RECOVERY_US_MAX;
use crate::world::{FAULTS_FROM_US, Figures, HAPPENINGS_MAX, Phase, World};
use faults::{LINK_FAULTS, Sequel};
use links::Link;
use plan::{NetworkPlan, name};

/// How often the network checks its progress.
const LOOK_US: u64 = 20_000;

/// What bridges did in a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct BridgeFigures {
    /// Connections between groups.
    pub links: u64,
    /// Link faults, by kind.
    pub link_faults: [u64; LINK_FAULTS.len()],
    /// Messages that a group stored for another group.
    pub forwarded: u64,
    /// Those among them that returned to a group.
    pub replayed: u64,
    /// Transfers that were sent again after the receiver had stored them.
    pub repeated: u64,
    /// Transfers that the receiver refused.
    pub refused: u64,
}

impl std::ops::AddAssign for BridgeFigures {
    fn add_assign(&mut self, other: Self) {
        self.links += other.links;
        for (sum, count) in self.link_faults.iter_mut().zip(other.link_faults) {
            *sum += count;
        }
        self.forwarded += other.forwarded;
        self.replayed += other.replayed;
        self.repeated += other.repeated;
        self.refused += other.refused;
    }
}

/// What runs next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Group(usize),
    Endpoint { link: usize, side: usize },
    Dial(usize),
    Roaming,
    Fault,
    Look,
}

#[derive(Debug)]
pub(crate) struct Network {
    plan: NetworkPlan,
    random: Random,
    now_us: u64,
    groups: Vec<World>,
    /// The group that holds the shared state.
    current: usize,
    links: Vec<Link>,
    roaming: Option<RoamingClient>,
    /// When each connector next checks whether it has to dial.
    redials_us: Vec<u64>,
    fault_us: u64,
    sequel: Option<Sequel>,
    look_us: u64,
    /// The consumers' acknowledgements at the last look, and when that number last changed.
    acknowledgements: usize,
    progress_us: u64,
    figures: BridgeFigures,
}

impl Network {
    pub(crate) fn new(seed: u64, text: bool) -> Self {
        let mut random = Random::new(seed);
        let plan = NetworkPlan::draw(&mut random);
        let mut groups = Vec::new();
        for (group, own) in plan.groups.iter().enumerate() {
            let mut world = World::with_plan(own.clone(), Random::new(random.number()), false);
            let places = &plan.places[group];
            for _ in (0..plan.producers).filter(|_| !places.is_empty()) {
                world.hire_producer(places.clone());
            }
            for one in plan.consumers.iter().filter(|one| one.group == group) {
                world.hire_consumer(one.feed, one.odd, one.attendance);
            }
            groups.push(world);
        }
        let first = &mut groups[0];
        first.trace = Trace::new(text);
        first.trace.line(0, || format!("{plan:?}"));
        let custody = Custody::new(plan.groups.len(), plan.rules.clone());
        first.checkers.join_network(custody, plan.durables.len());
        let shared = plan.shared_queue().filter(|_| random.chance(500_000));
        Self {
            roaming: shared.map(|(feed, homes)| RoamingClient::new(feed, homes, first)),
            random,
            now_us: 0,
            groups,
            current: 0,
            links: Vec::new(),
            redials_us: vec![0; plan.connectors.len()],
            fault_us: FAULTS_FROM_US,
            sequel: None,
            look_us: FAULTS_FROM_US,
            acknowledgements: 0,
            progress_us: 0,
            figures: BridgeFigures::default(),
            plan,
        }
    }

    /// Moves the shared state to a group, and sets its time.
    fn enter(&mut self, group: usize) -> &mut World {
        self.notify_endpoints();
        if let Ok([from, to]) = self.groups.get_disjoint_mut([self.current, group]) {
            swap(&mut from.trace, &mut to.trace);
            from.checkers.hand_over(&mut to.checkers, group);
        }
        self.current = group;
        let world = &mut self.groups[group];
        world.trace.set_prefix(["A ", "B ", "C "][group]);
        world.now_us = self.now_us;
        world
    }

    /// Adds a line to the history that belongs to no group.
    fn note(&mut self, text: impl FnOnce() -> String) {
        let trace = &mut self.groups[self.current].trace;
        trace.set_prefix("");
        trace.line(self.now_us, text);
    }

    fn healed_us(&self) -> u64 {
        FAULTS_FROM_US + self.plan.faults_us
    }

    fn next(&self) -> (u64, Task) {
        let mut next = (self.look_us, Task::Look);
        if self.fault_us < self.healed_us() {
            next = next.min((self.fault_us, Task::Fault));
        }
        if let Some(client) = &self.roaming {
            next = next.min((client.wake_us(), Task::Roaming));
        }
        for (group, world) in self.groups.iter().enumerate() {
            next = next.min((world.next_us().unwrap_or(u64::MAX), Task::Group(group)));
        }
        for (connector, &at_us) in self.redials_us.iter().enumerate() {
            next = next.min((at_us, Task::Dial(connector)));
        }
        for (link, one) in self.links.iter().enumerate() {
            for (side, end) in one.ends.iter().enumerate() {
                let at_us = end.as_ref().map_or(u64::MAX, |end| end.wake_us);
                next = next.min((at_us, Task::Endpoint { link, side }));
            }
        }
        next
    }

    /// Runs until the network has drained or a checker objects.
    pub(crate) fn run(&mut self) {
        for _ in 0..HAPPENINGS_MAX {
            let world = &self.groups[self.current];
            if world.phase == Phase::Done || world.checkers.violation().is_some() {
                return;
            }
            let (at_us, task) = self.next();
            self.now_us = at_us;
            match task {
                Task::Group(group) => {
                    self.enter(group).advance();
                    self.isolate_first_master(group);
                }
                Task::Endpoint { link, side } => self.run_endpoint(link, side),
                Task::Dial(connector) => self.dial(connector),
                Task::Roaming => {
                    let mut client = self.roaming.take().expect("it was due");
                    client.turn(self.enter(client.group));
                    self.roaming = Some(client);
                }
                Task::Fault => self.link_fault(),
                Task::Look => self.look(),
            }
            self.notify_endpoints();
        }
        let checkers = &mut self.groups[self.current].checkers;
        checkers.fail("liveness", "the run does not end");
    }

    /// The last group that ran, with the history, the first violation and the figures of all groups.
    pub(crate) fn into_world(mut self) -> World {
        let mut world = self.groups.swap_remove(self.current);
        let mut figures = Figures {
            bridges: self.figures,
            ..world.figures
        };
        for other in &self.groups {
            figures.add(&other.figures);
        }
        figures.bridges += world.checkers.custody().figures;
        world.figures = figures;
        world
    }

    fn look(&mut self) {
        self.look_us = self.now_us + LOOK_US;
        if self.groups[self.current].checkers.ledger.awaits_routes && self.has_topic_routes() {
            self.note(|| "the durable subscriptions are known everywhere".to_owned());
            self.groups[self.current].checkers.ledger.awaits_routes = false;
        }
        let acknowledgements = self.groups[self.current].checkers.ledger.acknowledgements();
        if replace(&mut self.acknowledgements, acknowledgements) != acknowledgements {
            self.progress_us = self.now_us;
        }
        if self.now_us <= self.healed_us() {
            self.progress_us = self.now_us;
            return;
        }
        self.plan.wire.slow_ppm = 0;
        let Some(obstacle) = self.obstacle() else {
            for group in 0..self.groups.len() {
                self.enter(group).finish();
            }
            return;
        };
        // A half-open link holds messages up until its inactivity timeout.
        if self.now_us - self.progress_us > RECOVERY_US_MAX {
            let text = format!("{}; {}", self.describe(obstacle), self.statuses());
            self.groups[self.current].checkers.fail("liveness", &text);
        }
    }

    fn broker(&self, group: usize) -> Option<&Broker> {
        let world = &self.groups[group];
        world.nodes[world.master()?].process.as_ref()?.node.broker()
    }

    /// Whether each group on a published message's route has committed its proxy for the next
    /// group. A message that is published earlier is not owed to remote subscribers.
    fn has_topic_routes(&self) -> bool {
        let has_proxy = |(from, to): (usize, usize)| {
            let client_id = format!("NC_{}", self.broker(to)?.broker_id()?);
            let world = &self.groups[from];
            let node = &world.nodes[world.master()?].process.as_ref()?.node;
            let is_committed = !node.has_uncommitted() && !node.broker()?.has_batch();
            let durables = node.broker()?.durables_after(None, usize::MAX);
            Some(is_committed && durables.iter().any(|one| one.client_id == client_id))
        };
        let mut hops = self.plan.topic_hops().into_iter();
        hops.all(|hop| has_proxy(hop) == Some(true))
    }

    /// The first reason why the run is not over.
    fn obstacle(&self) -> Option<Obstacle> {
        let checkers = &self.groups[self.current].checkers;
        if let Some(message) = checkers.custody().outstanding(&checkers.ledger) {
            return Some(Obstacle::Message(message));
        }
        (0..self.groups.len()).find_map(|group| {
            let is_confirmed = |broker: &Broker| {
                let peers = broker.network_status().peers;
                peers.iter().all(|peer| peer.unconfirmed == 0)
            };
            let is_done =
                self.groups[group].joined() && self.broker(group).is_some_and(is_confirmed);
            (!is_done).then_some(Obstacle::Group(group))
        })
    }

    fn describe(&self, obstacle: Obstacle) -> String {
        match obstacle {
            Obstacle::Message(message) => {
                let trail = self.groups[self.current].checkers.custody().trail(message);
                format!("m{message} is not consumed or not confirmed: {trail:?}")
            }
            Obstacle::Group(group) => format!("group {} does not come to rest", name(group)),
        }
    }

    fn statuses(&self) -> String {
        let statuses = (0..self.groups.len()).map(|group| self.broker(group));
        let statuses: Vec<_> = statuses.map(|it| it.map(Broker::network_status)).collect();
        format!("{statuses:?}")
    }
}

#[derive(Debug, Clone, Copy)]
enum Obstacle {
    Message(usize),
    /// It has no master, a client or a node lags, or it reports messages.
    Group(usize),
}
