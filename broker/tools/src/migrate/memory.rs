//! Detects that ActiveMQ's memory is above the cursor high-water mark.
//!
//! In that state it stops loading stored messages, so a backlog can look empty although it is not. OpenWire has no
//! query for this, but the same condition makes ActiveMQ spool a topic subscriber's pending messages to disk. It
//! dispatches a spooled message under the destination of the newest pending one, which a client can observe.

use std::time::Duration;

use anyhow::Context;
use replicamq_protocols::openwire::client::Range;
use replicamq_protocols::openwire::{ConsumerInfo, Destination, DestinationType, Message};
use tokio::time::timeout;

use super::connection::{Connection, Source, unique_id};

/// Advisory topics are neither stored nor bridged, and the migration's user has all rights on them.
const FIRST_TOPIC: &str = "ActiveMQ.Advisory.ReplicaMQ.MemoryProbe.1";
const SECOND_TOPIC: &str = "ActiveMQ.Advisory.ReplicaMQ.MemoryProbe.2";

/// At its memory limit, ActiveMQ blocks the probe's sends.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) const WITHHELD: &str = "ActiveMQ is short of memory, and may be withholding messages: move its other destinations too, or restart it, and run this again";

fn topic(name: &str) -> Destination {
    Destination {
        kind: DestinationType::Topic,
        physical_name: name.into(),
    }
}

pub(super) async fn is_short(source: &Source) -> anyhow::Result<bool> {
    let mut connection = source.open(&unique_id()).await?;
    let Ok(outcome) = timeout(BLOCKED_TIMEOUT, spools(&mut connection)).await else {
        return Ok(true);
    };
    connection.close().await;
    outcome.context("cannot check whether ActiveMQ has the memory to load its messages")
}

async fn spools(connection: &mut Connection) -> anyhow::Result<bool> {
    let client = &mut connection.client;
    client.open_producer()?;
    let (consumer, mut request) = client.subscribe(ConsumerInfo {
        destination: Some(topic(&format!("{FIRST_TOPIC},{SECOND_TOPIC}"))),
        prefetch_size: 1,
        ..ConsumerInfo::default()
    })?;
    // The first message fills the prefetch, so the other two are pending.
    for name in [FIRST_TOPIC, FIRST_TOPIC, SECOND_TOPIC] {
        request = client.send(Message {
            destination: Some(topic(name)),
            target_consumer_id: Some(consumer.clone()),
            ..Message::default()
        })?;
    }
    let mut is_spooled = false;
    while let Some(dispatch) = connection.dispatch_before(request).await? {
        let message = dispatch.message.unwrap_or_default();
        is_spooled |= message.destination != dispatch.destination;
        let range = Range {
            destination: dispatch.destination,
            first: None,
            last: message.message_id,
            count: 1,
        };
        request = connection.client.acknowledge(&consumer, range)?;
    }
    Ok(is_spooled)
}
