//! The overview and the page of the nodes. Both work without a master.

use askama::Template;
use replicamq_config::{MemberRole, ReportedStore, ZooKeeperState};
use replicamq_proto::admin::v1 as wire;

use super::chart::{Chart, charts};
use super::link::Link;
use super::page::{Page, Section};
use super::{Context, format, sites, text};
use crate::error::HttpError;
use crate::store;

/// The rows of the overview's short lists.
const SUMMARY_ROWS: u32 = 5;

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview<'a> {
    is_team: bool,
    status: &'a wire::StatusResponse,
    totals: Option<wire::BrokerTotals>,
    charts: Vec<Chart>,
    deepest: Vec<wire::DestinationStatus>,
    stuck: wire::ListDestinationsResponse,
    elections: &'a [wire::Election],
}

#[derive(Template)]
#[template(path = "nodes.html")]
struct Nodes<'a> {
    cx: &'a Context,
    status: &'a wire::StatusResponse,
    totals: Option<wire::BrokerTotals>,
}

impl Nodes<'_> {
    fn has_discards(&self) -> bool {
        self.status.discarded.iter().any(|one| one.count > 0)
    }
}

pub(super) async fn overview(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListDestinationsRequest {
        kind: "queue".to_owned(),
        sort: "depth".to_owned(),
        descending: true,
        limit: SUMMARY_ROWS,
        ..Default::default()
    };
    let stuck = wire::ListDestinationsRequest {
        kind: "stuck_queue".to_owned(),
        ..request.clone()
    };
    let charts = async {
        // The broker's charts count the messages of every team.
        if cx.is_team() {
            Vec::new()
        } else {
            charts(cx, "", "").await
        }
    };
    // Concurrent, so that a silent master costs one timeout.
    let (status, totals, deepest, stuck, charts) = tokio::join!(
        status(cx),
        totals(cx),
        patience(cx.admin.list_destinations(request)),
        patience(cx.admin.list_destinations(stuck)),
        charts,
    );
    let status = status?;
    let mut deepest = deepest.unwrap_or_default().destinations;
    deepest.retain(|queue| queue.depth > 0);
    let elections = &status.recent_elections;
    let content = Overview {
        is_team: cx.is_team(),
        status: &status,
        totals,
        charts,
        deepest,
        stuck: stuck.unwrap_or_default(),
        elections: &elections[..elections.len().min(SUMMARY_ROWS as usize)],
    };
    let mut page = Page::live(Section::Overview, "Overview", &content);
    // The list of problems has the reason and the remedy.
    if status.master.is_empty() {
        "Waiting for a master.".clone_into(&mut page.alert);
    }
    Ok(page)
}

pub(super) async fn nodes(cx: &Context) -> Result<Page, HttpError> {
    cx.admin.require_whole_broker("view", "the nodes")?;
    let (status, totals) = tokio::join!(status(cx), totals(cx));
    let status = &status?;
    let mut page = Page::live(Section::Nodes, "Nodes", &Nodes { cx, status, totals });
    page.alert = if status.master.is_empty() {
        format!("There is no master. {}", text::sentence(&status.no_master))
    } else {
        text::sentence(&status.incomplete)
    };
    Ok(page)
}

async fn status(cx: &Context) -> Result<wire::StatusResponse, HttpError> {
    let request = wire::StatusRequest {
        without_destinations: true,
        ..Default::default()
    };
    Ok(cx.admin.status(request).await?)
}

async fn totals(cx: &Context) -> Option<wire::BrokerTotals> {
    patience(cx.admin.totals(wire::TotalsRequest {})).await
}

/// Waits for an optional part of the page no longer than `status` waits for the master.
async fn patience<T, E>(call: impl Future<Output = Result<T, E>>) -> Option<T> {
    let answer = tokio::time::timeout(std::time::Duration::from_secs(2), call).await;
    answer.ok()?.ok()
}

fn is_clustered(status: &wire::StatusResponse) -> bool {
    ZooKeeperState::parse(&status.zookeeper) != ZooKeeperState::Standalone
        && !store::is_locked(status)
}

/// Whether the master role can pass from one node to another.
fn can_fail_over(status: &wire::StatusResponse) -> bool {
    is_clustered(status) || store::has_standbys(status)
}

/// The page that helps with a problem, and the text of the link.
fn help(problem: &wire::Problem) -> Option<(Link, &'static str)> {
    let (page, label) = match problem.code.as_str() {
        "dead_letters" => ("dead-letters", "View dead letters"),
        "producers_blocked" => ("connections", "View connections"),
        "frequent_elections" | "replica_lagging" | "disk_short" => ("nodes", "View nodes"),
        "bridge_failing"
        | "bridge_not_allowed"
        | "bridge_blocked"
        | "bridge_lost"
        | "peer_unconfirmed"
        | "duplicate_broker_name" => ("network", "View network"),
        _ => return None,
    };
    Some((Link::to(page), label))
}

/// The label and the CSS class of a member's role.
fn role(member: &wire::MemberStatus) -> (&str, &'static str) {
    match MemberRole::parse(&member.role) {
        MemberRole::Master => ("Master", "accent"),
        MemberRole::Replica if member.connected => ("Replica", "good"),
        MemberRole::Replica => ("Replica", "plain"),
        MemberRole::Standby => ("Standby", "good"),
        MemberRole::Resynchronizing => ("Resynchronizing", "warning"),
        MemberRole::Candidate => ("Candidate", "warning"),
        MemberRole::Electing => ("Electing", "warning"),
        MemberRole::Absent => ("Down", "critical"),
        other => (other.as_str(), "plain"),
    }
}

/// The state of a broker with respect to the lock of a shared directory or a database.
fn lock_state(member: &wire::MemberStatus) -> &'static str {
    match MemberRole::parse(&member.role) {
        MemberRole::Master => "Holds the lock",
        MemberRole::Standby => "Waits for the lock",
        MemberRole::Absent => "Not reachable",
        _ => "Opening the store",
    }
}

fn lag(member: &wire::MemberStatus) -> String {
    let role = MemberRole::parse(&member.role);
    match (member.connected, member.lag_entries) {
        _ if role == MemberRole::Absent => "Not reachable".to_owned(),
        (false, _) => "Not connected to a master".to_owned(),
        _ if !matches!(role, MemberRole::Replica | MemberRole::Resynchronizing) => {
            "No master".to_owned()
        }
        (true, 0) if role == MemberRole::Resynchronizing => "Receiving a snapshot".to_owned(),
        (true, 0) => "Caught up".to_owned(),
        (true, _) => {
            let (bytes, time) = (member.lag_bytes, member.lag_ms);
            format!(
                "{}, {} behind",
                format::bytes(bytes),
                format::duration(time)
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(store: &str, zookeeper: &str, peer_role: &str) -> String {
        let member = |node: &str, role: &str| wire::MemberStatus {
            node: node.to_owned(),
            role: role.to_owned(),
            connected: true,
            ..Default::default()
        };
        let status = wire::StatusResponse {
            master: "a".to_owned(),
            store: store.to_owned(),
            store_location: "/mnt/<orders>".to_owned(),
            zookeeper: zookeeper.to_owned(),
            members: vec![member("a", "master"), member("b", peer_role)],
            ..Default::default()
        };
        let overview = Overview {
            is_team: false,
            stuck: wire::ListDestinationsResponse::default(),
            status: &status,
            totals: None,
            charts: Vec::new(),
            deepest: Vec::new(),
            elections: &[],
        };
        overview.render().unwrap()
    }

    #[test]
    fn the_overview_shows_a_shared_store_instead_of_replication() {
        let cluster = page("replicated", "connected", "replica");
        let shared = page("shared", "unused", "standby");
        for text in ["ZooKeeper", "entries committed", "Caught up"] {
            assert!(cluster.contains(text) && !shared.contains(text), "{text}");
        }
        for text in ["Shared directory", "/mnt/&", "Standby", "Holds the lock"] {
            assert!(shared.contains(text) && !cluster.contains(text), "{text}");
        }
    }
}
