//! A seed's plan for two sites: their shapes, the link, the faults and the operator's requests.

use replicamq_quorum::Sequence;
use replicamq_site::{Config, Limits, Request, Role};

use super::NAMES;
use super::faults::SiteFault;
use super::history::History;
use super::host::Host;
use crate::bridges::plan::group_plan;
use crate::plan::{Delay, Fault, Plan, delay};
use crate::random::Random;
use crate::world::{FAULTS_FROM_US, World};

pub(super) const SWITCHOVER: Request = Request::Switchover { generation: None };

#[derive(Debug)]
pub(super) struct SitesPlan {
    sites: [Plan; 2],
    limits: Limits,
    waits_for_peer: bool,
    /// The primary site runs as an ordinary broker until `attach_us`.
    pub(super) starts_unpaired: bool,
    /// When the sites can first reach each other.
    pub(super) attach_us: u64,
    pub(super) healed_us: u64,
    /// When the faults stop, the link stays down until the primary site has drained its queues.
    pub(super) stays_partitioned: bool,
    /// One way between the sites.
    pub(super) wire: Delay,
    pub(super) faults: Vec<SiteFault>,
    pub(super) fault_every_us: (u64, u64),
    /// The steps in a million that meet a fault.
    pub(super) interrupt_ppm: u32,
    /// The operator picks from these, whatever the state of the sites.
    pub(super) requests: Vec<Request>,
    pub(super) request_every_us: (u64, u64),
}

impl SitesPlan {
    pub(super) fn draw(random: &mut Random) -> Self {
        let mut sites = [0, 1].map(|site| group_plan(site, random));
        sites[0].clients.messages_max = random.pick(&[150, 400, 800]);
        sites[1].clients = sites[0].clients.clone();
        sites[1].broker.policies = sites[0].broker.policies.clone();
        for site in &mut sites {
            site.replicas = random.pick(&[1, 3, 3]);
            site.fault_every_us.1 *= 4;
            if random.chance(80_000) {
                site.resizes = true;
                site.faults.retain(|fault| *fault != Fault::Replace);
            }
            if random.chance(500_000) {
                // A short outage then needs a new snapshot.
                (site.retention_bytes, site.flush_every_us) = (0, (50_000, 200_000));
            }
        }
        let mut requests = vec![SWITCHOVER; random.pick(&[0, 4, 8])];
        requests.extend([
            Request::Undo,
            Request::Rejoin { discard: false },
            Request::Detach,
        ]);
        requests.extend(vec![Request::Promote; random.pick(&[0, 0, 2])]);
        let mut faults = vec![
            SiteFault::Partition,
            SiteFault::Reset,
            SiteFault::Stall,
            SiteFault::Shortage,
            SiteFault::Outage,
        ];
        faults.retain(|_| random.chance(600_000));
        faults.extend(random.chance(300_000).then_some(SiteFault::Rollback));
        let attach_us = random.pick(&[0, 2_000_000, 4_000_000]);
        let one_way_us = random.pick(&[(200, 2_000), (5_000, 10_000), (38_000, 42_000)]);
        Self {
            sites,
            limits: limits(random),
            waits_for_peer: random.chance(300_000),
            starts_unpaired: attach_us > 0 && random.chance(400_000),
            attach_us,
            healed_us: attach_us + random.between((8_000_000, 20_000_000)),
            stays_partitioned: random.chance(250_000),
            wire: delay(random, one_way_us),
            faults,
            fault_every_us: (500_000, random.pick(&[3_000_000, 8_000_000])),
            interrupt_ppm: random.pick(&[50_000, 200_000, 400_000]),
            requests,
            request_every_us: (50_000, random.pick(&[1_000_000, 3_000_000])),
        }
    }

    /// A site with empty disks, whose nodes are about to start.
    pub(super) fn world(&self, site: usize, now_us: u64, random: &mut Random) -> World {
        let mut plan = self.sites[site].clone();
        plan.faults_us = self
            .healed_us
            .saturating_sub(now_us + FAULTS_FROM_US)
            .max(1);
        // Producers spread their messages over the time from 0, and must keep the rate of the first site.
        plan.clients.messages_max = plan.clients.messages_max * plan.faults_us / self.healed_us;
        let mut world = World::starting_at(now_us, plan, Random::new(random.number()), false);
        world.checkers.site = Some(History::of(&[]));
        world.site = Some(Host {
            config: Config {
                name: NAMES[site].to_owned(),
                initial_role: [Role::Primary, Role::Standby][site],
                limits: self.limits,
            },
            waits_for_peer: self.waits_for_peer,
            is_configured: true,
            outputs: Vec::new(),
            reported: Sequence(0),
        });
        world
    }
}

/// Mostly small, so that every bound is reached.
fn limits(random: &mut Random) -> Limits {
    if random.chance(150_000) {
        return Limits::default();
    }
    Limits {
        window_bytes: random.pick(&[4_000, 40_000]),
        message_bytes: random.pick(&[200, 2_000, 20_000]),
        tail_bytes: random.pick(&[300, 3_000, 30_000]),
        page_bytes: random.pick(&[300, 3_000]),
        page_pairs: random.pick(&[2, 10, 50]),
        gather_ms: random.pick(&[0, 20, 20]),
        ..Limits::default()
    }
}
