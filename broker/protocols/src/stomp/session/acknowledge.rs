//! ACK and NACK: each version names the message in its own way. One that is repeated, late or
//! needless is ignored.

use replicamq_core::{
    Absent, Acknowledge, AcknowledgeMode, Command, DeliveryId, Difference, Disposition, RetryTime,
    SubscriptionId, TransactionId,
};

use super::subscriptions::{Name, Subscription};
use super::{Fault, Session, boolean, invalid, present, required};
use crate::schedule::{DELAY, milliseconds};
use crate::stomp::{Frame, Verb, Version};

const REQUEUE: &str = "requeue";

/// The deliveries that a frame names; `None` if it needs no acknowledgement (any more).
type Found = Option<(SubscriptionId, Meant)>;

enum Meant {
    /// With `ack:client`, this includes the earlier ones.
    UpTo(DeliveryId),
    Only(Vec<DeliveryId>),
}

impl Session {
    pub(super) fn acknowledge(
        &mut self,
        frame: &Frame,
        commands: &mut Vec<Command>,
    ) -> Result<(), Fault> {
        let verb = frame.verb;
        if verb == Verb::Nack && self.version == Version::V1_0 {
            let version = self.version;
            return Err(Fault::NotInVersion { verb, version });
        }
        let transaction = self.transaction_of(frame.header("transaction"))?;
        let disposition = match verb {
            Verb::Nack => self.rejection(frame)?,
            _ => Disposition::Accepted,
        };
        let found = match self.version {
            Version::V1_2 => self.by_ack(frame)?,
            Version::V1_0 | Version::V1_1 => self.by_message_id(frame, transaction)?,
        };
        let Some((subscription, meant)) = found else {
            self.ignore(frame, commands);
            return Ok(());
        };
        let has_failed =
            std::mem::take(&mut self.recovery.has_failed_result) && transaction.is_none();
        let disposition = match disposition {
            Disposition::Accepted if has_failed => Disposition::Rejected,
            chosen => chosen,
        };
        let command = |delivery, is_single: bool, receipt| {
            Command::Acknowledge(Acknowledge {
                first: is_single.then_some(delivery),
                absent: Absent::Settled,
                transaction,
                receipt,
                ..Acknowledge::plain(subscription, delivery, disposition)
            })
        };
        match meant {
            Meant::UpTo(last) => {
                let receipt = self.owed.receipt(frame.header("receipt"));
                commands.push(command(last, self.is_single(frame), receipt));
            }
            Meant::Only(all) => {
                for delivery in &all {
                    let receipt = frame
                        .header("receipt")
                        .filter(|_| all.last() == Some(delivery));
                    commands.push(command(*delivery, true, self.owed.receipt(receipt)));
                }
            }
        }
        Ok(())
    }

    /// A frame has nothing left to do. Its receipt follows what the connection did before.
    pub(super) fn ignore(&mut self, frame: &Frame, commands: &mut Vec<Command>) {
        let receipt = self.owed.receipt(frame.header("receipt"));
        commands.extend(receipt.map(|receipt| Command::Flush { receipt }));
    }

    /// ActiveMQ's NACK covers one message, even with `ack:client`.
    fn is_single(&self, frame: &Frame) -> bool {
        frame.verb == Verb::Nack && self.selects(Difference::StompNack)
    }

    /// 1.2: the `ack` header of the MESSAGE comes back; it names the delivery
    /// outright, and the core knows whether it is outstanding.
    fn by_ack(&self, frame: &Frame) -> Result<Found, Fault> {
        let handle = frame.header("id");
        if let Some((id, delivery)) = handle.and_then(|it| self.subscriptions.parse_ack(it)) {
            let subscription = self.subscriptions.get(id).filter(|one| {
                one.mode != AcknowledgeMode::Auto && Some(delivery) <= one.last_delivery
            });
            return Ok(subscription.map(|_| (id, Meant::UpTo(delivery))));
        }
        // Auto-acknowledged messages have no `ack` header, so a client has to make up the id.
        if self.subscriptions.has_automatic() {
            return Ok(None);
        }
        Err(Fault::DeliveryUnknown {
            verb: frame.verb,
            id: required(frame, "id", "copy the ack header of the MESSAGE")?.to_owned(),
        })
    }

    /// 1.0 and 1.1: by message id, and by subscription, which 1.0 may leave out.
    fn by_message_id(
        &mut self,
        frame: &Frame,
        transaction: Option<TransactionId>,
    ) -> Result<Found, Fault> {
        let cure = "copy it from the MESSAGE";
        let name = match (self.version, frame.header("subscription")) {
            (Version::V1_0, None) => None,
            _ => Some(Name::Id(present(frame, "subscription", cure)?.to_owned())),
        };
        let message_id = required(frame, "message-id", cure)?;
        let is_single = self.is_single(frame);
        let mut taken = Vec::new();
        let found = self.subscriptions.find_map(name.as_ref(), |subscription| {
            let Subscription {
                outstanding,
                returned,
                ..
            } = subscription;
            let meant =
                if !is_single && let Some(some) = outstanding.take_returned(message_id, returned) {
                    taken = some;
                    Meant::Only(taken.iter().map(|(delivery, _)| *delivery).collect())
                } else {
                    Meant::UpTo(outstanding.take(message_id, is_single, |one| taken.push(one))?)
                };
            if frame.verb == Verb::Nack {
                subscription.note_returned(&taken);
            } else if transaction.is_none() {
                returned.forget(&taken);
            }
            Some(meant)
        });
        if let (Some(transaction), Some((subscription, _))) = (transaction, &found) {
            self.recovery.hold(transaction, *subscription, taken);
        }
        Ok(found)
    }

    /// The disposition of a NACK. RabbitMQ's header says whether it is redelivered, and a delay implies that.
    fn rejection(&self, frame: &Frame) -> Result<Disposition, Fault> {
        let delay = frame.header(DELAY);
        let delay_ms = milliseconds(DELAY, delay)
            .map_err(|it| invalid(Verb::Nack, it.name, &it.value, it.expected))?;
        let requeue = frame.header(REQUEUE);
        let requeue = requeue.and_then(|value| boolean(Verb::Nack, REQUEUE, value).ok());
        Ok(match (requeue, delay) {
            (Some(false), _) => Disposition::Poisoned,
            (_, Some(_)) => Disposition::RejectedUntil(RetryTime::after(delay_ms)),
            (None, None) if self.selects(Difference::StompNack) => Disposition::Poisoned,
            (_, None) => Disposition::Rejected,
        })
    }
}
