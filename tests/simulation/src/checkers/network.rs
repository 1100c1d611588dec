//! The checkers' part in a network of brokers. Outside one, these calls do nothing.

use std::mem::swap;

use replicamq_core::Effect;
use replicamq_core::network::BridgeEvent;
use replicamq_quorum::Epoch;

use super::Checkers;
use super::custody::Custody;
use super::ledger::Ledger;
use crate::node::Node;

impl Checkers {
    /// Gives the first group the shared state of a network with so many durable subscriptions.
    pub(crate) fn join_network(&mut self, custody: Custody, durables: usize) {
        self.custody = Some(Box::new(custody));
        self.ledger = Ledger::new(durables);
        self.ledger.awaits_routes = true;
    }

    /// Moves the shared state and the first violation to the group that runs next.
    pub(crate) fn hand_over(&mut self, next: &mut Self, group: usize) {
        swap(&mut self.ledger, &mut next.ledger);
        next.violation = self.violation.take();
        next.custody = self.custody.take();
        if let Some(custody) = &mut next.custody {
            custody.group = group;
        }
    }

    pub(crate) fn is_in_network(&self) -> bool {
        self.custody.is_some()
    }

    /// Only for the group of a network that ran last.
    pub(crate) fn custody(&self) -> &Custody {
        self.custody.as_ref().expect("the group ran last")
    }

    /// A master opens its port.
    pub(crate) fn serves(&mut self, epoch: Epoch) {
        if let Some(custody) = &mut self.custody {
            custody.serves(epoch);
        }
    }

    /// A master emits an effect for a bridge's session.
    pub(crate) fn bridged(&mut self, machine: &Node, effect: &Effect) {
        let (Some(epoch), Some(custody)) = (self.port_of(machine), &mut self.custody) else {
            return;
        };
        custody.figures.refused += u64::from(matches!(effect, Effect::Refused { .. }));
        if let Effect::Bridge { event, .. } = effect
            && let BridgeEvent::Forward { message, .. } = &**event
        {
            let verdict = custody.forwarded(epoch, message);
            self.note(verdict);
        }
    }
}
