//! Acknowledgements: modes, rejections, dead letters.

use super::harness::*;
use crate::{
    Absent, Acknowledge, AcknowledgeMode, Command, Delivery, DeliveryId, DestinationKind,
    Disposition, Limits, Refusal, Seen, SubscriptionId,
};

fn with_messages(mode: AcknowledgeMode, count: u64) -> Harness {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.mode = mode);
    for number in 0..count {
        harness.send(A, "q", &number.to_string());
    }
    harness.run();
    harness
}

#[test]
fn a_cumulative_acknowledgement_covers_all_before() {
    let mut harness = with_messages(AcknowledgeMode::Cumulative, 5);
    let delivered = harness.delivered();
    harness.accept(&delivered[2]);
    harness.run();
    assert_eq!(harness.depth("q"), 2);
    harness.accept(&delivered[1]);
    assert_eq!(harness.refusals, [Refusal::DeliveryUnknown]);
}

#[test]
fn an_individual_acknowledgement_covers_one() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 5);
    let delivered = harness.delivered();
    harness.accept(&delivered[2]);
    harness.run();
    assert_eq!(harness.depth("q"), 4);
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe(B, 1, "q");
    harness.run();
    assert_eq!(harness.bodies(), ["0", "1", "3", "4"]);
}

#[test]
fn what_is_written_to_an_auto_subscription_is_acknowledged() {
    let mut harness = with_messages(AcknowledgeMode::Auto, 15);
    let delivered = harness.delivered();
    assert_eq!(delivered.len(), 10);
    harness.written(&delivered[9]);
    assert_eq!(harness.delivered().len(), 5);
    harness.run();
    assert_eq!(harness.depth("q"), 5);
    // An old word does no harm.
    harness.written(&delivered[3]);
    harness.run();
    assert_eq!(harness.depth("q"), 5);
    assert!(harness.refusals.is_empty());
}

#[test]
fn rejected_messages_come_again_in_order_with_the_mark() {
    let mut harness = with_messages(AcknowledgeMode::Cumulative, 3);
    let delivered = harness.delivered();
    harness.reject(&delivered[1]);
    let again = harness.delivered();
    let seen: Vec<_> = again
        .iter()
        .map(|one| (body(one), one.redelivered, one.redeliveries))
        .collect();
    assert_eq!(seen, [("0".to_owned(), true, 1), ("1".to_owned(), true, 1)]);
    assert!(again[0].delivery > delivered[2].delivery);
}

#[test]
fn too_many_rejections_lead_to_the_dead_letters() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 1);
    for round in 0..7 {
        let delivered = harness.delivered();
        assert_eq!(delivered[0].redeliveries, round);
        let receipt = harness.reject(&delivered[0]);
        assert!(!harness.has_receipt(receipt), "it is not counted on disk");
        harness.run();
        assert!(harness.has_receipt(receipt));
    }
    harness.run();
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 1));
    harness.subscribe(C, 1, "ActiveMQ.DLQ");
    harness.run();
    let letter = harness.delivered().remove(0);
    let headers: Vec<_> = letter
        .message
        .headers
        .iter()
        .map(|header| (header.name.as_str(), header.value.as_str()))
        .collect();
    assert_eq!(headers[0], ("original-destination", "q"));
    assert_eq!(headers[1].0, "dlqDeliveryFailureCause");
    assert_eq!(letter.message.destination, "/queue/ActiveMQ.DLQ");
    assert!(!letter.redelivered);
    // A dead letter stays where it is, whatever its reader does.
    let mut letter = letter;
    for _ in 0..20 {
        harness.reject(&letter);
        letter = harness.delivered().remove(0);
    }
    assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
}

#[test]
fn what_does_not_exist_is_refused() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 1);
    let mut delivery = harness.delivered().remove(0);
    harness.accept(&delivery);
    harness.accept(&delivery);
    delivery.delivery = delivery_id(999);
    harness.accept(&delivery);
    delivery.subscription = SubscriptionId(9);
    harness.accept(&delivery);
    delivery.connection = crate::ConnectionId(99);
    harness.accept(&delivery);
    assert_eq!(
        harness.refusals,
        [
            Refusal::DeliveryUnknown,
            Refusal::DeliveryUnknown,
            Refusal::SubscriptionUnknown,
            Refusal::NotConnected,
        ]
    );
    let status = harness.status(DestinationKind::Queue, "q");
    assert_eq!((status.dequeued, status.in_flight), (1, 0));
}

#[test]
fn what_a_consumer_refuses_for_good_is_a_dead_letter_at_once() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 2);
    let delivered = harness.delivered();
    harness.settle_delivery(&delivered[0], Disposition::Poisoned, None);
    harness.run();
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (1, 1));
    harness.subscribe(C, 1, "ActiveMQ.DLQ");
    harness.run();
    let letter = harness.delivered().remove(0);
    let cause = crate::message::header::header(&letter.message, "dlqDeliveryFailureCause");
    assert_eq!(cause, Some("rejected by the consumer"));
}

#[test]
fn what_an_earlier_master_delivered_means_nothing_here() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 2);
    let before = harness.delivered();
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe(B, 1, "q");
    harness.run();
    harness.accept(&before[0]);
    assert_eq!(harness.refusals, [Refusal::DeliveryUnknown]);
    harness.run();
    assert_eq!(harness.depth("q"), 2);
    assert!(harness.delivered()[0].delivery.0 < 1 << 63);
}

fn range(first: &Delivery, last: &Delivery, disposition: Disposition) -> Command {
    Command::Acknowledge(Acknowledge {
        first: Some(first.delivery),
        ..Acknowledge::plain(last.subscription, last.delivery, disposition)
    })
}

#[test]
fn several_are_acknowledged_together_and_those_before_are_not() {
    for mode in [AcknowledgeMode::Individual, AcknowledgeMode::Cumulative] {
        let mut harness = with_messages(mode, 6);
        let delivered = harness.delivered();
        harness.accept(&delivered[5]);
        harness.step(
            B,
            range(&delivered[1], &delivered[3], Disposition::Accepted),
        );
        assert!(harness.seal());
        assert!(!harness.seal(), "it is one batch");
        harness.run();
        harness.fail_over(0);
        harness.connect_all();
        harness.subscribe(B, 1, "q");
        harness.run();
        let left = match mode {
            AcknowledgeMode::Individual => &["0", "4"][..],
            AcknowledgeMode::Cumulative | AcknowledgeMode::Auto => &[],
        };
        assert_eq!(harness.bodies(), left);
    }
}

#[test]
fn a_range_that_ends_before_it_begins_is_refused() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 2);
    let delivered = harness.delivered();
    harness.step(
        B,
        range(&delivered[1], &delivered[0], Disposition::Accepted),
    );
    assert_eq!(harness.refusals, [Refusal::DeliveryUnknown]);
}

#[test]
fn a_dead_letter_says_why_its_consumer_refused_it() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 2);
    let delivered = harness.delivered();
    for (delivery, cause) in delivered
        .iter()
        .zip(["Delivery[7] exceeds".to_owned(), "ä".repeat(9_999)])
    {
        let acknowledge = Acknowledge {
            cause: Some(cause),
            ..Acknowledge::plain(
                delivery.subscription,
                delivery.delivery,
                Disposition::Poisoned,
            )
        };
        harness.step(B, Command::Acknowledge(acknowledge));
    }
    harness.subscribe(C, 1, "ActiveMQ.DLQ");
    harness.run();
    let letters = harness.delivered();
    let cause = |letter: &Delivery| {
        let cause = crate::message::header::header(&letter.message, "dlqDeliveryFailureCause");
        cause.unwrap().to_owned()
    };
    assert_eq!(cause(&letters[0]), "Delivery[7] exceeds");
    assert_eq!(cause(&letters[1]), "ä".repeat(512), "it is cut off");
}

#[test]
fn what_has_expired_on_its_way_is_a_dead_letter_like_what_expires_here() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 1);
    harness.subscribe(B, 2, "/topic/t");
    harness.send(A, "/topic/t", "copy");
    harness.run();
    for delivery in harness.delivered() {
        harness.settle_delivery(&delivery, Disposition::Expired, None);
    }
    harness.run();
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 1));
    harness.subscribe(C, 1, "ActiveMQ.DLQ");
    harness.run();
    let letter = harness.delivered().remove(0);
    let cause = crate::message::header::header(&letter.message, "dlqDeliveryFailureCause");
    assert_eq!(cause, Some("expired"));
    assert_eq!(harness.broker.memory.outstanding, letter_bytes(&letter));
}

fn letter_bytes(letter: &Delivery) -> usize {
    crate::state::entry::cost(prost::Message::encoded_len(&*letter.message))
}

/// B has all messages and goes; what C gets then, with how often each was delivered before.
fn after_seeing(seen: Option<Seen>, before: u32) -> Vec<(String, u32)> {
    let mut harness = with_messages(AcknowledgeMode::Individual, 3);
    for _ in 0..before {
        for delivery in harness.delivered() {
            harness.reject(&delivery);
        }
        harness.run();
    }
    let seen = seen.map(|seen| match seen {
        Seen::UpTo(DeliveryId(index)) => {
            Seen::UpTo(harness.deliveries[usize::try_from(index).unwrap()].delivery)
        }
        Seen::Nothing | Seen::UpToOfSeveral(_) => seen,
    });
    harness.deliveries.clear();
    harness.subscribe(C, 1, "q");
    let command = Command::Unsubscribe {
        subscription: SubscriptionId(1),
        seen,
        receipt: None,
    };
    harness.step(B, command);
    let delivered = harness.delivered();
    assert!(
        delivered
            .iter()
            .all(|one| one.redelivered == (one.redeliveries > 0))
    );
    delivered
        .iter()
        .map(|one| (body(one), one.redeliveries))
        .collect()
}

#[test]
fn what_no_application_saw_goes_back_as_it_was() {
    let counts = |expected: [u32; 3]| {
        let bodies = ["0", "1", "2"].map(str::to_owned);
        bodies.into_iter().zip(expected).collect::<Vec<_>>()
    };
    assert_eq!(after_seeing(None, 0), counts([1, 1, 1]));
    assert_eq!(after_seeing(Some(Seen::Nothing), 0), counts([0, 0, 0]));
    let second = Some(Seen::UpTo(DeliveryId(1)));
    assert_eq!(after_seeing(second, 0), counts([1, 1, 0]));
    assert_eq!(after_seeing(second, 1), counts([2, 2, 1]));
}

/// So does a client of JMS whose connection broke: the message comes again, and it goes on with the one
/// that it had.
#[test]
fn deliveries_may_be_named_by_their_messages() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 4);
    let delivered = harness.delivered();
    let id = |index: usize| -> Box<str> { delivered[index].message.id.as_str().into() };
    let recovered = |first: Option<Box<str>>, last: Box<str>| {
        Command::Acknowledge(Acknowledge {
            absent: Absent::Recovered(first, last),
            ..Acknowledge::plain(
                delivered[0].subscription,
                DeliveryId(1),
                Disposition::Accepted,
            )
        })
    };
    harness.step(B, recovered(Some(id(1)), id(2)));
    harness.run();
    assert_eq!(harness.depth("q"), 2);
    harness.step(B, recovered(None, id(0)));
    harness.run();
    assert_eq!(harness.depth("q"), 1);
    assert_eq!(harness.refusals, []);
    for (first, last) in [(0, 3), (3, 0)] {
        harness.step(B, recovered(Some(id(first)), id(last)));
        assert_eq!(
            std::mem::take(&mut harness.refusals),
            [Refusal::DeliveryUnknown]
        );
    }
}

#[test]
fn what_is_done_with_may_be_acknowledged_again_by_who_knows_that_it_was_there() {
    let mut harness = with_messages(AcknowledgeMode::Individual, 3);
    let delivered = harness.delivered();
    harness.accept(&delivered[2]);
    let mut again = Acknowledge {
        first: Some(delivered[1].delivery),
        ..Acknowledge::plain(
            delivered[2].subscription,
            delivered[2].delivery,
            Disposition::Accepted,
        )
    };
    harness.step(B, Command::Acknowledge(again.clone()));
    assert_eq!(
        std::mem::take(&mut harness.refusals),
        [Refusal::DeliveryUnknown]
    );
    again.absent = Absent::Settled;
    harness.step(B, Command::Acknowledge(again));
    harness.run();
    assert_eq!((harness.depth("q"), harness.refusals), (1, vec![]));
}

/// Its client hands urgent messages over first, and names the ends of what it took.
#[test]
fn what_lies_between_urgent_messages_stays_with_its_consumer() {
    // Priorities as they come; which are taken, and in which order; which of them that proves.
    for (priorities, taken, proven) in [
        (&[4, 1, 4, 9][..], &[0, 2][..], &[0, 2][..]),
        (&[1, 9, 4, 4], &[1, 2, 3], &[1, 3]),
        (&[1, 1, 9, 1], &[2, 0], &[2, 0]),
        (&[4, 4, 9, 4, 4, 4, 9], &[2, 0, 6], &[2, 6]),
        (&[4, 4, 4, 4], &[0, 1, 2], &[0, 1, 2]),
    ] {
        for transaction in [None, Some(1)] {
            let mut harness = Harness::connected(Limits::default());
            harness.subscribe_with(B, 1, "q", |subscribe| {
                subscribe.mode = AcknowledgeMode::Individual;
            });
            for (number, priority) in priorities.iter().enumerate() {
                let mut message = message("q", &number.to_string());
                message.priority = *priority;
                harness.send_with(A, message, |_| {});
            }
            harness.run();
            let delivered = harness.delivered();
            if transaction.is_some() {
                harness.begin(B, 1);
            }
            let (first, last) = (taken[0], taken[taken.len() - 1]);
            let receipt = harness.receipt();
            let acknowledge = Acknowledge {
                first: Some(delivered[first].delivery),
                count: Some(u32::try_from(taken.len()).unwrap()),
                absent: Absent::Settled,
                transaction: transaction.map(crate::TransactionId),
                receipt: Some(receipt),
                ..Acknowledge::plain(
                    SubscriptionId(1),
                    delivered[last].delivery,
                    Disposition::Accepted,
                )
            };
            harness.step(B, Command::Acknowledge(acknowledge));
            if transaction.is_some() {
                harness.commit_transaction(B, 1);
            }
            harness.run();
            let is_refused = transaction.is_some() && taken == [2, 0, 6];
            assert_eq!(harness.refusals.is_empty(), !is_refused);
            assert_eq!(harness.has_receipt(receipt), !is_refused);
            let removed = match transaction {
                None => proven,
                Some(_) if is_refused => &[],
                Some(_) => taken,
            };
            harness.unsubscribe(B, 1);
            harness.subscribe(C, 1, "q");
            harness.run();
            let all = 0..priorities.len();
            let left: Vec<String> = all
                .filter(|one| !removed.contains(one))
                .map(|one| one.to_string())
                .collect();
            assert_eq!(harness.bodies(), left, "{priorities:?} {taken:?}");
        }
    }
}

/// A connection says for all of its consumers together what was seen last.
#[test]
fn who_closes_all_consumers_marks_what_one_may_have_seen_and_counts_it_not() {
    let mut harness = Harness::connected(Limits::default());
    for queue in ["q", "other"] {
        harness.send(A, queue, "x");
        harness.run();
    }
    for _ in 0..3 {
        harness.subscribe(B, 1, "q");
        harness.subscribe(B, 2, "other");
        harness.run();
        let last = harness.delivered().last().unwrap().delivery;
        for subscription in [1, 2] {
            let end = Command::Unsubscribe {
                subscription: SubscriptionId(subscription),
                seen: Some(Seen::UpToOfSeveral(last)),
                receipt: None,
            };
            harness.step(B, end);
        }
    }
    harness.subscribe(C, 1, "q");
    harness.subscribe(C, 2, "other");
    harness.run();
    let counts: Vec<u32> = harness
        .delivered()
        .iter()
        .map(|one| one.redeliveries)
        .collect();
    assert_eq!(counts, [1, 3]);
}
