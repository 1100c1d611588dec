//! Limits the loss of a consumer whose messages are removed when they are written to what has reached its machine.
//!
//! The kernel keeps little unsent output for such a connection, and a delivery is reported only after the kernel has
//! taken it.

use replicamq_core::{Command, Effect};
use replicamq_transport::clock;

use super::{Conversation, End, KeepAlive, WRITE_BYTES, whole};

/// The kernel takes no more output while it has this much to send. Its own limit is several megabytes.
const UNSENT_BYTES_MAX: u32 = 16 << 10;

/// A client keeps up when this many writes in a row did not wait.
const PROMPT_WRITES: u8 = 4;

/// The end of a subscription waits this long for its last deliveries to be written. After that the client is assumed
/// to stay and read them.
const HOLD_MS: u64 = 5_000;

/// The same is assumed when the client has sent this much meanwhile.
const HELD_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct AtMostOnce {
    prompt_writes: u8,
    held: Option<Held>,
}

/// The commands from a client that ended a subscription while its deliveries were being written.
#[derive(Debug)]
struct Held {
    commands: Vec<Command>,
    bytes: usize,
    due_ms: u64,
}

fn is_report(command: &Command) -> bool {
    matches!(command, Command::Written { .. })
}

impl AtMostOnce {
    pub(super) fn note_write(&mut self, is_prompt: bool) {
        self.prompt_writes = if is_prompt {
            self.prompt_writes.saturating_add(1)
        } else {
            0
        };
    }

    /// Deliveries are reported a batch at a time. If a batch did not fit into the socket, a client that leaves early
    /// would read the same first messages after every reconnection.
    fn is_batch_full(&self, bytes: usize, next: &Effect) -> bool {
        let bytes_max = if self.prompt_writes < PROMPT_WRITES {
            UNSENT_BYTES_MAX as usize
        } else {
            WRITE_BYTES
        };
        let Effect::Deliver(delivery) = next else {
            return bytes >= bytes_max;
        };
        let message = &delivery.message;
        let next_bytes = message.body.len() + message.envelope.len();
        bytes > 0 && (message.external_body.is_some() || bytes + next_bytes > bytes_max)
    }

    /// Takes `commands`, which came from `bytes` of input, if they have to wait for unfinished output.
    fn hold(&mut self, commands: &mut Vec<Command>, bytes: usize) {
        if self.held.is_none() && !commands.iter().any(is_report) {
            return;
        }
        let now_ms = clock::monotonic_ms();
        let held = self.held.get_or_insert_with(|| Held {
            commands: Vec::new(),
            bytes: 0,
            due_ms: now_ms + HOLD_MS,
        });
        held.bytes += bytes.max(whole::body_bytes(commands));
        held.commands.append(commands);
        if held.due_ms <= now_ms || held.bytes > HELD_BYTES_MAX {
            self.release(commands);
        }
    }

    /// Puts the held commands in front of `commands`.
    pub(super) fn release(&mut self, commands: &mut Vec<Command>) {
        if let Some(held) = self.held.take() {
            commands.splice(..0, held.commands);
        }
    }
}

impl Conversation<'_> {
    fn begin_at_most_once(&mut self) {
        self.stream.limit_unsent(UNSENT_BYTES_MAX);
        self.at_most_once = Some(Box::default());
    }

    /// Examines the commands that came from `bytes` of input, before they are submitted.
    pub(super) fn guard_commands(&mut self, bytes: usize) {
        let is_writing = self.wire.is_some() || self.has_output();
        let begins = |it: &Command| matches!(it, Command::Subscribe(it) if it.removes_on_write());
        match &mut self.at_most_once {
            Some(state) if is_writing => state.hold(&mut self.out.commands, bytes),
            Some(state) => state.release(&mut self.out.commands),
            None if self.out.commands.iter().any(begins) => self.begin_at_most_once(),
            None => {}
        }
    }

    /// Whether the output has to be written before this effect is encoded.
    pub(super) fn must_write_before(&mut self, effect: &Effect) -> bool {
        if self.at_most_once.is_none() && self.session.removes_on_write(effect) {
            self.begin_at_most_once();
        }
        let bytes = self.out.write.len();
        match &self.at_most_once {
            Some(state) => state.is_batch_full(bytes, effect),
            None => bytes >= WRITE_BYTES,
        }
    }

    /// When `take_input` has to run for the sake of held commands.
    pub(super) fn held_due_ms(&self) -> Option<u64> {
        Some(self.at_most_once.as_ref()?.held.as_ref()?.due_ms)
    }

    /// Submits the held commands of a connection that has ended, except the reports of what was never written.
    pub(super) async fn submit_held(&mut self) -> Result<(), End> {
        if let Some(state) = &mut self.at_most_once {
            state.release(&mut self.out.commands);
        }
        self.out.commands.retain(|command| !is_report(command));
        self.keep_alive = KeepAlive::default();
        self.hand_over(0).await
    }
}
