//! The subscriptions of a session, and the MESSAGE frames that go to them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use replicamq_core::{AcknowledgeMode, Command, Delivery, DeliveryId, MessageView, SubscriptionId};
use replicamq_proto::store::v1::{BodyType, Message};

use super::outstanding::{Deliveries, Outstanding, Returned, with_distinct_id};
use crate::duplicate_key::{DUPLICATE_KEY, RECEIVED_KEY};
use crate::plain::{self, Body, InflateLimit, Unreadable};
use crate::session::{Gap, Unconverted, for_stomp};
use crate::stomp::Version;
use crate::stomp::write::{
    Escapes, Part, put_bare_body, put_body, put_decimal, put_gap, put_header, put_number_header,
    put_text,
};
use crate::transform::{self, Conversion, Wanted};

/// What a JMS client's property cannot be called here: some clients believe the last header of a name.
const OWN: [&str; 10] = [
    "ack",
    "content-length",
    "destination",
    "expires",
    "message-id",
    "persistent",
    "priority",
    "redelivered",
    "subscription",
    "timestamp",
];

/// Room for the headers of a MESSAGE whose length is known beforehand.
const MESSAGE_EXTRA_BYTES: usize = 192;

/// How a client names a subscription.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    /// By the `id` header.
    Id(String),
    /// In 1.0 by its destination.
    Destination(String),
}

#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) name: Name,
    pub(super) mode: AcknowledgeMode,
    pub(super) durable: Option<String>,
    pub(super) outstanding: Outstanding,
    pub(super) returned: Returned,
    pub(super) wanted: Wanted,
    /// A body that cannot be converted is replaced by an error header. A browser consumes nothing, and a client
    /// that asks for descriptions leaves such a message in its queue.
    accepts_errors: bool,
    /// The newest delivery that the client has to acknowledge.
    pub(super) last_delivery: Option<DeliveryId>,
    destination: String,
    /// The beginning of every MESSAGE, as bytes.
    head: Vec<u8>,
    /// `head` ends within the `ack` header: the delivery is still to come.
    head_wants_delivery: bool,
    /// The last delivery in the write buffer, if the core has to hear of it.
    unreported: Option<DeliveryId>,
}

/// What a subscription is made of.
#[derive(Debug)]
pub(super) struct Opening {
    pub(super) name: Name,
    pub(super) mode: AcknowledgeMode,
    pub(super) wanted: Wanted,
    pub(super) is_browser: bool,
    pub(super) destination: String,
    pub(super) durable: Option<String>,
    /// The client means to send ACKs, even if a browser needs none.
    pub(super) acknowledges: bool,
}

/// The settings of a session that affect its MESSAGE frames.
#[derive(Debug, Clone, Copy)]
pub(super) struct Style {
    pub(super) escapes: Escapes,
    pub(super) limit: InflateLimit,
}

/// All subscriptions of a session.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    last: u64,
    /// Added to a subscription's id in the `ack` header.
    handle_base: u64,
    /// The version of a client that acknowledges single messages by their ids.
    individual: Option<Version>,
    /// As in ActiveMQ, several subscriptions can have one name.
    by_name: BTreeMap<Name, BTreeSet<SubscriptionId>>,
    by_id: BTreeMap<SubscriptionId, Subscription>,
    /// Those with something unreported, each once; some may have ended since.
    unreported: Vec<SubscriptionId>,
    /// Where the last MESSAGE lacks its body.
    pub(super) gap: Option<Gap>,
    pub(super) unconverted: Vec<Unconverted>,
}

impl Subscriptions {
    pub(super) fn new(handle_base: u64) -> Self {
        Self {
            handle_base,
            ..Self::default()
        }
    }

    /// Reads an `ack` header. One from another connection gives a subscription that does not exist.
    pub(super) fn parse_ack(&self, text: &str) -> Option<(SubscriptionId, DeliveryId)> {
        let (handle, delivery) = text.split_once('-')?;
        let id = handle.parse::<u64>().ok()?.wrapping_sub(self.handle_base);
        Some((SubscriptionId(id), DeliveryId(delivery.parse().ok()?)))
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The newest subscription with this name.
    pub(super) fn find(&self, name: &Name) -> Option<SubscriptionId> {
        self.by_name.get(name)?.last().copied()
    }

    pub(super) fn has_automatic(&self) -> bool {
        let mut all = self.by_id.values();
        all.any(|subscription| subscription.mode == AcknowledgeMode::Auto)
    }

    /// A client of 1.0 may give a subscription an id and then speak of its destination.
    pub(super) fn find_by_destination(&self, name: &Name) -> Option<SubscriptionId> {
        let Name::Destination(destination) = name else {
            return None;
        };
        let mut all = self.by_id.iter();
        let found = all.find(|(_, subscription)| subscription.destination == *destination);
        found.map(|(id, _)| *id)
    }

    pub(super) fn get(&self, id: SubscriptionId) -> Option<&Subscription> {
        self.by_id.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: SubscriptionId) -> Option<&mut Subscription> {
        self.by_id.get_mut(&id)
    }

    /// The first subscription for which `found` returns something, among those with this name or all.
    pub(super) fn find_map<T>(
        &mut self,
        name: Option<&Name>,
        mut found: impl FnMut(&mut Subscription) -> Option<T>,
    ) -> Option<(SubscriptionId, T)> {
        let Some(name) = name else {
            let mut all = self.by_id.iter_mut();
            return all.find_map(|(id, each)| Some((*id, found(each)?)));
        };
        let mut named = self.by_name.get(name)?.iter();
        named.find_map(|id| Some((*id, found(self.by_id.get_mut(id)?)?)))
    }

    pub(super) fn open(&mut self, opening: Opening, version: Version) -> SubscriptionId {
        self.last += 1;
        if version != Version::V1_2 && opening.mode == AcknowledgeMode::Individual {
            self.individual = Some(version);
        }
        let id = SubscriptionId(self.last);
        let named = self.by_name.entry(opening.name.clone()).or_default();
        named.insert(id);
        self.by_id.insert(
            id,
            Subscription::new(opening, self.handle_base + id.0, version),
        );
        id
    }

    /// Forgets a subscription. What is in the write buffer goes out before
    /// anything else can, so it counts as written: it must not come again.
    pub(super) fn close(&mut self, id: SubscriptionId, commands: &mut Vec<Command>) {
        let Some(subscription) = self.by_id.remove(&id) else {
            return;
        };
        if let Some(named) = self.by_name.get_mut(&subscription.name) {
            named.remove(&id);
            if named.is_empty() {
                self.by_name.remove(&subscription.name);
            }
        }
        if let Some(last) = subscription.unreported {
            commands.push(Command::Written {
                subscription: id,
                last,
            });
        }
    }

    /// Tells the core what has gone to the socket.
    pub(super) fn report(&mut self, commands: &mut Vec<Command>) {
        Unconverted::reject_all(&mut self.unconverted, commands);
        for id in self.unreported.drain(..) {
            let subscription = self.by_id.get_mut(&id);
            if let Some(last) = subscription.and_then(|each| each.unreported.take()) {
                commands.push(Command::Written {
                    subscription: id,
                    last,
                });
            }
        }
    }

    /// Whether an ACK with this delivery's message id could also mean another message.
    fn is_ambiguous(&self, delivery: &Delivery) -> bool {
        let Some(version) = self.individual else {
            return false;
        };
        let Some(own @ Outstanding::Any(_)) =
            self.get(delivery.subscription).map(|it| &it.outstanding)
        else {
            return false;
        };
        let Message {
            id, destination, ..
        } = &*delivery.message;
        // In 1.0, an ACK need not name its subscription.
        let mut others = self
            .by_id
            .values()
            .filter_map(|it| it.outstanding.individual(id));
        own.individual(id).is_some()
            || version == Version::V1_0 && others.any(|it| it.destination != *destination)
    }

    /// Writes a MESSAGE. One for a subscription that has ended meanwhile is
    /// dropped: the core gives it to somebody else.
    pub(super) fn deliver(
        &mut self,
        delivery: &Delivery,
        body: Option<Body>,
        style: Style,
        out: &mut BytesMut,
    ) {
        let renamed = self
            .is_ambiguous(delivery)
            .then(|| with_distinct_id(delivery));
        let delivery = renamed.as_ref().unwrap_or(delivery);
        let Some(subscription) = self.by_id.get_mut(&delivery.subscription) else {
            return;
        };
        match subscription.write(delivery, body, style, out) {
            Ok(gap) => self.gap = gap,
            Err(reason) => return self.unconverted.push(Unconverted::new(delivery, reason)),
        }
        match subscription.mode {
            AcknowledgeMode::Auto => {
                if subscription.unreported.replace(delivery.delivery).is_none() {
                    self.unreported.push(delivery.subscription);
                }
            }
            AcknowledgeMode::Cumulative | AcknowledgeMode::Individual => {
                subscription.last_delivery = Some(delivery.delivery);
                let outstanding = &mut subscription.outstanding;
                outstanding.delivered(delivery.delivery, &delivery.message);
            }
        }
    }
}

impl Subscription {
    fn new(opening: Opening, handle: u64, version: Version) -> Self {
        let head_wants_delivery = version == Version::V1_2 && opening.acknowledges;
        let mut head = BytesMut::new();
        head.put_slice(b"MESSAGE\n");
        if let Name::Id(name) = &opening.name {
            put_header(&mut head, "subscription", name, version.into());
        }
        if head_wants_delivery {
            head.put_slice(b"ack:");
            put_decimal(&mut head, handle);
            head.put_u8(b'-');
        }
        let outstanding = match (version, opening.mode) {
            (Version::V1_2, _) | (_, AcknowledgeMode::Auto) => Outstanding::Untracked,
            (_, AcknowledgeMode::Cumulative) => Outstanding::InOrder(VecDeque::new()),
            (_, AcknowledgeMode::Individual) => Outstanding::Any(BTreeMap::new()),
        };
        Self {
            name: opening.name,
            mode: opening.mode,
            durable: opening.durable,
            outstanding,
            returned: Returned::default(),
            wanted: opening.wanted,
            accepts_errors: opening.is_browser || opening.wanted == Wanted::Described,
            last_delivery: None,
            destination: opening.destination,
            head: head.to_vec(),
            head_wants_delivery,
            unreported: None,
        }
    }

    /// These deliveries go back to their queue, and may come again behind later ones.
    pub(super) fn note_returned(&mut self, deliveries: &Deliveries) {
        if self.mode == AcknowledgeMode::Cumulative {
            self.returned.extend(deliveries);
        }
    }

    fn write(
        &self,
        delivery: &Delivery,
        body: Option<Body>,
        style: Style,
        out: &mut BytesMut,
    ) -> Result<Option<Gap>, Unreadable> {
        let message: &Message = &delivery.message;
        let Style { escapes, limit } = style;
        let streamed = for_stomp(message).filter(|_| body.is_none());
        let conversion = self.wanted.conversion(message);
        let body = body.map_or_else(
            || transform::body(message, conversion, limit),
            |Body(made)| made.map(Cow::Owned),
        );
        let failure = body.as_ref().err().filter(|_| streamed.is_none());
        if let Some(reason) = failure.filter(|_| !self.accepts_errors) {
            return Err(*reason);
        }
        self.write_head(delivery, escapes, out);
        if self.wanted == Wanted::Described {
            let description = transform::description(message, failure.copied());
            put_header(out, transform::BODY_TYPE_HEADER, description, escapes);
        }
        let transformation = conversion.and_then(Conversion::name);
        if let Some(name) = transformation {
            put_header(out, transform::HEADER, name, escapes);
        }
        let is_replaced = |name: &str| {
            name == RECEIVED_KEY || transformation.is_some() && name == transform::HEADER
        };
        let mut put_property = |name: &str, value: &str| {
            put_header(out, name, value, escapes);
            if name == DUPLICATE_KEY {
                put_header(out, RECEIVED_KEY, value, escapes);
            }
        };
        for header in message.headers.iter().filter(|one| !is_replaced(&one.name)) {
            put_property(&header.name, &header.value);
        }
        let properties = plain::properties(message)
            .filter(|(name, _)| !OWN.contains(&&**name) && !is_replaced(name));
        for (name, value) in properties {
            put_property(&name, &value);
        }
        // Without `content-length`, a client that forwards a transformed message has it transformed back.
        let is_text =
            MessageView::new(message).body_type() == BodyType::Text || transformation.is_some();
        if let Some((conversion, bytes)) = streamed {
            let has_nul = message
                .external_body
                .as_ref()
                .is_some_and(|body| body.has_nul);
            return Ok(Some(Gap {
                message: Arc::clone(&delivery.message),
                conversion,
                bytes,
                tail_bytes: put_gap(out, (has_nul || !is_text).then_some(bytes)),
            }));
        }
        let body = body.unwrap_or_else(|unreadable| {
            put_header(
                out,
                transform::ERROR_HEADER,
                &unreadable.to_string(),
                escapes,
            );
            Cow::default()
        });
        if is_text && memchr::memchr(0, &body).is_none() {
            put_bare_body(out, &body);
        } else {
            put_body(out, &body);
        }
        Ok(None)
    }

    /// Writes the command and the headers that the broker sets on every MESSAGE.
    fn write_head(&self, delivery: &Delivery, escapes: Escapes, out: &mut BytesMut) {
        let message: &Message = &delivery.message;
        out.reserve(self.head.len() + message_bytes(message));
        out.put_slice(&self.head);
        if self.head_wants_delivery {
            put_decimal(out, delivery.delivery.0);
            out.put_u8(b'\n');
        }
        out.put_slice(b"message-id:");
        put_text(out, &message.id, escapes, Part::Value);
        out.put_slice(b"\ndestination:");
        put_text(out, &message.destination, escapes, Part::Value);
        put_number_header(out, b"\ntimestamp:", message.timestamp_ms);
        put_number_header(out, b"priority:", message.priority.into());
        // ActiveMQ's clients rely on it, and on 0 for never.
        put_number_header(out, b"expires:", message.expires_ms);
        if MessageView::new(message).is_declared_persistent() {
            out.put_slice(b"persistent:true\n");
        }
        if delivery.redelivered {
            out.put_slice(b"redelivered:true\n");
            let count = u64::from(delivery.redeliveries) + 1;
            put_number_header(out, b"JMSXDeliveryCount:", count);
        }
    }

    /// Tells a browser that it has seen everything, the way ActiveMQ does.
    pub(super) fn write_browse_end(&self, escapes: Escapes, out: &mut BytesMut) {
        out.put_slice(&self.head);
        if self.head_wants_delivery {
            out.put_slice(b"0\n");
        }
        put_header(out, "destination", &self.destination, escapes);
        out.put_slice(b"message-id:0\nbrowser:end\n");
        put_body(out, b"");
    }
}

/// About how long the frame of a message is, so that the buffer grows once.
fn message_bytes(message: &Message) -> usize {
    let headers = message.headers.iter();
    let headers_bytes: usize = headers
        .map(|each| each.name.len() + each.value.len() + 2)
        .sum();
    headers_bytes
        + message.id.len()
        + message.destination.len()
        + message.body.len()
        + MESSAGE_EXTRA_BYTES
}
