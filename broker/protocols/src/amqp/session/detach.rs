//! Ends links, at the client's request or because of an error (OASIS AMQP 1.0, sections 2.6.4 to 2.6.6).

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;

use bytes::BytesMut;
use replicamq_core::{Command, Difference, DurableRequest, Refusal, Seen};

use super::answer::Sent;
use super::attach::Place;
use super::consumer::Consumer;
use super::producer::Route;
use super::settle::Span;
use super::{Answer, Failure, LinkId, Session};
use crate::amqp::error::Error;
use crate::amqp::outcome::Outcome;
use crate::amqp::performative::Detach;
use crate::amqp::{descriptor, frame};

/// A `detach` of the client that has not been answered.
#[derive(Debug)]
pub(super) struct Detaching {
    place: Place,
    closed: bool,
    /// It is no error if other consumers keep the durable subscription alive.
    may_be_in_use: bool,
}

impl Session {
    pub(super) fn detach(&mut self, number: u16, detach: &Detach) -> Result<(), Failure> {
        let channel = self.channel(number)?;
        let link = channel.link(detach.handle)?;
        channel.handles.remove(&detach.handle);
        self.handles -= 1;
        if let Entry::Occupied(producer) = self.producers.entry(link)
            && producer.get().is_idle()
        {
            let place = producer.remove().place;
            self.detach_idle_producer(link, place, detach.closed);
            return Ok(());
        }
        let durable = self
            .consumers
            .get_mut(&link)
            .and_then(|it| it.durable.take());
        self.release_prefetched(link);
        let Some(place) = self.remove_link(link) else {
            // The client answers the broker's detach.
            return Ok(());
        };
        if self.intake.is_waiting() {
            self.withdraw(|sent| sent.link == link);
        }
        self.is_paused = true;
        let answer = Answer::Detached(Box::new(Detaching {
            place,
            closed: detach.closed,
            may_be_in_use: durable.as_ref().is_some_and(|it| it.may_be_in_use),
        }));
        match durable.filter(|_| detach.closed) {
            Some(durable) => self
                .commands
                .push(Command::Durable(Box::new(DurableRequest {
                    client_id: durable.client_id,
                    name: durable.name,
                    deletes: true,
                    receipt: self.owed.push(answer),
                }))),
            None => self.flush(answer),
        }
        Ok(())
    }

    /// Does not wait for the connection's other work to commit. Reading pauses until the answer, so a client
    /// that opens a producer for each message would otherwise stall all of its sessions for a sync each time.
    fn detach_idle_producer(&mut self, link: LinkId, place: Place, closed: bool) {
        self.is_paused = true;
        let answer = Answer::Detached(Box::new(Detaching {
            place,
            closed,
            may_be_in_use: false,
        }));
        self.commands.push(Command::Finish {
            producer: self.link_name(link),
            receipt: Some(self.owed.push(answer)),
        });
    }

    /// JMS clients ask for the default outcome `modified` with `delivery-failed`, and settle the messages that
    /// their application saw before they detach. The remaining deliveries were only prefetched, and must not
    /// count towards the client's redelivery limit. ActiveMQ treats every link in this way.
    fn release_prefetched(&mut self, link: LinkId) {
        if let Some(consumer) = self.consumers.get_mut(&link)
            && consumer.default_outcome() == Outcome::FAILED
            && (consumer.requested_outcome.is_some()
                || self
                    .config
                    .compatibility
                    .selects(Difference::AmqpDefaultOutcome))
        {
            consumer.requested_outcome = Some(Outcome::Released);
        }
    }

    pub(super) fn detached(
        &mut self,
        detaching: &Detaching,
        refusal: Option<&Refusal>,
        write: &mut BytesMut,
    ) {
        let is_expected = |refusal: &&Refusal| {
            detaching.may_be_in_use && matches!(refusal, Refusal::DurableInUse { .. })
        };
        let error = refusal.filter(|it| !is_expected(it)).map(Error::from);
        if let Some(error) = &error {
            self.log(error);
        }
        self.put_detach(&detaching.place, detaching.closed, error.as_ref(), write);
        self.is_paused = false;
    }

    /// Closes a link. Its handle stays in use until the client answers. A durable subscription is kept.
    pub(super) fn fail_link(&mut self, link: LinkId, error: &Error, write: &mut BytesMut) {
        if self.attaching.as_ref().is_some_and(|it| it.link == link) {
            self.advance_attach(|_, _| Err(error.clone()), write);
        } else if let Some(place) = self.remove_link(link) {
            self.put_detach(&place, true, Some(error), write);
        }
    }

    /// Handles a refusal without a receipt. Those that do not end a subscription concern a link that is gone, or
    /// make a transaction fail at its commit.
    pub(super) fn end_subscription(&mut self, refusal: &Refusal, write: &mut BytesMut) {
        if let Refusal::TooSlow { subscription, .. }
        | Refusal::KeptTooLong { subscription, .. }
        | Refusal::Revoked { subscription, .. }
        | Refusal::DestinationDeleted { subscription, .. } = refusal
        {
            self.fail_link(*subscription, &refusal.into(), write);
        }
    }

    pub(super) fn put_detach(
        &mut self,
        place: &Place,
        closed: bool,
        error: Option<&Error>,
        write: &mut BytesMut,
    ) {
        self.flush_confirmed(write);
        frame::put(write, place.channel, descriptor::DETACH, |fields| {
            fields.uint(place.handle).bool(closed);
            if let Some(error) = error {
                error.put(fields);
            }
        });
    }

    /// Ends the links of a session. `is_orderly`: the client asked for that, and reported no error.
    pub(super) fn remove_links(&mut self, number: u16, is_orderly: bool) {
        let Some(channel) = self.channels.get_mut(&number) else {
            return;
        };
        channel.unsettled.clear();
        channel.retired.clear();
        let handles = std::mem::take(&mut channel.handles);
        self.handles -= handles.len();
        for link in handles.into_values() {
            // One link at a time, because the rollback of a coordinator reads the other links' default outcomes.
            if is_orderly && self.client.is_qpid_jms {
                self.release_prefetched(link);
            }
            self.remove_link(link);
        }
    }

    /// Ends all that a link has in the core. Returns `None` if it was removed before.
    pub(super) fn remove_link(&mut self, link: LinkId) -> Option<Place> {
        self.drop_partial(link);
        let place = if let Some(producer) = self.producers.remove(&link) {
            if producer.route == Route::Coordinator {
                self.roll_back_all(link);
            } else {
                self.commands.push(Command::Finish {
                    producer: self.link_name(link),
                    receipt: None,
                });
            }
            producer.place
        } else {
            let consumer = self.consumers.remove(&link)?;
            self.unsubscribe(link, &consumer);
            consumer.place
        };
        if let Some(address) = place.dynamic.clone() {
            let receipt = None;
            self.commands.push(Command::Delete { address, receipt });
        }
        Some(place)
    }

    /// Unsettled deliveries get the source's default outcome, but a failure is not counted against them.
    fn unsubscribe(&mut self, subscription: LinkId, consumer: &Consumer) {
        use replicamq_core::Disposition::{Accepted, Poisoned, Released};
        if let Some(channel) = self.channels.get_mut(&consumer.place.channel) {
            channel.busy.take_if(|busy| *busy == subscription);
            if consumer.last_sent.is_some() {
                channel.abandon(subscription);
            }
        }
        if let Some(last) = self.unreported.remove(&subscription) {
            self.commands.push(Command::Written { subscription, last });
        }
        let disposition = consumer.default_outcome().disposition();
        let seen = consumer.last_sent.filter(|_| disposition != Released);
        if let Some(last) = seen
            && matches!(disposition, Accepted | Poisoned)
        {
            let all = Span::up_to(subscription, last).acknowledge(disposition);
            self.commands.push(Command::Acknowledge(all));
        }
        self.commands.push(Command::Unsubscribe {
            subscription,
            seen: Some(seen.map_or(Seen::Nothing, Seen::UpTo)),
            receipt: None,
        });
    }

    /// Has the core reject the matching unsettled sends that flow control has blocked.
    pub(super) fn withdraw(&mut self, matches: impl Fn(&Sent) -> bool) {
        let sends = self
            .owed
            .iter()
            .filter_map(|(receipt, answer)| match answer {
                Answer::Sent(sent) if !sent.is_settled && matches(sent) => Some(receipt),
                _ => None,
            });
        let receipts: BTreeSet<_> = sends.collect();
        if !receipts.is_empty() {
            self.commands.push(Command::Withdraw { receipts });
        }
    }
}
