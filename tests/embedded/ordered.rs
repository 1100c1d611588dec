//! Ordered groups through the in-process client.

use replicamq::Message;

use crate::{memory, next, start, take};

#[tokio::test]
async fn a_group_waits_behind_its_failed_message_and_moves_when_its_consumer_closes() {
    let policy =
        "[[policy]]\nqueue = 'orders'\ngroup_dispatch = 'ordered'\nredelivery_delay = '10ms'";
    let (_broker, connection) = start(memory().toml(policy)).await;
    for (group, event) in [
        ("a", "created"),
        ("a", "paid"),
        ("a", "shipped"),
        ("b", "other"),
    ] {
        let message = Message::text(event).with_group(group);
        connection.send("orders", message).await.unwrap();
    }
    let mut first = connection.subscribe("orders").await.unwrap();
    let created = next(&mut first).await;
    assert_eq!(take(&mut first).await, "other");
    created.nack().await.unwrap();
    assert_eq!(take(&mut first).await, "created");
    let mut second = connection.subscribe("orders").await.unwrap();
    first.close().await.unwrap();
    assert_eq!(take(&mut second).await, "paid");
    assert_eq!(take(&mut second).await, "shipped");
}
