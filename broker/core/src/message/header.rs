//! The headers of a message, by name. Every format stores JMS header fields as headers, under their
//! STOMP names.

use replicamq_proto::store::v1::Message;

/// Tells apart the dead letters of a message that was copied to several queues or subscriptions,
/// which all have the same message id.
pub const DEAD_LETTER_COPY: &str = "dlqCopyId";

/// `JMSCorrelationID`.
pub const CORRELATION_ID: &str = "correlation-id";
/// `JMSReplyTo`, as an address.
pub const REPLY_TO: &str = "reply-to";
/// `JMSType`.
pub const TYPE: &str = "type";
/// The sender's user name. Only a broker may set it: a client's value is not stored.
pub const USER_ID: &str = "JMSXUserID";
/// The message group.
pub const GROUP_ID: &str = "JMSXGroupID";
/// The position in the message group.
pub const GROUP_SEQUENCE: &str = "JMSXGroupSeq";
/// The address to which a moved message was first sent.
pub const ORIGINAL_DESTINATION: &str = "original-destination";
/// The producer's id, on a message that got another one.
pub const ORIGINAL_ID: &str = "original-message-id";
/// Artemis's name for the duplicate key.
pub const DUPLICATE_KEY: &str = "_AMQ_DUPL_ID";
/// The media type of the body. JMS has no such field, so it is a property there.
pub const CONTENT_TYPE: &str = "content-type";
/// The location of a blob message's data.
pub const BLOB_URL: &str = "remoteBlobUrl";
/// The media type of a blob message's data.
pub const BLOB_TYPE: &str = "mimeType";
/// Present if the broker is to delete a blob message's data.
pub const BLOB_DELETED: &str = "deletedByBroker";

pub(super) const JMS_CORRELATION_ID: &str = "JMSCorrelationID";
pub(super) const JMS_REPLY_TO: &str = "JMSReplyTo";
pub(super) const JMS_TYPE: &str = "JMSType";

/// The headers that are not properties.
pub(super) const FIELDS: [&str; 10] = [
    CORRELATION_ID,
    JMS_CORRELATION_ID,
    REPLY_TO,
    JMS_REPLY_TO,
    TYPE,
    JMS_TYPE,
    USER_ID,
    GROUP_ID,
    GROUP_SEQUENCE,
    ORIGINAL_DESTINATION,
];

/// The further headers that are not properties in a blob message.
pub(super) const BLOB_FIELDS: [&str; 3] = [BLOB_URL, BLOB_TYPE, BLOB_DELETED];

/// Of a header that is there several times the first counts, as STOMP says.
#[inline]
pub(crate) fn header<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    let mut headers = message.headers.iter();
    headers
        .find(|header| header.name == name)
        .map(|header| &*header.value)
}
