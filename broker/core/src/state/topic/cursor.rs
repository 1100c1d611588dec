//! The cursors of durable subscriptions that the selector index skips.
//!
//! An awake subscription has passed every message below `Topic::seen`, but a message that skips it does
//! not update its feed. Such a feed's `next` must never be stored or reported without this correction.

use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::topic::durables::Cursor;
use crate::state::topic::roster::Roster;
use crate::util::slab::{Key, Slab};

impl Feed {
    /// Advances a durable subscription past the messages that skipped it. Other feeds are unchanged.
    #[inline]
    pub(crate) fn pass_skipped(&mut self, key: Key<Feed>, topics: &Slab<Topic>) {
        if let Owner::Durable(durable) = &self.owner {
            let topic = &topics[durable.topic];
            if self.next < topic.seen && topic.awake.is_indexed(key) {
                self.next = topic.seen;
                self.backlog.visible = topic.seen;
            }
        }
    }

    /// The cursor of a durable subscription, given the fields `awake` and `seen` of its topic.
    pub(crate) fn cursor(&self, key: Key<Feed>, awake: &Roster<Feed>, seen: u64) -> Cursor {
        match self.backlog.lowest(u64::MAX) {
            u64::MAX if self.next <= seen && awake.is_indexed(key) => Cursor::CaughtUp,
            _ => Cursor::At(self.backlog.lowest(self.next)),
        }
    }
}

impl Topic {
    /// The lowest sequence that one of its durable subscriptions has not finished.
    pub(crate) fn lowest_of(&self, key: Key<Feed>, feed: &Feed) -> u64 {
        match feed.cursor(key, &self.awake, self.seen) {
            Cursor::At(sequence) => sequence,
            Cursor::CaughtUp => self.seen,
        }
    }
}
