//! Forwarded messages, in both directions.

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::network::{BridgeCommand, TransferNumbers};
use replicamq_core::provenance::{ALL_QUEUES, set_served_queues};
use replicamq_proto::store::v1 as store;

use super::{Bridging, for_core, path_of};
use crate::amqp::message::activemq::{Forwarded, is_slow_to_unwrap, unwrap};
use crate::openwire::dispatch::Forward;
use crate::openwire::session::exception::Exception;
use crate::openwire::session::{Answer, Failure, Session, wanted};
use crate::openwire::store::restore_ids;
use crate::openwire::{Destination, ExceptionResponse, Message, MessageId, Unfit, native};
use crate::session::Outputs;

impl Session {
    pub(super) fn forward(
        &mut self,
        bridging: &mut Bridging,
        (message, numbers): (&Arc<store::Message>, TransferNumbers),
        write: &mut BytesMut,
    ) {
        let base = bridging.next_command(true);
        let is_replicamq = bridging.bridge.remote.is_replicamq;
        let forwarded = if is_replicamq {
            Forwarded::unchanged(message)
        } else {
            Forwarded::to_activemq(message, self.unix_ms)
        };
        let forward = Forward {
            base,
            producer: &bridging.producer,
            broker_id: &self.config.openwire.broker_id,
            numbers: is_replicamq.then_some(numbers),
            message: &forwarded.message,
            has_amqp_id: forwarded.has_amqp_id,
        };
        let (number, rendition) = (numbers.number, forward.rendition());
        match self.encoder.encode(&forward, write) {
            Ok(()) => {
                bridging.forwarded.insert(base.command_id, number);
                self.note_gap(message, rendition);
            }
            Err(too_large) => {
                let reason =
                    format!("{too_large}: raise wireFormat.maxFrameSize on the remote broker");
                self.later
                    .push(for_core(BridgeCommand::Refused { number, reason }));
            }
        }
    }

    /// A schedule in the message is not applied again.
    pub(super) fn receive_forwarded(
        &mut self,
        bridging: &Bridging,
        mut sent: Message,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let request = wanted(sent.base);
        let numbers = bridging
            .bridge
            .remote
            .is_replicamq
            .then(|| Forward::numbers_of(&sent));
        let broker_path = path_of(sent.broker_path.take());
        let was_delivered = sent.redelivery_counter > 0;
        let destination = sent.destination.as_ref().map(Destination::exact_address);
        let is_native = numbers.is_some() && sent.received_by_df_bridge;
        let implicitly_persistent = numbers.is_some() && sent.droppable;
        let send_id = sent.message_id.as_ref().and_then(MessageId::send_id);
        let parts = path_of(sent.cluster.take());
        let served = (!parts.is_empty()).then(|| parts.concat());
        let (mut message, _) = self.stored(sent).map_err(Exception::from)?;
        if is_native {
            native::unpack(&mut message).map_err(|error| Exception::from(Unfit::from(error)))?;
        }
        restore_ids(&mut message, send_id.as_deref());
        if numbers.is_some() && message.destination.starts_with("/topic/") {
            set_served_queues(&mut message, served.as_deref().unwrap_or(ALL_QUEUES));
        }
        let mut message = store::Message {
            destination: destination.unwrap_or_default(),
            broker_path,
            was_delivered,
            implicitly_persistent,
            ..message
        };
        // Any other wrapper is stored as it is.
        if numbers.is_none()
            && !is_slow_to_unwrap(&message)
            && let Ok(Some(inner)) = unwrap(&message, self.config.inflate_limit)
        {
            message = inner;
        }
        out.commands.push(for_core(BridgeCommand::Receive {
            message,
            numbers,
            receipt: Some(self.owed.push(Answer::Done(request))),
        }));
        Ok(())
    }

    /// The sender logs the refusal and tries again, so it is not logged here for every attempt.
    pub(super) fn refuse_forwarded(
        &mut self,
        request: i32,
        exception: &Exception,
        write: &mut BytesMut,
    ) {
        let response = ExceptionResponse {
            correlation_id: request,
            exception: Some(Box::new(exception.throwable())),
            ..ExceptionResponse::default()
        };
        self.say(&response, write);
    }
}
