//! Keeps the nodes of a second cluster on the same path from taking the places of the first one's.
//!
//! A directory without a cluster's id registers only when no other process has its name, and a live member, if there
//! is one, accepts its credentials. This check writes nothing to ZooKeeper, and never applies to a directory with an id.

use std::time::Duration;

use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use replicamq_proto::replication::v1 as wire;
use tokio::time::{Instant, timeout};

use super::{EXPIRY_MAX, Found, parse, watch_members};
use crate::membership::RefusedMembership;
use crate::membership::run::{Broken, Runner, Session};
use crate::membership::view::{Watches, get};
use crate::membership::znodes::ClusterNode;
use crate::screening::{Answer, Caller, Screening};
use crate::version::{PROTOCOL, PROTOCOL_MIN};

/// The pause between rounds of calls doubles from the first value to the second. A member opens its port just after it registers.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));

/// A shorter wait for the members is normal when nodes start together, and is not reported.
const REPORT_AFTER: Duration = Duration::from_secs(2);

/// The live members at one moment, without earlier processes of this directory.
struct Census {
    sender: wire::Sender,
    namesake: Option<Found>,
    others: Vec<Found>,
}

/// The result of one round of calls.
enum Verdict {
    Admitted,
    /// A namesake runs at this address.
    Duplicate(String),
    /// A namesake's znode may be that of a dead process.
    Undecided,
    /// No member has accepted this node, for this reason.
    NotAccepted(String),
}

impl Census {
    fn call_others(&self, caller: &mut Caller) -> Vec<BoxFuture<'static, Answer>> {
        let call = |one: &Found| caller.call(&one.member.replication, self.sender.clone());
        self.others.iter().map(call).collect()
    }

    /// Returns as soon as one member accepts this node. Otherwise, the error has the answer of each.
    async fn find_sponsor(&self, caller: &mut Caller) -> Result<(), String> {
        let calls = self.call_others(caller).into_iter().zip(&self.others);
        let mut answers: FuturesUnordered<_> = calls
            .map(|(call, one)| async move { (call.await, &one.member) })
            .collect();
        let mut reasons = Vec::new();
        while let Some((answer, member)) = answers.next().await {
            let reason = match answer {
                Answer::Accepted => return Ok(()),
                Answer::Namesake => "a process with this node's id has that address".to_owned(),
                Answer::Unauthenticated(text) | Answer::OtherCluster(text) => {
                    format!("refused by another node: {text}")
                }
                Answer::Failed(text) => format!("no answer: {text}"),
            };
            let (node, address) = (&member.node, &member.replication);
            reasons.push(format!("{node} at {address}: {reason}"));
        }
        reasons.sort();
        Err(reasons.join("; "))
    }

    async fn judge(&self, caller: &mut Caller) -> Verdict {
        let Some(namesake) = &self.namesake else {
            return match self.find_sponsor(caller).await {
                Err(reasons) if !self.others.is_empty() => Verdict::NotAccepted(reasons),
                Ok(()) | Err(_) => Verdict::Admitted,
            };
        };
        let address = &namesake.member.replication;
        let is_alive = match caller.call(address, self.sender.clone()).await {
            Answer::Namesake => true,
            // If the members accept this node, a process that does not has only inherited the address.
            Answer::Unauthenticated(_) => self.find_sponsor(caller).await.is_err(),
            Answer::Accepted | Answer::OtherCluster(_) | Answer::Failed(_) => false,
        };
        if is_alive {
            Verdict::Duplicate(address.clone())
        } else {
            Verdict::Undecided
        }
    }

    fn has_address(&self, address: &str) -> bool {
        let mut all = self.namesake.iter().chain(&self.others);
        all.any(|one| one.member.replication == address)
    }
}

impl Runner {
    /// `None` once the node knows its cluster.
    pub(super) fn screening(&self) -> Option<&Screening> {
        let is_new = self.config.cluster.is_none() && self.joined.is_none();
        self.config.security.screening.as_ref().filter(|_| is_new)
    }

    /// Returns when this node may write to ZooKeeper. A duplicate id is reported only for a namesake that was alive.
    pub(super) async fn screen(&mut self, session: &mut Session) -> Result<(), Broken> {
        let Some(screening) = self.screening().cloned() else {
            return Ok(());
        };
        let (recorded, mut caller) = (screening.recorded.clone(), Caller::new(screening));
        let (client, began) = (session.client.clone(), Instant::now());
        let patience = EXPIRY_MAX.max(2 * client.session_timeout());
        let root = session.paths.root.clone();
        session.during(client.sync(&root)).await?;
        let (mut watches, mut pause) = (Watches::default(), PAUSE.0);
        let mut first_look = None;
        while let Some(census) = self.census(session, &mut watches).await? {
            caller.retain(|address| census.has_address(address));
            let namesake = census.namesake.as_ref();
            let written = namesake.map(|one| one.written);
            // Only a running process creates or updates its znode.
            let has_changed = *first_look.get_or_insert(written) != written;
            let alive = namesake.filter(|_| has_changed || began.elapsed() > patience);
            let address = alive.map(|one| &one.member.replication);
            let verdict = if let Some(address) = address.or(recorded.as_ref()) {
                Verdict::Duplicate(address.clone())
            } else {
                let judged = async {
                    // An abandoned call only closes its connection.
                    tokio::select! {
                        verdict = census.judge(&mut caller) => Ok(Some(verdict)),
                        Some(()) = watches.fired() => Ok(None),
                    }
                };
                let Some(verdict) = session.during(judged).await? else {
                    continue;
                };
                verdict
            };
            match verdict {
                Verdict::Admitted => break,
                Verdict::Duplicate(address) => {
                    // The members report these calls in their status.
                    join_all(census.call_others(&mut caller)).await;
                    let node = self.config.node.clone();
                    let refused = RefusedMembership::Duplicate { node, address };
                    return Err(Broken::Refused(refused));
                }
                Verdict::Undecided => self.report_namesake(),
                Verdict::NotAccepted(reasons) if began.elapsed() >= REPORT_AFTER => {
                    self.report_not_accepted(&root, &reasons).await;
                }
                Verdict::NotAccepted(_) => {}
            }
            let changed = async { Ok(timeout(pause, watches.fired()).await.is_ok()) };
            session.during(changed).await?;
            pause = (pause * 2).min(PAUSE.1);
        }
        Ok(())
    }

    /// `None` if this process has a znode. It has passed the check then, and others may be waiting for its port.
    async fn census(
        &self,
        session: &mut Session,
        watches: &mut Watches,
    ) -> Result<Option<Census>, Broken> {
        let (client, paths) = (session.client.clone(), session.paths.clone());
        let mut members = watch_members(session, watches).await?;
        let is_own = |one: &Found| one.member.incarnation == self.config.incarnation;
        if members.iter().any(is_own) {
            return Ok(None);
        }
        members.retain(|one| !self.config.predecessors.contains(&one.member.incarnation));
        let (namesakes, others): (Vec<_>, Vec<_>) = members
            .into_iter()
            .partition(|one| one.member.node == self.config.node.as_str());
        // After the members, which register only once it exists.
        let cluster = match session.during(get(&client, &paths.cluster, false)).await? {
            Some((data, ..)) => {
                let found = parse::<ClusterNode>(&paths.cluster, &data)?.known(&paths.cluster);
                found.map_err(Broken::Refused)?.cluster
            }
            None => String::new(),
        };
        Ok(Some(Census {
            sender: wire::Sender {
                cluster,
                node: self.config.node.to_string(),
                incarnation: self.config.incarnation.clone(),
                protocol: PROTOCOL,
                protocol_min: PROTOCOL_MIN,
            },
            namesake: namesakes.into_iter().max_by_key(|one| one.written),
            others,
        }))
    }

    fn report_namesake(&self) {
        if self.quiet.allows("namesake") {
            tracing::warn!(
                node = %self.config.node,
                "another process is registered with this node's id; waiting for its session to expire, in case it is a crashed run of this node"
            );
        }
    }

    async fn report_not_accepted(&mut self, root: &str, reasons: &str) {
        let reason = format!(
            "waiting for a member of the cluster at {root} to accept this new node ({reasons}). Check the security_token, TLS and the network; if this node belongs to a second cluster, give that cluster its own zk_path"
        );
        self.report_waiting(reason).await;
    }
}
