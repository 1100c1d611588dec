//! Three embedded nodes in one process, with a real ZooKeeper.

use std::time::Duration;

use futures::future::{select_all, try_join_all};
use replicamq::{Broker, Error, Message};
use replicamq_harness::zookeeper::ZooKeeper;
use replicamq_proto::admin::v1::DestinationsRequest;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::{ANY_PORT, depth, eventually, soon, take};

/// Removes the master from the list, once there is one.
async fn take_master(nodes: &mut Vec<Broker>) -> Broker {
    let waits = nodes.iter().map(|node| Box::pin(node.wait_until_master()));
    let (elected, index, _) = soon(select_all(waits)).await;
    elected.expect("no node fails");
    nodes.remove(index)
}

/// Makes one of `nodes` the master. The old one serves again if its successor is not elected in time.
async fn hand_over(old: &str, nodes: &[Broker]) {
    eventually(async || {
        let admin = nodes[0].admin();
        let status = admin.status().await.ok()?;
        if status.master? != old {
            return Some(());
        }
        drop(admin.transfer_master(None).await);
        let elected = select_all(nodes.iter().map(|node| Box::pin(node.wait_until_master())));
        timeout(Duration::from_secs(5), elected)
            .await
            .ok()
            .map(drop)
    })
    .await;
}

#[tokio::test]
async fn embedded_nodes_replicate_forward_requests_and_fail_over() {
    let zookeeper = ZooKeeper::start().unwrap();
    let folder = TempDir::new().unwrap();
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let builder = Broker::builder()
            .directory(folder.path().join(name))
            .cluster(&format!("127.0.0.1:{}", zookeeper.port()), name)
            .set("bind", ANY_PORT)
            // A pause of a busy machine must not depose the master.
            .set("lease", "1900ms")
            .set("suspicion", "3s")
            .admin(ANY_PORT);
        nodes.push(soon(builder.start()).await.unwrap());
    }
    let master = take_master(&mut nodes).await;
    let connection = master.connect().await.unwrap();
    let message = |n: u32| Message::text(n.to_string()).with_id(format!("m{n}"));
    try_join_all((0..100).map(|n| connection.send("q", message(n))))
        .await
        .unwrap();
    for queue in ["r", "s"] {
        connection.send(queue, "x").await.unwrap();
    }

    let replica = &nodes[0];
    assert_eq!(replica.connect().await.unwrap_err(), Error::NotMaster);
    let name = master.admin().status().await.unwrap().node;
    let follows = async || replica.admin().status().await.unwrap().master;
    assert_eq!(eventually(follows).await, name);
    assert_eq!(depth(replica, "q").await, 100);
    assert_eq!(replica.admin().purge("r", "").await, Ok(1));
    let address = format!("http://{}", replica.admin_address().unwrap());
    let mut grpc = AdminClient::connect(address).await.unwrap();
    let mut request = DestinationsRequest {
        limit: 2,
        ..Default::default()
    };
    for expected in [&["q", "r"][..], &["s"]] {
        let mut page = grpc
            .destinations(request.clone())
            .await
            .unwrap()
            .into_inner()
            .destinations;
        assert!(page.iter().map(|one| &one.name).eq(expected), "{page:?}");
        request.after = page.pop();
    }

    hand_over(&name, &nodes).await;
    let successor = take_master(&mut nodes).await;
    assert_eq!(
        soon(connection.send("q", "too late")).await,
        Err(Error::Closed)
    );
    nodes.push(master);
    successor.shutdown().await.unwrap();

    let master = take_master(&mut nodes).await;
    let connection = master.connect().await.unwrap();
    connection.send("q", message(99)).await.unwrap();
    assert_eq!(depth(&master, "q").await, 100);
    let mut consumer = connection.subscribe("q").await.unwrap();
    for n in 0..100 {
        assert_eq!(take(&mut consumer).await, n.to_string());
    }
}
