//! The TCP connections between groups, and the connectors that open them.

use bytes::Bytes;

use crate::bridges::Network;
use crate::bridges::endpoint::{Ending, Endpoint, Host};
use crate::bridges::plan::name;
use crate::clients::is_open;

/// The index of the dialing end of a link.
const DIALER: usize = 0;

/// From a node's effects to the session that takes them.
const NOTIFY_US: (u64, u64) = (5, 200);

/// A connection, until both ends have closed it.
#[derive(Debug)]
pub(super) struct Link {
    /// Identifies it in the history.
    pub(super) number: u64,
    connector: usize,
    pub(super) hosts: [Host; 2],
    pub(super) ends: [Option<Endpoint>; 2],
}

impl Network {
    /// Each node with an open port runs the connector, also a replaced master that does not know
    /// of its successor.
    pub(super) fn dial(&mut self, connector: usize) {
        self.redials_us[connector] = self.now_us + self.random.between(self.plan.redial_us);
        let (from, to) = {
            let connector = &self.plan.connectors[connector];
            (connector.from, connector.to)
        };
        for dialer in self.open_hosts(from) {
            let links = self.links.iter().filter(|link| link.connector == connector);
            let mut dialers = links.filter_map(|link| link.ends[DIALER].as_ref());
            if dialers.any(|end| end.node == dialer.node)
                || self.groups[from].nodes[dialer.node].paused()
            {
                continue;
            }
            let acceptors = self.open_hosts(to);
            if !acceptors.is_empty() {
                let acceptor = self.random.pick(&acceptors);
                self.open_link(connector, dialer, acceptor);
            }
        }
    }

    fn open_hosts(&self, group: usize) -> Vec<Host> {
        let world = &self.groups[group];
        let nodes = 0..world.nodes.len();
        let open = nodes.filter(|&node| is_open(&world.nodes[node]) && world.is_reachable(node));
        open.map(|node| Host { group, node }).collect()
    }

    fn open_link(&mut self, connector: usize, dialer: Host, acceptor: Host) {
        let options = self.plan.connectors[connector].options.clone();
        let inactivity_ms = self.plan.inactivity_ms;
        let ends = [(dialer, Some(options)), (acceptor, None)].map(|(host, options)| {
            let world = self.enter(host.group);
            Some(Endpoint::open(world, host, options, inactivity_ms))
        });
        self.figures.links += 1;
        let number = self.figures.links;
        let names = ends.each_ref().map(|end| end.as_ref().map(describe));
        self.note(|| format!("link {number} opens: {names:?}"));
        self.links.push(Link {
            number,
            connector,
            hosts: [dialer, acceptor],
            ends,
        });
    }

    /// Wakes the endpoints for which the current group has news.
    pub(super) fn notify_endpoints(&mut self) {
        let group = self.current;
        while let Some(connection) = self.groups[group].gateway.notified.pop() {
            let mut ends = self
                .links
                .iter_mut()
                .flat_map(|link| &mut link.ends)
                .flatten();
            if let Some(end) = ends.find(|end| (end.group, end.connection) == (group, connection)) {
                let at_us = self.now_us + self.random.between(NOTIFY_US);
                end.wake_us = end.wake_us.min(at_us);
            }
        }
    }

    pub(super) fn run_endpoint(&mut self, link: usize, side: usize) {
        let mut end = self.links[link].ends[side].take().expect("it was due");
        let mut sent = Vec::new();
        let mut hosts = self.links[link].hosts.iter();
        let is_reachable = hosts.all(|host| self.groups[host.group].is_reachable(host.node));
        let world = self.enter(end.group);
        let outcome = end.turn(world, is_reachable, &mut sent);
        let is_powerless = world.nodes[end.node].powerless;
        for bytes in sent {
            self.transmit(link, 1 - side, bytes);
        }
        let Err(ending) = outcome else {
            self.links[link].ends[side] = Some(end);
            return;
        };
        let number = self.links[link].number;
        self.note(|| format!("link {number} ends at {}: {ending:?}", describe(&end)));
        self.check_ending(&ending);
        let group = end.group;
        end.close(self.enter(group));
        let at_us = self.now_us + self.plan.wire.draw(&mut self.random);
        let Some(other) = &mut self.links[link].ends[1 - side] else {
            self.links.remove(link);
            return;
        };
        if is_powerless {
            other.socket.cut(None, &mut self.random);
        } else if self.random.chance(500_000) {
            // Closing a socket with unread input resets the connection.
            other.socket.cut(Some(at_us), &mut self.random);
        } else {
            other.socket.close(at_us);
        }
        other.wake_us = other.wake_us.min(at_us);
    }

    /// Between two ReplicaMQ brokers, only a timeout may make a session fail.
    fn check_ending(&mut self, ending: &Ending) {
        if let Ending::Closed(Some(fault)) = ending
            && !EXPECTED_FAULTS.iter().any(|part| fault.contains(part))
        {
            self.groups[self.current].checkers.fail("session", fault);
        }
    }

    fn transmit(&mut self, link: usize, to: usize, mut bytes: Bytes) {
        let Some(end) = &mut self.links[link].ends[to] else {
            return;
        };
        let mut at_us = self.now_us;
        while !bytes.is_empty() {
            let length = if self.random.chance(self.plan.split_ppm) {
                1 + self.random.index(bytes.len())
            } else {
                bytes.len()
            };
            at_us += self.plan.wire.draw(&mut self.random);
            end.socket.send(at_us, bytes.split_to(length));
            end.wake_us = end.wake_us.min(at_us);
        }
    }
}

/// Parts of the texts of the faults that a slow or broken link explains.
const EXPECTED_FAULTS: [&str; 2] = [" within ", "no data or heartbeat received"];

fn describe(end: &Endpoint) -> String {
    let (group, node) = (name(end.group), end.node + 1);
    format!("{group} n{node} {:?}", end.connection)
}
