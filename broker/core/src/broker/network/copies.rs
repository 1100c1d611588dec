//! Keeps a message that two brokers both copy from reaching a destination twice.
//!
//! Virtual topics, forwarding rules and mirrors apply on the sending and on the receiving broker, and the
//! bridges may carry both the message and its copies. The receiver does not know the sender's rules, so it
//! drops a copy only when the same message has already reached that destination through another one.

use std::collections::BTreeSet;

use replicamq_proto::store::v1::Message;

use crate::api::command::Send;
use crate::broker::Broker;
use crate::broker::inbound::route::Route;
use crate::message::header::{ORIGINAL_DESTINATION, header};
use crate::message::provenance::identity;
use crate::message::retain::is_recovered;
use crate::state::body::fingerprint;
use crate::state::connection::Connection;
use crate::state::discard::DiscardReason;
use crate::state::duplicate::digest;
use crate::state::network::served;
use crate::state::outbox::Safe;
use crate::state::queue::feed::Feed;
use crate::state::reached;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// The destinations of one message that are checked. Each takes two keys of the duplicate window.
const DESTINATIONS_MAX: usize = 1_000;

/// Begins the client id of a migration's tracking subscriptions.
const TRACKING_PREFIX: &str = "replicamq-migrate-";

/// The result of checking the destinations of a forwarded message.
#[derive(Debug, Default)]
pub(in crate::broker) struct BridgedCopies {
    /// The destinations that have the message already.
    duplicates: BTreeSet<Target>,
    /// New keys for the duplicate windows.
    stored: Vec<u128>,
    volatile: Vec<u128>,
    /// Some destinations were not checked.
    is_partial: bool,
}

impl BridgedCopies {
    /// Returns `None` if every destination has the message already.
    pub(in crate::broker) fn without_duplicates(&self, route: Route) -> Option<Route> {
        if self.duplicates.is_empty() {
            return Some(route);
        }
        let mut remaining = route
            .destinations()
            .filter(|it| !self.duplicates.contains(it));
        let target = remaining.next()?;
        Some(Route {
            is_redirected: route.is_redirected || target != route.target,
            ..Route::to(target, remaining.collect())
        })
    }
}

impl Broker {
    /// Whether a consumer queue gets its copy of a message from the broker that forwards on `connection`.
    /// `publication` is the message, if it arrives on the virtual topic itself.
    pub(in crate::broker) fn is_copied_upstream(
        &self,
        connection: Key<Connection>,
        queue: Key<Feed>,
        publication: Option<&Message>,
    ) -> bool {
        if !self.is_bridged(connection, Target::Queue(queue)) {
            return false;
        }
        let Some(message) = publication.filter(|it| !is_recovered(it)) else {
            return true;
        };
        let remote = &self.network.links[&connection].bridge.remote;
        if remote.is_replicamq {
            served::contains(message, self.address(Target::Queue(queue)))
        } else {
            // ActiveMQ sends no list. It creates a queue when it learns of a consumer.
            !self.feeds[queue].consumers.is_empty() || self.is_migrating_from(&remote.name)
        }
    }

    /// `migrate --prepare` creates ActiveMQ's idle queues here, and their messages follow later.
    fn is_migrating_from(&self, broker_name: &str) -> bool {
        let first = (format!("{TRACKING_PREFIX}{broker_name}"), String::new());
        let next = self.durables.by_name.range(&first..).next();
        next.is_some_and(|((client_id, _), _)| *client_id == first.0)
    }

    /// Whether `connection` is a bridge, and any bridge from the same broker carries `target`.
    fn is_bridged(&self, connection: Key<Connection>, target: Target) -> bool {
        let network = &self.network;
        let Some(own) = network.links.get(&connection) else {
            return false;
        };
        let destination = self.bridged_destination(target);
        let mut links = network.peers[own.peer]
            .links
            .iter()
            .map(|key| &network.links[key]);
        links.any(|link| link.bridge.receives() && link.filter.permits(&destination))
    }

    /// Checks the expanded route of a send to `arrived_at`. The result is empty unless a bridge sends.
    pub(in crate::broker) fn bridged_copies(
        &self,
        connection: Key<Connection>,
        send: &Send,
        arrived_at: Target,
        route: &Route,
    ) -> BridgedCopies {
        let (mut copies, message) = (BridgedCopies::default(), &send.message);
        if !self.network.links.contains_key(&connection) || route.temporary.is_some() {
            return copies;
        }
        let is_copy = header(message, ORIGINAL_DESTINATION).is_some();
        let mut targets = route
            .destinations()
            .filter(|it| is_copy || *it != arrived_at)
            .peekable();
        if targets.peek().is_none() || message.id.is_empty() || self.is_repetition(send) {
            return copies;
        }
        let identity = self.copy_identity(message);
        let arrival = format!("{identity}\0{}", self.address(arrived_at));
        for target in targets.by_ref().take(DESTINATIONS_MAX) {
            let keys = [&identity, &arrival].map(|key| digest(self.address(target), key));
            let [is_known, came_this_way] = keys.map(|key| self.duplicates.contains(key));
            // A second arrival by the same way is a new send, such as a dead letter that is retried.
            if is_known && !came_this_way {
                copies.duplicates.insert(target);
            }
            // Destinations that no bridge carries must not displace the keys of stored messages.
            let window = if message.persistent && self.is_bridged(connection, target) {
                &mut copies.stored
            } else {
                &mut copies.volatile
            };
            window.extend(
                keys.into_iter()
                    .filter(|key| !self.duplicates.contains(*key)),
            );
        }
        copies.is_partial = targets.any(|it| self.is_bridged(connection, it));
        copies
    }

    /// Equal for a message and its copies. It includes the broker path, so that a copy is never dropped in
    /// favor of one that this broker has forwarded and another may drop in turn.
    fn copy_identity(&self, message: &Message) -> String {
        let written = header(message, ORIGINAL_DESTINATION).unwrap_or(&message.destination);
        let origin = self
            .parse(written)
            .map_or_else(|_| written.to_owned(), |it| it.to_string());
        let (length, checksum) = fingerprint(message);
        let (id, timestamp, path) = (
            identity(message),
            message.timestamp_ms,
            message.broker_path.join("\0"),
        );
        format!("\0copy\0{origin}\0{id}\0{timestamp}\0{length}\0{checksum}\0{path}")
    }

    /// Records the keys in the batch that publishes the message. A dropped copy is confirmed only when the
    /// other one is committed.
    pub(in crate::broker) fn remember_copies(&mut self, copies: BridgedCopies) -> Safe {
        if copies.is_partial {
            self.reached.note(reached::COPIES, self.now_ms);
        }
        let must_wait = !copies.duplicates.is_empty() || !copies.stored.is_empty();
        for target in copies.duplicates {
            self.count_discards(DiscardReason::Duplicate, 1, target);
        }
        for key in copies.stored {
            self.duplicates
                .remember_stored(key, &mut self.outbox.encoder);
        }
        for key in copies.volatile {
            self.duplicates.remember_volatile(key);
        }
        if must_wait {
            self.outbox.everything()
        } else {
            Safe::Now
        }
    }
}
