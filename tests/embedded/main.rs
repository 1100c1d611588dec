//! The broker as a library: its lifecycle, its in-process client, and clusters of embedded nodes.

mod admin;
mod client;
mod cluster;
mod flow;
mod full_volume;
mod interop;
mod lifecycle;
mod lost_directory;
mod ordered;
mod transactions;

use std::time::Duration;

use replicamq::{Broker, Builder, Connection, Consumer, Delivery, DestinationStatus};
use replicamq_harness::wait::PATIENCE;

const ANY_PORT: &str = "tcp://127.0.0.1:0";

fn memory() -> Builder {
    Broker::builder().memory()
}

async fn start(builder: Builder) -> (Broker, Connection) {
    let broker = builder.start().await.expect("the broker starts");
    let connection = broker.connect().await.expect("it accepts a connection");
    (broker, connection)
}

/// Fails the test instead of waiting forever.
async fn soon<T>(future: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(PATIENCE, future).await;
    done.expect("it happens in time")
}

async fn eventually<T>(mut look: impl AsyncFnMut() -> Option<T>) -> T {
    soon(async {
        loop {
            if let Some(found) = look().await {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
}

async fn next(consumer: &mut Consumer) -> Delivery {
    soon(consumer.receive()).await.expect("a message arrives")
}

/// Receives and acknowledges a text message.
async fn take(consumer: &mut Consumer) -> String {
    let delivery = next(consumer).await;
    let text = delivery.as_text().expect("it is text").to_owned();
    delivery.ack().await.expect("it is acknowledged");
    text
}

async fn destination(broker: &Broker, address: &str) -> Option<DestinationStatus> {
    let all = broker
        .admin()
        .destinations()
        .await
        .expect("a master answers");
    all.into_iter().find(|one| one.address == address)
}

async fn depth(broker: &Broker, queue: &str) -> u64 {
    let found = destination(broker, &format!("/queue/{queue}")).await;
    found.map_or(0, |queue| queue.depth)
}
