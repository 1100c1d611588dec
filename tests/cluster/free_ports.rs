//! Nodes whose replication port is 0 find each other through ZooKeeper.

use replicamq_harness::cluster::{Cluster, shared_zookeeper};
use replicamq_harness::process;
use replicamq_harness::stomp::Client;
use serde_json::Value;

const FREE_PORT: [&str; 2] = ["--bind", "tcp://127.0.0.1:0"];

#[test]
fn nodes_on_free_ports_form_a_cluster_and_rejoin_on_other_ports() {
    let mut cluster = Cluster::prepare(&shared_zookeeper(), "");
    for node in &mut cluster.nodes {
        node.start(&FREE_PORT);
    }
    cluster.complete();
    // Every restart changes a port, so that at last no node is where it first registered.
    for index in 0..cluster.nodes.len() {
        cluster.nodes[index].kill();
        cluster.nodes[index].start(&FREE_PORT);
        cluster.complete();
    }
    let old = cluster.master();
    cluster.nodes[old].kill();
    let master = cluster.master_but(Some(old));
    let mut client = Client::connect(cluster.nodes[master].stomp).unwrap();
    client.send("/queue/free-ports", "stored").unwrap();

    // As in a container, the command has only the variables of `serve`.
    let output = process::command()
        .args(["cluster", "nodes", "--json"])
        .env("REPLICAMQ_ZK_ADDRESS", &cluster.keeper().address)
        .env("REPLICAMQ_ZK_PATH", &cluster.zk_path)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let view: Value = serde_json::from_slice(&output.stdout).unwrap();
    let address = view["nodes"][master]["replication_address"]
        .as_str()
        .unwrap();
    cluster.nodes[master].says(&format!("address={address}"));
}
