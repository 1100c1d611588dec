//! Each way to lose a message is counted under its reason, and under no other.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "each helper provokes some reasons, and the test visits all of them"
)]

use replicamq_proto::store::v1::Message;

use super::forward::{forward, with_rules};
use super::harness::{A, B, Harness, dropping_expired, limited, message, volatile, with_header};
use crate::{
    Action, Command, DiscardReason, Disposition, Limits, Operation, Schedule, Settings,
    TransactionId,
};

const QUEUE: &str = "/queue/q";
const TOPIC: &str = "/topic/t";

fn limits(reason: DiscardReason) -> Limits {
    let mut settings = Settings::default();
    match reason {
        DiscardReason::Expired => return dropping_expired(),
        DiscardReason::SlowSubscriber => settings.pending_messages_max = Some(0),
        DiscardReason::ProducerGone => settings.queue_messages_max = Some(1),
        DiscardReason::Unwanted => settings.recipient_property = Some("to".into()),
        DiscardReason::Unmatched => return with_rules([forward("q", &["other?x = 1"])]),
        DiscardReason::Failover => {
            return Limits {
                volatile_bytes_max: 0,
                ..Limits::default()
            };
        }
        _ => {}
    }
    limited(&settings)
}

fn send_twice(harness: &mut Harness, message: &Message) {
    for _ in 0..2 {
        harness.send_with(A, message.clone(), |_| {});
    }
    harness.run();
}

fn operate(harness: &mut Harness, queue: &str, action: Action, messages_max: u64) {
    harness.operate(&Operation {
        operator: crate::history::Operator::default(),
        queue: queue.to_owned(),
        action,
        selector: String::new(),
        from: 0,
        to: 0,
        queue_id: 0,
        messages_max,
        dry_run: false,
    });
    harness.run();
}

/// Loses two messages that a producer sends for this reason.
fn lose_sends(harness: &mut Harness, reason: DiscardReason) {
    match reason {
        DiscardReason::ProducerGone => {
            harness.send(A, QUEUE, "fits");
            send_twice(harness, &message(QUEUE, "blocked"));
            harness.step(A, Command::Disconnect);
        }
        DiscardReason::Refused => send_twice(harness, &message("/queue/", "x")),
        DiscardReason::Duplicate => {
            for _ in 0..3 {
                harness.send_with(A, message(QUEUE, "x"), |send| {
                    send.duplicate_key = Some("key".to_owned());
                });
            }
        }
        DiscardReason::Unmatched => send_twice(harness, &message("q", "x")),
        DiscardReason::NoSubscriber => send_twice(harness, &message(TOPIC, "x")),
        DiscardReason::RolledBack => {
            for number in [1, 2] {
                harness.begin(A, number);
                harness.send_with(A, message(QUEUE, "x"), |send| {
                    send.transaction = Some(TransactionId(number));
                });
            }
            harness.abort(A, 1);
            harness.step(A, Command::Disconnect);
        }
        DiscardReason::TemporaryGone => {
            harness.send(A, "/temp-queue/r", "x");
            harness.step(A, Command::Disconnect);
            harness.send(B, "/remote-temp-queue/ID:replicamq-1-1:r", "x");
        }
        DiscardReason::ScheduleRemoved => {
            let later = Schedule {
                delay_ms: 60_000,
                ..Schedule::default()
            };
            for _ in 0..2 {
                harness.send_with(A, message(QUEUE, "x"), |send| {
                    send.schedule = Some(later.clone());
                });
            }
            let request = message("/topic/ActiveMQ.Scheduler.Management", "");
            let request = with_header(request, "AMQ_SCHEDULER_ACTION", "REMOVEALL");
            harness.send_with(A, request, |_| {});
        }
        _ => lose_accepted(harness, reason),
    }
}

/// Loses two messages that a destination has accepted for this reason.
fn lose_accepted(harness: &mut Harness, reason: DiscardReason) {
    match reason {
        DiscardReason::Expired => {
            harness.subscribe(B, 1, QUEUE);
            harness.subscribe(B, 2, TOPIC);
            for destination in [QUEUE, TOPIC] {
                let mut expired = message(destination, "x");
                expired.expires_ms = 1;
                harness.send_with(A, expired, |_| {});
            }
        }
        DiscardReason::Rejected => {
            harness.subscribe(B, 1, QUEUE);
            harness.send(A, QUEUE, "becomes a dead letter");
            send_twice(harness, &volatile(QUEUE, "x"));
            for delivery in harness.delivered() {
                harness.settle_delivery(&delivery, Disposition::Poisoned, None);
            }
        }
        DiscardReason::SlowSubscriber => {
            harness.subscribe_with(B, 1, TOPIC, |subscribe| subscribe.credit = 1);
            harness.send(A, TOPIC, "delivered");
            send_twice(harness, &message(TOPIC, "x"));
        }
        DiscardReason::SubscriberGone => {
            harness.subscribe_with(B, 1, TOPIC, |subscribe| subscribe.credit = 1);
            send_twice(harness, &message(TOPIC, "x"));
            harness.unsubscribe(B, 1);
        }
        DiscardReason::Failover => {
            harness.subscribe(B, 1, QUEUE);
            send_twice(harness, &volatile(QUEUE, "x"));
            harness.fail_over(0);
            harness.connect_all();
            harness.subscribe(B, 1, QUEUE);
        }
        DiscardReason::Purged => {
            send_twice(harness, &message(QUEUE, "x"));
            operate(harness, QUEUE, Action::Delete, 1);
            operate(harness, QUEUE, Action::Delete, u64::MAX);
        }
        DiscardReason::QueueDeleted => {
            send_twice(harness, &message(QUEUE, "x"));
            operate(harness, QUEUE, Action::Forget, u64::MAX);
        }
        DiscardReason::DurableDeleted => {
            let client = crate::ConnectionId(9);
            harness.connect(client, Some("c"));
            harness.subscribe_with(client, 1, TOPIC, |one| one.durable = Some("d".to_owned()));
            harness.unsubscribe(client, 1);
            send_twice(harness, &message(TOPIC, "x"));
            let client_id = "c".to_owned();
            operate(harness, "d", Action::EndDurable { client_id }, u64::MAX);
        }
        DiscardReason::SessionEnded => super::mqtt::end_a_session_with_two_messages(harness),
        DiscardReason::TooLarge => super::mqtt::refuse_two_packets(harness),
        DiscardReason::Unwanted => {
            let client = crate::ConnectionId(9);
            harness.connect(client, Some("c"));
            harness.subscribe_with(client, 1, TOPIC, |one| one.durable = Some("d".to_owned()));
            send_twice(harness, &with_header(message(TOPIC, "x"), "to", "other"));
        }
        DiscardReason::Lost => super::salvage::lose_two_messages(harness),
        DiscardReason::BodyLost => super::salvage::lose_two_bodies(harness),
        _ => panic!("no scenario loses a message for {reason:?}"),
    }
}

fn counts(harness: &Harness) -> Vec<(DiscardReason, u64)> {
    let counters = harness.broker.discarded().iter();
    let counts = counters.map(|counter| (counter.reason, counter.count));
    counts.filter(|(_, count)| *count > 0).collect()
}

#[test]
fn every_reason_counts_its_own_messages() {
    for &reason in DiscardReason::ALL.iter().filter(|it| it.is_discard()) {
        let mut harness = Harness::connected(limits(reason));
        lose_sends(&mut harness, reason);
        harness.run();
        assert_eq!(counts(&harness), [(reason, 2)]);
    }
}

#[test]
fn delivered_moved_and_advisory_messages_are_not_counted() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "/topic/ActiveMQ.Advisory.>");
    harness.subscribe(B, 2, "/queue/Consumer.a.VirtualTopic.t");
    send_twice(&mut harness, &message("/topic/VirtualTopic.t", "x"));
    send_twice(&mut harness, &message(QUEUE, "x"));
    let to = "/queue/other".to_owned();
    operate(&mut harness, QUEUE, Action::Move { to }, u64::MAX);
    harness.step(B, Command::Disconnect);
    assert_eq!(counts(&harness), []);
}
