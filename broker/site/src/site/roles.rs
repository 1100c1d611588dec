//! The decisions that follow from this site's committed record and the other site's state.

use bytes::Bytes;
use replicamq_core::site::earlier_stamp;

use super::{Service, Site};
use crate::peer::PeerState;
use crate::record::{is_same_pair, is_source, next_promotion, rank, with_role};
use crate::{Effect, Record, Role, stream};

/// Decides between two named sites of different pairs, and never holds in both directions.
///
/// A site that lost its store starts a new pair if it is configured as the primary. It yields to the site that was
/// paired with its name. If each was paired with the other's name, the older pair has the original data.
fn prevails((name, record): (&str, &Record), (other_name, other): (&str, &Record)) -> bool {
    let origin = |one: &Record| (one.history.first().map(|first| first.unix_ms), one.pair_id);
    let was_paired = record
        .peer
        .as_ref()
        .is_some_and(|peer| peer.name == other_name);
    was_paired
        && other
            .peer
            .as_ref()
            .is_none_or(|peer| peer.name == name && origin(record) < origin(other))
}

impl Site {
    /// Proposes at most one record.
    pub(super) fn reconcile(&mut self, out: &mut Vec<Effect>) {
        let peer = self.peer().cloned();
        if let Some(peer) = &peer
            && is_source(&self.record)
            && self.is_outranked_by(peer)
        {
            return self.step_down(peer, out);
        }
        if self.service == Service::WaitingForPeer
            && peer.as_ref().is_some_and(|peer| self.is_confirmed_by(peer))
        {
            self.service = Service::Closed;
        }
        self.advance_check(peer.as_ref(), out);
        if !self.is_stored {
            self.store_initial_record(out);
        } else if let Service::Drained(demotion) = self.service {
            self.demote(demotion, out);
        } else if let Some(peer) = &peer {
            let record = self.updated_record(peer);
            if self.has_lost_store(peer) {
                self.rejoin_if_empty(peer, out);
            } else if record == self.record {
                self.advance_switchover(peer, out);
            } else {
                self.write(record, Vec::new(), out);
            }
        }
    }

    fn is_outranked_by(&self, peer: &PeerState) -> bool {
        if is_same_pair(&self.record, &peer.record) {
            return rank(&peer.record) > rank(&self.record);
        }
        self.is_rival(peer) && self.yields_to_rival(peer)
    }

    /// Whether the other site is the primary of another pair.
    pub(super) fn is_rival(&self, peer: &PeerState) -> bool {
        is_source(&peer.record) && !is_same_pair(&self.record, &peer.record)
    }

    pub(super) fn yields_to_rival(&self, peer: &PeerState) -> bool {
        prevails(
            (&peer.sender.name, &peer.record),
            (self.name(), &self.record),
        )
    }

    pub(super) fn prevails_over_rival(&self, peer: &PeerState) -> bool {
        prevails(
            (self.name(), &self.record),
            (&peer.sender.name, &peer.record),
        )
    }

    /// Whether the other site neither serves nor holds a newer state than this one.
    fn is_confirmed_by(&self, peer: &PeerState) -> bool {
        match peer.record.role() {
            Role::Standby => peer
                .position
                .is_none_or(|position| self.stream.contains(position)),
            Role::Superseded => self.record.generation > 1 || self.record.peer_epoch > 0,
            Role::Primary | Role::Demoted | Role::Unspecified => false,
        }
    }

    fn step_down(&mut self, peer: &PeerState, out: &mut Vec<Effect>) {
        self.close(out);
        let promotion = next_promotion(&self.record, &peer.record);
        if let (Some(promotion), Some(demotion)) = (promotion, self.record.demotion)
            && !promotion.is_forced
            && promotion.demotion_id == demotion.id
            && let Some(start) = promotion.start
        {
            let ops = self.stream.follow_from(start, promotion.unix_ms);
            return self.write(
                peer.followed_by(with_role(&self.record, Role::Standby)),
                ops,
                out,
            );
        }
        // Write stamps are comparable only if the other site copied them from this log.
        let fork = promotion.filter(|one| {
            one.copied
                .is_some_and(|copied| self.stream.contains(copied))
        });
        let record = Record {
            fork_point: fork
                .map_or_else(|| self.fork_of_restored(peer), |one| one.fork_point.clone()),
            ..peer.noted_in(with_role(&self.record, Role::Superseded))
        };
        self.stream.stop();
        self.write(record, Vec::new(), out);
    }

    /// The site that kept the pair's data has seen the messages of a backup, as far as it had copied them.
    fn fork_of_restored(&self, peer: &PeerState) -> Bytes {
        if self.record.generation != 1 || !self.is_rival(peer) {
            return Bytes::new();
        }
        let forced = peer.record.history.iter().filter(|it| it.is_forced);
        forced
            .map(|it| it.fork_point.clone())
            .fold(self.restored_stamp.clone(), earlier_stamp)
    }

    fn updated_record(&self, peer: &PeerState) -> Record {
        let mut record = self.record.clone();
        if self.role() == Role::Standby && self.may_follow(peer) {
            // An export does not cover what is copied after it.
            record.is_exported &= matches!(
                self.stream_status().phase,
                stream::Phase::Disconnected | stream::Phase::Diverged
            );
            peer.followed_by(record)
        } else if is_same_pair(&record, &peer.record) {
            peer.noted_in(record)
        } else {
            record
        }
    }

    /// The stream also checks that the primary site's log contains the copied position.
    fn may_follow(&self, peer: &PeerState) -> bool {
        let is_empty = !self.stream.has_copy() && !self.log.has_proposals();
        let is_current =
            is_same_pair(&self.record, &peer.record) && rank(&peer.record) >= rank(&self.record);
        is_source(&peer.record) && (is_empty || is_current)
    }
}
