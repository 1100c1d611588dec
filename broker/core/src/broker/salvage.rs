//! Recounts a salvaged store before a broker is built from it.
//!
//! A salvage drops whole tables, so any key may be missing, have an earlier value, or have returned after its deletion.
//! The recount reads the store a page at a time, and writes the batches that make its records agree again. It keeps in
//! memory only what a broker keeps too. Every step can be repeated, and only the last batch marks the store as recounted.

mod bodies;
mod queues;
mod records;
mod repairs;
mod schedule;
mod topics;
mod transactions;

use bytes::Bytes;
use replicamq_proto::store::v1::Message;

use self::bodies::StoredBodies;
use self::queues::Queues;
use self::records::Records;
pub use self::repairs::Losses;
use self::repairs::{Loss, Repairs};
use self::schedule::Jobs;
use self::topics::Topics;
use self::transactions::Transactions;
use crate::api::effect::{LoadRequest, Note};
use crate::keyspace::message::{Log, QUEUE_KIND, TOPIC_KIND, parse_value};
use crate::keyspace::{
    self, Damage, account, body, branch, collection, definitions, duplicate, durable, format,
    history, kind_range, mark, mqtt, network, parked, parse_sequence, queue, salvage, staged,
    stamp, topic,
};
use crate::state::entry::stored_cost;

const PAGE_PAIRS_MAX: usize = 4_000;
const PAGE_BYTES_MAX: usize = 2 << 20;

/// The records that one step of a [`Stage::Write`] handles.
const WRITTEN_MAX: usize = 1_000;

type Visit = fn(&mut Recount, &[u8], Bytes) -> Result<(), Damage>;

#[derive(Debug, Clone, Copy)]
enum Stage {
    /// Finds out whether a recount is needed.
    Markers,
    /// Visits every key of a kind.
    Read(u8, Visit),
    /// Handles one record in each call, and returns `None` when none is left.
    Write(fn(&mut Recount) -> Option<()>),
    Once(fn(&mut Recount)),
}

/// A stage may rely on what earlier ones have read, but not on what they have written.
#[rustfmt::skip]
const STAGES: &[Stage] = &[
    Stage::Markers,
    Stage::Read(format::KIND, |it, key, value| it.check_format(key, &value)),
    Stage::Once(Recount::begin),
    Stage::Read(body::CHUNK_KIND, |it, key, value| it.bodies.add_chunk(key, &value)),
    Stage::Read(body::REFERENCE_KIND, |it, key, value| it.bodies.add_reference(key, &value)),
    Stage::Read(account::KIND, |it, key, value| it.records.add_account(key, value)),
    Stage::Read(queue::KIND, |it, key, value| it.queues.add(key, value, &mut it.repairs)),
    Stage::Read(collection::KIND, |it, key, value| it.topics.add_collection(key, value, &mut it.repairs)),
    Stage::Read(durable::KIND, |it, key, value| it.topics.add_durable(key, value, &mut it.repairs)),
    Stage::Read(topic::KIND, |it, key, value| it.topics.add(key, value, &mut it.repairs)),
    Stage::Read(mark::KIND, |it, key, value| it.topics.add_mark(key, &value, &mut it.repairs)),
    Stage::Read(history::BACKLOG_KIND, Recount::check_deleted_backlog),
    Stage::Read(branch::KIND, |it, key, value| it.transactions.add_branch(key, value, &mut it.repairs)),
    Stage::Read(branch::PART_KIND, Recount::find_acknowledged),
    Stage::Read(QUEUE_KIND, Recount::count_message),
    Stage::Read(TOPIC_KIND, Recount::count_message),
    Stage::Read(branch::PART_KIND, Recount::check_branch_part),
    Stage::Read(staged::KIND, |it, key, value| it.transactions.add_staged(key, value)),
    Stage::Read(staged::SEND_KIND, Recount::check_staged_send),
    Stage::Read(keyspace::schedule::TOTALS_KIND, |it, key, value| it.jobs.add_totals(key, value)),
    Stage::Read(keyspace::schedule::KIND, Recount::count_job),
    Stage::Read(mqtt::SESSION_KIND, Recount::check_session),
    Stage::Read(mqtt::PART_KIND, |it, key, _| it.check_session_part(key)),
    Stage::Read(mqtt::RETAINED_KIND, Recount::check_retained),
    Stage::Read(network::PEER_KIND, |it, key, _| it.records.add_peer(key)),
    Stage::Read(network::DURABLE_KIND, |it, key, _| it.check_peer_record(key)),
    Stage::Read(network::ACCEPTED_KIND, |it, key, _| it.check_peer_record(key)),
    Stage::Read(network::TRANSFER_KIND, Recount::check_transfer),
    Stage::Read(history::SEGMENT_KIND, |it, key, value| it.records.add_segment(key, value)),
    Stage::Read(history::ENTRY_KIND, Recount::check_history_entry),
    Stage::Read(duplicate::PAGE_KIND, Recount::check_duplicate_page),
    Stage::Read(definitions::REVISION_KIND, |it, key, value| it.records.add_definitions(key, value)),
    Stage::Read(definitions::CURRENT_KIND, |it, key, value| it.records.add_definitions(key, value)),
    Stage::Once(Recount::check_definitions),
    Stage::Once(|it| it.jobs.write_totals(it.records.charged(None), &mut it.repairs)),
    Stage::Write(|it| it.queues.write_next(&it.records, &mut it.repairs)),
    Stage::Write(|it| it.topics.write_next_durable(&mut it.repairs)),
    Stage::Write(|it| it.topics.write_next(&mut it.repairs)),
    Stage::Write(|it| it.bodies.write_next(&mut it.repairs)),
    Stage::Once(Recount::finish),
];

/// What a [`Recount`] needs next.
#[derive(Debug)]
pub enum RecountStep {
    /// Answer with [`Recount::loaded`].
    Read(LoadRequest),
    /// Commit this `replicamq.store.v1.Batch` before the next step.
    Write(Bytes),
    /// A broker can be built.
    Done(Losses),
}

/// The first step of every mastership. It ends after one read unless the store needs a recount.
#[derive(Debug, Default)]
pub struct Recount {
    /// The key that marks the store's last salvage as recounted.
    recounted_key: Option<Vec<u8>>,
    is_salvage_open: bool,
    is_requested: bool,
    stage: usize,
    /// The last key that the stage has read.
    cursor: Option<Bytes>,
    repairs: Repairs,
    bodies: StoredBodies,
    queues: Queues,
    topics: Topics,
    transactions: Transactions,
    jobs: Jobs,
    records: Records,
}

impl Recount {
    /// `salvage` identifies the last salvage of the store, if it had one.
    #[must_use]
    pub fn new(salvage: Option<&[u8]>) -> Self {
        Self {
            recounted_key: salvage.map(salvage::recounted_key),
            is_salvage_open: salvage.is_some(),
            ..Self::default()
        }
    }

    /// Returns the lines for the log. They describe the next batch, so that a crash cannot hide a loss.
    pub fn take_notes(&mut self) -> Vec<Note> {
        self.repairs.take_notes()
    }

    /// Whether the next step is a write.
    #[must_use]
    pub fn has_batch(&self) -> bool {
        !self.repairs.batch.is_empty()
    }

    pub fn next_step(&mut self) -> RecountStep {
        if let Some(batch) = self.repairs.take_batch() {
            return RecountStep::Write(batch);
        }
        let (from, to) = match STAGES.get(self.stage) {
            None => return RecountStep::Done(self.repairs.take_losses()),
            Some(Stage::Read(kind, _)) => kind_range(*kind),
            // The stages that need no page get one too, so that the node handles other events in between.
            Some(Stage::Markers | Stage::Write(_) | Stage::Once(_)) => {
                (salvage::REQUESTED_KEY.into(), salvage::END.into())
            }
        };
        let after = self.cursor.as_ref().map(|key| [key, &[0][..]].concat());
        RecountStep::Read(LoadRequest {
            token: 0,
            from: after.map_or(from, Bytes::from),
            to,
            pairs_max: PAGE_PAIRS_MAX,
            bytes_max: PAGE_BYTES_MAX,
        })
    }

    pub fn loaded(&mut self, pairs: Vec<(Bytes, Bytes)>, more: bool) {
        let last = pairs.last().map(|(key, _)| Bytes::copy_from_slice(key));
        self.cursor = last.filter(|_| more);
        let has_read_all = self.cursor.is_none();
        let is_complete = match STAGES[self.stage] {
            Stage::Markers => {
                for (key, _) in pairs {
                    self.is_requested |= key == salvage::REQUESTED_KEY;
                    self.is_salvage_open &= self.recounted_key.as_deref() != Some(&key);
                }
                if has_read_all && !self.is_requested && !self.is_salvage_open {
                    self.stage = STAGES.len();
                }
                has_read_all
            }
            Stage::Read(_, visit) => {
                for (key, mut value) in pairs {
                    stamp::strip(&key, &mut value);
                    // A salvage leaves no record that cannot be parsed. The broker reports such a one.
                    let (Ok(()) | Err(_)) = visit(self, &key, value);
                }
                has_read_all
            }
            Stage::Write(write) => {
                (0..WRITTEN_MAX).any(|_| !self.repairs.is_batch_full() && write(self).is_none())
            }
            Stage::Once(act) => {
                act(self);
                true
            }
        };
        if is_complete {
            (self.stage, self.cursor) = (self.stage + 1, None);
        }
    }

    /// A store of a later release stays untouched, and the broker refuses it.
    fn check_format(&mut self, key: &[u8], value: &Bytes) -> Result<(), Damage> {
        if format::parse(key, value)? > format::FORMAT {
            self.stage = STAGES.len();
        }
        Ok(())
    }

    fn begin(&mut self) {
        self.repairs
            .note("reading the whole store; clients can connect afterwards".to_owned());
        // Jobs are indexed again as they are read. A parked message whose wait is lost would never be delivered.
        self.repairs.delete_kinds(&[
            keyspace::schedule::JOB_KIND,
            parked::WAIT_KIND,
            parked::BITMAP_KIND,
        ]);
    }

    fn count_message(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (number, sequence) = parse_sequence(key[0], key)?;
        let encoded_bytes = value.len();
        let message = parse_value(value)?;
        let found = Found {
            sequence,
            bytes: stored_cost(&message, encoded_bytes),
            has_body: self.bodies.has_body_of(&message),
            message: &message,
        };
        let is_kept = if key[0] == QUEUE_KIND {
            let is_deleted = self.records.is_deleted_backlog(Log::Queue(number));
            if is_deleted {
                found.has_body
            } else {
                self.queues.count(number, &found)
            }
        } else {
            let is_protected = self.records.is_deleted_backlog(Log::Topic(number));
            self.topics.count(number, &found, &mut self.repairs) || (is_protected && found.has_body)
        };
        if is_kept {
            self.bodies.refer(key, &message, &mut self.repairs);
            self.transactions.note_stored(key);
        } else {
            self.repairs.batch.delete(key);
        }
        Ok(())
    }

    /// For a message that is in no queue or topic. Returns whether it stays.
    fn keep_if_complete(&mut self, key: &[u8], place: &'static str, message: &Message) -> bool {
        let has_body = self.bodies.has_body_of(message);
        if has_body {
            self.bodies.refer(key, message, &mut self.repairs);
        } else {
            let address = &message.destination;
            self.repairs
                .discard(key, place, address, Loss::WITHOUT_BODY);
        }
        has_body
    }

    fn finish(&mut self) {
        self.repairs.batch.delete(salvage::REQUESTED_KEY);
        if let Some(key) = &self.recounted_key {
            self.repairs.batch.put(key, &[]);
        }
        self.repairs.summarize();
    }
}

/// A stored message of a queue or topic.
#[derive(Debug)]
struct Found<'a> {
    sequence: u64,
    message: &'a Message,
    /// What it adds to the size of its destination.
    bytes: usize,
    has_body: bool,
}
