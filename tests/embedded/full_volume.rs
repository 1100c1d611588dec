//! An embedded broker whose user has exceeded a disk quota.

use replicamq::{Broker, Error};
use replicamq_harness::cluster::not_tested;
use replicamq_harness::failing_disk::FailingDisk;
use tempfile::TempDir;

use crate::{eventually, soon, start, take};

#[tokio::test]
async fn a_broker_waits_for_its_quota_and_then_confirms_only_durable_messages() {
    let folder = TempDir::new().unwrap();
    let directory = folder.path().join("data");
    let Some(disk) = FailingDisk::mount(&directory) else {
        return not_tested("a disk with a quota needs FUSE, which may not be mounted here");
    };
    let builder = || Broker::builder().directory(&directory);
    disk.exceed_quota();
    let refused = soon(builder().start()).await.unwrap_err();
    assert!(
        matches!(&refused, Error::Failed(why) if why.contains("the volume is full")),
        "{refused}"
    );
    disk.heal();

    let (broker, connection) = start(builder()).await;
    connection.send("q", "before").await.unwrap();
    disk.exceed_quota();
    let unconfirmed = connection.send("other", "x".repeat(20_000));
    assert_eq!(soon(unconfirmed).await, Err(Error::Closed));
    eventually(async || {
        let error = broker.admin().destinations().await.err()?;
        error.to_string().contains("uota exceeded").then_some(())
    })
    .await;
    assert_eq!(broker.connect().await.unwrap_err(), Error::NotMaster);
    disk.heal();
    soon(broker.wait_until_master()).await.unwrap();
    let connection = broker.connect().await.unwrap();
    connection.send("q", "after").await.unwrap();

    // The pages of the failed sync are lost now, unless recovery has written them again.
    disk.fail_after(0);
    drop(broker);
    disk.lose_power();
    let (_broker, connection) = start(builder()).await;
    let mut consumer = connection.subscribe("q").await.unwrap();
    assert_eq!(take(&mut consumer).await, "before");
    assert_eq!(take(&mut consumer).await, "after");
}
