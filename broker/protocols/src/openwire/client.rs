//! The client side of an OpenWire connection to ActiveMQ, for reading its messages.
//!
//! Every command asks for a response. ActiveMQ handles the commands of a connection in order, so a
//! response also confirms all earlier commands that were not refused.

mod convert;
pub mod management;
#[cfg(test)]
mod tests;

use bytes::{Bytes, BytesMut};

pub use convert::{BrowsedJob, JOB_ID, stored, text_property};

use super::{
    BaseCommand, BrokerId, BrokerInfo, ConnectionId, ConnectionInfo, ConsumerControl, ConsumerId,
    ConsumerInfo, Decoder, Destination, DestinationInfo, DestinationType, Encode, Encoder,
    FlushCommand, KeepAliveInfo, LocalTransactionId, Message, MessageAck, MessageId, Name,
    ObjectId, ProducerId, ProducerInfo, RemoveInfo, SessionId, SessionInfo, TEXT_BYTES_MAX, Terms,
    TooLarge, TransactionId, TransactionInfo, VERSION, Violation, WireFormatInfo, format, text,
};

/// Without the marshal cache, frames do not depend on each other.
const OFFER: Terms = Terms {
    version: VERSION,
    tight: false,
    stack_traces: false,
    cache: None,
    frame_bytes_max: i32::MAX as usize,
    silence_ms: 30_000,
    silence_after_ms: 10_000,
};

/// ActiveMQ lists up to 32,767 durable subscriptions in one frame, and each may have short lists of its own.
const ELEMENTS_MAX: usize = 100_000;

/// Makes ActiveMQ 5.14 and later send its durable subscriptions to a connection that claims to be a bridge.
const SYNC_DURABLES: &str = "syncDurableSubs=true\ndynamicallyIncludedDestinations=[topic://>]\n";

const SESSION: i64 = 1;
const STANDARD_ACK: i8 = 2;
const BEGIN: i8 = 0;
const COMMIT_ONE_PHASE: i8 = 2;
const RECOVER: i8 = 5;

/// As `lastDeliveredSequenceId`, this returns unacknowledged messages without counting a redelivery.
const NOTHING_DELIVERED: i64 = -1;

/// The id of a command, which its response names. Later commands have greater ids.
pub type RequestId = i32;

/// Consecutive messages that were dispatched to one consumer.
#[derive(Debug, Clone, Default)]
pub struct Range {
    pub destination: Option<Destination>,
    pub first: Option<MessageId>,
    pub last: Option<MessageId>,
    pub count: i32,
}

/// Encodes the commands of a connection with one session and one anonymous producer.
#[derive(Debug)]
pub struct Client {
    encoder: Encoder,
    output: BytesMut,
    terms: Terms,
    connection: Name,
    last_request: RequestId,
    /// Numbers consumers, transactions, messages and temporary topics.
    last_object: i64,
}

/// The first frame of a connection.
pub fn greeting() -> BytesMut {
    let mut output = BytesMut::new();
    let encoded = Encoder::default().encode(&OFFER.info(), &mut output);
    encoded.expect("the greeting is short");
    output
}

/// Whether these greetings are those of ReplicaMQ, which names no provider. ActiveMQ's broker id starts with its host name.
pub fn is_replicamq(greeting: &WireFormatInfo, broker: &BrokerInfo) -> bool {
    let id = broker.broker_id.as_ref().map_or("", |id| &id.value);
    id.starts_with("ID:replicamq-") && format::text_property(greeting, "ProviderName").is_none()
}

/// Whether a text that was received would be sent back unchanged.
pub fn survives_round_trip(received: &str) -> bool {
    let mut encoded = BytesMut::new();
    text::encode(received, &mut encoded);
    encoded.len() <= TEXT_BYTES_MAX && !received.contains(char::REPLACEMENT_CHARACTER)
}

impl Client {
    /// Negotiates with the broker's greeting, and prepares `decoder` for the frames after it.
    /// `connection_id` must be unique on the broker.
    pub fn negotiate(
        connection_id: &str,
        greeting: &WireFormatInfo,
        decoder: &mut Decoder,
    ) -> Result<Self, Violation> {
        let terms = OFFER.agree(Terms::of(greeting)?);
        let mut encoder = Encoder::default();
        encoder.agree(&terms);
        decoder.agree(&terms);
        // A message may have reached the broker through a connector with a higher limit.
        decoder.allow_frames(OFFER.frame_bytes_max);
        decoder.elements_max = ELEMENTS_MAX;
        Ok(Self {
            encoder,
            output: BytesMut::new(),
            terms,
            connection: connection_id.into(),
            last_request: 0,
            last_object: 0,
        })
    }

    /// The negotiated inactivity duration; 0 if there is none.
    pub fn inactivity_ms(&self) -> u64 {
        self.terms.silence_ms
    }

    /// A frame that may be sent between any two others.
    pub fn keep_alive(&mut self) -> Result<Bytes, TooLarge> {
        let mut frame = BytesMut::new();
        self.encoder.encode(&KeepAliveInfo::default(), &mut frame)?;
        Ok(frame.freeze())
    }

    pub fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    /// The commands encoded since the last call.
    pub fn take_output(&mut self) -> Bytes {
        self.output.split().freeze()
    }

    fn request<C: Encode>(
        &mut self,
        command: impl FnOnce(BaseCommand) -> C,
    ) -> Result<RequestId, TooLarge> {
        self.last_request += 1;
        let base = BaseCommand {
            command_id: self.last_request,
            response_required: true,
        };
        self.encoder.encode(&command(base), &mut self.output)?;
        Ok(base.command_id)
    }

    fn next_object(&mut self) -> i64 {
        self.last_object += 1;
        self.last_object
    }

    fn connection_id(&self) -> ConnectionId {
        ConnectionId {
            value: self.connection.clone(),
        }
    }

    fn producer_id(&self) -> ProducerId {
        ProducerId {
            connection_id: self.connection.clone(),
            session_id: SESSION,
            value: 1,
        }
    }

    /// Asks for a `BrokerSubscriptionInfo`, which arrives before the login is confirmed. Must precede
    /// [`Client::log_in`]. The connection counts as a bridge afterwards, and should not consume.
    pub fn request_durable_subscriptions(&mut self) -> Result<(), TooLarge> {
        let info = BrokerInfo {
            broker_id: Some(BrokerId {
                value: self.connection.clone(),
            }),
            broker_name: Some(self.connection.to_string()),
            network_connection: true,
            network_properties: Some(SYNC_DURABLES.to_owned()),
            ..BrokerInfo::default()
        };
        self.encoder.encode(&info, &mut self.output)
    }

    pub fn log_in(
        &mut self,
        client_id: &str,
        user: Option<&str>,
        password: Option<&str>,
    ) -> Result<RequestId, TooLarge> {
        let connection_id = Some(self.connection_id());
        self.request(|base| ConnectionInfo {
            base,
            connection_id,
            client_id: Some(client_id.to_owned()),
            user_name: user.map(str::to_owned),
            password: password.map(str::to_owned),
            ..ConnectionInfo::default()
        })
    }

    pub fn open_session(&mut self) -> Result<RequestId, TooLarge> {
        let session_id = Some(SessionId {
            connection_id: self.connection.clone(),
            value: SESSION,
        });
        self.request(|base| SessionInfo { base, session_id })
    }

    /// Must precede [`Client::send`].
    pub fn open_producer(&mut self) -> Result<RequestId, TooLarge> {
        let producer_id = Some(self.producer_id());
        self.request(|base| ProducerInfo {
            base,
            producer_id,
            ..ProducerInfo::default()
        })
    }

    /// Adds a consumer. Messages that ActiveMQ dispatches while it handles a command precede that
    /// command's response, unless `info` asks for asynchronous dispatch.
    pub fn subscribe(&mut self, info: ConsumerInfo) -> Result<(ConsumerId, RequestId), TooLarge> {
        let id = ConsumerId {
            connection_id: self.connection.clone(),
            session_id: SESSION,
            value: self.next_object(),
        };
        let request = self.request(|base| ConsumerInfo {
            base,
            consumer_id: Some(id.clone()),
            ..info
        })?;
        Ok((id, request))
    }

    /// Sets the prefetch of a topic consumer, which makes ActiveMQ try to dispatch to it. A durable subscription without
    /// loaded messages reads another page from the store.
    pub fn set_topic_prefetch(
        &mut self,
        id: &ConsumerId,
        prefetch: i32,
    ) -> Result<RequestId, TooLarge> {
        // Any topic selects the right region. ActiveMQ would create a wildcard as a destination.
        let topic = Destination {
            kind: DestinationType::Topic,
            physical_name: "ActiveMQ.Advisory.Connection".into(),
        };
        self.request(|base| ConsumerControl {
            base,
            destination: Some(topic),
            consumer_id: Some(id.clone()),
            prefetch,
            ..ConsumerControl::default()
        })
    }

    /// Closes a consumer. A durable subscription stays.
    pub fn close_consumer(&mut self, id: &ConsumerId) -> Result<RequestId, TooLarge> {
        self.remove(id.clone().into())
    }

    /// Closes the connection with all its consumers and temporary topics.
    pub fn log_out(&mut self) -> Result<RequestId, TooLarge> {
        self.remove(self.connection_id().into())
    }

    fn remove(&mut self, object: ObjectId) -> Result<RequestId, TooLarge> {
        self.request(|base| RemoveInfo {
            base,
            object_id: Some(object),
            last_delivered_sequence_id: NOTHING_DELIVERED,
        })
    }

    /// Acknowledges messages whose redelivery would do no harm.
    pub fn acknowledge(&mut self, id: &ConsumerId, range: Range) -> Result<RequestId, TooLarge> {
        self.request(|base| acknowledgement(base, id, range))
    }

    /// Acknowledges messages in a transaction. ActiveMQ syncs a commit to disk before it responds,
    /// which it does not do for a plain acknowledgement.
    pub fn commit(&mut self, id: &ConsumerId, range: Range) -> Result<RequestId, TooLarge> {
        let transaction = TransactionId::Local(LocalTransactionId {
            value: self.next_object(),
            connection_id: Some(self.connection_id()),
        });
        self.transaction(BEGIN, Some(transaction.clone()))?;
        self.request(|base| MessageAck {
            transaction_id: Some(transaction.clone()),
            ..acknowledgement(base, id, range)
        })?;
        self.transaction(COMMIT_ONE_PHASE, Some(transaction))
    }

    /// Asks for the prepared XA transactions, which come in a `DataArrayResponse`.
    pub fn request_prepared_transactions(&mut self) -> Result<RequestId, TooLarge> {
        self.transaction(RECOVER, None)
    }

    fn transaction(
        &mut self,
        operation: i8,
        transaction_id: Option<TransactionId>,
    ) -> Result<RequestId, TooLarge> {
        let connection_id = Some(self.connection_id());
        self.request(|base| TransactionInfo {
            base,
            connection_id,
            transaction_id,
            operation,
        })
    }

    /// A round trip without any effect.
    pub fn ping(&mut self) -> Result<RequestId, TooLarge> {
        self.request(|base| FlushCommand { base })
    }

    pub fn create_temporary_topic(&mut self) -> Result<Destination, TooLarge> {
        let number = self.next_object();
        let topic = Destination {
            kind: DestinationType::TempTopic,
            physical_name: format!("{}:{number}", self.connection).as_str().into(),
        };
        let connection_id = Some(self.connection_id());
        self.request(|base| DestinationInfo {
            base,
            connection_id,
            destination: Some(topic.clone()),
            ..DestinationInfo::default()
        })?;
        Ok(topic)
    }

    /// Sends a message under a new id.
    pub fn send(&mut self, message: Message) -> Result<RequestId, TooLarge> {
        let producer_id = Some(self.producer_id());
        let message_id = Some(MessageId {
            producer_id: producer_id.clone(),
            producer_sequence_id: self.next_object(),
            ..MessageId::default()
        });
        self.request(|base| Message {
            base,
            producer_id,
            message_id,
            ..message
        })
    }
}

fn acknowledgement(base: BaseCommand, consumer: &ConsumerId, range: Range) -> MessageAck {
    MessageAck {
        base,
        destination: range.destination,
        consumer_id: Some(consumer.clone()),
        ack_type: STANDARD_ACK,
        first_message_id: range.first,
        last_message_id: range.last,
        message_count: range.count,
        ..MessageAck::default()
    }
}
