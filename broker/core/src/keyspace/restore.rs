//! The records that a restore from a backup removes or adds.

use super::{identity, network, site};

/// The first bytes of their keys.
///
/// Without its id, the restored broker takes a new one. Remote brokers then number their transfers to it afresh, and the
/// numbers accepted under the old id could only make a new message look like a duplicate. Outgoing transfers stay: each
/// may be the only copy of its message.
pub const DISCARDED_ON_RESTORE: [u8; 2] = [identity::KIND, network::ACCEPTED_KIND];

/// Present from a restore until the cluster has enough nodes to take clients. It is among a site's own records, which
/// every release ignores unless it knows them. Each new master reads it with the markers of a recount.
pub const AWAITS_COPIES_KEY: &[u8] = &[site::RECORD_KIND, b'w'];
