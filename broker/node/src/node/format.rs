//! Passes the keyspace format that the cluster can read to each broker that this node builds.

use replicamq_quorum::Epoch;
use replicamq_site::Site;

use super::{Node, Service};

impl Node {
    /// Sets the newest keyspace format that every member of the cluster can read. Until the first
    /// call, all members are assumed to run this release.
    pub fn set_cluster_format(&mut self, format: u32) {
        self.cluster_format = Some(format);
        self.apply_cluster_format();
    }

    /// The newest keyspace format whose records may be written; 0 unless this node serves clients.
    #[must_use]
    pub fn writable_format(&self) -> u32 {
        match &self.service {
            Service::Open(open) => open.broker.writable_format(),
            Service::Closed | Service::Booting { .. } => 0,
        }
    }

    pub(super) fn apply_cluster_format(&mut self) {
        let peer_format = self.site().and_then(Site::peer_format);
        let Service::Open(open) = &mut self.service else {
            return;
        };
        let is_paired = self.site.needs_write_stamps();
        if let Some(format) = self.cluster_format {
            let format = peer_format.map_or(format, |peer| peer.min(format));
            // The site's first record may have raised the store's format after the broker read it.
            let stored = if is_paired {
                replicamq_core::site::FORMAT
            } else {
                0
            };
            open.broker.set_cluster_format(format.max(stored));
            if open.is_new_cluster {
                open.broker.adopt_format_if_empty();
            }
        }
        if is_paired {
            open.broker.stamp_writes();
        }
    }

    /// Each election adds one empty entry, so a longer log belongs to a store that has been used.
    pub(super) fn is_new_cluster(&self, epoch: Epoch) -> bool {
        let (last, ..) = self.quorum.positions();
        self.quorum.size() > 1 && last.sequence.0 <= epoch.0
    }
}
