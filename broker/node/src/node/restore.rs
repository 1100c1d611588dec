//! Keeps the marker with which a restored cluster waits for more nodes.
//!
//! The marker is a replicated record, so the wait survives restarts and failovers. Its deletion is an entry after the one
//! that added the last voter, so a cluster that is shrunk later does not wait again.

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::AWAITS_COPIES_KEY;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, Op};

use super::Node;
use crate::event::{Effect, Now};

impl Node {
    /// Whether the broker's store was restored, and the wait for more nodes has not ended.
    #[must_use]
    pub fn awaits_copies(&self) -> bool {
        self.awaits_copies && self.broker().is_some()
    }

    /// Deletes the marker. Does nothing while commands are not accepted.
    pub fn end_wait_for_copies(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !self.awaits_copies() || !self.accepts_commands(now) || self.quorum.is_leaving() {
            return;
        }
        let key = Bytes::from_static(AWAITS_COPIES_KEY);
        let ops = vec![Op {
            kind: Some(Kind::Delete(key)),
        }];
        let batch = Batch { ops }.encode_to_vec().into();
        let proposed = self.quorum.propose(batch, &mut self.quorum_effects);
        self.awaits_copies = proposed.is_none();
        self.quorum_moved(now, effects);
        self.pass_on(effects);
    }
}
