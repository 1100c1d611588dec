//! The packet ids of QoS 2. Each is stored in the batch that stores or deletes its message. A publisher's id is never
//! recorded earlier, because a blocked send runs again and would count as its own duplicate.

use replicamq_proto::store::v1::Message;

use crate::api::command::{Acknowledge, Disposition, Send};
use crate::api::effect::Effect;
use crate::api::ids::DeliveryId;
use crate::api::mqtt::SESSION_QUEUE;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::inbound::send::SendOutcome;
use crate::keyspace::mqtt::Part;
use crate::message::survey::checksum;
use crate::state::body::fingerprint;
use crate::state::connection::Connection;
use crate::state::discard::DiscardReason;
use crate::state::mqtt::Session;
use crate::state::outbox::Safe;
use crate::util::slab::Key;

/// The session and packet id of a QoS 2 publication.
pub(in crate::broker) type Packet = (Key<Session>, u16);

impl Broker {
    /// Sends a QoS 2 publication unless the session already has it under its packet id. The id joins the message's batch.
    pub(in crate::broker) fn publish_exactly_once(
        &mut self,
        connection: Key<Connection>,
        packet: Packet,
        send: Box<Send>,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let content = content_of(&send.message);
        if self.has_packet(packet, content) {
            self.count_discard(DiscardReason::Duplicate, &send.message);
            return Ok(self.outbox.everything());
        }
        Ok(match self.route_send(connection, send, effects)? {
            SendOutcome::Done(safe) => safe.max(self.record_packet(packet, content)),
            SendOutcome::Deferred(safe) => safe,
        })
    }

    pub(in crate::broker) fn packet_of(
        &self,
        connection: Key<Connection>,
        message: &Message,
    ) -> Option<Packet> {
        let fields = message.mqtt.as_ref().filter(|fields| fields.qos == 2)?;
        let session = self.clients.connections[connection].mqtt?;
        Some((session, fields.packet_id.try_into().ok()?))
    }

    /// A publisher that restarts without its state uses the id again for another message.
    fn has_packet(&self, (session, id): Packet, content: u64) -> bool {
        let known = self.mqtt.sessions[session].received.get(&id);
        known.is_some_and(|known| known.is_none_or(|known| known == content))
    }

    fn record_packet(&mut self, (session, id): Packet, content: u64) -> Safe {
        self.mqtt.sessions[session]
            .received
            .insert(id, Some(content));
        self.put_part(session, Part::Received(id), Some(&content.to_be_bytes()))
    }

    pub(super) fn release_packet(&mut self, key: Key<Session>, id: u16) -> Result<Safe, Refusal> {
        let session = &mut self.mqtt.sessions[key];
        // A deletion by an earlier connection is committed: this one's `Open` waited for it.
        if session.received.remove(&id).is_none() {
            return Err(Refusal::DeliveryUnknown);
        }
        Ok(self.put_part(key, Part::Received(id), None))
    }

    pub(super) fn delivery_received(
        &mut self,
        connection: Key<Connection>,
        (delivery, id): (DeliveryId, u16),
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let key = self.clients.connections[connection].mqtt;
        let key = key.ok_or(Refusal::NotConnected)?;
        let acknowledge = Acknowledge::plain(SESSION_QUEUE, delivery, Disposition::Accepted);
        let safe = self.acknowledge(connection, &acknowledge, effects)?;
        Ok(safe.max(self.await_completion(key, id)))
    }

    /// Records that a QoS 2 delivery awaits its PUBCOMP.
    pub(super) fn await_completion(&mut self, key: Key<Session>, id: u16) -> Safe {
        let session = &mut self.mqtt.sessions[key];
        session.last_released += 1;
        session.released.insert(id, session.last_released);
        let position = session.last_released.to_be_bytes();
        self.put_part(key, Part::Released(id), Some(&position))
    }

    pub(super) fn complete_packet(&mut self, key: Key<Session>, id: u16) -> Safe {
        if self.mqtt.sessions[key].released.remove(&id).is_none() {
            return self.outbox.everything();
        }
        self.put_part(key, Part::Released(id), None)
    }

    /// Writes or, without a value, deletes a record of a session, if the session is persistent.
    pub(super) fn put_part(&mut self, key: Key<Session>, part: Part, value: Option<&[u8]>) -> Safe {
        let session = &self.mqtt.sessions[key];
        if !session.record.is_persistent {
            return Safe::Now;
        }
        let key = part.key(session.number);
        match value {
            Some(value) => self.outbox.encoder.put(&key, value),
            None => self.outbox.encoder.delete(&key),
        }
        self.outbox.this_batch()
    }
}

/// Removes the publisher's packet id. Call this after flow control: a blocked send still needs the id.
pub(in crate::broker) fn clear_packet_id(message: &mut Message) {
    if let Some(fields) = &mut message.mqtt {
        fields.packet_id = 0;
    }
}

/// A hash of the topic and the payload. It is stored, so it must not change.
fn content_of(message: &Message) -> u64 {
    let (_, body) = fingerprint(message);
    checksum(body, message.destination.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_hash_does_not_change() {
        let message = Message {
            destination: "/topic/t".to_owned(),
            body: "payload".into(),
            ..Message::default()
        };
        assert_eq!(content_of(&message), 0x9a20_cc16_7325_dfe6);
    }
}
