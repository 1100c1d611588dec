//! Links on which the client sends: credit, and transfers that become sends.

use bytes::{Bytes, BytesMut};
use replicamq_core::{Command, IdKind, TransactionId};

use super::answer::{Reply, Sent};
use super::attach::Place;
use super::channel::LinkFlow;
use super::{Answer, Failure, LinkId, Session};
use crate::amqp::error::{DeliveryTag, Error, condition};
use crate::amqp::message::{Incoming, Invalid};
use crate::amqp::performative::{Attach, Transfer};
use crate::amqp::types::DecodeError;
use crate::session::WHOLE_FRAME_BYTES_MAX;

/// A link's credit plus its unconfirmed sends. A full destination therefore stops only its own links.
const CREDIT: u32 = 2_048;

/// The largest `declare` or `discharge` message.
const CONTROL_BYTES_MAX: usize = 4_096;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    Fixed(String),
    /// Each message names its destination.
    Relay,
    Coordinator,
}

impl Route {
    pub(super) fn address(&self) -> Option<&str> {
        match self {
            Self::Fixed(address) => Some(address),
            Self::Relay | Self::Coordinator => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Producer {
    pub(super) place: Place,
    pub(super) route: Route,
    delivery_count: u32,
    credit: u32,
    pub(super) unconfirmed: u32,
    pub(super) settles_second: bool,
    pub(super) supports_rejected: bool,
    pub(super) partial: Option<Box<Partial>>,
}

/// A delivery of which the last frame has not arrived.
#[derive(Debug)]
pub(super) struct Partial {
    pub(super) sent: Sent,
    format: u32,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Message(Incoming),
    Control(BytesMut),
    /// The rest is discarded. With an error, the delivery is then rejected.
    Discarded(Option<Error>),
}

impl Content {
    fn held_bytes(&self) -> usize {
        match self {
            Self::Message(incoming) => incoming.held_bytes(),
            Self::Control(bytes) => bytes.len(),
            Self::Discarded(_) => 0,
        }
    }
}

impl From<Invalid> for Error {
    fn from(invalid: Invalid) -> Self {
        Self::new(invalid.condition(), invalid.to_string())
    }
}

impl Producer {
    pub(super) fn new(place: Place, route: Route, attach: &Attach<'_>) -> Result<Self, Error> {
        let source = attach.source()?;
        // Azure's Python client asks for `second` by default, but then waits for the broker to settle first.
        let address = source.as_ref().and_then(|it| it.node.address);
        let is_azure = address.is_some_and(|it| it.starts_with("sender-link-"));
        Ok(Self {
            place,
            route,
            delivery_count: attach.initial_delivery_count,
            credit: 0,
            unconfirmed: 0,
            settles_second: attach.settles_second && !is_azure,
            supports_rejected: source.is_none_or(|it| it.supports_rejected),
            partial: None,
        })
    }

    /// Whether the link can end without any effect on a message, a transaction or a temporary destination.
    pub(super) fn is_idle(&self) -> bool {
        self.unconfirmed == 0
            && self.partial.is_none()
            && self.route != Route::Coordinator
            && self.place.dynamic.is_none()
    }

    pub(super) fn flow(&self) -> LinkFlow {
        LinkFlow {
            handle: self.place.handle,
            delivery_count: self.delivery_count,
            credit: self.credit,
            drain: false,
        }
    }

    /// Returns whether the client is to get more credit.
    fn top_up(&mut self) -> bool {
        let free = CREDIT.saturating_sub(self.unconfirmed + self.credit);
        let is_due = free >= CREDIT / 4 || (free > 0 && self.credit == 0);
        if is_due {
            self.credit += free;
        }
        is_due
    }

    /// The delivery that a frame starts or continues.
    fn delivery(&mut self, link: LinkId, transfer: &Transfer<'_>) -> Result<Partial, Failure> {
        let fail = |condition, text| Err(Failure::Link(link, Error::new(condition, text)));
        let is_settled =
            transfer.settled || self.partial.as_ref().is_some_and(|it| it.sent.is_settled);
        if transfer.settles_second == Some(true) && !self.settles_second && !is_settled {
            let text = "a transfer cannot have rcv-settle-mode second on a link with mode first";
            return fail(condition::INVALID_FIELD, text);
        }
        if let Some(partial) = &self.partial
            && transfer.format.is_some_and(|it| it != partial.format)
        {
            let text = "the message-format changed before the delivery was complete";
            return fail(condition::INVALID_FIELD, text);
        }
        if let Some(partial) = self.partial.take_if(|it| {
            transfer
                .delivery_id
                .is_none_or(|id| id == it.sent.delivery_id)
        }) {
            return Ok(*partial);
        }
        if self.partial.is_some() {
            return fail(
                condition::ILLEGAL_STATE,
                "a delivery began before the previous one was complete",
            );
        }
        let missing = DecodeError::Expected("a delivery-id in the first transfer of a delivery");
        let delivery_id = transfer.delivery_id.ok_or(missing)?;
        let Some(tag) = transfer.tag else {
            let text = "the first transfer of a delivery needs a delivery-tag";
            return fail(condition::INVALID_FIELD, text);
        };
        let format = transfer.format.unwrap_or(0);
        if self.credit == 0 {
            return fail(condition::TRANSFER_LIMIT_EXCEEDED, "the link has no credit");
        }
        self.credit -= 1;
        self.delivery_count = self.delivery_count.wrapping_add(1);
        let content = if transfer.resume {
            // The broker keeps no link state, so this delivery is not in its unsettled map.
            Content::Discarded(None)
        } else if format != 0 {
            let text = format!("message format {format:#x} is not supported");
            Content::Discarded(Some(Error::new(condition::NOT_IMPLEMENTED, text)))
        } else if self.route == Route::Coordinator {
            Content::Control(BytesMut::new())
        } else {
            Content::Message(Incoming::default())
        };
        let sent = Sent {
            channel: self.place.channel,
            link,
            delivery_id,
            relay_tag: match self.route {
                Route::Relay => DeliveryTag::new(tag),
                Route::Fixed(_) | Route::Coordinator => None,
            },
            bytes: 0,
            is_settled: false,
            settles_second: self.settles_second && transfer.settles_second != Some(false),
            transaction: None,
        };
        Ok(Partial {
            sent,
            format,
            content,
        })
    }
}

impl Session {
    pub(super) fn transfer(
        &mut self,
        number: u16,
        transfer: &Transfer<'_>,
        payload: Bytes,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        let is_blocked = self.intake.is_waiting();
        let channel = self.channel(number)?;
        channel.count_incoming()?;
        channel.renew_window(is_blocked, write);
        let link = channel.link(transfer.handle)?;
        let transaction = transfer.state.transaction;
        let taken = self.take_transfer(link, transfer, payload, write);
        if let Err(Failure::Link(_, error)) = &taken {
            self.spoil(transaction, error);
        }
        taken
    }

    fn take_transfer(
        &mut self,
        link: LinkId,
        transfer: &Transfer<'_>,
        payload: Bytes,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        let Some(producer) = self.producers.get_mut(&link) else {
            let error = Error::new(condition::NOT_ALLOWED, "the link does not accept transfers");
            if self.consumers.contains_key(&link) {
                return Err(Failure::Link(link, error));
            }
            // The broker has detached the link.
            self.spoil(transfer.state.transaction, &error);
            return Ok(());
        };
        let mut delivery = producer.delivery(link, transfer)?;
        let sent = &mut delivery.sent;
        sent.is_settled |= transfer.settled;
        sent.transaction = transfer.state.transaction.or(sent.transaction);
        sent.bytes += payload.len() as u64;
        self.unfinished.held_bytes -= delivery.content.held_bytes();
        let was_streaming = self
            .unfinished
            .streaming
            .take_if(|it| *it == link)
            .is_some();
        if transfer.aborted {
            self.grant_credit(link, write);
            return Ok(());
        }
        let may_stream = was_streaming || self.unfinished.streaming.is_none();
        if let Err(error) = self.add_payload(&mut delivery, payload, may_stream) {
            if error.condition == condition::MESSAGE_SIZE_EXCEEDED {
                self.spoil(delivery.sent.transaction, &error);
                return Err(Failure::Link(link, error));
            }
            delivery.content = Content::Discarded(Some(error));
        }
        if transfer.more {
            self.keep_partial(link, delivery);
        } else {
            self.complete(delivery, write);
        }
        Ok(())
    }

    fn add_payload(
        &mut self,
        delivery: &mut Partial,
        payload: Bytes,
        may_stream: bool,
    ) -> Result<(), Error> {
        let limit = match delivery.content {
            Content::Control(_) => CONTROL_BYTES_MAX,
            _ => self.config.amqp.message_bytes_max,
        };
        if delivery.sent.bytes > limit as u64 {
            let text = format!(
                "the message exceeds the limit of {limit} bytes: split it, or raise frame_bytes_max"
            );
            return Err(Error::new(condition::MESSAGE_SIZE_EXCEEDED, text));
        }
        match &mut delivery.content {
            Content::Message(incoming) => {
                let before = self.commands.len();
                incoming.push(payload, may_stream, &mut self.commands)?;
                if self.commands.len() > before {
                    self.unfinished.progress();
                }
            }
            Content::Control(bytes) => bytes.extend_from_slice(&payload),
            Content::Discarded(_) => {}
        }
        if self.unfinished.held_bytes + delivery.content.held_bytes() > WHOLE_FRAME_BYTES_MAX {
            let text = format!(
                "the incomplete messages of this connection exceed {WHOLE_FRAME_BYTES_MAX} bytes: send large ones one at a time"
            );
            return Err(Error::new(condition::RESOURCE_LIMIT_EXCEEDED, text));
        }
        Ok(())
    }

    fn keep_partial(&mut self, link: LinkId, delivery: Partial) {
        self.unfinished.held_bytes += delivery.content.held_bytes();
        if matches!(&delivery.content, Content::Message(it) if it.is_streaming()) {
            self.unfinished.streaming = Some(link);
        }
        if let Some(transaction) = delivery
            .sent
            .transaction
            .and_then(|id| self.transactions.get_mut(&id))
        {
            transaction.had_partial = true;
        }
        if let Some(producer) = self.producers.get_mut(&link) {
            producer.partial = Some(Box::new(delivery));
        }
    }

    /// Discards the incomplete delivery of a link that ends.
    pub(super) fn drop_partial(&mut self, link: LinkId) {
        let Some(partial) = self
            .producers
            .get_mut(&link)
            .and_then(|it| it.partial.take())
        else {
            return;
        };
        self.unfinished.held_bytes -= partial.content.held_bytes();
        self.unfinished.streaming.take_if(|it| *it == link);
        let error = Error::new(condition::ILLEGAL_STATE, "a link ended during a transfer");
        self.spoil(partial.sent.transaction, &error);
    }

    fn complete(&mut self, Partial { sent, content, .. }: Partial, write: &mut BytesMut) {
        let (Some(producer), Some(channel)) = (
            self.producers.get_mut(&sent.link),
            self.channels.get_mut(&sent.channel),
        ) else {
            return;
        };
        if sent.bytes >= self.config.large_frame_bytes as u64 {
            self.unfinished.progress();
        }
        producer.unconfirmed += 1;
        channel.unconfirmed_bytes += sent.bytes;
        let is_exhausted = producer.credit == 0;
        let passed = match content {
            Content::Message(incoming) => {
                let send = incoming.finish(
                    producer.route.address(),
                    self.unix_ms,
                    self.config.compatibility,
                );
                send.map_err(Error::from)
                    .and_then(|send| self.send(send, sent))
            }
            Content::Control(bytes) => self.control(&bytes, sent),
            Content::Discarded(Some(error)) => Err(error),
            Content::Discarded(None) => {
                let sent = Sent {
                    is_settled: true,
                    ..sent
                };
                return self.reply(&sent, Reply::Accepted, write);
            }
        };
        if let Err(error) = passed {
            self.spoil(sent.transaction, &error);
            self.reply(&sent, Reply::Rejected(&error), write);
        } else if is_exhausted {
            self.grant_credit(sent.link, write);
        }
    }

    fn send(&mut self, mut send: replicamq_core::Send, sent: Sent) -> Result<(), Error> {
        if let Some(transaction) = sent.transaction {
            self.check_open(transaction)?;
        }
        send.transaction = sent.transaction;
        let message = &mut send.message;
        if self.client.is_qpid_jms {
            // Its failover transport repeats a send that has no outcome, except in a transaction.
            let may_repeat = !sent.is_settled && sent.transaction.is_none();
            if may_repeat && send.duplicate_key.is_none() && !message.id.is_empty() {
                (send.duplicate_key, send.id_kind) = (Some(message.id.clone()), IdKind::Key);
            }
        } else if !message.persistent && (!sent.is_settled || sent.transaction.is_some()) {
            // The client awaits an outcome or a commit. Many libraries encode `durable = false` by default.
            (message.persistent, message.implicitly_persistent) = (true, true);
        }
        send.receipt = Some(self.owed.push(Answer::Sent(sent)));
        self.commands.push(Command::Send(Box::new(send)));
        Ok(())
    }

    /// Marks an open transaction rollback-only, because a message of it was lost.
    pub(super) fn spoil(&mut self, transaction: Option<TransactionId>, error: &Error) {
        if let Some(transaction) = transaction.and_then(|id| self.transactions.get_mut(&id)) {
            transaction
                .failure
                .get_or_insert_with(|| error.description.clone());
        }
    }

    /// Gives a producer more credit if that is due.
    pub(super) fn grant_credit(&mut self, link: LinkId, write: &mut BytesMut) {
        if let Some(producer) = self.producers.get_mut(&link)
            && producer.top_up()
            && let Some(channel) = self.channels.get_mut(&producer.place.channel)
        {
            channel.put_flow(Some(producer.flow()), self.intake.is_waiting(), write);
        }
    }
}
