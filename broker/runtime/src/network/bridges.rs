//! The established bridges of one connector: at most one for each route, and one for each remote broker.

use std::collections::BTreeMap;

use replicamq_core::network::RemoteBroker;

/// One address of one route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) route: u64,
    pub(super) address: usize,
}

#[derive(Debug, Default)]
pub(super) struct Bridges {
    by_route: BTreeMap<u64, Held>,
    last_route: u64,
    losses: u64,
}

#[derive(Debug)]
struct Held {
    address: usize,
    remote: RemoteBroker,
}

impl Bridges {
    pub(super) fn new_route(&mut self) -> u64 {
        self.last_route += 1;
        self.last_route
    }

    /// Records a new bridge, unless its route has one to another broker. It replaces any bridge to the same broker,
    /// which may lead to a former master that has stopped responding.
    pub(super) fn establish(&mut self, slot: Slot, remote: &RemoteBroker) -> bool {
        if self.leads_elsewhere(slot.route, Some(&remote.id)) {
            return false;
        }
        self.by_route.retain(|_, held| held.remote.id != remote.id);
        let held = Held {
            address: slot.address,
            remote: remote.clone(),
        };
        self.by_route.insert(slot.route, held);
        true
    }

    /// Returns whether the slot still held its route's bridge.
    pub(super) fn end(&mut self, slot: Slot) -> bool {
        let was_held = self.holds(slot);
        if was_held {
            self.by_route.remove(&slot.route);
            self.losses += 1;
        }
        was_held
    }

    pub(super) fn holds(&self, slot: Slot) -> bool {
        let held = self.by_route.get(&slot.route);
        held.is_some_and(|held| held.address == slot.address)
    }

    pub(super) fn has_bridge(&self, route: u64) -> bool {
        self.by_route.contains_key(&route)
    }

    pub(super) fn remote(&self, route: u64) -> Option<&RemoteBroker> {
        self.by_route.get(&route).map(|held| &held.remote)
    }

    /// Whether the route has a bridge to a broker other than `broker_id`; for `None`, to any.
    pub(super) fn leads_elsewhere(&self, route: u64, broker_id: Option<&str>) -> bool {
        self.remote(route)
            .is_some_and(|remote| Some(&*remote.id) != broker_id)
    }

    pub(super) fn reaches(&self, broker_id: &str) -> bool {
        let mut bridges = self.by_route.values();
        bridges.any(|held| held.remote.id == broker_id)
    }

    /// How many bridges have ended without being replaced.
    pub(super) fn losses(&self) -> u64 {
        self.losses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(route: u64, address: usize) -> Slot {
        Slot { route, address }
    }

    fn broker(id: &str) -> RemoteBroker {
        RemoteBroker {
            id: id.to_owned(),
            ..RemoteBroker::default()
        }
    }

    #[test]
    fn a_route_keeps_its_first_broker() {
        let mut bridges = Bridges::default();
        assert!(bridges.establish(slot(1, 1), &broker("b")));
        assert!(!bridges.establish(slot(1, 0), &broker("c")));
        assert!(!bridges.end(slot(1, 0)));
        assert!(bridges.reaches("b") && !bridges.reaches("c"));
        assert!(bridges.end(slot(1, 1)));
        assert!(!bridges.has_bridge(1));
        assert_eq!(bridges.losses(), 1);
    }

    #[test]
    fn a_broker_keeps_its_latest_bridge() {
        let mut bridges = Bridges::default();
        let slots = [slot(1, 0), slot(2, 0), slot(3, 0), slot(2, 1)];
        for (slot, id) in slots.into_iter().zip(["b", "c", "b", "c"]) {
            assert!(bridges.establish(slot, &broker(id)));
        }
        let held = slots.map(|slot| bridges.holds(slot));
        assert_eq!(held, [false, false, true, true]);
        assert!(!bridges.end(slot(1, 0)));
        assert_eq!(bridges.losses(), 0);
    }
}
