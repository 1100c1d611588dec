//! Passes the core's effects to the session, and writes the resulting frames.

use std::sync::Arc;

use replicamq_core::Effect;
use replicamq_protocols::session::{Unconverted, is_wrapped};
use replicamq_protocols::websocket::WebSocket;
use replicamq_transport::clock;

use super::{Conversation, End, WRITE_BYTES, buffers, whole};

impl Conversation<'_> {
    /// A message may be many times as large when it is written as in the core, which bounds what is in a
    /// group: its body may have been deflated. So each goes to the socket before the next is made.
    pub(super) async fn encode(&mut self, first: Vec<Effect>) -> Result<(), End> {
        let now_ms = clock::monotonic_ms();
        let mut group = Some(first);
        while let Some(mut effects) = group.take() {
            self.session.set_unix_ms(clock::unix_ms());
            for effect in &mut effects {
                if self.must_write_before(effect) {
                    self.write_out().await?;
                    // Others have their turn, however fast this client reads.
                    tokio::task::yield_now().await;
                }
                if self.local.is_revoked() && !self.passes_after_revocation(effect) {
                    continue;
                }
                if self.session.laborious(effect).is_some() {
                    self.write_out().await?;
                }
                // A closed WebSocket discards output, which must not count as delivered.
                if matches!(effect, Effect::Deliver(_))
                    && self.websocket.as_ref().is_some_and(WebSocket::is_over)
                {
                    continue;
                }
                let (mut stored, mut memory) = (None, None);
                if let Effect::Deliver(delivery) = effect
                    && is_wrapped(&delivery.message)
                {
                    stored = Some(Arc::clone(&delivery.message));
                    memory = Box::pin(self.unwrap(effect)).await?;
                }
                // The client may have left it meanwhile.
                if let Some(message) = self.session.laborious(effect).cloned() {
                    let conversion = self.session.conversion(effect);
                    memory = Box::pin(self.convert(message, conversion, memory)).await?;
                }
                if let Some(message) = whole::message_of(effect)
                    && self.session.needs_inline_body(message)
                {
                    stored = Some(Arc::clone(message));
                    memory = Box::pin(self.inline(message)).await?;
                }
                buffers::borrow_output(&mut self.out.write);
                let from = self.out.write.len();
                self.session.effect(effect, now_ms, &mut self.out.write);
                if let Some(stored) = stored
                    && let Some(inline) = whole::message_of(effect)
                {
                    // The group would keep the body in memory.
                    *inline = stored;
                }
                match self.session.take_gap() {
                    // Boxed, so that an idle connection's task does not carry its state.
                    Some(gap) => Box::pin(self.download(&gap, from)).await?,
                    None => self.enclose(from),
                }
                if let Some(all) = self.session.take_unconverted() {
                    Box::pin(self.reject(all)).await?;
                }
                if let Some(memory) = memory {
                    Box::pin(self.write_whole(memory)).await?;
                }
            }
            if self.out.write.len() < WRITE_BYTES {
                group = self.ahead.pop().or_else(|| self.outbox.try_recv().ok());
            }
        }
        Ok(())
    }

    /// Whether there is output that the kernel has not taken, here or inside TLS.
    pub(super) fn has_output(&self) -> bool {
        !self.out.write.is_empty() || self.stream.holds_back()
    }

    pub(super) async fn write_out(&mut self) -> Result<(), End> {
        if !self.has_output() {
            return Ok(());
        }
        self.wait_for_lease().await?;
        let is_prompt = self.write_some()?;
        if let Some(state) = &mut self.at_most_once {
            state.note_write(is_prompt);
        }
        if !is_prompt {
            Box::pin(self.write_slowly(None)).await?;
        }
        self.wrote().await
    }

    /// All output has gone to the socket.
    pub(super) async fn wrote(&mut self) -> Result<(), End> {
        buffers::release_output(&mut self.out.write);
        self.report_written().await
    }

    /// The kernel has taken all deliveries that were encoded.
    pub(super) async fn report_written(&mut self) -> Result<(), End> {
        if let Some(state) = &mut self.at_most_once {
            state.release(&mut self.out.commands);
        }
        self.session.written(&mut self.out.commands);
        self.hand_over(0).await
    }

    /// The rejections bypass the quota's backlog, as the reports of later written deliveries do.
    async fn reject(&mut self, all: Vec<Unconverted>) -> Result<(), End> {
        for one in all {
            self.refusals.write_unconverted(&one);
            self.out.commands.push(one.rejection());
        }
        self.hand_over(0).await
    }
}
