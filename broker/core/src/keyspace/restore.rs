//! The records that do not survive a restore from a backup.

use super::{identity, network};

/// The first bytes of their keys.
///
/// Without its id, the restored broker takes a new one. Remote brokers then number their transfers to it afresh, and the
/// numbers accepted under the old id could only make a new message look like a duplicate. Outgoing transfers stay: each
/// may be the only copy of its message.
pub const DISCARDED_ON_RESTORE: [u8; 2] = [identity::KIND, network::ACCEPTED_KIND];
