//! Temporary destinations after a failover. A client of JMS makes its own anew once it is back, by their old names; who has
//! the answer to one of its questions may be back earlier. The answer waits for it then, in memory.
//!
//! `ActiveMQ` can be told to do so (`allowTempAutoCreationOnSend`).

use std::collections::BTreeSet;

use super::{Temporary, Written};
use crate::broker::Broker;
use crate::broker::advisory::Change;
use crate::limits::identity::{AMQP_CONNECTION_PREFIX, ID_PREFIX};
use crate::state::network::destination::Destination;

/// How long a new master waits for them: clients of `ActiveMQ` try again after this time at the latest
/// (`maxReconnectDelay`).
const PATIENCE_MS: u64 = 30_000;

/// See the head of this file.
#[derive(Debug, Default)]
pub(super) struct Awaited {
    /// Unknown until the new master has looked at the clock.
    until_ms: Option<u64>,
    /// Those that were there under this master, and went: nobody waits for an answer any more.
    gone: BTreeSet<String>,
}

impl Broker {
    /// Makes a place for messages to a temporary destination whose owner may still come.
    pub(super) fn await_owner(&mut self, name: Written<'_>, address: &str) {
        let awaited = self.temporaries.awaited.as_ref();
        let may_come = awaited.is_some_and(|awaited| !awaited.gone.contains(address));
        // A name that a broker generated ends with its connection, but in a network that may be a remote one.
        let is_generated = [ID_PREFIX, AMQP_CONNECTION_PREFIX]
            .iter()
            .any(|prefix| name.name.starts_with(prefix));
        if may_come && !(is_generated && self.network.is_unused()) && self.parse(name.name).is_ok()
        {
            self.make_ownerless(&name.destination());
        }
    }

    /// Creates a temporary destination without an owner, unless there are too many.
    pub(in crate::broker) fn make_ownerless(&mut self, destination: &Destination) {
        if self.temporaries.by_address.len() >= self.limits.destinations_max {
            return;
        }
        let target = self.make_target(destination.kind, destination.name.to_string());
        let temporary = Temporary {
            target,
            owner: None,
            address: destination.to_string(),
        };
        let known = &mut self.temporaries.by_address;
        known.insert(destination.canonical(), temporary);
        self.tell_destination(target, Change::Made);
    }

    /// One of them is gone for good.
    pub(super) fn await_no_more(&mut self, address: String) {
        let Some(awaited) = &mut self.temporaries.awaited else {
            return;
        };
        awaited.gone.insert(address);
        if awaited.gone.len() > self.limits.destinations_max {
            // Who makes so many is back for long.
            awaited.until_ms = Some(0);
        }
    }

    /// Those whose owner has not come go, with what waits for it.
    pub(in crate::broker) fn end_awaiting(&mut self) {
        let now_ms = self.now_ms;
        if let Some(awaited) = &mut self.temporaries.awaited {
            let until_ms = awaited
                .until_ms
                .get_or_insert(now_ms.saturating_add(PATIENCE_MS));
            if now_ms < *until_ms {
                return;
            }
            self.temporaries.awaited = None;
            let all = self.temporaries.by_address.iter();
            let left = all.filter(|(_, temporary)| {
                temporary.owner.is_none()
                    && !self
                        .network
                        .keeps(&self.bridged_destination(temporary.target))
            });
            let left: Vec<String> = left.map(|(address, _)| address.clone()).collect();
            self.forget_temporaries(left);
        }
    }
}
