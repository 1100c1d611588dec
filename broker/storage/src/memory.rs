//! The memory store: an ordered map that completes every request at once, and uses no files or threads.
//!
//! It has no limit of its own. The broker blocks producers at `store_bytes_max`, as with every other store.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::task::{Context, Poll};

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::LoadRequest;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, DeleteRange};
use replicamq_quorum::{Entry, Epoch, Event as LogEvent, Sequence};

use crate::fault::Defect;
use crate::{Event, Storage, Usage};

/// An empty store whose contents end with it.
#[derive(Debug, Default)]
pub struct Memory {
    /// Keys and values are copies, because a slice would keep its whole batch alive.
    pairs: BTreeMap<Box<[u8]>, Box<[u8]>>,
    pair_bytes: usize,
    /// The entries that are appended and not yet applied. The quorum bounds them.
    log: VecDeque<Entry>,
    applied: Sequence,
    /// At most one for each request.
    events: VecDeque<Event>,
}

impl Memory {
    fn apply_up_to(&mut self, to: Sequence) -> Result<(), Defect> {
        while self.applied < to {
            let next = self.applied.next();
            let entry = self.log.pop_front().ok_or(Defect::NotAppended(next))?;
            self.write(entry.batch).ok_or(Defect::InvalidBatch(next))?;
            self.applied = entry.position.sequence;
        }
        Ok(())
    }

    /// Returns `None`, and changes nothing, if the batch is invalid.
    fn write(&mut self, batch: Bytes) -> Option<()> {
        let operations = Batch::decode(batch).ok()?.ops.into_iter();
        let operations: Vec<Kind> = operations.map(|op| op.kind).collect::<Option<_>>()?;
        for operation in operations {
            match operation {
                Kind::Put(put) => self.put(&put.key, &put.value),
                Kind::Delete(key) => self.delete(&key),
                Kind::DeleteRange(range) => self.delete_range(&range),
            }
        }
        Some(())
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.pair_bytes += key.len() + value.len();
        if let Some(replaced) = self.pairs.insert(key.into(), value.into()) {
            self.pair_bytes -= key.len() + replaced.len();
        }
    }

    fn delete(&mut self, key: &[u8]) {
        if let Some(value) = self.pairs.remove(key) {
            self.pair_bytes -= key.len() + value.len();
        }
    }

    fn delete_range(&mut self, DeleteRange { from, to }: &DeleteRange) {
        if from < to {
            let range = Box::from(&from[..])..Box::from(&to[..]);
            for (key, value) in self.pairs.extract_if(range, |_, _| true) {
                self.pair_bytes -= key.len() + value.len();
            }
        }
    }

    /// Returns the pairs, and whether the range has more.
    fn read(&self, request: &LoadRequest) -> (Vec<(Bytes, Bytes)>, bool) {
        let mut pairs = Vec::new();
        let end = match &request.to[..] {
            [] => Bound::Unbounded,
            to if to <= &request.from[..] => return (pairs, false),
            to => Bound::Excluded(to),
        };
        let range = (Bound::Included(&request.from[..]), end);
        let mut bytes = 0;
        for (key, value) in self.pairs.range::<[u8], _>(range) {
            if pairs.len() >= request.pairs_max || bytes >= request.bytes_max {
                return (pairs, true);
            }
            bytes += key.len() + value.len();
            pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        }
        (pairs, false)
    }
}

impl Storage for Memory {
    fn append(&mut self, entries: Vec<Entry>) {
        let Some(last) = entries.last().map(|entry| entry.position) else {
            return;
        };
        self.log.extend(entries);
        self.events.push_back(Event::Log(LogEvent::Logged {
            appended: last,
            durable: last,
        }));
    }

    fn store_vote(&mut self, epoch: Epoch) {
        let stored = LogEvent::PromiseStored { epoch };
        self.events.push_back(Event::Log(stored));
    }

    fn replay(&mut self, to: Sequence) {
        let event = match self.apply_up_to(to) {
            Ok(()) => Event::Log(LogEvent::Applied {
                sequence: self.applied,
            }),
            Err(defect) => defect.into(),
        };
        self.events.push_back(event);
    }

    fn load(&mut self, request: LoadRequest) {
        let (pairs, more) = self.read(&request);
        let token = request.token;
        self.events.push_back(Event::Loaded { token, pairs, more });
    }

    fn poll_event(&mut self, _: &mut Context<'_>) -> Poll<Event> {
        self.try_event().map_or(Poll::Pending, Poll::Ready)
    }

    fn try_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn usage(&self) -> Usage {
        Usage {
            log_bytes: self.log.iter().map(|entry| entry.batch.len() as u64).sum(),
            store_bytes: self.pair_bytes as u64,
            spare_bytes: 0,
        }
    }
}
