//! Administration of an embedded broker, through the library and through its admin port.

mod access;

use replicamq::{Broker, Message};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use tonic::transport::Channel;

use crate::{ANY_PORT, memory, start, take};

const HISTORY: &str = "[[policy]]\nqueue = \">\"\nhistory = \"1h\"";

async fn channel(broker: &Broker) -> Channel {
    let address = broker.admin_address().expect("it has an admin port");
    let endpoint = Channel::from_shared(format!("http://{address}")).expect("it is a URL");
    endpoint.connect().await.expect("it listens")
}

#[tokio::test]
async fn a_purge_by_the_library_can_be_replayed_by_its_number() {
    let (broker, connection) = start(memory().admin(ANY_PORT)).await;
    for text in ["first", "second"] {
        connection.send("q", Message::text(text)).await.unwrap();
        assert_eq!(broker.admin().purge("q", "").await, Ok(1));
    }
    let mut grpc = AdminClient::new(channel(&broker).await);
    let mut filter = wire::HistoryFilter {
        destination: "q".to_owned(),
        ..Default::default()
    };
    let listing = wire::ListHistoryRequest {
        filter: Some(filter.clone()),
        limit: 0,
    };
    let newest_first = grpc.list_history(listing).await.unwrap().into_inner();
    filter.operation = newest_first.entries[0].operation;
    assert_ne!(filter.operation, 0);

    let mut replay = wire::ChangeHistoryResponse {
        next: Some(wire::ChangeHistoryRequest {
            filter: Some(filter),
            ..Default::default()
        }),
        ..Default::default()
    };
    while let Some(step) = replay.next.take() {
        replay.add_step(grpc.replay_history(step).await.unwrap().into_inner());
    }
    assert_eq!(replay.count, 1);
    let mut consumer = connection.subscribe("q").await.unwrap();
    assert_eq!(take(&mut consumer).await, "second");
}
