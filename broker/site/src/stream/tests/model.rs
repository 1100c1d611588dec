//! Two streams on model stores, which check after every commit that the standby holds an earlier state of the primary.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use replicamq_core::LoadRequest;
use replicamq_proto::site::v1::{SourcePosition, StreamMessage};
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, DeleteRange, Op, Put};
use replicamq_quorum::{Entry, EpochHistory, Position, Sequence};

use crate::stream::{
    COPY_KEY, Effect, Limits, LogState, Status, StoredCopy, Stream, Turn, copy, stored_copy,
};

pub(super) type Store = BTreeMap<Bytes, Bytes>;

pub(super) const LIMITS: Limits = Limits {
    window_bytes: 400,
    message_bytes: 150,
    tail_bytes: 300,
    page_bytes: 60,
    page_pairs: 3,
    gather_ms: 20,
    heartbeat_ms: 100,
    lineage_runs: 64,
};

pub(super) const UNIX_MS: u64 = 1_700_000_000_000;

pub(super) struct Site {
    pub(super) stream: Stream,
    /// Each entry, and whether the stream proposed it.
    pub(super) log: Vec<(Entry, bool)>,
    /// The store after each committed entry, and before the first.
    states: Vec<Store>,
    epoch: u64,
    trimmed: u64,
    reads: VecDeque<Effect>,
    /// A page that was read and is not delivered yet.
    page: Option<(u64, Store, bool)>,
    pub(super) outbox: VecDeque<StreamMessage>,
    pub(super) notes: Vec<String>,
    pub(super) has_space: bool,
    /// False if a test corrupts the data.
    pub(super) is_checked: bool,
}

impl Site {
    fn new() -> Self {
        Self {
            stream: Stream::new(LIMITS, &[]).unwrap(),
            log: Vec::new(),
            states: vec![Store::new()],
            epoch: 0,
            trimmed: 0,
            reads: VecDeque::new(),
            page: None,
            outbox: VecDeque::new(),
            notes: Vec::new(),
            has_space: true,
            is_checked: true,
        }
    }

    pub(super) fn store(&self) -> &Store {
        self.states.last().unwrap()
    }

    pub(super) fn copy(&self) -> StoredCopy {
        stored_copy(self.store().get(COPY_KEY).map(Bytes::as_ref)).unwrap()
    }

    pub(super) fn committed(&self) -> usize {
        self.states.len() - 1
    }

    pub(super) fn trim_log(&mut self) {
        self.trimmed = self.committed() as u64;
    }

    pub(super) fn append(&mut self, batch: Bytes, is_own: bool) {
        let position = Position::new(self.epoch, self.log.len() as u64 + 1);
        let entry = Entry { position, batch };
        self.stream.appended(std::slice::from_ref(&entry));
        self.log.push((entry, is_own));
    }

    fn commit_one(&mut self) -> bool {
        let Some((entry, is_own)) = self.log.get(self.committed()).cloned() else {
            return false;
        };
        let mut store = self.store().clone();
        apply(&mut store, &entry.batch, self.is_checked);
        self.states.push(store);
        self.stream.committed(entry.position.sequence);
        if is_own {
            self.stream.proposal_committed();
        }
        true
    }

    pub(super) fn commit(&mut self, ops: Vec<Op>) {
        self.append(Batch { ops }.encode_to_vec().into(), false);
        while self.commit_one() {}
    }

    /// Elects a master whose log ends at `keep`. Epochs after that entry are used again, as after a restore.
    pub(super) fn elect(&mut self, keep: usize) {
        self.stream.stop();
        self.log.truncate(keep);
        self.states.truncate(keep + 1);
        self.trimmed = self.trimmed.min(keep as u64);
        self.epoch = self.log.last().map_or(0, |(it, _)| it.position.epoch.0) + 1;
        self.commit(Vec::new());
        let records: Vec<_> = self.store().clone().into_iter().collect();
        self.stream = Stream::new(LIMITS, &records).unwrap();
        self.reads.clear();
        self.page = None;
    }

    fn lead(&mut self, nonce: u64) -> SourcePosition {
        let mut history = EpochHistory::default();
        for (entry, _) in &self.log {
            history.append(entry.position);
        }
        let log = LogState {
            last: self.log.last().unwrap().0.position,
            committed: Sequence(self.committed() as u64),
            history: &history,
        };
        let (ops, position) = self.stream.lead(nonce, log);
        self.commit(ops);
        position
    }

    pub(super) fn poll(&mut self, now_ms: u64, accepts: bool) {
        let turn = Turn {
            monotonic_ms: now_ms,
            unix_ms: UNIX_MS + now_ms,
            accepts,
            has_space: self.has_space,
        };
        let mut effects = Vec::new();
        self.stream.poll(turn, &mut effects);
        for effect in effects {
            match effect {
                Effect::Propose(batch) => {
                    assert!(accepts);
                    self.append(batch, true);
                }
                Effect::Send(message) => self.outbox.push_back(message),
                Effect::Note(note) => self.notes.push(note),
                Effect::Load(_) | Effect::ReadLog { .. } => self.reads.push_back(effect),
            }
        }
    }

    fn read(&mut self) {
        if let Some((token, pairs, more)) = self.page.take() {
            return self.stream.loaded(token, pairs.into_iter().collect(), more);
        }
        match self.reads.pop_front() {
            Some(Effect::Load(LoadRequest {
                token,
                from,
                to,
                pairs_max,
                ..
            })) => {
                let mut range = self.store().range(from..to);
                let pairs = range.by_ref().take(pairs_max);
                let pairs = pairs.map(|(key, value)| (key.clone(), value.clone()));
                self.page = Some((token, pairs.collect(), range.next().is_some()));
            }
            Some(Effect::ReadLog { after, .. }) => {
                let entries = self.log[usize::try_from(after.0).unwrap()..].iter();
                let entries = entries.take(if after.0 < self.trimmed { 0 } else { 4 });
                let entries = entries.map(|(entry, _)| entry.clone()).collect();
                self.stream.log_read(after, entries);
            }
            _ => {}
        }
    }
}

fn apply(store: &mut Store, batch: &Bytes, is_checked: bool) {
    for op in Batch::decode(batch.clone()).unwrap().ops {
        match op.kind.unwrap() {
            Kind::Put(Put { key, value, is_new }) => {
                let old = store.insert(key, value);
                assert!(
                    !(is_checked && is_new && old.is_some()),
                    "is_new on a stored key"
                );
            }
            Kind::Delete(key) => drop(store.remove(&key)),
            Kind::DeleteRange(range) => {
                store.retain(|key, _| *key < range.from || *key >= range.to);
            }
        }
    }
}

/// The broker's keys, without the format.
pub(super) fn live(store: &Store) -> Store {
    let mut live = store.clone();
    live.retain(|key, _| !b"VYZ".contains(&key[0]));
    live
}

pub(super) struct Pair {
    pub(super) primary: Site,
    pub(super) standby: Site,
    pub(super) random: StdRng,
    pub(super) now_ms: u64,
    /// The primary's states in each run that has ended.
    ended_runs: BTreeMap<u64, Vec<Store>>,
}

impl Pair {
    /// A primary with a backlog, and an empty standby.
    pub(super) fn new(seed: u64) -> Self {
        let mut pair = Self {
            primary: Site::new(),
            standby: Site::new(),
            random: StdRng::seed_from_u64(seed),
            now_ms: 0,
            ended_runs: BTreeMap::new(),
        };
        pair.restart_primary(0, 1);
        pair.restart_standby(0);
        pair.write_many(20);
        pair
    }

    pub(super) fn statuses(&self) -> [Status; 2] {
        [&self.primary, &self.standby]
            .map(|it| it.stream.status(self.now_ms, UNIX_MS + self.now_ms))
    }

    /// Drops the link with what it carries, and optionally connects again.
    pub(super) fn relink(&mut self, is_up: bool) {
        for site in [&mut self.primary, &mut self.standby] {
            site.outbox.clear();
            site.stream.set_connected(false);
            site.stream.set_connected(is_up);
        }
    }

    /// Only the last of the elections starts a run.
    pub(super) fn restart_primary(&mut self, keep: usize, elections: usize) {
        if let Some(head) = self.primary.stream.head() {
            self.ended_runs
                .insert(head.run, self.primary.states.clone());
        }
        for election in 0..elections {
            self.primary.elect(keep + election);
        }
        self.primary.lead(self.random.random());
        self.relink(true);
    }

    pub(super) fn restart_standby(&mut self, keep: usize) {
        self.standby.elect(keep);
        self.standby.stream.follow();
        self.relink(true);
        self.check();
    }

    /// Promotes the standby with whatever it holds, and returns the position from which the other site could follow.
    pub(super) fn promote(&mut self) -> SourcePosition {
        self.relink(false);
        self.run_until(|pair| pair.standby.stream.is_promotable());
        self.standby.lead(self.random.random())
    }

    pub(super) fn switch_over(&mut self) {
        self.sync();
        let position = self.promote();
        let ops = self
            .primary
            .stream
            .follow_from(position, UNIX_MS + self.now_ms);
        self.primary.commit(ops);
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.relink(true);
    }

    fn key(&mut self, kind: u8) -> Bytes {
        let key = [kind, self.random.random_range(0..4), 0];
        Bytes::copy_from_slice(&key[..self.random.random_range(1..=3)])
    }

    /// Appends a random batch at the primary. Some keys are local to that site.
    pub(super) fn write(&mut self) {
        let mut store = self.primary.store().clone();
        for (entry, _) in &self.primary.log[self.primary.committed()..] {
            apply(&mut store, &entry.batch, true);
        }
        let mut ops = Vec::new();
        for _ in 0..self.random.random_range(1..4) {
            let prefix = b"BXYamx"[self.random.random_range(0..6)];
            let key = self.key(prefix);
            let kind = match self.random.random_range(0..10) {
                0 => Kind::DeleteRange(DeleteRange {
                    from: key,
                    to: self.key(prefix),
                }),
                1 | 2 => Kind::Delete(key),
                _ => {
                    let value = Bytes::copy_from_slice(&self.random.random::<[u8; 4]>());
                    let is_new = store.insert(key.clone(), value.clone()).is_none();
                    Kind::Put(Put { key, value, is_new })
                }
            };
            ops.push(Op { kind: Some(kind) });
        }
        self.primary
            .append(Batch { ops }.encode_to_vec().into(), false);
    }

    pub(super) fn write_many(&mut self, count: usize) {
        for _ in 0..count {
            self.write();
            while self.primary.commit_one() {}
        }
    }

    /// One millisecond, in which one site does one thing.
    pub(super) fn step(&mut self) {
        self.now_ms += 1;
        let committed = self.standby.committed();
        let (site, other) = if self.random.random() {
            (&mut self.primary, &mut self.standby)
        } else {
            (&mut self.standby, &mut self.primary)
        };
        match self.random.random_range(0..4) {
            0 => _ = site.commit_one(),
            1 => site.read(),
            2 => site.poll(self.now_ms, self.random.random_ratio(9, 10)),
            _ => {
                if let Some(message) = other.outbox.pop_front() {
                    site.stream.received(message);
                }
            }
        }
        if self.standby.committed() > committed {
            self.check();
        }
    }

    pub(super) fn run(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms {
            self.step();
        }
    }

    #[track_caller]
    pub(super) fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let deadline_ms = self.now_ms + 20_000;
        while !is_done(self) {
            assert!(self.now_ms < deadline_ms, "stuck: {:?}", self.statuses());
            self.step();
        }
    }

    pub(super) fn is_in_sync(&self) -> bool {
        self.primary.committed() == self.primary.log.len()
            && self
                .standby
                .stream
                .has_applied(self.primary.stream.head().unwrap())
            && self.standby.stream.is_promotable()
    }

    #[track_caller]
    pub(super) fn sync(&mut self) {
        self.run_until(Self::is_in_sync);
        assert_eq!(live(self.standby.store()), live(self.primary.store()));
    }

    fn check(&self) {
        if !self.standby.is_checked {
            return;
        }
        let store = self.standby.store();
        let record = copy::decode(store.get(COPY_KEY).map_or(&[], Bytes::as_ref)).unwrap();
        let Some(position) = record.position else {
            return assert!(!self.standby.stream.is_promotable());
        };
        let mut held = live(store);
        for (key, value) in store.iter().filter(|(key, _)| key[0] == b'Z') {
            match self.standby.copy() {
                StoredCopy::Installing => drop(held.insert(key.slice(1..), value.clone())),
                copy => assert_eq!(copy, StoredCopy::Staging, "{key:?} was left behind"),
            }
        }
        let states = self.ended_runs.get(&position.run);
        let states = states.unwrap_or(&self.primary.states);
        let expected = &states[usize::try_from(position.sequence).unwrap()];
        assert_eq!(held, live(expected), "{record:?}");
    }
}
