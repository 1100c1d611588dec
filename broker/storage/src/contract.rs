//! The rules of [`Storage`], tested against every backend. A new backend adds one `contract!` line.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use replicamq_core::LoadRequest;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, DeleteRange, Op, Put};
use replicamq_quorum::{Entry, Epoch, Event as LogEvent, Position, Sequence};
use tempfile::TempDir;

use crate::{Event, Memory, Storage};

const PATIENCE: Duration = Duration::from_secs(30);
const EPOCH: Epoch = Epoch(1);

type Pairs = Vec<(Bytes, Bytes)>;

/// An empty backend in which a node has voted for itself.
struct Subject {
    storage: Box<dyn Storage>,
    last: Sequence,
    _directory: Option<TempDir>,
}

impl Subject {
    async fn new(storage: impl Storage + 'static, directory: Option<TempDir>) -> Self {
        let mut subject = Self {
            storage: Box::new(storage),
            last: Sequence(0),
            _directory: directory,
        };
        subject.storage.store_vote(EPOCH);
        subject
            .reported(LogEvent::PromiseStored { epoch: EPOCH })
            .await;
        subject
    }

    async fn memory() -> Self {
        Self::new(Memory::default(), None).await
    }

    #[cfg(feature = "rocksdb")]
    async fn replicated() -> Self {
        use replicamq_store::{Options, Store};

        let directory = TempDir::new().unwrap();
        let (notify, wrap) = crate::Replicated::prepare();
        let opened = Store::open(Options::new(directory.path(), "node"), notify).unwrap();
        Self::new(wrap(opened.store.into()), Some(directory)).await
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

    async fn append_bytes(&mut self, batch: Bytes) -> Entry {
        self.last = self.last.next();
        let position = Position {
            epoch: EPOCH,
            sequence: self.last,
        };
        let entry = Entry { position, batch };
        self.storage.append(vec![entry.clone()]);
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

async fn an_entry_is_invisible_until_it_is_applied(mut subject: Subject) {
    let entry = subject.append(vec![put("a", "1"), put("b", "")]).await;
    assert_eq!(subject.show(range("", "")).await, "");
    let sequence = entry.position.sequence;
    subject.storage.apply(vec![entry]);
    subject.reported(LogEvent::Applied { sequence }).await;
    assert_eq!(subject.show(range("", "")).await, "a=1 b=");
}

async fn replay_applies_the_log_up_to_a_position_once(mut subject: Subject) {
    let first = subject.append(vec![put("a", "1")]).await;
    subject.append_bytes(Bytes::new()).await;
    let third = subject.append(vec![put("a", "3")]).await;
    subject.append(vec![put("a", "4")]).await;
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
    let entry = subject
        .append_bytes(Batch { ops }.encode_to_vec().into())
        .await;
    subject.storage.apply(vec![entry]);
    subject.fails().await;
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
            .map(|_| [0, 1, 127, 128, 255][random.random_range(0..5)])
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
        let from = key(&mut random);
        let expected = model.range(from.clone()..);
        let expected: Pairs = expected
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        assert_eq!(subject.load(range(from, "")).await, (expected, false));
    }
}

macro_rules! contract {
    ($backend:ident) => {
        contract!($backend:
            an_entry_is_invisible_until_it_is_applied
            replay_applies_the_log_up_to_a_position_once
            a_read_respects_its_range_and_limits
            an_invalid_batch_fails_the_store
            replaying_a_missing_entry_fails_the_store
            random_batches_match_an_ordered_map
        );
    };
    ($backend:ident: $($rule:ident)+) => {
        mod $backend {
            $(
                #[tokio::test]
                async fn $rule() {
                    super::$rule(super::Subject::$backend().await).await;
                }
            )+
        }
    };
}

contract!(memory);
#[cfg(feature = "rocksdb")]
contract!(replicated);

#[tokio::test]
async fn the_memory_store_counts_only_live_data() {
    let mut subject = Subject::memory().await;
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
    assert_eq!(subject.storage.usage(), crate::Usage::default());
}
