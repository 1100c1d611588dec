//! An embedded broker whose directory is taken away. To the broker, a rename looks like an unmount.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use replicamq::{Broker, Error};
use tempfile::TempDir;

use crate::{eventually, soon, start, take};

/// Leaves out the log, whose thread finishes its last write and prepares a spare segment in the background.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("the folder exists") {
        let path = entry.expect("it can be listed").path();
        if path.is_file() {
            found.insert(path.clone(), fs::read(path).expect("the file can be read"));
        } else if !path.ends_with("log") {
            found.extend(files(&path));
        }
    }
    found
}

#[tokio::test]
async fn a_broker_leaves_a_lost_directory_unchanged_and_waits_for_it() {
    let folder = TempDir::new().unwrap();
    let [directory, aside] = ["data", "aside"].map(|name| folder.path().join(name));
    let (broker, connection) = start(Broker::builder().directory(&directory)).await;
    connection.send("q", "before").await.unwrap();

    fs::rename(&directory, &aside).unwrap();
    let before = files(folder.path());
    eventually(async || {
        let error = broker.admin().destinations().await.err()?.to_string();
        error.contains("the storage is missing").then_some(())
    })
    .await;
    assert_eq!(soon(connection.send("q", "lost")).await, Err(Error::Closed));
    assert_eq!(broker.connect().await.unwrap_err(), Error::NotMaster);
    assert!(files(folder.path()) == before && !directory.exists());

    fs::rename(&aside, &directory).unwrap();
    soon(broker.wait_until_master()).await.unwrap();
    let connection = broker.connect().await.unwrap();
    let mut consumer = connection.subscribe("q").await.unwrap();
    assert_eq!(take(&mut consumer).await, "before");
}

#[tokio::test]
async fn a_broker_that_stops_after_a_late_mount_changes_neither_store() {
    let folder = TempDir::new().unwrap();
    let [directory, other, aside] = ["data", "other", "aside"].map(|name| folder.path().join(name));
    let (broker, connection) = start(Broker::builder().directory(&other)).await;
    connection.send("q", "mounted").await.unwrap();
    broker.shutdown().await.unwrap();
    let (broker, connection) = start(Broker::builder().directory(&directory)).await;
    connection.send("q", "covered").await.unwrap();

    fs::rename(&directory, &aside).unwrap();
    fs::rename(&other, &directory).unwrap();
    let before = files(&aside);
    drop(broker.shutdown().await);
    assert!(files(&aside) == before);

    for (path, text) in [(directory, "mounted"), (aside, "covered")] {
        let (_broker, connection) = start(Broker::builder().directory(path)).await;
        let mut consumer = connection.subscribe("q").await.unwrap();
        assert_eq!(take(&mut consumer).await, text);
    }
}
