//! JMS's header fields as they are stored: as headers, with the names that STOMP has for them, so that
//! every protocol and the core read them.

use replicamq_proto::store::v1::{self as store, Header};

use super::{Destination, Message, MessageType};

const CORRELATION_ID: &str = "correlation-id";
pub(super) const REPLY_TO: &str = "reply-to";
const TYPE: &str = "type";
/// Only a broker may say who sent a message: a client's value is not stored.
pub(super) const USER_ID: &str = "JMSXUserID";
const GROUP_ID: &str = "JMSXGroupID";
const GROUP_SEQUENCE: &str = "JMSXGroupSeq";
const ORIGINAL_DESTINATION: &str = "original-destination";

/// Only of messages whose body is somewhere else, under ActiveMQ's names.
const BLOB_URL: &str = "remoteBlobUrl";
const BLOB_TYPE: &str = "mimeType";
const BLOB_DELETED: &str = "deletedByBroker";

/// What the headers of a stored message say.
#[derive(Debug, Default)]
pub(super) struct Fields<'a> {
    pub(super) correlation_id: Option<&'a str>,
    pub(super) reply_to: Option<&'a str>,
    pub(super) jms_type: Option<&'a str>,
    pub(super) user_id: Option<&'a str>,
    pub(super) group_id: Option<&'a str>,
    pub(super) group_sequence: Option<&'a str>,
    pub(super) original_destination: Option<&'a str>,
}

impl<'a> Fields<'a> {
    /// Of a header that is there several times the first counts, as STOMP says.
    pub(super) fn of(message: &'a store::Message) -> Self {
        let mut fields = Self::default();
        for header in &message.headers {
            if let Some(place) = fields.place(&header.name) {
                place.get_or_insert(&header.value);
            }
        }
        fields
    }

    /// Where the value of a header belongs; nowhere if an application added it. A STOMP client may use
    /// JMS's own names.
    fn place(&mut self, name: &str) -> Option<&mut Option<&'a str>> {
        Some(match name {
            CORRELATION_ID | "JMSCorrelationID" => &mut self.correlation_id,
            REPLY_TO | "JMSReplyTo" => &mut self.reply_to,
            TYPE | "JMSType" => &mut self.jms_type,
            USER_ID => &mut self.user_id,
            GROUP_ID => &mut self.group_id,
            GROUP_SEQUENCE => &mut self.group_sequence,
            ORIGINAL_DESTINATION => &mut self.original_destination,
            _ => return None,
        })
    }
}

/// Whether a header is a field of such a message.
pub(super) fn is_field(name: &str, kind: MessageType) -> bool {
    Fields::default().place(name).is_some()
        || kind == MessageType::Blob && [BLOB_URL, BLOB_TYPE, BLOB_DELETED].contains(&name)
}

/// Where the body of a message is.
#[derive(Debug, Default)]
pub(super) struct Blob<'a> {
    pub(super) url: Option<&'a str>,
    pub(super) mime_type: Option<&'a str>,
    pub(super) is_deleted: bool,
}

impl<'a> Blob<'a> {
    pub(super) fn of(message: &'a store::Message) -> Self {
        let mut blob = Self::default();
        for Header { name, value } in &message.headers {
            match &**name {
                BLOB_URL => blob.url = Some(value),
                BLOB_TYPE => blob.mime_type = Some(value),
                BLOB_DELETED => blob.is_deleted = true,
                _ => {}
            }
        }
        blob
    }
}

/// The other way round: what a client's message says, as headers. Its texts are taken out of it.
pub(super) fn headers(message: &mut Message) -> Vec<Header> {
    let sequence = Some(message.group_sequence).filter(|sequence| *sequence != 0);
    let origin = message.original_destination.as_ref();
    let fields = [
        (CORRELATION_ID, message.correlation_id.take()),
        (
            REPLY_TO,
            message.reply_to.as_ref().map(Destination::address),
        ),
        (TYPE, message.jms_type.take()),
        (GROUP_ID, message.group_id.take()),
        (
            GROUP_SEQUENCE,
            sequence.map(|sequence| sequence.to_string()),
        ),
        (ORIGINAL_DESTINATION, origin.map(Destination::address)),
        (BLOB_URL, message.remote_blob_url.take()),
        (BLOB_TYPE, message.mime_type.take()),
        (
            BLOB_DELETED,
            message.deleted_by_broker.then(|| true.to_string()),
        ),
    ];
    let headers = fields.into_iter().filter_map(|(name, value)| {
        Some(Header {
            value: value?,
            name: name.to_owned(),
        })
    });
    headers.collect()
}
