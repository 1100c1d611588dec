//! The limit on the messages that wait for one subscriber.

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

    /// As a client wishes it: fewer than else.
    pub(crate) fn within(self, own: Option<u32>) -> Self {
        let own = own.map_or(usize::MAX, |own| own as usize);
        Self {
            messages: self.messages.min(own),
            ..self
        }
    }
}
