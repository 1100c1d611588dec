//! Transactions of the in-process client.

use futures::future::try_join_all;
use replicamq::Error;

use crate::{depth, memory, next, start, take};

#[tokio::test]
async fn sends_and_acknowledgements_take_effect_at_the_commit() {
    let (broker, connection) = start(memory()).await;
    connection.send("in", "order").await.unwrap();
    let mut input = connection.subscribe("in").await.unwrap();
    let order = next(&mut input).await;
    let transaction = connection.begin().await.unwrap();
    try_join_all((0..20_000).map(|_| transaction.send("out", order.forward())))
        .await
        .unwrap();
    transaction.ack(order).await.unwrap();
    assert_eq!(
        (depth(&broker, "in").await, depth(&broker, "out").await),
        (1, 0)
    );
    transaction.commit().await.unwrap();
    assert_eq!(depth(&broker, "in").await, 0);
    let mut output = connection.subscribe("out").await.unwrap();
    for _ in 0..20_000 {
        next(&mut output).await.ack_nowait();
    }
}

#[tokio::test]
async fn a_rollback_or_a_drop_undoes_everything() {
    let (broker, connection) = start(memory()).await;
    connection.send("in", "order").await.unwrap();
    let mut input = connection.subscribe("in").await.unwrap();
    for attempt in 0..2 {
        let transaction = connection.begin().await.unwrap();
        let order = next(&mut input).await;
        assert_eq!(order.redeliveries(), attempt);
        transaction.send("out", "invoice").await.unwrap();
        transaction.ack(order).await.unwrap();
        if attempt == 0 {
            transaction.rollback().await.unwrap();
        }
    }
    assert_eq!(take(&mut input).await, "order");
    assert_eq!(depth(&broker, "out").await, 0);
}

#[tokio::test]
async fn a_failed_operation_prevents_the_commit() {
    let (broker, connection) = start(memory()).await;
    let other = broker.connect().await.unwrap();
    other.send("in", "foreign").await.unwrap();
    let mut foreign = other.subscribe("in").await.unwrap();
    for failure in ["address", "delivery"] {
        let transaction = connection.begin().await.unwrap();
        transaction.send("out", "half").await.unwrap();
        let failed = match failure {
            "address" => transaction.send("", "other half").await,
            _ => transaction.ack(next(&mut foreign).await).await,
        };
        assert!(matches!(failed, Err(Error::Refused(_))));
        assert!(matches!(transaction.commit().await, Err(Error::Refused(_))));
        assert_eq!(depth(&broker, "out").await, 0);
    }
}

#[tokio::test]
async fn a_transaction_whose_consumer_has_closed_commits_wholly_or_not_at_all() {
    let (broker, connection) = start(memory()).await;
    connection.send("in", "order").await.unwrap();
    let mut input = connection.subscribe("in").await.unwrap();
    let transaction = connection.begin().await.unwrap();
    transaction.ack(next(&mut input).await).await.unwrap();
    transaction.send("out", "invoice").await.unwrap();
    input.close().await.unwrap();
    let expected = if transaction.commit().await.is_ok() {
        (0, 1)
    } else {
        (1, 0)
    };
    assert_eq!(
        (depth(&broker, "in").await, depth(&broker, "out").await),
        expected
    );
}
