//! Protects a user's durable and shared subscriptions, XA branches and connection ids from other users.
//!
//! Owners are recorded only while there are permission rules. A durable subscription without an owner
//! belongs to the first user who attaches to it.

use std::borrow::Cow;

use super::{denied, may_subscribe, url};
use crate::api::address::Address;
use crate::api::audit::{Actor, ClientAction};
use crate::api::command::{Peer, Subscribe, Xa, XaStep};
use crate::api::effect::Effect;
use crate::api::ids::ConnectionId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::policy::permission::{ANONYMOUS, Rights};
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::outbox::Safe;
use crate::state::queue::feed::Owner;
use crate::state::topic::collection::DurableKey;
use crate::state::transaction::branch::Stage;
use crate::util::slab::Key;

/// The client id of a subscription, if it is not the connection's, and its name.
type Name<'a> = (Option<&'a str>, &'a str);

impl Peer {
    fn owner_name(&self) -> Cow<'_, str> {
        let principal = self.principal.as_ref();
        principal.map_or(ANONYMOUS.into(), |principal| principal.owner_name())
    }
}

impl Broker {
    /// The owner to record for something that this connection creates.
    pub(in crate::broker) fn new_owner(&self, connection: Key<Connection>) -> String {
        if self.limits.permissions.is_empty() {
            return String::new();
        }
        let peer = &self.clients.connections[connection].peer;
        peer.owner_name().into_owned()
    }

    /// Transaction managers join connections whatever their logins, so any JMS user may add work to an unprepared
    /// branch. Each operation is checked against that user's own rights.
    pub(super) fn authorize_branch(
        &self,
        connection: Key<Connection>,
        rights: &Rights,
        xa: &Xa,
    ) -> Result<(), Refusal> {
        let xid = &xa.xid;
        let Some(branch) = self.branches.by_xid.get(xid) else {
            return Ok(());
        };
        let may_join = self.rolls_back_incomplete(connection);
        let is_allowed = match xa.step {
            XaStep::Start(_) => may_join && matches!(branch.stage, Stage::Active(_)),
            // Neither changes a prepared branch.
            XaStep::Restart(_) | XaStep::End(_) => may_join,
            XaStep::Prepare | XaStep::Commit { .. } | XaStep::Rollback | XaStep::Forget => {
                branch.participants.is_initiator(connection)
            }
        };
        if is_allowed || rights.may_act_for(&branch.owner) {
            return Ok(());
        }
        if branch.participants.is_contender(connection) {
            if xa.step == XaStep::Rollback {
                return Ok(());
            }
            // Unlike a denial, this makes the session roll the branch back.
            let reason = "another user's connection started this branch first: repeat the transaction, and use one login or an other_users permission".to_owned();
            return Err(Refusal::Unfit { reason });
        }
        Err(denied(
            rights,
            ClientAction::UseTransaction,
            xid.to_string(),
        ))
    }

    /// Connection ids are no secret: message ids and advisories contain them.
    pub(in crate::broker) fn authorize_replacement(
        &self,
        before: Key<Connection>,
        (id, peer): (ConnectionId, &Peer),
        rights: &Rights,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        if self.clients.connections[before].peer.owner_name() == peer.owner_name() {
            return Ok(());
        }
        let name = self.connection_name(before);
        let refusal = denied(rights, ClientAction::ReplaceConnection, name);
        // The refusal itself is audited only for a connection that was accepted.
        Actor::new(id, peer).audit_refusal(&refusal, effects);
        Err(refusal)
    }

    pub(super) fn authorize_attach(
        &self,
        connection: &Connection,
        rights: &Rights,
        subscribe: &Subscribe,
    ) -> Result<(), Refusal> {
        let action = ClientAction::UseSubscription;
        let client_id = subscribe.client_id.as_deref();
        if let Some(name) = &subscribe.durable {
            return self.authorize_durable(connection, rights, (client_id, name), action);
        }
        let Some(name) = &subscribe.shared else {
            return Ok(());
        };
        let key = (connection.scope(client_id).map(str::to_owned), name.clone());
        let feed = self.shared.by_name.get(&key).map(|feed| &self.feeds[*feed]);
        match feed.map(|feed| &feed.owner) {
            Some(Owner::Shared(shared)) if !rights.may_act_for(&shared.user) => {
                Err(denied(rights, action, label(connection, (client_id, name))))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn authorize_durable(
        &self,
        connection: &Connection,
        rights: &Rights,
        name: Name<'_>,
        action: ClientAction,
    ) -> Result<(), Refusal> {
        let Some(key) = self.durable_of(connection, name) else {
            return Ok(());
        };
        match self.durable_owner(key) {
            "" => match self.unreadable_topic(rights, key) {
                Some(topic) => Err(denied(rights, ClientAction::Read, topic)),
                None => Ok(()),
            },
            owner if rights.may_act_for(owner) => Ok(()),
            _ => Err(denied(rights, action, label(connection, name))),
        }
    }

    /// The first topic or wildcard of a durable subscription that the user may not read.
    pub(super) fn unreadable_topic(&self, rights: &Rights, key: DurableKey) -> Option<String> {
        let addresses = match key {
            DurableKey::ToOne(feed) => vec![self.address(self.target_of(Source::Feed(feed))?)],
            DurableKey::ToSeveral(key) => {
                Address::parse_all(&self.durables.collections[key].record.topics, usize::MAX)
                    .expect("the topics were parsed when the subscription was loaded")
            }
        };
        let is_unreadable = |address: &Address<'_>| !may_subscribe(rights, *address, true);
        addresses.into_iter().find(is_unreadable).map(url)
    }

    fn durable_of(
        &self,
        connection: &Connection,
        (client_id, name): Name<'_>,
    ) -> Option<DurableKey> {
        let client_id = connection.scope(client_id).unwrap_or_default().to_owned();
        let key = (client_id, name.to_owned());
        self.durables.by_name.get(&key).copied()
    }

    pub(super) fn durable_owner(&self, key: DurableKey) -> &str {
        match key {
            DurableKey::ToSeveral(key) => &self.durables.collections[key].record.owner,
            DurableKey::ToOne(key) => match &self.feeds[key].owner {
                Owner::Durable(durable) => &durable.record.owner,
                Owner::Queue(_) | Owner::Shared(_) => "",
            },
        }
    }

    /// Subscribes, records the owner, and audits the replacement of a durable subscription.
    pub(in crate::broker) fn subscribe_as_owner(
        &mut self,
        connection: Key<Connection>,
        subscribe: &Subscribe,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let find = |broker: &Self| {
            let name = (
                subscribe.client_id.as_deref(),
                subscribe.durable.as_deref()?,
            );
            let key = broker.durable_of(&broker.clients.connections[connection], name)?;
            Some((key, name))
        };
        let before = find(self).map(|(key, name)| (key, self.deletion(connection, key, name)));
        let safe = self.subscribe(connection, subscribe, effects)?;
        if let Some((key, deletion)) = before
            && find(self).is_some_and(|(current, _)| current != key)
        {
            effects.push(deletion);
        }
        let subscriptions = &self.clients.connections[connection].subscriptions;
        if let Some(subscription) = subscriptions.get(&subscribe.subscription).copied() {
            self.claim(subscription);
            self.announce_consumer(subscription);
        }
        Ok(safe)
    }

    /// Makes a consumer's user the owner of its durable or shared subscription, if that has none.
    pub(in crate::broker) fn claim(&mut self, key: Key<Subscription>) {
        let subscription = &self.clients.subscriptions[key];
        let user = self.new_owner(subscription.connection);
        if user.is_empty() {
            return;
        }
        // Release 0.2.0 recorded a system principal under its plain name, which a user can have too.
        let peer = &self.clients.connections[subscription.connection].peer;
        let system = peer
            .principal
            .clone()
            .filter(|it| it.is_system && it.name != user);
        let is_claimable =
            |owner: &str| owner.is_empty() || system.as_ref().is_some_and(|it| it.name == owner);
        if let Some(key) = subscription.collection() {
            let owner = &mut self.durables.collections[key].record.owner;
            if is_claimable(owner) {
                *owner = user;
                self.put_collection(key);
            }
        } else if let Source::Feed(key) = subscription.source {
            let feed = &mut self.feeds[key];
            match &mut feed.owner {
                Owner::Durable(durable) if is_claimable(&durable.record.owner) => {
                    durable.record.owner = user;
                    self.outbox.touch_feed(key, feed);
                }
                Owner::Shared(shared) if shared.user.is_empty() => shared.user = user,
                Owner::Queue(_) | Owner::Durable(_) | Owner::Shared(_) => {}
            }
        }
    }

    /// The audit event for a durable subscription that is about to be deleted.
    pub(in crate::broker) fn deletion(
        &self,
        connection: Key<Connection>,
        key: DurableKey,
        name: Name<'_>,
    ) -> Effect {
        let messages = match key {
            DurableKey::ToOne(feed) => self.depth_of(feed),
            DurableKey::ToSeveral(key) => {
                let parts = self.durables.collections[key].parts.values();
                parts.map(|feed| self.depth_of(*feed)).sum()
            }
        };
        let target = label(&self.clients.connections[connection], name);
        let actor = self.actor(connection);
        actor.deleted(ClientAction::DeleteSubscription, target, messages)
    }
}

/// `CLIENT_ID:NAME`, or the name alone.
pub(super) fn label(connection: &Connection, (client_id, name): Name<'_>) -> String {
    match connection.scope(client_id) {
        Some(client_id) => format!("{client_id}:{name}"),
        None => name.to_owned(),
    }
}
