//! Frees the memory that a feed needs only while it delivers. Most queues of a large broker are idle.

use super::feed::Feed;
use super::gone::Gone;
use super::groups::Groups;
use super::redelivery::Failed;
use super::views::Views;
use crate::util::rare::blank;

/// A feed with consumers is idle once no message has left it for this long.
const IDLE_MS: u64 = 10_000;

blank!(Gone, Gone::default());
blank!(Groups, Groups::new(false));
blank!(Failed, Failed::default());
blank!(Views, Views::new());

impl Feed {
    pub(crate) fn shrink_if_idle(&mut self, now_ms: u64) {
        let has_left = self.consumers.is_empty();
        if self.in_flight > 0 || !has_left && now_ms.abs_diff(self.last_removal_ms) < IDLE_MS {
            return;
        }
        self.gone.free_if(Gone::is_blank);
        self.groups.free_if(Groups::is_blank);
        self.failed.free_if(Failed::is_blank);
        self.views.free_if(Views::is_blank);
        self.backlog.shrink();
        self.ring.shrink();
        self.consumers.shrink();
    }
}
