//! The stored record of a scheduled job, and its id.

use bytes::Bytes;
use replicamq_proto::store::v1::{Header, Message};

use super::JOB_ID;
use crate::api::cron::{Cron, CronError};
use crate::api::schedule::Schedule;
use crate::compatibility::Compatibility;
use crate::keyspace::schedule::{self, Place, Record};
use crate::message::survey::checksum;
use crate::state::body::external_bytes;
use crate::util::time_zone::TimeZone;

/// The size of a job, as counted against the limit on all scheduled messages.
pub(in crate::broker) fn job_bytes(record: &Record, encoded_bytes: usize) -> u64 {
    (encoded_bytes + record.message.as_ref().map_or(0, external_bytes)) as u64
}

pub(super) fn destination_of(record: &Record) -> &str {
    record
        .message
        .as_ref()
        .map_or("", |message| &message.destination)
}

pub(super) fn name_job(message: &mut Message, job: u64) {
    message.headers.retain(|header| header.name != JOB_ID);
    message.headers.push(Header {
        name: JOB_ID.to_owned(),
        value: job_id(job),
    });
}

/// The lowest result of [`first_job`].
pub(super) const FIRST_JOB_MIN: u64 = 100_000_000_000_000;

/// Each broker numbers its jobs from another point, so that a client that moves cannot remove a stranger's job.
/// The numbers stay exact in JavaScript.
pub(super) fn first_job(broker_id: &str) -> u64 {
    FIRST_JOB_MIN + checksum(0, broker_id.as_bytes()) % (8 * FIRST_JOB_MIN)
}

pub(super) fn job_id(job: u64) -> String {
    format!("ID:replicamq-job-{job}")
}

pub(in crate::broker) fn schedule_of(record: &Record) -> Result<Schedule, CronError> {
    let expected = "a time zone rule";
    let zone = record.time_zone.as_deref();
    let zone = zone.map(|rule| TimeZone::parse(rule).ok_or(CronError { expected }));
    let zone = zone.transpose()?;
    let dialect = if record.activemq_cron {
        Compatibility::ActiveMq
    } else {
        Compatibility::Native
    };
    let parse = |line| Cron::stored(line, dialect, zone.as_ref());
    Ok(Schedule {
        not_before_ms: 0,
        delay_ms: record.delay_ms,
        period_ms: record.period_ms,
        repeat: record.repeat.into(),
        cron: record.cron.as_deref().map(parse).transpose()?,
        properties: record.properties.clone(),
    })
}

/// Waiting messages, with the length of their records. What does not parse is damage that the
/// store's checksums did not catch: to go on would be to lose it in silence.
pub(in crate::broker) fn read(
    pairs: Vec<(Bytes, Bytes)>,
) -> impl Iterator<Item = (Place, u64, Record)> {
    pairs.into_iter().map(|(key, value)| {
        let bytes = value.len();
        match (Place::parse(&key), schedule::parse_value(value)) {
            (Ok(place), Ok(record)) => (place, job_bytes(&record, bytes), record),
            (Err(damage), _) | (_, Err(damage)) => {
                panic!("the scheduled message under key {key:02x?} is damaged: {damage}")
            }
        }
    })
}
