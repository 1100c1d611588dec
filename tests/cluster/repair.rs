//! One node is gone for good and another has a damaged store: the cluster serves, and repairs that store by itself.

use std::fs;
use std::path::Path;

use replicamq_harness::cluster::Cluster;
use replicamq_harness::damage::{DROPPED, HURTS, largest, rot, rot_middle};
use replicamq_harness::load::{self, Load};
use replicamq_harness::stomp::{Client, Frame};
use replicamq_harness::wait;

const QUEUE: &str = "/queue/backlog";
const LOG_ONLY: &str = "the log is intact";
const REPLACED: &str = "snapshot installed in place of the damaged store";

/// Bodies that RocksDB cannot compress.
fn send(cluster: &Cluster, count: usize, sent: &mut Vec<String>) {
    let mut client = load::connect(&cluster.addresses());
    for _ in 0..count {
        let mut state = sent.len() as u64 + 1;
        let digits = std::iter::repeat_with(|| {
            state = state.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29);
            char::from(b'!' + state.to_le_bytes()[3] % 90)
        });
        let body: String = digits.take(8_000).collect();
        client.send(QUEUE, &body).expect("the cluster serves");
        sent.push(body);
    }
}

fn assert_all_served(cluster: &Cluster, sent: &[String]) {
    let found = load::take_all(&cluster.addresses(), QUEUE);
    let found: Vec<String> = found.iter().map(Frame::text).collect();
    assert_eq!(found.len(), sent.len());
    assert!(found == sent, "the messages differ");
}

fn break_manifest(directory: &Path) {
    let store = largest(directory, ".sst").with_file_name("");
    let name = fs::read_to_string(store.join("CURRENT")).expect("RocksDB names its manifest");
    rot(&store.join(name.trim()), 10);
}

#[test]
fn a_damaged_node_with_the_latest_log_passes_it_on_and_gets_a_new_store() {
    let mut cluster = Cluster::start();
    let mut sent = Vec::new();
    send(&cluster, 50, &mut sent);
    cluster.complete();
    let (gone, [damaged, intact]) = (cluster.master(), cluster.replicas());
    cluster.nodes[intact].kill();
    send(&cluster, 20, &mut sent);
    cluster.nodes[gone].kill();
    cluster.nodes[damaged].terminate();
    break_manifest(&cluster.nodes[damaged].directory);

    cluster.nodes[damaged].start(&[]);
    cluster.nodes[intact].start(&[]);
    cluster.nodes[damaged].says("has all its entries");
    cluster.nodes[damaged].says(REPLACED);
    send(&cluster, 10, &mut sent);

    // The new store serves everything, with the vote of a node that has no store either.
    cluster.nodes[intact].terminate();
    break_manifest(&cluster.nodes[intact].directory);
    cluster.nodes[intact].start(&[]);
    cluster.nodes[intact].says(REPLACED);
    assert_eq!(cluster.master(), damaged);
    assert_all_served(&cluster, &sent);
}

#[test]
fn sends_are_confirmed_during_the_download_and_after_the_master_dies_in_it() {
    let mut cluster = Cluster::start();
    let mut sent = Vec::new();
    send(&cluster, 500, &mut sent);
    cluster.complete();
    let (intact, [damaged, gone]) = (cluster.master(), cluster.replicas());
    cluster.nodes[gone].kill();
    cluster.nodes[damaged].terminate();
    break_manifest(&cluster.nodes[damaged].directory);
    cluster.nodes[intact].kill();

    // At this rate the download takes a minute.
    cluster.nodes[intact].start(&["--snapshot-rate", "64KiB"]);
    cluster.nodes[damaged].start(&[]);
    cluster.nodes[damaged].says("receiving a snapshot");
    let load = Load::start(&cluster.addresses(), "/queue/meanwhile");
    load.goes_on(50);
    assert!(!cluster.nodes[damaged].log().contains(REPLACED));
    cluster.nodes[intact].kill();
    cluster.nodes[intact].start(&[]);
    cluster.nodes[damaged].says(REPLACED);
    load.goes_on(50);
    load.nothing_is_lost();
    assert_all_served(&cluster, &sent);
}

#[test]
fn a_master_that_reads_a_bad_block_leaves_its_role_to_the_only_other_node() {
    let mut cluster = Cluster::start();
    let mut sent = Vec::new();
    send(&cluster, 100, &mut sent);
    cluster.complete();
    let (gone, [damaged, intact]) = (cluster.master(), cluster.replicas());
    cluster.nodes[damaged].terminate();
    rot(&largest(&cluster.nodes[damaged].directory, ".sst"), 100_000);
    cluster.nodes[damaged].start(&["--scrub-rate", "0", "--weight", "9"]);
    cluster.complete();
    cluster.nodes[gone].kill();
    cluster.nodes[damaged].says("this node is master");

    // Its consumer is disconnected at the bad block, and acknowledges nothing.
    // The master opens its port after that log line. It may also read ahead, and close the port again.
    let mut client = None;
    wait::until("the master has a client or has found the damage", || {
        client = Client::connect(cluster.addresses()[damaged]).ok();
        (client.is_some() || cluster.nodes[damaged].log().contains(LOG_ONLY)).then_some(())
    });
    drop(client.as_mut().map(|it| it.subscribe(QUEUE)));
    cluster.nodes[damaged].says(LOG_ONLY);
    drop(client);
    cluster.nodes[damaged].says(REPLACED);
    cluster.nodes[intact].says("this node is master");
    assert_all_served(&cluster, &sent);
}

#[test]
fn a_bad_applied_entry_costs_neither_the_vote_nor_a_snapshot() {
    let mut cluster = Cluster::start_with("log_segment_bytes = \"1MiB\"\nscrub_rate = \"0\"");
    let mut sent = Vec::new();
    send(&cluster, 20, &mut sent);
    cluster.complete();
    let (master, [replica, gone]) = (cluster.master(), cluster.replicas());
    cluster.nodes[gone].kill();
    cluster.nodes[replica].terminate();
    rot_middle(&cluster.nodes[replica].directory, 1, 2);
    cluster.nodes[replica].start(&[]);
    cluster.nodes[replica].says(DROPPED);
    send(&cluster, 160, &mut sent);
    assert!(!cluster.nodes[replica].log().contains("snapshot"));

    // The master meets its own bad entry when it reads the log for the only other node.
    cluster.nodes[replica].kill();
    cluster.nodes[master].terminate();
    let (what, rot_old_segment) = HURTS[1];
    assert!(what.contains("old log segment"));
    rot_old_segment(&cluster.nodes[master].directory);
    cluster.nodes[master].start(&[]);
    cluster.nodes[gone].start(&[]);
    cluster.nodes[master].says(DROPPED);
    cluster.nodes[gone].says("snapshot installed");
    send(&cluster, 10, &mut sent);
    assert_all_served(&cluster, &sent);
}
