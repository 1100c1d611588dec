//! Starting, stopping and failing, and what a broker leaves alone in its host process.

use std::io;
use std::net::{Shutdown, TcpStream};

use futures::StreamExt;
use replicamq::{Broker, Error};
use replicamq_harness::cluster::not_tested;
use replicamq_harness::failing_disk::FailingDisk;
use replicamq_harness::stomp::Client;
use tempfile::TempDir;

use crate::{ANY_PORT, depth, memory, next, soon, start, take};

#[tokio::test]
async fn brokers_in_one_process_are_independent() {
    let (one, to_one) = start(memory().stomp(ANY_PORT)).await;
    let (two, to_two) = start(memory().stomp(ANY_PORT).admin(ANY_PORT)).await;
    assert_eq!((one.openwire_address(), one.admin_address()), (None, None));
    let address = one.stomp_address().unwrap();
    assert_eq!(one.client_urls(), [format!("stomp://{address}")]);
    Client::connect(address)
        .unwrap()
        .send("/queue/q", "over TCP")
        .unwrap();
    assert_eq!((depth(&one, "q").await, depth(&two, "q").await), (1, 0));

    let mut consumer = to_one.subscribe("q").await.unwrap();
    let delivery = next(&mut consumer).await;
    let admin = one.admin();
    assert_eq!(one.shutdown().await, Ok(()));
    assert!(TcpStream::connect(address).is_err());
    assert_eq!(delivery.ack().await, Err(Error::Closed));
    assert_eq!(consumer.next().await.unwrap().unwrap_err(), Error::Closed);
    assert!(consumer.next().await.is_none() && to_one.is_closed());
    assert_eq!(admin.status().await, Err(Error::Stopped));
    assert_eq!(to_two.send("q", "unaffected").await, Ok(()));
}

#[tokio::test]
async fn a_closed_socket_frees_its_client_id_for_the_next_connection_on_any_thread() {
    for threads in [0, 3] {
        let (broker, _) = start(memory().stomp(ANY_PORT).set("io_threads", threads)).await;
        for _ in 0..2_000 {
            let mut client = Client::open(broker.stomp_address().unwrap()).unwrap();
            let headers = [("accept-version", "1.2"), ("client-id", "device")];
            client.write("CONNECT", &headers, "");
            client.flush().unwrap();
            let answer = client.read().unwrap();
            assert_eq!(answer.command, "CONNECTED", "{}", answer.text());
            // Dropping the socket does not close it while a child of another test holds a copy, between fork and exec.
            client.socket().shutdown(Shutdown::Both).unwrap();
        }
    }
}

#[tokio::test]
async fn a_standby_site_starts_without_serving_and_a_primary_site_serves_at_once() {
    for (role, refusal) in [("standby", Some(Error::NotMaster)), ("primary", None)] {
        let directory = TempDir::new().unwrap();
        let builder = Broker::builder()
            .directory(directory.path())
            .set("site_name", "west")
            .set("site_role", role)
            .set("site_bind", "tcp://127.0.0.1:0")
            .set("site_tls", "off")
            .set("site_token", "0123456789abcdef0123456789abcdef");
        let broker = soon(builder.start()).await.unwrap();
        assert_eq!(broker.connect().await.err(), refusal);
    }
}

#[tokio::test]
async fn a_directory_keeps_messages_and_belongs_to_one_broker_at_a_time() {
    let directory = TempDir::new().unwrap();
    let builder = Broker::builder().directory(directory.path());
    let (broker, connection) = start(builder.clone()).await;
    for text in ["consumed", "kept"] {
        connection.send("q", text).await.unwrap();
    }
    let mut consumer = connection.subscribe("q").await.unwrap();
    assert_eq!(take(&mut consumer).await, "consumed");
    assert!(matches!(
        builder.clone().start().await,
        Err(Error::Failed(_))
    ));
    drop(broker);
    let (_broker, connection) = start(builder).await;
    assert_eq!(
        take(&mut connection.subscribe("q").await.unwrap()).await,
        "kept"
    );
}

#[tokio::test]
async fn a_start_that_fails_says_why() {
    let first = memory().openwire(ANY_PORT).start().await.unwrap();
    let taken = memory().openwire(&first.client_urls()[0]).start().await;
    assert!(
        matches!(&taken, Err(Error::Failed(why)) if why.contains("cannot listen")),
        "{taken:?}"
    );
    for builder in [
        Broker::builder(),
        memory().stomp("udp://x"),
        memory().config_file("/absent"),
    ] {
        assert!(matches!(builder.start().await, Err(Error::Config(_))));
    }
}

#[test]
fn the_library_works_without_a_tokio_runtime() {
    futures::executor::block_on(async {
        let (broker, connection) = start(memory()).await;
        connection.send("q", "x").await.unwrap();
        assert_eq!(depth(&broker, "q").await, 1);
        let reply = connection
            .request("q", "y", std::time::Duration::ZERO)
            .await;
        assert_eq!(reply, Err(Error::Timeout));
        broker.shutdown().await.unwrap();
    });
}

#[tokio::test]
async fn a_disk_failure_stops_only_its_broker() {
    let folder = TempDir::new().unwrap();
    let directory = folder.path().join("data");
    let Some(disk) = FailingDisk::mount(&directory) else {
        return not_tested("a disk whose syncs fail needs FUSE, which may not be mounted here");
    };
    let (_other, to_other) = start(memory()).await;
    let (broker, connection) = start(Broker::builder().directory(&directory).stomp(ANY_PORT)).await;
    disk.fail_syncs();
    assert_eq!(
        soon(connection.send("q", "never confirmed")).await,
        Err(Error::Closed)
    );
    let failure = soon(broker.stopped()).await.unwrap_err();
    assert!(
        matches!(&failure, Error::Failed(why) if why.contains("fatal storage error")),
        "{failure}"
    );
    assert!(TcpStream::connect(broker.stomp_address().unwrap()).is_err());
    assert_eq!(broker.connect().await.unwrap_err(), failure);
    assert_eq!(to_other.send("q", "x").await, Ok(()));
}

/// A log writer that panics on the thread that logs a certain word.
struct Tripwire;

impl io::Write for Tripwire {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // After a panic, the logger's buffer still holds the line that caused it.
        let text = String::from_utf8_lossy(line);
        let newest = text.lines().last().unwrap_or_default();
        assert!(!newest.contains("TRIPWIRE"), "tripped");
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn the_host_owns_logging_and_signals_and_survives_a_panic() {
    let (broker, connection) = start(memory().stomp(ANY_PORT)).await;
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let caught = status
        .lines()
        .find_map(|line| line.strip_prefix("SigCgt:"))
        .unwrap();
    let caught = u64::from_str_radix(caught.trim(), 16).unwrap();
    let (hangup, interrupt, terminate) = (1, 1 << 1, 1 << 14);
    assert_eq!(caught & (hangup | interrupt | terminate), 0);
    tracing_subscriber::fmt()
        .with_writer(|| Tripwire)
        .try_init()
        .expect("no logger is installed");

    // The task of this connection logs the unknown command.
    let address = broker.stomp_address().unwrap();
    let mut client = Client::connect(address).unwrap();
    client.write("TRIPWIRE", &[], "");
    client.flush().unwrap();
    client.rest();
    Client::connect(address)
        .unwrap()
        .send("/queue/a", "x")
        .unwrap();
    assert!(!connection.is_closed());

    // The node's own task logs its directory.
    let folder = TempDir::new().unwrap();
    let started = Broker::builder()
        .directory(folder.path().join("TRIPWIRE"))
        .start()
        .await;
    assert_eq!(started.unwrap_err(), Error::Panicked("tripped".to_owned()));
}
