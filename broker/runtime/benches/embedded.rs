//! Measures an embedded memory broker: the time until it is ready, and the rates of its in-process client.
#![expect(clippy::print_stdout, reason = "the figures are the output")]

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use replicamq::{Broker, Error};
use replicamq_transport::clock;

const STARTS: usize = 101;
const MESSAGES: u32 = 200_000;
const BODY_BYTES: usize = 1_024;

/// The time from the builder to the confirmation of a first message.
async fn startup(with_connectors: bool) -> Result<Duration, Error> {
    let began = clock::now();
    let mut builder = Broker::builder().memory();
    if with_connectors {
        builder = builder
            .openwire("tcp://127.0.0.1:0")
            .stomp("tcp://127.0.0.1:0");
    }
    let broker = builder.start().await?;
    broker.connect().await?.send("first", "message").await?;
    let ready = clock::now() - began;
    broker.shutdown().await?;
    Ok(ready)
}

/// Messages per second through one queue, with `window` sends awaiting their confirmation at a time.
async fn throughput(window: usize) -> Result<f64, Error> {
    let broker = Broker::builder().memory().start().await?;
    let connection = broker.connect().await?;
    let mut consumer = connection.subscribe("queue").await?;
    let began = clock::now();
    let sends = stream::iter(0..MESSAGES).map(|_| connection.send("queue", vec![0; BODY_BYTES]));
    let produce = sends.buffered(window).try_collect::<()>();
    let consume = async {
        for _ in 0..MESSAGES {
            consumer.receive().await?.ack_nowait();
        }
        Ok(())
    };
    tokio::try_join!(produce, consume)?;
    Ok(f64::from(MESSAGES) / (clock::now() - began).as_secs_f64())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    for with_connectors in [false, true] {
        let mut times = Vec::new();
        for _ in 0..STARTS {
            times.push(startup(with_connectors).await?);
        }
        let first = times[0];
        times.sort();
        let (median, slowest) = (times[STARTS / 2], times[STARTS - 1]);
        println!(
            "ready, connectors = {with_connectors}: first {first:.1?}, median {median:.1?}, slowest {slowest:.1?}"
        );
    }
    for window in [1, 100] {
        println!(
            "{window} unconfirmed: {:.0} messages/s",
            throughput(window).await?
        );
    }
    Ok(())
}
