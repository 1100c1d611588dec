//! A stored message on its way to a consumer, written as it lies there: nothing is copied but into the
//! frame.

use bytes::{BufMut, BytesMut};
use replicamq_core::header::{ORIGINAL_ID, REPLY_TO};
use replicamq_core::jms::KEEP_PRODUCER_ID;
use replicamq_core::network::TransferNumbers;
use replicamq_core::provenance::{Provenance, is_first_use};
use replicamq_core::{BodyKind, Content, Conversion, Delivery, MessageView};
use replicamq_proto::store::v1::{self as store, Header};

use super::destination::Place;
use super::fields::Blob;
use super::ids::Parts;
use super::structure::{Coded, Encode};
use super::write::{TEXT_BYTES_MAX, Writer, put_back};
use super::{
    BaseCommand, BrokerId, ConsumerId, Message, MessageDispatch, MessageId, MessageType,
    ProducerId, Structure, TransactionId, advisory, native, text,
};
use crate::amqp;
use crate::session::{Rendition, for_openwire};

/// The types of values in a primitive map.
const INTEGER: u8 = 5;
const SHORT_TEXT: u8 = 9;
const LONG_TEXT: u8 = 13;

/// ActiveMQ's clients give up a message that was delivered too often before they hand it over, but not one with
/// this property.
const REDELIVERY_DELAY: &str = "redeliveryDelay";

/// Longer texts are of the other type.
const SHORT_TEXT_BYTES: usize = 8_191;

/// Appends a string property with its value in standard UTF-8, unless that is too long. Returns whether it did.
pub(crate) fn put_utf8_property(name: &str, value: &str, out: &mut BytesMut) -> bool {
    let is_short = value.len() < SHORT_TEXT_BYTES;
    if is_short {
        text::put_short(name, TEXT_BYTES_MAX, out);
        out.put_u8(SHORT_TEXT);
        out.put_uint(value.len() as u64, size_of::<u16>());
        out.put_slice(value.as_bytes());
    }
    is_short
}

/// A [`MessageDispatch`] made of what the core delivers. The id of its message has the number of the
/// delivery as its `broker_sequence_id`, which comes back with the acknowledgement.
#[derive(Debug, Clone, Copy)]
pub struct Dispatch<'a> {
    /// To whom.
    pub consumer_id: &'a ConsumerId,
    /// What.
    pub delivery: &'a Delivery,
    /// The current time in milliseconds since the Unix epoch, for `JMSActiveMQBrokerOutTime`.
    pub sent_ms: u64,
}

impl Encode for Dispatch<'_> {
    fn code(&self) -> u8 {
        MessageDispatch::CODE
    }

    fn write(&self, writer: &mut Writer<'_>) {
        DispatchAs {
            dispatch: *self,
            id: None,
        }
        .write(writer);
    }
}

/// A [`Dispatch`] whose message can have another producer id and sequence.
#[derive(Debug, Clone, Copy)]
pub(super) struct DispatchAs<'a> {
    pub(super) dispatch: Dispatch<'a>,
    pub(super) id: Option<Parts<'a>>,
}

impl Encode for DispatchAs<'_> {
    fn code(&self) -> u8 {
        MessageDispatch::CODE
    }

    fn write(&self, writer: &mut Writer<'_>) {
        let stored = Stored {
            sent_ms: self.dispatch.sent_ms,
            id: self.id.as_ref(),
            ..Stored::new(self.dispatch.delivery)
        };
        writer.base(BaseCommand::default());
        writer.cached(Some(self.dispatch.consumer_id));
        writer.cached(stored.destination.as_ref());
        writer.nested(Some(&stored));
        writer.int(stored.redeliveries);
    }
}

/// A stored message as a bare [`Message`] for another broker.
///
/// The numbers of a transfer travel in `arrival`, `brokerInTime` and `brokerOutTime`, which a receiving
/// broker would otherwise ignore or overwrite. The served consumer queues travel in `cluster`, and the send id
/// as the producer and sequence of the message id. `droppable` marks an implicitly persistent message.
#[derive(Debug, Clone, Copy)]
pub(super) struct Forward<'a> {
    pub(super) base: BaseCommand,
    /// The bridge's producer on the remote broker.
    pub(super) producer: &'a ProducerId,
    /// This broker's id, which is added to the broker path.
    pub(super) broker_id: &'a str,
    pub(super) numbers: Option<TransferNumbers>,
    pub(super) message: &'a store::Message,
    /// Whether ActiveMQ gets the message id as a text beside the send id, as from its own AMQP clients.
    pub(super) has_amqp_id: bool,
}

/// Splits a list of served queues into OpenWire strings. An empty list has one part.
fn split_list(mut list: &str) -> Vec<Option<StoredBrokerId<'_>>> {
    const PART_BYTES: usize = 32_000;
    let mut parts = Vec::new();
    while parts.is_empty() || !list.is_empty() {
        let (part, rest) = list.split_at(list.floor_char_boundary(PART_BYTES));
        parts.push(Some(StoredBrokerId(part)));
        list = rest;
    }
    parts
}

impl Forward<'_> {
    /// Whether the message travels in its own format: see [`native`].
    fn is_native(&self) -> bool {
        self.numbers.is_some() && native::is_needed(self.message)
    }

    /// Present for every topic message to a ReplicaMQ broker, which takes its absence for an earlier release.
    fn served_queues(&self) -> Option<&str> {
        let applies = self.numbers.is_some() && self.message.destination.starts_with("/topic/");
        applies.then(|| Provenance::of(self.message).served_queues)
    }

    fn kind(&self) -> MessageType {
        if self.is_native() {
            MessageType::Bytes
        } else {
            kind(MessageView::new(self.message))
        }
    }

    /// How an external body is inserted into the frame.
    pub(super) fn rendition(&self) -> Option<Rendition> {
        if self.is_native() {
            let body = self.message.external_body.as_ref()?;
            return Some((Conversion::None, body.length));
        }
        for_openwire(self.message)
    }

    pub(super) fn numbers_of(message: &Message) -> TransferNumbers {
        TransferNumbers {
            number: message.arrival.cast_unsigned(),
            previous: message.broker_in_time.cast_unsigned(),
            floor: message.broker_out_time.cast_unsigned(),
        }
    }
}

impl Encode for Forward<'_> {
    fn code(&self) -> u8 {
        Message::CODE + self.kind() as u8
    }

    fn write(&self, writer: &mut Writer<'_>) {
        let keeps_id = self.numbers.is_none() && !self.has_amqp_id && is_first_use(self.message);
        let id = Parts::of_send(self.message).filter(|_| !keeps_id);
        let stored = Stored {
            id: id.as_ref(),
            forward: Some(self),
            kind: self.kind(),
            redeliveries: self.message.was_delivered.into(),
            ..Stored::alone(self.message)
        };
        stored.write(writer);
    }
}

/// As a [`BrokerId`].
#[derive(Debug)]
struct StoredBrokerId<'a>(&'a str);

impl Encode for StoredBrokerId<'_> {
    fn code(&self) -> u8 {
        BrokerId::CODE
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.text(Some(self.0));
    }
}

/// As a [`Message`].
#[derive(Debug)]
struct Stored<'a> {
    message: &'a store::Message,
    /// Replaces the id that the message would be dispatched under.
    id: Option<&'a Parts<'a>>,
    kind: MessageType,
    view: MessageView<'a>,
    destination: Option<Place<'a>>,
    reply_to: Option<Place<'a>>,
    broker_sequence_id: i64,
    redeliveries: i32,
    is_doubtful: bool,
    begins_group: bool,
    sent_ms: u64,
    /// What an advisory is about.
    data_structure: Option<Structure>,
    forward: Option<&'a Forward<'a>>,
}

impl<'a> Stored<'a> {
    fn new(delivery: &'a Delivery) -> Self {
        let redeliveries = delivery.redeliveries.max(delivery.redelivered.into());
        Self {
            broker_sequence_id: delivery.delivery.0.cast_signed(),
            redeliveries: redeliveries.try_into().unwrap_or(i32::MAX),
            is_doubtful: delivery.is_doubtful,
            begins_group: delivery.begins_group,
            data_structure: advisory::subject(&delivery.message),
            ..Self::alone(&delivery.message)
        }
    }

    /// One that is not delivered.
    fn alone(message: &'a store::Message) -> Self {
        let view = MessageView::new(message);
        Self {
            message,
            id: None,
            kind: kind(view),
            destination: Place::parse(&message.destination),
            reply_to: view.reply_to().and_then(Place::parse),
            view,
            broker_sequence_id: 0,
            redeliveries: 0,
            is_doubtful: false,
            begins_group: false,
            sent_ms: 0,
            data_structure: None,
            forward: None,
        }
    }

    /// Whether a header is a property to JMS. So is a `reply-to` that is no destination, as in ActiveMQ.
    fn is_property(&self, header: &Header) -> bool {
        !self.view.is_field(&header.name) && header.name != KEEP_PRODUCER_ID
            || self.reply_to.is_none() && header.name == REPLY_TO
    }

    fn is_native(&self) -> bool {
        self.forward.is_some_and(Forward::is_native)
    }

    /// ActiveMQ parses the text of an id when a STOMP client acknowledges it, and fails on any other form than its own.
    /// An AMQP id keeps its text nevertheless, because a requester must recognize it in the reply.
    fn drops_id_text(&self) -> bool {
        (self.forward).is_some_and(|it| it.numbers.is_none() && !it.has_amqp_id)
    }

    fn write_properties(&self, writer: &mut Writer<'_>) {
        if self.is_native() {
            return writer.bytes(Some(&native::pack(self.message)));
        }
        let typed = self.view.openwire_properties();
        let headers = self.message.headers.iter();
        let mut own = headers.rev().filter(|header| self.is_property(header));
        let first = own.next();
        // ActiveMQ's consumers see the send id in place of the message id.
        let is_renamed = self.id.is_some() && self.drops_id_text();
        if first.is_none() && !self.is_doubtful && !is_renamed {
            return writer.bytes(Some(typed).filter(|typed| !typed.is_empty()));
        }
        // What comes last counts: a header of the broker before a property, and of several headers with
        // one name the first.
        writer.bytes_by(|out| {
            let at = out.len();
            let (typed_count, typed) = typed.split_first_chunk().unwrap_or((&[0; 4], &[]));
            out.put_slice(typed_count);
            out.put_slice(typed);
            let mut count = i32::from_be_bytes(*typed_count).max(0);
            if self.is_doubtful {
                text::put_short(REDELIVERY_DELAY, TEXT_BYTES_MAX, out);
                out.put_u8(INTEGER);
                out.put_i32(0);
                count += 1;
            }
            for Header { name, value } in first.into_iter().chain(own) {
                self.put_property(name, value, out);
                count += 1;
            }
            if is_renamed {
                self.put_property(ORIGINAL_ID, &self.message.id, out);
                count += 1;
            }
            put_back(out, at, count.to_be_bytes());
        });
    }

    fn put_property(&self, name: &str, value: &str, out: &mut BytesMut) {
        text::put_short(name, TEXT_BYTES_MAX, out);
        let is_advisory = self.data_structure.is_some() || self.message.about.is_some();
        if is_advisory && let Some(count) = advisory::count(name, value) {
            out.put_u8(INTEGER);
            out.put_i32(count);
        } else if value.len() < SHORT_TEXT_BYTES {
            out.put_u8(SHORT_TEXT);
            text::put_short(value, TEXT_BYTES_MAX, out);
        } else {
            out.put_u8(LONG_TEXT);
            text::put_long(value.as_bytes(), out);
        }
    }

    fn write_content(&self, writer: &mut Writer<'_>) {
        let is_text = self.kind == MessageType::Text;
        let rendition = self
            .forward
            .map_or_else(|| for_openwire(self.message), Forward::rendition);
        match (self.view.content(), rendition) {
            (Content::Amqp(_), _) if self.is_native() => writer.bytes(None),
            (Content::Amqp(sections), _) => {
                let content = amqp::message::decode_body(sections, self.view.body_type());
                if is_text && !content.is_empty() {
                    writer.bytes_by(|out| text::put_long(&content, out));
                } else {
                    writer.bytes(Some(&*content).filter(|content| !content.is_empty()));
                }
            }
            (Content::OpenWire { .. }, Some((_, length))) => writer.external_bytes(length, false),
            (Content::Plain(_), Some((_, length))) => writer.external_bytes(length, is_text),
            (Content::OpenWire { bytes, .. }, None) => {
                writer.bytes(Some(bytes).filter(|bytes| !bytes.is_empty()));
            }
            (Content::Plain(body), None) if is_text => {
                writer.bytes_by(|out| text::put_long(body, out));
            }
            (Content::Plain(body), None) => {
                let has_content = matches!(self.kind, MessageType::Bytes | MessageType::Object);
                writer.bytes(Some(body).filter(|_| has_content));
            }
        }
    }
}

impl Encode for Stored<'_> {
    fn code(&self) -> u8 {
        Message::CODE + self.kind as u8
    }

    /// The fields are those of [`Message`] in `frame.rs`, in their order.
    fn write(&self, writer: &mut Writer<'_>) {
        let Self { message, view, .. } = self;
        let mut parts = self.id.map_or_else(|| Parts::of_message(message), |id| *id);
        if self.drops_id_text() {
            parts.text_view = None;
        }
        let id = StoredId {
            parts,
            broker_sequence_id: self.broker_sequence_id,
        };
        let origin = view.original_destination().and_then(Place::parse);
        let group_sequence = view
            .group_sequence()
            .and_then(|number| number.try_into().ok());
        if let Some(forward) = self.forward {
            writer.base(forward.base);
            writer.cached(Some(forward.producer));
        } else {
            writer.base(BaseCommand::default());
            writer.cached(Some(&id.parts.producer));
        }
        writer.cached(self.destination.as_ref());
        writer.cached(None::<&TransactionId>);
        writer.cached(origin.as_ref());
        writer.nested(Some(&id));
        writer.cached(None::<&TransactionId>);
        writer.text(view.group_id());
        writer.int(group_sequence.unwrap_or(0));
        writer.text(view.correlation_id());
        // Another broker must store whatever this one stores.
        writer.bool(view.is_declared_persistent() || message.persistent && self.forward.is_some());
        writer.long(message.expires_ms.cast_signed());
        writer.byte(message.priority.try_into().unwrap_or(i8::MAX));
        writer.nested(self.reply_to.as_ref());
        writer.long(message.timestamp_ms.cast_signed());
        writer.text(view.jms_type());
        self.write_content(writer);
        self.write_properties(writer);
        match &message.about {
            Some(about) => writer.boxed(Some(&Self::alone(about))),
            None => writer.boxed(self.data_structure.as_ref()),
        }
        writer.cached(None::<&ConsumerId>);
        writer.bool(view.is_compressed());
        writer.int(self.redeliveries);
        self.write_rest(writer);
    }
}

impl Stored<'_> {
    /// What brokers tell each other, and what only one kind has.
    fn write_rest(&self, writer: &mut Writer<'_>) {
        let path = self.message.broker_path.iter().map(String::as_str);
        let path = path.chain(self.forward.map(|forward| forward.broker_id));
        let path: Vec<Option<StoredBrokerId<'_>>> =
            path.map(|id| Some(StoredBrokerId(id))).collect();
        writer.array((!path.is_empty()).then_some(&path[..]));
        let [arrival, in_ms, out_ms] = match self.forward.and_then(|forward| forward.numbers) {
            Some(numbers) => [numbers.number, numbers.previous, numbers.floor],
            None => [0, self.message.broker_in_ms, self.sent_ms],
        };
        writer.long(arrival.cast_signed());
        writer.text(self.view.user_id());
        writer.bool(self.is_native());
        if writer.speaks(2, u8::MAX) {
            let is_for_replicamq = self.forward.is_some_and(|it| it.numbers.is_some());
            writer.bool(is_for_replicamq && self.message.implicitly_persistent);
        }
        if writer.speaks(3, u8::MAX) {
            let served = self.forward.and_then(Forward::served_queues);
            let served = served.map(split_list);
            writer.array(served.as_deref());
            writer.long(in_ms.cast_signed());
            writer.long(out_ms.cast_signed());
        }
        if writer.speaks(10, u8::MAX) {
            writer.bool(self.begins_group);
        }
        if self.kind == MessageType::Blob {
            let blob = Blob::of(self.message);
            writer.text(blob.url);
            writer.text(blob.mime_type);
            writer.bool(blob.is_deleted);
        }
    }
}

/// As a [`MessageId`].
#[derive(Debug)]
struct StoredId<'a> {
    parts: Parts<'a>,
    broker_sequence_id: i64,
}

impl Encode for StoredId<'_> {
    fn code(&self) -> u8 {
        MessageId::CODE
    }

    fn write(&self, writer: &mut Writer<'_>) {
        if writer.speaks(10, u8::MAX) {
            writer.text(self.parts.text_view);
        }
        writer.cached(Some(&self.parts.producer));
        writer.long(self.parts.sequence);
        writer.long(self.broker_sequence_id);
    }
}

fn kind(view: MessageView<'_>) -> MessageType {
    match view.body_kind() {
        BodyKind::Empty => MessageType::Plain,
        BodyKind::Text => MessageType::Text,
        BodyKind::Bytes => MessageType::Bytes,
        BodyKind::Map => MessageType::Map,
        BodyKind::Stream => MessageType::Stream,
        BodyKind::Object => MessageType::Object,
        BodyKind::Blob => MessageType::Blob,
    }
}
