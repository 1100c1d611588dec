//! The rules of [`Storage`], tested against every backend. A new backend adds a `Backend` and a test.
#![cfg(test)]
#![cfg(all(feature = "rocksdb", feature = "sql"))]

mod backends;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use replicamq_core::LoadRequest;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, DeleteRange, Op, Put};
use replicamq_quorum::{Entry, Epoch, Event as LogEvent, Position, Sequence};
use replicamq_storage::{Event, Storage, Usage};

use crate::backends::{Backend, Server, Site};

const PATIENCE: Duration = Duration::from_secs(30);

type Pairs = Vec<(Bytes, Bytes)>;

/// A backend in which a node has voted for itself.
struct Subject {
    storage: Box<dyn Storage>,
    last: Sequence,
    epoch: Epoch,
    site: Site,
}

impl Subject {
    async fn new(backend: &Backend) -> Self {
        Self::open(Site::new(backend), Epoch(1)).await
    }

    async fn open(mut site: Site, epoch: Epoch) -> Self {
        let (storage, last) = site.open().await;
        let mut subject = Self {
            storage,
            last: last.sequence,
            epoch,
            site,
        };
        subject.storage.store_vote(epoch);
        subject.reported(LogEvent::PromiseStored { epoch }).await;
        subject
    }

    /// Closes the store and opens it again, unless it is the memory store.
    async fn reopen(self) -> Self {
        if matches!(self.site.backend, Backend::Memory) {
            return self;
        }
        drop(self.storage);
        let mut subject = Self::open(self.site, Epoch(self.epoch.0 + 1)).await;
        subject.storage.replay(subject.last);
        subject
    }

    /// Skips events until `select` takes one.
    async fn until<T>(&mut self, mut select: impl FnMut(Event) -> Option<T>) -> T {
        loop {
            let next = poll_fn(|context| self.storage.poll_event(context));
            let event = tokio::time::timeout(PATIENCE, next).await.unwrap();
            if let Some(found) = select(event) {
                return found;
            }
        }
    }

    async fn reported(&mut self, expected: LogEvent) {
        let select = |event| matches!(event, Event::Log(event) if event == expected).then_some(());
        self.until(select).await;
    }

    fn submit(&mut self, batch: Bytes) -> Entry {
        self.last = self.last.next();
        let position = Position {
            epoch: self.epoch,
            sequence: self.last,
        };
        let entry = Entry { position, batch };
        self.storage.append(vec![entry.clone()]);
        entry
    }

    async fn append_bytes(&mut self, batch: Bytes) -> Entry {
        let entry = self.submit(batch);
        let position = entry.position;
        let logged = LogEvent::Logged {
            appended: position,
            durable: position,
        };
        self.reported(logged).await;
        entry
    }

    async fn append(&mut self, operations: Vec<Kind>) -> Entry {
        let ops = operations.into_iter().map(|kind| Op { kind: Some(kind) });
        let batch = Batch { ops: ops.collect() };
        self.append_bytes(batch.encode_to_vec().into()).await
    }

    async fn write(&mut self, operations: Vec<Kind>) {
        let entry = self.append(operations).await;
        self.storage.apply(vec![entry]);
    }

    async fn load(&mut self, request: LoadRequest) -> (Pairs, bool) {
        let wanted = request.token;
        self.storage.load(request);
        self.until(|event| match event {
            Event::Loaded { token, pairs, more } => (token == wanted).then_some((pairs, more)),
            _ => None,
        })
        .await
    }

    /// The pairs as `key=value`, followed by `...` if the range has more.
    async fn show(&mut self, request: LoadRequest) -> String {
        let (pairs, more) = self.load(request).await;
        let show = |(key, value): &(Bytes, Bytes)| {
            format!("{}={}", key.escape_ascii(), value.escape_ascii())
        };
        let words = pairs.iter().map(show).chain(more.then(|| "...".to_owned()));
        words.collect::<Vec<_>>().join(" ")
    }

    async fn fails(&mut self) {
        let select = |event| match event {
            Event::Failed(fault) => Some(fault),
            Event::Log(LogEvent::Applied { .. }) => panic!("the request was applied"),
            _ => None,
        };
        assert!(!self.until(select).await.is_corruption());
    }
}

fn bytes(data: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(data.as_ref())
}

fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Kind {
    Kind::Put(Put {
        key: bytes(key),
        value: bytes(value),
        is_new: false,
    })
}

fn delete_range(from: impl AsRef<[u8]>, to: impl AsRef<[u8]>) -> Kind {
    Kind::DeleteRange(DeleteRange {
        from: bytes(from),
        to: bytes(to),
    })
}

fn range(from: impl AsRef<[u8]>, to: impl AsRef<[u8]>) -> LoadRequest {
    LoadRequest {
        token: 7,
        from: bytes(from),
        to: bytes(to),
        pairs_max: usize::MAX,
        bytes_max: usize::MAX,
    }
}

async fn an_entry_is_visible_once_it_is_applied_and_in_a_replica_not_before(mut subject: Subject) {
    let entry = subject.append(vec![put("a", "1"), put("b", "")]).await;
    if subject.storage.replica().is_some() {
        assert_eq!(subject.show(range("", "")).await, "");
    }
    let sequence = entry.position.sequence;
    subject.storage.apply(vec![entry]);
    subject.reported(LogEvent::Applied { sequence }).await;
    assert_eq!(subject.show(range("", "")).await, "a=1 b=");
}

async fn replay_applies_the_log_up_to_a_position_once(mut subject: Subject) {
    let first = subject.append(vec![put("a", "1")]).await;
    subject.append_bytes(Bytes::new()).await;
    let third = subject.append(vec![put("a", "3")]).await;
    if subject.storage.replica().is_some() {
        subject.append(vec![put("a", "4")]).await;
    }
    subject.storage.replay(third.position.sequence);
    assert_eq!(subject.show(range("", "")).await, "a=3");
    subject.storage.apply(vec![first]);
    assert_eq!(subject.show(range("", "")).await, "a=3");
}

async fn a_read_respects_its_range_and_limits(mut subject: Subject) {
    subject
        .write(vec![put("c", "3"), put("a", "1"), put("b", "2")])
        .await;
    assert_eq!(subject.show(range("b", "")).await, "b=2 c=3");
    assert_eq!(subject.show(range("a", "c")).await, "a=1 b=2");
    assert_eq!(subject.show(range("c", "a")).await, "");
    for (pairs_max, bytes_max, expected) in [
        (2, 100, "a=1 b=2 ..."),
        (3, 100, "a=1 b=2 c=3"),
        (9, 1, "a=1 ..."),
        (9, 3, "a=1 b=2 ..."),
    ] {
        let request = LoadRequest {
            pairs_max,
            bytes_max,
            ..range("", "")
        };
        assert_eq!(subject.show(request).await, expected);
    }
}

async fn an_invalid_batch_fails_the_store(mut subject: Subject) {
    let ops = vec![Op { kind: None }];
    let entry = subject.submit(Batch { ops }.encode_to_vec().into());
    let is_logged = |event| match event {
        Event::Log(LogEvent::Logged { durable, .. }) if durable == entry.position => Some(true),
        Event::Failed(_) => Some(false),
        _ => None,
    };
    if subject.until(is_logged).await {
        subject.storage.apply(vec![entry]);
        subject.fails().await;
    }
}

async fn replaying_a_missing_entry_fails_the_store(mut subject: Subject) {
    subject.storage.replay(Sequence(1));
    subject.fails().await;
}

async fn random_batches_match_an_ordered_map(mut subject: Subject) {
    let mut random = StdRng::seed_from_u64(25);
    let key = |random: &mut StdRng| -> Bytes {
        let length = random.random_range(1..3);
        (0..length)
            .map(|_| b"\0dem\x80\xff"[random.random_range(0..6)])
            .collect()
    };
    let mut model = BTreeMap::new();
    for round in 0..100 {
        let mut operations = Vec::new();
        for step in 0..8 {
            let (one, other) = (key(&mut random), key(&mut random));
            operations.push(match random.random_range(0..12) {
                0 => {
                    model.retain(|key, _| !(&one..&other).contains(&key));
                    delete_range(one, other)
                }
                1..4 => {
                    model.remove(&one);
                    Kind::Delete(one)
                }
                _ => {
                    let value = bytes([round, step]);
                    let is_new = model.insert(one.clone(), value.clone()).is_none();
                    Kind::Put(Put {
                        key: one,
                        value,
                        is_new,
                    })
                }
            });
        }
        subject.write(operations).await;
        if round % 20 == 19 {
            subject = subject.reopen().await;
        }
        let request = LoadRequest {
            pairs_max: random.random_range(1..30),
            ..range(key(&mut random), "")
        };
        let mut rest = model.range(request.from.clone()..);
        let expected: Pairs = (rest.by_ref().take(request.pairs_max))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let more = rest.next().is_some();
        assert_eq!(subject.load(request).await, (expected, more));
    }
}

async fn a_large_deleted_range_stays_deleted_and_takes_new_keys(mut subject: Subject) {
    let key = |number: u32| format!("m{number:05}");
    let many = (0..5_000).map(|number| put(key(number), "old"));
    subject.write(many.collect()).await;
    let mut subject = subject.reopen().await;
    let operations = vec![delete_range(key(1), key(4_999)), put(key(7), "same")];
    subject.write(operations).await;
    subject.write(vec![put(key(4_000), "later")]).await;
    let expected = "m00000=old m00007=same m04000=later m04999=old";
    assert_eq!(subject.show(range("", "")).await, expected);
    let mut subject = subject.reopen().await;
    assert_eq!(subject.show(range("", "")).await, expected);
}

async fn a_long_read_and_large_values_are_complete(mut subject: Subject) {
    let small = (0..9_000).map(|number| (bytes(format!("a{number:04}")), bytes("1")));
    let large = (0..4).map(|number| (bytes([b'm', number]), bytes(vec![number; 1_500_000])));
    let expected: Pairs = small.chain(large).collect();
    let puts = expected.iter().map(|(key, value)| put(key, value));
    subject.write(puts.collect()).await;
    let mut subject = subject.reopen().await;
    assert!(subject.load(range("", "")).await == (expected, false));
}

async fn check(backend: Backend) {
    macro_rules! rules {
        ($($rule:ident)+) => {$(
            Box::pin($rule(Subject::new(&backend).await)).await;
        )+};
    }
    rules! {
        an_entry_is_visible_once_it_is_applied_and_in_a_replica_not_before
        replay_applies_the_log_up_to_a_position_once
        a_read_respects_its_range_and_limits
        an_invalid_batch_fails_the_store
        replaying_a_missing_entry_fails_the_store
        random_batches_match_an_ordered_map
        a_large_deleted_range_stays_deleted_and_takes_new_keys
        a_long_read_and_large_values_are_complete
    }
}

/// Without a journal, with one that is written at once, and with one that is written only on closing.
async fn check_database(kind: &str) {
    let server = Server::start(kind);
    for interval in [None, Some(Duration::ZERO), Some(Duration::from_hours(1))] {
        check(Backend::Sql(Arc::clone(&server), interval)).await;
    }
}

#[tokio::test]
async fn memory() {
    check(Backend::Memory).await;
}

#[tokio::test]
async fn replicated() {
    check(Backend::Replicated).await;
}

#[tokio::test]
async fn shared_directory() {
    check(Backend::Shared).await;
}

#[tokio::test]
async fn postgres() {
    check_database("postgres").await;
}

/// `make test-stores-long` repeats this with `MYSQL_SERVER=mysql`.
#[tokio::test]
async fn mariadb_or_mysql() {
    let kind = std::env::var("MYSQL_SERVER");
    check_database(kind.as_deref().unwrap_or("mariadb")).await;
}

#[tokio::test]
async fn the_memory_store_counts_only_live_data() {
    let mut subject = Subject::new(&Backend::Memory).await;
    subject
        .write(vec![
            put("a", "123"),
            put("a", "12"),
            put("b", "1"),
            put("c", ""),
        ])
        .await;
    assert_eq!(subject.storage.usage().store_bytes, 6);
    subject
        .write(vec![Kind::Delete(bytes("c")), delete_range("a", "c")])
        .await;
    assert_eq!(subject.storage.usage(), Usage::default());
}
