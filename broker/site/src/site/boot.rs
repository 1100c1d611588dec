//! Reads the site's records at the start of a mastership, and chooses the role of a store that has none.

use bytes::Bytes;
use replicamq_core::site::{FORMAT_KEY, RECORD_KIND, RESTORED_KEY, STAMP_KEY};
use replicamq_core::{DISCARDED_ON_RESTORE, KEYSPACE_FORMAT, LoadRequest};

use super::{LOAD_TOKEN, Site};
use crate::stream::Stream;
use crate::{DamagedRecord, Effect, Promotion, RECORD_KEY, Record, Role, inspect};

const PAGE_PAIRS_MAX: usize = 16;
const PAGE_BYTES_MAX: usize = 1 << 20;

/// The read in progress.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stage {
    Records,
    /// A standby site builds no broker, which would otherwise check the format.
    Format,
    /// Any of the broker's data, which a new standby site must not overwrite.
    Data,
}

impl Stage {
    fn load(self, after: Option<&Bytes>) -> Effect {
        Effect::Load(self.request(after))
    }

    pub(super) fn request(self, after: Option<&Bytes>) -> LoadRequest {
        let (first, end) = match self {
            Self::Records => (RECORD_KIND, RECORD_KIND + 1),
            Self::Format => (FORMAT_KEY[0], FORMAT_KEY[0] + 1),
            Self::Data => (0, u8::MAX),
        };
        LoadRequest {
            token: LOAD_TOKEN,
            from: after
                .map_or(vec![first], |key| [key, &[0][..]].concat())
                .into(),
            to: vec![end].into(),
            pairs_max: PAGE_PAIRS_MAX,
            bytes_max: PAGE_BYTES_MAX,
        }
    }
}

#[derive(Debug)]
pub(super) struct Boot {
    stage: Stage,
    records: Vec<(Bytes, Bytes)>,
    has_data: bool,
    format: u32,
}

impl Boot {
    pub(super) fn new(out: &mut Vec<Effect>) -> Self {
        out.push(Stage::Records.load(None));
        Self {
            stage: Stage::Records,
            records: Vec::new(),
            has_data: false,
            format: 0,
        }
    }

    fn add(&mut self, pairs: Vec<(Bytes, Bytes)>) -> Result<(), String> {
        match self.stage {
            Stage::Records => self.records.extend(pairs),
            Stage::Format => {
                self.format = pairs
                    .iter()
                    .try_fold(0, |_, (_, value)| check_format(value))?;
            }
            Stage::Data => self.has_data = pairs.iter().any(|(key, _)| is_data(key)),
        }
        Ok(())
    }
}

/// A broker that was started but never used has only a format, an id and a write stamp.
pub(super) fn is_data(key: &[u8]) -> bool {
    key != FORMAT_KEY
        && key.first() != Some(&RECORD_KIND)
        && key != STAMP_KEY
        && !key
            .first()
            .is_some_and(|kind| DISCARDED_ON_RESTORE.contains(kind))
}

fn check_format(value: &[u8]) -> Result<u32, String> {
    match value.try_into().map(u32::from_be_bytes) {
        Ok(format) if format <= KEYSPACE_FORMAT => Ok(format),
        Ok(format) => Err(format!(
            "the store has keyspace format {format}, but this release reads formats up to {KEYSPACE_FORMAT}: run a newer release"
        )),
        Err(_) => Err("the store's format record is corrupt: restore a backup".to_owned()),
    }
}

impl Site {
    pub(super) fn boot_loaded(
        &mut self,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
        out: &mut Vec<Effect>,
    ) {
        let Some(boot) = &mut self.boot else {
            return;
        };
        let cursor = pairs.last().filter(|_| more).map(|(key, _)| key.clone());
        if let Err(reason) = boot.add(pairs) {
            return out.push(Effect::Unreadable { reason });
        }
        let initial_role = self.config.as_ref().map(|config| config.initial_role);
        let is_new = boot.records.iter().all(|(key, _)| key != RECORD_KEY);
        match (boot.stage, initial_role) {
            _ if cursor.is_some() && !boot.has_data => {}
            (Stage::Records, Some(_)) => boot.stage = Stage::Format,
            (Stage::Format, Some(role)) if is_new || role == Role::Primary => {
                boot.stage = Stage::Data;
            }
            _ => {
                self.began_empty = !boot.has_data && initial_role == Some(Role::Primary);
                let role = if boot.has_data && initial_role == Some(Role::Standby) {
                    Some(Role::Superseded)
                } else {
                    initial_role
                };
                self.stored_format = boot.format;
                let records = std::mem::take(&mut boot.records);
                if let Err(error) = self.finish_boot(&records, role, out) {
                    out.push(Effect::Unreadable {
                        reason: error.to_string(),
                    });
                }
                return;
            }
        }
        out.push(boot.stage.load(cursor.as_ref()));
    }

    fn finish_boot(
        &mut self,
        records: &[(Bytes, Bytes)],
        initial_role: Option<Role>,
        out: &mut Vec<Effect>,
    ) -> Result<(), DamagedRecord> {
        self.stream = Stream::new(self.limits(), records)?;
        let restored = records.iter().find(|(key, _)| key == RESTORED_KEY);
        self.restored_stamp = restored.map(|(_, stamp)| stamp.clone()).unwrap_or_default();
        // A standby site that has never met a primary site is empty, so a mistaken role can still be corrected.
        let is_corrected = |record: &Record| {
            initial_role == Some(Role::Primary)
                && record.role() == Role::Standby
                && (record.pair_id, record.peer_epoch) == (0, 0)
        };
        if let Some(stored) = inspect(records)?.filter(|stored| !is_corrected(&stored.record)) {
            self.record = stored.record;
            self.is_stored = true;
        } else if let Some(role) = initial_role {
            self.record = self.initial_record(role);
        }
        self.boot = None;
        if self.config.is_some() {
            self.resume_role(out);
        } else if matches!(self.role(), Role::Unspecified | Role::Primary) {
            self.open(out);
        } else {
            self.log_problem(out);
        }
        Ok(())
    }

    fn initial_record(&mut self, role: Role) -> Record {
        let mut record = Record {
            role: role.into(),
            site_id: self.new_id(),
            ..Record::default()
        };
        if role == Role::Primary {
            record.pair_id = self.new_id();
            record.generation = 1;
            record.history.push(Promotion {
                generation: 1,
                id: self.new_id(),
                site: self.name().to_owned(),
                unix_ms: self.now.unix_ms,
                ..Promotion::default()
            });
        }
        record
    }

    fn resume_role(&mut self, out: &mut Vec<Effect>) {
        self.role_changed(out);
        self.log_wait(out);
        self.begin_check();
        match self.role() {
            Role::Primary | Role::Demoted if self.is_stored => self.lead(out),
            Role::Standby if self.is_stored => self.stream.follow(),
            _ => {}
        }
    }

    pub(super) fn store_initial_record(&mut self, out: &mut Vec<Effect>) {
        match self.role() {
            Role::Primary => self.lead(out),
            Role::Standby => {
                let ops = self.stream.discard();
                self.write(self.record.clone(), ops, out);
            }
            // A store that was configured as a standby site by mistake stays untouched.
            _ if self.record.pair_id == 0 => {}
            _ => self.write(self.record.clone(), Vec::new(), out),
        }
    }

    fn lead(&mut self, out: &mut Vec<Effect>) {
        let run = self.new_id();
        let (ops, _) = self.stream.lead(run, self.log.state());
        self.write(self.record.clone(), ops, out);
    }
}
