//! Messages of JMS clients, whose properties have types: who selects them, and what the store says of them.

use bytes::Bytes;
use replicamq_proto::store::v1::{Format, Message};

use super::harness::*;
use crate::{Limits, Refusal, Schedule, StringNumbers};

/// With these properties, whose values are written as they lie in ActiveMQ's map.
fn with_properties(to: &str, properties: &[(&str, &[u8])]) -> Message {
    let mut map = u32::try_from(properties.len())
        .unwrap()
        .to_be_bytes()
        .to_vec();
    for (name, value) in properties {
        map.extend(u16::try_from(name.len()).unwrap().to_be_bytes());
        map.extend(name.as_bytes());
        map.extend(*value);
    }
    Message {
        format: Format::Openwire.into(),
        properties: Bytes::from(map),
        ..message(to, "x")
    }
}

/// Its `JMSType` is `jms`, and its `city` is 𝒜 in Java's spelling.
fn typed(to: &str) -> Message {
    let properties: [(&str, &[u8]); 3] = [
        ("number", b"\x05\0\0\0\x07"),
        ("city", b"\x09\0\x06\xed\xa0\xb5\xed\xb2\x9c"),
        ("type", b"\x09\0\x03own"),
    ];
    with_header(with_properties(to, &properties), "type", "jms")
}

#[test]
fn selectors_see_properties_with_their_types() {
    let mut message = typed("q");
    message = with_header(message, "original-destination", "r");
    message = with_header(message, "JMSXUserID", "me");
    let matches = |text: &str, strings| {
        let selector = crate::Selector::parse(text, strings).unwrap().unwrap();
        selector.matches_message(&message, crate::Redelivery::default())
    };
    for (text, expected) in [
        ("number = 7", true),
        ("number / 2 = 3.5", true),
        ("number = '7'", false),
        ("city = '𝒜'", true),
        ("city <> '𝒜'", false),
        ("type = 'own' AND JMSType = 'jms'", true),
        ("JMSXUserID = 'me'", true),
        ("nothing IS NULL", true),
    ] {
        assert_eq!(matches(text, StringNumbers::Keep), expected, "{text}");
    }
    assert!(matches("number = '7'", StringNumbers::Convert));
}

/// Many selectors that ask for one text share what it costs to find them.
#[test]
fn consumers_with_a_selector_get_them_however_they_ask() {
    let mut harness = Harness::connected(Limits::default());
    let selectors = [
        "convert_string_expressions:number = '7'",
        "city = '𝒜'",
        "type = 'own'",
        "type = 'jms'",
    ];
    for (number, selector) in selectors.into_iter().enumerate() {
        harness.subscribe_with(B, number as u64, "q", |subscribe| {
            subscribe.selector = Some(selector.to_owned());
        });
    }
    for _ in 0..6 {
        harness.send_with(A, typed("q"), |_| {});
    }
    harness.run();
    let delivered = harness.delivered();
    let count = |number| {
        let own = delivered.iter().filter(|one| one.subscription.0 == number);
        own.count()
    };
    assert_eq!([0, 1, 2, 3].map(count), [2, 2, 2, 0]);
}

#[test]
fn a_program_may_do_without_a_time() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    let timeless = Message {
        expires_ms: 5_000,
        ..typed("q")
    };
    harness.send_with(A, timeless.clone(), |_| {});
    harness.send_with(A, timeless, |send| {
        send.schedule = Some(Schedule {
            delay_ms: 1_000,
            ..Schedule::default()
        });
    });
    harness.run();
    harness.tick(harness.now_ms + 1_000);
    harness.run();
    let delivered = harness.delivered();
    let times = delivered.iter().map(|one| &one.message);
    let times: Vec<_> = times
        .map(|one| (one.timestamp_ms, one.expires_ms))
        .collect();
    assert_eq!(times, [(0, 5_000); 2]);
}

#[test]
fn they_say_what_is_to_become_of_the_schedule() {
    let mut harness = Harness::connected(Limits::default());
    for delay_ms in [1_000, 2_000, 3_000] {
        harness.send_with(A, message("q", "x"), |send| {
            send.schedule = Some(Schedule {
                delay_ms,
                ..Schedule::default()
            });
        });
    }
    harness.run();
    let start_ms = (harness.now_ms + 1_500).to_be_bytes();
    let ask = with_properties(
        "topic://ActiveMQ.Scheduler.Management",
        &[
            ("AMQ_SCHEDULER_ACTION", b"\x09\0\x09REMOVEALL"),
            ("ACTION_START_TIME", &[&[6][..], &start_ms].concat()),
        ],
    );
    harness.send_with(A, ask, |_| {});
    harness.run();
    assert_eq!((harness.refusals.len(), harness.stored(b's')), (0, 1));
}

#[test]
fn a_program_hears_that_nobody_waits_for_its_answer() {
    let mut harness = Harness::connected(Limits::default());
    let gone = "temp-queue://ID:gone:1";
    harness.create(A, gone);
    harness.delete(A, gone);
    harness.send_with(B, with_properties(gone, &[]), |_| {});
    let address = gone.to_owned();
    assert_eq!(harness.refusals, [Refusal::DestinationGone { address }]);
}
