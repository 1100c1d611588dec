//! The group that each consumer of an ordered queue has acknowledged last.
//!
//! Many clients acknowledge a message before their application works on it, such as JMS's `receive` under
//! `AUTO_ACKNOWLEDGE`. Only the consumer's next acknowledgement shows that the work is over, so the group cannot go to
//! another consumer before that.

use std::collections::BTreeMap;

use crate::api::ids::DeliveryId;
use crate::state::connection::Subscription;
use crate::state::queue::groups::Group;
use crate::util::slab::Key;

#[derive(Debug, Default)]
pub(crate) struct LastConsumers {
    by_group: BTreeMap<Group, Key<Subscription>>,
    by_consumer: BTreeMap<Key<Subscription>, (Group, DeliveryId)>,
}

impl LastConsumers {
    pub(super) fn of(&self, group: Group) -> Option<Key<Subscription>> {
        self.by_group.get(&group).copied()
    }

    pub(super) fn group_of(&self, consumer: Key<Subscription>) -> Option<Group> {
        self.by_consumer.get(&consumer).map(|(group, _)| *group)
    }

    /// The delivery that a consumer has acknowledged last, if that had a group.
    pub(crate) fn delivery_of(&self, consumer: Key<Subscription>) -> Option<DeliveryId> {
        self.by_consumer
            .get(&consumer)
            .map(|(_, delivery)| *delivery)
    }

    /// The consumer must have been [forgotten](Self::forget) since its previous acknowledgement.
    pub(crate) fn insert(
        &mut self,
        consumer: Key<Subscription>,
        group: Group,
        delivery: DeliveryId,
    ) {
        self.release(group);
        self.by_consumer.insert(consumer, (group, delivery));
        self.by_group.insert(group, consumer);
    }

    /// The group goes to another consumer.
    pub(crate) fn release(&mut self, group: Group) {
        if let Some(previous) = self.by_group.remove(&group) {
            self.by_consumer.remove(&previous);
        }
    }

    pub(crate) fn forget(&mut self, consumer: Key<Subscription>) {
        if let Some((group, _)) = self.by_consumer.remove(&consumer) {
            self.by_group.remove(&group);
        }
    }
}
