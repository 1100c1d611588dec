//! Faults in what a cluster depends on: DNS, a ZooKeeper ensemble, and the bandwidth between nodes.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use rand::distr::{Alphanumeric, SampleString};
use replicamq_harness::cluster::{local_status, locked};
use replicamq_harness::dns::NameServer;
use replicamq_harness::load::connect;
use replicamq_harness::network::{Host, Network, reset_from};
use replicamq_harness::wait;
use replicamq_harness::zookeeper::ZooKeeper;

use crate::kinds::Kind;
use crate::world::{BALLAST, BROKERS, Roles, World};

/// Longer than a node waits for a connection to another node or to ZooKeeper.
const SLOW_LOOKUP: Duration = Duration::from_secs(3);

/// Incompressible messages that take about 8 s over the slow link.
const SNAPSHOT_MESSAGES: u64 = 10;
const SNAPSHOT_MESSAGE_BYTES: usize = 1 << 20;

/// In a long run, the snapshot also holds what earlier rounds left in the store.
const SNAPSHOT_WITHIN: Duration = Duration::from_mins(3);

/// The name server and the ZooKeeper ensemble of a cluster.
#[derive(Debug)]
pub(crate) struct Services {
    dns: NameServer,
    pub(crate) ensemble: Vec<Arc<Mutex<ZooKeeper>>>,
    /// The server that was the leader when the current fault began.
    leader: usize,
}

impl Services {
    pub(crate) fn start(network: &Network) -> Self {
        let ensemble = ZooKeeper::start_ensemble_in(network).expect("the ensemble starts");
        Self {
            dns: NameServer::start().expect("the name server starts"),
            ensemble: ensemble.into_iter().map(Mutex::new).map(Arc::new).collect(),
            leader: 0,
        }
    }

    /// Waits until the ensemble can survive the loss of its leader, and returns that server.
    fn find_leader(&mut self) -> MutexGuard<'_, ZooKeeper> {
        self.leader = wait::until("ZooKeeper has a leader and two followers", || {
            let mut servers = self.ensemble.iter();
            let followers = servers
                .clone()
                .filter(|it| locked(it).is_in_mode("follower"));
            let is_complete = followers.count() == 2;
            servers.position(|it| is_complete && locked(it).is_in_mode("leader"))
        });
        self.former_leader()
    }

    fn former_leader(&self) -> MutexGuard<'_, ZooKeeper> {
        locked(&self.ensemble[self.leader])
    }
}

impl World {
    fn services(&mut self) -> &mut Services {
        self.services.as_mut().expect("the fault has its setup")
    }

    pub(crate) fn hurt_services(&mut self, kind: Kind, roles: Roles) {
        match kind {
            Kind::SlowDnsAndKillMaster => {
                self.services().dns.set_latency(Some(SLOW_LOOKUP));
                self.cluster.nodes[roles.master].kill();
            }
            Kind::DeadDnsAndKillMaster => {
                self.services().dns.set_latency(None);
                self.reconnect_to_zookeeper();
                self.cluster.nodes[roles.master].kill();
            }
            Kind::SlowSnapshot => self.resynchronize_slowly(roles.victim),
            Kind::KillZooKeeperLeaderAndMaster => {
                self.services().find_leader().stop();
                self.cluster.nodes[roles.master].kill();
            }
            Kind::PauseZooKeeperLeaderAndMaster => {
                self.services().find_leader().pause().expect("it runs");
                self.cluster.nodes[roles.master].signal("STOP");
            }
            other => unreachable!("{other:?} needs no services"),
        }
    }

    pub(crate) fn heal_services(&mut self, kind: Kind, roles: Roles) {
        match kind {
            Kind::SlowDnsAndKillMaster => {
                // A node must also be able to start with slow DNS.
                self.cluster.nodes[roles.master].start(&[]);
                self.cluster.nodes[roles.master].says("DNS lookup of zookeeper.test is slow");
                self.cluster.complete();
                self.services().dns.set_latency(Some(Duration::ZERO));
            }
            Kind::DeadDnsAndKillMaster => self.services().dns.set_latency(Some(Duration::ZERO)),
            Kind::SlowSnapshot => self.network.unthrottle(Host::Broker(roles.victim)),
            Kind::KillZooKeeperLeaderAndMaster => {
                let started = self.services().former_leader().start_again();
                started.expect("it rejoins its ensemble");
            }
            Kind::PauseZooKeeperLeaderAndMaster => {
                let resumed = self.services().former_leader().resume();
                resumed.expect("it is paused");
                self.cluster.nodes[roles.master].signal("CONT");
            }
            other => unreachable!("{other:?} needs no services"),
        }
    }

    /// Breaks every connection to ZooKeeper, and waits until the nodes have new ones.
    fn reconnect_to_zookeeper(&self) {
        self.network.rule(Host::ZooKeeper, &[reset_from(&BROKERS)]);
        for node in &self.cluster.nodes {
            wait::until("the node has lost ZooKeeper", || {
                (local_status(node.admin)?["zookeeper"] == "disconnected").then_some(())
            });
        }
        self.network.heal();
        for node in &self.cluster.nodes {
            wait::until("the node has found ZooKeeper again", || {
                (local_status(node.admin)?["zookeeper"] == "connected").then_some(())
            });
        }
    }

    /// Empties a replica, and waits until it has a snapshot that came over a slow link.
    fn resynchronize_slowly(&mut self, index: usize) {
        let mut client = connect(&self.cluster.addresses());
        for _ in 0..SNAPSHOT_MESSAGES {
            let body = Alphanumeric.sample_string(&mut rand::rng(), SNAPSHOT_MESSAGE_BYTES);
            client.send(BALLAST, &body).expect("the cluster serves");
        }
        self.ballast += SNAPSHOT_MESSAGES;
        self.wipe(index);
        let throttled = self.network.throttle(Host::Broker(index));
        throttled.expect("the kernel was asked before");
        let node = &mut self.cluster.nodes[index];
        node.start(&[]);
        let installed = || node.log().contains("snapshot installed").then_some(());
        let installed = wait::within(SNAPSHOT_WITHIN, installed);
        assert!(installed.is_some(), "no snapshot in {SNAPSHOT_WITHIN:?}");
    }
}
