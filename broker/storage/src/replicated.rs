//! The replicated store, a log of segment files in front of RocksDB, behind the [`Storage`] interface.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};

use replicamq_core::LoadRequest;
use replicamq_quorum::{Entry, Epoch, Event as LogEvent, NodeId, Position, Sequence};
use replicamq_store::{FatalError, Load, LogError, Notify, Pressure, ReadLog, Store, StoreEvent};
use tokio::sync::mpsc;

use crate::checkpoints::{Checkpoints, Lender};
use crate::{Event, Fault, Replica, Space, Storage, Usage};

/// Events that wait for the owner. The quorum bounds the outstanding requests, so this is never reached.
const EVENTS_MAX: usize = 65_536;

/// An open store with the queue of its events.
#[derive(Debug)]
pub struct Replicated {
    /// Dropped before the store, whose threads must not wait for a full queue while it closes.
    events: mpsc::Receiver<StoreEvent>,
    lender: Lender,
    store: Arc<Store>,
}

impl Replicated {
    /// Returns the callback for [`Store::open`], and a function that wraps the store that was opened with it.
    pub fn prepare() -> (Notify, impl FnOnce(Arc<Store>) -> Self + Send) {
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let notify = move |event| drop(sender.blocking_send(event));
        let wrap = move |store: Arc<Store>| Self {
            events,
            lender: Lender::new(Arc::clone(&store)),
            store,
        };
        (Arc::new(notify), wrap)
    }
}

impl Storage for Replicated {
    fn append(&mut self, entries: Vec<Entry>) {
        self.store.append(entries);
    }

    fn store_vote(&mut self, epoch: Epoch) {
        self.store.store_promise(epoch);
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        self.store.apply(entries);
    }

    fn replay(&mut self, to: Sequence) {
        self.store.replay(to);
    }

    fn load(&mut self, request: LoadRequest) {
        self.store.load(Load {
            token: request.token,
            from: request.from,
            to: request.to,
            pairs_max: request.pairs_max,
            bytes_max: request.bytes_max,
        });
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        let received = self.events.poll_recv(context);
        received.map(|event| event.expect("the store holds a sender").into())
    }

    fn try_event(&mut self) -> Option<Event> {
        self.events.try_recv().ok().map(Event::from)
    }

    fn usage(&self) -> Usage {
        let sizes = self.store.sizes();
        Usage {
            log_bytes: sizes.log_bytes,
            store_bytes: sizes.store_bytes,
            ..self.measured_usage()
        }
    }

    fn headroom(&self) -> Option<u64> {
        self.store.headroom()
    }

    fn space(&self) -> Space {
        match self.store.pressure() {
            Pressure::None => Space::Ample,
            Pressure::Low => Space::Low,
            Pressure::Short => Space::Short,
            Pressure::Exhausted => Space::Exhausted,
        }
    }

    fn replica(&self) -> Option<&dyn Replica> {
        Some(self)
    }
}

impl Replica for Replicated {
    fn truncate(&self, keep: Position) {
        self.store.truncate(keep);
    }

    fn read_log(&self, to: NodeId, after: Sequence, bytes_max: usize) {
        self.store.read_log(ReadLog {
            to,
            after,
            bytes_max,
        });
    }

    fn set_in_sync(&self, is_in_sync: bool) -> Result<(), Fault> {
        let marked = if is_in_sync {
            self.store.mark_filled()
        } else {
            self.store.mark_unfilled()
        };
        marked.map_err(Fault::new)
    }

    fn record_corruption(&self, fault: &Fault) {
        if fault.spares_log() {
            self.store.note_table_damage();
        } else if fault.is_unreadable() || !self.has_damaged_prefix() {
            self.store.note_damage();
        }
    }

    fn is_log_only(&self) -> bool {
        self.store.is_log_only()
    }

    fn hold_usage(&self) -> BTreeMap<NodeId, u64> {
        self.store.hold_usage()
    }

    fn outrun_replicas(&self) -> Vec<NodeId> {
        self.store.outrun_replicas()
    }

    fn salvage_id(&self) -> Option<&[u8]> {
        self.store.salvage_id()
    }

    fn has_damaged_prefix(&self) -> bool {
        self.store.has_damaged_prefix()
    }

    fn tolerate_corruption(&self, is_tolerated: bool) {
        self.store.keep_rotten(is_tolerated);
    }

    fn want_space(&self, is_wanted: bool) {
        self.store.want_space(is_wanted);
    }

    fn checkpoints(&self) -> Checkpoints {
        self.lender.handle()
    }

    fn measured_usage(&self) -> Usage {
        let space = self.store.space();
        Usage {
            log_bytes: space.log_bytes,
            store_bytes: space.store_bytes,
            spare_bytes: space.spare_bytes,
        }
    }
}

impl From<StoreEvent> for Event {
    fn from(event: StoreEvent) -> Self {
        Self::Log(match event {
            StoreEvent::Logged { appended, durable } => LogEvent::Logged { appended, durable },
            StoreEvent::Truncated { keep } => LogEvent::Truncated { keep },
            StoreEvent::PromiseStored { epoch } => LogEvent::PromiseStored { epoch },
            StoreEvent::Applied { sequence } => LogEvent::Applied { sequence },
            StoreEvent::LogRead { to, after, entries } => LogEvent::LogRead { to, after, entries },
            StoreEvent::LogTrimmed { first } => LogEvent::LogTrimmed { first },
            StoreEvent::Loaded { token, pairs, more } => {
                return Self::Loaded { token, pairs, more };
            }
            StoreEvent::Scrubbed => return Self::Scrubbed,
            StoreEvent::Rotten(error) => return Self::Corrupt(classify(error)),
            StoreEvent::Fatal(error) => return Self::Failed(classify(error)),
        })
    }
}

fn classify(error: FatalError) -> Fault {
    if let Some(corruption) = error.unreadable() {
        return Fault::unreadable(error, Fault::corruption(corruption));
    }
    match error {
        FatalError::Log(LogError::Damaged { .. }) | FatalError::StoreDamaged { .. } => {
            Fault::corruption(error)
        }
        _ => Fault::new(error),
    }
}
