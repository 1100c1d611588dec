//! Which deliveries count as failed attempts when the connection of a JMS client breaks.
//!
//! The client dead-letters a message whose redelivery count exceeds its limit. The count must therefore grow for
//! a message that crashes the application, and not for one that was only prefetched or whose network failed.

use std::collections::VecDeque;

use super::{Clients, Connection, Source};
use crate::api::command::Credit;
use crate::state::entry::Entry;
use crate::util::slab::Key;

/// How many suspects are remembered. One that is forgotten keeps its count.
const SUSPECTS_MAX: usize = 256;

/// The message that a consumer would have been processing when its connection broke.
#[derive(Debug)]
struct Suspect {
    source: Source,
    sequence: u64,
    connection_name: Option<String>,
    /// A transacted session begins a transaction when it receives a message.
    had_transaction: bool,
}

/// The suspects that have not been redelivered yet.
#[derive(Debug, Default)]
pub(super) struct Suspects(VecDeque<Suspect>);

impl Suspects {
    /// Corrects the count of a message that is being redelivered. Returns whether the client must
    /// give it to the application whatever its count.
    pub(super) fn review(&mut self, source: Source, entry: &mut Entry, to: &Connection) -> bool {
        let is_this = |one: &Suspect| one.sequence == entry.sequence && one.source == source;
        let found = self.0.iter().position(is_this);
        let Some(suspect) = found.and_then(|at| self.0.remove(at)) else {
            return false;
        };
        if suspect.connection_name == to.name {
            // The application has survived.
            entry.uncount();
        }
        !suspect.had_transaction
    }
}

impl Clients {
    /// Takes back the count of every delivery that the application probably did not receive.
    pub(crate) fn uncount_prefetched(&mut self, key: Key<Connection>) {
        let connection = &self.connections[key];
        if !connection.behavior.enforces_redelivery_limit {
            return;
        }
        for key in connection.subscriptions.values() {
            let subscription = &mut self.subscriptions[*key];
            let passed = subscription.ranges.as_ref().and_then(|it| it.passed());
            let pulls = matches!(subscription.credit, Credit::Deliveries(_));
            let mut has_suspect = false;
            for (delivery, entry) in &mut subscription.outstanding {
                let source = entry.source.unwrap_or(subscription.source);
                let is_received = pulls || *delivery <= subscription.handed_over.last;
                if Some(*delivery) <= passed || (has_suspect && !is_received) {
                    entry.uncount();
                } else if matches!(source, Source::Feed(_)) {
                    has_suspect = true;
                    self.suspects.0.truncate(SUSPECTS_MAX - 1);
                    self.suspects.0.push_front(Suspect {
                        source,
                        sequence: entry.sequence,
                        connection_name: connection.name.clone(),
                        had_transaction: !connection.transactions.is_empty(),
                    });
                }
            }
        }
    }
}
