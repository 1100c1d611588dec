//! The links between the masters of two sites. Messages arrive in order, and each end notices a failure by itself.

use std::collections::VecDeque;

use replicamq_node::{Event, SiteEffect, SiteEvent};

use super::{Sites, Task};

/// How long an end takes to notice that nothing arrives.
const TIMEOUT_US: (u64, u64) = (300_000, 5_000_000);
const RESET_US: (u64, u64) = (100, 50_000);
const DIAL_US: (u64, u64) = (20_000, 300_000);
/// How often an end checks whether its paused process has resumed.
const PAUSE_US: u64 = 5_000;

#[derive(Debug)]
struct End {
    node: usize,
    life: u64,
    /// The node has received `LinkUp`, so its messages use this link.
    is_up: bool,
    /// Each event with its earliest time of arrival.
    inbox: VecDeque<(u64, SiteEvent)>,
    stalled_until_us: u64,
}

#[derive(Debug)]
pub(super) struct Links {
    /// The ends of each link, by site. A deposed master can still hold one end of an old link.
    list: Vec<[Option<End>; 2]>,
    dial_us: u64,
    partitioned_until_us: u64,
}

impl Links {
    pub(super) fn new(dial_us: u64) -> Self {
        Self {
            list: Vec::new(),
            dial_us,
            partitioned_until_us: 0,
        }
    }

    pub(super) fn next(&self) -> (u64, Task) {
        let mut next = (self.dial_us, Task::Dial);
        for (link, ends) in self.list.iter().enumerate() {
            for (site, end) in ends.iter().enumerate() {
                if let Some(end) = end
                    && let Some((at_us, _)) = end.inbox.front()
                {
                    next = next.min((
                        end.stalled_until_us.max(*at_us),
                        Task::Receive { link, site },
                    ));
                }
            }
        }
        next
    }

    fn find(&self, site: usize, matches: impl Fn(&End) -> bool) -> Option<usize> {
        self.list
            .iter()
            .position(|ends| ends[site].as_ref().is_some_and(&matches))
    }

    /// Delays everything that is sent to a site.
    pub(super) fn stall(&mut self, site: usize, until_us: u64) {
        for end in self.list.iter_mut().filter_map(|ends| ends[site].as_mut()) {
            end.stalled_until_us = until_us;
        }
    }
}

impl Sites {
    /// Connects a master of each site, unless both have a link.
    pub(super) fn dial(&mut self) {
        self.links.dial_us = self.now_us + self.random.between(DIAL_US);
        self.configure_primary();
        for site in 0..2 {
            while let Some(link) = self.links.find(site, |end| {
                self.worlds[site].life(end.node) != Some(end.life)
            }) {
                self.close(link, site);
            }
        }
        self.links
            .list
            .retain(|ends| ends.iter().any(Option::is_some));
        if self.is_healed() && self.plan.stays_partitioned {
            return self.partition(0);
        }
        if !self.is_healed() && self.now_us < self.links.partitioned_until_us {
            return;
        }
        let [Some(first), Some(second)] = [0, 1].map(|site| self.new_end(site)) else {
            return;
        };
        let ends = [first, second];
        if (0..2).any(|site| {
            self.links
                .find(site, |end| end.life == ends[site].life)
                .is_none()
        }) {
            self.links.list.push(ends.map(Some));
        }
    }

    fn new_end(&mut self, site: usize) -> Option<End> {
        let world = &self.worlds[site];
        let accepts = |&node: &usize| {
            let machine = &world.nodes[node];
            let wants_link = machine
                .process
                .as_ref()
                .is_some_and(|process| process.node.wants_site_link());
            wants_link && !machine.paused() && world.is_reachable(node)
        };
        let masters: Vec<usize> = (0..world.nodes.len()).filter(accepts).collect();
        let node = (!masters.is_empty()).then(|| self.random.pick(&masters))?;
        let at_us = self.now_us + self.plan.wire.draw(&mut self.random);
        Some(End {
            node,
            life: world.life(node)?,
            is_up: false,
            inbox: VecDeque::from([(at_us, SiteEvent::LinkUp)]),
            stalled_until_us: 0,
        })
    }

    pub(super) fn receive(&mut self, link: usize, site: usize) {
        let end = self.links.list[link][site]
            .as_mut()
            .expect("an open end is due");
        let (node, life, was_up) = (end.node, end.life, end.is_up);
        let machine = &self.worlds[site].nodes[node];
        let Some(process) = machine
            .process
            .as_ref()
            .filter(|process| process.life == life)
        else {
            return self.close(link, site);
        };
        if machine.paused() {
            end.stalled_until_us = self.now_us + PAUSE_US;
            return;
        }
        let (_, event) = end.inbox.pop_front().expect("an event is due");
        if !was_up {
            if event != SiteEvent::LinkUp || !process.node.wants_site_link() {
                return self.close(link, site);
            }
            self.link_effect(site, node, SiteEffect::DropLink);
            self.links.list[link][site]
                .as_mut()
                .expect("only an older link was dropped")
                .is_up = true;
        } else if event == SiteEvent::LinkDown {
            self.close(link, site);
        } else {
            self.invariants.must_wait[site] = false;
        }
        self.enter(site).deliver_to_node(node, Event::Site(event));
    }

    pub(super) fn link_effect(&mut self, site: usize, node: usize, effect: SiteEffect) {
        let Some(link) = self.links.find(site, |end| end.node == node && end.is_up) else {
            return;
        };
        if effect == SiteEffect::DropLink {
            self.close(link, site);
        } else if let (SiteEffect::Send(message), Some(end)) =
            (effect, &mut self.links.list[link][1 - site])
        {
            let at_us = self.now_us + self.plan.wire.draw(&mut self.random);
            end.inbox.push_back((at_us, SiteEvent::Received(message)));
        }
    }

    fn close(&mut self, link: usize, site: usize) {
        self.links.list[link][site] = None;
        self.cut(link, 1 - site);
    }

    /// An end may lose the last of the messages in flight, and then gets a reset or a timeout.
    fn cut(&mut self, link: usize, site: usize) {
        let is_intact = |end: &&mut End| {
            end.inbox
                .iter()
                .all(|(_, event)| *event != SiteEvent::LinkDown)
        };
        if let Some(end) = self.links.list[link][site].as_mut().filter(is_intact) {
            end.inbox.truncate(self.random.index(end.inbox.len() + 1));
            let delay_us = self.random.pick(&[RESET_US, RESET_US, TIMEOUT_US]);
            end.inbox.push_back((
                self.now_us + self.random.between(delay_us),
                SiteEvent::LinkDown,
            ));
        }
    }

    /// Breaks every link, and prevents new ones for a time.
    pub(super) fn partition(&mut self, lasts_us: u64) {
        self.links.partitioned_until_us = self.now_us + lasts_us;
        for link in 0..self.links.list.len() {
            self.cut(link, 0);
            self.cut(link, 1);
        }
    }

    pub(super) fn close_links(&mut self, site: usize) {
        for link in 0..self.links.list.len() {
            self.close(link, site);
        }
    }
}
