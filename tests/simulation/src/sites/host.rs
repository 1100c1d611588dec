//! A cluster's part in a run with two sites. In other runs, these calls do nothing.

use replicamq_node::SiteEffect;
use replicamq_quorum::{Entry, Epoch, Role, Sequence};

use super::history::operations;
use super::steps::Step;
use crate::world::World;

#[derive(Debug)]
pub(crate) struct Host {
    pub(super) config: replicamq_site::Config,
    pub(super) waits_for_peer: bool,
    /// False while the cluster runs as an ordinary broker.
    pub(super) is_configured: bool,
    /// Each with its node, until [`super::Sites`] handles it.
    pub(super) outputs: Vec<(usize, Output)>,
    /// The last entry that was reported as committed.
    pub(super) reported: Sequence,
}

#[derive(Debug)]
pub(super) enum Output {
    Effect(SiteEffect),
    Proposed(Step),
    Committed(Sequence),
    Opened(Opening),
}

/// A master opens its client ports.
#[derive(Debug, Clone, Copy)]
pub(super) struct Opening {
    pub(super) generation: u64,
    pub(super) log_epoch: Epoch,
    pub(super) broker_epoch: u64,
}

impl World {
    pub(crate) fn configure_site(&mut self, node: usize) {
        if let Some(host) = self.site.as_ref().filter(|host| host.is_configured) {
            let process = self.nodes[node].process_mut();
            process
                .node
                .configure_site(host.config.clone(), self.random.number());
            process.node.set_wait_for_peer(Some(host.waits_for_peer));
        }
    }

    pub(crate) fn site_effect(&mut self, node: usize, effect: SiteEffect) {
        if let Some(host) = &mut self.site {
            host.outputs.push((node, Output::Effect(effect)));
        }
    }

    pub(crate) fn site_appends(&mut self, node: usize, entries: &[Entry]) {
        let Some(host) = &mut self.site else {
            return;
        };
        if !matches!(
            self.nodes[node].process_mut().quorum().role(),
            Role::Master { .. }
        ) {
            return;
        }
        let committed = self.checkers.site_history().last();
        for entry in entries {
            let step = Step::between(
                committed,
                &committed.clone().with_records(&operations(entry)),
            );
            host.outputs
                .extend(step.map(|step| (node, Output::Proposed(step))));
        }
    }

    pub(crate) fn site_commits(&mut self, node: usize) {
        while let Some(host) = &mut self.site
            && host.reported < self.checkers.site_history().end()
        {
            host.reported = host.reported.next();
            host.outputs.push((node, Output::Committed(host.reported)));
        }
    }

    pub(crate) fn site_serves(&mut self, node: usize, log_epoch: Epoch) {
        let master = &self.nodes[node].process_mut().node;
        if let (Some(host), Some(broker_epoch)) = (&mut self.site, master.broker_epoch()) {
            let record = master.site().and_then(|site| site.record());
            let generation = record.map_or(1, |record| record.generation);
            let opening = Opening {
                generation,
                log_epoch,
                broker_epoch,
            };
            host.outputs.push((node, Output::Opened(opening)));
        }
    }
}
