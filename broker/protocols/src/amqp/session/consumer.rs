//! Links on which the client receives: credit, drain, and deliveries that have to wait.
//!
//! The core gets the link's credit as a total, so deliveries on their way cannot make it overshoot. They wait here
//! only if the session window is closed or the client has taken credit back.

use std::collections::VecDeque;

use bytes::BytesMut;
use replicamq_core::{
    AcknowledgeMode, Command, Credit, Delivery, DeliveryId, Disposition, Receipt, Subscribe,
};

use super::attach::Place;
use super::channel::{Channel, LinkFlow, remaining};
use super::outgoing::Outgoing;
use super::settle::Span;
use super::subscribe::is_topic;
use super::{Answer, Failure, LinkId, Phase, Session};
use crate::amqp::error::{Error, condition};
use crate::amqp::outcome::Outcome;
use crate::amqp::performative::Flow;

#[derive(Debug)]
pub(super) struct Durable {
    pub(super) client_id: String,
    pub(super) name: String,
    /// The link is one of possibly several, and closing it is no explicit request to unsubscribe.
    pub(super) may_be_in_use: bool,
}

/// How far the core has got with the link's last credit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Grant {
    /// The core does not have it yet.
    Stale,
    Standing,
    /// The core reports when no more deliveries come.
    Draining(Receipt),
    Drained,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Consumer {
    pub(super) place: Place,
    pub(super) durable: Option<Durable>,
    /// The `default-outcome` of the source, if the client set one.
    pub(super) requested_outcome: Option<Outcome>,
    pub(super) is_presettled: bool,
    pub(super) is_browser: bool,
    pub(super) is_topic: bool,
    /// 0 is no limit.
    pub(super) message_bytes_max: u64,
    delivery_count: u32,
    credit: u32,
    drain: bool,
    grant: Grant,
    /// The core's deliveries that were sent or released.
    pub(super) taken: u64,
    last_received: Option<DeliveryId>,
    pub(super) last_sent: Option<DeliveryId>,
    /// The first is the one in `outgoing`, if that is set.
    waiting: VecDeque<Delivery>,
    pub(super) outgoing: Option<Box<Outgoing>>,
    /// Whether the link is in `Session::blocked`.
    is_listed: bool,
}

impl Consumer {
    pub(super) fn default_outcome(&self) -> Outcome {
        self.requested_outcome.unwrap_or(Outcome::FAILED)
    }

    pub(super) fn new(
        place: Place,
        subscribe: &Subscribe,
        requested_outcome: Option<Outcome>,
    ) -> Self {
        Self {
            place,
            durable: None,
            requested_outcome,
            is_presettled: subscribe.mode == AcknowledgeMode::Auto,
            is_browser: subscribe.browse,
            is_topic: is_topic(&subscribe.destination),
            message_bytes_max: 0,
            delivery_count: 0,
            credit: 0,
            drain: false,
            grant: Grant::Standing,
            taken: 0,
            last_received: None,
            last_sent: None,
            waiting: VecDeque::new(),
            outgoing: None,
            is_listed: false,
        }
    }

    fn flow(&self) -> LinkFlow {
        LinkFlow {
            handle: self.place.handle,
            delivery_count: self.delivery_count,
            credit: self.credit,
            drain: self.drain,
        }
    }

    pub(super) fn use_credit(&mut self) {
        self.credit -= 1;
        self.delivery_count = self.delivery_count.wrapping_add(1);
        self.taken += 1;
    }

    /// Counts a delivery that used the core's credit but not the client's. Returns whether that made the grant stale.
    pub(super) fn skip(&mut self) -> bool {
        self.taken += 1;
        std::mem::replace(&mut self.grant, Grant::Stale) != Grant::Stale
    }

    fn may_send(&self, channel: &Channel) -> bool {
        let may_begin = self.credit > 0 && channel.busy.is_none();
        channel.remote_window > 0 && (may_begin || self.outgoing.is_some())
    }

    /// Whether a delivery, new or deferred, is the next to be sent.
    fn is_next(&self, delivery: DeliveryId) -> bool {
        match self.waiting.front() {
            Some(first) => first.delivery == delivery,
            None => self.last_received < Some(delivery),
        }
    }

    /// Whether deliveries wait that the client has no credit for, and that other consumers could have.
    fn has_surplus(&self) -> bool {
        self.credit == 0 && !self.waiting.is_empty() && self.outgoing.is_none() && !self.is_browser
    }
}

impl Session {
    /// Takes a consumer's new credit, and returns its flow state.
    pub(super) fn grant(&mut self, link: LinkId, flow: &Flow) -> Result<Option<LinkFlow>, Failure> {
        let Some(consumer) = self.consumers.get_mut(&link) else {
            return Ok(None);
        };
        if flow.has_transaction {
            let text = "transactional acquisition is not supported: acknowledge in the transaction instead";
            return Err(Failure::Link(
                link,
                Error::new(condition::NOT_IMPLEMENTED, text),
            ));
        }
        if let Some(credit) = flow.link_credit {
            consumer.credit = remaining(credit, flow.delivery_count, consumer.delivery_count);
        }
        consumer.drain = flow.drain;
        if std::mem::replace(&mut consumer.grant, Grant::Stale) != Grant::Stale {
            self.stale_credit.push(link);
        }
        Ok(Some(consumer.flow()))
    }

    /// Sends the core the latest credit of each consumer, after the acknowledgements that came with it.
    pub(super) fn update_credit(&mut self) {
        for link in self.stale_credit.drain(..) {
            let Some(consumer) = self.consumers.get_mut(&link) else {
                continue;
            };
            let drains = consumer.drain || consumer.has_surplus();
            let drained = drains.then(|| self.owed.push(Answer::Drained(link)));
            consumer.grant = drained.map_or(Grant::Standing, Grant::Draining);
            self.commands.push(Command::Credit {
                subscription: link,
                credit: Credit::Total(consumer.taken + u64::from(consumer.credit)),
                drained,
            });
        }
    }

    pub(super) fn drained(&mut self, link: LinkId, receipt: Receipt, write: &mut BytesMut) {
        if let Some(consumer) = self.consumers.get_mut(&link)
            && consumer.grant == Grant::Draining(receipt)
        {
            consumer.grant = Grant::Drained;
            self.review(link, write);
        }
    }

    /// Releases surplus deliveries and completes a drain, once no more deliveries are on their way.
    fn review(&mut self, link: LinkId, write: &mut BytesMut) {
        let Some(consumer) = self.consumers.get_mut(&link) else {
            return;
        };
        if consumer.grant == Grant::Standing && consumer.has_surplus() {
            consumer.grant = Grant::Stale;
            self.stale_credit.push(link);
        }
        let may_send_more = consumer.credit > 0 && !consumer.waiting.is_empty();
        if consumer.grant != Grant::Drained || consumer.outgoing.is_some() || may_send_more {
            return;
        }
        consumer.grant = Grant::Standing;
        if consumer.has_surplus()
            && let (Some(first), Some(last)) = (consumer.waiting.front(), consumer.waiting.back())
        {
            let (first, last) = (first.delivery, last.delivery);
            let released = Span { link, first, last }.acknowledge(Disposition::Released);
            self.commands.push(Command::Acknowledge(released));
            consumer.taken += std::mem::take(&mut consumer.waiting).len() as u64;
        }
        if consumer.drain
            && let Some(channel) = self.channels.get_mut(&consumer.place.channel)
        {
            let unused = std::mem::take(&mut consumer.credit);
            consumer.delivery_count = consumer.delivery_count.wrapping_add(unused);
            channel.put_flow(Some(consumer.flow()), self.intake.is_waiting(), write);
        }
    }

    /// Whether `deliver` would encode this message now.
    pub(super) fn would_encode(&self, delivery: &Delivery) -> bool {
        self.consumers
            .get(&delivery.subscription)
            .is_some_and(|consumer| {
                let channel = self.channels.get(&consumer.place.channel);
                consumer.outgoing.is_none()
                    && consumer.is_next(delivery.delivery)
                    && channel.is_some_and(|channel| consumer.may_send(channel))
            })
    }

    /// Takes a delivery from the core, or one that `next_unblocked` returned.
    pub(super) fn deliver(&mut self, delivery: &Delivery, write: &mut BytesMut) {
        let link = delivery.subscription;
        let Some(consumer) = self.consumers.get_mut(&link) else {
            return;
        };
        let channel = self.channels.get(&consumer.place.channel);
        let goes =
            consumer.is_next(delivery.delivery) && channel.is_some_and(|it| consumer.may_send(it));
        let is_new = consumer.last_received < Some(delivery.delivery);
        consumer.last_received = consumer.last_received.max(Some(delivery.delivery));
        let is_complete = match goes.then(|| self.send_frames(delivery, write)) {
            None => false,
            Some(Ok(is_complete)) => is_complete,
            Some(Err(error)) => {
                self.log(&error);
                return self.fail_link(link, &error, write);
            }
        };
        let Some(consumer) = self.consumers.get_mut(&link) else {
            return;
        };
        match (is_new, is_complete) {
            (true, false) => {
                consumer.waiting.push_back(delivery.clone());
                if !std::mem::replace(&mut consumer.is_listed, true) {
                    self.blocked.push_back(link);
                }
            }
            (true, true) => return,
            (false, true) => drop(consumer.waiting.pop_front()),
            (false, false) => {}
        }
        let before = write.len();
        self.review(link, write);
        if let Some(gap) = &mut self.gap {
            gap.tail_bytes += write.len() - before;
        }
    }

    /// A waiting delivery that can be sent now. Links take turns.
    pub(super) fn next_unblocked(&mut self) -> Option<Delivery> {
        if self.phase != Phase::Opened {
            return None;
        }
        for _ in 0..self.blocked.len() {
            let link = self.blocked.pop_front()?;
            let Some(consumer) = self.consumers.get_mut(&link) else {
                continue;
            };
            let Some(first) = consumer.waiting.front() else {
                consumer.is_listed = false;
                continue;
            };
            self.blocked.push_back(link);
            let channel = self.channels.get(&consumer.place.channel);
            if channel.is_some_and(|channel| consumer.may_send(channel)) {
                return Some(first.clone());
            }
        }
        None
    }
}
