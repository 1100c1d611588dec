//! Keeps a primary site closed after a full stop until it has asked the other site, which may have been promoted.

use super::{Service, Site};
use crate::peer::PeerState;
use crate::record::is_same_pair;
use crate::{Effect, Origin, Role};

/// The time that a known peer has to answer, before the site reports its wait or gives it up.
const PAIRED_WAIT_MS: u64 = 10_000;

/// A store that has never met a peer is usually new, but may have been wiped or restored.
const UNPAIRED_WAIT_MS: u64 = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    NotBegun(Origin),
    Waiting {
        until_ms: u64,
    },
    /// The site serves, although the other site may do so too.
    Unanswered,
    Done,
}

impl Site {
    pub(super) fn begin_check(&mut self) {
        let is_closed_primary = self.role() == Role::Primary && self.service == Service::Closed;
        let wait_ms = match self.check {
            Check::NotBegun(Origin::FullStop | Origin::Replica)
                if is_closed_primary && self.paired().is_some() =>
            {
                PAIRED_WAIT_MS
            }
            Check::NotBegun(Origin::FullStop)
                if is_closed_primary && self.record.peer_epoch == 0 =>
            {
                UNPAIRED_WAIT_MS
            }
            _ => {
                self.check = Check::Done;
                return;
            }
        };
        self.service = Service::WaitingForPeer;
        self.check = Check::Waiting {
            until_ms: self.now.monotonic_ms + wait_ms,
        };
    }

    /// `peer` does not outrank this site.
    pub(super) fn advance_check(&mut self, peer: Option<&PeerState>, out: &mut Vec<Effect>) {
        if peer.is_some_and(|peer| self.is_wiped_primary_of(peer)) {
            self.close(out);
            (self.service, self.check) = (Service::WaitingForPeer, Check::Done);
        } else if peer.is_some() || self.role() != Role::Primary {
            self.end_check(Check::Done);
        } else if matches!(self.check, Check::Waiting { until_ms } if self.now.monotonic_ms >= until_ms)
        {
            self.end_check(Check::Unanswered);
            self.log_wait(out);
            if self.is_unconfirmed() {
                let text = "the other site has not answered, so this site serves clients without knowing whether that one was promoted";
                out.push(Effect::Note {
                    is_warning: true,
                    text: text.to_owned(),
                });
            }
        }
    }

    pub(super) fn end_check(&mut self, mut outcome: Check) {
        if matches!(self.check, Check::Waiting { .. }) && self.service == Service::WaitingForPeer {
            if self.waits_once_paired && self.paired().is_some() {
                outcome = Check::Done;
            } else {
                self.service = Service::Closed;
            }
        }
        self.check = outcome;
    }

    /// Whether this site waits for the other site or an operator beyond the brief check at its start.
    #[must_use]
    pub fn waits_indefinitely(&self) -> bool {
        self.service == Service::WaitingForPeer && !matches!(self.check, Check::Waiting { .. })
    }

    pub(super) fn log_wait(&self, out: &mut Vec<Effect>) {
        if self.waits_indefinitely() {
            let text = "client ports stay closed until the other site answers; \
                        if it was not promoted, `replicamq site resume` opens them";
            out.push(Effect::Note {
                is_warning: true,
                text: text.to_owned(),
            });
        }
    }

    pub(super) fn is_unconfirmed(&self) -> bool {
        self.check == Check::Unanswered && self.paired().is_some()
    }

    /// Such a site has also lost its stored users, so it would admit everyone.
    fn is_wiped_primary_of(&self, peer: &PeerState) -> bool {
        self.began_empty
            && self.role() == Role::Primary
            && peer.record.role() == Role::Standby
            && peer.position.is_some()
            && !is_same_pair(&self.record, &peer.record)
            && peer
                .record
                .peer
                .as_ref()
                .is_some_and(|known| known.name == self.name())
    }
}
