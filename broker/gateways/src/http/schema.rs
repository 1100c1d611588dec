//! The fixed table of ActiveMQ's command classes, which drives the translation in both directions.
//!
//! Fields are in the order of OpenWire version 12, under the names of the Java fields. A class name from the network
//! can only select a row of this table.

use std::ops::RangeInclusive;

use Kind::{Bool, Byte, ByteArray, ByteSequence, Int, Long, Text};

/// The package of all command classes.
pub(super) const PACKAGE: &str = "org.apache.activemq.command.";

/// The limit on nested objects. It is above the OpenWire decoder's, which decides what the broker stores.
pub(super) const DEPTH_MAX: usize = 24;

pub(super) const WIRE_FORMAT_INFO: u8 = 1;
pub(super) const BROKER_INFO: u8 = 2;
pub(super) const CONNECTION_INFO: u8 = 3;
pub(super) const SHUTDOWN_INFO: u8 = 11;
pub(super) const CONNECTION_ERROR: u8 = 16;
pub(super) const CONNECTION_CONTROL: u8 = 18;
pub(super) const RESPONSE: u8 = 30;
pub(super) const EXCEPTION_RESPONSE: u8 = 31;
pub(super) const MESSAGES: RangeInclusive<u8> = 23..=29;
pub(super) const DESTINATIONS: RangeInclusive<u8> = 100..=103;

/// The type codes that a field accepts. XML names the class unless there is exactly one.
pub(super) type Codes = RangeInclusive<u8>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Bool,
    Byte,
    Int,
    Long,
    Text,
    /// Text that lists broker URIs, separated by commas.
    Servers,
    /// Eight bytes without a length.
    Magic,
    /// Java's `byte[]`.
    ByteArray,
    /// ActiveMQ's `ByteSequence`: an array, an offset and a length.
    ByteSequence,
    Throwable,
    Object(Codes),
    /// An object in a field whose declared Java type is an interface, although only one class is possible.
    Interface(Codes),
    Array(Codes),
}

/// A field's Java name and its type.
pub(super) type Field = (&'static str, Kind);

/// The name of a field that is on the wire but not in the XML, because Java marks it `transient`.
pub(super) const TRANSIENT: &str = "";

#[derive(Debug)]
pub(super) struct Class {
    pub(super) code: u8,
    /// Without the package.
    pub(super) name: &'static str,
    inherited: &'static [Field],
    own: &'static [Field],
}

impl Class {
    pub(super) fn by_code(code: u8) -> Option<&'static Self> {
        let index = CLASSES.binary_search_by_key(&code, |class| class.code);
        CLASSES.get(index.ok()?)
    }

    pub(super) fn by_name(qualified: &str) -> Option<&'static Self> {
        let name = qualified.strip_prefix(PACKAGE)?;
        CLASSES.iter().find(|class| class.name == name)
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = &'static Field> + use<> {
        self.inherited.iter().chain(self.own)
    }

    pub(super) fn is_command(&self) -> bool {
        !self.inherited.is_empty()
    }
}

const fn class(
    code: u8,
    name: &'static str,
    inherited: &'static [Field],
    own: &'static [Field],
) -> Class {
    Class {
        code,
        name,
        inherited,
        own,
    }
}

const ANY: Kind = Kind::Object(1..=u8::MAX);
const DESTINATION: Kind = Kind::Object(DESTINATIONS);
const TRANSACTION_ID: Kind = Kind::Object(111..=112);
const MESSAGE_ID: Kind = Kind::Object(110..=110);
const CONNECTION_ID: Kind = Kind::Object(120..=120);
const CONSUMER_ID: Kind = Kind::Object(122..=122);
const PRODUCER_ID: Kind = Kind::Object(123..=123);
const BROKER_ID: Kind = Kind::Object(124..=124);
const BROKER_IDS: Kind = Kind::Array(124..=124);

const COMMAND: &[Field] = &[("commandId", Int), ("responseRequired", Bool)];

const REPLY: &[Field] = &[
    ("commandId", Int),
    ("responseRequired", Bool),
    ("correlationId", Int),
];

/// Destinations are `Externalizable`, so XStream names the element after the value's type.
const NAMED: &[Field] = &[("string", Text)];

const FRAGMENT: &[Field] = &[("commandId", Int), ("data", ByteArray)];

#[rustfmt::skip]
const MESSAGE: &[Field] = &[
    ("commandId", Int), ("responseRequired", Bool), ("producerId", PRODUCER_ID), ("destination", DESTINATION),
    ("transactionId", TRANSACTION_ID), ("originalDestination", DESTINATION), ("messageId", MESSAGE_ID),
    ("originalTransactionId", TRANSACTION_ID), ("groupID", Text), ("groupSequence", Int), ("correlationId", Text),
    ("persistent", Bool), ("expiration", Long), ("priority", Byte), ("replyTo", DESTINATION), ("timestamp", Long),
    ("type", Text), ("content", ByteSequence), ("marshalledProperties", ByteSequence), ("dataStructure", ANY),
    ("targetConsumerId", CONSUMER_ID), ("compressed", Bool), ("redeliveryCounter", Int), ("brokerPath", BROKER_IDS),
    ("arrival", Long), ("userID", Text), (TRANSIENT, Bool), ("droppable", Bool), ("cluster", BROKER_IDS),
    ("brokerInTime", Long), ("brokerOutTime", Long), ("jmsXGroupFirstForConsumer", Bool),
];

/// Sorted by type code. It has the store's structures too, because any structure can be a message's `dataStructure`.
#[rustfmt::skip]
pub(super) static CLASSES: &[Class] = &[
    class(WIRE_FORMAT_INFO, "WireFormatInfo", &[], &[
        ("magic", Kind::Magic), ("version", Int), ("marshalledProperties", ByteSequence),
    ]),
    class(BROKER_INFO, "BrokerInfo", COMMAND, &[
        ("brokerId", BROKER_ID), ("brokerURL", Text), ("peerBrokerInfos", Kind::Array(2..=2)), ("brokerName", Text),
        ("slaveBroker", Bool), ("masterBroker", Bool), ("faultTolerantConfiguration", Bool),
        ("duplexConnection", Bool), ("networkConnection", Bool), ("connectionId", Long), ("brokerUploadUrl", Text),
        ("networkProperties", Text),
    ]),
    class(3, "ConnectionInfo", COMMAND, &[
        ("connectionId", CONNECTION_ID), ("clientId", Text), ("password", Text), ("userName", Text),
        ("brokerPath", BROKER_IDS), ("brokerMasterConnector", Bool), ("manageable", Bool), ("clientMaster", Bool),
        ("faultTolerant", Bool), ("failoverReconnect", Bool), ("clientIp", Text),
    ]),
    class(4, "SessionInfo", COMMAND, &[("sessionId", Kind::Object(121..=121))]),
    class(5, "ConsumerInfo", COMMAND, &[
        ("consumerId", CONSUMER_ID), ("browser", Bool), ("destination", DESTINATION), ("prefetchSize", Int),
        ("maximumPendingMessageLimit", Int), ("dispatchAsync", Bool), ("selector", Text), ("clientId", Text),
        ("subscriptionName", Text), ("noLocal", Bool), ("exclusive", Bool), ("retroactive", Bool), ("priority", Byte),
        ("brokerPath", BROKER_IDS), ("additionalPredicate", Kind::Interface(91..=91)), (TRANSIENT, Bool),
        ("optimizedAcknowledge", Bool), ("noRangeAcks", Bool), (TRANSIENT, Kind::Array(122..=122)),
    ]),
    class(6, "ProducerInfo", COMMAND, &[
        ("producerId", PRODUCER_ID), ("destination", DESTINATION), ("brokerPath", BROKER_IDS),
        ("dispatchAsync", Bool), ("windowSize", Int),
    ]),
    class(7, "TransactionInfo", COMMAND, &[
        ("connectionId", CONNECTION_ID), ("transactionId", TRANSACTION_ID), ("type", Byte),
    ]),
    class(8, "DestinationInfo", COMMAND, &[
        ("connectionId", CONNECTION_ID), ("destination", DESTINATION), ("operationType", Byte), ("timeout", Long),
        ("brokerPath", BROKER_IDS),
    ]),
    class(9, "RemoveSubscriptionInfo", COMMAND, &[
        ("connectionId", CONNECTION_ID), ("subscriptionName", Text), ("clientId", Text),
    ]),
    class(10, "KeepAliveInfo", COMMAND, &[]),
    class(SHUTDOWN_INFO, "ShutdownInfo", COMMAND, &[]),
    class(12, "RemoveInfo", COMMAND, &[("objectId", ANY), ("lastDeliveredSequenceId", Long)]),
    class(14, "ControlCommand", COMMAND, &[("command", Text)]),
    class(15, "FlushCommand", COMMAND, &[]),
    class(16, "ConnectionError", COMMAND, &[("exception", Kind::Throwable), ("connectionId", CONNECTION_ID)]),
    class(17, "ConsumerControl", COMMAND, &[
        ("destination", DESTINATION), ("close", Bool), ("consumerId", CONSUMER_ID), ("prefetch", Int),
        ("flush", Bool), ("start", Bool), ("stop", Bool),
    ]),
    class(CONNECTION_CONTROL, "ConnectionControl", COMMAND, &[
        ("close", Bool), ("exit", Bool), ("faultTolerant", Bool), ("resume", Bool), ("suspend", Bool),
        ("connectedBrokers", Kind::Servers), ("reconnectTo", Kind::Servers), ("rebalanceConnection", Bool),
        ("token", ByteArray),
    ]),
    class(19, "ProducerAck", COMMAND, &[("producerId", PRODUCER_ID), ("size", Int)]),
    class(20, "MessagePull", COMMAND, &[
        ("consumerId", CONSUMER_ID), ("destination", DESTINATION), ("timeout", Long), ("correlationId", Text),
        ("messageId", MESSAGE_ID),
    ]),
    class(21, "MessageDispatch", COMMAND, &[
        ("consumerId", CONSUMER_ID), ("destination", DESTINATION), ("message", Kind::Object(MESSAGES)),
        ("redeliveryCounter", Int),
    ]),
    class(22, "MessageAck", COMMAND, &[
        ("destination", DESTINATION), ("transactionId", TRANSACTION_ID), ("consumerId", CONSUMER_ID),
        ("ackType", Byte), ("firstMessageId", MESSAGE_ID), ("lastMessageId", MESSAGE_ID), ("messageCount", Int),
        ("poisonCause", Kind::Throwable),
    ]),
    class(23, "ActiveMQMessage", MESSAGE, &[]),
    class(24, "ActiveMQBytesMessage", MESSAGE, &[]),
    class(25, "ActiveMQMapMessage", MESSAGE, &[]),
    class(26, "ActiveMQObjectMessage", MESSAGE, &[]),
    class(27, "ActiveMQStreamMessage", MESSAGE, &[]),
    class(28, "ActiveMQTextMessage", MESSAGE, &[]),
    class(29, "ActiveMQBlobMessage", MESSAGE, &[
        ("remoteBlobUrl", Text), ("mimeType", Text), ("deletedByBroker", Bool),
    ]),
    class(RESPONSE, "Response", REPLY, &[]),
    class(31, "ExceptionResponse", REPLY, &[("exception", Kind::Throwable)]),
    class(32, "DataResponse", REPLY, &[("data", ANY)]),
    class(33, "DataArrayResponse", REPLY, &[("data", Kind::Array(1..=u8::MAX))]),
    class(34, "IntegerResponse", REPLY, &[("result", Int)]),
    class(40, "DiscoveryEvent", &[], &[("serviceName", Text), ("brokerName", Text)]),
    class(50, "JournalTopicAck", &[], &[
        ("destination", DESTINATION), ("messageId", MESSAGE_ID), ("messageSequenceId", Long),
        ("subscritionName", Text), ("clientId", Text), ("transactionId", TRANSACTION_ID),
    ]),
    class(52, "JournalQueueAck", &[], &[("destination", DESTINATION), ("messageAck", Kind::Object(22..=22))]),
    class(53, "JournalTrace", &[], &[("message", Text)]),
    class(54, "JournalTransaction", &[], &[("transactionId", TRANSACTION_ID), ("type", Byte), ("wasPrepared", Bool)]),
    class(55, "SubscriptionInfo", &[], &[
        ("clientId", Text), ("destination", DESTINATION), ("selector", Text), ("subscriptionName", Text),
        ("subscribedDestination", DESTINATION), ("noLocal", Bool),
    ]),
    class(60, "PartialCommand", &[], FRAGMENT),
    class(61, "LastPartialCommand", &[], FRAGMENT),
    class(65, "ReplayCommand", COMMAND, &[("firstNakNumber", Int), ("lastNakNumber", Int)]),
    class(90, "MessageDispatchNotification", COMMAND, &[
        ("consumerId", CONSUMER_ID), ("destination", DESTINATION), ("deliverySequenceId", Long),
        ("messageId", MESSAGE_ID),
    ]),
    class(91, "NetworkBridgeFilter", &[], &[("networkBrokerId", BROKER_ID), ("messageTTL", Int), ("consumerTTL", Int)]),
    class(92, "BrokerSubscriptionInfo", COMMAND, &[
        ("brokerId", BROKER_ID), ("brokerName", Text), ("subscriptionInfos", Kind::Array(5..=5)),
    ]),
    class(100, "ActiveMQQueue", &[], NAMED),
    class(101, "ActiveMQTopic", &[], NAMED),
    class(102, "ActiveMQTempQueue", &[], NAMED),
    class(103, "ActiveMQTempTopic", &[], NAMED),
    class(110, "MessageId", &[], &[
        ("textView", Text), ("producerId", PRODUCER_ID), ("producerSequenceId", Long), ("brokerSequenceId", Long),
    ]),
    class(111, "LocalTransactionId", &[], &[("value", Long), ("connectionId", CONNECTION_ID)]),
    class(112, "XATransactionId", &[], &[
        ("formatId", Int), ("globalTransactionId", ByteArray), ("branchQualifier", ByteArray),
    ]),
    class(120, "ConnectionId", &[], &[("value", Text)]),
    class(121, "SessionId", &[], &[("connectionId", Text), ("value", Long)]),
    class(122, "ConsumerId", &[], &[("connectionId", Text), ("sessionId", Long), ("value", Long)]),
    class(123, "ProducerId", &[], &[("connectionId", Text), ("value", Long), ("sessionId", Long)]),
    class(124, "BrokerId", &[], &[("value", Text)]),
];
