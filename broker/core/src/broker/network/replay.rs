//! Decides which messages of a queue may return to a broker that they came through.
//!
//! The condition is part of a forwarding subscription's selector, so the subscription is replaced when it changes.

use std::sync::Arc;

use crate::broker::Broker;
use crate::selector::{LocalSelector, Replay};
use crate::state::network::ReplayClock;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    /// `None` if no message may return.
    pub(super) fn replay(&self, queue: Key<Feed>) -> Option<Replay> {
        let feed = &self.feeds[queue];
        if !feed.policy.replay_when_no_consumers {
            return None;
        }
        let consumers = feed.consumers.iter();
        let consumers = consumers.map(|key| &self.clients.subscriptions[*key]);
        let selectors = consumers.filter(|it| it.stream.is_none()).map(|local| {
            let selector = local.selector.as_ref();
            let selector = selector.filter(|_| feed.policy.replay_selector_aware)?;
            Some(LocalSelector(Arc::clone(selector)))
        });
        let clock = self.network.replay_clocks.get(&queue);
        Some(Replay {
            local_selectors: selectors.collect::<Option<_>>()?,
            arrived_by_ms: clock.map_or(u64::MAX, |clock| clock.cutoff_ms),
        })
    }

    /// A consumer has come to a queue or left it, which may start or end replay.
    pub(in crate::broker) fn note_consumers(&mut self, key: Key<Feed>) {
        let feed = &self.feeds[key];
        if feed.policy.replay_when_no_consumers
            && matches!(feed.owner, Owner::Queue(_))
            && !self.network.is_unused()
        {
            let destination = self.bridged_destination(Target::Queue(key));
            self.network.stale.insert(destination);
        }
    }

    /// Gives a queue a clock for as long as its policy has a replay delay.
    pub(super) fn set_replay_clock(&mut self, queue: Key<Feed>) {
        let (feed, clocks) = (&self.feeds[queue], &mut self.network.replay_clocks);
        if feed.policy.replay_delay_ms == 0 {
            clocks.remove(&queue);
        } else {
            clocks.entry(queue).or_insert(ReplayClock {
                cutoff_ms: self.now_ms.saturating_sub(feed.policy.replay_delay_ms),
                enqueued: feed.enqueued,
                last_arrival_ms: self.now_ms,
            });
        }
    }

    /// Releases the messages whose replay delay has passed.
    pub(super) fn advance_replay_clocks(&mut self) {
        let mut advanced = Vec::new();
        self.network.replay_clocks.retain(|key, clock| {
            let Some(feed) = self.feeds.get(*key) else {
                return false;
            };
            if std::mem::replace(&mut clock.enqueued, feed.enqueued) != feed.enqueued {
                clock.last_arrival_ms = self.now_ms;
            }
            // A new subscription scans the queue from its head, so the current scan ends first.
            if clock.cutoff_ms < clock.last_arrival_ms
                && feed.depth() > 0
                && !feed.views.is_loading()
            {
                clock.cutoff_ms = self.now_ms.saturating_sub(feed.policy.replay_delay_ms);
                advanced.push(*key);
            }
            true
        });
        for key in advanced {
            self.note_consumers(key);
        }
    }
}
