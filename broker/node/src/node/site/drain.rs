//! Brings the broker to rest before a switchover, so that the commands it accepted are stored and confirmed.

use replicamq_site::Event;

use crate::event::{Effect, Now};
use crate::node::{Node, Service};

/// The time that connections get to write the last confirmations before they are closed.
const CONFIRM_MS: u64 = 50;

/// A broker gets no commands and no ticks in any of these stages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum Drain {
    /// The last batch waits for the end of a handover.
    Requested,
    Committing,
    Confirming {
        until_ms: u64,
    },
    Done,
}

impl Node {
    pub(in crate::node) fn is_draining(&self) -> bool {
        matches!(&self.service, Service::Open(open) if open.drain.is_some())
    }

    pub(in crate::node) fn begin_drain(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let Service::Open(open) = &mut self.service {
            open.drain.get_or_insert(Drain::Requested);
            self.continue_drain(now, effects);
        } else {
            self.close_broker(effects);
            self.report_drained();
        }
    }

    pub(super) fn continue_drain(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Service::Open(open) = &self.service else {
            return;
        };
        let next = match open.drain {
            Some(Drain::Requested) if !self.quorum.is_leaving() => {
                self.propose(now, effects);
                Drain::Committing
            }
            Some(Drain::Committing) if !self.has_uncommitted() && open.deferred.is_empty() => {
                let until_ms = now.monotonic_ms + CONFIRM_MS;
                Drain::Confirming { until_ms }
            }
            Some(Drain::Confirming { until_ms }) if now.monotonic_ms >= until_ms => {
                self.report_drained();
                Drain::Done
            }
            _ => return,
        };
        if let Service::Open(open) = &mut self.service {
            open.drain = Some(next);
        }
    }

    fn report_drained(&mut self) {
        if let Some(term) = &mut self.site.term {
            term.inputs.push_back(Event::Drained);
        }
    }
}
