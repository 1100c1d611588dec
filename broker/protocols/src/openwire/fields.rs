//! JMS's header fields as they are stored: as headers, with the names that STOMP has for them, so that
//! every protocol and the core read them.

use replicamq_core::header::{
    BLOB_DELETED, BLOB_TYPE, BLOB_URL, CORRELATION_ID, GROUP_ID, GROUP_SEQUENCE,
    ORIGINAL_DESTINATION, REPLY_TO, TYPE, USER_ID,
};
use replicamq_proto::store::v1::{self as store, Header};

use super::{Destination, Message};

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

/// Converts a message's header fields to stored headers, moving their strings out of the message.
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
        (USER_ID, message.user_id.take()),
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
