//! Sending and consuming through the in-process client.

use std::time::Duration;

use futures::future::try_join_all;
use futures::{FutureExt, StreamExt};
use replicamq::{Error, Message, Subscription, Value};
use replicamq_harness::wait::PATIENCE;

use crate::{depth, destination, eventually, memory, next, soon, start, take};

#[tokio::test]
async fn a_message_keeps_its_fields_properties_and_body() {
    let (broker, connection) = start(memory()).await;
    let sent = Message::map([("名前", Value::from("😀")), ("count", Value::from(3_i64))])
        .with_property("ratio", 0.5)
        .with_priority(7)
        .with_correlation_id("c-1")
        .with_reply_to("/topic/answers")
        .with_jms_type("order")
        .with_group("shop")
        .with_time_to_live(Duration::from_hours(1));
    connection.send("orders", sent.clone()).await.unwrap();
    let mut orders = connection.subscribe("queue://orders").await.unwrap();
    let got = next(&mut orders).await;
    assert_eq!(
        (got.body(), got.properties()),
        (sent.body(), sent.properties())
    );
    assert_eq!(
        [
            got.correlation_id(),
            got.reply_to(),
            got.jms_type(),
            got.group()
        ],
        ["c-1", "/topic/answers", "order", "shop"].map(Some)
    );
    assert_eq!((got.destination(), got.priority()), ("/queue/orders", 7));
    assert_eq!(got.expires_ms(), Some(got.timestamp_ms() + 3_600_000));
    assert!(got.id().is_some() && got.is_persistent() && !got.is_redelivered());
    got.ack().await.unwrap();
    assert_eq!(depth(&broker, "orders").await, 0);
}

#[tokio::test]
async fn a_topic_subscriber_gets_a_burst_beyond_its_prefetch() {
    let (_broker, connection) = start(memory()).await;
    let subscription = Subscription::new("/topic/t").prefetch(10);
    let mut consumer = connection.subscribe(subscription).await.unwrap();
    let sends = (0..3_000).map(|number| connection.send("/topic/t", format!("{number:10000}")));
    soon(try_join_all(sends)).await.unwrap();
    for number in 0..3_000 {
        let delivery = next(&mut consumer).await;
        assert_eq!(delivery.as_text().unwrap().trim(), number.to_string());
        delivery.ack_nowait();
    }
}

#[tokio::test]
async fn concurrent_sends_arrive_in_order_on_the_stream() {
    let (broker, connection) = start(memory()).await;
    let sends = (0..30_000).map(|number| connection.send("q", number.to_string()));
    soon(try_join_all(sends)).await.unwrap();
    let consumer = connection.subscribe("q").await.unwrap();
    let mut stream = consumer.take(30_000).enumerate();
    while let Some((number, delivery)) = soon(stream.next()).await {
        let delivery = delivery.unwrap();
        assert_eq!(delivery.as_text(), Some(&*number.to_string()));
        delivery.ack_nowait();
    }
    connection.close().await.unwrap();
    assert_eq!(depth(&broker, "q").await, 0);
}

#[tokio::test]
async fn rejected_messages_are_redelivered_and_then_dead_lettered() {
    let policy = "[[policy]]\nqueue = 'jobs'\nredeliveries_max = 2";
    let (_broker, connection) = start(memory().toml(policy)).await;
    let mut jobs = connection.subscribe("jobs").await.unwrap();
    connection.send("jobs", "flaky").await.unwrap();
    for attempt in 0..3 {
        let job = next(&mut jobs).await;
        assert_eq!(
            (job.redeliveries(), job.is_redelivered()),
            (attempt, attempt > 0)
        );
        job.nack().await.unwrap();
    }
    connection.send("jobs", "poison").await.unwrap();
    next(&mut jobs).await.dead_letter("not JSON").await.unwrap();
    let mut dead = connection.subscribe("ActiveMQ.DLQ").await.unwrap();
    assert_eq!(take(&mut dead).await, "flaky");
    let poison = next(&mut dead).await;
    assert_eq!(poison.original_destination(), Some("/queue/jobs"));
    assert!(
        format!("{:?}", poison.properties()).contains("not JSON"),
        "{poison:?}"
    );
}

#[tokio::test]
async fn a_consumer_chooses_the_delay_of_a_retry() {
    let policy = "[[policy]]\nqueue = 'jobs'\nredelivery_delay = '1h'";
    let (_broker, connection) = start(memory().toml(policy)).await;
    let mut jobs = connection.subscribe("jobs").await.unwrap();
    for (text, delay) in [
        ("later", Duration::MAX),
        ("soon", Duration::from_millis(20)),
    ] {
        connection.send("jobs", text).await.unwrap();
        next(&mut jobs).await.nack_after(delay).await.unwrap();
    }
    let again = next(&mut jobs).await;
    assert_eq!((again.as_text(), again.redeliveries()), (Some("soon"), 1));
}

#[tokio::test]
async fn only_messages_that_the_application_saw_count_as_redelivered() {
    let (broker, connection) = start(memory()).await;
    for text in ["seen", "prefetched"] {
        connection.send("q", text).await.unwrap();
    }
    let mut first = connection.subscribe("q").await.unwrap();
    let seen = next(&mut first).await;
    assert_eq!(destination(&broker, "/queue/q").await.unwrap().in_flight, 2);
    drop(first);
    assert!(matches!(seen.ack().await, Err(Error::Refused(_))));
    let mut second = connection.subscribe("q").await.unwrap();
    assert!(next(&mut second).await.is_redelivered());
    assert!(!next(&mut second).await.is_redelivered());
}

#[tokio::test]
async fn selectors_see_typed_properties_and_prefetch_bounds_deliveries() {
    let (broker, connection) = start(memory()).await;
    for price in [5, 50, 500] {
        let message = Message::text(price.to_string()).with_property("price", price);
        connection.send("q", message).await.unwrap();
    }
    let costly = Subscription::new("q").selector("price > 10").prefetch(1);
    let mut costly = connection.subscribe(costly).await.unwrap();
    let first = next(&mut costly).await;
    assert_eq!(first.as_text(), Some("50"));
    assert_eq!(destination(&broker, "/queue/q").await.unwrap().in_flight, 1);
    first.ack().await.unwrap();
    assert_eq!(take(&mut costly).await, "500");
    assert_eq!(depth(&broker, "q").await, 1);
}

#[tokio::test]
async fn a_durable_subscription_collects_messages_while_it_is_offline() {
    let (broker, publisher) = start(memory()).await;
    let durable = Subscription::new("/topic/prices").durable("log");
    assert!(matches!(
        publisher.subscribe(durable.clone()).await,
        Err(Error::Refused(_))
    ));
    let subscriber = broker.connect_as("audit").await.unwrap();
    assert!(matches!(
        broker.connect_as("audit").await,
        Err(Error::Refused(_))
    ));
    let _open = subscriber.subscribe(durable.clone()).await.unwrap();
    subscriber.close().await.unwrap();

    publisher.send("/topic/prices", "42").await.unwrap();
    let listed = broker.admin().durable_subscriptions().await.unwrap();
    assert_eq!((&*listed[0].client_id, listed[0].depth), ("audit", 1));
    let subscriber = broker.connect_as("audit").await.unwrap();
    let mut prices = subscriber.subscribe(durable).await.unwrap();
    assert_eq!(take(&mut prices).await, "42");
    prices.close().await.unwrap();
    subscriber.delete_durable("log").await.unwrap();
    assert_eq!(broker.admin().durable_subscriptions().await.unwrap(), []);
}

#[tokio::test]
async fn each_request_gets_its_own_reply_and_leaves_no_queue_behind() {
    let (broker, connection) = start(memory().set("destinations_max", 600)).await;
    let responder = broker.connect().await.unwrap();
    let mut requests = responder.subscribe("double").await.unwrap();
    let serve = async {
        loop {
            let request = next(&mut requests).await;
            responder
                .reply(&request, request.as_text().unwrap().repeat(2))
                .await
                .unwrap();
            request.ack_nowait();
        }
    };
    let ask = async {
        for _ in 0..2 {
            let asked = (0..1_500).map(|n| connection.request("double", n.to_string(), PATIENCE));
            for (n, reply) in try_join_all(asked).await.unwrap().iter().enumerate() {
                assert_eq!(reply.as_text(), Some(&*format!("{n}{n}")));
                assert!(reply.correlation_id().is_some());
            }
        }
    };
    tokio::select! { () = serve => {}, () = ask => {} }
}

#[tokio::test]
async fn a_request_times_out_and_its_late_reply_is_discarded() {
    let (_broker, connection) = start(memory()).await;
    let mut idle = connection.subscribe("idle").await.unwrap();
    // A short timeout may expire before its request is sent.
    let request = eventually(async || {
        let unanswered = connection.request("idle", "anyone?", Duration::from_millis(30));
        assert_eq!(soon(unanswered).await, Err(Error::Timeout));
        idle.receive().now_or_never().map(Result::unwrap)
    })
    .await;
    assert_eq!(connection.reply(&request, "late").await, Ok(()));
    let sent = connection.send(request.reply_to().unwrap(), "late").await;
    assert!(matches!(sent, Err(Error::DestinationGone(_))));
}

#[tokio::test]
async fn large_bodies_pass_in_chunks_up_to_the_frame_limit() {
    let (_broker, connection) = start(memory().set("frame_bytes_max", "48MiB")).await;
    let bytes: Vec<u8> = (0..=250).cycle().take(40 << 20).collect();
    let text = "a\0é😀".repeat(300_000);
    let mut consumer = connection.subscribe("q").await.unwrap();
    for sent in [Message::bytes(bytes), Message::text(text)] {
        connection.send("q", sent.clone()).await.unwrap();
        let got = next(&mut consumer).await;
        assert!(got.body() == sent.body(), "the body changed");
        got.ack().await.unwrap();
    }
    let refused = connection.send("q", vec![0; 49 << 20]).await.unwrap_err();
    assert!(refused.to_string().contains("frame_bytes_max"), "{refused}");
}

#[tokio::test]
async fn a_repeated_send_with_an_id_is_stored_once_unless_it_differs() {
    let (broker, connection) = start(memory()).await;
    let message = Message::text("pay")
        .with_id("payment-1")
        .with_property("amount", 1);
    for (message, expected) in [
        (message.clone(), 1),
        (message.clone(), 1),
        (message.with_property("amount", 2), 2),
    ] {
        connection.send("q", message).await.unwrap();
        assert_eq!(depth(&broker, "q").await, expected);
    }
}

#[tokio::test]
async fn a_delayed_message_is_overtaken() {
    let (_broker, connection) = start(memory()).await;
    let mut consumer = connection.subscribe("q").await.unwrap();
    for (text, delay_ms) in [("much later", 3_600_000), ("soon", 20)] {
        let message = Message::text(text).with_delay(Duration::from_millis(delay_ms));
        connection.send("q", message).await.unwrap();
    }
    assert_eq!(take(&mut consumer).await, "soon");
}

#[tokio::test]
async fn a_refusal_leaves_the_connection_usable() {
    let (_broker, connection) = start(memory()).await;
    for address in ["", "/queue/", "http://x", "a\nb"] {
        let refused = connection.send(address, "x").await;
        assert!(
            matches!(refused, Err(Error::Refused(_))),
            "{address:?}: {refused:?}"
        );
    }
    let refused = connection
        .subscribe(Subscription::new("q").selector("a >"))
        .await;
    assert!(matches!(refused, Err(Error::Refused(_))));
    let refused = connection.reply(&Message::text("no address"), "x").await;
    assert!(matches!(refused, Err(Error::Refused(_))));
    assert_eq!(connection.send("q", "x").await, Ok(()));
}

#[tokio::test]
async fn a_dropped_connection_frees_its_slot_and_its_messages() {
    let (broker, connection) = start(memory().set("connections_max", 1)).await;
    let refused = broker.connect().await.unwrap_err();
    assert!(refused.to_string().contains("connections_max"), "{refused}");
    connection.send("q", "kept").await.unwrap();
    let mut consumer = connection.subscribe("q").await.unwrap();
    drop((next(&mut consumer).await, consumer, connection));
    let connection = eventually(async || broker.connect().await.ok()).await;
    assert_eq!(
        take(&mut connection.subscribe("q").await.unwrap()).await,
        "kept"
    );
}

#[tokio::test]
async fn queues_are_administered_in_process() {
    let (broker, connection) = start(memory()).await;
    let admin = broker.admin();
    let names: Vec<String> = (0..1_200).map(|n| format!("q{n:04}")).collect();
    try_join_all(names.iter().map(|name| connection.send(name, "x")))
        .await
        .unwrap();
    let listed = admin.destinations().await.unwrap().into_iter();
    assert!(
        listed
            .map(|one| one.address)
            .eq(names.iter().map(|name| format!("/queue/{name}")))
    );

    let numbered = |n| connection.send("a", Message::text("x").with_property("n", n));
    try_join_all((0..5_000).map(numbered)).await.unwrap();
    assert_eq!(admin.move_messages("a", "n < 10", "b").await, Ok(10));
    assert_eq!(admin.purge("a", "").await, Ok(4_990));
    admin.pause("b").await.unwrap();
    assert!(destination(&broker, "/queue/b").await.unwrap().is_paused);
    admin.resume("b").await.unwrap();
    assert!(!destination(&broker, "/queue/b").await.unwrap().is_paused);
    admin.delete_queue("b").await.unwrap();
    assert_eq!(destination(&broker, "/queue/b").await, None);
    assert!(matches!(admin.purge("b", "").await, Err(Error::Refused(_))));
}

#[tokio::test]
async fn a_prefetched_message_that_expires_is_skipped() {
    let (_broker, connection) = start(memory()).await;
    let mut consumer = connection.subscribe("q").await.unwrap();
    let mut dead = connection.subscribe("ActiveMQ.DLQ").await.unwrap();
    let brief = |text| Message::text(text).with_time_to_live(Duration::from_millis(50));
    connection.send("q", brief("stale")).await.unwrap();
    connection.send("q", "fresh").await.unwrap();
    // The broker expires this one, which shows that the first is past its time too.
    connection.send("unread", brief("clock")).await.unwrap();
    while take(&mut dead).await != "clock" {}
    assert_eq!(take(&mut consumer).await, "fresh");
}
