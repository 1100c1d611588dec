//! Divides the store between destinations, so that none can use up the space of the others.

pub(crate) mod budgets;
pub(crate) mod ledger;

/// The last 1/32 of the capacity is kept for destinations that hold little.
const RESERVE_PARTS: u64 = 32;

/// Within the reserve, a destination may hold 1/64 of the free space. A hundred unread ones leave a fifth of the reserve.
const SMALL_PARTS: u64 = 64;

/// The bytes that messages may take in the store, and the bytes that they do take.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    pub(crate) bytes: u64,
    pub(crate) used: u64,
}

impl Capacity {
    /// The limit of a destination that is alone in the store.
    pub(crate) fn share_max(self) -> u64 {
        self.bytes / 4 * 3
    }

    /// The size at which a destination that holds `own` bytes is full: where it holds three times the free space, or
    /// reaches the reserve. An empty destination is never full.
    pub(crate) fn share(self, own: u64) -> u64 {
        let available = self.bytes.saturating_sub(self.used.saturating_sub(own));
        let above_reserve = available.saturating_sub(self.bytes / RESERVE_PARTS);
        (available / 4 * 3)
            .min(above_reserve.max(available / (SMALL_PARTS + 1)))
            .max(1)
    }

    /// The largest send that leaves the reserve to others. Nothing is too large for an empty store.
    pub(crate) fn send_bytes_max(self) -> u64 {
        if self.used == 0 {
            return u64::MAX;
        }
        let free = self.bytes.saturating_sub(self.used);
        free.saturating_sub(self.bytes / RESERVE_PARTS)
            .max(free / SMALL_PARTS)
    }
}
