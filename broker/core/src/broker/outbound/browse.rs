//! Browsers: what is in a queue, read from the store page by page, nothing taken.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::api::effect::{Effect, LoadRequest};
use crate::broker::commit::read;
use crate::broker::{Broker, LoadFor};
use crate::message::priority::{LEVELS, level};
use crate::selector::wants;
use crate::state::connection::{Browse, Source, Subscription};
use crate::state::entry::{Entry, Held};
use crate::state::queue::feed::{Feed, Owner};
use crate::util::slab::Key;
use crate::util::work::WorkBudget;

impl Broker {
    /// A browser sees what was sent before it began, in one queue after the other, and in each in the
    /// order in which it would be delivered.
    pub(in crate::broker) fn browse(
        &self,
        queues: impl IntoIterator<Item = Key<Feed>>,
    ) -> Option<(Key<Feed>, Browse)> {
        let browses = queues.into_iter().flat_map(|queue| {
            let browses = self.browses(queue).into_iter();
            browses.map(move |browse| (queue, browse))
        });
        let mut browses: VecDeque<_> = browses.collect();
        let (first, mut browse) = browses.pop_front()?;
        browse.rest = browses;
        Some((first, browse))
    }

    /// One, or one for each priority.
    fn browses(&self, key: Key<Feed>) -> Vec<Browse> {
        let feed = &self.feeds[key];
        let end = feed.next;
        let all = feed.backlog.lowest(feed.next).min(end)..end;
        let ranges = match &feed.owner {
            // Nobody has noted where the non-persistent ones are.
            Owner::Queue(queue) if feed.is_prioritized() && queue.volatile_depth > 0 => {
                vec![all; LEVELS]
            }
            Owner::Queue(queue) => queue.record.ranges(&all),
            Owner::Durable(_) | Owner::Shared(_) => vec![all],
        };
        let browse = |(level, range): (usize, Range<u64>)| Browse {
            level: feed.is_prioritized().then_some(level),
            cursor: range.start,
            end: range.end,
            loading: None,
            rest: VecDeque::new(),
            has_ended: false,
        };
        ranges.into_iter().enumerate().map(browse).collect()
    }

    /// Reads on, or says that this was all.
    pub(in crate::broker) fn browse_on(
        &mut self,
        key: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        let subscription = &mut self.clients.subscriptions[key];
        let Source::Browse(mut feed) = subscription.source else {
            return;
        };
        let waiting = subscription.pending.len();
        let browse = subscription
            .browse
            .as_mut()
            .expect("a browser knows how far it is");
        if browse.has_ended || browse.loading.is_some() {
            return;
        }
        while browse.cursor >= browse.end
            && let Some((next, mut after)) = browse.rest.pop_front()
        {
            after.rest = std::mem::take(&mut browse.rest);
            **browse = after;
            // It is through with that one.
            self.feeds[feed].holders -= 1;
            feed = next;
            subscription.source = Source::Browse(next);
        }
        if browse.cursor >= browse.end {
            if waiting == 0 {
                browse.has_ended = true;
                effects.push(Effect::BrowseEnd {
                    connection: subscription.connection_id,
                    subscription: subscription.id,
                });
            }
            return;
        }
        if waiting > self.limits.browse_page_messages / 2 {
            return;
        }
        if self.feeds[feed].backlog.visible < browse.end {
            self.feeds[feed].browsers.insert(key);
            return;
        }
        self.loads.last_token += 1;
        let range =
            self.feeds[feed].next_read(browse.cursor..browse.end, self.limits.browse_page_messages);
        browse.loading = Some((self.loads.last_token, range.end));
        self.loads
            .pending
            .insert(self.loads.last_token, LoadFor::Browse(key));
        let log = self.feeds[feed].log;
        effects.push(Effect::Load(LoadRequest {
            token: self.loads.last_token,
            from: log.key_bytes(range.start),
            to: log.key_bytes(range.end),
            pairs_max: self.limits.browse_page_messages,
            bytes_max: self.limits.browse_page_bytes,
        }));
    }

    pub(in crate::broker) fn browse_loaded(
        &mut self,
        key: Key<Subscription>,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
        effects: &mut Vec<Effect>,
    ) {
        let subscription = &mut self.clients.subscriptions[key];
        let Source::Browse(queue) = subscription.source else {
            unreachable!("only browsers read for themselves")
        };
        self.dispatcher.drains.append(&mut self.feeds[queue].drains);
        let feed = &mut self.feeds[queue];
        let browse = subscription
            .browse
            .as_mut()
            .expect("a browser knows how far it is");
        let (_, end) = browse.loading.take().expect("an answer follows a question");
        let loaded = read(feed, pairs, &self.outbox.encoder.bodies);
        let last = loaded.last().map(|(sequence, ..)| *sequence + 1);
        let to = if more {
            last.expect("the store says there is more but gives nothing")
        } else {
            end
        };
        let found = loaded.iter().map(|(sequence, ..)| *sequence);
        feed.holes.note_read(browse.cursor..to, found);
        let loaded = loaded
            .into_iter()
            .filter(|(sequence, ..)| !feed.backlog.is_withheld(*sequence));
        let mut page = feed.backlog.browsable_volatile(browse.cursor, to);
        let shown = browse.level;
        page.extend(loaded.map(|(sequence, encoded_bytes, message)| {
            Entry::new(sequence, Arc::new(message), encoded_bytes, Held::Copy)
        }));
        page.sort_unstable_by_key(|entry| entry.sequence);
        let limit = u64::from(feed.policy.browser_messages_max);
        let unread = WorkBudget::default().retain(&mut page, |entry| {
            !feed.is_lost(entry.sequence, &entry.message)
                && shown.is_none_or(|shown| shown == level(&entry.message))
                && wants(subscription.selector.as_deref(), &entry.message)
        });
        browse.cursor = unread.map_or(to, |entry| entry.sequence);
        for mut entry in page {
            entry.held = Held::Copy;
            entry.deliveries = 0;
            // One who reads several queues may have given it back.
            entry.source = None;
            subscription.pending.append(entry);
            let count = subscription.dispatched + subscription.pending.len() as u64;
            if (1..=count).contains(&limit) {
                browse.skip_rest();
                break;
            }
        }
        self.dispatch_pending(key, effects);
    }
}
