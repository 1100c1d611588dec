//! Passes a shortage of disk space to each broker that this node builds.

use super::Node;

impl Node {
    /// Blocks producers while `free_bytes_min` is set: the free space that the disk must have.
    #[doc(hidden)]
    pub fn set_disk_shortage(&mut self, free_bytes_min: Option<u64>) {
        self.disk_shortage = free_bytes_min;
        self.with_broker(|broker, _| broker.set_disk_shortage(free_bytes_min));
    }
}
