//! The order of a rollout, and the states in which it must wait.

use super::*;

/// One word for each pod. Its first letter is the state: `L`eader, `F`ollower, `O`ut of sync or `U`nreachable. Then `+` means
/// updated, `~` that the readiness probe says the opposite, `!` that `can-stop` fails, and `x` terminating.
fn group(name: &str, pods: &str) -> Group {
    let mut group = Group::default();
    for (ordinal, word) in pods.split(' ').enumerate() {
        let state = match &word[..1] {
            "L" => State::Leader,
            "F" => State::Follower,
            "O" => State::OutOfSync,
            _ => State::Unreachable,
        };
        let health = Health {
            state,
            problem: "down".to_owned(),
            obstacle: word.contains('!').then(|| "no quorum".to_owned()),
        };
        group.set.pods.push(Pod {
            name: format!("{name}-{ordinal}"),
            ordinal,
            is_updated: word.contains('+'),
            is_ready: health.is_in_sync() != word.contains('~'),
            is_terminating: word.contains('x'),
            ..Pod::default()
        });
        group.health.push(health);
    }
    name.clone_into(&mut group.set.name);
    (group.set.size, group.set.is_observed) = (group.health.len(), true);
    group
}

fn outcome(groups: &[Group]) -> String {
    match next(groups) {
        Step::Done => "done".to_owned(),
        Step::Wait(reason) => reason,
        Step::Replace(pod) => format!("replace {}", pod.name),
    }
}

#[track_caller]
fn check(zookeeper: &str, brokers: &str, expected: &str) {
    assert_eq!(
        outcome(&[group("zk", zookeeper), group("mq", brokers)]),
        expected
    );
}

#[test]
fn zookeeper_goes_first_and_each_leader_last() {
    check("F L F", "F F L", "replace zk-2");
    check("F L F+", "F F L", "replace zk-0");
    check("F+ L F+", "F F L", "replace zk-1");
    check("F+ U+ L+", "F F L", "zk-1 is not ready: down");
    check("F+ F+ L+", "F F L", "replace mq-1");
    check("F+ F+ L+", "F Fx L", "mq-1 is terminating");
    check("F+ F+ L+", "F F+~ L", "mq-1 is not ready");
    check("F+ F+ L+", "F F+ L", "replace mq-0");
    check(
        "F+ F+ L+",
        "F+ F+ L!",
        "mq-2 cannot be stopped safely: no quorum",
    );
    check("F+ F+ L+", "F+ F+ L", "replace mq-2");
    check("F+ F+ L+", "F+ L+ U+", "done");
}

#[test]
fn a_pod_that_is_down_goes_first_and_holds_back_the_others() {
    check("F L F", "U F L", "replace mq-0");
    check("F L F", "U+ F L", "mq-0 is not ready: down");
    check("L+", "F F L F U+", "mq-4 is not ready: down");
    check("L+", "F+ L+ O!", "replace mq-2");
    check("L+", "L+ O", "replace mq-1");
}

#[test]
fn neither_the_probe_nor_the_server_alone_proves_that_a_pod_is_down() {
    check("L+", "U~ F L", "mq-0 is not ready: down");
    check("L+", "F~ U+ L", "mq-1 is not ready: down");
    check("L+", "O! O+ L", "mq-1 is not ready: down");
}

#[test]
fn a_cluster_without_a_master_takes_only_an_update_that_starts() {
    check("L+", "O! O! O+", "replace mq-1");
    check("L+", "O! O! U+", "mq-2 is not ready: down");
    check("F L F", "O+ O+ O+", "replace zk-2");
}

#[test]
fn a_single_server_is_replaced_although_it_cannot_stop() {
    check("L+", "L!", "replace mq-0");
}

#[test]
fn only_the_leader_waits_for_dns_caches() {
    for (pods, expected) in [("L F F+", "replace mq-1"), ("L F+ F+", "DNS caches")] {
        let mut brokers = group("mq", pods);
        brokers.has_new_addresses = true;
        assert!(outcome(&[brokers]).starts_with(expected));
    }
}

#[test]
fn kubernetes_finishes_its_own_changes_first() {
    let changed = |change: fn(&mut StatefulSet)| {
        let mut brokers = group("mq", "L F F");
        change(&mut brokers.set);
        outcome(&[brokers])
    };
    assert_eq!(changed(|set| set.size = 5), "mq-3 does not exist");
    assert_eq!(changed(|set| set.size = 1), "mq-1 is terminating");
    assert!(changed(|set| set.is_observed = false).contains("not processed"));
}

#[test]
fn no_state_of_three_pods_loses_a_serving_pod_without_two_others() {
    let mut words = ["L", "F", "O", "U"].map(str::to_owned).to_vec();
    for mark in ["+", "~", "x"] {
        words.extend(words.clone().into_iter().map(|word| word + mark));
    }
    let (count, mut replaced) = (words.len(), 0);
    for number in 0..count.pow(3) {
        let pods = [0, 1, 2].map(|digit| words[number / count.pow(digit) % count].as_str());
        let pods = pods.join(" ");
        let groups = [group("mq", &pods)];
        let Step::Replace(pod) = next(&groups) else {
            continue;
        };
        assert!(!pod.is_updated && !pods.contains('x'), "{pods}");
        if pod.is_ready || groups[0].health[pod.ordinal].is_in_sync() {
            assert!(!pods.contains(['O', 'U']), "{pods}");
            replaced += 1;
        }
    }
    assert!(replaced > 0);
}
