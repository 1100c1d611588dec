//! The limits that apply to the store and to one destination, and the usage of each.

use replicamq_proto::store::v1::Message;

use super::bound::{Bound, NONE, remedy};
use crate::api::address::Address;
use crate::api::admin::{Destination, Failure};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::compatibility::Difference;
use crate::policy::explain::{ALLOWANCE, Effective, Limit, Occupant};
use crate::state::connection::flow::{Place, SpaceLimit};
use crate::state::space::Capacity;
use crate::state::space::budgets::BudgetId;
use crate::state::space::ledger::Holder;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// What cannot be stored may take so many times the memory that everything else has to share.
const MEMORY_FACTOR: u64 = 2;

/// The messages that count against an allowance.
const CHARGED: &str = "dead letters and scheduled messages";

/// The destinations that are named for a shared limit.
const OCCUPANTS_MAX: usize = 3;

impl Broker {
    pub(in crate::broker) fn is_full(&self, place: Place) -> bool {
        self.bounds(place)
            .into_iter()
            .any(|bound| bound.is_reached())
            && !self.flow.lifts(place)
    }

    pub(super) fn bounds(&self, place: Place) -> [Bound; 3] {
        let key = match place {
            Place::Store => return [self.store_bound(), NONE, NONE],
            Place::Temp => return [self.overflow_bound(), NONE, NONE],
            Place::Memory => {
                let max = self.limits.volatile_bytes_max as u64 * MEMORY_FACTOR;
                let held = self.memory.volatile as u64;
                return [Bound(held, max, "bytes", "memory_bytes_max"), NONE, NONE];
            }
            Place::Topic(key) => {
                let topic = self.topics.get(key);
                let bound = topic.map_or(NONE, |topic| {
                    let most = topic.policy.topic_bytes_max;
                    Bound(topic.record.bytes, most, "bytes", "topic_bytes_max")
                });
                return [bound, NONE, NONE];
            }
            Place::Spill(key) | Place::SpillSpace(key) => return self.spill_bounds(key, place),
            Place::Disk | Place::DiskAfterWrite => {
                let min = self.disk_bound(place);
                return [Bound(min, min, "bytes", "minimum free space"), NONE, NONE];
            }
            Place::Batch => return [NONE, NONE, NONE],
            Place::Release(number) => {
                let releases = self.staging.is_releasing(number).into();
                return [Bound(releases, 1, "large transaction", "fixed"), NONE, NONE];
            }
            Place::Space(target, limit) => return [self.space_bound(target, limit), NONE, NONE],
            Place::Budget(id, target) => return [self.budget_bound_for(id, target), NONE, NONE],
            Place::Queue(key) => key,
        };
        let Some(feed) = self.feeds.get(key) else {
            return [NONE, NONE, NONE];
        };
        let (policy, bytes) = (&feed.policy, feed.bytes());
        let share = if self.is_temporary(Target::Queue(key)) {
            self.limits.volatile_queue_bytes_max as u64
        } else {
            0
        };
        [
            Bound(bytes, policy.queue_bytes_max, "bytes", "queue_bytes_max"),
            Bound(
                feed.depth(),
                policy.queue_messages_max,
                "messages",
                "queue_messages_max",
            ),
            Bound(bytes, share, "bytes", "share of memory"),
        ]
    }

    fn spill_bounds(&self, key: Key<Topic>, place: Place) -> [Bound; 3] {
        let Some((bytes, policy)) = self.blocking_spill(key) else {
            return [NONE, NONE, NONE];
        };
        if place == Place::Spill(key) {
            let own = Bound(bytes, policy.spill_bytes_max, "bytes", "spill_bytes_max");
            return [own, NONE, NONE];
        }
        // A small spill is only in memory, so it does not depend on the free space.
        let in_memory = self.limits.volatile_queue_bytes_max as u64 / 2;
        let share = |it: Capacity| it.share(bytes).max(it.share_max().min(in_memory));
        let most = match policy.topic_bytes_max {
            0 => self.capacity().map_or(0, share),
            most => most,
        };
        let space = self.spill_space_limit(bytes);
        let space = space.map_or(NONE, |(limit, name)| Bound(limit, limit, "bytes", name));
        [space, Bound(bytes, most, "bytes", "topic_bytes_max"), NONE]
    }

    pub(in crate::broker) fn why_full(&self, place: Place) -> Refusal {
        let mut bounds = self.bounds(place).into_iter();
        let reached = bounds.rfind(Bound::is_reached);
        let Bound(_, limit, unit, key) = reached.unwrap_or(NONE);
        let cure = remedy(place);
        let place = match place {
            Place::Queue(queue) => self.address(Target::Queue(queue)).to_string(),
            Place::Topic(topic) | Place::Spill(topic) | Place::SpillSpace(topic) => {
                self.address(Target::Topic(topic)).to_string()
            }
            Place::Space(target, SpaceLimit::Share) => self.address(target).to_string(),
            Place::Space(target, SpaceLimit::Allowance) => {
                format!("the space for the {CHARGED} of {}", self.address(target))
            }
            Place::Space(target, SpaceLimit::Reserve(bytes)) => {
                format!(
                    "the space for a send of {bytes} bytes to {}, which has no consumer,",
                    self.address(target)
                )
            }
            Place::Budget(id, _) => {
                let budget = self.flow.ledger.budgets.get(id);
                format!("the space for {}", budget.map_or("", |it| &it.limit.scope))
            }
            Place::Store => "the store".to_owned(),
            Place::Temp => "the store for non-persistent messages".to_owned(),
            Place::Memory => "the memory for temporary queues".to_owned(),
            Place::Release(_) => "the commit in progress".to_owned(),
            Place::Disk | Place::DiskAfterWrite => "the disk".to_owned(),
            Place::Batch => "the pending log batch".to_owned(),
        };
        Refusal::Full {
            place,
            limit,
            unit,
            key,
            cure,
        }
    }

    /// In ActiveMQ the temporary store is not a part of the message store.
    fn has_separate_temp(&self) -> bool {
        self.limits.temp_bytes_max > 0
            && self
                .limits
                .compatibility
                .selects(Difference::TemporaryStore)
    }

    /// The bytes that count against `store_bytes_max`.
    pub(in crate::broker) fn store_usage(&self) -> u64 {
        if self.has_separate_temp() {
            self.stored_bytes().saturating_sub(self.flow.temp.bytes())
        } else {
            self.stored_bytes()
        }
    }

    /// The bytes that count against `temp_bytes_max`.
    pub(in crate::broker) fn temp_usage(&self) -> u64 {
        if self
            .limits
            .compatibility
            .selects(Difference::TemporaryStore)
        {
            self.flow.temp.bytes()
        } else {
            self.stored_bytes()
        }
    }

    pub(super) fn store_bound(&self) -> Bound {
        let limit = self.limits.store_bytes_max;
        Bound(self.store_usage(), limit, "bytes", "store_bytes_max")
    }

    /// The limit on messages that overflow from memory to the store.
    pub(super) fn overflow_bound(&self) -> Bound {
        let (store, temp) = (self.limits.store_bytes_max, self.limits.temp_bytes_max);
        if temp == 0 || (!self.has_separate_temp() && (1..=temp).contains(&store)) {
            return self.store_bound();
        }
        Bound(self.temp_usage(), temp, "bytes", "temp_bytes_max")
    }

    /// The usage, size and key of that limit. Without a limit, the size is `u64::MAX`.
    pub(in crate::broker) fn overflow_usage(&self) -> (u64, u64, &'static str) {
        let Bound(used, limit, _, key) = self.overflow_bound();
        (used, if limit == 0 { u64::MAX } else { limit }, key)
    }

    /// The space that destinations share; `None` if they have no default limits.
    fn capacity(&self) -> Option<Capacity> {
        let limit = self.limits.store_bytes_max;
        // A shortage blocks producers by its own rules.
        let disk = self
            .flow
            .disk_capacity
            .filter(|_| self.flow.disk_shortage.is_none());
        (limit > 0 && !self.has_separate_temp()).then(|| Capacity {
            bytes: disk.map_or(limit, |disk| disk.min(limit)),
            used: self.stored_bytes(),
        })
    }

    /// Whether any of the [`Self::space_limits`] can be reached. Most sends need only this test.
    pub(super) fn is_space_contested(&self) -> bool {
        // Destinations count a shared body in full.
        let shared = self.outbox.encoder.bodies.shared_bytes;
        !self.flow.ledger.budgets.is_empty()
            || self
                .capacity()
                .is_some_and(|it| it.used + shared >= it.share_max())
    }

    /// The limits of a destination that depend on other destinations.
    pub(in crate::broker) fn space_limits(&self, target: Target) -> impl Iterator<Item = Place> {
        let own = [SpaceLimit::Share, SpaceLimit::Allowance].map(|it| Place::Space(target, it));
        let budgets = self.flow.ledger.budgets.of(target).iter();
        budgets.map(move |id| Place::Budget(*id, target)).chain(own)
    }

    /// Whether so many more bytes would take the reserve of the store.
    pub(super) fn is_large_for_store(&self, bytes: u64) -> bool {
        self.capacity()
            .is_some_and(|it| bytes > it.send_bytes_max())
    }

    /// The place where such a send waits, unless its destination has a consumer.
    pub(super) fn reserve_for(
        &self,
        target: Target,
        copy: (&Message, bool),
        bytes: u64,
    ) -> Option<Place> {
        let place = Place::Space(
            target,
            SpaceLimit::Reserve(bytes.try_into().unwrap_or(u32::MAX)),
        );
        (self.is_full(place) && self.needs_store(target, copy)).then_some(place)
    }

    /// The stored bytes of a destination's own messages.
    pub(super) fn own_bytes(&self, target: Target) -> u64 {
        match target {
            Target::Queue(key) => self.feeds[key].stored_bytes(),
            Target::Topic(key) => self.topics[key].record.bytes,
        }
    }

    fn space_bound(&self, target: Target, limit: SpaceLimit) -> Bound {
        let Some(capacity) = self.capacity().filter(|_| self.is_known(target)) else {
            return NONE;
        };
        let policy = self.policy_of(target);
        let (explicit, key) = match target {
            Target::Queue(_) => (policy.queue_bytes_max, "queue_bytes_max"),
            Target::Topic(_) => (policy.topic_bytes_max, "topic_bytes_max"),
        };
        let share = |used, key| Bound(used, capacity.share(used), "bytes", key);
        match limit {
            SpaceLimit::Allowance => {
                share(self.flow.ledger.charged(self.address(target)), ALLOWANCE)
            }
            _ if explicit > 0 || self.is_temporary(target) => NONE,
            SpaceLimit::Share => share(self.own_bytes(target), key),
            SpaceLimit::Reserve(_) if self.is_read(target) => NONE,
            SpaceLimit::Reserve(bytes) => Bound(
                bytes.into(),
                capacity.send_bytes_max().saturating_add(1),
                "bytes",
                key,
            ),
        }
    }

    fn is_read(&self, target: Target) -> bool {
        match target {
            Target::Queue(key) => !self.feeds[key].consumers.is_empty(),
            Target::Topic(key) => self.topics[key].awake.len() == self.topics[key].durables.len(),
        }
    }

    fn budget_bound(&self, id: BudgetId) -> Bound {
        let budget = self.flow.ledger.budgets.get(id);
        budget.map_or(NONE, |it| {
            Bound(it.used(), it.limit.bytes_max, "bytes", "total_bytes_max")
        })
    }

    /// An empty queue with a consumer takes one more message. Otherwise a worker whose input fills the budget could
    /// never send its result. A queue that turns such messages into dead letters soon loses this right.
    fn budget_bound_for(&self, id: BudgetId, target: Target) -> Bound {
        let bound @ Bound(used, max, ..) = self.budget_bound(id);
        let passes = bound.is_reached()
            && used / 2 < max
            && matches!(target, Target::Queue(_))
            && self.is_known(target)
            && self.own_bytes(target) == 0
            && self.is_read(target)
            && self.flow.ledger.charged(self.address(target)) < max / 8;
        if passes { NONE } else { bound }
    }

    /// The account of a scheduled message for `target`, or else for the first address in `destination`.
    pub(in crate::broker) fn schedule_account(
        &mut self,
        target: Option<Target>,
        destination: &str,
    ) -> u64 {
        let address = match target.filter(|it| self.is_known(*it)) {
            Some(target) => Some(self.address(target)),
            None => Address::parse_all(destination, usize::MAX)
                .ok()
                .and_then(|all| all.first().copied()),
        };
        let Some((kind, name)) = address.map(|it| (it.kind, it.name.to_owned())) else {
            return 0;
        };
        self.flow
            .ledger
            .open(Holder::Schedule, Address { kind, name: &name })
    }

    /// The policy and the limits of a destination.
    pub fn effective(&self, destination: &Destination) -> Result<Effective, Failure> {
        let target = self.existing(destination)?;
        let policy = self.policy_of(target).clone();
        let mut own: Vec<Bound> = self.own_bounds(target).collect();
        if let Target::Topic(key) = target
            && policy.blocks()
        {
            let spilled = self.topics[key].spilled_bytes;
            own.push(Bound(
                spilled,
                policy.spill_bytes_max,
                "bytes",
                "spill_bytes_max",
            ));
        }
        own.extend(Some(self.space_bound(target, SpaceLimit::Allowance)).filter(|it| it.0 > 0));
        let budgets = self.flow.ledger.budgets.of(target).iter();
        let limits = (own.into_iter().map(|bound| bound.describe(false)))
            .chain(budgets.map(|id| self.describe_budget(*id)))
            .chain(self.store_limits());
        let limits = limits.filter(|limit| limit.max > 0).collect();
        Ok(Effective { policy, limits })
    }

    fn store_limits(&self) -> impl Iterator<Item = Limit> {
        let (store, overflow) = (self.store_bound(), self.overflow_bound());
        let bounds = [store]
            .into_iter()
            .chain((overflow.3 != store.3).then_some(overflow));
        bounds.map(|bound| bound.describe(true))
    }

    fn describe_budget(&self, id: BudgetId) -> Limit {
        let budgets = &self.flow.ledger.budgets;
        Limit {
            scope: budgets
                .get(id)
                .map(|it| it.limit.scope.clone())
                .unwrap_or_default(),
            largest: self.largest(budgets.members(id), Some(id)),
            ..self.budget_bound(id).describe(false)
        }
    }

    /// The limits on several destinations that are at least three quarters used, with the destinations that use most.
    pub(in crate::broker) fn filled_limits(&self) -> Vec<Limit> {
        let is_filled = |used, max: u64| max > 0 && used >= max / 4 * 3;
        let store = self
            .store_limits()
            .filter(|it| is_filled(it.used, it.max))
            .map(|limit| {
                let queues = self.queues_by_name.keys().copied().map(Target::Queue);
                let all = queues.chain(self.topics_by_name.keys().copied().map(Target::Topic));
                let largest = if self.has_separate_temp() && limit.key == "temp_bytes_max" {
                    let temp = |target| {
                        (
                            self.address(target),
                            false,
                            self.flow.temp.of(target) + self.spilled_bytes(target),
                        )
                    };
                    largest(all.map(temp))
                } else {
                    self.largest(all, None)
                };
                Limit { largest, ..limit }
            });
        let budgets = self.flow.ledger.budgets.ids().filter(|id| {
            let Bound(used, max, ..) = self.budget_bound(*id);
            is_filled(used, max)
        });
        store
            .chain(budgets.map(|id| self.describe_budget(id)))
            .collect()
    }

    fn spilled_bytes(&self, target: Target) -> u64 {
        match target {
            Target::Queue(_) => 0,
            Target::Topic(key) => self.topics[key].spilled_bytes,
        }
    }

    /// The largest of these destinations, and of the charges to the store or to a budget.
    fn largest(
        &self,
        targets: impl Iterator<Item = Target>,
        budget: Option<BudgetId>,
    ) -> Vec<Occupant> {
        let own = targets.map(|target| {
            let bytes = match target {
                Target::Queue(key) => self
                    .own_bytes(target)
                    .saturating_sub(self.feeds[key].charged_bytes()),
                Target::Topic(key) => self.topics[key].stored_bytes(),
            };
            (self.address(target), false, bytes)
        });
        let charges = self.flow.ledger.charges(budget);
        largest(own.chain(charges.map(|(address, bytes)| (address, true, bytes))))
    }

    /// The size at which a destination is full while the others keep their sizes; 0 means no limit.
    pub(in crate::broker) fn effective_bytes_max(&self, target: Target) -> u64 {
        let store = (!self.is_temporary(target)).then(|| self.store_bound());
        let budgets = self.flow.ledger.budgets.of(target).iter();
        let bounds = self
            .own_bounds(target)
            .chain(store)
            .chain(budgets.map(|id| self.budget_bound(*id)));
        let sizes =
            bounds.filter_map(|Bound(_, max, unit, _)| (unit == "bytes" && max > 0).then_some(max));
        sizes.min().unwrap_or(0)
    }

    fn own_bounds(&self, target: Target) -> impl Iterator<Item = Bound> {
        let explicit = self.bounds(match target {
            Target::Queue(key) => Place::Queue(key),
            Target::Topic(key) => Place::Topic(key),
        });
        [self.space_bound(target, SpaceLimit::Share)]
            .into_iter()
            .chain(explicit)
    }
}

/// The largest entries. Each has a destination, whether the bytes are only charged to it, and the bytes.
fn largest<'a>(all: impl Iterator<Item = (Address<'a>, bool, u64)>) -> Vec<Occupant> {
    let mut top: Vec<(Address<'_>, bool, u64)> = Vec::new();
    for entry in all.filter(|it| it.2 > 0) {
        top.insert(top.partition_point(|it| it.2 >= entry.2), entry);
        top.truncate(OCCUPANTS_MAX);
    }
    let occupant = |(address, is_charged, bytes): (Address<'_>, bool, u64)| Occupant {
        destination: address.to_string(),
        is_charged,
        bytes,
    };
    top.into_iter().map(occupant).collect()
}
