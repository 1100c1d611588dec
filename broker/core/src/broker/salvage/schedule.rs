//! Counts the scheduled messages, and indexes them by job number.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::Recount;
use super::repairs::{Loss, Repairs};
use crate::broker::inbound::schedule::{job_bytes, schedule_of};
use crate::keyspace::Damage;
use crate::keyspace::body::reference_key;
use crate::keyspace::schedule::{Job, Place, TOTALS_KIND, Totals, parse_value};

#[derive(Debug, Default)]
pub(super) struct Jobs {
    stored: Totals,
    next_job: u64,
    messages: u64,
    bytes: u64,
    without_body: u64,
    /// The repeating jobs. One that returned at an earlier time would otherwise repeat twice as often.
    repeating: BTreeMap<u64, Job>,
}

impl Jobs {
    pub(super) fn add_totals(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        self.stored = Totals::parse(key, value)?;
        Ok(())
    }

    /// `charged` is the sum of the schedule's accounts.
    pub(super) fn write_totals(&self, charged: u64, repairs: &mut Repairs) {
        let stored = &self.stored;
        let has_accounts = (stored.bytes, stored.charged_bytes) == (self.bytes, charged);
        let totals = Totals {
            next_job: stored.next_job.max(self.next_job),
            messages: self.messages,
            bytes: self.bytes,
            charged_bytes: if has_accounts { charged } else { 0 },
            ..*stored
        };
        if totals != *stored {
            repairs.batch.put(&[TOTALS_KIND], &totals.encode_to_vec());
        }
        let loss = Loss {
            missing: (stored.messages).saturating_sub(self.messages + self.without_body),
            without_body: 0,
        };
        repairs.report_loss("the schedule", loss, self.messages);
    }
}

impl Recount {
    pub(super) fn count_job(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (place, encoded_bytes) = (Place::parse(key)?, value.len());
        let record = parse_value(value)?;
        self.jobs.next_job = self.jobs.next_job.max(place.job.saturating_add(1));
        let message = record.message.as_ref().ok_or(Damage::Value)?;
        if !self.keep_if_complete(key, "scheduled", message) {
            self.jobs.without_body += 1;
            return Ok(());
        }
        let job = Job {
            due_ms: place.due_ms,
            bytes: job_bytes(&record, encoded_bytes),
        };
        self.repairs.batch.put(&Job::key(place.job), &job.value());
        self.jobs.messages += 1;
        self.jobs.bytes += job.bytes;
        if schedule_of(&record).is_ok_and(|it| it.is_repeated())
            && let Some(Job { due_ms, bytes }) = self.jobs.repeating.insert(place.job, job)
        {
            let earlier = Place { due_ms, ..place }.key();
            self.repairs.batch.delete(&earlier);
            self.repairs.batch.delete(&reference_key(&earlier));
            self.jobs.messages -= 1;
            self.jobs.bytes -= bytes;
        }
        Ok(())
    }
}
