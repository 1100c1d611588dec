//! Rejoins a site that lost its store and restarted as a primary, if it has stored nothing since.
//!
//! The store is read after the superseded role is committed, when no broker can write to it. A site is superseded in
//! generation 1 at most once, so the result cannot become stale.

use bytes::Bytes;
use replicamq_core::LoadRequest;

use super::boot::{Stage, is_data};
use super::{LOAD_TOKEN, Site};
use crate::peer::PeerState;
use crate::{Effect, Role};

pub(super) const CONTENTS_TOKEN: u64 = LOAD_TOKEN + 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Contents {
    Unknown,
    Reading,
    Empty,
    HasData,
}

fn load(after: Option<&Bytes>) -> Effect {
    Effect::Load(LoadRequest {
        token: CONTENTS_TOKEN,
        ..Stage::Data.request(after)
    })
}

impl Site {
    /// Whether the other site superseded this one for starting a new pair.
    pub(super) fn has_lost_store(&self, peer: &PeerState) -> bool {
        self.role() == Role::Superseded
            && self.record.generation == 1
            && self.is_rival(peer)
            && self.yields_to_rival(peer)
    }

    pub(super) fn rejoin_if_empty(&mut self, peer: &PeerState, out: &mut Vec<Effect>) {
        match self.contents {
            Contents::Unknown => {
                self.contents = Contents::Reading;
                out.push(load(None));
            }
            Contents::Empty => self.discard_and_follow(peer.epoch, out),
            Contents::Reading | Contents::HasData => {}
        }
    }

    pub(super) fn contents_loaded(
        &mut self,
        pairs: &[(Bytes, Bytes)],
        more: bool,
        out: &mut Vec<Effect>,
    ) {
        let mut keys = pairs.iter().map(|(key, _)| key);
        if keys.any(|key| is_data(key)) {
            self.contents = Contents::HasData;
        } else if more {
            out.push(load(pairs.last().map(|(key, _)| key)));
        } else {
            self.contents = Contents::Empty;
        }
    }
}
