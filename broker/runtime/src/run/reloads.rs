//! The node loop's side of a reload: it takes over policies and permission rules, and advertises their digest.

use tokio::sync::watch;

use super::engine::{Engine, now};
use super::network::Network;
use crate::admin::definitions::Effective;

fn changed<T: Clone>(receiver: &mut watch::Receiver<T>) -> Option<T> {
    let has_changed = receiver.has_changed().unwrap_or(false);
    has_changed.then(|| receiver.borrow_and_update().clone())
}

impl Engine {
    pub(crate) fn apply_reloads(&mut self) {
        if let Some(Effective { config, basis, .. }) = changed(&mut self.reloads.effective) {
            self.clients.rates().set_quotas(&config.quotas);
            self.node.set_quotas(config.quotas.clone());
            let (policies, rules) = (config.policies.clone(), config.permissions.clone());
            self.node
                .reconfigure(policies, rules, now(), &mut self.effects);
            self.node
                .enforce_definitions(basis.fits(), &mut self.effects);
        }
        if let Some(Some(digest)) = changed(&mut self.reloads.digest) {
            if let Network::Cluster(cluster) = &self.network {
                cluster.membership.advertise_access(digest);
            } else if let Some(seat) = &mut self.seat {
                seat.advertise_access(digest);
            }
            self.update_site_profile();
        }
    }
}
