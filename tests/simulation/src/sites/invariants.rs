//! What must hold between two sites after each committed entry.

use std::mem::take;

use replicamq_core::site::is_unreplicated;
use replicamq_quorum::Sequence;
use replicamq_site::{Request, Role};

use super::history::{History, State};
use super::host::Opening;
use super::steps::Step;
use crate::checkers::Violation;
use crate::checkers::ledger::is_message;

type Verdict = Result<(), Violation>;

fn ensure(holds: bool, checker: &'static str, text: impl FnOnce() -> String) -> Verdict {
    if holds {
        Ok(())
    } else {
        Err(Violation {
            checker,
            text: text(),
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Invariants {
    /// Each site's histories before its rollbacks.
    lost: [Vec<History>; 2],
    /// The ends of both logs at a forced promotion or rollback, until one site has copied a later state of the other.
    diverged_at: Option<[Sequence; 2]>,
    /// The actions that the operator has permitted at each site.
    may_force: [bool; 2],
    may_discard: [bool; 2],
    /// With their site, since the last rollback, which makes a site reuse its epochs.
    openings: Vec<(usize, Opening)>,
    is_rolled_back: bool,
    /// The site restarted with `site_wait_for_peer`, and has heard from neither the other site nor the operator.
    pub(super) must_wait: [bool; 2],
}

impl Invariants {
    /// Whether the sites may disagree, so that both serve or an operator has to decide.
    pub(super) fn may_diverge(&self) -> bool {
        self.diverged_at.is_some()
    }

    pub(super) fn requested(&mut self, site: usize, request: Request) {
        self.must_wait[site] &= !matches!(request, Request::Resume | Request::Promote);
        self.may_force[site] |= request == Request::Promote;
        self.may_discard[site] |= matches!(
            request,
            Request::Exported { .. } | Request::Rejoin { discard: true }
        );
    }

    pub(super) fn rolled_back(&mut self, site: usize, lost: History, histories: [&History; 2]) {
        let mut ends = histories.map(History::end);
        self.may_discard[site] |= histories[site].last().record.is_exported;
        ends[site] = ends[site].next();
        self.lost[site].push(lost);
        self.diverged_at = Some(ends);
        self.openings.clear();
        self.is_rolled_back = true;
    }

    pub(super) fn committed(
        &mut self,
        site: usize,
        sequence: Sequence,
        histories: [&History; 2],
    ) -> Verdict {
        let (own, other) = (histories[site], histories[1 - site]);
        let (before, after) = own.change(sequence);
        let step = Step::between(before, after);
        match step {
            Some(Step::Force) => {
                self.diverged_at = Some(histories.map(History::end));
                ensure(self.may_force[site], "one primary", || {
                    "forces its promotion unasked".to_owned()
                })?;
                let is_consistent = before.role() != Role::Standby || before.source().is_some();
                return ensure(is_consistent, "copy", || {
                    format!("is promoted with {:?}", before.copy)
                });
            }
            Some(Step::Rejoin) if before.role() == Role::Superseded && !before.is_used => {
                return Ok(());
            }
            Some(Step::Rejoin) => {
                let text = || "deletes data that was neither exported nor given up".to_owned();
                return ensure(take(&mut self.may_discard[site]), "data kept", text);
            }
            Some(Step::Promote) => self.check_switchover(site, before, other)?,
            Some(Step::Supersede) => self.check_superseded(site, own, other)?,
            _ => {}
        }
        let are_both_primary =
            after.role() == Role::Primary && other.last().role() == Role::Primary;
        ensure(
            !are_both_primary || self.may_diverge(),
            "one primary",
            || format!("is a second primary site at {sequence}"),
        )?;
        let may_write =
            before.may_serve() || (before.role(), after.role()) == (Role::Standby, Role::Standby);
        ensure(
            may_write || before.digest == after.digest,
            "data kept",
            || {
                format!(
                    "changes its data at {sequence} in the role {:?}",
                    before.role()
                )
            },
        )?;
        if after.role() == Role::Standby {
            self.check_copy(site, sequence, histories)?;
        }
        Ok(())
    }

    /// Every history that the other site has had.
    fn sources<'a>(&'a self, site: usize, other: &'a History) -> impl Iterator<Item = &'a History> {
        std::iter::once(other).chain(&self.lost[1 - site])
    }

    /// The new primary site holds a state in which the old one was demoted.
    fn check_switchover(&self, site: usize, standby: &State, other: &History) -> Verdict {
        let is_complete = self.sources(site, other).any(|history| {
            let copied = standby.source().and_then(|source| history.at(source));
            copied.is_some_and(|state| state.role() == Role::Demoted)
        });
        let is_current = self.may_diverge() || standby.digest == other.last().digest;
        ensure(is_complete && is_current, "switchover", || {
            format!(
                "takes over at {:?}, which is not the demoted site's final state",
                standby.source()
            )
        })
    }

    /// An export selects every message that the other site never had.
    fn check_superseded(&self, site: usize, own: &History, other: &History) -> Verdict {
        ensure(self.may_diverge(), "switchover", || {
            "is superseded without a forced promotion".to_owned()
        })?;
        let mut messages = own.pairs().iter().filter(|(key, _)| is_message(key));
        let missed = messages.find(|(_, value)| {
            !is_unreplicated(value, &own.last().record.fork_point)
                && !self
                    .sources(site, other)
                    .any(|history| history.ever_stored(value))
        });
        ensure(missed.is_none(), "export", || {
            format!("would not export {missed:?}")
        })
    }

    /// A standby site stays promotable, and only moves forward along one history of the other site.
    fn check_copy(&mut self, site: usize, sequence: Sequence, histories: [&History; 2]) -> Verdict {
        let (own, other) = (histories[site], histories[1 - site]);
        let (before, after) = own.change(sequence);
        let stays_promotable = before.copy.position.is_none() || after.copy.position.is_some();
        ensure(stays_promotable, "data kept", || {
            format!("gives up its consistent state at {sequence}")
        })?;
        let Some(source) = after.source() else {
            return Ok(());
        };
        let matches = || {
            self.sources(site, other)
                .filter(|history| history.contains(after))
        };
        ensure(matches().next().is_some(), "copy", || {
            format!("differs at {sequence} from the other site's state at {source}")
        })?;
        let previous = own
            .before(sequence)
            .find(|state| state.copy.install_cursor.is_none());
        if let Some((previous, from)) = previous.and_then(|state| Some((state, state.source()?))) {
            let continues = from <= source && matches().any(|history| history.contains(previous));
            ensure(continues, "data kept", || {
                format!(
                    "replaces its state of {from} with one of {source} that does not continue it"
                )
            })?;
        }
        let is_current =
            other.contains(after) && !self.lost[1 - site].iter().any(|lost| lost.contains(after));
        let is_primary = other.at(source).is_some_and(State::may_serve);
        if is_current && is_primary && self.diverged_at.is_some_and(|ends| source > ends[1 - site])
        {
            self.diverged_at = None;
            self.is_rolled_back = false;
        }
        Ok(())
    }

    /// Brokers never share an epoch, and a later broker has a higher one. A deposed master may open its ports late.
    pub(super) fn opened(&mut self, site: usize, new: Opening) -> Verdict {
        ensure(!self.must_wait[site], "wait for peer", || {
            "serves after a restart without a confirmation".to_owned()
        })?;
        if self.is_rolled_back {
            return Ok(());
        }
        let conflict = self.openings.iter().find(|(other, old)| {
            let is_earlier = if *other == site {
                old.log_epoch <= new.log_epoch
            } else {
                old.generation < new.generation
            };
            old.broker_epoch == new.broker_epoch
                || (is_earlier && old.broker_epoch > new.broker_epoch)
        });
        ensure(conflict.is_none(), "epochs", || {
            format!("serves with {new:?} after {conflict:?}")
        })?;
        self.openings.push((site, new));
        Ok(())
    }
}
