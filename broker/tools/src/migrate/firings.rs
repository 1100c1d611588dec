//! The import keys of scheduled jobs, by which a later run recognizes a job and the messages that it has delivered.
//!
//! ActiveMQ reuses job ids after a restart, so the *base key* also covers the body and the timestamp. ActiveMQ renews the
//! timestamp of a message with a time to live on delivery, and a producer can omit it. The base key of such a job can
//! equal another's, so its key is `BASE.TIMESTAMP.DUE.SHARED`. Release 0.2.0 stored base keys only.

use std::collections::BTreeSet;
use std::mem::take;

use replicamq_protocols::openwire::Message;
use replicamq_protocols::openwire::client::{JOB_ID, text_property};

use super::sweep::SLOT_MS;
use super::target::{job_identity, job_key};

/// How a message of the source relates to its scheduler.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Firing {
    /// It was not scheduled, or it was delivered before the migration.
    Unrelated,
    /// Its job fell due during the migration.
    Due,
    /// Its job fell due after its import, so the target delivers this message itself.
    Imported,
    /// It is from an imported job, or from another job with this id and the same body.
    Ambiguous(String),
}

/// The part of a key that distinguishes jobs with the same base key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Suffix {
    pub(super) sent_ms: i64,
    /// Up to [`SLOT_MS`] after the job's due time.
    pub(super) due_ms: u64,
    /// Another job may have had the same id at the import.
    pub(super) is_shared: bool,
}

impl Suffix {
    pub(super) fn is_needed(message: &Message) -> bool {
        message.expiration != 0 || message.timestamp == 0
    }

    fn of(key: &str) -> Option<Self> {
        let mut parts = key.split('.').skip(1);
        Some(Self {
            sent_ms: parts.next()?.parse().ok()?,
            due_ms: parts.next()?.parse().ok()?,
            is_shared: parts.next()? == "1",
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Firings {
    /// The keys of imported jobs that may have fired on the source too.
    doubtful: BTreeSet<String>,
    /// Those that this run has matched with a job or message. The others may belong to another source of the same name.
    own: BTreeSet<String>,
    /// When the migration began, by the source's clock.
    pub(super) since_ms: Option<u64>,
}

impl Firings {
    /// Adds keys that the target holds.
    pub(super) fn load(&mut self, keys: Vec<String>) {
        self.doubtful.extend(keys);
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.doubtful.contains(key)
    }

    /// Records an imported job, and returns false if it had been imported before.
    pub(super) fn insert(&mut self, key: &str) -> bool {
        self.own.insert(key.to_owned());
        self.doubtful.insert(key.to_owned())
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<String> {
        self.own.remove(key);
        self.doubtful.take(key)
    }

    /// The keys to release once the source has neither jobs nor messages.
    pub(super) fn take_own(&mut self) -> Vec<String> {
        take(&mut self.own).into_iter().collect()
    }

    /// Base keys have a fixed length, so none is a prefix of another.
    fn with_base(&self, base: &str) -> impl Iterator<Item = &String> {
        (self.doubtful.range(base.to_owned()..)).take_while(move |key| key.starts_with(base))
    }

    /// The key under which a job was imported before, or else a new one.
    pub(super) fn suffixed_key(&self, base: &str, job: Suffix, is_repeated: bool) -> String {
        let is_same = |known: Suffix| {
            known.sent_ms == job.sent_ms
                && (is_repeated || job.sent_ms != 0 || known.due_ms.abs_diff(job.due_ms) < SLOT_MS)
        };
        let known = (self.with_base(base)).find(|key| Suffix::of(key).is_some_and(is_same));
        let shared = u8::from(job.is_shared);
        (known.cloned())
            .unwrap_or_else(|| format!("{base}.{}.{}.{shared}", job.sent_ms, job.due_ms))
    }

    pub(super) fn classify(&mut self, message: &Message) -> Firing {
        text_property(message, JOB_ID).map_or(Firing::Unrelated, |id| self.classify_as(id, message))
    }

    fn classify_as(&mut self, id: String, message: &Message) -> Firing {
        let arrival_ms = u64::try_from(message.broker_in_time).unwrap_or(0);
        let identity = job_identity(&id, message);
        let was_due = |key: &&String| {
            Suffix::of(key).is_none_or(|it| arrival_ms.saturating_add(SLOT_MS) >= it.due_ms)
        };
        let [single, repeated] = [false, true].map(|is_repeated| {
            let base = job_key(&identity, is_repeated);
            self.with_base(&base).find(was_due).cloned()
        });
        let is_recent = self.since_ms.is_some_and(|since_ms| arrival_ms >= since_ms);
        let firing = match &single {
            Some(key) if Suffix::of(key).is_some_and(|it| it.is_shared) => Firing::Ambiguous(id),
            Some(_) => Firing::Imported,
            None if repeated.is_some() || is_recent => Firing::Due,
            None => Firing::Unrelated,
        };
        self.own.extend(single.or(repeated));
        firing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: Suffix = Suffix {
        sent_ms: 1_000,
        due_ms: 9_000,
        is_shared: false,
    };

    fn delivered(at_ms: i64) -> Message {
        Message {
            timestamp: at_ms,
            broker_in_time: at_ms,
            expiration: at_ms + 60_000,
            ..Message::default()
        }
    }

    fn base() -> String {
        job_key(&job_identity("job", &delivered(0)), false)
    }

    fn after_import(job: Suffix) -> Firings {
        let mut firings = Firings::default();
        firings.load(vec![firings.suffixed_key(&base(), job, false)]);
        firings
    }

    #[test]
    fn a_later_run_recognizes_a_job_but_not_another_with_its_id_and_body() {
        for (first_ms, sent_ms, due_ms, is_known) in [
            (1_000, 1_000, 9_300, true),
            (1_000, 2_000, 9_000, false),
            (0, 0, 8_700, true),
            (0, 0, 20_000, false),
        ] {
            let firings = after_import(Suffix {
                sent_ms: first_ms,
                ..JOB
            });
            let key = firings.suffixed_key(
                &base(),
                Suffix {
                    sent_ms,
                    due_ms,
                    ..JOB
                },
                false,
            );
            assert_eq!(firings.contains(&key), is_known, "{key}");
        }
    }

    #[test]
    fn a_message_is_dropped_only_if_the_imported_job_must_have_delivered_it() {
        for (is_shared, at_ms, expected) in [
            (false, 8_600, Firing::Imported),
            (false, 5_000, Firing::Unrelated),
            (true, 8_600, Firing::Ambiguous("job".to_owned())),
        ] {
            let mut firings = after_import(Suffix { is_shared, ..JOB });
            assert_eq!(
                firings.classify_as("job".to_owned(), &delivered(at_ms)),
                expected
            );
        }
    }

    #[test]
    fn a_key_of_release_0_2_matches_and_the_keys_of_other_sources_are_kept() {
        let mut firings = Firings::default();
        firings.load(vec![
            "wFnqFM-3xo0l3vmEnxTB4A".to_owned(),
            job_key("other", false),
        ]);
        assert_eq!(
            firings.classify_as("job".to_owned(), &delivered(5_000)),
            Firing::Imported
        );
        assert_eq!(firings.take_own(), [base()]);
    }
}
