//! The answers of the broker that a request's attributes need besides the beans themselves. Each is fetched at most once.

use std::collections::{BTreeMap, BTreeSet};

use replicamq::host::{AdminError, AdminHandle};
use replicamq_core::Pattern;
use replicamq_proto::admin::v1 as wire;
use serde_json::Value;

use super::Answer;
use super::beans::{Names, reference};
use super::destinations;
use super::jobs::{self, Jobs, Selection};
use super::subscribers::{self, Subscriber};
use crate::legacy::lists;

/// The message groups of one queue whose names the broker keeps. The queue may have more.
const NAMED_GROUPS_MAX: usize = 1_024;

/// The subscribers or producers that one attribute lists.
const REFERENCES_MAX: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Nothing,
    Totals,
    Status,
    Health,
    /// Those of one kind.
    Destinations(&'static str),
    Producers,
    /// See [`Facts::load_groups`].
    Groups,
    Subscribers,
    Connections,
    Jobs,
    NextJobs,
    FirstJob,
    DelayedCount,
    Refusals,
}

/// Fields that were not needed are empty.
#[derive(Debug)]
pub(super) struct Facts {
    pub(super) admin: AdminHandle,
    pub(super) names: Names,
    pub(super) totals: wire::BrokerTotals,
    pub(super) status: wire::StatusResponse,
    pub(super) health: wire::HealthResponse,
    pub(super) jobs: Jobs,
    pub(super) delayed_count: usize,
    pub(super) connections: BTreeMap<u64, wire::ConnectionStatus>,
    /// The names, by kind.
    destinations: BTreeMap<&'static str, Vec<String>>,
    subscribers: Vec<Subscriber>,
    producers: Vec<wire::ProducerStatus>,
    /// By the kind and name of a queue.
    groups: BTreeMap<(String, String), Vec<wire::MessageGroup>>,
    /// Indexes into `subscribers`: by the name of a destination, by wildcard, and by connection.
    by_name: BTreeMap<String, Vec<usize>>,
    by_wildcard: Vec<(Pattern, usize)>,
    by_connection: BTreeMap<u64, Vec<usize>>,
    pub(super) connections_refused: u64,
}

impl Facts {
    /// `only` is the destination of a request that concerns no other bean.
    pub(super) async fn load(
        admin: &AdminHandle,
        needs: &BTreeSet<Need>,
        only: Option<&wire::DestinationStatus>,
    ) -> Result<Self, AdminError> {
        let mut facts = Self {
            admin: admin.clone(),
            names: Names::new(admin),
            totals: wire::BrokerTotals::default(),
            status: wire::StatusResponse::default(),
            health: wire::HealthResponse::default(),
            jobs: Jobs::default(),
            delayed_count: 0,
            connections_refused: 0,
            connections: BTreeMap::new(),
            destinations: BTreeMap::new(),
            subscribers: Vec::new(),
            producers: Vec::new(),
            groups: BTreeMap::new(),
            by_name: BTreeMap::new(),
            by_wildcard: Vec::new(),
            by_connection: BTreeMap::new(),
        };
        for need in needs {
            match need {
                Need::Totals => facts.totals = admin.totals(wire::TotalsRequest {}).await?,
                Need::Status => {
                    let request = wire::StatusRequest {
                        without_destinations: true,
                        ..Default::default()
                    };
                    facts.status = admin.status(request).await?;
                }
                Need::Health => {
                    facts.health = admin.health(wire::HealthRequest { local: true }).await?;
                }
                Need::Destinations(kind) => {
                    let all = destinations::list(admin, kind, "").await?;
                    let names = facts.destinations.entry(kind).or_default();
                    names.extend(all.into_iter().map(|one| one.name));
                }
                Need::Refusals if admin.caller().team().is_some() => {}
                Need::Refusals => {
                    facts.connections_refused = admin.metrics().await?.connections_refused;
                }
                Need::Producers => facts.producers = lists::producers(admin).await?,
                Need::Subscribers => facts.index(subscribers::list(admin, only).await?),
                Need::Connections => {
                    let all = lists::connections(admin).await?;
                    facts.connections = all.into_iter().map(|one| (one.id, one)).collect();
                }
                Need::Jobs => facts.jobs = Jobs::load(admin, Selection::All).await?,
                Need::DelayedCount => {
                    facts.delayed_count = match facts.jobs.all() {
                        Ok(all) if needs.contains(&Need::Jobs) => jobs::delayed_among(all),
                        _ => jobs::count_delayed(admin).await?,
                    };
                }
                Need::NextJobs if facts.jobs.listed.is_empty() => {
                    facts.jobs = Jobs::load(admin, Selection::Next).await?;
                }
                Need::FirstJob if facts.jobs.listed.is_empty() => {
                    facts.jobs = Jobs::load(admin, Selection::First).await?;
                }
                Need::NextJobs | Need::FirstJob | Need::Groups | Need::Nothing => {}
            }
        }
        Ok(facts)
    }

    /// Fetches the message groups of a queue, if it has any.
    pub(super) async fn load_groups(
        &mut self,
        queue: &wire::DestinationStatus,
    ) -> Result<(), AdminError> {
        if queue.statistics.as_ref().is_none_or(|own| own.groups == 0) {
            return Ok(());
        }
        let groups = match self.admin.list_groups(destinations::request(queue)).await {
            Err(AdminError::NotFound(_)) => Vec::new(),
            listed => listed?.groups,
        };
        self.groups
            .insert((queue.kind.clone(), queue.name.clone()), groups);
        Ok(())
    }

    /// The answer with a value that was made from these facts.
    pub(super) fn answer(&self, value: Value) -> Answer {
        Answer {
            value,
            is_truncated: self.is_truncated(),
        }
    }

    /// Whether a list in a value may be incomplete.
    pub(super) fn is_truncated(&self) -> bool {
        let mut lists = self.groups.values();
        lists.any(|groups| groups.len() >= NAMED_GROUPS_MAX)
            || self.subscribers.len().max(self.producers.len()) > REFERENCES_MAX
    }

    pub(super) fn groups_of(&self, queue: &wire::DestinationStatus) -> Value {
        let groups = self.groups.get(&(queue.kind.clone(), queue.name.clone()));
        groups
            .into_iter()
            .flatten()
            .map(|one| (&one.name, one.consumer.as_str()))
            .collect()
    }

    /// References to the producers of one kind of destination.
    pub(super) fn producers(&self, kind: &str) -> Value {
        self.producers_where(|one| one.kind == kind)
    }

    pub(super) fn producers_where(&self, test: impl Fn(&wire::ProducerStatus) -> bool) -> Value {
        let all = self.producers.iter().filter(|one| test(one));
        all.take(REFERENCES_MAX)
            .map(|one| reference(&self.names.producer(one)))
            .collect()
    }

    fn index(&mut self, subscribers: Vec<Subscriber>) {
        for (index, Subscriber { consumer, .. }) in subscribers.iter().enumerate() {
            self.by_connection
                .entry(consumer.connection)
                .or_default()
                .push(index);
            for name in consumer.name.split(',') {
                match Pattern::parse(name) {
                    Ok(pattern) if name.contains(['*', '>']) => {
                        self.by_wildcard.push((pattern, index));
                    }
                    _ => self.by_name.entry(name.to_owned()).or_default().push(index),
                }
            }
        }
        self.subscribers = subscribers;
    }

    /// References to all destinations of one kind.
    pub(super) fn destinations(&self, kind: &str) -> Value {
        let all = self.destinations.get(kind).into_iter().flatten();
        all.map(|name| reference(&self.names.destination(kind, name)))
            .collect()
    }

    pub(super) fn count(&self, kind: &str) -> Value {
        self.destinations.get(kind).map_or(0, Vec::len).into()
    }

    /// References to the subscribers that pass a test.
    pub(super) fn subscribers(&self, test: fn(&Subscriber) -> bool) -> Value {
        self.references(self.subscribers.iter().filter(|one| test(one)))
    }

    pub(super) fn subscribers_of(&self, destination: &wire::DestinationStatus) -> Value {
        let wild = self
            .by_wildcard
            .iter()
            .filter(|(pattern, _)| pattern.matches(&destination.name));
        let named = self.by_name.get(&destination.name).into_iter().flatten();
        let indexes: BTreeSet<_> = named.chain(wild.map(|(_, index)| index)).collect();
        let all = indexes.into_iter().map(|index| &self.subscribers[*index]);
        self.references(all.filter(|one| one.consumer.kind == destination.kind))
    }

    pub(super) fn consumers_of(&self, connection: u64) -> Value {
        self.references(self.on_connection(connection))
    }

    pub(super) fn on_connection(&self, connection: u64) -> impl Iterator<Item = &Subscriber> {
        let indexes = self.by_connection.get(&connection).into_iter().flatten();
        indexes.map(|index| &self.subscribers[*index])
    }

    fn references<'a>(&self, subscribers: impl Iterator<Item = &'a Subscriber>) -> Value {
        subscribers
            .take(REFERENCES_MAX)
            .map(|one| reference(&self.names.subscriber(one)))
            .collect()
    }

    /// The conditions that make the broker's health other than good. Dead letters and open ports do not in ActiveMQ.
    pub(super) fn worries(&self) -> impl Iterator<Item = &wire::Problem> {
        self.status.problems.iter().filter(|one| {
            one.severity != "info" && !matches!(&*one.code, "dead_letters" | "port_unguarded")
        })
    }
}
