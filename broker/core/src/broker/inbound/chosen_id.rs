//! Message ids that STOMP applications choose, and may use for more than one message.
//!
//! A message is discarded only if its id and its content are both known. Another message with a known
//! id gets a new id, because JMS clients drop repeated ids and STOMP 1.1 clients acknowledge by id.
//!
//! That check covers one destination and a window, so every such message also gets a send id.

use prost::Message as _;
use replicamq_proto::store::v1::{Header, Message};

use crate::api::command::{IdKind, Send};
use crate::broker::Broker;
use crate::limits::identity::ID_PREFIX;
use crate::message::header::ORIGINAL_ID;
use crate::message::provenance::{
    FIRST_USE_PREFIX, SEND_ID_PREFIX, set_send_id, set_served_queues,
};
use crate::message::view::MessageView;
use crate::state::duplicate::{ChosenId, content_hash, digest_of_id, digest_with_content};
use crate::state::transaction::Prepared;

impl Broker {
    /// Assigns a send id, unless a broker or a JMS client library makes the message id unique.
    pub(in crate::broker) fn identify(&mut self, send: &mut Send, is_for_topics: bool) {
        let (message, is_assigned) = (&mut send.message, send.id_kind == IdKind::Assigned);
        if message.id.is_empty()
            || !message.broker_path.is_empty()
            || is_assigned && MessageView::new(message).is_from_jms()
        {
            return;
        }
        let is_copied = is_assigned && send.duplicate_key.as_ref() != Some(&message.id)
            || is_generated(&message.id);
        // Only bridges distinguish a first use.
        let is_tracked =
            is_for_topics && !self.network.is_unused() || self.network.knows_activemq();
        let prefix = if is_copied || is_tracked && !self.claim_id(message) {
            SEND_ID_PREFIX
        } else {
            FIRST_USE_PREFIX
        };
        set_send_id(message, &self.next_send_id(prefix));
    }

    /// Records the use of an id on any destination. Returns whether it is the first within the window.
    fn claim_id(&mut self, message: &Message) -> bool {
        let digest = digest_of_id(&message.id);
        let is_first = !self.duplicates.contains(digest);
        if message.persistent {
            self.duplicates
                .remember_stored(digest, &mut self.outbox.encoder);
        } else {
            self.duplicates.remember_volatile(digest);
        }
        is_first
    }

    /// Turns a stored message into a new send of this broker, for an operator's move, copy or retry.
    /// It may then return to the brokers and clients that have seen it.
    pub(in crate::broker) fn reissue(&mut self, mut message: Message) -> Message {
        message.broker_path.clear();
        message.account = 0;
        set_served_queues(&mut message, "");
        set_send_id(&mut message, &self.next_send_id(SEND_ID_PREFIX));
        message
    }

    /// The digests of a send, if its application chose the id.
    pub(in crate::broker) fn chosen_id(&self, send: &Send) -> Option<ChosenId> {
        if send.id_kind == IdKind::Assigned {
            return None;
        }
        let message = &send.message;
        let id = self.digest(&message.destination, &message.id);
        let is_key = send.id_kind == IdKind::Key;
        Some(ChosenId {
            id,
            with_content: is_key.then(|| digest_with_content(id, content_hash(message))),
        })
    }

    /// The digest under which a send is looked up and remembered. `plain` is that of its key alone.
    ///
    /// Both forms are looked up. An id that is stored alone, without content, matches any content until it is retired.
    pub(in crate::broker) fn effective_digest(
        &self,
        plain: Option<u128>,
        chosen: Option<ChosenId>,
    ) -> Option<u128> {
        let with_content = chosen.filter(|ChosenId { id, .. }| {
            !self.duplicates.contains(*id) || self.duplicates.has_content(*id)
        });
        with_content.and_then(|one| one.with_content).or(plain)
    }

    /// Selects the digest of a message that is about to be placed, and replaces its id if another
    /// message has it. In a transaction this happens at the commit.
    pub(in crate::broker) fn resolve_id(&mut self, prepared: &mut Prepared) {
        let Some(chosen) = prepared.chosen_id else {
            return;
        };
        prepared.digest = self.effective_digest(prepared.digest, Some(chosen));
        if (prepared.digest).is_some_and(|digest| self.duplicates.contains(digest)) {
            if prepared.digest == Some(chosen.id) {
                self.retire(chosen);
            }
            return;
        }
        let is_taken = self.duplicates.contains_key(chosen.id);
        if chosen.with_content.is_none() {
            self.duplicates.remember_id(chosen.id);
        }
        if is_taken {
            let id = self.next_message_id();
            prepared.encoded_bytes = rename(&mut prepared.message, &id);
            for copy in &mut prepared.copies {
                copy.encoded_bytes = rename(&mut copy.message, &id);
            }
        }
    }

    /// An id that is stored alone has matched a send, which counts as its resend. From now on the id is
    /// compared with its content, or a producer that always uses this id would never get a message through.
    fn retire(&mut self, chosen: ChosenId) {
        if let Some(with_content) = chosen.with_content {
            self.duplicates
                .remember_stored(with_content, &mut self.outbox.encoder);
        }
    }

    pub(in crate::broker) fn next_message_id(&mut self) -> String {
        self.ids.messages += 1;
        self.unique_id(self.ids.messages)
    }
}

/// Whether an id has the form that brokers and OpenWire clients generate.
fn is_generated(id: &str) -> bool {
    let mut numbers = id.rsplit(':').take(3);
    id.starts_with(ID_PREFIX)
        || id.starts_with("ID:") && numbers.all(|it| it.parse::<i64>().is_ok())
}

/// Returns the new encoded length.
fn rename(message: &mut Message, id: &str) -> usize {
    let original = std::mem::replace(&mut message.id, id.to_owned());
    set_send_id(message, "");
    message.headers.retain(|header| header.name != ORIGINAL_ID);
    message.headers.push(Header {
        name: ORIGINAL_ID.to_owned(),
        value: original,
    });
    message.encoded_len()
}
