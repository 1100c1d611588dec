//! Lets a replica learn from its own store which role its site has, and whether its master serves clients.

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::LoadRequest;
use replicamq_proto::store::v1::{Batch, Op, Put, op};
use replicamq_quorum::{Entry, Epoch, Role as QuorumRole};
use replicamq_site::Origin;
use replicamq_site::{RECORD_KEY, Role, decode_record};

use super::POLL_MS;
use crate::event::{Effect, Now};
use crate::node::Node;

/// No mastership has the number 0.
pub(super) const TOKEN: u64 = 0;

/// Holds the quorum's epoch, as a big-endian u64, of the last master that served with `wait_for_peer`.
const SERVED_KEY: &[u8] = b"Yq";

/// Ends the range that begins with [`SERVED_KEY`] and includes the role record.
const RANGE_END: &[u8] = b"Ys";

#[derive(Debug, Default)]
pub(super) struct RoleReader {
    pub(super) role: Option<Role>,
    is_loading: bool,
    due_ms: u64,
}

fn announcement(epoch: Epoch) -> Bytes {
    let kind = Some(op::Kind::Put(Put {
        key: Bytes::from_static(SERVED_KEY),
        value: Bytes::copy_from_slice(&epoch.0.to_be_bytes()),
        is_new: false,
    }));
    let ops = vec![Op { kind }];
    Batch { ops }.encode_to_vec().into()
}

impl Node {
    /// A replica that joins after the announcement finds it in its store instead.
    pub(super) fn look_for_announcement(&mut self, entries: &[Entry]) {
        if self.site.config.is_some()
            && self.site.origin != Origin::RunningSite
            && let QuorumRole::Replica { epoch, .. } = self.quorum.role()
        {
            let batch = announcement(*epoch);
            if entries.iter().any(|entry| entry.batch == batch) {
                self.site.origin = Origin::RunningSite;
            }
        }
    }

    pub(super) fn poll_role(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let reader = &mut self.site.stored_role;
        let is_due = !reader.is_loading && now.monotonic_ms >= reader.due_ms;
        if self.site.config.is_none() || !is_due || !self.quorum.is_filled() {
            return;
        }
        (reader.is_loading, reader.due_ms) = (true, now.monotonic_ms + POLL_MS);
        let request = LoadRequest {
            token: TOKEN,
            from: Bytes::from_static(SERVED_KEY),
            to: Bytes::from_static(RANGE_END),
            pairs_max: 2,
            bytes_max: usize::MAX,
        };
        effects.push(self.load_for(0, request));
    }

    pub(super) fn role_loaded(&mut self, pairs: &[(Bytes, Bytes)]) {
        let value = |key: &[u8]| pairs.iter().find(|it| it.0 == key).map(|it| &it.1[..]);
        // A corrupt record is reported by the node that becomes master.
        let record = value(RECORD_KEY).and_then(|value| decode_record(value).ok());
        self.site.stored_role.role = record.map(|record| record.role());
        self.site.stored_role.is_loading = false;
        if let QuorumRole::Replica { epoch, .. } = self.quorum.role()
            && self.quorum.serving_master().is_some()
        {
            let has_served = value(SERVED_KEY) == Some(&epoch.0.to_be_bytes());
            self.site.origin = self.site.origin.max(if has_served {
                Origin::RunningSite
            } else {
                Origin::Replica
            });
        }
    }

    /// Tells the replicas that the wait for the peer is over, so that a failover does not repeat it.
    pub(in crate::node) fn announce_service(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.site.config.is_none() || !self.accepts_commands(now) {
            return;
        }
        self.site.origin = Origin::RunningSite;
        let Some(term) = &mut self.site.term else {
            return;
        };
        if term.site.record().is_none() || term.has_announced_service {
            return;
        }
        term.has_announced_service = true;
        let batch = announcement(term.epoch);
        self.quorum.propose(batch, &mut self.quorum_effects);
        self.quorum_moved(now, effects);
    }
}
