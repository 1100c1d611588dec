//! What a session notes of its reading: whether silence means anything, how long the frame at hand
//! has been large, and what waits for room in the broker.

use replicamq_core::Effect;

use super::Flow;

/// More than the heartbeats of one inactivity timeout, and less than one TCP segment.
const PROGRESS_BYTES: usize = 256;

/// What the client sent and the broker has no room for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Line {
    #[default]
    Empty,
    Waiting,
    /// It is so much that the client is read no further.
    Held,
}

/// The reading side of one session.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    /// The reader was told to leave bytes in the socket, so that silence means nothing.
    stopped: bool,
    /// How much input was left behind by the last call.
    left_bytes: usize,
    /// Since when the frame at hand has been large.
    large_since_ms: Option<u64>,
    /// The reader waits for room and leaves bytes in the socket meanwhile.
    roomless: bool,
    /// A quota delays sends that have been read.
    is_throttled: bool,
    line: Line,
}

impl Intake {
    /// The session looks at its input. True: something has come, or may have while nobody read.
    pub(crate) fn begin(&mut self, input_bytes: usize) -> bool {
        let heard = !self.is_read() || input_bytes > self.left_bytes;
        self.roomless = false;
        heard
    }

    /// Whether the new input only adds a few bytes to an incomplete frame. Call it before [`Self::begin`].
    pub(crate) fn is_trickle(&self, input_bytes: usize) -> bool {
        self.is_read()
            && self.left_bytes > 0
            && input_bytes / PROGRESS_BYTES == self.left_bytes / PROGRESS_BYTES
    }

    /// A frame has come whole, or none will any more.
    pub(crate) fn whole(&mut self) {
        self.large_since_ms = None;
    }

    /// The session goes on with this flow, and leaves so much of a frame behind.
    pub(crate) fn end(&mut self, flow: Flow, left_bytes: usize, large_bytes: usize, now_ms: u64) {
        self.stopped = matches!(flow, Flow::Full | Flow::Wait);
        self.left_bytes = left_bytes;
        if flow == Flow::Read && left_bytes >= large_bytes {
            self.large_since_ms.get_or_insert(now_ms);
        } else {
            self.large_since_ms = None;
        }
    }

    /// Silence means nothing while bytes are left in the socket.
    pub(crate) fn is_read(&self) -> bool {
        !self.stopped && !self.roomless
    }

    /// Since when the frame at hand has been large.
    pub(crate) fn large_since_ms(&self) -> Option<u64> {
        self.large_since_ms
    }

    /// Nothing is read until there is room for the frame at hand.
    pub(crate) fn wait_for_room(&mut self) {
        self.roomless = true;
    }

    pub(crate) fn is_roomless(&self) -> bool {
        self.roomless
    }

    /// The broker tells that it has no room for what the client sent, or has some again.
    pub(crate) fn note(&mut self, effect: &Effect) {
        match effect {
            // What was held stays so.
            Effect::Waits { .. } if self.line == Line::Empty => self.line = Line::Waiting,
            Effect::Hold { .. } => self.line = Line::Held,
            Effect::Resume { .. } => self.line = Line::Empty,
            _ => {}
        }
    }

    /// Something that the client sent waits for room in the broker.
    pub(crate) fn is_waiting(&self) -> bool {
        self.line != Line::Empty
    }

    /// So much waits that the client is read no further.
    pub(crate) fn is_held(&self) -> bool {
        self.line == Line::Held || self.is_throttled
    }

    pub(crate) fn set_throttled(&mut self, is_throttled: bool) {
        self.is_throttled = is_throttled;
    }
}
