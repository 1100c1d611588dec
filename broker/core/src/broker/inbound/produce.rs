//! Producers that say that they are there: JMS's do. Nothing depends on it but what is told to those who
//! listen to advisories.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::address::{Address, DestinationKind};
use crate::api::command::Command;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::Change;
use crate::broker::advisory::statistics::is_statistics;
use crate::broker::inbound::route::is_list;
use crate::broker::inbound::schedule::is_errand_address;
use crate::state::connection::Connection;
use crate::state::outbox::Safe;
use crate::state::transaction::Target;
use crate::util::names::long_bytes;
use crate::util::slab::Key;

/// Where a producer always sends to. The destination may be forgotten and made again meanwhile.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::broker) struct Aim {
    pub(in crate::broker) kind: DestinationKind,
    pub(in crate::broker) name: String,
    pub(in crate::broker) is_temporary: bool,
}

/// A producer: its connection, and its name there.
type Producer = (Key<Connection>, String);

/// All of them.
#[derive(Debug, Default)]
pub(in crate::broker) struct Producers {
    /// By their names. One that sends to several destinations, or says with each message where it
    /// goes, has no aim.
    by_connection: BTreeMap<Key<Connection>, BTreeMap<String, Option<Aim>>>,
    by_aim: BTreeMap<Aim, BTreeSet<Producer>>,
    count: usize,
}

impl Producers {
    /// Those who send there.
    pub(in crate::broker) fn of(&self, aim: &Aim) -> impl ExactSizeIterator<Item = &Producer> {
        static NONE: BTreeSet<Producer> = BTreeSet::new();
        self.by_aim.get(aim).unwrap_or(&NONE).iter()
    }

    /// The producers of a connection that send to one destination, by name.
    pub(in crate::broker) fn of_connection(
        &self,
        connection: Key<Connection>,
    ) -> impl Iterator<Item = (&String, &Aim)> {
        let own = self.all_of(connection);
        own.filter_map(|(name, aim)| Some((name, aim.as_ref()?)))
    }

    pub(in crate::broker) fn all_of(
        &self,
        connection: Key<Connection>,
    ) -> impl Iterator<Item = (&String, &Option<Aim>)> {
        self.by_connection.get(&connection).into_iter().flatten()
    }

    pub(in crate::broker) fn has(&self, connection: Key<Connection>, name: &str) -> bool {
        self.by_connection
            .get(&connection)
            .is_some_and(|own| own.contains_key(name))
    }

    pub(in crate::broker) fn count_of(&self, connection: Key<Connection>) -> usize {
        self.by_connection.get(&connection).map_or(0, BTreeMap::len)
    }

    /// Where anybody sends to.
    pub(in crate::broker) fn aims(&self) -> impl Iterator<Item = &Aim> {
        self.by_aim.keys()
    }
}

impl Broker {
    pub(in crate::broker) fn produce(
        &mut self,
        connection: Key<Connection>,
        name: String,
        destination: Option<&str>,
    ) -> Result<Safe, Refusal> {
        self.check_name("the length of a producer's name", &name)?;
        let own = self.producers.by_connection.get(&connection);
        if own.is_some_and(|own| own.contains_key(&name)) {
            return Err(Refusal::ProducerExists);
        }
        self.check_connector_producers(connection, own.map_or(0, BTreeMap::len))?;
        let limit = self.limits.connection_producers_max;
        if own.is_some_and(|own| own.len() >= limit) {
            return Err(Refusal::LimitReached {
                what: "the number of producers on this connection",
                limit: limit as u64,
                cure: "close some, or use one anonymous producer for several destinations",
            });
        }
        if self.producers.count >= self.limits.producers_max {
            return Err(Refusal::LimitReached {
                what: "the number of producers",
                limit: self.limits.producers_max as u64,
                cure: "find the clients that do not close theirs with `replicamq connection list`",
            });
        }
        let aim = match destination {
            Some(text) => self.aim(text)?,
            None => None,
        };
        if let Some(aim) = &aim {
            let all = self.producers.by_aim.entry(aim.clone()).or_default();
            all.insert((connection, name.clone()));
            self.tell_producer((connection, &name), aim, Change::Made);
        }
        let own = self.producers.by_connection.entry(connection).or_default();
        own.insert(name, aim);
        self.producers.count += 1;
        Ok(Safe::Now)
    }

    /// None if it is several, gone for ever, or has a name that is too long to copy for each producer.
    fn aim(&mut self, text: &str) -> Result<Option<Aim>, Refusal> {
        if is_statistics(text) {
            // A query may contain wildcards, and creates no destination.
            return Ok(None);
        }
        if is_errand_address(text) && !self.limits.permissions.is_empty() {
            // Its producers need no right to create it.
            return Ok(None);
        }
        let route = self.find_route(text)?;
        let route =
            route.filter(|it| !is_list(text) && long_bytes(self.address(it.target).name) == 0);
        Ok(route.map(|route| self.aim_at(route.target)))
    }

    pub(in crate::broker) fn aim_at(&self, target: Target) -> Aim {
        let Address { kind, name } = self.address(target);
        Aim {
            kind,
            name: name.to_owned(),
            is_temporary: self.is_temporary(target),
        }
    }

    /// Who made what a command sends, or the last message of what it commits. One that said nothing of itself
    /// has a name like those of JMS clients.
    pub(in crate::broker) fn producer_of(
        &self,
        connection: Key<Connection>,
        command: &Command,
    ) -> String {
        let own = self.producers.by_connection.get(&connection);
        let message = self.last_sent(connection, command);
        let producer = message.and_then(|id| id.rsplit_once(':'));
        let producer = producer.map(|(producer, _)| producer);
        let known = producer.filter(|name| own.is_some_and(|own| own.contains_key(*name)));
        known.map_or_else(
            || format!("{}:-1:1", self.connection_name(connection)),
            str::to_owned,
        )
    }

    /// The id of the message. JMS clients begin it with that of the producer.
    fn last_sent<'a>(
        &'a self,
        connection: Key<Connection>,
        command: &'a Command,
    ) -> Option<&'a str> {
        let transaction = if let Command::Send(send) = command {
            return Some(&send.message.id);
        } else if let Command::Commit { transaction, .. } = command {
            self.opened(connection, *transaction)?
        } else if let Command::Xa(xa) = command {
            self.branches.by_xid.get(&xa.xid)?.transaction
        } else {
            return None;
        };
        let last = self.transactions[transaction].sends.last();
        last.map(|sent| &*sent.message.id)
    }

    pub(in crate::broker) fn finish(&mut self, connection: Key<Connection>, name: &str) -> Safe {
        let own = self.producers.by_connection.get_mut(&connection);
        let aim = own.and_then(|own| own.remove(name));
        self.producers.count -= usize::from(aim.is_some());
        if let Some(aim) = aim.flatten() {
            self.aims_no_more((connection, name.to_owned()), &aim);
        }
        Safe::Now
    }

    /// The connection goes, and its producers with it.
    pub(in crate::broker) fn finish_all(&mut self, connection: Key<Connection>) {
        let own = self.producers.by_connection.remove(&connection);
        for (name, aim) in own.unwrap_or_default() {
            self.producers.count -= 1;
            if let Some(aim) = aim {
                self.aims_no_more((connection, name), &aim);
            }
        }
    }

    fn aims_no_more(&mut self, producer: Producer, aim: &Aim) {
        if let Some(all) = self.producers.by_aim.get_mut(aim) {
            all.remove(&producer);
            if all.is_empty() {
                self.producers.by_aim.remove(aim);
            }
        }
        let (connection, name) = producer;
        self.tell_producer((connection, &name), aim, Change::Gone);
    }
}
