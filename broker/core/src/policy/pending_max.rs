//! The limit on the messages that wait for one subscriber.

/// A topic's policy for a non-durable subscriber that cannot keep up with the producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SlowSubscriber {
    /// Drop the subscriber's oldest messages when it stops reading or its backlog reaches the limit.
    Drop,
    /// Block producers when the subscriber's backlog reaches the limit.
    Block,
}

/// How much may wait; nothing by default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PendingMax {
    pub(crate) messages: usize,
    pub(crate) bytes: usize,
}

impl PendingMax {
    pub(crate) const NONE: Self = Self {
        messages: usize::MAX,
        bytes: usize::MAX,
    };

    /// As many as of one, or of the other.
    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            messages: self.messages.max(other.messages),
            bytes: self.bytes.max(other.bytes),
        }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            messages: self.messages.saturating_add(other.messages),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    /// One message of any size is within the limit, unless that is 0 messages.
    pub(crate) fn is_exceeded(self, messages: usize, bytes: usize) -> bool {
        messages > self.messages || (messages > 1 && bytes > self.bytes)
    }

    /// As a client wishes it: fewer than else.
    pub(crate) fn within(self, own: Option<u32>) -> Self {
        let own = own.map_or(usize::MAX, |own| own as usize);
        Self {
            messages: self.messages.min(own),
            ..self
        }
    }
}

/// The limits of one subscriber.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingLimits {
    /// Messages beyond this spill. It is also what a stalled subscriber keeps of a topic that drops.
    pub(crate) buffer: PendingMax,
    /// The limit that the client or a policy has set, which also applies to a subscriber that reads.
    pub(crate) explicit: PendingMax,
    pub(crate) is_set_by_client: bool,
}

impl PendingLimits {
    pub(crate) const NONE: Self = Self::fixed(PendingMax::NONE);

    pub(crate) const fn fixed(limit: PendingMax) -> Self {
        Self {
            buffer: limit,
            explicit: limit,
            is_set_by_client: false,
        }
    }

    /// The higher of each limit.
    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            buffer: self.buffer.or(other.buffer),
            explicit: self.explicit.or(other.explicit),
            ..self
        }
    }

    /// Lowers the limits to the client's own, if it has one.
    pub(crate) fn within(self, own: Option<u32>) -> Self {
        Self {
            buffer: self.buffer.within(own),
            explicit: self.explicit.within(own),
            is_set_by_client: self.is_set_by_client || own.is_some(),
        }
    }
}
