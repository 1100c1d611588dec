//! Passes the state of the disk to the quorum, and to each broker that this node builds.

use replicamq_core::DiskShortage;
use replicamq_quorum::StoreCondition;

use super::Node;

impl Node {
    /// Blocks producers while a shortage is set.
    pub fn set_disk_shortage(&mut self, shortage: Option<DiskShortage>) {
        self.disk_shortage = shortage;
        self.with_broker(|broker, _| broker.set_disk_shortage(shortage));
    }

    /// See [`replicamq_core::Broker::set_disk_headroom`]. It is repeated with each tick, so a new broker need not inherit it.
    pub fn set_disk_headroom(&mut self, bytes: u64) {
        self.with_broker(|broker, _| broker.set_disk_headroom(bytes));
    }

    /// Makes history give up its space while a shortage is near.
    pub fn set_disk_low(&mut self, is_low: bool) {
        self.is_disk_low = is_low;
        self.with_broker(|broker, _| broker.set_disk_low(is_low));
    }

    /// Whether this node's own disk is short of space, which limits a log that has no store.
    pub fn set_short_of_space(&mut self, is_short: bool) {
        self.quorum.set_short_of_space(is_short);
    }

    /// See [`replicamq_quorum::Quorum::set_store_condition`].
    pub fn set_store_condition(&mut self, condition: StoreCondition) {
        self.quorum.set_store_condition(condition);
    }
}
