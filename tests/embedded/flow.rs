//! Flow control at the memory store's limit.

use std::pin::pin;
use std::time::Duration;

use futures::future::try_join_all;
use replicamq::{Broker, Error, Message};

use crate::{destination, eventually, memory, next, soon, start, take};

const LIMIT: u64 = 1 << 20;

/// Returns the size of the queue at which its producer was blocked.
async fn until_blocked(broker: &Broker) -> u64 {
    let blocked = async || {
        destination(broker, "/queue/q")
            .await
            .filter(|q| q.blocked_producers > 0)
    };
    eventually(blocked).await.bytes
}

#[tokio::test]
async fn a_consumer_on_the_same_connection_unblocks_the_producer() {
    let (broker, connection) = start(memory().set("store_bytes_max", LIMIT)).await;
    let message = |n: i32| Message::bytes(vec![0; 8 << 10]).with_property("n", n);
    // More than the broker buffers for a blocked producer.
    let count = 8_000;
    let produce = try_join_all((0..count).map(|n| connection.send("q", message(n))));
    let consume = async {
        assert!(until_blocked(&broker).await < 2 * LIMIT);
        let mut consumer = connection.subscribe("q").await?;
        for n in 0..count {
            let delivery = next(&mut consumer).await;
            assert_eq!(delivery.property("n"), Some(&n.into()));
            delivery.ack().await?;
        }
        Ok(())
    };
    soon(async { tokio::try_join!(produce, consume) })
        .await
        .unwrap();
}

#[tokio::test]
async fn blocked_sends_end_with_a_timeout_or_with_their_connection() {
    let (broker, connection) = start(memory().set("store_bytes_max", LIMIT)).await;
    let mut produce = pin!(async {
        loop {
            connection.send("q", vec![0; 64 << 10]).await?;
        }
    });
    let blocked: Option<Result<(), Error>> = tokio::select! {
        ended = &mut produce => Some(ended),
        _ = until_blocked(&broker) => None,
    };
    assert_eq!(blocked, None);
    let request = connection.request("q", "blocked", Duration::from_millis(30));
    assert_eq!(soon(request).await, Err(Error::Timeout));
    soon(connection.clone().close()).await.unwrap();
    assert!(soon(produce).await.is_err());
    assert_eq!(connection.send("q", "late").await, Err(Error::Closed));
}

#[tokio::test]
async fn closing_does_not_wait_for_a_blocked_commit() {
    let policy = "[[policy]]\nqueue = 'q'\nqueue_messages_max = 1";
    let (broker, connection) = start(memory().toml(policy)).await;
    connection.send("q", "fills it").await.unwrap();
    let transaction = connection.begin().await.unwrap();
    transaction.send("q", "waits").await.unwrap();
    let close = async {
        until_blocked(&broker).await;
        connection.close().await
    };
    let (committed, closed) = soon(async { tokio::join!(transaction.commit(), close) }).await;
    assert_eq!((committed, closed), (Err(Error::Closed), Ok(())));
}

#[tokio::test]
async fn cancelled_sends_are_withdrawn_and_block_nothing() {
    let policy = "[[policy]]\nqueue = 'q'\nqueue_messages_max = 1";
    let (broker, connection) = start(memory().toml(policy)).await;
    connection.send("q", "fills it").await.unwrap();
    let abandoned = try_join_all((0..400).map(|_| connection.send("q", vec![0; 500_000])));
    tokio::select! {
        sent = abandoned => panic!("{sent:?}"),
        _ = until_blocked(&broker) => {}
    }
    soon(connection.send("other", "x")).await.unwrap();
    let mut consumer = connection.subscribe("q").await.unwrap();
    assert_eq!(take(&mut consumer).await, "fills it");
    connection.send("q", "next").await.unwrap();
    assert!(
        take(&mut consumer).await == "next",
        "a cancelled send arrived"
    );
}

#[tokio::test]
async fn a_transaction_cannot_grow_far_beyond_the_limit() {
    let (_broker, connection) = start(memory().set("store_bytes_max", 8 * LIMIT)).await;
    let transaction = connection.begin().await.unwrap();
    let mut accepted = 0;
    let refusal = loop {
        match transaction.send("q", vec![0; 1 << 20]).await {
            Ok(()) => accepted += 1,
            Err(refusal) => break refusal,
        }
    };
    assert!((8..=17).contains(&accepted), "{accepted}");
    assert!(refusal.to_string().contains("store_bytes_max"), "{refusal}");
}
