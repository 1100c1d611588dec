//! Creates the destinations that the configuration names. `create_destinations` and permissions restrict
//! only clients, so they do not apply here.

use crate::api::address::Address;
use crate::api::admin::Destination;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::state::transaction::Target;

impl Broker {
    /// Finds or creates a destination that a policy names.
    pub(in crate::broker) fn configured_target(
        &mut self,
        address: Address<'_>,
    ) -> Result<Target, Refusal> {
        if self.named_target(address.kind, address.name).is_some() {
            return self.target(address);
        }
        self.ensure(&Destination {
            kind: address.kind,
            name: address.name.to_owned(),
        })
    }

    /// Creates the missing destinations with `create_at_startup`. One that a limit or the keyspace format
    /// does not allow is left to its first client, which gets the refusal.
    pub(in crate::broker) fn create_startup_destinations(&mut self) {
        for (kind, name) in self.limits.policies.startup_destinations() {
            drop(self.configured_target(Address { kind, name: &name }));
        }
        self.evict_destinations();
    }
}
