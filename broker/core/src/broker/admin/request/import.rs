//! Writes stored messages into one target, in the same batch as the progress of their import.
//!
//! Everything that can be refused is checked before the first message is written. Routing, plugins and the duplicate
//! window do not apply.

mod durable;
mod job;
mod mqtt;
mod upload;

use std::collections::BTreeSet;

use prost::Message as _;
use replicamq_proto::archive::v1::{
    self as wire, ImportProgress, ImportRequest, ImportResponse, TargetKind,
};
use replicamq_proto::store::v1::Message;

use crate::api::address::{Address, DestinationKind, shortened};
use crate::api::admin::{Destination, Failure};
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::keyspace::import::Record;
use crate::message::view::{MessageView, StoredFormat};
use crate::state::connection::Source;
use crate::state::connection::flow::Place;
use crate::state::queue::feed::Feed;
use crate::state::queue::redelivery::Counts;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// Entries in one request.
const ENTRIES_MAX: usize = 10_000;

/// The unreleased keys of one source and target. Each batch rewrites them.
const KEYS_BYTES_MAX: usize = 4 << 20;

const SOURCE_BYTES_MAX: usize = 4 << 10;

/// A checked entry that has not been imported before.
#[derive(Debug)]
struct Arrival {
    message: Message,
    counts: Counts,
    job: Option<wire::Job>,
    /// The upload that holds the beginning of the body, or 0.
    upload: u64,
}

/// The number of leading arrivals that were written, and the limit that stopped the others.
type Written = (usize, Option<Refusal>);

fn unfit(reason: impl Into<String>) -> Refusal {
    let reason = reason.into();
    Refusal::Unfit { reason }
}

fn unfit_message(message: &Message, problem: &str) -> Refusal {
    unfit(format!("message {:?} {problem}", shortened(&message.id)))
}

impl Broker {
    pub(super) fn import(
        &mut self,
        mut request: ImportRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<ImportResponse, Failure> {
        let target = request.target.take().unwrap_or_default();
        self.check_import(&request, &target)?;
        self.admin
            .imports
            .prune(self.now_ms, &mut self.outbox.encoder);
        let before = self.admin.imports.progress(&request.source, &target);
        self.admin.imports.check_capacity(&before)?;
        let mut keys = before.key_set();
        for key in &request.release {
            keys.remove(key);
        }
        let new = new_entries(&request, &before, &keys)?;
        let mut response = ImportResponse::default();
        if let Some(&index) = new.first() {
            response.is_upload_lost =
                !self.resume_upload(request.upload, &request.entries[index])?;
            if response.is_upload_lost || self.is_batch_full() {
                return Ok(response);
            }
        }
        let arrivals = new.iter().map(|index| {
            let entry = &mut request.entries[*index];
            Arrival {
                message: entry.message.take().unwrap_or_default(),
                counts: (entry.redeliveries, entry.failures),
                job: entry.job.take(),
                upload: request.upload,
            }
        });
        let objects = self.imported_objects(&target);
        let (written, blocked) = self.write_arrivals(&target, arrivals.collect(), effects)?;
        response.has_created = self.imported_objects(&target) > objects;
        let accepted = new.get(written).copied().unwrap_or(request.entries.len());
        let mut record = before.clone();
        record.total += written as u64;
        if let Some(position) = request.position {
            record.position = record.position.max(position + accepted as u64);
        } else {
            let imported = new[..written].iter();
            keys.extend(imported.map(|index| request.entries[*index].key.clone()));
        }
        record.keys = keys.into_iter().collect();
        if blocked.is_none() {
            self.admin.imports.uploads.remove(&request.upload);
        }
        response.accepted = u32::try_from(accepted).expect("the entries are limited");
        response.blocked = blocked.map(|limit| limit.to_string()).unwrap_or_default();
        response.progress = Some(progress(&record, request.entries.is_empty()));
        if record != before {
            record.changed_ms = self.now_ms;
            self.admin.imports.put(record, &mut self.outbox.encoder);
        }
        Ok(response)
    }

    /// A count that grows when an import into this target creates a queue, a session or a subscription.
    fn imported_objects(&self, target: &wire::Target) -> usize {
        usize::from(self.queues_by_name.get(&target.name).is_some())
            + self.durables.by_name.len()
            + self.mqtt.persistent_sessions
            + self.mqtt.subscriptions
    }

    fn check_import(&self, request: &ImportRequest, target: &wire::Target) -> Result<(), Refusal> {
        if !(1..=SOURCE_BYTES_MAX).contains(&request.source.len()) {
            return Err(unfit(format!(
                "the source of an import needs a name of 1 to {SOURCE_BYTES_MAX} bytes"
            )));
        }
        self.check_name("the length of a client id", &target.client_id)?;
        if !matches!(target.kind(), TargetKind::Scheduled | TargetKind::MqttShare) {
            self.check_name("the length of a target's name", &target.name)?;
        }
        if request.entries.len() > ENTRIES_MAX {
            return Err(Refusal::LimitReached {
                what: "the number of entries in an import request",
                limit: ENTRIES_MAX as u64,
                cure: "send smaller batches",
            });
        }
        if request.upload != 0 && request.entries.len() != 1 {
            return Err(unfit("a request with an upload must have one entry"));
        }
        let is_scheduled = target.kind() == TargetKind::Scheduled;
        (request.entries.iter())
            .filter(|entry| request.position.is_none() || !is_placeholder(entry))
            .try_for_each(|entry| self.check_entry(entry, is_scheduled))
    }

    fn check_entry(&self, entry: &wire::Entry, is_scheduled: bool) -> Result<(), Refusal> {
        let message = entry.message.as_ref();
        let message = message.ok_or_else(|| unfit("an entry has no message"))?;
        let problem = if message.external_body.is_some() {
            "refers to a body in another store"
        } else if MessageView::new(message).format() == StoredFormat::Unknown {
            "has a format that this release does not know: upgrade the broker"
        } else if entry.job.is_some() != is_scheduled {
            "must have a job if, and only if, its target is the schedule"
        } else if message.encoded_len() > self.limits.message_bytes_max {
            return Err(Refusal::LimitReached {
                what: "the size of a message",
                limit: self.limits.message_bytes_max as u64,
                cure: "upload its body in chunks",
            });
        } else {
            return Ok(());
        };
        Err(unfit_message(message, problem))
    }

    fn write_arrivals(
        &mut self,
        target: &wire::Target,
        arrivals: Vec<Arrival>,
        effects: &mut Vec<Effect>,
    ) -> Result<Written, Failure> {
        Ok(match target.kind() {
            TargetKind::Queue => self.import_to_queue(&target.name, arrivals)?,
            TargetKind::Durable => self.import_to_durable(target, arrivals)?,
            TargetKind::Scheduled => self.import_jobs(arrivals)?,
            TargetKind::MqttSession | TargetKind::MqttShare => {
                self.import_to_mqtt(target, arrivals, effects)?
            }
            TargetKind::Retained => self.import_retained(arrivals)?,
            TargetKind::Unspecified => return Err(super::export::unknown_kind()),
        })
    }

    fn import_to_queue(&mut self, name: &str, arrivals: Vec<Arrival>) -> Result<Written, Failure> {
        let (kind, name) = (DestinationKind::Queue, name.to_owned());
        let queue = Destination { kind, name };
        self.create_destination(&queue)?;
        let Target::Queue(key) = self.existing(&queue)? else {
            unreachable!("the destination is a queue")
        };
        Ok(self.append_arrivals(key, arrivals))
    }

    fn append_arrivals(&mut self, key: Key<Feed>, arrivals: Vec<Arrival>) -> Written {
        let count = arrivals.len();
        for (index, arrival) in arrivals.into_iter().enumerate() {
            if let Some(limit) = self.import_limit(Target::Queue(key), &arrival.message) {
                return (index, Some(limit));
            }
            let message = self.stored_form(arrival, key, self.feeds[key].next);
            let encoded_bytes = message.encoded_len();
            self.enqueue(key, message, encoded_bytes);
        }
        (count, None)
    }

    /// The limit that keeps a message out of the store. An import stores non-persistent messages too.
    pub(in crate::broker) fn import_limit(
        &self,
        target: Target,
        message: &Message,
    ) -> Option<Refusal> {
        let own = match target {
            Target::Queue(key) => Place::Queue(key),
            Target::Topic(key) => Place::Topic(key),
        };
        let store = if message.persistent {
            Place::Store
        } else {
            Place::Temp
        };
        let mut places =
            (self.staging.blocking(target).into_iter()).chain([own, store, Place::Disk]);
        let full = places.find(|place| self.is_full(*place));
        let full = full.or_else(|| self.space_limits(target).find(|it| self.is_full(*it)))?;
        Some(self.why_full(full))
    }

    /// Completes a message that is about to be stored for a feed, and records its delivery counts.
    fn stored_form(&mut self, arrival: Arrival, key: Key<Feed>, sequence: u64) -> Message {
        let mut message = self.with_body(arrival.message, arrival.upload);
        // A message in an MQTT queue names its topic.
        if !self.feeds[key].is_mqtt()
            && let Some(target) = self.target_of(Source::Feed(key))
        {
            let address = self.address(target);
            if Address::parse(&message.destination, usize::MAX) != Ok(address) {
                message.destination = address.to_string();
            }
        }
        let (deliveries, failures) = arrival.counts;
        if deliveries > 0 {
            // The other half is for messages that wait for a redelivery.
            if (self.feeds[key].failed).has_room(sequence, self.limits.failed_max / 2) {
                self.put_counts(key, sequence, (deliveries, failures.min(deliveries)), 0);
            } else {
                message.was_delivered = true;
            }
        }
        message
    }
}

fn is_placeholder(entry: &wire::Entry) -> bool {
    entry.is_placeholder && entry.message.is_none()
}

/// The indexes of the entries that have not been imported yet. `keys` are those that remain after the release.
fn new_entries(
    request: &ImportRequest,
    progress: &Record,
    keys: &BTreeSet<String>,
) -> Result<Vec<usize>, Failure> {
    let entries = &request.entries;
    if let Some(position) = request.position {
        let skipped = progress.position.checked_sub(position).ok_or_else(|| {
            Failure::Conflict(format!(
                "the import continues at position {position}, but the broker has recorded only {}: start it again",
                progress.position
            ))
        })?;
        let skipped = usize::try_from(skipped).unwrap_or(usize::MAX);
        let new = (skipped..entries.len()).filter(|index| !is_placeholder(&entries[*index]));
        return Ok(new.collect());
    }
    let released: BTreeSet<&str> = request.release.iter().map(String::as_str).collect();
    let (mut seen, mut new) = (BTreeSet::new(), Vec::new());
    let mut bytes: usize = keys.iter().map(String::len).sum();
    for (index, wire::Entry { key, .. }) in entries.iter().enumerate() {
        // A retry would release the key again, and then import its message twice.
        if key.is_empty() || released.contains(key.as_str()) {
            let reason =
                "without a position, each entry needs a key that the same request does not release";
            return Err(unfit(reason).into());
        }
        if !keys.contains(key) && seen.insert(key) {
            bytes += key.len();
            new.push(index);
        }
    }
    if bytes > KEYS_BYTES_MAX {
        return Err(Failure::Refused(Refusal::LimitReached {
            what: "the size of an import's unreleased keys",
            limit: KEYS_BYTES_MAX as u64,
            cure: "release the keys of messages that the source has deleted",
        }));
    }
    Ok(new)
}

fn progress(record: &Record, with_keys: bool) -> ImportProgress {
    let keys = with_keys.then(|| record.keys.clone());
    ImportProgress {
        position: record.position,
        total: record.total,
        keys: keys.unwrap_or_default(),
    }
}
