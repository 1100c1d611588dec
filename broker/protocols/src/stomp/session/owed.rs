//! What STOMP answers, and memory for its texts.

use replicamq_core::{Receipt, SubscriptionId, TransactionId};

use crate::session;

/// So many strings are kept for the next receipts.
const SPARE_MAX: usize = 64;

/// What is due once the core has answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Answer {
    /// CONNECTED, with the `request-id` of CONNECT.
    Connected(Option<String>),
    /// RECEIPT with this `receipt-id`.
    Receipt(String),
    /// RECEIPT with this `receipt-id`, and the end of the session.
    Disconnected(String),
    /// RECEIPT, if the frame asked for one. The session needs the outcome in any case.
    Tracked(Request, Option<String>),
}

/// A request whose refusal the session has to act on if it stays open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Subscribe(SubscriptionId),
    Commit(TransactionId),
    /// The session's own request after an ERROR. The client is not told of its outcome.
    Cleanup,
}

/// The answers that a session owes.
#[derive(Debug, Default)]
pub(super) struct Owed {
    answers: session::Owed<Answer>,
    spare: Vec<String>,
}

impl Owed {
    /// Remembers an answer under a new number.
    pub(super) fn push(&mut self, answer: Answer) -> Receipt {
        self.answers.push(answer)
    }

    /// Remembers a RECEIPT, if the frame asked for one.
    pub(super) fn receipt(&mut self, id: Option<&str>) -> Option<Receipt> {
        let id = id?;
        let mut text = self.spare.pop().unwrap_or_default();
        text.push_str(id);
        Some(self.push(Answer::Receipt(text)))
    }

    /// The answer that has fallen due; `None` if that number is not owed.
    pub(super) fn take(&mut self, receipt: Receipt) -> Option<Answer> {
        self.answers.take(receipt)
    }

    /// Gives the memory of an answer back.
    pub(super) fn recycle(&mut self, mut text: String) {
        if self.spare.len() < SPARE_MAX {
            text.clear();
            self.spare.push(text);
        }
    }

    /// How many numbers are in use, gaps included.
    pub(super) fn len(&self) -> usize {
        self.answers.len()
    }
}
