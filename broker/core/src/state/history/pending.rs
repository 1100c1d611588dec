//! The entries that wait for the end of their batch.
//!
//! One acknowledgement can finish more bytes than a batch holds. That batch then gets the entries without their bodies,
//! as far as they fit, and the following batches complete them.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::message;
use replicamq_proto::store::v1::{BodyType, Message};

use crate::history::ids;
use crate::keyspace::history::{ENTRY_KIND, Ending, MESSAGE_TAG, index_key};
use crate::keyspace::wide_key;
use crate::state::batch::BatchEncoder;

/// The log accepts 64 MiB.
const BATCH_BYTES_MAX: usize = 60 << 20;
/// At least the keys and framing of an entry, six index records and a body reference.
const FRAMING_BYTES: usize = 240;

#[derive(Debug)]
struct Item {
    position: u64,
    message: Arc<Message>,
    ending: Ending,
    bytes: usize,
}

impl Item {
    fn new(position: u64, message: Arc<Message>, ending: Ending) -> Self {
        let bytes = message.encoded_len() + ending.encoded_len() + FRAMING_BYTES;
        Self {
            position,
            message,
            ending,
            bytes,
        }
    }

    /// Returns whether it fits.
    fn write(&self, encoder: &mut BatchEncoder) -> bool {
        if encoder.bytes() + self.bytes > BATCH_BYTES_MAX {
            return false;
        }
        // The fields of an `Entry`, without a clone of the message.
        let mut value = Vec::with_capacity(self.bytes);
        message::encode(MESSAGE_TAG, &*self.message, &mut value);
        message::encode(MESSAGE_TAG + 1, &self.ending, &mut value);
        let key = wide_key(ENTRY_KIND, self.position);
        encoder.put(&key, &value);
        encoder.refer(&key, &self.message);
        for id in ids(&self.message) {
            encoder.put(&index_key(&id, self.position), &[]);
        }
        true
    }
}

#[derive(Debug, Default)]
pub(super) struct Pending {
    new: Vec<Item>,
    pub(super) new_bytes: usize,
    deferred: VecDeque<Item>,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.new.is_empty() && !self.is_behind()
    }

    pub(super) fn is_behind(&self) -> bool {
        !self.deferred.is_empty()
    }

    pub(super) fn push(&mut self, position: u64, message: Arc<Message>, ending: Ending) {
        let item = Item::new(position, message, ending);
        self.new_bytes += item.bytes;
        self.new.push(item);
    }

    /// `is_kept` is false for a position that was trimmed meanwhile.
    pub(super) fn write(&mut self, is_kept: impl Fn(u64) -> bool, encoder: &mut BatchEncoder) {
        let all_fit = encoder.bytes() + std::mem::take(&mut self.new_bytes) <= BATCH_BYTES_MAX;
        for item in std::mem::take(&mut self.new)
            .into_iter()
            .filter(|it| is_kept(it.position))
        {
            if !(all_fit && item.write(encoder)) {
                let ending = Ending {
                    has_body: false,
                    ..item.ending.clone()
                };
                Item::new(item.position, Arc::new(without_body(&item.message)), ending)
                    .write(encoder);
                self.deferred.push_back(item);
            }
        }
        while self
            .deferred
            .front()
            .is_some_and(|it| !is_kept(it.position) || it.write(encoder))
        {
            self.deferred.pop_front();
        }
    }
}

pub(crate) fn without_body(message: &Message) -> Message {
    Message {
        body: Bytes::new(),
        envelope: Bytes::new(),
        external_body: None,
        about: None,
        body_type: BodyType::Empty.into(),
        compressed: false,
        encoded_body: false,
        ..message.clone()
    }
}
