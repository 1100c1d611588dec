//! Deliveries to the client, and its PUBACK, PUBREC and PUBCOMP.
//!
//! Deliveries are written in the core's order. One is held back, with those behind it, while a SUBACK has to
//! precede it, the client's receive maximum is reached, or its packet id is in use. The core's credit bounds
//! the number that are held.

use std::collections::{BTreeMap, VecDeque};

use bytes::BytesMut;
use replicamq_core::mqtt::{Opened, PACKET_ID_MAX, SESSION_QUEUE, Step};
use replicamq_core::{
    Absent, Acknowledge, Command, Delivery, DeliveryId, Difference, Disposition, SubscriptionId,
};

use super::encode::{Encoder, Header};
use super::replies::{Awaited, release_if_empty};
use super::unknown_ids::UnknownIds;
use super::{Phase, Session, request};
use crate::mqtt::fault::Fault;
use crate::mqtt::message;
use crate::mqtt::packet::{Ack, ConnectProperties};
use crate::mqtt::wire::kind;
use crate::mqtt::write::Writer;
use crate::session::{Outputs, SessionConfig, Unconverted};

/// The unacknowledged deliveries of a client that sets no receive maximum, unless its connector has a window.
const WINDOW_DEFAULT: u32 = 256;

/// The same for a client that allows more, unless its connector has a larger window.
const WINDOW_MAX: u32 = 4_096;

/// The largest window of a connector. It is below the number of packet ids above [`PACKET_ID_MAX`].
const CONNECTOR_WINDOW_MAX: u32 = 16_000;

/// The credit of a connection that gets QoS 0, to which the receive maximum does not apply. Other connections
/// keep a credit of their window, so that a slow one takes little from a shared subscription.
const QOS_0_CREDIT: u32 = 1_024;

/// Above what the core lets one connection have outstanding.
const HELD_BYTES_MAX: usize = 192 << 20;

/// Held deliveries are written until the output has this size.
const BATCH_BYTES: usize = 64 << 10;

/// A delivery, as an acknowledgement to the core names it.
#[derive(Debug, Clone, Copy)]
struct Handle {
    subscription: SubscriptionId,
    delivery: DeliveryId,
    /// The delivery just before it, if that was from the same subscription.
    previous: Option<DeliveryId>,
}

impl Handle {
    /// Appends an acknowledgement, or extends the last command if that ends with the previous delivery.
    fn acknowledge(self, disposition: Disposition, commands: &mut Vec<Command>) {
        if let Some(Command::Acknowledge(last)) = commands.last_mut()
            && (last.subscription, last.disposition) == (self.subscription, disposition)
            && Some(last.delivery) == self.previous
        {
            last.delivery = self.delivery;
            return;
        }
        commands.push(Command::Acknowledge(Acknowledge {
            first: Some(self.delivery),
            absent: Absent::Settled,
            ..Acknowledge::plain(self.subscription, self.delivery, disposition)
        }));
    }
}

/// The event that a packet id is waiting for.
#[derive(Debug, Clone, Copy)]
enum Flight {
    Puback(Handle),
    Pubrec(Handle),
    /// The receipt of `Step::Received`.
    Recording,
    Pubcomp,
    /// The receipt of `Step::Complete`.
    Completing,
}

#[derive(Debug, Default)]
pub(super) struct Deliveries {
    pub(super) encoder: Encoder,
    pub(super) unconverted: Vec<Unconverted>,
    window: u32,
    credit: u32,
    qos_0_credit: u32,
    packet_bytes_max: Option<u32>,
    flights: BTreeMap<u16, Flight>,
    /// The flights that the client has finished, and that no longer count towards the window.
    completing: usize,
    /// Each with the mark of the SUBSCRIBE packets whose replies precede it.
    held: VecDeque<(Delivery, u64)>,
    last: Option<(SubscriptionId, DeliveryId)>,
    last_shared_id: u16,
    unknown_ids: UnknownIds,
    /// Commands that go to the core at the next opportunity.
    commands: Vec<Command>,
    /// Acknowledgements of the QoS 0 deliveries in the output buffer.
    unwritten: Vec<Command>,
}

/// The QoS of a delivery, and its packet id unless the connection has to assign one.
fn qos_and_id(delivery: &Delivery) -> (u8, Option<u16>) {
    let fields = delivery.message.mqtt.as_ref();
    let (qos, packet_id) = fields.map_or((0, 0), |fields| (fields.qos, fields.packet_id));
    let packet_id = u16::try_from(packet_id).ok();
    if delivery.subscription != SESSION_QUEUE && qos > 0 {
        return (1, packet_id.filter(|id| *id > PACKET_ID_MAX));
    }
    let packet_id = packet_id.filter(|id| *id > 0);
    match (qos, packet_id) {
        (0, _) => (0, None),
        (1, _) | (_, None) => (1, packet_id),
        _ => (2, packet_id),
    }
}

impl Deliveries {
    pub(super) fn configure(&mut self, properties: &ConnectProperties, config: &SessionConfig) {
        let usual = match config.mqtt.window {
            0 => WINDOW_DEFAULT,
            window => window.min(CONNECTOR_WINDOW_MAX),
        };
        let window = properties.receive_maximum.unwrap_or(usual);
        self.window = window.min(WINDOW_MAX.max(usual)).min(config.prefetch_max);
        self.qos_0_credit = QOS_0_CREDIT.min(config.prefetch_max);
        self.packet_bytes_max = properties.packet_bytes_max;
        self.encoder.allow_aliases(properties.topic_aliases_max);
    }

    /// Repeats the PUBREL packets of a resumed session, and asks the core for deliveries.
    pub(super) fn start(&mut self, opened: &Opened, write: &mut BytesMut) {
        self.unknown_ids = UnknownIds::new(opened.queued);
        for packet_id in &opened.released {
            self.flights.insert(*packet_id, Flight::Pubcomp);
            Writer::ack(kind::PUBREL, *packet_id, write);
        }
        if let Some(bytes) = self.packet_bytes_max {
            self.commands.push(request(Step::LimitPackets(bytes), None));
        }
        self.raise_credit(self.window);
    }

    fn raise_credit(&mut self, credit: u32) {
        if credit > self.credit {
            self.credit = credit;
            self.commands.push(request(Step::Start { credit }, None));
        }
    }

    pub(super) fn take_commands(&mut self, commands: &mut Vec<Command>) {
        Unconverted::reject_all(&mut self.unconverted, commands);
        if !self.commands.is_empty() {
            commands.extend(std::mem::take(&mut self.commands));
        }
    }

    /// Acknowledges the QoS 0 deliveries that have been written.
    pub(super) fn report(&mut self, commands: &mut Vec<Command>) {
        Unconverted::reject_all(&mut self.unconverted, commands);
        if !self.unwritten.is_empty() {
            commands.extend(std::mem::take(&mut self.unwritten));
        }
    }

    /// The end of a shared subscription returns its credit, although its deliveries may still be held. A client
    /// that subscribes again and again without acknowledging would collect them without limit.
    pub(super) fn check_held(&self) -> Result<(), Fault> {
        let held = self.held.iter().map(|(delivery, _)| &delivery.message);
        let bytes: usize = held.map(|it| size_of_val(&**it) + it.body.len()).sum();
        if bytes > HELD_BYTES_MAX {
            return Err(Fault::Limit {
                what: "the size of the deliveries that wait for acknowledgements",
                limit: HELD_BYTES_MAX,
            });
        }
        Ok(())
    }

    fn has_capacity_for(&self, delivery: &Delivery) -> bool {
        let (qos, packet_id) = qos_and_id(delivery);
        qos == 0
            || (self.flights.len() - self.completing < self.window as usize
                && packet_id.is_none_or(|id| !self.flights.contains_key(&id)))
    }

    /// A free packet id above those of the core.
    fn shared_id(&mut self) -> u16 {
        let after = self.last_shared_id.max(PACKET_ID_MAX);
        let ids = (after..u16::MAX).chain(PACKET_ID_MAX..after);
        let free = ids
            .map(|id| id + 1)
            .find(|id| !self.flights.contains_key(id));
        self.last_shared_id = free.expect("the window is smaller than the range of ids");
        self.last_shared_id
    }

    /// Handles a PUBACK, PUBREC or PUBCOMP.
    pub(super) fn acknowledged(
        &mut self,
        kind: u8,
        ack: Ack,
        writer: Writer,
        out: &mut Outputs,
    ) -> Result<(), Fault> {
        let packet_id = ack.packet_id;
        let ends_unknown = kind == kind::PUBCOMP && self.unknown_ids.completed(packet_id);
        let Some(flight) = self.flights.get_mut(&packet_id) else {
            if kind == kind::PUBREC && !ack.is_failure {
                self.unknown_ids.received(packet_id, writer, &mut out.write);
            }
            return Ok(());
        };
        match (kind, *flight) {
            (kind::PUBREC, Flight::Pubrec(Handle { delivery, .. })) if !ack.is_failure => {
                *flight = Flight::Recording;
                let step = Step::Received {
                    delivery,
                    packet_id,
                };
                (out.commands).push(request(step, Some(Awaited::Received(packet_id))));
            }
            (kind::PUBACK, Flight::Puback(handle)) | (kind::PUBREC, Flight::Pubrec(handle)) => {
                self.flights.remove(&packet_id);
                handle.acknowledge(Disposition::Accepted, &mut out.commands);
            }
            (kind::PUBCOMP, Flight::Pubcomp) => {
                *flight = Flight::Completing;
                self.completing += 1;
                let awaited = Some(Awaited::Complete(packet_id));
                (out.commands).push(request(Step::Complete(packet_id), awaited));
            }
            (kind::PUBREC, Flight::Pubcomp) => Writer::ack(kind::PUBREL, packet_id, &mut out.write),
            (kind::PUBREC, Flight::Recording) | (kind::PUBCOMP, Flight::Completing) => {}
            _ if ends_unknown => {}
            _ => {
                return Err(Fault::Protocol(
                    "an acknowledgement does not match the state of its delivery",
                ));
            }
        }
        Ok(())
    }

    /// The PUBREC is committed.
    pub(super) fn recorded(&mut self, packet_id: u16, write: &mut BytesMut) {
        if let Some(flight @ Flight::Recording) = self.flights.get_mut(&packet_id) {
            *flight = Flight::Pubcomp;
            Writer::ack(kind::PUBREL, packet_id, write);
        }
    }

    /// The PUBCOMP is committed.
    pub(super) fn completed(&mut self, packet_id: u16) {
        if let Some(Flight::Completing) = self.flights.get(&packet_id) {
            self.flights.remove(&packet_id);
            self.completing -= 1;
        }
    }
}

impl Session {
    /// The oldest held delivery, if it can be written now.
    pub(super) fn next_held(&self) -> Option<&Delivery> {
        let (delivery, mark) = self.deliveries.held.front()?;
        self.is_writable(delivery, *mark).then_some(delivery)
    }

    /// Whether a delivery has QoS 0, and comes from a queue that can outlast this connection.
    pub(super) fn is_lasting_qos_0(&self, delivery: &Delivery) -> bool {
        (self.is_persistent || delivery.subscription != SESSION_QUEUE)
            && qos_and_id(delivery).0 == 0
    }

    fn is_writable(&self, delivery: &Delivery, mark: u64) -> bool {
        self.phase == Phase::Connected
            && self.subscriptions.has_answered(mark)
            && self.deliveries.has_capacity_for(delivery)
    }

    /// Whether [`Session::deliver`] would write this delivery, which may be the oldest held one.
    pub(super) fn is_next(&self, delivery: &Delivery) -> bool {
        match self.deliveries.held.front() {
            None => self.is_writable(delivery, self.subscriptions.mark()),
            Some((first, mark)) => is_same(first, delivery) && self.is_writable(first, *mark),
        }
    }

    /// Writes or holds a new delivery, or writes the one that `take_deferred` returned.
    pub(super) fn deliver(&mut self, delivery: &Delivery, write: &mut BytesMut) {
        if !self.is_next(delivery) {
            let deliveries = &mut self.deliveries;
            deliveries.encoder.prepared = None;
            let front = deliveries.held.front();
            if front.is_none_or(|(first, _)| !is_same(first, delivery)) {
                let mark = self.subscriptions.mark();
                deliveries.held.push_back((delivery.clone(), mark));
            }
            return;
        }
        self.deliveries.held.pop_front();
        self.send(delivery, write);
        // A gap has to end the output, and only an effect can have a body prepared.
        while self.deliveries.encoder.gap.is_none()
            && write.len() < BATCH_BYTES
            && self.next_held().is_some_and(is_ordinary)
            && let Some((delivery, _)) = self.deliveries.held.pop_front()
        {
            self.send(&delivery, write);
        }
        release_if_empty(&mut self.deliveries.held);
    }

    fn send(&mut self, delivery: &Delivery, write: &mut BytesMut) {
        let deliveries = &mut self.deliveries;
        let last = (deliveries.last).replace((delivery.subscription, delivery.delivery));
        let handle = Handle {
            subscription: delivery.subscription,
            delivery: delivery.delivery,
            previous: last.and_then(|(of, id)| (of == delivery.subscription).then_some(id)),
        };
        let body = deliveries.encoder.prepared.take();
        let (qos, stable_id) = qos_and_id(delivery);
        if qos == 0 {
            deliveries.raise_credit(deliveries.qos_0_credit);
        }
        if delivery.subscription == SESSION_QUEUE {
            if let Some(packet_id) = stable_id.filter(|_| delivery.redelivered) {
                deliveries.unknown_ids.claim(packet_id);
            }
            deliveries.unknown_ids.advance(delivery.redelivered);
            deliveries.unknown_ids.release(self.writer, write);
        }
        // A client that has seen a QoS 2 PUBLISH keeps its packet id until the handshake is complete.
        let is_own = stable_id.is_some() && delivery.subscription == SESSION_QUEUE;
        let must_finish = qos == 2
            || (is_own
                && self
                    .config
                    .compatibility
                    .selects(Difference::MqttExpiredDelivery));
        let may_expire = !(must_finish && delivery.redelivered);
        if may_expire && (1..=self.unix_ms).contains(&delivery.message.expires_ms) {
            return handle.acknowledge(Disposition::Expired, &mut deliveries.commands);
        }
        let payload = match message::payload(&delivery.message, body, self.config.inflate_limit) {
            Ok(payload) => payload,
            Err(reason) => {
                return deliveries
                    .unconverted
                    .push(Unconverted::new(delivery, reason));
            }
        };
        let header = Header {
            writer: self.writer,
            qos,
            is_duplicate: delivery.redelivered && stable_id.is_some(),
            packet_id: (qos > 0).then(|| stable_id.unwrap_or_else(|| deliveries.shared_id())),
            unix_ms: self.unix_ms,
            virtual_topics: self.config.mqtt.virtual_topics,
        };
        let encoder = &mut deliveries.encoder;
        if let Err(oversized) = encoder.publish(header, &delivery.message, payload, write) {
            self.refusals.add(&oversized);
            let step = Step::TooLarge(handle.subscription, handle.delivery);
            return deliveries.commands.push(request(step, None));
        }
        match header.packet_id {
            None => handle.acknowledge(Disposition::Accepted, &mut deliveries.unwritten),
            Some(packet_id) if qos == 1 => {
                deliveries.flights.insert(packet_id, Flight::Puback(handle));
            }
            Some(packet_id) => {
                deliveries.flights.insert(packet_id, Flight::Pubrec(handle));
            }
        }
    }
}

fn is_same(one: &Delivery, other: &Delivery) -> bool {
    (one.subscription, one.delivery) == (other.subscription, other.delivery)
}

fn is_ordinary(delivery: &Delivery) -> bool {
    delivery.message.external_body.is_none() && !message::is_laborious(&delivery.message)
}
