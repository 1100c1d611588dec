//! Accounts for every message that leaves the broker.

use replicamq_proto::store::v1::Message;

use crate::api::address::Address;
use crate::api::command::Command;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::destinations::temporary::is_temporary;
use crate::broker::mqtt::is_retained;
use crate::selector::wants;
use crate::state::connection::{Source, Subscription};
use crate::state::discard::{DiscardReason, Discarded, Removal, RemovalReason};
use crate::state::queue::feed::Owner;
use crate::state::transaction::{Prepared, Target};

impl Broker {
    /// The messages that this broker has discarded, for every reason.
    pub fn discarded(&self) -> &[Discarded] {
        self.discards.discarded()
    }

    /// The same, followed by the reasons that are not discards.
    pub fn removed(&self) -> &[Discarded] {
        self.discards.all()
    }

    /// Records that `count` messages have left `from`, which the log calls `label`.
    pub(in crate::broker) fn record_removal(
        &mut self,
        removal: Removal,
        count: u64,
        from: Option<Target>,
        label: &str,
    ) {
        let Removal { reason, by, to, .. } = removal;
        if count == 0 {
            return;
        }
        if let Some(usage) = from.and_then(|from| self.usage_mut(from)) {
            usage.removed.add(reason, count);
            if reason == RemovalReason::Purged {
                usage.rare_mut().purged += count;
                self.traffic.usage.rare_mut().purged += count;
            }
        }
        if let (Some(consumer), RemovalReason::Acknowledged | RemovalReason::Forwarded) =
            (by, reason)
        {
            self.count_consumed(consumer);
        }
        match to.filter(|_| reason.is_logged()) {
            Some(to) => {
                let label = format!("{label} to {}", self.address(to));
                self.discards.add(reason, count, &label);
            }
            None => self.discards.add(reason, count, label),
        }
    }

    /// Records the removal of one message from a queue or subscription.
    pub(in crate::broker) fn count_removal(
        &mut self,
        removal: Removal,
        from: Source,
        message: &Message,
    ) {
        self.record_removal(removal, 1, self.target_of(from), &message.destination);
    }

    pub(in crate::broker) fn count_discard(&mut self, reason: DiscardReason, message: &Message) {
        self.count_discards_at(reason, 1, &message.destination);
    }

    /// Counts messages for an address, whose destination need not exist.
    pub(in crate::broker) fn count_discards_at(
        &mut self,
        reason: DiscardReason,
        count: u64,
        address: &str,
    ) {
        let parsed = Address::parse(address, usize::MAX).ok();
        let from = parsed.and_then(|it| self.named_target(it.kind, it.name));
        self.record_removal(Removal::new(reason), count, from, address);
    }

    pub(in crate::broker) fn count_refused(&mut self, refusal: &Refusal) {
        self.record_removal(
            Removal::new(DiscardReason::Refused),
            1,
            None,
            &refusal.to_string(),
        );
    }

    /// Counts a message of the broker's own that reached no destination.
    pub(in crate::broker) fn count_unrouted(&mut self, address: &str) {
        let reason = if is_temporary(address) {
            DiscardReason::TemporaryGone
        } else {
            DiscardReason::Unmatched
        };
        self.count_discards_at(reason, 1, address);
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
            self.record_removal(Removal::new(reason), count, Some(target), &address);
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
            && !prepared.has_listed()
            && !is_retained(&prepared.message)
        {
            let removal = Removal::new(DiscardReason::NoSubscriber);
            self.record_removal(
                removal,
                1,
                Some(prepared.target),
                &prepared.message.destination,
            );
        }
    }

    /// Whether a queue or a subscription would get the message.
    pub(in crate::broker) fn has_recipient(&self, prepared: &Prepared) -> bool {
        let message = &prepared.message;
        let is_shared_for = |key| {
            let owner = &self.feeds[key].owner;
            matches!(owner, Owner::Shared(shared) if wants(shared.selector.as_deref(), message))
        };
        prepared.has_listed()
            || prepared.targets().any(|(target, _)| match target {
                Target::Queue(_) => true,
                Target::Topic(key) => {
                    let topic = &self.topics[key];
                    let mut subscribers = topic.subscribers.candidates(message);
                    self.is_wanted(key, message)
                        || subscribers.any(|it| self.clients.subscriptions[it].wants(message))
                        || topic.shared.candidates(message).any(is_shared_for)
                }
            })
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
