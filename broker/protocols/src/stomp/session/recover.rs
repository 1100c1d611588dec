//! Keeps a session consistent after an ERROR or an ABORT.
//!
//! By default every ERROR closes the connection and an ABORT redelivers. With ActiveMQ compatibility, neither does.

use std::collections::BTreeMap;

use bytes::BytesMut;
use replicamq_core::{Command, Difference, Receipt, Refusal, SubscriptionId, TransactionId};

use super::outstanding::Deliveries;
use super::owed::{Answer, Request};
use super::{Fault, Phase, Session};
use crate::session::Outputs;
use crate::session::is_temporary;
use crate::stomp::{Frame, Verb};

/// What has to be undone if a transaction does not commit.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// Deliveries that were acknowledged in each transaction. The core limits their number.
    acknowledged: BTreeMap<TransactionId, BTreeMap<SubscriptionId, Deliveries>>,
    /// Transactions that the core still holds because it refused their commit.
    refused_commits: Vec<TransactionId>,
    /// The session has refused a SEND that its client did not await, and no ACK has followed yet.
    pub(super) has_failed_result: bool,
}

impl Recovery {
    pub(super) fn hold(&mut self, id: TransactionId, from: SubscriptionId, taken: Deliveries) {
        let held = self.acknowledged.entry(id).or_default();
        held.entry(from).or_default().extend(taken);
    }

    pub(super) fn succeeded(&mut self, request: Request) {
        if let Request::Commit(transaction) = request {
            self.acknowledged.remove(&transaction);
        }
    }
}

impl Session {
    pub(super) fn selects(&self, difference: Difference) -> bool {
        self.config.compatibility.selects(difference)
    }

    /// The receipt for a request whose refusal must be undone if the session stays open.
    pub(super) fn owe(&mut self, request: Request, id: Option<&str>) -> Option<Receipt> {
        if !self.selects(Difference::StompRefusal) {
            self.recovery.succeeded(request);
            return self.owed.receipt(id);
        }
        let answer = Answer::Tracked(request, id.map(str::to_owned));
        Some(self.owed.push(answer))
    }

    /// Answers a frame that the session itself cannot accept.
    pub(super) fn reject(&mut self, frame: &Frame, fault: Fault, out: &mut Outputs) {
        let receipt = frame.header("receipt");
        if !self.selects(Difference::StompRefusal) || closes_in_activemq(&fault) {
            return self.fail(fault, receipt, &mut out.write);
        }
        self.write_error(&fault, receipt, &mut out.write);
        self.refusals.add(&fault);
        self.recovery.has_failed_result |=
            frame.verb == Verb::Send && receipt.is_none() && frame.header("transaction").is_none();
        // The client may have sent its COMMIT already, and a part of a transaction never commits.
        if matches!(frame.verb, Verb::Send | Verb::Ack | Verb::Nack)
            && let Ok(Some(transaction)) = self.transaction_of(frame.header("transaction"))
        {
            out.commands.push(Command::Spoil {
                transaction,
                reason: fault.to_string(),
                receipt: self.owe(Request::Cleanup, None),
            });
        }
    }

    /// Answers a request that the core refused.
    pub(super) fn refused(
        &mut self,
        receipt: Option<Receipt>,
        refusal: &Refusal,
        write: &mut BytesMut,
    ) {
        let answer = receipt.and_then(|receipt| self.owed.take(receipt));
        let id = match &answer {
            Some(Answer::Receipt(id) | Answer::Disconnected(id)) => Some(id.as_str()),
            Some(Answer::Tracked(Request::Cleanup, _)) => return,
            Some(Answer::Tracked(_, id)) => id.as_deref(),
            Some(Answer::Connected(_)) | None => None,
        };
        let fault = Fault::from(refusal.clone());
        if is_temporary(refusal) {
            return self.close(fault);
        }
        let is_last = self.phase == Phase::Connecting
            || matches!(answer, Some(Answer::Disconnected(_)))
            || closes_in_activemq(&fault);
        if !self.selects(Difference::StompRefusal) || is_last {
            return self.fail(fault, id, write);
        }
        self.write_error(&fault, id, write);
        if !matches!(refusal, Refusal::Denied(_)) {
            self.refusals.add(&fault);
        }
        match answer {
            Some(Answer::Tracked(Request::Subscribe(subscription), _)) => {
                // It has had no deliveries, so there is nothing to report.
                self.subscriptions.close(subscription, &mut Vec::new());
            }
            Some(Answer::Tracked(Request::Commit(transaction), _)) => {
                self.restore_acknowledged(transaction);
                self.recovery.refused_commits.push(transaction);
            }
            _ => {}
        }
    }

    /// A refused COMMIT ends the transaction for the client, so the core has to roll it back.
    pub(super) fn abort_refused_commits(&mut self, commands: &mut Vec<Command>) {
        while let Some(transaction) = self.recovery.refused_commits.pop() {
            commands.push(Command::Abort {
                transaction,
                receipt: self.owe(Request::Cleanup, None),
            });
        }
    }

    /// Deliveries that a transaction acknowledged await another ACK, or their redelivery.
    pub(super) fn restore_acknowledged(&mut self, transaction: TransactionId) {
        let held = self.recovery.acknowledged.remove(&transaction);
        let are_kept = self.selects(Difference::StompAbortedAck);
        for (id, deliveries) in held.unwrap_or_default() {
            if let Some(subscription) = self.subscriptions.get_mut(id) {
                if are_kept {
                    subscription.outstanding.restore(deliveries);
                } else {
                    subscription.note_returned(&deliveries);
                }
            }
        }
    }
}

/// Whether ActiveMQ closes the connection after this fault.
fn closes_in_activemq(fault: &Fault) -> bool {
    match fault {
        Fault::HeaderInvalid { name, .. } => ["heart-beat", "priority", "expires"].contains(name),
        // STOMP has no other way to tell a client that one of its subscriptions has ended.
        Fault::Refused(refusal) => matches!(
            refusal,
            Refusal::TooSlow { .. } | Refusal::KeptTooLong { .. } | Refusal::Revoked { .. }
        ),
        Fault::NotConnected { verb } => *verb == Verb::Disconnect,
        Fault::AlreadyConnected { .. }
        | Fault::NotInVersion { .. }
        | Fault::HeaderMissing { .. }
        | Fault::NotSupported { .. }
        | Fault::DeliveryUnknown { .. }
        | Fault::TransactionExists { .. }
        | Fault::TransactionUnknown { .. }
        | Fault::LimitReached { .. } => false,
        _ => true,
    }
}
