//! Translates `MessageAck`. The core decides which deliveries it means.

use replicamq_core::jms::{Details, Purpose, Traits};
use replicamq_core::{
    Absent, Acknowledge, Command, Credit, DeliveryId, Disposition, SubscriptionId,
};

use super::consumers::Kind;
use super::redelivery::has_replaced_producer;
use super::{Answer, Failure, Fault, Session, delivery_id, rollback, wanted};
use crate::openwire::{MessageAck, MessageId, TransactionId};
use crate::session::Outputs;

/// The application has them, and they are still to be acknowledged.
const DELIVERED: i8 = 0;
/// The application failed too often.
const POISON: i8 = 1;
const STANDARD: i8 = 2;
/// The client delivers them again by itself.
const REDELIVERED: i8 = 3;
/// One, whatever is before it.
const INDIVIDUAL: i8 = 4;
const EXPIRED: i8 = 6;

/// Enough for the id that a Java client generates.
const ID_CAPACITY: usize = 96;

/// Whether it settles deliveries.
pub(super) fn is_final(ack: &MessageAck) -> bool {
    !matches!(ack.ack_type, DELIVERED | REDELIVERED)
}

impl Session {
    pub(super) fn acknowledge(
        &mut self,
        ack: &MessageAck,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let consumer = ack.consumer_id.as_ref();
        let Some(subscription) = consumer.and_then(|id| self.consumers.find(id)) else {
            return self.acknowledge_late(ack, out);
        };
        let field = "MessageAck.lastMessageId";
        let last_id = ack.last_message_id.as_ref();
        let last_id = last_id.ok_or(Fault::Missing { field })?;
        let last = delivery_id(last_id.broker_sequence_id);
        let kind = self.classify(subscription, ack);
        let disposition = match ack.ack_type {
            POISON => Disposition::Poisoned,
            EXPIRED => Disposition::Expired,
            DELIVERED => {
                self.widen(subscription, last, &mut out.commands);
                self.respond(wanted(ack.base), &mut out.write);
                return Ok(());
            }
            REDELIVERED if kind == Kind::Copies => {
                self.respond(wanted(ack.base), &mut out.write);
                return Ok(());
            }
            STANDARD | INDIVIDUAL | REDELIVERED => Disposition::Accepted,
            _ => {
                let command = "MessageAck of this type";
                return Err(Fault::NotForBrokers { command }.into());
            }
        };
        // Without one it begins with the oldest.
        let first_id = ack.first_message_id.as_ref();
        let first = first_id.map_or(DeliveryId(0), |id| delivery_id(id.broker_sequence_id));
        let is_one = ack.ack_type == INDIVIDUAL || first_id == Some(last_id);
        let is_stale = self.consumers.had_before(subscription, last);
        let purpose = match ack.ack_type {
            REDELIVERED => Purpose::LocalRedelivery,
            POISON if self.redelivery.note_rejection(ack) => Purpose::Duplicate,
            _ => Purpose::Settle,
        };
        let absent = if kind != Kind::Copies {
            Absent::Jms(Box::new(Details {
                first_id: first_id.filter(|_| !is_one).map(text),
                is_stale,
                follows_refused_send: self.take_refused_send(subscription, ack),
                ..self.details(last_id, kind, purpose)
            }))
        } else if is_stale
            || (ack.transaction_id.is_some() && self.consumers.had_before(subscription, first))
        {
            // A client that gets a message again in a transaction goes on with the one that it had.
            let first = if is_one { Some(last_id) } else { first_id };
            let first = first.map(|id| id.to_string().into());
            Absent::Recovered(first, last_id.to_string().into())
        } else {
            Absent::Settled
        };
        out.commands.push(Command::Acknowledge(Acknowledge {
            subscription,
            first: (!is_one).then_some(first),
            delivery: last,
            count: count_of(ack).filter(|_| !is_one),
            absent,
            disposition,
            cause: ack.poison_cause.as_ref().map(ToString::to_string),
            transaction: self.transaction_of(ack.transaction_id.as_ref())?,
            receipt: self.answer_to(ack.base),
        }));
        out.commands.extend(self.check_rollback(subscription, ack));
        if purpose == Purpose::Duplicate && !is_stale {
            self.repeat_pull(subscription, &mut out.commands);
        }
        self.track_retries(subscription, ack, if is_one { last } else { first });
        out.commands.append(&mut self.later);
        Ok(())
    }

    /// Whether this is the consumer's first acknowledgement since the session refused an unawaited send.
    fn take_refused_send(&mut self, subscription: SubscriptionId, ack: &MessageAck) -> bool {
        let consumer = self.consumers.get_mut(subscription);
        matches!(ack.ack_type, STANDARD | INDIVIDUAL)
            && consumer.is_some_and(|it| std::mem::take(&mut it.follows_refused_send))
    }

    /// Follows the copies that a `failover:` client retries after a rollback. `first` begins the acknowledgement.
    fn track_retries(&mut self, subscription: SubscriptionId, ack: &MessageAck, first: DeliveryId) {
        let consumer = self.consumers.get_mut(subscription);
        let Some(consumer) = consumer.filter(|_| self.redelivery.is_fault_tolerant) else {
            return;
        };
        match (ack.ack_type, &ack.transaction_id) {
            (STANDARD | INDIVIDUAL, Some(id)) => {
                if let Some(number) = self.transactions.get(id) {
                    consumer.retries.acknowledge(id, number, first);
                }
            }
            (POISON | EXPIRED, _) => consumer.retries.give_up(first, ack.message_count > 1),
            _ => return,
        }
        self.reset_if_retried();
    }

    /// The command that fails the acknowledgement's transaction, if the client may have skipped a redelivery.
    fn check_rollback(
        &mut self,
        subscription: SubscriptionId,
        ack: &MessageAck,
    ) -> Option<Command> {
        let announces = self.redelivery.traits.announces_redeliveries;
        let consumer = self.consumers.get_mut(subscription);
        let consumer = consumer.filter(|_| self.redelivery.is_java)?;
        match (ack.ack_type, &ack.transaction_id) {
            (REDELIVERED, _) => consumer.rollback.note_redelivery(),
            (EXPIRED, _) if !announces => {
                let session = consumer.id.session_id;
                self.consumers.note_expiry(session);
            }
            (STANDARD, Some(id @ TransactionId::Local(_))) if consumer.kind != Kind::Copies => {
                let first = delivery_id(ack.first_message_id.as_ref()?.broker_sequence_id);
                let transaction = self.transactions.get(id)?;
                let must_fail = consumer.rollback.acknowledge(first, transaction, announces);
                return must_fail.then(|| Command::Spoil {
                    transaction,
                    reason: rollback::REASON.to_owned(),
                    // Only the commit reports it: an error on the connection would end other sessions' work.
                    receipt: Some(self.owed.push(Answer::Regardless(None))),
                });
            }
            _ => {}
        }
        None
    }

    fn details(&self, last: &MessageId, kind: Kind, purpose: Purpose) -> Details {
        let last_id = text(last);
        Details {
            keeps_producer_id: !self.redelivery.replaces_producer(&last_id)
                || (purpose == Purpose::Duplicate && has_replaced_producer(last)),
            last_id,
            purpose,
            consumer: Traits {
                may_skip: kind == Kind::MaybeDupsOk,
                is_optimized: kind == Kind::Optimized,
                ..self.redelivery.traits
            },
            ..Details::default()
        }
    }

    /// The kind of the consumer for this acknowledgement. A `DUPS_OK` subscriber acknowledges half its prefetch
    /// at a time, and a different number only when it closes.
    fn classify(&mut self, subscription: SubscriptionId, ack: &MessageAck) -> Kind {
        let Some(consumer) = self.consumers.get_mut(subscription) else {
            return Kind::Copies;
        };
        let (kind, half) = (consumer.kind, consumer.window.div_ceil(2));
        let is_other_mode = match ack.ack_type {
            STANDARD => half > 0 && i64::from(ack.message_count) != i64::from(half),
            other => matches!(other, DELIVERED | REDELIVERED | INDIVIDUAL),
        };
        if kind == Kind::MaybeDupsOk && is_other_mode {
            consumer.kind = Kind::Removing;
        }
        kind
    }

    /// The consumer was closed before, and what it had went back. A transaction that counts on it cannot be
    /// committed.
    fn acknowledge_late(&mut self, ack: &MessageAck, out: &mut Outputs) -> Result<(), Failure> {
        let transaction = ack.transaction_id.as_ref().filter(|_| is_final(ack));
        let Some(transaction) = self.transaction_of(transaction)? else {
            self.respond(wanted(ack.base), &mut out.write);
            return Ok(());
        };
        out.commands.push(Command::Spoil {
            transaction,
            reason: "messages were acknowledged after their consumer was closed".to_owned(),
            receipt: self.answer_to(ack.base),
        });
        Ok(())
    }

    /// What the application has takes no room in the consumer's window.
    fn widen(
        &mut self,
        subscription: SubscriptionId,
        last: DeliveryId,
        commands: &mut Vec<Command>,
    ) {
        if let Some(consumer) = self.consumers.get_mut(subscription)
            && consumer.window > 0
        {
            commands.push(Command::Credit {
                subscription,
                credit: Credit::Ahead(last, consumer.window),
                drained: None,
            });
        }
    }
}

fn count_of(ack: &MessageAck) -> Option<u32> {
    let count = u32::try_from(ack.message_count).ok();
    count.filter(|count| *count > 0)
}

fn text(id: &MessageId) -> String {
    let mut text = String::with_capacity(ID_CAPACITY);
    id.append_to(&mut text);
    text
}
