//! Messages that wait for their time: each delivery once, whatever happens to the master.

use replicamq_proto::store::v1::{Format, Message};

use super::harness::*;
use crate::{
    Command, Compatibility, Cron, Limits, Peer, Policies, Receipt, Refusal, Repeat, Schedule,
    Settings, TransactionId,
};

const MINUTE_MS: u64 = 60_000;
const SCHEDULER: &str = "/topic/ActiveMQ.Scheduler.Management";

fn after(delay_ms: u64) -> Schedule {
    Schedule {
        delay_ms,
        ..Schedule::default()
    }
}

impl Harness {
    fn schedule(&mut self, message: Message, schedule: Schedule) -> Receipt {
        self.send_with(A, message, |send| send.schedule = Some(schedule))
    }

    /// Time passes in steps, and everything else happens meanwhile.
    fn pass(&mut self, to_ms: u64, step_ms: u64) {
        while self.now_ms < to_ms {
            self.tick((self.now_ms + step_ms).min(to_ms));
            self.run();
        }
    }

    /// Nothing of a schedule is left.
    fn waiting(&self) -> (usize, usize) {
        (self.stored(b's'), self.stored(b'j'))
    }

    fn ask(&mut self, action: &str, headers: &[(&str, &str)]) -> Receipt {
        let message = message(SCHEDULER, "");
        let message = with_header(message, "AMQ_SCHEDULER_ACTION", action);
        let message = headers.iter().fold(message, |message, (name, value)| {
            with_header(message, name, value)
        });
        let receipt = self.send_with(A, message, |_| {});
        self.run();
        receipt
    }
}

fn header<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    crate::message::header::header(message, name)
}

#[test]
fn a_message_comes_when_it_is_due_and_not_before() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    let mut mortal = message("q", "late");
    mortal.expires_ms = 1_500;
    let receipt = harness.schedule(mortal, after(1_000));
    assert!(!harness.has_receipt(receipt), "it is stored first");
    harness.schedule(message("q", "soon"), after(500));
    harness.schedule(message("q", "now"), after(0));
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.bodies(), ["now"]);
    harness.tick(1_499);
    assert!(harness.loads.is_empty(), "nothing is due");
    harness.pass(1_500, 1);
    assert_eq!(harness.bodies(), ["soon"]);
    harness.pass(1_999, 100);
    assert_eq!((harness.bodies(), harness.waiting()), (vec![], (1, 1)));
    harness.pass(2_000, 1);
    let delivery = harness.delivered().remove(0);
    let message = &delivery.message;
    assert_eq!(
        (&*message.id, message.timestamp_ms),
        ("ID:replicamq-1-1", 2_000)
    );
    assert_eq!(message.expires_ms, 2_500, "its time to live begins");
    assert_eq!(
        header(message, "scheduledJobId"),
        Some("ID:replicamq-job-0")
    );
    assert_eq!(harness.waiting(), (0, 0));
    harness.tick(9_000);
    assert!(harness.loads.is_empty());
}

#[test]
fn a_new_master_delivers_what_is_due_once() {
    for (persistent, to) in [(true, "q"), (false, "q"), (true, "/topic/t")] {
        for survivors in 0..2 {
            let mut harness = Harness::connected(Limits::default());
            let mut message = message(to, "x");
            message.persistent = persistent;
            harness.schedule(message, after(1_000));
            harness.run();
            harness.fail_over(0);
            harness.connect_all();
            harness.subscribe(B, 1, to);
            harness.tick(1_999);
            harness.run();
            harness.tick(2_000);
            while harness.load_one() {}
            assert_eq!(harness.bodies(), [""; 0], "before it is committed");
            harness.fail_over(survivors);
            harness.connect_all();
            harness.subscribe(B, 1, to);
            harness.pass(3_000, 500);
            // What is in no queue yet dies with its master, but never comes twice.
            let expected = usize::from(survivors == 0 || (persistent && to == "q"));
            assert_eq!(
                harness.bodies().len(),
                expected,
                "{persistent} {to} {survivors}"
            );
            assert_eq!(harness.waiting(), (0, 0));
        }
    }
}

/// The topic used to have it before, and again from the next master.
#[test]
fn what_goes_to_a_queue_and_to_a_topic_comes_to_both_once() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "/topic/t");
    harness.schedule(message("/queue/q,/topic/t", "x"), after(1_000));
    harness.run();
    harness.tick(2_000);
    while harness.load_one() {}
    assert_eq!(harness.bodies(), [""; 0], "before it is committed");
    harness.run();
    assert_eq!(
        (harness.bodies(), harness.depth("q")),
        (vec!["x".to_owned()], 1)
    );
}

#[test]
fn a_series_is_delivered_as_often_as_it_says() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    let schedule = Schedule {
        delay_ms: 1_000,
        period_ms: 300,
        repeat: Repeat::Times(3),
        ..Schedule::default()
    };
    harness.schedule(message("q", "x"), schedule);
    harness.run();
    let mut times = Vec::new();
    let mut ids = std::collections::BTreeSet::new();
    for round in 0..40 {
        harness.pass(1_000 + (round + 1) * 100, 20);
        for delivery in harness.delivered() {
            times.push(harness.now_ms);
            ids.insert(delivery.message.id.clone());
            harness.accept(&delivery);
        }
        harness.run();
        if round == 15 {
            harness.fail_over(0);
            harness.connect_all();
            harness.subscribe(B, 1, "q");
        }
    }
    assert_eq!(times, [2_000, 2_300, 2_600, 2_900]);
    assert_eq!((ids.len(), harness.waiting()), (4, (0, 0)));
}

#[test]
fn a_line_goes_on_for_ever_and_makes_up_for_nothing() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 100);
    let schedule = Schedule {
        cron: Some(Cron::parse("*/2 * * * *").unwrap()),
        ..Schedule::default()
    };
    harness.schedule(message("q", "x"), schedule);
    harness.run();
    harness.pass(6 * MINUTE_MS + 1, 1_000);
    assert_eq!(harness.bodies().len(), 3);
    // Nobody was there for an hour.
    harness.pass(66 * MINUTE_MS + 2, 60 * MINUTE_MS + 1);
    assert_eq!(harness.bodies().len(), 1);
    harness.pass(69 * MINUTE_MS, 1_000);
    assert_eq!((harness.bodies().len(), harness.waiting()), (1, (1, 1)));
}

#[test]
fn however_many_wait_they_come_in_order_a_page_at_a_time() {
    let mut harness = Harness::connected(Limits {
        schedule_page_messages: 7,
        ..Limits::default()
    });
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 1_000);
    for number in 0..100_u64 {
        // Seven times each, the later ones first.
        let delay_ms = 1_000 - number / 7 * 10;
        harness.schedule(message("q", &number.to_string()), after(delay_ms));
        if number % 9 == 0 {
            harness.run();
        }
    }
    harness.tick(5_000);
    let mut seen = Vec::new();
    while harness.seal() || harness.commit_one() || harness.load_one() {
        let bodies = harness.bodies();
        assert!(bodies.len() <= 7, "a page at a time");
        seen.extend(bodies);
    }
    let mut expected: Vec<u64> = (0..100).collect();
    expected.sort_by_key(|number| std::cmp::Reverse(number / 7));
    let expected: Vec<String> = expected.iter().map(u64::to_string).collect();
    assert_eq!((seen, harness.waiting()), (expected, (0, 0)));
}

/// The read for the next time had begun before this one was committed.
#[test]
fn what_comes_while_the_store_is_asked_is_not_passed_over() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    harness.schedule(message("q", "1"), after(100));
    harness.schedule(message("q", "3"), after(10_000));
    harness.run();
    harness.tick(1_100);
    harness.load_one();
    while harness.seal() || harness.commit_one() {}
    // It asks for the next time now.
    assert_eq!(harness.loads.len(), 1);
    harness.schedule(message("q", "2"), after(100));
    harness.load_one();
    harness.run();
    harness.pass(1_300, 50);
    assert_eq!(harness.bodies(), ["1", "2"]);
}

#[test]
fn a_transaction_schedules_with_its_commit() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    for transaction in [1, 2] {
        harness.begin(A, transaction);
        harness.send_with(A, message("q", &transaction.to_string()), |send| {
            send.schedule = Some(after(100));
            send.transaction = Some(TransactionId(transaction));
        });
    }
    harness.run();
    assert_eq!(harness.waiting(), (0, 0));
    harness.abort(A, 1);
    harness.commit_transaction(A, 2);
    harness.pass(1_200, 50);
    assert_eq!(harness.bodies(), ["2"]);
}

#[test]
fn a_repeated_send_waits_once() {
    let mut harness = Harness::connected(Limits::default());
    for _ in 0..2 {
        let receipt = harness.send_with(A, message("q", "x"), |send| {
            send.schedule = Some(after(100));
            send.duplicate_key = Some("k".to_owned());
        });
        harness.run();
        assert!(harness.has_receipt(receipt));
        harness.fail_over(0);
        harness.connect_all();
    }
    assert_eq!(harness.waiting(), (1, 1));
}

#[test]
fn what_finds_no_room_is_tried_again() {
    let mut harness = Harness::connected(Limits {
        destinations_max: 1,
        policies: Policies::for_all(&Settings {
            forget_after_ms: Some(2_000),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    harness.schedule(message("late", "x"), after(30_000));
    harness.run();
    harness.pass(29_000, 500);
    harness.send(A, "other", "in the way");
    harness.run();
    harness.pass(33_000, 500);
    assert_eq!((harness.waiting(), harness.refusals.len()), ((1, 1), 0));
    harness.subscribe(B, 1, "other");
    harness.run();
    let delivery = harness.delivered().remove(0);
    harness.accept(&delivery);
    harness.unsubscribe(B, 1);
    harness.pass(40_000, 500);
    assert_eq!((harness.waiting(), harness.depth("late")), ((0, 0), 1));
}

#[test]
fn a_full_queue_gets_it_later() {
    let two = Settings {
        queue_messages_max: Some(2),
        ..Settings::default()
    };
    let mut harness = Harness::connected(Limits {
        policies: Policies::for_all(&two),
        ..Limits::default()
    });
    for number in 0..4 {
        harness.schedule(message("q", &number.to_string()), after(100 + number));
    }
    harness.pass(3_000, 100);
    assert_eq!((harness.depth("q"), harness.waiting()), (2, (2, 2)));
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 1);
    let mut seen = Vec::new();
    for _ in 0..4 {
        harness.pass(harness.now_ms + 2_000, 100);
        let delivery = harness.delivered().remove(0);
        seen.push(body(&delivery));
        harness.accept(&delivery);
    }
    assert_eq!(seen, ["0", "1", "2", "3"]);
}

/// It waits in no line for the room that is made where somebody does.
#[test]
fn room_is_made_for_it_in_a_full_store() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 800,
        ..Limits::default()
    });
    harness.connect_durable("/topic/t");
    harness.schedule(message("q", "x"), after(100));
    harness.run();
    for body in ["1", "2"] {
        harness.send(B, "/topic/t", body);
    }
    harness.run();
    for delivery in harness.delivered() {
        harness.accept(&delivery);
    }
    harness.run();
    assert_eq!(harness.stored(b't'), 0);
    harness.pass(3_000, 100);
    assert_eq!((harness.waiting(), harness.depth("q")), ((0, 0), 1));
}

#[test]
fn a_schedule_has_limits() {
    let mut harness = Harness::connected(Limits {
        scheduled_messages_max: 2,
        scheduled_bytes_max: 1_000,
        scheduled_ahead_ms_max: 5_000,
        scheduled_repeated_bytes_max: 500,
        ..Limits::default()
    });
    let large = "x".repeat(2_000);
    let again = Schedule {
        period_ms: 10,
        repeat: Repeat::Forever,
        ..Schedule::default()
    };
    for (body, schedule, limit) in [
        ("x", after(5_001), 5_000),
        ("x", after(u64::MAX), 5_000),
        (large.as_str(), after(1), 1_000),
        (large.as_str(), again, 500),
    ] {
        harness.schedule(message("q", body), schedule);
        let refusal = harness.refusals.pop().unwrap();
        assert!(matches!(refusal, Refusal::LimitReached { limit: found, .. } if found == limit));
    }
    for _ in 0..3 {
        harness.schedule(message("q", "x"), after(5_000));
    }
    assert!(matches!(
        harness.refusals[..],
        [Refusal::LimitReached { limit: 2, .. }]
    ));
}

#[test]
fn what_waits_is_listed_and_removed() {
    let mut harness = Harness::connected(Limits {
        schedule_page_messages: 2,
        ..Limits::default()
    });
    harness.subscribe_with(B, 1, "answers", |subscribe| subscribe.credit = 100);
    for number in 1..8_u64 {
        let message = message("/queue/q", &number.to_string());
        harness.schedule(message, after(number * 1_000));
    }
    let browse = |harness: &mut Harness, headers: &[(&str, &str)]| {
        let headers = [headers, &[("reply-to", "/queue/answers")]].concat();
        harness.ask("BROWSE", &headers);
        let shown = harness.delivered();
        for delivery in &shown {
            harness.accept(delivery);
        }
        shown
    };
    let bodies = |shown: &[crate::Delivery]| shown.iter().map(body).collect::<Vec<_>>().concat();
    let (start, end) = ("ACTION_START_TIME", "ACTION_END_TIME");
    let shown = browse(&mut harness, &[(start, "3000"), (end, "5000")]);
    assert_eq!(bodies(&shown), "234");
    let message = &shown[0].message;
    assert_eq!(header(message, "AMQ_SCHEDULED_DELAY"), Some("2000"));
    assert_eq!(header(message, "scheduledTime"), Some("3000"));
    assert_eq!(header(message, "original-destination"), Some("/queue/q"));
    let job = header(message, "scheduledJobId").unwrap().to_owned();
    let receipt = harness.ask("REMOVE", &[("scheduledJobId", &job)]);
    assert!(harness.has_receipt(receipt));
    harness.ask("REMOVE", &[("scheduledJobId", &job)]);
    assert_eq!(bodies(&browse(&mut harness, &[])), "134567");
    // Some take the names of ActiveMQ's constants for those of the headers.
    let constant = "AMQ_SCHEDULER_ACTION_END_TIME";
    harness.ask("REMOVEALL", &[(start, "4000"), (constant, "7000")]);
    assert_eq!(bodies(&browse(&mut harness, &[])), "17");
    harness.fail_over(0);
    harness.connect_all();
    assert_eq!(harness.broker.agenda.totals.messages, 2);
    harness.ask("REMOVEALL", &[]);
    assert_eq!((harness.waiting(), harness.refusals.len()), ((0, 0), 0));
    assert_eq!(harness.broker.agenda.totals.bytes, 0);
    for (action, headers) in [
        ("BROWSE", vec![]),
        ("REMOVE", vec![("scheduledJobId", "7")]),
        ("DANCE", vec![]),
        ("REMOVEALL", vec![(start, "noon")]),
    ] {
        harness.ask(action, &headers);
        let refusal = harness.refusals.pop();
        assert!(matches!(refusal, Some(Refusal::InvalidErrand { .. })));
    }
}

#[test]
fn a_queue_of_that_name_takes_the_same_requests() {
    let mut harness = Harness::connected(Limits::default());
    for prefix in ["/queue/", "queue://", ""] {
        harness.schedule(message("q", "x"), after(1_000));
        let to = format!("{prefix}ActiveMQ.Scheduler.Management");
        let ask = with_header(message(&to, ""), "AMQ_SCHEDULER_ACTION", "REMOVEALL");
        harness.send_with(A, ask, |_| {});
        harness.run();
        assert_eq!(harness.waiting(), (0, 0), "{to}");
    }
    assert_eq!(harness.broker.destinations().len(), 1, "none of that name");
}

/// Seven jobs, with the bodies 1 to 7, and a listing that reads two at a time.
fn with_seven_jobs(limits: Limits, schedule: impl Fn(u64) -> Schedule) -> Harness {
    let mut harness = Harness::connected(Limits {
        schedule_browse_messages: 2,
        ..limits
    });
    for number in 1..8_u64 {
        harness.schedule(message("/topic/t", &number.to_string()), schedule(number));
    }
    harness.run();
    harness.subscribe_with(B, 1, "answers", |subscribe| subscribe.credit = 100);
    harness
}

fn three_to_a_queue() -> Limits {
    limited(&Settings {
        queue_messages_max: Some(3),
        ..Settings::default()
    })
}

fn in_hours(number: u64) -> Schedule {
    after(number * 60 * MINUTE_MS)
}

#[test]
fn a_listing_has_every_job_whatever_ends_its_pages() {
    for schedule_page_bytes in [1, 1 << 20] {
        let limits = Limits {
            schedule_page_bytes,
            ..Limits::default()
        };
        let mut harness = with_seven_jobs(limits, in_hours);
        let receipt = harness.ask("BROWSE", &[("reply-to", "/queue/answers")]);
        assert_eq!(harness.bodies().concat(), "1234567");
        assert!(harness.has_receipt(receipt));
    }
}

/// Consumes a listing that pauses after every three jobs.
fn consume_listing(harness: &mut Harness, receipt: Receipt, step_ms: u64) -> String {
    let mut listed = String::new();
    for _ in 0..100 {
        for delivery in harness.delivered() {
            listed += &body(&delivery);
            harness.accept(&delivery);
        }
        if harness.has_receipt(receipt) {
            break;
        }
        harness.pass(harness.now_ms + step_ms, step_ms);
    }
    listed
}

#[test]
fn a_listing_follows_a_slow_consumer_that_cancels_a_job_meanwhile() {
    let mut harness = with_seven_jobs(three_to_a_queue(), in_hours);
    let listing = harness.ask("BROWSE", &[("reply-to", "/queue/answers")]);
    let first = harness.deliveries[0].clone();
    let job = header(&first.message, "scheduledJobId").unwrap();
    let removal = harness.ask("REMOVE", &[("scheduledJobId", job)]);
    assert!(harness.has_receipt(removal) && !harness.has_receipt(listing));
    let all = harness.ask("REMOVEALL", &[]);
    assert_eq!(consume_listing(&mut harness, listing, 4_000), "1234567");
    assert!(harness.has_receipt(listing) && harness.has_receipt(all));
    assert_eq!(harness.refusals, []);
}

#[test]
fn a_listing_that_nobody_consumes_is_refused() {
    let mut harness = with_seven_jobs(three_to_a_queue(), in_hours);
    let listing = harness.ask("BROWSE", &[("reply-to", "/queue/answers")]);
    let next = harness.ask("REMOVEALL", &[]);
    harness.pass(harness.now_ms + 6_000, 500);
    assert!(!harness.has_receipt(listing) && harness.has_receipt(next));
    let [refusal @ Refusal::Full { limit: 3, .. }] = &harness.refusals[..] else {
        panic!("{:?}", harness.refusals);
    };
    assert!(refusal.to_string().contains("incomplete"));
}

#[test]
fn a_job_that_repeats_during_a_listing_is_listed_once() {
    let mut harness = with_seven_jobs(three_to_a_queue(), |number| Schedule {
        delay_ms: number * 10,
        period_ms: 100,
        repeat: Repeat::Forever,
        ..Schedule::default()
    });
    let listing = harness.ask("BROWSE", &[("reply-to", "/queue/answers")]);
    let mut listed = consume_listing(&mut harness, listing, 130).into_bytes();
    listed.sort_unstable();
    assert_eq!(listed, b"1234567");
    assert!(harness.has_receipt(listing));
}

#[test]
fn a_no_local_subscriber_does_not_get_what_its_connection_scheduled() {
    let twice = Schedule {
        period_ms: 100,
        repeat: Repeat::Times(1),
        ..Schedule::default()
    };
    let join = |harness: &mut Harness, connection, name: &str, client_id: Option<&str>| {
        let connect = Command::Connect {
            client_id: client_id.map(str::to_owned),
            name: Some(name.to_owned()),
            peer: Peer::of(None).with_kind(crate::ClientKind::InProcess),
            receipt: harness.receipt(),
        };
        harness.step(connection, connect);
        harness.subscribe_with(connection, 1, "/topic/t", |it| it.no_local = true);
    };
    for compatibility in [Compatibility::Native, Compatibility::ActiveMq] {
        for format in [Format::Amqp, Format::Openwire, Format::Stomp] {
            for client_id in [None, Some("app")] {
                let mut harness = Harness::with(Limits {
                    compatibility,
                    ..Limits::default()
                });
                join(&mut harness, A, "ID:host-1:1", client_id);
                join(&mut harness, B, "ID:host-1:2", None);
                let mut sent = message("/topic/t", "x");
                sent.format = format.into();
                if format == Format::Openwire {
                    sent.id = "ID:host-1:1:1:1:1".to_owned();
                }
                harness.schedule(sent, twice.clone());
                harness.pass(harness.now_ms + 100, 100);
                // The second delivery finds another connection with the sender's client id.
                harness.step(A, Command::Disconnect);
                join(&mut harness, C, "ID:host-2:1", client_id);
                harness.pass(harness.now_ms + 100, 100);
                let counts = [A, B, C].map(|it| harness.bodies_of(it).len());
                assert_eq!(
                    counts,
                    [0, 2, 1],
                    "{compatibility:?} {format:?} {client_id:?}"
                );
            }
        }
    }
}

#[test]
fn requests_that_activemq_ignores_are_confirmed_under_the_compatibility_key() {
    let limits = Limits {
        compatibility: Compatibility::ActiveMq,
        ..Limits::default()
    };
    let mut harness = with_seven_jobs(limits, in_hours);
    for (action, headers) in [
        (
            "REMOVE",
            vec![("scheduledJobId", "ID:old-host-1-1:1:1:1:7")],
        ),
        ("REMOVE", vec![]),
        ("BROWSE", vec![]),
        ("DANCE", vec![]),
    ] {
        let receipt = harness.ask(action, &headers);
        assert!(harness.has_receipt(receipt), "{action}");
    }
    assert_eq!((harness.waiting(), harness.refusals.len()), ((7, 7), 0));
}
