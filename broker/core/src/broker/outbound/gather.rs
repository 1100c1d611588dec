//! A queue whose first consumer waits for others, so that they share what it has: its message groups above all.

use std::collections::BTreeSet;

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::outbound::expiry::is_due;
use crate::state::connection::Subscription;
use crate::state::queue::feed::{Feed, Owner};
use crate::util::slab::Key;

/// Queues that wait: until when.
pub(in crate::broker) type Gathering = BTreeSet<(u64, Key<Feed>)>;

impl Broker {
    /// One more consumer has come.
    pub(in crate::broker) fn gather(&mut self, key: Key<Feed>) {
        let feed = &mut self.feeds[key];
        let consumers = feed.consumers.len();
        let until_ms = match feed.gathers_until_ms {
            None => {
                let wait_ms = feed.policy.gathering_ms();
                let begins = consumers == 1 && wait_ms > 0 && matches!(feed.owner, Owner::Queue(_));
                begins.then(|| self.now_ms.saturating_add(wait_ms))
            }
            Some(_) => {
                (consumers == feed.policy.consumers_before_dispatch as usize).then_some(self.now_ms)
            }
        };
        if let Some(until_ms) = until_ms {
            feed.gathers_until_ms = Some(until_ms);
            self.dispatcher.gathering.insert((until_ms, key));
        }
    }

    /// Those that have waited long enough, or for enough consumers, deliver. Costs nothing while none waits.
    pub(in crate::broker) fn end_gathering(&mut self, effects: &mut Vec<Effect>) {
        while let Some((until_ms, key)) = self.dispatcher.gathering.first().copied() {
            let feed = self.feeds.get_mut(key);
            let Some(feed) = feed.filter(|feed| feed.gathers_until_ms == Some(until_ms)) else {
                self.dispatcher.gathering.pop_first();
                continue;
            };
            if !is_due(until_ms, feed.policy.gathering_ms(), self.now_ms) {
                break;
            }
            self.dispatcher.gathering.pop_first();
            feed.gathers_until_ms = None;
            self.serve_all(key, effects);
        }
    }

    /// Whoever reads it was held back, and goes on.
    pub(in crate::broker) fn serve_all(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) {
        let feed = &mut self.feeds[key];
        feed.views.stir_all();
        self.dispatcher.drains.append(&mut feed.drains);
        let consumers: Vec<Key<Subscription>> = feed.consumers.iter().copied().collect();
        for consumer in consumers {
            self.refill(consumer, effects);
        }
    }
}
