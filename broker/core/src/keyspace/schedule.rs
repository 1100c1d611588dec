//! Messages that wait for their time, in its order, and how to find one by its job's number.

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::{Damage, NUMBER_MAX, parse_wide_pair, wide_key, wide_pair, wide_pair_key};

/// What waits, by the time when it is due and the number of its job.
pub(crate) const KIND: u8 = b's';
/// When a job is due, by its number.
pub(crate) const JOB_KIND: u8 = b'j';
/// How much there is of all that.
pub(crate) const TOTALS_KIND: u8 = b'S';

/// Instead of a number of repetitions.
pub(crate) const FOREVER: u32 = u32::MAX;

/// A message, and what is still to come of it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(message, optional, tag = "1")]
    pub(crate) message: Option<Message>,
    #[prost(uint64, tag = "2")]
    pub(crate) delay_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) period_ms: u64,
    /// Deliveries of a series after the first, or [`FOREVER`].
    #[prost(uint32, tag = "4")]
    pub(crate) repeat: u32,
    /// The same after the next delivery.
    #[prost(uint32, tag = "5")]
    pub(crate) left: u32,
    #[prost(string, optional, tag = "6")]
    pub(crate) cron: Option<String>,
    /// How often there was no room for it where it is to go.
    #[prost(uint32, tag = "7")]
    pub(crate) tries: u32,
    /// `cron` is in ActiveMQ's dialect. Format 6.
    #[prost(bool, tag = "20")]
    pub(crate) activemq_cron: bool,
    /// The POSIX rule for the time zone of `cron`, if that is not UTC. Format 6.
    #[prost(string, optional, tag = "21")]
    pub(crate) time_zone: Option<String>,
    /// See `Schedule::properties`.
    #[prost(bytes = "bytes", tag = "22")]
    pub(crate) properties: Bytes,
}

/// Where a job waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) due_ms: u64,
    pub(crate) job: u64,
}

impl Place {
    pub(crate) fn key(self) -> [u8; 17] {
        wide_pair_key(KIND, self.due_ms, self.job)
    }

    pub(crate) fn key_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.key())
    }

    pub(crate) fn parse(key: &[u8]) -> Result<Self, Damage> {
        let (due_ms, job) = parse_wide_pair(KIND, key)?;
        Ok(Self { due_ms, job })
    }
}

pub(crate) fn parse_value(value: Bytes) -> Result<Record, Damage> {
    Record::decode(value).map_err(|_| Damage::Value)
}

/// What is found by a job's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Job {
    pub(crate) due_ms: u64,
    /// Of its record.
    pub(crate) bytes: u64,
}

impl Job {
    pub(crate) fn key(job: u64) -> [u8; 9] {
        wide_key(JOB_KIND, job)
    }

    pub(crate) fn value(self) -> [u8; 16] {
        let mut value = [0; 16];
        value[..8].copy_from_slice(&self.due_ms.to_be_bytes());
        value[8..].copy_from_slice(&self.bytes.to_be_bytes());
        value
    }

    pub(crate) fn parse(value: &[u8]) -> Result<Self, Damage> {
        let (due_ms, bytes) = wide_pair(value).ok_or(Damage::Value)?;
        Ok(Self { due_ms, bytes })
    }
}

/// Written with every batch that changes what waits.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Totals {
    /// The next job gets at least this number.
    #[prost(uint64, tag = "1")]
    pub(crate) next_job: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) messages: u64,
    /// Of their records.
    #[prost(uint64, tag = "3")]
    pub(crate) bytes: u64,
    /// The latest time at which a repeating job was stored. Releases before 0.4.0 ignore it.
    #[prost(uint64, tag = "4")]
    pub(crate) repeated_ms: u64,
    /// The bytes that are charged to the targets. Releases up to 0.5.0 drop this field.
    #[prost(uint64, tag = "5")]
    pub(crate) charged_bytes: u64,
}

impl Totals {
    pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<Self, Damage> {
        if key.len() != 1 {
            return Err(Damage::Key);
        }
        let totals = Self::decode(value).map_err(|_| Damage::Value)?;
        let high = totals
            .next_job
            .max(totals.messages)
            .max(totals.bytes)
            .max(totals.charged_bytes)
            > NUMBER_MAX;
        (!high).then_some(totals).ok_or(Damage::Value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn places_round_trip_and_sort_by_time(a: (u64, u64), b: (u64, u64)) {
            let [one, other] = [a, b].map(|(due_ms, job)| Place { due_ms, job });
            prop_assert_eq!(Place::parse(&one.key()), Ok(one));
            prop_assert_eq!(one.key().cmp(&other.key()), a.cmp(&b));
        }

        #[test]
        fn jobs_round_trip(due_ms: u64, bytes: u64) {
            let job = Job { due_ms, bytes };
            prop_assert_eq!(Job::parse(&job.value()), Ok(job));
        }

        #[test]
        fn records_and_totals_round_trip(numbers: [u32; 4], cron in prop::option::of(".*")) {
            let [next_job, messages, bytes, left] = numbers;
            let totals = Totals { repeated_ms: 0,
                next_job: next_job.into(),
                messages: messages.into(),
                bytes: bytes.into(),
                charged_bytes: bytes.into(),
            };
            let value = Bytes::from(totals.encode_to_vec());
            prop_assert_eq!(Totals::parse(&[TOTALS_KIND], value), Ok(totals));
            let record = Record {
                message: Some(Message::default()),
                delay_ms: next_job.into(),
                period_ms: messages.into(),
                repeat: FOREVER,
                left,
                cron,
                tries: left,
                ..Record::default()
            };
            let value = Bytes::from(record.encode_to_vec());
            prop_assert_eq!(parse_value(value), Ok(record));
        }

        #[test]
        fn any_key_parses_or_is_damage(bytes: Vec<u8>) {
            if let Ok(place) = Place::parse(&bytes) {
                prop_assert_eq!(&place.key()[..], &bytes[..]);
            }
        }
    }
}
