//! Applies changed rules or groups to open connections.

use std::collections::BTreeSet;

use super::owner::label;
use super::{denial, may_read, url};
use crate::api::address::Address;
use crate::api::audit::{ClientAction, Denial};
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::inbound::produce::Aim;
use crate::policy::permission::{Right, Rights};
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::queue::feed::Owner;
use crate::state::topic::collection::DurableKey;
use crate::util::slab::Key;

impl Broker {
    /// Closes the subscriptions and producers that lost their right, and extends wildcard subscriptions
    /// to destinations that became readable. Unacknowledged messages are redelivered.
    pub(in crate::broker) fn recheck(
        &mut self,
        connections: &[Key<Connection>],
        effects: &mut Vec<Effect>,
    ) {
        // Nothing is dispatched until every revoked subscription has ended.
        let (mut feeds, mut kept) = (BTreeSet::new(), Vec::new());
        for &key in connections {
            let connection = &mut self.clients.connections[key];
            let principal = connection.peer.principal.as_ref();
            connection.rights = self.limits.permissions.rights_of(principal);
            connection.last_target = None;
            let (id, rights) = (connection.id, connection.rights.clone());
            if connection.mqtt.is_some() {
                self.recheck_session(key, effects);
                continue;
            }
            for (subscription, head) in connection.subscriptions.clone() {
                let revoked = rights.as_ref().and_then(|own| self.revocation(own, head));
                let Some(denial) = revoked else {
                    self.claim(head);
                    kept.push(head);
                    continue;
                };
                self.end_drain(head, effects);
                let refusal = Refusal::Revoked {
                    subscription,
                    denial,
                };
                self.refuse(id, (None, refusal), effects);
                feeds.extend(self.end_subscription(head));
            }
            if let Some(rights) = rights {
                self.recheck_producers(key, &rights, effects);
            }
        }
        self.reroute(connections);
        for head in kept {
            self.join_readable(head, effects);
        }
        for feed in feeds {
            self.dispatch(feed, effects);
        }
        for &key in connections {
            self.unblock(key, effects);
        }
    }

    fn revocation(&self, rights: &Rights, key: Key<Subscription>) -> Option<Box<Denial>> {
        let subscription = &self.clients.subscriptions[key];
        if let Some((owner, name)) = self.ownership(subscription)
            && !rights.may_act_for(owner)
        {
            let target = label(
                &self.clients.connections[subscription.connection],
                (None, name),
            );
            return Some(denial(rights, ClientAction::UseSubscription, target));
        }
        let target = match subscription.collection() {
            Some(key) => self.unreadable_topic(rights, DurableKey::ToSeveral(key)),
            None => self.unreadable_source(rights, subscription),
        };
        Some(denial(rights, ClientAction::Read, target?))
    }

    /// The owner and name of a consumer's durable or shared subscription.
    fn ownership(&self, subscription: &Subscription) -> Option<(&str, &str)> {
        if let Some(key) = subscription.collection() {
            let record = &self.durables.collections[key].record;
            return Some((&record.owner, &record.name));
        }
        let Source::Feed(feed) = subscription.source else {
            return None;
        };
        match &self.feeds[feed].owner {
            Owner::Durable(durable) => Some((&durable.record.owner, &durable.record.name)),
            Owner::Shared(shared) => Some((&shared.user, &shared.name.1)),
            Owner::Queue(_) => None,
        }
    }

    fn unreadable_source(&self, rights: &Rights, subscription: &Subscription) -> Option<String> {
        let matched = subscription.bundle.iter().flat_map(|bundle| {
            let queues = bundle.members.keys().copied().map(Source::Feed);
            queues.chain(bundle.topics.iter().copied().map(Source::Topic))
        });
        let sources = subscription.named().into_iter().chain(matched);
        let mut targets = sources.filter_map(|source| self.target_of(source));
        targets.find_map(|target| {
            let address = self.address(target);
            if self.is_temporary(target) {
                let is_allowed = rights.has_for_temporary(Right::Read);
                return (!is_allowed).then(|| format!("temp-{}", url(address)));
            }
            // A wildcard consumer queue has no messages of its own.
            (!address.is_wild() && !may_read(rights, address)).then(|| url(address))
        })
    }

    /// The client learns of it when its next send is denied.
    fn recheck_producers(
        &mut self,
        connection: Key<Connection>,
        rights: &Rights,
        effects: &mut Vec<Effect>,
    ) {
        let revoked = |(producer, aim): (&String, &Aim)| {
            let (kind, name) = (aim.kind, aim.name.as_str());
            let address = Address { kind, name };
            let (is_allowed, prefix) = if aim.is_temporary {
                (rights.has_for_temporary(Right::Write), "temp-")
            } else {
                (rights.has(Right::Write, address), "")
            };
            (!is_allowed).then(|| (producer.clone(), format!("{prefix}{}", url(address))))
        };
        let producers = self.producers.of_connection(connection);
        for (producer, target) in producers.filter_map(revoked).collect::<Vec<_>>() {
            self.finish(connection, &producer);
            let refusal = Refusal::Denied(denial(rights, ClientAction::Write, target));
            self.actor(connection).audit_refusal(&refusal, effects);
        }
    }
}
