//! Matches the ends of an acknowledgement with deliveries. For JMS, a number alone is not enough, because the
//! client keeps copies from earlier connections, and another broker may have used the same numbers.

use std::ops::RangeInclusive;

use replicamq_proto::store::v1::Message;

use super::ranges::{Claim, End};
use super::{Source, Subscription};
use crate::api::command::{Absent, Acknowledge, AcknowledgeMode, Disposition};
use crate::api::ids::DeliveryId;
use crate::api::jms::Traits;
use crate::api::refusal::Refusal;
use crate::message::header::{DEAD_LETTER_COPY, header};
use crate::state::transaction::Acknowledged;

/// The longest string that every OpenWire client can send back.
const ID_BYTES_MAX: usize = 32_766;

impl Subscription {
    /// Which deliveries an acknowledgement is for.
    #[inline]
    pub(crate) fn covered(
        &self,
        acknowledge: &Acknowledge,
    ) -> Result<RangeInclusive<DeliveryId>, Refusal> {
        let outstanding = &self.outstanding;
        let of_message = |id: &str| {
            let mut those = outstanding.iter();
            let found = those.find(|(_, entry)| *entry.message.id == *id);
            found.map(|(delivery, _)| *delivery)
        };
        let (first, last) = match &acknowledge.absent {
            Absent::Recovered(first, last) => {
                let all = Some(DeliveryId(0));
                let first = first.as_ref().map_or(all, |id| of_message(id));
                let found = first.zip(of_message(last));
                let (first, last) = found.ok_or(Refusal::DeliveryUnknown)?;
                (Some(first), last)
            }
            Absent::Refused if !outstanding.contains_key(&acknowledge.delivery) => {
                return Err(Refusal::DeliveryUnknown);
            }
            Absent::Refused | Absent::Settled | Absent::Jms(_) => {
                (acknowledge.first, acknowledge.delivery)
            }
        };
        let first = first.unwrap_or(match self.mode {
            AcknowledgeMode::Cumulative => DeliveryId(0),
            AcknowledgeMode::Individual | AcknowledgeMode::Auto => last,
        });
        let is_batch = acknowledge.count.is_some_and(|count| count > 1);
        if first > last && !(is_batch && acknowledge.absent == Absent::Settled) {
            return Err(Refusal::DeliveryUnknown);
        }
        // These are copies, which are not redelivered, so the client's order does not matter.
        let (first, last) = (first.min(last), first.max(last));
        let is_copied = matches!(self.source, Source::Topic(_));
        if is_batch && is_copied && acknowledge.transaction.is_none() {
            // The client has silently dropped the earlier messages on which its listener failed.
            return Ok(DeliveryId(0)..=last);
        }
        Ok(first..=last)
    }
}

/// The deliveries that an acknowledgement can name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidates<'a> {
    pub(crate) subscription: &'a Subscription,
    /// Those that its transaction has already acknowledged. A resumed XA branch names them again.
    pub(crate) in_transaction: &'a [&'a Acknowledged],
    /// The policy keeps producer ids, whatever the client supports.
    pub(crate) keeps_producer_id: bool,
}

impl Candidates<'_> {
    pub(crate) fn claim(&self, acknowledge: &Acknowledge) -> Claim {
        let details = match &acknowledge.absent {
            Absent::Jms(details) => Some(&**details),
            Absent::Refused | Absent::Settled | Absent::Recovered(..) => None,
        };
        let accepts_old_copy = acknowledge.disposition == Disposition::Accepted
            && details.is_some_and(|it| it.keeps_producer_id || self.keeps_producer_id);
        let end = |delivery, id: Option<&str>| {
            if self.has(delivery, id) {
                return End::Current(delivery);
            }
            let old_copy = id.filter(|_| accepts_old_copy);
            let redelivery = old_copy.and_then(|id| self.redelivery_of(delivery, id));
            redelivery.map_or(End::Unknown, End::OldCopy)
        };
        let last = end(acknowledge.delivery, details.map(|it| &*it.last_id));
        let first = match acknowledge.first {
            None => last,
            Some(DeliveryId(0)) => {
                let oldest = self.subscription.outstanding.keys().next();
                oldest.map_or(End::Unknown, |oldest| End::Oldest(*oldest))
            }
            Some(first) => end(first, details.and_then(|it| it.first_id.as_deref())),
        };
        let mut claim = Claim {
            first,
            last,
            count: acknowledge.count.map_or(1, |count| count as usize),
            consumer: details.map_or_else(Traits::default, |it| it.consumer),
        };
        if let (Some(_), None, Some(range)) = (acknowledge.first, acknowledge.count, claim.range())
        {
            claim.count = self.subscription.outstanding.range(range).count();
        }
        claim
    }

    fn has(&self, delivery: DeliveryId, id: Option<&str>) -> bool {
        let entry = self.subscription.outstanding.get(&delivery).or_else(|| {
            let mut held = self.in_transaction.iter();
            Some(&held.find(|one| one.delivery == delivery)?.entry)
        });
        entry.is_some_and(|entry| {
            id.is_none_or(|id| id == entry.message.id || !is_id_comparable(&entry.message))
        })
    }

    /// The only redelivery with the id of the `old` one. A consumer of several destinations can get one id from each.
    fn redelivery_of(&self, old: DeliveryId, id: &str) -> Option<DeliveryId> {
        let Source::Feed(_) = self.subscription.source else {
            return None;
        };
        let outstanding = self.subscription.outstanding.iter();
        let mut matches = outstanding.filter(|(_, entry)| entry.message.id == id);
        let (delivery, entry) = matches.next()?;
        let ranges = self.subscription.ranges.as_ref();
        let is_certain = matches.next().is_none()
            && entry.deliveries > 1
            && is_id_comparable(&entry.message)
            && !ranges.is_some_and(|it| it.ended.is_another(old, entry.sequence));
        is_certain.then_some(*delivery)
    }
}

/// Whether every client returns the id as it is stored. A written topic copy has no id any more, clients
/// differ in how they encode other than ASCII, and copies of a dead letter are dispatched under another producer.
fn is_id_comparable(message: &Message) -> bool {
    (1..=ID_BYTES_MAX).contains(&message.id.len())
        && message.id.is_ascii()
        && header(message, DEAD_LETTER_COPY).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_a_client_cannot_return_is_not_compared() {
        let messages = [32_766, 32_767].map(|length| Message {
            id: "i".repeat(length),
            ..Message::default()
        });
        assert_eq!(messages.each_ref().map(is_id_comparable), [true, false]);
    }
}
