//! Describes the source's backlogs, messages and jobs in the terms of the import call.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use replicamq_core::TimeZone;
use replicamq_proto::archive::v1::{Entry, Job, Target, TargetKind};
use replicamq_protocols::openwire::client::BrowsedJob;
use replicamq_protocols::openwire::{Destination, Message};
use sha2::{Digest, Sha256};

use super::inventory::Backlog;
use crate::archive::Importer;
use crate::status::{AskError, RetryingClient};

/// The target rewrites all unreleased keys with each batch, so they are short digests.
const KEY_BYTES: usize = 16;

/// A batch is imported when it reaches one of these limits.
pub(super) const BATCH_MESSAGES: usize = 500;
pub(super) const BATCH_BYTES: usize = 2 << 20;

pub(super) type Fingerprint = [u8; KEY_BYTES];

pub(super) fn fingerprint(identity: impl AsRef<[u8]>) -> Fingerprint {
    let digest = Sha256::digest(identity);
    std::array::from_fn(|index| digest[index])
}

pub(super) fn key(identity: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(fingerprint(identity))
}

/// ActiveMQ has no identity that survives a restart or a failover, so brokers with one name share their records on the
/// target. A run must therefore release only the keys of messages and jobs that it has seen on its own source.
pub(super) fn importer(admin: &RetryingClient, broker_name: &str) -> Importer {
    Importer::with_client(admin.clone(), format!("activemq:{broker_name}"))
}

/// Identifies a stored message across restarts of the source. Its id alone would not: a dead-letter
/// queue or a wildcard subscription can hold several messages with one id.
pub(super) fn message_key(message: &Message, destination: &Destination) -> String {
    let id = message.message_id.clone().unwrap_or_default();
    let producer = id.producer_id.unwrap_or_default();
    let (sequence, arrival_ms) = (id.producer_sequence_id, message.broker_in_time);
    key(format!("{arrival_ms} {producer}:{sequence} {destination}"))
}

/// Identifies a job by its browsed copy, or by a message that it has delivered. Its id alone would not:
/// ActiveMQ numbers jobs from 1 after each start, so a producer that reconnects gets the same ids again.
pub(super) fn job_identity(id: &str, message: &Message) -> String {
    // ActiveMQ renews the timestamp of a message with a time to live when it delivers it.
    let sent_ms = (message.expiration == 0).then_some(message.timestamp);
    let body = key(message.content.as_deref().unwrap_or_default());
    format!("{} {body} {id}", sent_ms.unwrap_or(0))
}

pub(super) fn job_key(identity: &str, is_repeated: bool) -> String {
    key(format!("{is_repeated} {identity}"))
}

/// The memory that a message holds, roughly.
pub(super) fn size(message: &Message) -> usize {
    usize::try_from(message.window_bytes()).unwrap_or_default()
}

pub(super) fn of_backlog(backlog: &Backlog) -> Target {
    let Some(durable) = &backlog.durable else {
        return Target {
            kind: TargetKind::Queue.into(),
            name: backlog.destination.physical_name.to_string(),
            ..Target::default()
        };
    };
    Target {
        kind: TargetKind::Durable.into(),
        name: durable.name.clone(),
        client_id: durable.client_id.clone(),
        topics: backlog.destination.address(),
        selector: durable.selector.clone().unwrap_or_default(),
        activemq_selector: true,
        no_local: durable.no_local,
        ..Target::default()
    }
}

pub(super) fn of_jobs() -> Target {
    Target {
        kind: TargetKind::Scheduled.into(),
        name: "jobs".to_owned(),
        ..Target::default()
    }
}

pub(super) fn job_entry(
    key: String,
    job: BrowsedJob,
    due_ms: u64,
    zone: Option<&TimeZone>,
) -> Entry {
    let (due_ms, left) = job.next_delivery(due_ms);
    let BrowsedJob {
        message, schedule, ..
    } = job;
    let cron = schedule.cron.map(|cron| cron.as_str().to_owned());
    Entry {
        message: Some(message),
        key,
        job: Some(Job {
            due_ms,
            delay_ms: schedule.delay_ms,
            period_ms: schedule.period_ms,
            repeat: schedule.repeat.into(),
            left: left.into(),
            activemq_cron: cron.is_some(),
            in_broker_time_zone: false,
            time_zone: cron.as_ref().and(zone).map(|zone| zone.as_str().to_owned()),
            cron,
            properties: schedule.properties,
        }),
        ..Entry::default()
    }
}

/// Whether the target understood a request and refused it.
pub(super) fn is_refusal(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(AskError::Refused { .. }))
}

/// Whether any other request to the target would fail too.
pub(super) fn is_unavailable(error: &anyhow::Error) -> bool {
    error.is::<AskError>() && !is_refusal(error)
}
