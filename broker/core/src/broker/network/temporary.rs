//! Local stand-ins for the temporary destinations of remote clients. They have no owner, and hold
//! replies until a bridge takes them.

use crate::broker::Broker;
use crate::broker::destinations::temporary::Written;
use crate::state::network::destination::Destination;

/// How long a stand-in waits for its demand: after the loss of a bridge, and when a request has
/// overtaken the announcement of its reply destination.
const LINGER_MS: u64 = 30_000;

impl Broker {
    /// Creates or deletes the stand-in, as the demand requires.
    pub(super) fn mirror_temporary(&mut self, destination: &Destination) {
        let network = &mut self.network;
        if network.demands.naming(destination).next().is_some() {
            network.lingering.remove(destination);
        }
        let address = destination.canonical();
        match (network.keeps(destination), self.temporary_target(&address)) {
            (true, None) => self.make_ownerless(destination),
            (false, Some(_)) if self.temporary_owner(&address).is_none() => {
                self.forget_temporaries([address]);
            }
            _ => {}
        }
    }

    pub(super) fn linger(&mut self, destination: Destination) {
        if destination.is_temporary && self.network.lingering.len() < self.limits.destinations_max {
            let until_ms = self.now_ms.saturating_add(LINGER_MS);
            self.network.lingering.insert(destination, until_ms);
        }
    }

    /// Makes sure that a forwarded request can be answered.
    pub(super) fn expect_replies(&mut self, address: &str) {
        let Some(destination) = Written::parse(address).map(Written::destination) else {
            return;
        };
        let is_new = self.temporary_target(&destination.canonical()).is_none();
        if is_new && self.parse(&destination.name).is_ok() {
            self.linger(destination.clone());
            self.mirror_temporary(&destination);
            self.network.stale.insert(destination);
        }
    }

    pub(super) fn end_lingering(&mut self) {
        let (network, now_ms) = (&mut self.network, self.now_ms);
        let is_over = |_: &Destination, until_ms: &mut u64| {
            !(now_ms + 1..=now_ms + LINGER_MS).contains(until_ms)
        };
        let over = network.lingering.extract_if(.., is_over);
        network
            .stale
            .extend(over.map(|(destination, _)| destination));
    }

    /// A local client has created a temporary destination, or one has been deleted.
    pub(in crate::broker) fn note_temporary(&mut self, address: &str) {
        if !self.network.is_unused()
            && let Some(destination) = Written::parse(address).map(Written::destination)
        {
            self.announce_temporary(&destination);
            self.network.stale.insert(destination);
        }
    }
}
