//! Counts discarded messages where a whole command, subscription or destination goes at once.

use replicamq_proto::store::v1::Message;

use crate::api::command::Command;
use crate::broker::Broker;
use crate::broker::destinations::temporary::is_temporary;
use crate::broker::mqtt::is_retained;
use crate::state::connection::{Source, Subscription};
use crate::state::discard::{DiscardReason, Discarded};
use crate::state::transaction::{Prepared, Target};

impl Broker {
    /// The messages that this broker has discarded, for every reason.
    #[doc(hidden)]
    pub fn discarded(&self) -> &[Discarded] {
        self.discards.all()
    }

    pub(in crate::broker) fn count_discard(&mut self, reason: DiscardReason, message: &Message) {
        self.discards.add(reason, 1, &message.destination);
    }

    /// Counts a message of the broker's own that reached no destination.
    pub(in crate::broker) fn count_unrouted(&mut self, address: &str) {
        let reason = if is_temporary(address) {
            DiscardReason::TemporaryGone
        } else {
            DiscardReason::Unmatched
        };
        self.discards.add(reason, 1, address);
    }

    /// Counts messages of a destination that still exists.
    pub(in crate::broker) fn count_discards(
        &mut self,
        reason: DiscardReason,
        count: u64,
        target: Target,
    ) {
        if count > 0 {
            let address = self.address(target).to_string();
            self.discards.add(reason, count, &address);
        }
    }

    /// Counts the command's message, if it is a send. Its connection has ended.
    pub(in crate::broker) fn count_unprocessed(&mut self, command: &Command) {
        if let Command::Send(send) = command {
            self.count_discard(DiscardReason::ProducerGone, &send.message);
        }
    }

    pub(in crate::broker) fn count_rolled_back(&mut self, sends: &[Prepared]) {
        for prepared in sends {
            self.count_discard(DiscardReason::RolledBack, &prepared.message);
        }
    }

    /// Counts a message that goes only to topics where nothing receives or retains it.
    pub(in crate::broker) fn count_if_unheard(&mut self, prepared: &Prepared) {
        let is_unheard = |target| match target {
            Target::Queue(_) => false,
            Target::Topic(key) => self.topics.get(key).is_some_and(|topic| {
                topic.subscribers.is_empty()
                    && topic.shared.is_empty()
                    && topic.durables.is_empty()
                    && !topic.policy.has_recovery()
            }),
        };
        if prepared.targets().all(|(target, _)| is_unheard(target))
            && !is_retained(&prepared.message)
        {
            self.count_discard(DiscardReason::NoSubscriber, &prepared.message);
        }
    }

    /// Counts the copies of topic messages that end with a subscription.
    pub(in crate::broker) fn count_copies_of(&mut self, ended: &Subscription) {
        for entry in ended.outstanding.values().chain(ended.pending.iter()) {
            if matches!(entry.source.unwrap_or(ended.source), Source::Topic(_)) {
                self.count_discard(DiscardReason::SubscriberGone, &entry.message);
            }
        }
    }
}
