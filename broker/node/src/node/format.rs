//! Finds the newest keyspace format that the cluster can read, and passes it to each broker that this node builds.

use std::collections::BTreeMap;

use replicamq_core::{KEYSPACE_FORMAT, KEYSPACE_FORMAT_MIN};
use replicamq_quorum::NodeId;
use replicamq_site::Site;

use super::{Node, Service};

/// The keyspace formats that the members have advertised since this node started.
#[derive(Debug)]
pub(super) struct MemberFormats {
    /// The last advertisement of each voter and of each other member that is present.
    advertised: BTreeMap<NodeId, u32>,
    /// The newest format that every member reads.
    pub(super) common: u32,
}

impl Default for MemberFormats {
    fn default() -> Self {
        Self {
            advertised: BTreeMap::new(),
            common: KEYSPACE_FORMAT,
        }
    }
}

impl MemberFormats {
    /// An absent voter counts as what it last advertised, and as the minimum if that is unknown.
    fn update(&mut self, present: BTreeMap<NodeId, u32>, voters: &[&NodeId], size: usize) {
        let known = &mut self.advertised;
        known.retain(|node, _| voters.contains(&node));
        known.extend(present);
        let has_unknown = known.len() < size || voters.iter().any(|it| !known.contains_key(it));
        let unknown = (size > 1 && has_unknown).then_some(KEYSPACE_FORMAT_MIN);
        let oldest = known.values().copied().chain(unknown).min();
        self.common = oldest.unwrap_or(KEYSPACE_FORMAT).max(KEYSPACE_FORMAT_MIN);
    }
}

impl Node {
    /// Sets the newest keyspace format that each member that is present can read. Until the first call, all members
    /// are assumed to run this release.
    pub fn set_member_formats(&mut self, present: BTreeMap<NodeId, u32>) {
        let voters: Vec<_> = self.quorum.voters().collect();
        self.formats.update(present, &voters, self.quorum.size());
        self.apply_cluster_format();
    }

    /// The newest keyspace format whose records may be written; 0 unless this node serves clients.
    #[must_use]
    pub fn writable_format(&self) -> u32 {
        match &self.service {
            Service::Open(open) => open.broker.writable_format(),
            Service::Closed | Service::Recounting(_) | Service::Booting { .. } => 0,
        }
    }

    /// The newest keyspace format that every member reads, including this node.
    pub(super) fn cluster_format(&self) -> u32 {
        self.formats.common.min(KEYSPACE_FORMAT)
    }

    pub(super) fn apply_cluster_format(&mut self) {
        let peer_format = self.site().and_then(Site::peer_format);
        let format = self.cluster_format().min(peer_format.unwrap_or(u32::MAX));
        self.with_broker(|broker, _| broker.set_cluster_format(format));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each node is named by one letter.
    fn update(formats: &mut MemberFormats, present: &[(&str, u32)], voters: &str) -> u32 {
        let present = present.iter().map(|(node, it)| (NodeId::new(node), *it));
        let voters: Vec<_> = voters
            .chars()
            .map(|it| NodeId::new(&it.to_string()))
            .collect();
        formats.update(present.collect(), &Vec::from_iter(&voters), voters.len());
        formats.common
    }

    #[test]
    fn an_absent_member_counts_as_its_last_advertisement_or_as_the_minimum() {
        let (old, new) = (KEYSPACE_FORMAT_MIN, KEYSPACE_FORMAT_MIN + 1);
        let formats = &mut MemberFormats::default();
        let two = [("a", new), ("b", new)];
        let with = |node, format| [two[0], two[1], (node, format)];
        assert_eq!(update(formats, &two, "abc"), old, "c is unknown");
        assert_eq!(
            update(formats, &with("d", new), "abc"),
            old,
            "d is no voter"
        );
        assert_eq!(update(formats, &with("c", new), "abc"), new);
        assert_eq!(update(formats, &[], "abc"), new);
        assert_eq!(update(formats, &with("c", old), "abc"), old);
        assert_eq!(update(formats, &two, "abc"), old, "c was downgraded");
        assert_eq!(
            update(formats, &with("d", new), "abd"),
            new,
            "c was removed"
        );
        assert_eq!(update(formats, &with("d", 0), "abd"), old);
    }
}
