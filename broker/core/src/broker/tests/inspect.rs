//! Administrative queries and requests.

use super::harness::*;
use super::operate::operation;
use crate::admin::{ConsumerFilter, Destination, Failure, MessagePage, Request, Response, Stall};
use crate::{
    Action, DestinationKind, Limits, Operation, Policies, Settings, Subscribe, SubscriptionId,
    TransactionId, XaStep, Xid,
};

fn queue() -> Destination {
    let (kind, name) = (DestinationKind::Queue, "q".to_owned());
    Destination { kind, name }
}

pub(super) fn begin(harness: &mut Harness, request: Request) -> u64 {
    let (token, mut effects) = (harness.receipt().0, Vec::new());
    let now_ms = harness.now_ms;
    harness.broker.request(token, request, now_ms, &mut effects);
    harness.take(effects);
    token
}

pub(super) fn ask(harness: &mut Harness, request: Request) -> Result<Response, Failure> {
    let token = begin(harness, request);
    harness.run();
    harness.answered.remove(&token).expect("it is answered")
}

fn browsing(from: u64, messages_max: usize) -> Request {
    let queue = "q".to_owned();
    Request::Browse {
        queue,
        from,
        messages_max,
    }
}

fn page(response: Result<Response, Failure>) -> MessagePage {
    let Ok(Response::Messages(page)) = response else {
        panic!("{response:?}")
    };
    page
}

/// The bodies, with `*` after those in flight.
fn shown(page: &MessagePage) -> String {
    let texts = page.messages.iter().map(|one| {
        let mark = if one.is_in_flight { "*" } else { "" };
        format!("{}{mark}", String::from_utf8_lossy(&one.message.body))
    });
    texts.collect()
}

/// Capital letters are persistent.
fn filled(limits: Limits, bodies: &str) -> Harness {
    let mut harness = Harness::connected(limits);
    for body in bodies.chars() {
        let new = if body.is_uppercase() {
            message
        } else {
            volatile
        };
        harness.send_with(A, new("q", &body.to_string()), |_| {});
        harness.now_ms += 1;
    }
    harness.run();
    harness
}

fn consume(harness: &mut Harness, number: u64, change: impl FnOnce(&mut Subscribe)) {
    let mut subscribe = Subscribe::plain(SubscriptionId(number), "q");
    change(&mut subscribe);
    harness.step(B, crate::Command::Subscribe(Box::new(subscribe)));
    harness.run();
}

fn stalls(harness: &Harness) -> Vec<Stall> {
    harness.broker.stalls(&queue()).unwrap()
}

#[test]
fn pages_merge_stored_and_volatile_messages_and_stay_within_their_size() {
    let mut harness = filled(Limits::default(), "aBCdefgH");
    consume(&mut harness, 1, |one| one.credit = 2);
    let (mut pages, mut last) = (Vec::new(), MessagePage::default());
    while !last.is_done {
        last = page(ask(&mut harness, browsing(last.next, 3)));
        pages.push(shown(&last));
    }
    assert_eq!(pages, ["a*B*C", "def", "gH"]);
}

#[test]
fn a_page_leaves_out_a_message_that_is_acknowledged_during_the_read() {
    let mut harness = filled(Limits::default(), "AB");
    consume(&mut harness, 1, |_| {});
    let token = begin(&mut harness, browsing(0, 10));
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    assert!(harness.load_one());
    assert_eq!(shown(&page(harness.answered.remove(&token).unwrap())), "B*");
}

#[test]
fn deleting_the_first_position_keeps_the_other_messages() {
    let mut harness = filled(Limits::default(), "ABC");
    harness.operate(&Operation {
        to: 1,
        ..operation(Action::Delete)
    });
    harness.run();
    assert_eq!(shown(&page(ask(&mut harness, browsing(0, 10)))), "BC");
}

#[test]
fn the_oldest_message_is_read_once_and_again_after_its_removal() {
    let mut harness = filled(Limits::default(), "ABC");
    let first_ms = harness.now_ms - 3;
    harness.fail_over(0);
    let known = |harness: &Harness| harness.broker.destination(&queue()).unwrap().oldest_ms;
    for arrival_ms in [first_ms, first_ms + 1] {
        assert_eq!(known(&harness), None);
        let oldest = ask(&mut harness, Request::Oldest(queue()));
        assert_eq!(oldest, Ok(Response::Oldest(arrival_ms)));
        assert_eq!(known(&harness), Some(arrival_ms));
        harness.operate(&Operation {
            messages_max: 1,
            ..operation(Action::Delete)
        });
        harness.run();
    }
}

#[test]
fn a_created_destination_is_confirmed_after_its_commit_and_survives_a_failover() {
    let mut harness = Harness::connected(limited(&Settings {
        create_destinations: Some(false),
        ..Settings::default()
    }));
    for kind in [DestinationKind::Queue, DestinationKind::Topic] {
        let named = Destination { kind, ..queue() };
        let token = begin(&mut harness, Request::Create(named.clone()));
        assert!(!harness.answered.contains_key(&token));
        harness.run();
        assert_eq!(harness.answered[&token], Ok(Response::Count(1)));
        harness.fail_over(0);
        assert_eq!(
            ask(&mut harness, Request::Create(named)),
            Ok(Response::Count(0))
        );
    }
}

#[test]
fn totals_keep_the_counts_of_a_deleted_queue() {
    let mut harness = filled(Limits::default(), "Ab");
    consume(&mut harness, 1, |_| {});
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    assert_eq!(ask(&mut harness, Request::Close(B)), Ok(Response::Count(1)));
    assert_eq!(harness.replaced, [B]);
    assert_eq!(
        ask(&mut harness, Request::Delete(queue())),
        Ok(Response::Count(1))
    );
    let totals = harness.broker.totals();
    assert_eq!((totals.enqueued, totals.dequeued, totals.depth), (2, 1, 0));
    assert_eq!(totals.connections_opened, totals.connections + 1);
    assert!(matches!(
        ask(&mut harness, browsing(0, 1)),
        Err(Failure::NotFound(_))
    ));
}

#[test]
fn dead_letter_queues_are_recognized_by_their_policies() {
    assert!(Policies::default().takes_dead_letters("ActiveMQ.DLQ"));
    let policies = Policies::new(vec![crate::Rule {
        kind: DestinationKind::Queue,
        pattern: crate::Pattern::parse("shop.>").unwrap(),
        settings: Settings {
            dead_letter_queue: Some(crate::DeadLetterQueue::named("DLQ.*")),
            ..Settings::default()
        },
    }]);
    let names = ["DLQ.shop.é", "ActiveMQ.DLQ", "DLQ.other", "DLQ.", "shop.a"];
    let taking = names.map(|name| policies.takes_dead_letters(name));
    assert_eq!(taking, [true, true, false, false, false]);
}

#[test]
fn consumers_are_paged_and_found_behind_wildcards() {
    let mut harness = filled(Limits::default(), "A");
    for (number, to) in (1..).zip(["other", "*,topic://t", "q"]) {
        harness.subscribe(B, number, to);
    }
    harness.run();
    let names = |destination| {
        let filter = ConsumerFilter {
            destination,
            connection: None,
        };
        let (mut names, mut last) = (Vec::new(), None);
        loop {
            let page = harness.broker.consumers_after(&filter, last, 1).unwrap();
            names.extend(page.consumers.iter().map(|one| one.destination.to_string()));
            last = page.last;
            if last.is_none() {
                return names;
            }
        }
    };
    assert_eq!(
        names(None),
        ["/queue/other", "/topic/t,queue://*", "/queue/q"]
    );
    assert_eq!(names(Some(queue())), ["/queue/q", "/queue/q"]);
}

#[test]
fn a_stall_follows_the_consumers() {
    let mut harness = filled(Limits::default(), "ABC");
    assert_eq!(stalls(&harness), [Stall::NoConsumer { messages: 3 }]);
    consume(&mut harness, 1, |one| {
        one.selector = Some("a = 'b'".to_owned());
    });
    assert!(matches!(
        stalls(&harness)[..],
        [Stall::NoSelectorMatches { messages: 3, .. }]
    ));
    consume(&mut harness, 2, |one| one.name = Some("slow".to_owned()));
    assert!(matches!(
        &stalls(&harness)[..],
        [Stall::PrefetchFull { consumer, consumers: 1 }] if consumer.id == "slow"
    ));
    consume(&mut harness, 3, |one| one.exclusive = true);
    assert!(matches!(
        stalls(&harness)[..],
        [Stall::Exclusive { is_full: true, .. }]
    ));
    let last = harness.delivered().pop().unwrap();
    harness.accept(&last);
    harness.run();
    assert_eq!(stalls(&harness), []);
}

#[test]
fn a_consumer_that_holds_messages_and_acknowledges_none_is_named() {
    let mut harness = filled(Limits::default(), "ABCDEF");
    for (number, name) in [(1, "abandoned"), (2, "working")] {
        consume(&mut harness, number, |one| {
            one.name = Some(name.to_owned());
            one.credit = 3;
        });
    }
    let working = harness.delivered().split_off(3);
    let pass = |harness: &mut Harness| harness.tick(harness.now_ms + 6_000);
    pass(&mut harness);
    for delivery in &working[..2] {
        assert_eq!(stalls(&harness), []);
        harness.accept(delivery);
        pass(&mut harness);
    }
    assert!(matches!(
        &stalls(&harness)[..],
        [Stall::Unacknowledged { consumer, stalled_ms: 12_000 }]
            if consumer.id == "abandoned" && consumer.in_flight == 3
    ));
}

#[test]
fn a_prepared_transaction_is_a_stall() {
    let mut harness = filled(Limits::default(), "A");
    consume(&mut harness, 1, |_| {});
    let (xid, transaction) = (|| Xid::new(1, b"g", b"b").unwrap(), TransactionId(1));
    harness.xa_step(B, xid(), XaStep::Start(transaction));
    let delivery = harness.delivered().remove(0);
    let accepted = crate::Disposition::Accepted;
    let acknowledge = crate::Acknowledge {
        transaction: Some(transaction),
        ..crate::Acknowledge::plain(delivery.subscription, delivery.delivery, accepted)
    };
    harness.step(B, crate::Command::Acknowledge(acknowledge));
    harness.xa_step(B, xid(), XaStep::End(transaction));
    harness.xa_step(B, xid(), XaStep::Prepare);
    harness.run();
    assert_eq!(stalls(&harness), [Stall::Prepared { messages: 1 }]);
}

#[test]
fn an_offline_subscription_that_fills_the_store_is_named_unless_it_was_resumed() {
    for is_resumed in [false, true] {
        let mut harness = Harness::connected(Limits {
            store_bytes_max: 100_000,
            ..Limits::default()
        });
        harness.tick(1_000);
        for _ in 0..=u8::from(is_resumed) {
            harness.connect_durable("/topic/t");
            harness.step(D, crate::Command::Disconnect);
        }
        let mut named_after = |count| {
            for _ in 0..count {
                harness.send(A, "/topic/t", &"x".repeat(1_000));
            }
            harness.run();
            let named = harness.broker.abandoned_durables();
            named
                .iter()
                .map(|it| (it.name.clone(), it.depth))
                .collect::<Vec<_>>()
        };
        assert_eq!(named_after(5), []);
        let expected = (!is_resumed).then(|| ("d".to_owned(), 25));
        assert_eq!(named_after(20), Vec::from_iter(expected));
    }
}
