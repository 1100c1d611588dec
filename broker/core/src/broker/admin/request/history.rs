//! Looks up, reads, replays and erases history entries, one page for each request.

use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::{Header, Origin, Party};

use super::Step;
use super::prediction::Prediction;
use super::read::{Pairs, Read};
use crate::api::address::DestinationKind;
use crate::api::admin::{Destination, Failure, Response};
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::history::{Change, Located, Page, REPLAY_OF, Replay, Replayed, Request, Restorable};
use crate::keyspace::history::{entry_keys, index_key};
use crate::state::history::index::position_in;
use crate::state::transaction::Prepared;

const MATCHES_MAX: usize = 200;
const SKIPPED_MAX: usize = 2_000;
/// Without a body in chunks. A replay writes an entry twice, into a batch that may be nearly full.
const REPLAYED_BYTES_MAX: usize = 24 << 20;

impl Broker {
    /// The next queue by name that has messages, or the last of many empty ones.
    pub fn next_queue_to_search(&self, last: &str) -> Option<String> {
        let mut rest = self.queues_by_name.after(Some(last)).zip(0..);
        rest.find_map(|((name, key), skipped)| {
            (skipped == SKIPPED_MAX || self.feeds[*key].depth() > 0).then(|| name.to_string())
        })
    }

    /// The same for durable subscriptions, by client id and name.
    pub fn next_durable_to_search(&self, last: (String, String)) -> Option<(String, String)> {
        let has_messages = |key| {
            self.durable_feeds(key)
                .into_iter()
                .any(|it| self.depth_of(it) > 0)
        };
        let mut rest = self
            .durables
            .by_name
            .range((Excluded(last), Unbounded))
            .zip(0..);
        rest.find_map(|((name, key), skipped)| {
            (skipped == SKIPPED_MAX || has_messages(*key)).then(|| name.clone())
        })
    }

    /// What history has of a purge or a deletion that has begun.
    pub fn restorable_of(&self, operation: u64) -> Restorable {
        self.history.restorable(operation)
    }

    /// Predicts that for the queue `name`, or with a client id for the durable subscription. `selected` is the number
    /// of messages, unless they are all to go.
    pub fn predict_restorable(
        &self,
        (client_id, name): (Option<String>, String),
        selected: Option<u64>,
    ) -> Result<Restorable, Refusal> {
        let feeds = match client_id {
            None => vec![self.known_queue(&name)?],
            Some(client_id) => {
                let known = self.durables.by_name.get(&(client_id, name.clone()));
                self.durable_feeds(*known.ok_or(Refusal::DurableUnknown { name })?)
            }
        };
        Ok(Prediction::of(self, &feeds, selected))
    }

    pub(super) fn begin_history_request(&mut self, request: Request) -> Result<Step, Failure> {
        let mut pairs_max = self.limits.sweep_page_messages;
        let keys = match &request {
            Request::LookUp { id, from } => {
                pairs_max = MATCHES_MAX;
                [*from, u64::MAX]
                    .map(|it| Bytes::copy_from_slice(&index_key(id, it)))
                    .into()
            }
            Request::Read(positions) => entry_keys(positions),
            Request::Pin {
                destination,
                passed,
                ahead,
            } => {
                let encoder = &mut self.outbox.encoder;
                self.history
                    .pin(destination, [passed, ahead], self.now_ms, encoder);
                return Ok(Step::Answer(Response::History(Page::default())));
            }
            Request::Change(..) if self.history.is_changing || self.history.is_behind() => {
                return Err(Failure::Busy);
            }
            Request::Change(positions, _) => {
                self.history.is_changing = true;
                entry_keys(
                    &(positions.first().map_or(0, |it| *it)
                        ..positions.last().map_or(1, |it| it + 1)),
                )
            }
        };
        Ok(self.load(keys, pairs_max, Read::History(request)))
    }

    pub(super) fn finish_history_request(
        &mut self,
        request: &Request,
        (pairs, more): (Pairs, bool),
        effects: &mut Vec<Effect>,
    ) -> Page {
        // The keys of entries and of the index both end with a position.
        let last = pairs
            .last()
            .filter(|_| more)
            .and_then(|(key, _)| key.last_chunk());
        let mut page = Page {
            next: last.map(|it| u64::from_be_bytes(*it).saturating_add(1)),
            ..Page::default()
        };
        if let Request::LookUp { .. } = request {
            let positions = pairs.iter().filter_map(|(key, _)| position_in(key));
            page.positions = positions.filter(|it| self.history.contains(*it)).collect();
            return page;
        }
        let bodies = &self.outbox.encoder.bodies;
        page.entries = pairs
            .into_iter()
            .filter_map(|(key, value)| self.history.decode(&key, value, bodies))
            .collect();
        if let Request::Change(positions, change) = request {
            self.history.is_changing = false;
            page.entries
                .retain(|it| positions.binary_search(&it.position).is_ok());
            self.change_entries(&mut page, change, effects);
        }
        page
    }

    fn change_entries(&mut self, page: &mut Page, change: &Change, effects: &mut Vec<Effect>) {
        for found in std::mem::take(&mut page.entries) {
            let (position, ending) = (found.position, &found.entry.ending);
            match change {
                _ if self.is_batch_full() => return page.next = Some(position),
                Change::Erase => self.history.erase(&found, &mut self.outbox.encoder),
                // The answer to an earlier request was lost.
                Change::Replay(replay) if replay.has_sent(ending) => {}
                Change::Replay(replay) if !ending.has_body || replay.skips(ending) => continue,
                Change::Replay(replay) => {
                    if let Err(refusal) = self.replay_entry(found, replay, effects) {
                        return (page.next, page.refusal) = (Some(position), Some(refusal));
                    }
                }
            }
            page.positions.push(position);
        }
    }

    /// Sends the message and marks its entry in one batch.
    fn replay_entry(
        &mut self,
        found: Located,
        replay: &Replay,
        effects: &mut Vec<Effect>,
    ) -> Result<(), String> {
        let queue = Destination {
            kind: DestinationKind::Queue,
            name: replay.queue.clone(),
        };
        let target = self.ensure(&queue).map_err(|refusal| refusal.to_string())?;
        if self.full(target, &found.entry.message).is_some() || self.flow.disk_shortage.is_some() {
            return Err(format!(
                "{queue} or the store is full: let consumers catch up, and repeat the replay"
            ));
        }
        if found.entry.encoded_len() > REPLAYED_BYTES_MAX {
            return Err(format!(
                "the entry {} is too large for a replay: download its body",
                found.position
            ));
        }
        let mut message = self.reissue(found.entry.message.clone());
        message.headers.retain(|it| it.name != REPLAY_OF);
        message.headers.push(Header {
            name: REPLAY_OF.to_owned(),
            value: std::mem::take(&mut message.id),
        });
        message.sent_by = Some(
            Party {
                user: replay.user.clone(),
                ..Party::default()
            }
            .into(),
        );
        message.destination = queue.to_string();
        let kept = message.origin.take().map(|it| Origin {
            duplicate_key: it.duplicate_key,
            failed_for: it.failed_for,
            ..Origin::default()
        });
        message.origin = kept.filter(|it| *it != Origin::default()).map(Box::new);
        (message.expires_ms, message.was_delivered) = (0, false);
        // The mark survives a failover, so the message must too.
        message.persistent = true;
        self.complete(&mut message);
        let mark = Replayed {
            run: replay.run,
            time_ms: self.now_ms,
            id: message.id.clone(),
        };
        self.publish(Prepared::new(target, message), effects);
        let free = self.history_space(0);
        self.history
            .mark_replayed(found, mark, free, &mut self.outbox.encoder);
        Ok(())
    }
}
