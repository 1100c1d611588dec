//! AMQP sessions and their windows (OASIS AMQP 1.0, section 2.5).

use std::collections::BTreeMap;

use bytes::BytesMut;
use replicamq_core::{SubscriptionId, TransactionId};

use super::settle::Unsettled;
use super::{Answer, Failure, LinkId, Session};
use crate::amqp::descriptor;
use crate::amqp::error::{Error, condition};
use crate::amqp::frame;
use crate::amqp::performative::{Begin, Flow};

/// The transfer frames that a client may send on a session before it hears from the broker.
const INCOMING_WINDOW: u32 = 2_048;

/// The broker sets itself no limit. Java clients read the field as a signed number.
const OUTGOING_WINDOW: u32 = i32::MAX.unsigned_abs();

/// The highest link handle of a session.
pub(super) const HANDLE_MAX: u32 = 65_535;

/// While sends are blocked, a session with this many unconfirmed bytes gets no new window.
const BLOCKED_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct Channel {
    number: u16,
    /// Links with lower ids belonged to an earlier session on this channel.
    pub(super) first_link: LinkId,
    pub(super) handle_max: u32,
    /// A link that is neither a producer nor a consumer was detached by the broker.
    pub(super) handles: BTreeMap<u32, LinkId>,
    next_incoming_id: u32,
    /// The `next-outgoing-id` of the client's last `begin` or `flow`.
    announced_id: u32,
    incoming_window: u32,
    /// The size of the sends that the core has not answered.
    pub(super) unconfirmed_bytes: u64,
    next_outgoing_id: u32,
    /// The transfer frames that the client still accepts.
    pub(super) remote_window: u32,
    /// Does not wrap; frames carry the low 32 bits.
    pub(super) next_delivery: u64,
    pub(super) unsettled: BTreeMap<u64, Unsettled>,
    /// Unsettled deliveries whose outcome is decided with a transaction.
    pub(super) retired: BTreeMap<u64, (Unsettled, TransactionId)>,
    /// The lowest and highest delivery that had no outcome when its link ended.
    abandoned: Option<(u64, u64)>,
    /// The link with a delivery of which only a part is sent. Other links wait for it.
    pub(super) busy: Option<LinkId>,
    /// The broker has sent `end`, and discards frames until the client's.
    pub(super) is_ending: bool,
}

/// The link's part of a `flow` frame.
#[derive(Debug, Clone, Copy)]
pub(super) struct LinkFlow {
    pub(super) handle: u32,
    pub(super) delivery_count: u32,
    pub(super) credit: u32,
    pub(super) drain: bool,
}

impl Channel {
    pub(super) fn link(&self, handle: u32) -> Result<LinkId, Failure> {
        self.handles.get(&handle).copied().ok_or_else(|| {
            let text = format!("no link is attached with handle {handle}");
            Failure::Channel(Error::new(condition::UNATTACHED_HANDLE, text))
        })
    }

    pub(super) fn count_incoming(&mut self) -> Result<(), Failure> {
        self.incoming_window = self.incoming_window.checked_sub(1).ok_or_else(|| {
            let text = "a transfer exceeds the session's incoming window";
            Failure::Channel(Error::new(condition::WINDOW_VIOLATION, text))
        })?;
        self.next_incoming_id = self.next_incoming_id.wrapping_add(1);
        Ok(())
    }

    /// The id may be lower than the number of frames received: Azure's Python client counts deliveries instead.
    fn announce(&mut self, id: u32) -> Result<(), Failure> {
        if id != self.next_incoming_id && id.wrapping_sub(self.announced_id).cast_signed() < 0 {
            let text = format!(
                "next-outgoing-id went back from {} to {id}",
                self.announced_id
            );
            return Err(Failure::Channel(Error::new(
                condition::WINDOW_VIOLATION,
                text,
            )));
        }
        self.announced_id = id;
        Ok(())
    }

    /// Removes the deliveries of a link that ends.
    pub(super) fn abandon(&mut self, link: LinkId) {
        for (id, _) in self.unsettled.extract_if(.., |_, it| it.link == link) {
            let (lowest, highest) = self.abandoned.unwrap_or((id, id));
            self.abandoned = Some((lowest.min(id), highest.max(id)));
        }
        self.retired.retain(|_, (it, _)| it.link != link);
    }

    /// Whether a range may include an abandoned delivery. To bound memory, a settled delivery between two
    /// abandoned ones counts too.
    pub(super) fn has_abandoned(&self, first: u64, last: u64) -> bool {
        self.abandoned.is_some_and(|(lowest, highest)| {
            (first.max(lowest)..=last.min(highest))
                .any(|id| !self.unsettled.contains_key(&id) && !self.retired.contains_key(&id))
        })
    }

    pub(super) fn count_outgoing(&mut self, frames: u32) {
        self.remote_window -= frames;
        self.next_outgoing_id = self.next_outgoing_id.wrapping_add(frames);
    }

    /// Removes a delivery from `retired` if it belongs to this transaction.
    pub(super) fn take_retired(
        &mut self,
        id: u64,
        transaction: TransactionId,
    ) -> Option<Unsettled> {
        self.retired.get(&id).filter(|(_, of)| *of == transaction)?;
        self.retired.remove(&id).map(|(delivery, _)| delivery)
    }

    fn is_throttled(&self, is_blocked: bool) -> bool {
        is_blocked && self.unconfirmed_bytes >= BLOCKED_BYTES_MAX
    }

    /// Opens the incoming window again once half of it is used. `is_blocked`: a send waits for space.
    pub(super) fn renew_window(&mut self, is_blocked: bool, write: &mut BytesMut) {
        if self.incoming_window <= INCOMING_WINDOW / 2 && !self.is_throttled(is_blocked) {
            self.put_flow(None, is_blocked, write);
        }
    }

    pub(super) fn put_flow(
        &mut self,
        link: Option<LinkFlow>,
        is_blocked: bool,
        write: &mut BytesMut,
    ) {
        if !self.is_throttled(is_blocked) {
            self.incoming_window = INCOMING_WINDOW;
        }
        frame::put(write, self.number, descriptor::FLOW, |fields| {
            fields
                .uint(self.next_incoming_id)
                .uint(self.incoming_window);
            fields.uint(self.next_outgoing_id).uint(OUTGOING_WINDOW);
            if let Some(link) = link {
                fields
                    .uint(link.handle)
                    .uint(link.delivery_count)
                    .uint(link.credit);
                fields.null().bool(link.drain);
            }
        });
    }
}

/// The part of a window or credit that is left after the transfers that the client had not seen.
pub(super) fn remaining(granted: u32, seen: u32, sent: u32) -> u32 {
    let in_flight = sent.wrapping_sub(seen).cast_signed();
    granted.saturating_sub(in_flight.max(0).cast_unsigned())
}

impl Session {
    pub(super) fn channel(&mut self, number: u16) -> Result<&mut Channel, Failure> {
        let channel = self.channels.get_mut(&number).map(Box::as_mut);
        channel.ok_or_else(|| {
            let text = format!("channel {number} has no session: send begin first");
            Failure::connection(condition::ILLEGAL_STATE, text)
        })
    }

    pub(super) fn begin(
        &mut self,
        number: u16,
        begin: &Begin,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        if number > self.client.channel_max {
            let text = format!("channel {number} exceeds channel-max");
            return Err(Failure::connection(condition::FRAMING_ERROR, text));
        }
        if self.channels.contains_key(&number) || begin.remote_channel.is_some() {
            let text =
                format!("begin on channel {number} names a session that is in use or unknown");
            return Err(Failure::connection(condition::ILLEGAL_STATE, text));
        }
        let channel = Channel {
            number,
            first_link: SubscriptionId(self.last_id + 1),
            handle_max: begin.handle_max.min(HANDLE_MAX),
            handles: BTreeMap::new(),
            next_incoming_id: begin.next_outgoing_id,
            announced_id: begin.next_outgoing_id,
            incoming_window: INCOMING_WINDOW,
            unconfirmed_bytes: 0,
            next_outgoing_id: 0,
            remote_window: begin.incoming_window,
            next_delivery: 0,
            unsettled: BTreeMap::new(),
            retired: BTreeMap::new(),
            abandoned: None,
            busy: None,
            is_ending: false,
        };
        self.channels.insert(number, Box::new(channel));
        frame::put(write, number, descriptor::BEGIN, |fields| {
            fields.ushort(number).uint(0).uint(INCOMING_WINDOW);
            fields.uint(OUTGOING_WINDOW).uint(HANDLE_MAX);
        });
        Ok(())
    }

    pub(super) fn flow(
        &mut self,
        number: u16,
        flow: &Flow,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        let is_blocked = self.intake.is_waiting();
        let channel = self.channel(number)?;
        if let Some(id) = flow.next_outgoing_id {
            channel.announce(id)?;
        }
        channel.remote_window = remaining(
            flow.incoming_window,
            flow.next_incoming_id,
            channel.next_outgoing_id,
        );
        let mut state = None;
        if let Some(handle) = flow.handle {
            let link = channel.link(handle)?;
            state = match self.producers.get(&link) {
                Some(producer) => Some(producer.flow()),
                None => self.grant(link, flow)?,
            };
        }
        if flow.echo {
            self.channel(number)?.put_flow(state, is_blocked, write);
        }
        Ok(())
    }

    pub(super) fn end(&mut self, number: u16, is_orderly: bool) -> Result<(), Failure> {
        if self.channel(number)?.is_ending {
            self.channels.remove(&number);
            return Ok(());
        }
        self.remove_links(number, is_orderly);
        if self.intake.is_waiting() {
            self.withdraw(|sent| sent.channel == number);
        }
        self.is_paused = true;
        self.flush(Answer::Ended(number));
        Ok(())
    }

    pub(super) fn ended(&mut self, number: u16, write: &mut BytesMut) {
        self.flush_confirmed(write);
        frame::put(write, number, descriptor::END, |_| {});
        self.channels.remove(&number);
        self.is_paused = false;
    }

    pub(super) fn fail_channel(&mut self, number: u16, error: &Error, write: &mut BytesMut) {
        self.log(error);
        self.remove_links(number, false);
        self.flush_confirmed(write);
        frame::put(write, number, descriptor::END, |fields| error.put(fields));
        if let Some(channel) = self.channels.get_mut(&number) {
            channel.is_ending = true;
        }
    }
}
