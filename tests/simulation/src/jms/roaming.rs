//! A Java client whose `failover:` URL lists several groups of a network. It acknowledges on one
//! broker what it received from another.

use std::collections::BTreeSet;

use super::application::Application;
use super::profile::Profile;
use crate::checkers::ledger::Feed;
use crate::world::{Phase, World};

/// The turns in a million after which the client chooses a group again.
const MOVE_PPM: u32 = 20_000;

#[derive(Debug)]
pub(crate) struct RoamingClient {
    application: Application,
    groups: Vec<usize>,
    /// The group of its next turn.
    pub(crate) group: usize,
    committed: BTreeSet<(Feed, usize)>,
}

impl RoamingClient {
    /// `groups` must not be empty.
    pub(crate) fn new(feed: Feed, groups: Vec<usize>, world: &mut World) -> Self {
        // A network's checker follows no dead letters.
        let profile = Profile {
            reject_ppm: 0,
            ..Profile::erratic(feed, &mut world.random)
        };
        Self {
            application: Application::receiving(&[feed], profile, world),
            group: groups[0],
            groups,
            committed: BTreeSet::new(),
        }
    }

    pub(crate) fn wake_us(&self) -> u64 {
        self.application.wake_us
    }

    /// Takes one step in the world of `self.group`. The client leaves for good when the faults stop.
    pub(crate) fn turn(&mut self, world: &mut World) {
        if world.phase != Phase::Faulty {
            self.application.leave(world);
            self.application.wake_us = u64::MAX;
            world.figures.jms += self.application.figures();
        } else if world.random.chance(MOVE_PPM) {
            self.application.leave(world);
            self.group = world.random.pick(&self.groups);
        } else {
            self.application.turn(world, &mut self.committed);
        }
    }
}
