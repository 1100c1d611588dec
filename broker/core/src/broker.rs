//! The broker: commands and the store's answers in, effects and batches out.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::api::command::{BodyStep, Command, Peer};
use crate::api::effect::{Effect, LoadRequest};
use crate::api::ids::{ConnectionId, Receipt};
use crate::api::refusal::Refusal;
use crate::keyspace;
use crate::keyspace::message::Log;
use crate::limits::Limits;
use crate::state::agenda::{Agenda, Reading};
use crate::state::connection::behavior::{Behavior, OnRefusal};
use crate::state::connection::flow::Flow;
use crate::state::connection::origin::Origin;
use crate::state::connection::ranges::results::JmsResult;
use crate::state::connection::{Clients, Connection, Subscription};
use crate::state::discard::Discards;
use crate::state::duplicate::Duplicates;
use crate::state::entry::Memory;
use crate::state::history::History;
use crate::state::mqtt::Mqtt;
use crate::state::network::Network;
use crate::state::outbox::{Outbox, Safe};
use crate::state::queue::backlog::Page;
use crate::state::queue::feed::{Feed, Lane};
use crate::state::reached::ReachedLimits;
use crate::state::spans::Spans;
use crate::state::statistics::Traffic;
use crate::state::topic::Topic;
use crate::state::transaction::Transaction;
use crate::state::transaction::branch::Branches;
use crate::util::names::Names;
use crate::util::slab::{Key, Slab};
use admin::Admin;
use advisory::{Advisories, Change};
use body::Transfers;
use classify::{is_patient, transaction_of};
use destinations::consumer_queue::ConsumerQueues;
use destinations::evict::Eviction;
use destinations::temporary::Temporaries;
use identity::Ids;
use inbound::produce::Producers;
use inbound::publish::IdleFeeds;
use outbound::dispatch::Dispatcher;
use outbound::expiry::Expiry;
use outbound::redeliver::Redeliveries;
use outbound::slow::SlowConsumers;
use outbound::spill::Spills;
use outbound::sweep::Sweeps;
use quota::QuotaUsage;
use subscriptions::durable::DurableSubscriptions;
use subscriptions::several::Listeners;
use subscriptions::share::SharedSubscriptions;
use transactions::staging::Staging;
use upgrade::Formats;

mod access;
mod admin;
mod advisory;
mod body;
mod boot;
mod classify;
mod commit;
mod connector;
mod deferred;
mod destinations;
mod history;
mod identity;
mod inbound;
mod mqtt;
mod network;
mod outbound;
mod quota;
mod reconfigure;
mod salvage;
mod site;
mod subscriptions;
mod transactions;
mod upgrade;

#[cfg(test)]
mod tests;

pub use admin::request::export::unreplicated;
pub use admin::status::{DestinationDetails, DestinationStatus, DurableStatus};
pub use boot::{Boot, BootError};
pub(crate) use classify::owed;
pub use outbound::dead_letter::{DEAD_LETTER_COPY, DEAD_LETTER_HEADERS};
pub use salvage::{Losses, Recount, RecountStep};

/// What a master does for clients. Lives as long as one mastership: a new
/// master builds its own from the store.
///
/// The caller gives every command to [`step`](Self::step), takes what is to be
/// stored with [`take_batch`](Self::take_batch), says which entry of the log it
/// became ([`sealed`](Self::sealed)) and when that entry is committed
/// ([`committed`](Self::committed)).
#[derive(Debug)]
pub struct Broker {
    // State that all features share.
    limits: Limits,
    epoch: u64,
    now_ms: u64,
    feeds: Slab<Feed>,
    topics: Slab<Topic>,
    queues_by_name: Names<Feed>,
    topics_by_name: Names<Topic>,
    numbers: Numbers,
    clients: Clients,
    transactions: Slab<Transaction>,
    outbox: Outbox,
    loads: Loads,
    memory: Memory,

    // One field for each feature, whose type holds all its state.
    admin: Admin,
    advisories: Advisories,
    agenda: Agenda,
    branches: Branches,
    consumer_queues: ConsumerQueues,
    discards: Discards,
    dispatcher: Dispatcher,
    duplicates: Duplicates,
    durables: DurableSubscriptions,
    eviction: Eviction,
    expiry: Expiry,
    /// Who waits for room.
    flow: Flow,
    formats: Formats,
    history: History,
    idle: IdleFeeds,
    ids: Ids,
    listeners: Listeners,
    mqtt: Mqtt,
    network: Network,
    producers: Producers,
    quotas: QuotaUsage,
    reached: ReachedLimits,
    redeliveries: Redeliveries,
    shared: SharedSubscriptions,
    slow: SlowConsumers,
    spans: Spans,
    spills: Spills,
    staging: Staging,
    sweeps: Sweeps,
    temporaries: Temporaries,
    traffic: Traffic,
    transfers: Transfers,
}

/// The next numbers to give to destinations and durable subscriptions.
#[derive(Debug, Default)]
struct Numbers {
    queue: u32,
    topic: u32,
    /// The numbers of deleted topics that were never stored. Short-lived topics would exhaust a `u32`.
    free_topics: Vec<u32>,
    durable: u32,
    collection: u32,
}

/// The store reads of all features, which share one sequence of tokens.
#[derive(Debug, Default)]
struct Loads {
    /// What the reads under way are for.
    pending: BTreeMap<u64, LoadFor>,
    last_token: u64,
}

impl Loads {
    /// The token that [`Self::begin`] gives to the next read.
    fn next_token(&self) -> u64 {
        self.last_token + 1
    }

    fn begin(&mut self, purpose: LoadFor, log: Log, page: &Page) -> Effect {
        self.last_token += 1;
        self.pending.insert(self.last_token, purpose);
        Effect::Load(LoadRequest {
            token: self.last_token,
            from: log.key_bytes(page.from),
            to: log.key_bytes(page.to),
            pairs_max: page.messages_max,
            bytes_max: page.bytes_max,
        })
    }
}

#[derive(Debug, Clone, Copy)]
enum LoadFor {
    Feed(Key<Feed>, Lane),
    Browse(Key<Subscription>),
    Sweep(Key<Feed>),
    Schedule(Reading),
    Failed(Key<Feed>),
    Parked(Key<Feed>),
    Ordered(Key<Feed>),
    Recount,
    Operation,
    Request,
    Chunk(ConnectionId),
    Release,
    Spill,
    /// A page of the history index, or of a deleted backlog.
    History {
        is_index: bool,
    },
}

impl Broker {
    /// The key ranges to read completely with a [`Boot`]. They grow
    /// with the number of destinations, never with that of messages.
    pub fn boot_ranges() -> Vec<(Bytes, Bytes)> {
        keyspace::boot_ranges()
    }

    /// Does what a client asks. Commands of a connection come in its order.
    pub fn step(
        &mut self,
        connection: ConnectionId,
        command: Command,
        now_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        self.begin_step(now_ms);
        if let Some(command) = self.transfer(connection, command, effects)
            && let Some(command) = self.line_up(connection, command, effects)
        {
            self.perform(connection, command, effects);
        }
        self.continue_replays_of(connection, effects);
        self.finish_step(effects);
    }

    /// Ends every event. It continues whatever the event may have unblocked.
    fn finish_step(&mut self, effects: &mut Vec<Effect>) {
        self.end_gathering(effects);
        self.wake_starved(effects);
        self.admit(effects);
        self.continue_shares(effects);
        self.answer_drained(effects);
        self.forward_on(effects);
        self.publish_advisories(effects);
        self.flush_spills(effects);
    }

    /// Does it now, or finds that it has to wait for room.
    fn perform(&mut self, connection: ConnectionId, command: Command, effects: &mut Vec<Effect>) {
        let receipt = owed(&command);
        let patient = is_patient(&command);
        let is_subscribed = matches!(command, Command::Subscribe(_));
        let is_send = matches!(
            command,
            Command::Send(_) | Command::Body(BodyStep::Refuse { .. })
        );
        let begin = effects.len();
        let is_result = is_send && transaction_of(&command).is_none();
        let mut ran = self.run(connection, command, effects);
        if is_result {
            self.note_result(connection, receipt, &mut ran);
        }
        if is_send && let Err(refusal) = &ran {
            self.count_refused(refusal);
        }
        self.await_release(connection, receipt);
        if !patient {
            self.outbox.urge();
        }
        match ran {
            Ok(safe) => {
                let end = effects.len();
                self.answer(connection, receipt, safe, effects);
                if is_subscribed && effects.len() > end {
                    // Some clients wait for it, and take nothing else meanwhile.
                    effects[begin..].rotate_right(1);
                }
            }
            Err(refusal) => self.refuse(connection, (receipt, refusal), effects),
        }
        self.evict_destinations();
    }

    /// Reports a refusal to the client, and ends the connection if its behavior says so.
    fn refuse(
        &mut self,
        id: ConnectionId,
        (receipt, refusal): (Option<Receipt>, Refusal),
        effects: &mut Vec<Effect>,
    ) {
        self.audit_refusal(id, &refusal, effects);
        self.reached.note_refusal(&refusal, self.now_ms);
        effects.push(Effect::Refused {
            connection: id,
            receipt,
            refusal,
        });
        if let Some(connection) = self.clients.by_id.get(&id) {
            let connection = &mut self.clients.connections[*connection];
            connection.is_over = connection.behavior.refusal == OnRefusal::EndConnection;
        }
    }

    fn run(
        &mut self,
        id: ConnectionId,
        command: Command,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        // A session's own rejection must count wherever a later `Written` does, which would consume the message.
        let is_last = matches!(
            command,
            Command::Disconnect
                | Command::Written { .. }
                | Command::SetPrincipal(_)
                | Command::Lost
        ) || matches!(&command, Command::Acknowledge(it) if it.cause.is_some() && it.receipt.is_none());
        let connection = match self.clients.by_id.get(&id).copied() {
            Some(connection) if self.clients.connections[connection].is_over && !is_last => {
                self.count_unprocessed(&command);
                return Ok(Safe::Later);
            }
            Some(connection) => connection,
            // The last words of a connection that was refused or is gone.
            None if is_last => return Ok(Safe::Now),
            None if owed(&command) == Some(Receipt::FINAL) => {
                if self.staging.owes_receipt(id) {
                    return Ok(Safe::Later);
                }
                return Ok(self.outbox.everything());
            }
            None => {
                let Command::Connect {
                    client_id,
                    name,
                    peer,
                    ..
                } = command
                else {
                    return Err(Refusal::NotConnected);
                };
                return self.connect(id, (client_id, name, peer), effects);
            }
        };
        let transaction = transaction_of(&command);
        let result = JmsResult::of(&self.clients.connections[connection], &command);
        self.quotas.creator = Some(connection);
        let done = self.execute(connection, command, effects);
        self.quotas.creator = None;
        if let (Err(refusal), Some(transaction)) = (&done, transaction) {
            self.spoil(connection, transaction, refusal);
        }
        if let (Err(refusal), Some(result)) = (&done, result) {
            self.clients
                .note_refused_result(connection, result, refusal);
        }
        let safe = done?;
        if let (Safe::Committed(batch), Some(connection)) =
            (safe, self.clients.connections.get_mut(connection))
        {
            connection.last_batch = connection.last_batch.max(batch);
        }
        Ok(safe)
    }

    fn execute(
        &mut self,
        connection: Key<Connection>,
        command: Command,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        self.authorize(connection, &command)?;
        Ok(match command {
            Command::Connect { .. } => return Err(Refusal::AlreadyConnected),
            Command::Disconnect => self.disconnect(connection, effects),
            Command::Lost => self.lose(connection, effects),
            Command::Send(send) => self.send(connection, send, effects)?,
            Command::Subscribe(subscribe) => {
                self.subscribe_within_quota(connection, &subscribe, effects)?
            }
            Command::Unsubscribe {
                subscription, seen, ..
            } => self.unsubscribe(connection, (subscription, seen), effects)?,
            Command::Credit {
                subscription,
                credit,
                drained,
            } => self.set_credit(connection, (subscription, credit, drained), effects)?,
            Command::Create { address, .. } => self.create(connection, &address)?,
            Command::Delete { address, .. } => self.delete(connection, &address, effects)?,
            Command::Withdraw { receipts } => self.withdraw(connection, &receipts, effects),
            Command::Produce {
                producer,
                destination,
                ..
            } => self.produce(connection, producer, destination.as_deref())?,
            Command::Finish { producer, .. } => self.finish(connection, &producer),
            Command::DeleteDurable { name, .. } => {
                self.delete_durable(connection, None, name, effects)?
            }
            Command::Durable(request) => self.durable_request(connection, *request, effects)?,
            Command::Acknowledge(mut acknowledge) => {
                self.acknowledge_job(connection, &mut acknowledge, effects)?
            }
            Command::Written { subscription, last } => {
                self.written(connection, subscription, last, effects)
            }
            Command::Begin { transaction, .. } => self.begin(connection, transaction)?,
            Command::Commit {
                transaction,
                receipt,
            } => self.commit(connection, (transaction, receipt), effects)?,
            Command::Abort { transaction, .. } => self.abort(connection, transaction, effects)?,
            Command::Spoil { reason, .. } => return Err(Refusal::Unfit { reason }),
            Command::Body(BodyStep::Refuse { refusal, .. }) => return Err(*refusal),
            Command::Body(_) => unreachable!("`transfer` takes it"),
            Command::Bridge(command) => self.bridge_command(connection, *command, effects)?,
            Command::Mqtt(request) => self.mqtt_step(connection, request.step, effects)?,
            Command::Xa(xa) => self.xa(connection, &xa, effects)?,
            Command::Recover { receipt } => {
                effects.push(self.recover(connection, receipt));
                Safe::Later
            }
            Command::SetPrincipal(principal) => {
                self.clients.connections[connection].peer.principal = principal;
                self.assign_quotas(connection);
                self.recheck(&[connection], effects);
                Safe::Now
            }
            Command::Flush { .. } => {
                self.confirm_results(connection, u64::MAX, effects);
                Safe::Committed(self.clients.connections[connection].last_batch)
            }
        })
    }

    fn connect(
        &mut self,
        id: ConnectionId,
        (mut client_id, name, peer): (Option<String>, Option<String>, Peer),
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let before = self.replaced_by(&peer, name.as_deref(), client_id.as_deref());
        let rights = self.limits.permissions.rights_of(peer.principal.as_ref());
        if let (Some(before), Some(rights)) = (before, &rights) {
            self.authorize_replacement(before, (id, &peer), rights, effects)?;
        }
        let others = self.clients.connections.len() - usize::from(before.is_some());
        if others >= self.limits.connections_max {
            return Err(Refusal::LimitReached {
                what: "the number of connections",
                limit: self.limits.connections_max as u64,
                cure: "close other connections, or raise connections_max",
            });
        }
        self.check_connection_quota(&peer, before)?;
        if let Some(name) = &name {
            self.check_name("the length of a connection's name", name)
                .map_err(|it| it.about_client_id(peer.kind))?;
        }
        if let Some(wanted) = &client_id {
            self.check_name("the length of a client id", wanted)
                .map_err(|it| it.about_client_id(peer.kind))?;
            let holder = self.clients.by_client_id.get(wanted);
            let holder = holder.and_then(|holder| self.clients.by_id.get(holder).copied());
            if let Some(holder) = holder.filter(|holder| Some(*holder) != before) {
                let behavior = Behavior::of(peer.kind, self.limits.compatibility);
                if !behavior.shares_client_id_with(self.clients.connections[holder].behavior) {
                    return Err(Refusal::ClientIdInUse {
                        client_id: wanted.clone(),
                    });
                }
                client_id = None;
            }
        }
        if let Some(before) = before {
            let connection = self.clients.connections[before].id;
            self.disconnect(before, effects);
            effects.push(Effect::Replaced { connection });
        }
        let origin = Origin::new(self.epoch, id, self.limits.compatibility);
        let key = self.clients.connect(id, (client_id, name, peer), origin);
        self.clients.connections[key].rights = rights;
        self.clients.connections[key].connected_ms = self.now_ms;
        self.assign_quotas(key);
        self.traffic.connections += 1;
        self.tell_connection(key, Change::Made);
        // A failover could still replace the id, and another broker would keep messages for it.
        Ok(Safe::Committed(self.outbox.id_batch))
    }

    /// Everything that the connection holds goes back, then others get it.
    fn disconnect(&mut self, key: Key<Connection>, effects: &mut Vec<Effect>) -> Safe {
        self.quotas.remove_connection(key);
        for waiting in std::mem::take(&mut self.clients.connections[key].waiting) {
            self.end_blocking(&waiting);
            for delayed in &waiting.commands {
                self.count_unprocessed(&delayed.command);
            }
        }
        let session = self.clients.connections[key].mqtt;
        if session.is_some() {
            self.settle_unconfirmed_of(key);
        }
        self.clients.uncount_prefetched(key);
        let connection = &self.clients.connections[key];
        let transactions = connection.transactions.values().chain(&connection.left);
        let transactions: Vec<Key<Transaction>> = transactions.copied().collect();
        let subscriptions: Vec<Key<Subscription>> =
            connection.subscriptions.values().copied().collect();
        let mut feeds = BTreeSet::new();
        for subscription in subscriptions {
            feeds.extend(self.end_subscription(subscription));
        }
        // Others may have worked on its branches, too.
        let mut others = BTreeSet::new();
        for transaction in transactions {
            let (of, with) = self.roll_back(key, transaction);
            feeds.extend(of);
            others.extend(with);
        }
        self.close_bridge(key);
        self.finish_all(key);
        self.tell_connection(key, Change::Gone);
        let temporaries = self.clients.disconnect(key);
        self.resume(&feeds, &others, effects);
        self.forget_temporaries(temporaries);
        if let Some(session) = session {
            self.leave_session(session, effects);
        }
        Safe::Now
    }

    fn answer(
        &mut self,
        connection: ConnectionId,
        receipt: Option<Receipt>,
        safe: Safe,
        effects: &mut Vec<Effect>,
    ) {
        let Some(receipt) = receipt else {
            return;
        };
        match safe {
            Safe::Committed(batch) if batch > self.outbox.committed() => {
                self.outbox.owe(batch, connection, receipt);
            }
            Safe::Committed(_) | Safe::Now => effects.push(Effect::Receipt {
                connection,
                receipt,
            }),
            Safe::Later => {}
        }
    }

    fn check_name(&self, what: &'static str, name: &str) -> Result<(), Refusal> {
        if name.len() <= self.limits.name_bytes_max {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what,
            limit: self.limits.name_bytes_max as u64,
            cure: "choose a shorter one",
        })
    }
}
