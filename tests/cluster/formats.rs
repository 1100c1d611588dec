//! Nodes advertise their keyspace format, and the master writes only what all of them can read.

use replicamq_harness::cluster::{Cluster, member, shared_zookeeper, status};
use replicamq_harness::wait;

/// Waits until the master reports these formats for the nodes, and this writable format.
#[track_caller]
fn expect_formats(cluster: &Cluster, nodes: [u32; 3], writable: u32) {
    wait::until(&format!("formats {nodes:?}, writable {writable}"), || {
        let status = status(cluster.nodes[cluster.master()].admin)?;
        let mut pairs = cluster.nodes.iter().zip(nodes);
        let agree = pairs.all(|(node, format)| {
            // A node that has never joined is not listed.
            member(&status, &node.name).map_or(format == 0, |member| member["format"] == format)
        });
        (agree && status["writable_format"] == writable).then_some(())
    });
}

#[test]
fn an_absent_node_does_not_lower_the_writable_format() {
    let mut cluster = Cluster::prepare(&shared_zookeeper(), "");
    cluster.nodes[0].start(&[]);
    cluster.nodes[1].start(&[]);
    expect_formats(&cluster, [9, 9, 0], 8);
    cluster.start_all();
    expect_formats(&cluster, [9, 9, 9], 9);
    let master = cluster.master();
    cluster.nodes[master].terminate();
    let mut formats = [9; 3];
    formats[master] = 0;
    expect_formats(&cluster, formats, 9);
}
