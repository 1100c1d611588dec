//! The steps that MQTT adds to a send. A QoS 2 packet id is never recorded before its message is published
//! or discarded, because a blocked send runs again and would count as its own duplicate.

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::api::command::Send;
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::inbound::send::SendOutcome;
use crate::keyspace::mqtt::Part;
use crate::state::connection::Connection;
use crate::state::discard::DiscardReason;
use crate::state::mqtt::Session;
use crate::state::outbox::Safe;
use crate::state::transaction::{Copied, Target};
use crate::util::slab::Key;

/// The session and packet id of a QoS 2 publication.
pub(in crate::broker) type Packet = (Key<Session>, u16);

impl Broker {
    /// Sends a QoS 2 publication unless the session already has its packet id. The id joins the message's batch.
    pub(in crate::broker) fn publish_exactly_once(
        &mut self,
        connection: Key<Connection>,
        packet: Packet,
        send: Box<Send>,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        if self.has_packet(packet) {
            self.count_discard(DiscardReason::Duplicate, &send.message);
            return Ok(self.outbox.everything());
        }
        Ok(match self.route_send(connection, send, effects)? {
            SendOutcome::Done(safe) => safe.max(self.record_packet(packet)),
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

    fn has_packet(&self, (session, id): Packet) -> bool {
        self.mqtt.sessions[session].received.contains(&id)
    }

    fn record_packet(&mut self, (session, id): Packet) -> Safe {
        self.mqtt.sessions[session].received.insert(id);
        self.put_part(session, Part::Received(id), Some(&[]))
    }

    /// Stored copies lose their target when a transaction is staged or prepared, so they name it.
    pub(in crate::broker) fn name_queues(&self, copies: &mut [Copied]) {
        for copy in copies {
            if let (Target::Queue(key), Some(fields)) = (copy.target, &mut copy.message.mqtt)
                && self.feeds[key].is_mqtt()
            {
                self.address(copy.target).name.clone_into(&mut fields.queue);
                copy.encoded_bytes = copy.message.encoded_len();
            }
        }
    }
}

/// Removes the publisher's packet id. Call this after flow control: a blocked send still needs the id.
pub(in crate::broker) fn clear_packet_id(message: &mut Message) {
    if let Some(fields) = &mut message.mqtt {
        fields.packet_id = 0;
    }
}
