//! The message rates of the peers in a network of brokers, from the last two samples of their counters.

use std::collections::BTreeMap;

use replicamq_proto::admin::v1::NetworkPeer;

use super::increase;

#[derive(Debug, Default)]
pub(in crate::admin) struct PeerRates {
    /// On the monotonic clock.
    sampled_ms: u64,
    /// The last sample, by broker id.
    peers: BTreeMap<String, NetworkPeer>,
}

impl PeerRates {
    /// A peer that the previous sample lacks has rates of zero.
    #[expect(clippy::cast_precision_loss, reason = "rates are approximate")]
    pub(in crate::admin) fn record(&mut self, peers: Vec<NetworkPeer>, now_ms: u64) {
        let seconds = now_ms.saturating_sub(self.sampled_ms).max(1) as f64 / 1_000.0;
        let rate = |before, after| increase(before, after) as f64 / seconds;
        let previous = std::mem::take(&mut self.peers);
        for mut peer in peers {
            let before = previous.get(&peer.id).unwrap_or(&peer);
            (peer.forward_rate, peer.receive_rate) = (
                rate(before.forwarded, peer.forwarded),
                rate(before.received, peer.received),
            );
            self.peers.insert(peer.id.clone(), peer);
        }
        self.sampled_ms = now_ms;
    }

    pub(in crate::admin) fn add_to(&self, peers: &mut [NetworkPeer]) {
        for peer in peers {
            if let Some(sample) = self.peers.get(&peer.id) {
                peer.forward_rate = sample.forward_rate;
                peer.receive_rate = sample.receive_rate;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: &str, forwarded: u64, received: u64) -> NetworkPeer {
        NetworkPeer {
            id: id.to_owned(),
            forwarded,
            received,
            ..Default::default()
        }
    }

    #[test]
    fn a_new_peer_has_no_rate_and_a_reset_is_no_negative_rate() {
        let mut rates = PeerRates::default();
        rates.record(vec![peer("busy", 10, 1), peer("reset", 90, 0)], 1_000);
        let mut peers = vec![peer("busy", 30, 2), peer("new", 50, 0), peer("reset", 4, 0)];
        rates.record(peers.clone(), 3_000);
        rates.add_to(&mut peers);
        let found = peers.iter().map(|one| (one.forward_rate, one.receive_rate));
        assert_eq!(
            found.collect::<Vec<_>>(),
            [(10.0, 0.5), (0.0, 0.0), (2.0, 0.0)]
        );
    }
}
