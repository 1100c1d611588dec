//! Bulk work slows clients down, but must not delay the master's heartbeats.

use std::time::Duration;

use replicamq_harness::cluster::Cluster;
use replicamq_harness::stomp::Client;

const QUEUE: &str = "/queue/bulk";
const TRANSACTION: (&str, &str) = ("transaction", "bulk");
const MESSAGES: usize = 100_000;

/// The receipt comes after the broker has handled every message.
const COMMIT_TIMEOUT: Duration = Duration::from_mins(3);

fn send_in_one_transaction(client: &mut Client) {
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
    let client = Client::connect_within(master.stomp, COMMIT_TIMEOUT);
    let mut client = client.expect("the master accepts clients");
    send_in_one_transaction(&mut client);
    let log = master.log();
    assert!(!log[logged..].contains("quorum lost"), "{log}");
    assert_eq!(cluster.epoch(), epoch);
}

#[test]
fn a_large_transaction_on_the_nodes_thread_keeps_the_lease() {
    assert_lease_is_kept(0);
}

#[test]
fn a_large_transaction_on_an_io_thread_keeps_the_lease() {
    assert_lease_is_kept(1);
}
