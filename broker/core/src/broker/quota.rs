//! Enforces the quotas on connections, consumers and created destinations. A lowered quota closes nothing.

use std::collections::BTreeMap;

use crate::api::address::Address;
use crate::api::command::{ClientKind, Peer, Subscribe};
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::policy::quota::{Account, Quota, Quotas, Resource};
use crate::state::connection::{Connection, hears_only_advisories};
use crate::state::outbox::Safe;
use crate::util::slab::Key;

/// Indexed by [`Resource`].
type Counts = [usize; 3];

const NOTHING: Counts = [0; 3];
const ONE_DESTINATION: Counts = [0, 0, 1];

/// The usage of all accounts.
#[derive(Debug, Default)]
pub(super) struct QuotaUsage {
    totals: Totals,
    /// The connections that have a quota.
    limited: BTreeMap<Key<Connection>, Limited>,
    /// The connection whose command is running. It is charged for the destinations that the command names first.
    pub(super) creator: Option<Key<Connection>>,
}

#[derive(Debug)]
struct Limited {
    quotas: Vec<(Account, Quota)>,
    /// The connection's part of the totals. Of its destinations, only the temporary ones are here.
    counts: Counts,
}

/// Has no entry for an account that uses nothing.
#[derive(Debug, Default)]
struct Totals(BTreeMap<String, Counts>);

impl Totals {
    fn used(&self, account: &Account, resource: Resource) -> usize {
        self.0.get(&account.0).unwrap_or(&NOTHING)[resource as usize]
    }

    fn replace(&mut self, account: &str, old: Counts, new: Counts) {
        let counts = self.0.entry(account.to_owned()).or_default();
        *counts = std::array::from_fn(|index| counts[index] + new[index] - old[index]);
        if *counts == NOTHING {
            self.0.remove(account);
        }
    }
}

impl QuotaUsage {
    fn quotas_of(&self, key: Option<Key<Connection>>) -> &[(Account, Quota)] {
        let limited = key.and_then(|key| self.limited.get(&key));
        limited.map_or(&[], |limited| &limited.quotas)
    }

    /// Items such as `user:ann uses 3 of 20 connections`.
    pub(super) fn describe(&self, key: Key<Connection>) -> Vec<String> {
        let quotas = self.quotas_of(Some(key)).iter();
        quotas
            .flat_map(|(account, quota)| {
                Resource::ALL.into_iter().filter_map(move |it| {
                    let (used, limit) = (self.totals.used(account, it), quota.limit(it)?);
                    Some(format!(
                        "{} uses {used} of {limit} {}",
                        account.0,
                        it.name()
                    ))
                })
            })
            .collect()
    }

    fn check_all(
        &self,
        quotas: &[(Account, Quota)],
        resource: Resource,
        more: usize,
    ) -> Result<(), Refusal> {
        for (account, quota) in quotas {
            if let Some(limit) = quota.limit(resource)
                && more > limit.saturating_sub(self.totals.used(account, resource))
            {
                let limit = limit as u64;
                return Err(Refusal::QuotaExceeded { resource, limit });
            }
        }
        Ok(())
    }

    /// Checks that a connection may have `more` of a resource.
    pub(super) fn check(
        &self,
        key: Key<Connection>,
        resource: Resource,
        more: usize,
    ) -> Result<(), Refusal> {
        self.check_all(self.quotas_of(Some(key)), resource, more)
    }

    /// Checks that the running command may create a destination, and returns the accounts to charge for it.
    pub(super) fn check_creation(&self, address: Address<'_>) -> Result<Vec<String>, Refusal> {
        if address.is_advisory_topic() {
            return Ok(Vec::new());
        }
        let quotas = self.quotas_of(self.creator);
        self.check_all(quotas, Resource::Destinations, 1)?;
        let limited = quotas
            .iter()
            .filter(|(_, quota)| quota.destinations_max.is_some());
        Ok(limited.map(|(account, _)| account.0.clone()).collect())
    }

    pub(super) fn add_destination(&mut self, accounts: &[String]) {
        for account in accounts {
            self.totals.replace(account, NOTHING, ONE_DESTINATION);
        }
    }

    pub(super) fn remove_destination(&mut self, accounts: &[String]) {
        for account in accounts {
            self.totals.replace(account, ONE_DESTINATION, NOTHING);
        }
    }

    pub(super) fn remove_connection(&mut self, key: Key<Connection>) {
        self.set_counts(key, NOTHING);
        self.limited.remove(&key);
    }

    fn set_counts(&mut self, key: Key<Connection>, counts: Counts) {
        if let Some(limited) = self.limited.get_mut(&key) {
            let old = std::mem::replace(&mut limited.counts, counts);
            for (account, _) in &limited.quotas {
                self.totals.replace(&account.0, old, counts);
            }
        }
    }
}

impl Broker {
    /// Replaces the quotas, and counts the open connections toward the new ones.
    pub fn set_quotas(&mut self, quotas: &Quotas) {
        if *quotas == self.limits.quotas {
            return;
        }
        self.limits.quotas = quotas.clone();
        for key in self.clients.by_id.values().copied().collect::<Vec<_>>() {
            self.assign_quotas(key);
        }
    }

    /// A connection that replaces another one of the same account needs no free slot.
    pub(super) fn check_connection_quota(
        &self,
        peer: &Peer,
        replaced: Option<Key<Connection>>,
    ) -> Result<(), Refusal> {
        let freed = self.quotas.quotas_of(replaced);
        let mut quotas = self.limits.quotas.of(peer.principal.as_deref());
        quotas.retain(|quota| !freed.contains(quota));
        self.quotas.check_all(&quotas, Resource::Connections, 1)
    }

    /// Advisory consumers are exempt, because a JMS client opens one with each connection.
    pub(super) fn subscribe_within_quota(
        &mut self,
        key: Key<Connection>,
        subscribe: &Subscribe,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        if !hears_only_advisories(subscribe) {
            self.quotas.check(key, Resource::Consumers, 1)?;
        }
        let subscribed = self.subscribe_as_owner(key, subscribe, effects);
        self.update_quota_usage(key);
        subscribed
    }

    /// Moves a connection to the accounts of its current principal.
    pub(super) fn assign_quotas(&mut self, key: Key<Connection>) {
        self.quotas.remove_connection(key);
        let principal = self.clients.connections[key].peer.principal.as_deref();
        let quotas = self.limits.quotas.of(principal);
        if !quotas.is_empty() {
            let counts = NOTHING;
            self.quotas.limited.insert(key, Limited { quotas, counts });
            self.update_quota_usage(key);
        }
    }

    /// Call this after a connection has gained or lost a consumer or a temporary destination.
    pub(super) fn update_quota_usage(&mut self, key: Key<Connection>) {
        let connection = &self.clients.connections[key];
        let consumers = match connection.mqtt {
            Some(session) => self.mqtt.sessions[session].subscriptions.len(),
            // Its subscriptions stand for the consumers of another broker.
            None if connection.peer.kind == ClientKind::Bridge => 0,
            None => connection.subscriptions.len() - connection.advisory_subscriptions,
        };
        self.quotas
            .set_counts(key, [1, consumers, connection.temporaries.len()]);
    }
}
