//! A store in a directory that several brokers share: the replicated store, used only while its locks are held.
//!
//! ```text
//! LOCK                  the store's own lock, which also excludes standalone brokers and offline tools
//! group/master.lock     the lock for which the brokers compete, with the holder's process id and last renewal
//! group/PROCESS.broker  one for each running broker
//! ```
//!
//! The master holds both locks. If one file is removed, the other still keeps a second broker out until the master
//! has noticed and closed the store.

mod lock;
mod registry;

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::task::{Context, Poll};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use replicamq_core::LoadRequest;
use replicamq_quorum::{Entry, Epoch, Sequence};
use replicamq_store::{Notify, Store, StoreEvent};
use replicamq_transport::clock;
use tokio::sync::mpsc;

pub use self::lock::MasterLock;
pub use self::registry::Registry;
use crate::{Event, RENEWALS_PER_LEASE, Replica, Replicated, Space, Storage, Usage};

const GROUP: &str = "group";

/// Lock events that wait for the owner. Further ones are dropped: the next renewal repeats the news.
const LOCK_EVENTS_MAX: usize = 256;

/// An open store whose writes are reported only while the locks are held.
#[derive(Debug)]
pub struct Shared {
    lock_events: mpsc::Receiver<Event>,
    store: Replicated,
    /// Dropped after the store, which must be closed before the lock is released.
    _renewal: Renewal,
}

/// The thread that renews the lease.
#[derive(Debug)]
struct Renewal(Option<(SyncSender<()>, JoinHandle<()>)>);

impl Shared {
    /// Returns the callback for [`Store::open`], and a function that wraps the store that was opened with it.
    pub fn prepare(
        lock: &Arc<MasterLock>,
        lease: Duration,
    ) -> (Notify, impl FnOnce(Store) -> io::Result<Self> + Send) {
        let (sender, lock_events) = mpsc::channel(LOCK_EVENTS_MAX);
        let (forward, wrap) = Replicated::prepare();
        let (checked, report) = (Arc::clone(lock), sender.clone());
        // The log's thread calls this after each sync, and the node confirms nothing before it gets the event.
        let notify = move |event| match event {
            StoreEvent::Logged { .. } | StoreEvent::PromiseStored { .. } => {
                match checked.verify() {
                    Ok(()) => forward(event),
                    Err(reason) => drop(report.try_send(Event::LockLost(reason))),
                }
            }
            _ => forward(event),
        };
        let lock = Arc::clone(lock);
        let wrap = move |store: Store| {
            lock.watch_store_lock()?;
            Ok(Self {
                lock_events,
                store: wrap(Arc::new(store)),
                _renewal: Renewal::start(lock, lease, sender)?,
            })
        };
        (Arc::new(notify), wrap)
    }
}

impl Renewal {
    fn start(lock: Arc<MasterLock>, lease: Duration, to: mpsc::Sender<Event>) -> io::Result<Self> {
        let (stop, stopped) = sync_channel(0);
        let lease_ms = crate::milliseconds(lease);
        let renew = move || {
            loop {
                let ends_ms = clock::monotonic_ms().saturating_add(lease_ms);
                let renewed = lock.renew(ends_ms).map(|()| Event::Lease { ends_ms });
                drop(to.try_send(renewed.unwrap_or_else(Event::LockLost)));
                let waited = stopped.recv_timeout(lease / RENEWALS_PER_LEASE);
                if waited != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }
        };
        let thread = thread::Builder::new().name("replicamq-lock".to_owned());
        Ok(Self(Some((stop, thread.spawn(renew)?))))
    }
}

impl Drop for Renewal {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            drop(thread.join());
        }
    }
}

impl Storage for Shared {
    fn append(&mut self, entries: Vec<Entry>) {
        self.store.append(entries);
    }

    fn store_vote(&mut self, epoch: Epoch) {
        self.store.store_vote(epoch);
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        self.store.apply(entries);
    }

    fn replay(&mut self, to: Sequence) {
        self.store.replay(to);
    }

    fn load(&mut self, request: LoadRequest) {
        self.store.load(request);
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        match self.lock_events.poll_recv(context) {
            Poll::Ready(Some(event)) => Poll::Ready(event),
            Poll::Ready(None) | Poll::Pending => self.store.poll_event(context),
        }
    }

    fn try_event(&mut self) -> Option<Event> {
        let lock_event = self.lock_events.try_recv().ok();
        lock_event.or_else(|| self.store.try_event())
    }

    /// The last periodic measurement, because the mount may hang.
    fn usage(&self) -> Usage {
        self.store.measured_usage()
    }

    fn headroom(&self) -> Option<u64> {
        self.store.headroom()
    }

    fn space(&self) -> Space {
        self.store.space()
    }

    fn replica(&self) -> Option<&dyn Replica> {
        self.store.replica()
    }
}
