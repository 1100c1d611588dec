//! Keeps bodies that a session handles as a whole within the memory budget, until their last byte is written.

use std::sync::Arc;

use replicamq_core::network::BridgeEvent;
use replicamq_core::{CHUNK_BYTES, Command, Effect};
use replicamq_proto::store::v1::Message;
use replicamq_protocols::session::{unwrap_cheaply, unwrap_for_delivery, unwrapped_bytes};
use replicamq_transport::clock;
use tokio::sync::OwnedSemaphorePermit;

use super::room::in_turn;
use super::{Conversation, End, WRITE_STALL};

/// The memory of a converted body that waits for an AMQP session window.
pub(super) struct Withheld {
    pub(super) memory: OwnedSemaphorePermit,
    /// What was left to write when `due_ms` was set.
    left_bytes: usize,
    /// When the client counts as stalled, unless it takes more.
    pub(super) due_ms: u64,
}

/// The bodies that these commands hold, which may have arrived over many reads.
pub(super) fn body_bytes(commands: &[Command]) -> usize {
    let bytes = |command: &Command| match command {
        Command::Send(send) => send.message.body.len(),
        _ => 0,
    };
    commands.iter().map(bytes).sum()
}

/// The message that an effect delivers or forwards.
pub(super) fn message_of(effect: &mut Effect) -> Option<&mut Arc<Message>> {
    match effect {
        Effect::Deliver(delivery) => Some(&mut delivery.message),
        Effect::Bridge { event, .. } => match &mut **event {
            BridgeEvent::Forward { message, .. } => Some(message),
            _ => None,
        },
        _ => None,
    }
}

impl Conversation<'_> {
    /// Replaces a message with one that holds its external body, and returns the memory for that.
    pub(super) async fn inline(
        &mut self,
        message: &mut Arc<Message>,
    ) -> Result<Option<OwnedSemaphorePermit>, End> {
        self.write_out().await?;
        let mut memory = None;
        // Bridges are few. They do not read while they wait, so two brokers could wait for each other.
        if !self.is_bridge
            && let Some(body) = &message.external_body
        {
            let bytes = usize::try_from(body.length).unwrap_or(usize::MAX);
            memory = Some(self.keeping_alive(self.budget.converted(bytes)).await?);
        }
        *message = self.load(message).await?;
        Ok(memory)
    }

    /// Replaces ActiveMQ's wrapper in a delivery with the AMQP message inside it, and returns the memory for that.
    /// A large one stays wrapped until the session is ready to write it.
    pub(super) async fn unwrap(
        &mut self,
        effect: &mut Effect,
    ) -> Result<Option<OwnedSemaphorePermit>, End> {
        let is_laborious = self.session.laborious(effect).is_some();
        let Some(message) = message_of(effect) else {
            return Ok(None);
        };
        let mut memory = None;
        let inner = if is_laborious {
            let bytes = unwrapped_bytes(message);
            if bytes > CHUNK_BYTES {
                memory = match self.withheld.take() {
                    Some(withheld) => Some(withheld.memory),
                    None => Some(self.keeping_alive(self.budget.converted(bytes)).await?),
                };
            }
            let turn = self.keeping_alive(self.budget.turn()).await?;
            let (whole, limit) = (self.load(message).await?, self.inflate_limit);
            let work = in_turn(turn, move || unwrap_for_delivery(&whole, limit));
            self.keeping_alive(work).await??
        } else {
            unwrap_cheaply(message)
        };
        if let Some(inner) = inner {
            *message = Arc::new(inner);
        }
        Ok(memory)
    }

    /// Writes a converted body, and keeps its memory for the part that the session withholds.
    pub(super) async fn write_whole(&mut self, memory: OwnedSemaphorePermit) -> Result<(), End> {
        self.write_converted().await?;
        self.withheld = Some(Box::new(Withheld {
            memory,
            left_bytes: usize::MAX,
            due_ms: 0,
        }));
        self.check_withheld()
    }

    /// Releases that memory when everything is written. Fails if the client takes nothing while others wait for it.
    pub(super) fn check_withheld(&mut self) -> Result<(), End> {
        let Some(withheld) = &mut self.withheld else {
            return Ok(());
        };
        let left_bytes = self.session.withheld_bytes() + self.out.write.len();
        let now_ms = clock::monotonic_ms();
        let has_advanced = left_bytes < withheld.left_bytes;
        if left_bytes == 0 {
            self.withheld = None;
        } else if has_advanced || withheld.due_ms <= now_ms {
            if !has_advanced && self.budget.is_converted_awaited() {
                return Err(End::Stalled);
            }
            withheld.left_bytes = left_bytes;
            withheld.due_ms = now_ms + WRITE_STALL.as_secs() * 1_000;
        }
        Ok(())
    }
}
