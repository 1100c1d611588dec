//! The client's dispositions become acknowledgements. Adjacent deliveries of a link share one.

use std::ops::RangeInclusive;

use bytes::BytesMut;
use replicamq_core::{Absent, Acknowledge, Command, DeliveryId};

use super::answer::Confirmed;
use super::{Answer, Failure, LinkId, Session};
use crate::amqp::error::{Error, condition};
use crate::amqp::outcome::{Outcome, State};
use crate::amqp::performative::Disposition;

/// A delivery that the client has not settled.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unsettled {
    pub(super) link: LinkId,
    delivery: DeliveryId,
    /// Its position among the deliveries of its link.
    sequence: u64,
}

impl Unsettled {
    pub(super) fn new(link: LinkId, delivery: DeliveryId, sequence: u64) -> Self {
        Self {
            link,
            delivery,
            sequence,
        }
    }

    fn span(&self) -> Span {
        Span {
            link: self.link,
            first: self.delivery,
            last: self.delivery,
        }
    }
}

/// The outstanding deliveries of a link within a range.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub(super) link: LinkId,
    pub(super) first: DeliveryId,
    pub(super) last: DeliveryId,
}

impl Span {
    pub(super) fn up_to(link: LinkId, last: DeliveryId) -> Self {
        let first = DeliveryId(0);
        Self { link, first, last }
    }

    pub(super) fn acknowledge(self, disposition: replicamq_core::Disposition) -> Acknowledge {
        Acknowledge {
            first: Some(self.first),
            absent: Absent::Settled,
            ..Acknowledge::plain(self.link, self.last, disposition)
        }
    }
}

/// The acknowledgement that the next one may extend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LastAcknowledged {
    /// The number of commands when it was the last one.
    commands: usize,
    sequence: u64,
}

#[expect(clippy::cast_possible_truncation, reason = "delivery ids wrap")]
pub(super) fn wire_id(delivery: u64) -> u32 {
    delivery as u32
}

/// The delivery that is nearest to `next` among those with this id in a frame.
fn widen(id: u32, next: u64) -> i128 {
    i128::from(next) + i128::from(id.wrapping_sub(wire_id(next)).cast_signed())
}

impl Session {
    pub(super) fn disposition(
        &mut self,
        number: u16,
        disposition: &Disposition<'_>,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        let state = &disposition.state;
        // The broker keeps nothing of a delivery that it has received and answered.
        if !disposition.is_receiver || (!disposition.settled && state.outcome.is_none()) {
            return Ok(());
        }
        let next = self.channel(number)?.next_delivery;
        let last = widen(disposition.last.unwrap_or(disposition.first), next);
        let Ok(last) = u64::try_from(last) else {
            return Ok(());
        };
        let mut from = u64::try_from(widen(disposition.first, next)).unwrap_or(0);
        if state.transaction.is_some() && self.channel(number)?.has_abandoned(from, last) {
            let text = "it has an outcome for a delivery whose link had ended";
            self.spoil(
                state.transaction,
                &Error::new(condition::ILLEGAL_STATE, text),
            );
        }
        if disposition.settled && from <= last {
            self.settle_retired(number, from..=last);
        }
        let unknown = state.transaction.and_then(|id| self.check_open(id).err());
        let mut unsettled: Option<Confirmed> = None;
        while from <= last {
            let channel = self.channel(number)?;
            let Some((id, delivery)) = channel
                .unsettled
                .extract_if(from..=last, |_, _| true)
                .next()
            else {
                break;
            };
            from = id + 1;
            if let Some(error) = &unknown {
                self.log(error);
                self.fail_link(delivery.link, error, write);
            } else if let Some(next) = self.settle((number, id), delivery, disposition) {
                match &mut unsettled {
                    Some(run) if run.link == next.link && run.is_followed_by(&next) => {
                        run.last = next.last;
                    }
                    run => self.settle_later(run.replace(next)),
                }
            }
        }
        self.settle_later(unsettled);
        Ok(())
    }

    /// Deliveries that are in a transaction keep their outcome, but do not return to the client after a rollback.
    fn settle_retired(&mut self, number: u16, ids: RangeInclusive<u64>) {
        let Some(channel) = self.channels.get_mut(&number) else {
            return;
        };
        for (_, (delivery, id)) in channel.retired.extract_if(ids, |_, _| true) {
            if let Some(transaction) = self.transactions.get_mut(&id) {
                transaction.settled.push(delivery.span());
            }
        }
    }

    /// Applies a state to one delivery. Returns the disposition with which the broker must settle it, if any.
    fn settle(
        &mut self,
        (number, id): (u16, u64),
        delivery: Unsettled,
        Disposition { settled, state, .. }: &Disposition<'_>,
    ) -> Option<Confirmed> {
        let default = || Some(self.consumers.get(&delivery.link)?.default_outcome());
        let outcome = state.outcome.or_else(default)?;
        let previous = self.acknowledge(&delivery, outcome, state);
        let Some(transaction_id) = state.transaction else {
            return (!settled).then(|| confirmation((number, id), delivery.link, outcome));
        };
        let transaction = self.transactions.get_mut(&transaction_id)?;
        if !settled {
            let channel = self.channels.get_mut(&number)?;
            channel.retired.insert(id, (delivery, transaction_id));
            transaction.unsettled.push((number, id, outcome));
        } else if let Some(span) = transaction.settled.last_mut()
            && Some(span.last) == previous
        {
            span.last = delivery.delivery;
        } else {
            transaction.settled.push(delivery.span());
        }
        None
    }

    /// If the last acknowledgement is extended, returns the delivery with which it ended before.
    fn acknowledge(
        &mut self,
        delivery: &Unsettled,
        outcome: Outcome,
        state: &State<'_>,
    ) -> Option<DeliveryId> {
        let disposition = state.disposition(outcome);
        let adjacent = LastAcknowledged {
            commands: self.commands.len(),
            sequence: delivery.sequence - 1,
        };
        let mut extended = None;
        if self.last_acknowledged == Some(adjacent)
            && let Some(Command::Acknowledge(last)) = self.commands.last_mut()
            && last.subscription == delivery.link
            && (last.disposition, last.transaction) == (disposition, state.transaction)
            && last.cause.as_deref() == cause(state)
        {
            extended = Some(std::mem::replace(&mut last.delivery, delivery.delivery));
        } else {
            self.commands.push(Command::Acknowledge(Acknowledge {
                cause: cause(state).map(str::to_owned),
                transaction: state.transaction,
                ..delivery.span().acknowledge(disposition)
            }));
        }
        self.last_acknowledged = Some(LastAcknowledged {
            commands: self.commands.len(),
            sequence: delivery.sequence,
        });
        extended
    }

    /// Settles deliveries once their acknowledgements are committed.
    fn settle_later(&mut self, confirmed: Option<Confirmed>) {
        if let Some(confirmed) = confirmed {
            self.flush(Answer::Acknowledged(confirmed));
        }
    }
}

/// The broker's settlement of a delivery that it sent.
pub(super) fn confirmation((channel, id): (u16, u64), link: LinkId, outcome: Outcome) -> Confirmed {
    Confirmed {
        channel,
        link,
        is_receiver: false,
        first: wire_id(id),
        last: wire_id(id),
        settles: true,
        outcome,
        transaction: None,
    }
}

/// One disposition can cover many deliveries, so each keeps only what a dead letter shows.
fn cause<'a>(state: &State<'a>) -> Option<&'a str> {
    const CAUSE_BYTES_MAX: usize = 1_024;
    let cause = state.cause?;
    cause.get(..cause.floor_char_boundary(CAUSE_BYTES_MAX))
}
