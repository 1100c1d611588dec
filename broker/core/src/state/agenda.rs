//! What a master knows of the messages that wait for their time: how many there are, and when the
//! next is due. They themselves are in the store alone, however many wait.
//!
//! One read at a time is made of them, and none before everything that was taken out is committed.
//! So what is read is there, and nothing is delivered twice.

pub(crate) mod listing;
pub(crate) mod overdue;

use std::collections::VecDeque;
use std::sync::Arc;

use self::listing::Listing;
use self::overdue::Overdue;
use crate::api::audit::Actor;
use crate::api::ids::Receipt;
use crate::keyspace::schedule::{Place, Totals};
use crate::policy::permission::Rights;
use crate::state::connection::Connection;
use crate::state::entry::cost;
use crate::state::transaction::Copied;
use crate::util::slab::Key;

/// Repeating jobs wait out a smaller backward step of the clock.
const CLOCK_STEP_MS: u64 = 5_000;

/// Scanning past a job is much cheaper than delivering it, so the scan gets this many pages for each catch-up page.
const SCANS_PER_TURN: u32 = 64;

/// What is read of the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    /// Messages whose time has come.
    Due,
    /// Messages that had to wait for their destination.
    Overdue,
    /// The first message, for its time.
    Next,
    /// What the first errand is about.
    Errand,
    /// Jobs that were planned before the clock was set back.
    Rewind,
}

/// What a client asks about waiting messages.
#[derive(Debug)]
pub(crate) struct Errand {
    pub(crate) kind: ErrandKind,
    pub(crate) from: Place,
    /// The last time that it is about.
    pub(crate) to_ms: u64,
    /// It is about jobs with a lower number…
    pub(crate) jobs_end: u64,
    /// …and begins once this batch is committed, which has the last of them.
    pub(crate) after: u64,
    pub(crate) requester: Requester,
    /// The client's rights when it asked; `None` if it may see and remove every job.
    pub(crate) rights: Option<Arc<Rights>>,
    /// The jobs that it has listed or removed so far.
    pub(crate) count: u64,
    /// Used only by [`ErrandKind::Browse`].
    pub(crate) listing: Listing,
}

/// The party that is answered when an errand ends.
#[derive(Debug)]
pub(crate) enum Requester {
    Client(Actor, Option<Receipt>),
    /// The token of an administrative request.
    Admin(u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ErrandKind {
    /// Copies go to this address.
    Browse(String),
    /// One job goes, by its number.
    Remove(u64),
    /// The job of a `Remove` is at `from`, and is read for its account and the client's right to its destination.
    RemoveChecked,
    RemoveAll,
}

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Agenda {
    /// As they are to be stored; always right.
    pub(crate) totals: Totals,
    /// They go into the batch being built.
    pub(crate) dirty: bool,
    /// Nothing is due before; unknown until the store was asked.
    next_ms: Option<u64>,
    /// Batches that put messages in and that a read may not show, with the first time in each.
    recent: VecDeque<(u64, u64)>,
    /// The last batch that took messages out.
    taken_by: u64,
    reading: Option<Reading>,
    /// Whose turn it was.
    last: Reading,
    /// The same among the reads for deliveries.
    last_delivery: Reading,
    /// Pages that the scan has read since the last catch-up read.
    scans: u32,
    pub(crate) overdue: Overdue,
    /// The position of [`Reading::Rewind`].
    pub(crate) rewind: Option<Place>,
    pub(crate) errands: VecDeque<Errand>,
    /// No batch keeps them: they are delivered when the one that took them out is committed.
    pub(crate) leaving: VecDeque<(u64, Leaving)>,
}

/// A message that has come due.
#[derive(Debug)]
pub(crate) struct Leaving {
    /// The connection that scheduled it, whose no-local subscribers do not get it.
    pub(crate) from: Option<Key<Connection>>,
    pub(crate) copy: Copied,
}

impl Agenda {
    pub(crate) fn new(totals: Totals) -> Self {
        Self {
            next_ms: (totals.messages == 0).then_some(u64::MAX),
            totals,
            dirty: false,
            recent: VecDeque::new(),
            taken_by: 0,
            reading: None,
            last: Reading::Due,
            last_delivery: Reading::Due,
            scans: 0,
            overdue: Overdue::default(),
            rewind: None,
            errands: VecDeque::new(),
            leaving: VecDeque::new(),
        }
    }

    /// The size of all scheduled messages, as counted against the store's limit.
    pub(crate) fn stored_bytes(&self) -> u64 {
        let overhead = self.totals.messages.saturating_mul(cost(0) as u64);
        self.totals.bytes.saturating_add(overhead)
    }

    /// Also true while the next due time is unknown.
    pub(crate) fn has_due(&self, time_ms: u64) -> bool {
        self.next_ms.is_none_or(|next_ms| next_ms <= time_ms)
    }

    /// A batch puts a message in.
    pub(crate) fn put(&mut self, due_ms: u64, bytes: u64, batch: u64) {
        self.dirty = true;
        self.totals.messages += 1;
        self.totals.bytes += bytes;
        self.next_ms = self.next_ms.map(|next_ms| next_ms.min(due_ms));
        match self.recent.back_mut() {
            Some((last, first_ms)) if *last == batch => *first_ms = due_ms.min(*first_ms),
            _ => self.recent.push_back((batch, due_ms)),
        }
    }

    /// A batch takes a message out.
    pub(crate) fn take(&mut self, bytes: u64, batch: u64) {
        self.dirty = true;
        self.totals.messages = self.totals.messages.saturating_sub(1);
        self.totals.bytes = self.totals.bytes.saturating_sub(bytes);
        self.taken_by = batch;
    }

    /// A message leaves that the batch which takes it out does not keep.
    pub(crate) fn leave(&mut self, message: Leaving, batch: u64) {
        self.leaving.push_back((batch, message));
    }

    /// The next message that may be delivered now.
    pub(crate) fn pop_left(&mut self, committed: u64) -> Option<Leaving> {
        let left = self.leaving.pop_front_if(|(batch, _)| *batch <= committed);
        left.map(|(_, message)| message)
    }

    /// What should be read now, if anything: it is under way then.
    pub(crate) fn read(&mut self, now_ms: u64, committed: u64) -> Option<Reading> {
        if self.reading.is_some() {
            return None;
        }
        while let Some((_, due_ms)) = self.recent.pop_front_if(|(batch, _)| *batch <= committed) {
            self.overdue.committed(due_ms);
        }
        if self.taken_by > committed {
            return None;
        }
        self.overtake_paused_listing(now_ms);
        let errand = self.errands.front();
        let errand = errand
            .filter(|errand| errand.after <= committed && !errand.listing.is_paused(now_ms))
            .map(|_| Reading::Errand);
        let delivery = match self.next_ms {
            None => Some(Reading::Next),
            Some(next_ms) => (next_ms <= now_ms).then_some(Reading::Due),
        };
        // The clock of a broker that serves a backup stands at 0.
        if now_ms > 0 && self.recent.is_empty() && now_ms + CLOCK_STEP_MS < self.totals.repeated_ms
        {
            self.rewind.get_or_insert(Place {
                due_ms: now_ms,
                job: 0,
            });
        }
        let delivery = self.rewind.map(|_| Reading::Rewind).or(delivery);
        let overdue = self.overdue.next_page().map(|_| Reading::Overdue);
        let delivery = match self.last_delivery {
            Reading::Overdue => delivery.or(overdue),
            Reading::Due if delivery == Some(Reading::Due) && self.scans < SCANS_PER_TURN => {
                delivery
            }
            Reading::Due | Reading::Next | Reading::Errand | Reading::Rewind => {
                overdue.or(delivery)
            }
        };
        // Neither keeps the other waiting.
        let is_checking = |errand: &Errand| errand.kind == ErrandKind::RemoveChecked;
        self.reading = match self.last {
            // A delivery in between could move a repeating job.
            _ if self.errands.front().is_some_and(is_checking) => errand,
            Reading::Errand => delivery.or(errand),
            Reading::Due | Reading::Overdue | Reading::Next | Reading::Rewind => {
                errand.or(delivery)
            }
        };
        if self.reading == Some(Reading::Overdue) {
            self.scans = 0;
        } else if self.reading == Some(Reading::Due) {
            self.scans = self.scans.saturating_add(1);
        }
        self.last = self.reading.unwrap_or(self.last);
        if self.last != Reading::Errand {
            self.last_delivery = self.last;
        }
        self.reading
    }

    /// The consumer of a listing may cancel a job, and consume nothing more until that is confirmed.
    fn overtake_paused_listing(&mut self, now_ms: u64) {
        if let (Some(first), Some(second)) = (self.errands.front(), self.errands.get(1))
            && first.listing.is_paused(now_ms)
            && matches!(second.kind, ErrandKind::Remove(_))
        {
            self.errands.swap(0, 1);
        }
    }

    /// Tells the listings in progress that a job has a new due time.
    pub(crate) fn job_moved(&mut self, from: Place, to: Place) {
        for errand in &mut self.errands {
            errand.listing.job_moved(errand.from, from, to);
        }
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.reading.is_some()
    }

    /// The read was answered.
    pub(crate) fn read_ends(&mut self) {
        self.reading = None;
    }

    /// Everything that was due when it was read is taken out.
    pub(crate) fn passed(&mut self) {
        self.next_ms = (self.totals.messages == 0).then_some(u64::MAX);
    }

    /// The first message in the store is due at this time.
    pub(crate) fn found(&mut self, first_ms: Option<u64>) {
        let recent = self.recent.iter().map(|(_, due_ms)| *due_ms);
        self.next_ms = Some(recent.chain(first_ms).min().unwrap_or(u64::MAX));
    }
}
