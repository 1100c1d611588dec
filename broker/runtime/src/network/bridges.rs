//! The established bridges of one connector: at most one for each route, and one for each remote broker.

use std::collections::BTreeMap;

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
    broker_id: String,
}

impl Bridges {
    pub(super) fn new_route(&mut self) -> u64 {
        self.last_route += 1;
        self.last_route
    }

    /// Records a new bridge, unless its route has one. It replaces another route's bridge to the same broker, which may
    /// lead to a former master that has stopped responding.
    pub(super) fn establish(&mut self, slot: Slot, broker_id: &str) -> bool {
        if self.has_bridge(slot.route) {
            return false;
        }
        self.by_route.retain(|_, held| held.broker_id != broker_id);
        let held = Held {
            address: slot.address,
            broker_id: broker_id.to_owned(),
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

    pub(super) fn reaches(&self, broker_id: &str) -> bool {
        let mut bridges = self.by_route.values();
        bridges.any(|held| held.broker_id == broker_id)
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

    #[test]
    fn a_route_keeps_its_first_bridge() {
        let mut bridges = Bridges::default();
        assert!(bridges.establish(slot(1, 1), "b"));
        assert!(!bridges.establish(slot(1, 0), "c"));
        assert!(!bridges.end(slot(1, 0)));
        assert!(bridges.reaches("b") && !bridges.reaches("c"));
        assert!(bridges.end(slot(1, 1)));
        assert!(!bridges.has_bridge(1));
        assert_eq!(bridges.losses(), 1);
    }

    #[test]
    fn a_broker_keeps_its_latest_bridge() {
        let mut bridges = Bridges::default();
        for (route, broker) in [(1, "b"), (2, "c"), (3, "b")] {
            assert!(bridges.establish(slot(route, 0), broker));
        }
        let held = [1, 2, 3].map(|route| bridges.holds(slot(route, 0)));
        assert_eq!(held, [false, true, true]);
        assert!(!bridges.end(slot(1, 0)));
        assert_eq!(bridges.losses(), 0);
    }
}
