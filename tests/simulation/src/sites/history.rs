//! The state of a site after each of its committed entries, computed from the log alone.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::rc::Rc;

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::DISCARDED_ON_RESTORE;
use replicamq_core::site::{FORMAT_KEY, RECORD_KIND, STAGED_KIND, STAMP_KEY};
use replicamq_proto::site::v1::CopyRecord;
use replicamq_proto::store::v1::{Batch, Op, op::Kind};
use replicamq_quorum::{Entry, Sequence};
use replicamq_site::stream::COPY_KEY;
use replicamq_site::{RECORD_KEY, Record, Role};

use crate::store::{Pairs, change};

#[derive(Debug, Clone, Default)]
pub(crate) struct State {
    pub(super) record: Rc<Record>,
    pub(super) copy: CopyRecord,
    /// Of the broker's keys and values, independent of the order in which they were written.
    pub(super) digest: u64,
    /// The broker has stored more than its format, identity and write stamp.
    pub(super) is_used: bool,
}

impl State {
    pub(super) fn role(&self) -> Role {
        self.record.role()
    }

    /// A store without a role record belongs to an ordinary broker.
    pub(crate) fn may_serve(&self) -> bool {
        matches!(self.role(), Role::Primary | Role::Unspecified)
    }

    /// The entry of the other site whose state this standby site claims to hold.
    pub(super) fn source(&self) -> Option<Sequence> {
        let is_consistent = self.role() == Role::Standby && self.copy.install_cursor.is_none();
        let position = self.copy.position.filter(|_| is_consistent)?;
        Some(Sequence(position.sequence))
    }

    /// Applies the changes to the site's records. The digest stays as it is.
    pub(super) fn with_records(mut self, ops: &[Op]) -> Self {
        for kind in ops.iter().filter_map(|op| op.kind.as_ref()) {
            match kind {
                Kind::Put(put) if put.key == RECORD_KEY => {
                    self.record =
                        Rc::new(Record::decode(put.value.clone()).expect("a role record"));
                }
                Kind::Put(put) if put.key == COPY_KEY => {
                    self.copy = CopyRecord::decode(put.value.clone()).expect("a copy record");
                }
                Kind::Delete(key) if key == COPY_KEY => self.copy = CopyRecord::default(),
                _ => {}
            }
        }
        self
    }
}

#[derive(Debug, Clone)]
pub(crate) struct History {
    entries: Vec<Entry>,
    /// Indexed by sequence. The first is the empty store.
    states: Vec<State>,
    pairs: Pairs,
    /// The hash of every value that one of the broker's keys ever had.
    values: BTreeSet<u64>,
}

impl History {
    pub(super) fn of(entries: &[Entry]) -> Self {
        let mut history = Self {
            entries: Vec::new(),
            states: vec![State::default()],
            pairs: Pairs::new(),
            values: BTreeSet::new(),
        };
        for entry in entries {
            history.push(entry);
        }
        history
    }

    pub(crate) fn push(&mut self, entry: &Entry) {
        let ops = operations(entry);
        let mut state = self.last().clone().with_records(&ops);
        change(&mut self.pairs, &ops, |key, old| {
            if let Some(old) = old.filter(|_| is_data(&key)) {
                state.digest = state.digest.wrapping_sub(hash((&key, &old)));
            }
        });
        for op in &ops {
            if let Some(Kind::Put(put)) = &op.kind
                && is_data(&put.key)
            {
                state.digest = state.digest.wrapping_add(hash((&put.key, &put.value)));
                self.values.insert(hash(&put.value));
            }
        }
        state.is_used = self.pairs.keys().any(|key| {
            is_data(key)
                && key != FORMAT_KEY
                && key != STAMP_KEY
                && !DISCARDED_ON_RESTORE.contains(&key[0])
        });
        self.entries.push(entry.clone());
        self.states.push(state);
    }

    pub(crate) fn end(&self) -> Sequence {
        Sequence(self.entries.len() as u64)
    }

    pub(crate) fn last(&self) -> &State {
        &self.states[self.entries.len()]
    }

    pub(crate) fn at(&self, sequence: Sequence) -> Option<&State> {
        self.states.get(usize::try_from(sequence.0).ok()?)
    }

    /// The states before and after a committed entry.
    pub(super) fn change(&self, sequence: Sequence) -> (&State, &State) {
        let states = self.at(Sequence(sequence.0 - 1)).zip(self.at(sequence));
        states.expect("the entry is committed")
    }

    /// The states before a committed entry, newest first.
    pub(super) fn before(&self, sequence: Sequence) -> impl Iterator<Item = &State> {
        (0..sequence.0)
            .rev()
            .filter_map(|earlier| self.at(Sequence(earlier)))
    }

    /// Whether the data of a standby site equals this site's data at the position that it claims.
    pub(super) fn contains(&self, standby: &State) -> bool {
        let own = standby.source().and_then(|source| self.at(source));
        own.is_some_and(|own| own.digest == standby.digest)
    }

    pub(super) fn ever_stored(&self, value: &Bytes) -> bool {
        self.values.contains(&hash(value))
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(super) fn pairs(&self) -> &Pairs {
        &self.pairs
    }

    /// Everything except the site's records, so that leftovers of a staged snapshot show.
    pub(super) fn data(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.pairs
            .iter()
            .filter(|(key, _)| key.first() != Some(&RECORD_KIND))
    }
}

pub(super) fn operations(entry: &Entry) -> Vec<Op> {
    Batch::decode(entry.batch.clone())
        .expect("a node encoded it")
        .ops
}

fn is_data(key: &[u8]) -> bool {
    !matches!(key.first(), Some(&(RECORD_KIND | STAGED_KIND)))
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
