//! Decides whether each response of one connection has succeeded, failed or stalled.
//!
//! A server cannot know that a response was read. But closing a socket with unread data resets the connection, so a
//! response counts as received when the client sends more data, closes without a reset, or has not reset it in time.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use super::proxies::Probe;
use super::{Pace, TICK};

/// How long after a response was written a reset still makes it fail.
pub(super) const RESET_WINDOW: Duration = Duration::from_secs(3);

type Action = Box<dyn FnOnce() + Send>;

/// An action that runs once if a response succeeds, and is dropped if it fails. It must not block.
#[derive(Clone)]
pub struct Settlement {
    /// Shared because the extensions of a response must be `Clone`.
    action: Arc<Mutex<Option<Action>>>,
    awaits_receipt: bool,
    pub(super) probe: Option<Probe>,
}

impl Settlement {
    /// Runs `action` when the response counts as received.
    pub(super) fn on_receipt(action: impl FnOnce() + Send + 'static) -> Self {
        Self {
            action: Arc::new(Mutex::new(Some(Box::new(action)))),
            awaits_receipt: true,
            probe: None,
        }
    }

    /// Runs `action` when the whole response has been written to the socket.
    pub(super) fn on_write(action: impl FnOnce() + Send + 'static) -> Self {
        Self {
            awaits_receipt: false,
            ..Self::on_receipt(action)
        }
    }

    /// Unless the request chose a mode, a response to a proxy counts as received when it is written.
    pub fn set_peer(&mut self, address: IpAddr, is_proxy: bool) {
        if let Some(probe) = &mut self.probe {
            probe.client.0 = address;
            self.awaits_receipt = !is_proxy && !probe.is_for_proxy();
        }
    }

    fn run(self) {
        let action = self
            .action
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(action) = action {
            action();
        }
    }
}

impl fmt::Debug for Settlement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Settlement")
    }
}

/// The limits and the settlement of one response.
pub struct Transfer {
    time_max: Duration,
    settlement: Option<Settlement>,
    is_contended: Box<dyn Fn() -> bool + Send>,
}

impl Transfer {
    /// The connection ends if the response is not written within `time_max`.
    pub fn new(time_max: Duration, settlement: Option<Settlement>) -> Self {
        Self {
            time_max,
            settlement,
            is_contended: Box::new(|| false),
        }
    }

    /// The connection also ends if the client has stalled while `is_contended` returns true.
    #[must_use]
    pub(crate) fn evicted_when(mut self, is_contended: impl Fn() -> bool + Send + 'static) -> Self {
        self.is_contended = Box::new(is_contended);
        self
    }
}

impl fmt::Debug for Transfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transfer")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Sending,
    /// The HTTP library has taken the whole body, and has not flushed since.
    Buffered,
    Written,
}

#[derive(Debug)]
struct Entry {
    transfer: Transfer,
    stage: Stage,
    pace: Pace,
    /// Starts again when the response is written.
    elapsed: Duration,
}

#[derive(Debug, Default)]
struct State {
    entries: BTreeMap<u64, Entry>,
    last_id: u64,
}

/// The responses of one connection whose outcome is open.
#[derive(Debug, Default)]
pub struct Responses {
    state: Mutex<State>,
    added: Notify,
}

impl Responses {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self, transfer: Transfer) -> u64 {
        let entry = Entry {
            transfer,
            stage: Stage::Sending,
            pace: Pace::default(),
            elapsed: Duration::ZERO,
        };
        let mut state = self.state();
        state.last_id += 1;
        let id = state.last_id;
        state.entries.insert(id, entry);
        self.added.notify_one();
        id
    }

    pub(super) fn advance(&self, id: u64, bytes: usize) {
        if let Some(entry) = self.state().entries.get_mut(&id) {
            entry.pace.advance(bytes);
        }
    }

    pub(super) fn end_body(&self, id: u64, is_complete: bool) {
        let entries = &mut self.state().entries;
        match entries.get_mut(&id) {
            Some(entry) if is_complete => {
                entry.stage = Stage::Buffered;
                entry.transfer.is_contended = Box::new(|| false);
            }
            _ => drop(entries.remove(&id)),
        }
    }

    pub(super) fn flushed(&self) {
        self.settle_if(|entry| {
            if entry.stage != Stage::Buffered {
                return false;
            }
            (entry.stage, entry.elapsed) = (Stage::Written, Duration::ZERO);
            let settlement = entry.transfer.settlement.as_ref();
            settlement.is_none_or(|settlement| !settlement.awaits_receipt)
        });
    }

    pub(super) fn has_written(&self) -> bool {
        self.state()
            .entries
            .values()
            .any(|entry| entry.stage == Stage::Written)
    }

    pub(super) fn confirm_written(&self) {
        self.settle_if(|entry| entry.stage == Stage::Written);
    }

    pub(super) fn fail_all(&self) {
        self.settle_if(|entry| {
            let probe = entry
                .transfer
                .settlement
                .as_ref()
                .and_then(|it| it.probe.as_ref());
            entry.stage == Stage::Written && probe.is_some_and(Probe::note_reset)
        });
        self.state().entries.clear();
    }

    fn settle_if(&self, mut has_succeeded: impl FnMut(&mut Entry) -> bool) {
        let entries = &mut self.state().entries;
        let succeeded = entries.extract_if(.., |_, entry| has_succeeded(entry));
        succeeded
            .filter_map(|(_, entry)| entry.transfer.settlement)
            .for_each(Settlement::run);
    }

    /// Runs the timers, and returns when a response has stalled.
    pub(super) async fn supervise(&self) {
        let mut has_stalled = false;
        while !has_stalled {
            while self.state().entries.is_empty() {
                self.added.notified().await;
            }
            sleep(TICK).await;
            self.settle_if(|entry| {
                entry.elapsed += TICK;
                if entry.stage == Stage::Written {
                    return entry.elapsed > RESET_WINDOW;
                }
                has_stalled |= entry.elapsed > entry.transfer.time_max
                    || entry.pace.tick() && (entry.transfer.is_contended)();
                false
            });
        }
    }
}
