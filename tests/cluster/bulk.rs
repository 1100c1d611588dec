//! Bulk work slows clients down, but must not delay the master's heartbeats.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use replicamq_harness::cluster::Cluster;
use replicamq_harness::stomp::Client;

const QUEUE: &str = "/queue/bulk";
const TRANSACTION: (&str, &str) = ("transaction", "bulk");
const MESSAGES: usize = 40_000;

/// One sender alone may be too slow to keep the node loop busy.
const SENDERS: usize = 4;

/// The receipt comes after the broker has handled every message.
const COMMIT_TIMEOUT: Duration = Duration::from_mins(3);

fn send_in_one_transaction(master: SocketAddr) {
    let client = Client::connect_within(master, COMMIT_TIMEOUT);
    let mut client = client.expect("the master accepts clients");
    client.write("BEGIN", &[TRANSACTION], "");
    let headers = [("destination", QUEUE), ("persistent", "true"), TRANSACTION];
    for number in 0..MESSAGES {
        client.write("SEND", &headers, &number.to_string());
    }
    client
        .ask("COMMIT", &[TRANSACTION], "")
        .expect("it commits");
}

fn assert_lease_is_kept(io_threads: usize) {
    let cluster = Cluster::start_with(&format!("io_threads = {io_threads}"));
    let (master, epoch) = (&cluster.nodes[cluster.master()], cluster.epoch());
    let logged = master.log().len();
    let address = master.stomp;
    thread::scope(|scope| {
        for _ in 0..SENDERS {
            scope.spawn(|| send_in_one_transaction(address));
        }
    });
    let log = master.log();
    assert!(!log[logged..].contains("quorum lost"), "{log}");
    assert_eq!(cluster.epoch(), epoch);
}

#[test]
fn large_transactions_on_the_nodes_thread_keep_the_lease() {
    assert_lease_is_kept(0);
}

#[test]
fn large_transactions_on_io_threads_keep_the_lease() {
    assert_lease_is_kept(SENDERS);
}
