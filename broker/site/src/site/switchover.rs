//! The planned exchange of roles, and its undo.
//!
//! The primary site commits a numbered demotion. The standby site then commits either its promotion or its refusal
//! of that number, never both, and the demoted site acts on whichever it sees.

use replicamq_proto::site::v1::{Demotion, SwitchoverRefusal, SwitchoverRequest, message::Kind};

use super::link::send;
use super::requests::{GRACE_MS, Pending, Progress, refuse};
use super::{Service, Site};
use crate::peer::PeerState;
use crate::record::with_role;
use crate::{Effect, Outcome, Promotion, Record, Refusal, Role, stream};

/// Clients wait while the standby site catches up, so a switchover does not begin with more lag than this.
const LAG_MS_MAX: u64 = 5_000;

const UNDONE: &str = "the switchover was undone; the roles are unchanged";

impl Site {
    /// Takes the next step that needs no operator. The record already has the peer's latest epoch.
    pub(super) fn advance_switchover(&mut self, peer: &PeerState, out: &mut Vec<Effect>) {
        if let Some(request) = self
            .link
            .as_mut()
            .and_then(|link| link.switchover_request.take())
            && request.generation == self.record.generation
            && request.attempt > peer.record.refused_attempt
            && self.role() == Role::Primary
            && let Err(reason) = self.begin_switchover(out)
        {
            out.push(send(Kind::SwitchoverRefusal(SwitchoverRefusal { reason })));
        }
        if let Some(demotion) = self.offered_demotion(peer) {
            if demotion.is_undo_requested {
                self.refuse_attempt(demotion.attempt, out);
            } else if self.may_take_over(peer) && self.stream.is_promotable() {
                let promotion = Promotion {
                    demotion_id: demotion.id,
                    ..Promotion::default()
                };
                self.promote(promotion, out);
            }
        } else if let Some(demotion) = self.record.demotion
            && self.is_partner(peer)
            && peer.record.site_id == demotion.successor_id
            && peer.record.refused_attempt >= demotion.attempt
        {
            let mut record = with_role(&self.record, Role::Primary);
            // The previous broker may have served in this same mastership.
            record.epoch_offset += 1;
            self.write(record, Vec::new(), out);
        }
    }

    /// The other site's demotion, if this site may still complete it.
    fn offered_demotion(&self, peer: &PeerState) -> Option<Demotion> {
        peer.record.demotion.filter(|demotion| {
            self.is_partner(peer)
                && demotion.successor_id == self.record.site_id
                && demotion.attempt > self.record.refused_attempt
        })
    }

    /// Whether this site has committed everything that the demoted site ever confirmed.
    pub(super) fn may_take_over(&self, peer: &PeerState) -> bool {
        self.offered_demotion(peer).is_some()
            && peer
                .position
                .is_some_and(|head| self.stream.has_applied(head))
    }

    pub(super) fn demote(&mut self, demotion: Demotion, out: &mut Vec<Effect>) {
        let record = Record {
            demotion: Some(demotion),
            ..with_role(&self.record, Role::Demoted)
        };
        self.write(record, Vec::new(), out);
    }

    fn refuse_attempt(&mut self, refused_attempt: u64, out: &mut Vec<Effect>) {
        let record = Record {
            refused_attempt,
            ..self.record.clone()
        };
        self.write(record, Vec::new(), out);
    }

    pub(super) fn is_draining(&self) -> bool {
        matches!(self.service, Service::Draining(_) | Service::Drained(_))
    }

    fn begin_switchover(&mut self, out: &mut Vec<Effect>) -> Result<(), String> {
        if self.is_draining() {
            return Ok(());
        }
        let standby = &self.check_switchover()?.record;
        let demotion = Demotion {
            attempt: standby.refused_attempt + 1,
            successor_id: standby.site_id,
            id: self.new_id(),
            is_undo_requested: false,
        };
        if self.service != Service::Open {
            return Err("the primary site is not serving yet: try again".to_owned());
        }
        self.service = Service::Draining(demotion);
        out.push(Effect::Drain);
        Ok(())
    }

    fn check_switchover(&self) -> Result<&PeerState, String> {
        if let Some(problem) = self.problem() {
            return Err(problem);
        }
        let peer = self.peer().ok_or(
            "the other site is not connected, and a switchover needs both sites: restore the link, \
             or run `replicamq site promote` at the standby site if the primary site is lost",
        )?;
        let status = self.stream_status();
        let obstacle = match status.phase {
            stream::Phase::Streaming if status.lag_ms <= LAG_MS_MAX => return Ok(peer),
            stream::Phase::Streaming => format!("is {} s behind", status.lag_ms.div_ceil(1000)),
            stream::Phase::Snapshot | stream::Phase::Installing => {
                "is copying a snapshot".to_owned()
            }
            stream::Phase::Disconnected | stream::Phase::Diverged => {
                "is not following yet".to_owned()
            }
        };
        Err(format!(
            "the standby site {obstacle}: try again when `replicamq site status` shows that it has caught up"
        ))
    }

    pub(super) fn request_switchover(
        &mut self,
        pending: &mut Pending,
        out: &mut Vec<Effect>,
    ) -> Progress {
        if self.role() == Role::Superseded {
            return refuse(self.problem().unwrap_or_default());
        }
        let generation = *pending.generation.get_or_insert(self.record.generation);
        if generation == 0 {
            return refuse(
                "this standby site has not copied a primary site yet: see `replicamq site status`",
            );
        }
        if generation != self.record.generation {
            return self.switchover_outcome(pending, generation);
        }
        let begun = match self.record.demotion {
            Some(demotion) => return self.await_successor(demotion, false, pending, out),
            None if self.role() == Role::Standby => {
                let next = self.record.refused_attempt + 1;
                if *pending.attempt.get_or_insert(next) != next {
                    return refuse(UNDONE);
                }
                self.forward_switchover(pending, out)
            }
            None if pending.is_started && !self.is_draining() => return refuse(UNDONE),
            None => self.begin_switchover(out),
        };
        match begun {
            Ok(()) => pending.start(),
            Err(_) if pending.age_ms(self.now) < GRACE_MS && self.problem().is_none() => Ok(None),
            Err(_) if pending.is_started => Err(Refusal::temporary(
                "the switchover was interrupted; if the primary site is already demoted, it completes when the sites reconnect",
            )),
            Err(reason) => refuse(reason),
        }
    }

    fn switchover_outcome(&self, pending: &Pending, generation: u64) -> Progress {
        let current = self.record.generation;
        let is_forced = self
            .record
            .history
            .last()
            .is_some_and(|last| last.is_forced);
        if generation > current || is_forced {
            return refuse(format!(
                "the request is for generation {generation}, but this site is in generation {current}: see `replicamq site status`"
            ));
        }
        let is_peer_behind = self
            .peer()
            .is_some_and(|peer| peer.record.generation == generation);
        Ok((!is_peer_behind).then(|| pending.outcome()))
    }

    fn forward_switchover(
        &self,
        pending: &mut Pending,
        out: &mut Vec<Effect>,
    ) -> Result<(), String> {
        let is_offered = self
            .peer()
            .and_then(|peer| self.offered_demotion(peer))
            .is_some();
        if is_offered || pending.is_forwarded {
            return Ok(());
        }
        if !self.check_switchover()?.is_serving {
            return Err("the primary site is not serving yet: try again".to_owned());
        }
        pending.is_forwarded = true;
        out.push(send(Kind::SwitchoverRequest(SwitchoverRequest {
            generation: self.record.generation,
            attempt: self.record.refused_attempt + 1,
        })));
        Ok(())
    }

    /// A forwarded request may have been lost with the link.
    pub(super) fn switchover_link_lost(&mut self) {
        for pending in &mut self.requests {
            pending.is_forwarded = false;
        }
    }

    pub(super) fn switchover_refused(&mut self, reason: &str, out: &mut Vec<Effect>) {
        let refused = self.requests.extract_if(.., |pending| pending.is_forwarded);
        out.extend(refused.map(|pending| pending.answer(Err(Refusal::permanent(reason)))));
    }

    /// Records which outcome the operator wants, and waits for the standby site's decision.
    fn await_successor(
        &mut self,
        demotion: Demotion,
        is_undo_requested: bool,
        pending: &mut Pending,
        out: &mut Vec<Effect>,
    ) -> Progress {
        if !pending.is_started && demotion.is_undo_requested != is_undo_requested {
            self.demote(
                Demotion {
                    is_undo_requested,
                    ..demotion
                },
                out,
            );
        } else if self
            .peer()
            .is_some_and(|peer| peer.record.site_id != demotion.successor_id)
        {
            return refuse(self.problem().unwrap_or_default());
        } else if self.peer().is_none() && pending.age_ms(self.now) >= GRACE_MS {
            let action = if is_undo_requested {
                "undo"
            } else {
                "switchover"
            };
            return Err(Refusal::temporary(format!(
                "this site is demoted, and the other site is not connected and may already serve. The {action} continues \
                 when the sites reconnect; if the other site is lost, run `replicamq site promote --force` here"
            )));
        }
        pending.start()
    }

    pub(super) fn request_undo(
        &mut self,
        pending: &mut Pending,
        out: &mut Vec<Effect>,
    ) -> Progress {
        if self.role() == Role::Superseded {
            return refuse(self.problem().unwrap_or_default());
        }
        let is_peer_demoted = self
            .peer()
            .is_some_and(|peer| peer.record.role() == Role::Demoted);
        if *pending.generation.get_or_insert(self.record.generation) != self.record.generation
            || (self.role() == Role::Primary && is_peer_demoted)
        {
            return refuse(
                "the promotion is already committed and cannot be undone: run `replicamq site switchover` to swap the roles back",
            );
        }
        if let Some(demotion) = self.record.demotion {
            return self.await_successor(demotion, true, pending, out);
        }
        if self.role() == Role::Primary {
            return Ok((!self.is_draining()).then(|| pending.outcome()));
        }
        self.undo_at_standby(pending, out)
    }

    /// The refusal is committed also without a link, since the primary site may be demoted already.
    fn undo_at_standby(&mut self, pending: &mut Pending, out: &mut Vec<Effect>) -> Progress {
        let demotion = self.peer().and_then(|peer| peer.record.demotion);
        let is_peer_serving = self.peer().is_some_and(|peer| peer.is_serving);
        if let Some(demotion) = demotion {
            pending.attempt = Some(demotion.attempt);
        }
        if self.requests.iter().any(|other| other.is_forwarded) {
            pending.attempt = Some(self.record.refused_attempt + 1);
        }
        if !pending.is_started && (pending.attempt.is_some() || !is_peer_serving) {
            let next = self.record.refused_attempt + 1;
            self.refuse_attempt(next.max(pending.attempt.unwrap_or(0)), out);
            return pending.start();
        }
        if is_peer_serving {
            return Ok(Some(
                pending
                    .attempt
                    .map_or(Outcome::Unchanged, |_| Outcome::Done),
            ));
        }
        if pending.age_ms(self.now) < GRACE_MS {
            return Ok(None);
        }
        Err(self.problem().map_or_else(
            || Refusal::temporary("this site has cancelled its part of any switchover; a demoted site serves again when the sites reconnect"),
            Refusal::permanent,
        ))
    }
}
