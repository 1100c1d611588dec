//! Replaces the policies and permission rules of a running node.

use replicamq_core::quota::Quotas;
use replicamq_core::{Permissions, Policies};

use super::{Deferred, Node, Service};
use crate::event::{Effect, Now};

impl Node {
    /// The quotas of this and every later mastership.
    pub fn quotas(&self) -> &Quotas {
        &self.config.limits.quotas
    }

    /// An open broker gets them with the next [`Self::reconfigure`].
    pub fn set_quotas(&mut self, quotas: Quotas) {
        self.config.limits.quotas = quotas;
    }

    /// Applies to the open broker, as soon as the lease is held, and to every later mastership.
    /// Subscriptions and producers that lose their right are closed.
    pub fn reconfigure(
        &mut self,
        policies: Policies,
        permissions: Permissions,
        now: Now,
        effects: &mut Vec<Effect>,
    ) {
        self.config.limits.policies = policies;
        self.config.limits.permissions = permissions;
        self.defer_reconfiguration();
        self.catch_up(now);
        self.pass_on(effects);
    }

    fn defer_reconfiguration(&mut self) {
        if let Service::Open(open) = &mut self.service {
            open.deferred.push_front(Deferred::Reconfigure);
        }
    }
}
