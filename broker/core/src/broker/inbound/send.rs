//! A send: checked and completed, then published or kept for its transaction.

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::api::address::{Address, DestinationKind};
use crate::api::command::{Command, Send};
use crate::api::effect::Effect;
use crate::api::ids::TransactionId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::inbound::route::Route;
use crate::broker::inbound::schedule::is_errand;
use crate::broker::mqtt::clear_packet_id;
use crate::compatibility::{Compatibility, Difference};
use crate::message::provenance::{set_send_id, set_sender};
use crate::message::view::{MessageView, StoredFormat};
use crate::state::body::external_bytes;
use crate::state::connection::Connection;
use crate::state::discard::DiscardReason;
use crate::state::duplicate::digest;
use crate::state::outbox::Safe;
use crate::state::transaction::{Prepared, Target, Transaction, Weight};
use crate::util::slab::Key;

/// The result of a send that was not refused, with the point at which it may be confirmed.
#[derive(Debug, Clone, Copy)]
pub(in crate::broker) enum SendOutcome {
    /// The message was published or discarded.
    Done(Safe),
    /// The message waits for capacity or for its transaction's commit.
    Deferred(Safe),
}

impl Broker {
    pub(in crate::broker) fn send(
        &mut self,
        connection: Key<Connection>,
        mut send: Box<Send>,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        self.name_own(connection, &mut send.message)?;
        if is_errand(&send.message) {
            return self.take_errand(connection, &send, effects);
        }
        if let Some(answered) = self.answer_statistics(connection, &send.message, effects) {
            return answered;
        }
        if let Some(packet) = self.packet_of(connection, &send.message) {
            return self.publish_exactly_once(connection, packet, send, effects);
        }
        let (SendOutcome::Done(safe) | SendOutcome::Deferred(safe)) =
            self.route_send(connection, send, effects)?;
        Ok(safe)
    }

    /// Finds the recipients of a send, applies flow control, and publishes it or adds it to its transaction.
    pub(in crate::broker) fn route_send(
        &mut self,
        connection: Key<Connection>,
        mut send: Box<Send>,
        effects: &mut Vec<Effect>,
    ) -> Result<SendOutcome, Refusal> {
        self.check_retained(&send.message)?;
        let transaction = send.transaction;
        let Some(named) = self.route(connection, &send.message.destination)? else {
            let safe = match transaction {
                // A refusal would fail the commit, and every retry would send the same reply again.
                Some(id) => {
                    self.transaction_with_room(connection, id, Weight::default())?;
                    Safe::Now
                }
                None => gone(&send.message, self.limits.compatibility)?,
            };
            self.count_discard(DiscardReason::TemporaryGone, &send.message);
            return Ok(SendOutcome::Done(safe));
        };
        let delivery_mode = self.policy_of(named.target).delivery_mode;
        delivery_mode.apply(&mut send.message);
        self.apply_schedule_policy(named.target, &mut send.schedule)?;
        let arrived_at = named.target;
        let Some(route) = self.expand_send(connection, named, &send)? else {
            self.count_discard(DiscardReason::Unmatched, &send.message);
            return Ok(SendOutcome::Done(Safe::Now));
        };
        let copies = self.bridged_copies(connection, &send, arrived_at, &route);
        let Some(mut route) = copies.without_duplicates(route) else {
            return Ok(SendOutcome::Done(self.remember_copies(copies)));
        };
        if self.mqtt.subscriptions > self.limits.fan_out_subscriptions
            && let Some(awaited) = self.list_sessions(connection, &mut route, &send)
        {
            let safe = self.wait(connection, Command::Send(send), awaited, effects)?;
            return Ok(SendOutcome::Deferred(safe));
        }
        self.route_to_sessions(&mut route, &send.message, Some(connection));
        if transaction.is_none()
            && let Some(full) = self.full_for_send(&route, &send)
            && !self.is_repetition(&send)
        {
            let safe = self.wait(connection, Command::Send(send), full, effects)?;
            return Ok(SendOutcome::Deferred(safe));
        }
        clear_packet_id(&mut send.message);
        let mut prepared = self.prepare(connection, route, send)?;
        if let Some(transaction) = transaction {
            self.name_queues(&mut prepared.copies);
            let safe = self.buffer(connection, transaction, prepared)?;
            return Ok(SendOutcome::Deferred(safe));
        }
        self.check_planned(std::slice::from_ref(&prepared))?;
        let safe = self
            .publish(prepared, effects)
            .max(self.remember_copies(copies));
        Ok(SendOutcome::Done(safe))
    }

    fn expand_send(
        &mut self,
        connection: Key<Connection>,
        named: Route,
        send: &Send,
    ) -> Result<Option<Route>, Refusal> {
        if !self.needs_expansion(&named) {
            return Ok(Some(named));
        }
        if (send.schedule.as_ref()).is_some_and(|schedule| self.is_for_later(schedule)) {
            return self.expand(named, None, Some(connection));
        }
        // Selectors must see the JMSXUserID that consumers will see. The send itself stays as it is, because
        // flow control may run it again.
        let mut message = send.message.clone();
        self.check_claimed_user(connection, &mut message)?;
        self.set_user_id(connection, &mut message);
        self.set_arrival(&mut message);
        self.expand(named, Some(&message), Some(connection))
    }

    fn prepare(
        &mut self,
        connection: Key<Connection>,
        route: Route,
        mut send: Box<Send>,
    ) -> Result<Prepared, Refusal> {
        let mut targets = std::iter::once(&route.target).chain(&route.others);
        let is_for_topics = targets.any(|target| matches!(target, Target::Topic(_)));
        self.identify(&mut send, is_for_topics);
        let chosen_id = self.chosen_id(&send);
        let mut message = send.message;
        let key = send.duplicate_key.as_ref();
        let digest = key.map(|key| self.digest(&message.destination, key));
        self.complete(&mut message);
        self.check_claimed_user(connection, &mut message)?;
        self.set_user_id(connection, &mut message);
        let origin = self.clients.connections[connection].origin_of(&message, is_for_topics);
        if let Some(origin) = origin {
            set_sender(&mut message, origin);
        }
        if self.records_history() {
            self.prepare_for_history(connection, route.target, &mut message);
        }
        self.share_body(&mut message, route.copies());
        let plan = match send.schedule {
            Some(schedule) => self.plan(schedule, message.encoded_len())?,
            None => None,
        };
        if plan.is_some() && self.stages_fan_out(&route, &message) {
            self.check_fan_out_bytes(&message, route.copies())?;
        } else if plan.is_some() && !route.others.is_empty() {
            let copies = 1 + route.others.len();
            self.check_together(message.encoded_len().saturating_mul(copies))?;
        }
        let mut prepared = match plan {
            // Where it goes then is seen when it is due.
            Some(_) => Prepared::new(route.target, message),
            None => self.spread(route, message),
        };
        prepared.from = Some(connection);
        prepared.digest = digest;
        prepared.chosen_id = chosen_id;
        prepared.plan = plan;
        self.check_size(&prepared)?;
        self.clients.connections[connection]
            .received
            .add(&prepared.message, self.now_ms);
        Ok(prepared)
    }

    pub(in crate::broker) fn digest(&self, destination: &str, key: &str) -> u128 {
        // No queue has the name of a list, or of what is temporary.
        let address = self.parse(destination).unwrap_or(Address {
            kind: DestinationKind::Queue,
            name: destination,
        });
        digest(address, key)
    }

    pub(in crate::broker) fn complete(&mut self, message: &mut Message) {
        if message.id.is_empty() {
            message.id = self.next_message_id();
            set_send_id(message, "");
        }
        self.set_arrival(message);
    }

    pub(in crate::broker) fn set_arrival(&self, message: &mut Message) {
        // Programs for JMS may do without.
        if message.timestamp_ms == 0 && !MessageView::new(message).is_from_jms() {
            message.timestamp_ms = self.now_ms;
        }
        message.broker_in_ms = self.now_ms;
    }

    /// What one send makes goes into one batch, as a transaction does.
    pub(in crate::broker) fn check_size(&self, prepared: &Prepared) -> Result<(), Refusal> {
        let limits = &self.limits;
        if prepared.encoded_bytes > limits.message_bytes_max {
            return Err(Refusal::LimitReached {
                what: "the size of a message",
                limit: limits.message_bytes_max as u64,
                cure: "split it into smaller messages",
            });
        }
        if prepared.copies.is_empty() && !prepared.has_listed() {
            return Ok(());
        }
        self.check_together(prepared.targets().map(|(_, bytes)| bytes).sum())?;
        self.check_fan_out(prepared)
    }

    /// The same of all copies of a message, one for each destination.
    pub(in crate::broker) fn check_together(&self, bytes: usize) -> Result<(), Refusal> {
        let limit = self.limits.transaction_bytes_max;
        if bytes > limit {
            return Err(Refusal::LimitReached {
                what: "the total size of a message across its destinations",
                limit: limit as u64,
                cure: "send it to fewer destinations at a time, or split it into smaller messages",
            });
        }
        Ok(())
    }

    /// When a message expires that comes to this destination now and would expire at `expires_ms`.
    pub(in crate::broker) fn expiry(&self, target: Target, expires_ms: u64) -> u64 {
        let policy = self.policy_of(target);
        let after = |ms: u64| self.now_ms.saturating_add(ms);
        let expires_ms = match (expires_ms, policy.time_to_live_ms) {
            (0, 0) => return 0,
            (0, usual_ms) => after(usual_ms),
            (said_ms, _) => said_ms,
        };
        match policy.time_to_live_max_ms {
            0 => expires_ms,
            longest_ms => expires_ms.min(after(longest_ms)),
        }
    }

    /// Counts a send against the limits on one transaction's sends.
    fn count_sent(&mut self, key: Key<Transaction>, send: &Prepared) -> Result<(), Refusal> {
        let (transaction, limits) = (&mut self.transactions[key], &self.limits);
        transaction.sent_bytes += (send.encoded_bytes + external_bytes(&send.message)) as u64;
        let (what, limit, cure) = if transaction.sent() >= limits.transaction_sends_max {
            let cure = "roll it back and commit more often, or raise transaction_messages_max";
            (
                crate::admin::TRANSACTION_MESSAGES_LIMIT,
                limits.transaction_sends_max,
                cure,
            )
        } else if transaction.sent_bytes > limits.transaction_sent_bytes_max {
            let cure = "roll it back and commit more often, or raise transaction_bytes_max";
            (
                "the size of the messages sent in a transaction",
                limits.transaction_sent_bytes_max,
                cure,
            )
        } else {
            return Ok(());
        };
        Err(Refusal::LimitReached { what, limit, cure })
    }

    fn buffer(
        &mut self,
        connection: Key<Connection>,
        id: TransactionId,
        prepared: Prepared,
    ) -> Result<Safe, Refusal> {
        let key = self.transaction_with_room(connection, id, Weight::default())?;
        self.count_sent(key, &prepared)?;
        let bytes = prepared.cost();
        if self.should_stage(key, &prepared, bytes) {
            self.stage(key, &prepared)?;
            return Ok(Safe::Now);
        }
        let more = Weight {
            operations: 1,
            bytes,
            taken_bytes: 0,
        };
        self.transaction_with_room(connection, id, more)?;
        self.hold_targets(&prepared);
        self.transactions[key].sends_bytes += bytes;
        self.transactions[key].sends.push(prepared);
        Ok(Safe::Now)
    }
}

/// Answers a send outside a transaction to a temporary destination that does not exist. It is refused unless
/// that would close the sender's connection, as in MQTT 3 and by default in STOMP: the sender would repeat it for ever.
fn gone(message: &Message, compatibility: Compatibility) -> Result<Safe, Refusal> {
    let view = MessageView::new(message);
    let is_refused = match view.format() {
        StoredFormat::Amqp => true,
        StoredFormat::Mqtt => false,
        StoredFormat::OpenWire
        | StoredFormat::Stomp
        | StoredFormat::Unspecified
        | StoredFormat::Unknown => {
            view.is_from_jms() || compatibility.selects(Difference::StompGoneDestination)
        }
    };
    if is_refused {
        let address = message.destination.clone();
        return Err(Refusal::DestinationGone { address });
    }
    Ok(Safe::Now)
}
