//! Who may be handed a message now: by their credit, and by the memory that all deliveries take together.

use super::{Clients, Connection, Share, Standstill, Subscription};
use crate::api::command::{AcknowledgeMode, Credit};
use crate::limits::Limits;
use crate::state::entry::Memory;
use crate::util::ring::Ring;
use crate::util::slab::Key;

/// Programs that acknowledge many messages at once do so more often than this, if they get them.
const STANDSTILL_MS: u64 = 500;

/// Whether a subscription can take one more delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Room {
    Free,
    /// It has no credit.
    Full,
    /// Too many bytes are outstanding; it will be woken.
    Blocked,
}

/// How little all deliveries have to take before a subscription gets one more: the sooner it is met, the
/// lower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// Less than twice their limit: its client may wait for a message before it takes any from other
    /// consumers, who have more than may be outstanding.
    Twice,
    /// Less than their limit.
    Whole,
    /// Less than half of it: its connection has had its share. But a client may want all of its credit before
    /// it acknowledges any, and those of JMS say nothing of what they took before that is half of it.
    Half,
    /// That helps nothing: what it takes off its connection makes room.
    Own,
}

/// What waits, in the order in which it goes on.
pub(super) type Turn = (Need, u64);

impl Connection {
    /// Whether it has had its share of all bytes.
    fn is_over(&self, limits: &Limits) -> bool {
        self.ahead_bytes >= limits.connection_outstanding_bytes_max
    }

    /// What the first of its blocked subscriptions waits for.
    fn first_need(&self, limits: &Limits) -> Option<Need> {
        let ((need, _), _) = self.blocked.first_key_value()?;
        // It may have been blocked by its own bytes alone, and has room now.
        let is_over = self.is_over(limits);
        Some(if is_over {
            *need
        } else {
            Need::Whole.min(*need)
        })
    }
}

impl Subscription {
    pub(crate) fn has_credit(&self) -> bool {
        let freed = || self.ranges.as_ref().map_or(0, |it| it.freed_credit());
        match self.credit {
            Credit::Outstanding(most) => {
                most > 0 && self.outstanding.len() < most as usize + freed()
            }
            Credit::Ahead(_, most) => {
                self.ahead()
                    .min(self.outstanding.len().saturating_sub(freed()))
                    < most as usize
            }
            Credit::Deliveries(left) => left > 0,
            Credit::Total(total) => self.dispatched < total,
        }
    }

    /// The prefetch to show. With a total as its credit, that is what it may still get.
    pub(crate) fn prefetch(&self) -> u32 {
        let Credit::Total(total) = self.credit else {
            return self.credit.prefetch();
        };
        let left = total.saturating_sub(self.dispatched);
        i32::try_from(left).unwrap_or(i32::MAX).cast_unsigned()
    }

    /// Whether it has credit and does not wait for memory. Unlike [`Clients::room`], this changes nothing.
    pub(crate) fn can_take(&self) -> bool {
        self.has_credit() && self.blocked.is_none()
    }

    /// How many of its deliveries its client has not handed over yet, as far as is known.
    pub(super) fn ahead(&self) -> usize {
        self.outstanding.len() - self.handed_over.count
    }

    /// What has to be met before it gets more. `is_over`: its connection has had its share.
    fn need(&self, is_over: bool) -> Need {
        let is_asked_for = matches!(self.credit, Credit::Deliveries(_))
            || (matches!(self.credit, Credit::Total(_)) && self.drained.is_some());
        if self.ahead() == 0 || is_asked_for {
            Need::Twice
        } else if !is_over {
            Need::Whole
        } else if self.mode == AcknowledgeMode::Auto {
            Need::Own
        } else {
            Need::Half
        }
    }
}

impl Clients {
    /// Whether a subscription can take one more delivery. One that shares its credit and has to
    /// wait is noted for its turn.
    pub(crate) fn room(
        &mut self,
        key: Key<Subscription>,
        limits: &Limits,
        memory: &Memory,
    ) -> Room {
        let Some(Share { head, .. }) = self.subscriptions[key].share else {
            return self.own_room(key, limits, memory);
        };
        if self.bundle(head).is_turn(key) && self.own_room(head, limits, memory) == Room::Free {
            return Room::Free;
        }
        self.line_up(key);
        Room::Full
    }

    /// The same by its own credit. A blocked one is noted, to be woken.
    pub(crate) fn own_room(
        &mut self,
        key: Key<Subscription>,
        limits: &Limits,
        memory: &Memory,
    ) -> Room {
        let subscription = &self.subscriptions[key];
        if !subscription.has_credit() || self.is_paced(subscription) {
            return Room::Full;
        }
        let of = subscription.connection;
        let connection = &self.connections[of];
        let need = subscription.need(connection.is_over(limits));
        let is_light = subscription.hears_advisories || connection.outstanding == 0;
        if is_light || self.is_met((need, of), limits, memory) {
            return Room::Free;
        }
        self.block(key, need);
        self.starve(of, limits);
        Room::Blocked
    }

    /// Moves the first consumer of a ring to its end.
    #[inline]
    pub(crate) fn end_turn(&mut self, ring: &mut Ring<Subscription>) {
        if let Some((consumer, standing)) = ring.turn() {
            self.subscriptions[consumer].standing = Some(standing);
        }
    }

    /// Whether a connection that needs this need not wait.
    fn is_met(
        &mut self,
        (need, key): (Need, Key<Connection>),
        limits: &Limits,
        memory: &Memory,
    ) -> bool {
        let (taken, most) = (memory.outstanding, limits.outstanding_bytes_max);
        let is_met = match need {
            Need::Twice => taken / 2 < most,
            Need::Whole => taken < most,
            Need::Half => {
                taken < most / 2 || (taken < most / 4 * 3 && self.is_favoured(key, limits))
            }
            Need::Own => return false,
        };
        is_met || (taken / 2 < most && self.standstill.exempt == Some(key))
    }

    /// Of those who wait for others to acknowledge, and have acknowledged nothing for a while themselves, one goes
    /// on; after another while, the next.
    pub(crate) fn end_standstill(&mut self, now_ms: u64) {
        // The calendar may be put back.
        let left_ms = self.standstill.next_ms.saturating_sub(now_ms);
        if (1..=STANDSTILL_MS).contains(&left_ms) {
            return;
        }
        let looks = self.standstill.looks;
        let is_stuck = |key: &Key<Connection>| {
            let connection = self.connections.get(*key);
            connection.is_some_and(|one| one.acknowledged_at < looks)
        };
        let exempt = self.starved.values().copied().find(is_stuck);
        self.standstill = Standstill {
            looks: looks + 1,
            next_ms: now_ms.saturating_add(STANDSTILL_MS),
            exempt,
        };
    }

    /// One of those that have had their share goes further, or all might wait for each other.
    fn is_favoured(&mut self, key: Key<Connection>, limits: &Limits) -> bool {
        let favoured = self.favoured.and_then(|one| self.connections.get(one));
        if favoured.is_none_or(|one| !one.is_over(limits)) {
            self.favoured = Some(key);
        }
        self.favoured == Some(key)
    }

    /// It keeps its place among those with the same need.
    fn block(&mut self, key: Key<Subscription>, need: Need) {
        let subscription = &mut self.subscriptions[key];
        let blocked = &mut self.connections[subscription.connection].blocked;
        let number = match subscription.blocked {
            Some(turn) if turn.0 == need => return,
            Some(turn) => {
                blocked.remove(&turn);
                turn.1
            }
            None => {
                self.last_blocked += 1;
                self.last_blocked
            }
        };
        subscription.blocked = Some((need, number));
        blocked.insert((need, number), key);
    }

    /// Whether a subscription waits for bytes. One that has nothing more need not.
    pub(crate) fn is_blocked(
        &mut self,
        key: Key<Subscription>,
        limits: &Limits,
        memory: &Memory,
    ) -> bool {
        let subscription = &self.subscriptions[key];
        let Some(turn) = subscription.blocked else {
            return false;
        };
        let of = subscription.connection;
        let need = subscription.need(self.connections[of].is_over(limits));
        if need == Need::Twice && self.is_met((need, of), limits, memory) {
            self.subscriptions[key].blocked = None;
            self.connections[of].blocked.remove(&turn);
            return false;
        }
        self.block(key, need);
        true
    }

    /// The next subscription of a connection that need not wait for bytes any more. What it takes may be
    /// all the room that there is.
    pub(crate) fn unblock(
        &mut self,
        key: Key<Connection>,
        limits: &Limits,
        memory: &Memory,
    ) -> Option<Key<Subscription>> {
        let connection = self.connections.get(key)?;
        let need = connection.first_need(limits)?;
        if connection.outstanding > 0 && !self.is_met((need, key), limits, memory) {
            self.starve(key, limits);
            return None;
        }
        let (_, next) = self.connections[key].blocked.pop_first()?;
        self.subscriptions[next].blocked = None;
        Some(next)
    }

    /// Notes that a connection waits for others to acknowledge, if it does.
    fn starve(&mut self, key: Key<Connection>, limits: &Limits) {
        let connection = &mut self.connections[key];
        let need = connection.first_need(limits);
        let need = need.filter(|need| *need != Need::Own);
        if connection.starved.map(|(need, _)| need) == need {
            return;
        }
        if let Some(turn) = connection.starved.take() {
            self.starved.remove(&turn);
        }
        if let Some(need) = need {
            self.last_blocked += 1;
            connection.starved = Some((need, self.last_blocked));
            self.starved.insert((need, self.last_blocked), key);
        }
    }

    /// Whether a connection waits for others to acknowledge.
    pub(crate) fn is_any_starved(&self) -> bool {
        !self.starved.is_empty()
    }

    /// The next connection that waits for others to acknowledge, if there is room again.
    pub(crate) fn pop_starved(
        &mut self,
        limits: &Limits,
        memory: &Memory,
    ) -> Option<Key<Connection>> {
        let (first, _) = self.starved.first_key_value()?;
        let favoured = self.favoured.and_then(|one| self.connections.get(one));
        let exempt = self.standstill.exempt;
        let exempt = exempt.and_then(|one| self.connections.get(one));
        let turns = [
            Some(*first),
            favoured.and_then(|one| one.starved),
            exempt.and_then(|one| one.starved),
        ];
        let mut turns = turns.into_iter().flatten();
        let turn = turns.find(|turn| {
            let key = self.starved[turn];
            self.is_met((turn.0, key), limits, memory)
        })?;
        let key = self.starved.remove(&turn)?;
        if let Some(connection) = self.connections.get_mut(key) {
            connection.starved = None;
        }
        Some(key)
    }
}
