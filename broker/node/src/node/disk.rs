//! Passes a shortage of disk space to each broker that this node builds.

use replicamq_core::DiskShortage;

use super::Node;

impl Node {
    /// Blocks producers while a shortage is set.
    #[doc(hidden)]
    pub fn set_disk_shortage(&mut self, shortage: Option<DiskShortage>) {
        self.disk_shortage = shortage;
        self.with_broker(|broker, _| broker.set_disk_shortage(shortage));
    }
}
