//! Each stored copy of a message is live or in history, and never both or twice. Nothing is trimmed during a run.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::history::{ENTRY_KIND, Entry};
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Message, Op};

use super::ledger::{is_in_queue, is_letter, is_message, number};
use super::{Verdict, violation};

const NAME: &str = "history";

/// The number of a message, and whether it is the dead letter.
type Identity = (usize, bool);

#[derive(Debug, Default)]
pub struct MessageHistory {
    /// The messages that were sent while history was on.
    live: BTreeMap<Bytes, Identity>,
    /// The client ids and subscriptions of each message's entries.
    finished: BTreeMap<Identity, BTreeSet<(String, String)>>,
    /// The deleted messages whose entries were complete.
    pub checked: u64,
}

fn identity(message: &Message) -> Identity {
    (number(message), is_letter(message))
}

impl MessageHistory {
    pub(super) fn committed(&mut self, ops: &[Op], durables: usize) -> Verdict {
        let (mut deleted, mut recorded) = (Vec::new(), BTreeSet::new());
        for op in ops {
            match &op.kind {
                Some(Kind::Put(put)) if is_message(&put.key) => {
                    let message = Message::decode(put.value.clone()).expect("a stored message");
                    if message.sent_by.is_some() {
                        self.live.insert(put.key.clone(), identity(&message));
                    }
                }
                Some(Kind::Put(put)) if put.key[0] == ENTRY_KIND => {
                    let Entry { message, ending } =
                        Entry::decode(put.value.clone()).expect("an entry");
                    let id = identity(&message);
                    recorded.insert(id);
                    if !self
                        .finished
                        .entry(id)
                        .or_default()
                        .insert((ending.client_id, ending.subscription))
                        && message.persistent
                    {
                        return violation(NAME, format!("{id:?} has a second entry"));
                    }
                }
                Some(Kind::Delete(key)) => deleted.extend(self.live.remove_entry(key)),
                Some(Kind::DeleteRange(range)) if is_message(&range.from) => deleted.extend(
                    self.live
                        .extract_if(range.from.clone()..range.to.clone(), |_, _| true),
                ),
                _ => {}
            }
        }
        for (key, id) in deleted {
            let (entries, copies) = (
                self.finished.get(&id).map_or(0, BTreeSet::len),
                if is_in_queue(&key) { 1 } else { durables },
            );
            if entries != copies {
                return violation(
                    NAME,
                    format!("{id:?} is gone with {entries} of {copies} entries"),
                );
            }
            if is_in_queue(&key) && !recorded.contains(&id) {
                return violation(NAME, format!("{id:?} had an entry while it was live"));
            }
            self.checked += 1;
        }
        Ok(())
    }
}
