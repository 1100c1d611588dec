//! Derives a network from a seed: its groups and connectors, and the clients of each group.
//!
//! Clients are placed so that every message can reach a consumer that stays until the end. A
//! message that is left over is therefore always a defect of the broker.

use replicamq_core::network::BridgeOptions;
use replicamq_core::{DestinationKind, Identity, Pattern, Policies, Rule, Settings};

use crate::bridges::faults::{LINK_FAULTS, LinkFault};
use crate::bridges::topology::{Shape, Topology};
use crate::checkers::custody::Rules;
use crate::checkers::ledger::{Feed, Place};
use crate::clients::consumer::Attendance;
use crate::plan::{ClientPlan, Delay, Fault, Plan, delay};
use crate::random::Random;

/// Faults that end a mastership, which groups in a network meet more often than others.
const FAILOVERS: [Fault; 4] = [
    Fault::KillMaster,
    Fault::CutMaster,
    Fault::Transfer,
    Fault::Pause,
];

/// A `[[network]]` table.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    /// The group that dials.
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) options: BridgeOptions,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ConsumerPlan {
    pub(super) group: usize,
    pub(super) feed: Feed,
    /// Selects the messages with odd numbers, or those with even numbers.
    pub(super) odd: Option<bool>,
    pub(super) attendance: Attendance,
}

#[derive(Debug, Clone)]
pub(super) struct NetworkPlan {
    pub(super) topology: Topology,
    pub(super) groups: Vec<Plan>,
    pub(super) connectors: Vec<Connector>,
    /// For each group, the destinations to which its producers send.
    pub(super) places: Vec<Vec<Place>>,
    pub(super) producers: usize,
    pub(super) consumers: Vec<ConsumerPlan>,
    /// The group of each durable subscription.
    pub(super) durables: Vec<usize>,
    pub(super) rules: Rules,
    /// The one-way delay of a link.
    pub(super) wire: Delay,
    /// How often in a million a write arrives in two parts.
    pub(super) split_ppm: u32,
    pub(super) inactivity_ms: u64,
    pub(super) redial_us: (u64, u64),
    pub(super) faults: Vec<LinkFault>,
    /// The group whose first master is cut from its replicas at once.
    pub(super) false_start: Option<usize>,
    pub(super) fault_every_us: (u64, u64),
    /// How long faults come, the same in every group.
    pub(super) faults_us: u64,
}

impl NetworkPlan {
    pub(super) fn draw(random: &mut Random) -> Self {
        let topology = Topology::draw(random);
        let replays = topology.is_two_way && random.chance(500_000);
        let busy_us = random.pick(&[300_000, 1_000_000, 3_000_000]);
        let mut plan = Self {
            groups: Vec::new(),
            connectors: Vec::new(),
            places: vec![Vec::new(); topology.groups()],
            producers: random.pick(&[1, 1, 2]),
            consumers: Vec::new(),
            durables: Vec::new(),
            rules: Rules {
                hops_max: (!replays).then_some(topology.hops()),
                ordered_queues: Vec::new(),
                // Without a message TTL, a mesh has two routes to a second subscriber.
                is_topic_ordered: topology.shape != Shape::Mesh || !replays,
            },
            wire: {
                let usual_us = random.pick(&[(60, 700), (60, 700), (5_000, 30_000)]);
                delay(random, usual_us)
            },
            split_ppm: random.pick(&[0, 50_000, 500_000]),
            inactivity_ms: random.pick(&[1_000, 3_000, 30_000]),
            redial_us: (1_000, random.pick(&[20_000, 300_000])),
            faults: LINK_FAULTS.to_vec(),
            false_start: random
                .chance(100_000)
                .then(|| random.index(topology.groups())),
            fault_every_us: (busy_us / 3, busy_us),
            faults_us: random.between((3_000_000, 9_000_000)),
            topology,
        };
        plan.faults.retain(|_| random.chance(600_000));
        plan.connect(random);
        let queues = random.pick(&[1, 2, 3]);
        let homes: Vec<usize> = (0..queues).map(|one| plan.add_queue(one, random)).collect();
        plan.add_topic(random);
        let clients = clients(random);
        // The first queue is small where its consumer is.
        let capacity = random.pick(&[0, 1, 4, 20]);
        for group in 0..plan.topology.groups() {
            let capacity = if group == homes[0] { capacity } else { 0 };
            let mut own = group_plan(group, random);
            own.broker.policies = policies(replays, capacity, random);
            own.faults_us = plan.faults_us;
            own.clients = clients.clone();
            plan.groups.push(own);
        }
        plan
    }

    fn replays(&self) -> bool {
        self.rules.hops_max.is_none()
    }

    /// A two-way edge is one duplex connector, or a connector on each side, duplex or not.
    fn connect(&mut self, random: &mut Random) {
        let mut options = BridgeOptions {
            message_ttl: self.rules.hops_max,
            consumer_ttl: Some(self.topology.hops()),
            dynamic_only: random.chance(200_000),
            prefetch: random.pick(&[1, 2, 5, 30, 1_000]),
            decrease_consumer_priority: random.chance(200_000),
            conduit_subscriptions: random.chance(700_000),
            suppress_duplicate_queue_subscriptions: random.chance(200_000),
            ..BridgeOptions::default()
        };
        let is_simple = self.topology.shape == Shape::Pair && !self.topology.is_two_way;
        if is_simple && random.chance(200_000) {
            options.static_destinations = vec!["queue://q0".to_owned()];
        }
        for &(a, b) in self.topology.edges() {
            let (duplex, dialers) = match (self.topology.is_two_way, random.below(6)) {
                (false, _) => (false, vec![(a, b)]),
                (true, 0 | 1) => (true, vec![(a, b)]),
                (true, 2 | 3) => (true, vec![(b, a)]),
                (true, kind) => (kind == 4, vec![(a, b), (b, a)]),
            };
            options.duplex = duplex;
            for (from, to) in dialers {
                let options = options.clone();
                self.connectors.push(Connector { from, to, options });
            }
        }
    }

    /// A group to which another one forwards.
    fn receiver(&self, random: &mut Random) -> usize {
        let receivers = (0..self.topology.groups()).filter(|&group| self.topology.receives(group));
        random.pick(&receivers.collect::<Vec<_>>())
    }

    /// Places a queue's clients, and returns the first group with a resident consumer.
    fn add_queue(&mut self, queue: usize, random: &mut Random) -> usize {
        let feed = Feed::Queue(queue);
        let home = self.receiver(random);
        let is_ordered = random.chance(350_000);
        self.rules.ordered_queues.push(is_ordered);
        for group in 0..self.topology.groups() {
            let reaches_home = self.topology.route(group, home).is_some();
            let passes_on = reaches_home && (self.replays() || self.topology.is_upstream(group));
            let has_visitors = (group == home || !is_ordered) && random.chance(600_000);
            let has_resident = group == home
                || (has_visitors && !passes_on)
                || (!is_ordered && random.chance(200_000));
            if has_resident {
                self.add_consumer(group, feed, None, resident(random));
            }
            for _ in 0..u64::from(has_visitors) * random.between((1, 2)) {
                let odd = random.chance(300_000).then(|| random.chance(500_000));
                let attendance = Attendance {
                    stays: false,
                    ..intermittent(random)
                };
                self.add_consumer(group, feed, odd, attendance);
            }
            if reaches_home || has_resident {
                self.places[group].push(Place::Queue(queue));
            }
        }
        home
    }

    fn add_topic(&mut self, random: &mut Random) {
        for durable in 0..random.pick(&[0, 1, 1, 2]) {
            let group = if durable == 0 {
                self.receiver(random)
            } else {
                random.index(self.topology.groups())
            };
            self.durables.push(group);
            self.add_consumer(group, Feed::Durable(durable), None, resident(random));
        }
        for group in 0..self.topology.groups() {
            let is_reached = |&to: &usize| self.topology.route(group, to).is_some();
            if !self.durables.is_empty() && self.durables.iter().all(is_reached) {
                self.places[group].push(Place::Topic);
            }
        }
    }

    fn add_consumer(
        &mut self,
        group: usize,
        feed: Feed,
        odd: Option<bool>,
        attendance: Attendance,
    ) {
        self.consumers.push(ConsumerPlan {
            group,
            feed,
            odd,
            attendance,
        });
    }

    /// A queue that has consumers in several groups, and those groups.
    pub(super) fn shared_queue(&self) -> Option<(Feed, Vec<usize>)> {
        (0..self.rules.ordered_queues.len())
            .map(Feed::Queue)
            .find_map(|feed| {
                let consumers = self.consumers.iter().filter(|one| one.feed == feed);
                let mut groups: Vec<usize> = consumers.map(|one| one.group).collect();
                groups.dedup();
                (groups.len() > 1).then_some((feed, groups))
            })
    }

    /// The bridges that published messages cross, as pairs of sender and receiver.
    pub(super) fn topic_hops(&self) -> Vec<(usize, usize)> {
        let groups = 0..self.groups.len();
        let publishers = groups.filter(|&group| self.places[group].contains(&Place::Topic));
        let ends = publishers.flat_map(|from| self.durables.iter().map(move |&to| (from, to)));
        let routes = ends.filter_map(|(from, to)| self.topology.route(from, to));
        routes.flatten().collect()
    }
}

fn resident(random: &mut Random) -> Attendance {
    if random.chance(500_000) {
        Attendance::STEADY
    } else {
        intermittent(random)
    }
}

fn intermittent(random: &mut Random) -> Attendance {
    Attendance {
        break_ppm: random.pick(&[50_000, 300_000]),
        break_us: (5_000, random.pick(&[200_000, 1_500_000])),
        stays: true,
    }
}

/// An ordinary cluster in a sync mode that loses nothing in a failover.
pub(crate) fn group_plan(group: usize, random: &mut Random) -> Plan {
    let mut plan = Plan::draw(random);
    while plan.may_part() {
        plan = Plan::draw(random);
    }
    // With all faults in every group, bridges would rarely be up.
    match random.below(5) {
        0 => plan.faults.clear(),
        1 | 2 => plan.faults = FAILOVERS.to_vec(),
        3 => plan.faults.extend(FAILOVERS),
        _ => {}
    }
    plan.fault_every_us.1 *= random.pick(&[1, 3]);
    plan.broker.identity = Some(Identity {
        name: name(group),
        seed: u128::from(random.number()) << 64,
        connectors: vec![("openwire", format!("tcp://{}:61616", name(group)))],
    });
    plan
}

/// A group's broker name.
pub(crate) fn name(group: usize) -> String {
    ["A", "B", "C"][group].to_owned()
}

/// How clients behave. The group hires none by itself, and no message expires.
fn clients(random: &mut Random) -> ClientPlan {
    ClientPlan {
        queues: 0,
        durables: 0,
        producers: 0,
        messages_max: random.pick(&[150, 400, 800]),
        mortal_ppm: 0,
        ..crate::plan::clients(random)
    }
}

/// No message becomes a dead letter. The first queue holds `capacity` messages, unless that is 0.
fn policies(replays: bool, capacity: u64, random: &mut Random) -> Policies {
    let rule = |kind, pattern, settings| Rule {
        kind,
        pattern: Pattern::parse(pattern).expect("the pattern is valid"),
        settings,
    };
    let all = Settings {
        redeliveries_max: Some(u32::MAX),
        forget_after_ms: Some(random.pick(&[200, 600_000])),
        replay_when_no_consumers: Some(replays),
        ..Settings::default()
    };
    let small = Settings {
        queue_messages_max: Some(capacity),
        ..Settings::default()
    };
    Policies::new(vec![
        rule(DestinationKind::Topic, ">", all.clone()),
        rule(DestinationKind::Queue, ">", all),
        rule(DestinationKind::Queue, "q0", small),
    ])
}
