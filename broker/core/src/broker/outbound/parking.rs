//! Parks delayed redeliveries in the store when their feed has `failed_max` of them in memory, and reads them back
//! when they are due. A parked message stays open in its backlog, and costs two bits of memory.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message as _;

use super::expiry::is_due;
use crate::api::effect::{Effect, LoadRequest};
use crate::broker::{LoadFor, Loads};
use crate::keyspace::failure::{Of, Record};
use crate::keyspace::parked::{END, Position, bitmap_key, parse_wait, wait_key};
use crate::state::batch::BatchEncoder;
use crate::state::entry::Entry;
use crate::state::outbox::Outbox;
use crate::state::queue::feed::Feed;
use crate::util::sequences::in_word;
use crate::util::slab::{Key, Slab};

const PAGE_WAITS: usize = 2_000;

/// How far the waits of one feed have been read.
#[derive(Debug, Default)]
struct Cursor {
    /// No wait precedes this, except those of `uncommitted`.
    first: Position,
    /// Batches that a read may not show yet, with the first wait of each.
    uncommitted: VecDeque<(u64, Position)>,
    /// The last batch that deleted waits. An earlier read would return them again.
    deleted_by: u64,
    is_reading: bool,
}

#[derive(Debug, Default)]
pub(in crate::broker) struct Parking(BTreeMap<Key<Feed>, Cursor>);

impl Parking {
    pub(super) fn park(
        &mut self,
        (key, feed): (Key<Feed>, &mut Feed),
        entry: &Entry,
        due_ms: u64,
        outbox: &mut Outbox,
    ) {
        let (position, batch) = ((due_ms, entry.sequence), outbox.number());
        let record = Record {
            deliveries: entry.deliveries,
            failures: entry.failures,
            due_ms: 0,
        };
        outbox.encoder.put(
            &wait_key(feed.failures(), position),
            &record.encode_to_vec(),
        );
        feed.failed.parked.insert(entry.sequence);
        put_bitmap(feed, entry.sequence, &mut outbox.encoder);
        let uncommitted = &mut self.0.entry(key).or_default().uncommitted;
        match uncommitted.back_mut() {
            Some((last, first)) if *last == batch => *first = position.min(*first),
            Some(_) | None => uncommitted.push_back((batch, position)),
        }
    }

    pub(super) fn restore(&mut self, key: Key<Feed>, feed: &mut Feed, (start, bits): (u64, u64)) {
        let ends = [in_word(start, bits).next(), in_word(start, bits).last()];
        if ends.into_iter().flatten().all(|it| feed.is_alive(it)) {
            feed.backlog.hold_word(start, bits);
            feed.failed.parked.insert_word(start, bits);
            feed.failed.rest(0);
            self.0.entry(key).or_default();
        }
    }

    /// Starts a read for each feed that has due waits, unless `returned_max` messages await its consumers already.
    pub(super) fn read(
        &mut self,
        feeds: &Slab<Feed>,
        (now_ms, committed, returned_max): (u64, u64, usize),
        loads: &mut Loads,
        effects: &mut Vec<Effect>,
    ) {
        self.0.retain(|key, cursor| {
            let Some(feed) = feeds.get(*key) else {
                return false;
            };
            if cursor.is_reading || cursor.deleted_by > committed {
                return true;
            }
            while let Some((_, first)) = cursor.uncommitted.pop_front_if(|it| it.0 <= committed) {
                cursor.first = cursor.first.min(first);
            }
            let room = returned_max.saturating_sub(feed.returned_count() + feed.failed.due_count());
            if room > 0 && cursor.first != END && has_waited(feed, cursor.first.0, now_ms) {
                cursor.is_reading = true;
                loads.last_token += 1;
                loads
                    .pending
                    .insert(loads.last_token, LoadFor::Parked(*key));
                let from = (feed.failures(), cursor.first);
                effects.push(read_waits(loads.last_token, from, room));
            }
            cursor.is_reading || !feed.failed.parked.is_empty()
        });
    }

    /// Unparks the due messages of a page, and returns their sequences and counts.
    pub(super) fn loaded(
        &mut self,
        (key, feed): (Key<Feed>, &mut Feed),
        (pairs, more): (Vec<(Bytes, Bytes)>, bool),
        now_ms: u64,
        outbox: &mut Outbox,
    ) -> Vec<(u64, Record)> {
        let (cursor, mut due) = (self.0.entry(key).or_default(), Vec::new());
        cursor.is_reading = false;
        for (key, value) in pairs {
            let (sequence, record) = stored_wait(&key, value);
            cursor.first = (record.due_ms, sequence);
            if !has_waited(feed, record.due_ms, now_ms) {
                return due;
            }
            outbox.encoder.delete(&key);
            cursor.deleted_by = outbox.number();
            outbox.urge();
            if unpark(feed, sequence, &mut outbox.encoder) {
                due.push((sequence, record));
            }
        }
        if !more {
            cursor.first = END;
        }
        due
    }
}

/// Looks for the wait of one parked message, page by page, because its key begins with the unknown due time.
#[derive(Debug)]
pub(in crate::broker) struct WaitSearch {
    pub(in crate::broker) entry: Entry,
    of: Of,
    from: Position,
}

impl WaitSearch {
    pub(in crate::broker) fn new(feed: &Feed, entry: Entry) -> Self {
        let (of, from) = (feed.failures(), (0, 0));
        Self { entry, of, from }
    }

    pub(in crate::broker) fn read(&self, token: u64) -> Effect {
        read_waits(token, (self.of, self.from), PAGE_WAITS)
    }

    /// Whether the page has the wait. If so, it is deleted, and the entry gets its counts.
    pub(in crate::broker) fn take_record(
        &mut self,
        pairs: Vec<(Bytes, Bytes)>,
        encoder: &mut BatchEncoder,
    ) -> bool {
        for (key, value) in pairs {
            let (sequence, record) = stored_wait(&key, value);
            if sequence == self.entry.sequence {
                (self.entry.deliveries, self.entry.failures) = (record.deliveries, record.failures);
                encoder.delete(&key);
                return true;
            }
            self.from = (record.due_ms, sequence + 1);
        }
        false
    }
}

fn read_waits(token: u64, (of, from): (Of, Position), waits_max: usize) -> Effect {
    Effect::Load(LoadRequest {
        token,
        from: wait_key(of, from),
        to: wait_key(of, END),
        pairs_max: waits_max.min(PAGE_WAITS),
        bytes_max: 1 << 20,
    })
}

fn stored_wait(key: &[u8], value: Bytes) -> (u64, Record) {
    parse_wait(key, value)
        .unwrap_or_else(|damage| panic!("the record under key {key:02x?} is damaged: {damage}"))
}

fn has_waited(feed: &Feed, due_ms: u64, now_ms: u64) -> bool {
    is_due(due_ms, feed.failed.delay_longest(&feed.policy), now_ms)
}

fn put_bitmap(feed: &Feed, sequence: u64, encoder: &mut BatchEncoder) {
    match feed.failed.parked.word(sequence) {
        (start, 0) => encoder.delete(&bitmap_key(feed.failures(), start)),
        (start, bits) => encoder.put(&bitmap_key(feed.failures(), start), &bits.to_be_bytes()),
    }
}

/// Returns false if the message is not parked.
pub(in crate::broker) fn unpark(
    feed: &mut Feed,
    sequence: u64,
    encoder: &mut BatchEncoder,
) -> bool {
    if !feed.failed.parked.remove(sequence) {
        return false;
    }
    if feed.failed.parked.is_empty() {
        delete_records(feed.failures(), encoder);
    } else {
        put_bitmap(feed, sequence, encoder);
    }
    true
}

pub(in crate::broker) fn delete_records(of: Of, encoder: &mut BatchEncoder) {
    encoder.delete_range(&wait_key(of, (0, 0)), &wait_key(of, END));
    encoder.delete_range(&bitmap_key(of, 0), &bitmap_key(of, u64::MAX));
}
