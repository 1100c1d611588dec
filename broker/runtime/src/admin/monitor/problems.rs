//! Derives the conditions that need an operator's attention from a status.

use bytesize::ByteSize;
use replicamq_cluster::is_too_old;
use replicamq_config::{MemberRole, ReportedStore, StoreKind, ZooKeeperState};
use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::majority;
use replicamq_transport::clock;

use super::conditions::Condition;
use super::site_problems::site_problems;
use crate::admin::{AdminHandle, Closure};
use crate::base::identity::broker_name;

/// A replica that is behind for longer is reported as lagging.
pub(in crate::admin) const LAG_MS_MAX: u64 = 5_000;

const NEARLY_FULL_PERCENT: u128 = 90;
const LIMIT_SHOWN_MS: u64 = 10 * 60_000;

/// The blocked producers that a status lists. There may be more.
const WAITING_LISTED_MAX: usize = 100;

/// So many elections within the window are too many. A rolling restart of three nodes causes at most three.
const ELECTIONS_FREQUENT: usize = 4;
const ELECTIONS_WINDOW_MINUTES: u64 = 10;

/// The problems that every node derives itself, so a replica does not copy them from the master.
const DERIVED: [&str; 15] = [
    "users_differ",
    "rules_differ",
    "policies_differ",
    "no_master",
    "master_unreachable",
    "no_spare_node",
    "no_standby",
    "node_absent",
    "node_disconnected",
    "node_resynchronizing",
    "replica_lagging",
    "disk_short",
    "producers_blocked",
    "mixed_versions",
    "frequent_elections",
];

pub(super) const CRITICAL: &str = "critical";
pub(super) const WARNING: &str = "warning";
pub(super) const INFO: &str = "info";

#[derive(Debug, Default)]
struct Problems(Vec<wire::Problem>);

impl AdminHandle {
    /// Adds the fields that come from the process rather than from the node loop.
    pub(in crate::admin) fn add_process_fields(&self, status: &mut wire::StatusResponse) {
        let monitor = self.monitor();
        status.broker_name = broker_name(self.config());
        status.store = ReportedStore::from(self.config().store).to_string();
        if let Some(sql) = &self.config().sql {
            status.store_location = sql.database.to_string();
            if sql.journal_interval.is_some() {
                status.store = ReportedStore::SqlJournal.to_string();
            }
        } else if self.config().store == StoreKind::Shared {
            status.store_location = self.config().directory.display().to_string();
        }
        status.started_ms = monitor.started_ms;
        status.elections = monitor.elections().completed();
        status.recent_elections = monitor.elections().list(clock::unix_ms());
        if status.last_election_reason.is_empty()
            && status.elections > 0
            && let Some(last) = status.recent_elections.first()
        {
            status.last_election_reason.clone_from(&last.cause);
        }
    }

    /// Completes `status.problems`. `masters` are the master's, if this is a replica and the master has answered.
    pub(in crate::admin) fn add_problems(
        &self,
        status: &mut wire::StatusResponse,
        totals: Option<&wire::BrokerTotals>,
        masters: Option<Vec<wire::Problem>>,
    ) {
        // Such a node has left its cluster, so it would wrongly report ZooKeeper and the master as missing.
        let closed = Closure::ALL.map(Closure::code);
        if status
            .problems
            .iter()
            .any(|one| closed.contains(&&*one.code))
        {
            return;
        }
        self.add_conditions(status);
        let zookeeper = self.zookeeper_problem(status);
        let mut problems = Problems(std::mem::take(&mut status.problems));
        let mut explained = self.monitor().damaged(&status.node);
        explained.extend(self.monitor().peers().displaced());
        let has_masters_view = masters.is_some() || status.master == status.node;
        problems.of_cluster(status, has_masters_view, &explained);
        problems.0.extend(zookeeper);
        if self.config().has_standbys() && !status.master.is_empty() && status.members.len() == 1 {
            let summary = "There is no standby, so a failure of the master stops the service.";
            let remedy = "Start another broker with the same store.";
            problems.add(INFO, "no_standby", summary.to_owned(), remedy);
        }
        let rollback = self.monitor().store_rollback.borrow().clone();
        if let Some(summary) = rollback.as_deref().map(sentence) {
            let remedy = "Confirmed messages may be missing, and acknowledged ones may be delivered again. Replicate the database synchronously. Restart the brokers to clear this report.";
            problems.add(CRITICAL, "store_rolled_back", summary, remedy);
        }
        let primaries = self.monitor().store_primaries.borrow().clone();
        if let Some(summary) = primaries.as_deref().map(sentence) {
            let remedy = "A broker could become a second master there. Stop every database server except the primary, or make them read-only.";
            problems.add(CRITICAL, "store_several_primaries", summary, remedy);
        }
        problems.of_elections(&status.recent_elections, clock::unix_ms());
        problems.of_node(status);
        if let Some(totals) = totals {
            problems.of_usage(totals);
        }
        if let Some(network) = &status.network {
            problems.0.extend_from_slice(&network.problems);
        }
        if let Some(site) = &status.site {
            problems.0.extend(site_problems(site));
        }
        for (summary, remedy) in self.current_config().exposures() {
            problems.add(
                WARNING,
                "port_unguarded",
                sentence(&summary),
                &sentence(remedy),
            );
        }
        problems.of_master(&status.master, masters.unwrap_or_default());
        status.problems = problems.sorted();
    }

    /// Also adds the advice to `status.no_master`.
    fn zookeeper_problem(&self, status: &mut wire::StatusResponse) -> Option<wire::Problem> {
        if ZooKeeperState::parse(&status.zookeeper) != ZooKeeperState::Disconnected {
            return None;
        }
        let failure = self.monitor().conditions().zookeeper_failure.clone();
        let advice = zookeeper_advice(failure.as_deref());
        if !status.no_master.is_empty() {
            status.no_master = format!("{}: {advice}", status.no_master);
        }
        let node = &status.node;
        Some(wire::Problem {
            code: "zookeeper_unreachable".to_owned(),
            severity: CRITICAL.to_owned(),
            summary: format!("{node} cannot reach ZooKeeper, so it cannot be elected."),
            remedy: sentence(&advice) + " A master with a quorum keeps serving meanwhile.",
        })
    }
}

/// A failure's text names its cause and remedy if a server has refused this node.
fn zookeeper_advice(failure: Option<&str>) -> String {
    const CHECKS: &str = "check that ZooKeeper runs, has a quorum and is not overloaded, and that zk_address is correct";
    match failure {
        Some(failure) => {
            format!("the last attempt failed: {failure}; if that does not name the cause, {CHECKS}")
        }
        None => CHECKS.to_owned(),
    }
}

fn near_limit(what: &str, used: u64, limit: u64) -> Option<String> {
    let is_near = limit > 0 && u128::from(used) * 100 >= u128::from(limit) * NEARLY_FULL_PERCENT;
    let (used, limit) = (ByteSize(used), ByteSize(limit));
    is_near.then(|| format!("Messages take {used} of the {what} limit of {limit}."))
}

pub(super) fn sentence(phrase: &str) -> String {
    let mut sentence = format!("{phrase}.");
    if let Some(first) = sentence.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    sentence
}

impl Problems {
    fn add(&mut self, severity: &str, code: &str, summary: String, remedy: &str) {
        self.0.push(wire::Problem {
            code: code.to_owned(),
            severity: severity.to_owned(),
            summary,
            remedy: remedy.to_owned(),
        });
    }

    fn sorted(mut self) -> Vec<wire::Problem> {
        let rank = |one: &wire::Problem| (one.severity != CRITICAL, one.severity != WARNING);
        self.0.sort_by_key(rank);
        self.0
    }

    fn of_master(&mut self, master: &str, masters: Vec<wire::Problem>) {
        for mut problem in masters {
            let is_shared = Condition::parse(&problem.code).is_some()
                && self.0.iter().any(|it| it.code == problem.code);
            if is_shared || DERIVED.contains(&problem.code.as_str()) || self.0.contains(&problem) {
                continue;
            }
            if problem.code == "port_unguarded" {
                problem.summary = format!("On {master}: {}", problem.summary);
            }
            self.0.push(problem);
        }
    }

    /// Only the master knows the state of the replication links, so those need `has_masters_view`.
    /// Another problem already describes the state of the `explained` nodes.
    fn of_cluster(
        &mut self,
        status: &wire::StatusResponse,
        has_masters_view: bool,
        explained: &[String],
    ) {
        if status.master.is_empty() {
            let summary = if status.is_passive_site() {
                "There is no master, so this site cannot replicate or be promoted."
            } else {
                "There is no master, so clients are not served."
            };
            self.add(CRITICAL, "no_master", summary.to_owned(), &status.no_master);
        } else if has_masters_view {
            self.of_quorum(status);
        } else if !status.incomplete.is_empty() {
            let summary = format!("This node cannot query the master {}.", status.master);
            self.add(WARNING, "master_unreachable", summary, &status.incomplete);
        }
        // Without ZooKeeper, only a frozen master is listed as absent, and `no_master` says so.
        let is_told = |member: &&wire::MemberStatus| {
            ZooKeeperState::parse(&status.zookeeper) == ZooKeeperState::Unused
                && MemberRole::parse(&member.role) == MemberRole::Absent
        };
        for member in status.members.iter().filter(|member| !is_told(member)) {
            if !explained.contains(&member.node) {
                self.of_member(member, has_masters_view && !status.master.is_empty());
            }
            self.of_disk(member);
        }
        let vacant = (status.replicas as usize).saturating_sub(status.members.len());
        if vacant > 0 && ZooKeeperState::parse(&status.zookeeper) == ZooKeeperState::Connected {
            let summary = format!("{vacant} of {} nodes never joined.", status.replicas);
            let remedy = "Start the remaining nodes with the same zk_address and zk_path.";
            self.add(WARNING, "node_absent", summary, remedy);
        }
        // An absent member has no format, and the node loop reports a member that is too old.
        let formats = status
            .members
            .iter()
            .filter(|one| !is_too_old(Some(one.format)));
        let newest = formats.clone().map(|one| one.format).max();
        let older = formats.filter(|one| Some(one.format) < newest);
        let older: Vec<&str> = older.map(|one| one.node.as_str()).collect();
        if !older.is_empty() {
            let summary = format!("An older release runs on {}.", older.join(", "));
            let remedy = "Finish the upgrade. Features that need the newer store format are refused until then.";
            self.add(INFO, "mixed_versions", summary, remedy);
        }
        if let Some(longest) = status.waiting.iter().max_by_key(|one| one.waited_ms) {
            let is_cut = status.waiting.len() >= WAITING_LISTED_MAX;
            let summary = format!(
                "Flow control blocks {}{} producer(s), the longest for {} s.",
                if is_cut { "at least " } else { "" },
                status.waiting.len(),
                longest.waited_ms / 1_000
            );
            self.add(WARNING, "producers_blocked", summary, &longest.reason);
        }
    }

    fn of_quorum(&mut self, status: &wire::StatusResponse) {
        let (replicas, quorum) = (status.replicas as usize, majority(status.replicas as usize));
        let in_sync = status.members.iter().filter(|one| one.is_in_sync).count();
        if in_sync <= quorum && replicas > quorum {
            let summary = format!(
                "Only {in_sync} of {replicas} nodes are in sync, so one more failure stops the cluster."
            );
            let remedy = "Bring the other nodes back before you stop or restart any node.";
            self.add(WARNING, "no_spare_node", summary, remedy);
        }
    }

    fn of_member(&mut self, member: &wire::MemberStatus, knows_links: bool) {
        let node = &member.node;
        let role = MemberRole::parse(&member.role);
        if role == MemberRole::Absent {
            let remedy = "Start the node, or check its connection to ZooKeeper.";
            self.add(WARNING, "node_absent", format!("{node} is absent."), remedy);
        } else if role == MemberRole::Resynchronizing {
            let summary =
                format!("{node} is resynchronizing and does not count toward the quorum.");
            let remedy = "Keep the other nodes running until it has caught up.";
            self.add(WARNING, "node_resynchronizing", summary, remedy);
        } else if knows_links && !member.is_in_sync {
            if member.connected && member.lag_ms >= LAG_MS_MAX {
                let summary = format!(
                    "{node} has been behind the master for {} s, and lacks {}.",
                    member.lag_ms / 1_000,
                    ByteSize(member.lag_bytes)
                );
                let remedy = "Check the node's disk and its network link to the master.";
                self.add(WARNING, "replica_lagging", summary, remedy);
            } else {
                let summary = format!("{node} is not replicating from the master.");
                let remedy = "Check that the node runs, can reach the master's replication address, and has the same security_token.";
                self.add(WARNING, "node_disconnected", summary, remedy);
            }
        }
    }

    fn of_disk(&mut self, member: &wire::MemberStatus) {
        if member.is_short_of_space {
            let summary = format!("{} is short of disk space.", member.node);
            let remedy = "Consume or purge messages, or free space on its file system. Never delete files in the data directory.";
            self.add(CRITICAL, "disk_short", summary, remedy);
        }
    }

    fn of_elections(&mut self, elections: &[wire::Election], now_ms: u64) {
        let since_ms = now_ms.saturating_sub(ELECTIONS_WINDOW_MINUTES * 60_000);
        let is_recent =
            |one: &&wire::Election| !one.master.is_empty() && one.started_ms >= since_ms;
        let count = elections.iter().filter(is_recent).count();
        if count >= ELECTIONS_FREQUENT {
            let summary = format!(
                "There were {count} elections in the last {ELECTIONS_WINDOW_MINUTES} minutes."
            );
            let remedy = "See their causes. If no node was restarted, check for overloaded machines, slow disks and packet loss, or raise `lease` and `suspicion`.";
            self.add(WARNING, "frequent_elections", summary, remedy);
        }
    }

    /// The conditions that only the node itself knows.
    fn of_node(&mut self, status: &wire::StatusResponse) {
        let node = &status.node;
        let Some(own) = status.members.iter().find(|one| one.node == *node) else {
            return;
        };
        if !own.no_checkpoint.is_empty() {
            let summary = format!("{node} cannot download a snapshot from the master.");
            self.add(CRITICAL, "snapshot_failed", summary, &own.no_checkpoint);
        }
        if own.damaged_bytes > 0 {
            let summary = format!(
                "{node} has set aside {} of corrupt files.",
                ByteSize(own.damaged_bytes)
            );
            let remedy = "Check its disk. Then delete the files, or restart the node.";
            self.add(WARNING, "damaged_files", summary, remedy);
        }
    }

    fn of_usage(&mut self, totals: &wire::BrokerTotals) {
        let since_ms = clock::unix_ms().saturating_sub(LIMIT_SHOWN_MS);
        for reached in totals
            .reached_limits
            .iter()
            .filter(|it| it.last_ms >= since_ms)
        {
            let summary = format!("A limit was reached: {}.", reached.limit);
            self.add(INFO, "limit_reached", summary, &sentence(&reached.remedy));
        }
        if !totals.history_shortfall.is_empty() {
            let summary = format!("History is incomplete: {}.", totals.history_shortfall);
            let remedy = "Those messages cannot be replayed. To keep more, add free space, or raise store_bytes_max or history_bytes_max.";
            self.add(INFO, "history_short", summary, remedy);
        }
        if let count @ 1.. = totals.rejecting_duplicates {
            let summary = format!(
                "Clients reject redelivered messages of {count} queue(s) or subscription(s) as duplicates. The messages wait for another connection, and by default become dead letters at the third rejection."
            );
            let remedy =
                "Restart those consumers, or turn off checkForDuplicates in their broker URL.";
            self.add(WARNING, "duplicates_rejected", summary, remedy);
        }
        for it in &totals.abandoned_subscriptions {
            let summary = format!(
                "Durable subscription {:?} of client id {:?} has not been resumed, and keeps {} messages of {}.",
                it.name, it.client_id, it.depth, it.topics
            );
            let remedy = "Start its consumer, or remove it with `replicamq durable delete`. If a STOMP client sends durable:true with a new id at each start, set compatibility = \"activemq\".";
            self.add(WARNING, "subscription_abandoned", summary, remedy);
        }
        for limit in &totals.filled_limits {
            let what = match limit.key.as_str() {
                "store_bytes_max" => "store",
                "temp_bytes_max" => "non-persistent store",
                _ => &limit.scope,
            };
            if let Some(summary) = near_limit(what, limit.used, limit.max) {
                let summary = format!(
                    "{summary} {}",
                    limit.describe_largest(|it| ByteSize(it).to_string())
                );
                let remedy = format!(
                    "Consume or purge messages, or raise {}. Producers block at the limit.",
                    limit.key
                );
                self.add(
                    WARNING,
                    "store_near_limit",
                    summary.trim_end().to_owned(),
                    &remedy,
                );
            }
        }
        if let Some(summary) = near_limit("memory", totals.memory_bytes, totals.memory_bytes_max) {
            let remedy = "Find the slow consumers, or raise memory_bytes_max. Further non-persistent messages go to the store.";
            self.add(INFO, "memory_near_limit", summary, remedy);
        }
        if totals.dead_letters > 0 {
            let summary = match totals.dead_letters {
                1 => "1 message waits in a dead-letter queue.".to_owned(),
                count => format!("{count} messages wait in dead-letter queues."),
            };
            let remedy = "See why they failed, then retry or delete them.";
            self.add(WARNING, "dead_letters", summary, remedy);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The problems of a cluster of three, after a change to its third node.
    fn codes(has_masters_view: bool, change: fn(&mut wire::MemberStatus)) -> Vec<String> {
        let member = |node: &str, role: &str| wire::MemberStatus {
            node: node.to_owned(),
            role: role.to_owned(),
            connected: true,
            is_in_sync: true,
            format: 9,
            ..Default::default()
        };
        let mut status = wire::StatusResponse {
            replicas: 3,
            master: "a".to_owned(),
            members: vec![
                member("a", "master"),
                member("b", "replica"),
                member("c", "replica"),
            ],
            ..Default::default()
        };
        change(&mut status.members[2]);
        let mut problems = Problems::default();
        problems.of_cluster(&status, has_masters_view, &[]);
        let codes: Vec<_> = problems.sorted().into_iter().map(|one| one.code).collect();
        assert!(codes.iter().all(|code| DERIVED.contains(&code.as_str())));
        codes
    }

    #[test]
    fn each_state_of_a_replica_has_its_problem() {
        let none: [&str; 0] = [];
        assert_eq!(codes(true, |_| {}), none);
        assert_eq!(
            codes(true, |one| one.lag_ms = 60_000),
            none,
            "busy, but in sync"
        );
        let lagging = codes(true, |one| {
            (one.is_in_sync, one.lag_ms) = (false, LAG_MS_MAX);
        });
        assert_eq!(lagging, ["no_spare_node", "replica_lagging"]);
        let unfilled = codes(true, |one| {
            (one.is_in_sync, one.role) = (false, "unfilled".into());
        });
        assert_eq!(unfilled, ["no_spare_node", "node_resynchronizing"]);
        let both = codes(true, |one| (one.format, one.is_short_of_space) = (8, true));
        assert_eq!(both, ["disk_short", "mixed_versions"]);
        assert_eq!(
            codes(false, |one| one.is_in_sync = false),
            none,
            "a replica cannot tell"
        );
    }

    #[test]
    fn only_recent_elections_are_frequent() {
        let count = |now_ms| {
            let election = wire::Election {
                master: "a".to_owned(),
                ..Default::default()
            };
            let mut problems = Problems::default();
            problems.of_elections(&vec![election; ELECTIONS_FREQUENT], now_ms);
            problems.0.len()
        };
        assert_eq!((count(600_000), count(600_001)), (1, 0));
    }

    #[test]
    fn a_limit_of_zero_is_no_limit() {
        let mut problems = Problems::default();
        problems.of_usage(&wire::BrokerTotals {
            store_bytes: 1 << 40,
            memory_bytes: 90,
            memory_bytes_max: 100,
            ..Default::default()
        });
        let codes: Vec<_> = problems.0.iter().map(|one| &one.code).collect();
        assert_eq!(codes, ["memory_near_limit"]);
    }
}
