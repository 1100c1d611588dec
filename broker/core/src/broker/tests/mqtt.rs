//! MQTT sessions: routing, persistence, expiry and wills.

mod access;
mod burst;
mod exactly_once;
mod failover;
mod fan_out;
mod fleet;
mod limits;
mod network;
mod random;
mod retained;
mod share_ledger;
mod shared;
mod site;
mod slow;
mod snapshot;

use std::sync::Arc;

use replicamq_proto::store::v1::{Message, MqttFields};

use super::harness::*;
use crate::admin::{Failure, Request, Response};
use crate::mqtt::{Filter, NEVER_EXPIRES, Open, Options, Step, Will, connection_name};
use crate::{
    Command, ConnectionId, Delivery, DestinationKind, Limits, Peer, Principal, Receipt, Refusal,
    Settings, TransactionId, XaStep, Xid, mqtt,
};

const CLEAN: Open = Open {
    clean_start: true,
    expiry_s: 0,
    keep_alive_s: 10,
    will: None,
};

fn persistent() -> Open {
    Open {
        clean_start: false,
        expiry_s: NEVER_EXPIRES,
        ..CLEAN
    }
}

fn publication(topic: &str, text: &str, qos: u32) -> Message {
    Message {
        persistent: qos > 0,
        mqtt: Some(Box::new(MqttFields {
            qos,
            packet_id: 1,
            ..MqttFields::default()
        })),
        ..message(&format!("/topic/{topic}"), text)
    }
}

fn with_will(mut open: Open, delay_s: u32) -> Open {
    open.will = Some(Will {
        message: publication("wills", "gone", 1),
        delay_s,
        expiry_s: None,
    });
    open
}

fn fields(delivery: &Delivery) -> &MqttFields {
    delivery.message.mqtt.as_ref().unwrap()
}

fn filter(text: &str) -> Filter {
    let (share, pattern) = text.split_once('/').unzip();
    Filter {
        pattern: pattern.unwrap_or(text).to_owned(),
        share: share.map(str::to_owned),
    }
}

fn at(qos: u8) -> Options {
    Options {
        qos,
        ..Options::default()
    }
}

impl Harness {
    fn mqtt(&mut self, connection: ConnectionId, step: Step) -> Receipt {
        let receipt = self.receipt();
        let request = mqtt::Request {
            step,
            receipt: Some(receipt),
        };
        self.step(connection, Command::Mqtt(Box::new(request)));
        receipt
    }

    fn open_as(
        &mut self,
        connection: ConnectionId,
        (client_id, principal): (&str, Option<Arc<Principal>>),
        open: Open,
    ) -> Option<mqtt::Opened> {
        let connect = Command::Connect {
            client_id: Some(client_id.to_owned()),
            name: Some(connection_name(client_id)),
            peer: Peer {
                principal,
                ..Peer::default().with_kind(crate::ClientKind::Mqtt)
            },
            receipt: self.receipt(),
        };
        self.step(connection, connect);
        self.mqtt(connection, Step::Open(Box::new(open)));
        self.run();
        let opened = self.opened.take()?;
        self.mqtt(connection, Step::Start { credit: 10 });
        self.run();
        Some(opened)
    }

    /// Returns the session present flag.
    fn open(&mut self, connection: ConnectionId, client_id: &str, open: Open) -> bool {
        let opened = self.open_as(connection, (client_id, None), open);
        opened.unwrap().is_present
    }

    /// `text` is a pattern, or `SHARE/PATTERN`.
    fn listen(&mut self, connection: ConnectionId, text: &str, options: Options) {
        self.mqtt(connection, Step::Subscribe(filter(text), options));
        self.run();
    }

    fn publish(&mut self, connection: ConnectionId, message: Message) {
        self.send_with(connection, message, |_| {});
        self.run();
    }

    fn leave(&mut self, connection: ConnectionId) {
        self.step(connection, Command::Disconnect);
        self.run();
    }

    fn elapse(&mut self, ms: u64) {
        self.tick(self.now_ms + ms);
        self.run();
    }

    /// Acknowledges deliveries until none comes any more.
    fn take_all(&mut self) -> Vec<Delivery> {
        let mut all = Vec::new();
        while let Some(delivery) = self.deliveries.pop_front() {
            self.accept(&delivery);
            self.run();
            all.push(delivery);
        }
        all
    }

    fn texts(&mut self) -> Vec<String> {
        self.take_all().iter().map(body).collect()
    }

    fn administer(&mut self, request: Request) -> Result<Response, Failure> {
        let mut effects = Vec::new();
        self.broker.request(1, request, self.now_ms, &mut effects);
        self.take(effects);
        self.run();
        self.answered.remove(&1).unwrap()
    }

    fn assert_no_session(&self) {
        assert_eq!(b"MPqm".map(|kind| self.stored(kind)), [0; 4]);
        assert_eq!(self.broker.mqtt_totals().sessions, 0);
        assert_eq!(self.broker.queues_by_name.len(), 0);
        assert_eq!(self.broker.memory.volatile, 0);
    }
}

/// A is a publisher without an MQTT session.
fn started(limits: Limits) -> Harness {
    let mut harness = Harness::with(limits);
    harness.connect(A, None);
    harness
}

pub(super) fn leave_a_session_with_a_message(harness: &mut Harness) {
    harness.open(D, "device", persistent());
    harness.listen(D, "a", at(1));
    harness.leave(D);
    harness.send(A, "/topic/a", "kept");
}

pub(super) fn end_a_session_with_two_messages(harness: &mut Harness) {
    harness.open(D, "d", CLEAN);
    harness.listen(D, "t", at(1));
    for text in ["1", "2"] {
        harness.publish(A, publication("t", text, 1));
    }
    harness.leave(D);
}

pub(super) fn refuse_two_packets(harness: &mut Harness) {
    harness.open(D, "d", CLEAN);
    harness.listen(D, "t", at(1));
    for text in ["1", "2"] {
        harness.publish(A, publication("t", text, 1));
    }
    for delivery in harness.delivered() {
        harness.mqtt(D, Step::TooLarge(delivery.subscription, delivery.delivery));
    }
}

#[test]
fn overlapping_subscriptions_get_one_copy_with_the_highest_qos_and_all_identifiers() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", CLEAN);
    for (pattern, qos, identifier) in [("a.*", 0, 7), ("a.>", 1, 8), ("x", 2, 9)] {
        let options = Options {
            identifier,
            ..at(qos)
        };
        harness.listen(B, pattern, options);
    }
    harness.publish(A, publication("a.b", "1", 2));
    let [delivery] = &harness.take_all()[..] else {
        panic!("not exactly one copy")
    };
    assert_eq!(delivery.message.destination, "/topic/a.b");
    assert_eq!(fields(delivery).qos, 1);
    assert_eq!(fields(delivery).subscription_ids, [7, 8]);
    assert_eq!(harness.status(DestinationKind::Topic, "a.b").consumers, 2);
    harness.leave(B);
    harness.assert_no_session();
}

#[test]
fn a_leading_wildcard_skips_dollar_topics_and_no_local_skips_own_messages() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", CLEAN);
    let no_local = Options {
        no_local: true,
        ..at(0)
    };
    harness.listen(B, ">", no_local);
    harness.listen(B, "$app.*", at(0));
    harness.publish(A, publication("$other.x", "hidden", 0));
    harness.publish(A, publication("$app.x", "named", 0));
    harness.publish(B, publication("x", "own", 0));
    harness.publish(A, publication("x", "other", 0));
    assert_eq!(harness.texts(), ["named", "other"]);
}

#[test]
fn messages_of_other_protocols_get_a_qos_by_persistence_or_property() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", CLEAN);
    harness.listen(B, "t", at(2));
    harness.publish(A, message("/topic/t", ""));
    harness.publish(A, volatile("/topic/t", ""));
    harness.publish(
        A,
        with_header(message("/topic/t", ""), "ActiveMQ.MQTT.QoS", "0"),
    );
    harness.publish(A, message("/queue/q,/topic/t", ""));
    let all = harness.take_all();
    assert_eq!(
        all.iter().map(|one| fields(one).qos).collect::<Vec<_>>(),
        [2, 1, 0, 2]
    );
    assert_eq!(all[3].message.destination, "/topic/t");
}

#[test]
fn a_persistent_session_keeps_order_and_packet_ids_across_a_failover() {
    let mut harness = started(Limits::default());
    assert!(!harness.open(B, "b", persistent()));
    harness.listen(B, "d.*", at(1));
    harness.publish(A, publication("d.9", "sent", 1));
    let first = harness.delivered().remove(0);
    harness.leave(B);
    let receipt = harness.send_with(A, publication("d.1", "one", 1), |_| {});
    assert!(!harness.has_receipt(receipt), "confirmed before its commit");
    harness.publish(A, publication("d.2", "QoS 0 is not queued", 0));
    harness.publish(A, publication("d.0", "two", 2));
    harness.fail_over(0);
    assert!(harness.open(C, "b", persistent()));
    let all = harness.take_all();
    assert_eq!(
        all.iter().map(body).collect::<Vec<_>>(),
        ["sent", "one", "two"]
    );
    assert!(all[0].redelivered);
    let ids: Vec<u32> = all.iter().map(|one| fields(one).packet_id).collect();
    assert_eq!(ids, [fields(&first).packet_id, 2, 3]);
    assert!(!harness.open(D, "b", CLEAN));
    assert_eq!(harness.replaced, [C]);
    harness.leave(D);
    harness.assert_no_session();
}

#[test]
fn a_qos_0_delivery_is_not_repeated_after_a_reconnect() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", persistent());
    harness.listen(B, "t", at(1));
    harness.publish(A, publication("t", "zero", 0));
    harness.publish(A, publication("t", "one", 1));
    assert_eq!(harness.bodies(), ["zero", "one"]);
    harness.open(C, "b", persistent());
    assert_eq!(harness.texts(), ["one"]);
}

#[test]
fn a_slow_subscriber_loses_qos_0_and_blocks_qos_1() {
    let mut harness = started(limited(&Settings {
        queue_messages_max: Some(2),
        ..Settings::default()
    }));
    harness.open(B, "b", persistent());
    harness.listen(B, "t", at(1));
    for text in ["1", "2", "dropped"] {
        harness.publish(A, publication("t", text, 0));
    }
    assert_eq!(harness.status(DestinationKind::Topic, "t").dropped, 1);
    harness.open(C, "c", CLEAN);
    harness.publish(C, publication("t", "3", 1));
    let behind = harness.send_with(C, publication("other", "", 1), |_| {});
    assert!(harness.waiting.contains_key(&C) && !harness.has_receipt(behind));
    assert_eq!(harness.texts(), ["1", "2", "3"]);
    assert!(harness.has_receipt(behind));
}

#[test]
fn a_session_expires_also_after_a_failover() {
    let mut harness = started(Limits::default());
    let open = Open {
        expiry_s: 60,
        ..persistent()
    };
    harness.open(B, "b", open);
    harness.listen(B, "t", at(1));
    harness.leave(B);
    harness.publish(A, publication("t", "", 1));
    harness.elapse(30_000);
    harness.fail_over(0);
    harness.elapse(29_999);
    assert_eq!(
        harness.broker.mqtt_sessions(None).next().unwrap().messages,
        1
    );
    harness.elapse(1);
    harness.assert_no_session();
}

#[test]
fn a_policy_ends_an_abandoned_session() {
    let mut harness = started(limited(&Settings {
        forget_durable_after_ms: Some(5_000),
        ..Settings::default()
    }));
    harness.open(B, "b", persistent());
    harness.listen(B, "t", at(1));
    harness.elapse(60_000);
    harness.leave(B);
    harness.elapse(4_999);
    assert_eq!(harness.stored(b'M'), 1);
    harness.elapse(1);
    harness.assert_no_session();
}

#[test]
fn an_expired_qos_2_message_is_dropped_only_if_it_was_never_sent() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", persistent());
    harness.listen(B, "t", at(2));
    let expiring = |text, qos| Message {
        expires_ms: 5_000,
        ..publication("t", text, qos)
    };
    harness.publish(A, expiring("sent", 2));
    assert_eq!(harness.delivered()[0].message.expires_ms, 5_000);
    harness.leave(B);
    harness.publish(A, expiring("unsent", 2));
    harness.publish(A, expiring("QoS 1", 1));
    harness.elapse(10_000);
    while !harness.broker.idle.feeds.is_empty() {
        harness.broker.evict_idle();
    }
    harness.open(B, "b", persistent());
    assert_eq!(harness.texts(), ["sent"]);
    assert_eq!(harness.stored(b'm'), 0, "no dead letter");
}

fn watching_wills() -> Harness {
    let mut harness = Harness::with(Limits::default());
    harness.open(A, "watcher", persistent());
    harness.listen(A, "wills", at(1));
    harness
}

#[test]
fn a_will_is_published_unless_the_client_disconnects_cleanly() {
    let mut harness = watching_wills();
    for (keeps_will, expected) in [(Some(false), 0), (Some(true), 1), (None, 1)] {
        harness.open(B, "b", with_will(CLEAN, 60));
        if let Some(keeps_will) = keeps_will {
            harness.mqtt(
                B,
                Step::Close {
                    keeps_will,
                    expiry_s: None,
                },
            );
        }
        harness.leave(B);
        assert_eq!(harness.texts().len(), expected, "{keeps_will:?}");
    }
    assert_eq!((harness.stored(b'M'), harness.stored(b'P')), (1, 1));
}

#[test]
fn a_delayed_will_is_cancelled_by_a_reconnect_and_survives_a_failover() {
    let mut harness = watching_wills();
    for is_back in [true, false] {
        harness.open(B, "b", with_will(persistent(), 30));
        harness.leave(B);
        harness.elapse(29_000);
        harness.fail_over(0);
        harness.open(A, "watcher", persistent());
        assert!(harness.texts().is_empty());
        if is_back {
            harness.open(C, "b", persistent());
        }
        harness.elapse(1_000);
        assert_eq!(harness.texts().len(), usize::from(!is_back));
    }
    harness.fail_over(0);
    harness.open(A, "watcher", persistent());
    harness.elapse(60_000);
    assert!(harness.texts().is_empty(), "published twice");
}

#[test]
fn a_new_master_publishes_the_wills_of_clients_that_do_not_return() {
    let mut harness = watching_wills();
    harness.open(B, "returns", with_will(CLEAN, 0));
    harness.open(C, "vanishes", with_will(CLEAN, 0));
    harness.fail_over(0);
    harness.open(A, "watcher", persistent());
    harness.elapse(14_999);
    assert!(!harness.open(
        B,
        "returns",
        Open {
            clean_start: false,
            ..CLEAN
        }
    ));
    assert!(harness.texts().is_empty());
    harness.elapse(1);
    assert_eq!(harness.texts(), ["gone"]);
    assert_eq!(harness.stored(b'M'), 1);
}

#[test]
fn other_clients_cannot_reach_a_session_queue() {
    let mut harness = started(Limits::default());
    harness.open(B, "b/1", persistent());
    harness.listen(B, "t", at(1));
    harness.leave(B);
    harness.publish(A, publication("t", "private", 1));
    let queue = harness
        .broker
        .mqtt_sessions(None)
        .next()
        .unwrap()
        .queue
        .unwrap();
    assert!(queue.starts_with("ActiveMQ.MQTT.Session.b_1."), "{queue}");
    harness.subscribe(A, 1, "/queue/>");
    harness.subscribe(A, 2, &queue);
    harness.send(A, &queue, "forged");
    let delete = Command::Delete {
        address: queue.clone(),
        receipt: None,
    };
    harness.step(A, delete);
    harness.elapse(3_600_000);
    assert_eq!((harness.refusals.len(), harness.depth(&queue)), (3, 1));
    assert!(harness.deliveries.is_empty());
}

#[test]
fn a_prepared_transaction_reaches_its_session_and_no_successor() {
    for is_replaced in [false, true] {
        let mut harness = started(Limits::default());
        harness.open(B, "b", persistent());
        harness.listen(B, "t", at(1));
        let (xid, id) = (Xid::new(1, b"g", b"b").unwrap(), TransactionId(1));
        harness.xa_step(A, xid.clone(), XaStep::Start(id));
        harness.send_with(A, message("/topic/t", "x"), |send| {
            send.transaction = Some(id);
        });
        harness.xa_step(A, xid.clone(), XaStep::End(id));
        harness.xa_step(A, xid.clone(), XaStep::Prepare);
        harness.run();
        harness.fail_over(0);
        let open = Open {
            clean_start: is_replaced,
            ..persistent()
        };
        harness.open(B, "b", open);
        harness.listen(B, "t", at(1));
        harness.connect(A, None);
        harness.xa_step(A, xid, XaStep::Commit { one_phase: false });
        harness.run();
        assert_eq!(harness.texts().len(), usize::from(!is_replaced));
        harness.elapse(1_000);
        assert_eq!((harness.stored(b'm'), harness.broker.mqtt.queues), (0, 1));
    }
}

#[test]
fn an_operator_deletes_only_offline_sessions() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", persistent());
    harness.listen(B, "t", at(1));
    harness.publish(A, publication("t", "", 1));
    let delete = || Request::DeleteMqttSession("b".to_owned());
    assert!(matches!(
        harness.administer(delete()),
        Err(Failure::Conflict(_))
    ));
    harness.leave(B);
    assert_eq!(harness.administer(delete()), Ok(Response::Count(1)));
    assert!(matches!(
        harness.administer(delete()),
        Err(Failure::NotFound(_))
    ));
    harness.assert_no_session();
}

#[test]
fn sessions_are_refused_over_the_limit() {
    let mut harness = Harness::with(Limits {
        durables_max: 1,
        ..Limits::default()
    });
    harness.open(B, "b", persistent());
    assert_eq!(harness.open_as(C, ("c", None), persistent()), None);
    assert!(matches!(
        harness.refusals[..],
        [Refusal::LimitReached { limit: 1, .. }]
    ));
    assert!(harness.open(D, "b", persistent()));
}
