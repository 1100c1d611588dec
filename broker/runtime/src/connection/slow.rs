//! Writing to a client that reads slowly: it is heard meanwhile, and so is the node.

use std::pin::pin;

use replicamq_core::Effect;
use replicamq_protocols::session::earliest;
use tokio::time::sleep;

use super::{Conversation, End, WRITE_BYTES, WRITE_STALL};
use replicamq_transport::clock;

/// What happened while a client was written to.
enum Stirred {
    /// More can be written, or there is room for what the client says.
    Free,
    /// The client said something.
    Heard,
    /// The node did.
    Told(Vec<Effect>),
    /// A throttled send or a held command may be due.
    Backlog,
}

impl Conversation<'_> {
    /// Writes as the client reads, and hears it meanwhile: it may write before it reads on. Returns
    /// at `until_ms` even if output is left.
    pub(super) async fn write_slowly(&mut self, until_ms: Option<u64>) -> Result<(), End> {
        let mut stall = pin!(sleep(WRITE_STALL));
        let mut unread = 0;
        let mut answers_max = WRITE_BYTES;
        loop {
            // Both ends of a bridge may be writing, and would otherwise wait for each other.
            let has_space = self.is_bridge || (answers_max > 0 && !self.ahead.is_full());
            let hears = has_space && self.hears();
            let stirred = tokio::select! {
                biased;
                () = clock::until(until_ms) => return Ok(()),
                stirred = self.stirs(hears) => Some(stirred?),
                () = &mut stall => None,
            };
            match stirred {
                Some(Stirred::Heard) => {
                    let answers = self.hear_meanwhile().await?;
                    answers_max = answers_max.saturating_sub(answers);
                    stall.set(sleep(WRITE_STALL));
                }
                Some(Stirred::Told(group)) => self.look_ahead(group).await?,
                Some(Stirred::Free) => {}
                Some(Stirred::Backlog) => self.take_input().await?,
                None => {
                    // Whoever agreed to no signs of life is gone when its machine answers no more: the system
                    // knows.
                    let (before, now_ms) = (unread, clock::monotonic_ms());
                    unread = self.stream.unread_bytes();
                    if unread > before {
                        self.session.heard(now_ms);
                    } else if self.session.is_silent(now_ms) {
                        return Err(End::Stalled);
                    }
                    stall.set(sleep(WRITE_STALL));
                }
            }
            self.check_withheld()?;
            self.wait_for_lease().await?;
            let left = self.output().len();
            if self.write_some()? {
                return Ok(());
            }
            if self.output().len() < left {
                stall.set(sleep(WRITE_STALL));
            }
        }
    }

    /// Waits until more can be written, or there is something to do meanwhile.
    async fn stirs(&mut self, hears: bool) -> Result<Stirred, End> {
        let backlog_due_ms = earliest([self.backlog_due_ms(), self.held_due_ms()]);
        let (stream, ahead) = (&mut self.stream, &self.ahead);
        let writable = async {
            if hears {
                return stream.writable_or_heard().await;
            }
            stream.writable().await.map(|()| true)
        };
        // Every arm only waits; cancelled, none loses anything.
        tokio::select! {
            biased;
            Some(group) = self.outbox.recv(), if !ahead.is_full() => Ok(Stirred::Told(group)),
            () = self.room.given() => Ok(Stirred::Free),
            () = clock::until(backlog_due_ms) => Ok(Stirred::Backlog),
            writable = writable => Ok(if writable? { Stirred::Free } else { Stirred::Heard }),
        }
    }

    /// Keeps what the node says for later, but for a word to stop, or to go on: the client may wait for that.
    async fn look_ahead(&mut self, mut group: Vec<Effect>) -> Result<(), End> {
        let is_word = |effect: &mut Effect| {
            matches!(
                effect,
                Effect::Waits { .. } | Effect::Hold { .. } | Effect::Resume { .. }
            )
        };
        let words: Vec<Effect> = group.extract_if(.., is_word).collect();
        self.ahead.push(group);
        if words.is_empty() {
            return Ok(());
        }
        for word in words {
            let now_ms = clock::monotonic_ms();
            self.session.effect(&word, now_ms, &mut self.out.write);
        }
        self.take_input().await
    }

    /// A client of one thread reads on only when all that it wrote was taken. How many bytes are to be said to that:
    /// too many once it has hung up, which the next read tells again.
    async fn hear_meanwhile(&mut self) -> Result<usize, End> {
        // Else a task that has had its share of the thread finds nothing to read, again and again.
        tokio::task::yield_now().await;
        let before = self.out.write.len();
        match self.read() {
            Err(End::HungUp) if !self.is_bridge => return Ok(usize::MAX),
            heard => heard?,
        }
        self.take_input().await?;
        Ok(self.out.write.len().saturating_sub(before))
    }
}
