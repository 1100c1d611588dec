//! The node loop's part in a group: it follows the lease and the roster, and publishes its role.

use replicamq_cluster::AccessDigest;
use replicamq_quorum::{Event as QuorumEvent, NodeId, Role};
use replicamq_storage::Roster;
use replicamq_transport::clock;
use subtle::ConstantTimeEq;
use tokio::sync::watch;

use super::roster::{GroupView, Record};
use crate::base::addresses::Addresses;
use crate::run::engine::Engine;

/// A master whose lease has lapsed keeps its clients for so long, in case the store was only slow.
const LAPSE_MS_MAX: u64 = 1_000;

/// The same for a broker without standbys. The limit frees its clients for a broker that was started in the meantime.
const LAPSE_ALONE_MS_MAX: u64 = 60_000;

/// The time that a store has to report its first renewal.
const FIRST_RENEWAL_MS: u64 = 10_000;

/// Ends a master's life, after which the broker is a standby.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct LockLost(pub(crate) String);

#[derive(Debug)]
pub(crate) struct Seat {
    process: String,
    record: watch::Sender<Record>,
    roster: watch::Receiver<Roster>,
    obstacle: watch::Receiver<String>,
    /// The board's view is out of date.
    is_stale: bool,
    has_lock: bool,
    /// Why the open store is failing; empty if it is not.
    outage: String,
    /// The end of the lease; `None` before the first renewal.
    lease_ends_ms: Option<u64>,
    waits_alone: bool,
    /// How long clients are kept after the lease has lapsed, by the last roster that could be read.
    lapse_ms_max: u64,
}

impl Seat {
    /// With `waits_alone`, a master that is the only registered broker keeps its clients through a stall of the store.
    pub(super) fn new(
        process: String,
        record: watch::Sender<Record>,
        (roster, obstacle): (watch::Receiver<Roster>, watch::Receiver<String>),
        has_lock: bool,
        waits_alone: bool,
    ) -> Self {
        record.send_if_modified(|record| record.epoch.take().is_some());
        Self {
            process,
            record,
            roster,
            obstacle,
            is_stale: true,
            has_lock,
            outage: String::new(),
            lease_ends_ms: None,
            waits_alone,
            lapse_ms_max: LAPSE_MS_MAX,
        }
    }

    pub(in crate::run) fn advertise_access(&mut self, digest: AccessDigest) {
        self.record
            .send_modify(|record| record.access = Some(digest));
        self.is_stale = true;
    }

    /// Whether `process` is a running broker of the group with this name.
    pub(in crate::run) fn is_member(&self, node: &NodeId, process: &str) -> bool {
        self.roster.borrow().brokers.iter().any(|(known, text)| {
            bool::from(known.as_bytes().ct_eq(process.as_bytes()))
                && Record::decode(text).is_some_and(|record| record.node == node.as_str())
        })
    }

    /// Publishes the epoch in which this broker is master, and returns the view if it may have changed.
    fn news(&mut self, epoch: Option<u64>) -> Option<GroupView> {
        let record = &self.record;
        let is_news = record
            .send_if_modified(|own| std::mem::replace(&mut own.epoch, epoch) != epoch)
            | std::mem::take(&mut self.is_stale)
            | self.roster.has_changed().unwrap_or(false)
            | self.obstacle.has_changed().unwrap_or(false);
        is_news.then(|| {
            let roster = self.roster.borrow_and_update();
            let mut view = GroupView::of(&roster, &self.process, &record.borrow(), self.has_lock);
            view.obstacle.clone_from(&self.obstacle.borrow_and_update());
            view.outage.clone_from(&self.outage);
            if self.waits_alone && view.is_complete {
                let is_alone = view.members.len() == 1
                    && roster.holder.iter().all(|holder| *holder == self.process);
                self.lapse_ms_max = if is_alone {
                    LAPSE_ALONE_MS_MAX
                } else {
                    LAPSE_MS_MAX
                };
            }
            view
        })
    }
}

impl Engine {
    pub(in crate::run) fn on_lease(&mut self, ends_ms: u64) {
        if let Some(seat) = &mut self.seat {
            seat.lease_ends_ms = Some(ends_ms);
            self.node.limit_lease(ends_ms);
            self.on_quorum(QuorumEvent::Tick);
        }
    }

    pub(in crate::run) fn on_outage(&mut self, reason: String) {
        if let Some(seat) = &mut self.seat {
            seat.outage = reason;
            seat.is_stale = true;
        }
    }

    /// Fails if the lease has lapsed for too long. `began_ms` is when this life began.
    pub(in crate::run) fn check_lease(&self, began_ms: u64) -> Result<(), LockLost> {
        let Some(seat) = self.seat.as_ref().filter(|seat| seat.has_lock) else {
            return Ok(());
        };
        let ends_ms = seat.lease_ends_ms.unwrap_or(began_ms + FIRST_RENEWAL_MS);
        if clock::monotonic_ms().saturating_sub(ends_ms) < seat.lapse_ms_max {
            return Ok(());
        }
        let reason =
            "the lease expired, because the store did not respond or this process was paused";
        Err(LockLost(reason.to_owned()))
    }

    /// Brings the board and the clients' list of addresses up to date.
    pub(in crate::run) fn tend_group(&mut self) {
        let epoch = match self.node.quorum().role() {
            Role::Master { epoch } => Some(epoch.0),
            _ => None,
        };
        let Some(view) = self.seat.as_mut().and_then(|seat| seat.news(epoch)) else {
            return;
        };
        let known = self.board.group().and_then(|known| known.master.as_ref());
        if let Some((master, _)) = &view.master
            && !view.has_lock
            && view.master.as_ref() != known
        {
            let addresses = &view.members[master].client_addresses;
            let text = format!("standby: the lock is held by {master} ({addresses})");
            tracing::info!("{text}");
            self.progress.status(&text);
        }
        if !view.stalled.is_empty() && self.board.group().is_none_or(|old| old.stalled.is_empty()) {
            tracing::warn!("{}", view.stalled);
        }
        // Clients need the standbys' addresses most when this broker has lost the store.
        if let Some(told) = self.addresses.as_ref().filter(|_| view.is_complete) {
            let addresses = Addresses::of(&view.members).keeping_amqp_nodes(&told.borrow());
            addresses.tell(told);
        }
        self.board.set_group(view);
    }
}
