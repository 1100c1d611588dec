//! Queues operators' requests and answers them, and handles those that write at most one record.

use super::startup::Check;
use super::{Service, Site};
use crate::record::{is_same_pair, is_source};
use crate::{Effect, Now, Outcome, Record, Refusal, Request, Role, stream};

const PENDING_MAX: usize = 64;
const TIMEOUT_MS: u64 = 20_000;

/// How long a request waits for its preconditions, such as the link after a failover.
pub(super) const GRACE_MS: u64 = 3_000;

/// Leaves time for a round trip on a link that comes up at the end of [`GRACE_MS`].
const APPROVAL_TIMEOUT_MS: u64 = 2 * GRACE_MS;

/// `Ok(None)` keeps the request, which is evaluated again after the next event.
pub(super) type Progress = Result<Option<Outcome>, Refusal>;

pub(super) fn refuse(reason: impl Into<String>) -> Progress {
    Err(Refusal::permanent(reason))
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Pending {
    id: u64,
    request: Request,
    received_ms: u64,
    /// The generation and the switchover attempt that the request refers to, once they are known.
    pub(super) generation: Option<u64>,
    pub(super) attempt: Option<u64>,
    /// Set once a rejoin asks for the other site's approval.
    rejoin_id: Option<u64>,
    pub(super) is_started: bool,
    /// It was sent to the primary site over the current link.
    pub(super) is_forwarded: bool,
}

impl Pending {
    #[expect(clippy::unnecessary_wraps, reason = "handlers return this")]
    pub(super) fn start(&mut self) -> Progress {
        self.is_started = true;
        Ok(None)
    }

    pub(super) fn outcome(&self) -> Outcome {
        if self.is_started {
            Outcome::Done
        } else {
            Outcome::Unchanged
        }
    }

    pub(super) fn age_ms(&self, now: Now) -> u64 {
        now.monotonic_ms.saturating_sub(self.received_ms)
    }

    pub(super) fn answer(&self, result: Result<Outcome, Refusal>) -> Effect {
        Effect::Answer {
            id: self.id,
            result,
        }
    }
}

impl Site {
    pub(super) fn enqueue(&mut self, id: u64, request: Request, out: &mut Vec<Effect>) {
        let expected = match request {
            Request::Switchover { generation } | Request::Exported { generation } => generation,
            _ => None,
        };
        let pending = Pending {
            id,
            request,
            received_ms: self.now.monotonic_ms,
            generation: expected.or(self.record().map(|record| record.generation)),
            attempt: None,
            rejoin_id: None,
            is_started: false,
            is_forwarded: false,
        };
        if self.config.is_none() {
            let reason = "this node is not part of a site: set site_name and the other site keys";
            out.push(pending.answer(Err(Refusal::permanent(reason))));
        } else if self.requests.len() >= PENDING_MAX {
            let reason = "too many site requests are waiting: try again";
            out.push(pending.answer(Err(Refusal::temporary(reason))));
        } else {
            self.requests.push(pending);
        }
    }

    pub(super) fn advance_requests(&mut self, out: &mut Vec<Effect>) {
        let mut index = 0;
        while self.proposed.is_none()
            && self.forced.is_none()
            && let Some(mut pending) = self.requests.get(index).copied()
        {
            if let Some(result) = self.evaluate(&mut pending, out).transpose() {
                out.push(self.requests.remove(index).answer(result));
            } else {
                self.requests[index] = pending;
                index += 1;
            }
        }
    }

    pub(super) fn expire_requests(&mut self, out: &mut Vec<Effect>) {
        let now = self.now;
        for pending in self
            .requests
            .extract_if(.., |pending| pending.age_ms(now) >= TIMEOUT_MS)
        {
            let reason = if pending.is_started {
                "the change has begun and is still running: see `replicamq site status`"
            } else {
                "the site is busy with an earlier change: try again"
            };
            out.push(pending.answer(Err(Refusal::temporary(reason))));
        }
    }

    fn evaluate(&mut self, pending: &mut Pending, out: &mut Vec<Effect>) -> Progress {
        match pending.request {
            Request::Resume => self.resume(),
            Request::Switchover { .. } => self.request_switchover(pending, out),
            Request::Undo => self.request_undo(pending, out),
            Request::Promote => self.request_promotion(pending),
            _ if pending.is_started => Ok(Some(Outcome::Done)),
            Request::Exported { .. } => self.record_export(pending, out),
            Request::Rejoin { discard } => self.rejoin(discard, pending, out),
            Request::Detach => self.detach(pending, out),
            Request::Yield => self.yield_role(pending, out),
        }
    }

    fn resume(&mut self) -> Progress {
        if self.role() != Role::Primary {
            return refuse(
                "only a primary site can resume: use `replicamq site switchover` or `replicamq site promote`",
            );
        }
        if self.service != Service::WaitingForPeer {
            return Ok(Some(Outcome::Unchanged));
        }
        self.service = Service::Closed;
        self.began_empty = false;
        self.end_check(Check::Done);
        Ok(Some(Outcome::Done))
    }

    /// Whether this site holds data that it neither serves nor updates.
    fn is_stranded(&self) -> bool {
        self.role() == Role::Superseded || (self.role() == Role::Standby && self.is_diverged())
    }

    fn record_export(&mut self, pending: &mut Pending, out: &mut Vec<Effect>) -> Progress {
        if !self.is_stranded() {
            return refuse(
                "only a superseded site, or a standby site that cannot follow its primary site, records an export",
            );
        }
        if pending
            .generation
            .is_some_and(|generation| generation != self.record.generation)
        {
            return refuse(
                "the site's role changed during the export: run `replicamq site export --output FILE` again",
            );
        }
        if self.record.is_exported {
            return Ok(Some(Outcome::Unchanged));
        }
        let record = Record {
            is_exported: true,
            ..self.record.clone()
        };
        self.write(record, Vec::new(), out);
        pending.start()
    }

    fn rejoin(&mut self, discard: bool, pending: &mut Pending, out: &mut Vec<Effect>) -> Progress {
        let source = self.peer().filter(|peer| is_source(&peer.record));
        let has_rival = source.is_some_and(|peer| !is_same_pair(&self.record, &peer.record));
        if is_source(&self.record) && !has_rival {
            return refuse(
                "this site holds the current data and cannot rejoin: use `replicamq site switchover` to make it the standby site",
            );
        }
        let frees_space = discard && self.local.is_disk_full;
        if self.role() == Role::Standby && source.is_some() && !self.is_stranded() && !frees_space {
            let is_decided = self.stream_status().phase != stream::Phase::Disconnected;
            return Ok((is_decided || !self.stream.has_copy()).then_some(Outcome::Unchanged));
        }
        if self.role() == Role::Standby && !self.stream.has_copy() && !frees_space {
            return Ok(Some(Outcome::Unchanged));
        }
        if !discard && !self.record.is_exported {
            return refuse(
                "rejoining deletes this site's data, which may include messages that the other site lacks: \
                 run `replicamq site export --output FILE` first, or give them up with `replicamq site rejoin --discard`",
            );
        }
        let Some((source_epoch, approved)) = source.map(|peer| (peer.epoch, peer.approved_rejoin))
        else {
            if pending.age_ms(self.now) < GRACE_MS {
                return Ok(None);
            }
            return refuse(
                "no primary site is connected, so this site may hold the last copy: restore the link before rejoining",
            );
        };
        if approved != Some(*pending.rejoin_id.get_or_insert_with(|| self.new_id())) {
            if pending.age_ms(self.now) < APPROVAL_TIMEOUT_MS {
                return Ok(None);
            }
            return refuse(
                "the other site did not confirm that it keeps its data, so this site may hold the last copy: \
                 check the link, and rejoin at one site only",
            );
        }
        self.discard_and_follow(source_epoch, out);
        pending.start()
    }

    pub(super) fn requested_rejoin(&self) -> Option<u64> {
        self.requests.iter().find_map(|pending| pending.rejoin_id)
    }

    /// A site approves no rejoin during its own, so at most one site deletes its data.
    /// An uncommitted record may be a rejoin whose request has timed out.
    pub(super) fn approved_rejoin(&self) -> Option<u64> {
        let keeps_data = self.requested_rejoin().is_none() && self.proposed.is_none();
        self.peer()?.requested_rejoin.filter(|_| keeps_data)
    }

    pub(super) fn discard_and_follow(&mut self, source_epoch: u64, out: &mut Vec<Effect>) {
        self.close(out);
        let record = Record {
            role: Role::Standby.into(),
            site_id: self.new_id(),
            epoch_offset: self.record.epoch_offset,
            peer_epoch: self.record.peer_epoch.max(source_epoch),
            ..Record::default()
        };
        let ops = self.stream.discard();
        self.write(record, ops, out);
    }

    fn detach(&mut self, pending: &mut Pending, out: &mut Vec<Effect>) -> Progress {
        if self.role() != Role::Primary {
            return refuse(
                "only a primary site can detach its standby site; to serve from this site, run `replicamq site promote` first",
            );
        }
        if self.peer().is_some() {
            return refuse(
                "the other site is still connected and would attach again: stop it first",
            );
        }
        if self.record.peer.is_none() {
            return Ok(Some(Outcome::Unchanged));
        }
        let record = Record {
            peer: None,
            ..self.record.clone()
        };
        self.write(record, Vec::new(), out);
        pending.start()
    }
}
