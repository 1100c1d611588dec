//! Deliveries from when they are handed over until they are acknowledged, or come back.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use replicamq_proto::store::v1::Message;

use super::{Clients, Share, Source, Subscription};
use crate::api::command::{Credit, Seen};
use crate::api::effect::Delivery;
use crate::api::ids::DeliveryId;
use crate::message::priority::{LEVELS, level};
use crate::state::entry::{Entry, Held, Memory};
use crate::util::slab::Key;

/// What a delivery takes of which only the priority is kept.
const BARE_BYTES: usize = 80;

impl Subscription {
    /// Changes whenever the client settles a delivery or reports that its application has received one.
    pub(crate) fn acknowledgements(&self) -> (u64, DeliveryId) {
        let outstanding = self.outstanding.len() as u64;
        (
            self.dispatched.saturating_sub(outstanding),
            self.handed_over.last,
        )
    }

    /// Whether its client may have finished deliveries that are still outstanding.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.ranges.as_ref().is_some_and(|it| it.passed().is_some())
    }

    fn is_handed_over(&self, delivery: DeliveryId) -> bool {
        delivery <= self.handed_over.last
    }
}

impl Clients {
    /// Hands a message over. `is_recovered`: an earlier master may have delivered it.
    pub(crate) fn deliver(
        &mut self,
        key: Key<Subscription>,
        mut entry: Entry,
        is_recovered: bool,
        memory: &mut Memory,
    ) -> Delivery {
        let key = match self.subscriptions[key].share {
            None => key,
            Some(Share { head, .. }) => {
                entry.source.get_or_insert(self.subscriptions[key].source);
                self.bundle(head).end_turn();
                head
            }
        };
        let subscription = &mut self.subscriptions[key];
        subscription.dispatched += 1;
        self.last_delivery += 1;
        let delivery = DeliveryId(self.last_delivery);
        let is_recovered = is_recovered || entry.message.was_delivered;
        let connection = &self.connections[subscription.connection];
        let is_unproven = entry.deliveries > 0
            && self
                .suspects
                .review(subscription.source_of(&entry), &mut entry, connection);
        let redeliveries = entry.deliveries.max(u32::from(is_recovered));
        let handed_over = Delivery {
            connection: subscription.connection_id,
            subscription: subscription.id,
            delivery,
            message: connection.view_of(&entry.message),
            redelivered: redeliveries > 0,
            redeliveries,
            is_doubtful: is_unproven || ((is_recovered || entry.is_doubtful) && redeliveries == 1),
            begins_group: false,
        };
        entry.deliveries = redeliveries.saturating_add(1);
        if subscription.hears_advisories && entry.held == Held::Copy {
            entry.bytes = 0;
        }
        if let Credit::Deliveries(left) = &mut subscription.credit {
            *left -= 1;
        }
        self.leave_with(key, (delivery, entry), memory);
        handed_over
    }

    /// Takes back the first of these deliveries that is outstanding.
    pub(crate) fn take_back(
        &mut self,
        key: Key<Subscription>,
        covered: &RangeInclusive<DeliveryId>,
        memory: &mut Memory,
    ) -> Option<(DeliveryId, Entry)> {
        let subscription = &mut self.subscriptions[key];
        let delivery = if covered.start() == covered.end() {
            *covered.start()
        } else {
            *subscription.outstanding.range(covered.clone()).next()?.0
        };
        let entry = subscription.outstanding.remove(&delivery)?;
        let connection = &mut self.connections[subscription.connection];
        connection.acknowledged_at = self.standstill.looks;
        connection.outstanding -= 1;
        memory.outstanding -= entry.outstanding_bytes();
        if subscription.is_handed_over(delivery) {
            subscription.handed_over.count -= 1;
            subscription.handed_over.bytes -= entry.outstanding_bytes();
        } else {
            connection.ahead_bytes -= entry.outstanding_bytes();
        }
        Some((delivery, entry))
    }

    /// A delivery is outstanding, perhaps again.
    pub(crate) fn leave_with(
        &mut self,
        key: Key<Subscription>,
        (delivery, entry): (DeliveryId, Entry),
        memory: &mut Memory,
    ) {
        let subscription = &mut self.subscriptions[key];
        let connection = &mut self.connections[subscription.connection];
        connection.outstanding += 1;
        memory.outstanding += entry.outstanding_bytes();
        if subscription.is_handed_over(delivery) {
            subscription.handed_over.count += 1;
            subscription.handed_over.bytes += entry.outstanding_bytes();
        } else {
            connection.ahead_bytes += entry.outstanding_bytes();
        }
        subscription.outstanding.insert(delivery, entry);
    }

    /// Deliveries up to this one went to the socket of a client that acknowledges them later. What they have of
    /// topics is never sent again, and need not be kept.
    pub(crate) fn written(
        &mut self,
        key: Key<Subscription>,
        last: DeliveryId,
        memory: &mut Memory,
    ) {
        let subscription = &mut self.subscriptions[key];
        // Who does not keep what it aborts gets it again.
        if !subscription.keeps_aborted {
            return;
        }
        let connection = &mut self.connections[subscription.connection];
        let known = &mut subscription.handed_over;
        // Whatever lies before a bare one was looked at with it.
        let written = subscription.outstanding.range_mut(..=last).rev();
        let copies = written.filter(|(_, entry)| matches!(entry.source, Some(Source::Topic(_))));
        for (delivery, entry) in copies.take_while(|(_, entry)| entry.bytes > BARE_BYTES) {
            let bytes = entry.bytes - BARE_BYTES;
            memory.outstanding -= bytes;
            if *delivery <= known.last {
                known.bytes -= bytes;
            } else {
                connection.ahead_bytes -= bytes;
            }
            entry.bytes = BARE_BYTES;
            entry.message = bare(&entry.message);
        }
    }

    pub(crate) fn set_credit(&mut self, key: Key<Subscription>, credit: Credit) {
        let subscription = &mut self.subscriptions[key];
        subscription.credit = subscription.prefetch_policy.apply(credit);
        let Credit::Ahead(last, _) = credit else {
            return;
        };
        // Nobody has what is still to come, and what an application has it keeps: so each delivery is
        // counted once, however often its client speaks of it.
        let last = last.min(DeliveryId(self.last_delivery));
        let known = &mut subscription.handed_over;
        if last <= known.last {
            return;
        }
        let connection = &mut self.connections[subscription.connection];
        let new = (Excluded(known.last), Included(last));
        for (_, entry) in subscription.outstanding.range(new) {
            known.count += 1;
            known.bytes += entry.outstanding_bytes();
            connection.ahead_bytes -= entry.outstanding_bytes();
        }
        known.last = last;
    }

    /// What its application has not seen of its deliveries was not delivered. What it may have seen is
    /// marked, but not counted: a client refuses by itself what it had too often.
    pub(crate) fn unsee(&mut self, key: Key<Subscription>, seen: Seen) {
        let subscription = &mut self.subscriptions[key];
        let is_in_doubt = subscription.is_in_doubt();
        let outstanding = &mut subscription.outstanding;
        if is_in_doubt {
            return outstanding.values_mut().for_each(Entry::uncount);
        }
        let from = match seen {
            Seen::Nothing => Unbounded,
            Seen::UpTo(last) => Excluded(last),
            Seen::UpToOfSeveral(last) => {
                if !outstanding.contains_key(&last) {
                    for (_, entry) in outstanding.range_mut(..last) {
                        entry.uncount();
                    }
                }
                Excluded(last)
            }
        };
        for (_, entry) in outstanding.range_mut((from, Unbounded)) {
            entry.deliveries -= 1;
        }
    }

    /// Its application did not get past this delivery. It may have seen others: they are marked, but not counted.
    pub(crate) fn blame(&mut self, key: Key<Subscription>, delivery: DeliveryId) {
        for (other, entry) in &mut self.subscriptions[key].outstanding {
            if *other != delivery {
                entry.uncount();
            }
        }
    }
}

/// All that still counts of a message which its client has: the priority, by which clients take what they have.
fn bare(message: &Message) -> Arc<Message> {
    static BARE: LazyLock<[Arc<Message>; LEVELS]> = LazyLock::new(|| {
        std::array::from_fn(|level| {
            let priority = u32::try_from(LEVELS - 1 - level).expect("there are ten");
            Arc::new(Message {
                priority,
                ..Message::default()
            })
        })
    });
    Arc::clone(&BARE[level(message)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::connection::NewSubscription;
    use crate::{
        Boot, Broker, Command, ConnectionId, Effect, Limits, Receipt, Send, Subscribe,
        SubscriptionId,
    };

    const PUBLISHER: ConnectionId = ConnectionId(0);

    /// One of JMS, which acknowledges late.
    fn late(destination: &str) -> Subscribe {
        Subscribe {
            credit: 32_766,
            keeps_aborted: true,
            ..Subscribe::plain(SubscriptionId(1), destination)
        }
    }

    /// All together may have so many of its messages.
    fn broker(messages: usize) -> Broker {
        let limits = Limits {
            outstanding_bytes_max: messages * 1_000,
            connection_outstanding_bytes_max: messages * 1_000,
            ..Limits::default()
        };
        let mut broker = Boot::new(limits).finish(1).unwrap();
        for connection in 0..4 {
            let connect = Command::Connect {
                client_id: None,
                name: None,
                peer: crate::Peer::default(),
                receipt: Receipt(0),
            };
            step(&mut broker, ConnectionId(connection), connect);
        }
        broker
    }

    /// What is delivered.
    fn step(broker: &mut Broker, connection: ConnectionId, command: Command) -> Vec<Delivery> {
        let mut effects = Vec::new();
        broker.step(connection, command, 1_000, &mut effects);
        let mut delivered = Vec::new();
        for effect in effects {
            if let Effect::Deliver(delivery) = effect {
                delivered.push(delivery);
            }
        }
        delivered
    }

    /// They have gone to the socket. What is delivered then.
    fn written(broker: &mut Broker, last: &Delivery) -> Vec<Delivery> {
        let command = Command::Written {
            subscription: last.subscription,
            last: last.delivery,
        };
        step(broker, last.connection, command)
    }

    fn send(broker: &mut Broker, destination: &str) -> Vec<Delivery> {
        let send = Send {
            message: Message {
                destination: destination.to_owned(),
                body: vec![b'x'; 800].into(),
                ..Message::default()
            },
            duplicate_key: None,
            id_kind: crate::IdKind::Assigned,
            schedule: None,
            transaction: None,
            receipt: None,
        };
        step(broker, PUBLISHER, Command::Send(Box::new(send)))
    }

    /// `DUPS_OK` and `optimizeAcknowledge` are a word for sixteen thousand messages of a topic.
    #[test]
    fn who_has_a_copy_and_says_nothing_takes_little_room_from_others() {
        let mut broker = broker(30);
        for subscriber in 1..4 {
            let subscribe = Command::Subscribe(Box::new(late("/topic/t")));
            step(&mut broker, ConnectionId(subscriber), subscribe);
        }
        for _ in 0..100 {
            let delivered = send(&mut broker, "/topic/t");
            assert_eq!(delivered.len(), 3);
            for delivery in delivered {
                assert_eq!(written(&mut broker, &delivery).len(), 0);
            }
        }
        for _ in 0..4 {
            send(&mut broker, "/queue/q");
        }
        let subscribe = Command::Subscribe(Box::new(Subscribe {
            subscription: SubscriptionId(2),
            ..late("/queue/q")
        }));
        assert_eq!(step(&mut broker, ConnectionId(1), subscribe).len(), 4);
    }

    #[test]
    fn who_reads_slowly_gets_more_only_as_it_reads() {
        let mut broker = broker(4);
        let subscribe = Command::Subscribe(Box::new(late("/topic/t")));
        step(&mut broker, ConnectionId(1), subscribe);
        let sent = (0..10).flat_map(|_| send(&mut broker, "/topic/t"));
        let mut last = sent.collect::<Vec<Delivery>>();
        assert_eq!(last.len(), 4);
        let mut count = 0;
        while let Some(delivery) = last.last() {
            count += last.len();
            last = written(&mut broker, delivery);
        }
        assert_eq!(count, 10);
    }

    /// What it aborts comes again, as it was.
    #[test]
    fn only_the_priority_is_left_of_what_comes_no_more() {
        for keeps_aborted in [true, false] {
            let (mut clients, mut memory) = (Clients::new(1), Memory::default());
            let connection = clients.connect(
                ConnectionId(1),
                (None, None, crate::Peer::default()),
                crate::state::connection::origin::Origin::new(
                    1,
                    ConnectionId(1),
                    crate::Compatibility::Native,
                ),
            );
            let subscribe = Subscribe {
                keeps_aborted,
                ..late("/topic/t")
            };
            let new = NewSubscription::new(connection, &subscribe);
            let key = clients.subscribe(new, &mut memory);
            let mut deliver = |priority, source| {
                let message = Message {
                    priority,
                    body: "x".into(),
                    ..Message::default()
                };
                let mut entry = Entry::new(1, Arc::new(message), 10, Held::Copy);
                entry.source = Some(source);
                clients.deliver(key, entry, false, &mut memory).delivery
            };
            let topic = Source::Topic(Key::nothing());
            let of_queue = deliver(3, Source::Feed(Key::nothing()));
            let [_, last, later] = [9, 2, 4].map(|priority| deliver(priority, topic));
            let each_bytes = memory.outstanding / 4;
            clients.set_credit(key, Credit::Ahead(of_queue, 10));
            clients.written(key, last, &mut memory);
            let outstanding = &clients.subscriptions[key].outstanding;
            let left: Vec<_> = outstanding
                .values()
                .map(|entry| (entry.message.priority, !entry.message.body.is_empty()))
                .collect();
            assert_eq!(
                left,
                [
                    (3, true),
                    (9, !keeps_aborted),
                    (2, !keeps_aborted),
                    (4, true)
                ]
            );
            let copy_bytes = if keeps_aborted {
                BARE_BYTES
            } else {
                each_bytes
            };
            assert_eq!(memory.outstanding, 2 * (each_bytes + copy_bytes));
            let ahead_bytes = clients.connections[connection].ahead_bytes;
            assert_eq!(ahead_bytes, each_bytes + 2 * copy_bytes);
            clients.written(key, later, &mut memory);
            clients.unsubscribe(key, &mut memory);
            assert_eq!(memory.outstanding, 0);
            assert_eq!(clients.connections[connection].ahead_bytes, 0);
        }
    }
}
