//! A model of the Java client's consumer: its buffers, its duplicate check and its acknowledgements.
//!
//! A range names the first and last message in the order in which the application received them.
//! Copies that await a local redelivery survive a reconnection, and so does the duplicate check.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;

use replicamq_protocols::openwire::{Message, MessageAck, MessageId, ProducerId, Throwable};

use super::JmsFigures;
use crate::checkers::ledger::number_in;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AckType {
    Delivered = 0,
    Poison = 1,
    Standard = 2,
    Redelivered = 3,
    Individual = 4,
    Expired = 6,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Auto,
    /// `DUPS_OK_ACKNOWLEDGE` on a topic. On a queue that mode equals `Auto`.
    Lazy,
    Client,
    Individual,
    Transacted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Release {
    /// 5.17, which does not announce the first local redelivery of a message.
    Javax,
    Jakarta,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    pub(super) release: Release,
    pub(super) mode: Mode,
    pub(super) prefetch: i32,
    /// `jms.messagePrioritySupported`.
    pub(super) sorts_by_priority: bool,
    /// `jms.nonBlockingRedelivery`.
    pub(super) is_non_blocking: bool,
}

impl Options {
    /// The client acknowledges each message of a transaction at once if it may reorder them.
    fn acknowledges_on_receipt(self) -> bool {
        self.mode == Mode::Transacted && (self.sorts_by_priority || self.is_non_blocking)
    }
}

/// The part of a message id that the client compares.
type Key = (Option<ProducerId>, i64);

/// The client's copy of one delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Dispatch {
    pub(super) number: usize,
    id: MessageId,
    priority: i8,
    is_redelivered: bool,
    expires_ms: Option<u64>,
    /// The number of interruptions before it arrived.
    connection: u64,
}

impl Dispatch {
    fn key(&self) -> Key {
        (self.id.producer_id.clone(), self.id.producer_sequence_id)
    }

    pub(super) fn is_expired(&self, unix_ms: u64) -> bool {
        self.expires_ms.is_some_and(|at_ms| at_ms < unix_ms)
    }
}

#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) options: Options,
    /// Acknowledgements to send. The caller adds the consumer, destination and transaction.
    pub(super) outbox: Vec<MessageAck>,
    pub(super) figures: JmsFigures,
    prefetched: VecDeque<Dispatch>,
    /// Received by the application and not yet acknowledged, in its order.
    delivered: Vec<Dispatch>,
    /// Received by the application and not yet reported to the broker.
    unreported: Vec<Dispatch>,
    /// Batches that were rolled back, each with the end of its redelivery delay.
    delayed: VecDeque<(u64, Vec<Dispatch>)>,
    seen: BTreeSet<Key>,
    /// The messages that a transaction accepts again, and whether each has arrived.
    expected: BTreeMap<Key, bool>,
    interruptions: u64,
}

impl Consumer {
    pub(super) fn new(options: Options) -> Self {
        Self {
            options,
            outbox: Vec::new(),
            figures: JmsFigures::default(),
            prefetched: VecDeque::new(),
            delivered: Vec::new(),
            unreported: Vec::new(),
            delayed: VecDeque::new(),
            seen: BTreeSet::new(),
            expected: BTreeMap::new(),
            interruptions: 0,
        }
    }

    /// Returns the delivery if it passes the duplicate check.
    pub(super) fn admit(&mut self, message: Message) -> Option<Dispatch> {
        let id = message.message_id.expect("a delivery has an id");
        let dispatch = Dispatch {
            number: number_in(&message.content.unwrap_or_default()),
            id,
            priority: message.priority,
            is_redelivered: message.redelivery_counter > 0,
            expires_ms: u64::try_from(message.expiration).ok().filter(|ms| *ms > 0),
            connection: self.interruptions,
        };
        if self.seen.insert(dispatch.key()) {
            return Some(dispatch);
        }
        if let Some(has_arrived) = self.expected.get_mut(&dispatch.key()) {
            *has_arrived = true;
            if self.options.acknowledges_on_receipt() {
                self.send_one(AckType::Individual, &dispatch);
            } else {
                self.send_one(AckType::Delivered, &dispatch);
            }
        } else {
            self.figures.suppressed += 1;
            self.poison(&[dispatch], "Suppressing duplicate delivery on connection");
        }
        None
    }

    pub(super) fn enqueue(&mut self, dispatch: Dispatch) {
        self.prefetched.push_back(dispatch);
    }

    /// Until `end_expiry`, the message counts as delivered, so it ends any range.
    pub(super) fn begin_expiry(&mut self, dispatch: &Dispatch) {
        self.note_delivery(dispatch);
        self.send(AckType::Expired, std::slice::from_ref(dispatch));
    }

    pub(super) fn end_expiry(&mut self, dispatch: &Dispatch) {
        self.delivered.retain(|other| other != dispatch);
    }

    pub(super) fn receive(&mut self, now_us: u64, unix_ms: u64) -> Option<Dispatch> {
        while let Some((_, batch)) = self.delayed.pop_front_if(|(at_us, _)| *at_us <= now_us) {
            let count = batch.len();
            self.prefetched.extend(batch);
            if !self.options.is_non_blocking {
                self.prefetched.rotate_right(count);
            }
        }
        if !self.options.is_non_blocking && !self.delayed.is_empty() {
            return None;
        }
        if self.options.sorts_by_priority {
            let prefetched = self.prefetched.make_contiguous();
            prefetched.sort_by_key(|dispatch| Reverse(dispatch.priority));
        }
        while let Some(expired) = self.prefetched.pop_front_if(|one| one.is_expired(unix_ms)) {
            self.begin_expiry(&expired);
            self.end_expiry(&expired);
        }
        let dispatch = self.prefetched.pop_front()?;
        self.note_delivery(&dispatch);
        if matches!(self.options.mode, Mode::Client | Mode::Individual) {
            self.report_later(AckType::Delivered, &dispatch);
        }
        Some(dispatch)
    }

    fn note_delivery(&mut self, dispatch: &Dispatch) {
        if self.options.mode != Mode::Lazy {
            self.delivered.push(dispatch.clone());
        }
        if self.options.acknowledges_on_receipt() {
            self.send_one(AckType::Individual, dispatch);
        } else if self.options.mode == Mode::Transacted {
            self.report_later(AckType::Delivered, dispatch);
        }
    }

    fn report_later(&mut self, kind: AckType, dispatch: &Dispatch) {
        self.unreported.push(dispatch.clone());
        if 2 * count(&self.unreported) >= self.options.prefetch {
            let range = take(&mut self.unreported);
            self.send(kind, &range);
        }
    }

    /// The application has finished `batch`. A transaction keeps it until `committed` or `roll_back`.
    pub(super) fn acknowledge(&mut self, batch: &[Dispatch]) {
        match self.options.mode {
            Mode::Lazy => {
                for dispatch in batch {
                    self.report_later(AckType::Standard, dispatch);
                }
            }
            Mode::Individual => {
                for dispatch in batch.iter().rev() {
                    self.send_one(AckType::Individual, dispatch);
                }
                self.delivered.clear();
            }
            Mode::Transacted if self.options.acknowledges_on_receipt() => {}
            Mode::Auto | Mode::Client | Mode::Transacted => {
                let range = take(&mut self.delivered);
                self.unreported.clear();
                self.send(AckType::Standard, &range);
                if self.options.mode == Mode::Transacted {
                    self.delivered = range;
                }
            }
        }
    }

    /// Whether every message of an interrupted transaction has arrived again.
    pub(super) fn is_recovered(&self) -> bool {
        self.expected.values().all(|has_arrived| *has_arrived)
    }

    pub(super) fn committed(&mut self) {
        self.delivered.clear();
        self.expected.clear();
    }

    /// Redelivers the client's own copies at `due_us`.
    pub(super) fn roll_back(&mut self, due_us: u64) {
        let mut batch = self.take_back();
        let Some(last) = batch.last() else {
            return;
        };
        if last.is_redelivered || self.options.release == Release::Jakarta {
            self.send(AckType::Redelivered, &batch);
        }
        for dispatch in &mut batch {
            dispatch.is_redelivered = true;
        }
        if self.options.mode == Mode::Transacted {
            self.expected = batch.iter().map(|one| (one.key(), true)).collect();
        }
        self.delayed.push_back((due_us, batch));
    }

    /// Rolls back a batch that has failed too often, and returns it.
    pub(super) fn reject(&mut self) -> Vec<Dispatch> {
        let batch = self.take_back();
        self.poison(&batch, "Delivery[7] exceeds redelivery policy limit");
        batch
    }

    fn take_back(&mut self) -> Vec<Dispatch> {
        let (mut batch, expected) = (take(&mut self.delivered), take(&mut self.expected));
        self.forget(&batch);
        self.unreported.retain(|one| !batch.contains(one));
        batch.retain(|one| expected.get(&one.key()) != Some(&false));
        batch
    }

    pub(super) fn interrupt(&mut self) {
        self.interruptions += 1;
        let prefetched = take(&mut self.prefetched);
        self.forget(&prefetched);
        if self.options.mode == Mode::Transacted {
            let keys = self.delivered.iter().map(|one| (one.key(), false));
            self.expected.extend(keys);
        } else if !self.delivered.is_empty() {
            let delivered = take(&mut self.delivered);
            self.unreported.clear();
            if self.options.mode == Mode::Client {
                self.forget(&delivered);
            }
        }
    }

    /// Drops all copies. The duplicate check belongs to the connection, and stays.
    pub(super) fn close(&mut self) {
        let (unreported, prefetched) = (take(&mut self.unreported), take(&mut self.prefetched));
        if self.options.mode == Mode::Lazy {
            self.send(AckType::Standard, &unreported);
        }
        self.forget(&prefetched);
        self.take_back();
        self.delayed.clear();
    }

    fn forget<'a>(&mut self, dispatches: impl IntoIterator<Item = &'a Dispatch>) {
        for dispatch in dispatches {
            self.seen.remove(&dispatch.key());
        }
    }

    fn poison(&mut self, range: &[Dispatch], cause: &str) {
        if let Some(ack) = self.send(AckType::Poison, range) {
            ack.poison_cause = Some(Box::new(Throwable::new("java.lang.Throwable", cause)));
        }
    }

    fn send_one(&mut self, kind: AckType, dispatch: &Dispatch) {
        if let Some(ack) = self.send(kind, std::slice::from_ref(dispatch)) {
            ack.first_message_id = None;
        }
    }

    fn send(&mut self, kind: AckType, range: &[Dispatch]) -> Option<&mut MessageAck> {
        if kind == AckType::Standard {
            let is_stale = range.iter().any(|one| one.connection < self.interruptions);
            let is_ordered = range.is_sorted_by_key(|one| one.id.broker_sequence_id);
            self.figures.stale_ranges += u64::from(is_stale);
            self.figures.reordered_ranges += u64::from(!is_ordered);
        }
        self.outbox.push(MessageAck {
            ack_type: kind as i8,
            first_message_id: Some(range.first()?.id.clone()),
            last_message_id: Some(range.last()?.id.clone()),
            message_count: count(range),
            ..MessageAck::default()
        });
        self.outbox.last_mut()
    }
}

fn count(range: &[Dispatch]) -> i32 {
    i32::try_from(range.len()).expect("a range is short")
}
