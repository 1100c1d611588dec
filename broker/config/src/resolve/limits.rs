//! The bounds that an operator may set: their defaults, and what cannot be kept.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use replicamq_core::{MESSAGE_BYTES_MAX, SELECTOR_BYTES_MAX, TRANSACTION_BYTES_MAX};
use replicamq_log::BATCH_BYTES_MAX;

use super::Resolver;
use crate::Limits;
use crate::keys::Keys;
use crate::refusal::Refusal;
use crate::value::{Bytes, Factor, Interval, Share};

/// A chunk comes within a few seconds.
const SNAPSHOT_RATE_MIN: u64 = 64 << 10;
/// Smaller ones would make a file of nearly every large message.
const LOG_SEGMENT_BYTES_MIN: u64 = 1 << 20;
const FRAME_BYTES_MIN: u64 = 1 << 10;
/// A text may double in length for a JMS consumer, and OpenWire's frames have at most 1 GiB.
pub(crate) const FRAME_BYTES_MAX: u64 = 512 << 20;
pub(crate) const FRAME_BYTES_DEFAULT: u64 = 128 << 20;
/// The acknowledgements of a transaction are one log entry. The sends that precede staging count with them.
const TRANSACTION_ACKS: RangeInclusive<u32> = 20_000..=300_000;
/// What a batch may hold beside the largest message or transaction: what other commands
/// began, and the keys.
const BATCH_REST_BYTES: usize = 16 << 20;
const _: () = assert!(MESSAGE_BYTES_MAX <= TRANSACTION_BYTES_MAX);
const _: () = assert!(TRANSACTION_BYTES_MAX + BATCH_REST_BYTES <= BATCH_BYTES_MAX);
const CONNECT_TIMEOUT_MIN: Interval = Interval::from_ms(1_000);
const CONNECT_TIMEOUT_MAX: Interval = Interval::from_ms(600_000);
const LOG_RETENTION_BYTES: Bytes = Bytes(1 << 30);
const LOG_RETENTION_AGE: Interval = Interval::from_ms(7 * 86_400_000);
const LOG_RETENTION_AGE_MIN: Interval = Interval::from_ms(60_000);
/// Reading them holds up a new master: with the most of them by about a second.
const DUPLICATE_WINDOW: RangeInclusive<u32> = 1 << 10..=1 << 24;
const MEMORY: Share = Share::Bytes(Bytes(128 << 20));
const MEMORY_BYTES_MIN: Bytes = Bytes(16 << 20);
const NO_LIMIT: Share = Share::Bytes(Bytes(0));
/// Of the disk. A node that is filled anew holds two stores for a while, beside the log.
const STORE_PERCENT: u8 = 40;
/// Of destinations, and of durable subscriptions.
const NAMED: RangeInclusive<u32> = 1..=1_000_000;

const IO_THREADS_MAX: u32 = 64;
/// With more, the node's thread is the limit.
const IO_THREADS_USUAL_MAX: u32 = 8;

type Field<T> = fn(&mut Keys) -> &mut Option<T>;

fn length(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a usize has 64 bits")
}

/// A broker with little memory must survive a small message that inflates to the limit.
fn inflated_default(limits: &Limits) -> Bytes {
    Bytes((limits.connection_bytes_max / 2).clamp(32 << 20, 100 << 20))
}

impl crate::Config {
    /// The value of the key `inflated_bytes_max`.
    pub fn inflated_bytes_max(&self) -> usize {
        let set = serde_json::from_str::<Bytes>(self.settings.get("inflated_bytes_max"));
        length(set.unwrap_or(inflated_default(&self.limits)).0)
    }
}

impl Resolver {
    pub(super) fn limits(&mut self) -> Result<Limits, Refusal> {
        let limits = self.independent_limits()?;
        let key: (_, Field<Bytes>) = ("inflated_bytes_max", |keys| &mut keys.inflated_bytes_max);
        let range = Bytes(FRAME_BYTES_MIN)..=Bytes(FRAME_BYTES_MAX);
        self.within(key, inflated_default(&limits), range)?;
        Ok(limits)
    }

    fn independent_limits(&mut self) -> Result<Limits, Refusal> {
        let usual = replicamq_core::Limits::default();
        let (log_segment_bytes, log_retention_bytes) = self.log_bytes()?;
        Ok(Limits {
            frame_bytes_max: self.frame_bytes_max()?,
            connections_max: self.connections_max()?,
            connect_timeout: self.connect_timeout()?,
            heart_beat_grace_percent: self.heart_beat_grace_percent(),
            duplicate_window: self.duplicate_window(usual.duplicate_window)?,
            destinations_max: self.count("destinations_max", usual.destinations_max)?,
            durables_max: self.count("durables_max", usual.durables_max)?,
            connection_temporaries_max: self.count(
                "connection_temporaries_max",
                usual.connection_temporaries_max,
            )?,
            mqtt_retained_bytes_max: self.retained_bytes_max(usual.retained_bytes_max)?,
            selector_bytes_max: length(
                self.within(
                    ("selector_bytes_max", |keys| &mut keys.selector_bytes_max),
                    Bytes(usual.selector_bytes_max as u64),
                    Bytes(1 << 10)..=Bytes(SELECTOR_BYTES_MAX as u64),
                )?
                .0,
            ),
            transaction_messages_max: self
                .within(
                    ("transaction_messages_max", |keys| {
                        &mut keys.transaction_messages_max
                    }),
                    1_000_000,
                    1..=u32::MAX,
                )?
                .into(),
            transaction_bytes_max: self
                .within(
                    ("transaction_bytes_max", |keys| {
                        &mut keys.transaction_bytes_max
                    }),
                    Bytes(usual.transaction_sent_bytes_max),
                    Bytes(1 << 10)..=Bytes(1 << 40),
                )?
                .0,
            transaction_acks_max: self.within(
                ("transaction_acks_max", |keys| {
                    &mut keys.transaction_acks_max
                }),
                131_072,
                TRANSACTION_ACKS,
            )? as usize,
            connection_bytes_max: self
                .within(
                    ("connection_bytes_max", |keys| {
                        &mut keys.connection_bytes_max
                    }),
                    Bytes(256 << 20),
                    Bytes(32 << 20)..=Bytes(1 << 40),
                )?
                .0,
            memory_bytes_max: self.memory_bytes_max()?,
            store_bytes_max: self.store_bytes_max(),
            temp_bytes_max: *self.keys.temp_bytes_max.get_or_insert(NO_LIMIT),
            log_segment_bytes,
            log_retention_bytes,
            is_log_retention_default: log_retention_bytes == LOG_RETENTION_BYTES.0,
            log_retention_age: self.log_retention_age()?,
            snapshot_rate: self.snapshot_rate()?,
            scrub_rate: self.keys.scrub_rate.get_or_insert(Bytes(4 << 20)).0,
        })
    }

    pub(super) fn io_threads(&mut self, cores: usize) -> Result<usize, Refusal> {
        // The node, the log and the store each need a thread. On few cores, hand-offs cost more than they gain.
        let default = match cores {
            0..=3 => 0,
            _ => u32::try_from(cores / 2)
                .map_or(IO_THREADS_USUAL_MAX, |half| half.min(IO_THREADS_USUAL_MAX)),
        };
        let key: (_, Field<u32>) = ("io_threads", |keys| &mut keys.io_threads);
        Ok(self.within(key, default, 0..=IO_THREADS_MAX)? as usize)
    }

    /// The value of a key, or its default, if it lies in `range`.
    pub(super) fn within<T: Copy + PartialOrd + Display>(
        &mut self,
        (key, field): (&'static str, Field<T>),
        default: T,
        range: RangeInclusive<T>,
    ) -> Result<T, Refusal> {
        let value = *field(&mut self.keys).get_or_insert(default);
        if range.contains(&value) {
            return Ok(value);
        }
        let refusal = self.refuse(key, format!("{key} = {value} is out of range"));
        Err(refusal.cure(&format!("use {} to {}", range.start(), range.end())))
    }

    fn frame_bytes_max(&mut self) -> Result<usize, Refusal> {
        let frame = *self
            .keys
            .frame_bytes_max
            .get_or_insert(Bytes(FRAME_BYTES_DEFAULT));
        if (FRAME_BYTES_MIN..=FRAME_BYTES_MAX).contains(&frame.0) {
            return Ok(usize::try_from(frame.0).expect("it is at most FRAME_BYTES_MAX"));
        }
        let problem = format!("frame_bytes_max = {frame} is out of range");
        let cure = format!(
            "use {} to {}; clients must split larger messages",
            Bytes(FRAME_BYTES_MIN),
            Bytes(FRAME_BYTES_MAX)
        );
        Err(self.refuse("frame_bytes_max", problem).cure(&cure))
    }

    fn retained_bytes_max(&mut self, usual: usize) -> Result<usize, Refusal> {
        let bytes = self.within(
            ("mqtt_retained_bytes_max", |keys| {
                &mut keys.mqtt_retained_bytes_max
            }),
            Bytes(usual as u64),
            Bytes(64 << 10)..=Bytes(64 << 30),
        )?;
        Ok(length(bytes.0))
    }

    fn connections_max(&mut self) -> Result<usize, Refusal> {
        let connections = *self.keys.connections_max.get_or_insert(100_000);
        if connections > 0 {
            return Ok(usize::try_from(connections).expect("a usize has 32 bits"));
        }
        let problem = "connections_max = 0 would refuse every client".to_owned();
        Err(self.refuse("connections_max", problem).cure(
            "use 1 or more, or set openwire, stomp, amqp and mqtt to \"none\" to disable the connectors",
        ))
    }

    /// Of one file of the log, and of all that are kept.
    fn log_bytes(&mut self) -> Result<(u64, u64), Refusal> {
        let segment = *self.keys.log_segment_bytes.get_or_insert(Bytes(64 << 20));
        let retention = *self
            .keys
            .log_retention_bytes
            .get_or_insert(LOG_RETENTION_BYTES);
        if segment.0 < LOG_SEGMENT_BYTES_MIN {
            let problem = format!("log_segment_bytes = {segment} is too small");
            let refusal = self.refuse("log_segment_bytes", problem);
            return Err(refusal.cure("use 1MiB or more"));
        }
        if retention < segment {
            let other = self.shown("log_segment_bytes", segment);
            let problem =
                format!("log_retention_bytes = {retention} is less than one log segment: {other}");
            let refusal = self.refuse("log_retention_bytes", problem);
            return Err(refusal.cure("use a size that holds several segments, such as 1GiB"));
        }
        Ok((segment.0, retention.0))
    }

    fn heart_beat_grace_percent(&mut self) -> u32 {
        let grace = &mut self.keys.heart_beat_grace;
        (*grace.get_or_insert(Factor::TWICE)).into()
    }

    fn memory_bytes_max(&mut self) -> Result<Share, Refusal> {
        let share = *self.keys.memory_bytes_max.get_or_insert(MEMORY);
        match share {
            Share::Bytes(bytes) if bytes < MEMORY_BYTES_MIN => Err(self
                .refuse(
                    "memory_bytes_max",
                    format!("memory_bytes_max = {bytes} is too small for large messages"),
                )
                .cure(&format!(
                    "use {MEMORY_BYTES_MIN} or more, or a percentage of memory such as \"25%\""
                ))),
            _ => Ok(share),
        }
    }

    fn store_bytes_max(&mut self) -> Share {
        let usual = Share::Percent(STORE_PERCENT);
        *self.keys.store_bytes_max.get_or_insert(usual)
    }

    fn log_retention_age(&mut self) -> Result<Duration, Refusal> {
        let usual = || LOG_RETENTION_AGE;
        let age = *self.keys.log_retention_age.get_or_insert_with(usual);
        if age >= LOG_RETENTION_AGE_MIN {
            return Ok(age.0);
        }
        let problem =
            format!("log_retention_age = {age} is too short for a node to receive a snapshot");
        let cure = format!("use {LOG_RETENTION_AGE_MIN} or more");
        Err(self.refuse("log_retention_age", problem).cure(&cure))
    }

    fn snapshot_rate(&mut self) -> Result<u64, Refusal> {
        let rate = *self.keys.snapshot_rate.get_or_insert(Bytes(64 << 20));
        if rate.0 == 0 || rate.0 >= SNAPSHOT_RATE_MIN {
            return Ok(rate.0);
        }
        let problem = format!(
            "snapshot_rate = {rate} is too low: a snapshot transfer would appear to be stalled"
        );
        let cure = format!(
            "use {} or more, or 0 for no limit",
            Bytes(SNAPSHOT_RATE_MIN)
        );
        Err(self.refuse("snapshot_rate", problem).cure(&cure))
    }

    fn connect_timeout(&mut self) -> Result<Duration, Refusal> {
        let usual = || Interval::from_ms(30_000);
        let timeout = *self.keys.connect_timeout.get_or_insert_with(usual);
        let problem = if timeout < CONNECT_TIMEOUT_MIN {
            "is too short for clients on a slow network"
        } else if timeout > CONNECT_TIMEOUT_MAX {
            "is too long: silent connections could use up the connection slots"
        } else {
            return Ok(timeout.0);
        };
        Err(self
            .refuse(
                "connect_timeout",
                format!("connect_timeout = {timeout} {problem}"),
            )
            .cure(&format!(
                "use {CONNECT_TIMEOUT_MIN} to {CONNECT_TIMEOUT_MAX}"
            )))
    }

    fn duplicate_window(&mut self, usual: u32) -> Result<u32, Refusal> {
        let duplicates = *self.keys.duplicate_window.get_or_insert(usual);
        if DUPLICATE_WINDOW.contains(&duplicates) {
            return Ok(duplicates);
        }
        let problem = format!("duplicate_window = {duplicates} is out of range");
        Err(self
            .refuse("duplicate_window", problem)
            .cure("use 1024 to 16777216, and more than the number of messages that all clients send while one of them is disconnected"))
    }

    /// How many there may be of what is known by name.
    fn count(&mut self, key: &'static str, usual: usize) -> Result<usize, Refusal> {
        let said = match key {
            "destinations_max" => &mut self.keys.destinations_max,
            "connection_temporaries_max" => &mut self.keys.connection_temporaries_max,
            _ => &mut self.keys.durables_max,
        };
        let usual = u32::try_from(usual).expect("it is far below 2^32");
        let count = *said.get_or_insert(usual);
        if NAMED.contains(&count) {
            return Ok(usize::try_from(count).expect("a usize has 32 bits"));
        }
        let (fewest, most) = (NAMED.start(), NAMED.end());
        Err(self
            .refuse(key, format!("{key} = {count} is out of range"))
            .cure(&format!(
                "use {fewest} to {most}: each one uses a few kilobytes of memory"
            )))
    }
}
