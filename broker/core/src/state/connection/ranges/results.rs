//! Keeps a JMS worker's job when the broker refuses the result that the worker sent without waiting.
//!
//! The client learns of the refusal only after it has acknowledged the job. So the next acknowledgement of each
//! consumer of the sending session counts as a failure. Other sessions of the connection are not affected.

use crate::api::command::{Absent, Acknowledge, Command, Disposition};
use crate::api::ids::ConnectionId;
use crate::api::jms::Purpose;
use crate::api::refusal::Refusal;
use crate::state::connection::behavior::PendingResults;
use crate::state::connection::{Clients, Source, Subscription};

/// Whether the client waited for the answer to a send.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Awaited {
    /// The send has a receipt, which may only open a producer window.
    Perhaps,
    No,
}

/// A persistent send outside a transaction, if it comes from a JMS client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JmsResult {
    session: i64,
    awaited: Awaited,
}

impl JmsResult {
    pub(crate) fn of(command: &Command) -> Option<Self> {
        let Command::Send(send) = command else {
            return None;
        };
        if !send.message.persistent || send.transaction.is_some() {
            return None;
        }
        Some(Self {
            // A message id is CONNECTION:SESSION:PRODUCER:SEQUENCE.
            session: send.message.id.rsplit(':').nth(2)?.parse().ok()?,
            awaited: send.receipt.map_or(Awaited::No, |_| Awaited::Perhaps),
        })
    }
}

impl Clients {
    pub(crate) fn note_refused_result(
        &mut self,
        connection: ConnectionId,
        result: Option<JmsResult>,
        refusal: &Refusal,
    ) {
        let (Some(result), Some(key)) = (result, self.by_id.get(&connection)) else {
            return;
        };
        let connection = &self.connections[*key];
        // Repeating a job cannot help a requester that has gone.
        if connection.behavior.pending_results != PendingResults::Unawaited
            || matches!(refusal, Refusal::DestinationGone { .. })
        {
            return;
        }
        for key in connection.subscriptions.values() {
            let consumer = &mut self.subscriptions[*key];
            if !consumer.outstanding.is_empty() && consumer.jms_session() == Some(result.session) {
                let ranges = consumer.ranges.get_or_insert_default();
                ranges.refused_result = ranges.refused_result.max(Some(result.awaited));
            }
        }
    }
}

impl Subscription {
    /// A consumer id is CONNECTION:SESSION:CONSUMER.
    fn jms_session(&self) -> Option<i64> {
        self.name.as_ref()?.rsplit(':').nth(1)?.parse().ok()
    }

    /// The rejection that replaces an acknowledgement, if that follows a refused result.
    pub(crate) fn fail_job(&mut self, acknowledge: &Acknowledge) -> Option<Acknowledge> {
        let Absent::Jms(details) = &acknowledge.absent else {
            return None;
        };
        if details.purpose != Purpose::Settle || acknowledge.disposition == Disposition::Expired {
            return None;
        }
        let has_failed = match self.ranges.as_mut().and_then(|it| it.refused_result.take()) {
            Some(Awaited::No) => true,
            Some(Awaited::Perhaps) => details.consumer.sends_with_window,
            None => false,
        };
        // A topic's copy cannot be delivered again.
        let is_job = |entry| matches!(self.source_of(entry), Source::Feed(_));
        let must_fail = (has_failed || details.follows_refused_send)
            && acknowledge.disposition == Disposition::Accepted
            && acknowledge.transaction.is_none()
            && self.outstanding.values().all(is_job);
        must_fail.then(|| Acknowledge {
            disposition: Disposition::Rejected,
            ..acknowledge.clone()
        })
    }
}
