//! Faults of the links between groups. Each group also has the faults of a single cluster.

use crate::bridges::Network;
use crate::bridges::endpoint::Host;

/// A fault injected into a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkFault {
    /// Each direction ends at a random byte, and both ends get a reset.
    Reset,
    /// Only one end gets a reset. The other hears nothing more.
    HalfOpen,
    /// Neither end hears anything more.
    Blackhole,
    /// The bytes of one direction or of both are held up, and then arrive.
    Stall,
    /// A master's bytes are held up. It is frozen, and they arrive after its successor's.
    LateMaster,
    /// The bytes to a master are held up, so that it misses confirmations, and it is killed.
    DeafMaster,
}

/// All of them.
pub const LINK_FAULTS: [LinkFault; 6] = [
    LinkFault::Reset,
    LinkFault::HalfOpen,
    LinkFault::Blackhole,
    LinkFault::Stall,
    LinkFault::LateMaster,
    LinkFault::DeafMaster,
];

/// Longer than an election, and often than the bridge's inactivity timeout.
const LONG_US: (u64, u64) = (1_000_000, 4_000_000);

/// The second half of a fault, which follows when bytes have piled up.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sequel {
    fault: LinkFault,
    /// The number of the link.
    link: u64,
    side: usize,
    host: Host,
}

impl Network {
    /// Cuts a new store's first master from its replicas before it can commit a broker id. It serves
    /// until its lease ends, and its successor draws another id.
    pub(super) fn isolate_first_master(&mut self, group: usize) {
        let world = &mut self.groups[group];
        if self.plan.false_start != Some(group) {
            return;
        }
        let Some(master) = world.master() else {
            return;
        };
        self.plan.false_start = None;
        let lasts_us = self.random.between(LONG_US);
        for replica in (0..world.nodes.len()).filter(|&node| node != master) {
            world.cut(master, replica, lasts_us);
            world.cut(replica, master, lasts_us);
        }
    }

    /// Starts a fault or completes one, and schedules the next.
    pub(super) fn link_fault(&mut self) {
        self.fault_us = self.now_us + self.random.between(self.plan.fault_every_us);
        if let Some(sequel) = self.sequel.take() {
            self.complete(sequel);
            return;
        }
        let is_whole = |&link: &usize| self.links[link].ends.iter().all(Option::is_some);
        let links: Vec<usize> = (0..self.links.len()).filter(is_whole).collect();
        if links.is_empty() || self.plan.faults.is_empty() {
            return;
        }
        let fault = self.random.pick(&self.plan.faults);
        let (link, side) = (self.random.pick(&links), self.random.index(2));
        let number = self.links[link].number;
        self.note(|| format!("fault {fault:?} of link {number} at end {side}"));
        self.figures.link_faults[fault as usize] += 1;
        let pile_up_us = self.now_us + self.random.between((1_000, 150_000));
        let long_us = self.now_us + self.random.between(LONG_US);
        let [Some(first), Some(second)] = &mut self.links[link].ends else {
            unreachable!("both ends are open");
        };
        let (own, other) = if side == 0 {
            (first, second)
        } else {
            (second, first)
        };
        match fault {
            LinkFault::Reset | LinkFault::HalfOpen | LinkFault::Blackhole => {
                own.socket.stall(pile_up_us);
            }
            LinkFault::Stall => {
                let until_us = self.random.between((self.now_us, long_us));
                own.socket.stall(until_us);
                if self.random.chance(500_000) {
                    other.socket.stall(until_us);
                }
                return;
            }
            LinkFault::LateMaster => other.socket.stall(long_us),
            LinkFault::DeafMaster => own.socket.stall(long_us),
        }
        self.fault_us = pile_up_us;
        self.sequel = Some(Sequel {
            fault,
            link: number,
            side,
            host: self.links[link].hosts[side],
        });
    }

    fn complete(&mut self, sequel: Sequel) {
        let Host { group, node } = sequel.host;
        match sequel.fault {
            LinkFault::LateMaster => {
                let lasts_us = self.random.between(LONG_US);
                self.enter(group).pause(node, lasts_us);
            }
            LinkFault::DeafMaster => {
                self.enter(group).crash(node, false);
            }
            LinkFault::Reset | LinkFault::HalfOpen | LinkFault::Blackhole => self.cut(sequel),
            LinkFault::Stall => {}
        }
    }

    fn cut(&mut self, sequel: Sequel) {
        let mut links = self.links.iter_mut();
        let Some(link) = links.find(|link| link.number == sequel.link) else {
            return;
        };
        for (side, end) in link.ends.iter_mut().enumerate() {
            let Some(end) = end else { continue };
            let is_reset = sequel.fault == LinkFault::Reset
                || (sequel.fault == LinkFault::HalfOpen && side == sequel.side);
            let at_us = self.now_us + self.random.between((30, 50_000));
            end.socket.cut(is_reset.then_some(at_us), &mut self.random);
            end.wake_us = end.wake_us.min(at_us);
        }
    }
}
