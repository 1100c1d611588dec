//! Reads queues, the backlogs of durable subscriptions and scheduled messages in their stored form, a page at a time.
//!
//! Unlike browsing, an export includes expired messages, so its result does not depend on the time.

pub mod unreplicated;

use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use replicamq_proto::archive::v1::{
    self as wire, Cursor, ExportRequest, ExportResponse, ExportedEntry, ListTargetsResponse,
    TargetKind,
};

use replicamq_proto::store::v1::Message;

use super::Step;
use super::read::Read;
use crate::api::admin::{Failure, Response};
use crate::broker::Broker;
use crate::broker::commit::read_log;
use crate::broker::inbound::schedule::read as read_jobs;
use crate::broker::subscriptions::retention::Retained;
use crate::keyspace::kind_range;
use crate::keyspace::schedule::{self, Place};
use crate::pattern::is_wild;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::collection::DurableKey;
use crate::util::slab::Key;

type Page = (Vec<(Bytes, Bytes)>, bool);

/// Targets in one page of the list.
const TARGETS_MAX: usize = 500;

pub(super) fn unknown_kind() -> Failure {
    Failure::Conflict("unknown kind of target: the tool may be newer than this node".to_owned())
}

impl Broker {
    /// The queues and durable subscriptions, or the MQTT sessions, that follow `after`.
    pub fn export_targets(&self, after: Option<&wire::Target>) -> ListTargetsResponse {
        let last_durable = after.filter(|last| last.kind() == TargetKind::Durable);
        let queues = self.visible_queues().after(after.map(|last| &*last.name));
        let queues = last_durable
            .is_none()
            .then_some(queues)
            .into_iter()
            .flatten();
        let queues = queues
            .filter(|(name, _)| !is_wild(name))
            .map(|(name, _)| wire::Target {
                kind: TargetKind::Queue.into(),
                name: name.to_string(),
                ..wire::Target::default()
            });
        let start = last_durable.map_or(Unbounded, |last| {
            Excluded((last.client_id.clone(), last.name.clone()))
        });
        let durables = self.durables.by_name.range((start, Unbounded));
        let durables = durables.filter_map(|(name, key)| self.durable_target(name, *key));
        ListTargetsResponse {
            targets: match after.filter(|last| last.kind() == TargetKind::MqttSession) {
                Some(last) => self.exported_sessions(&last.client_id),
                None => queues.chain(durables).take(TARGETS_MAX).collect(),
            },
            exports_mqtt: true,
            mqtt_sessions: self.mqtt.persistent_sessions as u64,
            retained_messages: self.mqtt_totals().retained_messages,
            prepared_transactions: self.branches.stored as u64,
        }
    }

    /// `None` for the subscription of a bridge, which belongs to this broker's place in its network.
    fn durable_target(&self, name: &(String, String), key: DurableKey) -> Option<wire::Target> {
        let (activemq_selector, owner, is_provisioned) = match key {
            DurableKey::ToSeveral(key) => {
                let record = &self.durables.collections[key].record;
                (record.activemq_selector, &record.owner, false)
            }
            DurableKey::ToOne(key) => match &self.feeds[key].owner {
                Owner::Durable(durable) if !durable.record.is_proxy => {
                    let record = &durable.record;
                    (
                        record.activemq_selector,
                        &record.owner,
                        record.is_provisioned,
                    )
                }
                Owner::Durable(_) | Owner::Queue(_) | Owner::Shared(_) => return None,
            },
        };
        let terms = self.durable_terms(key)?;
        Some(wire::Target {
            kind: TargetKind::Durable.into(),
            client_id: name.0.clone(),
            name: name.1.clone(),
            topics: terms.destination,
            selector: terms.selector,
            activemq_selector,
            no_local: terms.no_local,
            shared: terms.is_shared,
            owner: owner.clone(),
            is_provisioned,
            is_proxy: false,
            mqtt_session: None,
        })
    }

    /// Begins to read a page. A target that has been deleted has no further messages.
    pub(super) fn export(&mut self, request: ExportRequest) -> Result<Step, Failure> {
        let target = request.target.unwrap_or_default();
        let from = request.from.unwrap_or_default();
        let feeds: Vec<Key<Feed>> = match target.kind() {
            TargetKind::Queue => self.queues_by_name.get(&target.name).into_iter().collect(),
            TargetKind::Durable => {
                let key = self.durables.by_name.get(&(target.client_id, target.name));
                key.map(|key| self.durable_feeds(*key)).unwrap_or_default()
            }
            TargetKind::Scheduled => {
                let (due_ms, job) = (from.part, from.position);
                let range = (
                    Place { due_ms, job }.key_bytes(),
                    kind_range(schedule::KIND).1,
                );
                return Ok(self.load(range, self.limits.schedule_page_messages, Read::ExportJobs));
            }
            TargetKind::MqttSession | TargetKind::MqttShare => {
                self.mqtt_backlog(&target).into_iter().collect()
            }
            TargetKind::Retained => {
                let page = self.exported_retained(&target.name);
                return Ok(Step::Answer(Response::Exported(page)));
            }
            TargetKind::Unspecified => return Err(unknown_kind()),
        };
        let remaining = feeds
            .into_iter()
            .filter_map(|key| Some((self.unread(key, from)?, key)));
        let Some((cursor, key)) = remaining.min_by_key(|(cursor, _)| cursor.part) else {
            return Ok(Step::Answer(Response::Exported(ExportResponse::default())));
        };
        let log = self.feeds[key].log;
        let range = (log.key_bytes(cursor.position), log.key_bytes(cursor.end));
        let step = self.load(
            range,
            self.limits.sweep_page_messages,
            Read::Export(key, cursor),
        );
        // The feed remembers deletions from here on, because the read may not reflect them.
        (self.feeds[key].gone).read_begins(self.loads.last_token, self.outbox.committed());
        Ok(step)
    }

    /// The range of a feed that follows a cursor, whose `part` is the number of a feed. The end is fixed when the feed
    /// is first read, so that an export finishes while producers keep sending.
    fn unread(&self, key: Key<Feed>, from: Cursor) -> Option<Cursor> {
        let feed = &self.feeds[key];
        let part = u64::from(feed.number);
        let (lowest, next) = match &feed.owner {
            Owner::Durable(durable) => {
                let topic = &self.topics[durable.topic];
                (topic.lowest_of(key, feed), topic.record.next_sequence)
            }
            Owner::Queue(_) | Owner::Shared(_) => (feed.backlog.lowest(feed.next), feed.next),
        };
        let (start, end) = if part == from.part && from.end != 0 {
            (from.position, from.end.min(next))
        } else {
            (0, next)
        };
        let position = start.max(lowest);
        (part >= from.part && position < end).then_some(Cursor {
            part,
            position,
            end,
        })
    }

    pub(super) fn exported_messages(
        &mut self,
        load: u64,
        (key, from): (Key<Feed>, Cursor),
        (pairs, more): Page,
    ) -> ExportResponse {
        let Some(feed) = self.feeds.get(key) else {
            let (entries, next) = (Vec::new(), Some(from));
            return ExportResponse { entries, next };
        };
        let stored = read_log(feed.log, pairs, &self.outbox.encoder.bodies);
        let last = stored.last().filter(|_| more);
        let mut position = last.map_or(from.end, |(sequence, ..)| sequence + 1);
        let messages_max = self.limits.sweep_page_messages;
        let volatile = (feed.backlog).volatile_page(from.position..position, messages_max + 1);
        let volatile = volatile.into_iter();
        let volatile =
            volatile.map(|entry| (entry.sequence, entry.bytes, (*entry.message).clone()));
        let mut found: Vec<_> = stored.into_iter().chain(volatile).collect();
        found.sort_unstable_by_key(|(sequence, ..)| *sequence);
        let (mut entries, mut page_bytes) = (Vec::new(), 0);
        for (index, (sequence, bytes, message)) in found.into_iter().enumerate() {
            if index >= messages_max || page_bytes >= self.limits.sweep_page_bytes {
                position = sequence;
                break;
            }
            page_bytes += bytes;
            entries.extend(pending_entry(feed, sequence, message));
        }
        (self.feeds[key].gone).read_ends(load, self.outbox.committed());
        let next = Some(Cursor { position, ..from });
        ExportResponse { entries, next }
    }
}

/// An account number means nothing to another broker.
fn portable(message: Message) -> Message {
    Message {
        account: 0,
        ..message
    }
}

/// The entry of a message, unless the feed has finished it.
fn pending_entry(feed: &Feed, sequence: u64, message: Message) -> Option<ExportedEntry> {
    let is_pending = match feed.owner {
        Owner::Durable(_) => feed.needs(Retained {
            sequence,
            message: &message,
            bytes: 0,
        }),
        Owner::Queue(_) | Owner::Shared(_) => !feed.gone.contains(sequence),
    };
    let is_open = feed.backlog.is_open(sequence) && !feed.is_passed_over(sequence);
    if !is_pending || !is_open && feed.is_lost(sequence, &message) {
        return None;
    }
    let (deliveries, failures) = feed.backlog.counts(sequence, &feed.failed);
    let entry = wire::Entry {
        message: Some(portable(message)),
        redeliveries: deliveries.max(is_open.into()),
        failures,
        ..wire::Entry::default()
    };
    Some(ExportedEntry {
        entry: Some(entry),
        number: sequence,
    })
}

pub(super) fn exported_jobs((pairs, more): Page) -> ExportResponse {
    let mut next = None;
    let entries = read_jobs(pairs).map(|(place, _, record)| {
        next = more.then_some(Cursor {
            part: place.due_ms,
            position: place.job + 1,
            end: 0,
        });
        ExportedEntry {
            entry: Some(job_entry(place.due_ms, record)),
            number: place.job,
        }
    });
    let entries = entries.collect();
    ExportResponse { entries, next }
}

fn job_entry(due_ms: u64, record: schedule::Record) -> wire::Entry {
    let job = wire::Job {
        due_ms,
        delay_ms: record.delay_ms,
        period_ms: record.period_ms,
        repeat: record.repeat,
        left: record.left,
        cron: record.cron,
        activemq_cron: record.activemq_cron,
        time_zone: record.time_zone,
        in_broker_time_zone: false,
        properties: record.properties,
    };
    wire::Entry {
        message: record.message.map(portable),
        job: Some(job),
        ..wire::Entry::default()
    }
}
