//! Selects between this broker's behaviour and ActiveMQ's, where the two are documented to differ.

/// The value of the `compatibility` key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Compatibility {
    /// The behaviour that ReplicaMQ documents as its own.
    #[default]
    Native,
    /// The behaviour of ActiveMQ Classic.
    ActiveMq,
}

impl Compatibility {
    /// Whether ActiveMQ's behaviour is selected.
    pub(crate) fn is_activemq(self) -> bool {
        self == Self::ActiveMq
    }

    /// Whether ActiveMQ's side of this difference applies. One key selects them all.
    pub fn selects(self, _: Difference) -> bool {
        self.is_activemq()
    }
}

/// Everything that the `compatibility` key changes.
///
/// Each description is the case of one row under "The compatibility key" in `docs/activemq-differences.md`, and a test compares the two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Difference {
    /// `message-id` in a STOMP SEND
    StompMessageId,
    /// UNSUBSCRIBE with `activemq.subscriptionName` while that subscription is active
    StompActiveUnsubscribe,
    /// `JMSXUserID` set by a STOMP sender, without authentication
    StompUserId,
    /// STOMP BEGIN, ACK, ABORT
    StompAbortedAck,
    /// STOMP NACK
    StompNack,
    /// `heart-beat:1000,0`, then silence
    StompClientHeartbeat,
    /// `heart-beat:0,2000`
    StompBrokerHeartbeat,
    /// `session` in STOMP's CONNECTED
    StompSessionId,
    /// SUBSCRIBE without a destination
    StompErrorTitle,
    /// `\c`, `\n` and `\\` in a STOMP 1.0 header value
    StompEscapes,
    /// A refused STOMP frame
    StompRefusal,
    /// An unknown value of `ack`, `browser` or SEND's `persistent`
    StompUnknownValue,
    /// `activemq.subscriptionName` without a `client-id`
    StompDurableWithoutClientId,
    /// RabbitMQ's SUBSCRIBE headers `durable`, `persistent`, `prefetch-count` and `no-local`
    StompForeignHeaders,
    /// A STOMP connection receives its own temporary `reply-to`
    StompOwnReplyTo,
    /// STOMP SEND to a temporary destination that no longer exists
    StompGoneDestination,
    /// Advisories about a temporary destination
    TemporaryAdvisories,
    /// An MQTT topic name above 1,024 bytes
    MqttLongTopic,
    /// A repeated OpenWire `ConnectionInfo`
    OpenWireSecondConnect,
    /// A denied MQTT 3 publication, or a denied will
    MqttDenial,
    /// A QoS 0 publication for an offline MQTT session's QoS 1 or 2 subscription
    MqttOfflineQos0,
    /// An empty client id in MQTT 3.1, with a clean session
    MqttEmptyClientId,
    /// An empty or malformed filter in an MQTT 3 SUBSCRIBE or UNSUBSCRIBE
    MqttBadFilter,
    /// An MQTT CONNECT above 64 KiB
    MqttLargeConnect,
    /// An unacknowledged QoS 1 delivery has expired when its client reconnects
    MqttExpiredDelivery,
    /// Retained messages
    RetainedMessages,
    /// SASL `PLAIN` with another authorization identity
    SaslIdentity,
    /// A queue that has never held a persistent message, after a restart
    EmptyQueue,
    /// `temp_bytes_max`
    TemporaryStore,
    /// `conduit_subscriptions`, for queue consumers beyond the remote broker
    NetworkConduit,
    /// The SQL database stops responding, and no other broker is registered
    SqlOutage,
    /// Jolokia's `TransportConnectors`
    JolokiaConnectors,
    /// Jolokia's content type, unless `Accept` asks for JSON
    JolokiaMediaType,
    /// Jolokia's `DispatchCount` and `AverageMessageSize`
    JolokiaStatistics,
    /// An AMQP client closes a link that has no `default-outcome`
    AmqpDefaultOutcome,
    /// An unknown `consumer.` option in an AMQP address
    AmqpUnknownOption,
    /// An AMQP consumer keeps failing or rolling back a message
    AmqpRedeliveryLimit,
    /// An AMQP connection without `sole-connection-for-container` uses the container id of one with it
    AmqpSoleConnection,
    /// The anonymous relay refuses a pre-settled AMQP message in a transaction
    AmqpRelayRefusal,
    /// A message keeps crashing its consumer
    ConsumerCrashes,
    /// Durable subscription with noLocal; a later connection with that client ID publishes
    DurableNoLocal,
    /// A new retroactive durable subscription
    RetroactiveDurable,
    /// A policy's prefetch, for JMS consumers and subscriptions to several destinations
    PrefetchPolicy,
    /// `AMQ_SCHEDULED_CRON`
    Cron,
    /// An unknown `AMQ_SCHEDULED_` property, or `REMOVE` with a job id in ActiveMQ's form
    SchedulerInput,
    /// Selectors
    Selectors,
}
