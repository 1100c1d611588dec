//! Makes this site the primary, after a switchover or by force.

use bytes::Bytes;
use replicamq_core::LoadRequest;
use replicamq_core::site::{FORCED_EPOCH_GAP, STAMP_KEY, forced_promotion_ops};

use super::requests::{Pending, Progress, refuse};
use super::status::REJOIN;
use super::{LOAD_TOKEN, Service, Site};
use crate::Outcome;
use crate::record::{FORK_POINT_BYTES_MAX, HISTORY_MAX, with_role};
use crate::{Effect, Promotion, Role};

/// The steps of a forced promotion.
#[derive(Debug)]
pub(super) enum Forced {
    /// Copied batches are being committed, or a snapshot is being installed.
    Settling,
    ReadingStamp,
    Ready {
        fork_point: Bytes,
    },
}

impl Site {
    pub(super) fn request_promotion(&mut self, pending: &mut Pending) -> Progress {
        match self.role() {
            Role::Primary if self.service == Service::WaitingForPeer => refuse(
                "this site is already the primary, but waits for the other site and does not serve clients: \
                 if the other site was not promoted, run `replicamq site resume`",
            ),
            Role::Primary => Ok(Some(pending.outcome())),
            _ if pending.is_started => refuse(
                "this site was promoted, but a later promotion of the other site superseded it",
            ),
            Role::Standby if !self.stream.has_copy() => refuse(
                "this standby site has not completed its first snapshot, so it has no state to serve: \
                 recover the primary site or restore a backup",
            ),
            _ => {
                if let Some(peer) = self.peer()
                    && self.is_rival(peer)
                    && !self.prevails_over_rival(peer)
                {
                    return refuse(format!(
                        "site {} is a primary site with unrelated data, and a promotion would not stop it. \
                         Check site_role at both sites. To follow that site, {REJOIN} here; \
                         to serve this site's data, stop that site first",
                        peer.sender.name
                    ));
                }
                self.forced = Some(Forced::Settling);
                pending.start()
            }
        }
    }

    pub(super) fn advance_forced_promotion(&mut self, out: &mut Vec<Effect>) {
        let is_standby = self.role() == Role::Standby;
        match self.forced.take() {
            Some(Forced::Settling) if !is_standby || self.stream.is_promotable() => {
                self.forced = Some(Forced::ReadingStamp);
                out.push(Effect::Load(LoadRequest {
                    token: LOAD_TOKEN,
                    from: Bytes::from_static(STAMP_KEY),
                    to: [STAMP_KEY, &[0]].concat().into(),
                    pairs_max: 1,
                    bytes_max: FORK_POINT_BYTES_MAX,
                }));
            }
            Some(Forced::Ready { fork_point }) => {
                // A salvaged store may lack messages from before its position.
                let is_exact_copy = is_standby && !self.stream.is_salvaged();
                let promotion = Promotion {
                    is_forced: true,
                    copied: self.stream_status().position.filter(|_| is_exact_copy),
                    fork_point,
                    ..Promotion::default()
                };
                self.promote(promotion, out);
            }
            waiting => self.forced = waiting,
        }
    }

    pub(super) fn stamp_loaded(&mut self, pairs: &[(Bytes, Bytes)]) {
        if matches!(self.forced, Some(Forced::ReadingStamp)) {
            let stamp = pairs
                .first()
                .filter(|(_, value)| value.len() <= FORK_POINT_BYTES_MAX);
            let fork_point = stamp.map_or_else(Bytes::new, |(_, value)| value.clone());
            self.forced = Some(Forced::Ready { fork_point });
        }
    }

    /// Completes `promotion` and proposes it. The broker opens when it is committed.
    pub(super) fn promote(&mut self, promotion: Promotion, out: &mut Vec<Effect>) {
        let id = self.new_id();
        let (mut ops, start) = self.stream.lead(id, self.log.state());
        if promotion.is_forced {
            ops.extend(forced_promotion_ops());
        }
        let gap = match (promotion.is_forced, self.role()) {
            (false, _) => 1,
            (true, Role::Standby) => FORCED_EPOCH_GAP,
            // The standby site may have been promoted by force too, from the same epoch.
            (true, _) => 2 * FORCED_EPOCH_GAP,
        };
        let mut record = with_role(&self.record, Role::Primary);
        let epoch = self
            .broker_epoch()
            .max(record.peer_epoch)
            .saturating_add(gap);
        record.epoch_offset = epoch - self.log.epoch.0;
        record.generation = record.generation.max(record.peer_generation) + 1;
        if record.pair_id == 0 {
            record.pair_id = self.new_id();
        }
        if record.history.len() == HISTORY_MAX {
            record.history.remove(0);
        }
        record.history.push(Promotion {
            generation: record.generation,
            id,
            site: self.name().to_owned(),
            unix_ms: self.now.unix_ms,
            start: Some(start),
            ..promotion
        });
        self.write(record, ops, out);
    }

    pub(super) fn yield_role(&mut self, pending: &mut Pending, out: &mut Vec<Effect>) -> Progress {
        match self.role() {
            Role::Standby | Role::Superseded => return Ok(Some(Outcome::Unchanged)),
            Role::Primary if !self.is_draining() => {}
            _ => {
                return refuse(
                    "a switchover is in progress: finish it, or run `replicamq site switchover --undo`",
                );
            }
        }
        if self.peer().is_some_and(|peer| self.is_partner(peer)) {
            return refuse("the standby site follows this site: use `replicamq site switchover`");
        }
        let mut record = with_role(&self.record, Role::Superseded);
        // A forced promotion that the other site has not followed is withdrawn, or it would still supersede that site.
        if let [.., previous, last] = &self.record.history[..]
            && last.is_forced
            && record.peer_generation < last.generation
        {
            (record.generation, record.peer_generation) = (previous.generation, last.generation);
            record.history.pop();
        }
        self.close(out);
        self.stream.stop();
        self.write(record, Vec::new(), out);
        pending.start()
    }
}
