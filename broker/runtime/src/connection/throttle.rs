//! Slows a client that exceeds the rate of a quota.
//!
//! The commands from its first delayed send on stay here in order, and its input is not processed until they have been
//! submitted. Receipts, deliveries and heartbeats are still written.

use replicamq_core::{Command, Effect, Refusal};
use replicamq_transport::clock;
use tokio::sync::OwnedSemaphorePermit;

use super::read_ahead::ReadAhead;
use super::{Conversation, End, Flow, KeepAlive};
use crate::base::rates::RETRY_MS;

/// Draining ends when nothing is throttled and neither the socket nor the broker has had anything for this long.
const DRAIN_IDLE_MS: u64 = 10_000;

/// Exists until the connection has been read for [`RETRY_MS`] without a delay: more sends may be in the socket.
#[derive(Default)]
pub(super) struct Backlog {
    commands: Vec<Command>,
    retry_ms: u64,
    /// Covers a large frame among the commands.
    memory: Option<OwnedSemaphorePermit>,
    pub(super) input: ReadAhead,
}

impl Conversation<'_> {
    fn first_delayed(&self) -> Option<&Command> {
        self.backlog.as_ref()?.commands.first()
    }

    /// Whether the client waits for the backlog of its previous connection.
    pub(super) fn awaits_predecessor(&self) -> bool {
        matches!(self.first_delayed(), Some(Command::Connect { .. }))
    }

    /// When `take_input` has to run for the backlog's sake.
    pub(super) fn backlog_due_ms(&self) -> Option<u64> {
        self.backlog.as_ref().map(|backlog| backlog.retry_ms)
    }

    pub(super) fn has_read_ahead(&self) -> bool {
        self.backlog.as_ref().is_some_and(|it| !it.input.is_empty())
    }

    pub(super) fn read_ahead(&mut self) -> Result<(), End> {
        if let Some(backlog) = self.backlog.as_mut().filter(|it| !it.commands.is_empty()) {
            backlog
                .input
                .fill(&mut self.stream, &self.budget.read_ahead)?;
        }
        Ok(())
    }

    pub(super) fn report_cut_off(&self, end: &Result<(), End>) {
        if matches!(end, Err(End::Socket(_)))
            && self.backlog.as_ref().is_some_and(|it| it.input.is_full)
        {
            self.local.meter().count_cut_off();
            let client_id = self.refusals.client_id();
            tracing::warn!(peer = %self.address, client_id, "a throttled client left before all its input was read, so its last unconfirmed sends may be lost: let it wait for a confirmation, or raise its quota");
        }
    }

    /// Leaves only those commands in the output that may be submitted now, starting with the delayed ones. Returns
    /// whether that paused or resumed the session, which must then look at its input again.
    pub(super) fn throttle(&mut self) -> bool {
        let was_throttled = self.first_delayed().is_some();
        let commands = &mut self.out.commands;
        if let Some(backlog) = &mut self.backlog {
            backlog.commands.append(commands);
            std::mem::swap(commands, &mut backlog.commands);
        } else if commands.is_empty() {
            return false;
        }
        let meter = self.local.meter();
        let delay = meter.admit(commands);
        if let Some(delay) = delay {
            let backlog = self.backlog.get_or_insert_default();
            backlog.commands = commands.split_off(delay.index);
            backlog.retry_ms = delay.retry_ms;
            meter.begin_backlog();
        } else if let Some(backlog) = &mut self.backlog {
            let now_ms = clock::monotonic_ms();
            backlog.memory = None;
            if was_throttled
                || self.flow != Flow::Read
                || !backlog.input.is_empty()
                || self.stream.unread_bytes() > 0
            {
                backlog.retry_ms = now_ms + RETRY_MS;
            } else if backlog.retry_ms <= now_ms {
                self.backlog = None;
                meter.end_backlog();
            }
        }
        let has_changed = delay.is_some() != was_throttled;
        if has_changed {
            self.session.set_throttled(delay.is_some());
        }
        has_changed
    }

    /// Releases the memory of a large frame, unless its commands are delayed.
    pub(super) fn release_frame(&mut self, memory: OwnedSemaphorePermit) {
        if let Some(backlog) = self.backlog.as_mut().filter(|it| !it.commands.is_empty()) {
            backlog.memory = Some(self.budget.for_throttled(memory));
        }
    }

    /// Submits the rest of a departed client's input, still at its rate. Nothing is written, so no delivery counts as
    /// acknowledged.
    pub(super) async fn drain_backlog(&mut self) -> Result<(), End> {
        self.keep_alive = KeepAlive::default();
        self.withheld = None;
        loop {
            self.take_input().await?;
            self.out.write.clear();
            let retry_ms = self.first_delayed().and(self.backlog_due_ms());
            if retry_ms.is_none() && self.session.is_closing() {
                return Ok(());
            }
            if let Some(group) = self.ahead.pop() {
                self.absorb(group)?;
                continue;
            }
            let due_ms = retry_ms.unwrap_or_else(|| clock::monotonic_ms() + DRAIN_IDLE_MS);
            let reads = self.hears();
            if reads && self.has_read_ahead() {
                tokio::task::yield_now().await;
                self.read()?;
                continue;
            }
            // Every arm only waits, and loses nothing when it is cancelled.
            tokio::select! {
                biased;
                group = self.outbox.recv() => self.absorb(group.ok_or(End::Retired)?)?,
                () = self.room.given() => {}
                readable = self.stream.readable(), if reads => {
                    readable?;
                    tokio::task::yield_now().await;
                    self.read()?;
                }
                () = clock::until(Some(due_ms)) => if retry_ms.is_none() {
                    return Ok(());
                },
            }
        }
    }

    /// Gives the session the responses that it may be waiting for. Fails if the broker has dropped the connection.
    fn absorb(&mut self, group: Vec<Effect>) -> Result<(), End> {
        if self.local.is_revoked() {
            return Err(End::Revoked);
        }
        for effect in group {
            match effect {
                Effect::Refused {
                    refusal: Refusal::NotConnected,
                    ..
                } => return Err(End::Closed),
                Effect::Deliver(_) | Effect::Bridge { .. } => {}
                _ => self
                    .session
                    .effect(&effect, clock::monotonic_ms(), &mut self.out.write),
            }
        }
        Ok(())
    }
}
