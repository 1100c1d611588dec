//! Administrative reads of the store. Except for a removal, they change only the cached arrival time of the oldest message.

use std::sync::Arc;

use bytes::Bytes;
use replicamq_proto::archive::v1::Cursor;

use super::Step;
use super::export::exported_jobs;
use crate::api::admin::{Destination, Failure, MessagePage, QueuedMessage, Response, arrival_ms};
use crate::api::effect::LoadRequest;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::commit::read_log;
use crate::broker::inbound::schedule::job_page;
use crate::history::Operator;
use crate::keyspace::body::chunk_key;
use crate::keyspace::message::Log;
use crate::keyspace::schedule::Place;
use crate::keyspace::{kind_range, schedule};
use crate::state::entry::{Entry, Held};
use crate::state::queue::feed::Feed;
use crate::state::statistics::Oldest;
use crate::state::transaction::Target;
use crate::util::slab::Key;

pub(super) type Pairs = Vec<(Bytes, Bytes)>;

/// The purpose of a load.
#[derive(Debug)]
pub(super) enum Read {
    Messages(Window),
    Chunk,
    /// With the stamp under which the result may be cached.
    Oldest(Target, Log, Option<u64>),
    Jobs,
    Export(Key<Feed>, Cursor),
    ExportJobs,
    Topic(Log),
    /// Removes the messages with these numbers from a page of a durable subscription.
    Removal(Key<Feed>, Cursor, Vec<u64>, Operator),
    History(crate::history::Request),
}

/// The part of a queue that a page covers at most.
#[derive(Debug)]
pub(super) struct Window {
    queue: Key<Feed>,
    from: u64,
    to: u64,
    /// The end of the part that is read now.
    read_to: u64,
    /// The messages below were committed before the read.
    visible: u64,
    messages_max: usize,
}

impl Broker {
    pub(super) fn load(
        &mut self,
        (from, to): (Bytes, Bytes),
        pairs_max: usize,
        read: Read,
    ) -> Step {
        self.loads.last_token += 1;
        let load = LoadRequest {
            token: self.loads.last_token,
            from,
            to,
            pairs_max: pairs_max.max(1),
            bytes_max: self.limits.sweep_page_bytes,
        };
        Step::Load(load, read)
    }

    pub(super) fn read_messages(
        &mut self,
        queue: &str,
        from: u64,
        messages_max: usize,
    ) -> Result<Step, Failure> {
        let named = self.queues_by_name.get(queue);
        let queue = match named.map_or_else(|| self.known_queue(queue), Ok) {
            Err(Refusal::QueueUnknown { address }) => return Err(Failure::NotFound(address)),
            known => known?,
        };
        let feed = &self.feeds[queue];
        let (log, to) = (feed.log, feed.next);
        let from = from.max(feed.backlog.lowest(to));
        if from >= to {
            return Ok(Step::Answer(last_page(to)));
        }
        let messages_max = messages_max.clamp(1, self.limits.sweep_page_messages);
        let part = feed.next_read(from..to, messages_max);
        let window = Window {
            queue,
            from,
            to,
            read_to: part.end,
            visible: feed.backlog.visible,
            messages_max,
        };
        let range = (log.key_bytes(part.start), log.key_bytes(part.end));
        let step = self.load(range, messages_max, Read::Messages(window));
        let committed = self.outbox.committed();
        // The feed remembers deletions from here on, because the read may not reflect them.
        let feed = &mut self.feeds[queue];
        feed.gone.read_begins(self.loads.last_token, committed);
        Ok(step)
    }

    pub(super) fn read_chunk(&mut self, body: u64, index: u64) -> Step {
        let key = |index| Bytes::copy_from_slice(&chunk_key(body, index));
        self.load((key(index), key(index.saturating_add(1))), 1, Read::Chunk)
    }

    pub(super) fn read_jobs(&mut self, (due_ms, job): (u64, u64), jobs_max: usize) -> Step {
        let (_, end) = kind_range(schedule::KIND);
        let range = (Place { due_ms, job }.key_bytes(), end);
        self.load(range, jobs_max, Read::Jobs)
    }

    pub(super) fn read_oldest(&mut self, destination: &Destination) -> Result<Step, Failure> {
        let target = self.existing(destination)?;
        if let Some(arrival_ms) = self.known_oldest_ms(target) {
            return Ok(Step::Answer(Response::Oldest(arrival_ms)));
        }
        let (log, range, is_settled) = match target {
            Target::Queue(key) => {
                let feed = &self.feeds[key];
                let is_settled = feed.last_batch <= self.outbox.committed();
                (
                    feed.log,
                    feed.backlog.lowest(feed.next)..feed.next,
                    is_settled,
                )
            }
            Target::Topic(key) => {
                let topic = &self.topics[key];
                let range = self.retained_from(topic)..topic.record.next_sequence;
                (Log::Topic(topic.number), range, true)
            }
        };
        let stamp = is_settled.then(|| self.oldest_stamp(target));
        let range = (log.key_bytes(range.start), log.key_bytes(range.end));
        Ok(self.load(range, 1, Read::Oldest(target, log, stamp)))
    }

    pub(super) fn finish_read(&mut self, load: u64, read: Read, page: (Pairs, bool)) -> Response {
        match read {
            Read::Messages(window) => {
                if self.feeds.get(window.queue).is_none() {
                    return last_page(window.to);
                }
                let page = self.message_page(&window, page);
                let gone = &mut self.feeds[window.queue].gone;
                gone.read_ends(load, self.outbox.committed());
                Response::Messages(page)
            }
            Read::Chunk => Response::Chunk(page.0.into_iter().next().map(|(_, data)| data)),
            Read::Oldest(target, ..) if !self.is_known(target) => Response::Oldest(0),
            Read::Oldest(target, log, stamp) => {
                let stored = read_log(log, page.0, &self.outbox.encoder.bodies);
                let stored = stored.first();
                let stored = stored.map(|(sequence, _, one)| (*sequence, arrival_ms(one)));
                Response::Oldest(self.note_oldest(target, stored, stamp))
            }
            Read::Export(key, from) => {
                Response::Exported(self.exported_messages(load, (key, from), page))
            }
            Read::Topic(log) => self.topic_page(log, page),
            Read::History(_) => unreachable!("`request_loaded` takes it"),
            Read::Removal(key, from, numbers, operator) => {
                let page = self.exported_messages(load, (key, from), page);
                self.history.operator = operator;
                let response = self.remove_from_page(key, page, &numbers);
                self.history.operator = Operator::default();
                response
            }
            Read::ExportJobs => Response::Exported(exported_jobs(page)),
            Read::Jobs => Response::Scheduled(job_page(page, self.agenda.totals.messages)),
        }
    }

    /// Combines the first stored message with the first one that is only in memory.
    fn note_oldest(
        &mut self,
        target: Target,
        stored: Option<(u64, u64)>,
        stamp: Option<u64>,
    ) -> u64 {
        let (cache, volatile) = match target {
            Target::Queue(key) => {
                let feed = &mut self.feeds[key];
                let first = feed.backlog.volatile_page(0..feed.next, 1).pop();
                let first = first.map(|entry| (entry.sequence, arrival_ms(&entry.message)));
                (&mut feed.oldest, first)
            }
            Target::Topic(key) => (&mut self.topics[key].oldest, None),
        };
        let Some((sequence, arrival_ms)) = stored.into_iter().chain(volatile).min() else {
            return 0;
        };
        *cache = stamp.map(|stamp| Oldest {
            stamp,
            sequence,
            arrival_ms,
        });
        arrival_ms
    }

    fn message_page(&mut self, window: &Window, (pairs, more): (Pairs, bool)) -> MessagePage {
        let feed = &mut self.feeds[window.queue];
        let stored = read_log(feed.log, pairs, &self.outbox.encoder.bodies);
        let last = stored.last().filter(|_| more);
        let mut next = last.map_or(window.read_to, |(sequence, ..)| sequence + 1);
        let found = stored.iter().map(|(sequence, ..)| *sequence);
        feed.holes
            .note_read(window.from..next.min(window.visible), found);
        let backlog = &feed.backlog;
        // One more than fits shows where the next page starts.
        let mut entries = backlog.volatile_page(window.from..next, window.messages_max + 1);
        entries.extend(stored.into_iter().map(|(sequence, bytes, message)| {
            Entry::new(sequence, Arc::new(message), bytes, Held::Stored)
        }));
        entries.sort_unstable_by_key(|entry| entry.sequence);
        if let Some(first_left) = entries.get(window.messages_max) {
            next = first_left.sequence;
            entries.truncate(window.messages_max);
        }
        let messages = entries.into_iter().filter_map(|entry| {
            let position = entry.sequence;
            let is_in_flight = backlog.is_open(position)
                && !feed.is_waiting(position)
                && !feed.groups.holds(&entry);
            let is_over = entry.is_expired(self.now_ms) || feed.is_lost(position, &entry.message);
            let (deliveries, _) = backlog.counts(position, &feed.failed);
            let is_shown = !feed.gone.contains(position) && (is_in_flight || !is_over);
            is_shown.then(|| QueuedMessage {
                position,
                bytes: entry.bytes,
                redeliveries: deliveries.max(entry.deliveries),
                message: entry.message,
                is_in_flight,
            })
        });
        MessagePage {
            messages: messages.collect(),
            next,
            is_done: next >= window.to,
        }
    }
}

pub(super) fn last_page(next: u64) -> Response {
    Response::Messages(MessagePage {
        messages: Vec::new(),
        next,
        is_done: true,
    })
}
