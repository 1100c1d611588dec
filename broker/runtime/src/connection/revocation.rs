//! Closes a connection whose login has ended, after answering the requests that the broker has accepted.
//!
//! A client repeats an unanswered send on its next connection, and reports it as refused if that login fails. So
//! a stored send must be confirmed, and an unconfirmed one must never be stored. The core drops the connection at
//! once, with its consumers and blocked sends, and only the socket stays open.

use std::time::Duration;

use replicamq_core::{Effect, Receipt, Refusal};

use super::{Conversation, End};
use crate::local::LocalConnection;

/// The longest wait for pending commits, and for the client to read their answers.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// Runs beside the conversation. Returns when that has to be cancelled, because it has not ended by itself.
pub(super) async fn enforce(revoked: impl Future<Output = End>, local: &LocalConnection) -> End {
    let end = revoked.await;
    if matches!(end, End::Revoked) && Box::pin(local.revoke()).await.is_ok() {
        tokio::time::sleep(ANSWER_TIME_MAX).await;
    }
    end
}

impl Conversation<'_> {
    /// Takes no further frames, and drops the commands that a quota has delayed.
    pub(super) fn stop_reading(&mut self) {
        self.backlog = None;
        self.session.set_throttled(true);
    }

    /// Whether a revoked client still gets this effect. Notes the end of the answers.
    pub(super) fn passes_after_revocation(&mut self, effect: &Effect) -> bool {
        match effect {
            Effect::Receipt {
                receipt: Receipt::FINAL,
                ..
            } => {
                let from = self.out.write.len();
                self.session.revoked(&mut self.out.write);
                self.enclose(from);
                self.is_answered = true;
                false
            }
            Effect::Refused { refusal, .. } => !matches!(refusal, Refusal::NotConnected),
            Effect::Receipt { .. } | Effect::ReadOnly { .. } | Effect::MqttOpened { .. } => true,
            _ => false,
        }
    }
}
