//! The core's receipts and refusals, and the dispositions that they become.

use bytes::BytesMut;
use replicamq_core::{Command, Difference, Receipt, Refusal, TransactionId};

use super::detach::Detaching;
use super::{LinkId, Session};
use crate::amqp::error::{DeliveryTag, Error, condition};
use crate::amqp::outcome::Outcome;
use crate::amqp::types::Writer;
use crate::amqp::{descriptor, frame};

/// What to do when the core answers.
#[derive(Debug)]
pub(super) enum Answer {
    Connected,
    /// The link's dynamic node exists.
    Created(LinkId),
    Attached(LinkId),
    Detached(Box<Detaching>),
    Ended(u16),
    Left,
    Sent(Sent),
    Declared(Sent, TransactionId),
    Committed(Sent, TransactionId),
    RolledBack(Sent),
    /// The consumer's credit is used or void.
    Drained(LinkId),
    /// The client's outcome for deliveries that it has not settled is committed.
    Acknowledged(Confirmed),
}

/// A delivery from the client.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sent {
    pub(super) channel: u16,
    pub(super) link: LinkId,
    pub(super) delivery_id: u32,
    /// Set on the anonymous relay, whose errors name the delivery.
    pub(super) relay_tag: Option<DeliveryTag>,
    pub(super) bytes: u64,
    pub(super) is_settled: bool,
    pub(super) settles_second: bool,
    pub(super) transaction: Option<TransactionId>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Reply<'a> {
    Accepted,
    Declared(TransactionId),
    Rejected(&'a Error),
}

/// A disposition for consecutive deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Confirmed {
    pub(super) channel: u16,
    /// One of the links, which tells a session from its successors on the channel.
    pub(super) link: LinkId,
    /// The broker's role.
    pub(super) is_receiver: bool,
    pub(super) first: u32,
    pub(super) last: u32,
    pub(super) settles: bool,
    pub(super) outcome: Outcome,
    pub(super) transaction: Option<TransactionId>,
}

impl Confirmed {
    pub(super) fn is_followed_by(&self, next: &Self) -> bool {
        let terms = |it: &Self| {
            (
                it.channel,
                it.is_receiver,
                it.settles,
                it.outcome,
                it.transaction,
            )
        };
        self.last.checked_add(1) == Some(next.first) && terms(self) == terms(next)
    }

    fn put(&self, outcome: impl FnOnce(&mut Writer<'_>), write: &mut BytesMut) {
        frame::put(write, self.channel, descriptor::DISPOSITION, |fields| {
            fields
                .bool(self.is_receiver)
                .uint(self.first)
                .uint(self.last)
                .bool(self.settles);
            let Some(transaction) = self.transaction else {
                return outcome(fields);
            };
            fields.composite(descriptor::TRANSACTIONAL_STATE, |state| {
                outcome(state.binary(&transaction.0.to_be_bytes()));
            });
        });
    }
}

impl Session {
    /// Answers once all earlier commands are committed.
    pub(super) fn flush(&mut self, answer: Answer) {
        let receipt = self.owed.push(answer);
        self.commands.push(Command::Flush { receipt });
    }

    pub(super) fn answer(
        &mut self,
        receipt: Receipt,
        refusal: Option<&Refusal>,
        now_ms: u64,
        write: &mut BytesMut,
    ) {
        let Some(answer) = self.owed.take(receipt) else {
            return;
        };
        let error = refusal.map(Error::from);
        let is_pending = |link| self.attaching.as_ref().is_some_and(|it| it.link == link);
        match (answer, error) {
            (Answer::Connected, _) => self.connected(refusal, now_ms, write),
            (Answer::Created(link) | Answer::Attached(link), _) if !is_pending(link) => {}
            (Answer::Created(link) | Answer::Attached(link), Some(error)) => {
                self.fail_link(link, &error, write);
            }
            (Answer::Created(_), None) => self.advance_attach(Self::register, write),
            (Answer::Attached(_), None) => self.advance_attach(|_, _| Ok(true), write),
            (Answer::Detached(detaching), _) => self.detached(&detaching, refusal, write),
            (Answer::Ended(number), _) => self.ended(number, write),
            (Answer::Left, _) => self.left(write),
            (Answer::Committed(sent, id), error) => self.committed(&sent, id, error, write),
            (Answer::Declared(sent, id), None) => self.reply(&sent, Reply::Declared(id), write),
            (Answer::Declared(sent, id), Some(error)) => {
                self.transactions.remove(&id);
                self.reply(&sent, Reply::Rejected(&error), write);
            }
            (Answer::Sent(sent) | Answer::RolledBack(sent), error) => {
                let reply = error.as_ref().map_or(Reply::Accepted, Reply::Rejected);
                self.reply(&sent, reply, write);
                if self.client.is_lingering {
                    self.left(write);
                }
            }
            (Answer::Drained(link), _) => self.drained(link, receipt, write),
            // If the subscription has ended meanwhile, the core may have ignored the outcome.
            (Answer::Acknowledged(confirmed), _) => {
                if self.consumers.contains_key(&confirmed.link) {
                    self.confirm(confirmed, write);
                }
            }
        }
    }

    fn is_current(&self, channel: u16, link: LinkId) -> bool {
        let channel = self.channels.get(&channel);
        channel.is_some_and(|it| !it.is_ending && it.first_link <= link)
    }

    /// Reports the outcome of a client's delivery, and frees its credit and window.
    pub(super) fn reply(&mut self, sent: &Sent, reply: Reply<'_>, write: &mut BytesMut) {
        if let Reply::Rejected(error) = reply {
            self.log(error);
        }
        if !self.is_current(sent.channel, sent.link) {
            return;
        }
        let mut may_reject = !sent.is_settled;
        if let Some(producer) = self.producers.get_mut(&sent.link) {
            producer.unconfirmed -= 1;
            may_reject &= producer.supports_rejected;
        }
        let confirmed = Confirmed {
            channel: sent.channel,
            link: sent.link,
            is_receiver: true,
            first: sent.delivery_id,
            last: sent.delivery_id,
            settles: !sent.settles_second,
            outcome: Outcome::Accepted,
            transaction: sent.transaction,
        };
        match reply {
            Reply::Accepted if sent.is_settled => {}
            Reply::Accepted => self.confirm(confirmed, write),
            Reply::Declared(id) => {
                let declared = |fields: &mut Writer<'_>| _ = fields.binary(&id.0.to_be_bytes());
                self.flush_confirmed(write);
                confirmed.put(|it| _ = it.composite(descriptor::DECLARED, declared), write);
            }
            Reply::Rejected(error) if may_reject => {
                let error = error.with_tag(sent.relay_tag);
                let rejected = |fields: &mut Writer<'_>| error.put(fields);
                self.flush_confirmed(write);
                confirmed.put(|it| _ = it.composite(descriptor::REJECTED, rejected), write);
            }
            Reply::Rejected(error) => self.reject_without_outcome(sent, error, write),
        }
        if let Some(channel) = self.channels.get_mut(&sent.channel) {
            channel.unconfirmed_bytes -= sent.bytes;
        }
        self.grant_credit(sent.link, write);
        if let Some(channel) = self.channels.get_mut(&sent.channel) {
            channel.renew_window(self.intake.is_waiting(), write);
        }
    }

    /// Reports an error that no disposition can carry, by failing the commit or else by closing the link.
    fn reject_without_outcome(&mut self, sent: &Sent, error: &Error, write: &mut BytesMut) {
        let has_transaction =
            sent.transaction.is_some() && error.condition != condition::UNKNOWN_TRANSACTION;
        let is_presettled_relay = sent.is_settled && sent.relay_tag.is_some();
        if has_transaction
            && is_presettled_relay
            && self
                .config
                .compatibility
                .selects(Difference::AmqpRelayRefusal)
        {
            self.spoil(sent.transaction, error);
        } else {
            self.fail_link(sent.link, &error.with_tag(sent.relay_tag), write);
        }
    }

    /// Queues a disposition, joined with the previous one if possible. The next `receive` writes it.
    pub(super) fn confirm(&mut self, next: Confirmed, write: &mut BytesMut) {
        if !self.is_current(next.channel, next.link) {
            return;
        }
        match &mut self.confirmed {
            Some(pending) if pending.is_followed_by(&next) => pending.last = next.last,
            _ => {
                self.flush_confirmed(write);
                self.confirmed = Some(next);
            }
        }
    }

    pub(super) fn flush_confirmed(&mut self, write: &mut BytesMut) {
        if let Some(confirmed) = self.confirmed.take() {
            confirmed.put(|writer| confirmed.outcome.put(writer), write);
        }
    }
}
