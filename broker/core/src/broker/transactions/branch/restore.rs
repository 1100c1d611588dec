//! The prepared branches that an earlier master left, as they were: before anybody is served, so that
//! nobody gets what was acknowledged in them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::api::address::{Address, DestinationKind};
use crate::api::command::Disposition;
use crate::api::ids::DeliveryId;
use crate::api::schedule::Due;
use crate::broker::inbound::schedule::schedule_of;
use crate::broker::{BootError, Broker};
use crate::keyspace::branch::{self, Part, Record};
use crate::keyspace::{Damage, staged};
use crate::state::connection::Source;
use crate::state::duplicate::ChosenId;
use crate::state::entry::{Entry, Held, cost};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::transaction::branch::{Branch, Participants, Stage};
use crate::state::transaction::{Acknowledged, Copied, Plan, Prepared, Target, Transaction};
use crate::util::slab::Key;

/// As they were read, by number.
#[derive(Debug, Default)]
pub(in crate::broker) struct Stored {
    records: BTreeMap<u64, Record>,
    parts: BTreeMap<u64, Vec<Part>>,
}

/// Queues and durable subscriptions by their numbers, and whether they are the latter.
type Feeds = BTreeMap<(bool, u32), Key<Feed>>;

impl Stored {
    pub(in crate::broker) fn add(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        if key.first() == Some(&branch::KIND) {
            let (number, record) = branch::parse(key, value)?;
            self.records.insert(number, record);
        } else {
            let (number, part) = branch::parse_part(key, value)?;
            self.parts.entry(number).or_default().push(part);
        }
        Ok(())
    }
}

impl Broker {
    pub(in crate::broker) fn restore_branches(
        &mut self,
        stored: Stored,
        staged: BTreeMap<u64, staged::Record>,
    ) -> Result<(), BootError> {
        let Stored { records, mut parts } = stored;
        let prepared = records.values().filter_map(|one| one.staged).collect();
        let mut staged = self.restore_staged(staged, &prepared);
        self.branches.next = records.last_key_value().map_or(0, |(last, _)| last + 1);
        if records.is_empty() && parts.is_empty() {
            return Ok(());
        }
        let feeds = self.feeds.iter();
        let feeds: Feeds = feeds
            .map(|(key, feed)| {
                let is_durable = matches!(feed.owner, Owner::Durable(_));
                ((is_durable, feed.number), key)
            })
            .collect();
        for (number, record) in records {
            let parts = parts.remove(&number).unwrap_or_default();
            let damaged = |damage: Damage| BootError::Damaged {
                key: Bytes::copy_from_slice(&branch::key(number)),
                reason: damage.to_string(),
            };
            let xid = record.xid().map_err(damaged)?;
            let is_known = self.branches.by_xid.contains_key(&xid);
            if is_known || record.decided.is_some() && !parts.is_empty() {
                return Err(damaged(Damage::Value));
            }
            let stage = match record.decided {
                None => Stage::Prepared { batch: 0 },
                Some(is_commit) => Stage::Decided { is_commit },
            };
            let mut transaction = Transaction {
                staged: record.staged.and_then(|number| staged.remove(&number)),
                ..Transaction::default()
            };
            for part in parts {
                self.restore_part(part, &feeds, &mut transaction)
                    .map_err(damaged)?;
            }
            self.branches.stored += 1;
            self.branches.stored_bytes += transaction.bytes;
            self.memory.transactions += transaction.bytes;
            transaction.xid = Some(xid.clone());
            let branch = Branch {
                transaction: match stage {
                    Stage::Active(_) | Stage::Prepared { .. } => {
                        self.transactions.insert(transaction)
                    }
                    Stage::Decided { .. } => Key::nothing(),
                },
                stage,
                number,
                prepared_ms: record.prepared_ms,
                owner: record.owner,
                participants: Participants::default(),
            };
            self.branches.by_xid.insert(xid, branch);
        }
        match parts.first_key_value() {
            None => Ok(()),
            Some((number, _)) => Err(BootError::Damaged {
                key: Bytes::copy_from_slice(&branch::part_key(*number, 0)),
                reason: "its transaction branch has no record".to_owned(),
            }),
        }
    }

    /// It was there when the branch was prepared, and perhaps empty.
    pub(in crate::broker) fn restore_target(
        &mut self,
        message: &Message,
    ) -> Result<Target, Damage> {
        if let Some(fields) = message.mqtt.as_ref().filter(|it| !it.queue.is_empty()) {
            return Ok(Target::Queue(self.mqtt_queue(&fields.queue)));
        }
        // A scheduled one may name several: all of them are looked up when it is due.
        let addresses = Address::parse_all(&message.destination, usize::MAX);
        let addresses = addresses.map_err(|_| Damage::Value)?;
        if addresses.iter().any(Address::is_wild) {
            return Err(Damage::Value);
        }
        let Address { kind, name } = addresses[0];
        Ok(match kind {
            DestinationKind::Queue => {
                let known = self.queues_by_name.get(name);
                Target::Queue(known.unwrap_or_else(|| self.make_queue(name)))
            }
            DestinationKind::Topic => {
                let known = self.topics_by_name.get(name);
                Target::Topic(known.unwrap_or_else(|| self.make_topic(name)))
            }
        })
    }

    /// A stored send, with its destinations created if they do not exist.
    pub(in crate::broker) fn restore_send(&mut self, part: Part) -> Result<Prepared, Damage> {
        let digest = <[u8; 16]>::try_from(&*part.digest).ok();
        let plan = match part.schedule {
            Some(record) => Some(Box::new(Plan {
                schedule: schedule_of(&record).map_err(|_| Damage::Value)?,
                due: Due {
                    at_ms: part.due_ms,
                    left: record.left.into(),
                },
            })),
            None => None,
        };
        let mut restore = |mut message: Message| {
            self.outbox.encoder.bodies.pin(&mut message);
            Ok((self.restore_target(&message)?, message))
        };
        let mut copies = Vec::with_capacity(part.copies.len());
        for message in part.copies {
            let (target, message) = restore(message)?;
            copies.push(Copied::new(target, message));
        }
        let (target, message) = restore(part.message)?;
        Ok(Prepared {
            copies,
            template: part.template,
            digest: digest.map(u128::from_be_bytes),
            chosen_id: ChosenId::decode(&part.chosen_id),
            plan,
            ..Prepared::new(target, message)
        })
    }

    fn restore_part(
        &mut self,
        mut part: Part,
        feeds: &Feeds,
        transaction: &mut Transaction,
    ) -> Result<(), Damage> {
        let Some(known) = part.acknowledged.take() else {
            let prepared = self.restore_send(part)?;
            transaction.bytes += prepared.cost();
            self.hold_targets(&prepared);
            transaction.sends.push(prepared);
            return Ok(());
        };
        let mut message = part.message;
        self.outbox.encoder.bodies.pin(&mut message);
        let encoded_bytes = message.encoded_len();
        transaction.bytes += cost(encoded_bytes);
        let feed = feeds.get(&(known.is_durable, known.number));
        let feed = *feed.ok_or(Damage::Value)?;
        let backlog = &self.feeds[feed].backlog;
        let next = self.feeds[feed].next;
        let is_there = (backlog.front(next)..next).contains(&known.sequence);
        if !is_there || backlog.is_open(known.sequence) {
            return Err(Damage::Value);
        }
        let mut entry = Entry::new(
            known.sequence,
            Arc::new(message),
            encoded_bytes,
            Held::Stored,
        );
        entry.deliveries = known.deliveries;
        entry.failures = known.failures;
        self.feeds[feed].backlog.withhold(known.sequence);
        self.feeds[feed].in_flight += 1;
        transaction.acknowledged.push(Acknowledged {
            source: Source::Feed(feed),
            subscription: Key::nothing(),
            delivery: DeliveryId(0),
            entry,
            disposition: disposition(&known),
            cause: Some(known.cause.into()).filter(|cause: &Arc<str>| !cause.is_empty()),
            is_kept: known.is_kept,
        });
        Ok(())
    }
}

fn disposition(known: &branch::Acknowledged) -> Disposition {
    if known.is_poisoned {
        Disposition::Poisoned
    } else if known.is_rejected {
        Disposition::Rejected
    } else if known.is_expired {
        Disposition::Expired
    } else {
        Disposition::Accepted
    }
}
