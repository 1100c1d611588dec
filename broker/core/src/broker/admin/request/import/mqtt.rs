//! Imports retained messages, and the backlogs of MQTT sessions and shared subscriptions.

use replicamq_proto::archive::v1::{self as wire, TargetKind};
use replicamq_proto::store::v1::Message;

use super::{Arrival, Written, unfit_message};
use crate::api::address::{ADVISORIES, DestinationKind};
use crate::api::admin::Failure;
use crate::api::effect::Effect;
use crate::api::mqtt::PACKET_ID_MAX;
use crate::api::refusal::Refusal;
use crate::broker::Broker;

impl Broker {
    /// The messages keep their packet ids, by which a client recognizes a QoS 2 message that it already has. A later
    /// message may get the same id, and the connection then holds it back, as it does when the ids wrap around.
    pub(super) fn import_to_mqtt(
        &mut self,
        target: &wire::Target,
        arrivals: Vec<Arrival>,
        effects: &mut Vec<Effect>,
    ) -> Result<Written, Failure> {
        for Arrival { message, .. } in &arrivals {
            self.imported_topic(message)?;
            let fields = message.mqtt.as_ref();
            if fields.is_none_or(|it| it.qos > 2 || it.packet_id > u32::from(PACKET_ID_MAX)) {
                return Err(unfit_message(message, "has no valid QoS and packet id").into());
            }
        }
        let queue = if target.kind() == TargetKind::MqttSession {
            self.import_session(target, effects)?
        } else {
            self.mqtt_backlog(target).ok_or_else(|| {
                Failure::Conflict("the sessions of this shared subscription have ended".to_owned())
            })?
        };
        Ok(self.append_arrivals(queue, arrivals))
    }

    /// A topic keeps the retained message that it has. Current subscribers receive nothing.
    pub(super) fn import_retained(&mut self, arrivals: Vec<Arrival>) -> Result<Written, Refusal> {
        let mut names = Vec::new();
        for arrival in &arrivals {
            names.push(self.imported_topic(&arrival.message)?.to_owned());
        }
        for (index, (arrival, name)) in arrivals.into_iter().zip(&names).enumerate() {
            if self.mqtt.retained.get(name).is_some() {
                continue;
            }
            if let Err(limit) = self
                .check_retained_space()
                .and_then(|()| self.check_overdraft())
            {
                return Ok((index, Some(limit)));
            }
            let message = self.with_body(arrival.message, arrival.upload);
            self.put_retained(name, &message);
        }
        Ok((names.len(), None))
    }

    fn imported_topic<'a>(&self, message: &'a Message) -> Result<&'a str, Refusal> {
        let address = self.parse(&message.destination)?;
        if address.kind != DestinationKind::Topic || address.name.starts_with(ADVISORIES) {
            return Err(unfit_message(
                message,
                "was not sent to a topic that MQTT clients can read",
            ));
        }
        Ok(address.name)
    }
}
