//! Lets consumers finish their work before a planned transfer, stop or switchover.

use std::collections::BTreeMap;

use replicamq_core::{Broker, DrainStep, Unfinished};
use replicamq_quorum::{NodeHealth, NodeId, TransferError};

use super::{Node, Service};
use crate::event::{Effect, Now};

/// The default deadline. The `cluster transfer` of earlier releases waits 5 s for the new master.
pub const DRAIN_MS: u64 = 3_000;

/// Dispatching stops this long before the deadline at the latest, or halfway to a short one.
const LAST_MESSAGES_MS: u64 = 5_000;

/// The action that follows the drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Purpose {
    Transfer(NodeId),
    Switchover,
    Stop,
}

#[derive(Debug)]
pub(super) struct Handover {
    purpose: Purpose,
    began_ms: u64,
    stop_ms: u64,
    deadline_ms: u64,
}

/// The outcome of a drain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Drained {
    pub duration_ms: u64,
    pub unfinished: Unfinished,
}

impl Node {
    /// Like [`Node::transfer`], but first drains the consumers for up to `drain_ms`.
    pub fn drain_and_transfer(
        &mut self,
        to: Option<&NodeId>,
        drain_ms: u64,
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> Result<NodeId, TransferError> {
        let successor = self.quorum.successor(to)?;
        match self.handover.as_ref().map(|it| &it.purpose) {
            Some(Purpose::Transfer(other)) => return Err(TransferError::UnderWay(other.clone())),
            Some(Purpose::Switchover | Purpose::Stop) => {
                return self.transfer(Some(&successor), now, effects);
            }
            None => {
                self.begin_handover(Purpose::Transfer(successor.clone()), drain_ms, now, effects);
            }
        }
        Ok(successor)
    }

    /// The caller stops the node once [`Node::awaits_consumers`] is false.
    pub fn drain_for_stop(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.begin_handover(Purpose::Stop, DRAIN_MS, now, effects);
    }

    #[must_use]
    pub fn awaits_consumers(&self) -> bool {
        self.handover.is_some()
    }

    /// Returns the outcome of each drain once.
    pub fn take_drained(&mut self) -> Option<Drained> {
        self.drained.take()
    }

    /// Whether the broker takes no more commands and has answered the earlier ones, so that the sockets can close.
    #[must_use]
    pub fn has_answered_all(&self) -> bool {
        matches!(&self.service, Service::Open(open)
            if (self.quorum.has_called_successor() || open.drain.is_some()) && !self.has_uncommitted())
    }

    pub(super) fn begin_handover(
        &mut self,
        purpose: Purpose,
        drain_ms: u64,
        now: Now,
        effects: &mut Vec<Effect>,
    ) {
        let deadline_ms = now.monotonic_ms.saturating_add(drain_ms);
        self.handover = Some(Handover {
            purpose,
            began_ms: now.monotonic_ms,
            stop_ms: deadline_ms - LAST_MESSAGES_MS.min(drain_ms / 2),
            deadline_ms,
        });
        self.with_broker(|broker, _| broker.set_drain_step(DrainStep::Tapering));
        self.continue_handover(now, effects);
    }

    pub(super) fn continue_handover(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(handover) = self.handover.take() else {
            if self.accepts_commands(now) && !self.is_stopping {
                self.with_broker(|broker, _| broker.set_drain_step(DrainStep::Off));
            }
            return;
        };
        let unfinished = self.broker().map(Broker::unfinished).unwrap_or_default();
        let duration_ms = now.monotonic_ms - handover.began_ms;
        let is_over = unfinished.is_empty()
            || now.monotonic_ms >= handover.deadline_ms
            || !self.may_serve(now);
        if is_over
            || unfinished.deliveries == unfinished.consumers
            || now.monotonic_ms >= handover.stop_ms
        {
            self.with_broker(|broker, _| broker.set_drain_step(DrainStep::Stopped));
            while self.accepts_commands(now)
                && self.broker().is_some_and(Broker::has_watermarks_to_lower)
            {
                self.propose(now, effects);
                self.with_broker(|broker, _| broker.lower_next_watermarks());
            }
        }
        if !is_over {
            self.handover = Some(handover);
            return;
        }
        self.drained = Some(Drained {
            duration_ms,
            unfinished,
        });
        match handover.purpose {
            Purpose::Transfer(to) => {
                if let Err(error) = self.transfer(Some(&to), now, effects) {
                    let note = format!("cannot hand over the master role: {error}");
                    effects.push(Effect::Quorum(replicamq_quorum::Effect::Note(note)));
                }
            }
            Purpose::Switchover => self.begin_drain(now, effects),
            Purpose::Stop => self.is_stopping = true,
        }
    }

    pub fn set_health(&mut self, health: BTreeMap<NodeId, NodeHealth>) {
        self.quorum.set_health(health);
    }

    /// A faulty master does not drain.
    pub(super) fn yield_if_slow(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let faster = self.quorum.yield_if_slow(&mut self.quorum_effects);
        self.quorum_moved(now, effects);
        if let Some(faster) = faster {
            drop(self.transfer(Some(&faster), now, effects));
        }
    }
}
