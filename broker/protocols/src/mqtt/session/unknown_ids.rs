//! Answers a PUBREC whose packet id belongs to no delivery of this connection.
//!
//! The id may be from the previous connection. A PUBREL would then make the client forget a message that is
//! about to be redelivered, and accept it twice. So the answer waits until no redelivery can follow.

use std::collections::BTreeSet;

use bytes::BytesMut;

use crate::mqtt::fault::{Rejection, reason};
use crate::mqtt::wire::{Version, kind};
use crate::mqtt::write::Writer;

/// A client with this many unfinished handshakes for unknown ids gets no answer to further ones.
const IDS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct UnknownIds {
    /// An upper bound of the redeliveries that the session's queue still has.
    redeliveries_max: u64,
    awaiting_pubrel: BTreeSet<u16>,
    awaiting_pubcomp: BTreeSet<u16>,
}

impl UnknownIds {
    pub(super) fn new(redeliveries_max: u64) -> Self {
        Self {
            redeliveries_max,
            ..Self::default()
        }
    }

    pub(super) fn received(&mut self, packet_id: u16, writer: Writer, write: &mut BytesMut) {
        if self.awaiting_pubrel.len() + self.awaiting_pubcomp.len() < IDS_MAX {
            self.awaiting_pubrel.insert(packet_id);
            self.release(writer, write);
        }
    }

    /// Returns whether a PUBCOMP answers a PUBREL for an unknown id. A new delivery may have that id by then.
    pub(super) fn completed(&mut self, packet_id: u16) -> bool {
        self.awaiting_pubcomp.remove(&packet_id)
    }

    /// A redelivery uses this id, so the client will acknowledge it again.
    pub(super) fn claim(&mut self, packet_id: u16) {
        self.awaiting_pubrel.remove(&packet_id);
    }

    /// Counts a delivery from the session's queue, in which redeliveries come first.
    pub(super) fn advance(&mut self, is_redelivery: bool) {
        self.redeliveries_max = if is_redelivery {
            self.redeliveries_max.saturating_sub(1)
        } else {
            0
        };
    }

    /// Writes the PUBREL packets that are owed, unless a redelivery can follow.
    pub(super) fn release(&mut self, writer: Writer, write: &mut BytesMut) {
        while self.redeliveries_max == 0
            && let Some(packet_id) = self.awaiting_pubrel.pop_first()
        {
            self.awaiting_pubcomp.insert(packet_id);
            if writer.version == Version::V5 {
                let rejection = Rejection::new(reason::PACKET_ID_NOT_FOUND, &"");
                writer.nack(kind::PUBREL, packet_id, &rejection, write);
            } else {
                Writer::ack(kind::PUBREL, packet_id, write);
            }
        }
    }
}
