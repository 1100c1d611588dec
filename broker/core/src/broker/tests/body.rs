//! Bodies that are stored in chunks: written once, read back, and deleted when nothing needs them.

use bytes::Bytes;
use replicamq_proto::store::v1::{BodyType, ExternalBody, Message};

use super::harness::*;
use crate::keyspace::body::{CHUNK_KIND, KIND, REFERENCE_KIND};
use crate::state::body::fingerprint;
use crate::{
    Action, BodyStep, CHUNK_BYTES, Command, ConnectionId, Delivery, DestinationKind, Encoding,
    Limits, Operation, Receipt, Refusal, Schedule, Send, Settings, TransactionId, XaStep, Xid,
    body_id,
};

/// Three chunks, of which the last is short.
pub(super) fn content() -> Vec<u8> {
    (0..=250).cycle().take(2 * CHUNK_BYTES + 100).collect()
}

impl Harness {
    fn upload(&mut self, from: ConnectionId) -> Bytes {
        let mut content = Bytes::from(content());
        self.step(from, Command::Body(BodyStep::Begin(Encoding::Plain)));
        while content.len() > CHUNK_BYTES {
            let chunk = content.split_to(CHUNK_BYTES);
            self.step(from, Command::Body(BodyStep::Append(chunk)));
        }
        content
    }

    pub(super) fn send_large(&mut self, to: &str, change: impl FnOnce(&mut Send)) -> Receipt {
        let message = Message {
            body: self.upload(A),
            external_body: Some(Box::<ExternalBody>::default()),
            ..message(to, "")
        };
        self.send_with(A, message, change)
    }

    pub(super) fn download(&mut self, delivery: &Delivery) -> Vec<u8> {
        let external = delivery.message.external_body.as_ref().unwrap();
        let mut content = Vec::new();
        for index in 0..external.length.div_ceil(CHUNK_BYTES as u64) {
            let body = body_id(external);
            let read = Command::Body(BodyStep::Read { body, index });
            self.step(delivery.connection, read);
            self.run();
            content.extend(self.chunks.pop_front().unwrap().unwrap());
        }
        content
    }

    /// Lets unused bodies be deleted, and counts the chunks that are left.
    pub(super) fn chunks_left(&mut self) -> usize {
        for _ in 0..3 {
            self.tick(self.now_ms + 1);
            self.run();
        }
        let chunks = self.stored(CHUNK_KIND);
        if chunks == 0 {
            assert_eq!((self.stored(KIND), self.stored(REFERENCE_KIND)), (0, 0));
            assert_eq!(self.broker.outbox.encoder.bodies.orphan_bytes, 0);
        }
        chunks
    }

    pub(super) fn restart(&mut self) {
        self.run();
        self.fail_over(0);
        self.connect_all();
    }

    /// Receives the one message of a queue, checks its body and acknowledges it.
    fn consume_large(&mut self, queue: &str) {
        self.subscribe(B, 1, queue);
        self.run();
        let [delivery] = self.delivered().try_into().unwrap();
        assert!(self.download(&delivery) == content());
        self.accept(&delivery);
        self.unsubscribe(B, 1);
    }
}

#[test]
fn a_body_survives_a_failover_and_is_deleted_with_its_message() {
    let mut harness = Harness::connected(Limits::default());
    let receipt = harness.send_large("q", |_| {});
    assert!(!harness.has_receipt(receipt));
    harness.restart();
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.chunks_left(), 3);
    assert!(harness.status(DestinationKind::Queue, "q").bytes > content().len() as u64);
    harness.consume_large("q");
    assert_eq!(harness.chunks_left(), 0);
    assert_eq!(harness.broker.stored_bytes(), 0);
}

#[test]
fn a_consumed_body_is_deleted_without_waiting_for_a_tick() {
    let mut harness = Harness::connected(Limits::default());
    harness.send_large("q", |_| {});
    harness.consume_large("q");
    harness.run();
    assert_eq!(harness.stored(CHUNK_KIND), 0);
}

#[test]
fn copies_share_one_body_which_counts_once() {
    let mut harness = Harness::connected(Limits::default());
    harness.send_large("a,b,c", |_| {});
    harness.restart();
    assert!(harness.broker.stored_bytes() < content().len() as u64 + 2_000);
    for queue in ["a", "b", "c"] {
        assert_eq!(harness.chunks_left(), 3);
        harness.consume_large(queue);
    }
    assert_eq!(harness.chunks_left(), 0);
}

#[test]
fn a_smaller_body_is_shared_when_it_has_many_copies() {
    let mut harness = Harness::connected(Limits::default());
    let queues: Vec<String> = (0..100).map(|number| format!("q{number}")).collect();
    let text = "x".repeat(400_000);
    let mut message = message(&queues.join(","), &text);
    message.set_body_type(BodyType::Text);
    harness.send_with(A, message, |_| {});
    harness.subscribe(B, 1, "q99");
    assert_eq!(harness.chunks_left(), 1);
    let [delivery] = harness.delivered().try_into().unwrap();
    assert!(harness.download(&delivery) == text.as_bytes());
}

#[test]
fn an_unfinished_body_is_deleted_after_a_disconnect_or_a_failover() {
    let mut harness = Harness::connected(Limits::default());
    harness.upload(A);
    harness.upload(B);
    assert_eq!(harness.chunks_left(), 4);
    harness.step(A, Command::Disconnect);
    assert_eq!(harness.chunks_left(), 2);
    harness.restart();
    assert_eq!(harness.chunks_left(), 0);
}

#[test]
fn a_delivery_keeps_the_body_of_a_message_that_is_not_stored() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "/topic/t");
    harness.send_large("/topic/t", |send| send.message.persistent = false);
    // The delivery comes before the chunks are committed.
    let [delivery] = harness.delivered().try_into().unwrap();
    assert!(harness.download(&delivery) == content());
    harness.accept(&delivery);
    assert_eq!(harness.chunks_left(), 3);
    drop(delivery);
    assert_eq!(harness.chunks_left(), 0);
}

#[test]
fn a_purge_releases_the_bodies_of_messages_that_it_does_not_read() {
    let mut harness = Harness::connected(Limits::default());
    harness.send_large("q", |_| {});
    harness.send_large("other", |_| {});
    harness.restart();
    harness.operate(&Operation {
        operator: crate::history::Operator::default(),
        queue: "q".to_owned(),
        action: Action::Delete,
        selector: String::new(),
        from: 0,
        to: 0,
        queue_id: 0,
        messages_max: u64::MAX,
        dry_run: false,
    });
    assert_eq!(harness.chunks_left(), 3);
    harness.restart();
    harness.consume_large("other");
    assert_eq!(harness.chunks_left(), 0);
}

#[test]
fn a_body_follows_its_message_through_the_scheduler_to_the_dead_letter_queue() {
    let mut harness = Harness::connected(Limits::default());
    harness.send_large("q", |send| {
        send.message.timestamp_ms = 1_000;
        send.message.expires_ms = 2_000;
        send.schedule = Some(Schedule {
            delay_ms: 5_000,
            ..Schedule::default()
        });
    });
    for now_ms in [2_000, 6_500, 20_000, 30_000] {
        harness.restart();
        harness.now_ms = now_ms;
        assert_eq!(harness.chunks_left(), 3);
    }
    harness.consume_large("ActiveMQ.DLQ");
    assert_eq!(harness.chunks_left(), 0);
}

#[test]
fn a_prepared_branch_keeps_a_body_and_a_rollback_deletes_it() {
    let mut harness = Harness::connected(Limits::default());
    let xids = [b"1", b"2"].map(|id| Xid::new(1, id, b"").unwrap());
    for (number, xid) in (1..).zip(&xids) {
        harness.xa_step(A, xid.clone(), XaStep::Start(TransactionId(number)));
        harness.send_large("q", |send| send.transaction = Some(TransactionId(number)));
        harness.xa_step(A, xid.clone(), XaStep::Prepare);
    }
    harness.restart();
    assert_eq!(harness.chunks_left(), 6);
    let [committed, rolled_back] = xids;
    harness.xa_step(A, committed, XaStep::Commit { one_phase: false });
    harness.xa_step(A, rolled_back, XaStep::Rollback);
    assert_eq!(harness.chunks_left(), 3);
    harness.consume_large("q");
}

#[test]
fn a_blocked_send_keeps_its_body_and_stops_its_connection() {
    let mut harness = Harness::connected(limited(&Settings {
        queue_messages_max: Some(1),
        ..Settings::default()
    }));
    harness.send_large("q", |_| {});
    let blocked = harness.send_large("q", |_| {});
    assert_eq!(harness.chunks_left(), 6);
    assert!(harness.waiting[&A] && !harness.has_receipt(blocked));
    harness.consume_large("q");
    harness.run();
    assert!(harness.has_receipt(blocked));
    harness.consume_large("q");
}

#[test]
fn blocked_sends_move_their_bodies_to_the_store_and_keep_their_fingerprints() {
    let mut harness = Harness::connected(Limits {
        waiting_memory_bytes: 0,
        ..limited(&Settings {
            queue_messages_max: Some(1),
            ..Settings::default()
        })
    });
    let mut sent = message("q", &"x".repeat(100_000));
    sent.set_body_type(BodyType::Text);
    harness.send(A, "q", "first");
    harness.send_with(A, sent.clone(), |_| {});
    assert_eq!(harness.chunks_left(), 1);
    assert!(harness.broker.flow.waiting_bytes < 1_000);
    harness.subscribe(B, 1, "q");
    harness.run();
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    harness.run();
    let second = harness.delivered().remove(0);
    assert!(harness.download(&second) == sent.body);
    assert_eq!(fingerprint(&second.message), fingerprint(&sent));
}

#[test]
fn a_body_is_refused_when_the_store_is_overdrawn() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 1_000,
        overdraft_bytes_max: 1_000,
        ..Limits::default()
    });
    harness.send_large("q", |_| {});
    assert!(matches!(harness.refusals[..], [Refusal::Full { .. }]));
    assert_eq!(harness.chunks_left(), 0);
}
