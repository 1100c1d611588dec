//! ACK and NACK: each version names the message in its own way. One that is repeated, late or
//! needless is ignored.

use replicamq_core::{
    Absent, Acknowledge, AcknowledgeMode, Command, DeliveryId, Disposition, SubscriptionId,
    TransactionId,
};

use super::subscriptions::Name;
use super::{Fault, Session, boolean, present, required};
use crate::stomp::{Frame, Verb, Version};

const REQUEUE: &str = "requeue";

/// The delivery that a frame names; `None` if it needs no acknowledgement (any more).
type Found = Option<(SubscriptionId, DeliveryId)>;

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
        let found = match self.version {
            Version::V1_2 => self.by_ack(frame)?,
            Version::V1_0 | Version::V1_1 => self.by_message_id(frame, transaction)?,
        };
        let Some((subscription, delivery)) = found else {
            self.ignore(frame, commands);
            return Ok(());
        };
        commands.push(Command::Acknowledge(Acknowledge {
            first: self.is_single(frame).then_some(delivery),
            absent: Absent::Settled,
            transaction,
            receipt: self.owed.receipt(frame.header("receipt")),
            ..Acknowledge::plain(subscription, delivery, self.disposition(frame))
        }));
        Ok(())
    }

    /// A frame has nothing left to do. Its receipt follows what the connection did before.
    pub(super) fn ignore(&mut self, frame: &Frame, commands: &mut Vec<Command>) {
        let receipt = self.owed.receipt(frame.header("receipt"));
        commands.extend(receipt.map(|receipt| Command::Flush { receipt }));
    }

    /// ActiveMQ's NACK covers one message, even with `ack:client`.
    fn is_single(&self, frame: &Frame) -> bool {
        frame.verb == Verb::Nack && self.is_activemq()
    }

    /// 1.2: the `ack` header of the MESSAGE comes back; it names the delivery
    /// outright, and the core knows whether it is outstanding.
    fn by_ack(&self, frame: &Frame) -> Result<Found, Fault> {
        let handle = frame.header("id");
        if let Some((id, delivery)) = handle.and_then(|it| self.subscriptions.parse_ack(it)) {
            let subscription = self.subscriptions.get(id).filter(|one| {
                one.mode != AcknowledgeMode::Auto && Some(delivery) <= one.last_delivery
            });
            return Ok(subscription.map(|_| (id, delivery)));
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
        let undoable = transaction.filter(|_| self.is_activemq());
        let mut taken = Vec::new();
        let found = self.subscriptions.find_map(name.as_ref(), |subscription| {
            let keep = |one| taken.extend(undoable.map(|_| one));
            subscription.outstanding.take(message_id, is_single, keep)
        });
        if let (Some(transaction), Some((subscription, _))) = (undoable, found) {
            self.recovery.hold(transaction, subscription, taken);
        }
        Ok(found)
    }

    /// What becomes of the message. RabbitMQ's header says whether it shall come again.
    fn disposition(&self, frame: &Frame) -> Disposition {
        if frame.verb == Verb::Ack {
            return Disposition::Accepted;
        }
        let requeue = frame.header(REQUEUE);
        let requeue = requeue.and_then(|value| boolean(Verb::Nack, REQUEUE, value).ok());
        if requeue.unwrap_or(!self.is_activemq()) {
            Disposition::Rejected
        } else {
            Disposition::Poisoned
        }
    }
}
