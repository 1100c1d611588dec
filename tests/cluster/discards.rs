//! Discarded messages appear in the status of every node, and in the master's log.

use replicamq_harness::cluster::{Cluster, TOKEN, status};
use replicamq_harness::{load, process};

#[test]
fn a_replica_reports_what_the_master_discarded() {
    let cluster = Cluster::start();
    let mut client = load::connect(&cluster.addresses());
    for _ in 0..3 {
        client.send("/topic/unheard", "x").unwrap();
    }
    let replica = cluster.nodes[cluster.replicas()[0]].admin;
    let discarded = &status(replica).unwrap()["discarded"];
    assert_eq!(discarded["no_subscriber"], 3, "{discarded}");
    assert_eq!(discarded["expired"], 0, "{discarded}");

    let mut command = process::command();
    command.args([
        "status",
        "--security-token",
        TOKEN,
        "--node",
        &replica.to_string(),
    ]);
    let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert!(
        text.contains("discarded messages: no_subscriber 3"),
        "{text}"
    );
    let logged = cluster.nodes[cluster.master()].says("the topic has no subscription");
    assert!(logged.contains("/topic/unheard"), "{logged}");
}
