//! The broker's record of the send that made a message. Consumers do not see it, so they cannot copy it.
//!
//! It is stored in `Message::client_id`, which every release preserves and none delivers: either the sender
//! alone, or the three fields of [`Provenance`] separated by NUL.

use replicamq_proto::store::v1::Message;

/// Begins the send id of a message whose id is not known to have been used before.
pub(crate) const FIRST_USE_PREFIX: &str = "ID:replicamq-first-";

/// Begins the send id of a message whose id is copied or reused.
pub const SEND_ID_PREFIX: &str = "ID:replicamq-send-";

/// The value of [`Provenance::served_queues`] that stands for every consumer queue.
pub const ALL_QUEUES: &str = "*";

const SEPARATOR: char = '\0';

/// A field that does not apply is empty.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Provenance<'a> {
    /// The client id or connection tag that no-local consumers exclude.
    pub sender: &'a str,
    /// Identifies the send, if other sends can have the same message id.
    pub send_id: &'a str,
    /// On a message of a virtual topic: the consumer queues that have a copy on some broker of its path.
    pub served_queues: &'a str,
}

impl<'a> Provenance<'a> {
    /// Reads the record without allocating.
    pub fn of(message: &'a Message) -> Self {
        let mut fields = message.client_id.rsplitn(3, SEPARATOR);
        match (fields.next(), fields.next(), fields.next()) {
            (Some(served_queues), Some(send_id), Some(sender)) => Self {
                sender,
                send_id,
                served_queues,
            },
            _ => Self {
                sender: &message.client_id,
                ..Self::default()
            },
        }
    }

    fn encode(self) -> String {
        let Self {
            sender,
            send_id,
            served_queues,
        } = self;
        if send_id.is_empty() && served_queues.is_empty() && !sender.contains(SEPARATOR) {
            return sender.to_owned();
        }
        [sender, send_id, served_queues].join("\0")
    }
}

/// Equal for all copies of one send on every broker, and different for any other send.
pub fn identity(message: &Message) -> &str {
    match Provenance::of(message).send_id {
        "" => &message.id,
        send_id => send_id,
    }
}

/// Whether the message keeps its id on ActiveMQ, which has no place for a send id beside it.
pub fn is_first_use(message: &Message) -> bool {
    Provenance::of(message)
        .send_id
        .starts_with(FIRST_USE_PREFIX)
}

pub(crate) fn set_sender(message: &mut Message, sender: &str) {
    message.client_id = Provenance {
        sender,
        ..Provenance::of(message)
    }
    .encode();
}

/// Ignores a value that contains NUL.
pub fn set_send_id(message: &mut Message, send_id: &str) {
    let old = Provenance::of(message);
    if old.send_id != send_id && !send_id.contains(SEPARATOR) {
        message.client_id = Provenance { send_id, ..old }.encode();
    }
}

/// Ignores a value that contains NUL.
pub fn set_served_queues(message: &mut Message, served_queues: &str) {
    let old = Provenance::of(message);
    if old.served_queues != served_queues && !served_queues.contains(SEPARATOR) {
        message.client_id = Provenance {
            served_queues,
            ..old
        }
        .encode();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_stored_forms_do_not_change() {
        for (stored, fields) in [("a", ["a", "", ""]), ("a\0b\0c", ["a", "b", "c"])] {
            let message = Message {
                client_id: stored.to_owned(),
                ..Message::default()
            };
            let read = Provenance::of(&message);
            assert_eq!([read.sender, read.send_id, read.served_queues], fields);
            assert_eq!(read.encode(), stored);
        }
    }

    proptest! {
        #[test]
        fn no_client_id_changes_the_other_fields(sender in "[a\0]{0,5}", id in "b?", queues in "c?") {
            let mut message = Message::default();
            set_send_id(&mut message, &id);
            set_sender(&mut message, &sender);
            set_served_queues(&mut message, &queues);
            let read = Provenance::of(&message);
            prop_assert_eq!([read.sender, read.send_id, read.served_queues], [&sender, &id, &queues]);
        }
    }
}
