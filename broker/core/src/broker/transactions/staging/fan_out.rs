//! Fan-outs that are too large for one batch.
//!
//! The batch that publishes such a message stores only a template and a list of the recipients, as a committed
//! staged transaction. This master or the next then makes the copies, a page at a time. Each page is deleted
//! in the batch that holds its copies, so every recipient gets exactly one.

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::{PAGE_BYTES_MAX, PAGE_SENDS_MAX, Release, Staging};
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::inbound::route::Route;
use crate::keyspace::parse_wide_pair;
use crate::keyspace::staged::{self, Page};
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::state::connection::flow::Place;
use crate::state::discard::DiscardReason;
use crate::state::outbox::Safe;
use crate::state::transaction::{Copied, Prepared, Staged, Target};
use crate::util::work;

/// The bytes that a copy adds to a batch beyond its message and its destination's name: its key, its
/// reference to a shared body, and the rest of the destination's record.
const COPY_BYTES: usize = 128;

/// More copies than this are staged whatever their size, because one step would take too long to make them.
const UNSTAGED_COPIES_MAX: usize = 20_000;

/// The work of releasing a copy, including its queue's record and its dispatch.
const COPY_WORK: u64 = 3 * work::MESSAGE;

/// Beyond this many releases, a fan-out blocks all sends instead of keeping its recipients in memory.
const TRACKED_RELEASES_MAX: usize = 8;

/// The fields of a message from which the differences between its copies are computed.
pub(in crate::broker) fn outline(message: &Message) -> Message {
    Message {
        destination: message.destination.clone(),
        timestamp_ms: message.timestamp_ms,
        expires_ms: message.expires_ms,
        persistent: message.persistent,
        broker_path: message.broker_path.clone(),
        ..Message::default()
    }
}

/// Appends the stored form of a copy to the encoding of a [`Page`].
pub(in crate::broker) fn append_copy(difference: &Message, page: &mut Vec<u8>) {
    prost::encoding::message::encode(Page::COPIES_TAG, difference, page);
}

impl Staging {
    /// The release that a send must wait for. Unlike flow control, this covers QoS 0 copies, to keep their order.
    pub(in crate::broker) fn blocking_any(&self, route: &Route) -> Option<(Target, Place)> {
        if self.releases.is_empty() {
            return None;
        }
        route
            .recipients()
            .find_map(|target| Some((target, self.blocking(target)?)))
    }

    /// The listing or listed fan-out that is under way. There is one at a time.
    pub(in crate::broker) fn listed_fan_out(&self) -> Option<Place> {
        let mut staged = self.releases.iter().map(|release| &release.staged);
        let number = staged.find(|it| !it.listed.is_empty()).map(|it| it.number);
        self.listing.or(number).map(Place::Release)
    }

    fn is_fanning_out(&self, target: Target) -> bool {
        let mut staged = self.releases.iter().rev().map(|release| &release.staged);
        staged.any(|it| it.is_fan_out && it.may_reach(target))
    }
}

impl Broker {
    /// Whether the copies of a message are staged. A will cannot wait for an earlier fan-out from its topic, so
    /// it is staged behind that one.
    pub(in crate::broker) fn stages_fan_out(&self, route: &Route, message: &Message) -> bool {
        if route.listed.is_some() {
            return true;
        }
        // The first batch holds the message three times: in its topic, retained, and as the template.
        if route.copies() <= 3 {
            return false;
        }
        let each = message.encoded_len();
        let bytes: usize = route.recipients().map(|it| self.copy_bytes(it, each)).sum();
        bytes > self.limits.fan_out_bytes
            || route.copies() > UNSTAGED_COPIES_MAX
            || self.staging.is_fanning_out(route.target)
    }

    fn copy_bytes(&self, target: Target, message_bytes: usize) -> usize {
        message_bytes + self.address(target).name.len() + COPY_BYTES
    }

    /// Reduces a copy that was made from an [`outline`] to its stored form.
    pub(in crate::broker) fn difference(&self, mut copy: Copied, template: &Message) -> Copied {
        let message = &mut copy.message;
        (message.headers, message.broker_path) = (Vec::new(), Vec::new());
        if let Some(fields) = &mut message.mqtt {
            self.address(copy.target).name.clone_into(&mut fields.queue);
            if message.destination == template.destination {
                message.destination = String::new();
            }
        }
        Copied::new(copy.target, copy.message)
    }

    /// The inverse of [`Self::difference`].
    pub(in crate::broker) fn complete_copy(
        &self,
        target: Target,
        difference: Message,
        template: &Message,
    ) -> Copied {
        work::charge(2 * work::VISIT);
        let mut message = Message {
            timestamp_ms: difference.timestamp_ms,
            expires_ms: difference.expires_ms,
            persistent: difference.persistent,
            ..template.clone()
        };
        if difference.mqtt.is_some() {
            message.mqtt = difference.mqtt;
            if !difference.destination.is_empty() {
                message.destination = difference.destination;
            }
        } else {
            self.readdress(&mut message, target);
        }
        Copied::new(target, message)
    }

    /// Refuses a message whose first batch would not fit into the log, or whose copies are too large in all.
    pub(in crate::broker) fn check_fan_out(&self, prepared: &Prepared) -> Result<(), Refusal> {
        let Some(template) = &prepared.template else {
            return Ok(());
        };
        let listed: usize = prepared.copies.iter().map(|copy| copy.encoded_bytes).sum();
        let more = prepared.listed.as_deref();
        let more_bytes = more.map_or(0, |it| it.parts.iter().map(Vec::len).sum());
        self.check_together(listed + more_bytes + 3 * prepared.encoded_bytes)?;
        let copies = prepared.copies.len() + more.map_or(0, |it| it.queues.len());
        self.check_fan_out_bytes(template, copies)
    }

    /// Flow control does not stop a fan-out once it has begun, so the limits of a transaction apply to it.
    pub(in crate::broker) fn check_fan_out_bytes(
        &self,
        message: &Message,
        copies: usize,
    ) -> Result<(), Refusal> {
        let limits = &self.limits;
        let free = match limits.store_bytes_max {
            0 => u64::MAX,
            most => most.saturating_sub(self.store_usage()),
        };
        let limit = (free.saturating_add(limits.overdraft_bytes_max))
            .min(limits.transaction_sent_bytes_max)
            .max(TRANSACTION_BYTES_MAX as u64);
        if message.encoded_len().saturating_mul(copies) as u64 <= limit {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the total size of a message across its destinations",
            limit,
            cure: "use smaller properties or fewer destinations, or raise transaction_bytes_max and store_bytes_max",
        })
    }

    /// If the send has a template, moves its copies into the batch being built, as a committed fan-out.
    pub(in crate::broker) fn stage_fan_out(&mut self, prepared: &mut Prepared) -> Safe {
        let Some(mut template) = prepared.template.take() else {
            return Safe::Now;
        };
        // The broker may have replaced an id that was in use.
        template.id.clone_from(&prepared.message.id);
        let mut staged = Staged {
            number: self.staging.reserve_number(),
            from: prepared.from,
            is_restored: self.staging.releases.len() >= TRACKED_RELEASES_MAX,
            is_fan_out: true,
            ..Staged::default()
        };
        if !staged.is_restored {
            staged.targets = prepared
                .targets()
                .map(|(it, _)| (it, template.persistent))
                .collect();
            for target in staged.targets.keys() {
                self.hold_on(*target);
            }
        }
        // Each page repeats the template, so a large one gets fewer and longer pages.
        let pages_max = (PAGE_BYTES_MAX / template.encoded_len()).max(1);
        let page_copies = prepared
            .copies
            .len()
            .div_ceil(pages_max)
            .max(PAGE_SENDS_MAX);
        let copies = std::mem::take(&mut prepared.copies).into_iter();
        let mut copies = copies.map(|copy| Message {
            id: String::new(),
            ..copy.message
        });
        let mut page = Page {
            template: *template,
            copies: Vec::new(),
        };
        while copies.len() > 0 {
            page.copies = copies.by_ref().take(page_copies).collect();
            let key = staged::send_key(staged.number, staged.sends);
            staged.sends += 1;
            self.put_page(&mut staged, &key, &page);
        }
        if let Some(listed) = prepared.listed.take() {
            page.copies.clear();
            let head = page.encode_to_vec();
            let parts_each = listed.parts.len().div_ceil(pages_max).max(1);
            for parts in listed.parts.chunks(parts_each) {
                let parts = std::iter::once(&head).chain(parts).map(Vec::as_slice);
                let value = parts.collect::<Vec<_>>().concat();
                let key = staged::send_key(staged.number, staged.sends);
                staged.sends += 1;
                self.outbox.encoder.put(&key, &value);
                self.count_page(&mut staged, (&key, &page.template), value.len());
            }
            staged.listed = listed.queues;
        }
        self.begin_release(staged);
        self.outbox.urge();
        if page.template.persistent {
            self.outbox.this_batch()
        } else {
            Safe::Now
        }
    }

    fn put_page(&mut self, staged: &mut Staged, key: &[u8], page: &Page) {
        let bytes = page.encoded_len();
        self.outbox.encoder.put_encoded(key, page, bytes);
        self.count_page(staged, (key, &page.template), bytes);
    }

    fn count_page(
        &mut self,
        staged: &mut Staged,
        (key, template): (&[u8], &Message),
        bytes: usize,
    ) {
        self.outbox.encoder.refer(key, template);
        staged.bytes += bytes as u64;
        self.staging.bytes += bytes as u64;
    }

    /// Publishes the copies of a page. If the batch fills up first, stores the rest again and returns false.
    ///
    /// Panics on a corrupt record, because skipping it would lose messages silently.
    pub(super) fn release_page(
        &mut self,
        release: &mut Release,
        key: &[u8],
        value: Bytes,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let parsed = (parse_wide_pair(staged::SEND_KIND, key), Page::decode(value));
        let (
            Ok((_, index)),
            Ok(Page {
                mut template,
                copies,
            }),
        ) = parsed
        else {
            panic!("the staged copies under key {key:02x?} are corrupt");
        };
        self.outbox.encoder.bodies.pin(&mut template);
        let mut copies = copies.into_iter();
        while !self.is_batch_full()
            && let Some(difference) = copies.next()
        {
            work::charge(COPY_WORK);
            if release.is_resumed && !difference.persistent {
                // The earlier master may have delivered it.
                self.count_discard(DiscardReason::Failover, &template);
                continue;
            }
            let Ok(target) = self.restore_target(&difference) else {
                panic!("a staged copy under key {key:02x?} has no valid destination");
            };
            let copy = self.complete_copy(target, difference, &template);
            self.publish_to(release.staged.from, copy, effects);
        }
        let rest = Page {
            template,
            copies: copies.collect(),
        };
        if rest.copies.is_empty() {
            self.outbox.encoder.delete(key);
            release.next = index + 1;
        } else {
            self.put_page(&mut release.staged, key, &rest);
        }
        rest.copies.is_empty()
    }
}
