//! The addresses that multicast discovery has heard recently.

use std::collections::{BTreeMap, BTreeSet};

use replicamq_config::Endpoint;

/// The discovered addresses of one connector.
pub(super) const ADDRESSES_MAX: usize = 256;

/// Addresses that will not be dialed have their own limit, so that they cannot displace the others.
const REFUSED_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Roster {
    lifetime_ms: u64,
    /// Each with the time at which it expires.
    admitted: BTreeMap<Endpoint, u64>,
    refused: BTreeMap<Endpoint, u64>,
}

impl Roster {
    pub(super) fn new(lifetime_ms: u64) -> Self {
        Self {
            lifetime_ms,
            admitted: BTreeMap::new(),
            refused: BTreeMap::new(),
        }
    }

    /// Adds or renews an address, and returns whether it was added. A new address beyond the limit is ignored.
    pub(super) fn alive(&mut self, endpoint: Endpoint, is_refused: bool, now_ms: u64) -> bool {
        let (list, limit) = if is_refused {
            (&mut self.refused, REFUSED_MAX)
        } else {
            (&mut self.admitted, ADDRESSES_MAX)
        };
        (list.len() < limit || list.contains_key(&endpoint))
            && list.insert(endpoint, now_ms + self.lifetime_ms).is_none()
    }

    /// Returns whether the address was known.
    pub(super) fn dead(&mut self, endpoint: &Endpoint) -> bool {
        self.admitted.remove(endpoint).is_some() || self.refused.remove(endpoint).is_some()
    }

    /// Removes the addresses that have been silent for too long, and returns whether there were any.
    pub(super) fn expire(&mut self, now_ms: u64) -> bool {
        let before = self.admitted.len() + self.refused.len();
        for list in [&mut self.admitted, &mut self.refused] {
            list.retain(|_, expires_ms| *expires_ms > now_ms);
        }
        self.admitted.len() + self.refused.len() < before
    }

    pub(super) fn endpoints(&self) -> BTreeSet<Endpoint> {
        let all = self.admitted.keys().chain(self.refused.keys());
        all.cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: usize) -> Endpoint {
        format!("tcp://b:{port}").parse().unwrap()
    }

    #[test]
    fn an_address_stays_until_it_is_silent_or_dead() {
        let mut roster = Roster::new(5_000);
        assert!((1..=3).all(|port| roster.alive(at(port), port == 3, 0)));
        assert!(!roster.alive(at(1), false, 4_000));
        assert!(!roster.expire(4_999));
        assert!(roster.expire(5_000));
        assert_eq!(roster.endpoints(), [at(1)].into());
        assert!(roster.dead(&at(1)) && !roster.dead(&at(1)));
        assert!(roster.endpoints().is_empty());
    }

    #[test]
    fn a_flood_displaces_neither_known_nor_admitted_addresses() {
        let mut roster = Roster::new(10);
        let mut flood = |ports: std::ops::Range<usize>, is_refused| {
            let added = ports.filter(|port| roster.alive(at(*port), is_refused, 0));
            added.count()
        };
        assert_eq!(flood(1_000..2_000, true), REFUSED_MAX);
        assert_eq!(flood(1..1_000, false), ADDRESSES_MAX);
        roster.alive(at(1), false, 5);
        roster.expire(10);
        assert_eq!(roster.endpoints(), [at(1)].into());
    }
}
