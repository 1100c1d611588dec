//! Consumers, and what they get.

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::{
    Acknowledge, AcknowledgeMode, Command, Credit, Delivery, Disposition, Receipt, Subscribe,
    SubscriptionId,
};
use replicamq_proto::store::v1 as store;

use super::consumers::{Copies, Kind, Pull};
use super::exception::{Class, Exception};
use super::{Answer, Failure, Fault, Session, wanted};
use crate::openwire::dispatch::DispatchAs;
use crate::openwire::{
    ConsumerControl, ConsumerInfo, Destination, DestinationType, Dispatch, MessageDispatch,
    MessagePull, TooLarge,
};
use crate::session::{Gap, Outputs, Rendition, for_openwire};

/// A pull with this timeout wants an answer at once…
const AT_ONCE: i64 = -1;
/// …and one with this waits for ever.
const FOR_EVER: i64 = 0;

impl Session {
    pub(super) fn consume(
        &mut self,
        info: &ConsumerInfo,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let field = "ConsumerInfo.consumerId";
        let id = info.consumer_id.as_ref().ok_or(Fault::Missing { field })?;
        self.check_own(&id.connection_id, id)?;
        if self.consumers.find(id).is_some() {
            // A client that connects again repeats what may have got through before.
            self.respond(wanted(info.base), &mut out.write);
            return Ok(());
        }
        let limit = self.config.subscriptions_max;
        if self.consumers.len() >= limit {
            let message = format!(
                "this connection already has {limit} consumers: close some first, or use another connection"
            );
            return Err(Exception::new(Class::ResourceAllocation, message).into());
        }
        let field = "ConsumerInfo.destination";
        let destination = info.destination.as_ref().ok_or(Fault::Missing { field })?;
        // What a durable subscription has is stored until it is acknowledged, and who is retroactive may speak by
        // their ids of messages that it had over another connection.
        let is_lasting = info.subscription_name.is_some() || info.retroactive;
        let has_copies = is_topic(destination) && !is_lasting;
        let copies = has_copies.then(Copies::default);
        let window = window(info.prefetch_size);
        let subscription = self
            .consumers
            .add(id.clone(), window, copies, kind(info, destination));
        let receipt = Answer::Consumer(subscription, wanted(info.base));
        let receipt = self.owed.push(receipt);
        let subscribe = subscribe(info, destination, (subscription, receipt));
        out.commands.push(Command::Subscribe(Box::new(subscribe)));
        Ok(())
    }

    /// A client that lost its connection begins with consumers that ask for each message, and says how much
    /// they want once it is ready.
    pub(super) fn control(&mut self, control: &ConsumerControl, out: &mut Outputs) {
        let consumer = control.consumer_id.as_ref();
        if let Some(subscription) = consumer.and_then(|id| self.consumers.find(id)) {
            self.consumers.set_pull(subscription, Pull::Answered);
            let window = window(control.prefetch);
            if let Some(consumer) = self.consumers.get_mut(subscription) {
                consumer.window = window;
            }
            out.commands.push(Command::Credit {
                subscription,
                credit: Credit::Outstanding(window),
                drained: None,
            });
        }
        self.respond(wanted(control.base), &mut out.write);
    }

    /// A consumer asks for one message.
    pub(super) fn pull(&mut self, pull: &MessagePull, now_ms: u64, commands: &mut Vec<Command>) {
        let consumer = pull.consumer_id.as_ref();
        let Some(subscription) = consumer.and_then(|id| self.consumers.find(id)) else {
            return;
        };
        let state = match pull.timeout {
            AT_ONCE => Pull::Ends(self.owed.push(Answer::Drained(subscription))),
            FOR_EVER => Pull::Waits { until_ms: None },
            timeout_ms => Pull::Waits {
                until_ms: Some(now_ms.saturating_add(timeout_ms.unsigned_abs())),
            },
        };
        self.consumers.set_pull(subscription, state);
        commands.push(Command::Credit {
            subscription,
            credit: Credit::Deliveries(1),
            drained: state.receipt(),
        });
    }

    /// Repeats the pull of a consumer whose client rejected the answer, and still waits for one.
    pub(super) fn repeat_pull(
        &mut self,
        subscription: SubscriptionId,
        commands: &mut Vec<Command>,
    ) {
        let consumer = self.consumers.get_mut(subscription);
        if consumer.is_some_and(|it| it.window == 0 && it.pull == Pull::Answered) {
            let receipt = self.owed.push(Answer::Drained(subscription));
            self.consumers.set_pull(subscription, Pull::Ends(receipt));
            commands.push(Command::Credit {
                subscription,
                credit: Credit::Deliveries(1),
                drained: Some(receipt),
            });
        }
    }

    /// Those who have waited long enough get nothing, unless it is on its way.
    pub(super) fn end_pulls(&mut self, now_ms: u64) {
        while let Some(subscription) = self.consumers.due(now_ms) {
            let receipt = self.owed.push(Answer::Drained(subscription));
            self.consumers.set_pull(subscription, Pull::Ends(receipt));
            self.later.push(Command::Credit {
                subscription,
                credit: Credit::Deliveries(0),
                drained: Some(receipt),
            });
        }
    }

    /// The core gives a consumer nothing any more that asked for a message.
    pub(super) fn drained(
        &mut self,
        subscription: SubscriptionId,
        receipt: Receipt,
        write: &mut BytesMut,
    ) {
        let consumer = self.consumers.get_mut(subscription);
        if consumer.is_some_and(|consumer| consumer.pull == Pull::Ends(receipt)) {
            self.consumers.set_pull(subscription, Pull::Answered);
            self.say_nothing_more(subscription, write);
        }
    }

    /// See [`crate::session::Session::set_unix_ms`].
    pub(crate) fn set_unix_ms(&mut self, unix_ms: u64) {
        self.unix_ms = unix_ms;
    }

    /// Hands a message over. One for a consumer that has gone meanwhile goes to somebody else.
    pub(super) fn deliver(&mut self, delivery: &Delivery, write: &mut BytesMut) {
        let subscription = delivery.subscription;
        let Some(consumer) = self.consumers.get_mut(subscription) else {
            return;
        };
        consumer.first.get_or_insert(delivery.delivery);
        let begin = write.len();
        let dispatch = Dispatch {
            consumer_id: &consumer.id,
            delivery,
            sent_ms: self.unix_ms,
        };
        let id = match consumer.kind {
            Kind::Copies => None,
            Kind::Removing | Kind::MaybeDupsOk | Kind::Optimized => {
                self.redelivery.id_for(delivery, self.unix_ms)
            }
        };
        let id = id.or_else(|| self.redelivery.id_of_send(delivery));
        if let Err(too_large) = self.encoder.encode(&DispatchAs { dispatch, id }, write) {
            let unfit = unfit(delivery, &too_large);
            self.later.push(Command::Acknowledge(unfit));
            if matches!(consumer.pull, Pull::Waits { .. }) {
                // It still waits for one.
                self.later.push(Command::Credit {
                    subscription,
                    credit: Credit::Deliveries(1),
                    drained: None,
                });
            }
            return;
        }
        if consumer.pull != Pull::Answered {
            self.consumers.set_pull(subscription, Pull::Answered);
        }
        self.note_gap(&delivery.message, for_openwire(&delivery.message));
        let external_bytes = self.gap.as_ref().map_or(0, |gap| gap.bytes);
        let bytes = write.len() - begin + usize::try_from(external_bytes).unwrap_or(0);
        self.consumers.wrote(subscription, delivery.delivery, bytes);
    }

    /// Remembers where the frame just written lacks the external body of its message, if it has one.
    pub(super) fn note_gap(&mut self, message: &Arc<store::Message>, rendition: Option<Rendition>) {
        let external = rendition.zip(self.encoder.tail_bytes);
        self.gap = external.map(|((conversion, bytes), tail_bytes)| Gap {
            message: Arc::clone(message),
            conversion,
            bytes,
            tail_bytes,
        });
    }

    /// The core has ended a consumer. Its client must know: the application would wait for ever.
    pub(super) fn cut_off(&mut self, subscription: SubscriptionId, write: &mut BytesMut) {
        let consumer = self.consumers.get_mut(subscription);
        let Some(id) = consumer.map(|consumer| consumer.id.clone()) else {
            return;
        };
        self.consumers.remove(subscription);
        let control = ConsumerControl {
            consumer_id: Some(id),
            close: true,
            ..ConsumerControl::default()
        };
        self.say(&control, write);
    }

    /// The end of what a browser sees, or of the time that a pull had.
    pub(super) fn say_nothing_more(&mut self, subscription: SubscriptionId, write: &mut BytesMut) {
        if let Some(consumer) = self.consumers.get_mut(subscription) {
            let nothing = MessageDispatch {
                consumer_id: Some(consumer.id.clone()),
                ..MessageDispatch::default()
            };
            self.say(&nothing, write);
        }
    }
}

fn subscribe(
    info: &ConsumerInfo,
    destination: &Destination,
    (subscription, receipt): (SubscriptionId, Receipt),
) -> Subscribe {
    let is_topic = is_topic(destination);
    let durable = info.subscription_name.clone().filter(|_| is_topic);
    Subscribe {
        mode: AcknowledgeMode::Individual,
        name: info.consumer_id.as_ref().map(ToString::to_string),
        // It is as large as its client thinks it is: that tells what it has taken when half of it is used,
        // and waits for ever if that is more than it gets.
        credit: window(info.prefetch_size),
        browse: info.browser,
        no_local: info.no_local && is_topic,
        retroactive: info.retroactive,
        pending_max: u32::try_from(info.maximum_pending_message_limit)
            .ok()
            .filter(|limit| *limit > 0),
        selector: info.selector.clone(),
        priority: info.priority,
        exclusive: info.exclusive,
        keeps_aborted: true,
        is_optimized: kind(info, destination) == Kind::Optimized,
        receipt: Some(receipt),
        durable,
        ..Subscribe::plain(subscription, &destination.address())
    }
}

fn kind(info: &ConsumerInfo, destination: &Destination) -> Kind {
    // A composite topic can include queues.
    let is_stored =
        info.subscription_name.is_some() || destination.physical_name.contains("queue://");
    if info.browser || (is_topic(destination) && !is_stored) {
        Kind::Copies
    } else if info.optimized_acknowledge {
        Kind::Optimized
    } else if is_topic(destination) {
        Kind::MaybeDupsOk
    } else {
        Kind::Removing
    }
}

fn is_topic(destination: &Destination) -> bool {
    matches!(
        destination.kind,
        DestinationType::Topic | DestinationType::TempTopic
    )
}

/// What a client could not read is not for it: others might, and find it among the dead letters.
fn unfit(delivery: &Delivery, too_large: &TooLarge) -> Acknowledge {
    Acknowledge {
        cause: Some(format!(
            "the message is too large for its consumer: {too_large}"
        )),
        ..Acknowledge::plain(
            delivery.subscription,
            delivery.delivery,
            Disposition::Poisoned,
        )
    }
}

fn window(prefetch: i32) -> u32 {
    u32::try_from(prefetch).unwrap_or(0)
}
