//! Derives the conditions of a network of brokers that need an operator's attention.
//!
//! Names and reasons come from other brokers, so they are shortened, and no remedy has them inside a command.

use std::collections::BTreeSet;

use replicamq_proto::admin::v1::{NetworkAddress, NetworkPeer, NetworkStatus, Problem};

use super::problems::WARNING;

/// Further problems with the same code are only counted.
const PER_CODE_MAX: usize = 5;

const NAME_CHARS_MAX: usize = 100;
const REASON_CHARS_MAX: usize = 400;

pub(in crate::admin) fn network_problems(network: &NetworkStatus) -> Vec<Problem> {
    let in_state = |state: &'static str| {
        let addresses = network.addresses.iter();
        addresses.filter(move |one| one.state == state)
    };
    let peers = || network.peers.iter();
    let duplicates = peers().filter(|one| one.has_duplicate_name);
    let duplicates: BTreeSet<_> = duplicates.map(|one| name(&one.name)).collect();
    let duplicates = duplicates.iter();
    [
        warnings(
            "bridge_failing",
            in_state("failed").map(failing),
            "Check that the other broker runs, and check the connector's uri, user and password. The connector keeps trying.",
        ),
        warnings(
            "bridge_not_allowed",
            in_state("not_allowed").map(not_allowed),
            "If the broker is yours, add its address to the connector's allowed_addresses.",
        ),
        warnings(
            "duplicate_broker_name",
            duplicates.map(|name| format!("Two brokers in this network are named {name}.")),
            "Give each a different broker_name. The bridges work meanwhile.",
        ),
        warnings(
            "bridge_blocked",
            peers().filter_map(blocked),
            "Remove the cause that the reason names. The messages are sent again until it accepts them or you take them back with `replicamq network release`.",
        ),
        warnings(
            "peer_unconfirmed",
            peers().filter_map(unconfirmed),
            "They are forwarded when it reconnects. If it will never return, or has returned with another id, run `replicamq network release`.",
        ),
        warnings(
            "bridge_lost",
            peers().filter_map(lost),
            "Check that broker and the connection to it. If it will never return, run `replicamq network release`.",
        ),
    ]
    .concat()
}

fn warnings(code: &str, summaries: impl Iterator<Item = String>, remedy: &str) -> Vec<Problem> {
    let mut summaries: Vec<_> = summaries.collect();
    if summaries.len() > PER_CODE_MAX + 1 {
        let more = summaries.split_off(PER_CODE_MAX).len();
        summaries.push(format!(
            "There are {more} more problems of this kind: see `replicamq network list`."
        ));
    }
    let problem = |summary| Problem {
        code: code.to_owned(),
        severity: WARNING.to_owned(),
        summary,
        remedy: remedy.to_owned(),
    };
    summaries.into_iter().map(problem).collect()
}

fn failing(dialed: &NetworkAddress) -> String {
    let target = if dialed.address.is_empty() {
        &dialed.uri
    } else {
        &dialed.address
    };
    format!(
        "Network connector {} has no bridge to {}: {}.",
        dialed.connector,
        name(target),
        reason(&dialed.error)
    )
}

fn not_allowed(dialed: &NetworkAddress) -> String {
    format!(
        "Network connector {} discovered {}, but does not dial it: {}.",
        dialed.connector,
        name(&dialed.address),
        reason(&dialed.error)
    )
}

fn blocked(peer: &NetworkPeer) -> Option<String> {
    let (first, others) = peer.blocked.split_first()?;
    let others = match others.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "Broker {} does not get the messages for {}{others}: {}.",
        name(&peer.name),
        name(&first.destination),
        reason(&first.reason)
    ))
}

fn unconfirmed(peer: &NetworkPeer) -> Option<String> {
    let messages = match peer.stalled + peer.collected {
        _ if matches!(&*peer.direction, "outbound" | "both") => return None,
        0 => return None,
        1 => "1 message".to_owned(),
        count => format!("{count} messages"),
    };
    Some(format!(
        "Broker {} is disconnected and has not confirmed {messages}. Its id is {}.",
        name(&peer.name),
        name(&peer.id)
    ))
}

fn lost(peer: &NetworkPeer) -> Option<String> {
    let messages = match peer.stranded {
        0 => return None,
        1 => "1 message waits".to_owned(),
        count => format!("{count} messages wait"),
    };
    Some(format!(
        "The bridge to broker {} is down, and {messages} in the queues that its consumers read.",
        name(&peer.name)
    ))
}

fn name(text: &str) -> String {
    shortened(text, NAME_CHARS_MAX)
}

fn reason(text: &str) -> String {
    shortened(text.trim_end_matches('.'), REASON_CHARS_MAX)
}

fn shortened(text: &str, chars_max: usize) -> String {
    let mut chars = text.chars();
    let mut short: String = chars.by_ref().take(chars_max).collect();
    short.extend(chars.next().map(|_| '…'));
    short
}

#[cfg(test)]
mod tests {
    use replicamq_proto::admin::v1::BlockedDestination;

    use super::*;

    fn address(state: &str) -> NetworkAddress {
        NetworkAddress {
            state: state.to_owned(),
            error: "x".repeat(10_000),
            ..Default::default()
        }
    }

    #[test]
    fn each_fault_has_its_problem_and_ordinary_states_have_none() {
        let busy = NetworkPeer {
            direction: "outbound".to_owned(),
            stalled: 7,
            ..Default::default()
        };
        let mut network = NetworkStatus {
            peers: vec![busy, NetworkPeer::default()],
            addresses: ["searching", "connecting", "connected", "own_broker"]
                .map(address)
                .into(),
            ..Default::default()
        };
        assert_eq!(network_problems(&network), []);
        network.addresses = ["failed", "not_allowed"].map(address).into();
        network.peers[0].blocked = vec![BlockedDestination::default(); 3];
        (network.peers[1].stalled, network.peers[1].stranded) = (1, 2);
        for peer in &mut network.peers {
            peer.has_duplicate_name = true;
        }
        let problems = network_problems(&network);
        let codes: Vec<_> = problems.iter().map(|one| &one.code).collect();
        let expected = [
            "bridge_failing",
            "bridge_not_allowed",
            "duplicate_broker_name",
            "bridge_blocked",
            "peer_unconfirmed",
            "bridge_lost",
        ];
        assert_eq!(codes, expected);
    }

    #[test]
    fn the_number_and_the_length_of_problems_are_bounded() {
        let problems = network_problems(&NetworkStatus {
            addresses: vec![address("failed"); 100],
            ..Default::default()
        });
        assert_eq!(problems.len(), PER_CODE_MAX + 1);
        assert!(problems[0].summary.len() < 1_000);
        assert!(problems[PER_CODE_MAX].summary.contains("95 more"));
    }
}
