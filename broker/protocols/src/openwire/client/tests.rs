//! Tests of the conversions. `tests/migration_py` checks the commands against ActiveMQ.

use proptest::prelude::*;
use replicamq_core::{MessageView, PrimitiveWriter, Repeat};

use super::*;
use crate::openwire::{BrokerSubscriptionInfo, Structure, Unfit};

const SENT_MS: u64 = 1_800_000_000_000;
const CLIENT_JOB: &str = "ID:host-1-2-1:1:1:1:7";

fn queue(name: &str) -> Destination {
    Destination {
        kind: DestinationType::Queue,
        physical_name: name.into(),
    }
}

fn with_properties(properties: &[(&str, &str)]) -> Message {
    let mut map = PrimitiveWriter::new(properties.len());
    for (name, value) in properties {
        map.name(name).unwrap().text(value);
    }
    Message {
        destination: Some(queue("replies")),
        original_destination: Some(queue("orders")),
        jms_type: Some("Advisory".to_owned()),
        timestamp: SENT_MS.cast_signed(),
        marshalled_properties: Some(map.finish()),
        ..Message::default()
    }
}

#[test]
fn a_stored_message_keeps_its_user_and_its_scheduling_properties() {
    let message = Message {
        user_id: Some("shop".to_owned()),
        broker_in_time: 7,
        ..with_properties(&[("AMQ_SCHEDULED_DELAY", "x"), ("AMQ_SCHEDULED_TYPO", "1")])
    };
    let properties = message.marshalled_properties.clone().unwrap();
    let stored = stored(message, &queue("a?b")).unwrap();
    assert_eq!(stored.properties, properties);
    assert_eq!(
        (&*stored.destination, stored.broker_in_ms),
        ("/queue/a?b", 7)
    );
    assert_eq!(MessageView::new(&stored).user_id(), Some("shop"));
}

#[test]
fn a_job_loses_what_browsing_added() {
    let copy = with_properties(&[("AMQ_SCHEDULED_DELAY", "5000"), (JOB_ID, CLIENT_JOB)]);
    let BrowsedJob {
        message, schedule, ..
    } = BrowsedJob::new(CLIENT_JOB, copy).unwrap();
    assert_eq!(message.id, "ID:job-1800000000000-host-1-2-1:1:1:1:7");
    assert_eq!(message.destination, "/queue/orders");
    assert!(message.persistent && message.headers.is_empty() && message.properties.is_empty());
    assert_eq!(schedule.delay_ms, 5_000);
}

#[test]
fn the_remaining_repetitions_follow_from_the_due_time() {
    let left = |period: &str, elapsed_ms: u64| {
        let copy = with_properties(&[
            ("AMQ_SCHEDULED_DELAY", "5000"),
            ("AMQ_SCHEDULED_PERIOD", period),
            ("AMQ_SCHEDULED_REPEAT", "9"),
        ]);
        let job = BrowsedJob::new(CLIENT_JOB, copy).unwrap();
        job.next_delivery(SENT_MS + 5_000 + elapsed_ms).1
    };
    assert_eq!(left("10", 1_000), Repeat::Times(9));
    assert_eq!(left("60000", 3 * 60_000 - 9_000), Repeat::Times(6));
    assert_eq!(left("60000", 3 * 60_000 + 9_000), Repeat::Times(6));
    assert_eq!(left("60000", 86_400_000), Repeat::Times(0));
}

#[test]
fn the_series_that_a_cron_job_started_is_not_a_second_cron_job() {
    let copy = with_properties(&[
        ("AMQ_SCHEDULED_CRON", "0 * * * *"),
        ("AMQ_SCHEDULED_PERIOD", "1000"),
        ("AMQ_SCHEDULED_REPEAT", "3"),
    ]);
    let due_ms = SENT_MS + 3_600_000;
    let parent = BrowsedJob::new(CLIENT_JOB, copy.clone()).unwrap();
    assert_eq!(
        parent.next_delivery(due_ms),
        (due_ms + 1_000, Repeat::Times(3))
    );
    let series = BrowsedJob::new("ID:host-1-2-3:4", copy).unwrap();
    assert!(parent.schedule.cron.is_some() && series.schedule.cron.is_none());
    assert_eq!(series.next_delivery(due_ms), (due_ms, Repeat::Times(3)));
}

#[test]
fn the_longest_list_of_durable_subscriptions_is_read() {
    let mut decoder = Decoder::default();
    let mut client = Client::negotiate("ID:a:1", &OFFER.info(), &mut decoder).unwrap();
    let list = BrokerSubscriptionInfo {
        subscription_infos: Some(vec![Some(ConsumerInfo::default()); 32_767]),
        ..BrokerSubscriptionInfo::default()
    };
    let mut input = BytesMut::new();
    client.encoder.encode(&list, &mut input).unwrap();
    assert!(decoder.decode(&mut input).unwrap() == Some(Structure::from(list)));
}

proptest! {
    #[test]
    fn damaged_properties_are_refused_and_never_rewritten(at in 0..60_usize, byte: u8, cut in 0..4_usize) {
        let mut message = with_properties(&[("AMQ_SCHEDULED_DELAY", "5000"), (JOB_ID, CLIENT_JOB)]);
        let mut properties = message.marshalled_properties.unwrap().to_vec();
        properties.splice(at..=at, [byte]);
        properties.truncate(properties.len() - cut);
        message.marshalled_properties = Some(properties.clone().into());
        let job = BrowsedJob::new(CLIENT_JOB, message.clone());
        match stored(message, &queue("a")) {
            Ok(stored) => prop_assert_eq!(stored.properties, properties),
            Err(unfit) => prop_assert!(matches!(unfit, Unfit::Properties(_)) && job.is_err()),
        }
    }
}
