//! Members of a release that is too old for a rolling upgrade, played by znodes that the tests write.

use std::time::Duration;

use replicamq_cluster::{MembershipConfig, MembershipEvent, OlderNodes, RefusedMembership};
use replicamq_quorum::NodeId;
use serde_json::json;
use zookeeper_client as zk;

use crate::node::{Node, client, config, empty_zookeeper, names};

const ROOT: &str = "/replicamq/test";

/// Registers the process `old-NODE`. Returns the path of its znode and the content.
async fn register(client: &zk::Client, node: &str, format: Option<u32>) -> (String, Vec<u8>) {
    let mut member = json!({
        "node": node,
        "role": "replica",
        "durable": {"epoch": 0, "sequence": 0},
        "weight": 1,
        "replication": format!("{node}:61619"),
        "incarnation": format!("old-{node}"),
        "store": format!("store-of-{node}"),
    });
    if let Some(format) = format {
        member["keyspace_format"] = json!(format);
    }
    let (parent, data) = (format!("{ROOT}/members"), member.to_string().into_bytes());
    let open = |mode: zk::CreateMode| mode.with_acls(zk::Acls::anyone_all());
    let persistent = open(zk::CreateMode::Persistent);
    client
        .mkdir(&parent, &persistent)
        .await
        .expect("the path is open");
    let prefix = format!("{parent}/member-");
    let ephemeral = open(zk::CreateMode::EphemeralSequential);
    let (_, number) = client
        .create(&prefix, &data, &ephemeral)
        .await
        .expect("the path is open");
    (format!("{prefix}{number}"), data)
}

#[tokio::test]
async fn a_starting_node_is_refused_beside_running_older_members_and_writes_nothing() {
    let zookeeper = empty_zookeeper().await;
    let others = client(&zookeeper.address).await;
    register(&others, "d", Some(8)).await;
    register(&others, "c", None).await;
    let (path, data) = register(&others, "b", Some(7)).await;
    let mut node = Node::start(config(&zookeeper.address, "a"));
    let advertise = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(500));
        loop {
            ticks.tick().await;
            others.set_data(&path, &data, None).await.unwrap();
        }
    };
    let outcome = node.until(|event| match event {
        MembershipEvent::Waiting(_) => None,
        event => Some(event.clone()),
    });
    let outcome = tokio::select! {
        outcome = outcome => outcome,
        () = advertise => unreachable!("it never ends"),
    };
    let refused = RefusedMembership::OlderNodes(OlderNodes(vec!["b".into(), "c".into()]));
    let remedy = "runs on b, c: upgrade the cluster to 0.5.0 first, or stop all nodes";
    assert!(refused.to_string().contains(remedy), "{refused}");
    assert_eq!(outcome, MembershipEvent::Refused(refused));
    assert_eq!(others.list_children(ROOT).await.unwrap(), ["members"]);
}

#[tokio::test]
async fn a_starting_node_waits_until_the_session_of_a_stopped_member_has_ended() {
    let zookeeper = empty_zookeeper().await;
    let own = client(&zookeeper.address).await;
    register(&own, "a", Some(7)).await;
    let other = client(&zookeeper.address).await;
    register(&other, "b", Some(7)).await;
    let mut node = Node::start(MembershipConfig {
        predecessors: vec!["old-a".to_owned()],
        ..config(&zookeeper.address, "a")
    });
    let event = node.next().await;
    assert!(
        matches!(&event, MembershipEvent::Waiting(why) if why.contains("runs on b:")),
        "{event:?}"
    );
    drop(other);
    node.joined().await;
}

#[tokio::test]
async fn an_older_member_that_comes_later_is_listed_but_takes_no_part() {
    let zookeeper = empty_zookeeper().await;
    let mut first = Node::start(config(&zookeeper.address, "b"));
    first.joined().await;
    first.membership.stop().await;
    let mut node = Node::start(config(&zookeeper.address, "a"));
    node.joined().await;
    let other = client(&zookeeper.address).await;
    register(&other, "b", Some(7)).await;
    let older = NodeId::new("b");
    let seen = node.until(|event| match event {
        MembershipEvent::Keeper {
            keeper,
            members,
            voters,
            ..
        } => Some((keeper.clone(), voters.clone(), members.get(&older)?.clone())),
        _ => None,
    });
    let (keeper, addresses, listed) = seen.await;
    assert_eq!(listed.keyspace_format, Some(7));
    assert_eq!(names(&keeper), ["a"]);
    assert!(keeper.voters.contains(&older) && !addresses.contains_key(&older));

    // The node registers again after it has lost its znode, and after it has reopened its store.
    let members = format!("{ROOT}/members");
    let own = other
        .list_children(&members)
        .await
        .unwrap()
        .into_iter()
        .min();
    let own = format!("{members}/{}", own.unwrap());
    other.delete(&own, None).await.unwrap();
    let rank = keeper.members[0].rank;
    node.keeper(|keeper| keeper.members[0].rank > rank).await;
    node.membership.stop().await;
    let mut reopened = Node::start(MembershipConfig {
        is_rejoining: true,
        ..config(&zookeeper.address, "a")
    });
    let event = reopened.next().await;
    assert!(matches!(event, MembershipEvent::Joined { .. }), "{event:?}");
}
