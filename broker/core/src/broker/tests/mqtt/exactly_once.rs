//! A QoS 2 publisher and subscriber follow the specification while connections and masters fail at random.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// So few that the publisher reuses them all the time.
const PACKET_IDS: u16 = 3;

#[derive(Debug, Clone, Copy)]
enum Event {
    Publish,
    /// A client handles the next answer or delivery.
    PublisherReads,
    SubscriberReads,
    Seal,
    Commit,
    Load,
    Reconnect,
    FailOver(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => Just(Event::Publish),
        8 => Just(Event::PublisherReads),
        10 => Just(Event::SubscriberReads),
        8 => Just(Event::Seal),
        8 => Just(Event::Commit),
        3 => Just(Event::Load),
        1 => Just(Event::Reconnect),
        2 => (0..3_usize).prop_map(Event::FailOver),
    ]
}

struct World {
    harness: Harness,
    published: usize,
    /// The publisher's packet ids: the message until its PUBREC, and the receipt that it awaits.
    sending: BTreeMap<u16, (Option<usize>, Receipt)>,
    /// The subscriber passes a message on at once, and ignores its packet id until the PUBREL.
    known_ids: BTreeSet<u16>,
    received: Vec<usize>,
    /// PUBRELs for the subscriber, each after its receipt.
    releases: Vec<(Option<Receipt>, u16)>,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            harness: Harness::with(Limits::default()),
            published: 0,
            sending: BTreeMap::new(),
            known_ids: BTreeSet::new(),
            received: Vec::new(),
            releases: Vec::new(),
        };
        world.connect();
        world.harness.listen(B, "t", at(2));
        world
    }

    fn connect(&mut self) {
        self.harness.deliveries.clear();
        self.harness.open(A, "publisher", persistent());
        let opened = self.harness.open_as(B, ("subscriber", None), persistent());
        self.releases = opened
            .unwrap()
            .released
            .into_iter()
            .map(|id| (None, id))
            .collect();
        let mut sending: Vec<_> = self
            .sending
            .iter()
            .map(|(id, (number, _))| (*number, *id))
            .collect();
        sending.sort_unstable();
        for (number, id) in sending {
            self.send(id, number);
        }
    }

    /// Sends the PUBLISH of a message, or else the PUBREL.
    fn send(&mut self, id: u16, number: Option<usize>) {
        let receipt = if let Some(number) = number {
            let mut message = publication("t", &number.to_string(), 2);
            message.mqtt.as_mut().unwrap().packet_id = id.into();
            self.harness.send_with(A, message, |_| {})
        } else {
            let receipt = self.harness.mqtt(A, Step::Release(id));
            if let Some(refusal) = self.harness.refusals.pop() {
                assert_eq!(refusal, Refusal::DeliveryUnknown);
                self.harness.receipts.push((A, receipt));
            }
            receipt
        };
        self.sending.insert(id, (number, receipt));
    }

    fn publisher_reads(&mut self) -> bool {
        let mut sending = self.sending.iter();
        let answered = sending.find(|(_, (_, receipt))| self.harness.has_receipt(*receipt));
        match answered.map(|(id, (number, _))| (*id, *number)) {
            Some((id, Some(_))) => self.send(id, None),
            Some((id, None)) => _ = self.sending.remove(&id),
            None => return false,
        }
        true
    }

    fn subscriber_reads(&mut self) -> bool {
        let is_due = |(receipt, _): &(Option<Receipt>, u16)| {
            receipt.is_none_or(|it| self.harness.has_receipt(it))
        };
        if let Some(at) = self.releases.iter().position(is_due) {
            let (_, id) = self.releases.remove(at);
            self.known_ids.remove(&id);
            self.harness.mqtt(B, Step::Complete(id));
            return true;
        }
        let Some(delivery) = self.harness.deliveries.pop_front() else {
            return false;
        };
        let packet_id = u16::try_from(fields(&delivery).packet_id).unwrap();
        if self.known_ids.insert(packet_id) {
            self.received.push(body(&delivery).parse().unwrap());
        }
        let delivery = delivery.delivery;
        let receipt = self.harness.mqtt(
            B,
            Step::Received {
                delivery,
                packet_id,
            },
        );
        self.releases.push((Some(receipt), packet_id));
        true
    }

    fn play(&mut self, event: Event) {
        match event {
            Event::Publish => {
                if let Some(id) = (1..=PACKET_IDS).find(|id| !self.sending.contains_key(id)) {
                    self.send(id, Some(self.published));
                    self.published += 1;
                }
            }
            Event::PublisherReads => _ = self.publisher_reads(),
            Event::SubscriberReads => _ = self.subscriber_reads(),
            Event::Seal => _ = self.harness.seal(),
            Event::Commit => _ = self.harness.commit_one(),
            Event::Load => _ = self.harness.load_one(),
            Event::Reconnect => {
                self.harness.step(A, Command::Disconnect);
                self.harness.step(B, Command::Disconnect);
                self.connect();
            }
            Event::FailOver(survivors) => {
                self.harness.fail_over(survivors);
                self.connect();
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), ..ProptestConfig::default() })]

    #[test]
    fn every_message_arrives_once_and_in_order(events in prop::collection::vec(event(), 0..200)) {
        let mut world = World::new();
        for event in events {
            world.play(event);
        }
        world.harness.run();
        while world.publisher_reads() || world.subscriber_reads() {
            world.harness.run();
        }
        prop_assert_eq!(world.received, (0..world.published).collect::<Vec<_>>());
        prop_assert!(world.known_ids.is_empty() && world.sending.is_empty());
        prop_assert_eq!(&world.harness.refusals, &[]);
        // Only the subscription is left.
        prop_assert_eq!((world.harness.stored(b'P'), world.harness.stored(b'm')), (1, 0));
    }
}
