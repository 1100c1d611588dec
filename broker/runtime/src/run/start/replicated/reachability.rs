//! Decides from polls and calls which members this node cannot reach, and which names other processes use.
//!
//! It must never report a member that has merely stopped or restarted. Failed polls therefore count only while the
//! member is known to run, because it calls this node or is in contact with a third one.

use std::collections::BTreeMap;

use replicamq_quorum::NodeId;
use tonic::{Code, Status};

use crate::admin::monitor::peers::PeerFaults;

/// A running member is reported after its polls have failed for this long.
const FAILING_MS: u64 = 5_000;

/// A member that no node has heard for this long counts as stopped. It is less than [`FAILING_MS`].
const SILENT_MS: u64 = 4_000;

/// How long a call under a member's name is listed. The caller may exit after a single one.
const NAMESAKE_LISTED_MS: u64 = 10 * 60_000;

/// Why a poll failed.
#[derive(Debug)]
pub(super) enum Fault {
    Unreachable(String),
    /// The process that answered has another token or cluster id.
    Foreign(String),
}

impl Fault {
    pub(super) fn of(error: &anyhow::Error) -> Self {
        let Some(status) = error.downcast_ref::<Status>() else {
            return Self::Unreachable(error.to_string());
        };
        let message = status.message().to_owned();
        match status.code() {
            Code::Unauthenticated => Self::Foreign(message),
            // Every release words the refusal like this, and uses its code for unknown members too.
            Code::PermissionDenied if message.contains("belongs to cluster") => {
                Self::Foreign("it belongs to another cluster".to_owned())
            }
            _ if error.root_cause().is::<Status>() => Self::Unreachable(message),
            _ => Self::Unreachable(error.root_cause().to_string()),
        }
    }
}

/// An unbroken series of failed polls.
#[derive(Debug)]
struct Failure {
    /// When the first and the last of them began.
    first_ms: u64,
    last_ms: u64,
    address: String,
    fault: Fault,
}

/// All times are on the monotonic clock.
#[derive(Debug, Default)]
struct Member {
    has_answered: bool,
    failure: Option<Failure>,
    /// When it last called or answered this node.
    heard_ms: Option<u64>,
    /// The start and the end of the latest period in which some node kept hearing it.
    running_ms: Option<(u64, u64)>,
    /// The id and the IP address of an unregistered process that has called under its name.
    suspect: Option<(String, String)>,
    /// When another process last called under its name, and a phrase that describes the call.
    namesake: Option<(u64, String)>,
}

impl Member {
    fn hear(&mut self, at_ms: u64) {
        self.heard_ms = self.heard_ms.max(Some(at_ms));
        self.was_running(at_ms);
    }

    fn was_running(&mut self, at_ms: u64) {
        self.running_ms = Some(match self.running_ms {
            Some((since_ms, until_ms)) if at_ms < until_ms + SILENT_MS => {
                (since_ms, until_ms.max(at_ms))
            }
            _ => (at_ms, at_ms),
        });
    }

    fn has_run_throughout(&self, failure: &Failure, now_ms: u64) -> bool {
        self.running_ms.is_some_and(|(since_ms, until_ms)| {
            let due_ms = since_ms.max(failure.first_ms) + FAILING_MS;
            failure.last_ms.min(until_ms) >= due_ms && now_ms < until_ms + SILENT_MS
        })
    }

    fn note_namesake(&mut self, node: &NodeId, from: &str, reason: &str, now_ms: u64) {
        let phrase = format!("a process at {from} has called as {node}, but {reason}");
        self.namesake = Some((now_ms, phrase));
    }
}

#[derive(Debug, Default)]
pub(super) struct Reachability(BTreeMap<NodeId, Member>);

impl Reachability {
    fn member(&mut self, node: &NodeId) -> &mut Member {
        self.0.entry(node.clone()).or_default()
    }

    pub(super) fn member_called(&mut self, node: &NodeId, now_ms: u64) {
        self.member(node).hear(now_ms);
    }

    /// The next poll of `node` shows whether `process` is that member.
    pub(super) fn unregistered_called(&mut self, node: &NodeId, from: &str, process: &str) {
        let member = self.member(node);
        if member.has_answered {
            member.suspect = Some((process.to_owned(), from.to_owned()));
        }
    }

    pub(super) fn namesake_called(&mut self, node: &NodeId, from: &str, reason: &str, now_ms: u64) {
        self.member(node).note_namesake(node, from, reason, now_ms);
    }

    /// `process` has answered a poll of `node`, with the result of its own [`Self::heard_ms`].
    pub(super) fn answered(
        &mut self,
        node: &NodeId,
        process: &str,
        heard_ms: &BTreeMap<String, u64>,
        sent_ms: u64,
    ) {
        let member = self.member(node);
        member.hear(sent_ms);
        member.has_answered = true;
        if member.failure.take().is_some() {
            // The caller may have been the member itself, before its configuration was corrected.
            member.namesake = None;
        }
        if let Some((_, from)) = member.suspect.take().filter(|it| it.0 != process) {
            member.note_namesake(node, &from, "that member is another process", sent_ms);
        }
        for (other, member) in &mut self.0 {
            if let Some(age_ms) = heard_ms.get(other.as_str()) {
                member.was_running(sent_ms.saturating_sub(*age_ms));
            }
        }
    }

    pub(super) fn failed(&mut self, node: &NodeId, address: String, fault: Fault, sent_ms: u64) {
        let member = self.member(node);
        (member.has_answered, member.suspect) = (false, None);
        member.failure = Some(Failure {
            first_ms: member.failure.as_ref().map_or(sent_ms, |it| it.first_ms),
            last_ms: sent_ms,
            address,
            fault,
        });
    }

    /// The time since each member last called or answered this node.
    pub(super) fn heard_ms(&self, now_ms: u64) -> BTreeMap<String, u64> {
        let age = |(node, member): (&NodeId, &Member)| {
            Some((node.to_string(), now_ms.saturating_sub(member.heard_ms?)))
        };
        self.0.iter().filter_map(age).collect()
    }

    /// `polled` are the other members. Former members are forgotten.
    pub(super) fn faults(&mut self, polled: &[NodeId], now_ms: u64) -> PeerFaults {
        let mut faults = PeerFaults::default();
        for (node, member) in &mut self.0 {
            member
                .namesake
                .take_if(|it| now_ms >= it.0 + NAMESAKE_LISTED_MS);
            if let Some((_, phrase)) = &member.namesake {
                faults.namesakes.insert(node.clone(), phrase.clone());
            }
            let Some(failure) = member.failure.as_ref().filter(|_| polled.contains(node)) else {
                continue;
            };
            let address = &failure.address;
            match &failure.fault {
                Fault::Foreign(cause) => {
                    let phrase = format!(
                        "the process at {address}, which is registered as {node}, refuses this node: {cause}"
                    );
                    faults.foreign.insert(node.clone(), phrase);
                }
                Fault::Unreachable(cause) if member.has_run_throughout(failure, now_ms) => {
                    let phrase =
                        format!("{node} is running, but cannot be reached at {address}: {cause}");
                    faults.unreachable.insert(node.clone(), phrase);
                }
                Fault::Unreachable(_) => {}
            }
        }
        self.0
            .retain(|node, member| polled.contains(node) || member.namesake.is_some());
        faults
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which `b` is reported, if every poll of it fails and `c` hears it whenever it `runs`.
    fn reported(runs: fn(u64) -> bool) -> Vec<u64> {
        let nodes = [NodeId::new("b"), NodeId::new("c")];
        let mut reachability = Reachability::default();
        let is_reported = |second: &u64| {
            let now_ms = second * 1_000;
            let fault = Fault::Unreachable(String::new());
            reachability.failed(&nodes[0], String::new(), fault, now_ms);
            let heard = runs(*second).then(|| ("b".to_owned(), 0));
            reachability.answered(&nodes[1], "", &heard.into_iter().collect(), now_ms);
            !reachability.faults(&nodes, now_ms).unreachable.is_empty()
        };
        (0..20).filter(is_reported).collect()
    }

    #[test]
    fn failed_polls_count_only_while_the_member_runs() {
        assert_eq!(reported(|second| second < 7), [5, 6, 7, 8, 9]);
        assert!(reported(|second| second < 5).is_empty(), "it has stopped");
        assert_eq!(reported(|second| !(1..14).contains(&second)), [19]);
    }

    #[test]
    fn an_unregistered_caller_is_a_namesake_only_if_another_process_answers() {
        for (answerer, namesakes) in [("new", 0), ("old", 1)] {
            let (nodes, heard) = ([NodeId::new("b")], BTreeMap::new());
            let mut reachability = Reachability::default();
            reachability.answered(&nodes[0], "old", &heard, 0);
            reachability.unregistered_called(&nodes[0], "10.0.0.9", "new");
            reachability.answered(&nodes[0], answerer, &heard, 0);
            assert_eq!(reachability.faults(&nodes, 0).namesakes.len(), namesakes);
            let later = reachability.faults(&nodes, NAMESAKE_LISTED_MS);
            assert!(later.namesakes.is_empty());
        }
    }
}
