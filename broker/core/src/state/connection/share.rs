//! Subscriptions that share the credit of one.

use std::sync::Arc;

use super::{Clients, NewSubscription, Room, Share, Source, Subscription};
use crate::limits::Limits;
use crate::selector::Selector;
use crate::state::connection::bundle::Bundle;
use crate::state::entry::Memory;
use crate::state::queue::feed::{Feed, Lane};
use crate::state::topic::collection::Collection;
use crate::state::usage::ConsumerUsage;
use crate::util::slab::Key;

impl Subscription {
    /// The durable subscription to several topics that it consumes, if any.
    pub(crate) fn collection(&self) -> Option<Key<Collection>> {
        self.bundle.as_ref()?.collection
    }

    /// The subscription to several destinations that this one is, or belongs to.
    pub(crate) fn head(&self) -> Option<Key<Self>> {
        self.share.map(|share| share.head)
    }

    /// What each of its members counts towards `members_max`. A selector needs a view of each queue.
    pub(crate) fn member_weight(selector: Option<&Arc<Selector>>) -> usize {
        if selector.is_some() { 4 } else { 1 }
    }

    /// What its client named in full, and counts on to be there as long as it is. What a member
    /// reads, its head tells.
    pub(crate) fn named(&self) -> Vec<Source> {
        if self.stream.is_some() {
            // The remote consumers decide whether its destination is kept.
            return Vec::new();
        }
        if let Some(bundle) = &self.bundle {
            return bundle.named.iter().copied().collect();
        }
        let rest = self.browse.iter().flat_map(|browse| &browse.rest);
        let rest = rest.map(|(queue, _)| Source::Browse(*queue));
        std::iter::once(self.source).chain(rest).collect()
    }
}

impl Clients {
    /// From now on a subscription may have members.
    pub(crate) fn bundle_up(&mut self, head: Key<Subscription>) {
        let subscription = &mut self.subscriptions[head];
        subscription.bundle = Some(Box::default());
        subscription.share = Some(Share { head, waits: false });
    }

    pub(crate) fn bundle(&mut self, head: Key<Subscription>) -> &mut Bundle {
        let bundle = self.subscriptions[head].bundle.as_mut();
        bundle.expect("only a bundle has members")
    }

    /// A member that reads one queue.
    pub(crate) fn join(
        &mut self,
        head: Key<Subscription>,
        feed: Key<Feed>,
        lane: Lane,
    ) -> Key<Subscription> {
        let known = &self.subscriptions[head];
        let new = NewSubscription {
            connection: known.connection,
            id: known.id,
            name: None,
            source: Source::Feed(feed),
            lane,
            priority: known.priority,
            is_exclusive: known.is_exclusive,
            hears_advisories: false,
            leaves_out: None,
            pending_max: known.pending_max,
            selector: known.selector.clone(),
            mode: known.mode,
            // What it takes counts as its head's.
            credit: u32::MAX,
            keeps_aborted: false,
            browse: None,
            usage: ConsumerUsage::default(),
        };
        let mut member = Subscription::new(new, known.connection_id);
        member.share = Some(Share { head, waits: false });
        let key = self.subscriptions.insert(member);
        self.bundle(head).members.insert(feed, key);
        key
    }

    /// A member is no more: its queue is not.
    pub(crate) fn part(&mut self, member: Key<Subscription>, queue: Key<Feed>) -> Subscription {
        let head = self.head(member).expect("only a member parts");
        let left = self.subscriptions.remove(member);
        let mut bundle = self.subscriptions[head].bundle.take();
        if let Some(bundle) = &mut bundle {
            bundle.leave(queue, |key| self.subscriptions.get(key).is_some());
        }
        self.subscriptions[head].bundle = bundle;
        left.expect("it was looked at above")
    }

    /// The subscription of which this one is a member, if it is one.
    pub(crate) fn head(&self, key: Key<Subscription>) -> Option<Key<Subscription>> {
        let share = self.subscriptions[key].share?;
        Some(share.head).filter(|head| *head != key)
    }

    /// The subscription that holds a consumer's credit and deliveries. A consumer of several destinations has one for all.
    pub(crate) fn head_of(&self, consumer: Key<Subscription>) -> Key<Subscription> {
        self.subscriptions[consumer].head().unwrap_or(consumer)
    }

    /// It waits for its turn; once is enough.
    pub(crate) fn line_up(&mut self, key: Key<Subscription>) {
        if let Some(share) = &mut self.subscriptions[key].share
            && !share.waits
        {
            share.waits = true;
            let head = share.head;
            self.bundle(head).line_up(key);
        }
    }

    /// Who may take one message now, if somebody waits and there is credit. It may be a member that is gone.
    pub(crate) fn next_turn(
        &mut self,
        head: Key<Subscription>,
        limits: &Limits,
        memory: &Memory,
    ) -> Option<Key<Subscription>> {
        if !self.bundle(head).is_waiting() || self.own_room(head, limits, memory) != Room::Free {
            return None;
        }
        let next = self.bundle(head).next_turn()?;
        if let Some(share) = self
            .subscriptions
            .get_mut(next)
            .and_then(|it| it.share.as_mut())
        {
            share.waits = false;
        }
        Some(next)
    }
}
