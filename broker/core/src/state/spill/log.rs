//! The log of spilled topic messages: the newest are in memory, and the others in the store.
//!
//! In the store, the log is a staged transaction that is never committed, so the next master deletes it without
//! reading it. Its index is in memory, so a message can also be dropped without a read.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::keyspace::message::parse_value;
use crate::keyspace::{parse_wide_pair, staged};
use crate::message::view::MessageView;
use crate::state::batch::BatchEncoder;
use crate::state::body::Bodies;
use crate::state::entry::{cost, external_weight, stored_cost};
use crate::state::outbox::Outbox;
use crate::state::topic::{Publication, Topic};
use crate::util::slab::Key;

const BLOCK_RECORDS: u8 = 32;
const BLOCK_BYTES: usize = BLOCK_RECORDS as usize * size_of::<Record>() + 2 * size_of::<Block>();

/// So many consecutive messages are deleted as a key range.
const RANGE_DELETE_MIN: u64 = 2_048;
/// The deletions that one call adds to a batch.
const DELETES_MAX: u64 = 4_096;

/// The index entry of a message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Record {
    pub(crate) topic: Key<Topic>,
    /// Its size as counted against limits on memory.
    pub(crate) memory_bytes: u32,
    /// Its size with the whole of an external body.
    pub(crate) stored_bytes: u32,
    /// Whether it counts towards the limits that block producers.
    pub(crate) is_blocking: bool,
    pub(crate) is_persistent: bool,
    holders: u32,
}

/// The records of consecutive positions.
#[derive(Debug)]
struct Block {
    records: Vec<Record>,
    held: u8,
}

#[derive(Debug, Default)]
pub(crate) struct SpillLog {
    /// The number of its staged transaction, from the first write on.
    pub(crate) number: Option<u64>,
    /// Whether the store has the record of that transaction.
    is_recorded: bool,
    blocks: BTreeMap<u64, Block>,
    /// Positions are never used twice.
    next: u64,
    /// The message at the position before `next`.
    latest: Weak<Message>,
    /// The memory of `blocks` and of the subscribers' lists of positions.
    pub(crate) index_bytes: usize,
    /// The stored size of the messages that are not blocking.
    pub(crate) droppable_bytes: u64,
    unwritten: BTreeMap<u64, Arc<Message>>,
    pub(crate) unwritten_bytes: usize,
    /// For each uncommitted batch, the end of the positions that it writes.
    writes: BTreeMap<u64, u64>,
    committed_end: u64,
    /// Stored messages that are to be deleted.
    obsolete: VecDeque<Range<u64>>,
    /// Messages that were read back. All subscribers share them.
    cache: BTreeMap<u64, Arc<Message>>,
    /// The positions and sizes of the pages in `cache`, oldest first.
    pages: VecDeque<(Range<u64>, usize)>,
    cache_bytes: usize,
}

/// The block of a position, and its index in that block.
fn locate(position: u64) -> (u64, usize) {
    let size = u64::from(BLOCK_RECORDS);
    let index = usize::try_from(position % size).expect("a block is small");
    (position / size, index)
}

impl SpillLog {
    /// Whether it has nothing in memory or in the store.
    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty() && !self.is_recorded
    }

    /// `None` if no subscriber holds the position.
    pub(crate) fn record(&self, position: u64) -> Option<Record> {
        let (block, index) = locate(position);
        let record = self.blocks.get(&block)?.records.get(index)?;
        (record.holders > 0).then_some(*record)
    }

    /// `None` if the message has to be read from the store.
    pub(crate) fn message(&self, position: u64) -> Option<Arc<Message>> {
        let unwritten = self.unwritten.get(&position);
        unwritten.or_else(|| self.cache.get(&position)).cloned()
    }

    /// Adds a holder to the latest position, if that has this message and is still held.
    pub(crate) fn share(&mut self, message: &Arc<Message>) -> Option<u64> {
        if !std::ptr::eq(self.latest.as_ptr(), Arc::as_ptr(message)) {
            return None;
        }
        let (block, index) = locate(self.next - 1);
        let record = self.blocks.get_mut(&block)?.records.get_mut(index)?;
        if record.holders == 0 {
            return None;
        }
        record.holders += 1;
        Some(self.next - 1)
    }

    /// Appends a message with one holder.
    pub(crate) fn append(&mut self, publication: &Publication, is_blocking: bool) -> (u64, Record) {
        let (message, encoded_bytes) = (&publication.message, publication.encoded_bytes);
        let narrow = |bytes: usize| u32::try_from(bytes).unwrap_or(u32::MAX);
        let record = Record {
            topic: publication.topic,
            memory_bytes: narrow(cost(encoded_bytes) + external_weight(message)),
            stored_bytes: narrow(stored_cost(message, encoded_bytes)),
            is_blocking,
            is_persistent: MessageView::new(message).is_declared_persistent(),
            holders: 1,
        };
        let position = self.next;
        self.next += 1;
        let (block, index) = locate(position);
        let block = self.blocks.entry(block).or_insert_with(|| {
            self.index_bytes += BLOCK_BYTES;
            let unheld = Record {
                holders: 0,
                ..record
            };
            Block {
                records: vec![unheld; BLOCK_RECORDS.into()],
                held: 0,
            }
        });
        block.records[index] = record;
        block.held += 1;
        self.latest = Arc::downgrade(message);
        self.unwritten.insert(position, Arc::clone(message));
        self.unwritten_bytes += record.memory_bytes as usize;
        if !is_blocking {
            self.droppable_bytes += u64::from(record.stored_bytes);
        }
        (position, record)
    }

    /// Removes one holder of a position. Returns the record if that was the last.
    pub(crate) fn release(&mut self, position: u64) -> Option<Record> {
        let (number, index) = locate(position);
        let block = self.blocks.get_mut(&number).expect("it is held");
        block.records[index].holders -= 1;
        let record = block.records[index];
        if record.holders > 0 {
            return None;
        }
        block.held -= 1;
        if block.held == 0 {
            self.blocks.remove(&number);
            self.index_bytes -= BLOCK_BYTES;
        }
        if !record.is_blocking {
            self.droppable_bytes -= u64::from(record.stored_bytes);
        }
        if self.unwritten.remove(&position).is_some() {
            self.unwritten_bytes -= record.memory_bytes as usize;
            return Some(record);
        }
        self.cache.remove(&position);
        match self.obsolete.back_mut() {
            Some(range) if range.end == position => range.end += 1,
            Some(_) | None => self.obsolete.push_back(position..position + 1),
        }
        Some(record)
    }

    fn transaction(&self) -> u64 {
        self.number.expect("it is assigned before the first write")
    }

    pub(crate) fn key(&self, position: u64) -> [u8; 17] {
        staged::send_key(self.transaction(), position)
    }

    /// Moves the oldest message in memory to the batch being built.
    pub(crate) fn write_oldest(&mut self, outbox: &mut Outbox) {
        let Some((position, message)) = self.unwritten.pop_first() else {
            return;
        };
        let encoder = &mut outbox.encoder;
        if !std::mem::replace(&mut self.is_recorded, true) {
            let uncommitted = staged::Record::default().encode_to_vec();
            encoder.put(&staged::key(self.transaction()), &uncommitted);
        }
        let key = self.key(position);
        encoder.insert_encoded(&key, &*message, message.encoded_len());
        encoder.refer(&key, &message);
        self.unwritten_bytes -= self.record(position).expect("it is held").memory_bytes as usize;
        self.writes.insert(outbox.number(), position + 1);
        outbox.urge();
    }

    /// Deletes some of the stored messages that no subscriber holds, and after the last one the transaction.
    pub(crate) fn delete_obsolete(&mut self, encoder: &mut BatchEncoder) {
        let mut deletes = 0;
        while deletes < DELETES_MAX
            && let Some(range) = self.obsolete.pop_front()
        {
            deletes += range.end - range.start;
            if range.end - range.start >= RANGE_DELETE_MIN {
                encoder.delete_range(&self.key(range.start), &self.key(range.end));
            } else {
                // Single deletes let the store drop messages that have not reached RocksDB yet.
                range.for_each(|position| encoder.delete(&self.key(position)));
            }
        }
        if self.is_recorded && self.blocks.is_empty() && self.obsolete.is_empty() {
            self.is_recorded = false;
            encoder.delete(&staged::key(self.transaction()));
        }
    }

    /// The end of the positions that a read finds once this batch is committed.
    pub(crate) fn readable_end(&mut self, committed: u64) -> u64 {
        while let Some(write) = self.writes.first_entry()
            && *write.key() <= committed
        {
            self.committed_end = write.remove();
        }
        self.committed_end
    }

    /// Evicts the oldest pages until the cache has at most `bytes_max`.
    pub(crate) fn trim_cache(&mut self, bytes_max: usize) {
        while self.cache_bytes > bytes_max
            && let Some((range, bytes)) = self.pages.pop_front()
        {
            self.cache_bytes -= bytes;
            self.cache.extract_if(range, |_, _| true).for_each(drop);
        }
    }

    /// Caches the result of a read that began at `from`. Returns the end of the positions that it covered.
    ///
    /// A missing or malformed message is corruption that the store's checksums missed. Skipping it would lose it silently.
    pub(crate) fn cache_page(
        &mut self,
        from: u64,
        pairs: Vec<(Bytes, Bytes)>,
        bodies: &Bodies,
    ) -> u64 {
        let (mut end, mut bytes) = (from + 1, cost(0));
        for (key, value) in pairs {
            bytes += cost(value.len());
            let parsed = (parse_wide_pair(staged::SEND_KIND, &key), parse_value(value));
            let (Ok((_, position)), Ok(mut message)) = parsed else {
                panic!("the spilled message under key {key:02x?} is corrupt")
            };
            end = position + 1;
            if self.record(position).is_some() {
                bodies.pin(&mut message);
                let cached = self.cache.entry(position);
                cached.or_insert_with(|| Arc::new(message));
            }
        }
        assert!(
            self.record(from).is_none() || self.cache.contains_key(&from),
            "the spilled message at position {from} is missing from the store"
        );
        self.pages.push_back((from..end, bytes));
        self.cache_bytes += bytes;
        end
    }
}
