//! An empty node starts first after ZooKeeper has lost the cluster.

use std::fs;

use replicamq_harness::cluster::Cluster;
use replicamq_harness::load;

#[test]
fn a_cluster_founded_by_an_empty_node_yields_to_the_nodes_with_data() {
    let mut cluster = Cluster::start();
    for node in &cluster.nodes {
        assert!(!node.log().contains("is not a member"), "{}", node.log());
    }
    let mut producer = load::connect(&cluster.addresses());
    producer.send("/queue/kept", "the only message").unwrap();
    cluster.complete();
    for node in &mut cluster.nodes {
        node.kill();
    }
    fs::remove_dir_all(&cluster.nodes[0].directory).unwrap();

    let path = format!("{}-empty", cluster.zk_path);
    cluster.nodes[0].start(&["--zk-path", &path]);
    cluster.nodes[0].says("listening for replication");
    for node in &mut cluster.nodes[1..] {
        node.start(&["--zk-path", &path]);
    }
    cluster.nodes[0].says("joining their cluster");
    cluster.complete();
    let mut consumer = load::connect(&cluster.addresses());
    consumer.subscribe("/queue/kept").unwrap();
    assert_eq!(consumer.read().unwrap().text(), "the only message");
}
