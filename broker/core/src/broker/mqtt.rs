//! The replicated state of MQTT: sessions, subscriptions, wills, retained messages and QoS 2 handshakes.
//!
//! A session with a subscription owns a queue, which gets one copy of each matching topic message in the
//! batch that publishes it. A copy's packet id follows from its position in that queue. Every master
//! therefore delivers it under the same id, without a commit for each delivery.

mod archive;
mod handshake;
mod inspect;
mod queue;
mod restore;
mod retained;
mod retroactive;
mod route;
mod session;
mod share;
mod subscribe;

use crate::api::effect::Effect;
use crate::api::ids::ConnectionId;
use crate::api::mqtt::Step;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::state::connection::Connection;
use crate::state::discard::DiscardReason;
use crate::state::outbox::Safe;
use crate::util::slab::Key;

pub(in crate::broker) use archive::exported as exported_session;
pub(in crate::broker) use handshake::clear_packet_id;
pub(in crate::broker) use restore::StoredMqtt;
pub(in crate::broker) use route::{Listing, SessionCopy, is_retained};

impl Broker {
    pub(super) fn mqtt_step(
        &mut self,
        connection: Key<Connection>,
        step: Step,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let Some(session) = self.clients.connections[connection].mqtt else {
            let Step::Open(open) = step else {
                return Err(Refusal::NotConnected);
            };
            return self.open_session(connection, *open, effects);
        };
        match step {
            Step::Open(_) => Err(Refusal::AlreadyConnected),
            Step::Start { credit } => self.start_deliveries(session, credit, effects),
            Step::Subscribe(filter, options) => {
                self.subscribe_session(session, (filter, options), effects)
            }
            Step::Unsubscribe(filter) => self.unsubscribe_session(session, &filter, effects),
            Step::Release(packet_id) => self.release_packet(session, packet_id),
            Step::Received {
                delivery,
                packet_id,
            } => self.delivery_received(connection, (delivery, packet_id), effects),
            Step::Complete(packet_id) => Ok(self.complete_packet(session, packet_id)),
            Step::LimitPackets(bytes) => {
                self.mqtt.sessions[session].packet_bytes_max = bytes as usize;
                Ok(Safe::Now)
            }
            Step::TooLarge(subscription, delivery) => Ok(self.end_delivery(
                session,
                (subscription, delivery),
                DiscardReason::TooLarge,
                effects,
            )),
            Step::Close {
                keeps_will,
                expiry_s,
            } => Ok(self.close_session(session, keeps_will, expiry_s)),
        }
    }

    /// A command of this connection may have made space for more retained or withheld messages.
    pub(super) fn continue_replays_of(&mut self, id: ConnectionId, effects: &mut Vec<Effect>) {
        if !(self.mqtt.replays.is_empty() && self.mqtt.withheld.is_empty())
            && let Some(connection) = self.clients.by_id.get(&id)
            && let Some(session) = self.clients.connections[*connection].mqtt
        {
            self.mqtt.wake(session);
            self.continue_replay(session, effects);
        }
    }

    /// Publishes due wills, ends expired sessions, and continues the work on retained messages.
    pub(super) fn mqtt_tick(&mut self, effects: &mut Vec<Effect>) {
        self.run_session_timers(effects);
        self.expire_retained();
        // Its send has been withdrawn.
        self.dispatcher
            .listed
            .take_if(|it| it.is_stale(self.now_ms));
        self.continue_replays(effects);
        self.continue_consumer_replays(effects);
        // Expiry and operators also make space.
        let waiting = self
            .mqtt
            .withheld
            .iter()
            .filter(|(_, it)| !it.jobs.is_empty());
        self.mqtt.woken.extend(waiting.map(|(key, _)| *key));
        self.continue_shares(effects);
    }
}
