//! A cluster whose queues have ordered groups and redelivery delays, and whose consumers also use XA.

use replicamq_core::{GroupDispatch, Settings};

use crate::checkers::groups::GroupOrder;
use crate::plan::{ClientPlan, Fault, Plan, policies};
use crate::random::Random;
use crate::world::World;

/// The part of a [`ClientPlan`] that only runs with ordered groups have.
#[derive(Debug, Clone, Copy)]
pub struct GroupPlan {
    /// The number of groups in each queue.
    pub count: usize,
    /// Messages without a group, in a million.
    pub ungrouped_ppm: u32,
    /// Rounds in which a consumer acknowledges in XA branches, in a million.
    pub branch_ppm: u32,
    /// A prepared branch with a message of this group stays undecided until all other messages are finished.
    pub blocked: Option<usize>,
}

impl GroupPlan {
    pub(crate) fn draw_group(self, random: &mut Random) -> Option<usize> {
        (!random.chance(self.ungrouped_ppm)).then(|| random.index(self.count))
    }
}

pub(crate) fn world(seed: u64, text: bool) -> World {
    let mut random = Random::new(seed);
    let mut plan = Plan::draw(&mut random);
    plan.faults_us = random.between((3_000_000, 6_000_000));
    // A delay is measured by the calendar, so a jump may shorten it.
    plan.faults
        .retain(|fault| ![Fault::ClockJump, Fault::KillMaster].contains(fault));
    plan.faults.push(Fault::KillMaster);
    plan.clients = ClientPlan {
        queues: random.pick(&[1, 1, 2]),
        durables: 0,
        consumers_max: random.pick(&[1, 3, 5]),
        messages_max: random.pick(&[100, 300]),
        reject_ppm: random.pick(&[30_000, 200_000]),
        groups: Some(GroupPlan {
            count: random.pick(&[2, 5, 40]),
            ungrouped_ppm: random.pick(&[0, 200_000]),
            branch_ppm: random.pick(&[0, 50_000, 300_000]),
            blocked: random.chance(500_000).then_some(0),
        }),
        ..plan.clients
    };
    let delay_ms = random.pick(&[20, 400, 1_500]);
    plan.broker.failed_max = random.pick(&[2, plan.broker.failed_max]);
    plan.broker.policies = policies(&Settings {
        group_dispatch: Some(GroupDispatch::Ordered),
        redeliveries_max: Some(random.pick(&[1, 6])),
        redelivery_delay_ms: Some(delay_ms),
        redelivery_backoff_percent: Some(150),
        redelivery_delay_max_ms: Some(2 * delay_ms),
        ..Settings::default()
    });
    let mut world = World::with_plan(plan, random, text);
    world.checkers.groups = Some(GroupOrder::new(delay_ms));
    world
}
