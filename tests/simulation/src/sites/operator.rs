//! An operator who sends arbitrary requests while faults occur, and resolves the problems that the sites report.

use replicamq_node::{Event, SiteEvent};
use replicamq_site::{Phase, Request, Role, Status};

use super::plan::SWITCHOVER;
use super::{NAMES, Sites};

/// The time between two decisions after the faults have stopped.
const RECOVERY_EVERY_US: u64 = 700_000;

#[derive(Debug)]
pub(super) struct Operator {
    pub(super) due_us: u64,
    /// The generation in which the sites first converged after the faults.
    converged_generation: Option<u64>,
}

impl Operator {
    pub(super) fn new(due_us: u64) -> Self {
        Self {
            due_us,
            converged_generation: None,
        }
    }
}

impl Sites {
    pub(super) fn operate(&mut self) {
        let site = self.random.index(2);
        let remedy = [site, 1 - site]
            .into_iter()
            .find_map(|site| Some((site, self.remedy(site)?)));
        if self.is_healed() {
            self.operator.due_us = self.now_us + RECOVERY_EVERY_US;
            let generation = self.operator.converged_generation;
            let switchover = generation.map(|_| (site, Request::Switchover { generation }));
            if let Some((site, request)) = remedy.or(switchover) {
                self.request(site, request);
            }
            return;
        }
        self.operator.due_us = self.now_us + self.random.between(self.plan.request_every_us);
        let arbitrary = (site, self.random.pick(&self.plan.requests));
        let (site, request) = remedy
            .filter(|_| self.random.chance(700_000))
            .unwrap_or(arbitrary);
        self.request(site, request);
    }

    pub(super) fn request(&mut self, site: usize, request: Request) {
        let Some(master) = self.enter(site).master() else {
            return;
        };
        self.note(|| format!("request {request:?} at site {}", NAMES[site]));
        self.invariants.requested(site, request);
        let world = self.enter(site);
        let token = world.name();
        world.deliver_to_node(master, Event::Site(SiteEvent::Request { token, request }));
    }

    /// Converged sites must complete one more switchover, if the run has any.
    pub(super) fn has_switched_over(&mut self, primary: usize) -> bool {
        let generation = self.history(primary).last().record.generation;
        !self.plan.requests.contains(&SWITCHOVER)
            || *self.operator.converged_generation.get_or_insert(generation) < generation
    }

    /// The runbook. Without a forced promotion or a rollback, linked sites must recover unaided.
    fn remedy(&mut self, site: usize) -> Option<Request> {
        let status = self.status(site)?;
        if status.phase == Phase::WaitingForPeer && !status.is_linked {
            return Some(Request::Resume);
        }
        let has_problem =
            status.problem.is_some() && self.now_us > self.shortage_until_us + RECOVERY_EVERY_US;
        if !has_problem || !status.is_linked || !self.invariants.may_diverge() {
            return None;
        }
        match (status.role, status.peer_role) {
            (Role::Primary, Role::Primary) => Some(Request::Rejoin { discard: true }),
            (Role::Primary, _) => None,
            (Role::Standby, Role::Primary) => {
                self.figures.blocked += 1;
                let rejoin = self.rejoin(&status);
                Some(self.random.pick(&[Request::Promote, rejoin]))
            }
            (_, Role::Primary) => Some(self.rejoin(&status)),
            _ => Some(Request::Promote),
        }
    }

    fn rejoin(&mut self, status: &Status) -> Request {
        // Without an export, the site must refuse this.
        if status.is_exported || self.random.chance(200_000) {
            return Request::Rejoin { discard: false };
        }
        let generation = Some(status.generation);
        self.random.pick(&[
            Request::Exported { generation },
            Request::Rejoin { discard: true },
        ])
    }
}
