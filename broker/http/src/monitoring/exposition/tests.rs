//! Which metrics each kind of store has.

use super::*;

/// The metrics of node `a`, whose only peer is `b`.
fn scrape(store: &str, zookeeper: &str, roles: [&str; 2]) -> String {
    let member = |(node, role): (&str, &str)| MemberStatus {
        node: node.to_owned(),
        role: role.to_owned(),
        ..MemberStatus::default()
    };
    let is_master = roles[0] == "master";
    let status = StatusResponse {
        node: "a".to_owned(),
        master: if is_master { "a" } else { "b" }.to_owned(),
        store: store.to_owned(),
        store_location: "/mnt".to_owned(),
        zookeeper: zookeeper.to_owned(),
        members: ["a", "b"].into_iter().zip(roles).map(member).collect(),
        ..StatusResponse::default()
    };
    let mut registry = Registry::default();
    registry.register_collector(Box::new(OfStatus(status)));
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry).unwrap();
    text
}

#[derive(Debug)]
struct OfStatus(StatusResponse);

impl Collector for OfStatus {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = Writer(encoder);
        out.node(&self.0)?;
        if self.0.master == self.0.node {
            out.master(&self.0, &BrokerTotals::default())?;
        }
        Ok(())
    }
}

#[test]
fn only_a_cluster_has_metrics_of_replication() {
    let cluster = scrape("replicated", "connected", ["master", "replica"]);
    let shared = scrape("shared", "unused", ["master", "standby"]);
    for name in [
        "zookeeper_connected",
        "replica_lag_seconds",
        "log_applied_position",
    ] {
        assert!(cluster.contains(name) && !shared.contains(name), "{name}");
    }
    assert!(shared.contains("\nstandbys 1\n") && !cluster.contains("\nstandbys"));
    assert!(shared.contains("store_info{store=\"shared\",location=\"/mnt\"} 1"));
}

#[test]
fn disk_usage_comes_only_from_the_node_that_has_the_files() {
    let standby = scrape("shared", "unused", ["standby", "master"]);
    assert!(standby.contains("role{role=\"standby\"} 1") && !standby.contains("disk_"));
    assert!(scrape("shared", "unused", ["master", "absent"]).contains("disk_store_bytes"));
    let sql = scrape("sql", "unused", ["master", "absent"]);
    assert!(sql.contains("\nstandbys 0\n") && !sql.contains("disk_"));
}
