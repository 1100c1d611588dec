//! Creating a cluster's path under access lists, and which cluster keeps a contested path.

use replicamq_cluster::{MembershipConfig, Past, RefusedMembership, Standing};
use replicamq_quorum::{Epoch, Position};
use zookeeper_client as zk;

use crate::node::{Node, client, config, empty_zookeeper};

#[tokio::test]
async fn clusters_share_a_parent_and_need_no_access_to_it() {
    let zookeeper = empty_zookeeper().await;
    let start = |path: &str, password: &str| {
        Node::start(MembershipConfig {
            path: path.to_owned(),
            password: Some(password.to_owned()),
            ..config(&zookeeper.address, "a")
        })
    };
    start("/mq/a", "one").joined().await;
    start("/mq/b", "two").joined().await;
    let denied = start("/mq/a", "two").refused().await;
    assert!(
        matches!(denied, RefusedMembership::Denied { .. }),
        "{denied}"
    );

    let client = client(&zookeeper.address).await;
    let open = zk::CreateMode::Persistent.with_acls(zk::Acls::anyone_all());
    client.mkdir("/closed/ours", &open).await.unwrap();
    let closed = zk::Acls::anyone_read();
    client.set_acl("/closed", &closed, None).await.unwrap();
    start("/closed/ours", "one").joined().await;
    let refused = start("/closed/other", "one").refused().await;
    assert!(
        matches!(refused, RefusedMembership::CannotCreate { .. }),
        "{refused}"
    );
}

#[tokio::test]
async fn only_a_cluster_that_never_had_a_master_yields_to_a_node_with_data() {
    let zookeeper = empty_zookeeper().await;
    let with_data = |path: &str, node: &str, cluster: &str| {
        Node::start(MembershipConfig {
            path: path.to_owned(),
            cluster: Some(cluster.to_owned()),
            past: Past {
                held: Position::new(1, 10),
                promised: Epoch(1),
                joins: 1,
            },
            ..config(&zookeeper.address, node)
        })
    };
    let empty = |path: &str| {
        Node::start(MembershipConfig {
            path: path.to_owned(),
            ..config(&zookeeper.address, "a")
        })
    };
    let mut founder = empty("/unused");
    founder.joined().await;
    let joined = with_data("/unused", "b", "old").joined().await;
    assert_eq!(joined, ("old".to_owned(), Standing::Known));
    let refused = founder.refused().await;
    assert!(
        matches!(refused, RefusedMembership::Superseded { .. }),
        "{refused}"
    );
    let joined = empty("/unused").joined().await;
    assert_eq!(joined, ("old".to_owned(), Standing::Unfilled));
    let refused = with_data("/unused", "c", "third").refused().await;
    assert!(
        matches!(refused, RefusedMembership::OtherCluster { .. }),
        "{refused}"
    );

    let mut founder = empty("/used");
    let version = founder.keeper(|_| true).await.epoch.version;
    founder.membership.claim(Epoch(1), version);
    founder.claimed().await;
    let refused = with_data("/used", "b", "old").refused().await.to_string();
    assert!(refused.contains("Keep this directory"), "{refused}");
}
