//! Finds the messages in a former primary's store that its standby site never received.
//!
//! The search reads a checkpoint, with a broker that was built from it and never runs. It covers every record that can
//! hold the only copy of a confirmed message.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::archive::v1::{self as wire, TargetKind};
use replicamq_proto::store::v1::{ExternalBody, Header, Message};

use super::{job_entry, pending_entry};
use crate::api::address::{Address, DestinationKind};
use crate::broker::mqtt::{exported_session, is_retained};
use crate::broker::{BootError, Broker};
use crate::keyspace::message::parse_value;
use crate::keyspace::{
    Damage, body, branch, kind_range, mqtt, network, parse_sequence, schedule, sequence_key,
    staged, stamp,
};
use crate::pattern::is_wild;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::collection::DurableKey;
use crate::state::transaction::{Copied, Target};
use crate::util::slab::Key;

/// The beginning of the queues for messages that an import must not deliver without an operator.
pub const IN_DOUBT_PREFIX: &str = "InDoubt.";

/// Names the prepared transaction of a message in such a queue.
const XID_HEADER: &str = "preparedXid";

/// The records in a range. Ranges are read in this order, which keeps the order of each target's messages.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Records {
    Transfers,
    Messages,
    StagedTransactions,
    FanOutPages,
    CommittedSends,
    Branches,
    PreparedSends { xid: String },
    Retained,
    Jobs,
}

/// A message for an export file.
#[derive(Debug)]
pub struct Found {
    /// The queue, subscription or session that was to receive the message.
    pub target: Arc<wire::Target>,
    /// `None` for an MQTT session that an import needs only because it creates a shared subscription.
    pub entry: Option<wire::Entry>,
}

/// The search. Pass every pair of each [`next_range`](Self::next_range) to [`visit`](Self::visit), in key order.
#[derive(Debug)]
pub struct Unreplicated {
    broker: Broker,
    fork: Option<stamp::Record>,
    /// The end of each unread range, by its records and its start.
    ranges: BTreeMap<(Records, Bytes), Bytes>,
    current: Records,
    /// The feeds that read each queue or topic, by the key of its sequence 0.
    readers: BTreeMap<Bytes, Vec<Key<Feed>>>,
    targets: BTreeMap<Key<Feed>, Arc<wire::Target>>,
    /// The sessions of each shared MQTT subscription, until its first message is found.
    members: BTreeMap<Key<Feed>, Vec<Arc<wire::Target>>>,
    found: Vec<Found>,
}

impl Unreplicated {
    /// Every message is found if `fork_point` is empty or corrupt.
    pub fn new(broker: Broker, fork_point: &[u8]) -> Self {
        let mut search = Self {
            broker,
            fork: stamp::Record::parse(fork_point).ok(),
            ranges: BTreeMap::new(),
            current: Records::Transfers,
            readers: BTreeMap::new(),
            targets: BTreeMap::new(),
            members: BTreeMap::new(),
            found: Vec::new(),
        };
        for (records, kind) in [
            (Records::Transfers, network::TRANSFER_KIND),
            (Records::StagedTransactions, staged::KIND),
            (Records::Branches, branch::KIND),
            (Records::Retained, mqtt::RETAINED_KIND),
            (Records::Jobs, schedule::KIND),
        ] {
            let (from, to) = kind_range(kind);
            search.ranges.insert((records, from), to);
        }
        for (key, feed) in search.broker.feeds.iter() {
            let [from, to] = [0, u64::MAX].map(|sequence| feed.log.key_bytes(sequence));
            search.readers.entry(from.clone()).or_default().push(key);
            search.ranges.insert((Records::Messages, from), to);
        }
        search.list_durables();
        search.list_mqtt();
        search
    }

    /// Whether the search leaves out the messages that the other site received.
    pub fn has_fork_point(&self) -> bool {
        self.fork.is_some()
    }

    /// The next range of keys to read, from its start to its exclusive end.
    pub fn next_range(&mut self) -> Option<(Bytes, Bytes)> {
        let ((records, from), to) = self.ranges.pop_first()?;
        self.current = records;
        Some((from, to))
    }

    /// The range of keys whose values make up an external body.
    pub fn body_range(external: &ExternalBody) -> (Bytes, Bytes) {
        let id = crate::state::body::id(external);
        numbered_range(body::chunk_key, id)
    }

    /// Returns the unreplicated messages in one pair of the current range.
    pub fn visit(&mut self, key: &[u8], value: &[u8]) -> Result<Vec<Found>, BootError> {
        if !stamp::applies_to(key) || self.fork.is_none_or(|fork| fork.precedes(value)) {
            let read = self.read(key, Bytes::copy_from_slice(value));
            read.map_err(|damage| BootError::Damaged {
                key: Bytes::copy_from_slice(key),
                reason: damage.to_string(),
            })?;
        }
        Ok(std::mem::take(&mut self.found))
    }

    fn list_durables(&mut self) {
        for (name, key) in &self.broker.durables.by_name {
            let target = self.broker.durable_target(name, *key);
            let target = Arc::new(target.unwrap_or_else(|| proxy_target(&self.broker, name, *key)));
            for feed in self.broker.durable_feeds(*key) {
                self.targets.insert(feed, Arc::clone(&target));
            }
        }
    }

    fn list_mqtt(&mut self) {
        let mqtt = &self.broker.mqtt;
        for (_, session) in mqtt.sessions.iter() {
            if !session.record.is_persistent {
                continue;
            }
            let mut target = exported_session(session);
            if let Some(state) = &mut target.mqtt_session {
                // The client may have reused these ids at the other site.
                state.received.clear();
            }
            let target = Arc::new(target);
            for group in session.subscriptions.values().filter_map(|one| one.group) {
                let members = self.members.entry(mqtt.groups[group].queue);
                members.or_default().push(Arc::clone(&target));
            }
            self.targets.extend(session.queue.zip(Some(target)));
        }
        for (filter, group) in &mqtt.groups_by_filter {
            let (share, pattern) = (filter.share.as_deref().unwrap_or_default(), &filter.pattern);
            let target = wire::Target {
                topics: format!("/topic/{pattern}"),
                ..named(TargetKind::MqttShare, format!("{share}/{pattern}"))
            };
            let queue = mqtt.groups[*group].queue;
            self.targets.insert(queue, Arc::new(target));
        }
    }

    fn read(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        match self.current.clone() {
            Records::Transfers => self.read_transfer(key, parse_value(value)?),
            Records::Messages => self.read_message(key, &parse_value(value)?),
            Records::StagedTransactions => self.read_staged_transaction(key, value),
            Records::FanOutPages => self.read_fan_out_page(value),
            Records::CommittedSends => self.read_send(value, None),
            Records::Branches => self.read_branch(key, value),
            Records::PreparedSends { xid } => self.read_send(value, Some(&xid)),
            Records::Retained => {
                let mut message = parse_value(value)?;
                let name = mqtt::parse_retained(key, &message.destination)?;
                message.destination = format!("/topic/{name}");
                self.add(TargetKind::Retained, String::new(), entry_of(message));
                Ok(())
            }
            Records::Jobs => {
                let place = schedule::Place::parse(key)?;
                if self.fork.is_none_or(|fork| place.job >= fork.next_job) {
                    let entry = job_entry(place.due_ms, schedule::parse_value(value)?);
                    self.add(TargetKind::Scheduled, String::new(), entry);
                }
                Ok(())
            }
        }
    }

    /// An unconfirmed transfer returns to the queue or proxy subscription from which its bridge took it.
    fn read_transfer(&mut self, key: &[u8], message: Message) -> Result<(), Damage> {
        let (peer, _) = network::parse_numbered(network::TRANSFER_KIND, key)?;
        let destination = message.destination.clone();
        let address = Address::parse_all(&destination, usize::MAX).map_err(|_| Damage::Value)?[0];
        if address.kind == DestinationKind::Queue {
            self.add_to_queue(address.name, entry_of(message));
        } else if let Some(proxy) = self.broker.proxy_for(peer, &destination) {
            self.add_to_feed(proxy, entry_of(message));
        } else {
            self.add(TargetKind::Queue, in_doubt(address), entry_of(message));
        }
        Ok(())
    }

    fn read_message(&mut self, key: &[u8], message: &Message) -> Result<(), Damage> {
        let kind = *key.first().ok_or(Damage::Key)?;
        let (number, sequence) = parse_sequence(kind, key)?;
        let start = sequence_key(kind, number, 0);
        for feed in self.readers.get(&start[..]).cloned().unwrap_or_default() {
            let pending = pending_entry(&self.broker.feeds[feed], sequence, message.clone());
            if let Some(entry) = pending.and_then(|pending| pending.entry) {
                self.add_to_feed(feed, entry);
            }
        }
        Ok(())
    }

    fn read_staged_transaction(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (number, record) = staged::parse(key, value)?;
        let records = if record.is_fan_out {
            Records::FanOutPages
        } else {
            Records::CommittedSends
        };
        if record.is_committed {
            let (from, to) = numbered_range(staged::send_key, number);
            self.ranges.insert((records, from), to);
        }
        Ok(())
    }

    fn read_branch(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (number, record) = branch::parse(key, value)?;
        let xid = record.xid()?.to_string();
        let staged = (record.staged).map(|number| numbered_range(staged::send_key, number));
        let parts = numbered_range(branch::part_key, number);
        for (from, to) in staged.into_iter().chain([parts]) {
            let records = Records::PreparedSends { xid: xid.clone() };
            self.ranges.insert((records, from), to);
        }
        Ok(())
    }

    fn read_fan_out_page(&mut self, value: Bytes) -> Result<(), Damage> {
        let page = staged::Page::decode(value).map_err(|_| Damage::Value)?;
        for difference in page.copies {
            let target = self.broker.restore_target(&difference)?;
            self.route(
                self.broker
                    .complete_copy(target, difference, &page.template),
            );
        }
        Ok(())
    }

    /// `xid` is set if the send's transaction is prepared, and so may yet be rolled back.
    fn read_send(&mut self, value: Bytes, xid: Option<&str>) -> Result<(), Damage> {
        let mut part = branch::Part::decode(value).map_err(|_| Damage::Value)?;
        if part.acknowledged.is_some() {
            return Ok(());
        }
        if let Some(mut record) = part.schedule.take().filter(|_| xid.is_none()) {
            record.message = Some(part.message);
            let entry = job_entry(part.due_ms, record);
            self.add(TargetKind::Scheduled, String::new(), entry);
            return Ok(());
        }
        let mut send = self.broker.restore_send(part)?;
        if let Some(template) = send.template.take() {
            for copy in &mut send.copies {
                let difference = std::mem::take(&mut copy.message);
                *copy = self
                    .broker
                    .complete_copy(copy.target, difference, &template);
            }
        }
        for copy in send.into_parts() {
            match xid {
                Some(xid) => self.hold(copy, xid),
                None => self.route(copy),
            }
        }
        Ok(())
    }

    /// Adds a committed send to the backlogs that publishing it would have reached.
    fn route(&mut self, mut copy: Copied) {
        if !copy.message.persistent {
            return;
        }
        self.broker.number_copy(&mut copy);
        match copy.target {
            Target::Queue(feed) => {
                self.broker.feeds[feed].next += 1;
                self.add_to_feed(feed, entry_of(copy.message));
            }
            Target::Topic(topic) => {
                let feeds = self.broker.topics[topic].durables.iter();
                let feeds = feeds.filter(|feed| self.broker.is_for(*feed, &copy.message));
                for feed in feeds.collect::<Vec<_>>() {
                    self.add_to_feed(feed, entry_of(copy.message.clone()));
                }
                if is_retained(&copy.message) {
                    self.add(TargetKind::Retained, String::new(), entry_of(copy.message));
                }
            }
        }
    }

    /// Adds a prepared send to an in-doubt queue. The message of a topic stands for its copies to MQTT sessions.
    fn hold(&mut self, mut copy: Copied, xid: &str) {
        if self.broker.is_hidden(copy.target) {
            return;
        }
        copy.message.headers.push(Header {
            name: XID_HEADER.to_owned(),
            value: xid.to_owned(),
        });
        let name = in_doubt(self.broker.address(copy.target));
        self.add(TargetKind::Queue, name, entry_of(copy.message));
    }

    /// Drops the entry if its MQTT session has ended.
    fn add_to_feed(&mut self, key: Key<Feed>, entry: wire::Entry) {
        if let Some(target) = self.targets.get(&key).cloned() {
            let members = self.members.remove(&key).into_iter().flatten();
            let members = members.map(|target| Found {
                target,
                entry: None,
            });
            self.found.extend(members);
            let entry = Some(entry);
            self.found.push(Found { target, entry });
        } else if let Owner::Queue(queue) = &self.broker.feeds[key].owner
            && !queue.record.is_mqtt
        {
            self.add_to_queue(&queue.record.name.clone(), entry);
        }
    }

    /// An import cannot create a queue whose name is a wildcard.
    fn add_to_queue(&mut self, name: &str, entry: wire::Entry) {
        let kind = DestinationKind::Queue;
        let name = if is_wild(name) {
            in_doubt(Address { kind, name })
        } else {
            name.to_owned()
        };
        self.add(TargetKind::Queue, name, entry);
    }

    fn add(&mut self, kind: TargetKind, name: String, entry: wire::Entry) {
        self.found.push(Found {
            target: Arc::new(named(kind, name)),
            entry: Some(entry),
        });
    }
}

fn numbered_range(key: fn(u64, u64) -> [u8; 17], number: u64) -> (Bytes, Bytes) {
    let bound = |index| Bytes::copy_from_slice(&key(number, index));
    (bound(0), bound(u64::MAX))
}

fn named(kind: TargetKind, name: String) -> wire::Target {
    wire::Target {
        kind: kind.into(),
        name,
        ..wire::Target::default()
    }
}

fn proxy_target(broker: &Broker, name: &(String, String), key: DurableKey) -> wire::Target {
    let topics = broker.durable_terms(key).map(|terms| terms.destination);
    wire::Target {
        client_id: name.0.clone(),
        topics: topics.unwrap_or_default(),
        is_proxy: true,
        ..named(TargetKind::Durable, name.1.clone())
    }
}

fn in_doubt(address: Address<'_>) -> String {
    let kind = match address.kind {
        DestinationKind::Queue => "Queue",
        DestinationKind::Topic => "Topic",
    };
    let name = address.name.replace(['*', '>'], "_");
    format!("{IN_DOUBT_PREFIX}{kind}.{name}")
}

fn entry_of(message: Message) -> wire::Entry {
    wire::Entry {
        message: Some(message),
        ..wire::Entry::default()
    }
}
